//! Guards against a reader that opens its input for each question, or that answers from the wrong or an outdated state.

use std::{fs, sync::Mutex};

use etcdsnap_engine::{
    Reader,
    jobs::{hashkv, pages, save, top, verify},
    progress::{Progress, Silent},
};
use serde_json::json;

use crate::members::unpack;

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
