//! Reads a WAL, and combines what replay and inference prove about its requests.

use std::sync::Arc;

use super::{
    DeletedKey, EffectOnKeys, Outcome, Request, WalExtent,
    committed::{Commitment, Entries},
    generations::{self, KeyHistories},
    infer::{self, Assumption},
    parse::ParsedRequest,
    proofs::Proofs,
    replayed::{self, Replayed},
    stored::StoredState,
};
use crate::{
    base::progress::{Interrupted, Progress},
    formats::pb::wire::EntryRef,
    formats::wal::{Log, Segment},
    input::clock::{Bounds, LogTimes, Processes},
    input::member::Opened,
};

/// The requests of a WAL with their results. Each [`Request`] is decoded when it is asked for.
#[derive(Default)]
pub(crate) struct WalChanges<'a> {
    entries: Entries<'a>,
    proofs: Proofs<'a>,
    processes: Processes,
    times: LogTimes,
    deleted: Vec<DeletedKey<'a>>,
    /// For each entry, its key if it has one write of one key.
    single_keys: Vec<Option<&'a [u8]>>,
    contradicts_db: bool,
    ends_before_db: bool,
    begins_with_empty_store: bool,
}

impl<'a> WalChanges<'a> {
    /// Reads the WAL of `opened`, and uses as much of its db as can be read. An input without a WAL
    /// has no requests.
    ///
    /// # Errors
    /// If the work was interrupted. Damage only makes outcomes unknown.
    pub(crate) fn read(opened: &'a Opened, progress: &dyn Progress) -> Result<Self, Interrupted> {
        Self::read_with(opened, Assumption::Allowed, progress)
    }

    /// Like [`WalChanges::read`], but no outcome rests on the [`Assumption`] about a purged WAL.
    /// This is for a caller that writes the changes to a server.
    pub(crate) fn read_without_assumption(
        opened: &'a Opened,
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        Self::read_with(opened, Assumption::Forbidden, progress)
    }

    /// Like [`WalChanges::read`], but also caches the extent in `opened`, so that
    /// [`WalChanges::extent_of`] need not read the WAL again.
    pub(crate) fn read_and_cache_extent(
        opened: &'a Opened,
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        let wal = Self::read(opened, progress)?;
        let extent = WalExtent::of(&wal, opened);
        opened.read_cache.wal_extent.get_or_init(|| Arc::new(extent));
        Ok(wal)
    }

    /// Returns the part of the history that the WAL of `opened` covers, or `None` if there is no
    /// WAL with entries. The result is cached in `opened`.
    pub(crate) fn extent_of(
        opened: &'a Opened,
        progress: &dyn Progress,
    ) -> Result<Option<&'a WalExtent>, Interrupted> {
        let cache = &opened.read_cache.wal_extent;
        if cache.get().is_none() {
            Self::read_and_cache_extent(opened, progress)?;
        }
        Ok(cache.get().and_then(|cached| cached.downcast_ref::<Option<WalExtent>>()?.as_ref()))
    }

    fn read_with(
        opened: &'a Opened,
        assumption: Assumption,
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        let opened = opened.as_originally_opened();
        let Some(files) = opened.raft_files() else { return Ok(Self::default()) };
        let stored = StoredState::of(opened);
        Self::new(files.as_log(), &files.segments(), stored.as_ref(), assumption, progress)
    }

    /// Like [`WalChanges::read`], for the `log` in `segments` without a db.
    pub(crate) fn without_db(
        log: &'a Log<'a>,
        segments: &[Segment<'a>],
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        Self::new(log, segments, None, Assumption::Allowed, progress)
    }

    /// Proves what it can about the entries of `log`, first by replay and then by inference from
    /// the db `stored`.
    pub(super) fn new(
        log: &'a Log<'a>,
        segments: &[Segment<'a>],
        stored: Option<&StoredState<'a>>,
        assumption: Assumption,
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        let entries = Entries::of(log, segments, stored);
        let mut proofs = Proofs::new(entries.all.len());
        let replayed = replayed::prove(log, &entries, stored, &mut proofs, progress)?;
        let contradicts_db =
            infer::prove(&entries, stored, replayed, assumption, &mut proofs, progress)?;

        let processes = Processes::of_log(log);
        let ends_before_db =
            stored.zip(entries.all.last()).is_some_and(|(db, last)| last.entry.index < db.index);
        let mut changes = Self {
            entries,
            proofs,
            processes,
            contradicts_db,
            ends_before_db,
            begins_with_empty_store: replayed != Replayed::Nothing,
            ..Self::default()
        };

        let KeyHistories { times, deleted, single_keys } =
            generations::follow_keys(&changes, progress)?;
        (changes.times, changes.deleted, changes.single_keys) = (times, deleted, single_keys);
        Ok(changes)
    }

    /// The number of entries, including overruled ones.
    pub(crate) fn len(&self) -> usize {
        self.entries.all.len()
    }

    /// All entries in the order in which they were written. Apart from overruled ones, that is the
    /// order of their indexes.
    pub(crate) fn requests(&self) -> impl DoubleEndedIterator<Item = Request<'a>> + '_ {
        (0..self.len()).filter_map(|position| self.get(position))
    }

    /// The entry at `position` in [`WalChanges::requests`]. Threads may call this at the same time.
    pub(crate) fn get(&self, position: usize) -> Option<Request<'a>> {
        self.get_wanted(position, &|_| true)
    }

    /// Like [`WalChanges::get`], but does not decode an entry that only writes one key which is not
    /// `wanted`. Such a request is returned without writes and without a user.
    pub(crate) fn get_wanted(
        &self,
        position: usize,
        wanted: &dyn Fn(&'a [u8]) -> bool,
    ) -> Option<Request<'a>> {
        let entry = self.entries.all.get(position)?.entry;
        let parsed = match self.single_keys.get(position) {
            Some(Some(key)) if !wanted(key) => ParsedRequest::default(),
            _ => ParsedRequest::of(&entry),
        };
        let mut request = self.proofs.request(position, &entry, &parsed);
        match self.entries.commitment.get(position)? {
            Commitment::Committed => {}
            Commitment::Uncertain => request.outcome = Outcome::PossiblyUncommitted,
            Commitment::Replaced(outcome) => return Some(with_replaced_outcome(request, *outcome)),
        }
        request.write_time_bounds = self.write_time_bounds(entry.index);
        Some(request)
    }

    /// Like [`WalChanges::get`], but does not decode an entry that only writes one key, unless it
    /// was refused. Any other request comes with its entry.
    pub(crate) fn get_unless_single_write(
        &self,
        position: usize,
    ) -> Option<(Request<'a>, Option<EntryRef<'a>>)> {
        let mut request = self.get_wanted(position, &|_| false)?;
        if request.outcome == Outcome::Refused {
            request = self.get(position)?;
        }
        let is_single_write = matches!(self.single_keys.get(position), Some(Some(_)));
        Some((request, (!is_single_write).then_some(self.entries.all[position].entry)))
    }

    /// The entry whose record begins at `offset` in the segment with this number.
    pub(crate) fn at(&self, segment: u32, offset: u64) -> Option<Request<'a>> {
        let entries = &self.entries.all;
        self.get(
            entries.binary_search_by_key(&(segment, offset), |it| (it.segment, it.offset)).ok()?,
        )
    }

    /// When the entry `index` was written.
    pub(crate) fn write_time_bounds(&self, index: u64) -> Bounds {
        self.times.written(index)
    }

    /// The keys that the WAL deletes or may delete, in the order of the deletions.
    pub(crate) fn deleted_keys(&self) -> &[DeletedKey<'a>] {
        &self.deleted
    }

    /// Whether the db cannot be the result of this WAL. Outcomes that would rest on the
    /// contradicting records are unknown.
    pub(crate) fn contradicts_db(&self) -> bool {
        self.contradicts_db
    }

    /// Whether the db has applied later entries than the last one of the WAL.
    pub(crate) fn ends_before_db(&self) -> bool {
        self.ends_before_db
    }

    /// The server processes that proposed the entries.
    pub(crate) fn processes(&self) -> &Processes {
        &self.processes
    }

    pub(super) fn begins_with_empty_store(&self) -> bool {
        self.begins_with_empty_store
    }

    /// The revision that the entry at `position` created, if the revision is proven and the entry
    /// is committed.
    pub(crate) fn committed_revision(&self, position: usize) -> Option<i64> {
        let is_committed = self.entries.commitment[position] == Commitment::Committed;
        self.proofs.revision(position).filter(|_| is_committed)
    }

    /// Whether the entry at `position` deletes a range or revokes a lease whose keys are not all
    /// known.
    pub(super) fn may_remove_unnamed_keys(&self, position: usize) -> bool {
        let has_one_key = matches!(self.single_keys.get(position), Some(Some(_)));
        !has_one_key
            && self
                .get(position)
                .is_some_and(|it| it.writes.iter().any(|write| write.may_remove_others))
    }

    pub(super) fn entries(&self) -> &Entries<'a> {
        &self.entries
    }
}

/// Sets the `outcome` of a request that a later record of the WAL replaced. The writes of an
/// overruled request have changed nothing.
fn with_replaced_outcome(mut request: Request<'_>, outcome: Outcome) -> Request<'_> {
    request.outcome = outcome;
    if outcome == Outcome::Overruled {
        for write in &mut request.writes {
            (write.effect, write.may_remove_others) = (EffectOnKeys::Unchanged, false);
        }
    }
    request
}
