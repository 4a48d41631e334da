//! What the state is known to have so far. Each part that it contains is evidence for the next.

use std::collections::BTreeSet;

use super::{
    align::{Fit, fit},
    leaves::copies,
    log_entries::{self, LogEntries, is_forced, removal, request},
    parts::DbAndLog,
    reason::LogEvidence,
    stored::{Point, Stored},
    subjects::{self, Subject},
};
use crate::{
    base::collections::{SharedSort, set_of},
    base::ids::MemberId,
    base::progress::Progress,
    formats::pb::{
        kvpb::TargetUnion,
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::TxnRequest,
        wire::{EntryRef, KeyValueRef},
    },
    keyspace::mvcc::Error,
    keyspace::schema::bucket,
};

/// How far the state has the entries of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainedLog {
    /// The raft index of the last contained entry.
    pub index: u64,
    /// Whether the state numbers its entries as that log does: no restore or forced start lies between.
    pub is_own_log: bool,
    pub evidence: LogEvidence,
}

impl ContainedLog {
    /// Says that the recovered state has applied a WAL up to the raft `index`, as `evidence` shows, and that this WAL is a copy
    /// of the state's own raft log: no restore or forced start lies between them.
    pub fn own(index: u64, evidence: LogEvidence) -> Self {
        Self { index, is_own_log: true, evidence }
    }
}

/// The entries of the state's own log after some index, as far as the inputs have them.
pub struct LaterEntries<'a> {
    pub entries: Vec<EntryRef<'a>>,
    /// Whether they are all that the state has applied since.
    pub is_complete: bool,
}

/// The state, and all that the inputs have shown about it so far.
pub struct Proof<'p, 'a> {
    pub state: &'p Stored<'a>,
    /// Whether the state comes from logs alone.
    pub is_rebuilt_from_wal: bool,
    pub inputs: &'p [DbAndLog<'a>],
    /// For each input, how far the state has its log.
    contained_logs: Vec<Option<ContainedLog>>,
    /// The inputs whose dbs the state contains, the newest first.
    pub contained_dbs: Vec<&'p DbAndLog<'a>>,
    pub progress: &'p dyn Progress,
}

impl<'p, 'a> Proof<'p, 'a> {
    /// Starts to collect evidence of which dbs and WALs of the `inputs` the recovered `state` contains. At first, none is known.
    pub fn new(
        state: &'p Stored<'a>,
        is_rebuilt_from_wal: bool,
        inputs: &'p [DbAndLog<'a>],
        progress: &'p dyn Progress,
    ) -> Self {
        let contained_logs = vec![None; inputs.len()];
        Self {
            state,
            is_rebuilt_from_wal,
            inputs,
            contained_logs,
            contained_dbs: Vec::new(),
            progress,
        }
    }

    /// Up to which entry the recovered state is known to have the WAL of the input with the index `place`, or `None` without any evidence.
    pub fn contained_log_of(&self, place: usize) -> Option<ContainedLog> {
        self.contained_logs.get(place).copied().flatten()
    }

    /// Records that the recovered state has the WAL of the input at `place`, as far as `contained` says. Other WALs that have the same
    /// entries are then contained too, so this goes on until nothing new follows.
    pub fn learn_contained_log(&mut self, place: usize, contained: ContainedLog) {
        let mut pending = vec![(place, contained)];
        while let Some((place, contained)) = pending.pop() {
            let Some(contained_so_far) = self.contained_logs.get_mut(place) else { continue };
            if contained_so_far.is_some_and(|so_far| so_far.index >= contained.index) {
                continue;
            }
            *contained_so_far = Some(contained);
            for input in self.inputs {
                if let Some(shared) = input.log.as_ref().and_then(|log| self.shared_entries(log)) {
                    pending.push((input.place, shared));
                }
            }
        }
    }

    /// Each input's WAL of which the recovered state is known to have entries, and up to which entry it has them.
    fn logs_in_state(&self) -> impl Iterator<Item = (&'p LogEntries<'a>, ContainedLog)> {
        let pairs = self.inputs.iter().zip(&self.contained_logs);
        pairs.filter_map(|(input, contained)| input.log.as_ref().zip(*contained))
    }

    /// The WALs that are copies of the recovered state's own raft log, with no restore or forced start in between, and up to which entry
    /// the state has each.
    fn copies_of_own_log(&self) -> impl Iterator<Item = (&'p LogEntries<'a>, ContainedLog)> {
        self.logs_in_state().filter(|(_, contained)| contained.is_own_log)
    }

    /// The entries of the recovered state's raft log, as one slice for each input whose WAL is a copy of that log. Each slice
    /// ends with the last entry that the state is known to have applied. The slices may overlap or leave gaps.
    pub fn own_log(&self) -> impl Iterator<Item = &'p [EntryRef<'a>]> {
        self.copies_of_own_log().map(|(log, contained)| log.up_to(contained.index))
    }

    /// Whether any input has a part of the state's own raft log.
    pub fn has_wal_of_state(&self) -> bool {
        self.own_log().next().is_some()
    }

    /// If a snapshot restore is known to have begun the recovered state's raft log, the index of the last entry that the restore wrote.
    pub fn restore_index(&self) -> Option<u64> {
        self.copies_of_own_log().find_map(|(log, _)| log.restore_index)
    }

    /// Whether the recovered state's raft log began with a restore, and no client wrote anything between that restore and the entry
    /// `index`.
    pub fn is_before_first_write(&self, index: u64) -> bool {
        let Some(restored) = self.restore_index().filter(|restored| *restored <= index) else {
            return false;
        };
        let later = self.entries_after(restored);
        later.is_complete && !subjects::has_write(log_entries::split(&later.entries, index).0)
    }

    /// Collects the entries of the recovered state's own raft log after `index`, from all inputs that have some of them. The result is
    /// complete if it has every entry up to the state's last one, and no forced start of a new cluster has overridden any.
    pub fn entries_after(&self, index: u64) -> LaterEntries<'a> {
        let is_next = |entry: &EntryRef<'_>, next: &EntryRef<'_>| entry.index == next.index - 1;
        let mut runs = Vec::from_iter(self.own_log().flat_map(|part| part.chunk_by(is_next)));
        runs.shared_sort_by_key(|run| run.first().map(|first| first.index));
        let mut entries: Vec<EntryRef<'a>> = Vec::new();
        for run in runs {
            let (applied, _) = log_entries::split(run, self.state.index);
            let collected_to = entries.last().map_or(index, |last| last.index);
            entries.extend_from_slice(log_entries::split(applied, collected_to).1);
        }
        // The db may have applied entries that a forced start then overrode.
        let mut overridden =
            self.logs_in_state().flat_map(|(log, _)| log.overridden.iter().flatten());
        let has_forced_start =
            overridden.any(|it| it.index > index) || entries.iter().any(is_forced);
        let has_no_gap = self.state.index.checked_sub(index) == Some(entries.len() as u64);
        LaterEntries { entries, is_complete: has_no_gap && !has_forced_start }
    }

    /// If the WAL `log` has entries in common with a WAL that the recovered state is known to have, returns up to which raft index the
    /// state therefore has `log` too.
    pub fn shared_entries(&self, log: &LogEntries<'_>) -> Option<ContainedLog> {
        let shared_with = |(other, contained): (&LogEntries<'_>, ContainedLog)| {
            let index = log.shared(other.up_to(contained.index))?;
            Some(ContainedLog { index, evidence: LogEvidence::SameEntries, ..contained })
        };
        self.logs_in_state().filter_map(shared_with).max()
    }

    /// Finds where the WAL `log` diverges from the recovered state's raft log after the raft `index`. Returns the state's first
    /// entry for whose index `log` has another term or other data, or `None` if they agree wherever both have entries.
    pub fn first_conflict(&self, log: &LogEntries<'_>, index: u64) -> Option<EntryRef<'a>> {
        self.own_log().filter_map(|part| log.rival(part, index)).min_by_key(|entry| entry.index)
    }

    /// The index of the last entry that a start with `--force-new-cluster` wrote into the recovered state's raft log, if an input shows
    /// one.
    pub fn forced_start_index(&self) -> Option<u64> {
        let last_forced =
            |part: &[EntryRef<'_>]| Some(part.iter().rfind(|it| is_forced(it))?.index);
        self.own_log().filter_map(last_forced).max()
    }

    /// Counts the recovered state's voters whose WAL is among the inputs, is a copy of the state's raft log, and has not lost its
    /// last entry. Callers use it to tell whether a quorum could have acknowledged a write that none of these WALs has.
    fn voters_with_whole_log(&self) -> usize {
        let whole = self.copies_of_own_log().filter(|(log, _)| log.has_entry(log.last_known_index));
        let owners = set_of(whole.filter_map(|(log, _)| log.owner));
        owners.intersection(&self.state.voters).count()
    }

    /// Whether no election can replace the recovered state's entry at the raft `index`. That is so if a WAL or a db shows that it is
    /// committed, or if the inputs have whole WALs of at least half of the voters, because every majority then includes one of them.
    pub fn is_entry_final(&self, index: u64) -> bool {
        let is_committed_in_log = self
            .copies_of_own_log()
            .any(|(log, contained)| log.commit_index.min(contained.index) >= index);
        // `contained_dbs` lists the inputs whose dbs the state contains, the newest first. All that a db has applied is
        // committed, unless a WAL replay went beyond the commit index; `committed` then marks the last committed entry.
        let committed_in_newest_db = self.contained_dbs.first().and_then(|input| {
            input.committed.map(|point| point.index).or(input.db.as_ref().map(|db| db.index))
        });
        is_committed_in_log
            || committed_in_newest_db >= Some(index)
            || 2 * self.voters_with_whole_log() >= self.state.voters.len()
    }

    /// Whether the inputs have the WALs of at least half of the recovered state's voters up to their last entries. Every quorum includes
    /// one of those voters, so each acknowledged write has reached one of these WALs.
    pub fn has_complete_logs(&self) -> bool {
        2 * self.voters_with_whole_log() >= self.state.voters.len().max(1)
    }

    /// Whether the recovered state's cluster left its earlier membership, `voters`, by ordinary removals, which lose no write.
    ///
    /// A forced start of a new cluster removes all voters but one at once, and that one may have lagged. It is ruled out if the state's
    /// log shows none, and either every old voter was removed, or one of them was removed by an ordinary request.
    pub fn has_removed_voters_normally(&self, voters: &BTreeSet<MemberId>) -> bool {
        let mut removals = self.own_log().flatten().filter_map(removal);
        self.forced_start_index().is_none()
            && (voters.is_subset(&self.state.removed)
                || removals.any(|(member, is_forced)| !is_forced && voters.contains(&member)))
    }

    /// Whether the recovered state's own raft log made the revisions that `db` has at `point`. It compares the writes before that point
    /// with the db's last revisions, and is unknown if no input has those entries.
    pub fn match_db_with_state_log(&self, db: &Stored<'_>, point: Point) -> Result<Fit, Error> {
        let covering = self.own_log().filter(|part| log_entries::at(part, point.index).is_some());
        let up_to_point = covering.map(|part| log_entries::split(part, point.index).0);
        match up_to_point.max_by_key(|entries| entries.len()) {
            Some(entries) => fit(db, point.revision, entries),
            None => Ok(Fit::Unknown),
        }
    }

    /// `differing` has the leases, users and roles in which an older db differs from the recovered state. Removes those that the
    /// state's own entries after the raft `index` change, because that explains their difference. Returns `false` if some of these
    /// entries are in no input, so that the rest may have an explanation too.
    pub fn remove_later_changes(&self, differing: &mut BTreeSet<Subject>, mut index: u64) -> bool {
        let mut has_no_gap = true;
        while index < self.state.index && !differing.is_empty() {
            let later = self.own_log().filter_map(|part| log_entries::split(part, index).1.first());
            let Some(next) = later.min_by_key(|entry| entry.index) else { return false };
            has_no_gap &= next.index - 1 == index;
            index = next.index;
            remove_changed_by(differing, next);
        }
        has_no_gap
    }

    /// Whether a WAL entry that the recovered state has applied puts exactly the key, value and lease of `kv`. A WAL has checksums and a db
    /// has none, so this shows that the value is undamaged.
    pub fn has_logged_put(&self, kv: &KeyValueRef<'_>) -> bool {
        let is_that_put = |write: KeyWrite<'_>| match write {
            KeyWrite::Put(put) => {
                (&*put.key, &*put.value, put.lease) == (kv.key, kv.value, kv.lease)
            }
            KeyWrite::Delete(_) => false,
        };
        // Searching the bytes is much faster than decoding each entry.
        let finder = memchr::memmem::Finder::new(kv.key);
        let entries = self.logs_in_state().flat_map(|(log, contained)| log.up_to(contained.index));
        let with_key = entries.filter(|entry| finder.find(entry.data).is_some());
        with_key.filter_map(request).any(|request| request.writes().any(is_that_put))
    }

    /// Lets the members vote on a record, `subject`, of which the recovered state and some db have different copies. Returns whether at
    /// least two members have the state's copy, and fewer have the `other` one. The readable pages of a damaged db count too. A backup
    /// has no vote.
    pub fn members_confirm_record(
        &self,
        subject: &Subject,
        other: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let state_value = self.state.value(subject)?;
        let (mut votes_for_state, mut votes_for_other) = (BTreeSet::new(), BTreeSet::new());
        for input in self.inputs {
            let Some(member) = input.member() else { continue };
            let mut values = Vec::new();
            if let Some(db) = &input.db {
                let value = db.value(subject)?;
                // An earlier db may lack a record for a good reason.
                if value.is_some() || db.index == self.state.index {
                    values.push(value);
                }
            }
            if let (Some(file), (bucket::KEY, key)) = (input.damaged_db, subject) {
                values.extend(copies(file, key, self.progress)?.into_iter().map(Some));
            }
            if values.contains(&state_value) {
                votes_for_state.insert(member);
            }
            if values.contains(&other) {
                votes_for_other.insert(member);
            }
        }
        Ok(votes_for_state.len() > votes_for_other.len().max(1))
    }

    /// Whether more intact dbs have the state's copy of the record `subject` than the `other` copy. That proves little, because they
    /// may all have inherited it from one member.
    ///
    /// `subject` is a bucket and a key in it. The result is `false` if the recovered state lacks the record, or if `other` is
    /// `None`.
    pub fn most_files_have_record(
        &self,
        subject: &Subject,
        other: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let state_value = self.state.value(subject)?;
        let mut lead_of_state = 0;
        for db in self.inputs.iter().filter_map(|input| input.db.as_ref()) {
            let value = db.value(subject)?;
            lead_of_state += i64::from(value == state_value) - i64::from(value == other);
        }
        Ok(lead_of_state > 0 && state_value.is_some() && other.is_some())
    }
}

/// `differing` has the leases, users and roles in which two dbs differ, each as a bucket and a key. Removes those that the WAL
/// `entry` can change. Only one of the dbs has applied it, so it explains their difference.
pub fn remove_changed_by(differing: &mut BTreeSet<Subject>, entry: &EntryRef<'_>) {
    let Some(request) = request(entry) else { return };
    if let Some(subject) = subjects::of(&request) {
        differing.remove(&subject);
    }
    // Deleting a role takes it from every user.
    if request.auth_role_delete.is_some() {
        differing.retain(|(name, _)| *name != bucket::AUTH_USERS);
    }
}

/// The revisions that a client names in the conditions of `request`, with their keys.
pub fn compared_revisions(request: &InternalRaftRequest) -> impl Iterator<Item = (i64, &[u8])> {
    let compares =
        request.txn.iter().flat_map(TxnRequest::iter).flat_map(|(_, _, txn)| &txn.compare);
    compares.filter_map(|compare| match compare.target_union {
        Some(TargetUnion::ModRevision(named) | TargetUnion::CreateRevision(named)) => {
            Some((named, compare.key.as_slice()))
        }
        _ => None,
    })
}
