//! Takes records from the WAL, where it proves which entry created a revision.
//!
//! Between two inferred revisions, a search tries every sequence of transactions by which the
//! entries can have created exactly the revisions in between, with the records that the dbs still
//! have. A revision is proven if all such sequences give it the same records.

use super::{
    anchors::{ContiguousWalPart, RevisionAtIndex, RevisionAtWriteCount, WriteEntry},
    effects::{RequestEffect, UnpredictableRequest, possible_effects},
    family::SameHistoryCopies,
    partial_keys::PartialKeySpace,
    slot::{
        EMPTY_STORE_REVISION, FIRST_WRITE_REVISION, GapKind, HistoryItem, NEVER_COMPACTED,
        UnverifiedReason, gap_after_revision, history_between, sort_and_dedup, start_of_revision,
    },
    transaction::{ConflictPolicy, RebuiltTxn, TxnReconciler},
};
use crate::base::progress::{Interrupted, Progress};

/// A search gives up after this many steps, plus [`SEARCH_STEPS_PER_WRITE`] for each write.
const MIN_SEARCH_STEPS: usize = 1024;
const SEARCH_STEPS_PER_WRITE: usize = 32;
/// Comparing this many transactions of two sequences costs one step.
const TXNS_COMPARED_PER_STEP: usize = 4;

/// The history of the dbs, with the records that the WAL adds.
pub(super) struct FilledHistory<'a> {
    pub history: Vec<HistoryItem<'a>>,
    /// For each contiguous part of the WAL, the last proven position and the last of all.
    pub replay_start_candidates: Vec<RevisionAtIndex>,
    pub guessed_tombstone_revisions: Vec<i64>,
}

/// Rebuilds `db_history` with the records of the WAL entries. It stops at `newest_db_position`,
/// because later entries can simply be replayed.
pub(super) fn fill_history_from_wal<'a>(
    inputs: &SameHistoryCopies<'a>,
    db_history: &[HistoryItem<'a>],
    wal_parts: &[ContiguousWalPart<'_, 'a>],
    db_commit_positions: &[RevisionAtIndex],
    newest_db_position: RevisionAtIndex,
    progress: &dyn Progress,
) -> Result<FilledHistory<'a>, Interrupted> {
    let mut rebuilder = HistoryRebuilder::new(inputs, db_history, newest_db_position);

    for (part_number, wal_part) in wal_parts.iter().enumerate() {
        let last_rebuilt_revision = rebuilder.last_rebuilt_revision;
        let mut inferred_revisions = wal_part
            .inferred_revisions
            .iter()
            .copied()
            .skip_while(|inferred| inferred.revision < last_rebuilt_revision);
        let first = inferred_revisions
            .next()
            .or_else(|| rebuilder.guess_revision_at_start_of(wal_part, db_commit_positions));
        let Some(mut current) = first else { continue };

        rebuilder.copy_db_history_up_to(current.revision);
        for next in inferred_revisions {
            progress.go_on()?;
            let contradicts_previous = next.revision < current.revision;
            if !contradicts_previous {
                rebuilder.rebuild_txns_between(wal_part, current, next);
                current = next;
            }
        }

        let revision_limit = first_proven_revision(&wal_parts[part_number + 1..]);
        rebuilder.rebuild_txns_after(wal_part, current, revision_limit, progress)?;
    }
    rebuilder.copy_db_history_up_to(newest_db_position.revision);

    Ok(FilledHistory {
        history: rebuilder.key_space.history,
        replay_start_candidates: rebuilder.replay_start_candidates,
        guessed_tombstone_revisions: rebuilder.guessed_tombstone_revisions,
    })
}

fn first_proven_revision(wal_parts: &[ContiguousWalPart<'_, '_>]) -> Option<i64> {
    let mut inferred_revisions = wal_parts.iter().flat_map(|wal_part| &wal_part.inferred_revisions);
    inferred_revisions
        .find(|inferred| !inferred.is_revision_guessed)
        .map(|inferred| inferred.revision)
}

enum WriteOutcome<'a> {
    NoRevision,
    NewRevision(RebuiltTxn<'a>),
}

/// A write to which the search can backtrack.
struct SearchFrame<'a> {
    before_write: RevisionAtWriteCount,
    history_len: usize,
    /// The likeliest is the last.
    untried_outcomes: Vec<WriteOutcome<'a>>,
}

/// A transaction of the likeliest sequence.
struct LikeliestTxn<'a> {
    txn: RebuiltTxn<'a>,
    is_same_in_all_sequences: bool,
}

/// The result of a search between two inferred revisions.
#[derive(Default)]
struct PossibleTxnSequences<'a> {
    /// `None` if no sequence was found.
    likeliest: Option<Vec<LikeliestTxn<'a>>>,
    /// Whether the search tried every sequence.
    is_exhaustive: bool,
}

impl<'a> PossibleTxnSequences<'a> {
    /// Adds a sequence that the search found. The first one must be the likeliest, and is kept.
    /// Later ones only show which of its transactions are uncertain.
    fn add_next_likeliest(&mut self, txns: &[RebuiltTxn<'a>]) {
        let Some(likeliest) = &mut self.likeliest else {
            let candidates = txns
                .iter()
                .cloned()
                .map(|txn| LikeliestTxn { txn, is_same_in_all_sequences: true });
            self.likeliest = Some(candidates.collect());
            return;
        };

        for (candidate, alternative) in likeliest.iter_mut().zip(txns) {
            candidate.is_same_in_all_sequences &= candidate.txn.has_same_records(alternative);
        }
    }
}

/// Builds the history anew, revision by revision, from the dbs and the WAL.
struct HistoryRebuilder<'f, 'a> {
    inputs: &'f SameHistoryCopies<'a>,
    db_history: &'f [HistoryItem<'a>],
    newest_db_position: RevisionAtIndex,
    /// The result so far. It ends with the sentinel before the next transaction.
    key_space: PartialKeySpace<'a>,
    last_rebuilt_revision: i64,
    replay_start_candidates: Vec<RevisionAtIndex>,
    guessed_tombstone_revisions: Vec<i64>,
}

impl<'f, 'a> HistoryRebuilder<'f, 'a> {
    fn new(
        inputs: &'f SameHistoryCopies<'a>,
        db_history: &'f [HistoryItem<'a>],
        newest_db_position: RevisionAtIndex,
    ) -> Self {
        let mut key_space = PartialKeySpace::default();
        key_space.push(HistoryItem::sentinel_before(FIRST_WRITE_REVISION));

        Self {
            inputs,
            db_history,
            newest_db_position,
            key_space,
            last_rebuilt_revision: EMPTY_STORE_REVISION,
            replay_start_candidates: Vec::new(),
            guessed_tombstone_revisions: Vec::new(),
        }
    }

    /// Guesses the first revision of a WAL part that has no inferred one. If no db has a later
    /// record, the part most likely continues the newest known revision.
    fn guess_revision_at_start_of(
        &self,
        wal_part: &ContiguousWalPart<'_, 'a>,
        db_commit_positions: &[RevisionAtIndex],
    ) -> Option<RevisionAtWriteCount> {
        let has_earlier_start = self
            .replay_start_candidates
            .last()
            .is_some_and(|last| last.index >= self.newest_db_position.index);
        if !wal_part.inferred_revisions.is_empty() || has_earlier_start {
            return None;
        }

        let revision = self.last_rebuilt_revision.max(self.newest_db_position.revision);
        let guess =
            RevisionAtWriteCount { applied_write_count: 0, revision, is_revision_guessed: true };
        let index_before_writes = wal_part.raft_position(guess).index;

        let follows_all_db_records = self.last_rebuilt_revision >= self.newest_db_position.revision
            || db_commit_positions.iter().any(|db| {
                db.revision >= self.newest_db_position.revision && db.index <= index_before_writes
            });
        follows_all_db_records.then_some(guess)
    }

    /// Appends the transactions between two inferred revisions. If no sequence of them fits the dbs
    /// although both ends are proven, the WAL may overrule even trusted records. If there is still
    /// none, the records of the dbs are kept.
    fn rebuild_txns_between(
        &mut self,
        wal_part: &ContiguousWalPart<'_, 'a>,
        from: RevisionAtWriteCount,
        to: RevisionAtWriteCount,
    ) {
        let are_both_ends_proven = !from.is_revision_guessed && !to.is_revision_guessed;
        let mut search = self.search_txn_sequences(
            wal_part,
            from,
            to,
            ConflictPolicy::WalOverrulesUnverifiedRecords,
        );
        let contradicts_dbs =
            search.likeliest.is_none() && search.is_exhaustive && are_both_ends_proven;
        if contradicts_dbs {
            search = self.search_txn_sequences(
                wal_part,
                from,
                to,
                ConflictPolicy::WalOverrulesAllRecords,
            );
        }

        let is_conclusive = search.is_exhaustive && are_both_ends_proven;
        match search.likeliest {
            Some(txns) => {
                for candidate in txns {
                    if is_conclusive && candidate.is_same_in_all_sequences {
                        self.append_proven_txn(candidate.txn);
                    } else {
                        self.append_guessed_txn(candidate.txn);
                    }
                }
            }
            None if is_conclusive => self.copy_contradicted_history(to.revision),
            None => self.copy_db_history_up_to(to.revision),
        }
    }

    /// Applies the writes after the last inferred revision of `wal_part`, until they reach the
    /// newest db or `revision_limit`. Notes where a replay could then start.
    fn rebuild_txns_after(
        &mut self,
        wal_part: &ContiguousWalPart<'_, 'a>,
        last_inferred: RevisionAtWriteCount,
        revision_limit: Option<i64>,
        progress: &dyn Progress,
    ) -> Result<(), Interrupted> {
        let mut current = last_inferred;
        let mut last_proven = last_inferred;

        while !wal_part.raft_position(current).has_reached(self.newest_db_position)
            && revision_limit.is_none_or(|limit| current.revision < limit)
        {
            let Some(next) = self.apply_next_write(wal_part, current) else { break };
            progress.go_on()?;

            current = next;
            if !current.is_revision_guessed {
                last_proven = current;
            }
        }

        // A proven start can give a verified db. A guessed one may reach further.
        self.replay_start_candidates.push(wal_part.raft_position(last_proven));
        self.replay_start_candidates.push(wal_part.raft_position(current));
        Ok(())
    }

    /// Appends the likeliest outcome of the write after `current`, and returns the position after
    /// it. Returns `None` if there is no such write, or it has no known outcome that fits the dbs.
    fn apply_next_write(
        &mut self,
        wal_part: &ContiguousWalPart<'_, 'a>,
        current: RevisionAtWriteCount,
    ) -> Option<RevisionAtWriteCount> {
        let write = wal_part.writes.get(current.applied_write_count)?;
        let mut outcomes = self
            .possible_outcomes(
                write,
                current.revision + 1,
                ConflictPolicy::WalOverrulesUnverifiedRecords,
            )
            .ok()?;
        let is_ambiguous = outcomes.len() > 1;
        let is_revision_guessed = current.is_revision_guessed || is_ambiguous;

        let likeliest = outcomes.pop()?;
        match likeliest {
            WriteOutcome::NewRevision(txn) if is_revision_guessed => self.append_guessed_txn(txn),
            WriteOutcome::NewRevision(txn) => self.append_proven_txn(txn),
            WriteOutcome::NoRevision => {}
        }

        let applied_write_count = current.applied_write_count + 1;
        Some(RevisionAtWriteCount {
            applied_write_count,
            revision: self.last_rebuilt_revision,
            is_revision_guessed,
        })
    }

    /// Finds the sequences of transactions by which the writes can lead from `from` to `to`. The
    /// search is depth-first, tries the likeliest outcome of each write first, and rolls its
    /// records back.
    fn search_txn_sequences(
        &mut self,
        wal_part: &ContiguousWalPart<'_, 'a>,
        from: RevisionAtWriteCount,
        to: RevisionAtWriteCount,
        conflict_policy: ConflictPolicy,
    ) -> PossibleTxnSequences<'a> {
        let initial_history_len = self.key_space.history.len();
        let write_count = to.applied_write_count - from.applied_write_count;
        let mut steps_left = MIN_SEARCH_STEPS + SEARCH_STEPS_PER_WRITE * write_count;

        let mut result = PossibleTxnSequences::default();
        let mut stack: Vec<SearchFrame<'a>> = Vec::new();
        let mut txn_sequence = Vec::new();
        let mut current = from;
        loop {
            let can_reach_end = wal_part.can_lead_between(current, to);
            if can_reach_end && current.applied_write_count == to.applied_write_count {
                result.add_next_likeliest(&txn_sequence);
                let comparison_cost = txn_sequence.len() / TXNS_COMPARED_PER_STEP;
                steps_left = steps_left.saturating_sub(comparison_cost);
            } else if can_reach_end {
                if steps_left == 0 {
                    break;
                }
                steps_left -= 1;

                let write = &wal_part.writes[current.applied_write_count];
                let outcomes = self.possible_outcomes(write, current.revision + 1, conflict_policy);
                let Ok(untried_outcomes) = outcomes else { break };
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
            txn_sequence.truncate(txns_before_write);
            current = self.try_next_outcome(frame, &mut txn_sequence);
        }

        self.key_space.roll_back_to(initial_history_len);
        result
    }

    /// Applies the likeliest untried outcome of `frame`, and returns the position after its write.
    fn try_next_outcome(
        &mut self,
        frame: &mut SearchFrame<'a>,
        txn_sequence: &mut Vec<RebuiltTxn<'a>>,
    ) -> RevisionAtWriteCount {
        let mut after_write = frame.before_write;
        after_write.applied_write_count += 1;

        match frame.untried_outcomes.pop() {
            Some(WriteOutcome::NewRevision(txn)) => {
                for record in &txn.records {
                    self.key_space.push(record.clone());
                }
                txn_sequence.push(txn);
                after_write.revision += 1;
            }
            Some(WriteOutcome::NoRevision) | None => {}
        }
        after_write
    }

    /// Returns the outcomes of `write` that fit the dbs if the next revision is `revision`. The
    /// likeliest comes last, so that it is popped first.
    fn possible_outcomes(
        &self,
        write: &WriteEntry<'_, 'a>,
        revision: i64,
        conflict_policy: ConflictPolicy,
    ) -> Result<Vec<WriteOutcome<'a>>, UnpredictableRequest> {
        let request = write.entry.request().ok_or(UnpredictableRequest::Undecodable)?;
        let effects = possible_effects(&self.key_space, &request, write.entry.data, revision)?;
        let may_write_nothing =
            write.prediction.may_fail || effects.iter().any(RequestEffect::may_write_nothing);
        let mut likely_creates_revision =
            effects.first().is_some_and(|effect| effect.puts_or_deletes_live_key);

        let reconciler = TxnReconciler { db_history: self.db_history, revision, conflict_policy };
        let mut likeliest_last = Vec::new();
        for effect in effects.into_iter().rev() {
            if let Some(txn) = reconciler.rebuild_txn(effect, &request, &self.key_space) {
                likely_creates_revision |= txn.records.iter().any(HistoryItem::is_in_any_db);
                likeliest_last.push(WriteOutcome::NewRevision(txn));
            }
        }

        if may_write_nothing {
            let least_likely = 0;
            let most_likely = likeliest_last.len();
            let position = if likely_creates_revision { least_likely } else { most_likely };
            likeliest_last.insert(position, WriteOutcome::NoRevision);
        }
        Ok(likeliest_last)
    }

    fn append_proven_txn(&mut self, txn: RebuiltTxn<'a>) {
        let revision = self.last_rebuilt_revision + 1;
        if txn.has_guessed_tombstones {
            self.guessed_tombstone_revisions.push(revision);
        }
        self.append_history_up_to(txn.records, GapKind::NO_GAP, revision);
    }

    /// Appends the next revision as the dbs have it, and adds the records of `txn` that they lack
    /// as unverified guesses.
    fn append_guessed_txn(&mut self, txn: RebuiltTxn<'a>) {
        let mut guesses = txn.records;
        guesses.retain(|record| !record.is_in_any_db());
        for guess in &mut guesses {
            // A compacted record only matters if it replaces one that would stay otherwise.
            let affects_live_keys = guess.compacted_no_later_than == NEVER_COMPACTED
                || self.replaces_live_record(guess);
            guess.unverified_reason = Some(if affects_live_keys {
                UnverifiedReason::RecordIsGuessed
            } else {
                UnverifiedReason::UnreportedGuess
            });
            guess.gap_after = GapKind::left_by_compaction_at(guess.compacted_no_later_than);
        }

        self.copy_edited_history(self.last_rebuilt_revision + 1, |items| {
            replace_damaged_values(items, &guesses);
            items.extend(guesses);
            sort_and_dedup(items);
        });
    }

    /// Whether the previous record of the same key is a put that no compaction is known to have
    /// removed, or a guess that is reported.
    fn replaces_live_record(&self, record: &HistoryItem<'a>) -> bool {
        let Some(kv) = record.key_value() else { return false };
        let Some(old) = self.key_space.latest_record(kv.key) else { return false };

        let is_uncompacted_put = !old.tombstone && old.compacted_no_later_than == NEVER_COMPACTED;
        is_uncompacted_put || old.unverified_reason == Some(UnverifiedReason::RecordIsGuessed)
    }

    fn copy_db_history_up_to(&mut self, last_revision: i64) {
        self.copy_edited_history(last_revision, |_| {});
    }

    /// Copies the history of the dbs up to `last_revision`, and marks each record as contradicting
    /// the WAL unless two members have it.
    fn copy_contradicted_history(&mut self, last_revision: i64) {
        let inputs = self.inputs;
        self.copy_edited_history(last_revision, |items| {
            for item in items.iter_mut().filter(|item| item.is_record()) {
                let is_confirmed_by_second_member =
                    inputs.count_distinct_members(item.found_in_dbs) > 1;
                if !is_confirmed_by_second_member {
                    item.unverified_reason = Some(UnverifiedReason::ContradictsWal);
                }
            }
        });
    }

    /// Appends the items that the dbs have up to `last_revision`, after `edit` has changed them.
    fn copy_edited_history(
        &mut self,
        last_revision: i64,
        edit: impl FnOnce(&mut Vec<HistoryItem<'a>>),
    ) {
        if last_revision <= self.last_rebuilt_revision {
            return;
        }

        let already_appended_sentinel = start_of_revision(self.last_rebuilt_revision + 1);
        let db_history =
            history_between(self.db_history, self.last_rebuilt_revision, last_revision).iter();
        let mut items =
            db_history.filter(|item| item.revision != already_appended_sentinel).cloned().collect();
        edit(&mut items);

        let gap_before_items = gap_after_revision(self.db_history, already_appended_sentinel);
        self.append_history_up_to(items, gap_before_items, last_revision);
    }

    /// Appends `items`, which complete the history up to `last_revision`, and the sentinel of the
    /// next transaction.
    fn append_history_up_to(
        &mut self,
        items: Vec<HistoryItem<'a>>,
        gap_before_items: GapKind,
        last_revision: i64,
    ) {
        if let Some(previous_item) = self.key_space.history.last_mut() {
            previous_item.gap_after = gap_before_items;
        }
        for item in items {
            self.key_space.push(item);
        }

        self.key_space.push(HistoryItem::sentinel_before(last_revision + 1));
        self.last_rebuilt_revision = last_revision;
    }
}

/// Replaces each visibly damaged record with the guess at its revision, because the WAL's value is
/// likelier.
fn replace_damaged_values<'a>(items: &mut [HistoryItem<'a>], guesses: &[HistoryItem<'a>]) {
    for item in items {
        if item.unverified_reason == Some(UnverifiedReason::ValueDamagedInAllCopies)
            && let Some(guess) = guesses.iter().find(|guess| guess.revision == item.revision)
        {
            item.content = guess.content.clone();
        }
    }
}
