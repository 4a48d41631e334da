//! Aggregated ClusterRoles, which combine the rules of others.

use serde_json::Value;

use super::{Rule, policy::Role, rule::texts};
use crate::base::collections::CollectTree;

/// An `aggregationRule`: selectors for the roles whose rules this role combines. The controller manager stores the
/// combined rules, and an API server only uses those.
#[derive(Clone, Debug)]
pub(super) struct Aggregation {
    selectors: Vec<Value>,
}

impl Aggregation {
    pub(super) fn of(role: &Value) -> Option<Self> {
        let rule = role.get("aggregationRule").filter(|rule| !rule.is_null())?;
        let selectors = rule.get("clusterRoleSelectors").and_then(Value::as_array);
        Some(Self { selectors: selectors.cloned().unwrap_or_default() })
    }

    /// Returns whether `role` has the rules of all selected roles.
    pub(super) fn is_done(&self, name: &str, role: &Role, all: &[(&str, &Role)]) -> bool {
        let parts = all.iter().filter(|(part, _)| *part != name);
        let parts = parts.filter(|(_, part)| {
            self.selectors.iter().any(|selector| selects(selector, &part.labels))
        });
        let key = |rule: &Rule| serde_json::to_string(rule).unwrap_or_default();
        let expected: std::collections::BTreeSet<_> =
            parts.flat_map(|(_, part)| &part.rules).map(key).collect_set();
        expected == role.rules.iter().map(key).collect_set()
    }
}

/// Returns whether a `LabelSelector` matches `labels`.
fn selects(selector: &Value, labels: &Value) -> bool {
    let label = |name: &str| labels.get(name).and_then(Value::as_str);
    let equal = selector.get("matchLabels").and_then(Value::as_object);
    let expressions = selector.get("matchExpressions").and_then(Value::as_array);
    equal.into_iter().flatten().all(|(name, value)| label(name) == value.as_str())
        && expressions.into_iter().flatten().all(|expression| {
            let text =
                |name: &str| expression.get(name).and_then(Value::as_str).unwrap_or_default();
            let found = label(text("key"));
            let is_among = || texts(expression, "values").iter().any(|value| found == Some(value));
            match text("operator") {
                "In" => is_among(),
                "NotIn" => !is_among(),
                "Exists" => found.is_some(),
                "DoesNotExist" => found.is_none(),
                _ => false,
            }
        })
}
