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
    /// Whether revision numbers show which of them is newer.
    pub fn has_same_history(&self) -> bool {
        self.differing.is_none() && !self.unrelated
    }

    /// Whether clients may have written something that only the file has, and something that only the members have.
    /// `agreeing` is the number of members with the same contents.
    pub fn contradicts(&self, agreeing: usize) -> bool {
        match &self.differing {
            Some(differing) => agreeing < 2 || !differing.difference.may_be_damage(),
            None => self.unrelated && self.ahead.is_some(),
        }
    }
}

/// Compares each other backup with the state of `one`.
pub(crate) fn beside(inputs: &Inputs<'_>, one: &Proposal) -> Result<Vec<FileStanding>, Error> {
    let (mut standings, chosen) = (Vec::new(), one.candidate.place());
    let Some(state) = one.candidate.opened(inputs).map(space).transpose()?.flatten() else {
        return Ok(standings);
    };
    let is_restored = |place: usize| one.candidate.origin.is_some() && place == one.candidate.base;
    for (place, _, opened) in
        inputs.backups().filter(|(place, ..)| *place != chosen && !is_restored(*place))
    {
        let Some(file) = space(opened)? else { continue };
        let (own, other) = (file.current_revision(), state.current_revision());
        let ahead =
            (own > other && !one.has(place)).then(|| Held::behind(&file, other)).transpose()?;
        let behind = (other > own).then(|| Held::behind(&state, own)).transpose()?;
        let mut lines = one.ledger.lines.iter().filter(|line| {
            line.place == place && line.origin == Origin::Input && line.kind != Part::Log
        });
        let line =
            lines.next().filter(|line| line.is_open() || line.cause == Reason::DiffersOnlyByDamage);
        let difference =
            line.map(|_| compare(&state, &file, inputs.progress)).transpose()?.flatten();
        let differing =
            difference.map(|difference| Differing { one: chosen, other: place, difference });
        let unrelated =
            line.is_some_and(|line| line.is_forked() || line.status == LedgerStatus::Unknown);
        standings.push(FileStanding { place, beside: chosen, ahead, behind, differing, unrelated });
    }
    Ok(standings)
}
