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
    /// Repairs every member that its log shows to be wrong.
    pub fn repaired(inputs: &Inputs<'_>) -> Result<Self, AgainstError> {
        let mut repaired = BTreeMap::new();
        for (place, one, opened) in inputs.all().filter(|(_, one, _)| is_repairable(one)) {
            repaired.insert(
                place,
                Proven::new(&one.path, opened, inputs.options(place), inputs.progress)?,
            );
        }
        Ok(Self(repaired))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has(&self, place: usize) -> bool {
        self.0.contains_key(&place)
    }

    pub fn take(&mut self, place: usize) -> Option<Proven> {
        self.0.remove(&place)
    }

    /// Opens the member at `place` again, up to the entry `to`.
    pub fn up_to(
        &self,
        inputs: &Inputs<'_>,
        place: usize,
        to: u64,
    ) -> Result<Option<Opened>, AgainstError> {
        let Some(one) = inputs.facts.get(place) else { return Ok(None) };
        let options =
            self.0.get(&place).map_or_else(|| inputs.options(place), |it| it.options.clone());
        Ok(Some(member::open(&one.path, &Options { to: Some(to), ..options }, inputs.progress)?))
    }

    /// Compares the states that must be equal.
    pub fn contents(&self, inputs: &Inputs<'_>, survey: &Survey) -> Result<Contents, AgainstError> {
        self.compared(inputs, survey, &[], |first, other| other.likeness(first, inputs.progress))
    }

    /// Compares these states and the `snapshots` after them with `likeness`.
    pub fn compared(
        &self,
        inputs: &Inputs<'_>,
        survey: &Survey,
        snapshots: &[Content<'_>],
        likeness: impl Fn(&Content<'_>, &Content<'_>) -> Result<Likeness, mvcc::Error>,
    ) -> Result<Contents, AgainstError> {
        let mut compared = Vec::new();
        for one in survey.comparable(&inputs.facts) {
            let again = one.to.map(|to| self.up_to(inputs, one.place, to)).transpose()?;
            compared.push((one.place, again.flatten()));
        }
        let mut spaces = Vec::new();
        for (place, again) in &compared {
            let repaired = self.0.get(place).map(|proven| &proven.opened);
            let Some(opened) = again.as_ref().or(repaired).or(inputs.opened(*place)) else {
                continue;
            };
            if let (Some(space), Ok(db)) = (space(opened)?, opened.database()) {
                spaces.push(Content {
                    place: *place,
                    applied: applied(opened),
                    store: Store::new(db),
                    space,
                });
            }
        }
        let mut all = newest_first(&spaces);
        all.extend(snapshots);
        let contents = Contents::group(&all, likeness);
        compared.iter().filter_map(|(_, again)| again.as_ref()).try_for_each(Opened::check)?;
        let is_changed = |place: &usize| match self.0.get(place) {
            Some(proven) => !proven.unsettled.is_empty(),
            None => inputs.facts.get(*place).is_some_and(Facts::differs_from_log),
        };
        Ok(Contents { changed: (0..inputs.facts.len()).filter(is_changed).collect(), ..contents? })
    }
}

/// With two ways to read a member, its files do not show which is right.
fn is_repairable(one: &Facts) -> bool {
    let ways = one.ways();
    one.differs_from_log()
        && one.usable().is_some()
        && matches!(ways, [Way::Plain | Way::FromWal | Way::To(_)])
}

/// The last entry in a state, if all members have the same contents after that.
fn applied(opened: &Opened) -> Option<u64> {
    let report = opened.report()?;
    // Some members apply a transaction that others refuse, and a removed member applies nothing more.
    let is_usual = report.divergent.is_empty() && report.removed_self.is_none();
    is_usual.then(|| report.applied_to())
}
