//! Reads what the log says about times.

use super::{
    evidence::{Evidence, Source},
    requests::Processes,
};
use crate::formats::wal::EntryProposer;
use crate::{
    base::ids::MemberId,
    base::parallel,
    formats::{
        pb::{entry::Decoded, requestpb::AlarmAction},
        wal::LoggedEntry,
    },
    input::member::{Opened, WalFacts},
    input::replay::matching::origins::{RevisionRecords, Write, find_origins, first_applied},
    keyspace::mvcc::Error,
    keyspace::schema::{Store, members, small},
};

/// A log entry, reduced to what is needed here.
struct Entry {
    index: u64,
    signed: EntryProposer,
    writes: Vec<Write>,
    alarm: Option<AlarmAction>,
}

impl AsRef<[Write]> for Entry {
    fn as_ref(&self) -> &[Write] {
        &self.writes
    }
}

/// The log entry that created a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CreatingEntry {
    /// The raft index of the entry.
    pub(crate) index: u64,
    /// The member that proposed the entry, if its id is still known.
    pub(crate) proposer: Option<MemberId>,
    /// Whether it revokes a lease, most often because the lease expired.
    pub(crate) revokes: bool,
}

/// The applied entries, and the server processes that proposed them.
pub(super) struct Entries {
    applied: Vec<Entry>,
    /// The entries before this position may only repeat writes that are older than the log.
    first_proven: usize,
    pub processes: Processes,
}

impl Entries {
    /// Reads the log that belongs to the db of `opened`. Other inputs have no entries.
    pub(super) fn of(opened: &Opened, store: &Store<'_>) -> Result<Self, Error> {
        let mut member_ids: Vec<MemberId> =
            members::members(store)?.records.iter().map(|member| member.id).collect();
        member_ids.extend(members::removed(store)?.records);
        let leases: Vec<i64> = small::leases(store)?.records.iter().map(|lease| lease.id).collect();

        let log = opened.wal_replay().zip(opened.raft_files());
        let log = log.map(|(report, raft)| (report.applied_to(), raft.as_log()));
        let Some((applied_to, log)) = log else {
            let processes = Processes::new(None, std::iter::empty(), member_ids, &leases);
            return Ok(Self { applied: Vec::new(), first_proven: 0, processes });
        };

        let reduce = |logged: &LoggedEntry<'_>| {
            let decoded = Decoded::from_entry(&logged.entry);
            Entry {
                index: logged.entry.index,
                signed: EntryProposer::of(&decoded),
                writes: Write::of_entry(&decoded),
                alarm: match &decoded {
                    Decoded::Request(request) => request.alarm.as_ref().map(|alarm| alarm.action()),
                    _ => None,
                },
            }
        };
        let mut applied: Vec<Entry> = parallel::map(&log.effective(), reduce);
        let signed = applied.iter().map(|entry| entry.signed);
        let processes = Processes::new(Some(log), signed, member_ids, &leases);
        applied.truncate(applied.partition_point(|entry| entry.index <= applied_to));

        // Entries and revisions are matched from their ends, so these must belong together.
        if opened.losses().is_some_and(|losses| losses.assumptions.is_consistent_index_assumed) {
            applied.clear();
        }

        // A lost entry may have repeated the content of an earlier one.
        let newest_first = applied.iter().rev().zip((0..=applied_to).rev());
        let unbroken = newest_first.take_while(|(entry, index)| entry.index == *index).count();
        if unbroken == applied.len() && opened.wal().is_some_and(WalFacts::can_rebuild_db) {
            return Ok(Self { applied, first_proven: 0, processes });
        }
        applied.drain(..applied.len() - unbroken);

        let refused = entries_under_old_alarm(&applied, !small::alarms(store)?.records.is_empty());
        let first_proven =
            first_applied(&applied[refused..]).map_or(usize::MAX, |offset| refused + offset);
        Ok(Self { applied, first_proven, processes })
    }
}

/// Counts the first entries, whose puts an alarm from before the log may have refused.
fn entries_under_old_alarm(entries: &[Entry], has_alarm_now: bool) -> usize {
    let changes_alarm = |entry: &Entry| entry.alarm.is_some_and(|it| it != AlarmAction::Get);
    match entries.iter().position(changes_alarm) {
        Some(first) if entries[first].alarm == Some(AlarmAction::Deactivate) => first,
        None if has_alarm_now => entries.len(),
        _ => 0,
    }
}

impl Entries {
    /// The number of entries, which is the highest number of revisions they can have created.
    pub(super) fn len(&self) -> usize {
        self.applied.len()
    }

    /// Finds the entry that created each of `revisions`. The result starts with the newest
    /// revision.
    pub(super) fn find_origins(&self, revisions: &[RevisionRecords<'_>]) -> Vec<Option<usize>> {
        find_origins(&self.applied, revisions, self.first_proven)
    }

    /// Describes the entry at `position`.
    pub(super) fn describe(&self, position: usize) -> Option<CreatingEntry> {
        let entry = self.applied.get(position)?;
        let proposer = entry.signed.id.and_then(|id| self.processes.of(id)?.member_id);
        let revokes = entry.writes.iter().any(Write::revokes);
        Some(CreatingEntry { index: entry.index, proposer, revokes })
    }

    /// Adds the times of the requests that created the revisions up to `newest`. A request is made
    /// after the start of its server process, and before the member's next process starts.
    pub(super) fn add_evidence(
        &self,
        evidence: &mut Evidence,
        origins: &[Option<usize>],
        newest: i64,
    ) {
        for (position, revision) in origins.iter().zip((0..=newest).rev()) {
            let Some(entry) = position.and_then(|position| self.applied.get(position)) else {
                continue;
            };
            let Some(id) = entry.signed.id else { continue };
            evidence.not_before(revision, id.time(), Source::Server);
            if let Some(ended) = self.processes.ended_by(id) {
                evidence.not_after(revision, ended, Source::Server);
            }
        }
    }
}
