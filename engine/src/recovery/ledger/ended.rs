//! The evidence for a log that has no db and ended long ago: its member was removed, or its cluster was recovered.

use std::{
    collections::BTreeMap,
    ops::{Range, RangeInclusive},
};

use super::{
    align::{Fit, fit},
    log_entries::{LogEntries, request},
    logs::{HIGHEST, highest_named},
    proof::{ContainedLog, Proof, compared},
    reason::LogEvidence,
    records::source,
    subjects,
};
use crate::{
    formats::pb::requestpb::KeyWrite,
    keyspace::mvcc::{Error, Record},
    keyspace::schema::bucket,
};

impl Proof<'_, '_> {
    /// If the state's cluster has removed the member of `log` and gone on, returns that the state has the whole log. Raft has kept
    /// each acknowledged entry of that member then.
    pub fn removed_member_log(&self, log: &LogEntries<'_>) -> Option<ContainedLog> {
        let (state, last, member) = (self.state, log.entries.last()?, log.owner?);
        // A restore forgets the removed members, but one with the old token gives their ids again.
        let named_revision = highest_named(log);
        let is_same_log = state.least_start() <= named_revision.max(1)
            && named_revision <= state.revision
            && state.term.is_none_or(|term| last.term <= term);
        let has_state_passed = log.promised < state.index && self.first_conflict(log, 0).is_none();
        let has_kept_quorum = log.voters.intersection(&state.voters).count() > 1
            || (!log.voters.is_empty() && self.has_replaced_voters(&log.voters));
        (state.removed.contains(&member) && is_same_log && has_state_passed && has_kept_quorum)
            .then(|| ContainedLog::own(log.promised, LogEvidence::MemberRemoved))
    }

    /// If a restore in the state's past began at the revision at which `log` ends, returns that the state has the whole log.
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
            revision_before = revision;
        }
        Ok(None)
    }

    /// Whether the restore that left a `gap` in the state's revisions, which ends at its bumped revision, began at the end of `log`.
    /// A round bump keeps the last digits of the restored revision.
    fn has_bumped_end_of(&self, log: &LogEntries<'_>, gap: Range<i64>) -> Result<bool, Error> {
        let estimate = last_revision_of(log);
        let restored = source(estimate.as_ref().map_or(gap.start, |range| *range.start()), gap.end);
        if !gap.contains(&restored) || gap.end >= self.state.revision {
            return Ok(false);
        }
        Ok(match (fit(self.state, restored, &log.entries)?, estimate) {
            (Fit::No, _) => false,
            // Beside a mere backup, this may be the present log, which has reached that revision by chance.
            (Fit::Open, _) if !self.has_own_log() => false,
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
        for (revision, key) in compared(&request) {
            if (1..HIGHEST).contains(&revision) {
                named_revisions.insert(key.to_vec(), revision);
            }
        }
    }
    None
}
