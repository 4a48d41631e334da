//! Finds the data dirs that must not count towards a quorum, because their WAL may lack entries
//! that the member had.

use std::collections::BTreeSet;

use super::{
    facts::{BOOTSTRAP_TERM, Conf, Facts, LogFacts, Position},
    log_facts::{Proposer, RaftVote},
    survey::{DistrustReason, ProvenCommit, Standing},
};
use crate::{
    base::ids::MemberId,
    recovery::input_index::{InputIndex, PerInput},
};

/// Records in `standings`, for each input, the reason to distrust its WAL, if there is one.
pub(super) fn mark_unreliable_dirs(facts: &[Facts], standings: &mut [Standing]) {
    for ((input, dir), standing) in facts.with_input_indexes().zip(standings) {
        standing.discount = find_reason_to_distrust(facts, input, dir);
    }
}

/// Returns why the WAL of `dir` does not count: it is damaged, another dir of the same member is or
/// may be newer, or the member has lost raft state.
fn find_reason_to_distrust(
    facts: &[Facts],
    input: InputIndex,
    dir: &Facts,
) -> Option<DistrustReason> {
    let mut reason = if dir.is_wal_intact() { None } else { Some(DistrustReason::Log) };

    for (other_input, other_dir) in facts.with_input_indexes() {
        let is_same_member = dir.member.is_some() && other_dir.member == dir.member;
        if other_input == input || !is_same_member || other_dir.is_backup_file {
            continue;
        }

        // If two dirs are equal, use the first one.
        let is_other_preferred = raft_progress(other_dir) > raft_progress(dir)
            || (raft_progress(other_dir) == raft_progress(dir) && other_input < input);
        let may_other_be_newer = other_dir.log.is_some() && !other_dir.is_wal_intact();
        if is_other_preferred {
            reason = Some(DistrustReason::Older(other_input));
        } else if may_other_be_newer && reason.is_none() {
            reason = Some(DistrustReason::Doubtful(other_input));
        }
    }

    if reason.is_none() && has_relevant_state_loss(facts, dir) {
        reason = Some(DistrustReason::Forgetful);
    }

    reason
}

/// Whether the logs show that `dir` lacks votes, terms or entries that its member wrote. The loss
/// does not matter once the member has caught up with a quorum of intact voters.
fn has_relevant_state_loss(facts: &[Facts], dir: &Facts) -> bool {
    let Some(member) = dir.member else { return false };
    let Some(wal) = dir.wal_facts() else { return false };

    let has_lost_raft_state =
        do_proposals_show_loss(facts, member, wal) || has_lost_own_vote(facts, member, wal);
    has_lost_raft_state && !has_caught_up_with_quorum(facts, member, wal)
}

/// Orders the copies of one member's data dir. Higher is newer.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RaftProgress {
    term: u64,
    last_entry: Position,
    commit_index: u64,
    applied_index: Option<u64>,
}

fn raft_progress(dir: &Facts) -> Option<RaftProgress> {
    let log = dir.log.as_ref()?;
    let last_entry = log.last_entry_in_wal_or_db();

    Some(RaftProgress {
        term: log.term.max(last_entry.term),
        last_entry,
        commit_index: log.recorded_commit_index,
        applied_index: dir.state.as_ref().and_then(|state| state.applied),
    })
}

fn all_logs(facts: &[Facts]) -> impl Iterator<Item = &LogFacts> {
    facts.iter().filter_map(|input| input.log.as_ref())
}

/// Whether some log has a vote for `member` that its own WAL should have, but lacks. A member
/// writes its own vote before it asks others for theirs, so the dir is an older copy, or was wiped.
fn has_lost_own_vote(facts: &[Facts], member: MemberId, member_wal: &LogFacts) -> bool {
    let all_votes = all_logs(facts).flat_map(LogFacts::recorded_votes);
    let mut votes_for_member =
        all_votes.filter(|vote| vote.candidate == member && vote.term > BOOTSTRAP_TERM);

    votes_for_member.any(|vote| {
        let should_be_in_wal = member_wal.has_all_records || vote.term > member_wal.term;
        should_be_in_wal && !member_wal.has_vote(vote)
    })
}

/// Whether the requests that `member` proposed show that its WAL has lost a term or an entry.
///
/// To propose an entry, a member must know a leader, whose term it writes before. And a server only
/// accepts clients after it has applied the entry that publishes its attributes.
fn do_proposals_show_loss(facts: &[Facts], member: MemberId, member_wal: &LogFacts) -> bool {
    // A request id names its proposer only by the low 16 bits of the member id.
    let member_id_low_bits = member.0 as u16;
    let member_ids = member_wal.conf.sorted_member_ids();
    let identifies_one_member =
        member_ids.iter().filter(|&&id| id as u16 == member_id_low_bits).count() == 1;
    if !identifies_one_member {
        return false;
    }

    let first_election_term =
        member_wal.recorded_votes().map(|vote| vote.term).find(|&term| term > BOOTSTRAP_TERM);

    all_logs(facts).filter_map(|log| log.proposers.get(&member_id_low_bits)).any(|proposer| {
        let Proposer { term: first_proposal_term, applied: proven_applied_index, .. } = *proposer;
        let wal_lacks_term = member_wal.has_all_records
            && first_proposal_term > BOOTSTRAP_TERM
            && first_election_term.is_none_or(|term| first_proposal_term < term);
        let wal_lacks_applied_entry =
            proven_applied_index > member_wal.last_entry_in_wal_or_db().index;
        wal_lacks_term || wal_lacks_applied_entry
    })
}

/// Whether the other voters with an intact WAL form a majority, and `member_wal` reaches the
/// highest commit index of all logs.
fn has_caught_up_with_quorum(facts: &[Facts], member: MemberId, member_wal: &LogFacts) -> bool {
    let other_intact_voters = facts
        .iter()
        .filter(|dir| dir.wal_facts().is_some() && dir.is_wal_intact())
        .filter_map(|dir| dir.member)
        .filter(|&other| other != member && member_wal.conf.has_voter(other))
        .collect::<BTreeSet<_>>();
    let others_form_quorum = other_intact_voters.len() >= member_wal.conf.majority();

    let commit_index =
        all_logs(facts).map(|log| log.recorded_commit_index).max().unwrap_or_default();
    let has_caught_up = member_wal.last().index >= commit_index;

    others_form_quorum && has_caught_up
}

/// Marks the voters that have only their bootstrap entries. etcd writes the same entries, with the
/// same member id, when a member that has lost its disk starts with its original settings. That
/// member then votes for any log.
pub(super) fn distrust_bootstrapped_voters(
    facts: &[Facts],
    standings: &mut [Standing],
    conf: &Conf,
) {
    for (dir, standing) in facts.iter().zip(standings) {
        if let Some(member) = dir.member
            && standing.counts()
            && dir.has_only_bootstrap_entries()
            && may_have_acknowledged_writes(facts, conf, member)
        {
            standing.distrust_wal(DistrustReason::OnlyBootstrapped);
        }
    }
}

/// Whether `member` may have helped to commit a write that another voter has. Only the data of all
/// voters can rule that out: no key was ever written, or the member has never published its client
/// URLs, which it does as soon as it knows a leader.
fn may_have_acknowledged_writes(facts: &[Facts], conf: &Conf, member: MemberId) -> bool {
    if conf.voters.len() <= 1 {
        return false;
    }

    let is_data_known = |voter: MemberId| {
        let mut dirs = facts.iter().filter(|dir| dir.member == Some(voter));
        dirs.any(|dir| dir.is_wal_intact() && dir.has_usable_db())
    };
    let has_published_urls = facts
        .iter()
        .flat_map(|input| &input.state)
        .flat_map(|state| &state.members)
        .any(|listed| listed.id == member && !listed.client_urls.is_empty());

    !conf.voter_ids().all(is_data_known)
        || (has_published_urls && facts.iter().any(Facts::has_stored_keys))
}

/// Marks the data dir of a leader that lacks an entry of its own term which another log knows to be
/// committed. A leader sends a commit index only after it has written the entries up to there.
pub(super) fn distrust_rolled_back_leaders(
    facts: &[Facts],
    standings: &mut [Standing],
    conf: &Conf,
) {
    for (dir, standing) in facts.iter().zip(standings) {
        let Some(member) = dir.member else { continue };
        let Some(log) = &dir.log else { continue };

        let was_leader_in = |term| {
            count_voters_who_cast(facts, conf, RaftVote { term, candidate: member })
                >= conf.majority()
        };
        let proves_lost_entry = |other_log: &LogFacts| {
            let commit_index = other_log.recorded_commit_index;
            commit_index > log.last_entry_in_wal_or_db().index
                && other_log.term_at(commit_index).is_some_and(was_leader_in)
        };

        if standing.is_wal_trusted() && all_logs(facts).any(proves_lost_entry) {
            standing.distrust_wal(DistrustReason::RolledBack);
        }
    }
}

/// Counts the distinct voters of `conf` whose log records `vote`.
fn count_voters_who_cast(facts: &[Facts], conf: &Conf, vote: RaftVote) -> usize {
    let voter_dirs = facts.iter().filter(|dir| dir.is_voter_in(conf));
    let dirs_with_vote =
        voter_dirs.filter(|dir| dir.log.as_ref().is_some_and(|log| log.has_vote(vote)));
    dirs_with_vote.filter_map(|dir| dir.member).collect::<BTreeSet<_>>().len()
}

/// Marks the voters that lack committed entries, if the other voters are too few to have committed
/// them. At least one of these dirs must then be an older copy or have lost the end of its WAL, so
/// none of them counts.
pub(super) fn distrust_rolled_back_voters(
    facts: &[Facts],
    standings: &mut [Standing],
    proven_commit: ProvenCommit,
    newest_log: &LogFacts,
) {
    let mut lagging_dirs = Vec::new();
    for ((input, dir_facts), standing) in facts.with_input_indexes().zip(standings) {
        let Some(log) = &dir_facts.log else { continue };
        if standing.is_wal_trusted() && !proven_commit.is_reached_by(facts, input, log.last().index)
        {
            lagging_dirs.push(LaggingDir { facts: dir_facts, standing });
        }
    }

    let could_others_commit = |conf: &Conf| {
        let lagging_voters = lagging_dirs.iter().filter(|dir| dir.facts.is_voter_in(conf)).count();
        conf.voters.len().saturating_sub(lagging_voters) >= conf.majority()
    };

    // A membership change takes effect when its entry is applied, so the old voters may have
    // committed entries after it.
    let previous_conf = newest_log.last_membership_change.as_ref().map(|change| &change.before);
    let conf = &newest_log.conf;
    let is_membership_unknown = conf.voters.is_empty();
    if is_membership_unknown
        || could_others_commit(conf)
        || previous_conf.is_some_and(could_others_commit)
    {
        return;
    }

    for dir in lagging_dirs {
        if dir.facts.is_voter_in(conf) {
            dir.standing.distrust_wal(DistrustReason::RolledBack);
        }
    }
}

/// A data dir that lacks committed entries.
struct LaggingDir<'a> {
    facts: &'a Facts,
    standing: &'a mut Standing,
}
