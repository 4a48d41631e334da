//! Says what a salvaged db lacks.

use std::{collections::BTreeSet, fmt::Display, ops::RangeInclusive, path::Path};

use super::{
    DbFilledFromWal,
    damage::InputDamage,
    tail::{DoubtfulReplay, ReplayPosition},
};
use crate::{
    base::finding::{Code, Exemption, Finding, Place, Severity, comma_list_up_to, counted},
    base::{limits::Limits, progress::Progress, source::Source},
    error::Error,
    forensics::salvage::{BucketFrom, Doubt, LostData, Report},
    formats::bolt::Db,
    input::member::{Assumptions, Committed, Losses, Proof, SalvagedDb},
    input::replay,
    keyspace::mvcc::{KeyName, KeySpace, Record},
    keyspace::schema::{Store, bucket},
    keyspace::snapshot::{Depth, verify_records},
};

const MAX_RANGES_PER_MESSAGE: usize = 10;

/// Collects the losses while a salvage runs.
pub(super) struct LossTracker {
    damage: InputDamage,
    losses: Losses,
    /// Set if the answer does not come from the db alone.
    data_source: Option<String>,
    /// Each of these means that the data is not proven to be complete.
    warnings: Vec<Finding>,
    /// Whether nothing is missing beyond what `warnings` lists.
    are_losses_listed: bool,
    may_compaction_be_stale: bool,
    lost_data: LostData,
    /// The state to which WAL entries were applied.
    replay_start: Option<ReplayPosition>,
}

impl LossTracker {
    pub fn new(path: &Path, damage: InputDamage) -> Self {
        let losses = Losses { path: path.to_path_buf(), ..Losses::default() };
        Self {
            damage,
            losses,
            data_source: None,
            warnings: Vec::new(),
            are_losses_listed: false,
            may_compaction_be_stale: false,
            lost_data: LostData::default(),
            replay_start: None,
        }
    }

    /// Adds a warning. Any warning makes the data count as incomplete.
    fn warn_incomplete(&mut self, message: impl Into<String>) {
        self.warnings.push(Finding::warning(Code::Salvaged, Place::File, message));
    }

    pub fn note_unreadable_db(&mut self) {
        self.losses.wal_only = true;
        self.losses.committed = Some(Committed::default());
        self.warn_incomplete("no record in the db can be read, so the current keys are unknown");
    }

    /// Notes the unreadable pages of the db, and the records and revisions that its damage leaves
    /// in doubt.
    pub fn note_lost_pages(&mut self, salvage_report: &Report) {
        let page_ranges = lost_page_ranges(salvage_report);
        let page_counts =
            page_ranges.iter().map(|range| (range.end() - range.start()).saturating_add(1));
        self.losses.lost_pages = Some(page_counts.fold(0, u64::saturating_add));

        if !page_ranges.is_empty() && !self.damage.is_file_incomplete {
            let pages = format_ranges("page", &page_ranges);
            self.damage.cause = format!("{pages} of the db cannot be read");
        }

        let meta_bucket = salvage_report.buckets.iter().find(|bucket| bucket.name == bucket::META);
        let is_meta_in_tree = meta_bucket.is_some_and(|bucket| bucket.from == BucketFrom::Tree);
        let is_newest_tree = salvage_report.source.tree.is_newest();
        self.may_compaction_be_stale = !is_meta_in_tree || !is_newest_tree;

        self.lost_data = LostData::of(salvage_report);
        let runs = salvage_report.keys.runs.iter();
        let suspect_runs = runs.filter(|run| matches!(run.doubt, Doubt::Zeros | Doubt::Conflict));
        let assumptions = &mut self.losses.assumptions;
        assumptions.suspect_records =
            suspect_runs.map(|run| run.first.revision..=run.last.revision).collect();
        assumptions.incomplete_revisions.add(salvage_report.incomplete_revisions());
    }

    /// Notes what the saved records lack, if the WAL has supplied none.
    pub fn note_lost_records(&mut self, salvage_report: &Report) {
        let keys = &salvage_report.keys;

        if keys.missing_below_mark {
            self.warn_incomplete("keys written before the last compaction may be missing");
        }
        self.warn_of_incomplete_revisions(salvage_report);

        let mut revisions_following_gaps = keys.holes.iter().map(|gap| gap.before);
        let has_gap_at_end = revisions_following_gaps.any(|revision| revision.is_none());
        let is_newest_tree = salvage_report.source.tree.is_newest();
        if !is_newest_tree || has_gap_at_end {
            self.warn_incomplete(format!(
                "revisions after {} may be lost",
                salvage_report.revision
            ));
        }
        self.losses.assumptions.is_consistent_index_assumed = has_gap_at_end;
        self.warn_of_unverified_records(salvage_report);

        for table in self.lost_data.tables.clone() {
            self.warn_incomplete(format!("the bucket {table} may lack records"));
        }

        let may_lack_records = keys.hole_count > 0 || salvage_report.records.lost > 0;
        self.are_losses_listed = !may_lack_records;
    }

    /// Warns of the revisions that may have lost their last records. [`Self::finish`] names the
    /// revisions that have no record at all.
    fn warn_of_incomplete_revisions(&mut self, salvage_report: &Report) {
        let incomplete_revisions = salvage_report.keys.holes.iter().filter_map(|gap| {
            let preceding_revision = gap.after?.main;
            let following_revision = gap.before?.main;
            let skips_no_revision = following_revision.saturating_sub(preceding_revision) <= 1;
            skips_no_revision.then_some(preceding_revision..=preceding_revision)
        });

        let ranges = merge_revision_ranges(incomplete_revisions);
        if !ranges.is_empty() {
            let revisions = format_ranges("revision", &ranges);
            self.warn_incomplete(format!("additional records from {revisions} may be lost"));
        }
    }

    /// Adds one warning for each kind of [`Doubt`], with the revisions that it concerns.
    fn warn_of_unverified_records(&mut self, salvage_report: &Report) {
        let unverified_ranges = &salvage_report.keys.runs;

        for reason in BTreeSet::from_iter(unverified_ranges.iter().map(|records| records.doubt)) {
            let ranges = unverified_ranges
                .iter()
                .filter(|records| records.doubt == reason)
                .map(|records| records.first.revision.main..=records.last.revision.main);
            let revisions = format_ranges("revision", &merge_revision_ranges(ranges));

            let message = match reason {
                Doubt::Zeros => {
                    format!("values in {revisions} contain zeros, which may indicate damage")
                }
                Doubt::Conflict => format!("two copies of {revisions} differ"),
                Doubt::Unattached | Doubt::Freed | Doubt::LaterLost | Doubt::Replayed => format!(
                    "records from {revisions} were found outside the page tree and may be compacted or uncommitted"
                ),
            };
            self.warn_incomplete(message);
        }
    }

    /// Notes that a complete WAL has replaced the db, which removes the doubts about its records.
    pub fn note_rebuilt_from_wal(&mut self) {
        self.data_source = Some("the WAL, which has every entry".to_owned());
        self.are_losses_listed = true;
        self.may_compaction_be_stale = false;
        self.damage.distrust_reason = None;
        self.losses.assumptions = Assumptions::default();
    }

    /// Notes what the WAL has supplied, and what it could not.
    pub fn note_filled_from_wal(
        &mut self,
        filled: &DbFilledFromWal,
        dropped_revisions: &BTreeSet<i64>,
    ) {
        let merge_report = &filled.merge_report;
        self.note_records_from_wal(merge_report.records_only_in_wal);
        self.are_losses_listed = true;

        let assumptions = &mut self.losses.assumptions;
        assumptions.joined_records.clone_from(&merge_report.unproven_records);
        assumptions.keys_with_assumed_versions = BTreeSet::from_iter(
            merge_report.unverified_keys.iter().map(|KeyName(key)| key.clone()),
        );
        assumptions.last_joined_revision = merge_report.replay_start_revision;
        assumptions.is_consistent_index_assumed = merge_report.is_replay_start_assumed;

        for unresolved in merge_report.missing_data.iter().chain(&merge_report.unverified_data) {
            self.warnings.push(Finding { severity: Severity::Warning, ..unresolved.clone() });
        }
        self.warn_of_omitted_revisions(dropped_revisions);

        let is_replay_doubtful =
            filled.replayed_entry_count > 0 && !merge_report.missing_data.is_empty();
        if is_replay_doubtful {
            self.note_replay_start(merge_report.replay_start_revision, filled.replay_start_index);
        }

        let uncommitted_count = filled.commit_status.entries_uncommitted;
        if uncommitted_count > 0 && !filled.commits_all_entries {
            self.losses.committed = Some(filled.commit_status);
            let entries = counted(uncommitted_count, "WAL entry is", "WAL entries are");
            self.warn_incomplete(format!("{entries} included, but possibly uncommitted"));
        }
    }

    fn note_records_from_wal(&mut self, record_count: u64) {
        self.losses.records_from_wal = record_count;

        let records = counted(record_count, "record", "records");
        self.data_source = Some(match record_count {
            // The WAL has only added entries that are newer than the db.
            0 => "the readable part of the db and from the WAL".to_owned(),
            _ => format!("the readable part of the db and from {records} in the WAL"),
        });
    }

    fn warn_of_omitted_revisions(&mut self, dropped_revisions: &BTreeSet<i64>) {
        if dropped_revisions.is_empty() {
            return;
        }

        let ranges = dropped_revisions.iter().map(|&revision| revision..=revision);
        let revisions = format_ranges("revision", &merge_revision_ranges(ranges));
        self.warn_incomplete(format!(
            "records from {revisions} are omitted because their keys were changed or deleted at an unknown revision"
        ));
    }

    pub fn note_replay_start(&mut self, db_revision: i64, consistent_index: u64) {
        self.losses.replayed_after = Some(db_revision);
        self.replay_start = Some(ReplayPosition { revision: db_revision, index: consistent_index });
    }

    fn is_complete(&self) -> bool {
        self.are_losses_listed && self.warnings.is_empty()
    }

    /// Describes the replay if entries were applied to a db that may lack records.
    pub fn replay_on_incomplete_db(&self) -> Option<DoubtfulReplay> {
        Some(DoubtfulReplay {
            start: self.replay_start.filter(|_| !self.is_complete())?,
            is_start_assumed: self.assumptions().is_consistent_index_assumed,
            lost: self.lost_data.clone(),
        })
    }

    pub fn note_last_proven(&mut self, last_proven: Option<ReplayPosition>) {
        self.losses.assumptions.last_proven_revision = last_proven.map(|it| it.revision);
    }

    pub fn assumptions(&self) -> &Assumptions {
        &self.losses.assumptions
    }

    pub fn has_assumed_records(&self) -> bool {
        let assumptions = self.assumptions();
        assumptions.last_proven_revision.is_some()
            || assumptions.joined_records.values().any(|proof| *proof == Proof::Assumed)
    }

    /// Remembers how many entries of `replay` up to `last_kept` may be uncommitted. Once its result
    /// is written to a db, all of it looks committed.
    pub fn keep_commit_status(
        &mut self,
        replay: &replay::Report,
        last_kept: Option<ReplayPosition>,
    ) {
        let last_index = last_kept.map_or(replay.applied_to(), |position| position.index);
        let dropped_count = replay.applied_to().saturating_sub(last_index);
        let entries_uncommitted = replay.entries_uncommitted().saturating_sub(dropped_count);
        if entries_uncommitted > 0 {
            let revision_committed = Some(replay.revision_committed);
            self.losses
                .committed
                .get_or_insert(Committed { entries_uncommitted, revision_committed });
        }
    }

    /// Warns that the assumed records were dropped, and that the history ends at `last_kept`.
    pub fn note_dropped_assumptions(&mut self, last_kept: Option<ReplayPosition>) {
        let records = self.losses.assumptions.joined_records.values();
        let dropped_count = records.filter(|proof| **proof == Proof::Assumed).count() as u64;
        if dropped_count > 0 {
            self.note_records_from_wal(self.losses.records_from_wal.saturating_sub(dropped_count));
            let changes = counted(dropped_count, "inferred change is", "inferred changes are");
            self.warn_incomplete(format!(
                "{changes} omitted from the history, because the files do not prove the revision"
            ));
        }

        let Some(last_kept) = last_kept else { return };
        self.losses.replayed_after.take_if(|start| *start == last_kept.revision);
        self.warn_incomplete(format!(
            "the history ends at revision {} because the outcome of WAL entry {} may depend on lost records",
            last_kept.revision,
            last_kept.index.saturating_add(1)
        ));
    }

    pub fn note_wal_not_applied(&mut self, reason: impl Display) {
        self.warn_incomplete(format!(
            "the newest changes may be missing because the WAL was not applied: {reason}"
        ));
    }

    /// Checks the history of the final db, and puts all losses into words.
    pub fn finish(
        mut self,
        db_file: Source,
        replay: Option<replay::Report>,
        progress: &dyn Progress,
    ) -> Result<SalvagedDb, Error> {
        let db = Db::from_bytes(db_file.bytes(), Limits::default())?;
        let key_space = KeySpace::open(&Store::new(db))?;
        self.note_missing_revisions(find_missing_revisions(&key_space, progress)?);

        if let Some(reason) = self.damage.distrust_reason.take() {
            self.warn_incomplete(reason);
        }
        if self.is_complete() {
            let mut findings = verify_records(&db, Depth::All, progress)?.into_iter();
            if let Some(damage) = findings.find(|finding| finding.severity == Severity::Damage) {
                self.warn_incomplete(damage.message);
            }
        }

        self.losses.complete = self.is_complete();
        if self.losses.complete {
            self.losses.replayed_after = None;
        } else {
            self.warn_of_incomplete_data();
        }

        let findings = std::iter::once(self.summary_finding()).chain(self.warnings).collect();
        Ok(SalvagedDb { source: db_file, report: replay, losses: self.losses, findings })
    }

    /// Warns of the revisions that have no record, and lists them in the losses.
    fn note_missing_revisions(&mut self, ranges: Vec<RangeInclusive<i64>>) {
        if !ranges.is_empty() {
            let revisions = format_ranges("revision", &ranges);
            let status = if self.may_compaction_be_stale { "lost or compacted" } else { "lost" };
            self.warn_incomplete(format!(
                "the records from {revisions} are {status}, so any key last written before then may show an outdated value"
            ));
        }

        self.losses.assumptions.incomplete_revisions.add(ranges.iter().cloned());
        let has_readable_db = !self.losses.wal_only;
        if has_readable_db {
            let reported_ranges = ranges.into_iter().take(Limits::default().max_findings);
            self.losses.missing_revisions =
                Some(reported_ranges.map(RangeInclusive::into_inner).collect());
        }
    }

    fn warn_of_incomplete_data(&mut self) {
        if let Some(revision) = self.losses.replayed_after {
            self.warn_incomplete(format!(
                "revisions after {revision} were rebuilt by applying the WAL to the incomplete db and may differ from the member's revisions"
            ));
        }
        self.warn_incomplete("anything absent from this output may still have existed");
    }

    /// Returns the first finding, which names the damage and says where the data comes from.
    fn summary_finding(&self) -> Finding {
        let data_source = self.data_source.as_deref().unwrap_or("what is left");
        let completeness = if self.losses.complete { ", and no record is missing" } else { "" };
        let message =
            format!("{}; the data comes from {data_source}{completeness}", self.damage.cause);
        Finding::damage(Code::Salvaged, Place::File, message)
            .exempt_if(self.losses.complete, Exemption::ContentVerified)
    }
}

fn lost_page_ranges(salvage_report: &Report) -> Vec<RangeInclusive<u64>> {
    let ranges = salvage_report.pages.lost.iter().filter(|pages| pages.count > 0).map(|pages| {
        let first_page = pages.first.0;
        first_page..=first_page.saturating_add(pages.count - 1)
    });
    merge_adjacent_ranges(ranges, |page| page.saturating_add(1))
}

/// Returns the ranges of revisions after the last compaction that have no record. In an intact db,
/// every revision but the first has one.
fn find_missing_revisions(
    key_space: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<Vec<RangeInclusive<i64>>, Error> {
    const EMPTY_STORE_REVISION: i64 = 1;
    let mut missing = Vec::new();
    let mut highest_seen = key_space.compact_revision().max(EMPTY_STORE_REVISION);

    for item in key_space.bucket().into_iter().flat_map(|records| records.items()) {
        progress.go_on()?;

        let revision = Record::key_of(&item?)?.revision.main;
        let skips_revisions = revision.saturating_sub(highest_seen) > 1;
        if skips_revisions {
            missing.push(highest_seen + 1..=revision - 1);
        }
        highest_seen = highest_seen.max(revision);
    }
    Ok(missing)
}

fn merge_revision_ranges(
    ascending_ranges: impl Iterator<Item = RangeInclusive<i64>>,
) -> Vec<RangeInclusive<i64>> {
    merge_adjacent_ranges(ascending_ranges, |revision| revision.saturating_add(1))
}

/// Merges the ranges that touch or overlap.
fn merge_adjacent_ranges<T: Copy + Ord>(
    ascending_ranges: impl Iterator<Item = RangeInclusive<T>>,
    successor: fn(T) -> T,
) -> Vec<RangeInclusive<T>> {
    let mut merged: Vec<RangeInclusive<T>> = Vec::new();
    for range in ascending_ranges {
        match merged.last_mut() {
            Some(previous) if *range.start() <= successor(*previous.end()) => {
                let merged_end = *range.end().max(previous.end());
                *previous = *previous.start()..=merged_end;
            }
            _ => merged.push(range),
        }
    }
    merged
}

/// Formats ranges after their `noun`: `page 7`, or `pages 7 to 9, 12`.
fn format_ranges<T: Display + PartialEq>(noun: &str, ranges: &[RangeInclusive<T>]) -> String {
    let is_single_number = |range: &RangeInclusive<T>| range.start() == range.end();
    let plural_suffix = if matches!(ranges, [range] if is_single_number(range)) { "" } else { "s" };

    let formatted_ranges = ranges.iter().map(|range| {
        if is_single_number(range) {
            range.start().to_string()
        } else {
            format!("{} to {}", range.start(), range.end())
        }
    });
    format!("{noun}{plural_suffix} {}", comma_list_up_to(formatted_ranges, MAX_RANGES_PER_MESSAGE))
}
