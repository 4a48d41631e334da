//! Says what a salvaged db lacks.

use std::{collections::BTreeSet, fmt::Display, path::Path};

use super::{Filled, damage::Damage, tail::Position};
use crate::{
    base::collections::set_of,
    base::finding::{Code, Finding, Place, Severity, counted, listed},
    base::{limits::Limits, progress::Progress, source::Source},
    error::Error,
    forensics::salvage::{BucketFrom, Doubt, Report},
    formats::bolt::Db,
    input::member::{Committed, Losses, SalvagedDb},
    input::replay,
    keyspace::mvcc::{KeySpace, Record},
    keyspace::schema::{Store, bucket},
    keyspace::snapshot::{Depth, verify_records},
};

/// Maximum number of ranges in one sentence.
const NAMED: usize = 10;

/// Collects the losses while a salvage runs.
pub(super) struct Account {
    damage: Damage,
    losses: Losses,
    /// What else the answer comes from besides the db.
    from_wal: Option<String>,
    /// Each of these means that the data is not proven to be complete.
    warnings: Vec<Finding>,
    /// Whether the compaction mark is the member's last one.
    knows_compaction: bool,
}

impl Account {
    pub fn new(path: &Path, damage: Damage) -> Self {
        let losses = Losses { path: path.to_path_buf(), ..Losses::default() };
        Self { damage, losses, from_wal: None, warnings: Vec::new(), knows_compaction: true }
    }

    fn warn(&mut self, message: impl Into<String>) {
        self.warnings.push(Finding::warning(Code::Salvaged, Place::File, message));
    }

    /// Notes that the db has no record at all.
    pub fn nothing_read(&mut self) {
        self.losses.wal_only = true;
        self.losses.committed = Some(Committed::default());
        self.warn("no record in the db can be read, so the current keys are unknown");
    }

    /// Notes which pages the salvage could not read.
    pub fn pages(&mut self, report: &Report) {
        let lost = report.pages.lost.iter().filter(|pages| pages.count > 0);
        let ranges =
            joined(lost.map(|it| (it.first.0, it.first.0.saturating_add(it.count - 1))), |page| {
                page.saturating_add(1)
            });
        let counts = ranges.iter().map(|(first, last)| (last - first).saturating_add(1));
        self.losses.lost_pages = Some(counts.fold(0, u64::saturating_add));
        if !ranges.is_empty() && !self.damage.is_cut {
            self.damage.cause = format!("{} of the db cannot be read", named("page", &ranges));
        }
        let settings = report.buckets.iter().find(|it| it.name == bucket::META);
        self.knows_compaction = settings.is_some_and(|it| it.from == BucketFrom::Tree)
            && report.source.tree.is_newest();
    }

    /// Notes what the saved records lack, if the WAL has supplied none.
    pub fn records(&mut self, report: &Report) {
        let keys = &report.keys;
        let warned = self.warnings.len();
        if keys.missing_below_mark {
            self.warn(
                "records from before the last compaction may be lost, so entire keys may be missing",
            );
        }
        // `finish` names the revisions that have no record at all.
        let partial = keys.holes.iter().filter_map(|hole| {
            let (after, before) = hole.after.zip(hole.before)?;
            (before.main.saturating_sub(after.main) <= 1).then_some((after.main, after.main))
        });
        let partial = joined(partial, |main| main.saturating_add(1));
        if !partial.is_empty() {
            self.warn(format!(
                "additional records from {} may be lost",
                named("revision", &partial)
            ));
        }
        if !report.source.tree.is_newest() || keys.holes.iter().any(|hole| hole.before.is_none()) {
            self.warn(format!("revisions after {} may be lost", report.revision));
        }
        for doubt in set_of(keys.runs.iter().map(|run| run.doubt)) {
            let runs = keys.runs.iter().filter(|run| run.doubt == doubt);
            let ranges = runs.map(|run| (run.first.revision.main, run.last.revision.main));
            let revisions = named("revision", &joined(ranges, |main| main.saturating_add(1)));
            self.warn(match doubt {
                Doubt::Zeros => format!("values in {revisions} contain zeros, which may indicate damage"),
                Doubt::Conflict => format!("two copies of {revisions} differ"),
                _ => format!(
                    "records from {revisions} were found outside the page tree and may be compacted or uncommitted"
                ),
            });
        }
        let may_lack_records = keys.hole_count > 0 || report.records.lost > 0;
        self.losses.complete = self.warnings.len() == warned && !may_lack_records;
    }

    /// Notes that a complete WAL has replaced the db.
    pub fn rebuilt(&mut self) {
        self.from_wal = Some("the WAL, which has every entry".to_owned());
        (self.losses.complete, self.knows_compaction, self.damage.distrust) = (true, true, None);
    }

    /// Notes what the WAL has supplied, and what it could not. The records of the revisions `left_out` are not in the db.
    pub fn filled(&mut self, filled: &Filled, left_out: &BTreeSet<i64>) {
        let Filled { mending, committed, .. } = filled;
        let records = counted(mending.from_logs, "record", "records");
        self.from_wal = Some(match mending.from_logs {
            0 => "the readable part of the db and from the WAL".to_owned(),
            _ => format!("the readable part of the db and from {records} in the WAL"),
        });
        (self.losses.records_from_wal, self.losses.complete) = (mending.from_logs, true);
        let guessed = &mut self.losses.guessed_versions;
        guessed.records.clone_from(&mending.guessed_records);
        guessed.keys = set_of(mending.doubtful_keys.iter().map(|key| key.0.clone()));
        guessed.replayed_after = mending.replayed_after;
        let open = mending.holes.iter().chain(&mending.unsettled);
        self.warnings.extend(open.map(|it| Finding { severity: Severity::Warning, ..it.clone() }));
        if !left_out.is_empty() {
            let ranges =
                joined(left_out.iter().map(|main| (*main, *main)), |it| it.saturating_add(1));
            let revisions = named("revision", &ranges);
            self.warn(format!(
                "records from {revisions} are omitted because their keys were changed or deleted at an unknown revision"
            ));
        }
        if filled.replayed > 0 && !mending.holes.is_empty() {
            self.replayed(mending.replayed_after, filled.start);
        }
        if committed.entries_uncommitted > 0 && !filled.commits_alone {
            self.losses.committed = Some(*committed);
            let entries = counted(committed.entries_uncommitted, "WAL entry is", "WAL entries are");
            self.warn(format!("{entries} included, but possibly uncommitted"));
        }
    }

    /// Notes that the WAL entries after `index` were applied to a db that ends at `revision`.
    pub fn replayed(&mut self, revision: i64, index: u64) {
        (self.losses.replayed_after, self.losses.db_index) = (Some(revision), Some(index));
    }

    /// The state to which WAL entries were applied, if that may lack records.
    pub fn unreliable_replay(&self) -> Option<Position> {
        let Losses { complete, replayed_after, db_index, .. } = self.losses;
        let start = Position { revision: replayed_after?, index: db_index? };
        (!complete || !self.warnings.is_empty()).then_some(start)
    }

    /// Notes that the changes after `end` were dropped.
    pub fn ended_at(&mut self, end: Position) {
        if self.losses.replayed_after == Some(end.revision) {
            (self.losses.replayed_after, self.losses.db_index) = (None, None);
        }
        self.warn(format!(
            "the history ends at revision {} because the outcome of WAL entry {} may depend on lost records",
            end.revision,
            end.index.saturating_add(1)
        ));
    }

    /// Notes why the WAL was not applied.
    pub fn not_applied(&mut self, why: impl Display) {
        self.warn(format!(
            "the newest changes may be missing because the WAL was not applied: {why}"
        ));
    }

    /// Checks the history of the final db `source`, and puts all losses into words.
    pub fn finish(
        mut self,
        source: Source,
        report: Option<replay::Report>,
        progress: &dyn Progress,
    ) -> Result<SalvagedDb, Error> {
        let limits = Limits::default();
        let db = Db::from_bytes(source.bytes(), limits)?;
        let mut missing = missing_revisions(&KeySpace::open(&Store::new(db))?, progress)?;
        if !missing.is_empty() {
            let revisions = named("revision", &missing);
            let fate = if self.knows_compaction { "lost" } else { "lost or compacted" };
            self.warn(format!(
                "the records from {revisions} are {fate}, so any key last written before then may show an outdated value"
            ));
        }
        missing.truncate(limits.max_findings);
        self.losses.missing_revisions = (!self.losses.wal_only).then_some(missing);
        if let Some(why) = self.damage.distrust.take() {
            self.warn(why);
        }
        if self.losses.complete && self.warnings.is_empty() {
            let findings = verify_records(&db, Depth::All, progress)?;
            if let Some(damage) = findings.into_iter().find(|it| it.severity == Severity::Damage) {
                self.warn(damage.message);
            }
        }
        self.losses.complete &= self.warnings.is_empty();
        if self.losses.complete {
            (self.losses.replayed_after, self.losses.db_index) = (None, None);
        } else {
            if let Some(revision) = self.losses.replayed_after {
                self.warn(format!(
                    "revisions after {revision} were rebuilt by applying the WAL to the incomplete db and may differ from the member's revisions"
                ));
            }
            self.warn(
                "a key, object or change that is absent from this output may still have existed",
            );
        }
        let findings = std::iter::once(self.headline()).chain(self.warnings).collect();
        Ok(SalvagedDb { source, report, losses: self.losses, findings })
    }

    fn headline(&self) -> Finding {
        let from = self.from_wal.as_deref().unwrap_or("what is left");
        let result = if self.losses.complete { ", and no record is missing" } else { "" };
        let message = format!("{}; the data comes from {from}{result}", self.damage.cause);
        Finding::damage(Code::Salvaged, Place::File, message)
    }
}

/// The ranges of revisions after the last compaction that have no record. Every revision but the first has one.
fn missing_revisions(
    space: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<Vec<(i64, i64)>, Error> {
    let (mut missing, mut last) = (Vec::new(), space.compact_revision().max(1));
    for item in space.bucket().into_iter().flat_map(|records| records.items()) {
        progress.go_on()?;
        let main = Record::key_of(&item?)?.revision.main;
        if main.saturating_sub(last) > 1 {
            missing.push((last + 1, main - 1));
        }
        last = last.max(main);
    }
    Ok(missing)
}

/// Joins the ascending `ranges` that touch or overlap. `next` returns the number after another.
fn joined<T: Copy + Ord>(ranges: impl Iterator<Item = (T, T)>, next: fn(T) -> T) -> Vec<(T, T)> {
    let mut joined: Vec<(T, T)> = Vec::new();
    for (first, last) in ranges {
        match joined.last_mut() {
            Some((_, end)) if first <= next(*end) => *end = last.max(*end),
            _ => joined.push((first, last)),
        }
    }
    joined
}

/// Formats ranges after their `noun`: `page 7`, or `pages 7 to 9, 12`.
fn named<T: Display + PartialEq>(noun: &str, ranges: &[(T, T)]) -> String {
    let ending = if matches!(ranges, [(first, last)] if first == last) { "" } else { "s" };
    let each = ranges.iter().map(|(first, last)| {
        if first == last { first.to_string() } else { format!("{first} to {last}") }
    });
    format!("{noun}{ending} {}", listed(each, NAMED))
}
