//! Writes the data dir of a member that a running cluster has just added.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
};

use crate::{
    base::ids::{ClusterId, MemberId},
    base::os::{self, DirBuilderExt as _},
    base::staging::{IoError, Stage, sync_directory},
    error::Error,
    formats::pb::{etcdserverpb::Metadata, walpb},
    formats::wal::{Encoder, SEGMENT_BYTES},
    recovery::restore::raft::SEGMENT,
};

/// Creates `data_dir` with a WAL that has only the cluster id and the member id, as a server does
/// when it joins. With a WAL, etcd ignores the members in its settings, and waits for the leader.
/// So nobody has to change the settings, and etcd cannot bootstrap a new cluster.
///
/// # Errors
/// If `data_dir` exists, or cannot be written.
pub fn write_joining(data_dir: &Path, cluster: ClusterId, member: MemberId) -> Result<(), Error> {
    let mut log = Encoder::new(0);
    log.metadata(&Metadata { node_id: Some(member.0), cluster_id: Some(cluster.0) });
    log.snapshot(&walpb::Snapshot { index: Some(0), term: Some(0), conf_state: None });
    let (records, _) = log.finish();

    let stage = Stage::directory(data_dir)?;
    let member_dir = stage.path().join("member");
    let wal_dir = member_dir.join("wal");
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&wal_dir)
        .map_err(IoError::at("create", &wal_dir))?;

    let segment = Stage::file(&wal_dir.join(SEGMENT.to_string()))?;
    write_segment(segment.handle(), &records).map_err(IoError::at("write", &wal_dir))?;
    segment.commit()?;

    // The new directories must be durable before the data dir gets its name.
    sync_directory(&member_dir)?;
    sync_directory(stage.path())?;

    Ok(stage.commit_new()?)
}

fn write_segment(mut file: &fs::File, records: &[u8]) -> io::Result<()> {
    file.write_all(records)?;
    os::allocate(file, SEGMENT_BYTES)
}
