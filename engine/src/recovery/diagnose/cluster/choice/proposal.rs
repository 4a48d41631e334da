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
    /// Returns `None` if no cluster ever had this state.
    pub fn judged(inputs: &Inputs<'_>, candidate: Candidate) -> Result<Option<Self>, AgainstError> {
        Self::claiming(inputs, candidate, None)
    }

    /// The same for a state that may be `joined` from several inputs, with these entries.
    pub fn claiming(
        inputs: &Inputs<'_>,
        mut candidate: Candidate,
        joined: Option<&[EntryRef<'_>]>,
    ) -> Result<Option<Self>, AgainstError> {
        let (Some(opened), Some(facts)) = (candidate.opened(inputs), candidate.facts(inputs))
        else {
            return Ok(None);
        };
        let is_vouched =
            inputs.given.restored_with_bump.is_some() || inputs.given.is_source_proven();
        let state = ledger::State {
            opened,
            base: candidate.base,
            applied_logs: &candidate.applied_logs,
            is_vouched,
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
        if let Some(source) = &inputs.given.source {
            ledger.lines.extend_from_slice(&source.ledger);
            ledger.highest = ledger.highest.max(source.highest);
        }
        let has_two_ways = facts.ways().len() > 1;
        for doubt in
            inputs.disagreements.iter().filter(|it| it.new == candidate.base || joined.is_some())
        {
            // Otherwise the ledger has its own word on the older db, or that has another history.
            let is_passed = ledger.lines.iter().any(|it| {
                it.place == doubt.old
                    && it.kind != ledger::Part::Log
                    && it.shares_log_entries()
                    && !it.is_open()
                    && it.cause != ledger::Reason::DiffersOnlyByDamage
            });
            if is_passed && !candidate.unsettled.contains(&doubt.finding) {
                candidate.unsettled.push(doubt.finding.clone());
            }
        }
        let is_doubtful = !candidate.unsettled.is_empty() || has_two_ways;
        Ok((!ledger.is_misjoined).then_some(Self { candidate, ledger, is_doubtful }))
    }

    /// Whether it lacks something of which no input has an intact copy.
    pub fn has_holes(&self) -> bool {
        self.candidate.mending.as_ref().is_some_and(|it| !it.holes.is_empty())
    }

    /// Its revision and its last entry.
    pub fn position(&self, inputs: &Inputs<'_>) -> Option<(i64, u64)> {
        self.candidate.facts(inputs)?.state.as_ref().map(|it| (it.revision, it.contained))
    }

    pub fn is_clean(&self) -> bool {
        !self.is_doubtful && !self.has_holes() && self.ledger.open().next().is_none()
    }

    /// Whether it has everything of the input at `place`.
    pub fn has(&self, place: usize) -> bool {
        self.ledger.open().all(|line| line.place != place)
    }
}
