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
    slot::{FIRST_WRITE_REVISION, RecordOrMarker, history_of_txn},
};
use crate::{
    base::collections::StableSort,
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
    pub is_revision_guessed: bool,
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
    pub applied_write_count: usize,
    pub revision: i64,
    pub is_revision_guessed: bool,
}

impl RevisionAfterWrites {
    /// The last applied write must have created a revision.
    fn before_last_write(self) -> Self {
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
    /// Includes this write.
    min_revisions_created_so_far: i64,
}

/// A part of the joined WAL without a missing index.
pub(super) struct ContiguousEntries<'w, 'a> {
    index_before_first: u64,
    last_index: u64,
    pub writes: Vec<WriteEntry<'w, 'a>>,
    /// Ascending.
    pub located_revisions: Vec<RevisionAfterWrites>,
}

/// From `first_index_with_auth_or_alarm` on, servers may have refused any write.
pub(super) fn split_wal_and_locate_revisions<'w, 'a>(
    wal: &'w JoinedWal<'a>,
    history: &[RecordOrMarker<'a>],
    db_commit_positions: &[RevisionAtIndex],
    first_index_with_auth_or_alarm: u64,
) -> Vec<ContiguousEntries<'w, 'a>> {
    let mut matcher = PutToRecordMatcher::default();
    let mut wal_parts = Vec::new();
    for (part_number, entries) in wal.contiguous_parts().enumerate() {
        wal_parts.push(ContiguousEntries::new(
            part_number,
            entries,
            first_index_with_auth_or_alarm,
            &mut matcher,
        ));
    }

    let trusted_puts =
        history.iter().filter(|item| !item.tombstone && !item.is_unverified_or_disputed());
    for record in trusted_puts.filter_map(RecordOrMarker::key_value) {
        matcher.add_db_record(&record);
    }
    matcher.assign_revisions_to_uniquely_matched_puts(&mut wal_parts);

    let mut accepted_positions = db_commit_positions.to_vec();
    let mut most_matches_first = Vec::from_iter(&mut wal_parts);
    most_matches_first.stable_sort_by_key(|part| Reverse(part.located_revisions.len()));
    for part in most_matches_first {
        part.keep_revisions_consistent_with(db_commit_positions, &accepted_positions);
        let first_and_last =
            [part.located_revisions.first(), part.located_revisions.last()].into_iter().flatten();
        accepted_positions.extend(first_and_last.map(|located| part.raft_position(*located)));
        part.infer_revisions_before_first_located(history);
    }
    wal_parts
}

#[derive(Clone, Copy, PartialEq)]
struct WriteLocation {
    part_number: usize,
    /// Includes this write.
    applied_write_count: usize,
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
            let located = RevisionAfterWrites {
                applied_write_count: write.applied_write_count,
                revision,
                is_revision_guessed: false,
            };
            wal_parts[write.part_number].located_revisions.push(located);
        }
    }
}

impl<'w, 'a> ContiguousEntries<'w, 'a> {
    fn new(
        part_number: usize,
        entries: &'w [EntryRef<'a>],
        first_index_with_auth_or_alarm: u64,
        matcher: &mut PutToRecordMatcher,
    ) -> Self {
        let mut writes = Vec::new();
        let mut predictor = WritePredictor::default();
        let mut min_revisions_created_so_far = 0;

        for entry in entries {
            let Some(request) = decode_request(entry) else { continue };
            let may_be_refused_on_apply = entry.index >= first_index_with_auth_or_alarm;
            let Some(prediction) = predictor.predict_and_apply(&request, may_be_refused_on_apply)
            else {
                continue;
            };

            if prediction.certainly_creates_revision {
                min_revisions_created_so_far += 1;
            }
            writes.push(WriteEntry { entry, prediction, min_revisions_created_so_far });
            matcher.add_wal_puts(
                &request,
                WriteLocation { part_number, applied_write_count: writes.len() },
            );
        }

        Self {
            index_before_first: entries.first().map_or(0, |first| first.index.saturating_sub(1)),
            last_index: entries.last().map_or(0, |last| last.index),
            writes,
            located_revisions: Vec::new(),
        }
    }

    /// Uses the last raft index at which `located` holds.
    pub fn raft_position(&self, located: RevisionAfterWrites) -> RevisionAtIndex {
        let index = match self.writes.get(located.applied_write_count) {
            Some(next_write) => next_write.entry.index.saturating_sub(1),
            None => self.last_index,
        };
        RevisionAtIndex {
            index,
            revision: located.revision,
            is_revision_guessed: located.is_revision_guessed,
        }
    }

    fn locate_among_writes(&self, position: RevisionAtIndex) -> Option<RevisionAfterWrites> {
        let RevisionAtIndex { index, revision, is_revision_guessed } = position;
        if !(self.index_before_first..=self.last_index).contains(&index) {
            return None;
        }

        let applied_write_count = self.writes.partition_point(|write| write.entry.index <= index);
        Some(RevisionAfterWrites { applied_write_count, revision, is_revision_guessed })
    }

    fn last_applied_write(&self, located: RevisionAfterWrites) -> Option<&WriteEntry<'w, 'a>> {
        self.writes.get(located.applied_write_count.checked_sub(1)?)
    }

    fn min_revisions_created_up_to(&self, located: RevisionAfterWrites) -> i64 {
        self.last_applied_write(located).map_or(0, |write| write.min_revisions_created_so_far)
    }

    /// Whether the writes between the two can have created the revisions between them.
    pub fn can_lead_to(&self, from: RevisionAfterWrites, to: RevisionAfterWrites) -> bool {
        if from.applied_write_count > to.applied_write_count {
            return false;
        }

        let min_revisions =
            self.min_revisions_created_up_to(to) - self.min_revisions_created_up_to(from);
        let max_revisions = (to.applied_write_count - from.applied_write_count) as i64;
        (min_revisions..=max_revisions).contains(&(to.revision - from.revision))
    }

    /// Keeps the longest sequence of matched puts that is consistent with `accepted_positions`, and
    /// adds anchors for `db_commit_positions`.
    fn keep_revisions_consistent_with(
        &mut self,
        db_commit_positions: &[RevisionAtIndex],
        accepted_positions: &[RevisionAtIndex],
    ) {
        let at_db_commits = Vec::from_iter(
            db_commit_positions.iter().filter_map(|position| self.locate_among_writes(*position)),
        );

        let mut after_puts_found_in_db = std::mem::take(&mut self.located_revisions);
        after_puts_found_in_db.sort_unstable();
        after_puts_found_in_db.dedup();
        after_puts_found_in_db.retain(|&put| {
            let position = self.raft_position(put);
            let can_precede_or_follow_put = |&located: &RevisionAfterWrites| {
                self.can_lead_to(located, put.before_last_write()) || self.can_lead_to(put, located)
            };
            accepted_positions.iter().all(|located| located.is_consistent_with(position))
                && at_db_commits.iter().all(can_precede_or_follow_put)
        });

        let consistent_puts = self.longest_consistent_sequence(after_puts_found_in_db);
        let is_revision_guessed =
            at_db_commits.is_empty() && consistent_puts.len() < MIN_CONSISTENT_MATCHES;

        self.located_revisions = at_db_commits;
        for put in consistent_puts {
            let after_put = RevisionAfterWrites { is_revision_guessed, ..put };
            self.located_revisions.extend([after_put.before_last_write(), after_put]);
        }
        self.located_revisions.sort_unstable();
        self.located_revisions.dedup();
    }

    fn longest_consistent_sequence(
        &self,
        after_puts_found_in_db: Vec<RevisionAfterWrites>,
    ) -> Vec<RevisionAfterWrites> {
        let mut sequences: Vec<Vec<RevisionAfterWrites>> = Vec::new();

        for after_put in after_puts_found_in_db {
            let before_put = after_put.before_last_write();
            let extensible = sequences.iter_mut().find(|sequence| {
                sequence.last().is_some_and(|last| self.can_lead_to(*last, before_put))
            });
            match extensible {
                Some(sequence) => sequence.push(after_put),
                None => sequences.insert(0, vec![after_put]),
            }

            sequences.stable_sort_by_key(|sequence| Reverse(sequence.len()));
            sequences.truncate(MAX_COMPETING_SEQUENCES);
        }

        sequences.into_iter().next().unwrap_or_default()
    }

    fn infer_revisions_before_first_located(&mut self, history: &[RecordOrMarker<'a>]) {
        self.located_revisions.reverse();
        while let Some(&earliest) = self.located_revisions.last()
            && let Some(previous) = self.infer_revision_before_last_write(earliest, history)
        {
            self.located_revisions.push(previous);
        }
        self.located_revisions.reverse();
    }

    fn infer_revision_before_last_write(
        &self,
        located: RevisionAfterWrites,
        history: &[RecordOrMarker<'a>],
    ) -> Option<RevisionAfterWrites> {
        if located.revision < FIRST_WRITE_REVISION {
            return None;
        }
        let WriteEntry { entry, prediction, .. } = self.last_applied_write(located)?;
        let request = decode_request(entry)?;

        let matches_db_record = history_of_txn(history, located.revision)
            .iter()
            .filter(|item| !item.is_unverified_or_disputed())
            .find_map(|item| Some(can_have_written(&request, item.tombstone, &item.key_value()?)));
        let created_revision = prediction.certainly_creates_revision
            || matches_db_record.unwrap_or(prediction.likely_creates_revision);
        let is_revision_from_other_write = matches_db_record == Some(false);
        let is_proven = prediction.certainly_creates_revision || is_revision_from_other_write;

        Some(RevisionAfterWrites {
            applied_write_count: located.applied_write_count - 1,
            revision: if created_revision { located.revision - 1 } else { located.revision },
            is_revision_guessed: located.is_revision_guessed || !is_proven,
        })
    }
}
