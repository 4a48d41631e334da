//! The findings about single inputs, most of which only a comparison with the others reveals.

use super::{
    context::{AdviceContext, ComparedInput, has_db_but_no_wal, is_startable},
    roster::MemberRoster,
    words::key_list,
};
use crate::{
    base::finding::{Code, Finding, Place, counted, describe_range},
    recovery::diagnose::cluster::comparison::{
        facts::Facts,
        survey::{DistrustReason, Role},
    },
};

pub(super) fn findings_about_each_input(context: &AdviceContext<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for input in context.inputs() {
        findings.extend(unreadable_input_finding(input.facts));
        findings.extend(db_without_wal_finding(context, input.facts));
        findings.extend(forced_new_cluster_finding(input.facts));
        findings.extend(outdated_copy_finding(context, input));
        findings.extend(discarded_entries_note(context, input));
        findings.extend(lagging_member_note(context, input));
    }
    findings
}

pub(super) fn unreadable_input_finding(input: &Facts) -> Option<Finding> {
    let problem = input.open_error()?;
    Some(Finding::unreadable(format!("{} cannot be read: {problem}", input.path.display())))
}

/// Says which cluster or member a db without a WAL belongs to, as far as the other inputs show it.
/// Only a WAL records these ids.
fn db_without_wal_finding(context: &AdviceContext<'_>, input: &Facts) -> Option<Finding> {
    let path = input.path.display();
    if input.is_of_other_cluster {
        let message = format!(
            "{path} has no WAL, and its db has no members in common with the other data dirs. The \
             db belongs to another cluster and was not compared"
        );
        return Some(Finding::damage(Code::Stranger, Place::File, message));
    }
    let is_only_input = context.facts.len() <= 1;
    if !has_db_but_no_wal(input) || is_only_input {
        return None;
    }

    let ownership = match input.member {
        Some(id) => format!(
            "of the members listed in its db, {} is the only member whose data dir was not \
             specified. The db either belongs to that member or is a copy of another member's db",
            MemberRoster::new(context).display_name(id)
        ),
        None => "its db does not show which member it belongs to".to_owned(),
    };
    let message = format!("{path} has no WAL, and {ownership}");
    Some(Finding::note(Code::DbOnly, Place::File, message))
}

/// Warns if the WAL of `input` shows a start with `--force-new-cluster`, which may have lost writes
/// that only the other members had.
fn forced_new_cluster_finding(input: &Facts) -> Option<Finding> {
    let raft_index = input.log.as_ref()?.forced?;
    let path = input.path.display();
    let message = format!(
        "{path} was started with --force-new-cluster at entry {raft_index}, so it is missing any \
         writes that had reached only the other members by then. If their data dirs still exist, \
         specify them as well"
    );
    Some(Finding::warning(Code::ForcedNewCluster, Place::File, message))
}

/// Explains why the WAL of `input` is distrusted, if it is or may be an outdated copy. It counts as
/// damage if the member has lost votes or entries, because starting it could lose writes.
fn outdated_copy_finding(context: &AdviceContext<'_>, input: ComparedInput<'_>) -> Option<Finding> {
    let reason_for_distrust = input.standing.discount?;
    let path = input.facts.path.display();
    let member = input.facts.member.map(|id| id.to_string()).unwrap_or_default();

    match reason_for_distrust {
        DistrustReason::Older(newer_copy) if context.is_single_timeline() => {
            let message = format!(
                "{path} and {} are data dirs of the same member ({member}). {path} is not newer, \
                 so it is ignored",
                context.path(newer_copy)
            );
            Some(Finding::note(Code::OlderCopy, Place::File, message))
        }
        DistrustReason::Doubtful(damaged_copy) => {
            let message = format!(
                "{path} is ignored because {} is a damaged data dir of the same member ({member}) \
                 and may be newer",
                context.path(damaged_copy)
            );
            Some(Finding::warning(Code::OlderCopy, Place::File, message))
        }
        DistrustReason::Forgetful => {
            let message = format!(
                "{path} is missing votes or entries that this member ({member}) once had, \
                 according to the other WALs. Either this data dir is an older copy, or etcd was \
                 once started with an empty data dir. Do not start etcd with this data dir: the \
                 member could help elect a leader that is missing acknowledged writes"
            );
            Some(Finding::damage(Code::RolledBack, Place::File, message))
        }
        DistrustReason::OnlyBootstrapped => {
            let message = format!(
                "{path} has only the entries that etcd writes when it starts on an empty data dir. \
                 Unless the whole cluster is new, this member ({member}) must rejoin. Otherwise, \
                 it could help elect a leader that is missing acknowledged writes"
            );
            Some(Finding::warning(Code::OnlyBootstrapped, Place::File, message))
        }
        DistrustReason::RolledBack => {
            let last_index = input.facts.log.as_ref().map_or(0, |log| log.last().index);
            let commit_index = context.quorum().map_or(0, |quorum| quorum.committed);
            let message = format!(
                "{path} ends at entry {last_index}, but entry {commit_index} was committed, and \
                 too few of the other members could have stored that entry to form a quorum. This \
                 data dir (or one that ends earlier) must be an older copy or have a truncated \
                 WAL. Do not start etcd with this data dir"
            );
            Some(Finding::damage(Code::RolledBack, Place::File, message))
        }
        // Copies on different timelines do not supersede each other, and a damaged WAL has findings
        // of its own.
        DistrustReason::Older(_) | DistrustReason::Log => None,
    }
}

/// Returns a note on the entries in the WAL of `input` that the leader of a later term discarded.
fn discarded_entries_note(
    context: &AdviceContext<'_>,
    input: ComparedInput<'_>,
) -> Option<Finding> {
    let (first_index, last_index) = input.overlap.overruled?;
    let discarded =
        context.missing_entries.iter().find(|(entries, _)| entries.holding_input == input.index);
    let keys =
        discarded.map(|(_, writes)| key_list(writes.count, &writes.keys)).unwrap_or_default();

    let path = input.facts.path.display();
    let message = format!(
        "{path}: the leader of a later term discarded {}{keys}. Unless a member lost its data \
         before that election, {} never acknowledged to a client",
        describe_range("entry", "entries", first_index, last_index),
        if first_index == last_index { "it was" } else { "they were" }
    );
    Some(Finding::note(Code::Overruled, Place::File, message))
}

/// Returns a note on how far a data dir is behind the chosen state, and whether its member will
/// catch up.
fn lagging_member_note(context: &AdviceContext<'_>, input: ComparedInput<'_>) -> Option<Finding> {
    let entries_behind = input.overlap.behind?;
    if entries_behind == 0 || context.source == Some(input.index) || input.facts.is_backup_file {
        return None;
    }

    let entries = counted(entries_behind, "entry", "entries");
    let revisions = match revisions_behind_source(context, input) {
        Some(count) if count > 0 => {
            format!(" and {}", counted(count.unsigned_abs(), "revision", "revisions"))
        }
        _ => String::new(),
    };

    let can_catch_up = context.has_intact_quorum()
        && matches!(input.standing.role, Role::Voter | Role::Learner)
        && input.has_trusted_wal()
        && is_startable(input.facts);
    let advice = if can_catch_up {
        ". The member will catch up after it starts. If these files are an older copy of the data \
         dir, do not start etcd with them: etcd would stop with \"tocommit is out of range\", or \
         elect a leader that is missing acknowledged writes. Replace such a member as if it were \
         lost"
    } else {
        ""
    };

    let path = input.facts.path.display();
    let message = format!("{path} is behind by {entries}{revisions}{advice}");
    Some(Finding::note(Code::Behind, Place::File, message))
}

/// How many revisions `input` is behind the data chosen for recovery. `None` if that is unknown, or
/// if the input has entries that a later leader did not have, which makes the revisions
/// incomparable.
pub(super) fn revisions_behind_source(
    context: &AdviceContext<'_>,
    input: ComparedInput<'_>,
) -> Option<i64> {
    let was_wal_compared_with_source = input.overlap.behind.is_some();
    if !was_wal_compared_with_source || input.has_diverged_entries() {
        return None;
    }

    let input_revision = input.facts.recoverable_state()?.revision;
    let chosen_revision = context.recovery_source()?.recoverable_state()?.revision;
    Some(chosen_revision.saturating_sub(input_revision).max(0))
}
