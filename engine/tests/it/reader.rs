//! Guards against a reader that opens its input for each question, or that answers from the wrong or an outdated state.

use std::{
    fmt::Debug,
    fs::{self, File},
    path::Path,
    sync::Mutex,
    time::Duration,
};

use etcdsnap_engine::{
    Error, ErrorKind, KeyValue, Reader,
    jobs::{
        self, Answered, at, hashkv, history, keys, kube, kube_deleted, kube_history, kube_top, log,
        pages, restore, save, top, verify,
    },
    member::{Moment, Options},
    progress::{Progress, Silent},
    restore::Options as Plan,
    time::Time,
};
use serde_json::json;

use crate::{
    holes,
    kv::all_items,
    members::{case, unpack},
};

#[derive(Default)]
struct Stages(Mutex<Vec<&'static str>>);

impl Stages {
    /// How often the stage began since the last call.
    fn count(&self, stage: &str) -> usize {
        self.0.lock().unwrap().drain(..).filter(|own| *own == stage).count()
    }
}

impl Progress for Stages {
    fn begin(&self, stage: &'static str, _: u64) {
        self.0.lock().unwrap().push(stage);
    }
    fn advance(&self, _: u64) {}
    fn interrupted(&self) -> bool {
        false
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn three_questions_cost_one_replay() {
    let (dir, stages) = (unpack("crashed-36"), Stages::default());
    let data = dir.path().join("data");
    let member = Reader::open_with(&data, &Default::default(), &stages).unwrap();
    let top = member.top(&Default::default()).unwrap();
    assert!(top.state.entries_applied() > Some(0));
    assert_eq!(member.keys("").unwrap().answer.len() as u64, top.answer.keys);
    assert_eq!(member.status().unwrap().answer.status.unwrap().revision, top.answer.revision);
    assert_eq!(stages.count("replay"), 1);
    // To find changed values, `verify` builds a second state from the log alone.
    let verified = member.verify().unwrap().answer;
    assert_eq!(stages.count("replay"), 1);
    assert_eq!(verified, verify::verify(&data, &Default::default(), &stages).unwrap().answer);
    assert_eq!(stages.count("replay"), 2);
    // This question is about the db without the log.
    assert_eq!(
        json!(member.buckets().unwrap()),
        json!(pages::buckets(&data, &Default::default(), &Silent).unwrap())
    );
    assert_eq!(
        json!(member.top(&Default::default()).unwrap()),
        json!(top::top(&data, &Default::default(), &Silent).unwrap())
    );
    assert_eq!(stages.count("replay"), 0);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_compressed_snapshot_is_unpacked_once_and_a_changed_file_is_opened_again() {
    let (dir, stages) = (unpack("crashed-36"), Stages::default());
    let [data, plain, packed] = ["data", "s.db", "s.zst"].map(|name| dir.path().join(name));
    let hash = |reader: &Reader<'_>| reader.hashkv(&Default::default()).unwrap().answer;
    let wanted = hashkv::hashkv(&data, &Default::default(), &Silent).unwrap().answer;
    save::save(&data, &packed, &Default::default(), &Silent).unwrap();
    let reader = Reader::open_with(&packed, &Default::default(), &stages).unwrap();
    assert_eq!(stages.count("unpack"), 0);
    assert_eq!(hash(&reader), wanted);
    assert!(reader.verify().unwrap().answer.sound && reader.check().is_ok());
    assert_eq!(stages.count("unpack"), 1);

    // A backup job replaces its file by a rename.
    let db = dir.path().join("copy.db");
    fs::copy(data.join("member/snap/db"), &db).unwrap();
    save::save(&db, &packed, &Default::default(), &Silent).unwrap();
    assert_ne!(hash(&reader), wanted);
    save::save(&data, &plain, &Default::default(), &Silent).unwrap();
    let reader = Reader::open(&plain).unwrap();
    assert_eq!(hash(&reader), wanted);
    fs::copy(db, &plain).unwrap();
    assert_ne!(hash(&reader), wanted);
}

#[test]
fn objects_are_found_by_each_name_that_kubectl_takes() {
    let dir = unpack("kube-36");
    let backup = Reader::open(dir.path().join("snapshot.db")).unwrap();
    let names = |resource| {
        let found = backup.objects(resource, &Default::default()).unwrap().answer;
        Vec::from_iter(found.into_iter().map(|(namespace, name, _)| (namespace, name)))
    };
    for (plural, others) in [
        ("pods", ["pod", "Pod", "po"]),
        ("deployments", ["deploy", "deployments.apps", "deployment.v1.apps"]),
        ("widgets", ["widget", "Widget", "widgets.example.com"]),
    ] {
        let wanted = names(plural);
        assert!(!wanted.is_empty(), "{plural}");
        others.into_iter().for_each(|other| assert_eq!(names(other), wanted, "{other}"));
    }
    assert_eq!(names("gadgets"), []);
}

fn at_moment(moment: Moment) -> Options {
    let mut reading = Options::default();
    reading.moment = Some(moment);
    reading
}

fn open_at(path: &Path, moment: Moment) -> Reader<'static> {
    Reader::open_with(path, &at_moment(moment), &Silent).unwrap()
}

fn items_in(path: &Path) -> Vec<KeyValue> {
    all_items(&Reader::open(path).unwrap().kv().unwrap())
}

fn restore_options(data_dir: &Path) -> restore::Options {
    let mut options = restore::Options::default();
    options.plan = Plan::one_member("m1", "http://localhost:2380", data_dir);
    options
}

#[test]
fn a_reader_restores_the_revision_that_it_shows() {
    let dir = case("reader-ignores-moment");
    let reader = open_at(&dir.path().join("backup.db"), Moment::Revision(21));

    assert_eq!(reader.kv().unwrap().prefix("").count(), 20);
    assert_eq!(reader.save_to(std::io::sink(), &Default::default()).unwrap().keys, 20);
    assert_eq!(reader.keys("").unwrap().answer.len(), 20);
    let restored = reader.restore(&restore_options(&dir.path().join("restored"))).unwrap();
    // Clients have seen later revisions, so the restore bumps the revision.
    assert_eq!((restored.keys, restored.revision), (20, 1_000_000_021));
    assert_eq!(items_in(&dir.path().join("restored")).len(), 20);

    // The revision of a job comes first.
    for (revision, count) in [(11, 10), (22, 0), (23, 1)] {
        let mut options = keys::Options::default();
        options.revision = revision;
        assert_eq!(reader.keys_with(&options).unwrap().answer.len(), count);

        let mut options = restore_options(&dir.path().join(revision.to_string()));
        options.plan.contents.revision = Some(revision);
        assert_eq!(reader.restore(&options).unwrap().keys, count as u64);
    }
}

/// Some methods can only describe the data as it was opened, and must otherwise refuse.
fn assert_at_revision_or_refused<T>(result: Result<Answered<T>, Error>, revision: i64, name: &str) {
    match result {
        Ok(it) => assert_eq!(it.committed.revision_committed, Some(revision), "{name}"),
        Err(error) => assert_eq!(error.kind(), ErrorKind::Cannot, "{name}: {error}"),
    }
}

/// Compares two answers, or the kinds of their errors.
fn assert_same<T: Debug>(answers: [Result<Answered<T>, Error>; 2], name: &str) {
    let [own, right] = answers.map(|it| it.map(|it| it.answer).map_err(|error| error.kind()));
    assert_eq!(format!("{own:?}"), format!("{right:?}"), "{name}");
}

/// Calls every method of `reader`, which is at `revision` of the input at `path`. The right answers
/// come from a reader without a moment, through the revision option of each job.
fn assert_every_method_is_at(reader: &Reader<'_>, revision: i64, path: &Path) {
    let name = &format!("{} at {revision}", path.display());
    let newest = Reader::open(path).unwrap();
    let mut options = keys::Options::default();
    options.revision = revision;
    let items = newest.keys_with(&options).unwrap().answer;
    assert_ne!(items, newest.keys("").unwrap().answer, "{name}");

    assert_eq!(all_items(&reader.kv().unwrap()), items, "{name}");
    assert_eq!(reader.keys("").unwrap().answer, items, "{name}");
    assert_eq!(reader.keys_with(&Default::default()).unwrap().answer, items, "{name}");
    assert_eq!(reader.with_progress(&Silent).keys("").unwrap().answer, items, "{name}");

    let out = tempfile::tempdir().unwrap();
    let [saved, restored] = ["saved.db", "restored"].map(|name| out.path().join(name));
    reader.save_to(File::create(&saved).unwrap(), &Default::default()).unwrap();
    assert_eq!(items_in(&saved), items, "{name}");
    let mut options = restore_options(&restored);
    // A db file has no checksum.
    options.skip_hash_check = true;
    match reader.restore(&options) {
        Ok(_) => assert_eq!(items_in(&restored), items, "{name}"),
        // A restore never takes a db without the WAL beside it.
        Err(error) => assert!(path.ends_with("snap/db"), "{name}: {error}"),
    }

    let status = reader.status().unwrap().answer.status.unwrap();
    assert_eq!((status.revision, status.total_key), (revision, items.len() as u64), "{name}");
    let top = reader.top(&Default::default()).unwrap().answer;
    assert_eq!((top.revision, top.keys), (revision, items.len() as u64), "{name}");

    assert_eq!(
        reader.hashkv(&Default::default()).unwrap().answer.hash_revision,
        revision,
        "{name}"
    );
    let mut options = history::Options::default();
    options.key.clone_from(&items[0].key);
    assert_eq!(reader.history(&options).unwrap().answer.revision, revision, "{name}");
    let changes = reader.log(&log::Options::default()).unwrap().answer;
    assert_eq!(changes.last().unwrap().revision, revision, "{name}");

    let mut objects = kube::Options::default();
    objects.revision = revision;
    let all_pods = [reader.objects("pods", &Default::default()), newest.objects("pods", &objects)];
    assert_same(all_pods, name);
    let mut options = kube_top::Options::default();
    options.objects = objects.clone();
    assert_same([reader.kube_top(&Default::default()), newest.kube_top(&options)], name);
    let mut options = kube_deleted::Options::default();
    options.objects = objects.clone();
    assert_same([reader.kube_deleted(&Default::default()), newest.kube_deleted(&options)], name);
    let mut options = kube_history::Options::default();
    options.objects = objects;
    assert_same([reader.kube_history(&Default::default()), newest.kube_history(&options)], name);

    assert_at_revision_or_refused(reader.info(), revision, name);
    assert_at_revision_or_refused(reader.leases(), revision, name);
    assert_at_revision_or_refused(reader.members(), revision, name);
    assert_at_revision_or_refused(reader.alarms(), revision, name);
    assert_at_revision_or_refused(reader.auth(), revision, name);
    assert_at_revision_or_refused(reader.verify(), revision, name);
    assert_at_revision_or_refused(reader.check(), revision, name);
    assert_at_revision_or_refused(reader.buckets(), revision, name);
    assert_at_revision_or_refused(reader.carve(&Default::default()), revision, name);
    assert_at_revision_or_refused(reader.export_v2(), revision, name);
}

fn continuous_archives() -> tempfile::TempDir {
    let archives =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../testdata/released/42d8be2/archives.tar.zst");
    let dir = tempfile::tempdir().unwrap();
    holes::unpack(archives.as_ref(), dir.path()).unwrap();
    dir
}

#[test]
#[ignore = "slow: runs in the gate"]
fn every_method_follows_an_earlier_revision_of_each_kind_of_input_or_refuses_it() {
    let (member, archives) = (unpack("crashed-36"), continuous_archives());
    let [data, db, plain, compressed] =
        ["data", "copy.db", "s.db", "s.db.zst"].map(|name| member.path().join(name));
    fs::copy(data.join("member/snap/db"), &db).unwrap();
    for snapshot in [&plain, &compressed] {
        save::save(&data, snapshot, &Default::default(), &Silent).unwrap();
    }
    let chains = tempfile::tempdir().unwrap();
    let packed =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../testdata/cases/gardener-compacted/input.tar.zst");
    holes::unpack(packed.as_ref(), chains.path()).unwrap();
    let (archive, deltas) = (archives.path().join("plain"), chains.path().join("busy/v2"));

    let earlier = |path: &Path| Reader::open(path).unwrap().kv().unwrap().revision() - 3;
    for path in [&data, &db, &plain, &compressed, &archive, &deltas] {
        let revision = earlier(path);
        assert_every_method_is_at(&open_at(path, Moment::Revision(revision)), revision, path);
    }

    // `status` and `hashkv` read this path without its WAL, so the revision must be in the db.
    let (in_member, revision) = (data.join("member/snap/db"), earlier(&db));
    assert_every_method_is_at(
        &open_at(&in_member, Moment::Revision(revision)),
        revision,
        &in_member,
    );

    let revision = earlier(&compressed);
    let (stream, reading) =
        (File::open(&compressed).unwrap(), at_moment(Moment::Revision(revision)));
    let reader = Reader::from_reader(stream, &reading, &Silent).unwrap();
    assert_every_method_is_at(&reader, revision, &compressed);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn every_method_follows_a_time_or_refuses_it() {
    let archives = continuous_archives();
    let (archive, time) = (archives.path().join("plain"), Time::from_millis(1_798_713_400_000));
    let revision = at::at(&archive, &Default::default(), time, &Silent).unwrap().answer.revision;
    assert_every_method_is_at(&open_at(&archive, Moment::At(time)), revision, &archive);

    // A snapshot has only the times in its Kubernetes objects.
    let dir = unpack("kube-36");
    let snapshot = dir.path().join("snapshot.db");
    let end = Time::parse("2100-01-01T00:00:00Z").unwrap();
    let last = at::at(&snapshot, &Default::default(), end, &Silent).unwrap().answer;
    let time = last.written.not_before.unwrap().time.minus(Duration::from_secs(1));
    let chosen = at::before(&snapshot, &Default::default(), time, &Silent).unwrap().answer;
    let reader = open_at(&snapshot, Moment::Before(time));
    assert_every_method_is_at(&reader, chosen.revision, &snapshot);

    let mut options = keys::Options::default();
    options.reading = at_moment(Moment::Before(time));
    let listed = keys::keys(&snapshot, &options, &Silent, |kv| kv, |_| Vec::new()).unwrap();
    assert_eq!(listed.answer.sink, reader.keys("").unwrap().answer);
    assert_eq!(listed.state.findings(), chosen.findings(time));
    assert_eq!(reader.keys("").unwrap().state.findings(), chosen.findings(time));
}

#[test]
fn the_jobs_without_a_method_follow_the_moment_or_refuse_it() {
    let dir = case("reader-ignores-moment");
    let [backup, out] = ["backup.db", "out.db"].map(|name| dir.path().join(name));
    let reading = at_moment(Moment::Revision(21));

    let mut options = jobs::compact::Options::default();
    options.reading = reading.clone();
    jobs::compact::compact(&backup, &out, &options, &Silent).unwrap();
    assert_eq!(items_in(&out).len(), 20);

    let mut options = jobs::put_back::Options::default();
    options.reading = reading.clone();
    assert_eq!(jobs::put_back::take(&backup, &options, &Silent).unwrap().answer.revision, Some(21));

    let mut options = jobs::find::Options::default();
    (options.reading, options.pattern) = (reading.clone(), ".".to_owned());
    let found = jobs::find::find(&backup, &options, &Silent, |it| it, Vec::new).unwrap();
    assert_eq!(found.answer.revision, 21);

    let mut options = jobs::diff::Options::default();
    (options.reading, options.from) = (reading.clone(), Some(16));
    let diff = jobs::diff::diff(&backup, None, &options, &Silent, |it| it, |_| Vec::new()).unwrap();
    assert_eq!(diff.answer.sink.len(), 5);

    let mut options = jobs::convert::Options::default();
    options.reading = reading.clone();
    let converted = jobs::convert::convert(&backup, &dir.path().join("c.zst"), &options, &Silent);
    let asked = jobs::ask(&backup, &reading, &Silent, |_| Ok(()));
    for error in [converted.unwrap_err(), asked.unwrap_err()] {
        assert!(error.to_string().contains("Options::moment"), "{error}");
    }
}
