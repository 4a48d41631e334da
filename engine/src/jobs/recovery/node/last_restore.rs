//! Finds out whether the node's data comes from a recent restore, and whether that raised the
//! revision.

use serde::{Deserialize, Serialize};

use super::{Node, data::query_db, relation::wal_creation_time};
use crate::{
    base::time::Time,
    error::Error,
    input::{datadir::MemberFiles, member::Options, timelines::Restore},
    keyspace::schema::Store,
};

/// The restore that began the node's WAL.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LastRestore {
    /// When it wrote the data dir.
    pub time: Time,
    /// Whether it raised the revision; `None` if the db cannot be read.
    pub is_bumped: Option<bool>,
}

impl Node {
    /// Returns the restore that began the node's WAL, if it ran after `time`. A WAL shows it until
    /// etcd purges its first segment.
    ///
    /// # Errors
    /// If the files of the member cannot be read.
    pub fn restore_after(
        &self,
        time: Time,
        reading: &Options,
    ) -> Result<Option<LastRestore>, Error> {
        let files = MemberFiles::list(&self.member_dir(), self.wal_dir.as_deref())?;
        // The restore also wrote the oldest snapfile, whose time a copy of the data dir keeps.
        let snapfile = files.snapfiles.last().and_then(|(_, path)| path.metadata().ok());
        let written = snapfile.and_then(|file| file.modified().ok()).map(Time::from);
        let Some(restored) = wal_creation_time(&files).into_iter().chain(written).min() else {
            return Ok(None);
        };
        if restored <= time {
            return Ok(None);
        }
        let raft_files = reading.open_raft_files(&files)?;
        let wal = raft_files.as_log();
        let is_bumped = |store: &Store<'_>| {
            Ok(Restore::in_db(store, Some(wal))?.is_some_and(|it| it.bumped_to.is_some()))
        };
        Ok(wal.restored().map(|_| LastRestore {
            time: restored,
            is_bumped: query_db(&files.db, reading, is_bumped),
        }))
    }
}
