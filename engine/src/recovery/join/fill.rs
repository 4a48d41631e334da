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
        EMPTY_STORE_REVISION, FIRST_WRITE_REVISION, MissingRecords, NEVER_COMPACTED,
        RecordOrMarker, UnverifiedReason, history_between, records_missing_after, sort_and_dedup,
        txn_marker_revision,
    },
    transaction::{RebuiltTxn, TxnReconciler, WalMayOverrule},
};
use crate::base::progress::{Interrupted, Progress};

const MIN_SEARCH_STEPS: usize = 1024;
const SEARCH_STEPS_PER_WRITE: usize = 32;
const TXNS_COMPARED_PER_STEP: usize = 4;

pub(super) struct FilledHistory<'a> {
    pub history: Vec<RecordOrMarker<'a>>,
    /// For each contiguous part of the WAL, the last proven position and the last of all.
    pub replay_start_candidates: Vec<RevisionAtIndex>,
    pub revisions_with_guessed_tombstones: Vec<i64>,
}

/// Stops at `end_of_dbs`, from where a replay does better.
pub(super) fn fill_history_from_wal<'a>(
    inputs: &SameHistoryCopies<'a>,
    db_history: &[RecordOrMarker<'a>],
    wal_parts: &[ContiguousEntries<'_, 'a>],
    db_commit_positions: &[RevisionAtIndex],
    end_of_dbs: RevisionAtIndex,
    progress: &dyn Progress,
) -> Result<FilledHistory<'a>, Interrupted> {
    let mut filler = WalGapFiller::new(inputs, db_history, end_of_dbs);

    for (part_number, wal_part) in wal_parts.iter().enumerate() {
        let filled_revision = filler.filled_revision;
        let mut located_revisions = wal_part
            .located_revisions
            .iter()
            .copied()
            .skip_while(|located| located.revision < filled_revision);
        let first_located = located_revisions
            .next()
            .or_else(|| filler.guess_revision_before_writes(wal_part, db_commit_positions));
        let Some(mut located) = first_located else { continue };

        filler.copy_db_history_up_to(located.revision);
        for next_located in located_revisions {
            progress.go_on()?;
            if next_located.revision >= located.revision {
                filler.fill_between_located_revisions(wal_part, located, next_located);
                located = next_located;
            }
        }

        let revision_limit = first_proven_revision(&wal_parts[part_number + 1..]);
        filler.fill_after_last_located_revision(wal_part, located, revision_limit, progress)?;
    }
    filler.copy_db_history_up_to(end_of_dbs.revision);

    Ok(FilledHistory {
        history: filler.key_space.history,
        replay_start_candidates: filler.replay_start_candidates,
        revisions_with_guessed_tombstones: filler.revisions_with_guessed_tombstones,
    })
}

fn first_proven_revision(wal_parts: &[ContiguousEntries<'_, '_>]) -> Option<i64> {
    let mut located_revisions = wal_parts.iter().flat_map(|wal_part| &wal_part.located_revisions);
    located_revisions.find(|located| !located.is_revision_guessed).map(|located| located.revision)
}

enum WriteOutcome<'a> {
    NoRevision,
    NewRevision(RebuiltTxn<'a>),
}

/// A write to which the search can backtrack.
struct SearchFrame<'a> {
    before_write: RevisionAfterWrites,
    history_len: usize,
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

struct WalGapFiller<'f, 'a> {
    inputs: &'f SameHistoryCopies<'a>,
    db_history: &'f [RecordOrMarker<'a>],
    end_of_dbs: RevisionAtIndex,
    /// The result so far. It ends with the marker after `filled_revision`.
    key_space: PartialKeySpace<'a>,
    filled_revision: i64,
    replay_start_candidates: Vec<RevisionAtIndex>,
    revisions_with_guessed_tombstones: Vec<i64>,
}

impl<'f, 'a> WalGapFiller<'f, 'a> {
    fn new(
        inputs: &'f SameHistoryCopies<'a>,
        db_history: &'f [RecordOrMarker<'a>],
        end_of_dbs: RevisionAtIndex,
    ) -> Self {
        let mut key_space = PartialKeySpace::default();
        key_space.push(RecordOrMarker::marker_before_txn(FIRST_WRITE_REVISION));

        Self {
            inputs,
            db_history,
            end_of_dbs,
            key_space,
            filled_revision: EMPTY_STORE_REVISION,
            replay_start_candidates: Vec::new(),
            revisions_with_guessed_tombstones: Vec::new(),
        }
    }

    /// If no db has a later record, entries without an anchor most likely go on from here.
    fn guess_revision_before_writes(
        &self,
        wal_part: &ContiguousEntries<'_, 'a>,
        db_commit_positions: &[RevisionAtIndex],
    ) -> Option<RevisionAfterWrites> {
        let has_reached_last_db_index = self
            .replay_start_candidates
            .last()
            .is_some_and(|last| last.index >= self.end_of_dbs.index);
        if !wal_part.located_revisions.is_empty() || has_reached_last_db_index {
            return None;
        }

        let revision = self.filled_revision.max(self.end_of_dbs.revision);
        let guess =
            RevisionAfterWrites { applied_write_count: 0, revision, is_revision_guessed: true };
        let index_before_writes = wal_part.raft_position(guess).index;

        let follows_all_db_records = self.filled_revision >= self.end_of_dbs.revision
            || db_commit_positions.iter().any(|db| {
                db.revision >= self.end_of_dbs.revision && db.index <= index_before_writes
            });
        follows_all_db_records.then_some(guess)
    }

    fn fill_between_located_revisions(
        &mut self,
        wal_part: &ContiguousEntries<'_, 'a>,
        from: RevisionAfterWrites,
        to: RevisionAfterWrites,
    ) {
        let are_both_ends_proven = !from.is_revision_guessed && !to.is_revision_guessed;
        let mut search =
            self.search_outcomes(wal_part, from, to, WalMayOverrule::UnverifiedDbRecords);
        let does_wal_contradict_trusted_records =
            search.likeliest_solution.is_none() && search.is_exhaustive && are_both_ends_proven;
        if does_wal_contradict_trusted_records {
            search = self.search_outcomes(wal_part, from, to, WalMayOverrule::AllDbRecords);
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
            None if is_conclusive => self.copy_db_history_marked_as_contradicting_wal(to.revision),
            None => self.copy_db_history_up_to(to.revision),
        }
    }

    fn fill_after_last_located_revision(
        &mut self,
        wal_part: &ContiguousEntries<'_, 'a>,
        last_located: RevisionAfterWrites,
        revision_limit: Option<i64>,
        progress: &dyn Progress,
    ) -> Result<(), Interrupted> {
        let mut current = last_located;
        let mut last_proven = last_located;

        while !wal_part.raft_position(current).has_reached(self.end_of_dbs)
            && revision_limit.is_none_or(|limit| current.revision < limit)
        {
            let Some(next) = self.apply_next_write(wal_part, current) else { break };
            progress.go_on()?;

            current = next;
            if !current.is_revision_guessed {
                last_proven = current;
            }
        }

        self.replay_start_candidates.push(wal_part.raft_position(last_proven));
        self.replay_start_candidates.push(wal_part.raft_position(current));
        Ok(())
    }

    fn apply_next_write(
        &mut self,
        wal_part: &ContiguousEntries<'_, 'a>,
        current: RevisionAfterWrites,
    ) -> Option<RevisionAfterWrites> {
        let write = wal_part.writes.get(current.applied_write_count)?;
        let mut outcomes = self.outcomes_if_enumerable(
            write,
            current.revision + 1,
            WalMayOverrule::UnverifiedDbRecords,
        )?;
        let is_ambiguous = outcomes.len() > 1;
        let is_revision_guessed = current.is_revision_guessed || is_ambiguous;

        let likeliest = outcomes.pop()?;
        match likeliest {
            WriteOutcome::NewRevision(txn) if is_revision_guessed => self.append_guessed_txn(txn),
            WriteOutcome::NewRevision(txn) => self.append_proven_txn(txn),
            WriteOutcome::NoRevision => {}
        }

        let applied_write_count = current.applied_write_count + 1;
        Some(RevisionAfterWrites {
            applied_write_count,
            revision: self.filled_revision,
            is_revision_guessed,
        })
    }

    /// A depth-first search for the outcomes of the writes that lead from one anchor to the other.
    fn search_outcomes(
        &mut self,
        wal_part: &ContiguousEntries<'_, 'a>,
        from: RevisionAfterWrites,
        to: RevisionAfterWrites,
        wal_may_overrule: WalMayOverrule,
    ) -> SearchResult<'a> {
        let initial_history_len = self.key_space.history.len();
        let write_count = to.applied_write_count - from.applied_write_count;
        let mut steps_left = MIN_SEARCH_STEPS + SEARCH_STEPS_PER_WRITE * write_count;

        let mut result = SearchResult::default();
        let mut stack: Vec<SearchFrame<'a>> = Vec::new();
        let mut chosen_txns = Vec::new();
        let mut current = from;
        loop {
            let is_viable = wal_part.can_lead_to(current, to);
            if is_viable && current.applied_write_count == to.applied_write_count {
                result.add_solution(&chosen_txns);
                let comparison_cost = chosen_txns.len() / TXNS_COMPARED_PER_STEP;
                steps_left = steps_left.saturating_sub(comparison_cost);
            } else if is_viable {
                if steps_left == 0 {
                    break;
                }
                steps_left -= 1;

                let write = &wal_part.writes[current.applied_write_count];
                let outcomes =
                    self.outcomes_if_enumerable(write, current.revision + 1, wal_may_overrule);
                let Some(untried_outcomes) = outcomes else { break };
                let history_len = self.key_space.history.len();
                stack.push(SearchFrame { before_write: current, history_len, untried_outcomes });
            }

            while stack.pop_if(|frame| frame.untried_outcomes.is_empty()).is_some() {}
            let Some(frame) = stack.last_mut() else {
                result.is_exhaustive = true;
                break;
            };

            self.key_space.roll_back_to(frame.history_len);
            let txns_before_write = (frame.before_write.revision - from.revision) as usize;
            chosen_txns.truncate(txns_before_write);
            current = self.try_next_outcome(frame, &mut chosen_txns);
        }

        self.key_space.roll_back_to(initial_history_len);
        result
    }

    fn try_next_outcome(
        &mut self,
        frame: &mut SearchFrame<'a>,
        chosen_txns: &mut Vec<RebuiltTxn<'a>>,
    ) -> RevisionAfterWrites {
        let mut after_write = frame.before_write;
        after_write.applied_write_count += 1;

        match frame.untried_outcomes.pop() {
            Some(WriteOutcome::NewRevision(txn)) => {
                for record in &txn.records {
                    self.key_space.push(record.clone());
                }
                chosen_txns.push(txn);
                after_write.revision += 1;
            }
            Some(WriteOutcome::NoRevision) | None => {}
        }
        after_write
    }

    /// The likeliest outcome is the last. Returns `None` if they cannot be listed.
    fn outcomes_if_enumerable(
        &self,
        write: &WriteEntry<'_, 'a>,
        revision: i64,
        wal_may_overrule: WalMayOverrule,
    ) -> Option<Vec<WriteOutcome<'a>>> {
        let request = decode_request(write.entry)?;
        let effects = possible_effects(&self.key_space, &request, write.entry.data, revision)?;
        let may_write_nothing =
            write.prediction.may_fail || effects.iter().any(RequestEffect::may_write_nothing);
        let mut is_revision_likely =
            effects.first().is_some_and(|effect| effect.puts_or_deletes_live_key);

        let reconciler = TxnReconciler { db_history: self.db_history, revision, wal_may_overrule };
        let mut likeliest_last = Vec::new();
        for effect in effects.into_iter().rev() {
            if let Some(txn) =
                reconciler.rebuild_txn_if_consistent_with_dbs(effect, &request, &self.key_space)
            {
                is_revision_likely |= txn.records.iter().any(RecordOrMarker::is_in_any_db);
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
        let revision = self.filled_revision + 1;
        if txn.has_guessed_tombstones {
            self.revisions_with_guessed_tombstones.push(revision);
        }
        self.append_history_up_to(txn.records, MissingRecords::NONE, revision);
    }

    fn append_guessed_txn(&mut self, txn: RebuiltTxn<'a>) {
        let mut guesses = txn.records;
        guesses.retain(|record| !record.is_in_any_db());
        for guess in &mut guesses {
            // A compacted record only matters if it replaces one that would stay otherwise.
            let affects_live_keys = guess.dropped_by_compaction_at == NEVER_COMPACTED
                || self.replaces_surviving_record(guess);
            guess.unverified_reason = Some(if affects_live_keys {
                UnverifiedReason::WriteIsGuessed
            } else {
                UnverifiedReason::LaterWriteMayBeLost
            });
            guess.missing_before_next =
                MissingRecords { dropped_by_compaction_at: guess.dropped_by_compaction_at };
        }

        self.copy_and_edit_db_history(self.filled_revision + 1, |items| {
            // The WAL's value is likelier than one that is visibly damaged.
            for item in items.iter_mut() {
                if item.unverified_reason == Some(UnverifiedReason::ValueDamagedInAllCopies)
                    && let Some(guess) =
                        guesses.iter().find(|guess| guess.revision == item.revision)
                {
                    item.content = guess.content.clone();
                }
            }
            items.extend(guesses);
            sort_and_dedup(items);
        });
    }

    fn replaces_surviving_record(&self, record: &RecordOrMarker<'a>) -> bool {
        let Some(kv) = record.key_value() else { return false };
        let Some(old) = self.key_space.latest_record(kv.key) else { return false };

        let is_uncompacted_put = !old.tombstone && old.dropped_by_compaction_at == NEVER_COMPACTED;
        is_uncompacted_put || old.unverified_reason == Some(UnverifiedReason::WriteIsGuessed)
    }

    fn copy_db_history_up_to(&mut self, last_revision: i64) {
        self.copy_and_edit_db_history(last_revision, |_| {});
    }

    fn copy_db_history_marked_as_contradicting_wal(&mut self, last_revision: i64) {
        let inputs = self.inputs;
        self.copy_and_edit_db_history(last_revision, |items| {
            for item in items.iter_mut().filter(|item| item.is_record()) {
                let is_confirmed_by_second_member =
                    inputs.count_distinct_members(item.found_in_dbs) > 1;
                if !is_confirmed_by_second_member {
                    item.unverified_reason = Some(UnverifiedReason::ContradictsWal);
                }
            }
        });
    }

    fn copy_and_edit_db_history(
        &mut self,
        last_revision: i64,
        edit: impl FnOnce(&mut Vec<RecordOrMarker<'a>>),
    ) {
        if last_revision <= self.filled_revision {
            return;
        }

        let already_appended_marker = txn_marker_revision(self.filled_revision + 1);
        let db_history =
            history_between(self.db_history, self.filled_revision, last_revision).iter();
        let mut items =
            db_history.filter(|item| item.revision != already_appended_marker).cloned().collect();
        edit(&mut items);

        let missing_before_first = records_missing_after(self.db_history, already_appended_marker);
        self.append_history_up_to(items, missing_before_first, last_revision);
    }

    fn append_history_up_to(
        &mut self,
        items: Vec<RecordOrMarker<'a>>,
        missing_before_first: MissingRecords,
        last_revision: i64,
    ) {
        if let Some(trailing_marker) = self.key_space.history.last_mut() {
            trailing_marker.missing_before_next = missing_before_first;
        }
        for item in items {
            self.key_space.push(item);
        }

        self.key_space.push(RecordOrMarker::marker_before_txn(last_revision + 1));
        self.filled_revision = last_revision;
    }
}
