//! Describes how each backup differs from a state. The ledger has decided what that means.

use super::proposal::Proposal;
use crate::{
    keyspace::mvcc::Error,
    recovery::diagnose::cluster::comparison::{
        contents::{Differing, Held},
        inputs::{Inputs, space},
    },
    recovery::diagnose::compare,
    recovery::ledger::{LedgerStatus, Origin, Part, Reason},
};

/// The relation between a snapshot file and the chosen state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileStanding {
    /// Index of the file.
    pub place: usize,
    /// Index of the path whose state it is compared with.
    pub beside: usize,
    /// Its data after the newest revision of the chosen state.
    pub ahead: Option<Held>,
    /// The data of the chosen state after the file's newest revision.
    pub behind: Option<Held>,
    /// The differences up to the revision that both contain.
    pub differing: Option<Differing>,
    /// Whether nothing shows that one of them continues the other.
    pub unrelated: bool,
}

impl FileStanding {
    /// Whether the snapshot file and the chosen state have one history, so that their revisions show which is newer.
    pub fn has_same_history(&self) -> bool {
        self.differing.is_none() && !self.unrelated
    }

    /// Whether the snapshot file and the members may each have writes that the other lacks. `agreeing` is the number of members with the
    /// same contents.
    ///
    /// A difference at a common revision counts, unless it looks like damage and at least two members agree. Without one, the file must
    /// have later revisions, and nothing must show that it continues the members' history.
    pub fn contradicts(&self, agreeing: usize) -> bool {
        match &self.differing {
            Some(differing) => agreeing < 2 || !differing.difference.may_be_damage(),
            None => self.unrelated && self.ahead.is_some(),
        }
    }
}

/// Describes how each backup among the `inputs` differs from the state of `proposal`: which of the two has later revisions,
/// and where common revisions differ. A backup that is this state, or that its cluster was restored from, is left out.
///
/// A proposal is a state that could be recovered. Its `ledger` has a line for each db, WAL or other file of the inputs,
/// which is open if the state may lack writes of that file. A forked line means that the two have conflicting writes.
pub(crate) fn compare_backups_with(
    inputs: &Inputs<'_>,
    proposal: &Proposal,
) -> Result<Vec<FileStanding>, Error> {
    let (mut standings, chosen) = (Vec::new(), proposal.candidate.place());
    let Some(state) = proposal.candidate.opened(inputs).map(space).transpose()?.flatten() else {
        return Ok(standings);
    };
    let is_restored =
        |place: usize| proposal.candidate.origin.is_some() && place == proposal.candidate.base;
    for (place, _, opened) in
        inputs.backups().filter(|(place, ..)| *place != chosen && !is_restored(*place))
    {
        let Some(file) = space(opened)? else { continue };
        let (file_revision, state_revision) = (file.current_revision(), state.current_revision());
        let ahead = (file_revision > state_revision && !proposal.has_all_writes_of(place))
            .then(|| Held::behind(&file, state_revision))
            .transpose()?;
        let behind = (state_revision > file_revision)
            .then(|| Held::behind(&state, file_revision))
            .transpose()?;
        let mut db_lines = proposal.ledger.lines.iter().filter(|line| {
            line.place == place && line.origin == Origin::Input && line.kind != Part::Log
        });
        // Comparing the records is slow, so it is only done if the ledger has found a possible loss or damage in this backup's db.
        let line = db_lines
            .next()
            .filter(|line| line.is_open() || line.cause == Reason::DiffersOnlyByDamage);
        let difference =
            if line.is_some() { compare(&state, &file, inputs.progress)? } else { None };
        let differing =
            difference.map(|difference| Differing { one: chosen, other: place, difference });
        let unrelated =
            line.is_some_and(|line| line.is_forked() || line.status == LedgerStatus::Unknown);
        standings.push(FileStanding { place, beside: chosen, ahead, behind, differing, unrelated });
    }
    Ok(standings)
}
