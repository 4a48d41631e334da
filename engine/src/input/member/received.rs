//! Databases that a leader sent and that the member has not started to use.

use std::path::PathBuf;

use super::{Error, Opened, Stray, StrayKind, unused_files::read_revision};
use crate::{
    base::{limits::Limits, progress::Progress, source::Access},
    keyspace::mvcc::{KeyIndex, KeySpace, Scan},
    keyspace::schema::Store,
    keyspace::snapshot::Image,
};

/// Describes a database that a leader sent.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceivedDb {
    /// Its path.
    pub path: PathBuf,
    /// Raft index of the last entry that it contains, from its file name.
    pub index: u64,
    /// Its revision and number of keys, or `None` if it cannot be read.
    pub contents: Option<(i64, u64)>,
    /// Whether its revision is later than that of the member's state. No server reads such a db.
    pub is_newer: bool,
}

impl ReceivedDb {
    /// Describes this db as data that no server reads, or returns `None` if it cannot be read.
    pub(crate) fn as_unused_file(&self) -> Option<Stray> {
        let (revision, _key_count) = self.contents?;
        let kind = StrayKind::Db(revision);
        Some(Stray { path: self.path.clone(), kind, is_needed: self.is_newer })
    }
}

impl Opened {
    /// Reads all databases that a leader sent, sorted by index.
    ///
    /// # Errors
    /// If one of them cannot be opened.
    pub fn received(
        &self,
        access: Access,
        progress: &dyn Progress,
    ) -> Result<Vec<ReceivedDb>, Error> {
        let Some(files) = self.member_files() else { return Ok(Vec::new()) };
        let member_revision = self.database().ok().and_then(read_revision).unwrap_or_default();

        let mut dbs_from_leader = Vec::new();
        for (raft_index, path) in &files.received {
            let db_file = self
                .open_member_file(path, access)
                .map_err(|source| Error::Open { path: path.clone(), source })?;
            let contents = read_revision_and_key_count(db_file.bytes(), progress);
            db_file.check().map_err(|source| Error::changed_while_read(path, source))?;

            let is_newer = contents.is_some_and(|(revision, _)| revision > member_revision);
            dbs_from_leader.push(ReceivedDb {
                path: path.clone(),
                index: *raft_index,
                contents,
                is_newer,
            });
        }
        Ok(dbs_from_leader)
    }
}

/// Returns the current revision and the number of live keys of a db, or `None` if it cannot be
/// read.
fn read_revision_and_key_count(bytes: &[u8], progress: &dyn Progress) -> Option<(i64, u64)> {
    let db = Image::of_member(bytes).db(Limits::default()).ok()?;
    let keyspace = KeySpace::open(&Store::new(db)).ok()?;

    // Do not scan in parallel, because the tree is not known to be sound.
    let index = KeyIndex::build_scanned(
        keyspace.bucket(),
        KeyIndex::ALL_REVISIONS,
        Scan::InOrder,
        progress,
    )
    .ok()?;
    Some((keyspace.current_revision(), index.live_keys()))
}
