//! Aggregated ClusterRoles, which combine the rules of others.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Rule, policy::Role, rule::string_list};

/// An `aggregationRule`: selectors for the roles whose rules this role combines. The controller
/// manager stores the combined rules, and an API server only uses those.
#[derive(Clone, Debug)]
pub(super) struct Aggregation {
    selectors: Vec<Value>,
}

impl Aggregation {
    /// Returns the `aggregationRule` of a ClusterRole, if it has one.
    pub(super) fn from_role(role: &Value) -> Option<Self> {
        let rule = role.get("aggregationRule").filter(|rule| !rule.is_null())?;
        let selectors = rule.get("clusterRoleSelectors").and_then(Value::as_array);
        Some(Self { selectors: selectors.cloned().unwrap_or_default() })
    }

    /// Returns whether `role`, which is called `name`, has exactly the rules of the other
    /// `cluster_roles` that the selectors match.
    pub(super) fn is_up_to_date(
        &self,
        name: &str,
        role: &Role,
        cluster_roles: &[(&str, &Role)],
    ) -> bool {
        let sources = cluster_roles.iter().filter(|(source_name, _)| *source_name != name);
        let sources = sources.filter(|(_, source)| {
            self.selectors.iter().any(|selector| selects(selector, &source.labels))
        });
        let key = |rule: &Rule| serde_json::to_string(rule).unwrap_or_default();
        let expected =
            sources.flat_map(|(_, source)| &source.rules).map(key).collect::<BTreeSet<_>>();
        expected == role.rules.iter().map(key).collect::<BTreeSet<_>>()
    }
}

/// Returns whether a `LabelSelector` matches `labels`.
fn selects(selector: &Value, labels: &Value) -> bool {
    let label = |name: &str| labels.get(name).and_then(Value::as_str);
    let match_labels = selector.get("matchLabels").and_then(Value::as_object);
    let expressions = selector.get("matchExpressions").and_then(Value::as_array);
    match_labels.into_iter().flatten().all(|(name, value)| label(name) == value.as_str())
        && expressions.into_iter().flatten().all(|expression| {
            let text =
                |name: &str| expression.get(name).and_then(Value::as_str).unwrap_or_default();
            let found = label(text("key"));
            let is_among =
                || string_list(expression, "values").iter().any(|value| found == Some(value));
            match text("operator") {
                "In" => is_among(),
                "NotIn" => !is_among(),
                "Exists" => found.is_some(),
                "DoesNotExist" => found.is_none(),
                _ => false,
            }
        })
}
