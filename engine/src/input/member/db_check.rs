//! Checks a member's db file before its WAL is applied, and answers the questions about that file.

use super::{Error, Opened, wal_state::ReplayOutcome};
use crate::{
    base::finding::{self, Code, Finding, Place, Purpose},
    base::{limits::Limits, progress::Progress, source::Source},
    formats::bolt,
    input::datadir::{MemberFiles, is_blank},
    input::replay::{Base, DbMembers},
    keyspace::schema::{MetaRecords, Store, bucket, meta},
    keyspace::snapshot::{Depth, Image, verify_records},
};

/// Describes the condition of a member's database file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DbState {
    /// Pages, records and history are sound, as far as they were checked.
    Sound,
    /// The file does not exist.
    Missing,
    /// The file contains only zeros.
    Blank,
    /// There is no valid meta page.
    Unreadable,
    /// Pages or records are damaged.
    Damaged,
}

/// The result of checking a member's database file.
#[derive(Debug)]
pub(super) struct DbCheck {
    pub state: DbState,
    /// The records of its bucket `meta`, if they can be read.
    pub meta: Option<MetaRecords>,
    /// Its members, if it is sound and has a log.
    pub members: Option<DbMembers>,
    /// The findings in the file, if the state was created without it.
    pub findings_hidden_by_replay: Vec<Finding>,
    /// The findings in its pages, or `None` if they were not checked.
    pub page_findings: Option<Vec<Finding>>,
    /// Whether it has a stored freelist.
    pub has_freelist: bool,
    /// Why it cannot be opened, if it is unreadable.
    pub open_error: Option<bolt::Error>,
}

impl DbCheck {
    pub fn new(state: DbState) -> Self {
        Self {
            state,
            meta: None,
            members: None,
            findings_hidden_by_replay: Vec::new(),
            page_findings: None,
            has_freelist: false,
            open_error: None,
        }
    }

    /// Records that the WAL disproves the consistent index, so that nothing relies on it.
    pub fn reject_consistent_index(&mut self) {
        let Some(index) = self.meta.as_mut().and_then(|meta| meta.consistent_index.take()) else {
            return;
        };
        let place = Place::Record { bucket: bucket::META, key: meta::CONSISTENT_INDEX.into() };
        let message = format!(
            "the consistent index is {index}, but the db lacks the writes of earlier WAL entries"
        );
        self.findings_hidden_by_replay.push(Finding::damage(Code::ValueChanged, place, message));
        (self.state, self.members) = (DbState::Damaged, None);
    }

    /// Forgets the findings in the file. Whoever reads an unmodified db meets its damage, so the
    /// check need not report that too.
    pub fn drop_hidden_findings(&mut self) {
        self.findings_hidden_by_replay.clear();
    }
}

/// Parses a member's db file, ignoring a checksum at its end.
pub(super) fn parse_member_db(file: &Source) -> Result<bolt::Db<'_>, bolt::Error> {
    let db_bytes = Image::of_member(file.bytes()).database();
    Image::without_trailer(db_bytes).db(Limits::default())
}

/// Checks the pages of a db that can be opened. Without a WAL, nothing is applied, and later steps
/// check the file.
pub(super) fn check_pages_before_replay(
    member_files: &MemberFiles,
    db_file: Option<&Source>,
    progress: &dyn Progress,
) -> Result<Option<Vec<Finding>>, Error> {
    let has_wal = !member_files.segments.is_empty();
    match db_file.map(parse_member_db) {
        Some(Ok(db)) if has_wal => Ok(Some(bolt::check::check(&db, progress)?)),
        _ => Ok(None),
    }
}

/// How much of a db is checked before a replay.
#[derive(Clone, Copy)]
pub(super) enum CheckScope {
    PagesOnly,
    PagesAndRecords(Depth),
}

/// Determines the condition of a member's db file. `page_findings` comes from
/// [`check_pages_before_replay`], and is `None` if that checked nothing. The records are only
/// checked if `scope` asks for it and the pages are intact.
pub(super) fn check_db(
    db_file: Option<&Source>,
    page_findings: Option<Vec<Finding>>,
    scope: CheckScope,
    progress: &dyn Progress,
) -> Result<DbCheck, Error> {
    let Some(db_file) = db_file else { return Ok(DbCheck::new(DbState::Missing)) };
    if is_blank(db_file.bytes()) {
        return Ok(DbCheck::new(DbState::Blank));
    }
    let db = match parse_member_db(db_file) {
        Ok(db) => db,
        Err(error) => {
            return Ok(DbCheck { open_error: Some(error), ..DbCheck::new(DbState::Unreadable) });
        }
    };

    let meta = MetaRecords::read(&Store::new(db)).ok().map(|(meta, _)| meta);
    let Some(page_findings) = page_findings else {
        // The db counts as intact until a later step checks it.
        return Ok(DbCheck { meta, ..DbCheck::new(DbState::Sound) });
    };

    let is_damage = |finding: &Finding| finding.hinders(Purpose::Serving);
    let mut findings = page_findings.clone();
    if let CheckScope::PagesAndRecords(depth) = scope
        && !page_findings.iter().any(is_damage)
    {
        let record_findings = verify_records(&db, depth, progress)?;
        findings.extend(record_findings.into_iter().filter(is_damage));
        finding::sort(&mut findings);
    }

    let is_damaged = findings.iter().any(is_damage);
    Ok(DbCheck {
        state: if is_damaged || meta.is_none() { DbState::Damaged } else { DbState::Sound },
        meta,
        members: if is_damaged { None } else { DbMembers::read(&Store::new(db)) },
        findings_hidden_by_replay: findings,
        page_findings: Some(page_findings),
        has_freelist: db.meta().freelist.is_some(),
        open_error: None,
    })
}

impl Opened {
    fn db_check(&self) -> Option<&DbCheck> {
        self.wal_state.as_ref().map(|wal| &wal.db_check)
    }

    /// Returns the condition of the member's database file, or `None` if the WAL was not read.
    pub fn db_state(&self) -> Option<DbState> {
        self.db_check().map(|check| check.state)
    }

    /// Why the member's database file cannot be opened, for example because it is big-endian.
    pub(crate) fn db_error(&self) -> Option<&bolt::Error> {
        self.db_check()?.open_error.as_ref()
    }

    /// The findings in the member's database file that are not visible in the resulting state.
    pub(crate) fn file_findings(&self) -> &[Finding] {
        self.db_check().map_or(&[], |check| &check.findings_hidden_by_replay)
    }

    /// Returns the findings in the pages of the resulting state, if opening has shown that these
    /// pages are intact. `None` means that the caller must check them.
    pub fn known_pages(&self) -> Option<&[Finding]> {
        let wal = self.wal_state.as_ref()?;
        let is_db_intact = wal.db_check.state == DbState::Sound;
        let harmless_findings =
            if is_db_intact { wal.db_check.page_findings.as_deref() } else { None };
        let is_reading_own_db = self.db_before_rebuild().is_none();

        // A db that was built or patched in memory has no findings. Those of the check describe the
        // file, and `file_findings` reports them.
        let no_findings: &[Finding] = &[];
        match &wal.replay_outcome {
            ReplayOutcome::Replayed(replay) => {
                let is_intact_and_patched = replay.applied > 0 && harmless_findings.is_some();
                match replay.base {
                    Base::Db if is_intact_and_patched => Some(no_findings),
                    Base::Db => harmless_findings,
                    Base::Empty => Some(no_findings),
                    // A db from the leader has not been checked.
                    Base::Received(_) => None,
                }
            }
            ReplayOutcome::Failed(_) if is_reading_own_db => harmless_findings,
            ReplayOutcome::Failed(_) | ReplayOutcome::DbDamaged => None,
        }
    }

    /// The `meta` records in the member's db file, before the WAL was applied. `None` if they
    /// cannot be read.
    pub(crate) fn meta_on_disk(&self) -> Option<&MetaRecords> {
        self.db_check()?.meta.as_ref()
    }

    /// The number of learners in the member's db file; 0 unless that file is intact.
    pub(crate) fn learners_on_disk(&self) -> usize {
        let members = self.db_check().and_then(|check| check.members.as_ref());
        members.map_or(0, |members| members.learners())
    }

    /// The findings in the pages that bbolt visits when it opens the member's db file. It visits
    /// none if the file has a stored freelist.
    pub(crate) fn startup_page_findings(&self) -> &[Finding] {
        let bbolt_scans_pages_on_open = |check: &DbCheck| !check.has_freelist;
        match self.db_check() {
            Some(check) if bbolt_scans_pages_on_open(check) => {
                check.page_findings.as_deref().unwrap_or_default()
            }
            _ => &[],
        }
    }

    /// Whether the consistent index of the member's db file could be read. Only then is it known
    /// whether the WAL reaches it.
    pub(crate) fn has_db_index(&self) -> bool {
        self.meta_on_disk().is_some_and(|meta| meta.consistent_index.is_some())
    }
}
