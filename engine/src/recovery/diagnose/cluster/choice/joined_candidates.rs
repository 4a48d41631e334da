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

fn lacks_end(one: &Facts) -> bool {
    LOST_END.iter().any(|code| one.has(*code))
}

fn has_damage(one: &Facts) -> bool {
    one.findings().iter().any(|it| {
        it.severity == Severity::Damage || matches!(it.code, Code::TornMeta | Code::UnsyncedWal)
    })
}

/// If a disk has damaged any input, names the values of `lead` that look overwritten. No check of pages notices that.
pub(crate) fn overwritten_values(
    inputs: &Inputs<'_>,
    candidate: &Candidate,
) -> Result<Option<Finding>, mvcc::Error> {
    let has_digest = inputs
        .opened(candidate.base)
        .is_some_and(|it| it.is_snapshot() || it.outline().is_some() || it.archived.is_some());
    let opened =
        candidate.opened(inputs).filter(|_| !has_digest && inputs.facts.iter().any(has_damage));
    let Some((opened, space)) = opened.zip(opened.map(space).transpose()?.flatten()) else {
        return Ok(None);
    };
    let keys = overwritten(opened.bytes(), &space, inputs.progress)?;
    let named = listed(keys.iter().map(|key| key.escape_ascii()), NAMED);
    let message = format!(
        "a sector of {} looks overwritten, in the value of {named}",
        inputs.path(candidate.base)
    );
    Ok((!keys.is_empty()).then(|| Finding::damage(Code::NotSettled, Place::File, message)))
}

/// Joins each history that has a damaged input. `do_differ` is whether inputs that look sound differ, or are in doubt.
pub(crate) fn proposals(
    inputs: &Inputs<'_>,
    do_differ: bool,
) -> Result<Vec<Proposal>, AgainstError> {
    let is_damaged = |one: &Facts| do_differ || has_damage(one);
    // A single db has nothing to join, so it is only read this way on request.
    let has_no_log = |one: &Facts| one.is_file || one.has(Code::WalMissing);
    let is_idle =
        |one: &Facts| has_no_log(one) && (!inputs.given.salvage || one.usable().is_some());
    let is_lone_file = matches!(inputs.facts.as_slice(), [one] if is_idle(one));
    // An outline has no values to give. The caller unpacks it, and asks again.
    let is_packed = inputs.all().any(|(.., opened)| opened.outline().is_some());
    if is_lone_file
        || is_packed
        || inputs.facts.iter().any(|one| one.running)
        || !inputs.facts.iter().any(is_damaged)
    {
        return Ok(Vec::new());
    }
    let (files, progress) = (files(inputs)?, inputs.progress);
    let (places, copies): (Vec<usize>, Vec<Copy<'_>>) =
        parallel::filter_map(&files, |(place, files)| Some((*place, Copy::read(files, progress)?)))
            .into_iter()
            .unzip();
    inputs.progress.go_on().map_err(mvcc::Error::from)?;
    let mut found = Vec::new();
    for family in Family::all(&copies) {
        let tied = || {
            family.numbers().map(|at| (places[at], &inputs.facts[places[at]], copies[at].reach()))
        };
        let newest = tied().max_by_key(|(_, one, reach)| {
            (!one.is_file, *reach, !lacks_end(one), Reverse(&one.path))
        });
        let is_needed =
            tied().any(|(_, one, _)| is_damaged(one)) && !found.iter().any(Proposal::is_clean);
        let Some((base, ..)) = newest.filter(|_| is_needed) else { continue };
        for mut joined in family.join(inputs.progress)? {
            let entries = std::mem::take(&mut joined.entries);
            let mut candidate = candidate(inputs, base, joined)?;
            candidate
                .unsettled
                .extend(stale_root(inputs, &candidate).filter(|_| entries.is_empty()));
            candidate.unsettled.extend(lost_writes(&candidate, &entries)?);
            found.extend(Proposal::claiming(inputs, candidate, Some(&entries))?);
        }
    }
    Ok(found)
}

/// If the pages of a db are intact and yet records are missing, one page is stale. It may be the root, with the leases and users.
fn stale_root(inputs: &Inputs<'_>, candidate: &Candidate) -> Option<Finding> {
    let (own, state) =
        (inputs.facts.get(candidate.base)?, candidate.facts(inputs)?.state.as_ref()?);
    let mut damage = own.findings().iter().filter(|it| it.severity == Severity::Damage);
    let is_stale = own.has(Code::RevisionGap)
        && damage.all(|it| matches!(it.code, Code::RevisionGap | Code::Generation));
    let is_confirmed = inputs
        .facts
        .iter()
        .filter_map(Facts::usable)
        .any(|it| (it.contained, it.revision) == (state.contained, state.revision));
    let message = format!(
        "a page of {} has outdated content, and no other input shows that its leases and users are the newest",
        inputs.path(candidate.base)
    );
    (is_stale && !is_confirmed).then(|| Finding::damage(Code::NotSettled, Place::File, message))
}

/// A stale page looks intact, so a joined state can inherit its loss. Names the writes in `entries` that show this.
fn lost_writes(
    candidate: &Candidate,
    entries: &[EntryRef<'_>],
) -> Result<Option<Finding>, mvcc::Error> {
    let is_whole = candidate.unsettled.is_empty()
        && candidate.mending.as_ref().is_some_and(|it| it.holes.is_empty());
    let Some((opened, facts)) = candidate.built.as_ref().filter(|_| is_whole) else {
        return Ok(None);
    };
    let store = Store::new(opened.database()?);
    let mut outcomes = Outcomes::new(&store, true)?;
    let last = facts.state.as_ref().map_or(0, |it| it.contained);
    let first = facts.log.as_ref().and_then(|log| log.forced).unwrap_or_default();
    let row = entries.iter().rev().zip((first..=last).rev());
    row.take_while(|(entry, index)| entry.index == *index)
        .try_for_each(|(entry, _)| outcomes.visit(entry, 0))?;
    Ok(outcomes.finding())
}

/// The inputs that can be joined, with their places.
fn files<'i>(inputs: &'i Inputs<'_>) -> Result<Vec<(usize, Files<'i>)>, AgainstError> {
    // A restored log that has lost its first records looks like one from before the restore.
    let has_two_states = |one: &Facts| {
        (one.ways().len() > 1 || one.has(Code::RestoredDb)) && !one.has(Code::WalDamaged)
    };
    let is_one_state = |one: &Facts| {
        !has_two_states(one) && !one.has(Code::ForeignWal) && !one.has(Code::MixedHistories)
    };
    let mut files = Vec::new();
    for (place, one, opened) in inputs.all().filter(|(_, one, _)| is_one_state(one)) {
        let options = inputs.options(place);
        let digest = match () {
            () if one.has(Code::Digest) => Digest::Fails,
            () if opened.is_snapshot() && one.usable().is_some() => Digest::Matches,
            () => Digest::Absent,
        };
        let (db, archived) = (opened.db_file(options.access)?, opened.run_log(true, &options)?);
        // The records of an emptied leaf would count as compacted.
        let is_emptied =
            opened.database().is_ok_and(|db| has_emptied_leaf(&Store::new(db)).unwrap_or(false));
        let db = if is_emptied && (one.usable().is_some() || one.differs_from_log()) {
            Source::from_bytes(Vec::new())
        } else {
            db
        };
        files.push((
            place,
            Files { path: &one.path, db, digest, wal: opened.raft_files(), archived },
        ));
    }
    Ok(files)
}

/// `base` is the input that stands for the state.
fn candidate(
    inputs: &Inputs<'_>,
    base: usize,
    joined: Joined<'_>,
) -> Result<Candidate, mvcc::Error> {
    let Joined { db, verification, start, mending, .. } = joined;
    let own = &inputs.facts[base];
    let opened = Opened::alone(Located::file(&own.path), db);
    let state =
        state(&Store::new(opened.database()?), &opened, verification.live_keys, &Clock::default())?;
    let applied = state.contained.saturating_sub(start);
    let stays = |it: &&Finding| it.code == Code::V2Data || LOST_END.contains(&it.code);
    let findings = own.findings().iter().filter(stays).cloned().collect();
    let verdict = if lacks_end(own) { Verdict::RecoverableWithLoss } else { Verdict::Recoverable };
    let facts = Facts {
        state: Some(StateFacts { applied: Some(state.contained), ..state }),
        judged: Ok(Diagnosis { verdict, findings, ways: vec![Way::Plain] }),
        ..own.clone()
    };
    Ok(Candidate {
        built: Some((opened, facts)),
        applied,
        unsettled: mending.unsettled.clone(),
        mending: Some(mending),
        ..Candidate::of(inputs, base)
    })
}
