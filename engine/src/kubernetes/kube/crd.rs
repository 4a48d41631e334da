//! Converts definitions of custom resources. API servers up to 1.36 at least store them as
//! `v1beta1` but return them as `v1`.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};

use super::{Fields, part::Part};

const GROUP: &str = "apiextensions.k8s.io";

/// The paths of the schemas in both versions.
const SCHEMA_PATHS: [&str; 2] = ["spec.validation", "spec.versions.schema"];

/// Selects a definition without its schemas, which are almost all of its bytes.
pub(super) static WITHOUT_SCHEMAS: LazyLock<Fields> =
    LazyLock::new(|| Fields::without(SCHEMA_PATHS));

/// Selects the part of a definition that has the names, versions and columns of its resource.
pub(crate) static DEFINED_RESOURCE: LazyLock<Fields> =
    LazyLock::new(|| Fields::without(["metadata", "status"].into_iter().chain(SCHEMA_PATHS)));

/// Fields that `v1beta1` has once for all versions and `v1` has for each version, with their names
/// in both.
const PER_VERSION_FIELDS: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// Maximum number of values that a conversion may copy to the versions. A hostile definition could
/// have a large schema and a hundred thousand versions. Such a definition is left as it is stored.
const MAX_COPIED_VALUES: usize = 1_000_000;

/// Returns the fields of a stored object from which [`to_v1`] makes the `wanted` ones. It moves
/// fields within `spec`, so only the schemas can be left out there.
pub(super) fn stored_fields(wanted: &Fields) -> Fields {
    let mut stored = wanted.clone();
    ["apiVersion", "kind", "spec"].into_iter().for_each(|name| stored.include(name));
    if !SCHEMA_PATHS.iter().any(|path| Part::some(wanted).has(path)) {
        SCHEMA_PATHS.into_iter().for_each(|path| stored.exclude(path));
    }
    stored
}

/// Converts a `v1beta1` definition to `v1`, including defaults, like `pkg/apis/apiextensions` of
/// k8s.io/apiextensions-apiserver.
pub(super) fn to_v1(object: &mut Value) {
    let Some(fields) = object.as_object_mut() else { return };
    let is_v1beta1 = fields.get("apiVersion").is_some_and(|v| *v == format!("{GROUP}/v1beta1"));
    if !is_v1beta1 || fields.get("kind").is_none_or(|kind| kind != "CustomResourceDefinition") {
        return;
    }
    if fields.get("spec").is_some_and(|spec| count_copied_values(spec) > MAX_COPIED_VALUES) {
        return;
    }

    fields.insert("apiVersion".to_owned(), format!("{GROUP}/v1").into());
    let Some(spec) = fields.get_mut("spec").and_then(Value::as_object_mut) else { return };
    convert_versions(spec);
    default_names(spec);
    convert_webhook(spec);
    spec.entry("scope").or_insert_with(|| "Namespaced".into());
    match spec.remove("preserveUnknownFields") {
        Some(Value::Bool(false)) => {}
        _ => drop(spec.insert("preserveUnknownFields".to_owned(), true.into())),
    }
}

/// Returns how many JSON values [`convert_versions`] would copy into the versions of `spec`.
fn count_copied_values(spec: &Value) -> usize {
    let moved = PER_VERSION_FIELDS
        .iter()
        .filter_map(|(old, _)| spec.get(old))
        .map(count_values)
        .sum::<usize>();
    let versions = spec.get("versions").and_then(Value::as_array).map_or(1, Vec::len);
    moved.saturating_mul(versions)
}

/// Counts `value` and all values nested in it. The decoder has limited the depth of the recursion.
fn count_values(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(count_values).sum::<usize>(),
        Value::Object(fields) => 1 + fields.values().map(count_values).sum::<usize>(),
        _ => 1,
    }
}

/// Moves the [`PER_VERSION_FIELDS`] from `spec` into each of its versions. A definition without a
/// list of versions gets one that contains only its `version`.
fn convert_versions(spec: &mut Map<String, Value>) {
    let single_version = spec.remove("version");
    let versions = spec.entry("versions").or_insert(Value::Null);
    if versions.as_array().is_none_or(Vec::is_empty) {
        *versions = json!([{ "name": single_version, "served": true, "storage": true }]);
    }

    let moved = PER_VERSION_FIELDS.map(|(old, new)| (new, spec.remove(old)));
    let Some(versions) = spec.get_mut("versions").and_then(Value::as_array_mut) else { return };
    for version in versions.iter_mut().filter_map(Value::as_object_mut) {
        for (name, value) in &moved {
            if let Some(value) = value {
                version.insert((*name).to_owned(), value.clone());
            }
        }
        let columns = version.get_mut("additionalPrinterColumns").and_then(Value::as_array_mut);
        for column in columns.into_iter().flatten().filter_map(Value::as_object_mut) {
            if let Some(path) = column.remove("JSONPath") {
                column.insert("jsonPath".to_owned(), path);
            }
        }
    }
}

/// Derives the default `singular` and `listKind` from the kind.
fn default_names(spec: &mut Map<String, Value>) {
    let Some(names) = spec.get_mut("names").and_then(Value::as_object_mut) else { return };
    let kind = names.get("kind").and_then(Value::as_str).unwrap_or_default().to_owned();
    names.entry("singular").or_insert_with(|| kind.to_lowercase().into());
    names.entry("listKind").or_insert_with(|| format!("{kind}List").into());
}

/// Moves the webhook settings of `spec.conversion` into `spec.conversion.webhook`, where `v1` has
/// them, and adds the defaults.
fn convert_webhook(spec: &mut Map<String, Value>) {
    let conversion = spec.entry("conversion").or_insert_with(|| json!({ "strategy": "None" }));
    let Some(conversion) = conversion.as_object_mut() else { return };
    let client = conversion.remove("webhookClientConfig");
    let versions = conversion.remove("conversionReviewVersions");
    let is_webhook = conversion.get("strategy").is_some_and(|strategy| strategy == "Webhook");
    if client.is_none() && versions.is_none() && !is_webhook {
        return;
    }

    let mut webhook = Map::new();
    webhook.insert(
        "conversionReviewVersions".to_owned(),
        versions.unwrap_or_else(|| if is_webhook { json!(["v1beta1"]) } else { Value::Null }),
    );
    if let Some(mut client) = client {
        if let Some(service) = client.get_mut("service").and_then(Value::as_object_mut) {
            service.entry("port").or_insert_with(|| 443.into());
        }
        webhook.insert("clientConfig".to_owned(), client);
    }
    conversion.insert("webhook".to_owned(), webhook.into());
}
