//! The steps that end the alarm CORRUPT. It outlasts the member that caused it, and only a comparison of all voters shows which
//! one that is.

use super::{
    context::Gathered,
    etcdctl::{Etcdctl, again},
    step::Step,
    task::Task,
    words::{limit, step},
};
use crate::base::{finding::Code, ids::MemberId};

/// Whether the newest state has the alarm. A member that is behind may have missed its end.
pub(super) fn is_raised(gathered: &Gathered<'_>) -> bool {
    gathered.chosen().is_some_and(|one| one.has(Code::Corrupt))
}

/// The voters without a dir here.
fn absent(gathered: &Gathered<'_>) -> Vec<MemberId> {
    let voters = gathered.survey.quorum.iter().flat_map(|quorum| &quorum.conf.voters);
    voters
        .map(|id| MemberId(*id))
        .filter(|id| gathered.facts.iter().all(|one| one.member != Some(*id)))
        .collect()
}

/// The step that brings in the absent voters.
pub(super) fn compare_all(gathered: &Gathered<'_>) -> Option<Step> {
    let absent = Some(absent(gathered)).filter(|it| is_raised(gathered) && !it.is_empty())?;
    let others = |what: &'static str| {
        (1..=absent.len()).map(move |number| format!("/path/to/other-{what}-{number}").into())
    };
    let paths = gathered.facts.iter().map(|one| one.path.clone()).chain(others("member")).collect();
    let mut wal_dirs =
        Vec::from_iter(gathered.facts.iter().filter_map(|one| one.given_wal_dir.clone()));
    if !wal_dirs.is_empty() {
        wal_dirs.extend(others("wal"));
    }
    let why = "compare the data dirs of all voters, using copies from the other nodes. The CORRUPT alarm does not prove which member \
        is wrong";
    Some(step(why, (gathered.command)(&Task::Doctor { paths, wal_dirs })))
}

/// The step that follows the replacement of the wrong members.
pub(super) fn disarm(gathered: &Gathered<'_>, etcdctl: &Etcdctl) -> [Step; 1] {
    let why = format!(
        "disarm the CORRUPT alarm once all members are running. Until it is disarmed, the cluster refuses reads and writes{}",
        etcdctl.to_fill_in()
    );
    let mut steps = [step(why, again(&etcdctl.line(&["alarm", "disarm"])))];
    if !absent(gathered).is_empty() {
        limit(&mut steps, "only if you have replaced each voter not among the inputs");
    }
    steps
}
