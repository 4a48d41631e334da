//! Selects the members that keep their data dirs.

use super::{
    context::{AdviceContext, is_startable, member_ids},
    roster::MemberRoster,
};
use crate::{
    base::ids::MemberId,
    recovery::diagnose::cluster::comparison::{facts::Facts, survey::Quorum},
};

/// The voters and learners whose dirs can be started and have the right contents.
pub(super) struct IntactMembers {
    pub voters: Vec<MemberId>,
    pub learners: Vec<MemberId>,
    /// The members that are left out of both lists, because their data has diverged.
    pub excluded_as_diverged: Vec<MemberId>,
}

impl IntactMembers {
    /// Selects the members that keep their data dirs: the intact voters and the learners that can
    /// start, except for the members in `excluded_as_diverged`, whose data has diverged.
    pub(super) fn new(
        context: &AdviceContext<'_>,
        quorum: &Quorum,
        excluded_as_diverged: &[MemberId],
    ) -> Self {
        let roster = MemberRoster::new(context);
        let has_correct_data = |id: &MemberId| !excluded_as_diverged.contains(id);
        let learners = member_ids(&quorum.conf.learners);
        let learners = learners.filter(|id| startable_data_dir(context, *id).is_some());
        Self {
            voters: roster.sorted_by_name(quorum.intact.iter().copied().filter(has_correct_data)),
            learners: roster.sorted_by_name(learners.filter(has_correct_data)),
            excluded_as_diverged: excluded_as_diverged.to_vec(),
        }
    }

    /// Returns those of these intact members that have a data dir among the inputs and are not
    /// running, so a step must start them.
    pub(super) fn stopped(&self, context: &AdviceContext<'_>) -> Vec<MemberId> {
        let is_stopped =
            |id: &MemberId| startable_data_dir(context, *id).is_some_and(|dir| !dir.running);
        self.voters.iter().chain(&self.learners).copied().filter(is_stopped).collect()
    }

    /// Whether a step must start one of these members.
    pub(super) fn has_stopped_member(&self, context: &AdviceContext<'_>) -> bool {
        !self.stopped(context).is_empty()
    }

    /// Whether these voters can elect a leader.
    pub(super) fn is_majority(&self, quorum: &Quorum) -> bool {
        self.voters.len() >= quorum.conf.majority()
    }

    /// Whether these voters form a quorum without the stopped ones, so that those can be replaced.
    pub(super) fn is_majority_running(&self, context: &AdviceContext<'_>, quorum: &Quorum) -> bool {
        self.running_voters(context).len() >= quorum.conf.majority()
    }

    pub(super) fn running_voters(&self, context: &AdviceContext<'_>) -> Vec<MemberId> {
        let is_running =
            |id: &MemberId| startable_data_dir(context, *id).is_some_and(|dir| dir.running);
        self.voters.iter().copied().filter(is_running).collect()
    }

    /// Returns the client URLs of each voter. Learners are left out, because they refuse most
    /// requests.
    pub(super) fn client_urls(&self, context: &AdviceContext<'_>) -> Vec<Vec<String>> {
        MemberRoster::new(context).client_urls(&self.voters)
    }
}

/// Returns the data dir on which the member `id` can be started, perhaps after damaged files are
/// moved away.
pub(super) fn startable_data_dir<'g>(
    context: &AdviceContext<'g>,
    id: MemberId,
) -> Option<&'g Facts> {
    context.trusted_dirs_of(&[id]).into_iter().map(|dir| dir.facts).find(|dir| is_startable(dir))
}
