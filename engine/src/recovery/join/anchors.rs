//! Finds the places where the revision after an entry is known.
//!
//! A commit has both numbers. A record that only one entry wrote pins them too, but values repeat: pins count only if they fit a
//! commit in their run, or if several fit each other.

use hashbrown::HashMap;

use super::{
    chain::Chain,
    effects::{explains, request},
    outlook::{Left, Outlook},
    slot::{Slot, within},
};
use crate::{
    base::collections::SharedSort,
    formats::pb::{requestpb::KeyWrite, wire::EntryRef},
    input::replay::matching::writes::digest,
};

/// So many pins that fit each other are no accident.
const ENOUGH: usize = 3;
/// How many rows of pins that contradict each other are followed.
const ROWS: usize = 16;

/// The revision after the entry `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Point {
    pub index: u64,
    pub revision: i64,
    pub is_guess: bool,
}

impl Point {
    /// An entry makes at most one revision.
    pub fn fits(self, other: Self) -> bool {
        let (one, later) = (self.min(other), self.max(other));
        one.revision <= later.revision
            && later.revision.abs_diff(one.revision) <= later.index - one.index
    }
}

/// An entry that can make a revision.
pub(super) struct Write<'c, 'a> {
    pub entry: &'c EntryRef<'a>,
    pub outlook: Outlook,
    /// Number of the writes up to this one that certainly made a revision.
    certain: i64,
}

/// The revision after `done` writes of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Anchor {
    pub done: usize,
    pub revision: i64,
    pub is_guess: bool,
}

/// A stretch of the chain without a hole.
pub(super) struct Run<'c, 'a> {
    /// The index before its first entry, and that of its last.
    bounds: (u64, u64),
    pub writes: Vec<Write<'c, 'a>>,
    /// Ascending.
    pub anchors: Vec<Anchor>,
}

/// For each content: the run and the number of its only write, and the revision of its only record.
type Contents = HashMap<u64, Option<((usize, usize), Option<i64>)>>;

/// Divides `chain`, and anchors its runs. From the entry `refusing` on, servers may have refused any write.
pub(super) fn runs<'c, 'a>(
    chain: &'c Chain<'a>,
    slots: &[Slot<'a>],
    commits: &[Point],
    refusing: u64,
) -> Vec<Run<'c, 'a>> {
    let mut contents = Contents::new();
    let runs = chain.runs().enumerate().map(|(at, run)| Run::of(at, run, refusing, &mut contents));
    let mut runs = Vec::from_iter(runs);
    for kv in slots.iter().filter(|slot| !slot.tombstone && !slot.is_shaky()).filter_map(Slot::kv) {
        if let Some(known) = contents.get_mut(&digest(kv.key, kv.lease, kv.value)) {
            let first = known.filter(|(_, revision)| revision.is_none());
            *known = first.map(|(write, _)| (write, Some(kv.mod_revision)));
        }
    }
    for ((run, done), revision) in contents.into_values().flatten() {
        runs[run].anchors.extend(revision.map(|revision| Anchor {
            done,
            revision,
            is_guess: false,
        }));
    }
    let (mut known, mut order) = (commits.to_vec(), Vec::from_iter(&mut runs));
    order.shared_sort_by_key(|run| std::cmp::Reverse(run.anchors.len()));
    for run in order {
        run.anchor(commits, &known);
        let ends = run.anchors.first().into_iter().chain(run.anchors.last());
        known.extend(ends.map(|anchor| run.point(*anchor)));
        run.extend_backwards(slots);
    }
    runs
}

impl<'c, 'a> Run<'c, 'a> {
    fn of(
        number: usize,
        entries: &'c [EntryRef<'a>],
        refusing: u64,
        contents: &mut Contents,
    ) -> Self {
        let (mut writes, mut left, mut certain) = (Vec::new(), Left::default(), 0);
        for (entry, request) in entries.iter().filter_map(|entry| Some((entry, request(entry)?))) {
            let Some(outlook) = left.apply(&request, entry.index >= refusing) else { continue };
            certain += i64::from(outlook.is_certain);
            writes.push(Write { entry, outlook, certain });
            let own = Some(((number, writes.len()), None));
            for write in request.writes() {
                let KeyWrite::Put(put) = write else { continue };
                let known = contents.entry(digest(&put.key, put.lease, &put.value)).or_insert(own);
                *known = own.filter(|_| *known == own);
            }
        }
        let index = |entry: Option<&EntryRef<'_>>| entry.map_or(0, |entry| entry.index);
        let bounds = (index(entries.first()).saturating_sub(1), index(entries.last()));
        Self { bounds, writes, anchors: Vec::new() }
    }

    /// The last index at which `anchor` holds.
    pub fn point(&self, Anchor { done, revision, is_guess }: Anchor) -> Point {
        let next = self.writes.get(done);
        Point {
            index: next.map_or(self.bounds.1, |it| it.entry.index.saturating_sub(1)),
            revision,
            is_guess,
        }
    }

    fn certain(&self, done: usize) -> i64 {
        self.writes.get(done.wrapping_sub(1)).map_or(0, |write| write.certain)
    }

    /// Whether the writes between the two can have made the revisions between them.
    pub fn leads(&self, from: Anchor, to: Anchor) -> bool {
        let least = self.certain(to.done) - self.certain(from.done);
        from.done <= to.done
            && (least..=(to.done - from.done) as i64).contains(&(to.revision - from.revision))
    }

    /// Keeps the longest row of its pins that fits the `known` points, and adds its commits.
    fn anchor(&mut self, commits: &[Point], known: &[Point]) {
        let own = commits.iter().filter(|it| (self.bounds.0..=self.bounds.1).contains(&it.index));
        let mut anchors = Vec::from_iter(own.map(|&Point { index, revision, is_guess }| Anchor {
            done: self.writes.partition_point(|it| it.entry.index <= index),
            revision,
            is_guess,
        }));
        let previous =
            |pin: Anchor| Anchor { done: pin.done - 1, revision: pin.revision - 1, ..pin };
        let mut pins = std::mem::take(&mut self.anchors);
        pins.sort_unstable();
        pins.dedup();
        pins.retain(|pin| {
            known.iter().all(|it| it.fits(self.point(*pin)))
                && anchors.iter().all(|it| self.leads(*it, previous(*pin)) || self.leads(*pin, *it))
        });
        let mut rows: Vec<Vec<Anchor>> = Vec::new();
        for pin in pins {
            let fitting = rows
                .iter_mut()
                .find(|row| row.last().is_some_and(|it| self.leads(*it, previous(pin))));
            match fitting {
                Some(row) => row.push(pin),
                None => rows.insert(0, vec![pin]),
            }
            rows.shared_sort_by_key(|row| std::cmp::Reverse(row.len()));
            rows.truncate(ROWS);
        }
        let row = rows.into_iter().next().unwrap_or_default();
        let is_guess = anchors.is_empty() && row.len() < ENOUGH;
        anchors.extend(
            row.into_iter()
                .map(|pin| Anchor { is_guess, ..pin })
                .flat_map(|pin| [previous(pin), pin]),
        );
        anchors.sort_unstable();
        anchors.dedup();
        self.anchors = anchors;
    }

    /// Anchors the writes before the first anchor, as long as the records agree.
    fn extend_backwards(&mut self, slots: &[Slot<'a>]) {
        self.anchors.reverse();
        while let Some(&Anchor { done: done @ 1.., revision: revision @ 2.., is_guess }) =
            self.anchors.last()
            && let Some(request) = request(self.writes[done - 1].entry)
        {
            let Outlook { is_certain, is_likely, .. } = self.writes[done - 1].outlook;
            let mut held = within(slots, revision - 1, revision).iter().filter(|it| !it.is_shaky());
            let fits = held.find_map(|slot| Some(explains(&request, slot.tombstone, &slot.kv()?)));
            let revision = revision - i64::from(is_certain || fits.unwrap_or(is_likely));
            let is_guess = is_guess || !(is_certain || fits == Some(false));
            self.anchors.push(Anchor { done: done - 1, revision, is_guess });
        }
        self.anchors.reverse();
    }
}
