//! Guards against the values of Secrets in the JSON of `log`, `history` and `wal`, which people pass on to other tools.

use std::{fs, path::Path};

use serde_json::{Map, Value};

use crate::{inspect::facts::unpack, support::program::etcdsnap_command};

fn stdout(dir: &Path, words: &str) -> String {
    let output = etcdsnap_command().args(words.split(' ')).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// A write in an answer, with the key that it or an enclosing object names.
type Put = (String, Map<String, Value>);

fn collect(value: &Value, key: &str, found: &mut Vec<Put>) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| collect(item, key, found)),
        Value::Object(fields) => {
            let key = value["key"].as_str().unwrap_or(key);
            if value["valueBytes"].is_u64() || value["valueBase64"].is_string() {
                found.push((key.to_owned(), fields.clone()));
            }
            fields.values().for_each(|inner| collect(inner, key, found));
        }
        _ => {}
    }
}

fn puts(dir: &Path, words: &str) -> Vec<Put> {
    let mut found = Vec::new();
    for line in stdout(dir, &format!("{words} -w json")).lines() {
        collect(&serde_json::from_str(line).unwrap(), "", &mut found);
    }
    found
}

#[test]
#[ignore = "slow: runs in the gate"]
fn json_marks_the_value_of_a_secret_as_omitted_unless_it_is_requested() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    fs::create_dir(dir.join("backups")).unwrap();
    stdout(dir, "save data backups/a.db");
    let secret = stdout(dir, "keys data --prefix /registry/secrets/");
    let secret = secret.lines().next().unwrap();
    for (words, flag) in [
        ("log data /registry/se", "--values"),
        ("log data /registry/se --past", "--values"),
        (&format!("history data {secret} --past"), "--values"),
        ("history data /registry/se --prefix", "--values"),
        ("history backups /registry/se --prefix", "--values"),
        ("wal data --key-prefix /registry/se", "--show-secrets"),
    ] {
        let (by_default, requested) = (puts(dir, words), puts(dir, &format!("{words} {flag}")));
        assert_eq!(by_default.len(), requested.len(), "{words}");
        assert!(by_default.iter().any(|(key, _)| key == secret), "{words}");
        for ((key, fields), (_, whole)) in by_default.iter().zip(&requested) {
            assert!(whole["valueBase64"].is_string() && !whole.contains_key("valueOmitted"));
            if key.starts_with("/registry/secrets/") {
                assert!(!fields.contains_key("valueBase64"), "{words}: {key}");
                assert!(fields["valueOmitted"] == true && fields["valueBytes"].as_u64() > Some(0));
            } else {
                assert_eq!(fields, whole, "{words}");
            }
        }
    }
}
