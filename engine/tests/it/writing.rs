//! Jobs that write files. Guards against renamed JSON fields, incomplete backups, backups of damaged files, and
//! changes to the input.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Mutex,
};

use etcdsnap_engine::{
    Cause, ErrorKind, Hint,
    jobs::{compact, redact, repair_membership, restore, save},
    progress::{Progress, Silent},
    restore::{Error, Target},
};
use serde::Serialize;

use crate::members::{case, unpack};

/// Returns the names of an answer's JSON fields in order, without those of nested objects.
fn fields(answer: &impl Serialize) -> String {
    let text = serde_json::to_string(answer).unwrap();
    let (mut depth, mut fields) = (0, Vec::new());
    let mut words = text.split('"');
    // The pieces are outside and inside of strings in turn, because no string in these answers contains a quote.
    while let Some(outside) = words.next() {
        depth += outside.matches(['{', '[']).count();
        depth -= outside.matches(['}', ']']).count();
        let Some(word) = words.next() else { break };
        if depth == 1 && words.clone().next().is_some_and(|next| next.starts_with(':')) {
            fields.push(word);
        }
    }
    fields.join(" ")
}

#[test]
fn the_json_fields_of_answers_do_not_change() {
    let dir = unpack("clean-36");
    let (snapshot, out) = (dir.path().join("snapshot.db"), dir.path().join("out.db"));
    let saved = save::save(&snapshot, &out, &save::Options::default(), &Silent).unwrap();
    assert_eq!(
        fields(&saved),
        "dryRun path replaced bytes sha256 fileSha256 revision keys walApplied entriesReplayed entriesUncommitted revisionCommitted \
         v2Keys files space"
    );
    let compacted =
        compact::compact(&snapshot, &out, &compact::Options::default(), &Silent).unwrap();
    assert_eq!(
        fields(&compacted),
        "dryRun path replaced kind bytes sha256 sourceBytes revision compactRevision removed files space \
         entriesUncommitted revisionCommitted"
    );
    fs::remove_file(&out).unwrap();
    let redacted = redact::redact(&snapshot, &out, &redact::Options::default(), &Silent).unwrap();
    assert_eq!(
        fields(&redacted),
        "dryRun path replaced kind bytes sha256 keys blankedPages blanked sameFindings findings lost gained \
         entriesUncommitted revisionCommitted files space"
    );
    let mut options = dry_restore_in(dir.path());
    let one = "dryRun name memberId dataDir walDir start restored ";
    let all = "clusterId members revision keys sourceRevision compactRevision entriesReplayed entriesUncommitted \
               revisionCommitted v2Keys verified checked removed files space findings owner bumpRevision";
    let restored = restore::restore(&snapshot, &options, &Silent).unwrap();
    assert_eq!(fields(&restored), format!("{one}{all}"));
    options.plan.initial_cluster = "a=http://a:1,b=http://b:1".to_owned();
    options.plan.target = Target::All { root: dir.path().join("all"), wal_root: None };
    let restored = restore::restore(&snapshot, &options, &Silent).unwrap();
    assert_eq!(fields(&restored), format!("dryRun restored {all}"));
    let member = case("learner-promotion-3515");
    let mut options = repair_membership::Options::default();
    options.dry_run = true;
    let (data, out) = (member.path().join("n1"), member.path().join("mended"));
    let repaired = repair_membership::repair_membership(&data, &out, &options, &Silent).unwrap();
    assert_eq!(fields(&repaired), "dryRun path changes entriesUncommitted revisionCommitted");
    let changes = serde_json::to_value(&repaired).unwrap()["changes"].clone();
    assert!(changes.as_array().unwrap().iter().all(|one| one["change"] == "voter"), "{changes}");
}

/// Returns the names in a directory.
fn listed(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    found.sort();
    found
}

#[test]
fn a_damaged_input_gives_no_output_and_a_specific_error() {
    let dir = unpack("clean-36");
    let (damaged, out) = (dir.path().join("snapshot.db"), dir.path().join("out"));
    let mut bytes = fs::read(&damaged).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&damaged, bytes).unwrap();
    let before = listed(dir.path());
    let mut plan = restore::Options::default();
    plan.plan.target = match plan.plan.target {
        Target::One { name, initial_advertise_peer_urls, wal_dir, .. } => {
            Target::One { name, initial_advertise_peer_urls, data_dir: out.clone(), wal_dir }
        }
        all => all,
    };
    let errors = [
        save::save(&damaged, &out, &save::Options::default(), &Silent).unwrap_err(),
        compact::compact(&damaged, &out, &compact::Options::default(), &Silent).unwrap_err(),
        restore::restore(&damaged, &plan, &Silent).unwrap_err(),
    ];
    for error in errors {
        assert_eq!((error.kind(), error.next()), (ErrorKind::Damage, Some(Hint::Verify)));
        assert_eq!(error.path(), Some(&*damaged));
        assert!(error.to_string().contains("nothing was written"), "{error}");
    }
    assert_eq!(listed(dir.path()), before);
}

#[test]
fn incompatible_options_are_refused_with_a_hint() {
    let dir = unpack("kube-36");
    let snapshot = dir.path().join("snapshot.db");
    let refused = |change: &dyn Fn(&mut restore::Options)| {
        let mut options = dry_restore_in(dir.path());
        change(&mut options);
        let error = restore::restore(&snapshot, &options, &Silent).unwrap_err();
        assert!(!error.to_string().contains("--"), "{error}");
        assert_eq!(error.kind(), ErrorKind::Cannot, "{error}");
        error
    };
    let unmarked = refused(&|options| {
        (options.plan.mark_compacted, options.plan.contents.keep_revision) = (true, true);
    });
    assert_eq!(unmarked.next(), Some(Hint::BumpAndMark));
    let undecided = refused(&|options| options.plan.contents.revision = Some(400));
    assert_eq!(undecided.next(), Some(Hint::OrphanLeases));
    let Cause::Restore(Error::Orphans { orphans }) = undecided.cause() else { panic!() };
    assert_eq!(orphans.len(), 2);
    refused(&|options| options.plan.contents.keys.keep = vec![b"/nothing/".to_vec()]);
}

/// A dry run checks that it could write its target, which is in the current directory by default.
fn dry_restore_in(dir: &Path) -> restore::Options {
    let mut options = restore::Options::default();
    options.plan = etcdsnap_engine::restore::Options::one_member(
        "default",
        "http://localhost:2380",
        dir.join("new"),
    );
    options.dry_run = true;
    options
}

/// Records the reported remains of killed runs.
#[derive(Default)]
struct Remains(Mutex<Vec<PathBuf>>);

impl Progress for Remains {
    fn begin(&self, _stage: &'static str, _total_bytes: u64) {}
    fn advance(&self, _bytes: u64) {}
    fn remains(&self, path: &Path) {
        self.0.lock().unwrap().push(path.to_path_buf());
    }
    fn interrupted(&self) -> bool {
        false
    }
}

#[test]
fn files_of_killed_runs_are_reported_even_if_the_job_fails() {
    let dir = tempfile::tempdir().unwrap();
    let (out, left) = (dir.path().join("out.db"), dir.path().join("out.db.tmp-7"));
    fs::write(&left, "half").unwrap();
    let told = Remains::default();
    let missing = dir.path().join("missing");
    assert!(save::save(&missing, &out, &save::Options::default(), &told).is_err());
    assert_eq!(*told.0.lock().unwrap(), [left]);
}
