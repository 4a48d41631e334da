//! Guards against a progress bar that passes its end, or that never moves.

use std::sync::Mutex;

use etcdsnap_engine::{
    jobs::{restore, save},
    progress::{Progress, Silent},
    restore::Options as Plan,
};

use crate::members::unpack;

/// The name, the total and the reported bytes of each stage.
#[derive(Default)]
struct Stages(Mutex<Vec<(&'static str, u64, u64)>>);

impl Progress for Stages {
    fn begin(&self, stage: &'static str, total_bytes: u64) {
        self.0.lock().unwrap().push((stage, total_bytes, 0));
    }
    fn advance(&self, bytes: u64) {
        self.0.lock().unwrap().last_mut().unwrap().2 += bytes;
    }
    fn interrupted(&self) -> bool {
        false
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn each_stage_of_a_restore_moves_and_stays_within_its_total() {
    let mut wrong = Vec::new();
    for member in ["crashed-36", "kube-36"] {
        let dir = unpack(member);
        let data = dir.path().join("data");
        let snapshots = ["a.db", "a.db.zst"].map(|name| dir.path().join(name));
        for snapshot in &snapshots {
            save::save(&data, snapshot, &Default::default(), &Silent).unwrap();
        }
        for input in snapshots.iter().chain([&data]) {
            for (keeps_revision, compact) in [(false, false), (true, false), (true, true)] {
                let (out, stages) = (tempfile::tempdir().unwrap(), Stages::default());
                let mut options = restore::Options::default();
                options.plan = Plan::one_member("m", "http://localhost:2380", out.path().join("d"));
                options.plan.contents.keep_revision = keeps_revision;
                options.plan.contents.compact = compact;
                restore::restore(input, &options, &stages).unwrap();

                let stages = stages.0.into_inner().unwrap();
                if stages.is_empty()
                    || stages
                        .iter()
                        .any(|(_, total, done)| done > total || (*done == 0 && *total > 0))
                {
                    wrong.push(format!("{input:?} {keeps_revision} {compact}: {stages:?}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
