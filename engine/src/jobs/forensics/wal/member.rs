//! Opens the db beside a WAL. It proves the outcomes of requests, and shows whether the WAL has
//! lost its end.

use std::path::Path;

use super::Options;
use crate::{
    base::progress::Progress,
    formats::wal::{Damage, Log},
    input::archive::Unpacking,
    input::member::{self, Opened},
    input::replay::BootError,
    keyspace::schema::{MetaRecords, Store},
    keyspace::snapshot::Depth,
};

/// Opens the member at `path`, and checks that `log` is its WAL. The listing can do without the
/// member, so the error is only a message.
pub(super) fn open(
    path: &Path,
    unpacking: &Unpacking,
    options: &Options,
    log: &Log<'_>,
    progress: &dyn Progress,
) -> Result<Opened, String> {
    let reading = member::Options {
        unpacking: unpacking.clone(),
        wal_dir: options.wal_dir.clone(),
        depth: Depth::Small,
        ..member::Options::new(options.access)
    };
    let opened = member::open(path, &reading, progress).map_err(|error| error.to_string())?;
    let member_log = opened.raft_files().map(|files| files.as_log());
    if member_log.is_some_and(|member_log| {
        member_log.segments == log.segments && member_log.metadata == log.metadata
    }) {
        Ok(opened)
    } else {
        Err("the listed WAL segments do not belong to this db".to_owned())
    }
}

/// Returns a message if the other files of the member show that the WAL once had more entries.
pub(super) fn describe_lost_end(opened: &Opened) -> Option<String> {
    let log = opened.raft_files()?.as_log();
    if let Some(report) = opened.wal_replay() {
        let damage = &report.broken.as_ref()?.damage;
        return matches!(damage, Damage::LostEnd { .. }).then(|| damage.to_string());
    }

    let committed = match opened.wal_replay_failure().map(|why| why.boot()) {
        Some(Some(BootError::LogBehind { committed, .. })) => *committed,
        Some(_) => return None,
        // The db is damaged, so the WAL was not compared with it.
        None => MetaRecords::read(&Store::new(opened.database().ok()?)).ok()?.0.consistent_index?,
    };
    let snapshot_indexes = log.snapshots.iter().map(|mark| mark.index());
    let last = snapshot_indexes.chain(log.last_index()).max().unwrap_or_default();
    (committed > last).then(|| {
        format!(
            "the WAL ends at entry {last}, but entries up to {committed} were committed. The WAL is truncated or belongs \
             to another db"
        )
    })
}
