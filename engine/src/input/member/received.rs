//! Databases that a leader sent and that the member has not started to use.

use std::path::PathBuf;

use super::{Error, Opened, Stray, StrayKind, strays::revision};
use crate::{
    base::{limits::Limits, progress::Progress, source::Access},
    keyspace::mvcc::{KeyIndex, KeySpace, Scan},
    keyspace::schema::Store,
    keyspace::snapshot::Image,
};

/// A database that a leader sent.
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
    /// The same as data that no server reads, or `None` if it cannot be read.
    pub(crate) fn as_stray(&self) -> Option<Stray> {
        let (revision, _) = self.contents?;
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
        let own = self.database().ok().and_then(|db| revision(&Store::new(db))).unwrap_or_default();
        let received = self.files().map_or(&[][..], |files| &files.received);
        let look = |(index, path): &(u64, PathBuf)| {
            let source = self
                .open_beside(path, access)
                .map_err(|source| Error::Open { path: path.clone(), source })?;
            let contents = contents(source.bytes(), progress);
            source.check().map_err(|source| Error::Moved { path: path.clone(), source })?;
            let is_newer = contents.is_some_and(|(revision, _)| revision > own);
            Ok(ReceivedDb { path: path.clone(), index: *index, contents, is_newer })
        };
        received.iter().map(look).collect()
    }
}

fn contents(bytes: &[u8], progress: &dyn Progress) -> Option<(i64, u64)> {
    let db = Image::of_member(bytes).db(Limits::default()).ok()?;
    let space = KeySpace::open(&Store::new(db)).ok()?;
    // Do not scan in parallel, because the tree is not known to be sound.
    let index = KeyIndex::build_scanned(space.bucket(), i64::MAX, Scan::InOrder, progress).ok()?;
    Some((space.current_revision(), index.live_keys()))
}
