//! Infers which revision the store had at certain entries of the WAL.
//!
//! A bbolt commit has both a raft index and a revision. A record that only one put matches links
//! them too, but values repeat. So such matches count only if they are consistent with a commit
//! among the same contiguous entries, or if several are consistent with each other.

use std::cmp::Reverse;

use hashbrown::HashMap;

use super::{
    chain::JoinedWal,
    prediction::{NewRevisionPredictor, WritePrediction},
    slot::{FIRST_WRITE_REVISION, HistoryItem, history_of_txn},
};
use crate::{
    formats::pb::{
        requestpb::{InternalRaftRequest, KeyWrite},
        wire::{EntryRef, KeyValueRef},
    },
    input::replay::matching::writes::{can_have_written, digest},
};

/// This many matches that are consistent with each other are taken to be no accident.
const MIN_CONSISTENT_MATCHES: usize = 3;
/// Number of candidates that the search for the longest sequence of matches keeps.
const MAX_COMPETING_SEQUENCES: usize = 16;

/// The revision of the store after the entry with this raft index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RevisionAtIndex {
    pub index: u64,
    pub revision: i64,
    pub is_revision_guessed: bool,
}

impl RevisionAtIndex {
    /// Whether both positions can be in one log, given that an entry creates at most one revision.
    pub fn is_consistent_with(self, other: Self) -> bool {
        let earlier = self.min(other);
        let later = self.max(other);
        let max_new_revisions = later.index - earlier.index;

        earlier.revision <= later.revision
            && later.revision.abs_diff(earlier.revision) <= max_new_revisions
    }

    pub fn has_reached(self, target: Self) -> bool {
        self.revision >= target.revision && self.index >= target.index
    }
}

/// The revision of the store after the first writes of some [`ContiguousWalPart`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RevisionAtWriteCount {
    pub applied_write_count: usize,
    pub revision: i64,
    pub is_revision_guessed: bool,
}

impl RevisionAtWriteCount {
    /// Returns the position before the last applied write, which must have created a revision.
    fn one_write_earlier(self) -> Self {
        Self {
            applied_write_count: self.applied_write_count - 1,
            revision: self.revision - 1,
            ..self
        }
    }
}

/// An entry that can create a revision.
pub(super) struct WriteEntry<'w, 'a> {
    pub entry: &'w EntryRef<'a>,
    pub prediction: WritePrediction,
    /// Number of writes in its part, up to and including this one, that certainly create a
    /// revision.
    certain_revisions: i64,
}

/// A part of the joined WAL without a missing index.
pub(super) struct ContiguousWalPart<'w, 'a> {
    index_before_first: u64,
    last_index: u64,
    pub writes: Vec<WriteEntry<'w, 'a>>,
    /// The positions after the puts that match a record in a db. They are not checked yet, and a
    /// match can be an accident.
    puts_found_in_db: Vec<RevisionAtWriteCount>,
    /// The positions at which the revision is proven or guessed, ascending.
    pub inferred_revisions: Vec<RevisionAtWriteCount>,
}

/// Splits `wal` at its missing indexes, and infers the revisions in each part. The parts with the
/// most matched puts go first, and the later ones must be consistent with them.
///
/// From `first_rejectable_index` on, authentication or an alarm may have made servers refuse
/// writes.
pub(super) fn infer_wal_revisions<'w, 'a>(
    wal: &'w JoinedWal<'a>,
    history: &[HistoryItem<'a>],
    db_commit_positions: &[RevisionAtIndex],
    first_rejectable_index: u64,
) -> Vec<ContiguousWalPart<'w, 'a>> {
    let mut matcher = PutToRecordMatcher::default();
    let mut wal_parts = Vec::new();
    for (wal_part_number, entries) in wal.contiguous_parts().enumerate() {
        wal_parts.push(ContiguousWalPart::new(
            wal_part_number,
            entries,
            first_rejectable_index,
            &mut matcher,
        ));
    }

    let trusted_puts =
        history.iter().filter(|item| !item.tombstone && !item.is_unverified_or_disputed());
    for record in trusted_puts.filter_map(HistoryItem::key_value) {
        matcher.add_db_record(&record);
    }
    matcher.assign_unique_matches(&mut wal_parts);

    let mut inferred_in_other_parts = Vec::new();
    let mut most_matches_first = Vec::from_iter(&mut wal_parts);
    most_matches_first.sort_by_key(|part| Reverse(part.puts_found_in_db.len()));
    for part in most_matches_first {
        part.infer_revisions(db_commit_positions, &inferred_in_other_parts);
        let first_and_last =
            [part.inferred_revisions.first(), part.inferred_revisions.last()].into_iter().flatten();
        inferred_in_other_parts
            .extend(first_and_last.map(|inferred| part.raft_position(*inferred)));
        part.infer_earlier_revisions(history);
    }
    wal_parts
}

#[derive(Clone, Copy, PartialEq)]
struct WriteLocation {
    wal_part_number: usize,
    /// Number of writes in that part, up to and including this one.
    applied_write_count: usize,
}

/// How the puts with one key, lease and value correspond to the records of the dbs.
#[derive(Clone, Copy, PartialEq)]
enum PutMatch {
    OnlyInWal(WriteLocation),
    Unique { write: WriteLocation, revision: i64 },
    Ambiguous,
}

/// Matches puts with records by their key, lease and value. All puts must be added first.
#[derive(Default)]
struct PutToRecordMatcher {
    matches_by_digest: HashMap<u64, PutMatch>,
}

impl PutToRecordMatcher {
    fn add_wal_puts(&mut self, request: &InternalRaftRequest, location: WriteLocation) {
        let only_this_entry = PutMatch::OnlyInWal(location);

        for write in request.writes() {
            let KeyWrite::Put(put) = write else { continue };
            let content_digest = digest(&put.key, put.lease, &put.value);
            let put_match = self.matches_by_digest.entry(content_digest).or_insert(only_this_entry);
            let is_repeated = *put_match != only_this_entry;
            if is_repeated {
                *put_match = PutMatch::Ambiguous;
            }
        }
    }

    fn add_db_record(&mut self, record: &KeyValueRef<'_>) {
        let content_digest = digest(record.key, record.lease, record.value);
        let Some(put_match) = self.matches_by_digest.get_mut(&content_digest) else { return };

        *put_match = match *put_match {
            PutMatch::OnlyInWal(write) => PutMatch::Unique { write, revision: record.mod_revision },
            PutMatch::Unique { .. } | PutMatch::Ambiguous => PutMatch::Ambiguous,
        };
    }

    /// Gives each WAL part the revisions of its puts whose content occurs in exactly one entry and
    /// one record.
    fn assign_unique_matches(self, wal_parts: &mut [ContiguousWalPart<'_, '_>]) {
        for put_match in self.matches_by_digest.into_values() {
            let PutMatch::Unique { write, revision } = put_match else { continue };
            let after_put = RevisionAtWriteCount {
                applied_write_count: write.applied_write_count,
                revision,
                is_revision_guessed: false,
            };
            wal_parts[write.wal_part_number].puts_found_in_db.push(after_put);
        }
    }
}

impl<'w, 'a> ContiguousWalPart<'w, 'a> {
    /// Predicts the outcome of each write in `entries`, and adds its puts to `matcher`.
    fn new(
        wal_part_number: usize,
        entries: &'w [EntryRef<'a>],
        first_rejectable_index: u64,
        matcher: &mut PutToRecordMatcher,
    ) -> Self {
        let mut writes = Vec::new();
        let mut predictor = NewRevisionPredictor::default();
        let mut certain_revisions = 0;

        for entry in entries {
            let Some(request) = entry.request() else { continue };
            let may_be_refused_on_apply = entry.index >= first_rejectable_index;
            let prediction = predictor.simulate_request(&request, may_be_refused_on_apply);
            if !request.may_create_revision() {
                continue;
            }

            if prediction.certainly_creates_revision {
                certain_revisions += 1;
            }
            writes.push(WriteEntry { entry, prediction, certain_revisions });
            matcher.add_wal_puts(
                &request,
                WriteLocation { wal_part_number, applied_write_count: writes.len() },
            );
        }

        Self {
            index_before_first: entries.first().map_or(0, |first| first.index.saturating_sub(1)),
            last_index: entries.last().map_or(0, |last| last.index),
            writes,
            puts_found_in_db: Vec::new(),
            inferred_revisions: Vec::new(),
        }
    }

    /// Converts `inferred` to a raft position, using the last index at which the store still had
    /// that revision.
    pub fn raft_position(&self, inferred: RevisionAtWriteCount) -> RevisionAtIndex {
        let index = match self.writes.get(inferred.applied_write_count) {
            Some(next_write) => next_write.entry.index.saturating_sub(1),
            None => self.last_index,
        };
        RevisionAtIndex {
            index,
            revision: inferred.revision,
            is_revision_guessed: inferred.is_revision_guessed,
        }
    }

    /// Converts a raft position to a count of writes. Returns `None` if it lies outside this part.
    fn to_write_count(&self, position: RevisionAtIndex) -> Option<RevisionAtWriteCount> {
        let RevisionAtIndex { index, revision, is_revision_guessed } = position;
        if !(self.index_before_first..=self.last_index).contains(&index) {
            return None;
        }

        let applied_write_count = self.writes.partition_point(|write| write.entry.index <= index);
        Some(RevisionAtWriteCount { applied_write_count, revision, is_revision_guessed })
    }

    fn last_applied_write(&self, inferred: RevisionAtWriteCount) -> Option<&WriteEntry<'w, 'a>> {
        self.writes.get(inferred.applied_write_count.checked_sub(1)?)
    }

    fn min_revisions_created_up_to(&self, inferred: RevisionAtWriteCount) -> i64 {
        self.last_applied_write(inferred).map_or(0, |write| write.certain_revisions)
    }

    /// Whether the writes between the two can have created the revisions between them.
    pub fn can_lead_between(&self, from: RevisionAtWriteCount, to: RevisionAtWriteCount) -> bool {
        if from.applied_write_count > to.applied_write_count {
            return false;
        }

        let write_count = (to.applied_write_count - from.applied_write_count) as i64;
        let min_new_revisions =
            self.min_revisions_created_up_to(to) - self.min_revisions_created_up_to(from);
        let new_revision_count = to.revision - from.revision;
        (min_new_revisions..=write_count).contains(&new_revision_count)
    }

    /// Sets `inferred_revisions` from the db commits within this part, and the longest sequence of
    /// matched puts that contradicts no db commit and no other part.
    fn infer_revisions(
        &mut self,
        db_commit_positions: &[RevisionAtIndex],
        inferred_in_other_parts: &[RevisionAtIndex],
    ) {
        let at_db_commits = Vec::from_iter(
            db_commit_positions.iter().filter_map(|position| self.to_write_count(*position)),
        );

        let mut puts_found_in_db = std::mem::take(&mut self.puts_found_in_db);
        puts_found_in_db.sort_unstable();
        puts_found_in_db.dedup();
        puts_found_in_db.retain(|&put| {
            let position = self.raft_position(put);
            let can_precede_or_follow_put = |&commit: &RevisionAtWriteCount| {
                self.can_lead_between(commit, put.one_write_earlier())
                    || self.can_lead_between(put, commit)
            };
            db_commit_positions
                .iter()
                .chain(inferred_in_other_parts)
                .all(|other| other.is_consistent_with(position))
                && at_db_commits.iter().all(can_precede_or_follow_put)
        });

        let consistent_puts = self.longest_consistent_sequence(puts_found_in_db);
        let is_revision_guessed =
            at_db_commits.is_empty() && consistent_puts.len() < MIN_CONSISTENT_MATCHES;

        self.inferred_revisions = at_db_commits;
        for put in consistent_puts {
            let after_put = RevisionAtWriteCount { is_revision_guessed, ..put };
            self.inferred_revisions.extend([after_put.one_write_earlier(), after_put]);
        }
        self.inferred_revisions.sort_unstable();
        self.inferred_revisions.dedup();
    }

    /// Searches greedily for the longest sequence of matched puts in which the writes between each
    /// two can explain their revisions. `puts_found_in_db` must be sorted.
    fn longest_consistent_sequence(
        &self,
        puts_found_in_db: Vec<RevisionAtWriteCount>,
    ) -> Vec<RevisionAtWriteCount> {
        let mut sequences: Vec<Vec<RevisionAtWriteCount>> = Vec::new();

        for after_put in puts_found_in_db {
            let before_put = after_put.one_write_earlier();
            let extensible = sequences.iter_mut().find(|sequence| {
                sequence.last().is_some_and(|last| self.can_lead_between(*last, before_put))
            });
            match extensible {
                Some(sequence) => sequence.push(after_put),
                None => sequences.insert(0, vec![after_put]),
            }

            sequences.sort_by_key(|sequence| Reverse(sequence.len()));
            sequences.truncate(MAX_COMPETING_SEQUENCES);
        }

        sequences.into_iter().next().unwrap_or_default()
    }

    /// Infers the revisions before the earliest inferred one, one write at a time.
    fn infer_earlier_revisions(&mut self, history: &[HistoryItem<'a>]) {
        self.inferred_revisions.reverse();
        while let Some(&earliest) = self.inferred_revisions.last()
            && let Some(previous) = self.infer_previous_revision(earliest, history)
        {
            self.inferred_revisions.push(previous);
        }
        self.inferred_revisions.reverse();
    }

    /// Infers the revision before the last write of `after_write`, by deciding whether that write
    /// created one. Returns `None` at the start of the part, or at the empty store.
    fn infer_previous_revision(
        &self,
        after_write: RevisionAtWriteCount,
        history: &[HistoryItem<'a>],
    ) -> Option<RevisionAtWriteCount> {
        if after_write.revision < FIRST_WRITE_REVISION {
            return None;
        }
        let WriteEntry { entry, prediction, .. } = self.last_applied_write(after_write)?;
        let request = entry.request()?;

        let matches_db_record = history_of_txn(history, after_write.revision)
            .iter()
            .filter(|item| !item.is_unverified_or_disputed())
            .find_map(|item| Some(can_have_written(&request, item.tombstone, &item.key_value()?)));
        let created_revision = prediction.certainly_creates_revision
            || matches_db_record.unwrap_or(prediction.likely_creates_revision);
        // A match proves nothing, because an earlier write may have had the same content.
        let is_contradicted = matches_db_record == Some(false);
        let is_proven = prediction.certainly_creates_revision || is_contradicted;

        Some(RevisionAtWriteCount {
            applied_write_count: after_write.applied_write_count - 1,
            revision: if created_revision {
                after_write.revision - 1
            } else {
                after_write.revision
            },
            is_revision_guessed: after_write.is_revision_guessed || !is_proven,
        })
    }
}
