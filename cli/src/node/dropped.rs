//! Remembers the old data dirs whose writes the user has given up, so that no later command asks again.

use std::{fs, path::PathBuf};

use anyhow::Result;
use etcdsnap_engine::{ids::ClusterId, internal::node::OldDir};
use serde::{Deserialize, Serialize};

use super::{files, journal};

/// Identifies a directory by its content, so that a rename changes nothing, and a later write makes it count again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IgnoredDir {
    cluster_id: Option<ClusterId>,
    last_index: u64,
    /// In Unix seconds.
    modified: i64,
}

impl IgnoredDir {
    pub fn of(dir: &OldDir) -> Self {
        Self { cluster_id: dir.cluster, last_index: dir.last_index, modified: dir.modified }
    }
}

/// Without a readable list, every directory counts.
pub(super) fn read() -> Vec<IgnoredDir> {
    fs::read(path()).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
}

pub(super) fn add(dirs: &[IgnoredDir]) -> Result<()> {
    let mut all = read();
    let new = Vec::from_iter(dirs.iter().filter(|dir| !all.contains(dir)).cloned());
    if new.is_empty() {
        return Ok(());
    }
    all.extend(new);
    files::write(&path(), &serde_json::to_vec_pretty(&all)?, 0o600)
}

fn path() -> PathBuf {
    [journal::DIRECTORY, "dropped-dirs.json"].iter().collect()
}
