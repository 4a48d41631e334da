//! What the commands say has happened is compared with an audit log, a watcher and the clients' answers.
//!
//! The judge is `testdata/lives/incidents.py`, which shares no code with the program.

use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result};

use crate::recovery::typed::link_peers;
use crate::support::{
    markdown::repository,
    peers::{Line, Needs, kube},
    suite::{Suite, is_long},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&Line::ALL).and_tools(&["python3"]);
    // A seed also chooses the release of etcd.
    let (kubernetes, plain) = if is_long() { (1..8, 3..21) } else { (1..2, 3..5) };
    for seed in kubernetes {
        let name = format!("incidents::the_audit_log_confirms_seed_{seed}");
        suite.add(name, needs().and_kube(), move |dir| {
            link_peers(dir)?;
            link_kubernetes(dir)?;
            judge(dir, "kubernetes", seed)
        });
    }
    for seed in plain {
        suite.add(format!("incidents::the_clients_confirm_seed_{seed}"), needs(), move |dir| {
            link_peers(dir)?;
            judge(dir, "plain", seed)
        });
    }
}

fn link_kubernetes(dir: &Path) -> Result<()> {
    let folder = kube()?.apiserver.parent().context("the folder of the API server")?;
    let name = folder.file_name().context("the name of that folder")?;
    Ok(symlink(folder.canonicalize()?, dir.join("peers").join(name))?)
}

fn judge(dir: &Path, mode: &str, seed: u32) -> Result<()> {
    let script = repository().join("testdata/lives/incidents.py");
    Desk::new(dir).ok(&format!(
        "python3 -B '{}' peers \"$PROGRAM\" {mode} {seed} --keep incidents",
        script.display()
    ))?;
    Ok(())
}
