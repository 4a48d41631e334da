//! Evaluates the rules of a role.

use serde::Serialize;
use serde_json::Value;

use super::{Action, Request};

/// Describes what a role allows. This is Kubernetes' `PolicyRule`, with the same field names in
/// JSON.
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
    Denied,
    /// The rules allow it for these objects only, but the request has no object name.
    AllowedForNames(Vec<String>),
    /// The rules allow the request.
    Allowed,
}

impl Rule {
    /// Parses the rules of a role.
    pub(super) fn parse_all(role: &Value) -> Vec<Self> {
        let rules = role.get("rules").and_then(Value::as_array);
        rules.into_iter().flatten().map(Self::parse).collect()
    }

    fn parse(rule: &Value) -> Self {
        Self {
            verbs: string_list(rule, "verbs"),
            api_groups: string_list(rule, "apiGroups"),
            resources: string_list(rule, "resources"),
            resource_names: string_list(rule, "resourceNames"),
            non_resource_urls: string_list(rule, "nonResourceURLs"),
        }
    }

    /// Returns whether the rule allows the request, without checking object names.
    fn covers(&self, request: &Request<'_>) -> bool {
        let covers_verb = matches_any(&self.verbs, request.verb);
        match request.action {
            Action::Resource { group, resource, subresource, .. } => {
                covers_verb
                    && matches_any(&self.api_groups, group)
                    && self.covers_resource(resource, subresource)
            }
            Action::Url(path) => covers_verb && self.covers_url(path),
        }
    }

    /// Returns whether the rule lists `*` or the resource. A subresource must be listed as
    /// `RESOURCE/SUBRESOURCE` or `*/SUBRESOURCE` instead.
    fn covers_resource(&self, resource: &str, subresource: &str) -> bool {
        let is_subresource_of = |parent: &str, pattern: &str| {
            pattern.strip_prefix(parent).and_then(|rest| rest.strip_prefix('/'))
                == Some(subresource)
        };
        self.resources.iter().any(|pattern| match subresource {
            _ if pattern == "*" => true,
            "" => pattern == resource,
            _ => is_subresource_of(resource, pattern) || is_subresource_of("*", pattern),
        })
    }

    /// Returns whether the rule lists `path`, or a prefix of it that is followed by `*`.
    fn covers_url(&self, path: &str) -> bool {
        self.non_resource_urls.iter().any(|pattern| {
            let prefix = pattern.trim_end_matches('*');
            pattern == path || prefix.len() < pattern.len() && path.starts_with(prefix)
        })
    }
}

impl Verdict {
    /// Evaluates all `rules` together.
    pub(super) fn evaluate(rules: &[Rule], request: &Request<'_>) -> Self {
        let mut names = Vec::new();
        for rule in rules.iter().filter(|rule| rule.covers(request)) {
            match request.action {
                Action::Resource { name, .. } if !rule.resource_names.is_empty() => {
                    if rule.resource_names.iter().any(|allowed| allowed == name) {
                        return Verdict::Allowed;
                    }
                    if name.is_empty() {
                        names.extend(rule.resource_names.iter().cloned());
                    }
                }
                _ => return Verdict::Allowed,
            }
        }

        names.sort_unstable();
        names.dedup();
        if names.is_empty() { Verdict::Denied } else { Verdict::AllowedForNames(names) }
    }
}

/// Returns whether `patterns` contains `*` or `wanted`.
fn matches_any(patterns: &[String], wanted: &str) -> bool {
    patterns.iter().any(|pattern| pattern == "*" || pattern == wanted)
}

/// Returns the texts of a list, or an empty list if it is absent.
pub(super) fn string_list(value: &Value, name: &str) -> Vec<String> {
    let list = value.get(name).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}
