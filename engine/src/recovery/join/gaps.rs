//! Records in a joined db what it lacks, so that a later recovery does not take it for complete.

use std::{io, path::Path};

use super::{
    plan::{DbRebuildPlan, MergedDbsAndWals},
    slot::FIRST_WRITE_REVISION,
};
use crate::{
    base::limits::Limits,
    base::source::{self, Source},
    formats::bolt::{Db, patch::Patched},
    input::member::Error,
    keyspace::mvcc::KeySpace,
    keyspace::schema::{Store, salvaged::SalvageRecord},
};

/// Stores a [`SalvageRecord`] in `db`, the incomplete result of `plan`, that says what it lacks.
pub(super) fn record_gaps(
    db: Source,
    merged: &MergedDbsAndWals<'_, '_>,
    plan: &DbRebuildPlan<'_>,
) -> Result<Source, Error> {
    let with_record = || -> Result<Patched, Box<dyn std::error::Error + Send + Sync>> {
        let db = Db::from_bytes(db.bytes(), Limits::default())?;
        let revision = KeySpace::open(&Store::new(db))?.current_revision();
        Ok(gaps_of(merged, plan, revision).store_in(&db, revision)?)
    };
    let patch = with_record().map_err(|error| {
        let (path, source) =
            (db.path().map(Path::to_owned).unwrap_or_default(), io::Error::other(error));
        Error::Apply(source::Error::Open { path, source })
    })?;
    db.overlaid(patch.offset, &patch.writes()).map_err(Error::Apply)
}

/// Lists the revisions that are missing or unverified in the db of `plan`, and its incomplete
/// buckets.
fn gaps_of(
    merged: &MergedDbsAndWals<'_, '_>,
    plan: &DbRebuildPlan<'_>,
    latest_revision: i64,
) -> SalvageRecord {
    let (selection, start) = (&plan.records, plan.wal_replay_start);
    // A compaction of incomplete data keeps records that the lost ones had replaced.
    let is_compaction_reliable =
        selection.incomplete_revisions.iter().all(|gap| *gap.start() > selection.compact_revision);
    let incomplete_groups = plan.non_key_buckets.iter().filter(|buckets| !buckets.is_complete);
    let incomplete_buckets = incomplete_groups.flat_map(|buckets| buckets.group.bucket_names());
    let mut record = SalvageRecord {
        finished_compaction: if is_compaction_reliable { selection.compact_revision } else { 0 },
        scheduled_compaction: selection.compact_revision,
        incomplete_buckets: incomplete_buckets.map(|name| (*name).to_owned()).collect(),
        ..SalvageRecord::default()
    };

    record.missing.add(selection.incomplete_revisions.iter().cloned());
    if start.is_revision_guessed || !plan.missing_indexes.is_empty() {
        record.missing.add([start.revision.saturating_add(1)..=latest_revision.saturating_add(1)]);
    }

    let unverified = merged.selected_records(plan).filter(|item| item.unverified_reason.is_some());
    record.unverified.add(unverified.map(|item| item.revision.main..=item.revision.main));
    if !record.missing.is_empty() || !record.unverified.is_empty() {
        // Without the right keys, a transaction of the WAL may have taken the other branch.
        record.unverified.add([start.revision.saturating_add(1)..=latest_revision]);
    } else if record.is_empty() {
        // The records contradict each other, and nothing shows where.
        record.missing.add([FIRST_WRITE_REVISION..=latest_revision]);
    }
    record
}
