//! What the commands say after a crash at one of etcd's failpoints is compared with the restarted server and a watcher.
//!
//! The judge is in `testdata/lives/failpoints`, which shares no code with the program.

use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result};

use super::typed::link_peers;
use crate::support::{
    markdown::repository,
    peers::{Line, Needs, tool},
    suite::{Suite, is_long},
    workdir::Desk,
};

/// The builds of etcd with failpoints, which only long runs have.
const BUILDS: &[&str] = &["failpoints-3.5", "failpoints-3.6", "failpoints-3.7"];

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&Line::ALL).and_tools(&["python3", "zstd"]);
    suite.add("failpoints::kept_crashes".to_owned(), needs(), |dir| {
        let archive = repository().join("testdata/lives/crashes/failpoints.tar.zst");
        link_peers(dir)?;
        judge(dir, &format!("kept '{}' --strict", archive.display()))
    });
    if is_long() {
        // Twelve consecutive seeds have each release, with one and three members, with and without authentication.
        for seed in 1..=12 {
            let name = format!("failpoints::crashes_of_seed_{seed}");
            suite.add(name, needs().and_tools(BUILDS), move |dir| {
                link_peers(dir)?;
                link_builds(dir)?;
                judge(dir, &format!("live {seed}"))
            });
        }
    }
}

fn link_builds(dir: &Path) -> Result<()> {
    for name in BUILDS {
        let program = tool(name)?;
        let folder = program.parent().context("the folder of etcd")?;
        symlink(folder.canonicalize()?, dir.join("peers").join(name))?;
    }
    Ok(())
}

fn judge(dir: &Path, mode: &str) -> Result<()> {
    let script = repository().join("testdata/lives/run.py");
    Desk::new(dir).ok(&format!(
        "python3 -B '{}' peers \"$PROGRAM\" failpoints {mode} --keep crashes",
        script.display()
    ))?;
    Ok(())
}
