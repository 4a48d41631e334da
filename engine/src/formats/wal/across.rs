//! Collects the entries of a damaged log if the db contains the missing ones.

use std::ops::RangeInclusive;

use super::log::{IndexGap, Log, LoggedEntry};

/// The entries of a log that may have gaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entries<'a> {
    /// The entries in order, each index once.
    pub entries: Vec<LoggedEntry<'a>>,
    /// Ranges of missing indexes. The db contains all of these entries.
    pub missing: Vec<RangeInclusive<u64>>,
}

impl<'a> Log<'a> {
    /// All entries after `start`, including those after gaps. An entry that is lost in a gap may be missing if the db
    /// contains it, which is the case for entries up to `contained`. For entries that were written more than once, see
    /// [`Log::entries_behind`].
    ///
    /// # Errors
    /// If an entry that the db does not contain is missing, or may have been rewritten in a gap.
    pub fn entries_across_gaps(&self, start: u64, contained: u64) -> Result<Entries<'a>, IndexGap> {
        let (entries, loss) = self.entries_before_loss(start, contained);
        loss.map_or(Ok(entries), Err)
    }

    /// Like [`Log::entries_across_gaps`], but ends before the first gap with entries that the db does not contain.
    /// Returns this gap too, or `None` if there is none.
    pub fn entries_before_loss(
        &self,
        start: u64,
        contained: u64,
    ) -> (Entries<'a>, Option<IndexGap>) {
        let mut collected =
            Collected { start, contained: contained.max(start), entries: Vec::new() };
        let loss = self.collect(&mut collected).err();
        (collected.finish(), loss)
    }

    fn collect(&self, collected: &mut Collected<'a>) -> Result<(), IndexGap> {
        for logged in &self.entries {
            collected.add(logged, false)?;
        }
        let Some(behind) = &self.behind else { return Ok(()) };
        let mut done = 0;
        for (at, gap) in behind.gaps.iter().enumerate() {
            let before = behind.entries.get(done..gap.entries_before).unwrap_or_default();
            done = gap.entries_before;
            before.iter().try_for_each(|logged| collected.add(logged, at > 0))?;
            if gap.lost != Some(0)
                && let Some(first) = behind.entries.get(gap.entries_before)
            {
                collected.pass(first.entry.index)?;
            }
        }
        let rest = behind.entries.get(done..).unwrap_or_default();
        rest.iter().try_for_each(|logged| collected.add(logged, true))
    }
}

/// The entries collected so far, each index once.
struct Collected<'a> {
    start: u64,
    contained: u64,
    entries: Vec<LoggedEntry<'a>>,
}

impl<'a> Collected<'a> {
    fn last(&self) -> u64 {
        self.entries.last().map_or(self.start, |last| last.entry.index)
    }

    /// Removes the entries from `index` on.
    fn truncate(&mut self, index: u64) {
        let kept = self.entries.partition_point(|logged| logged.entry.index < index);
        self.entries.truncate(kept);
    }

    /// Continues after a gap with the entry `index`.
    fn pass(&mut self, index: u64) -> Result<(), IndexGap> {
        let before = index.saturating_sub(1);
        if before > self.contained {
            // Even if no index is missing, the last entry before the gap may have been rewritten in it.
            let expected = self.last().saturating_add(1).min(before);
            // The entry after the gap replaces those with its index or a higher one.
            self.truncate(index);
            return Err(IndexGap { expected, found: index });
        }
        self.truncate(index);
        Ok(())
    }

    fn add(&mut self, logged: &LoggedEntry<'a>, behind_gap: bool) -> Result<(), IndexGap> {
        let index = logged.entry.index;
        if index <= self.start {
            return Ok(());
        }
        self.truncate(index);
        let expected = self.last().saturating_add(1);
        let is_hole = index > expected;
        if is_hole && !(behind_gap && index.saturating_sub(1) <= self.contained) {
            return Err(IndexGap { expected, found: index });
        }
        self.entries.push(*logged);
        Ok(())
    }

    fn finish(self) -> Entries<'a> {
        let mut missing = Vec::new();
        let mut last = self.start;
        for logged in &self.entries {
            let index = logged.entry.index;
            let expected = last.saturating_add(1);
            if index > expected {
                missing.push(expected..=index.saturating_sub(1));
            }
            last = index;
        }
        Entries { entries: self.entries, missing }
    }
}
