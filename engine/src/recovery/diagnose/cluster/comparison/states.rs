//! The state that each member has, and whether the members agree.

use std::collections::BTreeMap;

use super::{
    contents::{Content, Contents, Likeness, newest_first},
    facts::Facts,
    inputs::{Inputs, space},
    survey::Survey,
};
use crate::{
    input::member::{self, Opened, Options},
    keyspace::{mvcc, schema::Store},
    recovery::diagnose::{AgainstError, Way, proven::Proven},
};

/// The members whose db differs from their own log, with the values that the log proves.
#[derive(Default)]
pub(crate) struct States(BTreeMap<usize, Proven>);

impl States {
    /// Reads each repairable member whose db contradicts its own WAL again, now with the values that the WAL proves, and keeps
    /// these states by input index. The members' files are not changed.
    pub fn repaired(inputs: &Inputs<'_>) -> Result<Self, AgainstError> {
        let mut repaired = BTreeMap::new();
        for (place, input, opened) in inputs.all().filter(|(_, input, _)| is_repairable(input)) {
            repaired.insert(
                place,
                Proven::new(&input.path, opened, inputs.options(place), inputs.progress)?,
            );
        }
        Ok(Self(repaired))
    }

    /// Whether no member's state was repaired from its WAL.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether there is a state for the input at index `place` that was repaired with values from its WAL.
    pub fn has(&self, place: usize) -> bool {
        self.0.contains_key(&place)
    }

    /// Removes and returns the state of the input at index `place` that was repaired from its WAL, if there is one.
    pub fn take(&mut self, place: usize) -> Option<Proven> {
        self.0.remove(&place)
    }

    /// Opens the data dir of input `place` again, and replays its WAL only up to the raft index `to`. If the member's values
    /// were repaired from its WAL, the repairs apply again. Returns `None` if there is no such input.
    pub fn reopen_up_to(
        &self,
        inputs: &Inputs<'_>,
        place: usize,
        to: u64,
    ) -> Result<Option<Opened>, AgainstError> {
        let Some(input) = inputs.facts.get(place) else { return Ok(None) };
        let options =
            self.0.get(&place).map_or_else(|| inputs.options(place), |it| it.options.clone());
        Ok(Some(member::open(&input.path, &Options { to: Some(to), ..options }, inputs.progress)?))
    }

    /// Groups the members' data dirs by equal data, to show whether they have diverged. A member that was repaired from its WAL
    /// is compared in its repaired state. Snapshot files are left out.
    pub fn contents(&self, inputs: &Inputs<'_>, survey: &Survey) -> Result<Contents, AgainstError> {
        self.group_with_snapshots(inputs, survey, &[], |first, other| {
            other.likeness(first, inputs.progress)
        })
    }

    /// Groups the members' data dirs and the snapshot files in `snapshots` by equal data, as `likeness` judges it.
    ///
    /// A member whose last entries may have been replaced by a later leader is reopened without them. A member that `self` has
    /// repaired from its WAL is compared in its repaired state. In the result, `changed` lists the inputs whose db still
    /// contradicts their WAL.
    pub fn group_with_snapshots(
        &self,
        inputs: &Inputs<'_>,
        survey: &Survey,
        snapshots: &[Content<'_>],
        likeness: impl Fn(&Content<'_>, &Content<'_>) -> Result<Likeness, mvcc::Error>,
    ) -> Result<Contents, AgainstError> {
        let mut dirs = Vec::new();
        for dir in survey.comparable(&inputs.facts) {
            let reopened = dir.to.map(|to| self.reopen_up_to(inputs, dir.place, to)).transpose()?;
            dirs.push((dir.place, reopened.flatten()));
        }
        let mut spaces = Vec::new();
        for (place, reopened) in &dirs {
            let repaired = self.0.get(place).map(|proven| &proven.opened);
            let Some(opened) = reopened.as_ref().or(repaired).or(inputs.opened(*place)) else {
                continue;
            };
            if let (Some(space), Ok(db)) = (space(opened)?, opened.database()) {
                spaces.push(Content {
                    place: *place,
                    applied: comparable_applied_index(opened),
                    store: Store::new(db),
                    space,
                });
            }
        }
        let mut all = newest_first(&spaces);
        all.extend(snapshots);
        let contents = Contents::group(&all, likeness);
        dirs.iter().filter_map(|(_, reopened)| reopened.as_ref()).try_for_each(Opened::check)?;
        let contradicts_wal = |place: &usize| match self.0.get(place) {
            Some(proven) => !proven.unsettled.is_empty(),
            None => inputs.facts.get(*place).is_some_and(Facts::differs_from_log),
        };
        Ok(Contents {
            changed: (0..inputs.facts.len()).filter(contradicts_wal).collect(),
            ..contents?
        })
    }
}

/// Whether a member's db contradicts its WAL and can be corrected from it. The state must be readable, and the diagnosis must
/// offer exactly one way to read the member, which uses its own WAL. With two ways, the files do not show which is right.
fn is_repairable(input: &Facts) -> bool {
    // `Plain` replays the WAL on the db, `FromWal` rebuilds the db from the WAL alone, and `To` stops at a raft index.
    let ways = input.ways();
    input.differs_from_log()
        && input.usable().is_some()
        && matches!(ways, [Way::Plain | Way::FromWal | Way::To(_)])
}

/// The index of the last raft entry applied to `opened`, provided that every member must hold the same data at that index.
/// Returns `None` if no WAL was replayed, or if the replay met an entry after which members may differ.
fn comparable_applied_index(opened: &Opened) -> Option<u64> {
    let report = opened.report()?;
    // Some members apply a transaction that others refuse, and a removed member applies nothing more.
    let is_usual = report.divergent.is_empty() && report.removed_self.is_none();
    is_usual.then(|| report.applied_to())
}
