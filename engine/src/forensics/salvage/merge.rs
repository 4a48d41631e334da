//! Merges the records of a tree with those of leaves that no tree reaches, in revision order.

use super::{
    Error, Zeros,
    loose_records::{Copy, LooseRecords},
    proof::Step,
    record::{END, START, has_hole, without_empty_field},
    report::{Doubt, Hole, KeyLosses, RecordCounts, Run},
    sources::{Hidden, Range, Sources},
    tree_records::{Stored, TreeRecords},
};
use crate::{
    base::progress::Progress,
    formats::pb::wire::KeyValueRef,
    keyspace::schema::{RecordKey, Revision},
};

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

    /// Returns whether the database may have had the record `key` although the merge did not see it.
    pub(super) fn may_lack(&self, key: RecordKey) -> bool {
        let at = self.losses.unproven.partition_point(|(_, before)| *before <= key);
        self.losses.unproven.get(at).is_some_and(|(after, _)| *after <= key)
    }
}

/// Calls `each` for every record to save, in order.
pub(super) fn merge<'a>(
    sources: &Sources<'a>,
    progress: &dyn Progress,
    each: &mut dyn FnMut(&Stored<'a>) -> Result<(), Error>,
) -> Result<Merged, Error> {
    let mut merge = Merge {
        sources,
        tree: TreeRecords::new(sources),
        loose: LooseRecords::new(sources),
        next_gap: 0,
        before: None,
        run_open: false,
        out: Merged::default(),
    };
    let mut steps = 0_u64;
    while merge.step(each)? {
        steps = steps.wrapping_add(1);
        if steps.is_multiple_of(4096) {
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

struct Merge<'s, 'a> {
    sources: &'s Sources<'a>,
    tree: TreeRecords<'s, 'a>,
    loose: LooseRecords<'s, 'a>,
    next_gap: usize,
    /// The previous record, whether or not it was saved, and whether the tree has it.
    before: Option<(RecordKey, bool)>,
    run_open: bool,
    out: Merged,
}

impl<'s, 'a> Merge<'s, 'a> {
    /// Handles the next record. Returns false at the end.
    fn step(
        &mut self,
        each: &mut dyn FnMut(&Stored<'a>) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let of_tree = self.tree.current;
        let in_tree = of_tree.map(|record| record.key);
        let Some(key) = [in_tree, self.loose.peek(in_tree)].into_iter().flatten().min() else {
            return Ok(false);
        };
        let of_tree = of_tree.filter(|record| record.key == key);
        let copies = self.loose.take(key);
        for record in self.look_for_loss(key, of_tree.is_some(), &copies) {
            self.out.records.found += 1;
            self.mark(record.key, Some(Doubt::Unattached));
            self.out.last = Some(record.key);
            each(record)?;
        }
        let chosen = match of_tree {
            Some(record) => Some((record, self.doubt_of_tree(key))),
            None => self.choose(key, &copies),
        };
        if let Some((record, doubt)) = chosen {
            let zeros = self.look_for_zeros(&record);
            self.mark(key, zeros.or(doubt));
            self.out.last = Some(key);
            each(&record)?;
        }
        if of_tree.is_some() {
            self.tree.advance();
        }
        self.loose.advance(copies);
        Ok(true)
    }

    /// Returns a doubt if `record` has a sector of zeros. If that is in its key, any key may have lost this change.
    fn look_for_zeros(&mut self, record: &Stored<'a>) -> Option<Doubt> {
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
            let after = self.out.last.map(|last| last.revision);
            self.hole(Hole { after, before: Some(next), certain: false }, record.key);
            self.out
                .losses
                .unproven
                .push((record.key, RecordKey { revision: next, tombstone: false }));
        }
        Some(Doubt::Zeros)
    }

    /// Counts a record of the tree. Returns a doubt if it may never have been committed, or if its leaf may be an old one.
    fn doubt_of_tree(&mut self, key: RecordKey) -> Option<Doubt> {
        self.out.records.tree += 1;
        let is_committed = self.sources.trust.committed_to.is_none_or(|last| key <= last);
        (!is_committed || self.sources.misplaced_at(key).is_some()).then_some(Doubt::Unattached)
    }

    /// Chooses the best of `copies`, for a record that the tree lacks, and says whether it is doubtful. Returns
    /// `None` if the record should not be saved.
    fn choose(
        &mut self,
        key: RecordKey,
        copies: &[Copy<'a>],
    ) -> Option<(Stored<'a>, Option<Doubt>)> {
        let trust = self.sources.trust;
        let best = copies.iter().max_by_key(|copy| copy.rank())?;
        let gap = self.gap_at(key);
        // A compaction removed the record if the tree has no gap here, or if an intact leaf covers the revision but
        // lacks it.
        let removed = gap.is_none() || self.loose.is_refuted();
        let repeated = self.out.last.is_some_and(|last| last.revision == key.revision);
        if repeated || removed && !trust.include_freed {
            self.out.records.superseded += 1;
            return None;
        }
        self.out.records.found += 1;
        let value = best.record.item.value;
        let doubt = if removed {
            Some(Doubt::Freed)
        } else if copies.iter().any(|copy| copy.record.item.value != value) {
            Some(Doubt::Conflict)
        } else {
            (!self.is_sure(key, gap, best, copies)).then_some(Doubt::Unattached)
        };
        Some((best.record, doubt))
    }

    /// Returns whether the newest commit had the record `key`, which only `copies` contain and which lies in a gap of
    /// the tree.
    fn is_sure(
        &self,
        key: RecordKey,
        gap: Option<Range>,
        best: &Copy<'a>,
        copies: &[Copy<'a>],
    ) -> bool {
        let trust = self.sources.trust;
        let main = key.revision.main;
        // A compaction in progress removes records with every commit, and leaves the finished mark as it is.
        let is_at_rest = main > trust.scheduled || trust.mark == Some(trust.scheduled);
        // The previous commit had the record, and no compaction ran between the two.
        let was_there = copies.iter().any(|copy| copy.leaf.in_older);
        let is_kept = was_there && trust.marks_agree && trust.confirmed && is_at_rest;
        // No compaction reached the record. A record at the end of the history may never have been committed.
        let behind = trust.mark_certain && main > trust.scheduled;
        let is_committed = gap.is_some_and(|gap| gap.to.is_some()) || key <= self.sources.committed;
        best.leaf.candidate.own_id && (is_kept || behind && is_committed)
    }

    /// Returns the first gap of the tree that ends after `key`.
    fn gap_behind(&mut self, key: RecordKey) -> Option<Range> {
        let ends_before = |gap: &&Range| gap.to.is_some_and(|to| to <= key);
        let rest = self.sources.gaps.get(self.next_gap..).unwrap_or_default();
        self.next_gap += rest.iter().take_while(ends_before).count();
        self.sources.gaps.get(self.next_gap).copied()
    }

    /// Returns the gap of the tree that contains `key`.
    fn gap_at(&mut self, key: RecordKey) -> Option<Range> {
        let here = self.gap_behind(key).filter(|gap| gap.from <= key);
        // The last gap has no end and may overlap earlier ones.
        let last = self.sources.gaps.last().copied();
        here.or_else(|| last.filter(|gap| gap.from <= key && gap.to.is_none()))
    }

    /// Records a hole in the history, unless it is proven that nothing is missing between the previous record and
    /// this one. Returns the records that remains of leaves have in this hole.
    fn look_for_loss(
        &mut self,
        key: RecordKey,
        in_tree: bool,
        copies: &[Copy<'a>],
    ) -> &'s [Stored<'a>] {
        let before = self.before.replace((key, in_tree));
        let last = before.map_or(START, |(last, _)| last);
        let gap = self.gap_behind(last);
        let broken = in_tree && self.tree.broken;
        let step = Step { sources: self.sources, before, key, in_tree, broken, gap, copies };
        if step.skips_in_tree() {
            self.out.losses.skipped_below = Some(key);
            self.out.losses.unproven.push((last, key));
        }
        if step.is_proven() {
            return &[];
        }
        self.out.losses.unproven.push((last, key));
        let headless = &self.sources.headless;
        let from = headless.partition_point(|record| record.key.revision <= last.revision);
        let to = headless.partition_point(|record| record.key.revision < key.revision);
        let remains = headless.get(from..to).unwrap_or_default();
        let mark = self.sources.trust.mark.unwrap_or(-1);
        if key.revision.main <= mark {
            // A compaction removes most revisions in this range, so a gap in the numbers proves nothing.
            self.out.losses.missing_below_mark |= step.is_torn();
            return remains;
        }
        let after = before.map(|(last, _)| last.revision);
        let certain = step.lacks_revisions() && remains.is_empty();
        self.hole(Hole { after, before: Some(key.revision), certain }, key);
        remains
    }

    /// Records a hole. Every key whose newest record is before `below` becomes doubtful.
    fn hole(&mut self, hole: Hole, below: RecordKey) {
        let losses = &mut self.out.losses;
        losses.hole_count += 1;
        losses.doubt_below = losses.doubt_below.max(Some(below));
        if losses.holes.len() < self.sources.trust.most_told {
            losses.holes.push(hole);
        }
    }

    /// Records why the saved record `key` is doubtful.
    fn mark(&mut self, key: RecordKey, doubt: Option<Doubt>) {
        let runs = &mut self.out.losses.runs;
        match (doubt, runs.last_mut()) {
            (None, _) => self.run_open = false,
            (Some(doubt), Some(run)) if self.run_open && run.doubt == doubt => run.last = key,
            (Some(doubt), _) => {
                runs.push(Run { first: key, last: key, doubt });
                self.run_open = true;
            }
        }
    }

    fn finish(mut self) -> Merged {
        let open_end = self.sources.gaps.iter().any(|gap| gap.to.is_none());
        let broken = self.tree.broken;
        let is_misplaced = self.sources.misplaced_at(END).is_some();
        if open_end && self.sources.trust.hidden != Hidden::Nothing || is_misplaced || broken {
            let after = self.before.map(|(last, _)| last.revision);
            self.hole(Hole { after, before: None, certain: broken }, END);
            self.out.losses.unproven.push((self.before.map_or(START, |(last, _)| last), END));
        }
        self.out.losses.lost_records = self.tree.lost;
        self.out.losses.scheduled_compaction = self.sources.trust.scheduled;
        self.out.records.lost = self.tree.lost_count;
        self.out
    }
}
