//! The findings about the cluster as a whole: its id, its timelines and its quorum.

use super::{
    answer::{VoterCounts, describe_voter_counts},
    cluster_id_mismatch::{cluster_id_mismatch_finding, voters_with_other_cluster_id},
    context::AdviceContext,
    divergence_findings::findings_about_divergence,
    words::{FILES_ARE_CURRENT, describe_differing_keys},
};
use crate::{
    base::{
        finding::{Code, Finding, Place, joined_with_and},
        ids::ClusterId,
    },
    recovery::{
        diagnose::cluster::{
            choice::final_checks::CheckedRecoveryDecision,
            comparison::survey::{HistorySplit, Kinship, Quorum},
        },
        input_index::{InputIndex, PerInput},
    },
};

/// Reports that the inputs come from several clusters or timelines. If they come from one, reports
/// problems with its cluster id, its members' data, its membership and its quorum.
pub(super) fn findings_about_cluster(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    match context.survey.kinship() {
        Kinship::Clusters(clusters) => findings.push(several_clusters_finding(context, clusters)),
        Kinship::Histories { groups: timelines, partings: forks } => {
            findings.extend(forks.iter().map(|fork| diverged_timelines_finding(context, fork)));
            findings.extend(last_modified_timeline_note(context, timelines));
        }
        Kinship::One => {
            findings.extend(cluster_id_mismatch_finding(context));
            if let Some(divergence) = &decision.divergence {
                findings.extend(findings_about_divergence(context, divergence));
            }
            if let Some(quorum) = context.quorum() {
                findings.extend(uncommitted_membership_finding(quorum));
                findings.extend(missing_quorum_finding(context, decision, quorum));
            }
        }
    }
    findings
}

fn several_clusters_finding(
    context: &AdviceContext<'_>,
    clusters: &[(ClusterId, Vec<InputIndex>)],
) -> Finding {
    let mut descriptions = Vec::new();
    for (id, members) in clusters {
        descriptions.push(format!("cluster {id}: {}", context.path_list(members)));
    }

    let message = format!(
        "these members belong to {} different clusters: {}",
        clusters.len(),
        descriptions.join("; ")
    );
    Finding::damage(Code::SeveralClusters, Place::File, message)
}

/// Reports that the two inputs of `fork` have the same cluster id but different histories.
fn diverged_timelines_finding(context: &AdviceContext<'_>, fork: &HistorySplit) -> Finding {
    let first_path = context.path(fork.one);
    let second_path = context.path(fork.other);
    let evidence = describe_fork(context, fork);
    let message = format!(
        "{first_path} and {second_path} have the same cluster id, but {evidence}. Their timelines \
         have diverged, for example after --force-new-cluster, a restore with the old token, or a \
         restart from an older copy of a data dir"
    );
    Finding::damage(Code::TwoHistories, Place::File, message)
}

/// Returns the most precise evidence that two inputs are on different timelines: a raft index,
/// differing keys, or a restore of only one of them.
fn describe_fork(context: &AdviceContext<'_>, fork: &HistorySplit) -> String {
    if let Some(raft_index) = fork.at {
        return format!("their committed entries differ from index {raft_index} onwards");
    }
    if let Some(difference) = context.contents.difference_between(fork.one, fork.other) {
        return format!(
            "up to revision {}, {}",
            difference.compared_to,
            describe_differing_keys(difference)
        );
    }

    let was_restored = |input: InputIndex| {
        context.facts.for_input(input).and_then(|input| input.log.as_ref()?.restored).is_some()
    };
    if was_restored(fork.one) == was_restored(fork.other) {
        return "their revisions, raft indexes or members contradict each other".to_owned();
    }
    let restored_input = if was_restored(fork.one) { fork.one } else { fork.other };
    let restored_path = context.path(restored_input);
    format!("{restored_path} was restored, so the timelines diverge at the restored snapshot")
}

/// Returns a note that names the timeline whose files were modified last, or `None` if the file
/// times do not tell the timelines apart.
fn last_modified_timeline_note(
    context: &AdviceContext<'_>,
    timelines: &[Vec<InputIndex>],
) -> Option<Finding> {
    // A WAL that belongs to several timelines does not show which of them continued.
    let is_in_one_timeline = |input: &InputIndex| {
        timelines.iter().filter(|timeline| timeline.contains(input)).count() == 1
    };
    let exclusive_inputs: Vec<Vec<InputIndex>> = timelines
        .iter()
        .map(|timeline| timeline.iter().copied().filter(is_in_one_timeline).collect())
        .collect();

    let last_modified = |inputs: &[InputIndex]| {
        inputs.iter().filter_map(|input| context.facts.for_input(*input)?.modified).max()
    };
    let times: Vec<Option<u64>> =
        exclusive_inputs.iter().map(|inputs| last_modified(inputs)).collect();
    let are_times_equal = times.iter().min() == times.iter().max();
    let is_any_time_unknown = times.contains(&None);
    if are_times_equal || is_any_time_unknown {
        return None;
    }

    let newest_inputs = exclusive_inputs.iter().max_by_key(|inputs| last_modified(inputs))?;
    let message = format!(
        "the files of {} were modified most recently, but are not necessarily the correct files \
         to use",
        context.path_list(newest_inputs)
    );
    Some(Finding::note(Code::WrittenLast, Place::File, message))
}

/// Warns if the last membership change may be uncommitted, or if etcd would start with the
/// membership from before it and could not elect a leader.
fn uncommitted_membership_finding(quorum: &Quorum) -> Option<Finding> {
    let possibly_uncommitted_change = &quorum.pending;
    let change_blocking_election = &quorum.outvoted;

    let message = if let Some((index, old_membership)) = possibly_uncommitted_change {
        format!(
            "entry {index} changes the membership and is possibly uncommitted. Before that entry, \
             the voters were {}",
            member_id_list(&old_membership.voters)
        )
    } else if let Some((index, old_membership)) = change_blocking_election
        && !quorum.intact.is_empty()
    {
        format!(
            "entry {index} changes the membership, but none of these WALs shows that the entry is \
             committed. etcd would start with the earlier voters ({}), and too few of these \
             voters are among the inputs to elect a leader",
            member_id_list(&old_membership.voters)
        )
    } else {
        return None;
    };
    Some(Finding::warning(Code::MembershipPending, Place::File, message))
}

/// Reports that the intact voters among the inputs cannot form a quorum. This is only a note if a
/// member is running or the inputs have every acknowledged write. Otherwise it is a warning,
/// because the absent voters may have had later writes.
fn missing_quorum_finding(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    quorum: &Quorum,
) -> Option<Finding> {
    let voters = quorum.conf.voters.len();
    let voters_among_inputs = quorum.here.len();
    // For a single voter, the diagnosis of its own dir is sufficient.
    let is_only_voter_an_input = voters == 1 && voters_among_inputs > 0;
    let are_voters_unknown = voters == 0;
    let has_intact_quorum = quorum.majority;
    if has_intact_quorum || are_voters_unknown || is_only_voter_an_input {
        return None;
    }

    // These voters never joined, because their nodes were set up with another cluster id. They
    // cannot have later writes.
    let never_joined = voters_with_other_cluster_id(context).len();
    let absent_voters_never_joined =
        never_joined > 0 && voters_among_inputs + never_joined == voters;
    if absent_voters_never_joined {
        return None;
    }

    let voter_counts = describe_voter_counts(VoterCounts {
        voters,
        intact: quorum.intact.len(),
        damaged: context.count_damaged_members(&quorum.intact),
        needed: quorum.conf.majority(),
    });
    if context.has_running_member() {
        let message = format!(
            "{voter_counts}. The other members are not among the inputs and may also be running"
        );
        Some(Finding::note(Code::NoMajority, Place::File, message))
    } else if context.recovers_all_acknowledged_entries() && decision.is_recovery_complete() {
        let message = format!(
            "{voter_counts}. Even so, the most up-to-date WAL contains every acknowledged write, \
             provided that {FILES_ARE_CURRENT}"
        );
        Some(Finding::note(Code::NoMajority, Place::File, message))
    } else {
        let message = format!(
            "{voter_counts}. The other members may have accepted writes that are not in these \
             files"
        );
        Some(Finding::warning(Code::NoMajority, Place::File, message))
    }
}

fn member_id_list(ids: &[u64]) -> String {
    let ids: Vec<String> = ids.iter().map(|id| format!("{id:x}")).collect();
    if ids.is_empty() { "nobody".to_owned() } else { joined_with_and(&ids) }
}
