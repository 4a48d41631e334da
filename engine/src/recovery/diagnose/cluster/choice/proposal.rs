//! A proposed state, as the ledger has judged it.

use super::candidate::Candidate;
use crate::{
    formats::pb::wire::EntryRef,
    recovery::diagnose::AgainstError,
    recovery::diagnose::cluster::comparison::inputs::Inputs,
    recovery::ledger::{self, Ledger},
};

/// A state with its ledger.
pub(crate) struct Proposal {
    pub candidate: Candidate,
    pub ledger: Ledger,
    /// Whether its own db and log disagree.
    pub is_doubtful: bool,
}

impl Proposal {
    /// Evaluates `candidate`, a state that could be recovered, by checking for each file of the `inputs` whether the state
    /// has its writes. Returns the candidate with that report, or `None` if it cannot be read or combines a db and a WAL of
    /// different histories.
    pub fn judged(inputs: &Inputs<'_>, candidate: Candidate) -> Result<Option<Self>, AgainstError> {
        Self::judged_with_entries(inputs, candidate, None)
    }

    /// Evaluates `candidate`, a state that could be recovered, and returns it with a `Ledger`, which says for each file of
    /// the `inputs` whether the state has its writes. If the state was pieced together from damaged inputs, `joined` has the
    /// WAL entries that it claims to contain. Returns `None` if it cannot be read, or combines a db and a WAL of different
    /// histories (`is_misjoined`).
    ///
    /// The result is marked as doubtful if damage remains (`unsettled`), or if its db and its WAL give different states.
    pub fn judged_with_entries(
        inputs: &Inputs<'_>,
        mut candidate: Candidate,
        joined: Option<&[EntryRef<'_>]>,
    ) -> Result<Option<Self>, AgainstError> {
        let (Some(opened), Some(facts)) = (candidate.opened(inputs), candidate.facts(inputs))
        else {
            return Ok(None);
        };
        // The WAL of a restored cluster continues the backup that was restored. The candidate's db is taken to be that backup
        // if the user gave the restore's revision bump, or if the cluster id proves that an earlier recovery produced it.
        let is_restore_confirmed =
            inputs.given.restored_with_bump.is_some() || inputs.given.is_source_proven();
        let state = ledger::State {
            opened,
            base: candidate.base,
            applied_logs: &candidate.applied_logs,
            is_vouched: is_restore_confirmed,
            joined,
        };
        let ledger = Ledger::of(
            &state,
            &inputs.for_ledger(),
            &inputs.given.reading.for_file(),
            inputs.progress,
        );
        // If the files changed, an error may only be a consequence of that.
        opened.check()?;
        let mut ledger = ledger.map_err(|error| match error {
            ledger::Error::Open(error) => AgainstError::Open(error),
            ledger::Error::KeySpace(error) => AgainstError::KeySpace(error),
        })?;
        // `source` is set if that backup was rebuilt by repeating the earlier recovery. Carry over what that recovery left out,
        // and the highest revision in its inputs, which the next revision bump must exceed.
        if let Some(source) = &inputs.given.source {
            ledger.lines.extend_from_slice(&source.ledger);
            ledger.highest = ledger.highest.max(source.highest);
        }
        let has_two_states = facts.ways().len() > 1;
        for disagreement in inputs
            .disagreements
            .iter()
            .filter(|pair| pair.new == candidate.base || joined.is_some())
        {
            // An older db disagrees with the candidate's db. Add that finding only if the ledger takes the older db as contained in the same
            // raft log. Otherwise the ledger reports it already, or it has another history.
            let is_unreported = ledger.lines.iter().any(|line| {
                line.place == disagreement.old
                    && line.kind != ledger::Part::Log
                    && line.shares_log_entries()
                    && !line.is_open()
                    && line.cause != ledger::Reason::DiffersOnlyByDamage
            });
            if is_unreported && !candidate.unsettled.contains(&disagreement.finding) {
                candidate.unsettled.push(disagreement.finding.clone());
            }
        }
        let is_doubtful = !candidate.unsettled.is_empty() || has_two_states;
        Ok((!ledger.is_misjoined).then_some(Self { candidate, ledger, is_doubtful }))
    }

    /// Whether this state was joined from damaged inputs, and lacks data of which none of them has an intact copy.
    pub fn has_holes(&self) -> bool {
        self.candidate.mending.as_ref().is_some_and(|it| !it.holes.is_empty())
    }

    /// The revision of this state and the raft index of its last entry, by which proposals are ordered.
    pub fn position(&self, inputs: &Inputs<'_>) -> Option<(i64, u64)> {
        self.candidate.facts(inputs)?.state.as_ref().map(|it| (it.revision, it.contained))
    }

    /// Whether this state has every write of every input, and no suspected damage or missing data, so that no other can be better.
    pub fn is_clean(&self) -> bool {
        !self.is_doubtful && !self.has_holes() && self.ledger.open().next().is_none()
    }

    /// Whether this state has every acknowledged write of the input with the index `place`. `ledger.open()` lists the input
    /// files with writes that the state lacks or may lack.
    pub fn has_all_writes_of(&self, place: usize) -> bool {
        self.ledger.open().all(|line| line.place != place)
    }
}
