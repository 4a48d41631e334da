//! Draws damage for every form of input, and compares each answer with the client's record.
//! `testdata/lives/damage` has the draws and the judge.
//!
//! The danger: a wrong or incomplete answer with exit code 0.

use std::path::Path;

use anyhow::Result;

use super::typed::link_peers;
use crate::support::{
    markdown::repository,
    peers::{Line, Needs},
    suite::{Suite, is_long},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&Line::ALL).and_tools(&["python3", "zstd"]);
    suite.add("damage::short_run", needs(), |dir| judge(dir, "1 --count 200 --etcd 3.6"));
    if is_long() {
        for seed in (1000..6000).step_by(1000) {
            suite.add(format!("damage::draws_from_{seed}"), needs(), move |dir| {
                judge(dir, &format!("{seed} --count 1000"))
            });
        }
    }
}

fn judge(dir: &Path, seeds: &str) -> Result<()> {
    campaign(dir, &format!("damage draws {seeds}"))
}

/// Runs a campaign of `testdata/lives`, and keeps its failed cases in `dir`.
pub fn campaign(dir: &Path, arguments: &str) -> Result<()> {
    let script = repository().join("testdata/lives/run.py");
    link_peers(dir)?;
    Desk::new(dir).ok(&format!(
        "python3 -B '{}' peers \"$PROGRAM\" {arguments} --jobs 2 --keep draws",
        script.display()
    ))?;
    Ok(())
}
