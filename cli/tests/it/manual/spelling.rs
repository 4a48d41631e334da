//! Lines that were written for etcdctl or etcdutl. Guards against a script that fails when only the program's name changes.

use std::path::Path;

use crate::{
    inspect::facts::{case, json, text},
    support::program::etcdsnap_command,
};

fn run(dir: &Path, line: &str) -> (Option<i32>, String) {
    let mut command = etcdsnap_command();
    let ran = command.args(line.split(' ')).current_dir(dir).output().unwrap();
    (ran.status.code(), String::from_utf8(ran.stderr).unwrap())
}

/// Compares with what etcd 3.5.35 said when it wrote the snapshot.
fn assert_is_the_backup(path: &Path) {
    let status = json(&["status", text(path), "-w", "json"]);
    assert_eq!((&status["revision"], &status["totalKey"]), (&46.into(), &45.into()));
    assert_eq!(json(&["hashkv", text(path), "-w", "json"])["hash"], 2_444_676_012_u32);
}

#[test]
fn flags_may_stand_before_the_command() {
    let dir = case("flag-before-command");
    for (line, made) in [
        ("--data-dir restored snapshot restore backup.db", "restored"),
        ("snapshot --data-dir=between restore backup.db", "between"),
        ("--data-dir status --skip-hash-check restore backup.db", "status"),
        ("--data-dir first --hex snapshot restore backup.db --data-dir last --wal-dir=", "last"),
    ] {
        let (code, said) = run(dir.path(), &format!("{line} --bump-revision=0"));
        assert_eq!(code, Some(0), "{line}: {said}");
        assert_is_the_backup(&dir.path().join(made));
    }
    assert!(!dir.path().join("first").exists());
    assert_eq!(run(dir.path(), "--data-dir d snapshot restore --help"), (Some(0), String::new()));
}

#[test]
fn a_wrong_flag_before_the_command_is_named_and_nothing_is_written() {
    let dir = case("flag-before-command");
    for (line, reason) in [
        ("--data-dir d --frobnicate snapshot restore backup.db", "'--frobnicate'"),
        ("--data-dir d --bump-revision x snapshot restore backup.db", "invalid value 'x'"),
        ("--data-dir --dry-run snapshot restore backup.db", "a value is required for '--data-dir"),
        ("--data-dir d snapshot status backup.db", "'--data-dir'"),
    ] {
        let (code, said) = run(dir.path(), line);
        assert!(code == Some(2) && said.contains(reason), "{line}: {said}");
    }
    assert_eq!(dir.path().read_dir().unwrap().count(), 1);
}

#[cfg(all(feature = "live", feature = "serve"))]
#[test]
fn an_endpoint_may_have_brackets() {
    use std::{
        io::{BufRead as _, BufReader},
        process::{Child, Stdio},
    };

    struct Server(Child);
    impl Drop for Server {
        fn drop(&mut self) {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }

    let dir = case("flag-before-command");
    let mut serve = etcdsnap_command();
    serve.args("serve backup.db --listen 127.0.0.1:0 -q -w json".split(' ')).current_dir(&dir);
    let mut server = Server(serve.stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(server.0.stdout.take().unwrap()).lines();
    let first: serde_json::Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
    let (_, port) = first["url"].as_str().unwrap().rsplit_once(':').unwrap();
    let endpoints = ["http://[127.0.0.1]:PORT", "[127.0.0.1:PORT]", "[http://127.0.0.1:PORT]"];
    for (number, endpoint) in endpoints.into_iter().enumerate() {
        let line =
            format!("snapshot save {number}.db --endpoints={}", endpoint.replace("PORT", port));
        let (code, said) = run(dir.path(), &line);
        assert_eq!(code, Some(0), "{line}: {said}");
        assert_is_the_backup(&dir.path().join(format!("{number}.db")));
    }
}
