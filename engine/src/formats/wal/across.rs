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
    /// Returns all entries after `start`, including those after gaps. An entry that is lost in a
    /// gap may be missing if the db contains it, which is the case for entries up to `db_index`.
    /// For entries that were written more than once, see [`Log::entries_behind`].
    ///
    /// # Errors
    /// If an entry that the db does not contain is missing, or may have been rewritten in a gap.
    pub fn entries_across_gaps(&self, start: u64, db_index: u64) -> Result<Entries<'a>, IndexGap> {
        let (entries, loss) = self.entries_before_loss(start, db_index);
        loss.map_or(Ok(entries), Err)
    }

    /// Like [`Log::entries_across_gaps`], but ends before the first gap with entries that the db
    /// does not contain. Returns this gap too, or `None` if there is none.
    pub fn entries_before_loss(
        &self,
        start: u64,
        db_index: u64,
    ) -> (Entries<'a>, Option<IndexGap>) {
        let mut collector =
            EntryCollector { start, db_index: db_index.max(start), entries: Vec::new() };
        let loss = self.collect(&mut collector).err();
        (collector.finish(), loss)
    }

    /// Feeds `collector` the entries before the end of the log, and then those behind it, gap by
    /// gap.
    fn collect(&self, collector: &mut EntryCollector<'a>) -> Result<(), IndexGap> {
        for logged in &self.entries {
            collector.add(logged, false)?;
        }

        let Some(behind) = &self.behind else { return Ok(()) };
        let mut added = 0;
        for (gap_index, gap) in behind.gaps.iter().enumerate() {
            let before = behind.entries.get(added..gap.entries_before).unwrap_or_default();
            added = gap.entries_before;
            before.iter().try_for_each(|logged| collector.add(logged, gap_index > 0))?;
            if gap.lost != Some(0)
                && let Some(first) = behind.entries.get(gap.entries_before)
            {
                collector.cross_gap(first.entry.index)?;
            }
        }
        let rest = behind.entries.get(added..).unwrap_or_default();
        rest.iter().try_for_each(|logged| collector.add(logged, true))
    }
}

/// The entries collected so far, each index once.
struct EntryCollector<'a> {
    /// Entries up to this index are skipped.
    start: u64,
    /// The db contains the entries up to this index, so the log may lack them.
    db_index: u64,
    entries: Vec<LoggedEntry<'a>>,
}

impl<'a> EntryCollector<'a> {
    /// Returns the index of the last collected entry, or `start` if there is none.
    fn last_index(&self) -> u64 {
        self.entries.last().map_or(self.start, |last| last.entry.index)
    }

    /// Removes the entries from `index` on.
    fn truncate(&mut self, index: u64) {
        let kept = self.entries.partition_point(|logged| logged.entry.index < index);
        self.entries.truncate(kept);
    }

    /// Prepares for the entry `index`, which follows a gap that may have lost entries. Fails unless
    /// the db contains all entries before `index`.
    fn cross_gap(&mut self, index: u64) -> Result<(), IndexGap> {
        let before = index.saturating_sub(1);
        if before > self.db_index {
            // Even if no index is missing, the last entry before the gap may have been rewritten in
            // it.
            let expected = self.last_index().saturating_add(1).min(before);
            // The entry after the gap replaces those with its index or a higher one.
            self.truncate(index);
            return Err(IndexGap { expected, found: index });
        }
        self.truncate(index);
        Ok(())
    }

    /// Appends `logged`, which replaces any entries from its index on. It may only skip indexes if
    /// it is behind a gap, and the db contains the skipped entries.
    fn add(&mut self, logged: &LoggedEntry<'a>, behind_gap: bool) -> Result<(), IndexGap> {
        let index = logged.entry.index;
        if index <= self.start {
            return Ok(());
        }
        self.truncate(index);
        let expected = self.last_index().saturating_add(1);
        let is_hole = index > expected;
        if is_hole && !(behind_gap && index.saturating_sub(1) <= self.db_index) {
            return Err(IndexGap { expected, found: index });
        }
        self.entries.push(*logged);
        Ok(())
    }

    /// Returns the entries, with the ranges of indexes that are missing between them.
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
