//! Checks JSON that an API server reads into Go types. It ignores unknown fields, and takes `null` for anything.

use base64::{
    Engine as _, alphabet,
    engine::{GeneralPurpose, general_purpose::PAD},
};
use serde_json::Value;

use super::{CRASHES, Flaw, Search, all, below, quantity};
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
    pub(super) fn at(key: &ObjectKey<'_>) -> Option<Self> {
        match (key.group, key.resource) {
            ("apiregistration.k8s.io", "apiservices") => Some(API_SERVICE),
            _ => key.is_definition().then_some(DEFINITION),
        }
    }

    pub(super) fn check(&self, object: &Value) -> Search {
        let defined = object["spec"]["names"]["kind"].as_str();
        if self.kind == DEFINITION.kind && defined.is_none_or(str::is_empty) {
            return below("spec.names.kind", Err(Flaw::fatal(CRASHES)));
        }
        let metadata = Types::newest().metadata().map(|kind| ("metadata", kind));
        all(metadata.iter().chain(self.fields).map(|(path, kind)| at(path, *kind, object)))
    }
}

fn at(path: &str, kind: Kind, json: &Value) -> Search {
    match (path.split_once('.').unwrap_or((path, "")), json) {
        (("", _), _) | (_, Value::Null) => value(kind, json),
        (("[]", rest), Value::Array(items)) => all(items.iter().map(|item| at(rest, kind, item))),
        (("[]", _), _) => Err(Flaw::fatal("not a list")),
        ((name, rest), Value::Object(_)) => below(name, at(rest, kind, &json[name])),
        _ => Err(Flaw::fatal("not a map")),
    }
}

/// Checks the fields of `object`, whose depth the parser has limited.
pub(super) fn message(of: &Message, object: &Value) -> Search {
    all(of.fields.iter().map(|one| match one.name {
        Some(name) => below(name.text, field(one, &object[name.text])),
        None => value(one.kind, object),
    }))
}

fn field(of: &Field, json: &Value) -> Search {
    match (of.count, json) {
        (Count::One | Count::Optional, _) | (_, Value::Null) => value(of.kind, json),
        (Count::List, _) => at("[]", of.kind, json),
        (Count::Map, Value::Object(entries)) => all(entries.values().map(|it| value(of.kind, it))),
        (Count::Map, _) => Err(Flaw::fatal("not a map")),
    }
}

fn value(kind: Kind, json: &Value) -> Search {
    let (types, text) = (Types::newest(), json.as_str());
    let (fits, expected) = match kind {
        _ if json.is_null() => return Ok(None),
        Kind::Json => return Ok(None),
        Kind::Wrapped(at) => return all(types.message(at).fields.iter().map(|it| field(it, json))),
        Kind::Message(at) if json.is_object() => return message(types.message(at), json),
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

/// Go accepts less than RFC 3339 allows.
fn is_time(text: &str) -> bool {
    text.find('T') == Some(10) && !text.ends_with('z') && Time::parse(text).is_some()
}
