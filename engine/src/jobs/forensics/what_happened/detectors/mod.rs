//! The detectors, each of which proposes one kind of event, and decides whether it stands out.

mod access;
mod alarms;
mod bursts;
#[cfg(feature = "kube")]
mod clients;
#[cfg(feature = "kube")]
mod conflicts;
mod deletions;
mod large_values;
mod member;
#[cfg(feature = "kube")]
mod privileges;
mod refusals;
#[cfg(feature = "kube")]
mod removals;
mod run;
mod turnover;

#[cfg(feature = "kube")]
pub(super) use clients::Clients;

use super::{
    candidate::Candidate,
    entries::Entry,
    groups::{Groups, Observed},
    history::History,
};

/// Finds one kind of event in the changes of keys.
pub(super) trait KeyDetector<'a> {
    /// Takes the next change. It may belong to the baseline.
    fn add(&mut self, history: &History<'a>, observed: &Observed<'_, 'a>);

    fn finish(&mut self, groups: &Groups<'a>) -> Vec<Candidate>;
}

pub(super) fn of_keys<'a>() -> Vec<Box<dyn KeyDetector<'a> + 'a>> {
    vec![
        Box::new(deletions::Deletions::default()),
        Box::new(bursts::Bursts::default()),
        Box::new(large_values::LargeValues::default()),
        #[cfg(feature = "kube")]
        Box::new(removals::Removals::default()),
        #[cfg(feature = "kube")]
        Box::new(privileges::Privileges::default()),
        #[cfg(feature = "kube")]
        Box::new(conflicts::Conflicts::default()),
    ]
}

/// Runs the detectors that only need the `entries` and the final `groups`.
pub(super) fn find_others(
    history: &History<'_>,
    entries: &[Entry],
    groups: &Groups<'_>,
    bumps: &[i64],
) -> Vec<Candidate> {
    let found = [
        member::find(history, entries, bumps),
        alarms::find(history.input, entries),
        access::find(history.input, entries),
        refusals::find(entries),
        turnover::find(groups),
    ];
    found.into_iter().flatten().collect()
}
