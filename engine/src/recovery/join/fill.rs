//! Takes records from the WAL, where it proves which entry created a revision.
//!
//! Between two anchors, a search tries every way in which the entries can have created exactly
//! these revisions, with the records that the dbs still have. A revision is proven if all
//! solutions give it the same records.

use super::{
    anchors::{ContiguousEntries, RevisionAfterWrites, RevisionAtIndex, WriteEntry},
    effects::{RequestEffect, possible_effects},
    family::SameHistoryCopies,
    partial_keys::PartialKeySpace,
    requests::decode_request,
    slot::{
        EMPTY_STORE_REVISION, FIRST_WRITE_REVISION, HistorySlot, NEVER_COMPACTED, NO_GAP,
        RecordDoubt, compact_revision_covering_gap_at, slots_between, sort_and_dedup, start_of_txn,
    },
    transaction::{RebuiltTxn, RepairScope, TxnReconciler},
};
use crate::base::progress::{Interrupted, Progress};

const MIN_SEARCH_STEPS: usize = 1024;
const SEARCH_STEPS_PER_WRITE: usize = 32;
const TXNS_COMPARED_PER_STEP: usize = 4;

pub(super) struct FilledHistory<'a> {
    pub slots: Vec<HistorySlot<'a>>,
    /// For each contiguous part of the WAL, the last proven position and the last of all.
    pub reached_positions: Vec<RevisionAtIndex>,
    pub revisions_with_inexact_deletions: Vec<i64>,
}

/// Stops at `target`, from where a replay does better.
pub(super) fn fill_history_from_wal<'a>(
    family: &SameHistoryCopies<'a>,
    db_slots: &[HistorySlot<'a>],
    wal_parts: &[ContiguousEntries<'_, 'a>],
    db_positions: &[RevisionAtIndex],
    target: RevisionAtIndex,
    progress: &dyn Progress,
) -> Result<FilledHistory<'a>, Interrupted> {
    let mut filler = HistoryFiller::new(family, db_slots, target);

    for (part_number, part) in wal_parts.iter().enumerate() {
        let filled_revision = filler.revision;
        let mut known_revisions = part
            .known_revisions
            .iter()
            .copied()
            .skip_while(|known| known.revision < filled_revision);
        let first_known = known_revisions
            .next()
            .or_else(|| filler.guess_revision_before_writes(part, db_positions));
        let Some(mut known) = first_known else { continue };

        filler.copy_db_slots_up_to(known.revision);
        for next_known in known_revisions {
            progress.go_on()?;
            if next_known.revision >= known.revision {
                filler.fill_between_known_revisions(part, known, next_known);
                known = next_known;
            }
        }

        let revision_limit = first_proven_revision(&wal_parts[part_number + 1..]);
        filler.fill_after_last_known_revision(part, known, revision_limit, progress)?;
    }
    filler.copy_db_slots_up_to(target.revision);

    Ok(FilledHistory {
        slots: filler.keys.slots,
        reached_positions: filler.reached_positions,
        revisions_with_inexact_deletions: filler.revisions_with_inexact_deletions,
    })
}

fn first_proven_revision(wal_parts: &[ContiguousEntries<'_, '_>]) -> Option<i64> {
    let mut known_revisions = wal_parts.iter().flat_map(|part| &part.known_revisions);
    known_revisions.find(|known| !known.is_guess).map(|known| known.revision)
}

enum WriteOutcome<'a> {
    NoRevision,
    NewRevision(RebuiltTxn<'a>),
}

/// A write to which the search can backtrack.
struct SearchFrame<'a> {
    before_write: RevisionAfterWrites,
    slot_count: usize,
    /// The likeliest is the last.
    untried_outcomes: Vec<WriteOutcome<'a>>,
}

struct SolvedTxn<'a> {
    txn: RebuiltTxn<'a>,
    is_same_in_all_solutions: bool,
}

#[derive(Default)]
struct SearchResult<'a> {
    likeliest_solution: Option<Vec<SolvedTxn<'a>>>,
    is_exhaustive: bool,
}

impl<'a> SearchResult<'a> {
    fn add_solution(&mut self, txns: &[RebuiltTxn<'a>]) {
        let Some(likeliest) = &mut self.likeliest_solution else {
            let solved =
                txns.iter().cloned().map(|txn| SolvedTxn { txn, is_same_in_all_solutions: true });
            self.likeliest_solution = Some(solved.collect());
            return;
        };

        for (solved, alternative) in likeliest.iter_mut().zip(txns) {
            solved.is_same_in_all_solutions &= solved.txn.has_same_records(alternative);
        }
    }
}

struct HistoryFiller<'f, 'a> {
    family: &'f SameHistoryCopies<'a>,
    db_slots: &'f [HistorySlot<'a>],
    target: RevisionAtIndex,
    /// The result so far. It ends with the boundary after `revision`.
    keys: PartialKeySpace<'a>,
    revision: i64,
    reached_positions: Vec<RevisionAtIndex>,
    revisions_with_inexact_deletions: Vec<i64>,
}

impl<'f, 'a> HistoryFiller<'f, 'a> {
    fn new(
        family: &'f SameHistoryCopies<'a>,
        db_slots: &'f [HistorySlot<'a>],
        target: RevisionAtIndex,
    ) -> Self {
        let mut keys = PartialKeySpace::default();
        keys.push(HistorySlot::without_record(start_of_txn(FIRST_WRITE_REVISION), NO_GAP));

        Self {
            family,
            db_slots,
            target,
            keys,
            revision: EMPTY_STORE_REVISION,
            reached_positions: Vec::new(),
            revisions_with_inexact_deletions: Vec::new(),
        }
    }

    /// If no db has a later record, entries without an anchor most likely go on from here.
    fn guess_revision_before_writes(
        &self,
        part: &ContiguousEntries<'_, 'a>,
        db_positions: &[RevisionAtIndex],
    ) -> Option<RevisionAfterWrites> {
        let has_reached_target_index =
            self.reached_positions.last().is_some_and(|last| last.index >= self.target.index);
        if !part.known_revisions.is_empty() || has_reached_target_index {
            return None;
        }

        let revision = self.revision.max(self.target.revision);
        let guess = RevisionAfterWrites { applied_writes: 0, revision, is_guess: true };
        let index_before_writes = part.raft_position(guess).index;

        let follows_all_db_records = self.revision >= self.target.revision
            || db_positions
                .iter()
                .any(|db| db.revision >= self.target.revision && db.index <= index_before_writes);
        follows_all_db_records.then_some(guess)
    }

    fn fill_between_known_revisions(
        &mut self,
        part: &ContiguousEntries<'_, 'a>,
        from: RevisionAfterWrites,
        to: RevisionAfterWrites,
    ) {
        let are_both_ends_proven = !from.is_guess && !to.is_guess;
        let mut search = self.search_outcomes(part, from, to, RepairScope::SuspectRecords);
        let does_wal_contradict_trusted_records =
            search.likeliest_solution.is_none() && search.is_exhaustive && are_both_ends_proven;
        if does_wal_contradict_trusted_records {
            search = self.search_outcomes(part, from, to, RepairScope::AllRecords);
        }

        let is_conclusive = search.is_exhaustive && are_both_ends_proven;
        match search.likeliest_solution {
            Some(solution) => {
                for solved in solution {
                    if is_conclusive && solved.is_same_in_all_solutions {
                        self.append_proven_txn(solved.txn);
                    } else {
                        self.append_guessed_txn(solved.txn);
                    }
                }
            }
            None if is_conclusive => self.copy_contradicted_db_slots_up_to(to.revision),
            None => self.copy_db_slots_up_to(to.revision),
        }
    }

    fn fill_after_last_known_revision(
        &mut self,
        part: &ContiguousEntries<'_, 'a>,
        last_known: RevisionAfterWrites,
        revision_limit: Option<i64>,
        progress: &dyn Progress,
    ) -> Result<(), Interrupted> {
        let mut current = last_known;
        let mut last_proven = last_known;

        while !part.raft_position(current).has_reached(self.target)
            && revision_limit.is_none_or(|limit| current.revision < limit)
        {
            let Some(next) = self.apply_next_write(part, current) else { break };
            progress.go_on()?;

            current = next;
            if !current.is_guess {
                last_proven = current;
            }
        }

        self.reached_positions.push(part.raft_position(last_proven));
        self.reached_positions.push(part.raft_position(current));
        Ok(())
    }

    fn apply_next_write(
        &mut self,
        part: &ContiguousEntries<'_, 'a>,
        current: RevisionAfterWrites,
    ) -> Option<RevisionAfterWrites> {
        let write = part.writes.get(current.applied_writes)?;
        let mut outcomes =
            self.possible_outcomes(write, current.revision + 1, RepairScope::SuspectRecords)?;
        let is_ambiguous = outcomes.len() > 1;
        let is_guess = current.is_guess || is_ambiguous;

        let likeliest = outcomes.pop()?;
        match likeliest {
            WriteOutcome::NewRevision(txn) if is_guess => self.append_guessed_txn(txn),
            WriteOutcome::NewRevision(txn) => self.append_proven_txn(txn),
            WriteOutcome::NoRevision => {}
        }

        let applied_writes = current.applied_writes + 1;
        Some(RevisionAfterWrites { applied_writes, revision: self.revision, is_guess })
    }

    /// A depth-first search for the outcomes of the writes that lead from one anchor to the other.
    fn search_outcomes(
        &mut self,
        part: &ContiguousEntries<'_, 'a>,
        from: RevisionAfterWrites,
        to: RevisionAfterWrites,
        repair_scope: RepairScope,
    ) -> SearchResult<'a> {
        let initial_slot_count = self.keys.slots.len();
        let write_count = to.applied_writes - from.applied_writes;
        let mut steps_left = MIN_SEARCH_STEPS + SEARCH_STEPS_PER_WRITE * write_count;

        let mut result = SearchResult::default();
        let mut stack: Vec<SearchFrame<'a>> = Vec::new();
        let mut chosen_txns = Vec::new();
        let mut current = from;
        loop {
            let is_viable = part.can_lead_to(current, to);
            if is_viable && current.applied_writes == to.applied_writes {
                result.add_solution(&chosen_txns);
                let comparison_cost = chosen_txns.len() / TXNS_COMPARED_PER_STEP;
                steps_left = steps_left.saturating_sub(comparison_cost);
            } else if is_viable {
                if steps_left == 0 {
                    break;
                }
                steps_left -= 1;

                let write = &part.writes[current.applied_writes];
                let outcomes = self.possible_outcomes(write, current.revision + 1, repair_scope);
                let Some(untried_outcomes) = outcomes else { break };
                let slot_count = self.keys.slots.len();
                stack.push(SearchFrame { before_write: current, slot_count, untried_outcomes });
            }

            while stack.pop_if(|frame| frame.untried_outcomes.is_empty()).is_some() {}
            let Some(frame) = stack.last_mut() else {
                result.is_exhaustive = true;
                break;
            };

            self.keys.roll_back_to(frame.slot_count);
            let txns_before_write = (frame.before_write.revision - from.revision) as usize;
            chosen_txns.truncate(txns_before_write);
            current = self.try_next_outcome(frame, &mut chosen_txns);
        }

        self.keys.roll_back_to(initial_slot_count);
        result
    }

    fn try_next_outcome(
        &mut self,
        frame: &mut SearchFrame<'a>,
        chosen_txns: &mut Vec<RebuiltTxn<'a>>,
    ) -> RevisionAfterWrites {
        let mut after_write = frame.before_write;
        after_write.applied_writes += 1;

        if let Some(WriteOutcome::NewRevision(txn)) = frame.untried_outcomes.pop() {
            for record in &txn.records {
                self.keys.push(record.clone());
            }
            chosen_txns.push(txn);
            after_write.revision += 1;
        }
        after_write
    }

    /// The likeliest outcome is the last. Returns `None` if they cannot be listed.
    fn possible_outcomes(
        &self,
        write: &WriteEntry<'_, 'a>,
        revision: i64,
        repair_scope: RepairScope,
    ) -> Option<Vec<WriteOutcome<'a>>> {
        let request = decode_request(write.entry)?;
        let effects = possible_effects(&self.keys, &request, write.entry.data, revision)?;
        let may_write_nothing =
            write.prediction.may_fail || effects.iter().any(RequestEffect::may_write_nothing);
        let mut is_revision_likely = effects.first().is_some_and(|effect| effect.changes_known_key);

        let reconciler = TxnReconciler { db_slots: self.db_slots, revision, repair_scope };
        let mut likeliest_last = Vec::new();
        for effect in effects.into_iter().rev() {
            if let Some(txn) = reconciler.reconcile_effect_with_dbs(effect, &request, &self.keys) {
                is_revision_likely |= txn.records.iter().any(HistorySlot::is_in_any_db);
                likeliest_last.push(WriteOutcome::NewRevision(txn));
            }
        }

        if may_write_nothing {
            let least_likely = 0;
            let most_likely = likeliest_last.len();
            let position = if is_revision_likely { least_likely } else { most_likely };
            likeliest_last.insert(position, WriteOutcome::NoRevision);
        }
        Some(likeliest_last)
    }

    fn append_proven_txn(&mut self, txn: RebuiltTxn<'a>) {
        let revision = self.revision + 1;
        if txn.has_inexact_deletions {
            self.revisions_with_inexact_deletions.push(revision);
        }
        self.append_slots(txn.records, NO_GAP, revision);
    }

    fn append_guessed_txn(&mut self, txn: RebuiltTxn<'a>) {
        let mut guesses = txn.records;
        guesses.retain(|record| !record.is_in_any_db());
        for guess in &mut guesses {
            // A compacted record only matters if it replaces one that would stay otherwise.
            let affects_live_keys =
                guess.compacted_by == NEVER_COMPACTED || self.replaces_surviving_record(guess);
            guess.doubt = Some(if affects_live_keys {
                RecordDoubt::Guessed
            } else {
                RecordDoubt::MaybeOutdated
            });
            guess.following_gap_compacted_by = guess.compacted_by;
        }

        self.copy_and_edit_db_slots(self.revision + 1, |slots| {
            // The WAL's value is likelier than one that is visibly damaged.
            for slot in slots.iter_mut() {
                if slot.doubt == Some(RecordDoubt::AllCopiesDamaged)
                    && let Some(guess) =
                        guesses.iter().find(|guess| guess.revision == slot.revision)
                {
                    slot.content = guess.content.clone();
                }
            }
            slots.extend(guesses);
            sort_and_dedup(slots);
        });
    }

    fn replaces_surviving_record(&self, record: &HistorySlot<'a>) -> bool {
        let Some(kv) = record.key_value() else { return false };
        let Some(old) = self.keys.latest_record(kv.key) else { return false };

        let is_uncompacted_put = !old.tombstone && old.compacted_by == NEVER_COMPACTED;
        is_uncompacted_put || old.doubt == Some(RecordDoubt::Guessed)
    }

    fn copy_db_slots_up_to(&mut self, last_revision: i64) {
        self.copy_and_edit_db_slots(last_revision, |_| {});
    }

    fn copy_contradicted_db_slots_up_to(&mut self, last_revision: i64) {
        let family = self.family;
        self.copy_and_edit_db_slots(last_revision, |slots| {
            for slot in slots.iter_mut().filter(|slot| slot.is_record()) {
                let is_confirmed_by_second_member =
                    family.count_distinct_members(slot.found_in_dbs) > 1;
                if !is_confirmed_by_second_member {
                    slot.doubt = Some(RecordDoubt::ContradictsWal);
                }
            }
        });
    }

    fn copy_and_edit_db_slots(
        &mut self,
        last_revision: i64,
        edit: impl FnOnce(&mut Vec<HistorySlot<'a>>),
    ) {
        if last_revision <= self.revision {
            return;
        }

        let existing_boundary = start_of_txn(self.revision + 1);
        let db_slots = slots_between(self.db_slots, self.revision, last_revision).iter();
        let mut slots =
            db_slots.filter(|slot| slot.revision != existing_boundary).cloned().collect();
        edit(&mut slots);

        let leading_gap_compacted_by =
            compact_revision_covering_gap_at(self.db_slots, existing_boundary);
        self.append_slots(slots, leading_gap_compacted_by, last_revision);
    }

    fn append_slots(
        &mut self,
        slots: Vec<HistorySlot<'a>>,
        leading_gap_compacted_by: i64,
        last_revision: i64,
    ) {
        if let Some(boundary) = self.keys.slots.last_mut() {
            boundary.following_gap_compacted_by = leading_gap_compacted_by;
        }
        for slot in slots {
            self.keys.push(slot);
        }

        self.keys.push(HistorySlot::without_record(start_of_txn(last_revision + 1), NO_GAP));
        self.revision = last_revision;
    }
}
