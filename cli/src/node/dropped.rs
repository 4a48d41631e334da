//! Remembers the old data dirs whose writes the user has given up, so that no later command asks
//! again.

use std::path::PathBuf;

use anyhow::Result;
use etcdsnap_engine::{ids::ClusterId, internal::edited, internal::node::OldDir};
use serde::{Deserialize, Serialize};

use super::{files, journal};

/// An old dir whose writes the user has given up. It is identified by its content, so it stays
/// ignored after a rename, but not after a later write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IgnoredDir {
    cluster_id: Option<ClusterId>,
    last_index: u64,
    /// The time of its last write, in Unix seconds.
    modified: i64,
}

impl IgnoredDir {
    pub fn of(dir: &OldDir) -> Self {
        Self { cluster_id: dir.cluster, last_index: dir.last_index, modified: dir.modified }
    }

    /// Stands for the lost data that preceded a bootstrap of the cluster at `time`.
    pub fn before_bootstrap(cluster_id: Option<ClusterId>, time: i64) -> Self {
        Self { cluster_id, last_index: 0, modified: time }
    }
}

/// Reads the list. If it is missing or unreadable, no directory is ignored.
pub(super) fn read() -> Vec<IgnoredDir> {
    edited::read_bytes(path())
        .ok()
        .and_then(|text| serde_json::from_slice(&text).ok())
        .unwrap_or_default()
}

/// Adds `dirs` to the stored list.
pub(super) fn add(dirs: &[IgnoredDir]) -> Result<()> {
    let mut ignored = read();
    let added = Vec::from_iter(dirs.iter().filter(|dir| !ignored.contains(dir)).cloned());
    if added.is_empty() {
        return Ok(());
    }
    ignored.extend(added);
    files::write(&path(), &serde_json::to_vec_pretty(&ignored)?, 0o600)
}

fn path() -> PathBuf {
    [journal::DIRECTORY, "dropped-dirs.json"].iter().collect()
}
