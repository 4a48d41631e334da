//! Guards against the values of Secrets in the JSON of `log`, `history`, `wal` and `carve`, which people pass on to other tools.

use std::{fs, path::Path};

use etcdsnap_engine::{
    jobs::{carve, history, log, wal},
    progress::Silent,
};
use serde_json::{Map, Value, json};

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

/// Writes `free.db`, in whose unused space are the records of a Secret and of a ConfigMap.
fn write_deleted_objects(dir: &Path) {
    let mut bytes = vec![0; 8192];
    for (revision, key) in [(8, "/registry/secrets/a/b"), (9, "/registry/configmaps/a/b")] {
        bytes.extend([0, 0, 0, 0, 0, 0, 0, revision, b'_', 0, 0, 0, 0, 0, 0, 0, 0]);
        bytes.extend([0x0a, key.len() as u8]);
        bytes.extend(key.as_bytes());
        bytes.extend([0x10, revision, 0x18, revision, 0x20, 1, 0x2a, 2, b'o', b'k']);
        bytes.resize(bytes.len().next_multiple_of(4096), 0);
    }
    fs::write(dir.join("free.db"), bytes).unwrap();
}

#[test]
fn carve_omits_a_deleted_secret_unless_it_is_requested() {
    let dir = tempfile::tempdir().unwrap();
    write_deleted_objects(dir.path());
    let values = |words: &str| {
        let value = |(_, fields): Put| {
            let field = |name| fields.get(name).cloned();
            json!([field("valueBytes"), field("valueBase64"), field("valueOmitted")])
        };
        Vec::from_iter(puts(dir.path(), words).into_iter().map(value))
    };
    let (omitted, shown) = (json!([2, null, true]), json!([2, "b2s=", null]));
    assert_eq!(values("carve free.db"), [omitted, shown.clone()]);
    assert_eq!(values("carve free.db --show-secrets"), [shown.clone(), shown]);
}

#[test]
fn the_library_omits_secrets_by_default() {
    let dir = unpack("kube-36");
    write_deleted_objects(dir.path());
    let (data, free) = (dir.path().join("data"), dir.path().join("free.db"));
    let secrets = stdout(dir.path(), "keys data --prefix /registry/secrets/");
    let mut of_secret = history::Options::default();
    of_secret.key = secrets.lines().next().unwrap().into();

    let changes = log::log(&data, &Default::default(), &Silent, |it| it, Vec::new).unwrap();
    let versions = history::history(&data, &of_secret, &Silent).unwrap();
    let entries = wal::wal(&data, &Default::default(), |it| json!(it), Vec::new).unwrap();
    let carved = carve::carve(&free, &Default::default(), &Silent, |it| it, Vec::new).unwrap();
    for (job, answer) in [
        ("log", json!(changes.answer.sink)),
        ("history", json!(versions.answer)),
        ("wal", json!(entries.sink)),
        ("carve", json!(carved.answer.sink)),
    ] {
        let mut found = Vec::new();
        collect(&answer, "", &mut found);
        found.retain(|(key, _)| key.starts_with("/registry/secrets/"));
        assert!(!found.is_empty(), "{job}");
        assert!(found.iter().all(|(_, fields)| !fields.contains_key("valueBase64")), "{job}");
    }
}
