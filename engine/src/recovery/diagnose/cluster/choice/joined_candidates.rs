//! Proposes the states that damaged inputs give together.

use std::cmp::Reverse;

use super::{
    candidate::{RebuiltState, RecoveryCandidate, diagnosis_of_rebuilt_db},
    proposal::RecoveryProposal,
};
use crate::{
    base::finding::{Code, Consequence, Exemption, Finding, Severity, comma_list_up_to},
    base::parallel,
    base::source::Source,
    forensics::salvage::keys_with_overwritten_values,
    formats::pb::wire::EntryRef,
    input::replay::matching::outcomes::LostWriteFinder,
    input::{
        clock::Clock,
        datadir::Located,
        member::{AppliedEntries, Opened},
    },
    keyspace::{mvcc, schema::Store},
    recovery::diagnose::cluster::comparison::{
        facts::{Facts, StateFacts},
        inputs::{OpenedInput, RecoveryInputs, open_key_space, unresolved_damage_finding},
        read_facts::read_state_facts,
    },
    recovery::diagnose::{AgainstError, Verdict, replayed::has_emptied_leaf},
    recovery::input_index::{InputIndex, PerInput},
    recovery::join::{FileChecksum, InputFiles, JoinedDb, ReadableCopy, SameHistoryCopies},
};

/// Maximum number of keys in one sentence.
const MAX_LISTED_KEYS: usize = 20;

/// The lower bound for a revision of which nothing is known.
const NO_MIN_REVISION: i64 = 0;

/// The inputs that count as damaged, and so are a reason to join copies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InputsSuspectedOfDamage {
    /// Only the inputs for which [`has_damage`] holds.
    VisiblyDamaged,
    /// All inputs, because some that look intact disagree.
    All,
}

impl InputsSuspectedOfDamage {
    fn includes(self, input: &Facts) -> bool {
        self == Self::All || has_damage(input)
    }
}

/// Whether `input` has a finding of damage, a torn bbolt meta page, a WAL that was not synced, or
/// the gaps of an earlier salvage.
fn has_damage(input: &Facts) -> bool {
    let counts_as_damaged = input.is_partial_salvage() && input.recoverable_state().is_none();
    counts_as_damaged
        || input.findings().iter().any(|finding| {
            finding.severity == Severity::Damage
                || matches!(finding.code, Code::TornMeta | Code::UnsyncedWal)
        })
}

/// Returns a finding that names the keys of `candidate` in whose values a disk sector looks
/// overwritten, or `None` if there are none.
///
/// bbolt has no checksums for values, so no check of pages notices that. The search only runs if
/// some input is damaged, and the candidate's db does not come from a file with a checksum.
pub(super) fn find_overwritten_values(
    inputs: &RecoveryInputs<'_>,
    candidate: &RecoveryCandidate,
) -> Result<Option<Finding>, mvcc::Error> {
    let has_checksum = inputs.opened(candidate.db_input).is_some_and(|input| {
        let is_compressed_snapshot = input.still_compressed_db().is_some();
        input.is_snapshot() || is_compressed_snapshot || input.is_continuous_archive()
    });
    let has_reason_to_suspect_disk = || inputs.facts.iter().any(has_damage);
    if has_checksum || !has_reason_to_suspect_disk() {
        return Ok(None);
    }

    let Some(opened) = candidate.opened(inputs) else { return Ok(None) };
    let Some(key_space) = open_key_space(opened)? else { return Ok(None) };
    let affected_keys = keys_with_overwritten_values(opened.bytes(), &key_space, inputs.progress)?;
    if affected_keys.is_empty() {
        return Ok(None);
    }

    let key_list =
        comma_list_up_to(affected_keys.iter().map(|key| key.escape_ascii()), MAX_LISTED_KEYS);
    let message = format!(
        "a sector of {} appears to be overwritten, affecting the value of {key_list}",
        inputs.display_path(candidate.db_input)
    );
    Ok(Some(unresolved_damage_finding(message)))
}

/// Proposes states that are pieced together (joined) from the intact pages and WAL entries of
/// several copies of the data. Each group of inputs with one history is joined if one of them is
/// suspected. The remaining groups are skipped once a state lacks nothing.
pub(super) fn merge_damaged_inputs(
    inputs: &RecoveryInputs<'_>,
    damage_suspects: InputsSuspectedOfDamage,
) -> Result<Vec<RecoveryProposal>, AgainstError> {
    if !can_merge_inputs(inputs)
        || !inputs.facts.iter().any(|input| damage_suspects.includes(input))
    {
        return Ok(Vec::new());
    }

    let progress = inputs.progress;
    let inputs_to_merge = open_inputs_to_merge(inputs)?;
    let (readable_inputs, copies): (Vec<&InputToMerge<'_>>, Vec<ReadableCopy<'_>>) =
        parallel::filter_map(&inputs_to_merge, |input| {
            Some((input, ReadableCopy::read(&input.files, progress)?))
        })
        .into_iter()
        .unzip();
    progress.go_on().map_err(mvcc::Error::from)?;

    let mut proposals = Vec::new();
    for history in SameHistoryCopies::group_by_history(&copies) {
        let has_suspected_input = history
            .positions_sharing_raft_log()
            .any(|copy| damage_suspects.includes(readable_inputs[copy].facts));
        if !has_suspected_input || proposals.iter().any(RecoveryProposal::is_complete_and_intact) {
            continue;
        }

        // The merged db is reported under the path and the ids of this copy.
        let representative_copy = history.positions_sharing_raft_log().max_by_key(|&copy| {
            let facts = readable_inputs[copy].facts;
            let last_raft_index = copies[copy].last_raft_index();
            let has_last_entries = !facts.has_consequence(Consequence::LaterWritesMissing);
            let path_as_tie_breaker = Reverse(&facts.path);
            let is_original = !facts.is_partial_salvage();
            (
                facts.is_data_dir(),
                last_raft_index,
                has_last_entries,
                is_original,
                path_as_tie_breaker,
            )
        });
        let Some(representative_copy) = representative_copy else { continue };

        for merged_db in history.join(progress)? {
            proposals.extend(evaluate_merged_db(
                inputs,
                readable_inputs[representative_copy],
                merged_db,
            )?);
        }
    }

    Ok(proposals)
}

/// Whether a join can be tried. It needs files that no server is writing to, and more than a single
/// db, unless the user has asked to salvage that db.
fn can_merge_inputs(inputs: &RecoveryInputs<'_>) -> bool {
    if let [only_input] = inputs.facts.as_slice() {
        let is_db_alone = only_input.is_backup_file || only_input.has(Code::WalMissing);
        let wants_salvage =
            inputs.settings.prefers_salvage && only_input.recoverable_state().is_none();
        if is_db_alone && !wants_salvage {
            return false;
        }
    }

    // A compressed snapshot that was read without its values cannot fill any gap. The caller
    // unpacks it, and asks again.
    let is_any_compressed =
        inputs.all_opened().any(|input| input.opened.still_compressed_db().is_some());
    let is_any_running = inputs.facts.iter().any(|input| input.running);

    !is_any_compressed && !is_any_running
}

/// Turns `merged_db` into a proposal. First checks it for the effects of stale pages, which look
/// intact and so can get into a joined db.
fn evaluate_merged_db(
    inputs: &RecoveryInputs<'_>,
    representative_input: &InputToMerge<'_>,
    mut merged_db: JoinedDb<'_>,
) -> Result<Option<RecoveryProposal>, AgainstError> {
    let wal_entries = std::mem::take(&mut merged_db.entries);
    let mut candidate = candidate_from_merged_copies(inputs, representative_input, merged_db)?;

    let can_check_db_against_wal = !wal_entries.is_empty();
    if !can_check_db_against_wal {
        candidate.remaining_damage.extend(check_stale_root(inputs, &candidate));
    }
    candidate.remaining_damage.extend(check_merged_writes(&candidate, &wal_entries)?);
    candidate.remaining_damage.extend(check_consistent_index(inputs, &candidate, &wal_entries));

    RecoveryProposal::evaluate_with_entries(inputs, candidate, Some(&wal_entries))
}

/// Returns a finding if the leases and users may be outdated in `candidate`, a state that was
/// pieced together from damaged inputs.
///
/// If the db that it is based on has intact pages and yet lacks records (`RevisionGap`,
/// `Generation`), a page has missed a write. That may be the root page, which holds the leases and
/// users. An intact input with the same raft index and revision removes this suspicion.
fn check_stale_root(inputs: &RecoveryInputs<'_>, candidate: &RecoveryCandidate) -> Option<Finding> {
    let db_facts = inputs.facts.for_input(candidate.db_input)?;
    let state = candidate.state_facts(inputs)?;

    let may_root_be_stale = only_lacks_records(db_facts);
    let is_confirmed = inputs.facts.iter().filter_map(Facts::recoverable_state).any(|intact| {
        intact.consistent_index == state.consistent_index && intact.revision == state.revision
    });
    if !may_root_be_stale || is_confirmed {
        return None;
    }

    let message = format!(
        "a page of {} is stale, and no other input confirms that the leases and users in this db \
         are up to date",
        inputs.display_path(candidate.db_input)
    );
    Some(unresolved_damage_finding(message))
}

/// Returns a finding if `candidate`, a state that was pieced together from damaged inputs, lacks
/// writes of the WAL `entries` that it claims to have applied. A page that has missed a write looks
/// intact, so the state can inherit that loss.
///
/// The entries are checked against the db, backwards from the last applied one, up to a gap
/// or a start with `--force-new-cluster`. A candidate with known damage or missing data is not
/// checked.
fn check_merged_writes(
    candidate: &RecoveryCandidate,
    entries: &[EntryRef<'_>],
) -> Result<Option<Finding>, mvcc::Error> {
    let Some(merge_report) = &candidate.merged_copies_report else { return Ok(None) };
    let is_damage_already_reported =
        !candidate.remaining_damage.is_empty() || !merge_report.missing_data.is_empty();
    if is_damage_already_reported {
        return Ok(None);
    }
    let Some(RebuiltState { opened, facts }) = &candidate.rebuilt_state else { return Ok(None) };

    let store = Store::new(opened.database()?);
    let are_leases_comparable = true;
    let mut write_checker = LostWriteFinder::new(&store, are_leases_comparable)?;

    let applied_index = facts.state.as_ref().map_or(0, |state| state.consistent_index);
    let force_new_cluster_index = facts.log.as_ref().and_then(|log| log.forced).unwrap_or_default();
    let expected_indexes = force_new_cluster_index..=applied_index;
    for (entry, expected_index) in entries.iter().rev().zip(expected_indexes.rev()) {
        let is_gap_in_wal = entry.index != expected_index;
        if is_gap_in_wal {
            break;
        }
        write_checker.visit(entry, NO_MIN_REVISION)?;
    }

    Ok(write_checker.finding())
}

/// Returns a finding if the consistent index of `candidate` lies beyond the WAL `entries` and beyond
/// every other input. A damaged index would keep the last entries from being applied.
fn check_consistent_index(
    inputs: &RecoveryInputs<'_>,
    candidate: &RecoveryCandidate,
    entries: &[EntryRef<'_>],
) -> Option<Finding> {
    let index = candidate.state_facts(inputs)?.consistent_index;
    let last_entry = entries.last()?.index;
    let confirms_index = |input: &Facts| {
        let in_wal =
            input.log.as_ref().filter(|log| !log.is_wal_missing).map(|log| log.last().index);
        let in_db = input.recoverable_state().map(|state| state.consistent_index);
        // A damaged backup may be newer than every WAL.
        in_wal.max(in_db) >= Some(index) || (input.is_backup_file && in_db.is_none())
    };
    let message = || {
        format!(
            "the consistent index of the db is {index}, but the WAL ends at entry {last_entry}. Either the WAL has lost its end, or the index is damaged and the last entries were not applied"
        )
    };
    (last_entry < index && !inputs.facts.iter().any(confirms_index))
        .then(|| unresolved_damage_finding(message()))
}

/// Whether `input` has a gap in its revisions, and no damage other than missing records.
fn only_lacks_records(input: &Facts) -> bool {
    let indicates_missing_records =
        |finding: &Finding| matches!(finding.code, Code::RevisionGap | Code::Generation);
    let mut damage = input.findings().iter().filter(|finding| finding.severity == Severity::Damage);
    input.has(Code::RevisionGap) && damage.all(indicates_missing_records)
}

struct InputToMerge<'i> {
    index: InputIndex,
    facts: &'i Facts,
    files: InputFiles<'i>,
}

/// Opens the db file and the WAL of each input for a join. Skips an input whose files belong to
/// different histories.
fn open_inputs_to_merge<'i>(
    inputs: &'i RecoveryInputs<'_>,
) -> Result<Vec<InputToMerge<'i>>, AgainstError> {
    let mut inputs_to_merge = Vec::new();
    for OpenedInput { index, facts, opened } in inputs.all_opened() {
        if has_mixed_histories(facts) {
            continue;
        }

        let options = inputs.reopen_options(index);
        let db_file = opened.reopen_db_file(options.access)?;
        let archived_wal = opened.read_archived_wal(AppliedEntries::Included, &options)?;

        let db_to_merge = if has_hidden_record_loss(facts, opened) {
            // Only the WAL of this input is used.
            Source::from_bytes(Vec::new())
        } else {
            db_file
        };

        let files = InputFiles {
            path: &facts.path,
            db: db_to_merge,
            checksum: checksum_status(facts, opened),
            wal: opened.raft_files(),
            archived_wal,
        };
        inputs_to_merge.push(InputToMerge { index, facts, files });
    }

    Ok(inputs_to_merge)
}

/// Whether a leaf page of the db has lost all its records, although the pages look intact. A join
/// would take these records for compacted ones.
fn has_hidden_record_loss(facts: &Facts, opened: &Opened) -> bool {
    let has_empty_leaf_page =
        opened.database().is_ok_and(|db| has_emptied_leaf(&Store::new(db)).unwrap_or(false));
    let is_damage_shown_by_wal = facts.db_contradicts_wal();
    let pages_look_intact = facts.recoverable_state().is_some() || is_damage_shown_by_wal;

    has_empty_leaf_page && pages_look_intact
}

/// Whether the findings show that the files of `input` do not belong to one raft history.
fn has_mixed_histories(input: &Facts) -> bool {
    // A restored WAL that has lost its first records looks like one from before the restore.
    let may_wal_damage_explain_it = || input.has(Code::WalDamaged);
    let has_two_states = (input.has_db_wal_conflict() || input.has(Code::RestoredDb))
        && !may_wal_damage_explain_it();
    has_two_states || input.has(Code::ForeignWal) || input.has(Code::MixedHistories)
}

fn checksum_status(facts: &Facts, opened: &Opened) -> FileChecksum {
    let has_checksum_mismatch = facts.has_consequence(Consequence::ValuesUnverified);

    if has_checksum_mismatch {
        FileChecksum::Fails
    } else if opened.is_snapshot() && facts.recoverable_state().is_some() {
        FileChecksum::Matches
    } else {
        FileChecksum::Absent
    }
}

/// Turns `merged_db` into a candidate, which takes its path and ids from `representative_input`.
fn candidate_from_merged_copies(
    inputs: &RecoveryInputs<'_>,
    representative_input: &InputToMerge<'_>,
    merged_db: JoinedDb<'_>,
) -> Result<RecoveryCandidate, mvcc::Error> {
    let JoinedDb { db, verification, replay_start_index: start_index, join_report, .. } = merged_db;
    let input_facts = representative_input.facts;
    let opened = Opened::without_wal(Located::file(&input_facts.path), db);
    let state = read_state_facts(
        &Store::new(opened.database()?),
        &opened,
        verification.live_keys,
        &Clock::default(),
    )?;
    let applied_index = state.consistent_index;

    // The join reports what it lacks of the db and the entries. The other findings of each input are
    // judged with the omissions.
    let findings = input_facts.findings().iter().filter(|it| {
        !it.has_consequence(Consequence::WritesMissing)
            && it.counts(&[Exemption::DbReplaced, Exemption::DamageIsExpected])
    });
    let findings = findings.cloned().collect();
    let facts = Facts {
        state: Some(StateFacts { applied: Some(applied_index), ..state }),
        ..input_facts.clone_with_diagnosis(diagnosis_of_rebuilt_db(Verdict::Recoverable, findings))
    };

    Ok(RecoveryCandidate {
        rebuilt_state: Some(RebuiltState { opened, facts }),
        applied_entry_count: applied_index.saturating_sub(start_index),
        remaining_damage: join_report.unverified_data.clone(),
        merged_copies_report: Some(join_report),
        replaces_db: true,
        ..RecoveryCandidate::from_unchanged_input(inputs, representative_input.index)
    })
}
