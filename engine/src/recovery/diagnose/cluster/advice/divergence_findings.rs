//! The summary and the findings about members that have diverged.

use super::{context::Gathered, words::differing_keys};
use crate::{
    base::finding::{Code, Finding, Place},
    recovery::diagnose::cluster::comparison::{
        contents::Differing,
        divergence::{Divergence, Evidence},
    },
};

/// Returns the summary of a diagnosis in which members hold different data. It names the wrong inputs if a quorum agrees
/// against them. `usual` is the summary without the divergence, which is appended if the WAL settles the matter or an input
/// was chosen anyway.
pub(super) fn summary(gathered: &Gathered<'_>, divergence: &Divergence, usual: &str) -> String {
    let wrong = divergence.wrong();
    let have = if wrong.len() == 1 { "has" } else { "have" };
    let wrong = gathered.paths(&wrong);
    match divergence.evidence() {
        Evidence::Quorum(agreeing) if divergence.has_snapshots() => format!(
            "the members have diverged: {wrong} {have} different data from the {agreeing} matching inputs"
        ),
        Evidence::Quorum(agreeing) => format!(
            "{wrong} {have} diverged from the other members. {agreeing} of {} voters agree, which is a quorum",
            divergence.voters.len()
        ),
        Evidence::Wal => format!("the members have diverged, and {usual}"),
        Evidence::Missing if gathered.survey.chosen.is_some() => {
            format!("the members contain different data, and {usual}")
        }
        Evidence::Missing if divergence.has_snapshots() && divergence.may_be_damage() => {
            "the members have diverged, or one input is damaged. No quorum agrees on which data is correct"
                .to_owned()
        }
        Evidence::Missing => {
            "the members have diverged, and no quorum agrees on which data is correct".to_owned()
        }
    }
}

/// Returns the findings about members that hold different data: one for each wrong input, or for each differing pair if
/// none is known to be right. Further findings say if the backups may be from different times, or if too few voters agree
/// to decide.
pub(super) fn findings(gathered: &Gathered<'_>, divergence: &Divergence) -> Vec<Finding> {
    let mut messages = Vec::new();
    if let Some(right) = divergence.right().first() {
        for wrong in divergence.wrong() {
            let Some(difference) = divergence.contents.between(*right, wrong) else { continue };
            let pair = Differing { one: *right, other: wrong, difference: difference.clone() };
            let blame = blame(gathered, divergence, wrong);
            messages.push(format!("{blame}. {}", details(gathered, &pair)));
        }
    } else {
        for pair in &divergence.contents.differences {
            let (one, other) = (gathered.path(pair.one), gathered.path(pair.other));
            messages.push(format!("{one} differs from {other}. {}", details(gathered, pair)));
        }
    }
    let damage = |message| Finding::damage(Code::ContentDiffers, Place::File, message);
    let mut found: Vec<Finding> = messages.into_iter().map(damage).collect();
    if divergence.has_distant_snapshots() {
        let message = "the snapshots list the same members and show no sign of a restore, but their raft indexes are far apart. This can happen because etcd 3.4 does not store the index of a failed transaction. If the snapshots were taken at different times, the cluster may instead \
                       have been restarted with older data in the meantime";
        found.push(damage(message.to_owned()));
    }
    if divergence.evidence() == Evidence::Missing && gathered.survey.chosen.is_none() {
        let message = format!(
            "a quorum requires {} of the {} voters, but these files do not show that enough voters agree. A higher revision does not indicate which member is correct",
            divergence.quorum_size(),
            divergence.voters.len()
        );
        found.push(Finding::damage(Code::ContentUndecided, Place::File, message));
    }
    found
}

/// Returns the explanation for choosing the input at `chosen_index` among diverged members, if it belongs to a quorum that
/// agrees. With `None`, the caller gives its ordinary explanation.
pub(super) fn reason(divergence: &Divergence, chosen_index: usize) -> Option<String> {
    let has_quorum = matches!(divergence.evidence(), Evidence::Quorum(_));
    (has_quorum && divergence.right().contains(&chosen_index))
        .then(|| "it is the newest of the matching inputs".to_owned())
}

/// Returns the sentence that calls the input at `input_index` wrong, because it differs from a quorum or from the WAL. A
/// backup file does not record which member it came from, so a quorum that involves backups is stated conditionally.
fn blame(gathered: &Gathered<'_>, divergence: &Divergence, input_index: usize) -> String {
    let (wrong, right) = (gathered.path(input_index), gathered.paths(divergence.right()));
    match divergence.evidence() {
        Evidence::Quorum(_) if divergence.has_snapshots() => format!(
            "{wrong} differs from {right}. If the matching inputs come from different voters, they form a quorum, and {wrong} is wrong"
        ),
        Evidence::Quorum(_) => {
            format!("{wrong} differs from {right}, which form a quorum, so {wrong} is wrong")
        }
        _ => format!("{wrong} differs from {right} and from the WAL, so {wrong} is wrong"),
    }
}

/// Says where two inputs are in the raft log, and which keys differ.
fn details(gathered: &Gathered<'_>, pair: &Differing) -> String {
    let position = |input_index: usize| {
        let state = gathered.facts.get(input_index)?.state.as_ref()?;
        // A snapshot file has no `applied` index. `contained` is the index of the last raft entry in its db.
        let index = state.applied.unwrap_or(state.contained);
        Some(format!(
            "{} has revision {} at raft index {index}",
            gathered.path(input_index),
            state.revision
        ))
    };
    let difference = &pair.difference;
    let mut text = format!("As of revision {}, ", difference.keys_at);
    text += &differing_keys(difference);
    if let Some(revision) = difference.first_revision {
        text += &format!(", first at revision {revision}");
    }
    if let (Some(one), Some(other)) = (position(pair.one), position(pair.other)) {
        text += &format!(". {one}, and {other}");
    }
    text
}
