//! The evidence for a log that has no db and ended long ago: its member was removed, or its cluster was recovered.

use std::collections::BTreeMap;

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
    /// Whether the state's cluster has removed the member of `log` and gone on, so that raft has kept its acknowledged entries.
    pub fn removed_member_log(&self, log: &LogEntries<'_>) -> Option<ContainedLog> {
        let (state, last) = (self.state, log.entries.last()?);
        // A restore forgets the removed members, but one with the old token gives their ids again.
        let is_same_log = state.least_start() <= highest_named(log).max(1)
            && highest_named(log) <= state.revision
            && state.term.is_none_or(|term| last.term <= term);
        let is_passed = log.promised < state.index && self.first_conflict(log, 0).is_none();
        let had_quorum = log.voters.intersection(&state.voters).count() > 1
            || (!log.voters.is_empty() && self.has_replaced_voters(&log.voters));
        (state.removed.contains(&log.owner?) && is_same_log && is_passed && had_quorum)
            .then(|| ContainedLog::own(log.promised, LogEvidence::MemberRemoved))
    }

    /// Whether the state was restored from the end of `log`. A round bump keeps the last digits of that revision.
    pub fn restored_from_end_of(
        &self,
        log: &LogEntries<'_>,
    ) -> Result<Option<ContainedLog>, Error> {
        let (mut last, mut bump) = (1, None);
        for item in self.state.items() {
            let item = item?;
            let main = Record::key_of(&item)?.revision.main;
            bump = item.value.is_empty().then_some((last, main)).or(bump);
            last = main;
        }
        let (Some((before, bumped)), Some(end)) = (bump, log.entries.last()) else {
            return Ok(None);
        };
        let counted = last_revision(log);
        let revision = source(counted.map_or(before, |(least, _)| least), bumped);
        // Users and roles have no revisions.
        let mut tail = log
            .entries
            .iter()
            .rev()
            .filter_map(request)
            .take_while(|it| it.writes().next().is_none());
        if !(before..bumped).contains(&revision)
            || tail.any(|it| subjects::of(&it).is_some_and(|it| it.0 != bucket::LEASE))
        {
            return Ok(None);
        }
        let is_shown = match (fit(self.state, revision, &log.entries)?, counted) {
            (Fit::No, _) => false,
            // Beside a mere backup, this may be the present log, which has reached that revision by chance.
            (Fit::Open, _) if !self.has_own_log() => false,
            (_, Some((_, most))) => revision <= most,
            (fit, None) => fit == Fit::Yes,
        };
        let evidence = LogEvidence::RestoredFromItsEnd;
        Ok((is_shown && bumped < self.state.revision).then_some(ContainedLog {
            index: end.index,
            is_own_log: false,
            evidence,
        }))
    }
}

/// The least and the highest revision at the end of `log` if its last writes succeeded. A client has named that of an earlier write.
fn last_revision(log: &LogEntries<'_>) -> Option<(i64, i64)> {
    let (mut named, mut writes, mut revokes) = (BTreeMap::<Vec<u8>, i64>::new(), 0, 0);
    let row = log.entries.chunk_by(|one, next| one.index == next.index - 1).next_back()?;
    for request in row.iter().rev().filter_map(request) {
        let own = request.writes().find_map(|write| match write {
            KeyWrite::Put(put) => named.get(&put.key),
            KeyWrite::Delete(_) => None,
        });
        if let Some(revision) = own {
            return Some((revision + writes, revision + writes + revokes));
        }
        writes += i64::from(request.writes().next().is_some());
        revokes += i64::from(request.lease_revoke.is_some());
        named.extend(
            compared(&request)
                .filter(|it| (1..HIGHEST).contains(&it.0))
                .map(|(revision, key)| (key.to_vec(), revision)),
        );
    }
    None
}
