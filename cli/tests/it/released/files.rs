//! Opens the files that a release wrote. Each must give all of its content, and not only be recognised.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    time::{Duration, UNIX_EPOCH},
};

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{
    desk::{Desk, untar},
    record::{
        Program, RELEASES, Release, sample, with_archives, with_kept_backups, with_marks,
        with_nightly_jobs,
    },
};
use crate::support::sweep::sampled;

/// Where the backups were when the state file was written, and their modification time.
const SHELF: (&str, Duration) = ("/tmp/backups", Duration::from_secs(1_700_000_000));

/// Copies of the files of one release.
pub struct Stored(pub Desk);

fn each_release(test: impl Fn(&Stored)) {
    sample(&RELEASES).for_each(|release| test(&Stored::of(release)));
}

impl Stored {
    pub fn of(release: &Release) -> Self {
        let desk = Desk::new();
        for entry in fs::read_dir(release.path("files")).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), desk.path().join(entry.file_name())).unwrap();
        }
        Self(desk)
    }

    pub fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.0.path().join(name)).unwrap()
    }

    pub fn read_json(&self, name: &str) -> Value {
        serde_json::from_slice(&self.read(name)).unwrap()
    }

    /// Runs a command that must end with `code`, and returns its JSON.
    pub fn run(&self, code: i32, words: &str) -> Value {
        let mut command = Program::today().command(self.0.path());
        let ran = command.args(words.split(' ')).args(["-w", "json"]).output().unwrap();
        assert_eq!(ran.status.code(), Some(code), "{words}: {ran:?}");
        serde_json::from_slice(&ran.stdout).unwrap()
    }

    /// Checks that `input` unpacks to the bytes that the release packed, whose name was `plain`.
    fn assert_unpacks(&self, input: &str, plain: &str) {
        self.run(0, &format!("convert {input} unpacked.db"));
        let digest = Sha256::digest(self.read("unpacked.db"));
        let digest = hex::encode(digest);
        let recorded = String::from_utf8(self.read("plain.sha256")).unwrap();
        assert!(recorded.contains(&format!("{digest}  {plain}\n")), "{input}: {digest}");
    }

    /// Checks that `input` is sound, and has the keys, values and revisions that the release read from `plain.db`.
    fn assert_has_all_keys(&self, input: &str) {
        assert_eq!(self.run(0, &format!("verify {input}"))["sound"], true);
        let (found, recorded) =
            (self.run(0, &format!("keys {input}")), self.read_json("keys.json"));
        assert!(recorded["kvs"].as_array().unwrap().len() > 10);
        assert_holds(&found["kvs"], &recorded["kvs"]);
        assert_holds(&found["header"], &recorded["header"]);
    }

    /// Puts the backups of the state file into `shelf`, and moves the state's absolute paths there.
    fn shelve(&self) {
        let shelf = self.0.path().canonicalize().unwrap().join("shelf");
        fs::create_dir(&shelf).unwrap();
        for name in ["begun", "damaged", "verified"] {
            let path = shelf.join(format!("{name}.db.zst"));
            fs::write(&path, self.read("chunks.db.zst")).unwrap();
            File::open(path).unwrap().set_modified(UNIX_EPOCH + SHELF.1).unwrap();
        }
        let state = String::from_utf8(self.read("state.json")).unwrap();
        let moved = state.replace(SHELF.0, shelf.to_str().unwrap());
        fs::write(self.0.path().join("moved.json"), moved).unwrap();
    }
}

/// Checks that `found` equals `recorded`, except that its objects may have more fields.
pub fn assert_holds(found: &Value, recorded: &Value) {
    match (found, recorded) {
        (Value::Array(found), Value::Array(recorded)) if found.len() == recorded.len() => {
            found.iter().zip(recorded).for_each(|(found, recorded)| assert_holds(found, recorded));
        }
        (Value::Object(_), Value::Object(recorded)) => {
            recorded.iter().for_each(|(name, recorded)| assert_holds(&found[name], recorded));
        }
        // A time may lose its last digit when it is parsed.
        (Value::Number(found), Value::Number(recorded)) if recorded.is_f64() => {
            let error = found.as_f64().unwrap() - recorded.as_f64().unwrap();
            assert!(error.abs() < 1e-12, "{found} is not {recorded}");
        }
        _ => assert_eq!(found, recorded),
    }
}

fn assert_opens_whole(input: &str) {
    each_release(|stored| {
        stored.assert_unpacks(input, "plain.db");
        stored.assert_has_all_keys(input);
    });
}

#[test]
fn a_plain_snapshot_opens_whole() {
    assert_opens_whole("plain.db");
}

#[test]
fn a_snapshot_encrypted_to_a_key_opens_whole() {
    assert_opens_whole("key.db.zst.age --identity identity.txt");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_snapshot_encrypted_with_a_passphrase_opens_whole() {
    // Each command derives the key again, which is slow by design.
    each_release(|stored| {
        stored.assert_unpacks("passphrase.db.zst.age", "plain.db");
        stored.assert_has_all_keys(crate::support::sweep::amount(
            "unpacked.db",
            "passphrase.db.zst.age",
        ));
    });
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_compressed_snapshot_opens_whole_and_restores() {
    assert_opens_whole("compressed.db.zst");
    each_release(|stored| {
        assert_holds(
            &stored.run(0, "info compressed.db.zst")["manifest"],
            &stored.read_json("manifest.json"),
        );
        stored.run(0, "restore compressed.db.zst --data-dir new --bump-revision 0");
        stored.assert_has_all_keys("new");
        stored.assert_unpacks("member.db.zst", "member.db");
        stored.assert_unpacks("chunks.db.zst", "blank.db");
    });
}

#[test]
fn the_stored_states_of_sha256_are_those_that_verify_computes() {
    for release in sample(with_marks()) {
        let stored = Stored::of(release);
        let file = String::from_utf8_lossy(&stored.read("chunks.db.zst")).into_owned();
        assert!(file.contains(r#","headCrc32":"#) && file.contains(r#","sha256States":""#));
        // States that cannot be decoded, or that differ, would give the note `digest-states`.
        let verified = stored.run(0, "verify chunks.db.zst");
        assert!(
            !verified["findings"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["code"] == "digest-states"),
            "{verified}"
        );
    }
}

#[test]
fn list_reads_the_revision_of_every_stored_backup() {
    each_release(|stored| {
        let names = ["compressed.db.zst", "key.db.zst.age", "plain.db"];
        fs::create_dir(stored.0.path().join("backups")).unwrap();
        for name in names {
            fs::write(stored.0.path().join("backups").join(name), stored.read(name)).unwrap();
        }
        let revision = &stored.read_json("keys.json")["header"]["revision"];
        assert_holds(
            &stored.run(0, "list backups --identity identity.txt")["backups"],
            &vec![json!({"revision": revision, "damaged": false}); names.len()].into(),
        );
    });
}

#[test]
fn a_restored_data_dir_opens_whole() {
    each_release(|stored| {
        untar(&stored.0.path().join("restored.tar.zst"), "restored", stored.0.path());
        stored.assert_has_all_keys("restored");
        assert_eq!(stored.run(0, "doctor restored")["verdict"], "healthy");
    });
}

#[test]
fn a_continuous_archive_gives_each_moment_as_the_server_had_it() {
    for release in sampled(4, with_archives()) {
        let stored = Stored::of(release);
        untar(&release.path("archives.tar.zst"), "", stored.0.path());
        let moments = stored.read_json("moments.json");
        assert!(moments.as_array().unwrap().len() > 3);
        for input in ["plain", "encrypted --identity identity.txt"] {
            assert_eq!(stored.run(0, &format!("verify {input}"))["sound"], true);
            for moment in sampled(3, moments.as_array().unwrap()) {
                let time = format!("--before {}", moment["time"].as_str().unwrap());
                for flag in [&time, &format!("--rev {}", moment["revision"])] {
                    assert_holds(
                        &stored.run(0, &format!("keys {input} {flag}"))["kvs"],
                        &moment["kvs"],
                    );
                }
                for (command, list) in [("auth", "users"), ("leases", "leases")] {
                    let found = stored.run(0, &format!("{command} {input} {time}"));
                    assert_eq!(
                        found[list].as_array().unwrap().len(),
                        moment[list],
                        "{list} {time}"
                    );
                }
            }
        }
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_continuous_archive_restores_its_last_moment() {
    for release in with_archives() {
        let stored = Stored::of(release);
        untar(&release.path("archives.tar.zst"), "", stored.0.path());
        let moments = stored.read_json("moments.json");
        let last = moments.as_array().unwrap().last().unwrap();
        for command in ["restore", "recover"] {
            stored.run(0, &format!("{command} plain --data-dir {command}.etcd"));
            assert_holds(&stored.run(0, &format!("keys {command}.etcd"))["kvs"], &last["kvs"]);
        }
    }
}

#[test]
fn the_notes_of_an_archive_correct_a_clock_that_was_ahead() {
    for release in sample(with_nightly_jobs()) {
        let stored = Stored::of(release);
        untar(&release.path("archives.tar.zst"), "", stored.0.path());
        let verified = stored.run(0, "verify stepped");
        assert!(verified["findings"].to_string().contains("archive-clock"), "{verified}");
        for moment in stored.read_json("moments.json").as_array().unwrap() {
            let words = format!("keys stepped --before {}", moment["time"].as_str().unwrap());
            assert_holds(&stored.run(0, &words)["kvs"], &moment["kvs"]);
        }
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_revisions_in_a_stored_index_spare_a_restore_its_second_pass() {
    let restored = |stored: &Stored, input: &str| {
        let mut command = Program::today().command(stored.0.path());
        command.args(["restore", input, "--data-dir", &format!("{input}.etcd")]);
        command.args(["--bump-revision=9", "--mark-compacted", "--progress=json"]);
        let ran = command.output().unwrap();
        assert!(ran.status.success(), "{ran:?}");
        let is_unpacked = String::from_utf8_lossy(&ran.stderr).contains("\"unpack\"");
        (stored.read(&format!("{input}.etcd/member/snap/db")), is_unpacked)
    };
    for release in &RELEASES {
        let stored = Stored::of(release);
        stored.assert_unpacks("chunks.db.zst", "blank.db");
        let (db, is_unpacked) = restored(&stored, "chunks.db.zst");
        assert!(db == restored(&stored, "unpacked.db").0, "{}", release.0);
        let has_revisions = with_nightly_jobs().iter().any(|it| it.0 == release.0);
        assert_eq!(is_unpacked, !has_revisions, "{}", release.0);
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_nightly_job_opens_and_prunes_the_backups_that_a_release_named() {
    for release in with_nightly_jobs() {
        let stored = Stored::of(release);
        untar(&release.path("nightly.tar.zst"), "", stored.0.path());
        untar(&release.path("files/restored.tar.zst"), "restored", stored.0.path());
        let names = || {
            let entries = fs::read_dir(stored.0.path().join("nightly")).unwrap();
            BTreeSet::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()))
        };
        let before = Vec::from_iter(names());
        assert_eq!(before.len(), 4);
        for name in &before {
            stored.assert_has_all_keys(&format!("nightly/{name} --identity identity.txt"));
        }
        let listed = stored.run(0, "list nightly --identity identity.txt");
        assert_holds(
            &listed["backups"],
            &vec![json!({"revision": 328, "damaged": false}); 4].into(),
        );
        let mut verify = Program::today().command(stored.0.path());
        verify.args(["verify", "nightly", "--identity=identity.txt", "--max-age=36500d"]);
        assert!(verify.output().unwrap().status.success());
        // Without the key, only their names give the cluster and the day of the encrypted ones.
        let saved = stored.run(0, "save restored nightly/ --keep-daily 3");
        assert_eq!(saved["pruned"]["falls"], Value::Null);
        let after = Vec::from_iter(names());
        assert!(after.len() == 3 && after[..2] == before[2..], "{after:?}");

        let mut again = Program::today().command(stored.0.path());
        again.args(["save", "restored", "nightly/"]).env("SOURCE_DATE_EPOCH", "1700000000");
        assert!(again.output().unwrap().status.success());
        assert_eq!(names().first(), before.first());
    }
}

#[test]
fn a_kept_backup_opens_whole_and_is_neither_pruned_nor_replaced() {
    for release in sample(with_kept_backups()) {
        let stored = Stored::of(release);
        untar(&release.path("kept.tar.zst"), "", stored.0.path());
        let kept_files = || {
            let entries = fs::read_dir(stored.0.path().join("kept")).unwrap();
            let paths = entries.map(|it| format!("kept/{}", it.unwrap().file_name().display()));
            let kept = paths.filter(|path| path.contains(".kept-r"));
            BTreeMap::from_iter(kept.map(|path| (path.clone(), stored.read(&path))))
        };
        let before = kept_files();
        let backups = Vec::from_iter(before.keys().filter(|path| !path.contains(".node.tar")));
        assert_eq!((before.len(), backups.len()), (5, 4));

        let pruned = stored.run(0, "prune kept --keep-last 1 --identity identity.txt");
        let pruned = pruned["backups"].as_array().unwrap();
        // Other rules protect some of them too, so only the reason shows that the name was recognised. A plain file is never pruned.
        let by_name = pruned.iter().filter(|it| it["reasons"].to_string().contains("replaced by"));
        assert_eq!(by_name.count(), 3, "{pruned:?}");

        for path in backups {
            if path.ends_with(".age") {
                let verified = stored.run(0, &format!("verify {path} --identity identity.txt"));
                assert!(verified["checks"].to_string().contains("node-files"), "{verified}");
            } else {
                stored.assert_unpacks(path, "plain.db");
                let mut replace = Program::today().command(stored.0.path());
                let ran = replace.args(["convert", "chunks.db.zst", path]).output().unwrap();
                assert!(String::from_utf8_lossy(&ran.stderr).contains("was kept"), "{ran:?}");
            }
        }

        stored.run(0, "convert plain.db kept/last.db.zst");
        let saved = stored.run(0, "convert member.db.zst kept/last.db.zst");
        let mut after = kept_files();
        assert_eq!(saved["keptBackup"]["path"], "kept/last.kept-r328-3.db.zst");
        assert!(after.remove("kept/last.kept-r328-3.db.zst").is_some() && after == before);
    }
}

#[test]
fn verify_continues_from_a_stored_state() {
    each_release(|stored| {
        stored.shelve();
        let notes = &stored.read_json("state.json")["backups"];
        let note = |name: &str| &notes[format!("{}/{name}.db.zst", SHELF.0)];
        let (next, verified) = (&note("begun")["nextChunk"], &note("verified")["verified"]);
        assert!(next.as_u64().unwrap() > 0 && verified.is_string());
        // All three files are sound, so only the state can tell them apart.
        let listed = stored.run(1, "list shelf --state moved.json");
        let expected = json!([
            { "path": "shelf/begun.db.zst", "damaged": false, "verified": null },
            { "path": "shelf/damaged.db.zst", "damaged": true, "verified": null },
            { "path": "shelf/verified.db.zst", "damaged": false, "verified": verified },
        ]);
        let mut backups = listed["backups"].as_array().unwrap().clone();
        backups.sort_by_key(|backup| backup["path"].to_string());
        assert_holds(&backups.into(), &expected);

        let part = |name: &str| {
            let words = format!("verify shelf/{name}.db.zst --subset 1% --state moved.json");
            stored.run(0, &words)["checks"].to_string()
        };
        assert!(part("begun").contains(&format!("from chunk {next} on")));
        assert!(part("verified").contains("from chunk 0 on"));
        assert!(!part("damaged").contains("from chunk"), "a part cannot clear a damaged backup");
    });
}

#[test]
fn bench_compares_every_job_of_a_stored_result() {
    each_release(|stored| {
        let recorded = stored.read_json("bench.json");
        let mut expected = Vec::new();
        for job in recorded["files"][0]["jobs"].as_array().unwrap() {
            for series in [job].into_iter().chain(job["scaling"].as_array().into_iter().flatten()) {
                expected.push(json!({
                    "name": job["name"], "cache": job["cache"], "etcd": job["etcd"], "threads": series["threads"],
                    "beforeSeconds": series["medianSeconds"], "afterSeconds": series["medianSeconds"],
                }));
            }
        }
        assert!(expected.len() > 13);
        let compared = stored.run(0, "bench --compare bench.json bench.json");
        assert_holds(&compared, &json!({ "warnings": [], "jobs": expected }));
    });
}
