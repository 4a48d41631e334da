//! Checks JSON that an API server reads into Go types. It ignores unknown fields, and takes `null`
//! for anything.

use base64::{
    Engine as _, alphabet,
    engine::{GeneralPurpose, general_purpose::PAD},
};
use serde_json::Value;

use super::{CheckResult, Flaw, PANICS_IF_MISSING, in_field, quantity, worst_flaw};
use crate::{
    base::time::Time,
    kubernetes::kube::{
        ObjectKey,
        types::{Count, Field, Kind, Message, Types},
    },
};

const BASE64: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// A built-in kind that is stored as JSON, and is not among the [`Types`].
pub(super) struct Extension {
    pub(super) kind: &'static str,
    /// The paths and types of the fields that are checked. `[]` stands for each item of a list.
    fields: &'static [(&'static str, Kind)],
}

const DEFINITION: Extension = Extension {
    kind: "CustomResourceDefinition",
    fields: &[
        ("spec.group", Kind::Text),
        ("spec.scope", Kind::Text),
        ("spec.names.kind", Kind::Text),
        ("spec.names.plural", Kind::Text),
        ("spec.names.shortNames.[]", Kind::Text),
        ("spec.versions.[].name", Kind::Text),
        ("spec.versions.[].served", Kind::Bool),
        ("spec.versions.[].storage", Kind::Bool),
        ("spec.preserveUnknownFields", Kind::Bool),
        ("spec.conversion.webhookClientConfig.caBundle", Kind::Bytes),
        ("spec.conversion.webhook.clientConfig.caBundle", Kind::Bytes),
        ("status.conditions.[].lastTransitionTime", Kind::Time),
        ("status.storedVersions.[]", Kind::Text),
    ],
};

const API_SERVICE: Extension = Extension {
    kind: "APIService",
    fields: &[
        ("spec.group", Kind::Text),
        ("spec.version", Kind::Text),
        ("spec.service.port", Kind::Integer),
        ("spec.caBundle", Kind::Bytes),
        ("spec.insecureSkipTLSVerify", Kind::Bool),
        ("spec.groupPriorityMinimum", Kind::Integer),
        ("spec.versionPriority", Kind::Integer),
        ("status.conditions.[].lastTransitionTime", Kind::Time),
    ],
};

impl Extension {
    /// Returns the description of the kind at `key`, if it is a CustomResourceDefinition or an
    /// APIService.
    pub(super) fn for_key(key: &ObjectKey<'_>) -> Option<Self> {
        match (key.group, key.resource) {
            ("apiregistration.k8s.io", "apiservices") => Some(API_SERVICE),
            _ => key.is_definition().then_some(DEFINITION),
        }
    }

    /// Checks the metadata and the listed fields of `object`.
    pub(super) fn check(&self, object: &Value) -> CheckResult {
        let defined_kind = object["spec"]["names"]["kind"].as_str();
        if self.kind == DEFINITION.kind && defined_kind.is_none_or(str::is_empty) {
            return in_field("spec.names.kind", Err(Flaw::fatal(PANICS_IF_MISSING)));
        }
        let metadata = Types::newest().metadata().map(|kind| ("metadata", kind));
        worst_flaw(
            metadata.iter().chain(self.fields).map(|(path, kind)| check_path(path, *kind, object)),
        )
    }
}

/// Checks that the values at `path` in `json` have the type `kind`.
fn check_path(path: &str, kind: Kind, json: &Value) -> CheckResult {
    match (path.split_once('.').unwrap_or((path, "")), json) {
        (("", _), _) | (_, Value::Null) => check_value(kind, json),
        (("[]", rest), Value::Array(items)) => {
            worst_flaw(items.iter().map(|item| check_path(rest, kind, item)))
        }
        (("[]", _), _) => Err(Flaw::fatal("not a list")),
        ((name, rest), Value::Object(_)) => in_field(name, check_path(rest, kind, &json[name])),
        _ => Err(Flaw::fatal("not a map")),
    }
}

/// Checks the fields of `object`, whose depth the parser has limited.
pub(super) fn check_message(message: &Message, object: &Value) -> CheckResult {
    worst_flaw(message.fields.iter().map(|field| match field.name {
        Some(name) => in_field(name.text, check_field(field, &object[name.text])),
        None => check_value(field.kind, object),
    }))
}

/// Checks the value of a field, or each value in it if the field is a list or a map.
fn check_field(field: &Field, json: &Value) -> CheckResult {
    match (field.count, json) {
        (Count::One | Count::Optional, _) | (_, Value::Null) => check_value(field.kind, json),
        (Count::List, _) => check_path("[]", field.kind, json),
        (Count::Map, Value::Object(entries)) => {
            worst_flaw(entries.values().map(|it| check_value(field.kind, it)))
        }
        (Count::Map, _) => Err(Flaw::fatal("not a map")),
    }
}

/// Checks that Go can read `json` into the type `kind`.
fn check_value(kind: Kind, json: &Value) -> CheckResult {
    let (types, text) = (Types::newest(), json.as_str());
    let (fits, expected) = match kind {
        _ if json.is_null() => return Ok(None),
        Kind::Json => return Ok(None),
        Kind::Wrapped(index) => {
            return worst_flaw(types.message(index).fields.iter().map(|it| check_field(it, json)));
        }
        Kind::Message(index) if json.is_object() => {
            return check_message(types.message(index), json);
        }
        Kind::Message(_) => (false, "a map"),
        Kind::Bool => (json.is_boolean(), "true or false"),
        Kind::Integer => (json.is_i64(), "an integer"),
        Kind::Text => (json.is_string(), "a string"),
        Kind::IntOrString => (json.is_i64() || json.is_string(), "an integer or a string"),
        Kind::Bytes => (json.is_array() || text.is_some_and(is_base64), "base64"),
        Kind::Time | Kind::MicroTime => (text.is_some_and(is_time), "a time"),
        Kind::Quantity => {
            (json.is_number() || text.map(str::trim).is_some_and(quantity::is_valid), "a quantity")
        }
    };
    if fits { Ok(None) } else { Err(Flaw::fatal(format!("not {expected}"))) }
}

fn is_base64(text: &str) -> bool {
    BASE64.decode(text.replace(['\r', '\n'], "")).is_ok()
}

/// Returns whether Go can parse a time. It accepts less than RFC 3339 allows: `T` and `Z` must be
/// upper case.
fn is_time(text: &str) -> bool {
    text.find('T') == Some("2006-01-02".len())
        && !text.ends_with('z')
        && Time::parse(text).is_some()
}
