//! Checks each db against the replay of the logs on the next older db. Two ways to one state must agree.
//!
//! If a disk loses the write of a page, the db can still pass every check of its own. A db that only lacks records of the replay
//! counts as damaged from here on, so that its log continues the older db. Any other difference is a doubt.

use std::collections::BTreeMap;

use super::{
    divergence::Divergence,
    inputs::{Disagreement, Inputs},
    route::{Conflict, compare},
};
use crate::{
    base::finding::{self, Code, Finding, Place},
    recovery::diagnose::{AgainstError, Verdict, Way},
};

/// Maximum number of older dbs that one db is replayed from.
const BASES: usize = 3;

/// Finds dbs that have lost writes, by comparing each db with the result of replaying the WAL on an older db. Marks them as
/// damaged in `inputs.facts`, and returns their input indexes. A difference that cannot be blamed on one db goes into
/// `inputs.disagreements` instead.
pub(crate) fn cross_check(
    inputs: &mut Inputs<'_>,
    divergence: Option<&Divergence>,
) -> Result<Vec<usize>, AgainstError> {
    // Deltas add revisions without their entries. A complete log has replaced a db that differs from it.
    let usable = inputs.all().filter(|(_, one, opened)| {
        !opened.has_applied_deltas() && one.ways().first() != Some(&Way::FromWal)
    });
    // Among equals, a backup comes first: it has a checksum.
    let mut order = Vec::from_iter(usable.filter_map(|(place, one, _)| {
        let state = one.usable()?;
        Some((state.contained, !one.is_file, &one.path, place))
    }));
    order.sort_unstable();
    let order = Vec::from_iter(order.into_iter().map(|(.., place)| place));
    let mut search = Search { inputs, divergence, damaged: BTreeMap::new(), doubts: Vec::new() };
    for (at, new) in order.iter().enumerate() {
        let (older, later) = order.split_at(at);
        search.check(*new, older.iter().rev().chain(later.iter().skip(1)).copied())?;
    }
    let Search { damaged, mut doubts, .. } = search;
    let mut damaged_inputs = Vec::new();
    for (place, conflict) in &damaged {
        // Two members do not lose the same records. The backup may have inherited a stale page instead.
        let member = |place: &usize| inputs.facts.get(*place).and_then(|one| one.member);
        let is_shared = damaged.iter().any(|(other, other_conflict)| {
            member(place).zip(member(other)).is_some_and(|(one, other)| one != other)
                && (&other_conflict.mismatch.keys, &other_conflict.mismatch.others)
                    == (&conflict.mismatch.keys, &conflict.mismatch.others)
        });
        if conflict.trusts_backup && is_shared {
            doubts.push(unresolved_disagreement(inputs, conflict));
        } else {
            mark_damaged(inputs, *place, conflict);
            damaged_inputs.push(*place);
        }
    }
    doubts.retain(|it| inputs.facts.get(it.old).is_some_and(|old| old.state.is_some()));
    inputs.disagreements = doubts;
    Ok(damaged_inputs)
}

struct Search<'s> {
    inputs: &'s Inputs<'s>,
    divergence: Option<&'s Divergence>,
    damaged: BTreeMap<usize, Conflict>,
    doubts: Vec<Disagreement>,
}

impl Search<'_> {
    /// Returns whether the db of input `old` can serve as the reference for checking input `new`. It cannot if it is
    /// damaged, contradicts its own WAL, or has diverged in a way that would make a correct `new` appear to have lost
    /// writes.
    fn is_reliable_replay_base(&self, old: usize, new: usize) -> bool {
        let facts = &self.inputs.facts;
        !self.damaged.contains_key(&old)
            && facts.get(old).is_some_and(|one| !one.differs_from_log())
            && !self.divergence.is_some_and(|found| found.is_misleading_base(facts, old, new))
    }

    /// Checks the db of the input at index `new` for lost writes: replaying the WAL on the db of one of the inputs `others`
    /// should give the same data. A db that is to blame for a difference goes into `self.damaged`, and a difference with no
    /// culprit into `self.doubts`.
    ///
    /// Stops at a match, when `new` proves damaged, or at the limit of `BASES` unexplained differences. After a match, `new`
    /// has just the unexplained differences of the db that it matches.
    fn check(
        &mut self,
        new: usize,
        others: impl Iterator<Item = usize>,
    ) -> Result<(), AgainstError> {
        let mut doubts = Vec::new();
        for old in others {
            if self.damaged.contains_key(&new) || doubts.len() == BASES {
                break;
            }
            if !self.is_reliable_replay_base(old, new) {
                continue;
            }
            match compare(self.inputs, old, new)? {
                None => {}
                Some(Ok(())) => {
                    let inherited = self.doubts.iter().filter(|it| it.new == old);
                    doubts = inherited.map(|it| Disagreement { new, ..it.clone() }).collect();
                    break;
                }
                Some(Err(found)) => match found.damaged {
                    Some(place) => drop(self.damaged.insert(place, found)),
                    None => doubts.push(unresolved_disagreement(self.inputs, &found)),
                },
            }
        }
        self.doubts.append(&mut doubts);
        Ok(())
    }
}

/// Returns the report that a db differs from the WAL replay on an older db, for when neither of the two can be blamed.
fn unresolved_disagreement(inputs: &Inputs<'_>, conflict: &Conflict) -> Disagreement {
    let Conflict { old, new, mismatch, .. } = conflict;
    let cause = match mismatch.ambiguous {
        Some(index) => format!(
            "etcd can apply entry {index} in more than one way, but replaying the WAL does not confirm that this entry caused the difference"
        ),
        None => "etcdsnap cannot determine which of the two dbs is damaged".to_owned(),
    };
    let message = format!(
        "{} differs from {} (with the later WAL entries applied) in {}. {cause}",
        inputs.path(*new),
        inputs.path(*old),
        mismatch.in_words()
    );
    Disagreement {
        old: *old,
        new: *new,
        finding: Finding::damage(Code::NotSettled, Place::File, message),
    }
}

/// Records that the db of the input at `input_index` has lost writes, as `conflict` shows. The db is then only good for
/// salvage: it is not chosen for recovery, and no step starts etcd on it. The new finding replaces those that report
/// symptoms of this loss.
fn mark_damaged(inputs: &mut Inputs<'_>, input_index: usize, conflict: &Conflict) {
    let other = match input_index == conflict.new {
        true => format!("{} with the later WAL entries applied", inputs.path(conflict.old)),
        false => inputs.path(conflict.new),
    };
    let message = format!(
        "the db of {} has lost writes: it differs from {other} in {}",
        inputs.path(input_index),
        conflict.mismatch.in_words()
    );
    let finding = Finding::damage(Code::WriteNotInDb, Place::File, message);
    inputs.lost_writes.push(finding.clone());
    let Some(input) = inputs.facts.get_mut(input_index) else { return };
    (input.state, input.starts) = (None, None);
    if let Ok(judged) = &mut input.judged {
        (judged.verdict, judged.ways) = (Verdict::SalvageOnly, Vec::new());
        judged.findings.retain(|it| {
            !matches!(it.code, Code::WriteNotInDb | Code::LogDiffers | Code::DbBehind)
        });
        judged.findings.push(finding);
        finding::sort(&mut judged.findings);
    }
}
