//! `kube history`, `kube diff` and `kube audit`, as an examiner meets them. The dangers: a Secret on standard output, a change that is missing, and
//! the name of a client that did not do it.

use std::path::Path;

use serde_json::Value;

use crate::{backup::parts::sh, inspect::facts::unpack, support::program::etcdsnap_command};

fn kube(args: &[&str], dir: &Path) -> (Option<i32>, String, String) {
    let mut command = etcdsnap_command();
    let output = command.arg("kube").args(args).current_dir(dir).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect(text)
}

/// What `kubectl scale` did, with the versions before and after.
#[test]
fn a_change_has_its_client_its_time_and_the_values_of_its_fields() {
    let dir = unpack("kube-36");
    let asked = ["history", "data", "deployment", "shop-app1", "-n", "shop"];
    let (code, text, stderr) = kube(&asked, dir.path());
    assert_eq!(code, Some(0), "{stderr}");
    let expected = "2026-11-23T21:25:17Z..21:25:20Z revision 589: deployments.apps shop/shop-app1 changed by kubectl (scale)\n    \
                    spec.replicas: 2 → 5\n";
    assert!(text.contains(expected), "{text}");
    let (_, answer, _) = kube(&[&asked[..], &["-w", "json"]].concat(), dir.path());
    let answer = json(&answer);
    let versions = answer["versions"].as_array().unwrap();
    let verbs: Vec<&str> = versions.iter().map(|one| one["verb"].as_str().unwrap()).collect();
    assert_eq!(verbs, [&["create"][..], &["update"; 7]].concat());
    let scaled = versions.iter().find(|one| one["revision"] == 589).unwrap();
    assert_eq!(scaled["fields"], json(r#"[{"path":"spec.replicas","before":2,"after":5}]"#));
    assert_eq!(
        (&scaled["author"]["manager"], &scaled["author"]["subresource"]),
        (&"kubectl".into(), &"scale".into())
    );

    let (_, before, _) = kube(&[&asked[..], &["--rev", "588"]].concat(), dir.path());
    assert!(text.starts_with(&before) && !before.contains("589"), "{before}");
    let (code, none, stderr) = kube(&["history", "data", "deploy/shop-app1"], dir.path());
    assert_eq!((code, none.as_str()), (Some(1), ""));
    assert!(stderr.contains("deployments.apps/shop-app1 found; -A"), "{stderr}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn of_compacted_versions_is_told_who_last_wrote_what() {
    let dir = unpack("kube-36");
    let mut command = etcdsnap_command();
    let compact = command.args(["compact", "snapshot.db", "c.db", "--compaction", "600"]);
    assert!(compact.current_dir(dir.path()).output().unwrap().status.success());
    let (_, text, _) = kube(&["history", "c.db", "deploy/shop-app1", "-n", "shop"], dir.path());
    for line in [
        "    kubectl-client-side-apply at 2026-11-23T21:25:00Z:\n",
        "        spec.template.spec.containers[name=shop-app1].image: registry.example/shop-app1:1.1\n",
        "    kubectl (scale) at an unknown time:\n        spec.replicas: 5\n",
    ] {
        assert!(text.contains(line), "{line} is not in {text}");
    }
    let (_, events, stderr) =
        kube(&["audit", "c.db", "--encryption-config", "encryption.json"], dir.path());
    assert!(stderr.contains("compacted to revision 600"), "{stderr}");
    let (_, whole, _) =
        kube(&["audit", "snapshot.db", "--encryption-config", "encryption.json"], dir.path());
    let created = |events: &str| {
        let event = events.lines().map(json).find(|event| {
            let object = &event["objectRef"];
            (&object["resource"], &object["name"], &event["verb"])
                == (&"deployments".into(), &"shop-app1".into(), &"create".into())
        });
        let event = event.unwrap();
        [
            event["auditID"].clone(),
            event["userAgent"].clone(),
            event["objectRef"]["resourceVersion"].clone(),
        ]
    };
    assert_eq!(created(&events), created(&whole));
}

/// The fixture's Secrets have passwords like `s3cr3t-shop-app0`, in base64 and in an annotation.
#[test]
#[ignore = "slow: runs in the extended checks"]
fn secrets_are_shown_only_on_request() {
    let dir = unpack("kube-36");
    let open = ["--encryption-config", "encryption.json"];
    for (asked, shows) in [
        (&["history", "data", "-A", "--all-fields"][..], false),
        (&["history", "data", "secret/shop-app0-secret", "-n", "shop"], true),
        (&["history", "data", "secrets", "-A", "--all-fields", "-w", "json"], true),
        (&["diff", "data", "--from", "230", "--all-fields", "-w", "json"], false),
        (&["audit", "data"], true),
    ] {
        let (code, text, stderr) = kube(&[asked, &open].concat(), dir.path());
        assert!(matches!(code, Some(0 | 1)) && text.contains("shop-app0-secret"), "{stderr}");
        let leaked = ["s3cr3t", "czNjcjN0"].iter().any(|secret| text.contains(secret));
        assert!(!leaked, "{asked:?}");
        let (_, text, _) = kube(&[asked, &open, &["--show-secrets"]].concat(), dir.path());
        assert_eq!(text.contains("czNjcjN0"), shows, "{asked:?}");
    }
    let (code, text, stderr) = kube(&["history", "data", "secrets", "-A"], dir.path());
    assert_eq!(code, Some(1));
    assert!(text.contains("secrets shop/shop-app0-secret created\n    cannot be read"), "{text}");
    assert!(stderr.contains("--encryption-config"), "{stderr}");
}

#[test]
fn a_difference_is_sorted_told_field_by_field_and_ends_in_code_1() {
    let dir = unpack("kube-36");
    let (code, text, stderr) = kube(&["diff", "data", "--from", "588", "--to", "610"], dir.path());
    assert_eq!(code, Some(1), "{stderr}");
    for line in [
        "~ configmaps shop/shop-app2-cfg  revision 265 → 609, by kubectl-patch at 2026-11-23T21:25:18Z\n    data.unicode: 설정 값 ✓ → changed\n",
        "    spec.replicas: 2 → 5\n",
    ] {
        assert!(text.contains(line), "{text}");
    }
    assert!(stderr.contains("Events left out; --all-fields"), "{stderr}");
    let names =
        text.lines().filter(|line| ["+ ", "~ ", "- "].iter().any(|sign| line.starts_with(sign)));
    let names: Vec<&str> = names.filter_map(|line| line.split(' ').nth(1)).collect();
    assert!(names.len() > 5 && names.is_sorted(), "{names:?}");
    assert_eq!(kube(&["diff", "snapshot.db", "data"], dir.path()).0, Some(0));
    assert_eq!(kube(&["diff", "data"], dir.path()).0, Some(2));
}

#[test]
fn what_is_no_cluster_ends_in_code_2() {
    let dir = unpack("clean-36");
    for asked in [&["history", "data"][..], &["diff", "data", "snapshot.db"], &["audit", "data"]] {
        let (code, _, stderr) = kube(asked, dir.path());
        assert!(code == Some(2) && stderr.contains("no Kubernetes objects"), "{stderr}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_value_that_was_edited_in_the_db_is_not_attributed_in_silence() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    let ask = |command, input| kube(&[command, input, "-n", "shop", "-w", "json"], dir);
    let history =
        |input| kube(&["history", input, "deploy/shop-app0", "-n", "shop", "-w", "json"], dir);
    let (code, answer, stderr) = history("data");
    assert!(code == Some(0) && !stderr.contains("Without this check"), "{stderr}");
    assert_eq!(json(&answer)["comparedWithWal"], "all");
    let (_, events, stderr) = ask("audit", "data");
    assert!(events.lines().all(|event| event.contains("etcdsnap/time-estimated")));
    assert!(
        !events.contains("input-damaged") && stderr.contains("times are estimates"),
        "{stderr}"
    );

    sh(
        dir,
        "LC_ALL=C sed -i s/shop-app0:2.0/shop-app0:6.6/g data/member/snap/db snapshot.db; cp data/member/snap/db alone.db",
    );
    for (input, finding) in [("data", "value-changed"), ("snapshot.db", "digest")] {
        let (code, answer, stderr) = history(input);
        assert!(code == Some(1) && stderr.contains(&format!("[{finding}]")), "{stderr}");
        assert_eq!(json(&answer)["inputFindings"][0]["code"], finding);
        let (_, events, stderr) = ask("audit", input);
        assert!(
            stderr.contains(&format!("[{finding}]")) && events.contains("input-damaged"),
            "{stderr}"
        );
    }
    assert_eq!(json(&history("alone.db").1)["comparedWithWal"], "nothing");
    let diff = kube(&["diff", "alone.db", "--from", "577", "--to", "578"], dir);
    for (_, answer, stderr) in [history("alone.db"), ask("audit", "alone.db"), diff] {
        assert!(
            answer.contains("shop-app0:6.6") && stderr.contains("not compared with a WAL"),
            "{stderr}"
        );
    }
}
