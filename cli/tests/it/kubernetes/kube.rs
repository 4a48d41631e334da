//! `kube`: certificates, access and encryption in scripts. Guards against exit code 0 although a certificate has
//! expired, and against Secrets on standard output.

use std::path::Path;

use serde_json::Value;

use crate::{inspect::facts::unpack, support::program::etcdsnap_command};

fn kube(args: &[&str], dir: &Path) -> (Option<i32>, String, String) {
    let mut command = etcdsnap_command();
    let output = command.arg("kube").args(args).current_dir(dir).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

fn json(args: &[&str], dir: &Path) -> (Option<i32>, Value) {
    let (code, stdout, stderr) = kube(&[args, &["-w", "json"]].concat(), dir);
    (code, serde_json::from_str(&stdout).expect(&stderr))
}

#[test]
fn expiring_certificates_give_exit_code_1() {
    let dir = unpack("kube-36");
    let open = ["certs", "snapshot.db", "--encryption-config", "encryption.json"];
    let century = [&open[..], &["--warn-before", "36500d"]].concat();
    let (code, found) = json(&century, dir.path());
    assert_eq!(code, Some(1));
    let certificates = found["certificates"].as_array().unwrap();
    assert_eq!(certificates.len(), 3);
    assert!(certificates.iter().all(|one| one["state"] != "valid"));
    let shop = certificates.iter().find(|one| one["names"][0] == "DNS:shop.example").unwrap();
    assert_eq!(shop["places"], serde_json::json!([r#"Secret/shop/web-tls data["tls.crt"]"#]));

    // Without the keys, Secrets are not searched, and a message says so.
    let (code, closed, stderr) = kube(&["certs", "snapshot.db", "-n", "shop"], dir.path());
    assert!(code == Some(1) && !closed.contains("expire"), "{closed}{stderr}");
    let (_, closed, stderr) = kube(&["certs", "snapshot.db"], dir.path());
    assert!(!closed.contains("shop.example"), "{closed}");
    assert!(stderr.contains("secrets: 8 not checked") && stderr.contains("--encryption-config"));
}

#[test]
fn can_i_has_exit_code_0_for_yes_and_no() {
    let dir = unpack("kube-36");
    let controller = "system:serviceaccount:kube-system:deployment-controller";
    for (args, answer) in [
        (&["can-i", "snapshot.db", controller, "update", "deployments"][..], "yes\n"),
        (&["can-i", "snapshot.db", controller, "get", "secrets", "-A"], "no\n"),
        (&["can-i", "snapshot.db", controller, "update", "deploy"], "yes\n"),
        (&["can-i", "snapshot.db", "ann", "delete", "nodes"], "no\n"),
        (&["can-i", "snapshot.db", "ann", "--group", "system:masters", "delete", "nodes"], "yes\n"),
        (&["can-i", "snapshot.db", "system:anonymous", "get", "/version"], "yes\n"),
    ] {
        assert_eq!(kube(args, dir.path()), (Some(0), answer.to_owned(), String::new()), "{args:?}");
    }
    let (code, found) = json(&["who-can", "snapshot.db", "get", "secrets", "-A"], dir.path());
    let subjects = found["subjects"].as_array().unwrap();
    assert_eq!(code, Some(0));
    assert!(subjects.iter().any(|one| one["name"] == "namespace-controller"), "{found}");
    let (_, _, stderr) = kube(&["can-i", "snapshot.db", "ann", "get", "secretz"], dir.path());
    assert_eq!(stderr, "warning: the input contains no resource named secretz\n");
    let (code, stdout, _) = kube(&["can-i", "snapshot.db", "ann", "--list"], dir.path());
    assert!(code == Some(0) && stdout.contains("/healthz"), "{stdout}");
}

#[test]
fn an_answer_about_access_without_all_bindings_gives_exit_code_1() {
    let dir = unpack("kube-36");
    let mut db = std::fs::read(dir.path().join("data/member/snap/db")).unwrap();
    let binding = b"k8s\0\n2\n\x1crbac.authorization.k8s.io/v1\x12\x12ClusterRoleBinding";
    let encrypted = b"k8s:enc:aescbc:v1:key1:";
    let at = db.windows(binding.len()).enumerate().filter(|(_, bytes)| bytes == binding);
    for start in Vec::from_iter(at.map(|(start, _)| start)) {
        db[start..][..encrypted.len()].copy_from_slice(encrypted);
    }
    std::fs::write(dir.path().join("closed.db"), db).unwrap();
    for args in [
        &["who-can", "closed.db", "get", "secrets"][..],
        &["can-i", "closed.db", "ann", "get", "secrets"],
        &["can-i", "closed.db", "ann", "--list"],
    ] {
        let (code, _, stderr) = kube(args, dir.path());
        assert!(code == Some(1) && stderr.contains("not checked"), "{args:?}: {stderr}");
    }
}

#[test]
fn outdated_encryption_gives_exit_code_1() {
    let (dir, other) = (unpack("kube-36"), unpack("kube-37-secretbox"));
    let secrets = |answer: &Value| {
        let mut storage = answer["storage"].as_array().unwrap().iter();
        storage.find(|one| one["resource"] == "secrets").unwrap().clone()
    };
    let open = ["encryption", "snapshot.db", "--encryption-config"];
    let (code, found) = json(&[&open[..], &["encryption.json"]].concat(), dir.path());
    assert_eq!((code, &secrets(&found)["state"]), (Some(0), &"current".into()));
    assert_eq!(secrets(&found)["names"].as_array().unwrap().len(), 8);

    let wrong = other.path().join("encryption.json");
    let (code, found) = json(&[&open[..], &[wrong.to_str().unwrap()]].concat(), dir.path());
    assert_eq!((code, &secrets(&found)["state"]), (Some(1), &"closed".into()));

    let (code, found) = json(&["encryption", "snapshot.db"], dir.path());
    let (secrets, key) = (secrets(&found), Value::from("key1"));
    assert_eq!((code, &secrets["key"], &secrets["state"]), (Some(0), &key, &Value::Null));
}

#[test]
fn invalid_clusters_and_configurations_give_exit_code_2() {
    let (dir, plain) = (unpack("kube-36"), unpack("clean-36"));
    let (code, _, stderr) = kube(&["certs", "snapshot.db"], plain.path());
    assert!(code == Some(2) && stderr.contains("no Kubernetes objects"), "{stderr}");
    let configuration = std::fs::read_to_string(dir.path().join("encryption.json")).unwrap();
    std::fs::write(dir.path().join("long.json"), configuration + &" ".repeat(1 << 20)).unwrap();
    for (file, said) in [
        ("missing.yaml", "No such file"),
        ("long.json", "longer than 1 MiB"),
        ("kubectl-get-all.json", "expected EncryptionConfiguration"),
    ] {
        let (code, _, stderr) =
            kube(&["certs", "snapshot.db", "--encryption-config", file], dir.path());
        assert!(code == Some(2) && stderr.contains(file) && stderr.contains(said), "{stderr}");
    }
}

#[test]
fn objects_look_like_kubectls_and_encrypted_ones_are_reported() {
    let dir = unpack("kube-36");
    let get = |args: &[&str]| kube(&[&["get", "snapshot.db"], args].concat(), dir.path());
    let (code, pods, _) = get(&["po", "-A", "-o", "name"]);
    assert_eq!((code, pods.lines().count()), (Some(0), 24));
    assert!(pods.lines().all(|line| line.starts_with("pod/")));
    let (code, yaml, _) = get(&["widgets.example.com/w0", "-n", "shop", "-o", "yaml"]);
    assert_eq!(code, Some(0));
    assert!(yaml.starts_with("apiVersion: example.com/v1\nkind: Widget\n"), "{yaml}");
    let (code, none, stderr) = get(&["deployment/none"]);
    assert_eq!((code, none.as_str()), (Some(1), ""));
    assert!(stderr.contains("deployments.apps/none not found"), "{stderr}");
    let (code, _, stderr) = get(&["secrets", "-A"]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("8 objects") && stderr.contains("--encryption-config"), "{stderr}");
    let open = ["secrets", "-A", "-o", "name", "--encryption-config", "encryption.json"];
    assert_eq!(get(&open).0, Some(0));
}

#[test]
fn an_export_has_a_file_for_each_object_and_replaces_nothing() {
    let dir = unpack("kube-36");
    let export = |args: &[&str]| kube(&[&["export", "snapshot.db"], args].concat(), dir.path());
    let open = ["--encryption-config", "encryption.json"];
    let (code, planned, _) = export(&[&["tree", "--clean", "--dry-run"][..], &open].concat());
    assert!(code == Some(0) && !dir.path().join("tree").exists());
    let (code, stdout, stderr) = export(&[&["tree", "--clean"][..], &open].concat());
    assert!(code == Some(0) && stderr.lines().count() == 3, "{stderr}");
    for note in ["249 objects are omitted", "46 Events are left out", "second pass"] {
        assert!(stderr.contains(note), "{stderr}");
    }
    let mut files = 0;
    let mut directories = vec![dir.path().join("tree")];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
                continue;
            }
            files += 1;
            let text = std::fs::read_to_string(&path).unwrap();
            assert!(
                text.lines().any(|line| line.starts_with("apiVersion: ")),
                "{}",
                path.display()
            );
            let lines = text.lines().skip_while(|line| *line != "metadata:").skip(1);
            let metadata: Vec<&str> = lines.take_while(|line| line.starts_with(' ')).collect();
            for left in ["  uid:", "  resourceVersion:", "  managedFields:"] {
                let is_left = metadata.iter().any(|line| line.starts_with(left));
                assert!(!is_left, "{left} in {}", path.display());
            }
            assert!(!text.contains("\nstatus:"), "{}", path.display());
        }
    }
    assert_eq!(stdout, format!("{files} objects written to tree\n"));
    assert!(planned.starts_with(&format!("would write {files} objects to tree\n")), "{planned}");
    assert_eq!(files, 79);
    let secret = dir.path().join("tree/namespaces/db/secrets/db-app0-secret.yaml");
    assert!(std::fs::read_to_string(secret).unwrap().contains("kind: Secret"));

    std::fs::create_dir(dir.path().join("wal")).unwrap();
    let (code, _, stderr) = export(&["wal/tree", "--wal-dir", "wal"]);
    assert!(code == Some(2) && stderr.contains("which etcdsnap never modifies"), "{stderr}");

    let (code, _, stderr) = export(&["tree"]);
    assert_eq!(code, Some(2));
    assert!(stderr.contains("exists: choose a directory"), "{stderr}");
    // Without the key, the other objects are written, and a message lists what is missing.
    let (code, _, stderr) = export(&["closed"]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("db-app0-secret.yaml not written"), "{stderr}");
}

#[test]
fn deleted_objects_come_from_the_history_and_else_from_the_wal() {
    let dir = unpack("kube-36");
    let deleted = |args: &[&str]| {
        let open = ["--encryption-config", "encryption.json"];
        kube(&[&["deleted", "data", "-n", "monitoring"], args, &open].concat(), dir.path())
    };
    let places = || {
        let (code, table, _) = deleted(&[]);
        assert_eq!(code, Some(0));
        let rows = table.lines().skip(1);
        rows.map(|row| row.rsplit("  ").next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let (history, before) = (places(), deleted(&["--clean", "-o", "json"]));
    assert!(history.len() > 50 && history.iter().all(|place| place == "history"), "{history:?}");
    let objects: Value = serde_json::from_str(&before.1).unwrap();
    let kinds = objects["items"].as_array().unwrap().iter();
    let kinds: Vec<&str> = kinds.map(|one| one["kind"].as_str().unwrap()).collect();
    assert_eq!((kinds.first(), kinds.last()), (Some(&"Namespace"), Some(&"ResourceQuota")));
    assert!(kinds.contains(&"Secret") && kinds.contains(&"StatefulSet"), "{kinds:?}");
    assert!(!kinds.contains(&"ReplicaSet") && !kinds.contains(&"Endpoints"), "{kinds:?}");

    // The same member after a compaction.
    let db = dir.path().join("data/member/snap/db");
    let mut compact = etcdsnap_command();
    compact.args(["compact", "data", "compacted.db", "--compaction", "792"]);
    assert!(compact.current_dir(dir.path()).output().unwrap().status.success());
    std::fs::rename(dir.path().join("compacted.db"), db).unwrap();
    let wal = places();
    assert!(wal.len() == history.len() && wal.iter().all(|place| place == "WAL"), "{wal:?}");
    assert_eq!(deleted(&["--clean", "-o", "json"]), before);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn deleted_objects_that_exist_or_never_did_are_named() {
    let dir = unpack("kube-36");
    let deleted = |args: &[&str]| kube(&[&["deleted", "data"], args].concat(), dir.path());
    let (code, none, stderr) = deleted(&["deployment/db-app0", "-n", "db"]);
    assert_eq!((code, none.lines().count()), (Some(1), 1));
    assert!(stderr.contains("deployments.apps/db-app0 is not deleted"), "{stderr}");
    for (args, warning) in [
        (&["deployment/none", "-n", "db"][..], "deployments.apps/none: no deleted object"),
        (&["-n", "nowhere"], "no deleted objects were found in namespace nowhere; no existing"),
        (&["pods", "-n", "shop"], "no deleted pods were found in namespace shop\n"),
    ] {
        let (code, _, stderr) = deleted(args);
        assert_eq!(code, Some(1));
        assert!(stderr.contains(warning), "{stderr}");
    }
    let (code, yaml, stderr) = deleted(&["deploy/db-app2", "--clean"]);
    assert_eq!((code, stderr.as_str()), (Some(0), ""));
    assert!(
        yaml.starts_with("---\n# deployment.apps/db-app2 in namespace db: deleted between 2026"),
        "{yaml}"
    );
    assert!(yaml.contains("\nkind: Deployment\n") && !yaml.contains("uid:"), "{yaml}");
    // At this revision, it was not deleted yet.
    assert_eq!(deleted(&["deploy/db-app2", "--rev", "300"]).0, Some(1));
}

#[test]
fn one_object_can_be_printed_clean() {
    let dir = unpack("kube-36");
    let (code, yaml, _) = kube(&["get", "data", "svc/db-app0", "-n", "db", "--clean"], dir.path());
    assert_eq!(code, Some(0));
    assert!(yaml.starts_with("apiVersion: v1\nkind: Service\n"), "{yaml}");
    assert!(!yaml.contains("uid:") && !yaml.contains("clusterIP:") && !yaml.contains("status:"));
}

#[test]
fn top_counts_every_record_once() {
    let dir = unpack("kube-36");
    let (code, top) = json(&["top", "data", "--limit", "1000"], dir.path());
    assert_eq!(code, Some(0));
    let number = |value: &Value| value.as_u64().unwrap();
    let sum = |list: &str, field: &str| -> u64 {
        top[list].as_array().unwrap().iter().map(|one| number(&one[field])).sum()
    };
    let bytes = &top["bytes"];
    let records = number(&bytes["live"]) + number(&bytes["superseded"]) + number(&bytes["deleted"]);
    for list in ["resources", "namespaces"] {
        assert_eq!(sum(list, "bytes") + number(&top["otherKeys"]["bytes"]), records, "{list}");
    }
    let keys = number(&top["records"]["live"]);
    assert_eq!(sum("resources", "keys") + number(&top["otherKeys"]["keys"]), keys);
    assert_eq!(top["objects"].as_array().unwrap().len() as u64, keys);
    assert_eq!(sum("objects", "bytes"), records - number(&bytes["deleted"]));
    let pods = top["resources"].as_array().unwrap().iter().find(|one| one["resource"] == "pods");
    assert_eq!(number(&pods.unwrap()["keys"]), 24);

    let (_, text, _) = kube(&["top", "data", "--limit", "3"], dir.path());
    assert!(text.contains("more resources)") && text.contains("more namespaces)"), "{text}");
    let (code, _, stderr) = kube(&["top", "snapshot.db"], unpack("clean-36").path());
    assert!(code == Some(2) && stderr.contains("no Kubernetes objects"), "{stderr}");
}

#[test]
fn check_merges_the_objects_that_a_wrong_configuration_does_not_open() {
    let dir = unpack("kube-36");
    let keys = std::fs::read_to_string(dir.path().join("encryption.json")).unwrap();
    std::fs::write(dir.path().join("wrong.json"), keys.replace("key1", "key2")).unwrap();
    let check = ["check", "snapshot.db", "--encryption-config", "wrong.json"];

    let (code, text, _) = kube(&check, dir.path());
    assert_eq!(code, Some(1));
    assert!(text.contains("broken: 8 objects: ") && text.contains("  and 5 more\n"), "{text}");
    assert_eq!(text.matches("key: /registry/secrets/").count(), 3, "{text}");

    let (_, verbose, _) = kube(&[&check[..], &["--verbose"]].concat(), dir.path());
    assert_eq!(verbose.matches("key: /registry/secrets/").count(), 8, "{verbose}");
    assert_eq!(json(&check, dir.path()).1["broken"].as_array().unwrap().len(), 8);
}
