//! Targets for whole jobs. A job is a command of the program without its arguments and its text output.

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use etcdsnap_engine::{
    Error,
    bolt::PageId,
    jobs::{self, Words, doctor::Task},
    member,
    progress::Silent,
    restore,
    time::Time,
};
use prost::Message as _;
use serde::Serialize;

use super::recipe::Recipe;

const NOW: Time = Time::from_seconds(1_800_000_000);

pub fn file_jobs(bytes: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("input");
    fs::write(&path, bytes).unwrap();
    pages(&path, dir.path());
    read(&path);
    write(&path, dir.path());
}

pub fn member_jobs(bytes: &[u8]) {
    with_member(bytes, |path, out| {
        read(path);
        write(path, out);
        let _wal = jobs::wal::wal(path, &Default::default(), json, Vec::new);
        let _v2 =
            jobs::export_v2::export_v2(path, &Default::default(), &Silent, json, |_| Vec::new());
        let _repaired = jobs::repair_membership::repair_membership(
            path,
            &out.join("repaired"),
            &Default::default(),
            &Silent,
        );
    });
}

pub fn kube_jobs(bytes: &[u8]) {
    with_member(bytes, |path, out| {
        let objects = &jobs::kube::Options::default();
        let mut get = jobs::kube::GetOptions::new(NOW);
        (get.arguments, get.namespace) = (vec!["all".into()], None);
        let _got = jobs::kube::get(path, &get, &Silent, Vec::new);
        let _top = jobs::kube_top::top(path, &Default::default(), &Silent);
        let _audit =
            jobs::kube_audit::audit(path, &Default::default(), &Silent, json, |_| Vec::new());
        let _deleted =
            jobs::kube_deleted::deleted(path, &Default::default(), &Silent, drop, |_| Vec::new());
        let mut diff = jobs::kube_diff::Options::default();
        diff.inputs.from = Some(3);
        let _diff = jobs::kube_diff::diff(path, None, &diff, &Silent, drop, |_| Vec::new());
        let _certs = jobs::kube_certs::certs(
            path,
            objects,
            (SystemTime::UNIX_EPOCH, Duration::ZERO),
            &Silent,
        );
        let _checked = jobs::kube_check::check(path, objects, &Silent);
        let _encryption = jobs::kube_encryption::encryption(path, objects, &Silent);
        let _rules = jobs::kube_access::rules(
            path,
            objects,
            ("system:kube-scheduler", &[]),
            "kube-system",
            &Silent,
        );
        let _at = jobs::at::at(path, &objects.reading, NOW, &Silent);
        let _exported =
            jobs::kube::export(path, &out.join("export"), objects, true, false, &Silent);
        for entry in fs::read_dir(out).unwrap() {
            let name = entry.unwrap().file_name();
            assert!(name == "input" || name == "export", "the export created {name:?}");
        }
    });
}

fn with_member(recipe: &[u8], run: impl FnOnce(&Path, &Path)) {
    let Ok(recipe) = Recipe::decode(recipe) else { return };
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("input");
    recipe.write(&path).unwrap();
    run(&path, dir.path());
}

fn json(answer: impl Serialize) {
    serde_json::to_writer(std::io::sink(), &answer).expect("every answer has JSON");
}

fn show(answer: Result<jobs::Answered<impl Serialize>, Error>) {
    json(answer.map(|answered| answered.answer).map_err(|error| Plain.sentence(&error)));
}

struct Plain;

impl Words for Plain {
    fn sentence(&self, error: &Error) -> String {
        format!("{error:?}")
    }

    fn command(&self, task: &Task) -> String {
        format!("{task:?}")
    }
}

fn pages(path: &Path, out: &Path) {
    let reading = &member::Options::default();
    let _check = jobs::check::check(path, reading, &Silent);
    let _pages = jobs::pages::pages(path, reading, &Silent, drop, |_| Vec::new());
    let _buckets = jobs::pages::buckets(path, reading, &Silent);
    for id in 1..5 {
        let _page = jobs::pages::page(path, PageId(id), reading, &Silent);
    }
    let _carved = jobs::carve::carve(path, &Default::default(), &Silent, json, Vec::new);
    let _redacted = jobs::redact::redact(path, &out.join("redacted"), &Default::default(), &Silent);
}

fn read(path: &Path) {
    let (reading, paths) = (&member::Options::default(), &[path.to_path_buf()]);
    let _status = jobs::status::status(path, reading, &Silent);
    show(jobs::info::info(path, reading, &Silent));
    show(jobs::members::members(path, reading, &Silent));
    show(jobs::leases::leases(path, reading, &Silent));
    show(jobs::auth::auth(path, reading, &Silent));
    show(jobs::alarms::alarms(path, reading, &Silent));
    show(jobs::top::top(path, &Default::default(), &Silent));
    let _keys = jobs::keys::keys(path, &Default::default(), &Silent, json, |_| Vec::new());
    let _log = jobs::log::log(path, &Default::default(), &Silent, json, Vec::new);
    let mut diff = jobs::diff::Options::default();
    diff.from = Some(3);
    let _diff = jobs::diff::diff(path, None, &diff, &Silent, json, |_| Vec::new());
    json(jobs::doctor::doctor(paths, &[], reading, &Silent, &Plain).ok());
    let report =
        jobs::report::html::read(paths, reading, None, SystemTime::UNIX_EPOCH, &Silent, &Plain);
    let _page = report.map(|report| jobs::report::html::page(&report, &|_| None));
}

fn write(path: &Path, out: &Path) {
    let hash = |path: &Path| {
        jobs::hashkv::hashkv(path, &Default::default(), &Silent).ok().map(|hash| hash.answer.hash)
    };
    let verify = |path: &Path| {
        jobs::verify::verify(path, &Default::default(), &Silent).map(|verified| verified.answer)
    };
    let (before, is_sound) = (hash(path), verify(path).is_ok_and(|verified| verified.sound));
    let (saved, compacted) = (out.join("saved"), out.join("compacted"));
    let _saved = jobs::save::save(path, &saved, &Default::default(), &Silent);
    let _compacted = jobs::compact::compact(path, &compacted, &Default::default(), &Silent);
    for copy in [saved, compacted].iter().filter(|copy| is_sound && copy.exists()) {
        let verified = verify(copy).expect("the copy of a sound input can be read");
        assert!(verified.sound, "{copy:?} of a sound input has {:?}", verified.findings);
        assert_eq!(hash(copy), before, "{copy:?} has other keys");
    }
    let salvaged = jobs::salvage::Destination::Db { path: out.join("salvaged.db"), owner: None };
    json(jobs::salvage::salvage(path, &salvaged, &Default::default(), &Silent).ok());
    // A dry run computes every file, and does not allocate the 64 MB of a segment.
    let mut options = jobs::restore::Options::default();
    options.plan = restore::Options::one_member("m", "http://localhost:2380", out.join("restored"));
    (options.skip_hash_check, options.dry_run) = (true, true);
    json(jobs::restore::restore(path, &options, &Silent).ok());
}
