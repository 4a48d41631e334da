//! Merges the records of a tree with those of leaves that no tree reaches, in revision order.

use super::{
    Error, Zeros,
    loose_records::{LooseRecords, RecordCopy},
    proof::RecordPair,
    record::{END, START, has_hole, without_empty_field},
    report::{Doubt, Hole, KeyLosses, RecordCounts, Run},
    sources::{Hidden, RecordRange, Sources},
    tree_records::{StoredRecord, TreeRecords},
};
use crate::{
    base::progress::Progress,
    formats::pb::wire::KeyValueRef,
    keyspace::schema::{RecordKey, Revision},
};

/// The number of records between two checks for an interruption.
const RECORDS_PER_CHECK: u64 = 4096;

/// The result of a merge.
#[derive(Debug, Default)]
pub(super) struct Merged {
    pub(super) records: RecordCounts,
    pub(super) losses: KeyLosses,
    /// The last record that was taken.
    pub(super) last: Option<RecordKey>,
}

impl Merged {
    pub(super) fn without_losses(last: RecordKey) -> Self {
        Self { last: Some(last), ..Self::default() }
    }

    /// Returns whether the database may have had the record `key` although the merge did not see
    /// it.
    pub(super) fn may_lack(&self, key: RecordKey) -> bool {
        let index = self.losses.unproven.partition_point(|(_, before)| *before <= key);
        self.losses.unproven.get(index).is_some_and(|(after, _)| *after <= key)
    }
}

/// Calls `on_record` for every record to save, in order.
pub(super) fn merge<'a>(
    sources: &Sources<'a>,
    progress: &dyn Progress,
    on_record: &mut dyn FnMut(&StoredRecord<'a>) -> Result<(), Error>,
) -> Result<Merged, Error> {
    let mut merge = Merge {
        sources,
        tree: TreeRecords::new(sources),
        loose: LooseRecords::new(sources),
        next_gap: 0,
        before: None,
        is_run_open: false,
        merged: Merged::default(),
    };
    let mut steps = 0_u64;
    while merge.step(on_record)? {
        steps = steps.wrapping_add(1);
        if steps.is_multiple_of(RECORDS_PER_CHECK) {
            progress.go_on()?;
        }
    }

    let mut merged = merge.finish();
    // A branch with a wrong id may be an older one at a wrong place, so any change may be missing.
    let tree = &sources.tree.tree;
    if tree.misnamed.len() > tree.misnamed_leaves.len() {
        let main = merged.last.map_or(0, |last| last.revision.main.saturating_add(1));
        let revision = Revision { main, sub: 0 };
        merged.losses.doubt_below = Some(RecordKey { revision, tombstone: false });
        merged.losses.unproven = vec![(START, END)];
    }
    Ok(merged)
}

/// A merge in progress, with its position in each source.
struct Merge<'s, 'a> {
    sources: &'s Sources<'a>,
    tree: TreeRecords<'s, 'a>,
    loose: LooseRecords<'s, 'a>,
    next_gap: usize,
    /// The previous record, whether or not it was saved, and whether the tree has it.
    before: Option<(RecordKey, bool)>,
    /// Whether the last saved record was doubtful, so that its [`Run`] can be extended.
    is_run_open: bool,
    merged: Merged,
}

impl<'s, 'a> Merge<'s, 'a> {
    /// Handles the next record. Returns false at the end.
    fn step(
        &mut self,
        on_record: &mut dyn FnMut(&StoredRecord<'a>) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let tree_record = self.tree.current;
        let tree_key = tree_record.map(|record| record.key);
        let Some(key) = [tree_key, self.loose.peek(tree_key)].into_iter().flatten().min() else {
            return Ok(false);
        };
        let tree_record = tree_record.filter(|record| record.key == key);
        let copies = self.loose.take(key);

        for record in self.look_for_loss(key, tree_record.is_some(), &copies) {
            self.merged.records.found += 1;
            self.record_doubt(record.key, Some(Doubt::Unattached));
            self.merged.last = Some(record.key);
            on_record(record)?;
        }

        let chosen = match tree_record {
            Some(record) => Some((record, self.count_tree_record(key))),
            None => self.choose_copy(key, &copies),
        };
        if let Some((record, doubt)) = chosen {
            let zeros = self.look_for_zeros(&record);
            self.record_doubt(key, zeros.or(doubt));
            self.merged.last = Some(key);
            on_record(&record)?;
        }

        if tree_record.is_some() {
            self.tree.advance();
        }
        self.loose.advance(copies);
        Ok(true)
    }

    /// Returns a doubt if `record` has a sector of zeros. If that is in its key, any key may have
    /// lost this change.
    fn look_for_zeros(&mut self, record: &StoredRecord<'a>) -> Option<Doubt> {
        let (file, message) = (self.sources.pages.bytes(), record.item.value);
        let zeros = self.sources.trust.zeros;
        let is_strict = zeros == Zeros::Holes || self.sources.is_damaged() || record.key.tombstone;
        let searched = if is_strict { message } else { without_empty_field(message) };
        if zeros == Zeros::Data || !has_hole(file, searched) {
            return None;
        }

        if KeyValueRef::decode(message).is_ok_and(|kv| has_hole(file, kv.key)) {
            let Revision { main, sub } = record.key.revision;
            let next = Revision { main, sub: sub + 1 };
            let after = self.merged.last.map(|last| last.revision);
            self.add_hole(Hole { after, before: Some(next), certain: false }, record.key);
            self.merged
                .losses
                .unproven
                .push((record.key, RecordKey { revision: next, tombstone: false }));
        }
        Some(Doubt::Zeros)
    }

    /// Counts a record of the tree. Returns a doubt if it may never have been committed, or if its
    /// leaf may be an old one.
    fn count_tree_record(&mut self, key: RecordKey) -> Option<Doubt> {
        self.merged.records.tree += 1;
        let is_committed = self.sources.trust.committed_to.is_none_or(|last| key <= last);
        (!is_committed || self.sources.misplaced_at(key).is_some()).then_some(Doubt::Unattached)
    }

    /// Chooses the best of `copies`, for a record that the tree lacks, and says whether it is
    /// doubtful. Returns `None` if the record should not be saved.
    fn choose_copy(
        &mut self,
        key: RecordKey,
        copies: &[RecordCopy<'a>],
    ) -> Option<(StoredRecord<'a>, Option<Doubt>)> {
        let trust = self.sources.trust;
        let best = copies.iter().max_by_key(|copy| copy.rank())?;
        let gap = self.gap_at(key);
        // A compaction removed the record if the tree has no gap here, or if an intact leaf covers
        // the revision but lacks it.
        let is_removed = gap.is_none() || self.loose.is_refuted();
        let is_repeated = self.merged.last.is_some_and(|last| last.revision == key.revision);
        if is_repeated || is_removed && !trust.include_freed {
            self.merged.records.superseded += 1;
            return None;
        }
        self.merged.records.found += 1;
        let value = best.record.item.value;
        let doubt = if is_removed {
            Some(Doubt::Freed)
        } else if copies.iter().any(|copy| copy.record.item.value != value) {
            Some(Doubt::Conflict)
        } else {
            (!self.was_in_newest_commit(key, gap, best, copies)).then_some(Doubt::Unattached)
        };
        Some((best.record, doubt))
    }

    /// Returns whether the newest commit had the record `key`, which only `copies` contain and
    /// which lies in a gap of the tree.
    fn was_in_newest_commit(
        &self,
        key: RecordKey,
        gap: Option<RecordRange>,
        best: &RecordCopy<'a>,
        copies: &[RecordCopy<'a>],
    ) -> bool {
        let trust = self.sources.trust;
        let main = key.revision.main;
        // A compaction in progress removes records with every commit, and leaves the finished mark
        // as it is.
        let is_at_rest = main > trust.scheduled_compaction
            || trust.finished_compaction == Some(trust.scheduled_compaction);
        // The previous commit had the record, and no compaction ran between the two.
        let was_in_older_tree = copies.iter().any(|copy| copy.leaf.in_older);
        let is_kept =
            was_in_older_tree && trust.marks_agree && trust.is_newest_commit && is_at_rest;
        // No compaction reached the record. A record at the end of the history may never have been
        // committed.
        let is_uncompacted = trust.are_marks_certain && main > trust.scheduled_compaction;
        let is_committed = gap.is_some_and(|gap| gap.to.is_some()) || key <= self.sources.committed;
        best.leaf.candidate.own_id && (is_kept || is_uncompacted && is_committed)
    }

    /// Returns the first gap of the tree that ends after `key`.
    fn gap_ending_after(&mut self, key: RecordKey) -> Option<RecordRange> {
        let ends_before = |gap: &&RecordRange| gap.to.is_some_and(|to| to <= key);
        let rest = self.sources.gaps.get(self.next_gap..).unwrap_or_default();
        self.next_gap += rest.iter().take_while(ends_before).count();
        self.sources.gaps.get(self.next_gap).copied()
    }

    /// Returns the gap of the tree that contains `key`.
    fn gap_at(&mut self, key: RecordKey) -> Option<RecordRange> {
        let here = self.gap_ending_after(key).filter(|gap| gap.from <= key);
        // The last gap has no end and may overlap earlier ones.
        let last = self.sources.gaps.last().copied();
        here.or_else(|| last.filter(|gap| gap.from <= key && gap.to.is_none()))
    }

    /// Records a hole in the history, unless it is proven that nothing is missing between the
    /// previous record and `key`. Returns the records of headless leaves that lie between the two
    /// in that case.
    fn look_for_loss(
        &mut self,
        key: RecordKey,
        in_tree: bool,
        copies: &[RecordCopy<'a>],
    ) -> &'s [StoredRecord<'a>] {
        let before = self.before.replace((key, in_tree));
        let last = before.map_or(START, |(last, _)| last);
        let gap = self.gap_ending_after(last);
        let has_lost_record = in_tree && self.tree.has_lost_record;
        let pair = RecordPair {
            sources: self.sources,
            before,
            key,
            in_tree,
            has_lost_record,
            gap,
            copies,
        };
        if pair.skips_in_tree() {
            self.merged.losses.skipped_below = Some(key);
            self.merged.losses.unproven.push((last, key));
        }
        if pair.is_proven() {
            return &[];
        }
        self.merged.losses.unproven.push((last, key));

        let headless = &self.sources.headless;
        let from = headless.partition_point(|record| record.key.revision <= last.revision);
        let to = headless.partition_point(|record| record.key.revision < key.revision);
        let remains = headless.get(from..to).unwrap_or_default();

        let compacted = self.sources.trust.finished_compaction.unwrap_or(-1);
        if key.revision.main <= compacted {
            // A compaction removes most revisions in this range, so a gap in the numbers proves
            // nothing.
            self.merged.losses.missing_below_mark |= pair.has_damage_between();
            return remains;
        }
        let after = before.map(|(last, _)| last.revision);
        let certain = pair.lacks_revisions() && remains.is_empty();
        self.add_hole(Hole { after, before: Some(key.revision), certain }, key);
        remains
    }

    /// Records a hole. Every key whose newest record is before `below` becomes doubtful.
    fn add_hole(&mut self, hole: Hole, below: RecordKey) {
        let losses = &mut self.merged.losses;
        losses.hole_count += 1;
        losses.doubt_below = losses.doubt_below.max(Some(below));
        if losses.holes.len() < self.sources.trust.max_listed {
            losses.holes.push(hole);
        }
    }

    /// Records why the saved record `key` is doubtful. Consecutive records with the same doubt form
    /// one [`Run`].
    fn record_doubt(&mut self, key: RecordKey, doubt: Option<Doubt>) {
        let runs = &mut self.merged.losses.runs;
        match (doubt, runs.last_mut()) {
            (None, _) => self.is_run_open = false,
            (Some(doubt), Some(run)) if self.is_run_open && run.doubt == doubt => run.last = key,
            (Some(doubt), _) => {
                runs.push(Run { first: key, last: key, doubt });
                self.is_run_open = true;
            }
        }
    }

    /// Records a hole at the end of the history if records may be missing there, and returns the
    /// result.
    fn finish(mut self) -> Merged {
        let has_open_end = self.sources.gaps.iter().any(|gap| gap.to.is_none());
        let has_lost_record = self.tree.has_lost_record;
        let is_misplaced = self.sources.misplaced_at(END).is_some();
        if has_open_end && self.sources.trust.hidden != Hidden::Nothing
            || is_misplaced
            || has_lost_record
        {
            let after = self.before.map(|(last, _)| last.revision);
            self.add_hole(Hole { after, before: None, certain: has_lost_record }, END);
            self.merged.losses.unproven.push((self.before.map_or(START, |(last, _)| last), END));
        }

        self.merged.losses.lost_records = self.tree.lost;
        self.merged.losses.scheduled_compaction = self.sources.trust.scheduled_compaction;
        self.merged.records.lost = self.tree.lost_count;
        self.merged
    }
}
