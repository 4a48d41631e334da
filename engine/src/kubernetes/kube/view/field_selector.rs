//! Field selectors: `metadata.name=x`, `status.phase!=Running`, separated by commas.

use serde_json::Value;

use super::{Error, events, lookup::Lookup, resources::Resource};
use crate::kubernetes::kube::Fields;

/// The fields by which API servers can select each kind, besides name and namespace.
const SELECTABLE_FIELDS: [(&str, &[&str]); 12] = [
    (
        "Pod",
        &[
            "spec.nodeName",
            "spec.restartPolicy",
            "spec.schedulerName",
            "spec.serviceAccountName",
            "spec.hostNetwork",
            "status.phase",
            "status.podIP",
            "status.nominatedNodeName",
        ],
    ),
    (
        "Event",
        &[
            "involvedObject.kind",
            "involvedObject.namespace",
            "involvedObject.name",
            "involvedObject.uid",
            "involvedObject.apiVersion",
            "involvedObject.resourceVersion",
            "involvedObject.fieldPath",
            "reason",
            "reportingComponent",
            "source",
            "type",
        ],
    ),
    ("Node", &["spec.unschedulable"]),
    ("Namespace", &["status.phase"]),
    ("Secret", &["type"]),
    ("Service", &["spec.clusterIP", "spec.type"]),
    ("ReplicationController", &["status.replicas"]),
    ("Job", &["status.successful"]),
    ("CertificateSigningRequest", &["spec.signerName"]),
    ("ClusterTrustBundle", &["spec.signerName"]),
    ("PodCertificateRequest", &["spec.signerName", "spec.podName", "spec.nodeName"]),
    ("ResourceSlice", &["spec.nodeName", "spec.driver"]),
];

/// Selects objects by the values of fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSelector {
    terms: Vec<Term>,
}

/// One requirement of a selector: `field=value`, or `field!=value` if `is_equal` is false.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    field: String,
    value: String,
    is_equal: bool,
}

impl FieldSelector {
    /// Parses a selector. An empty one selects everything. A backslash escapes a comma, `=` or
    /// backslash in a value.
    ///
    /// # Errors
    /// If the text is not a valid selector.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let mut terms = Vec::new();
        for term in split_terms(text).into_iter().filter(|term| !term.is_empty()) {
            let invalid = || Error::FieldSelector(term.clone());
            let equals_index = term.find('=').ok_or_else(invalid)?;
            let (field, value) = (&term[..equals_index], &term[equals_index + 1..]);
            let is_equal = !field.ends_with('!');
            let value = value.strip_prefix('=').filter(|_| is_equal).unwrap_or(value);
            let value = unescape(value).ok_or_else(invalid)?;
            terms.push(Term { field: field.trim_end_matches('!').to_owned(), value, is_equal });
        }
        Ok(Self { terms })
    }

    /// Checks that API servers can select objects of `resource` by these fields.
    ///
    /// # Errors
    /// If they cannot.
    pub fn check(&self, resource: &Resource) -> Result<(), Error> {
        let selectable = selectable_fields(resource);
        match self.terms.iter().find(|term| !selectable.contains(&term.field.as_str())) {
            None => Ok(()),
            Some(term) => Err(Error::Field {
                resource: resource.full_name(),
                field: term.field.clone(),
                known: selectable.join(", "),
            }),
        }
    }

    /// Returns whether an object may match, judging only by its namespace and name.
    pub(crate) fn may_match(&self, namespace: &str, name: &str) -> bool {
        self.terms.iter().all(|term| match term.field.as_str() {
            "metadata.namespace" => (namespace == term.value) == term.is_equal,
            "metadata.name" => (name == term.value) == term.is_equal,
            _ => true,
        })
    }

    /// Adds the fields that [`FieldSelector::matches`] looks at.
    pub(crate) fn add_needs(&self, fields: &mut Fields) {
        for term in &self.terms {
            fields.include(&term.field);
            match term.field.as_str() {
                "source" => fields.include("reportingComponent"),
                "status.successful" => fields.include("status.succeeded"),
                _ => {}
            }
        }
    }

    /// Returns whether an object matches.
    pub fn matches(&self, object: &Value) -> bool {
        self.terms
            .iter()
            .all(|term| (field_value(object, &term.field) == term.value) == term.is_equal)
    }
}

/// Returns the fields by which an API server can select objects of a resource.
fn selectable_fields(resource: &Resource) -> Vec<&str> {
    let mut fields = vec!["metadata.name"];
    if resource.namespaced {
        fields.push("metadata.namespace");
    }
    if let Some(versions) = &resource.defined_versions {
        let paths = versions.iter().flat_map(|version| version.items("selectableFields"));
        fields.extend(paths.map(|field| field.text("jsonPath").trim_start_matches('.')));
    } else if resource.group == events::GROUP {
        fields.extend(events::SELECTABLE);
    } else if let Some((_, kind_fields)) =
        SELECTABLE_FIELDS.iter().find(|(kind, _)| *kind == resource.kind)
    {
        fields.extend(*kind_fields);
    }
    fields
}

/// Returns the value of a field, as an API server compares it.
fn field_value(object: &Value, field: &str) -> String {
    match field {
        "source" => {
            let component = object.text("source.component");
            let component =
                if component.is_empty() { object.text("reportingComponent") } else { component };
            component.to_owned()
        }
        "status.successful" => object.int("status.succeeded").to_string(),
        "spec.unschedulable" | "spec.hostNetwork" => object.is_true(field).to_string(),
        "status.replicas" => object.int(field).to_string(),
        _ => object.display_or(field, ""),
    }
}

/// Splits the text at commas that are not escaped.
fn split_terms(text: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    let mut is_escaped = false;
    for c in text.chars() {
        if c == ',' && !is_escaped {
            parts.push(String::new());
        } else if let Some(part) = parts.last_mut() {
            part.push(c);
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    parts
}

/// Removes the backslashes from a value. Returns `None` if one escapes nothing, or if an `=` is not
/// escaped.
fn unescape(value: &str) -> Option<String> {
    let mut unescaped = String::new();
    let mut chars = value.chars();
    while let Some(c) = chars.next() {
        unescaped.push(match c {
            '\\' => chars.next().filter(|c| matches!(c, '\\' | ',' | '='))?,
            '=' => return None,
            c => c,
        });
    }
    Some(unescaped)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kubernetes::kube::view::Resources;

    #[test]
    fn fields_are_compared_as_an_api_server_does() {
        let pod = json!({"metadata": {"name": "a,b"}, "spec": {"hostNetwork": true}, "status": {}});
        for (selector, is_chosen) in [
            ("", true),
            (r"metadata.name=a\,b", true),
            (r"metadata.name==a\,b,spec.hostNetwork=true", true),
            ("spec.hostNetwork!=true", false),
            ("spec.nodeName=", true),
            ("status.phase!=Running", true),
            ("status.phase=Running", false),
        ] {
            assert_eq!(
                FieldSelector::parse(selector).unwrap().matches(&pod),
                is_chosen,
                "{selector}"
            );
        }
        for selector in ["a", "a=b=c", r"a=\b"] {
            assert!(FieldSelector::parse(selector).is_err(), "{selector}");
        }
    }

    #[test]
    fn a_field_by_which_no_api_server_selects_is_refused() {
        let resources = Resources::default();
        let check = |resource: &str, selector: &str| {
            let resource = resources.named(resource).unwrap().resource;
            FieldSelector::parse(selector).unwrap().check(resource)
        };
        check("pods", "spec.nodeName=a,metadata.namespace=b").unwrap();
        let error = check("nodes", "metadata.namespace=b").unwrap_err().to_string();
        let known = "nodes cannot be selected by metadata.namespace (supported fields: metadata.name, spec.unschedulable)";
        assert_eq!(error, known);
    }
}
