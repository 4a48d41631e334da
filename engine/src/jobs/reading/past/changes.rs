//! The changes of some keys in a WAL, and how they relate to the db.

use super::{MergedChange, WalPeriod, collector::collect_changes};
use crate::{
    base::progress::Progress,
    error::Error,
    input::{
        clock::Bounds,
        member::{ArchivedContent, Opened, WalFacts},
        wal_changes::{Branch, Outcome, WalChanges},
    },
    jobs::Input,
    keyspace::mvcc::{KeySpace, Record},
};

/// What the WAL shows about a change, apart from its record.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WalChangeDetails<'a> {
    pub index: u64,
    pub write_time: Bounds,
    /// The number of entries before this one that have the same earliest time.
    pub same_time_position: u64,
    /// [`Outcome::Unknown`] if the change may not have happened; otherwise the outcome of its
    /// request.
    pub request_outcome: Outcome,
    pub user: Option<&'a [u8]>,
    /// Whether its request has a comparison.
    pub is_conditional: bool,
    /// Whether the end of a lease deleted the key.
    pub revokes_lease: bool,
    /// The `mod_revision` that the request required of the key.
    pub required_mod_revision: Option<i64>,
    /// See [`FromWal::branch`](crate::jobs::FromWal::branch).
    pub txn_branch: Option<Branch>,
    /// See [`FromWal::nested_transaction`](crate::jobs::FromWal::nested_transaction).
    pub nested_transaction: Option<usize>,
    /// The revision of the change lies strictly between these two.
    pub exclusive_min_revision: i64,
    pub exclusive_max_revision: i64,
    /// An index into [`WalHistory::gapless_wal_parts`].
    pub wal_part_index: usize,
    /// Not empty if this stands for the keys of a range deletion that cannot be named.
    pub range_end: &'a [u8],
    pub is_value_unknown: bool,
    pub is_lease_unknown: bool,
}

impl WalChangeDetails<'_> {
    /// Whether the change happened, provided that its entry was committed. So this is also true for
    /// [`Outcome::PossiblyUncommitted`].
    pub(crate) fn certainly_took_effect(&self) -> bool {
        self.request_outcome != Outcome::Unknown
    }

    pub(crate) fn is_range_deletion(&self) -> bool {
        !self.range_end.is_empty()
    }

    pub(super) fn lowest_possible_revision(&self) -> i64 {
        self.exclusive_min_revision.saturating_add(1)
    }

    pub(super) fn highest_possible_revision(&self) -> i64 {
        self.exclusive_max_revision.saturating_sub(1)
    }
}

/// A change that took effect, or may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct PastChange<'a> {
    /// Revisions and the version are 0 if they are not proven, and the sub revision is then −1.
    pub record: Record<'a>,
    pub wal_details: WalChangeDetails<'a>,
    /// Orders the change among the db's records if its revision has no upper bound.
    estimated_upper_bound: Option<i64>,
}

impl<'a> PastChange<'a> {
    pub fn new(record: Record<'a>, wal_details: WalChangeDetails<'a>) -> Self {
        Self { record, wal_details, estimated_upper_bound: None }
    }

    /// Whether the change is listed before the db's records of `revision`.
    pub fn sorts_before(&self, revision: i64) -> bool {
        let next_revision =
            self.estimated_upper_bound.unwrap_or(self.wal_details.exclusive_max_revision);
        next_revision <= revision
    }
}

/// The proven revisions in consecutive entries of the WAL. Damage divides a WAL into several such
/// parts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct GaplessWalPart {
    pub first_revision: Option<i64>,
    pub last_revision: Option<i64>,
    /// Whether an entry may have removed keys that cannot be named.
    pub may_have_unlisted_deletions: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct RevisionTime {
    pub revision: i64,
    pub write_time: Bounds,
}

/// The request that created a revision.
#[derive(Clone, Copy, Debug)]
pub(super) struct RevisionRequest<'a> {
    pub(super) revision: i64,
    pub index: u64,
    pub user: Option<&'a [u8]>,
    pub revokes_lease: bool,
}

/// What is known about the request that made a change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Origin<'a> {
    /// Its raft index in a WAL.
    pub index: Option<u64>,
    pub user: Option<&'a [u8]>,
    pub revokes_lease: bool,
}

/// The changes of some keys in a WAL.
#[derive(Debug, Default)]
pub(crate) struct WalHistory<'a> {
    pub(super) changes: Vec<PastChange<'a>>,
    pub(super) gapless_wal_parts: Vec<GaplessWalPart>,
    /// The proven revisions of all keys in ascending order, with their times.
    pub(super) revision_times: Vec<RevisionTime>,
    /// The requests behind the proven revisions of these keys in ascending order, also where
    /// the db has the changes.
    pub(super) requests: Vec<RevisionRequest<'a>>,
    /// Whether the first part of the WAL begins with an empty store.
    pub(super) starts_from_empty_store: bool,
    pub(super) is_db_damaged: bool,
    /// Where the WAL begins; `None` without a WAL.
    pub period: Option<WalPeriod>,
}

impl<'a> WalHistory<'a> {
    /// Reads the changes of the wanted keys. `key_space` must be that of `input`.
    ///
    /// # Errors
    /// If the work was interrupted.
    pub(crate) fn read(
        input: &'a Input,
        key_space: &KeySpace<'_>,
        is_key_wanted: &(dyn Fn(&'a [u8]) -> bool + Sync),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let wal = WalChanges::read_and_cache_extent(input, progress)?;
        Self::of_requests(&wal, input, key_space, is_key_wanted, progress)
    }

    /// Like [`Self::read`], for a caller that has already read the `wal` of `input`.
    pub(crate) fn of_requests(
        wal: &WalChanges<'a>,
        input: &Input,
        key_space: &KeySpace<'_>,
        is_key_wanted: &(dyn Fn(&'a [u8]) -> bool + Sync),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let (mut history, first_entry) =
            collect_changes(wal, last_requested_index(input), is_key_wanted, progress)?;
        history.starts_from_empty_store = input.wal().is_some_and(WalFacts::can_rebuild_db);

        let is_db_intact = !input.has_holes();
        history.is_db_damaged = !is_db_intact;
        if is_db_intact {
            let applied_index = input.wal_replay().map_or(u64::MAX, |replay| replay.applied_to());
            history.drop_changes_in_db(key_space.compact_revision(), applied_index);
        }
        if wal.ends_before_db() {
            history.estimate_upper_bounds(key_space.current_revision());
        }

        // Without its revision, a change cannot be matched reliably with its record in the db.
        let may_duplicate_db_records = !is_db_intact
            && !input.is_wal_only()
            && history.has_unproven_change_after(key_space.compact_revision());
        let has_gap = history.has_missing_entries()
            || wal.ends_before_db()
            || input.wal_replay().is_some_and(|replay| replay.ends_at_damage());
        history.period = first_entry.map(|entry| WalPeriod {
            first_index: entry.index,
            written: entry.write_time,
            is_complete: history.starts_from_empty_store && !has_gap,
            contradicts_db: wal.contradicts_db(),
            may_repeat_db: may_duplicate_db_records,
        });

        Ok(history)
    }

    /// Drops the changes that an intact db has too: the applied ones after its compaction. The db's
    /// records always have a revision.
    fn drop_changes_in_db(&mut self, compact_revision: i64, applied_index: u64) {
        self.changes.retain(|change| {
            let may_be_compacted = change.wal_details.exclusive_min_revision < compact_revision;
            let is_unapplied = change.wal_details.index > applied_index;
            may_be_compacted || is_unapplied
        });
    }

    /// Whether a change whose revision is unknown may be later than `revision`.
    fn has_unproven_change_after(&self, revision: i64) -> bool {
        self.changes.iter().any(|change| {
            let is_revision_unknown = change.record.key.revision.main == 0;
            is_revision_unknown && change.wal_details.exclusive_max_revision > revision
        })
    }

    pub(super) fn has_missing_entries(&self) -> bool {
        self.gapless_wal_parts.len() > 1
    }

    /// Places the changes that no proven revision follows, for a db that has applied all of them
    /// and ends at `db_revision`. Each comes directly after the newest revision that a client had
    /// seen by then. That only decides the order of the rows.
    fn estimate_upper_bounds(&mut self, db_revision: i64) {
        let mut highest_earlier_revision = 0;

        for change in &mut self.changes {
            let details = &change.wal_details;
            highest_earlier_revision = highest_earlier_revision.max(details.exclusive_min_revision);

            // A client can compare with any number, even one that the store had not reached.
            let is_plausible = |revision: &i64| *revision < db_revision;
            if let Some(seen_revision) = details.required_mod_revision.filter(is_plausible) {
                highest_earlier_revision = highest_earlier_revision.max(seen_revision);
            }

            let lacks_upper_bound = details.exclusive_max_revision == i64::MAX;
            if lacks_upper_bound {
                change.estimated_upper_bound = Some(highest_earlier_revision.saturating_add(1));
            }
        }
    }

    /// Like [`Self::read`], but has no changes unless `searches_wal`.
    pub(crate) fn read_if(
        searches_wal: bool,
        input: &'a Input,
        key_space: &KeySpace<'_>,
        is_key_wanted: &(dyn Fn(&'a [u8]) -> bool + Sync),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if searches_wal {
            Self::read(input, key_space, is_key_wanted, progress)
        } else {
            Ok(Self::default())
        }
    }

    /// Returns what the WAL or the continuous archive of `input` shows about the request that made
    /// `change`.
    pub(crate) fn origin_of(&self, input: &'a Opened, change: &MergedChange<'_, 'a>) -> Origin<'a> {
        if let Some(&WalChangeDetails { index, user, revokes_lease, .. }) = change.wal_details {
            return Origin { index: Some(index), user, revokes_lease };
        }
        // In a salvaged db, a record may have the revision of another request.
        if input.has_holes() {
            return Origin::default();
        }

        let revision = change.record.key.revision.main;
        if let Ok(position) = self.requests.binary_search_by_key(&revision, |it| it.revision) {
            let RevisionRequest { index, user, revokes_lease, .. } = self.requests[position];
            return Origin { index: Some(index), user, revokes_lease };
        }
        let archived =
            input.position_in_wal_archive().and_then(|it| it.request_of_revision(revision));
        Origin {
            index: None,
            user: archived.and_then(|request| request.user()),
            revokes_lease: archived
                .is_some_and(|it| matches!(it.content, ArchivedContent::LeaseEnd)),
        }
    }

    /// The keys of the changes, each as often as it changed.
    #[cfg(feature = "kube")]
    pub(crate) fn keys(&self) -> impl Iterator<Item = &'a [u8]> + '_ {
        let single_key_changes =
            self.changes.iter().filter(|change| change.wal_details.range_end.is_empty());
        single_key_changes.map(|change| change.record.kv.key)
    }

    /// Drops the range deletions without named keys, except those that `is_wanted` accepts by their
    /// key and range end.
    pub(crate) fn retain_range_deletions(&mut self, is_wanted: impl Fn(&[u8], &[u8]) -> bool) {
        self.changes.retain(|change| {
            let range_end = change.wal_details.range_end;
            let affects_single_key = range_end.is_empty();
            affects_single_key || is_wanted(change.record.kv.key, range_end)
        });
    }
}

/// Returns the raft index of the last entry of the requested state. Returns `None` if damage has
/// ended that state, because the readable entries after damage are evidence too.
pub(crate) fn last_requested_index(opened: &Opened) -> Option<u64> {
    let replay = opened.wal_replay()?;
    let is_damaged = opened.has_holes() || replay.ends_at_damage();
    if is_damaged { None } else { Some(replay.applied_to()) }
}

/// Returns whether `key` is before `range_end`. As in etcd's API, a single zero byte means no end.
pub(crate) fn is_before_range_end(key: &[u8], range_end: &[u8]) -> bool {
    let is_unbounded = range_end == [0];
    is_unbounded || key < range_end
}
