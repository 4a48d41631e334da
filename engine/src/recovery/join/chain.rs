//! Joins the logs of a family, backwards from the most up-to-date entry.
//!
//! An entry belongs to the chain if a later one of its term does, if a log has it directly before the next one, or if it was
//! committed in its own term. Any other may have been overruled, and stays a hole.

use std::collections::BTreeMap;

use super::{copy::Logged, family::Family};
use crate::formats::pb::wire::EntryRef;

#[derive(Default)]
pub(super) struct Chain<'a> {
    /// Ascending. Indexes may be missing.
    pub entries: Vec<EntryRef<'a>>,
    /// For each entry, the copy that gave it.
    pub givers: Vec<u8>,
}

impl<'a> Chain<'a> {
    pub fn of(family: &Family<'a>) -> Self {
        let mut committed = BTreeMap::new();
        for (term, index) in family.tied().flat_map(|(_, copy)| &copy.committed) {
            let known = committed.entry(*term).or_insert(*index);
            *known = (*index).max(*known);
        }
        let logged = family.tied().flat_map(|(_, copy)| &copy.log).map(|it| it.entry.term);
        let applied = family.tied().flat_map(|(_, copy)| copy.commits()).filter_map(|it| it.term);
        let newest = logged.chain(applied).max();
        // Each log up to the current index, and the entry that follows there.
        let mut logs: Vec<(&[Logged<'a>], Option<&Logged<'a>>)> =
            family.tied().map(|(_, copy)| (copy.log.as_slice(), None)).collect();
        let mut chain = Self::default();
        while let Some(index) =
            logs.iter().filter_map(|(log, _)| Some(log.last()?.entry.index)).max()
        {
            let (next, mut best) = (chain.entries.last().copied(), None::<(u8, &Logged<'a>)>);
            for (giver, (log, after)) in (0..).zip(&mut logs) {
                let Some((own, rest)) = log.split_last().filter(|(it, _)| it.entry.index == index)
                else {
                    continue;
                };
                let term = own.entry.term;
                let precedes = next.zip(*after).is_some_and(|(next, after)| {
                    (after.entry.term, after.entry.index - 1, after.piece)
                        == (next.term, index, own.piece)
                        && next.index == after.entry.index
                });
                let is_last = || {
                    Some(term) == newest && committed.range(term..).all(|(_, known)| *known < index)
                };
                let is_proven = precedes
                    || next.map_or_else(is_last, |next| next.term == term)
                    || (committed.get(&term) >= Some(&index)
                        && next.is_none_or(|it| it.term > term));
                let rank = |it: &Logged<'_>| (it.entry.term, it.is_checked);
                if is_proven && best.is_none_or(|(_, best)| rank(own) > rank(best)) {
                    best = Some((giver, own));
                }
                (*log, *after) = (rest, Some(own));
            }
            chain.entries.extend(best.map(|(_, logged)| logged.entry));
            chain.givers.extend(best.map(|(giver, _)| giver));
        }
        chain.entries.reverse();
        chain.givers.reverse();
        chain
    }

    /// The stretches without a hole.
    pub fn runs(&self) -> impl Iterator<Item = &[EntryRef<'a>]> {
        self.entries.chunk_by(|one, next| one.index == next.index - 1)
    }

    /// The number of entries up to `index`.
    pub fn count_to(&self, index: u64) -> usize {
        self.entries.partition_point(|entry| entry.index <= index)
    }

    /// The entries after `index`, up to `to`.
    pub fn between(&self, index: u64, to: u64) -> &[EntryRef<'a>] {
        self.entries.get(self.count_to(index)..self.count_to(to)).unwrap_or_default()
    }

    /// The first and last index of each hole after `index`, up to `to`.
    pub fn holes(&self, index: u64, to: u64) -> impl Iterator<Item = (u64, u64)> {
        let indexes = self.between(index, to).iter().map(|entry| entry.index);
        let ends = indexes.clone().map(|index| index - 1).chain([to]);
        let pairs = std::iter::once(index).chain(indexes).zip(ends);
        pairs.filter(|(after, last)| after < last).map(|(after, last)| (after + 1, last))
    }

    /// How far the entries lead from `index`.
    pub fn reach(&self, index: u64) -> u64 {
        self.holes(index, u64::MAX).next().map_or(u64::MAX, |(first, _)| first - 1)
    }
}
