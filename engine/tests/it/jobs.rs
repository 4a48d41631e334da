//! Jobs as a front end calls them. Guards against long answers with records from a failed attempt, and against totals
//! that do not add up.

use std::{
    cell::Cell,
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, SystemTime},
};

use etcdsnap_engine::{
    Error, ErrorKind, Hint,
    jobs::{
        Change, Words, carve, check, compact, diff,
        doctor::{self, Task},
        history, info,
        keys::{self, Which},
        log, save, top, verify,
    },
    member,
    mvcc::log::Span,
    progress::{Progress, Silent},
};

use crate::members::{databases, unpack};

fn db(name: &str, dir: &Path) -> PathBuf {
    let path = dir.join(format!("{name}.db"));
    fs::write(&path, databases(name).remove(0).1).unwrap();
    path
}

#[test]
fn a_long_answer_only_has_records_of_the_last_attempt() {
    let dir = tempfile::tempdir().unwrap();
    let path = db("kube-36", dir.path());
    let bytes = fs::read(&path).unwrap();
    let whole = log::log(&path, &log::Options::default(), &Silent, |change| change, Vec::new);
    let whole = whole.unwrap().answer.sink;
    assert!(whole.len() > 100);
    let attempts = Cell::new(0);
    let begin = || {
        attempts.set(attempts.get() + 1);
        if attempts.get() == 1 {
            fs::write(&path, [&bytes[..], &[0; 4096]].concat()).unwrap();
            fs::write(&path, &bytes).unwrap();
        }
        Vec::new()
    };
    let again = log::log(&path, &log::Options::default(), &Silent, |change| change, begin);
    assert_eq!(again.unwrap().answer.sink, whole);
    assert_eq!(attempts.get(), 2);
    let moves_always = || {
        fs::write(&path, [&bytes[..], &[0; 4096]].concat()).unwrap();
        fs::write(&path, &bytes).unwrap();
        Vec::new()
    };
    let refused =
        log::log(&path, &log::Options::default(), &Silent, |change: Change| change, moves_always);
    assert!(refused.unwrap_err().is_due_to_changed_files());
}

#[test]
fn keys_log_and_diff_agree() {
    let dir = tempfile::tempdir().unwrap();
    let path = db("kube-36", dir.path());
    let mut options = keys::Options::default();
    let list = |options: &keys::Options| {
        keys::keys(&path, options, &Silent, |kv| kv, |_| Vec::new()).unwrap().answer
    };
    let all = list(&options);
    assert_eq!((all.head.count, all.head.more), (all.sink.len(), false));
    options.limit = 3;
    let first = list(&options);
    assert_eq!((&first.sink[..], first.head.more), (&all.sink[..3], true));
    (options.limit, options.count_only) = (0, true);
    assert_eq!((list(&options).sink.len(), list(&options).head.count), (0, all.head.count));
    let mut one = history::Options::default();
    one.key = all.sink[0].key.clone();
    let life = history::history(&path, &one, &Silent).unwrap().answer.changes;
    let newest = life.last().unwrap().record.as_ref().unwrap();
    assert_eq!(
        (newest.mod_revision, newest.version),
        (all.sink[0].mod_revision, all.sink[0].version)
    );
    options = keys::Options::default();
    options.which = Which::Key(one.key.clone());
    assert_eq!(list(&options).sink, all.sink[..1]);
    // A diff since a revision lists the same keys as the log after it.
    let mut recent = log::Options::default();
    let from = all.head.revision - 20;
    recent.span = Span { from: Some(from + 1), to: None };
    let changes = log::log(&path, &recent, &Silent, |change| change.key.unwrap(), Vec::new);
    let changed: BTreeSet<_> = changes.unwrap().answer.sink.into_iter().collect();
    let mut between = diff::Options::default();
    between.from = Some(from);
    let differs =
        diff::diff(&path, None, &between, &Silent, |one| one.key, |_| Vec::new()).unwrap().answer;
    assert!(!changed.is_empty() && !differs.head.is_empty());
    assert!(differs.sink.iter().all(|key| changed.contains(key)));
    let same =
        diff::diff(&path, Some(&path), &diff::Options::default(), &Silent, |_| (), |_| Vec::new());
    let same = same.unwrap().answer;
    assert_eq!((same.head.equal, same.sink.len()), (all.head.count as u64, 0));
}

#[test]
fn every_byte_is_counted_once() {
    for name in ["kube-36", "clean-34", "authon-36"] {
        let dir = tempfile::tempdir().unwrap();
        let path = db(name, dir.path());
        let top = top::top(&path, &top::Options::default(), &Silent).unwrap().answer;
        let of = &top.bytes;
        let records = of.live + of.superseded + of.deleted + of.later;
        let rest = of.other_buckets + of.structure + of.slack + of.free + of.unreachable;
        assert_eq!((records + rest, of.total), (of.total, top.pages.total * top.pages.size));
        let listed: u64 = top.prefixes.iter().map(|prefix| prefix.sums.keys).sum();
        assert_eq!(listed + top.other_prefixes.sums.keys, top.keys, "{name}");
        let info = info::info(&path, &member::Options::default(), &Silent).unwrap().answer;
        assert_eq!((info.total_key, info.is_sound()), (top.keys, true), "{name}");
    }
}

#[test]
fn a_damaged_page_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let path = db("kube-36", dir.path());
    let reading = member::Options::default();
    let found = |path: &Path| check::check(path, &reading, &Silent).unwrap().answer;
    assert!(found(&path).sound);
    let mut bytes = fs::read(&path).unwrap();
    let page = bytes.chunks(4096).position(|page| page[8] == 2).unwrap();
    bytes[page * 4096 + 8] = 0x40;
    fs::write(&path, &bytes).unwrap();
    let pages = found(&path);
    assert!(!pages.sound && pages.damage() > 0);
    let verified = verify::verify(&path, &verify::Options::default(), &Silent).unwrap().answer;
    let bad: Vec<_> = verified.checks.iter().filter(|check| !check.sound).collect();
    assert!(!verified.sound && bad.iter().any(|check| check.name == "pages"), "{bad:?}");
    let refused = top::top(&path, &top::Options::default(), &Silent).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Damage);
}

#[test]
fn carving_ends_at_its_limit() {
    let dir = unpack("crashed-36");
    let path = dir.path().join("data");
    let mut options = carve::Options::default();
    let found = |options: &carve::Options| {
        carve::carve(&path, options, &Silent, |record| record, Vec::new).unwrap().answer
    };
    let all = found(&options);
    assert_eq!(all.head, all.sink.len() as u64);
    assert!(all.sink.len() > 2);
    options.limit = Some(2);
    let few = found(&options);
    assert_eq!((few.head, &few.sink[..]), (2, &all.sink[..2]));
}

/// Writes to a file whenever a job begins a stage or makes progress, as a running server does.
struct Writing<'w>(&'w fs::File, AtomicU64);

impl Progress for Writing<'_> {
    fn begin(&self, _: &'static str, _: u64) {
        self.advance(0);
    }

    fn advance(&self, _: u64) {
        let at = Duration::from_secs(1 + self.1.fetch_add(1, Ordering::Relaxed));
        self.0.set_modified(SystemTime::UNIX_EPOCH + at).unwrap();
    }

    fn interrupted(&self) -> bool {
        false
    }
}

struct Said;

impl Words for Said {
    fn sentence(&self, error: &Error) -> String {
        format!("{error}, {:?}", error.next())
    }

    fn command(&self, _: &Task) -> String {
        String::new()
    }
}

#[test]
fn what_looks_like_damage_below_a_server_that_writes_is_not_believed() {
    let dir = tempfile::tempdir().unwrap();
    let path = db("kube-36", dir.path());
    let mut bytes = fs::read(&path).unwrap();
    // A page that was read while it was being written.
    let middle = bytes.len() / 2 / 4096 * 4096;
    bytes[middle..middle + 64 * 4096].fill(0xff);
    fs::write(&path, bytes).unwrap();
    let file = fs::File::options().write(true).open(&path).unwrap();
    let writing = Writing(&file, AtomicU64::new(0));
    let (out, paths) = (dir.path().join("out"), [path.clone()]);
    let reading = member::Options::default();
    let errors = [
        save::save(&path, &out, &save::Options::default(), &writing).unwrap_err(),
        compact::compact(&path, &out, &compact::Options::default(), &writing).unwrap_err(),
        doctor::doctor(&paths, &[], &reading, &writing, &Said).unwrap_err(),
        verify::verify(&path, &verify::Options::default(), &writing).unwrap_err(),
    ];
    for error in errors {
        assert!(error.is_due_to_changed_files(), "{error}");
        assert_eq!((error.kind(), error.next()), (ErrorKind::Cannot, Some(Hint::StopServer)));
    }
    // The other inputs are still judged.
    let still = db("clean-36", dir.path());
    let judged = doctor::doctor(&[path, still], &[], &reading, &writing, &Said).unwrap();
    assert!(!judged.sound && judged.verdict != doctor::Verdict::Healthy);
    assert_eq!(judged.members.len(), 2);
    assert!(judged.summary.contains("kept changing, and were not checked"), "{}", judged.summary);
    let said = serde_json::to_string(&judged).unwrap();
    assert!(said.contains("StopServer"), "{said}");
}

#[test]
fn a_segment_that_a_server_begins_during_the_read_is_noticed() {
    let dir = unpack("clean-36");
    let data = dir.path().join("data");
    let opened = member::open(&data, &member::Options::default(), &Silent).unwrap();
    opened.check().unwrap();
    fs::write(data.join("member/wal/00000000000000ff-0000000000ffffff.wal"), b"").unwrap();
    assert!(opened.check().unwrap_err().is_due_to_changed_files());
}
