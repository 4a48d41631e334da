//! Joins a family: tries its plans, and verifies the db of each.

use std::cmp::Reverse;

use super::{
    build::{ReplayResult, build_db_at_replay_start, replay_joined_wal},
    family::SameHistoryCopies,
    gaps::record_gaps,
    plan::{DbRebuildPlan, MergedDbsAndWals},
    report::JoinReport,
};
use crate::{
    base::finding::Purpose,
    base::{limits::Limits, progress::Progress, source::Source},
    formats::pb::wire::EntryRef,
    input::member::Error,
    input::replay::UnknownOutcome,
    keyspace::snapshot::{Image, Verification, verify},
};

/// A db that was built from the copies of a family.
pub(crate) struct JoinedDb<'a> {
    pub db: Source,
    pub verification: Verification,
    /// The entries that it claims to contain.
    pub entries: Vec<EntryRef<'a>>,
    /// Index of the entry after which the replay began.
    pub replay_start_index: u64,
    pub join_report: JoinReport,
}

impl<'a> SameHistoryCopies<'a> {
    /// Builds dbs from this family. Returns the newest complete db if there is one, and then the
    /// newest of all if that has more entries.
    pub fn join(&self, progress: &dyn Progress) -> Result<Vec<JoinedDb<'a>>, Error> {
        let mut merged = MergedDbsAndWals::new(self, progress)?;
        let mut newest_plan = merged.plan_up_to_newest_entry();
        if !merged.is_confirmed_by_two_members(&newest_plan) {
            merged.fill_gaps(progress)?;
            newest_plan = merged.plan_up_to_newest_entry();
        }

        let newest_index = newest_plan.last_index;
        let is_newest_verified = newest_plan.is_fully_verified();
        let newest_db = build_and_verify(&merged, newest_plan, progress)?;
        if is_newest_verified && newest_db.as_ref().is_some_and(|db| db.join_report.is_complete()) {
            return Ok(Vec::from_iter(newest_db));
        }

        // An earlier start can avoid unverified records, because the replay creates them anew.
        let mut fallback_plans = merged.complete_plans();
        fallback_plans.sort_by_key(|plan| {
            Reverse((plan.last_index, plan.yields_verified_state(), plan.records.has_full_history))
        });
        for plan in fallback_plans {
            let lacks_newest_entries = plan.last_index < newest_index;
            let Some(db) = build_and_verify(&merged, plan, progress)? else { continue };
            if db.join_report.is_complete() {
                let mut dbs = vec![db];
                if lacks_newest_entries {
                    dbs.extend(newest_db);
                }
                return Ok(dbs);
            }
        }

        Ok(Vec::from_iter(newest_db))
    }
}

/// Builds the db of `plan`, replays the WAL on it, and verifies it. If an incomplete db is
/// unusable, it is built once more without its old revisions. Returns `None` if no server would
/// start on the result.
fn build_and_verify<'a>(
    merged: &MergedDbsAndWals<'_, 'a>,
    mut plan: DbRebuildPlan<'a>,
    progress: &dyn Progress,
) -> Result<Option<JoinedDb<'a>>, Error> {
    let mut report = JoinReport::for_plan(merged, &plan);
    let start = plan.wal_replay_start;

    loop {
        let start_db = build_db_at_replay_start(merged, &plan)?;
        let replay = replay_joined_wal(&start_db, merged, &plan, progress);
        progress.go_on()?;
        let Ok(replay) = replay else { return Ok(None) };
        report.revision_committed = replay.committed_revision;

        let db =
            start_db.overlaid(replay.patch.offset, &replay.patch.writes()).map_err(Error::Apply)?;
        let verification =
            verify(&Image::without_trailer(db.bytes()), Limits::default(), progress)?;
        if report.is_complete()
            && let Some(reason) = find_contradiction(&verification, &replay)
        {
            report.report_possible_data_loss(format!(
                "the combined records contradict each other: {reason}"
            ));
        }

        if verification.is_usable() {
            let unknown_outcome = replay.first_unknown_outcome;
            report.unverified_data.extend(unknown_outcome.map(UnknownOutcome::finding));
            let is_complete = report.is_complete();
            let db = if is_complete { db } else { record_gaps(db, merged, &plan)? };
            let entries = merged.wal.entries_between(0, plan.last_index).to_vec();
            return Ok(Some(JoinedDb {
                db,
                verification,
                entries,
                replay_start_index: start.index,
                join_report: report,
            }));
        }

        let keeps_several_records_per_key = plan.records.compact_revision < start.revision;
        let may_old_records_conflict = keeps_several_records_per_key && !report.is_complete();
        if !may_old_records_conflict {
            return Ok(None);
        }

        // Compact up to the start of the replay, which leaves one record for each key.
        plan.records = merged.select_records_at(start, start.revision, &plan.non_key_buckets);
    }
}

/// Describes how the joined records contradict each other or the WAL, if they do.
fn find_contradiction<'v>(
    verification: &'v Verification,
    replay: &ReplayResult,
) -> Option<&'v str> {
    let damage = verification.findings.iter().find(|finding| finding.hinders(Purpose::Serving));
    if let Some(damage) = damage {
        Some(&damage.message)
    } else if replay.did_keys_outlive_their_lease {
        Some("some keys are attached to a lease that is revoked in the WAL")
    } else {
        None
    }
}
