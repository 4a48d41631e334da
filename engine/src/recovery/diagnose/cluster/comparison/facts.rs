//! Facts about each path, collected before paths are compared.

use std::{cell::LazyCell, collections::BTreeMap, hash::Hasher as _, path::PathBuf};

use serde::Serialize;
use siphasher::sip::SipHasher13;

use crate::{
    base::finding::{Code, Finding, Severity, counted},
    base::ids::{ClusterId, MemberId},
    base::parallel,
    formats::pb::{
        entry::Decoded,
        raftpb::{ConfChangeType, EntryType},
    },
    formats::wal::{Log, LogEnd, LoggedEntry},
    input::clock::{Bounds, Sender},
    input::member::Stray,
    input::replay::{
        Line, ReadSnapfile,
        membership::{Membership, Start},
    },
    keyspace::schema::{MetaRecords, members::Member},
    recovery::diagnose::{Diagnosis, Verdict, Way},
};

/// The position of an entry. Positions are ordered as raft compares the last entries of logs: by term, then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Position {
    /// Term of the leader that appended the entry.
    pub term: u64,
    /// Raft index of the entry.
    pub index: u64,
}

/// The properties of an entry that are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mark {
    /// Its term.
    pub term: u64,
    /// A hash of its type and data. In raft, no two entries have the same term and index, but after a cluster was
    /// forcibly split this can happen.
    pub digest: u64,
}

/// Voters and learners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conf {
    /// Ids of the voting members, ascending.
    pub voters: Vec<u64>,
    /// Ids of the learners, ascending.
    pub learners: Vec<u64>,
}

impl Conf {
    /// Number of voters in a majority.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns the smallest number of voters that is sure to overlap every majority. The complete logs of that many voters
    /// together contain every committed entry.
    pub fn covering(&self) -> usize {
        self.voters.len().saturating_sub(self.majority()) + 1
    }
}

/// The last membership change in a log. A leader only appends another one after this one is committed, so it is the
/// only one that may not be committed.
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
    /// Index of an entry that it has applied: its server published its attributes with it, and then accepted clients.
    pub applied: u64,
    /// Index and request of the last publication.
    published: Option<(u64, u64)>,
}

impl Proposer {
    /// Records that this member proposed the entry at raft `index`. A starting etcd publishes its attributes, and serves
    /// clients only once it has applied that entry. A later request (one with a higher id) therefore proves that the member
    /// had applied the publication, whose index is then stored in `self.applied`.
    fn add(&mut self, index: u64, sender: Sender) {
        match self.published {
            _ if sender.publishes => self.published = Some((index, sender.id)),
            Some((published, id)) if id < sender.id => self.applied = published,
            _ => {}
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
    /// The last entry in the member's db, if that is sound. The term is 0 if the db does not contain it. A member only
    /// applies committed entries, so this entry is committed, whatever the log has lost.
    pub db: Position,
    /// Whether there is no log, so that all facts come from the db.
    pub from_db: bool,
    /// The term in the hard state.
    pub term: u64,
    /// The terms that its hard states have, with the id of the member that got the vote, or 0 for none.
    pub votes: Vec<(u64, u64)>,
    /// Index up to which the member's own files prove that entries are committed. At most the index of `tip`.
    pub known: u64,
    /// A server starts with the membership that was valid after the entry with this index: the last one that its files prove
    /// to be committed, without the db. It learns of later changes from a leader.
    pub starts_at: u64,
    /// Whether the log contains everything that the member wrote, without damage, gaps or a missing end.
    pub whole: bool,
    /// The membership after all entries.
    pub conf: Conf,
    /// The last membership change after `start`.
    pub change: Option<LastChange>,
    /// Index of the snapshot with which the log started, if a restore created it.
    pub restored: Option<u64>,
    /// If a restore created the log, the number of requests since then that depend on the restored data.
    pub dependent: u64,
    /// Index of the last entry with which `--force-new-cluster` removed another member.
    pub forced: Option<u64>,
    /// Whether it has every record since the member was first started.
    pub from_start: bool,
    /// What its entries show about each member, by the last 16 bits of its id.
    pub proposers: BTreeMap<u16, Proposer>,
}

impl LogFacts {
    /// Summarizes a member's WAL for comparison with other members: each entry's term and hash, the membership, the commit
    /// index (`known`), and whether nothing is missing (`whole`). `snapfiles` are its `.snap` files. `db` is the last entry
    /// in its db, or zero if that is unusable.
    pub fn of(log: &Log<'_>, snapfiles: &[ReadSnapfile], db: Position) -> Self {
        let from = Start::of(log, snapfiles);
        let start = Position { term: from.term, index: from.index };
        let (first, entries) = effective_entries(&log.entries, start);
        let line = LazyCell::new(|| Line::detect(&MetaRecords::default(), log));
        let mut membership = Membership::default();
        membership.begin(None, &from.conf);
        if let Some(v2_store) = from.v2_store {
            membership.begin_v2(v2_store);
        }
        let is_change = |logged: &&&LoggedEntry<'_>| {
            logged.entry.index > start.index
                && logged.entry.r#type.unwrap_or_default() != EntryType::Normal as i32
        };
        let last_change = entries.iter().rev().find(is_change).map(|logged| logged.entry.index);
        let (mut change, mut forced) = (None, None);
        for logged in entries.iter().filter(is_change) {
            let kind = logged.entry.r#type.unwrap_or_default();
            let Decoded::ConfChange(decoded) = Decoded::new(kind, logged.entry.data) else {
                continue;
            };
            let index = logged.entry.index;
            if Some(index) == last_change {
                change = Some(LastChange { index, before: conf_of(&membership) });
            }
            // Only a request has an id. Source: etcd `createConfChangeEnts`.
            if decoded.id() == 0 && decoded.r#type() == ConfChangeType::RemoveNode {
                forced = Some(index);
            }
            membership.note_applied(*line, &decoded);
        }
        let conf = conf_of(&membership);
        let change = change.filter(|change| change.before != conf);
        let sender =
            |it: &LoggedEntry<'_>| Sender::of(it.entry.r#type.unwrap_or_default(), it.entry.data);
        let (marks, senders): (Vec<_>, Vec<_>) =
            parallel::map(&entries, |logged| (mark(logged), sender(logged))).into_iter().unzip();
        let mut proposers = BTreeMap::new();
        for (LoggedEntry { entry, .. }, sender) in entries.iter().zip(senders) {
            if let Some(sender) = sender {
                let first = || Proposer { term: entry.term, ..Proposer::default() };
                let proposer = proposers.entry(sender.member).or_insert_with(first);
                proposer.add(entry.index, sender);
            }
        }
        let damaged = matches!(log.end, LogEnd::Damaged(..)) || log.is_rejoined;
        let from_start = log.segments.first().is_some_and(|first| first.sequence == 0)
            && log.behind.is_none()
            && !damaged;
        let mut facts = Self {
            start,
            first,
            marks,
            db,
            conf,
            change,
            votes: log.votes.clone(),
            forced,
            from_start,
            proposers,
            ..Self::default()
        };
        let lacks_beginning = facts.lacks_beginning();
        let last = facts.last().index;
        facts.starts_at = log.hard_state.commit().max(start.index);
        let committed = facts.starts_at.max(db.index);
        facts.term = log.hard_state.term().max(facts.tip().term);
        facts.known = committed.min(facts.tip().index);
        let lost_end = snapfiles.iter().any(|snapfile| snapfile.shows_lost_end(log));
        facts.whole = !damaged && !lacks_beginning && !lost_end && committed <= last;
        facts
    }

    /// Returns a warning to append to the advice to rebuild a restored member from its WAL alone. It counts the requests
    /// whose outcome depends on the restored data, which the WAL does not contain. The text is empty if there are none.
    pub fn lacks_dependent(&self) -> String {
        match self.dependent {
            0 => String::new(),
            count => format!(
                ". {} in this WAL. Such writes depend on the restored backup, so the result may be wrong without it. Find these writes in the WAL and reapply them manually",
                counted(
                    count,
                    "conditional update or deletion is",
                    "conditional updates and deletions are"
                )
            ),
        }
    }

    /// Uses the membership in the db if the log has lost the entries that changed it. If both list the same members,
    /// the log takes precedence, because a db of 3.5 can list a promoted member as a learner.
    pub fn conf_by_db(&mut self, by_db: &Conf) {
        let ids = |conf: &Conf| {
            let mut ids = [conf.voters.as_slice(), &conf.learners].concat();
            ids.sort_unstable();
            ids
        };
        if ids(by_db) != ids(&self.conf) && !by_db.voters.is_empty() {
            self.conf = by_db.clone();
        }
    }

    /// Creates the facts for a member that has a db but no WAL. It is treated as an empty log that starts after `db`, the
    /// db's last applied entry. That entry is also the commit index (`known`), because only committed entries are applied.
    pub fn of_db(db: Position, conf: Conf) -> Self {
        let first = db.index.saturating_add(1);
        let (term, known) = (db.term, db.index);
        Self { start: db, first, db, from_db: true, conf, term, known, ..Self::default() }
    }

    /// Returns the term and index of the last entry, by which raft compares logs. If no entry reaches the raft snapshot
    /// from which the log starts, returns the position of that snapshot.
    pub fn last(&self) -> Position {
        let index = self.first.saturating_add(self.marks.len() as u64).saturating_sub(1);
        match self.marks.last() {
            Some(mark) if index >= self.start.index => Position { term: mark.term, index },
            _ => self.start,
        }
    }

    /// The last entry that the member is known to have had: that of its log, or that of its db if the log has lost its
    /// end.
    pub fn tip(&self) -> Position {
        let last = self.last();
        if self.db.index > last.index {
            Position { term: self.db.term.max(last.term), index: self.db.index }
        } else {
            last
        }
    }

    /// Returns the term and the hash of the entry at raft `index`, or `None` if the WAL does not contain that entry.
    pub fn mark(&self, index: u64) -> Option<Mark> {
        let offset = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.marks.get(offset).copied()
    }

    /// The term of the entry at `index`, if it is known.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.terms_at(index).filter(|(least, most)| least == most).map(|(term, _)| term)
    }

    /// Returns the lowest and the highest possible term of the entry at raft `index`, or `None` if the files do not show
    /// them. The term is exact for a WAL entry, the raft snapshot and the db's last entry. If the WAL ends before the db's
    /// last entry, the terms of those two bound the entries between them, because terms never decrease.
    pub fn terms_at(&self, index: u64) -> Option<(u64, u64)> {
        let gives_term = |known: Position| known.index == index && index > 0 && known.term > 0;
        let known = self.mark(index).map(|mark| mark.term);
        let known = known.or(gives_term(self.start).then_some(self.start.term));
        if let Some(term) = known.or(gives_term(self.db).then_some(self.db.term)) {
            return Some((term, term));
        }
        let last = self.last();
        let is_between_wal_and_db =
            last.index < index && index < self.db.index && self.db.term >= last.term;
        is_between_wal_and_db.then_some((last.term, self.db.term))
    }

    /// Returns the lowest raft index whose term the log records: that of its first entry or of its raft snapshot. Returns 1
    /// if it has neither.
    pub fn lowest(&self) -> u64 {
        match (self.marks.is_empty(), self.start.index) {
            (true, 0) => 1,
            (true, start) => start,
            (false, 0) => self.first,
            (false, start) => self.first.min(start),
        }
    }

    /// Whether entries between the snapshot and the first available entry are missing.
    pub fn lacks_beginning(&self) -> bool {
        self.first > self.start.index.saturating_add(1) && !self.marks.is_empty()
    }

    /// Whether the log starts with the first entry of the cluster.
    pub fn is_complete(&self) -> bool {
        self.first <= 1 && !self.marks.is_empty()
    }

    /// Returns the highest raft index that the files of the member `own` prove to be committed. This is normally the
    /// recorded commit index, `self.known`. A sole voter is its own majority, so all entries of its WAL count if that is
    /// undamaged. A membership change that may be uncommitted is ignored in deciding who votes.
    pub fn committed(&self, own: Option<MemberId>) -> u64 {
        let conf = match &self.change {
            Some(change) if change.index > self.known => &change.before,
            _ => &self.conf,
        };
        let is_only_voter = own.is_some_and(|own| conf.voters == [own.0]);
        if is_only_voter && self.whole { self.last().index } else { self.known }
    }
}

/// Reduces the `entries` of a WAL, in the order written, to the log that raft would see. A repeated index replaces that
/// entry and all later ones, and a gap drops everything before it. `start` is the raft snapshot from which the log starts.
/// Returns the index of the first remaining entry, and the entries.
fn effective_entries<'l, 'a>(
    entries: &'l [LoggedEntry<'a>],
    start: Position,
) -> (u64, Vec<&'l LoggedEntry<'a>>) {
    let (mut first, mut kept): (u64, Vec<&LoggedEntry<'_>>) = (0, Vec::new());
    for logged in entries {
        let index = logged.entry.index;
        let offset = index.checked_sub(first).and_then(|offset| usize::try_from(offset).ok());
        match offset {
            Some(offset) if !kept.is_empty() && offset <= kept.len() => kept.truncate(offset),
            _ => kept.clear(),
        }
        if kept.is_empty() {
            first = index;
        }
        kept.push(logged);
    }
    // A member that received a snapshot dropped its own entries. If some after the snapshot are still in its files,
    // they have terms before that of the leader that sent it.
    let is_after_snapshot = |logged: &&LoggedEntry<'_>| logged.entry.index > start.index;
    let stale =
        kept.iter().position(|logged| is_after_snapshot(logged) && logged.entry.term < start.term);
    kept.truncate(stale.unwrap_or(kept.len()));
    (first, kept)
}

/// Returns the term of a WAL entry and a hash of its type and data, by which the entries of different members are compared.
fn mark(logged: &LoggedEntry<'_>) -> Mark {
    let mut hasher = SipHasher13::new();
    let (kind, data) = (logged.entry.r#type.unwrap_or_default(), logged.entry.data);
    hasher.write_i32(kind);
    // Each member writes the first entries of a new log itself, and 3.7 omits an id of 0 where older releases write it.
    if kind == EntryType::ConfChange as i32
        && let Decoded::ConfChange(change) = Decoded::new(kind, data)
    {
        hasher.write_i32(change.r#type.unwrap_or_default());
        hasher.write_u64(change.node_id());
        hasher.write(change.context());
    } else {
        hasher.write(data);
    }
    Mark { term: logged.entry.term, digest: hasher.finish() }
}

/// Returns the ids of the current voters and learners of `membership`.
fn conf_of(membership: &Membership) -> Conf {
    let conf = membership.conf_state();
    Conf { voters: conf.voters.clone(), learners: conf.learners.clone() }
}

/// Facts about the database of a member, with its log applied, or of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateFacts {
    /// Index of the last applied entry, or `None` for a snapshot file.
    pub applied: Option<u64>,
    /// Term of that entry according to the db.
    pub term: Option<u64>,
    /// Index of the last entry in the db, with the log applied.
    pub contained: u64,
    /// The newest revision.
    pub revision: i64,
    /// When the newest revision was written.
    pub written: Bounds,
    /// The newest revision that is known to be committed.
    pub revision_committed: Option<i64>,
    /// Number of entries in the state that the member's own files do not prove to be committed.
    pub entries_uncommitted: u64,
    /// The revision to which the history is compacted, or −1 if it was never compacted.
    pub compact_revision: i64,
    /// Number of live keys, or `None` if they could not be counted.
    pub keys: Option<u64>,
    /// Names and URLs of the members. Do not use this to find out who votes.
    pub members: Vec<Member>,
    /// Former members.
    pub removed: Vec<MemberId>,
    /// Size of the database, in bytes.
    pub bytes: u64,
    /// Whether the alarm NOSPACE is active, which makes a cluster refuse writes.
    pub nospace: bool,
    /// Whether the server requires users to authenticate.
    pub auth: bool,
}

/// All facts about one path.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The path as the caller gave it.
    pub path: PathBuf,
    /// Whether the path is a file and not a member's dir.
    pub is_file: bool,
    /// The member that the log belongs to.
    pub member: Option<MemberId>,
    /// The cluster that the log belongs to.
    pub cluster: Option<ClusterId>,
    /// Facts about its log.
    pub log: Option<LogFacts>,
    /// The directory of its log.
    pub wal_dir: Option<PathBuf>,
    /// The directory of its log if the caller gave one, because the log is not in the data dir.
    pub given_wal_dir: Option<PathBuf>,
    /// Facts about its database, or `None` if that cannot be read.
    pub state: Option<StateFacts>,
    /// The diagnosis of this path alone, or the reason why it could not be read.
    pub judged: Result<Diagnosis, String>,
    /// The data that no server reads, and that the member lacks.
    pub strays: Vec<Stray>,
    /// If the path is no data dir, the one that it contains.
    pub inside: Option<PathBuf>,
    /// The files to move away before a server can start on this dir with all of its data. `None` if no server can.
    pub starts: Option<Vec<PathBuf>>,
    /// Whether this is a db without a log that lists none of the members of the other paths' cluster.
    pub stranger: bool,
    /// Whether a server is using the files.
    pub running: bool,
    /// Time of the last write to one of its files, in seconds since 1970.
    pub modified: Option<u64>,
}

impl Facts {
    /// The verdict on this path, or `None` if it could not be read.
    pub fn verdict(&self) -> Option<Verdict> {
        self.judged.as_ref().ok().map(|judged| judged.verdict)
    }

    /// The findings about this path alone.
    pub(crate) fn findings(&self) -> &[Finding] {
        self.judged.as_ref().map_or(&[], |judged| &judged.findings)
    }

    /// Returns the methods by which this input's data can be recovered, such as with or without its WAL, the best first.
    /// The list is empty if there is none or the input is unreadable.
    pub(crate) fn ways(&self) -> &[Way] {
        self.judged.as_ref().map_or(&[], |judged| &judged.ways)
    }

    /// Whether its diagnosis has a finding with this code.
    pub fn has(&self, code: Code) -> bool {
        let judged = self.judged.as_ref();
        judged.is_ok_and(|judged| judged.findings.iter().any(|finding| finding.code == code))
    }

    /// Returns whether the diagnosis found that the db contradicts the member's own WAL, through changed values or missing
    /// writes. Differences that were not rated as damage do not count.
    pub fn differs_from_log(&self) -> bool {
        let differs = |finding: &Finding| {
            finding.severity == Severity::Damage
                && matches!(
                    finding.code,
                    Code::ValueChanged
                        | Code::WriteNotInDb
                        | Code::RevisionsLost
                        | Code::LogDiffers
                )
        };
        self.judged.as_ref().is_ok_and(|judged| judged.findings.iter().any(differs))
    }

    /// Whether nothing was ever stored here, as far as the files show.
    pub fn has_nothing(&self) -> bool {
        self.verdict() == Some(Verdict::Empty) || self.is_new()
    }

    /// Returns whether this data dir is empty and offers nothing to recover, not even a db received from a leader. This is
    /// what etcd leaves when it is started on a wiped data dir and gets no data.
    pub(crate) fn is_emptied(&self) -> bool {
        self.verdict() == Some(Verdict::Empty) && self.ways().is_empty()
    }

    /// Whether this is the dir of a new member that never had a leader or a key.
    pub fn is_new(&self) -> bool {
        let new = |log: &LogFacts| {
            log.from_start
                && log.proposers.is_empty()
                && log.votes.iter().all(|(term, _)| *term <= 1)
        };
        let stored = self.state.as_ref().is_some_and(|state| state.revision > 1);
        !stored && self.log.as_ref().is_some_and(new)
    }

    /// Returns the facts about this input's db if its data can be recovered without salvage. `None` means that the input is
    /// unreadable, is too damaged, or has nothing to recover.
    pub fn usable(&self) -> Option<&StateFacts> {
        let judged = self.judged.as_ref().ok()?;
        let readable = judged.verdict < Verdict::SalvageOnly && !judged.ways.is_empty();
        self.state.as_ref().filter(|_| readable)
    }

    /// Returns whether this input has no usable db on which to replay its WAL. An empty db next to a WAL that began with a
    /// restore counts as lost too: etcd creates such a db when the restored one is missing.
    pub(crate) fn has_lost_db(&self) -> bool {
        self.usable().is_none_or(|state| state.revision <= 1 && self.has(Code::RestoredLog))
    }

    /// Returns the term and index of the last raft entry in the data that this input can recover, for ranking inputs by how
    /// recent they are. An unknown term is 0, which ranks lowest. Returns `None` if the db is unusable or has no applied
    /// index, as for a snapshot file.
    pub fn reach(&self) -> Option<Position> {
        let state = self.usable()?;
        let index = state.applied?;
        let term = self.log.as_ref().and_then(|log| {
            // A db can contain more than its log. Then its last entry is at least from the term of the log's last
            // entry.
            let last = log.last();
            let term_beyond_wal = || state.term.unwrap_or_default().max(last.term);
            log.term_at(index).or_else(|| (index > last.index).then(term_beyond_wal))
        });
        let term = term.or(state.term).unwrap_or_default();
        Some(Position { term, index })
    }

    /// The name of the member, if a database contains it.
    pub fn name(&self) -> Option<&str> {
        let (id, state) = (self.member?, self.state.as_ref()?);
        let own = state.members.iter().find(|member| member.id == id)?;
        Some(own.name.as_str()).filter(|name| !name.is_empty())
    }
}
