//! The steps that end the alarm CORRUPT. It outlasts the member that caused it, and only a comparison of all voters shows which
//! one that is.

use super::{
    context::Gathered,
    etcdctl::{Etcdctl, with_retries},
    step::Step,
    task::Task,
    words::{set_condition, step},
};
use crate::base::{finding::Code, ids::MemberId};

/// Returns whether the CORRUPT alarm is active in the data chosen for recovery. Other inputs are ignored, because a lagging
/// member may not have seen the alarm being disarmed.
pub(super) fn is_raised(gathered: &Gathered<'_>) -> bool {
    gathered.chosen().is_some_and(|one| one.has(Code::Corrupt))
}

/// Returns the voters whose data dir is not among the inputs.
fn absent_voters(gathered: &Gathered<'_>) -> Vec<MemberId> {
    let voters = gathered.survey.quorum.iter().flat_map(|quorum| &quorum.conf.voters);
    voters
        .map(|id| MemberId(*id))
        .filter(|id| gathered.facts.iter().all(|one| one.member != Some(*id)))
        .collect()
}

/// Returns the step that repeats the diagnosis with the data dirs of all voters, to find the member that caused a CORRUPT
/// alarm. The command has placeholders for the missing dirs. Returns `None` if there is no such alarm or no voter is
/// missing.
pub(super) fn compare_all(gathered: &Gathered<'_>) -> Option<Step> {
    let absent =
        Some(absent_voters(gathered)).filter(|it| is_raised(gathered) && !it.is_empty())?;
    let placeholders = |what: &'static str| {
        (1..=absent.len()).map(move |number| format!("/path/to/other-{what}-{number}").into())
    };
    let paths =
        gathered.facts.iter().map(|one| one.path.clone()).chain(placeholders("member")).collect();
    let mut wal_dirs =
        Vec::from_iter(gathered.facts.iter().filter_map(|one| one.given_wal_dir.clone()));
    if !wal_dirs.is_empty() {
        wal_dirs.extend(placeholders("wal"));
    }
    let why = "compare the data dirs of all voters, using copies from the other nodes. The CORRUPT alarm may not identify the corrupt member";
    Some(step(why, (gathered.command)(&Task::Doctor { paths, wal_dirs })))
}

/// Returns the step that disarms the CORRUPT alarm after the corrupt members are replaced. A voter whose data dir was not
/// examined may be corrupt too, so the step then requires that it was replaced as well.
pub(super) fn disarm(gathered: &Gathered<'_>, etcdctl: &Etcdctl) -> [Step; 1] {
    let why = format!(
        "disarm the CORRUPT alarm once all members are running. Until it is disarmed, the cluster refuses reads and writes{}",
        etcdctl.password_hint()
    );
    let mut steps = [step(why, with_retries(&etcdctl.line(&["alarm", "disarm"])))];
    if !absent_voters(gathered).is_empty() {
        set_condition(
            &mut steps,
            "only if you have replaced each voter whose data dir is not among the inputs",
        );
    }
    steps
}
