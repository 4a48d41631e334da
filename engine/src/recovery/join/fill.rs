//! Takes records from the log, where it proves which entry made a revision.
//!
//! Between two anchors, it tries every way in which the entries can have made exactly these revisions, with the records that the
//! dbs still have. A revision is proven if all ways give it the same records.

use super::{
    anchors::{Anchor, Point, Run, Write},
    effects::{Known, request},
    family::Family,
    made::{Made, Stored},
    slot::{DENSE, Doubt, NEVER, Slot, missing_at, within},
};
use crate::{
    base::progress::{Interrupted, Progress},
    forensics::salvage::before,
};

/// The search between two anchors may take so many steps for each write.
const STEPS: usize = 32;

pub(super) struct Filled<'a> {
    pub slots: Vec<Slot<'a>>,
    /// The last point of each run, and its last proven one.
    pub points: Vec<Point>,
    /// The transactions whose deletions are not known one by one.
    pub rough: Vec<i64>,
}

/// Fills `stored` from `runs`, up to `goal`, from where a replay does better.
pub(super) fn filled<'a>(
    family: &Family<'a>,
    stored: &[Slot<'a>],
    runs: &[Run<'_, 'a>],
    (commits, goal): (&[Point], Point),
    progress: &dyn Progress,
) -> Result<Filled<'a>, Interrupted> {
    let mut fill = Fill { family, stored, known: Known::default(), done: 1, rough: Vec::new() };
    fill.known.push(Slot::mark(before(2), DENSE));
    let mut points = Vec::new();
    for (at, run) in runs.iter().enumerate() {
        let mut anchors = run.anchors.iter().copied().skip_while(|it| it.revision < fill.done);
        // If no db has a later record, the run most likely goes on from here.
        let next = Anchor { done: 0, revision: fill.done.max(goal.revision), is_guess: true };
        let is_last =
            |it: &Point| it.revision >= goal.revision && it.index <= run.point(next).index;
        let guess = Some(next).filter(|_| {
            run.anchors.is_empty()
                && (fill.done >= goal.revision || commits.iter().any(is_last))
                && points.last().is_none_or(|it: &Point| it.index < goal.index)
        });
        let (Some(mut last), rest) = (anchors.next().or(guess), Vec::from_iter(anchors)) else {
            continue;
        };
        fill.pass(last.revision, |_| {});
        for next in rest {
            progress.go_on()?;
            if next.revision >= last.revision {
                fill.between(run, std::mem::replace(&mut last, next), next);
            }
        }
        let later = runs.iter().skip(at + 1).flat_map(|run| &run.anchors).find(|it| !it.is_guess);
        let mut proven = last;
        while (last.revision < goal.revision || run.point(last).index < goal.index)
            && later.is_none_or(|later| last.revision < later.revision)
            && let Some(next) = fill.step(run, last)
        {
            progress.go_on()?;
            (last, proven) = (next, if next.is_guess { proven } else { next });
        }
        points.extend([run.point(proven), run.point(last)]);
    }
    fill.pass(goal.revision, |_| {});
    Ok(Filled { slots: fill.known.slots, points, rough: fill.rough })
}

struct Fill<'f, 'a> {
    family: &'f Family<'a>,
    stored: &'f [Slot<'a>],
    /// It ends with the mark after the revision `done`.
    known: Known<'a>,
    done: i64,
    rough: Vec<i64>,
}

/// A write in the search, and the ways that are left for it, the likeliest last.
struct Frame<'a> {
    before: Anchor,
    slots: usize,
    ways: Vec<Option<Made<'a>>>,
}

/// The records of each revision on the likeliest way, and whether all ways agree on them.
type Found<'a> = Vec<(Made<'a>, bool)>;

impl<'a> Fill<'_, 'a> {
    /// Goes on to the revision `to` with these slots. `missing` is what may lack before them.
    fn add(&mut self, to: i64, missing: i64, slots: impl IntoIterator<Item = Slot<'a>>) {
        self.known.slots.last_mut().into_iter().for_each(|mark| mark.after = missing);
        slots.into_iter().for_each(|slot| self.known.push(slot));
        self.known.push(Slot::mark(before(to + 1), DENSE));
        self.done = to;
    }

    /// Goes on to the revision `to` with what the dbs have, which `change` may alter.
    fn pass(&mut self, to: i64, change: impl FnOnce(&mut Vec<Slot<'a>>)) {
        if to > self.done {
            let start = before(self.done + 1);
            let slots = within(self.stored, self.done, to).iter().filter(|slot| slot.at != start);
            let mut slots = slots.cloned().collect();
            change(&mut slots);
            self.add(to, missing_at(self.stored, start), slots);
        }
    }

    /// Adds the next revision.
    fn take(&mut self, mut made: Made<'a>, is_proven: bool) {
        let main = self.done + 1;
        if is_proven {
            self.rough.extend(made.is_rough.then_some(main));
            return self.add(main, DENSE, made.records);
        }
        // A compacted record only matters if it replaces one that would stay otherwise.
        let replaces = |slot: &Slot<'a>| {
            let old = slot.kv().and_then(|kv| self.known.latest(kv.key));
            old.is_some_and(|old| {
                old.doubt == Some(Doubt::Guessed) || (!old.tombstone && old.dead_by == NEVER)
            })
        };
        made.records.retain(|slot| slot.copies == 0);
        for slot in &mut made.records {
            let matters = slot.dead_by == NEVER || replaces(slot);
            (slot.doubt, slot.after) =
                (Some(if matters { Doubt::Guessed } else { Doubt::Outdated }), slot.dead_by);
        }
        self.pass(main, |slots| {
            // The log's value is likelier than one that is visibly damaged.
            for slot in slots.iter_mut().filter(|slot| slot.doubt == Some(Doubt::Torn)) {
                if let Some(logged) = made.records.iter().find(|it| it.at == slot.at) {
                    slot.body = logged.body.clone();
                }
            }
            slots.extend(made.records);
            slots.sort_by_key(|slot| slot.at);
            slots.dedup_by_key(|slot| slot.at);
        });
    }

    fn between(&mut self, run: &Run<'_, 'a>, from: Anchor, to: Anchor) {
        let is_anchored = !from.is_guess && !to.is_guess;
        let (mut found, mut is_complete) = self.search(run, (from, to), false);
        if found.is_none() && is_complete && is_anchored {
            (found, is_complete) = self.search(run, (from, to), true);
        }
        let (family, is_contradicted) = (self.family, is_complete && is_anchored);
        let Some(found) = found else {
            return self.pass(to.revision, |slots| {
                let lonely = slots
                    .iter_mut()
                    .filter(|it| is_contradicted && it.is_record() && family.votes(it.copies) < 2);
                lonely.for_each(|slot| slot.doubt = Some(Doubt::Contradicted));
            });
        };
        for (made, is_agreed) in found {
            self.take(made, is_agreed && is_complete && is_anchored);
        }
    }

    /// Also returns whether every way was tried. `corrects` is whether the log may overrule the value of any record.
    fn search(
        &mut self,
        run: &Run<'_, 'a>,
        (from, to): (Anchor, Anchor),
        corrects: bool,
    ) -> (Option<Found<'a>>, bool) {
        let (mut found, mut frames, mut path) =
            (None::<Found<'a>>, Vec::<Frame<'a>>::new(), Vec::new());
        let (start, mut steps) = (self.known.slots.len(), STEPS * (to.done - from.done + STEPS));
        let mut now = from;
        let is_complete = loop {
            if run.leads(now, to) && now.done == to.done {
                let first = found
                    .get_or_insert_with(|| path.iter().cloned().map(|it| (it, true)).collect());
                first
                    .iter_mut()
                    .zip(&path)
                    .for_each(|((one, is_agreed), other)| *is_agreed &= one.equals(other));
                steps = steps.saturating_sub(path.len() / 4);
            } else if run.leads(now, to) {
                let ways = self.ways(&run.writes[now.done], now.revision + 1, corrects);
                let Some(ways) = ways.filter(|_| steps > 0) else { break false };
                steps -= 1;
                frames.push(Frame { before: now, slots: self.known.slots.len(), ways });
            }
            while frames.pop_if(|frame| frame.ways.is_empty()).is_some() {}
            let Some(frame) = frames.last_mut() else { break true };
            self.known.truncate(frame.slots);
            path.truncate((frame.before.revision - from.revision) as usize);
            now = Anchor { done: frame.before.done + 1, ..frame.before };
            if let Some(made) = frame.ways.pop().flatten() {
                made.records.iter().for_each(|slot| self.known.push(slot.clone()));
                path.push(made);
                now.revision += 1;
            }
        };
        self.known.truncate(start);
        (found, is_complete)
    }

    /// What `write` can have made as the transaction `main`, the likeliest last; `None` among them for no revision.
    fn ways(
        &self,
        write: &Write<'_, 'a>,
        main: i64,
        corrects: bool,
    ) -> Option<Vec<Option<Made<'a>>>> {
        let request = request(write.entry)?;
        let effects = self.known.effects(&request, write.entry.data, main)?;
        let may_be_idle = write.outlook.may_fail
            || effects.iter().any(|it| it.records.iter().all(|(_, is_certain)| !is_certain));
        let stored = Stored { slots: self.stored, main, corrects };
        let is_likely = effects.first().is_some_and(|it| it.is_likely);
        let made = effects
            .into_iter()
            .rev()
            .filter_map(|effect| stored.made(effect, &request, &self.known));
        let mut ways = Vec::from_iter(made.map(Some));
        let is_seen =
            ways.iter().flatten().flat_map(|made| &made.records).any(|slot| slot.copies != 0);
        if may_be_idle {
            ways.insert(if is_likely || is_seen { 0 } else { ways.len() }, None);
        }
        Some(ways)
    }

    /// Applies the write after the last anchor of a run.
    fn step(&mut self, run: &Run<'_, 'a>, last: Anchor) -> Option<Anchor> {
        let mut ways = self.ways(run.writes.get(last.done)?, last.revision + 1, false)?;
        let is_guess = last.is_guess || ways.len() > 1;
        if let Some(made) = ways.pop()? {
            self.take(made, !is_guess);
        }
        Some(Anchor { done: last.done + 1, revision: self.done, is_guess })
    }
}
