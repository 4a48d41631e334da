//! Describes an answer in one line, so that a file can pin many of them. Sentences are left out, because their wording may change.

use std::{fs, path::Path};

use serde_json::Value;

/// The field with the free space, which depends on the machine.
const FREE_SPACE: &str = "available";

/// The finding that depends on the second in which the test has copied each file.
const FILE_TIMES: &str = "written-last";

/// The fields that a line shows. Its checksum also covers the others.
const SHOWN: [&str; 6] = ["verdict", "rule", "revision", "status", "code", "removed"];

/// The most important values of `answer`, and a checksum of all values that are not sentences.
pub fn describe(answer: &Value) -> String {
    let mut fields = Vec::new();
    collect("", answer, &mut fields);
    let mut shown = Vec::new();
    for (name, value) in fields.iter().filter(|(name, _)| SHOWN.contains(name)) {
        let word = if *name == "removed" { format!("removed={value}") } else { value.clone() };
        if !shown.contains(&word) {
            shown.push(word);
        }
    }
    let all = String::from_iter(fields.iter().map(|(name, value)| format!("{name}={value};")));
    // FNV-1a.
    let sum = all
        .bytes()
        .fold(0x811c_9dc5_u32, |sum, byte| (sum ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    format!("{} #{sum:08x}", shown.join(" "))
}

fn collect<'v>(name: &'v str, value: &'v Value, fields: &mut Vec<(&'v str, String)>) {
    match value {
        _ if name == FREE_SPACE || value.get("code").is_some_and(|code| code == FILE_TIMES) => {}
        Value::Object(all) => all.iter().for_each(|(name, value)| collect(name, value, fields)),
        Value::Array(all) => all.iter().for_each(|value| collect(name, value, fields)),
        Value::String(text) if text.contains(' ') => fields.push((name, String::new())),
        Value::String(text) => fields.push((name, text.clone())),
        other => fields.push((name, other.to_string())),
    }
}

/// Writes the whole `text` of an answer into the directory that `ETCDSNAP_ANSWERS` names.
pub fn keep(title: &str, text: &str) {
    if let Some(dir) = std::env::var_os("ETCDSNAP_ANSWERS") {
        let name = String::from_iter(title.replace(['/', ' '], "_").chars().take(200));
        fs::create_dir_all(&dir).unwrap();
        fs::write(Path::new(&dir).join(name), text).unwrap();
    }
}
