//! The report as an embedder creates it. Guards against inputs that are omitted without a message, and paths that are
//! interpreted as HTML.

use std::{path::Path, time::SystemTime};

use etcdsnap_engine::{
    Error,
    jobs::{Words, doctor::Task, report::html},
    member::Options,
    progress::Silent,
};

use crate::members::databases;

pub struct Plain;

impl Words for Plain {
    fn sentence(&self, error: &Error) -> String {
        error.to_string()
    }

    fn command(&self, task: &Task) -> String {
        format!("{task:?}")
    }
}

#[test]
fn unreadable_inputs_are_reported_and_paths_are_escaped() {
    let dir = tempfile::tempdir().unwrap();
    let hostile = dir.path().join("<i>gpj.\u{202e}bd");
    std::fs::write(&hostile, &databases("clean-36").remove(0).1).unwrap();
    let paths = [hostile, "/nothing/here".into()];
    let read = |count| {
        let paths = &paths[..count];
        html::read(paths, &Options::default(), None, SystemTime::now(), &Silent, &Plain).unwrap()
    };
    let (one, both) = (read(1), read(2));
    assert_eq!((one.is_sound(), both.is_sound()), (true, false));
    let answer = serde_json::to_value(&both).unwrap();
    assert_eq!(answer["members"][0]["verdict"], "sound");
    assert_eq!(answer["members"][1]["verdict"], "unreadable");
    assert!(answer["members"][1]["error"].as_str().is_some_and(|error| !error.is_empty()));
    assert_eq!(both.parts[1].path, Path::new("/nothing/here"));
    for page in [html::page(&one, &|_| None), html::page(&both, &|_| None)] {
        assert!(page.contains(r"&lt;i&gt;gpj.\u{202e}bd"));
        assert!(!page.contains("<i>gpj") && !page.contains('\u{202e}'));
    }
    assert!(html::page(&both, &|_| None).contains("Not read"));
}
