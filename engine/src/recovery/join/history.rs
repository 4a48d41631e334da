//! Joins the rows of all dbs by revision, and decides between copies that differ.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{
    copy::Digest,
    family::{Family, Relative},
    slot::{Body, DENSE, Doubt, NEVER, Slot, are_adjacent, last_before, missing_at},
};
use crate::{
    base::progress::{Interrupted, Progress},
    forensics::salvage::{Flaw, Held, Row, before},
};

/// Equal copies of a record.
#[derive(Clone, Copy)]
struct Variant<'a> {
    message: &'a [u8],
    tombstone: bool,
    flaw: Flaw,
    copies: u64,
}

struct Union<'a> {
    slots: Vec<Slot<'a>>,
    /// For each slot, the least flaw among its copies.
    flaws: Vec<Flaw>,
    /// The copies that differ from their slot.
    others: BTreeMap<usize, Vec<Variant<'a>>>,
    /// No compaction of the family went further.
    compacted: i64,
}

/// Returns every record that a db has, in order. The first slot marks the beginning.
pub(super) fn joined<'a>(
    family: &Family<'a>,
    compacted: i64,
    progress: &dyn Progress,
) -> Result<Vec<Slot<'a>>, Interrupted> {
    let mut places = vec![before(2)];
    for one in &family.0 {
        let ends = one.copy.db.rows.iter().map(|row| row.revisions.end).filter(|end| end.sub <= 0);
        let all = one.copy.db.records.iter().map(Held::at).chain(ends.map(|end| before(end.main)));
        places.extend(all.filter(|at| at.main >= 2 && at.main + at.sub.min(0) <= one.limit()));
        places.sort();
        places.dedup();
    }
    let nexts = places.iter().skip(1).map(Some).chain([None]);
    let slots = places.iter().zip(nexts).map(|(at, next)| {
        Slot::mark(
            *at,
            if next.is_some_and(|next| are_adjacent(*at, *next)) { DENSE } else { NEVER },
        )
    });
    let (slots, flaws) = (slots.collect(), vec![Flaw::Torn; places.len()]);
    let mut union = Union { slots, flaws, others: BTreeMap::new(), compacted };
    for (at, one) in family.0.iter().enumerate() {
        for row in &one.copy.db.rows {
            progress.go_on()?;
            union.add(row, one, 1 << at);
        }
    }
    Ok(union.decided(family))
}

impl Relative<'_> {
    fn limit(&self) -> i64 {
        self.shared_to.unwrap_or(NEVER - 2)
    }
}

impl<'a> Union<'a> {
    fn add(&mut self, row: &Row, one: &Relative<'a>, copies: u64) {
        let (marks, end) = (row.marks, row.revisions.end.min(before(one.limit() + 1)));
        // A compaction of another history removes other records.
        let mark = marks.scheduled.or(one.shared_to.is_none().then_some(self.compacted));
        let mark = mark.filter(|mark| *mark <= one.limit());
        // A compaction works in the order of revisions, so a record goes before the one that replaces it.
        let alive_at = if last_before(end) >= marks.least { marks.least } else { marks.finished };
        let is_checked = one.copy.files.digest == Digest::Matches;
        let mut records =
            one.copy.db.records_of(row).iter().skip_while(|it| it.at().main < 2).peekable();
        let count = |to| self.slots.partition_point(|slot| slot.at < to);
        for number in count(row.revisions.start)..count(end) {
            let next = self.slots.get(number + 1).map(|next| next.at).filter(|next| *next <= end);
            let slot = &mut self.slots[number];
            match next.zip(mark) {
                Some((next, mark)) if last_before(next) <= mark => {
                    slot.after = slot.after.min(mark)
                }
                Some((next, _))
                    if next.sub <= 0 && next.main - 1 == slot.at.main && slot.at.sub >= 0 =>
                {
                    slot.after = DENSE;
                }
                _ => {}
            }
            match records.next_if(|record| record.at() == slot.at) {
                Some(&Held { message, tombstone, flaw, .. }) => {
                    slot.alive_at = slot.alive_at.max(alive_at.min(one.limit()));
                    let flaw = if is_checked { Flaw::None } else { flaw };
                    self.vote(number, Variant { message, tombstone, flaw, copies });
                }
                None => {
                    let removing = mark.filter(|mark| slot.at.main <= *mark);
                    slot.dead_by = removing.into_iter().fold(slot.dead_by, i64::min);
                }
            }
        }
    }

    fn vote(&mut self, number: usize, copy: Variant<'a>) {
        let (slot, flaw) = (&mut self.slots[number], &mut self.flaws[number]);
        if !slot.is_record() {
            (slot.body, slot.tombstone) = (Body::Stored(copy.message), copy.tombstone);
        } else if *slot.message() != *copy.message {
            let others = self.others.entry(number).or_default();
            match others.iter_mut().find(|known| known.message == copy.message) {
                Some(known) => {
                    (known.copies, known.flaw) =
                        (known.copies | copy.copies, known.flaw.min(copy.flaw))
                }
                None => others.push(copy),
            }
            return;
        }
        (slot.copies, *flaw) = (slot.copies | copy.copies, copy.flaw.min(*flaw));
    }

    fn decided(mut self, family: &Family<'a>) -> Vec<Slot<'a>> {
        let doubt = |it: &Variant<'_>| match it.flaw {
            _ if family.is_discredited(it.copies) => Some(Doubt::Discredited),
            Flaw::Zeros | Flaw::Noise if family.votes(it.copies) > 1 => None,
            Flaw::Zeros | Flaw::Noise | Flaw::Torn => Some(Doubt::Torn),
            Flaw::None => None,
        };
        for (number, (slot, flaw)) in self.slots.iter_mut().zip(self.flaws).enumerate() {
            let Body::Stored(message) = slot.body else { continue };
            let own = Variant { message, tombstone: slot.tombstone, flaw, copies: slot.copies };
            slot.doubt = doubt(&own);
            let Some(mut all) = self.others.remove(&number) else { continue };
            all.insert(0, own);
            all.sort_by_key(|it| {
                (doubt(it).map(|_| it.flaw), Reverse(family.votes(it.copies)), it.flaw)
            });
            let [best, second, ..] = all.as_slice() else { continue };
            slot.is_contested = doubt(second).is_none();
            let is_settled = !slot.is_contested
                || family.votes(best.copies) > family.votes(second.copies).max(1);
            slot.doubt = if is_settled { doubt(best) } else { Some(Doubt::Disputed) };
            (slot.body, slot.tombstone, slot.copies) =
                (Body::Stored(best.message), best.tombstone, best.copies);
        }
        self.slots
    }
}

/// Puts the records that prove nothing into the holes that are left, and in place of torn ones. The doubts stay.
pub(super) fn add_guesses<'a>(slots: &mut Vec<Slot<'a>>, family: &Family<'a>) {
    let mut guesses = Vec::new();
    for (at, one) in family.0.iter().enumerate().filter(|(_, one)| !one.is_forked) {
        let unproven = one.copy.db.records.iter().filter(|it| it.at().main > one.limit());
        for record in unproven.clone().filter(|it| it.flaw == Flaw::None) {
            let Ok(at) = slots.binary_search_by_key(&record.at(), |slot| slot.at) else { continue };
            let slot = &mut slots[at];
            if slot.doubt == Some(Doubt::Torn) && slot.message().len() == record.message.len() {
                slot.body = Body::Stored(record.message);
            }
        }
        let found = unproven.chain(&one.copy.db.fragments);
        let missing = found.filter(|it| it.at().main >= 2 && missing_at(slots, it.at()) == NEVER);
        guesses.extend(missing.map(|record| Slot {
            tombstone: record.tombstone,
            body: Body::Stored(record.message),
            copies: 1 << at,
            doubt: Some(Doubt::Guessed),
            ..Slot::mark(record.at(), NEVER)
        }));
    }
    if !guesses.is_empty() {
        slots.reserve_exact(guesses.len());
        slots.append(&mut guesses);
        slots.sort_by_key(|slot| slot.at);
        slots.dedup_by_key(|slot| slot.at);
    }
}
