//! What the commands say about damaged files is compared with the damage, and with what a real etcd does.
//!
//! The judge is in `testdata/lives/statements`, which shares no code with the program.

use std::path::Path;

use anyhow::Result;

use super::typed::link_peers;
use crate::support::{
    markdown::repository,
    peers::{Line, Needs},
    suite::{Suite, is_long},
    workdir::Desk,
};

/// These seeds damage a db, a WAL, raft snapshots, a compressed snapshot, and nothing. They need
/// only a few recorded members, which cost more than the draws. With 1143 and 1168, the WAL has no
/// value of the db. With 1206, the consistent index cannot be read.
const SEEDS: &str = "8 22 30 41 42 43 53 78 92 1143 1168 1206";

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&Line::ALL).and_tools(&["python3", "zstd"]);
    suite.add("statements::fixed_draws".to_owned(), needs(), |dir| judge(dir, SEEDS));
    if is_long() {
        for seed in (1000..1300).step_by(60) {
            suite.add(format!("statements::draws_from_{seed}"), needs(), move |dir| {
                judge(dir, &format!("{seed} --count 60"))
            });
        }
    }
}

fn judge(dir: &Path, seeds: &str) -> Result<()> {
    let script = repository().join("testdata/lives/run.py");
    link_peers(dir)?;
    Desk::new(dir).ok(&format!(
        "python3 -B '{}' peers \"$PROGRAM\" statements draws {seeds} --jobs 2 --keep draws",
        script.display()
    ))?;
    Ok(())
}
