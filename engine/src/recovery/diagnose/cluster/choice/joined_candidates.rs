//! Proposes the states that damaged inputs give together.

use std::cmp::Reverse;

use super::{candidate::Candidate, proposal::Proposal};
use crate::{
    base::finding::{Code, Finding, Place, Severity, listed},
    base::parallel,
    base::source::Source,
    forensics::salvage::overwritten,
    formats::pb::wire::EntryRef,
    input::replay::matching::outcomes::Outcomes,
    input::{clock::Clock, datadir::Located, member::Opened},
    keyspace::{mvcc, schema::Store},
    recovery::diagnose::cluster::comparison::{
        examined::state,
        facts::{Facts, StateFacts},
        inputs::{Inputs, space},
    },
    recovery::diagnose::{AgainstError, Diagnosis, Verdict, Way, replayed::has_emptied_leaf},
    recovery::join::{Copy, Digest, Family, Files, Joined},
};

/// Maximum number of keys in one sentence.
const NAMED: usize = 20;

/// The signs that a member may have had later entries than any of its files.
const LOST_END: [Code; 3] = [Code::NextSegmentMissing, Code::WalBehind, Code::WalMissing];

/// Whether the findings about `input` show that its member may have had later WAL entries than its files have.
fn may_lack_last_entries(input: &Facts) -> bool {
    LOST_END.iter().any(|code| input.has(*code))
}

/// Whether `input` has a finding of damage, a torn bbolt meta page, or a WAL that was not synced.
fn has_damage(input: &Facts) -> bool {
    input.findings().iter().any(|finding| {
        finding.severity == Severity::Damage
            || matches!(finding.code, Code::TornMeta | Code::UnsyncedWal)
    })
}

/// Returns a finding that names the keys of `candidate` in whose values a disk sector looks overwritten, or `None` if there
/// are none.
///
/// bbolt has no checksums for values, so no check of pages notices that. The search only runs if some input is damaged, and
/// the candidate's db does not come from a file with a checksum.
///
/// Such files are snapshots, compressed snapshots (`outline`), and continuous backup archives (`archived`).
pub(crate) fn overwritten_values(
    inputs: &Inputs<'_>,
    candidate: &Candidate,
) -> Result<Option<Finding>, mvcc::Error> {
    let has_digest = inputs.opened(candidate.base).is_some_and(|base| {
        base.is_snapshot() || base.outline().is_some() || base.is_continuous_archive()
    });
    if has_digest || !inputs.facts.iter().any(has_damage) {
        return Ok(None);
    }
    let opened = candidate.opened(inputs);
    let Some((opened, space)) = opened.zip(opened.map(space).transpose()?.flatten()) else {
        return Ok(None);
    };
    let keys = overwritten(opened.bytes(), &space, inputs.progress)?;
    let named = listed(keys.iter().map(|key| key.escape_ascii()), NAMED);
    let message = format!(
        "a sector of {} appears to be overwritten, affecting the value of {named}",
        inputs.path(candidate.base)
    );
    Ok((!keys.is_empty()).then(|| Finding::damage(Code::NotSettled, Place::File, message)))
}

/// Proposes states to recover that are pieced together (joined) from the intact pages and WAL entries of several copies of
/// the data. Each `Family`, a group of `inputs` with one history, is joined if one of them is damaged. The remaining groups
/// are skipped once a state lacks nothing. Nothing is joined while a member is running.
///
/// With `suspects_all`, every input counts as damaged, because inputs that look intact disagree. Damage that a state may
/// still have goes into its `unsettled` findings.
pub(crate) fn proposals(
    inputs: &Inputs<'_>,
    suspects_all: bool,
) -> Result<Vec<Proposal>, AgainstError> {
    let is_damaged = |input: &Facts| suspects_all || has_damage(input);
    // A single db has nothing to join, so it is only read this way on request.
    let has_no_log = |input: &Facts| input.is_file || input.has(Code::WalMissing);
    let needs_no_join =
        |input: &Facts| has_no_log(input) && (!inputs.given.salvage || input.usable().is_some());
    let is_lone_file = matches!(inputs.facts.as_slice(), [input] if needs_no_join(input));
    // A compressed snapshot that was read without its values cannot fill any gap. The caller unpacks it, and asks again.
    let is_packed = inputs.all().any(|(.., opened)| opened.outline().is_some());
    if is_lone_file
        || is_packed
        || inputs.facts.iter().any(|input| input.running)
        || !inputs.facts.iter().any(is_damaged)
    {
        return Ok(Vec::new());
    }
    let (files, progress) = (joinable_files(inputs)?, inputs.progress);
    let (places, copies): (Vec<usize>, Vec<Copy<'_>>) =
        parallel::filter_map(&files, |(place, files)| Some((*place, Copy::read(files, progress)?)))
            .into_iter()
            .unzip();
    inputs.progress.go_on().map_err(mvcc::Error::from)?;
    let mut found = Vec::new();
    for family in Family::all(&copies) {
        let family_inputs = || {
            family.numbers().map(|at| (places[at], &inputs.facts[places[at]], copies[at].reach()))
        };
        let newest = family_inputs().max_by_key(|(_, input, last_position)| {
            (!input.is_file, *last_position, !may_lack_last_entries(input), Reverse(&input.path))
        });
        let is_needed = family_inputs().any(|(_, input, _)| is_damaged(input))
            && !found.iter().any(Proposal::is_clean);
        if !is_needed {
            continue;
        }
        let Some((base, ..)) = newest else { continue };
        for mut joined in family.join(inputs.progress)? {
            let entries = std::mem::take(&mut joined.entries);
            let mut candidate = candidate_of_joined(inputs, base, joined)?;
            if entries.is_empty() {
                candidate.unsettled.extend(stale_root_finding(inputs, &candidate));
            }
            candidate.unsettled.extend(lost_writes_finding(&candidate, &entries)?);
            found.extend(Proposal::judged_with_entries(inputs, candidate, Some(&entries))?);
        }
    }
    Ok(found)
}

/// Returns a finding if the leases and users may be outdated in `candidate`, a state that was pieced together from damaged
/// inputs.
///
/// If the db that it is based on has intact pages and yet lacks records (`RevisionGap`, `Generation`), a page has missed a
/// write. That may be the root page, which holds the leases and users. An intact input with the same raft index
/// (`contained`) and revision removes this suspicion.
fn stale_root_finding(inputs: &Inputs<'_>, candidate: &Candidate) -> Option<Finding> {
    let (base, state) =
        (inputs.facts.get(candidate.base)?, candidate.facts(inputs)?.state.as_ref()?);
    let mut damage = base.findings().iter().filter(|it| it.severity == Severity::Damage);
    let is_stale = base.has(Code::RevisionGap)
        && damage.all(|it| matches!(it.code, Code::RevisionGap | Code::Generation));
    let is_confirmed = inputs
        .facts
        .iter()
        .filter_map(Facts::usable)
        .any(|it| (it.contained, it.revision) == (state.contained, state.revision));
    let message = format!(
        "a page of {} is stale, and no other input confirms that the leases and users in this db are up to date",
        inputs.path(candidate.base)
    );
    (is_stale && !is_confirmed).then(|| Finding::damage(Code::NotSettled, Place::File, message))
}

/// Returns a finding if `candidate`, a state that was pieced together from damaged inputs, lacks writes of the WAL `entries`
/// that it claims to have applied. A page that has missed a write looks intact, so the state can inherit that loss.
///
/// `Outcomes` checks the entries against the db, backwards from the last applied one, up to a gap or a start with
/// `--force-new-cluster`. A candidate with known damage (`unsettled`) or missing data (`holes`) is not checked.
fn lost_writes_finding(
    candidate: &Candidate,
    entries: &[EntryRef<'_>],
) -> Result<Option<Finding>, mvcc::Error> {
    let seems_intact = candidate.unsettled.is_empty()
        && candidate.mending.as_ref().is_some_and(|it| it.holes.is_empty());
    if !seems_intact {
        return Ok(None);
    }
    let Some((opened, facts)) = &candidate.built else {
        return Ok(None);
    };
    let store = Store::new(opened.database()?);
    let (knows_leases, lowest_revision) = (true, 0);
    let mut outcomes = Outcomes::new(&store, knows_leases)?;
    let last = facts.state.as_ref().map_or(0, |it| it.contained);
    let first = facts.log.as_ref().and_then(|log| log.forced).unwrap_or_default();
    let newest_first = entries.iter().rev().zip((first..=last).rev());
    newest_first
        .take_while(|(entry, index)| entry.index == *index)
        .try_for_each(|(entry, _)| outcomes.visit(entry, lowest_revision))?;
    Ok(outcomes.finding())
}

/// The db and the WAL of each input that can be joined with others, with the index of that input. An input whose db and WAL
/// belong to different histories is left out. A db that looks intact but has an empty leaf page is replaced by an empty
/// file, so that only its WAL is used.
///
/// Joining pieces one state together from the intact parts of these files. `digest` says whether a snapshot's checksum
/// matches, and `archived` has the raft entries of a continuous backup archive.
fn joinable_files<'i>(inputs: &'i Inputs<'_>) -> Result<Vec<(usize, Files<'i>)>, AgainstError> {
    // A restored log that has lost its first records looks like one from before the restore.
    let has_two_states = |input: &Facts| {
        (input.ways().len() > 1 || input.has(Code::RestoredDb)) && !input.has(Code::WalDamaged)
    };
    let is_one_state = |input: &Facts| {
        !has_two_states(input) && !input.has(Code::ForeignWal) && !input.has(Code::MixedHistories)
    };
    let mut files = Vec::new();
    for (place, input, opened) in inputs.all().filter(|(_, input, _)| is_one_state(input)) {
        let options = inputs.options(place);
        let digest = if input.has(Code::Digest) {
            Digest::Fails
        } else if opened.is_snapshot() && input.usable().is_some() {
            Digest::Matches
        } else {
            Digest::Absent
        };
        let (db, archived) = (opened.db_file(options.access)?, opened.run_log(true, &options)?);
        // The records of an emptied leaf would count as compacted.
        let is_emptied =
            opened.database().is_ok_and(|db| has_emptied_leaf(&Store::new(db)).unwrap_or(false));
        let db = if is_emptied && (input.usable().is_some() || input.differs_from_log()) {
            Source::from_bytes(Vec::new())
        } else {
            db
        };
        files.push((
            place,
            Files { path: &input.path, db, digest, wal: opened.raft_files(), archived },
        ));
    }
    Ok(files)
}

/// Turns a db that was `joined` from several damaged inputs into a candidate state. It takes its path and ids from the input
/// with the index `base`. Of that input's findings, it keeps those that joining cannot cure: v2 data, and a lost end of the
/// WAL.
///
/// `mending` reports where the pieces came from, and the damage that remains (`unsettled`). `state.contained` is the raft
/// index of the db's last entry.
fn candidate_of_joined(
    inputs: &Inputs<'_>,
    base: usize,
    joined: Joined<'_>,
) -> Result<Candidate, mvcc::Error> {
    let Joined { db, verification, start, mending, .. } = joined;
    let base_facts = &inputs.facts[base];
    let opened = Opened::alone(Located::file(&base_facts.path), db);
    let state =
        state(&Store::new(opened.database()?), &opened, verification.live_keys, &Clock::default())?;
    let applied = state.contained.saturating_sub(start);
    let still_applies =
        |finding: &&Finding| finding.code == Code::V2Data || LOST_END.contains(&finding.code);
    let findings = base_facts.findings().iter().filter(still_applies).cloned().collect();
    let verdict = if may_lack_last_entries(base_facts) {
        Verdict::RecoverableWithLoss
    } else {
        Verdict::Recoverable
    };
    let facts = Facts {
        state: Some(StateFacts { applied: Some(state.contained), ..state }),
        judged: Ok(Diagnosis { verdict, findings, ways: vec![Way::Plain] }),
        ..base_facts.clone()
    };
    Ok(Candidate {
        built: Some((opened, facts)),
        applied,
        unsettled: mending.unsettled.clone(),
        mending: Some(mending),
        ..Candidate::of(inputs, base)
    })
}
