//! Summarizes a member's raft log, so that it can be compared with those of other members.

use std::{cell::LazyCell, collections::BTreeMap, hash::Hasher as _, ops::Range};

use serde::Serialize;
use siphasher::sip::SipHasher13;

use crate::{
    base::finding::counted,
    base::ids::MemberId,
    base::parallel,
    formats::pb::{
        entry::Decoded,
        raftpb::{ConfChange, EntryType},
    },
    formats::wal::RequestOrigin,
    formats::wal::{Log, LogEnd, LoggedEntry},
    input::replay::{
        Line, ReadSnapfile,
        membership::{Membership, Start},
    },
    keyspace::schema::MetaRecords,
};

const FIRST_RAFT_INDEX: u64 = 1;

/// The position of an entry. Positions are ordered as raft compares the last entries of logs: by
/// term, then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Position {
    /// Term of the leader that appended the entry.
    pub term: u64,
    /// Raft index of the entry.
    pub index: u64,
}

/// The fingerprint of a raft entry, by which the logs of different members are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mark {
    /// Its term.
    pub term: u64,
    /// A hash of its type and data. In raft, no two entries have the same term and index, but after
    /// a cluster was forcibly split this can happen.
    pub digest: u64,
}

/// A raft configuration: the voters and the learners of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conf {
    /// Ids of the voting members, ascending.
    pub voters: Vec<u64>,
    /// Ids of the learners, ascending.
    pub learners: Vec<u64>,
}

impl Conf {
    pub(crate) fn voter_ids(&self) -> impl Iterator<Item = MemberId> {
        self.voters.iter().copied().map(MemberId)
    }

    pub(super) fn has_voter(&self, member: MemberId) -> bool {
        self.voters.contains(&member.0)
    }

    pub(super) fn has_learner(&self, member: MemberId) -> bool {
        self.learners.contains(&member.0)
    }

    pub(super) fn sorted_member_ids(&self) -> Vec<u64> {
        let mut ids = [self.voters.as_slice(), &self.learners].concat();
        ids.sort_unstable();
        ids
    }

    /// Number of voters in a majority.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns the smallest number of voters that is sure to overlap every majority. The complete
    /// logs of that many voters together contain every committed entry.
    pub fn covering(&self) -> usize {
        let most_voters_outside_a_majority = self.voters.len().saturating_sub(self.majority());
        most_voters_outside_a_majority + 1
    }
}

/// The last membership change in a log. A leader only appends another one after this one is
/// committed, so it is the only one that may not be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastChange {
    /// Raft index of its entry.
    pub index: u64,
    /// The membership before this change.
    pub before: Conf,
}

/// What the entries of a log show about a member that proposed some of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proposer {
    /// The first term in which it proposed an entry.
    pub term: u64,
    /// Index of an entry that it has applied: its server published its attributes with it, and then
    /// accepted clients.
    pub applied: u64,
    last_publication: Option<AttributePublication>,
}

/// The entry with which a starting server announces its name and client URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AttributePublication {
    raft_index: u64,
    request_id: u64,
}

impl Proposer {
    /// Notes an entry that this member proposed. A starting etcd publishes its attributes, and
    /// serves clients only once it has applied that entry. A later request (one with a higher id)
    /// therefore proves that the member had applied the publication.
    fn record_proposal(&mut self, raft_index: u64, request_origin: RequestOrigin) {
        let request_id = request_origin.request_id;
        if request_origin.publishes {
            self.last_publication = Some(AttributePublication { raft_index, request_id });
            return;
        }

        let Some(publication) = self.last_publication else { return };
        let has_served_client = request_id > publication.request_id;
        if has_served_client {
            self.applied = publication.raft_index;
        }
    }
}

/// The parts of a member's raft log that are needed to compare logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogFacts {
    /// The snapshot from which the log starts, or zero if it starts at entry 1.
    pub start: Position,
    /// Index of the first available entry, which can be before or after `start`.
    pub first: u64,
    /// The entries from `first` on, each index once. Overridden entries are left out.
    pub marks: Vec<Mark>,
    /// The last entry in the member's db, if that is sound. The term is 0 if the db does not
    /// contain it. A member only applies committed entries, so this entry is committed, whatever
    /// the log has lost.
    pub db: Position,
    /// Whether there is no log, so that all facts come from the db.
    pub is_wal_missing: bool,
    /// The term in the hard state.
    pub term: u64,
    /// The terms that its hard states have, with the id of the member that got the vote, or 0 for
    /// none.
    pub votes: Vec<(u64, u64)>,
    /// Index up to which the member's own files prove that entries are committed. At most the index
    /// of `last_entry_in_wal_or_db`.
    pub recorded_commit_index: u64,
    /// A server starts with the membership that was valid after the entry with this index: the last
    /// one that its files prove to be committed, without the db. It learns of later changes from a
    /// leader.
    pub starts_at: u64,
    /// Whether the log contains everything that the member wrote, without damage, gaps or a missing
    /// end.
    pub is_intact: bool,
    /// The membership after all entries.
    pub conf: Conf,
    /// The last membership change after `start`.
    pub last_membership_change: Option<LastChange>,
    /// Index of the snapshot with which the log started, if a restore created it.
    pub restored: Option<u64>,
    /// If a restore created the log, the number of requests since then that depend on the restored
    /// data.
    pub dependent_writes: u64,
    /// Index of the last entry with which `--force-new-cluster` removed another member.
    pub forced: Option<u64>,
    /// Whether `etcdutl backup` wrote it, so that it lacks the later writes of its cluster.
    pub is_etcdutl_backup: bool,
    /// Whether it has every record since the member was first started.
    pub has_all_records: bool,
    /// What its entries show about each member, by the last 16 bits of its id.
    pub proposers: BTreeMap<u16, Proposer>,
}

impl LogFacts {
    /// Summarizes a member's WAL for comparison with other members. `snapfiles` are its `.snap`
    /// files. `last_db_entry` is zero if its db is unusable.
    pub fn of(log: &Log<'_>, snapfiles: &[ReadSnapfile], last_db_entry: Position) -> Self {
        let raft_snapshot = Start::of(log, snapfiles);
        let snapshot_position = Position { term: raft_snapshot.term, index: raft_snapshot.index };
        let EffectiveEntries { first_index, entries } =
            effective_entries(&log.entries, snapshot_position);
        let membership = replay_membership_changes(log, &raft_snapshot, &entries);
        let (marks, request_origins): (Vec<_>, Vec<_>) =
            parallel::map(&entries, |logged| (hash_entry(logged), request_origin_of(logged)))
                .into_iter()
                .unzip();

        let is_damaged = matches!(log.end, LogEnd::Damaged(..)) || log.is_rejoined;
        let has_first_segment = log.segments.first().is_some_and(|segment| segment.sequence == 0);
        let has_records_after_gap = log.behind.as_ref().is_some();
        let has_all_records = has_first_segment && !has_records_after_gap && !is_damaged;
        let commit_index_in_wal = log.hard_state.commit().max(snapshot_position.index);
        let mut facts = Self {
            start: snapshot_position,
            first: first_index,
            marks,
            db: last_db_entry,
            conf: membership.final_conf,
            last_membership_change: membership.last_change,
            votes: log.votes.clone(),
            forced: membership.last_forced_removal_index,
            has_all_records,
            proposers: collect_proposers(&entries, request_origins),
            ..Self::default()
        };
        facts.advance_startup_index(commit_index_in_wal);

        let commit_index = commit_index_in_wal.max(last_db_entry.index);
        facts.term = log.hard_state.term().max(facts.last_entry_in_wal_or_db().term);
        facts.recorded_commit_index = commit_index.min(facts.last_entry_in_wal_or_db().index);

        let has_lost_end = snapfiles.iter().any(|snapfile| snapfile.covers_entries_lost_from(log))
            || commit_index > facts.last().index;
        facts.is_intact = !is_damaged && !facts.lacks_beginning() && !has_lost_end;

        facts
    }

    /// Records that a starting server knows the membership changes up to this entry.
    pub(super) fn advance_startup_index(&mut self, raft_index: u64) {
        self.starts_at = self.starts_at.max(raft_index);
    }

    pub(super) fn mark_wal_as_not_intact(&mut self) {
        self.is_intact = false;
    }

    /// Returns a warning to append to the advice to rebuild a restored member from its WAL alone.
    /// It counts the requests whose outcome depends on the restored data, which the WAL does not
    /// contain. The text is empty if there are none.
    pub(crate) fn dependent_writes_warning(&self) -> String {
        if self.dependent_writes == 0 {
            return String::new();
        }

        let dependent_writes = counted(
            self.dependent_writes,
            "conditional update or deletion is",
            "conditional updates and deletions are",
        );
        format!(
            ". {dependent_writes} in this WAL. Such writes depend on the restored backup, so the \
             result may be wrong without it. Find these writes in the WAL and reapply them \
             manually"
        )
    }

    /// Uses the membership in the db if the log has lost the entries that changed it. If both list
    /// the same members, the log takes precedence, because a db of 3.5 can list a promoted member
    /// as a learner.
    pub(super) fn update_conf_from_db(&mut self, db_conf: &Conf) {
        let lists_other_members = db_conf.sorted_member_ids() != self.conf.sorted_member_ids();
        let db_knows_membership = !db_conf.voters.is_empty();
        if lists_other_members && db_knows_membership {
            self.conf = db_conf.clone();
        }
    }

    /// Creates the facts for a member that has a db but no WAL. It is treated as an empty log that
    /// starts after the db's last applied entry. That entry is also the commit index, because only
    /// committed entries are applied.
    pub fn of_db(last_applied: Position, conf: Conf) -> Self {
        let commit_index = last_applied.index;

        Self {
            start: last_applied,
            first: last_applied.index.saturating_add(1),
            db: last_applied,
            is_wal_missing: true,
            conf,
            term: last_applied.term,
            recorded_commit_index: commit_index,
            ..Self::default()
        }
    }

    /// Returns the term and index of the last entry, by which raft compares logs. If no entry
    /// reaches the raft snapshot from which the log starts, returns the position of that snapshot.
    pub fn last(&self) -> Position {
        let Self { first: first_entry_index, marks: entries, .. } = self;
        let last_index = first_entry_index.saturating_add(entries.len() as u64).saturating_sub(1);

        let raft_snapshot = self.start;
        match entries.last() {
            Some(last_entry) if last_index >= raft_snapshot.index => {
                Position { term: last_entry.term, index: last_index }
            }
            _ => raft_snapshot,
        }
    }

    /// The last entry that the member is known to have had: that of its log, or that of its db if
    /// the log has lost its end.
    pub(crate) fn last_entry_in_wal_or_db(&self) -> Position {
        let last_wal_entry = self.last();
        let is_db_ahead_of_wal = self.db.index > last_wal_entry.index;

        if is_db_ahead_of_wal {
            Position { term: self.db.term.max(last_wal_entry.term), index: self.db.index }
        } else {
            last_wal_entry
        }
    }

    /// Returns the term and the hash of the entry at raft `index`, or `None` if the WAL does not
    /// contain that entry.
    pub fn mark(&self, index: u64) -> Option<Mark> {
        let offset = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.marks.get(offset).copied()
    }

    /// The term of the entry at `index`, if it is known.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        let (min_term, max_term) = self.terms_at(index)?;
        (min_term == max_term).then_some(min_term)
    }

    /// Returns the lowest and the highest possible term of the entry at raft `index`, or `None` if
    /// the files do not show them. The term is exact for a WAL entry, the raft snapshot and the
    /// db's last entry. If the WAL ends before the db's last entry, the terms of those two bound
    /// the entries between them, because terms never decrease.
    pub fn terms_at(&self, index: u64) -> Option<(u64, u64)> {
        if let Some(exact_term) = self.recorded_term_at(index) {
            return Some((exact_term, exact_term));
        }

        let last_wal_entry = self.last();
        let is_between_wal_and_db = last_wal_entry.index < index && index < self.db.index;
        let min_term = last_wal_entry.term;
        let max_term = self.db.term;

        (is_between_wal_and_db && min_term <= max_term).then_some((min_term, max_term))
    }

    /// Returns the term that a WAL entry, the raft snapshot or the db records for `index`.
    fn recorded_term_at(&self, index: u64) -> Option<u64> {
        if let Some(wal_entry) = self.mark(index) {
            return Some(wal_entry.term);
        }

        let records_term =
            |position: &Position| position.index == index && index > 0 && position.term > 0;
        let raft_snapshot = self.start;
        let last_db_entry = self.db;
        [raft_snapshot, last_db_entry].into_iter().find(records_term).map(|position| position.term)
    }

    /// Returns the lowest raft index whose term the log records: that of its first entry or of its
    /// raft snapshot. Returns 1 if it has neither.
    pub(crate) fn first_comparable_index(&self) -> u64 {
        let first_entry_index = self.first;
        let snapshot_index = self.start.index;
        let has_raft_snapshot = snapshot_index > 0;

        if !self.has_entries() {
            snapshot_index.max(FIRST_RAFT_INDEX)
        } else if has_raft_snapshot {
            first_entry_index.min(snapshot_index)
        } else {
            first_entry_index
        }
    }

    /// Whether entries between the snapshot and the first available entry are missing.
    pub fn lacks_beginning(&self) -> bool {
        let first_entry_index = self.first;
        let index_after_raft_snapshot = self.start.index.saturating_add(1);
        first_entry_index > index_after_raft_snapshot && self.has_entries()
    }

    /// Whether the log starts with the first entry of the cluster.
    pub fn is_complete(&self) -> bool {
        let first_entry_index = self.first;
        first_entry_index <= FIRST_RAFT_INDEX && self.has_entries()
    }

    pub(super) fn wal_entry_indexes(&self) -> Range<u64> {
        let Self { first: first_entry_index, marks: entries, .. } = self;
        *first_entry_index..first_entry_index.saturating_add(entries.len() as u64)
    }

    pub(crate) fn begins_with_restore(&self) -> bool {
        self.restored.is_some()
    }

    pub(super) fn has_entries(&self) -> bool {
        !self.marks.is_empty()
    }

    /// Returns the highest raft index that the files of `member` prove to be committed. This is
    /// normally `recorded_commit_index`. A sole voter is its own majority, so all
    /// entries of its WAL count if that is undamaged. A membership change that may be uncommitted
    /// is ignored in deciding who votes.
    pub fn committed(&self, member: Option<MemberId>) -> u64 {
        let committed_conf = match &self.last_membership_change {
            Some(change) if change.index > self.recorded_commit_index => &change.before,
            _ => &self.conf,
        };

        let is_only_voter = member.is_some_and(|MemberId(id)| committed_conf.voters == [id]);
        if is_only_voter && self.is_intact { self.last().index } else { self.recorded_commit_index }
    }

    pub(super) fn recorded_votes(&self) -> impl Iterator<Item = RaftVote> {
        self.votes
            .iter()
            .map(|&(term, candidate)| RaftVote { term, candidate: MemberId(candidate) })
    }

    pub(super) fn has_vote(&self, vote: RaftVote) -> bool {
        self.recorded_votes().any(|recorded| recorded == vote)
    }
}

/// The term and the vote of a hard state. The candidate is 0 if the member has not voted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct RaftVote {
    pub term: u64,
    pub candidate: MemberId,
}

/// The consecutive entries of a WAL that raft would see; see [`effective_entries`].
struct EffectiveEntries<'l, 'a> {
    first_index: u64,
    entries: Vec<&'l LoggedEntry<'a>>,
}

/// Reduces the entries of a WAL to the log that raft would see. A repeated index replaces that
/// entry and all later ones, and a gap drops everything before it.
fn effective_entries<'l, 'a>(
    entries_as_written: &'l [LoggedEntry<'a>],
    raft_snapshot: Position,
) -> EffectiveEntries<'l, 'a> {
    let mut first_index = 0;
    let mut entries: Vec<&LoggedEntry<'_>> = Vec::new();
    for logged in entries_as_written {
        let index = logged.entry.index;
        let offset = index.checked_sub(first_index).and_then(|offset| usize::try_from(offset).ok());
        let continues_or_overwrites_log =
            |offset: usize| !entries.is_empty() && offset <= entries.len();
        match offset {
            Some(offset) if continues_or_overwrites_log(offset) => entries.truncate(offset),
            _first_entry_or_gap => entries.clear(),
        }

        if entries.is_empty() {
            first_index = index;
        }
        entries.push(logged);
    }

    // A member that received a snapshot dropped its own entries. If some after the snapshot are
    // still in its files, they have terms before that of the leader that sent it.
    let is_superseded_by_snapshot = |logged: &&LoggedEntry<'_>| {
        logged.entry.index > raft_snapshot.index && logged.entry.term < raft_snapshot.term
    };
    if let Some(first_superseded) = entries.iter().position(is_superseded_by_snapshot) {
        entries.truncate(first_superseded);
    }

    EffectiveEntries { first_index, entries }
}

/// The result of applying the membership changes of a log.
struct MembershipHistory {
    final_conf: Conf,
    last_change: Option<LastChange>,
    last_forced_removal_index: Option<u64>,
}

/// Infers the etcd release that wrote `wal`, without help from a db.
pub(super) fn infer_wal_release(wal: &Log<'_>) -> Line {
    let no_db_metadata = MetaRecords::default();
    Line::detect(&no_db_metadata, wal)
}

/// Applies the membership changes after `raft_snapshot` to the membership of that snapshot. The
/// last change is only reported if it changed the voters or learners.
fn replay_membership_changes(
    log: &Log<'_>,
    raft_snapshot: &Start<'_>,
    entries: &[&LoggedEntry<'_>],
) -> MembershipHistory {
    let etcd_release = LazyCell::new(|| infer_wal_release(log));
    let mut membership = Membership::default();
    membership.begin_without_owner(&raft_snapshot.conf);
    if let Some(v2_store) = raft_snapshot.v2_store {
        membership.begin_v2(v2_store);
    }

    let change_entries = entries
        .iter()
        .map(|logged| &logged.entry)
        .filter(|entry| entry.index > raft_snapshot.index && !entry.is_normal());
    let last_change_index = change_entries.clone().next_back().map(|entry| entry.index);

    let mut last_change = None;
    let mut last_forced_removal_index = None;
    for entry in change_entries {
        let Decoded::ConfChange(change) = Decoded::from_entry(entry) else { continue };
        if Some(entry.index) == last_change_index {
            last_change =
                Some(LastChange { index: entry.index, before: current_conf(&membership) });
        }

        if entry.is_forced_removal() {
            last_forced_removal_index = Some(entry.index);
        }
        membership.note_applied(*etcd_release, &change);
    }

    let final_conf = current_conf(&membership);
    let last_change = last_change.filter(|change| change.before != final_conf);
    MembershipHistory { final_conf, last_change, last_forced_removal_index }
}

/// Groups the requests by the member that proposed them. `request_origins` has one item for each of
/// the `entries`.
fn collect_proposers(
    entries: &[&LoggedEntry<'_>],
    request_origins: Vec<Option<RequestOrigin>>,
) -> BTreeMap<u16, Proposer> {
    let mut proposers = BTreeMap::new();
    for (LoggedEntry { entry, .. }, request_origin) in entries.iter().zip(request_origins) {
        let Some(request_origin) = request_origin else { continue };
        let new_proposer = || Proposer { term: entry.term, ..Proposer::default() };
        let proposer =
            proposers.entry(request_origin.member_id_low_bits).or_insert_with(new_proposer);
        proposer.record_proposal(entry.index, request_origin);
    }

    proposers
}

fn request_origin_of(logged: &LoggedEntry<'_>) -> Option<RequestOrigin> {
    RequestOrigin::of(logged.entry.r#type.unwrap_or_default(), logged.entry.data)
}

/// Returns the term of a WAL entry and a hash of its type and data, by which the entries of
/// different members are compared.
fn hash_entry(logged: &LoggedEntry<'_>) -> Mark {
    let mut hasher = SipHasher13::new();
    let entry_type = logged.entry.r#type.unwrap_or_default();
    let data = logged.entry.data;
    hasher.write_i32(entry_type);

    // Each member writes the first entries of a new log itself, and 3.7 omits an id of 0 where
    // older releases write it.
    if entry_type == EntryType::ConfChange as i32
        && let Decoded::ConfChange(change) = Decoded::new(entry_type, data)
    {
        hash_conf_change(&mut hasher, &change);
    } else {
        hasher.write(data);
    }

    Mark { term: logged.entry.term, digest: hasher.finish() }
}

/// Hashes only the fields of `change` that all releases of etcd write.
fn hash_conf_change(hasher: &mut SipHasher13, change: &ConfChange) {
    hasher.write_i32(change.r#type.unwrap_or_default());
    hasher.write_u64(change.node_id());
    hasher.write(change.context());
}

fn current_conf(membership: &Membership) -> Conf {
    let conf = membership.conf_state();
    Conf { voters: conf.voters.clone(), learners: conf.learners.clone() }
}
