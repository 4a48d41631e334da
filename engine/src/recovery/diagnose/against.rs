//! Compares a db with its WAL.

use std::borrow::Cow;

use super::{
    Way,
    damaged_log::{CommonRecords, compare_with_wal_prefix, is_replay_deterministic},
    key_differences::{
        KeySpaceDifference, MAX_LISTED_RECORDS, compare_current_revisions, describe_record,
        find_key_space_difference,
    },
    records,
    replayed::{CheckedDb, ReplayMismatch, none_if_wal_unusable},
    unusable_db::is_own_db_intact,
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted, join_first_of_total},
    base::limits::Limits,
    base::progress::Progress,
    formats::bolt,
    formats::pb::wire::EntryRef,
    input::member::{self, Opened, WalComparison},
    input::replay::{
        Base, DivergentTransaction, InMemoryReplay, Line, Report, empty_db, matching::differences,
    },
    keyspace::mvcc,
    keyspace::schema::{MetaRecords, Store, bucket, meta},
    keyspace::snapshot::Image,
};

/// The ways to read a member if the files do not show whether its db or its WAL is right.
const DB_OR_WAL: [Way; 2] = [Way::Plain, Way::FromWal];

/// The reason why a db could not be compared with its WAL.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AgainstError {
    /// The log could not be opened or applied.
    #[error(transparent)]
    Open(#[from] member::Error),
    /// A page or record is damaged.
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
}

/// The result of comparing a db with its WAL.
#[derive(Debug)]
pub struct Against {
    /// Whether everything was compared. If the log lacks its beginning, only the newest records
    /// are.
    pub has_compared_all_records: bool,
    /// The differences between the db and the WAL.
    pub findings: Vec<Finding>,
    /// The ways to read the files that give a right state, if the comparison shows that.
    pub ways: Option<Vec<Way>>,
}

impl Against {
    fn full_comparison(findings: Vec<Finding>) -> Self {
        let ways = recovery_methods_if_damaged(&findings);
        Self { has_compared_all_records: true, findings, ways }
    }

    pub(super) fn partial_comparison(findings: Vec<Finding>) -> Self {
        Self { has_compared_all_records: false, findings, ways: None }
    }

    fn is_inconclusive(&self) -> bool {
        self.ways.as_ref().is_some_and(|methods| methods.len() > 1)
    }

    fn mark_inconclusive(&mut self) {
        self.ways = Some(DB_OR_WAL.to_vec());
    }
}

#[derive(Default)]
pub(super) struct WalComparisonOutcome {
    /// `None` if the comparison gave no result.
    pub differences: Option<Against>,
    /// `None` if the comparison covered no record of the db file.
    compared_records: Option<WalComparison>,
}

/// Compares the state in `opened` with its log. Returns `None` if the log cannot be applied to the
/// db, or the db is damaged. A damaged log only gives a result if its intact beginning shows a
/// changed value.
///
/// A check of the pages does not detect a changed value, but the WAL shows what was written. If the
/// db's revisions differ from those rebuilt from a complete WAL, the files do not show which is
/// right. The difference is only a note if a replay traces it to a request whose outcome can vary.
///
/// # Errors
/// If the log cannot be opened again, or a page is damaged.
pub fn against_log(
    opened: &Opened,
    options: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<Against>, AgainstError> {
    let Some(replay) = opened.wal_replay() else { return Ok(None) };
    let Some(wal) = opened.wal() else { return Ok(None) };
    let db_has_applied_entries = replay.base == Base::Db && replay.consistent_index > 0;
    if !db_has_applied_entries || !is_own_db_intact(opened) {
        return Ok(None);
    }
    // After losing its WAL, etcd skips the new entries up to the consistent index of its db.
    let may_etcd_have_skipped_entries = wal.was_recreated_for_existing_db;
    if may_etcd_have_skipped_entries {
        return Ok(None);
    }

    let is_wal_damaged = replay.broken.is_some();
    let outcome = if is_wal_damaged {
        compare_with_damaged_wal(opened, options, progress)?
    } else if wal.can_rebuild_db() {
        if options.job.compares_records_itself {
            return Ok(None);
        }
        compare_with_complete_wal(opened, replay, options, progress)?
    } else {
        check_logged_writes(opened, replay)?
    };

    // `Against` cannot get another field, because programs may construct it.
    if let Some(compared_records) = outcome.compared_records {
        opened.wal_comparison.get_or_init(|| compared_records);
    }
    Ok(outcome.differences)
}

/// Compares the db with the records that the intact beginning of a damaged WAL produces. This can
/// only find changed records, not missing ones.
fn compare_with_damaged_wal(
    opened: &Opened,
    options: &member::Options,
    progress: &dyn Progress,
) -> Result<WalComparisonOutcome, AgainstError> {
    let CommonRecords { count: compared_count, changed } =
        compare_with_wal_prefix(opened, options, progress)?;
    let compared_records = (compared_count > 0).then_some(WalComparison::RecordsBeforeWalDamage);
    if changed.is_empty() {
        return Ok(WalComparisonOutcome { differences: None, compared_records });
    }

    let count = changed.len() as u64;
    let first_records: Vec<String> = changed
        .iter()
        .take(MAX_LISTED_RECORDS)
        .map(|record| describe_record(&record.key, record.revision_key.revision.main))
        .collect();
    let message = format!(
        "{} from the intact beginning of the WAL: {}",
        counted(count, "record in the db differs", "records in the db differ"),
        join_first_of_total(count, &first_records)
    );
    let findings = vec![Finding::damage(Code::WriteNotInDb, Place::File, message)];
    let differences = Some(Against::partial_comparison(findings));
    Ok(WalComparisonOutcome { differences, compared_records })
}

/// Checks that the db has the writes of the entries that are still in the WAL. This is the fallback
/// if the db cannot be compared with one that is rebuilt from the WAL.
///
/// Ignores the entries before the last `--force-new-cluster`, and those that reuse a discarded
/// index: etcd skips them if its db has already reached that index.
pub(super) fn check_logged_writes(
    opened: &Opened,
    replay: &Report,
) -> Result<WalComparisonOutcome, AgainstError> {
    let Some(raft_files) = opened.raft_files() else { return Ok(WalComparisonOutcome::default()) };
    let Ok(db) = opened.database() else { return Ok(WalComparisonOutcome::default()) };

    let mut wal = Cow::Borrowed(raft_files.as_log());
    if let Some(new_cluster_start) = force_new_cluster_position(opened, replay) {
        let last_reused_index = last_force_discarded_index(opened, replay);
        let may_etcd_have_skipped = |index: u64| Some(index) <= last_reused_index;

        let entries = &mut wal.to_mut().entries;
        entries.drain(..new_cluster_start);
        entries.retain(|logged| !may_etcd_have_skipped(logged.entry.index));
    }

    let comparison = differences::find_wal_writes_missing_from_db(
        &Store::new(db),
        &wal,
        (replay.applied_to(), are_leases_comparable(replay)),
    )?;

    // The records of later entries come from the replay, so they say nothing about the db file.
    let matched_db_file = comparison
        .first_entry_with_stored_value
        .is_some_and(|index| index <= replay.consistent_index);
    let was_any_record_compared = matched_db_file || !comparison.findings.is_empty();
    Ok(WalComparisonOutcome {
        differences: Some(Against::partial_comparison(comparison.findings)),
        compared_records: was_any_record_compared
            .then_some(WalComparison::RecordsOfRetainedEntries),
    })
}

/// Rebuilds the db from a WAL that begins at entry 1, and compares all records. Falls back to
/// [`check_logged_writes`] if `--force-new-cluster` may have caused the differences.
fn compare_with_complete_wal(
    opened: &Opened,
    replay: &Report,
    options: &member::Options,
    progress: &dyn Progress,
) -> Result<WalComparisonOutcome, AgainstError> {
    let rebuilt = opened.rebuild_from_wal(replay.applied_to(), options, progress)?;
    let comparison = compare_with_rebuilt_db(opened, &rebuilt, options, progress);
    rebuilt.check()?;
    let mut comparison = comparison?;

    if let Some(comparison) = &mut comparison
        && !comparison.findings.is_empty()
    {
        if has_applied_discarded_entries(opened, replay, progress)? {
            return check_logged_writes(opened, replay);
        }
        escalate_unproven_notes(comparison, opened, replay, progress)?;
    }

    let is_db_ahead_of_wal = opened.known_current_revision() > rebuilt.known_current_revision();
    let db_may_have_extra_writes =
        is_db_ahead_of_wal || comparison.as_ref().is_some_and(Against::is_inconclusive);
    let may_have_discarded_writes =
        db_may_have_extra_writes && force_new_cluster_position(opened, replay).is_some();
    if may_have_discarded_writes {
        return check_logged_writes(opened, replay);
    }

    let compared_records = comparison.is_some().then_some(WalComparison::AllRecords);
    Ok(WalComparisonOutcome { differences: comparison, compared_records })
}

/// Returns the position among the WAL's entries at which `--force-new-cluster` last overwrote
/// earlier ones.
pub(super) fn force_new_cluster_position(opened: &Opened, replay: &Report) -> Option<usize> {
    opened.raft_files()?.as_log().last_forced_overwrite(replay.is_member_only_voter())
}

fn last_force_discarded_index(opened: &Opened, replay: &Report) -> Option<u64> {
    let wal = opened.raft_files()?.as_log();
    wal.last_force_discarded_index(replay.is_member_only_voter())
}

/// Whether the leases in the db must match the applied entries. etcd 3.4 stores a lease without the
/// index of its entry, so its db may have the leases of entries that the replay left out.
fn are_leases_comparable(replay: &Report) -> bool {
    let stores_lease_index = replay.line > Line::V3_4;
    stores_lease_index || replay.has_applied_whole_wal()
}

/// Whether applying `entries` to an empty db can give the data in `opened`. Tries several outcomes
/// for the requests whose result can vary between servers.
fn can_reproduce_db(
    entries: &[EntryRef<'_>],
    opened: &Opened,
    replay: &Report,
    progress: &dyn Progress,
) -> Result<bool, AgainstError> {
    let Some(raft_files) = opened.raft_files() else { return Ok(false) };
    let Ok(db) = opened.database() else { return Ok(false) };

    let empty_file = empty_db().map_err(member::Error::from)?;
    let empty_db =
        Image::of_member(&empty_file).db(Limits::default()).map_err(mvcc::Error::from)?;
    let replay_from_scratch = InMemoryReplay {
        base: &Store::new(empty_db),
        restored_start_revision: None,
        entries,
        log: raft_files.as_log(),
        line: replay.line,
        keeps_values_in_memory: true,
    };
    let checked_db = CheckedDb {
        store: &Store::new(db),
        last_revision_in_file: replay.revision_before_replay,
        consistent_index_on_disk: replay.consistent_index,
        are_leases_comparable: are_leases_comparable(replay),
    };

    let outcome =
        none_if_wal_unusable(ReplayMismatch::find(replay_from_scratch, &checked_db, progress))?;
    Ok(outcome.is_some_and(|mismatch| mismatch.is_none()))
}

/// Returns the consecutive WAL entries that end with the last applied one.
fn applied_entries<'o>(opened: &'o Opened, replay: &Report) -> Vec<EntryRef<'o>> {
    let entries = opened.raft_files().map(|files| files.as_log().unbroken_to(replay.applied_to()));
    entries.into_iter().flatten().map(|logged| logged.entry).collect()
}

/// Whether the db differs from its WAL only because it had already applied entries that
/// `--force-new-cluster` then discarded. It is unknown how many it had applied, so this replays the
/// WAL with all of them, and then with fewer and fewer.
fn has_applied_discarded_entries(
    opened: &Opened,
    replay: &Report,
    progress: &dyn Progress,
) -> Result<bool, AgainstError> {
    /// Each number of applied entries takes a replay.
    const MAX_REPLAYS: usize = 8;

    let Some(raft_files) = opened.raft_files() else { return Ok(false) };
    let Some(new_cluster_start) = force_new_cluster_position(opened, replay) else {
        return Ok(false);
    };
    let wal_entries = &raft_files.as_log().entries;
    let Some(first_forced) = wal_entries.get(new_cluster_start) else { return Ok(false) };
    let first_forced_index = first_forced.entry.index;

    let old_cluster_entries = &wal_entries[..new_cluster_start];
    let first_discarded = old_cluster_entries
        .iter()
        .rposition(|logged| logged.entry.index <= first_forced_index)
        .unwrap_or_default();
    let discarded =
        Vec::from_iter(old_cluster_entries.iter().skip(first_discarded).map(|logged| logged.entry));
    let kept = applied_entries(opened, replay);

    for last_applied in discarded.iter().rev().take(MAX_REPLAYS) {
        let common_prefix = kept.iter().take_while(|entry| entry.index < first_forced_index);
        let applied_before_discard =
            discarded.iter().take_while(|entry| entry.index <= last_applied.index);
        let applied_by_new_cluster =
            kept.iter().skip_while(|entry| entry.index <= last_applied.index);
        let entries = Vec::from_iter(
            common_prefix.chain(applied_before_discard).chain(applied_by_new_cluster).copied(),
        );

        if can_reproduce_db(&entries, opened, replay, progress)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Replaces the notes of `comparison` by a finding of damage, unless a replay reproduces the db.
/// The notes only assume that an ambiguous request caused the difference.
fn escalate_unproven_notes(
    comparison: &mut Against,
    opened: &Opened,
    replay: &Report,
    progress: &dyn Progress,
) -> Result<(), AgainstError> {
    let blames_ambiguous_request = |finding: &Finding| finding.severity == Severity::Note;
    if !comparison.findings.iter().any(blames_ambiguous_request) {
        return Ok(());
    }
    if can_reproduce_db(&applied_entries(opened, replay), opened, replay, progress)? {
        return Ok(());
    }

    let message = "the db differs from the data rebuilt from its WAL. Some WAL entries can have \
        more than one valid result, but replaying the WAL does not confirm that those entries \
        explain the difference";
    comparison.findings.retain(|finding| !blames_ambiguous_request(finding));
    comparison.findings.push(Finding::damage(Code::LogDiffers, Place::File, message));
    comparison.mark_inconclusive();
    Ok(())
}

/// Compares the keys, the compaction mark and the other replicated buckets of `opened` with those
/// of `rebuilt`, which was built from the WAL alone. Returns `None` if either cannot be opened.
fn compare_with_rebuilt_db(
    opened: &Opened,
    rebuilt: &Opened,
    options: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<Against>, AgainstError> {
    let Some(rebuild_report) = rebuilt.wal_replay() else { return Ok(None) };
    let Ok(from_db) = opened.database().map(Store::new) else { return Ok(None) };
    let Ok(from_wal) = rebuilt.database().map(Store::new) else { return Ok(None) };
    let explainer = DifferenceExplainer { opened, rebuilt, rebuild_report };

    let mut findings = Vec::new();
    if let Some(difference) = find_key_space_difference(&from_db, &from_wal, progress)? {
        let lost_end = find_lost_end_of_file(opened, &difference, options, progress)?;
        findings.push(explainer.explain_key_difference(lost_end.unwrap_or(difference)));
    } else if opened.wal_replay().is_some_and(Report::has_applied_whole_wal)
        && is_replay_deterministic(rebuild_report)
    {
        findings
            .extend(find_unrequested_compaction(&from_db, &from_wal).map_err(mvcc::Error::from)?);
    }

    let bucket_findings =
        records::compare_with_rebuilt_buckets(&from_db, &from_wal, rebuild_report)
            .map_err(mvcc::Error::from)?;
    // `etcdutl backup` blanks the membership changes in the WAL, beginning with the first entry.
    let first_entry = opened.raft_files().and_then(|files| files.as_log().entries.first());
    let lacks_membership = first_entry.is_some_and(|logged| logged.entry.is_normal());
    let is_removal =
        |it: &Finding| matches!(it.place, Place::Record { bucket: bucket::MEMBERS_REMOVED, .. });
    for finding in bucket_findings.into_iter().filter(|it| !(lacks_membership && is_removal(it))) {
        findings.push(explainer.explain_bucket_difference(finding));
    }
    findings.dedup();

    Ok(Some(Against::full_comparison(findings)))
}

/// Returns the revisions that the db file has lost at its end, if they explain `difference`. The
/// replay of later entries uses these revisions again, so the loss looks like another history.
fn find_lost_end_of_file(
    opened: &Opened,
    difference: &KeySpaceDifference,
    options: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<KeySpaceDifference>, AgainstError> {
    let Some(replay) = opened.wal_replay() else { return Ok(None) };
    let file_revision = replay.revision_before_replay;
    if difference.first_revision != file_revision.checked_add(1) {
        return Ok(None);
    }

    let expected = opened.rebuild_from_wal(replay.consistent_index, options, progress)?;
    let expected_revision = expected.known_current_revision().filter(|it| *it > file_revision);
    expected.check()?;
    Ok(expected_revision.and_then(|expected| compare_current_revisions(file_revision, expected)))
}

/// Returns the ways to read the member that may give the right data, or `None` if no finding is
/// damage.
fn recovery_methods_if_damaged(findings: &[Finding]) -> Option<Vec<Way>> {
    let damage =
        Vec::from_iter(findings.iter().filter(|finding| finding.severity == Severity::Damage));
    if damage.is_empty() {
        return None;
    }

    // Changed values and lost revisions are faults of the db. Any other difference may also mean
    // that etcd applied an entry differently.
    let proves_db_wrong = |finding: &Finding| finding.code != Code::LogDiffers;
    if damage.into_iter().any(proves_db_wrong) {
        Some(vec![Way::FromWal])
    } else {
        Some(DB_OR_WAL.to_vec())
    }
}

/// Finds a pending compaction that no entry of the whole log asked for. A server would delete that
/// history when it starts. A finished one may come from a program that compacted the db.
fn find_unrequested_compaction(
    from_db: &Store<'_>,
    from_wal: &Store<'_>,
) -> Result<Option<Finding>, bolt::Error> {
    let (db_meta, _) = MetaRecords::read(from_db)?;
    let (wal_meta, _) = MetaRecords::read(from_wal)?;
    let compact_revision = db_meta.compact_revision();
    if !db_meta.compaction_pending() || compact_revision <= wal_meta.compact_revision() {
        return Ok(None);
    }

    let message = format!(
        "the db is marked as compacted to revision {compact_revision}, but no entry of its WAL \
         requested that compaction"
    );
    let place = Place::Record { bucket: bucket::META, key: meta::SCHEDULED_COMPACT.into() };
    Ok(Some(Finding::damage(Code::ValueChanged, place, message)))
}

/// Replaces a finding by a note if an entry that servers apply differently can have caused it.
struct DifferenceExplainer<'e> {
    opened: &'e Opened,
    rebuilt: &'e Opened,
    rebuild_report: &'e Report,
}

impl DifferenceExplainer<'_> {
    /// Returns a note if an ambiguous entry can explain `difference`, and its own finding
    /// otherwise.
    fn explain_key_difference(&self, difference: KeySpaceDifference) -> Finding {
        let KeySpaceDifference { first_revision, finding } = difference;
        self.divergent_txn_note(first_revision)
            .or_else(|| self.ambiguous_request_note(&finding, first_revision))
            .unwrap_or(finding)
    }

    /// Like [`Self::explain_key_difference`], for the buckets whose records have no revision.
    fn explain_bucket_difference(&self, finding: Finding) -> Finding {
        // Who may revoke a lease depends on its keys, which a transaction may have written on some
        // members only.
        let is_lease = matches!(finding.place, Place::Record { bucket: bucket::LEASE, .. });
        let is_on_one_side_only = finding.code == Code::LogDiffers;
        if is_lease
            && is_on_one_side_only
            && let Some(note) = self.divergent_txn_note(None)
        {
            return note;
        }

        self.ambiguous_request_note(&finding, None).unwrap_or(finding)
    }

    /// Returns a note if a transaction that writes on some members only precedes the difference. If
    /// the revision of the difference is unknown, any such transaction counts.
    fn divergent_txn_note(&self, first_differing_revision: Option<i64>) -> Option<Finding> {
        let ambiguous_txns = &self.rebuild_report.txns_writing_on_some_members_only;
        let precedes_difference = |txn: &&DivergentTransaction| {
            first_differing_revision.is_none_or(|revision| txn.revision < revision)
        };
        let cause = ambiguous_txns.iter().find(precedes_difference)?;

        let message = format!(
            "the db differs from the data rebuilt from its WAL because entry {} is a transaction \
             whose result can vary between members in etcd 3.6 or earlier. etcd serves the data \
             in the db",
            cause.index
        );
        Some(Finding::note(Code::LogDiffers, Place::File, message))
    }

    /// Returns a note if the difference may come from a request whose outcome depends on a patch
    /// release, a restart or an upgrade.
    fn ambiguous_request_note(
        &self,
        finding: &Finding,
        first_differing_revision: Option<i64>,
    ) -> Option<Finding> {
        let ambiguous_request = self.rebuild_report.first_request_with_ambiguous_outcome?;
        if first_differing_revision.is_some_and(|revision| revision <= ambiguous_request.revision) {
            return None;
        }

        // One request more or less shifts the revisions. It cannot change a key's value alone.
        let have_same_requests_succeeded = finding.code == Code::ValueChanged
            && first_differing_revision.is_some()
            && self.opened.known_current_revision() == self.rebuilt.known_current_revision();
        if have_same_requests_succeeded {
            return None;
        }

        let message = format!(
            "the db differs from the data rebuilt from its WAL, because the outcome of entry {} \
             depends on the patch release of etcd or on a restart. etcd serves the data in the db",
            ambiguous_request.index
        );
        Some(Finding::note(Code::LogDiffers, Place::File, message))
    }
}
