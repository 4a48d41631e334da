//! Applies a log to an empty store entry by entry, and reports what each request did. It writes no
//! pages.

use std::{iter::Peekable, vec};

use super::{Error, Line, Outcome, State, kv::KeyValues, txn::ChosenBranches};
use crate::{
    base::ids::MemberId,
    formats::pb::{entry::Decoded, raftpb::ConfState, txnpb::TxnId, wire::EntryRef},
    formats::wal::Log,
    keyspace::schema::Store,
};

/// A replay of a member's log that begins with an empty store.
pub(crate) struct FromStart<'s> {
    state: State<'s>,
    /// The starts of the member that are still to come, each with its index and release line.
    starts: Peekable<vec::IntoIter<(u64, Line)>>,
}

/// What a request did.
pub(crate) struct Executed {
    pub outcome: Outcome,
    /// For a transaction that was not refused, whether its comparisons were true.
    pub succeeded: Option<bool>,
    /// For each put and deletion in the request, whether it ran. Empty if the request was refused.
    pub writes: Vec<bool>,
}

impl<'s> FromStart<'s> {
    /// Prepares the replay. `empty` must be an [`empty_db`](super::empty_db), and `line` the
    /// release line of the last server of `log`. Without values, the memory use depends only on the
    /// keys, and a request that reads a value is an error.
    pub fn new(
        empty: &Store<'s>,
        log: &Log<'_>,
        line: Line,
        with_values: bool,
    ) -> Result<Self, Error> {
        let keys = KeyValues::empty()?;
        let keys = if with_values { keys } else { keys.without_values() };
        let mut state = State::with_keys(empty, line, keys)?;
        let owner = log.metadata.map(|metadata| MemberId(metadata.node_id()));
        state.membership_mut().begin(owner, &ConfState::default());

        let mut starts = line.server_starts(log).into_iter().peekable();
        // A member that joins applies the entries before its first start too.
        if let Some((_, first)) = starts.next() {
            state.start_server(first, starts.peek().map(|(_, next)| *next));
        }
        Ok(Self { state, starts })
    }

    /// The key space after the entries so far.
    pub fn keys(&self) -> &KeyValues<'s> {
        self.state.keys()
    }

    /// Whether one of the requests so far has another result if a crash made the member apply it
    /// again. The replay follows the server that was running.
    pub fn is_undecided(&self) -> bool {
        self.state.first_ambiguous().is_some()
    }

    /// Applies the next entry. Returns `None` if members or patch releases disagree on its result,
    /// which makes all later results uncertain too.
    pub fn apply(
        &mut self,
        entry: &EntryRef<'_>,
        decoded: &Decoded,
    ) -> Result<Option<Executed>, Error> {
        while let Some((_, line)) =
            self.starts.next_if(|(start_index, _)| *start_index <= entry.index)
        {
            self.state.start_server(line, self.starts.peek().map(|(_, next)| *next));
        }

        let (mut succeeded, mut writes) = (None, Vec::new());
        if let Decoded::Request(request) = decoded {
            if let Some(txn) = &request.txn {
                let chosen = ChosenBranches::of(self.state.keys(), txn)?;
                succeeded = Some(chosen.succeeds(TxnId::OUTERMOST));
                writes = chosen.writes_that_run();
            } else {
                writes.extend(request.writes().map(|_| true));
            }
        }

        let revision = self.state.keys().revision();
        let outcome = self.state.apply(entry.index, entry.term, decoded)?;
        if !self.state.divergent().is_empty() || self.state.first_patch_dependent().is_some() {
            return Ok(None);
        }
        if !matches!(outcome, Outcome::Refused(_)) {
            return Ok(Some(Executed { outcome, succeeded, writes }));
        }

        // Some releases keep the first writes of a transaction that fails halfway, and others exit.
        let is_unchanged = self.state.keys().revision() == revision;
        Ok(is_unchanged.then(|| Executed { outcome, succeeded: None, writes: Vec::new() }))
    }
}
