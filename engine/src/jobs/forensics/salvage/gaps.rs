//! Records in a saved db what it lacks, so that a later recovery does not take it for complete.

use super::log::SavedDb;
use crate::{
    base::limits::Limits,
    error::{Cause, Error},
    forensics::salvage::{BucketFrom, Report},
    formats::bolt::Db,
    keyspace::mvcc::KeySpace,
    keyspace::schema::{Store, bucket, salvaged::SalvageRecord},
};

/// Adds a [`SalvageRecord`] to `saved`, unless nothing is lost. `report` describes the db before
/// the WAL was applied, and `earlier` is the record of a source that was itself salvaged.
pub(super) fn record_gaps(
    saved: &mut SavedDb,
    report: &Report,
    earlier: Option<SalvageRecord>,
    may_any_record_be_wrong: bool,
    limits: Limits,
) -> Result<(), Error> {
    let db = Db::from_bytes(saved.source.bytes(), limits)?;
    let revision = KeySpace::open(&Store::new(db))?.current_revision();

    let mut record = gaps_of(report, revision, saved.doubtful_keys.is_some());
    if may_any_record_be_wrong {
        record.unverified.add([1..=revision]);
    }
    if let Some(earlier) = earlier {
        record.include(earlier);
    }
    if record.is_empty() {
        return Ok(());
    }

    let patch = record.store_in(&db, revision).map_err(|error| {
        Cause::Option(format!("the lost revisions cannot be recorded: {error}").into())
    })?;
    saved.source = saved.source.try_clone()?.overlaid(patch.offset, &patch.writes())?;
    saved.patches.push(patch);
    Ok(())
}

/// Lists the missing and the unverified revisions, and the incomplete buckets. `latest_revision` is
/// the revision after the WAL was applied.
fn gaps_of(report: &Report, latest_revision: i64, is_replay_doubtful: bool) -> SalvageRecord {
    let incomplete_buckets = report.buckets.iter().filter(|saved| {
        saved.from != BucketFrom::Tree
            && saved.name != bucket::KEY
            && bucket::find(&saved.name).is_some()
    });
    let mut record = SalvageRecord {
        finished_compaction: report.compact_revision.max(0),
        scheduled_compaction: report.keys.scheduled_compaction.max(0),
        incomplete_buckets: incomplete_buckets.map(|it| it.name.clone()).collect(),
        ..SalvageRecord::default()
    };

    let after_end = latest_revision.saturating_add(1);
    let last_in_db = report.revision.max(report.compact_revision).max(1);
    if report.keys_are_whole() {
        // A damaged bucket of leases or users may have made the replay refuse a write.
        record.missing.add(is_replay_doubtful.then_some(last_in_db.saturating_add(1)..=after_end));
    }
    let incomplete = report.incomplete_revisions();
    record.missing.add(incomplete.map(|range| *range.start()..=after_end.min(*range.end())));
    let doubtful_runs = report.keys.runs.iter();
    record.unverified.add(doubtful_runs.map(|it| it.first.revision.main..=it.last.revision.main));

    // Without the lost keys, a transaction of the WAL may have taken the other branch.
    if !record.missing.is_empty() || !record.unverified.is_empty() {
        record.unverified.add([last_in_db.saturating_add(1)..=latest_revision]);
    }
    record
}
