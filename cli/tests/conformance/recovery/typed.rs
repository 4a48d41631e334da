//! After an outage, each printed command is typed, and its data is compared with the clients' own record.
//!
//! The judge is in `testdata/lives/outages`, which shares no code with the program.

use std::{fs, os::unix::fs::symlink, path::Path};

use anyhow::{Context, Result};

use crate::support::{
    markdown::repository,
    peers::{Line, Needs, programs},
    suite::{Suite, is_long},
    workdir::Desk,
};

/// The cases of a group share their lives, which cost more than their nights.
const CASES: [(&str, &str); 6] = [
    (
        "folders",
        "suggestion-forgets-flags copy-in-backup-folder packed-folder-copied backups-in-data-dir foreign-files-in-folder",
    ),
    ("second_outage", "second-outage-before-backup"),
    ("old_member", "truncated-old-member"),
    ("left_behind", "history-left-behind"),
    ("abandoned", "abandoned-backup-wins"),
    ("mishaps", "log-after-rollback mishap-stays-a-doubt"),
];

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&Line::ALL).and_tools(&["python3"]);
    for (group, names) in CASES {
        suite.add(format!("typed::{group}"), needs(), move |dir| {
            judge(dir, &format!("cases {names}"))
        });
    }
    let (seeds, nights) = if is_long() { (1..=24, 10) } else { (7..=9, 2) };
    for seed in seeds {
        suite.add(format!("typed::draws_{seed}"), needs(), move |dir| {
            judge(dir, &format!("draws {seed} --nights {nights}"))
        });
    }
}

fn judge(dir: &Path, mode: &str) -> Result<()> {
    let script = repository().join("testdata/lives/run.py");
    link_peers(dir)?;
    Desk::new(dir).ok(&format!(
        "python3 -B '{}' peers \"$PROGRAM\" outages {mode} --keep outages",
        script.display()
    ))?;
    Ok(())
}

/// Links every line into `dir/peers`. A line may be the system's, which the `PATH` of a test does not have.
pub fn link_peers(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir.join("peers"))?;
    for line in Line::ALL {
        let folder = programs(line)?.etcd.parent().context("the folder of etcd")?;
        symlink(folder.canonicalize()?, dir.join("peers").join(line.folder()))?;
    }
    Ok(())
}
