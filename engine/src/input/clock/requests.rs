//! Finds the starts of the servers from the ids of their requests and leases.

use serde::Serialize;

use crate::{
    base::parallel,
    base::{ids::MemberId, time::Time},
    formats::wal::EntryProposer,
    formats::wal::{Log, LoggedEntry, RequestId},
};

/// If the first requests of a process are missing, ids that are this many seconds apart belong to
/// different processes.
const PROCESS_GAP_SECONDS: u64 = 60;

/// The start of a member's server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Start {
    /// The member, or `None` if its id is no longer known.
    pub member_id: Option<MemberId>,
    /// The start time, by the clock of the member.
    pub time: Time,
    /// Whether the time is exact. If not, the server started at this time or earlier.
    pub exact: bool,
    #[serde(skip)]
    member: u16,
}

/// The server processes that created the requests in a log, or existing leases.
#[derive(Clone, Debug, Default)]
pub(crate) struct Processes {
    members: Vec<MemberId>,
    /// Sorted by member and time.
    starts: Vec<Start>,
}

impl Processes {
    /// Finds the processes. `signed` are the entries of `log`, and `members` are additional known
    /// member ids.
    pub(crate) fn new(
        log: Option<&Log<'_>>,
        signed: impl Iterator<Item = EntryProposer> + Clone,
        members: Vec<MemberId>,
        leases: &[i64],
    ) -> Self {
        let mut processes = Self { members, starts: Vec::new() };
        if let Some(log) = log {
            processes.members.extend(log.metadata.map(|metadata| MemberId(metadata.node_id())));
            let confs = log.snapshots.iter().filter_map(|mark| mark.conf_state.as_ref());
            let ids = confs.flat_map(|conf| conf.voters.iter().chain(&conf.learners));
            processes.members.extend(ids.map(|id| MemberId(*id)));
        }
        processes.members.extend(signed.clone().filter_map(|signed| signed.member));
        processes.members.sort_unstable();
        processes.members.dedup();

        let mut requests: Vec<(u16, Time, bool)> = Vec::new();
        let of_leases = leases.iter().filter_map(|lease| processes.lease(*lease));
        let of_leases =
            of_leases.map(|id| EntryProposer { id: Some(id), ..EntryProposer::default() });
        for signed in signed.chain(of_leases) {
            let Some(id) = signed.id else { continue };
            let request = (id.member(), id.time(), signed.publishes);
            // Consecutive requests mostly have the same member and time, so only one is kept.
            if requests.last() != Some(&request) {
                requests.push(request);
            }
        }
        processes.find_starts(requests);
        processes
    }

    /// Finds the processes in a log without its db.
    pub(crate) fn of_log(log: &Log<'_>) -> Self {
        let behind = log.behind.iter().flat_map(|behind| &behind.entries);
        let entries: Vec<&LoggedEntry<'_>> = log.entries.iter().chain(behind).collect();
        let signed: Vec<EntryProposer> =
            parallel::map(&entries, |entry| EntryProposer::of_entry(entry));
        Self::new(Some(log), signed.into_iter(), Vec::new(), &[])
    }

    /// Derives the starts from `requests`, which are each a member, a time and whether it publishes
    /// attributes. Publishing marks an exact start. Before a member's first such request, a long
    /// pause counts as a start.
    fn find_starts(&mut self, mut requests: Vec<(u16, Time, bool)>) {
        requests.sort_unstable_by_key(|(member, time, publishes)| (*member, *time, !publishes));
        // The last request, and the last one that published attributes.
        let (mut last, mut last_publish) = (None, None);
        for (member, time, publishes) in requests {
            let is_start = if publishes {
                // After a timeout, a server publishes its attributes again.
                last_publish != Some((member, time))
            } else {
                last_publish.is_none_or(|(other, _)| other != member)
                    && last.is_none_or(|(other, previous): (u16, Time)| {
                        other != member || time.since(previous).as_secs() >= PROCESS_GAP_SECONDS
                    })
            };
            last = Some((member, time));
            last_publish = if publishes { last } else { last_publish };
            if is_start {
                let member_id = self.members.iter().find(|id| id.0 as u16 == member).copied();
                self.starts.push(Start { member_id, time, exact: publishes, member });
            }
        }
    }

    /// Returns all starts in ascending order.
    pub(crate) fn starts(&self) -> Vec<Start> {
        let mut starts = self.starts.clone();
        starts.sort_unstable_by_key(|start| (start.time, start.member));
        starts
    }

    /// Converts a lease id to the id that its server generated. Returns `None` if a client chose
    /// it.
    pub(crate) fn lease(&self, lease: i64) -> Option<RequestId> {
        /// Lease ids are positive, so they lack this bit.
        const SIGN_BIT: u64 = 1 << 63;
        let lease = u64::try_from(lease).ok()?;
        let member =
            self.members.iter().find(|id| (id.0 << 48) & !SIGN_BIT == lease >> 48 << 48)?;
        Some(RequestId((member.0 << 48) & SIGN_BIT | lease))
    }

    /// Returns how many starts are sorted before a request.
    fn starts_before(&self, id: RequestId) -> usize {
        self.starts.partition_point(|start| (start.member, start.time) <= (id.member(), id.time()))
    }

    /// Returns the start of the process that created a request.
    pub(crate) fn of(&self, id: RequestId) -> Option<Start> {
        let start = self.starts.get(self.starts_before(id).checked_sub(1)?)?;
        (start.member == id.member()).then_some(*start)
    }

    /// Returns when the member's next process started. The process that created the request had
    /// stopped by then.
    pub(crate) fn ended_by(&self, id: RequestId) -> Option<Time> {
        let next = self.starts.get(self.starts_before(id))?;
        (next.member == id.member() && next.exact).then_some(next.time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: MemberId = MemberId(0xca17_fdb0_abfc_a854);

    /// A request with this distance from a real one, in milliseconds and in requests.
    fn request(millis: u64, after: u64, publishes: bool) -> EntryProposer {
        let id = RequestId(0xa854_a20a_4c2d_5501 + (millis << 8) + after);
        EntryProposer { id: Some(id), member: None, publishes }
    }

    fn processes(signed: &[EntryProposer], leases: &[i64]) -> Processes {
        Processes::new(None, signed.iter().copied(), vec![MemberId(7), MEMBER], leases)
    }

    #[test]
    fn an_id_tells_the_start_of_its_server() {
        let id = request(0, 0, true).id.unwrap();
        assert_eq!(
            (id.member(), id.time().to_string()),
            (0xa854, "2026-11-23T21:24:54.229Z".into())
        );
        for (id, time) in [(0, "2039-09-07T15:47:35.552Z"), (u64::MAX, "2039-09-07T15:47:35.551Z")]
        {
            assert_eq!(RequestId(id).time().to_string(), time);
        }
    }

    #[test]
    fn a_lease_is_known_by_its_member_and_one_that_a_client_chose_is_no_clock() {
        let found = processes(&[], &[]);
        let lease = found.lease(0x2854_a20a_4c2d_56f8).unwrap();
        assert_eq!(lease, RequestId(0xa854_a20a_4c2d_56f8));
        for chosen in [0, 1, 0x1234, -7, 0x2855_a20a_4c2d_56f8] {
            assert_eq!(found.lease(chosen), None, "{chosen}");
        }
    }

    #[test]
    fn a_process_begins_where_its_member_publishes_itself() {
        let signed = [
            // A process whose first requests are missing.
            request(0, 300, false),
            request(0, 90_000, false),
            // Published twice after a timeout.
            request(5_000, 0, true),
            request(5_000, 2, true),
            request(5_000, 999, false),
            request(6_000, 0, true),
        ];
        let found = processes(&signed, &[0x2854_a20a_4c2d_56f8 - (1 << 40)]);
        let starts = found.starts();
        let zero = request(0, 0, true).id.unwrap().time();
        let since: Vec<_> = starts.iter().map(|start| start.time.since(zero).as_millis()).collect();
        assert_eq!(since, [0, 1, 5_000, 6_000]);
        let exact: Vec<bool> = starts.iter().map(|start| start.exact).collect();
        assert_eq!(exact, [false, false, true, true]);
        assert!(starts.iter().all(|start| start.member_id == Some(MEMBER)));
        let of = |signed: EntryProposer| found.of(signed.id.unwrap()).unwrap().time;
        assert_eq!((of(signed[1]), of(signed[4])), (starts[1].time, starts[2].time));
        assert_eq!(found.ended_by(signed[1].id.unwrap()), Some(starts[2].time));
        assert_eq!(found.ended_by(signed[5].id.unwrap()), None);
    }
}
