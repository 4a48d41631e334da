//! Evaluates the rules of a role.

use serde::Serialize;
use serde_json::Value;

use super::{Action, Request};

/// A `PolicyRule`, with the same names as in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Rule {
    /// The allowed verbs; `*` for all.
    pub verbs: Vec<String>,
    /// API groups; an empty text is the core group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub api_groups: Vec<String>,
    /// Resources and subresources: `pods`, `pods/log`, `*/scale`, `*`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<String>,
    /// The objects to which the rule is limited; empty for all objects.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resource_names: Vec<String>,
    /// Paths that are not resources. A `*` at the end matches any suffix.
    #[serde(rename = "nonResourceURLs", skip_serializing_if = "Vec::is_empty")]
    pub non_resource_urls: Vec<String>,
}

/// The result of evaluating rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The rules do not allow the request.
    #[default]
    No,
    /// The rules allow it for these objects only, but the request has no object name.
    Named(Vec<String>),
    /// The rules allow the request.
    Yes,
}

impl Rule {
    /// Parses the rules of a role.
    pub(super) fn all_of(role: &Value) -> Vec<Self> {
        let rules = role.get("rules").and_then(Value::as_array);
        rules.into_iter().flatten().map(Self::of).collect()
    }

    fn of(rule: &Value) -> Self {
        Self {
            verbs: texts(rule, "verbs"),
            api_groups: texts(rule, "apiGroups"),
            resources: texts(rule, "resources"),
            resource_names: texts(rule, "resourceNames"),
            non_resource_urls: texts(rule, "nonResourceURLs"),
        }
    }

    /// Returns whether the rule allows the request, without checking object names.
    fn fits(&self, request: &Request<'_>) -> bool {
        let verb = has(&self.verbs, request.verb);
        match request.action {
            Action::Resource { group, resource, subresource, .. } => {
                verb && has(&self.api_groups, group) && self.has_resource(resource, subresource)
            }
            Action::Url(path) => verb && self.has_url(path),
        }
    }

    fn has_resource(&self, resource: &str, subresource: &str) -> bool {
        let is_of = |of: &str, known: &str| {
            known.strip_prefix(of).and_then(|rest| rest.strip_prefix('/')) == Some(subresource)
        };
        self.resources.iter().any(|known| match subresource {
            _ if known == "*" => true,
            "" => known == resource,
            _ => is_of(resource, known) || is_of("*", known),
        })
    }

    fn has_url(&self, path: &str) -> bool {
        self.non_resource_urls.iter().any(|known| {
            let prefix = known.trim_end_matches('*');
            known == path || prefix.len() < known.len() && path.starts_with(prefix)
        })
    }
}

impl Verdict {
    /// Evaluates all `rules` together.
    pub(super) fn of(rules: &[Rule], request: &Request<'_>) -> Self {
        let mut names = Vec::new();
        for rule in rules.iter().filter(|rule| rule.fits(request)) {
            match request.action {
                Action::Resource { name, .. } if !rule.resource_names.is_empty() => {
                    if rule.resource_names.iter().any(|known| known == name) {
                        return Verdict::Yes;
                    }
                    if name.is_empty() {
                        names.extend(rule.resource_names.iter().cloned());
                    }
                }
                _ => return Verdict::Yes,
            }
        }
        names.sort_unstable();
        names.dedup();
        if names.is_empty() { Verdict::No } else { Verdict::Named(names) }
    }
}

/// Returns whether `known` contains `*` or `wanted`.
fn has(known: &[String], wanted: &str) -> bool {
    known.iter().any(|known| known == "*" || known == wanted)
}

/// Returns the texts of a list, or an empty list if it is absent.
pub(super) fn texts(value: &Value, name: &str) -> Vec<String> {
    let list = value.get(name).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}
