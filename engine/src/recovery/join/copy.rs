//! What can be read of one input: the rows and commits of its db, and the entries of its log.

use std::{collections::BTreeMap, path::Path};

use crate::{
    base::{ids::MemberId, progress::Progress, source::Source},
    forensics::salvage::{Commit, Readable},
    formats::pb::{etcdserverpb::Metadata, wire::EntryRef},
    formats::wal::{Kind, Log, Payload},
    input::member::RunLog,
    input::replay::{Line, RaftFiles},
    keyspace::schema::{MetaRecords, bucket, meta},
};

/// What a checksum of a whole file says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Digest {
    Absent,
    Matches,
    /// Any of its values may be wrong.
    Fails,
}

/// The files of an input.
pub(crate) struct Files<'a> {
    pub path: &'a Path,
    /// Without the entries of its WAL, which may have been overruled.
    pub db: Source,
    pub digest: Digest,
    pub wal: Option<&'a RaftFiles>,
    pub archived: Option<RunLog>,
}

#[derive(Clone, Copy)]
pub(super) struct Logged<'a> {
    pub entry: EntryRef<'a>,
    /// Counts the damaged places before it. Within a piece, no entry was replaced unseen.
    pub piece: u32,
    /// The checksum of the first record after damage lacks its start.
    pub is_checked: bool,
}

pub(crate) struct Copy<'a> {
    pub(super) files: &'a Files<'a>,
    pub(super) db: Readable<'a>,
    /// Ascending, each index at most once.
    pub(super) log: Vec<Logged<'a>>,
    /// For each term, an index up to which the log of its leader was committed.
    pub(super) committed: BTreeMap<u64, u64>,
    pub(super) owner: Option<Metadata>,
    /// Whether its log shows that the cluster began with an empty store.
    pub(super) began_empty: bool,
    pub(super) line: Line,
}

impl<'a> Copy<'a> {
    /// Returns `None` for a big-endian db, or if the work was interrupted.
    pub fn read(files: &'a Files<'a>, progress: &dyn Progress) -> Option<Self> {
        let db = Readable::of(files.db.bytes(), progress).ok()?;
        let settings = settings(&db.commits);
        let line = settings.cluster_version.as_deref().and_then(Line::of).unwrap_or(Line::V3_4);
        let (log, committed) = Default::default();
        let mut copy = Self { files, db, log, committed, owner: None, began_empty: false, line };
        for entry in files.archived.iter().flat_map(RunLog::entries) {
            copy.push(Logged { entry, piece: 0, is_checked: true });
            copy.commit(entry.term, entry.index);
        }
        let applied = copy.commits().filter_map(|commit| Some((commit.term?, commit.index)));
        for (term, index) in Vec::from_iter(applied) {
            copy.commit(term, index);
        }
        if let Some((wal, log)) =
            files.wal.map(|wal| (wal, wal.as_log())).filter(|(_, log)| copy.may_own(log))
        {
            copy.add_entries(log);
            copy.add_commits(wal, log);
            copy.line = Line::detect(&settings, &log.clone().bridged(u64::MAX));
        }
        Some(copy)
    }

    /// Whether nothing shows that `log` is from another cluster than the db, or from before a restore.
    fn may_own(&self, log: &Log<'_>) -> bool {
        let owner = owner(log).map(|it| MemberId(it.node_id()).to_string().into_bytes());
        let lists = |commit: &Commit| {
            let [now, former] = [bucket::MEMBERS, bucket::MEMBERS_REMOVED]
                .map(|it| commit.table(it).filter(|it| it.gaps.is_empty()));
            let (owner, now) = (owner.as_ref()?, now.filter(|it| !it.records.is_empty())?);
            Some(now.records.contains_key(owner) || former?.records.contains_key(owner))
        };
        // From an empty store, each revision takes an entry.
        let is_restored = |commit: &Commit| {
            commit.revision.unwrap_or(commit.marks.least).unsigned_abs().saturating_sub(1)
                > commit.index
        };
        self.db.commits.iter().find_map(lists) != Some(false)
            && !(began_empty(log) && self.commits().any(is_restored))
    }

    fn add_entries(&mut self, log: &Log<'a>) {
        (self.owner, self.began_empty) = (owner(log), began_empty(log));
        for logged in &log.entries {
            self.push(Logged { entry: logged.entry, piece: 0, is_checked: true });
        }
        let Some(behind) = &log.behind else { return };
        let (mut gaps, mut piece) = (behind.gaps.iter().peekable(), 0);
        for (at, logged) in behind.entries.iter().enumerate() {
            let mut is_checked = true;
            while let Some(gap) = gaps.next_if(|gap| gap.entries_before <= at) {
                piece += u32::from(gap.lost != Some(0));
                is_checked = gap.to.offset != logged.offset;
            }
            self.push(Logged { entry: logged.entry, piece, is_checked });
        }
    }

    fn add_commits(&mut self, wal: &'a RaftFiles, log: &Log<'a>) {
        let segments = wal.segments();
        let stretches = log.stretches.iter().chain(log.behind.iter().flat_map(|it| &it.stretches));
        let records = stretches.flat_map(|stretch| stretch.records(&segments));
        for record in records.filter(|record| record.kind != Kind::ENTRY) {
            match record.payload() {
                Ok(Payload::State(state)) => self.commit(state.term(), state.commit()),
                Ok(Payload::Snapshot(mark)) => self.commit(mark.term(), mark.index()),
                _ => {}
            }
        }
    }

    fn push(&mut self, logged: Logged<'a>) {
        while self.log.pop_if(|last| last.entry.index >= logged.entry.index).is_some() {}
        self.log.push(logged);
    }

    fn commit(&mut self, term: u64, index: u64) {
        let known = self.committed.entry(term).or_default();
        *known = index.max(*known);
    }

    /// The commits that certainly belong to its history.
    pub(super) fn commits(&self) -> impl Iterator<Item = &Commit> {
        self.db.commits.iter().filter(|commit| !commit.is_free)
    }

    /// Its entries up to `index`.
    pub(super) fn to(&self, index: u64) -> &[Logged<'a>] {
        self.log.split_at(self.log.partition_point(|it| it.entry.index <= index)).0
    }

    pub(super) fn at(&self, index: u64) -> Option<&Logged<'a>> {
        self.to(index).last().filter(|it| it.entry.index == index)
    }

    /// The last entry that its files show to be committed.
    pub(crate) fn known(&self) -> u64 {
        self.committed.values().copied().chain(self.commits().map(|it| it.index)).fold(0, u64::max)
    }

    /// Forgets its entries after `index`.
    pub(crate) fn end_at(&mut self, index: u64) {
        self.log.truncate(self.to(index).len());
    }

    /// The last entry that its db or its log has.
    pub(crate) fn reach(&self) -> u64 {
        let logged = self.log.last().map_or(0, |last| last.entry.index);
        self.commits().map(|commit| commit.index).fold(logged, u64::max)
    }
}

fn owner(log: &Log<'_>) -> Option<Metadata> {
    log.metadata.or(log.behind.as_ref().and_then(|behind| behind.metadata))
}

/// The first hard state of a restore votes for a member.
fn began_empty(log: &Log<'_>) -> bool {
    log.first_state.is_some_and(|it| (it.term(), it.vote()) == (1, 0))
}

/// The settings that tell the release of a server.
fn settings(commits: &[Commit]) -> MetaRecords {
    let version = commits.iter().find_map(|commit| {
        commit.table(bucket::CLUSTER)?.records.get(meta::CLUSTER_VERSION.as_bytes())
    });
    MetaRecords {
        consistent_index: commits.first().map(|commit| commit.index),
        term: commits.first().and_then(|commit| commit.term),
        cluster_version: version.map(|text| String::from_utf8_lossy(text).into_owned()),
        ..MetaRecords::default()
    }
}
