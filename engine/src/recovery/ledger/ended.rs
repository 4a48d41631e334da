//! The evidence for a log that has no db and ended long ago: its member was removed, or its cluster was recovered.

use std::{
    collections::{BTreeMap, HashSet},
    ops::{Range, RangeInclusive},
};

use super::{
    align::{Fit, deletes, entry_of_revision, fit},
    log_entries::{LogEntries, request},
    logs::{MAX_PLAUSIBLE_REVISION, highest_revision_seen_by_clients},
    proof::{ContainedLog, Proof, compared_revisions},
    reason::LogEvidence,
    records::{ROUND, restored_revision_for},
    subjects,
};
use crate::{
    formats::pb::requestpb::KeyWrite,
    keyspace::mvcc::{Error, Record},
    keyspace::schema::bucket,
};

impl Proof<'_, '_> {
    /// The WAL `log` has no db. If the recovered state's cluster has removed that member in an orderly way and gone on, raft has kept
    /// each of its acknowledged entries. The result then says that the state has this whole WAL.
    ///
    /// `None` means that this is not shown. `lowest_start_revision` is the lowest revision at which a db's raft log can have
    /// begun; above 1 it shows a restore.
    pub fn removed_member_log(&self, log: &LogEntries<'_>) -> Option<ContainedLog> {
        let (state, last, member) = (self.state, log.entries.last()?, log.owner?);
        // A restore forgets the removed members, but one with the old token gives their ids again.
        let named_revision = highest_revision_seen_by_clients(log);
        let is_same_log = state.lowest_start_revision() <= named_revision.max(1)
            && named_revision <= state.revision
            && state.term.is_none_or(|term| last.term <= term);
        let has_state_passed =
            log.last_known_index < state.index && self.first_conflict(log, 0).is_none();
        // A forced start of a new cluster keeps only one voter, and can drop entries. Two common voters rule that out, and so do
        // ordinary removals.
        let has_no_forced_start = log.voters.intersection(&state.voters).count() > 1
            || (!log.voters.is_empty() && self.has_removed_voters_normally(&log.voters));
        (state.removed.contains(&member) && is_same_log && has_state_passed && has_no_forced_start)
            .then(|| ContainedLog::own(log.last_known_index, LogEvidence::MemberRemoved))
    }

    /// The WAL `log` has no db. If a restore in the recovered state's past began at the very revision at which this WAL ends, it kept
    /// all of its writes. The result then says that the state has this whole WAL.
    pub fn restored_from_end_of(
        &self,
        log: &LogEntries<'_>,
    ) -> Result<Option<ContainedLog>, Error> {
        let Some(last) = log.entries.last() else { return Ok(None) };
        // Users and roles have no revisions, so a revision does not show that the restore had the last changes of them.
        let requests = log.entries.iter().rev().filter_map(request);
        let mut after_last_key = requests.take_while(|request| request.writes().next().is_none());
        if after_last_key.any(|it| subjects::of(&it).is_some_and(|(name, _)| name != bucket::LEASE))
        {
            return Ok(None);
        }
        let mut revision_before = 1;
        for item in self.state.items() {
            let item = item?;
            let revision = Record::key_of(&item)?.revision.main;
            // Each restore with a bump has left an empty record.
            if item.value.is_empty() && self.has_bumped_end_of(log, revision_before..revision)? {
                let evidence = LogEvidence::RestoredFromItsEnd;
                return Ok(Some(ContainedLog { index: last.index, is_own_log: false, evidence }));
            }
            // The next restore compacts that record away, so only the jump remains.
            let is_compacted_bump =
                revision - revision_before > ROUND && revision <= self.state.compacted;
            if is_compacted_bump && self.has_overwritten_end_of(log, revision_before..revision)? {
                let evidence = LogEvidence::RestoredAndOverwritten;
                return Ok(Some(ContainedLog { index: last.index, is_own_log: false, evidence }));
            }
            revision_before = revision;
        }
        Ok(None)
    }

    /// Whether `log` made the state's revisions before the `gap` of a revision bump, and the state
    /// would be the same with and without its remaining writes.
    fn has_overwritten_end_of(&self, log: &LogEntries<'_>, gap: Range<i64>) -> Result<bool, Error> {
        let Some(index) = entry_of_revision(self.state, gap.start, &log.entries)? else {
            return Ok(false);
        };
        let remaining = Vec::from_iter(log.after(index).iter().filter_map(request));
        if remaining.iter().filter_map(subjects::of).any(|(name, _)| name != bucket::LEASE) {
            return Ok(false);
        }

        // With a round bump, the gap shows how many more revisions the restored db can have had.
        let plain_puts = remaining.iter().filter(|request| request.put.is_some()).count();
        if plain_puts as i64 >= (gap.end - gap.start) % ROUND {
            return Ok(false);
        }

        let mut put_keys: HashSet<&[u8]> = HashSet::new();
        let mut deletions = Vec::new();
        for write in remaining.iter().flat_map(|request| request.writes()) {
            match write {
                KeyWrite::Put(put) => {
                    put_keys.insert(&put.key);
                }
                KeyWrite::Delete(deletion) => {
                    put_keys.retain(|key| !deletes(deletion, key));
                    deletions.push(deletion);
                }
            }
        }
        let revoked =
            Vec::from_iter(remaining.iter().filter_map(|it| Some(it.lease_revoke.as_ref()?.id)));

        for item in self.state.items() {
            let Record { key, kv } = Record::decode(&item?)?;
            if key.revision.main >= gap.end {
                put_keys.remove(kv.key);
            } else if put_keys.contains(kv.key)
                || revoked.contains(&kv.lease)
                || deletions.iter().any(|deletion| deletes(deletion, kv.key))
            {
                // The compaction would have removed this record if the write had been applied.
                return Ok(false);
            }
        }

        // The compaction has also removed the tombstones of keys that the restored cluster deleted.
        let successor = self.restored_log_with_revision(gap.end)?;
        for later in successor.iter().flat_map(|log| &log.entries).filter_map(request) {
            put_keys
                .retain(|key| !later.delete_range.iter().any(|deletion| deletes(deletion, key)));
        }
        Ok(put_keys.is_empty())
    }

    /// Finds the input whose WAL began with a restore, and has the put of the state's `revision`.
    fn restored_log_with_revision(&self, revision: i64) -> Result<Option<&LogEntries<'_>>, Error> {
        let Some(Record { kv, .. }) = self.state.record(revision)? else { return Ok(None) };
        let value = self.state.space.form().value(kv.value);
        let is_that_put = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(put) if put.key == kv.key && value.is(&put.value));

        let mut logs = self.inputs.iter().filter_map(|input| input.log.as_ref());
        Ok(logs.find(|log| {
            log.restore_index.is_some()
                && log.entries.iter().filter_map(request).any(|it| it.writes().any(is_that_put))
        }))
    }

    /// A restore with a revision bump has left a `gap` in the recovered state's revisions, from the last older record to the bumped
    /// revision. Returns whether the restored backup had exactly the writes of the WAL `log`.
    ///
    /// People choose round bumps, so the last digits of the bumped revision give the restored one. The WAL's last writes must not
    /// contradict the state's records up to that revision. The revisions that clients named in their requests may also give a range for
    /// the WAL's last revision. The restored one must then not lie above it. Without such a range, the last writes must match.
    fn has_bumped_end_of(&self, log: &LogEntries<'_>, gap: Range<i64>) -> Result<bool, Error> {
        let estimate = last_revision_of(log);
        let restored = restored_revision_for(
            estimate.as_ref().map_or(gap.start, |range| *range.start()),
            gap.end,
        );
        // A state without any write after the bump is refused too, because nothing then shows that the restored cluster was ever used.
        if !gap.contains(&restored) || gap.end >= self.state.revision {
            return Ok(false);
        }
        Ok(match (fit(self.state, restored, &log.entries)?, estimate) {
            (Fit::No, _) => false,
            // If no input has the state's own WAL, `log` may be a later WAL of the same cluster, whose revision ends in the same
            // digits by chance.
            (Fit::Unknown, _) if !self.has_wal_of_state() => false,
            (_, Some(range)) => restored <= *range.end(),
            (fit, None) => fit == Fit::Yes,
        })
    }
}

/// Estimates the revision at the end of `log`, if its last writes succeeded.
///
/// It looks backwards for a put whose revision a later transaction has named in a compare, and counts the writes since. The result is
/// a range, because revoking a lease makes a revision only if the lease had keys.
fn last_revision_of(log: &LogEntries<'_>) -> Option<RangeInclusive<i64>> {
    let mut named_revisions = BTreeMap::<Vec<u8>, i64>::new();
    let (mut writes, mut revokes) = (0, 0);
    let last_run = log.entries.chunk_by(|entry, next| entry.index == next.index - 1).next_back()?;
    for request in last_run.iter().rev().filter_map(request) {
        let own_revision = request.writes().find_map(|write| match write {
            KeyWrite::Put(put) => named_revisions.get(&put.key),
            KeyWrite::Delete(_) => None,
        });
        if let Some(revision) = own_revision {
            return Some(revision + writes..=revision + writes + revokes);
        }
        writes += i64::from(request.writes().next().is_some());
        revokes += i64::from(request.lease_revoke.is_some());
        for (revision, key) in compared_revisions(&request) {
            if (1..MAX_PLAUSIBLE_REVISION).contains(&revision) {
                named_revisions.insert(key.to_vec(), revision);
            }
        }
    }
    None
}
