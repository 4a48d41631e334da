//! Finds the anchors: the places in the WAL where the revision of the store is known.
//!
//! A bbolt commit has both a raft index and a revision. A record that only one put matches links
//! them too, but values repeat. So such matches count only if they are consistent with a commit
//! among the same contiguous entries, or if several are consistent with each other.

use std::cmp::Reverse;

use hashbrown::HashMap;

use super::{
    chain::JoinedWal,
    prediction::{WritePrediction, WritePredictor},
    requests::{can_have_written, decode_request},
    slot::{FIRST_WRITE_REVISION, HistorySlot, slots_of_txn},
};
use crate::{
    base::collections::SharedSort,
    formats::pb::{
        requestpb::{InternalRaftRequest, KeyWrite},
        wire::{EntryRef, KeyValueRef},
    },
    input::replay::matching::writes::digest,
};

/// So many matches that are consistent with each other are no accident.
const MIN_CONSISTENT_MATCHES: usize = 3;
const MAX_COMPETING_SEQUENCES: usize = 16;

/// The revision of the store after the entry with this raft index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RevisionAtIndex {
    pub index: u64,
    pub revision: i64,
    pub is_guess: bool,
}

impl RevisionAtIndex {
    /// An entry creates at most one revision.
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

/// The revision of the store after the first writes of some [`ContiguousEntries`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RevisionAfterWrites {
    pub applied_writes: usize,
    pub revision: i64,
    pub is_guess: bool,
}

impl RevisionAfterWrites {
    /// The last applied write must have created a revision.
    fn before_last_write(self) -> Self {
        Self { applied_writes: self.applied_writes - 1, revision: self.revision - 1, ..self }
    }
}

/// An entry that can create a revision.
pub(super) struct WriteEntry<'w, 'a> {
    pub entry: &'w EntryRef<'a>,
    pub prediction: WritePrediction,
    /// Includes this write.
    certain_revisions_so_far: i64,
}

/// A part of the joined WAL without a missing index.
pub(super) struct ContiguousEntries<'w, 'a> {
    index_before_first: u64,
    last_index: u64,
    pub writes: Vec<WriteEntry<'w, 'a>>,
    /// Ascending.
    pub known_revisions: Vec<RevisionAfterWrites>,
}

/// From `first_refusable_index` on, servers may have refused any write.
pub(super) fn split_wal_and_locate_revisions<'w, 'a>(
    wal: &'w JoinedWal<'a>,
    slots: &[HistorySlot<'a>],
    db_positions: &[RevisionAtIndex],
    first_refusable_index: u64,
) -> Vec<ContiguousEntries<'w, 'a>> {
    let mut matcher = PutToRecordMatcher::default();
    let mut wal_parts = Vec::new();
    for (part_number, entries) in wal.contiguous_parts().enumerate() {
        wal_parts.push(ContiguousEntries::new(
            part_number,
            entries,
            first_refusable_index,
            &mut matcher,
        ));
    }

    let trusted_puts = slots.iter().filter(|slot| !slot.tombstone && !slot.is_suspect());
    for record in trusted_puts.filter_map(HistorySlot::key_value) {
        matcher.add_db_record(&record);
    }
    matcher.assign_revisions_to_uniquely_matched_puts(&mut wal_parts);

    let mut known_positions = db_positions.to_vec();
    let mut most_matches_first = Vec::from_iter(&mut wal_parts);
    most_matches_first.shared_sort_by_key(|part| Reverse(part.known_revisions.len()));
    for part in most_matches_first {
        part.keep_consistent_known_revisions(db_positions, &known_positions);
        let first_and_last =
            [part.known_revisions.first(), part.known_revisions.last()].into_iter().flatten();
        known_positions.extend(first_and_last.map(|known| part.raft_position(*known)));
        part.infer_revisions_before_first_known(slots);
    }
    wal_parts
}

#[derive(Clone, Copy, PartialEq)]
struct WriteLocation {
    part_number: usize,
    /// Includes this write.
    applied_writes: usize,
}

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
            let does_other_entry_put_same_content = *put_match != only_this_entry;
            if does_other_entry_put_same_content {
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

    fn assign_revisions_to_uniquely_matched_puts(
        self,
        wal_parts: &mut [ContiguousEntries<'_, '_>],
    ) {
        for put_match in self.matches_by_digest.into_values() {
            let PutMatch::Unique { write, revision } = put_match else { continue };
            let known = RevisionAfterWrites {
                applied_writes: write.applied_writes,
                revision,
                is_guess: false,
            };
            wal_parts[write.part_number].known_revisions.push(known);
        }
    }
}

impl<'w, 'a> ContiguousEntries<'w, 'a> {
    fn new(
        part_number: usize,
        entries: &'w [EntryRef<'a>],
        first_refusable_index: u64,
        matcher: &mut PutToRecordMatcher,
    ) -> Self {
        let mut writes = Vec::new();
        let mut predictor = WritePredictor::default();
        let mut certain_revisions_so_far = 0;

        for entry in entries {
            let Some(request) = decode_request(entry) else { continue };
            let may_be_refused = entry.index >= first_refusable_index;
            let Some(prediction) = predictor.predict_and_apply(&request, may_be_refused) else {
                continue;
            };

            if prediction.certainly_creates_revision {
                certain_revisions_so_far += 1;
            }
            writes.push(WriteEntry { entry, prediction, certain_revisions_so_far });
            matcher.add_wal_puts(
                &request,
                WriteLocation { part_number, applied_writes: writes.len() },
            );
        }

        Self {
            index_before_first: entries.first().map_or(0, |first| first.index.saturating_sub(1)),
            last_index: entries.last().map_or(0, |last| last.index),
            writes,
            known_revisions: Vec::new(),
        }
    }

    /// Uses the last raft index at which `known` holds.
    pub fn raft_position(&self, known: RevisionAfterWrites) -> RevisionAtIndex {
        let index = match self.writes.get(known.applied_writes) {
            Some(next_write) => next_write.entry.index.saturating_sub(1),
            None => self.last_index,
        };
        RevisionAtIndex { index, revision: known.revision, is_guess: known.is_guess }
    }

    fn locate_among_writes(&self, position: RevisionAtIndex) -> Option<RevisionAfterWrites> {
        let RevisionAtIndex { index, revision, is_guess } = position;
        if !(self.index_before_first..=self.last_index).contains(&index) {
            return None;
        }

        let applied_writes = self.writes.partition_point(|write| write.entry.index <= index);
        Some(RevisionAfterWrites { applied_writes, revision, is_guess })
    }

    fn last_applied_write(&self, known: RevisionAfterWrites) -> Option<&WriteEntry<'w, 'a>> {
        self.writes.get(known.applied_writes.checked_sub(1)?)
    }

    fn certain_revisions_up_to(&self, known: RevisionAfterWrites) -> i64 {
        self.last_applied_write(known).map_or(0, |write| write.certain_revisions_so_far)
    }

    /// Whether the writes between the two can have created the revisions between them.
    pub fn can_lead_to(&self, from: RevisionAfterWrites, to: RevisionAfterWrites) -> bool {
        if from.applied_writes > to.applied_writes {
            return false;
        }

        let min_revisions = self.certain_revisions_up_to(to) - self.certain_revisions_up_to(from);
        let max_revisions = (to.applied_writes - from.applied_writes) as i64;
        (min_revisions..=max_revisions).contains(&(to.revision - from.revision))
    }

    /// Keeps the longest sequence of matched puts that is consistent with `known_positions`, and
    /// adds anchors for `db_positions`.
    fn keep_consistent_known_revisions(
        &mut self,
        db_positions: &[RevisionAtIndex],
        known_positions: &[RevisionAtIndex],
    ) {
        let known_from_dbs = Vec::from_iter(
            db_positions.iter().filter_map(|position| self.locate_among_writes(*position)),
        );

        let mut matched_puts = std::mem::take(&mut self.known_revisions);
        matched_puts.sort_unstable();
        matched_puts.dedup();
        matched_puts.retain(|&put| {
            let position = self.raft_position(put);
            let can_precede_or_follow_put = |&known: &RevisionAfterWrites| {
                self.can_lead_to(known, put.before_last_write()) || self.can_lead_to(put, known)
            };
            known_positions.iter().all(|known| known.is_consistent_with(position))
                && known_from_dbs.iter().all(can_precede_or_follow_put)
        });

        let consistent_puts = self.longest_consistent_sequence(matched_puts);
        let is_guess = known_from_dbs.is_empty() && consistent_puts.len() < MIN_CONSISTENT_MATCHES;

        self.known_revisions = known_from_dbs;
        for put in consistent_puts {
            let after_put = RevisionAfterWrites { is_guess, ..put };
            self.known_revisions.extend([after_put.before_last_write(), after_put]);
        }
        self.known_revisions.sort_unstable();
        self.known_revisions.dedup();
    }

    fn longest_consistent_sequence(
        &self,
        matched_puts: Vec<RevisionAfterWrites>,
    ) -> Vec<RevisionAfterWrites> {
        let mut sequences: Vec<Vec<RevisionAfterWrites>> = Vec::new();

        for put in matched_puts {
            let extensible = sequences.iter_mut().find(|sequence| {
                sequence.last().is_some_and(|last| self.can_lead_to(*last, put.before_last_write()))
            });
            match extensible {
                Some(sequence) => sequence.push(put),
                None => sequences.insert(0, vec![put]),
            }

            sequences.shared_sort_by_key(|sequence| Reverse(sequence.len()));
            sequences.truncate(MAX_COMPETING_SEQUENCES);
        }

        sequences.into_iter().next().unwrap_or_default()
    }

    fn infer_revisions_before_first_known(&mut self, slots: &[HistorySlot<'a>]) {
        self.known_revisions.reverse();
        while let Some(&earliest) = self.known_revisions.last()
            && let Some(previous) = self.infer_revision_before_last_write(earliest, slots)
        {
            self.known_revisions.push(previous);
        }
        self.known_revisions.reverse();
    }

    fn infer_revision_before_last_write(
        &self,
        known: RevisionAfterWrites,
        slots: &[HistorySlot<'a>],
    ) -> Option<RevisionAfterWrites> {
        if known.revision < FIRST_WRITE_REVISION {
            return None;
        }
        let WriteEntry { entry, prediction, .. } = self.last_applied_write(known)?;
        let request = decode_request(entry)?;

        let matches_db_record = slots_of_txn(slots, known.revision)
            .iter()
            .filter(|slot| !slot.is_suspect())
            .find_map(|slot| Some(can_have_written(&request, slot.tombstone, &slot.key_value()?)));
        let created_revision = prediction.certainly_creates_revision
            || matches_db_record.unwrap_or(prediction.likely_creates_revision);
        let is_revision_from_other_write = matches_db_record == Some(false);
        let is_proven = prediction.certainly_creates_revision || is_revision_from_other_write;

        Some(RevisionAfterWrites {
            applied_writes: known.applied_writes - 1,
            revision: if created_revision { known.revision - 1 } else { known.revision },
            is_guess: known.is_guess || !is_proven,
        })
    }
}
