//! Works out whether the available data dirs can elect a leader, and whether their WALs must
//! contain every acknowledged entry.

use std::cmp::Reverse;

use super::{
    facts::{Conf, Facts, LogFacts},
    history::{Relation, relate},
    log_facts::LastChange,
    survey::{Quorum, Standing},
};
use crate::base::ids::MemberId;

/// Works out which voters are available, and what their logs guarantee. The membership is that of
/// `newest_log`, which belongs to `newest_input`. The unreliable dirs must already be marked in
/// `standings`.
pub(super) fn assess_quorum(
    facts: &[Facts],
    standings: &[Standing],
    newest_input: &Facts,
    newest_log: &LogFacts,
) -> Quorum {
    let complete_dirs = DirsWithCompleteWal::select(facts, standings);
    let conf = &newest_log.conf;
    let commit_indexes = facts.iter().filter_map(Facts::proven_commit_index);
    let commit_index = commit_indexes.max().unwrap_or_default();

    // If a membership change is pending, majorities of both the old and the new membership are
    // required.
    let pending_change =
        newest_log.last_membership_change.as_ref().filter(|change| change.index > commit_index);
    let mut required_confs = vec![conf];
    required_confs.extend(pending_change.map(|change| &change.before));

    let stuck_conf_change = complete_dirs.find_stuck_conf_change(newest_log);
    let can_elect_leader = stuck_conf_change.is_none()
        && required_confs.iter().all(|conf| complete_dirs.can_elect_leader(conf));
    let has_all_acknowledged_entries =
        required_confs.iter().all(|conf| complete_dirs.overlaps_every_quorum(conf));

    let inputs_with_log = facts.iter().filter(|input| input.log.is_some());
    let last_index_in_all_logs =
        inputs_with_log.map(|input| last_agreeing_index(newest_input, input)).min().flatten();
    let has_dir = |voter: &MemberId| facts.iter().any(|input| input.member == Some(*voter));

    Quorum {
        conf: conf.clone(),
        pending: pending_change.map(|change| (change.index, change.before.clone())),
        outvoted: stuck_conf_change.map(|change| (change.index, change.before.clone())),
        here: conf.voter_ids().filter(has_dir).collect(),
        intact: conf.voter_ids().filter(|&voter| complete_dirs.can_start(voter)).collect(),
        majority: can_elect_leader,
        complete: has_all_acknowledged_entries,
        agreed: last_index_in_all_logs,
        held: complete_dirs.last_quorum_index(conf, newest_input),
        committed: commit_index,
    }
}

/// The inputs whose WAL counts towards a quorum.
struct DirsWithCompleteWal<'a> {
    dirs: Vec<&'a Facts>,
}

impl<'a> DirsWithCompleteWal<'a> {
    fn select(facts: &'a [Facts], standings: &[Standing]) -> Self {
        let trusted = facts.iter().zip(standings).filter(|(_, standing)| standing.is_wal_trusted());
        Self { dirs: trusted.map(|(dir, _)| dir).collect() }
    }

    fn dirs_of(&self, member: MemberId) -> impl Iterator<Item = &'a Facts> {
        self.dirs.iter().copied().filter(move |dir| dir.member == Some(member))
    }

    fn can_start(&self, member: MemberId) -> bool {
        self.dirs_of(member).any(Facts::can_server_start)
    }

    fn can_elect_leader(&self, conf: &Conf) -> bool {
        conf.voter_ids().filter(|&voter| self.can_start(voter)).count() >= conf.majority()
    }

    /// Whether every majority of `conf` includes a voter with a complete, non-empty WAL.
    fn overlaps_every_quorum(&self, conf: &Conf) -> bool {
        // An empty WAL proves nothing: the member may have lost its disk.
        let has_nonempty_wal =
            |voter: &MemberId| self.dirs_of(*voter).any(|dir| !dir.never_stored_data());
        let voters_needed_to_overlap = conf.covering();
        conf.voter_ids().filter(has_nonempty_wal).count() >= voters_needed_to_overlap
    }

    /// The last membership change, if servers would start with the membership before it, and lack a
    /// quorum in that.
    fn find_stuck_conf_change<'l>(&self, newest_log: &'l LogFacts) -> Option<&'l LastChange> {
        let change = newest_log.last_membership_change.as_ref()?;

        let may_have_lost_commit = !newest_log.is_intact;
        if may_have_lost_commit {
            return None;
        }

        let startable_dirs = self.dirs.iter().filter(|dir| dir.can_server_start());
        let is_applied_at_start = startable_dirs
            .filter_map(|dir| dir.log.as_ref())
            .any(|log| log.starts_at >= change.index);
        let old_membership_lacks_quorum =
            !change.before.voters.is_empty() && !self.can_elect_leader(&change.before);

        (!is_applied_at_start && old_membership_lacks_quorum).then_some(change)
    }

    /// Returns the highest index up to which a majority of `conf` has the entries of
    /// `newest_input`, or `None` if fewer voters than that have a complete WAL of its history.
    fn last_quorum_index(&self, conf: &Conf, newest_input: &Facts) -> Option<u64> {
        let last_index_of_voter = |voter| {
            self.dirs_of(voter).filter_map(|dir| last_agreeing_index(newest_input, dir)).max()
        };
        let mut last_indexes: Vec<u64> = conf.voter_ids().filter_map(last_index_of_voter).collect();

        last_indexes.sort_by_key(|index| Reverse(*index));
        last_indexes.get(conf.majority().saturating_sub(1)).copied()
    }
}

fn last_agreeing_index(a: &Facts, b: &Facts) -> Option<u64> {
    match relate(a, b)? {
        Relation::Same { to, .. } => Some(to),
        Relation::Split { .. } => None,
    }
}
