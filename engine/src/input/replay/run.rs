//! Applies a log to a db.

use std::collections::BTreeSet;

use super::{
    Base, Boot, BootError, Broken, Error, Line, Outcome, Refusal, State, UnknownOutcome,
    boot::{Target, Until},
    image,
    matching::kin,
    password,
    state::DivergentTransaction,
    undecided::Cause,
};
use crate::{
    base::{ids::MemberId, progress::Progress},
    formats::bolt::{Db, Error as BoltError, patch::Patched},
    formats::pb::{entry::Decoded, raftpb},
    formats::wal::{Log, LogEnd},
    keyspace::mvcc::KeySpace,
    keyspace::schema::{MetaRecords, Store, members, meta::ConfState},
};

/// The maximum length of [`Report::refusals`] and of [`Report::notable`].
const MAX_LISTED: usize = 1000;

/// An entry that is not known to be committed and changes more than keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notable {
    /// Raft index of the entry.
    pub index: u64,
    /// What the entry changes.
    pub what: NotableKind,
}

/// A change other than writing keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotableKind {
    /// The entry compacts the history up to this revision.
    Compaction(i64),
    /// The entry changes the membership of the cluster.
    Membership,
}

impl std::fmt::Display for Notable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "entry {}, which is possibly uncommitted, ", self.index)?;
        match self.what {
            NotableKind::Compaction(revision) => {
                write!(f, "compacts history up to revision {revision}")
            }
            NotableKind::Membership => f.write_str("changes the membership"),
        }
    }
}

/// Describes what a replay applied, and what it left out.
#[derive(Clone, Debug)]
pub struct Report {
    /// The release line whose rules were used.
    pub line: Line,
    /// The db to which the entries were applied.
    pub base: Base,
    /// Index of the last entry that the db already contained.
    pub consistent_index: u64,
    /// The revision of that db.
    pub(crate) revision_before_replay: i64,
    /// The number of readable keys in the result, or `None` if nothing had to be applied.
    pub(crate) keys: Option<u64>,
    /// The last entry to apply, and how it was determined.
    pub target: Target,
    /// Number of applied entries.
    pub applied: u64,
    /// Number of applied entries that were refused, as they were when the member applied them.
    pub refused: u64,
    /// The first refused entries, with their index and the reason.
    pub refusals: Vec<(u64, Refusal)>,
    /// Users whose password was in clear text, as in logs up to 3.4. The password works, but its
    /// stored hash differs from that of the member.
    pub resalted: BTreeSet<Vec<u8>>,
    /// The bcrypt cost for these passwords: 10 like a server's, or less if there are many.
    pub password_cost: u32,
    /// Index of the entry that removed the member itself. Later entries were not applied.
    pub removed_self: Option<u64>,
    /// How the log ends.
    pub end: LogEnd,
    /// Number of entries after a sector of zeros near the end of the log. They are left out. They
    /// probably belong to a last write that was never synced, but nothing proves it.
    pub unsynced: u64,
    /// The damage in the log. Unless it is [bridged](Broken::bridged), the entries after it are
    /// lost.
    pub broken: Option<Broken>,
    /// Index of the snapshot from which a server would start, if it would refuse the db because the
    /// db is missing or older.
    pub refused_at: Option<u64>,
    /// Index of the snapshot before the log, if its snapfile is missing. No server up to 3.6 starts
    /// on such a log.
    pub without_snapfile: Option<u64>,
    /// Revision of the store after the last entry that is known to be committed.
    pub revision_committed: i64,
    /// The first entries that are not known to be committed and change more than keys.
    pub notable: Vec<Notable>,
    /// The first applied transactions that change keys on some members only.
    pub(crate) txns_writing_on_some_members_only: Vec<DivergentTransaction>,
    /// The first applied request that can have another outcome in the member's db.
    pub(crate) first_request_with_ambiguous_outcome: Option<UnknownOutcome>,
    /// The first request for which the result may differ from what etcd has, or would have after a
    /// start on these files.
    pub(crate) first_unknown_outcome: Option<UnknownOutcome>,
}

/// The result of a replay.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The changed pages of the db, or `None` if it already contains everything.
    pub patched: Option<Patched>,
    /// A description of what was applied.
    pub report: Report,
}

/// Applies all entries that `db` does not contain yet. The pages of `db` must be sound.
///
/// # Errors
/// If there is a gap between db and log, the db is damaged, or the work was interrupted.
pub fn replay(
    db: &Db<'_>,
    log: &Log<'_>,
    boot: &Boot<'_>,
    until: Until,
    progress: &dyn Progress,
) -> Result<Replayed, Error> {
    let store = Store::new(*db);
    let revision = KeySpace::open(&store)?.current_revision();
    let target = target(&store, revision, log, boot, until)?;
    replay_to(db, log, boot, target, progress)
}

/// Like [`replay`], but does not check that `log` continues `db`. The caller knows that it does,
/// and passes the last entry to apply as `target`.
pub(crate) fn replay_to(
    db: &Db<'_>,
    log: &Log<'_>,
    boot: &Boot<'_>,
    target: Target,
    progress: &dyn Progress,
) -> Result<Replayed, Error> {
    let store = Store::new(*db);
    let (meta, _) = MetaRecords::read(&store)?;
    let consistent_index = meta.consistent_index.unwrap_or_default();
    let revision = KeySpace::open(&store)?.current_revision();

    let mut report = Report {
        line: boot.line,
        base: boot.base,
        consistent_index,
        target,
        applied: 0,
        refused: 0,
        refusals: Vec::new(),
        resalted: BTreeSet::new(),
        password_cost: password::COST,
        removed_self: None,
        end: match &boot.broken {
            Some(broken) => LogEnd::Damaged(broken.at, broken.damage.clone()),
            None => log.end.clone(),
        },
        unsynced: if boot.broken.is_some() { 0 } else { unsynced_entries(log) },
        broken: boot.broken.clone(),
        refused_at: boot.is_refused().then_some(boot.snapshot),
        without_snapfile: boot.without_snapfile.then_some(boot.snapshot),
        revision_before_replay: revision,
        keys: None,
        revision_committed: revision,
        notable: Vec::new(),
        txns_writing_on_some_members_only: Vec::new(),
        first_request_with_ambiguous_outcome: None,
        first_unknown_outcome: None,
    };
    if report.target.index <= consistent_index && boot.base != Base::Empty {
        return Ok(Replayed { patched: None, report });
    }

    progress.begin("keys", db.bytes_in_file());
    let mut state = State::load(&store, boot.line, progress)?;
    let owner = log.metadata.map(|metadata| MemberId(metadata.node_id()));
    state.membership_mut().begin(owner, &conf_at_start(boot, &meta));
    if let Some(v2_store) = &boot.v2_store {
        state.membership_mut().begin_v2(v2_store);
    }

    let log_bytes = boot.entries.iter().map(|logged| logged.entry.data.len() as u64).sum();
    progress.begin("replay", log_bytes);
    // With a db, the last server's rules apply. Without a db, each request gets the rules of the
    // server that answered it.
    let starts = if boot.base == Base::Empty { boot.line.server_starts(log) } else { Vec::new() };
    let mut starts = starts.into_iter().peekable();
    for logged in &boot.entries {
        let entry = &logged.entry;
        if entry.index > report.target.index {
            break;
        }
        progress.go_on()?;
        progress.advance(entry.data.len() as u64);
        if entry.index <= consistent_index && !logged.may_concern_cluster() {
            continue;
        }

        let decoded = Decoded::from_entry(entry);
        if entry.index <= consistent_index {
            state.membership_mut().note_applied_entry(boot.line, &decoded);
            continue;
        }

        // A member that joins applies the entries before its first start too.
        if let Some((_, line)) =
            starts.next_if(|(start_index, _)| *start_index <= entry.index || report.applied == 0)
        {
            state.start_server(line, starts.peek().map(|(_, next)| *next));
        }

        report.applied += 1;
        let outcome = state.apply(entry.index, entry.term, &decoded)?;
        report.record_entry(entry.index, &decoded, &outcome, state.keys().revision());
        match outcome {
            Outcome::Applied => {}
            Outcome::Refused(refusal) => {
                report.refused += 1;
                if report.refusals.len() < MAX_LISTED {
                    report.refusals.push((entry.index, refusal));
                }
            }
            Outcome::RemovedSelf => {
                report.removed_self = Some(entry.index);
                break;
            }
        }
    }

    report.keys = Some(state.keys().client_visible_key_count()?);
    report.resalted = state.auth().resalted();
    report.password_cost = password::cost(report.resalted.len());
    report.txns_writing_on_some_members_only = state.divergent().to_vec();
    report.first_request_with_ambiguous_outcome = state.first_ambiguous();
    report.first_unknown_outcome = match boot.base {
        Base::Empty => state.first_doubt().or_else(|| report.first_txn_refused_by_only_voter()),
        Base::Db | Base::Received(_) => state.first_patch_dependent(),
    };
    let patched = image::patch(db, state)?;
    Ok(Replayed { patched: Some(patched), report })
}

/// Decides up to which entry to apply `log` to a db at `revision`. `store` may lack the keys of the
/// db.
///
/// # Errors
/// If the log does not match the db, or the db is damaged.
pub fn target(
    store: &Store<'_>,
    revision: i64,
    log: &Log<'_>,
    boot: &Boot<'_>,
    until: Until,
) -> Result<Target, Error> {
    if let Some(member) = foreign_owner(store, log, boot)? {
        return Err(BootError::Foreign { member }.into());
    }
    let (meta, _) = MetaRecords::read(store)?;
    let consistent_index = meta.consistent_index.unwrap_or_default();
    let target = boot.target(log, consistent_index, until)?;

    if boot.base == Base::Db && has_too_many_revisions(log, consistent_index, revision) {
        return Err(match consistent_index {
            0 => BootError::IndexLost { revision },
            _ => BootError::OtherHistory { revision, consistent_index },
        }
        .into());
    }
    if boot.base == Base::Db
        && boot.broken.is_none()
        && let Some(values) = kin::count_foreign_values(store, log, consistent_index)?
    {
        return Err(BootError::OtherValues { values }.into());
    }
    Ok(target)
}

/// Counts the entries after a sector of zeros, if the log ends with one.
fn unsynced_entries(log: &Log<'_>) -> u64 {
    match (&log.end, &log.behind) {
        (LogEnd::Torn(_), Some(behind)) => behind.entries.len() as u64,
        _ => 0,
    }
}

/// Returns raft's configuration at the entry `boot.start`. If the replay starts before the
/// snapshot, it is taken from the db.
fn conf_at_start(boot: &Boot<'_>, db: &MetaRecords) -> raftpb::ConfState {
    if boot.start >= boot.snapshot {
        return boot.start_conf.clone();
    }
    let conf = db.conf_state.clone().unwrap_or_default();
    raftpb::ConfState { voters: conf.voters, learners: conf.learners, ..Default::default() }
}

/// Whether a db at `revision` that contains the entries up to `consistent_index` cannot result from
/// `log`.
///
/// An entry creates at most one revision, and an empty store is at revision 1. After a restore
/// there can be more, but then the log contains a snapshot mark. A log without such a mark belongs
/// to another history.
fn has_too_many_revisions(log: &Log<'_>, consistent_index: u64, revision: i64) -> bool {
    let has_mark = log.snapshots.iter().any(|mark| (1..=consistent_index).contains(&mark.index()));
    let max_revision = i64::try_from(consistent_index).unwrap_or(i64::MAX).saturating_add(1);
    log.entries.first().is_some_and(|first| first.entry.index == 1)
        && !has_mark
        && revision > max_revision
}

/// Returns the owner of the log if the db lists members, but lists this one neither as current nor
/// as removed.
///
/// A restore by etcd 3.4 leaves the old cluster's members in the db until the new member has
/// started. A snapshot of a later release still looks like one of that release then, but it
/// contains exactly the entries of the restore.
fn foreign_owner(
    store: &Store<'_>,
    log: &Log<'_>,
    boot: &Boot<'_>,
) -> Result<Option<MemberId>, BoltError> {
    let Some(metadata) = log.metadata else { return Ok(None) };
    let owner = MemberId(metadata.node_id());
    let listed = members::members(store)?.records;
    let is_known = listed.iter().any(|member| member.id == owner)
        || members::removed(store)?.records.contains(&owner);

    let (meta, _) = MetaRecords::read(store)?;
    let left_by_restore = log
        .restored()
        .is_some_and(|last| boot.line == Line::V3_4 || meta.consistent_index == Some(last));
    let is_backup = listed.iter().any(members::Member::is_backup_placeholder);
    Ok((!left_by_restore && !is_backup && !listed.is_empty() && !is_known).then_some(owner))
}

impl Report {
    pub(crate) fn is_member_only_voter(&self) -> bool {
        self.target.alone
    }

    /// Other voters would have applied such a transaction, so it is only in doubt without them.
    fn first_txn_refused_by_only_voter(&self) -> Option<UnknownOutcome> {
        let txn = self.txns_writing_on_some_members_only.first().filter(|_| self.target.alone)?;
        Some(UnknownOutcome { index: txn.index, revision: txn.revision, cause: Cause::FailingRead })
    }

    /// Whether etcd may have added a learner that the replay has refused. The limit is a flag since
    /// 3.6, and up to 3.5.30 a learner no longer counted after an update of its URLs.
    pub(crate) fn may_lack_learner(&self) -> bool {
        self.refusals.iter().any(|(_, refusal)| *refusal == Refusal::TooManyLearners)
    }

    /// Whether damage or a zeroed sector in the WAL has kept later entries from being applied.
    pub(crate) fn ends_at_damage(&self) -> bool {
        let is_broken = self.broken.as_ref().is_some_and(|broken| !broken.bridged);
        self.target.to.is_none() && (is_broken || self.unsynced > 0)
    }

    /// Returns the bcrypt cost at which servers hash passwords. [`Report::password_cost`] may be
    /// lower.
    pub fn server_password_cost(&self) -> u32 {
        password::COST
    }

    /// Returns raft's configuration, as far as it is known to be committed.
    pub fn conf(&self) -> &ConfState {
        &self.target.conf
    }

    /// Raft's configuration after the last applied entry, as a server has it when it has started.
    pub(crate) fn applied_conf(&self) -> &ConfState {
        &self.target.applied_conf
    }

    /// Returns the raft index of the last entry in the resulting state.
    pub fn applied_to(&self) -> u64 {
        self.removed_self.unwrap_or(self.target.index).max(self.consistent_index)
    }

    /// Counts the entries in the resulting state that the member's own files do not prove to be
    /// committed. This is always 0 for a single voter, because it commits all entries that it has.
    pub fn entries_uncommitted(&self) -> u64 {
        if self.target.alone { 0 } else { self.applied_to().saturating_sub(self.target.known) }
    }

    /// Returns a message about [`Report::entries_uncommitted`], or `None` if there are no such
    /// entries.
    pub fn uncommitted(&self) -> Option<String> {
        let (first, last) = (self.target.known.saturating_add(1), self.applied_to());
        match self.entries_uncommitted() {
            0 => None,
            1 => Some(format!(
                "1 entry after the commit index is included and is possibly uncommitted (entry {last}). It may have been acknowledged to a client, but the leader of a running cluster may overwrite it"
            )),
            count => Some(format!(
                "{count} entries after the commit index are included and are possibly uncommitted (entries {first} to {last}). They may have been acknowledged to clients, but the leader of a running cluster may overwrite them"
            )),
        }
    }

    /// Counts the entries that were left out, because they are not known to be committed or are
    /// after the requested end.
    pub fn left_out(&self) -> u64 {
        self.target.last.saturating_sub(self.applied_to())
    }

    /// Whether the state has every entry that the member wrote.
    pub(crate) fn has_applied_whole_wal(&self) -> bool {
        self.left_out() == 0 && self.broken.is_none() && self.unsynced == 0
    }

    /// Updates `revision_committed` if the entry at `index` is known to be committed, and otherwise
    /// lists it if it is [`Notable`]. `revision` is the store's revision after the entry.
    fn record_entry(&mut self, index: u64, entry: &Decoded, outcome: &Outcome, revision: i64) {
        if index <= self.target.known || self.target.alone {
            self.revision_committed = revision;
            return;
        }

        let what = match entry {
            _ if matches!(outcome, Outcome::Refused(_)) => return,
            Decoded::ConfChange(_) => NotableKind::Membership,
            Decoded::Request(request) => match &request.compaction {
                Some(compaction) => NotableKind::Compaction(compaction.revision),
                None => return,
            },
            Decoded::Empty | Decoded::V2(_) | Decoded::Unknown => return,
        };
        if self.notable.len() < MAX_LISTED {
            self.notable.push(Notable { index, what });
        }
    }
}

impl From<BootError> for Error {
    fn from(error: BootError) -> Self {
        Error::Boot(error)
    }
}
