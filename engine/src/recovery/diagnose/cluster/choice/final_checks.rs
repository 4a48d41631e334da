//! Turns the best state and its ledger into a recovery.
//!
//! Which bump leaves every revision behind? Does the state fit the quota? Is it a store with data? The verdict and every sentence
//! about loss come from here.

use super::{
    best_state::{Choice, LeftOut, Recovery},
    choose::Best,
    proposal::Proposal,
};
use crate::{
    base::finding::{Code, Finding, Place},
    input::member::Opened,
    input::replay::restored::{Origin, Unsure},
    keyspace::mvcc::{self, Cut, View},
    keyspace::rewrite::Rewrite,
    keyspace::schema::{MetaRecords, Store},
    recovery::diagnose::cluster::comparison::{
        contents::Held,
        divergence::Divergence,
        facts::{Facts, StateFacts},
        inputs::{Inputs, space},
        survey::{Alone, Discount, Kinship},
    },
    recovery::diagnose::{AgainstError, ServerStart, StartOutcome},
    recovery::ledger::{self, LedgerLine, LedgerStatus},
    recovery::start_command::DEFAULT_QUOTA,
};

/// Bumps are multiples of this, so that nodes with nearly the same inputs choose the same.
pub(crate) const BUMP: u64 = 1_000_000_000;
/// What an earlier bump may have been, if nothing shows it.
const UNKNOWN_BUMP: u64 = 1000 * BUMP;
/// Why nothing can be recovered, although the inputs do not contradict each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// These inputs could not be read, and may hold more.
    Unread(Vec<usize>),
    /// The log of this input comes from a restore, and cannot be applied.
    Unsure(usize, Unsure),
    /// The chosen member's db and its log give different states.
    TwoStates,
    /// No key was ever written to the state.
    Empty,
}

/// The result of the check.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checked {
    /// `None` if no state was chosen, or there is an obstacle.
    pub recovery: Option<Recovery>,
    /// A newer state with holes.
    pub salvage: Option<Recovery>,
    pub obstacle: Option<Obstacle>,
    pub origin: Option<Origin>,
    /// The entries that the state lacks or may lack, also those that were never acknowledged.
    pub alone: Vec<(Alone, Held)>,
    /// The states among which the user must choose.
    pub choices: Vec<Choice>,
    /// The data dirs with another history, whose writes the state has.
    pub apart: Vec<usize>,
    /// Set if members hold different data after the same entries.
    pub divergence: Option<Divergence>,
    /// The settings in the db of the state.
    pub meta: MetaRecords,
    /// For each input that is the data dir of a stopped member: what etcd does on it.
    pub starts: Vec<Option<ServerStart>>,
}

impl Checked {
    /// Whether etcd may fail to start, or start with wrong data, on the unchanged files of the input with the index `place`, which has
    /// these `facts`. Returns `false` for an etcd release that was not tested, because the prediction is then unknown for that reason
    /// alone.
    pub fn is_unsafe_to_start(&self, place: usize, facts: &Facts) -> bool {
        let start = self.starts.get(place).and_then(Option::as_ref);
        start.is_some_and(|it| !it.is_safe()) && !facts.has(Code::UntestedRelease)
    }

    /// Whether the planned recovery has every write of every input, and no suspected damage. Also `true` if no recovery is
    /// planned, because there is then no loss to report.
    pub fn is_whole(&self) -> bool {
        self.recovery.as_ref().is_none_or(Recovery::is_whole)
    }
}

/// For each input that is the data dir of a stopped member, predicts what etcd does when it starts there. The member's own
/// files give the prediction. It is downgraded if the member's data differs from that of the others and is not known to be
/// right, or if the dir is an outdated copy or has another history than the `best` state.
///
/// `discount` is the reason not to trust a member's WAL: it lacks committed entries (`RolledBack`), or its own votes
/// (`Forgetful`). `start.unless` does the downgrading.
fn predict_starts(inputs: &Inputs<'_>, best: &Best) -> Vec<Option<ServerStart>> {
    let contents = best.divergence.as_ref().map_or(&best.contents, |it| &it.contents);
    let start = |place: usize| {
        let findings = inputs.facts.get(place)?.findings();
        let mut start = inputs.examined.get(place)?.start(inputs.given.release, findings)?;
        if contents.groups.len() > 1 && contents.groups.iter().flatten().any(|it| *it == place) {
            let why = "this member's data differs from that of other members";
            match contents.right() {
                Some(right) if right.contains(&place) => {}
                Some(_) => start.unless(StartOutcome::WrongData, why),
                None => start.unless(StartOutcome::Unknown, why),
            }
        }
        let discount = best.survey.standings.get(place).and_then(|it| it.discount);
        if matches!(discount, Some(Discount::RolledBack | Discount::Forgetful))
            || best.apart.contains(&place)
        {
            start.unless(
                StartOutcome::Unknown,
                "this member is missing writes found in another input",
            );
        }
        Some(start)
    };
    (0..inputs.facts.len()).map(start).collect()
}

/// Turns the decision `best` into the facts for the report: the recovery with its bump and its losses, the alternatives, and
/// whether each member would start.
///
/// A chosen state is withheld if there is an obstacle: an input could not be read, the backup of a restored WAL is unknown,
/// the member's db and WAL give different states, or no key was ever written.
///
/// In the result, `salvage` is a newer state with missing data, `apart` lists the data dirs of other histories, and `alone`
/// has the WAL entries that the state lacks. A `ledger` says for each input file whether a state has its writes.
pub(crate) fn check(inputs: &Inputs<'_>, best: &Best) -> Result<Checked, AgainstError> {
    let unread = Some(inputs.given.unread.clone()).filter(|unread| !unread.is_empty());
    let unsure = best.unsure.map(|(place, why)| Obstacle::Unsure(place, why));
    let obstacle = unread.map(Obstacle::Unread).or(unsure);
    let (mut choices, apart) = (best.choices.clone(), best.apart.clone());
    let has_one_history = best.survey.kinship == Kinship::One;
    let offered = if obstacle.is_none() && has_one_history { best.salvage.as_ref() } else { None };
    let salvage = offered
        .and_then(|proposal| {
            Some(describe_recovery(
                inputs,
                proposal,
                proposal.candidate.facts(inputs)?.state.as_ref()?,
            ))
        })
        .transpose()?;
    let divergence = if has_one_history { best.divergence.clone() } else { None };
    if let Some(divergence) = &divergence {
        for choice in &mut choices {
            blame_divergence(divergence, choice.base, &mut choice.ledger);
        }
    }
    let starts = predict_starts(inputs, best);
    let checked =
        Checked { salvage, obstacle, choices, apart, divergence, starts, ..Checked::default() };
    let chosen = best.chosen.as_ref().and_then(|proposal| {
        let facts = proposal.candidate.facts(inputs)?;
        Some((proposal, facts, facts.state.as_ref()?))
    });
    let Some((proposal, facts, state)) = chosen else {
        return Ok(Checked { alone: entries_only_in_one_wal(inputs, best)?, ..checked });
    };
    let mut recovery = describe_recovery(inputs, proposal, state)?;
    if let Some(divergence) = &checked.divergence {
        blame_divergence(divergence, proposal.candidate.base, &mut recovery.ledger);
        recovery.left_out = recovery.ledger.iter().filter_map(LeftOut::of).collect();
    }
    let is_empty = state.revision <= 1 && recovery.is_whole();
    let obstacle = checked
        .obstacle
        .or((facts.ways().len() > 1).then_some(Obstacle::TwoStates))
        .or(is_empty.then_some(Obstacle::Empty));
    // The entries of an input's own WAL that the state is proven to lack, with the keys that they write.
    let lacking_entries = |line: &LedgerLine| {
        if line.origin != ledger::Origin::Input || line.status == LedgerStatus::Unknown {
            return None;
        }
        let (from, to) = line.entries?;
        let keys = line.keys.iter().map(|key| key.0.clone()).collect();
        let held = Held {
            entries: to.saturating_sub(from).saturating_add(1),
            keys,
            count: line.keys_written?,
        };
        Some((Alone { place: line.place, lacking: proposal.candidate.place(), from, to }, held))
    };
    let alone = proposal.ledger.lines.iter().filter_map(lacking_entries).collect();
    let db = proposal.candidate.opened(inputs).and_then(|opened| opened.database().ok());
    let meta = db.map(|db| MetaRecords::read(&Store::new(db))).transpose();
    Ok(Checked {
        meta: meta.map_err(mvcc::Error::from)?.unwrap_or_default().0,
        recovery: obstacle.is_none().then_some(recovery),
        obstacle,
        origin: proposal.candidate.origin,
        alone,
        ..checked
    })
}

/// Corrects the reason given for missing writes, where the real cause is a `divergence`: members have different data after
/// the same raft entries.
///
/// Each of the `lines` reports whether the state recovered from the input at index `base` may lack writes of one file
/// (`is_open`), and why. That reason comes from comparing only two inputs, so it wrongly suspects a restore, or takes the
/// higher revision for the newer one. Reasons that point to damage are kept.
fn blame_divergence(divergence: &Divergence, base: usize, lines: &mut [LedgerLine]) {
    for line in lines {
        let is_db = line.origin == ledger::Origin::Input && line.kind != ledger::Part::Log;
        let has_diverged = divergence.contents.between(base, line.place).is_some();
        if line.is_open() && !line.cause.suggests_damaged_state() && is_db && has_diverged {
            line.blame_divergence();
        }
    }
}

/// For a report without a chosen state: each range of entries that one member's WAL has and another input lacks, with the keys that these
/// entries would change in that other input.
fn entries_only_in_one_wal(
    inputs: &Inputs<'_>,
    best: &Best,
) -> Result<Vec<(Alone, Held)>, mvcc::Error> {
    let mut ranges = Vec::new();
    for range in best.survey.alone(&inputs.facts) {
        let Some(raft) = inputs.opened(range.place).and_then(Opened::raft_files) else { continue };
        let has_state = inputs.facts.get(range.lacking).is_some_and(|facts| facts.state.is_some());
        let lacking = if has_state { inputs.opened(range.lacking) } else { None };
        let space = lacking.map(space).transpose()?.flatten();
        let view = space.map(|space| View::at(&space, None, inputs.progress)).transpose()?;
        ranges.extend(
            Held::in_log(&raft.log(), (range.from, range.to), view.as_ref())?
                .map(|held| (range, held)),
        );
    }
    Ok(ranges)
}

/// Describes `proposal`, whose db has the facts `state`, for the user: what it is made of, what it lacks, and how to restore
/// it.
///
/// The revision bump passes the highest revision of any input by at least half of `BUMP`, and is a multiple of `BUMP`. It is
/// much larger if that revision is unknown. If the db exceeds the quota, its size is measured again without the history.
///
/// The `ledger` says for each input file whether the state has its writes. `mending` is set for a state that was pieced
/// together from damaged inputs, and `origin` for a backup with the WAL of a cluster that was restored from it.
fn describe_recovery(
    inputs: &Inputs<'_>,
    proposal: &Proposal,
    state: &StateFacts,
) -> Result<Recovery, AgainstError> {
    let Proposal { candidate, ledger, .. } = proposal;
    let is_top_revision_unknown = ledger.is_top_revision_unknown
        || candidate.origin.is_some_and(|origin| origin.bump.is_none());
    let gap = ledger.highest.abs_diff(state.revision)
        + if is_top_revision_unknown { UNKNOWN_BUMP } else { 0 };
    let mending = candidate.mending.clone().unwrap_or_default();
    let rule = candidate.rule(inputs);
    let mut recovery = Recovery {
        taken: mending.taken,
        records_from_logs: mending.from_logs,
        holes: mending.holes,
        doubtful_keys: mending.doubtful_keys,
        rule: rule.as_str(),
        proposed_by: rule,
        base: inputs.path(candidate.base),
        logs: candidate.applied_logs.iter().map(|applied| inputs.path(applied.place)).collect(),
        entries_applied: candidate.applied,
        revision: state.revision,
        keys: state.keys,
        restored_with_bump: candidate.origin.and_then(|origin| origin.bump),
        repairs: [candidate.repairs.as_slice(), &inputs.lost_writes].concat(),
        unsettled: candidate
            .unsettled
            .iter()
            .cloned()
            .chain(candidate.origin.and_then(wrong_restore_finding))
            .collect(),
        left_out: ledger.lines.iter().filter_map(LeftOut::of).collect(),
        ledger: ledger.lines.clone(),
        initial_cluster: String::new(),
        highest_revision: ledger.highest,
        bump_revision: gap.saturating_add(BUMP / 2).div_ceil(BUMP).saturating_mul(BUMP),
        db_bytes: state.bytes,
        quota_bytes: inputs.given.quota_bytes.unwrap_or(DEFAULT_QUOTA),
        quota_assumed: inputs.given.quota_bytes.is_none(),
    };
    if !recovery.fits_quota()
        && let Some(opened) = candidate.opened(inputs)
    {
        recovery.db_bytes = live_bytes(opened, inputs)?.unwrap_or(state.bytes);
    }
    Ok(recovery)
}

/// Returns a finding if the WAL of a restored cluster seems to have been replayed on the wrong backup, or with the wrong
/// `--bump-revision`. The user may have specified both.
///
/// `origin` says how well the revisions in the WAL's transaction conditions fit. There is a finding if another bump fits
/// them better, or if the mismatches (`doubts`) are at least three and outnumber the matches (`explained`).
fn wrong_restore_finding(origin: Origin) -> Option<Finding> {
    if let Some(bump) = origin.better_bump {
        let message = format!(
            "the transaction conditions in the WAL suggest a revision bump of {bump} instead of the specified value, so some replayed transactions may have taken \
             the wrong branch"
        );
        return Some(Finding::damage(Code::RestoreUnknown, Place::File, message));
    }
    let Origin { doubts, explained, .. } = origin;
    let message = format!(
        "{doubts} of the revisions in the WAL's transaction conditions do not match the backup ({explained} match). If the cluster was restored from a different backup, the writes made by these transactions are lost"
    );
    (doubts > explained.max(2)).then(|| Finding::damage(Code::RestoreUnknown, Place::File, message))
}

/// Measures the bytes that the db of `opened` would take if it were rewritten with only its live keys, without their
/// history. This shows whether an oversized db can fit etcd's quota. Returns `None` if it cannot be opened or rewritten.
fn live_bytes(opened: &Opened, inputs: &Inputs<'_>) -> Result<Option<u64>, mvcc::Error> {
    let (Ok(db), Some(space)) = (opened.database(), space(opened)?) else { return Ok(None) };
    let cut = Cut::live(&Store::new(db), &space, &mvcc::Part::whole(), inputs.progress)?;
    let measured = Rewrite::with_cut(db, cut)
        .and_then(|rewrite| rewrite.for_server().measure(inputs.progress));
    inputs.progress.go_on()?;
    Ok(measured.ok().map(|measured| measured.size_bytes))
}
