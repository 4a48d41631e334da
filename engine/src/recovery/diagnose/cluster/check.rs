//! Checks the best state against every input, before anything is said about it.
//!
//! Does it have each write that a log or a backup holds? Which bump leaves every revision behind? Does it fit the quota? Is it
//! a store with data? The verdict and every sentence about loss come from these answers.

use super::{
    contents::Held,
    facts::{Facts, StateFacts},
    file::belongs,
    inputs::{Inputs, space},
    lead::Lead,
    recovery::{LeftOut, Recovery},
    rules::Best,
    survey::Alone,
};
use crate::{
    base::finding::{Code, Finding, Place},
    formats::pb::{kvpb::TargetUnion, requestpb::InternalRaftRequest, txnpb::TxnRequest},
    formats::wal::{Damage, Log, LogEnd, LoggedEntry},
    input::in_place::Outline,
    input::member::{Opened, StrayKind},
    input::replay::restored::{Origin, Unsure},
    keyspace::mvcc::{self, Cut, KeyName, View},
    keyspace::rewrite::Rewrite,
    keyspace::schema::Store,
    recovery::diagnose::{AgainstError, member::not_replayed_code},
    recovery::start_command::DEFAULT_QUOTA,
};

/// Bumps are multiples of this, so that nodes with nearly the same inputs choose the same.
pub(super) const BUMP: u64 = 1_000_000_000;
/// What an earlier bump may have been, if nothing shows it.
const UNKNOWN_BUMP: u64 = 1000 * BUMP;
/// A higher number in a compare is no revision that a client has seen. A million writes a second take 280 years to reach it.
const HIGHEST: i64 = 1 << 53;

/// Why nothing can be recovered, although the inputs do not contradict each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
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
pub(super) struct Checked {
    /// `None` if no state was chosen, or there is an obstacle.
    pub recovery: Option<Recovery>,
    pub obstacle: Option<Obstacle>,
    pub origin: Option<Origin>,
    /// The entries that the state lacks or may lack, also those that were never acknowledged.
    pub alone: Vec<(Alone, Held)>,
}

impl Checked {
    /// Whether the check found no loss.
    pub fn is_whole(&self) -> bool {
        self.recovery.as_ref().is_none_or(Recovery::is_whole)
    }
}

/// Checks `best`.
pub(super) fn check(inputs: &Inputs<'_>, best: &Best) -> Result<Checked, AgainstError> {
    let unread = Some(inputs.given.unread.clone()).filter(|unread| !unread.is_empty());
    let unsure = best.unsure.map(|(place, why)| Obstacle::Unsure(place, why));
    let obstacle = unread.map(Obstacle::Unread).or(unsure);
    let chosen = best.lead.as_ref().and_then(|lead| {
        let facts = lead.facts(inputs)?;
        Some(Check {
            inputs,
            best,
            lead,
            facts,
            state: facts.state.as_ref()?,
            opened: lead.opened(inputs)?,
        })
    });
    let Some(check) = chosen else {
        return Ok(Checked { obstacle, alone: of_histories(inputs, best)?, ..Checked::default() });
    };
    let mut found = Found { highest: check.state.revision, ..Found::default() };
    for (place, one, opened) in inputs.all() {
        check.log(place, one, opened, &mut found)?;
        check.db(place, one, opened, &mut found);
    }
    let is_empty = check.state.revision <= 1 && found.left_out.is_empty();
    let obstacle = obstacle
        .or((check.facts.ways().len() > 1).then_some(Obstacle::TwoStates))
        .or(is_empty.then_some(Obstacle::Empty));
    let alone = std::mem::take(&mut found.alone);
    let recovery = obstacle.is_none().then(|| check.recovery(found)).transpose()?;
    Ok(Checked { recovery, obstacle, origin: check.lead.origin, alone })
}

/// What each of several histories has alone.
fn of_histories(inputs: &Inputs<'_>, best: &Best) -> Result<Vec<(Alone, Held)>, mvcc::Error> {
    let mut alone = Vec::new();
    for one in best.survey.alone(&inputs.facts) {
        let Some(raft) = inputs.opened(one.place).and_then(Opened::raft_files) else { continue };
        alone.extend(
            held(inputs, &raft.log(), one, inputs.opened(one.lacking))?.map(|held| (one, held)),
        );
    }
    Ok(alone)
}

/// What the entries of `alone` would change in `state`.
fn held(
    inputs: &Inputs<'_>,
    log: &Log<'_>,
    alone: Alone,
    state: Option<&Opened>,
) -> Result<Option<Held>, mvcc::Error> {
    let space = state.map(space).transpose()?.flatten();
    let view = space.map(|space| View::at(&space, None, inputs.progress)).transpose()?;
    Held::in_log(log, (alone.from, alone.to), view.as_ref())
}

/// What the inputs have shown so far.
#[derive(Default)]
struct Found {
    alone: Vec<(Alone, Held)>,
    left_out: Vec<LeftOut>,
    highest: i64,
    /// Whether the revisions of a log are unknown.
    is_unbounded: bool,
}

/// The state under check.
struct Check<'c> {
    inputs: &'c Inputs<'c>,
    best: &'c Best,
    lead: &'c Lead,
    facts: &'c Facts,
    state: &'c StateFacts,
    opened: &'c Opened,
}

impl Check<'_> {
    /// Raft index of the last entry in the state.
    fn reach(&self) -> u64 {
        self.state.applied.unwrap_or(self.state.contained)
    }

    /// Finds the entries of an input's log that the state lacks.
    fn log(
        &self,
        place: usize,
        one: &Facts,
        opened: &Opened,
        found: &mut Found,
    ) -> Result<(), AgainstError> {
        let (Some(raft), Some(facts), Some(wal)) = (opened.raft_files(), &one.log, opened.wal())
        else {
            return Ok(());
        };
        let standing = self.best.survey.standings.get(place);
        let is_own = place == self.lead.place() && self.lead.lent.is_empty();
        let unfit = opened.not_replayed().map(not_replayed_code);
        // The index up to which the state has its entries, or `None` if it has another history.
        let contained = if self.facts.is_file && self.opened.report().is_none() {
            belongs(self.facts, self.opened, &raft.log(), self.inputs.progress)
                .then(|| self.reach())
        } else if is_own && matches!(unfit, Some(Code::RestoredDb | Code::ForeignWal)) {
            None
        } else {
            standing.and_then(|standing| standing.agrees_to).map(|to| to.min(self.reach()))
        };
        let is_damaged = matches!(wal.end, Some(LogEnd::Damaged(..)));
        let broken = opened.report().and_then(|report| report.broken.as_ref());
        let lost_end = broken.filter(|it| {
            !it.bridged && (it.behind.is_none() || matches!(it.damage, Damage::LostEnd { .. }))
        });
        let is_covered = contained.is_some_and(|to| to >= facts.last().index)
            && !is_damaged
            && lost_end.is_none();
        if is_covered && self.lead.origin.is_none() {
            return Ok(());
        }
        let log = raft.log();
        found.highest = found.highest.max(highest_named(&log));
        let first = facts.first.max(facts.restored.map_or(0, |last| last.saturating_add(1)));
        let behind =
            log.behind.as_ref().and_then(|behind| behind.entries.last()).filter(|_| is_damaged);
        let to = behind.map_or(0, |last| last.entry.index).max(facts.last().index);
        let from = contained.map_or(first, |to| to.saturating_add(1));
        let held_by = one.path.display().to_string();
        // A damaged record at the end may have been the next entry, and a snapfile proves more of them.
        let lost_to = lost_end.map_or(0, |it| match it.damage {
            Damage::LostEnd { snapshot } => snapshot,
            _ => to.saturating_add(1),
        });
        if lost_to > self.reach() && to < from {
            found.left_out.push(LeftOut {
                held_by,
                entries: Some((self.reach().saturating_add(1), lost_to)),
                ..LeftOut::default()
            });
            return Ok(());
        }
        let alone = Alone { place, lacking: self.lead.place(), from, to };
        let Some(held) = (from <= to)
            .then(|| held(self.inputs, &log, alone, Some(self.opened)))
            .transpose()?
            .flatten()
        else {
            return Ok(());
        };
        let entries = log.effective();
        let within = entries.iter().filter(|logged| (from..=to).contains(&logged.entry.index));
        let writes = within.filter_map(LoggedEntry::request).filter(is_write).count() as u64;
        // If the logs do not overlap, nothing shows that the older one's last entries were not committed.
        let is_lacking = contained.is_none()
            || to > self.reach()
            || standing.is_some_and(|it| it.diverged.is_some());
        let is_overruled = contained.is_some() && standing.is_some_and(|it| it.overruled.is_some());
        if writes > 0 && is_lacking && !is_overruled {
            let keys = held.keys.iter().cloned().map(KeyName).collect();
            let (entries, writes) = (Some((from, to)), Some(writes));
            found.left_out.push(LeftOut {
                held_by,
                entries,
                revisions: None,
                writes,
                keys_written: held.count,
                keys,
            });
            // An entry creates at most one revision.
            let more = i64::try_from(to.saturating_sub(from)).unwrap_or(HIGHEST).min(HIGHEST);
            found.highest =
                found.highest.max(self.state.revision.saturating_add(more).saturating_add(1));
            found.is_unbounded |= contained.is_none() && one.state.is_none();
        }
        found.alone.push((alone, held));
        Ok(())
    }

    /// Finds the revisions of an input's db, and of the files beside it, that the state lacks.
    fn db(&self, place: usize, one: &Facts, opened: &Opened, found: &mut Found) {
        let own = self.state.revision;
        let after = |path: &std::path::Path, last: i64| LeftOut {
            held_by: path.display().to_string(),
            revisions: Some((if last > own { own.saturating_add(1) } else { 2 }, last)),
            ..LeftOut::default()
        };
        let revision = opened.known_revisions().map_or(0, |(revision, _)| revision).min(HIGHEST);
        found.highest = found.highest.max(revision);
        let standing =
            self.best.files.iter().find(|file| file.place == place && place != self.lead.base);
        if let Some(ahead) =
            standing.and_then(|file| file.ahead.as_ref()).filter(|_| revision > own)
        {
            let keys = ahead.keys.iter().cloned().map(KeyName).collect();
            let (writes, keys_written) = (Some(ahead.entries), ahead.count);
            found.left_out.push(LeftOut {
                writes,
                keys_written,
                keys,
                ..after(&one.path, revision)
            });
        } else if (one.usable().is_none() && revision > own) || (one.stranger && revision > 1) {
            found.left_out.push(after(&one.path, revision));
        }
        if let Some(archived) = &opened.archived {
            found.highest = found.highest.max(archived.highest.min(HIGHEST));
        }
        if let Some(last) = opened.deltas_lost_to.filter(|last| *last > own) {
            found.highest = found.highest.max(last.min(HIGHEST));
            found.left_out.push(after(&one.path, last));
        }
        for stray in &one.strays {
            match stray.kind {
                StrayKind::Db(has) | StrayKind::DataDir(Some(has)) if has > own => {
                    found.highest = found.highest.max(has.min(HIGHEST));
                    found.left_out.push(after(&stray.path, has));
                }
                // A server that is the only voter has numbered later entries with the same indexes.
                StrayKind::Log { lacking: Some((first, last)), .. }
                    if last > self.reach() || self.is_only_voter() =>
                {
                    let held_by = stray.path.display().to_string();
                    found.left_out.push(LeftOut {
                        held_by,
                        entries: Some((first, last)),
                        ..LeftOut::default()
                    });
                }
                _ => {}
            }
        }
    }

    fn is_only_voter(&self) -> bool {
        self.opened.report().is_some_and(|report| report.target.alone)
    }

    fn recovery(&self, found: Found) -> Result<Recovery, AgainstError> {
        let Self { inputs, lead, state, .. } = *self;
        let path = |place: &usize| Some(inputs.facts.get(*place)?.path.display().to_string());
        let is_unbounded =
            found.is_unbounded || lead.origin.is_some_and(|origin| origin.bump.is_none());
        let gap =
            found.highest.abs_diff(state.revision) + if is_unbounded { UNKNOWN_BUMP } else { 0 };
        let mut recovery = Recovery {
            rule: self.best.rule.unwrap_or_default(),
            base: path(&lead.base).unwrap_or_default(),
            logs: lead.lent.iter().filter_map(path).collect(),
            entries_applied: lead.applied,
            revision: state.revision,
            keys: state.keys,
            restored_with_bump: lead.origin.and_then(|origin| origin.bump),
            repairs: lead.repairs.clone(),
            unsettled: lead.unsettled.iter().cloned().chain(lead.origin.and_then(doubts)).collect(),
            left_out: found.left_out,
            initial_cluster: String::new(),
            highest_revision: found.highest,
            bump_revision: gap.saturating_add(BUMP / 2).div_ceil(BUMP).saturating_mul(BUMP),
            db_bytes: state.bytes,
            quota_bytes: inputs.given.quota_bytes.unwrap_or(DEFAULT_QUOTA),
            quota_assumed: inputs.given.quota_bytes.is_none(),
        };
        if !recovery.fits_quota() {
            recovery.db_bytes = live_bytes(self.opened, inputs)?.unwrap_or(state.bytes);
        }
        Ok(recovery)
    }
}

/// The caller may insist on a bump or a backup that the compares do not fit.
fn doubts(origin: Origin) -> Option<Finding> {
    if let Some(bump) = origin.better_bump {
        let message = format!(
            "the log's compares fit a bump of {bump} better than the given one: some transactions may have taken the wrong branch"
        );
        return Some(Finding::damage(Code::RestoreUnknown, Place::File, message));
    }
    let Origin { doubts, explained, .. } = origin;
    let message = format!(
        "{doubts} of the revisions in the log's compares do not fit the backup, and {explained} do: if the cluster was restored \
         from another backup, these writes are lost"
    );
    (doubts > explained.max(2)).then(|| Finding::damage(Code::RestoreUnknown, Place::File, message))
}

/// The size of a db with the live keys of `opened`, or `None` if it cannot be written.
fn live_bytes(opened: &Opened, inputs: &Inputs<'_>) -> Result<Option<u64>, mvcc::Error> {
    let (Ok(db), Some(space)) = (opened.database(), space(opened)?) else { return Ok(None) };
    let cut = Cut::live(&Store::new(db), &space, &mvcc::Part::whole(), inputs.progress)?;
    let abridged = opened.outline().map(Outline::abridged);
    let measured = Rewrite::with_cut(db, cut)
        .and_then(|rewrite| rewrite.for_server().expanding(abridged).measure(inputs.progress));
    inputs.progress.go_on()?;
    Ok(measured.ok().map(|measured| measured.size_bytes))
}

/// Whether a request can change keys, leases, users or roles.
fn is_write(request: &InternalRaftRequest) -> bool {
    let others = [
        request.lease_grant.is_some(),
        request.lease_revoke.is_some(),
        request.auth_enable.is_some(),
        request.auth_disable.is_some(),
        request.auth_user_add.is_some(),
        request.auth_user_delete.is_some(),
        request.auth_user_change_password.is_some(),
        request.auth_user_grant_role.is_some(),
        request.auth_user_revoke_role.is_some(),
        request.auth_role_add.is_some(),
        request.auth_role_delete.is_some(),
        request.auth_role_grant_permission.is_some(),
        request.auth_role_revoke_permission.is_some(),
    ];
    request.writes().next().is_some() || others.contains(&true)
}

/// The highest revision that a client has named in a compare or a compaction.
fn highest_named(log: &Log<'_>) -> i64 {
    let named = |request: InternalRaftRequest| {
        let compares =
            request.txn.iter().flat_map(TxnRequest::iter).flat_map(|(_, _, txn)| &txn.compare);
        let compared = compares.filter_map(|compare| match compare.target_union {
            Some(TargetUnion::ModRevision(named) | TargetUnion::CreateRevision(named)) => {
                Some(named)
            }
            _ => None,
        });
        let compacted = request.compaction.as_ref().map(|compaction| compaction.revision);
        compared.chain(compacted).filter(|named| *named < HIGHEST).max()
    };
    log.entries.iter().filter_map(LoggedEntry::request).filter_map(named).max().unwrap_or_default()
}
