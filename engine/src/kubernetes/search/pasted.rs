//! Matches lines that were pasted from kubectl's output. People search for `image: web:1.4`,
//! although an object stores the name and the value apart.

use serde_json::Value;

/// What follows the name of a field in a pattern. A colon alone would slow the search for every URL
/// and image.
const SEPARATORS: [&str; 7] = [": ", ":\\s", ":\\ ", ":.", ":[", ":$", "\":"];
/// A longer word that ends in `=` is base64.
const MAX_NAME_BYTES: usize = 15;

/// If `pattern` looks like a printed line, returns it without its indentation, the dash of a list
/// and a final comma.
pub(super) fn trim_line(pattern: &str) -> Option<&str> {
    let line = pattern.trim();
    let item = line.strip_prefix("- ");
    let trimmed = item.unwrap_or(line);
    let unpadded =
        if trimmed.len() > MAX_NAME_BYTES { trimmed.trim_end_matches('=') } else { trimmed };
    let has_name = unpadded.contains('=')
        || trimmed.ends_with(':')
        || SEPARATORS.iter().any(|it| trimmed.contains(it));
    // Only JSON has commas that are not part of a value.
    let trimmed = trimmed.strip_suffix(',').filter(|_| trimmed.starts_with('"')).unwrap_or(trimmed);
    (!trimmed.is_empty() && (has_name || item.is_some() || pattern.starts_with("  ")))
        .then_some(trimmed)
}

/// Returns the lines that YAML, JSON and a selector can show for a field. The item of a list has no
/// `name`.
pub(super) fn lines(name: Option<&str>, value: &Value) -> Vec<String> {
    let json = match value {
        Value::Object(fields) if !fields.is_empty() => "{".to_owned(),
        Value::Array(items) if !items.is_empty() => "[".to_owned(),
        scalar => scalar.to_string(),
    };
    let plain = value.as_str().unwrap_or(json.trim_end_matches(['{', '[']));
    let mut yaml = vec![plain.to_owned()];
    if value.is_string() {
        yaml.extend([json.clone(), format!("'{}'", plain.replace('\'', "''"))]);
        yaml.extend(
            plain.contains('\n').then(|| if plain.ends_with('\n') { "|" } else { "|-" }.to_owned()),
        );
    }

    let Some(name) = name else { return yaml };
    let yaml = yaml.iter().map(|value| format!("{name}: {value}").trim_end().to_owned());
    yaml.chain([
        format!("{name}={plain}"),
        format!("\"{name}\": {json}"),
        format!("\"{name}\":{json}"),
    ])
    .collect()
}
