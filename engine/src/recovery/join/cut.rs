//! The key space at one revision of the joined history.
//!
//! A compaction removes a deletion together with the records before it. So a record from an older copy is only live if a copy
//! that was compacted since has it too, or if nothing is missing after it.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashMap;

use super::slot::{DENSE, Doubt, Slot, last_before};
use crate::forensics::salvage::before;

pub(super) struct Cut<'a> {
    /// The numbers of its slots, ascending.
    pub kept: Vec<usize>,
    /// It has no record that a compaction to this revision removes.
    pub compacted: i64,
    /// Whether it lacks nothing above that.
    pub has_history: bool,
    /// The first and last transaction of each range that may lack a record.
    pub holes: Vec<(i64, i64)>,
    pub doubts: BTreeMap<Doubt, BTreeSet<&'a [u8]>>,
}

/// Each place up to `revision` where records are missing: its transactions, and [`Slot::after`].
pub(super) fn gaps(slots: &[Slot<'_>], revision: i64) -> impl Iterator<Item = ((i64, i64), i64)> {
    let end = before(revision.saturating_add(1));
    let pairs = slots.iter().zip(slots.iter().skip(1).map(|next| next.at).chain([end]));
    let open =
        pairs.take_while(move |(slot, _)| slot.at < end).filter(|(slot, _)| slot.after != DENSE);
    open.map(move |(slot, next)| ((slot.at.main, last_before(next.min(end))), slot.after))
}

impl<'a> Cut<'a> {
    /// The history up to `revision`, compacted at least to `compacted`. `is_revoked` tells the leases that have ended by then.
    pub fn at(
        slots: &[Slot<'a>],
        revision: i64,
        compacted: i64,
        is_revoked: &dyn Fn(i64) -> bool,
    ) -> Self {
        let (kept, holes, doubts) = Default::default();
        let mut cut = Self { kept, compacted, has_history: true, holes, doubts };
        let mut blind_to = 0;
        for ((first, last), dead_by) in gaps(slots, revision) {
            blind_to = last;
            match cut.holes.last_mut() {
                _ if dead_by <= revision => cut.compacted = cut.compacted.max(dead_by),
                Some((_, end)) if *end >= first - 1 => *end = last,
                _ => cut.holes.push((first, last)),
            }
        }
        // For each key, the revision of its next record, and that at which this says the key was created.
        let mut later = HashMap::new();
        for (number, slot) in
            slots.iter().enumerate().rev().filter(|(_, it)| it.at.main <= revision)
        {
            let Some(kv) = slot.kv() else { continue };
            let next = later.insert(kv.key, (slot.at.main, kv.create_revision));
            let is_live = next.is_none() && !slot.tombstone;
            let (is_kept, doubt) = cut.judge(slot, next, (revision, blind_to));
            let is_outdated = is_live && is_kept && slot.alive_at < blind_to && !kv.key.is_empty();
            // The key went with its lease, or a missing record has given it another one.
            if is_outdated && kv.lease != 0 && is_revoked(kv.lease) {
                cut.has_history &= slot.at.main <= cut.compacted;
                continue;
            }
            cut.kept.extend(is_kept.then_some(number));
            for doubt in doubt.into_iter().chain(is_outdated.then_some(Doubt::Outdated)) {
                cut.doubts.entry(doubt).or_default().insert(kv.key);
            }
        }
        cut.kept.reverse();
        cut.has_history &= cut.is_whole();
        cut
    }

    /// Whether the db gets this record, and whether its key is in doubt.
    fn judge(
        &mut self,
        slot: &Slot<'_>,
        next: Option<(i64, i64)>,
        (revision, blind_to): (i64, i64),
    ) -> (bool, Option<Doubt>) {
        let main = slot.at.main;
        let is_replaced = next.is_some_and(|(at, created)| at <= self.compacted || created > main);
        // A copy lacks it, although nothing can have replaced it.
        let stays_to = if slot.alive_at >= blind_to { revision } else { slot.alive_at };
        let is_disputed = next.is_none()
            && !slot.tombstone
            && slot.dead_by <= stays_to
            && slot.doubt < Some(Doubt::Guessed);
        let is_dead = slot.dead_by <= revision && !is_disputed;
        let is_needed = match (main > self.compacted, slot.tombstone) {
            (true, _) => !(is_dead && next.is_none() && !slot.tombstone),
            // Newer servers keep a deletion at the mark.
            (false, true) => main == self.compacted && slot.copies & 1 == 1 && !is_dead,
            (false, false) => {
                !is_replaced && (!is_dead || (next.is_some() && slot.dead_by > self.compacted))
            }
        };
        let is_unfit = next.is_some() && !slot.tombstone && slot.doubt.is_some();
        self.has_history &= if is_needed { !is_unfit } else { main <= self.compacted };
        let doubt = slot.doubt.filter(|doubt| match doubt {
            Doubt::Version | Doubt::Torn => is_needed && next.is_none(),
            Doubt::Guessed => next.is_none(),
            // It may belong to another key.
            Doubt::Disputed | Doubt::Discredited | Doubt::Contradicted => !is_dead,
            Doubt::Outdated => false,
        });
        (is_needed && !is_unfit, doubt.or(is_disputed.then_some(Doubt::Disputed)))
    }

    /// Whether it has every live key, each with a value that an intact copy has.
    pub fn is_whole(&self) -> bool {
        self.holes.is_empty() && self.doubts.keys().all(|doubt| *doubt <= Doubt::Disputed)
    }
}
