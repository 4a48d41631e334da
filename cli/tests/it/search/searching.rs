//! Guards against readers that reassure without looking: a "none", a "still there", or an object from a damaged backup.

use std::{fs, path::Path};

use serde_json::{Value, json};

use crate::{
    inspect::facts::{case, etcdsnap, text},
    recovery::recover::{run, said, shown},
    support::program::{ETCDSNAP, guarded_command},
    support::sweep::sampled,
};

/// Runs a script, in which `$E` is the program.
fn sh(dir: &Path, script: &str) {
    let mut shell = guarded_command("sh");
    let ran = shell.args(["-ec", script]).env("E", ETCDSNAP).current_dir(dir).output().unwrap();
    assert!(ran.status.success(), "{script}: {ran:?}");
}

fn column(list: &Value, field: &str) -> Value {
    list.as_array().unwrap().iter().map(|it| it[field].clone()).collect()
}

fn matches(file: &Path, words: &[&str]) -> Value {
    let ran = etcdsnap(&[&["find", text(file), "-w", "json"], words].concat());
    let found = serde_json::from_slice::<Value>(&ran.stdout).unwrap()["matches"].take();
    assert_eq!(ran.status.code(), Some(i32::from(found == json!([]))), "{words:?}");
    found
}

#[test]
fn objects_for_kubectl_need_a_right_digest() {
    let dir = case("objects-from-damaged-snapshot");
    let dir = dir.path();
    sh(dir, "gzip < backups/1.db > 1.gz; tar cf 1.tar backups/1.db");
    for file in ["backups/1.db", "1.gz", "1.tar"] {
        for line in ["get @ cm/limits -n shop", "get @ -A -o json", "deleted @", "export @ out"] {
            let ran = run(dir, &format!("kube {} --clean -q", line.replace('@', file)));
            assert!(ran.status.code() == Some(1) && ran.stdout.is_empty(), "{line}: {ran:?}");
            assert!(
                String::from_utf8(ran.stderr).unwrap().contains("SHA-256")
                    && !dir.join("out").exists()
            );
        }
    }
    let told = shown(dir, "kube get 1.gz cm/limits -n shop --clean -q --skip-hash-check", 1);
    assert!(told.contains("9000") && told.contains("SHA-256"), "{told}");
    assert!(
        shown(dir, "kube export backups/1.db out -q", 1).contains("SHA-256")
            && dir.join("out").exists()
    );
    shown(dir, "kube export backups/2.db sound --clean", 0);
}

#[test]
fn no_undo_comes_from_a_damaged_backup() {
    let dir = case("objects-from-damaged-snapshot");
    let dir = dir.path();
    let lines = [
        "kube history backups cm/limits -n shop",
        "history backups /registry/configmaps/shop/limits",
    ];
    for line in lines {
        let told = shown(dir, line, 1);
        assert!(told.contains("gap: backups/1.db") && !told.contains("undo:"), "{told}");
    }
    sh(dir, "LC_ALL=C sed s/9000/1000/ backups/1.db > backups/0.db; touch -d @1 backups/0.db");
    for line in lines {
        assert!(shown(dir, line, 1).contains("undo: etcdsnap kube get backups/0.db"));
    }
}

#[test]
fn a_history_goes_on_across_a_recovery() {
    let dir = case("history-across-recovery");
    let dir = dir.path();
    // Without a common name, only their records connect them.
    sh(
        dir,
        "mkdir plain; n=0; set a b c d; for f in backups/*; do $E convert $f plain/$1.db; touch -d @$((n += 10)) plain/$1.db; shift; done",
    );
    for folder in ["backups", "plain"] {
        for (line, first, gone) in [
            ("history @ /app/k7", json!([0]), json!([2])),
            ("find @ value-7", json!([0]), json!([2])),
            ("history @ /app/k8", json!([0, 2]), json!([null, null])),
        ] {
            let told = said(dir, &line.replace('@', folder), 0);
            let (trace, source) =
                (&told["traces"][0], told["backups"][1]["path"].as_str().unwrap());
            assert_eq!(["first", "gone"].map(|it| column(&trace["versions"], it)), [first, gone]);
            assert!(
                trace["versions"][0]["last"] == 1
                    && trace["undo"].as_str().unwrap().contains(source),
                "{told}"
            );
            assert_eq!(
                column(&told["backups"], "hasNewMembers"),
                json!([false, false, true, false])
            );
        }
    }
    let clusters = || column(&said(dir, "history plain /app/k7", 0)["backups"], "cluster");
    sh(dir, "touch -d @15 plain/c.db");
    assert_eq!(clusters(), json!([1, 2, 1, 2]));
    sh(dir, "touch -d @15 plain/*");
    assert_eq!(clusters(), json!([1, 1, 2, 2]));
    sh(dir, "rm plain/[cd].db");
    fs::copy(case("members-dropped-silently").path().join("three.db"), dir.join("plain/other.db"))
        .unwrap();
    assert_eq!(clusters(), json!([1, 1, 2]));
    assert!(!shown(dir, "history plain /app/k7", 0).contains("still there"));
}

#[test]
fn a_replaced_password_has_no_undo() {
    let dir = case("find-skips-files");
    for flags in ["", "--past"] {
        let told = said(dir.path(), &format!("find both -F leaked-pw-4711 {flags}"), 0);
        assert_eq!(column(&told["traces"], "undo"), json!([null]));
    }
}

#[test]
fn each_line_is_a_pattern() {
    let dir = case("history-across-recovery");
    let file = dir.path().join("backups/etcd-20261229T051335Z-123e5cc3e278112e-r31.db.zst");
    for words in [
        ["-F", "value-7\nvalue-8"],
        ["-F", "value-7\r\n\r\nvalue-8\r"],
        ["-E", "(?i)VALUE-7\nVALUE-9\ne-8$"],
    ] {
        assert_eq!(column(&matches(&file, &words), "key"), json!(["/app/k7", "/app/k8"]));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_line_that_kubectl_prints_finds_its_field() {
    let dir = case("find-pasted-line");
    let fields =
        |line: &str| column(&matches(&dir.path().join("backup.db"), &["-F", "--", line]), "field");
    assert_eq!(
        fields("privileged: true"),
        json!(["spec.template.spec.containers[0].securityContext.privileged"])
    );
    assert_eq!(fields("image: web:1.4"), json!(["spec.template.spec.containers[0].image"]));
    assert!(fields("app=web").to_string().contains("labels.app"));
    assert_eq!(fields("privileged: false"), json!([]));
    for form in sampled(2, ["yaml", "json"]) {
        let printed =
            shown(dir.path(), &format!("kube get backup.db deploy/web -n shop -q -o {form}"), 0);
        let lines =
            printed.lines().filter(|it| it.contains(':') && !it.contains("resourceVersion"));
        assert!(lines.inspect(|line| assert_ne!(fields(line), json!([]), "{line}")).count() > 8);
    }
}

#[test]
fn every_backup_in_a_folder_is_searched_or_named() {
    let dir = case("find-skips-files");
    let dir = dir.path();
    let find =
        |path: &str, code| shown(dir, &format!("find {path} -qF leaked-pw-4711 --past"), code);
    assert!(find("link", 0).contains("link/2025/old.db"));
    assert!(find("hidden", 0).contains("hidden/.old/old.db"));
    assert!(find("part", 2).contains("part/old.db.part"));
    assert!(shown(dir, "history part /app/password -q", 1).contains("part/old.db.part"));
    for folder in ["link", "hidden", "part"] {
        assert!(!shown(dir, &format!("verify {folder} -q"), 0).contains("old.db"));
        sh(dir, &format!("tar chf all.tar {folder}"));
        assert!(find("all.tar", 2).contains("old.db"));
    }
    sh(
        dir,
        "rm -r elsewhere; cd part; : > old.db.part; ln -s new.db latest.db; ln -s . again; mkdir .git; date > .git/HEAD",
    );
    assert!(find("link", 2).contains("link/2025"));
    assert_eq!(find("part", 1), "");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn data_beside_a_member_is_searched_or_named() {
    for (change, name, now, past) in sampled(
        3,
        [
            (":", "snapshot.db", 2, 0),
            ("gzip snapshot.db; mv *.gz member/snap", "snapshot.db.gz", 2, 2),
            ("mkdir member/.old; mv snapshot.db member/.old/x", ".old/x", 2, 0),
            (
                "$E restore snapshot.db --data-dir r; mv r/member member.bak; rm snapshot.db",
                "member.bak",
                2,
                0,
            ),
            ("mv snapshot.db member/snap/db.tmp.1", "db.tmp.1", 1, 0),
            (
                "mkdir etcdsnap-old-20261229T050907Z; mv snapshot.db etcdsnap-*",
                "etcdsnap-old",
                1,
                2,
            ),
            ("rm snapshot.db; date > notes.txt; mkdir member/empty", "", 1, 1),
        ],
    ) {
        let dir = case("find-skips-files");
        sh(
            dir.path(),
            &format!("(cd data; {change}); mkdir a b; tar cSf b/data.tar data; mv data a"),
        );
        for (flag, code) in [("", now), ("--past", past)] {
            let line = |path: &str| format!("find {path} -qF leaked-pw-4711 {flag}");
            for path in ["a/data", "b/data.tar"] {
                let told = shown(dir.path(), &line(path), code);
                assert!(
                    if code == 1 { told.is_empty() } else { told.contains(name) },
                    "{change}: {told}"
                );
            }
            for folder in ["a", "b"].into_iter().filter(|_| code == past) {
                let ran = run(dir.path(), &line(folder));
                assert_eq!(ran.status.code() == Some(1), code == 1, "{change}: {folder}: {ran:?}");
            }
        }
    }
}
