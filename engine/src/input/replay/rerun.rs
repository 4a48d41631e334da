//! Replays entries on an older db, so that the result can be compared with a newer db that already
//! contains them. It writes no pages.

use std::{cell::LazyCell, collections::BTreeMap};

use super::{Error, Line, State, kv::KeyValues, restored::keeps_alarms, undecided::Remedy};
use crate::{
    base::progress::Progress,
    formats::pb::{entry::Decoded, requestpb::InternalRaftRequest, wire::EntryRef},
    formats::wal::Log,
    keyspace::mvcc::KeySpace,
    keyspace::schema::Store,
};

/// An older db, and the entries that follow it.
#[derive(Clone, Copy)]
pub(crate) struct InMemoryReplay<'r> {
    pub base: &'r Store<'r>,
    /// If the log was created by a restore of `base`, the revision at which the restored cluster
    /// started.
    pub restored_start_revision: Option<i64>,
    pub entries: &'r [EntryRef<'r>],
    /// The log that shows when the member was restarted.
    pub log: &'r Log<'r>,
    /// The release line of the member's last server.
    pub line: Line,
    /// Whether new values are kept. If not, the memory use depends only on the keys, and a request
    /// that reads a value is an error.
    pub keeps_values_in_memory: bool,
}

/// A request that some servers of a cluster accept, and others refuse.
pub(crate) struct RequestWithAmbiguousOutcome<'r> {
    pub index: u64,
    pub request: &'r InternalRaftRequest,
    pub revision_before_request: i64,
    /// Whether the member of the log accepts it while it runs.
    pub succeeds_when_first_applied: bool,
    /// Whether that member accepts it if it applies the entry again after a crash.
    pub succeeds_when_reapplied_after_crash: bool,
}

impl<'r> InMemoryReplay<'r> {
    /// Applies the requests, each by the rules of the server that was running at the time. For a
    /// request on which servers disagree, `accepts` decides whether it succeeds.
    pub fn run(
        &self,
        accepts: &mut dyn FnMut(&RequestWithAmbiguousOutcome<'_>) -> bool,
        progress: &dyn Progress,
    ) -> Result<State<'r>, Error> {
        let mut keys = KeyValues::open(&KeySpace::open(self.base)?, progress)?;
        if let Some(start) = self.restored_start_revision.filter(|start| *start > keys.revision()) {
            keys = keys.reset(start, start);
        }
        let keys = if self.keeps_values_in_memory { keys } else { keys.without_values() };
        let mut state = State::with_keys(self.base, self.line, keys)?;
        if self.restored_start_revision.is_some() && !keeps_alarms(self.log) {
            state.clear_alarms();
        }

        let mut starts = self.line.server_starts(self.log).into_iter().peekable();
        if let Some((_, next)) = starts.peek() {
            let stored = state.meta().cluster_version.as_deref().and_then(Line::of);
            state.start_server(stored.unwrap_or(*next), Some(*next));
        }

        let last_remedies = LazyCell::new(|| self.last_remedies());
        for entry in self.entries {
            progress.go_on()?;
            while let Some((_, line)) =
                starts.next_if(|(start_index, _)| *start_index <= entry.index)
            {
                state.start_server(line, starts.peek().map(|(_, next)| *next));
            }
            let Decoded::Request(request) = Decoded::from_entry(entry) else {
                continue;
            };

            let (index, revision) = (entry.index, state.keys().revision());
            if let Some(remedy) = state.needed_remedy(&request)?
                && last_remedies.get(&remedy) > Some(&index)
            {
                if accepts(&RequestWithAmbiguousOutcome {
                    index,
                    request: &request,
                    revision_before_request: revision,
                    succeeds_when_first_applied: false,
                    succeeds_when_reapplied_after_crash: true,
                }) {
                    state.apply_with_remedy(index, &request, remedy)?;
                }
                continue;
            }

            state.apply_either_way(index, &request, |acceptance| {
                // The id of a request begins with the last 16 bits of the member that received it.
                let receiver = request.header.as_ref().map(|header| header.id >> 48);
                let is_receiver =
                    receiver == self.log.metadata.map(|owner| owner.node_id() & 0xffff);
                let while_running =
                    if is_receiver { acceptance.by_receiver } else { acceptance.by_others };
                let (request, after_crash) = (&request, acceptance.after_crash);
                accepts(&RequestWithAmbiguousOutcome {
                    index,
                    request,
                    revision_before_request: revision,
                    succeeds_when_first_applied: while_running,
                    succeeds_when_reapplied_after_crash: after_crash,
                })
            })?;
        }
        Ok(state)
    }

    /// Returns the index of the last entry that grants each lease or disarms an alarm.
    fn last_remedies(&self) -> BTreeMap<Remedy, u64> {
        let remedy = |entry: &EntryRef<'_>| match Decoded::from_entry(entry) {
            Decoded::Request(request) => Some((Remedy::given_by(&request)?, entry.index)),
            _ => None,
        };
        self.entries.iter().filter_map(remedy).collect()
    }
}
