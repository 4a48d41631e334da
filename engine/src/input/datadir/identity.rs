//! Determines which member a WAL belongs to.

use std::{fs, io::Read as _, path::Path};

use crate::{
    base::ids::{ClusterId, MemberId},
    base::os,
    formats::wal::{self, SegmentName},
};

/// How many bytes of a segment are read. Its first records contain the member and the cluster.
const HEAD_BYTES: u64 = 64 << 10;

/// Identifies a member and its cluster, as the metadata record of a WAL does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftIdentity {
    /// The member that writes the WAL.
    pub member: MemberId,
    /// Its cluster.
    pub cluster: ClusterId,
}

/// Returns the owner of the WAL in `wal_dir`, or `None` if there is no readable WAL.
pub fn raft_identity(wal_dir: &Path) -> Option<RaftIdentity> {
    let mut segments: Vec<_> = fs::read_dir(wal_dir)
        .ok()?
        .flatten()
        .filter_map(|entry| Some((SegmentName::parse(entry.file_name().to_str()?)?, entry.path())))
        .collect();

    // Every segment has a metadata record. The newest readable one decides, because it is the one
    // that the member itself reads last.
    segments.sort_by_key(|(name, _)| std::cmp::Reverse(name.sequence));
    segments.iter().find_map(|(_, path)| {
        let mut head = Vec::new();
        os::open_input(path).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
        let metadata = wal::metadata(&head).ok()??;
        Some(RaftIdentity {
            member: MemberId(metadata.node_id()),
            cluster: ClusterId(metadata.cluster_id()),
        })
    })
}
