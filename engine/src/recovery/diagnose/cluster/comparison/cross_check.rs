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

/// Marks the damaged dbs in the facts of `inputs`, and notes the doubts. Returns the places of these dbs.
pub(crate) fn cross_check(
    inputs: &mut Inputs<'_>,
    divergence: Option<&Divergence>,
) -> Result<Vec<usize>, AgainstError> {
    // Deltas add revisions without their entries. A complete log has replaced a db that differs from it.
    let usable = inputs.all().filter(|(_, one, opened)| {
        opened.deltas.is_empty() && one.ways().first() != Some(&Way::FromWal)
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
    let mut marked = Vec::new();
    for (place, found) in &damaged {
        // Two members do not lose the same records. The backup may have inherited a stale page instead.
        let member = |place: &usize| inputs.facts.get(*place).and_then(|one| one.member);
        let is_shared = damaged.iter().any(|(other, its)| {
            member(place).zip(member(other)).is_some_and(|(one, other)| one != other)
                && (&its.mismatch.keys, &its.mismatch.others)
                    == (&found.mismatch.keys, &found.mismatch.others)
        });
        if found.trusts_backup && is_shared {
            doubts.push(doubt(inputs, found));
        } else {
            mark_damaged(inputs, *place, found);
            marked.push(*place);
        }
    }
    doubts.retain(|it| inputs.facts.get(it.old).is_some_and(|old| old.state.is_some()));
    inputs.disagreements = doubts;
    Ok(marked)
}

struct Search<'s> {
    inputs: &'s Inputs<'s>,
    divergence: Option<&'s Divergence>,
    damaged: BTreeMap<usize, Conflict>,
    doubts: Vec<Disagreement>,
}

impl Search<'_> {
    /// Whether a replay on the db at `old` can show damage in that at `new`.
    fn is_base(&self, old: usize, new: usize) -> bool {
        let facts = &self.inputs.facts;
        !self.damaged.contains_key(&old)
            && facts.get(old).is_some_and(|one| !one.differs_from_log())
            && !self.divergence.is_some_and(|found| found.is_misleading_base(facts, old, new))
    }

    /// Compares the db at `new` with the `others` in turn, until one settles whether it is sound.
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
            if !self.is_base(old, new) {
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
                    None => doubts.push(doubt(self.inputs, &found)),
                },
            }
        }
        self.doubts.append(&mut doubts);
        Ok(())
    }
}

fn doubt(inputs: &Inputs<'_>, found: &Conflict) -> Disagreement {
    let Conflict { old, new, mismatch, .. } = found;
    let cause = match mismatch.ambiguous {
        Some(index) => format!(
            "etcd can apply entry {index} in more than one way, but replaying the WAL does not confirm that this is the cause"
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

fn mark_damaged(inputs: &mut Inputs<'_>, place: usize, found: &Conflict) {
    let other = match place == found.new {
        true => format!("{} with the later WAL entries applied", inputs.path(found.old)),
        false => inputs.path(found.new),
    };
    let message = format!(
        "the db of {} has lost writes: it differs from {other} in {}",
        inputs.path(place),
        found.mismatch.in_words()
    );
    let finding = Finding::damage(Code::WriteNotInDb, Place::File, message);
    inputs.lost_writes.push(finding.clone());
    let Some(one) = inputs.facts.get_mut(place) else { return };
    (one.state, one.starts) = (None, None);
    if let Ok(judged) = &mut one.judged {
        (judged.verdict, judged.ways) = (Verdict::SalvageOnly, Vec::new());
        judged.findings.retain(|it| {
            !matches!(it.code, Code::WriteNotInDb | Code::LogDiffers | Code::DbBehind)
        });
        judged.findings.push(finding);
        finding::sort(&mut judged.findings);
    }
}
