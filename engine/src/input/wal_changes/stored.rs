//! Decides whether the db beside a WAL can serve as evidence, and how far it can be trusted.

use crate::{
    base::limits::Limits,
    input::member::Opened,
    input::replay::{Base, BootError, Report},
    keyspace::mvcc::{KeySpace, ValueEncoding},
    keyspace::schema::{MetaRecords, Store},
    keyspace::snapshot::Image,
};

/// The current revision and the compact revision of an intact db.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Revisions {
    pub current: i64,
    /// −1 if the history was never compacted.
    pub compacted: i64,
}

/// The db beside a WAL.
pub(super) struct StoredState<'a> {
    pub store: Store<'a>,
    /// Raft index of the last entry that it contains.
    pub index: u64,
    /// `None` if it may lack records. Its records are still evidence then, but the absence of a
    /// record is not.
    pub revisions: Option<Revisions>,
    /// Set if the last entries of the WAL were applied to it in memory.
    pub report: Option<&'a Report>,
}

impl<'a> StoredState<'a> {
    /// Returns `None` if there is no db that can be opened, or it belongs to another history than
    /// the WAL.
    pub fn of(opened: &'a Opened) -> Option<Self> {
        // A salvaged db has the results of a replay on incomplete data, so the damaged file is the
        // better evidence.
        let (image, report) = match opened.losses() {
            Some(_) => (Image::of_member(opened.db_before_rebuild()?), None),
            None => (opened.image(), opened.wal_replay()),
        };
        let db = image
            .db(Limits::default())
            .ok()
            .filter(|db| ValueEncoding::of(db) == ValueEncoding::Bytes)?;
        let store = Store::new(db);

        let Some(report) = report else {
            // Without a replay, the db is still evidence, unless the replay failed to start for
            // another reason than missing entries.
            let boot_error = opened.wal_replay_failure().and_then(|failure| failure.boot());
            if !matches!(boot_error, None | Some(BootError::LogBehind { .. } | BootError::Gap(_))) {
                return None;
            }
            let index = MetaRecords::read(&store).ok()?.0.consistent_index?;
            return Some(Self { store, index, revisions: None, report: None });
        };

        // A state from the WAL alone lacks restored keys, and only guesses where servers disagree.
        let is_guess = report.first_request_with_ambiguous_outcome.is_some()
            || !report.txns_writing_on_some_members_only.is_empty();
        if report.base == Base::Empty && (is_guess || opened.wal()?.restored.is_some()) {
            return None;
        }
        if report.first_unknown_outcome.is_some() {
            return None;
        }

        // The history of a continuous archive may be limited to some keys.
        let space = KeySpace::open(&store).ok().filter(|_| !opened.is_continuous_archive());
        let revisions = space.map(|space| Revisions {
            current: space.current_revision(),
            compacted: space.compact_revision(),
        });
        Some(Self { store, index: report.applied_to(), revisions, report: Some(report) })
    }

    /// The highest raft index that the db and the raft snapshots show to be committed.
    pub fn committed_index(&self) -> u64 {
        self.report.map_or(self.index, |report| report.target.known)
    }
}
