//! The steps that replace lost members once an intact quorum is running.

use super::{
    cluster_id_mismatch::dir_with_other_cluster_id,
    context::{AdviceContext, has_db_but_no_wal, member_ids, needs_other_etcd_version},
    etcdctl::{EtcdctlCommands, with_retries},
    intact_members::IntactMembers,
    move_steps::move_unknown_dir_away_step,
    node_commands::ClusterNodes,
    returning_member::{JoinMethod, ReturningMember},
    roster::MemberRoster,
    step::{Step, replace_for_unknown_node, replace_in_short_advice, set_condition, step},
};
use crate::{
    base::ids::MemberId,
    keyspace::schema::members::Member,
    recovery::diagnose::{
        Verdict,
        cluster::comparison::{facts::Facts, survey::Quorum},
    },
    recovery::distribution::KubernetesDistribution,
};

/// Adds the steps that replace members once the intact quorum `intact` is running. Every other
/// voter, and each damaged or diverged learner, is removed and then added back without its data. A
/// learner that is merely not among the inputs is kept. Under k3s and RKE2, only voters are
/// replaced, through their Kubernetes nodes.
pub(super) fn add_replacement_steps(
    nodes: &ClusterNodes<'_>,
    quorum: &Quorum,
    intact: &IntactMembers,
    steps: &mut Vec<Step>,
) {
    let replacement = MemberReplacement::plan(nodes, quorum, intact);
    if let Some(distribution) = KubernetesDistribution::detect(nodes.context.facts) {
        replacement.add_kubernetes_node_steps(&distribution, steps);
        return;
    }

    // etcd adds a member only if it reaches all voters, so all lost ones must be removed before.
    replacement.add_removal_steps(steps);
    replacement.add_join_steps(steps);
}

/// Returns the input that the node of member `id` uses as its data dir: the member's own, one that
/// was set up with another cluster id, or a wiped one.
fn old_data_dir_of<'g>(context: &'g AdviceContext<'g>, id: MemberId) -> Option<&'g Facts> {
    context
        .data_dirs()
        .find(|dir| dir.member == Some(id))
        .or_else(|| dir_with_other_cluster_id(context, id))
        .or_else(|| context.wiped_dir_of(id))
}

/// Builds the steps that remove the unusable members from an intact quorum and add them back.
struct MemberReplacement<'r> {
    nodes: &'r ClusterNodes<'r>,
    intact: &'r IntactMembers,
    roster: MemberRoster,
    /// The voters that are not intact, including those that are not among the inputs.
    lost_voters: Vec<MemberId>,
    /// The learners that are intact, or merely not among the inputs.
    kept_learners: Vec<MemberId>,
    /// All other learners, which are replaced.
    damaged_learners: Vec<MemberId>,
    /// The client URLs of the intact voters.
    endpoints: Vec<String>,
    etcdctl: EtcdctlCommands,
}

impl<'r> MemberReplacement<'r> {
    /// Decides which members of `quorum` are replaced, and which learners are kept.
    fn plan(nodes: &'r ClusterNodes<'r>, quorum: &Quorum, intact: &'r IntactMembers) -> Self {
        let context = nodes.context;
        let roster = MemberRoster::new(context);
        let lost_voters = roster.sorted_by_name(
            member_ids(&quorum.conf.voters).filter(|id| !intact.voters.contains(id)),
        );

        let is_merely_absent = |id: &MemberId| {
            old_data_dir_of(context, *id).is_none() && !intact.excluded_as_diverged.contains(id)
        };
        let (kept_learners, damaged_learners) = member_ids(&quorum.conf.learners)
            .partition(|id| intact.learners.contains(id) || is_merely_absent(id));

        let endpoints = intact.client_urls(context).concat();
        let etcdctl = EtcdctlCommands::new(nodes, &endpoints);
        Self {
            nodes,
            intact,
            roster,
            lost_voters,
            kept_learners,
            damaged_learners,
            endpoints,
            etcdctl,
        }
    }

    /// Lets a voter join as a learner first, unless a learner is kept. etcd allows only one learner
    /// by default.
    fn join_method_for_voters(&self) -> JoinMethod {
        let is_learner_slot_free = self.kept_learners.is_empty();
        if is_learner_slot_free { JoinMethod::LearnerThenVoter } else { JoinMethod::Voter }
    }

    fn when_to_replace(&self, id: MemberId) -> WhenToReplace {
        WhenToReplace::for_unusable_member(
            self.intact,
            &self.roster,
            id,
            old_data_dir_of(self.nodes.context, id),
        )
    }

    /// Adds the steps that replace each lost voter under k3s or RKE2: delete its Kubernetes node,
    /// and let its server rejoin.
    fn add_kubernetes_node_steps(
        &self,
        distribution: &KubernetesDistribution,
        steps: &mut Vec<Step>,
    ) {
        for &id in &self.lost_voters {
            let display_name = self.roster.display_name(id);
            let why = format!(
                "delete {display_name}'s Kubernetes node once the other members are running. This \
                 removes its etcd member"
            );
            let delete_node = step(why, "kubectl delete node NAME");
            let rejoin = distribution.rejoin_step(&format!("on {display_name}'s node"));
            self.when_to_replace(id).append_steps(vec![delete_node, rejoin], steps);
        }
    }

    /// Adds a `member remove` step for each member to replace. The shorter versions of the advice
    /// omit it if there is only one, and etcdsnap's rejoin command removes it.
    fn add_removal_steps(&self, steps: &mut Vec<Step>) {
        let Self { nodes, intact, roster, etcdctl, .. } = self;
        let replaces_only_one_known_voter = self.damaged_learners.is_empty()
            && matches!(self.lost_voters[..], [only] if roster.member(only).is_some());
        let is_removed_by_rejoin_command = replaces_only_one_known_voter
            && self.join_method_for_voters().works_with_rejoin_command(nodes);

        for id in self.lost_voters.iter().chain(&self.damaged_learners) {
            let when_to_replace = self.when_to_replace(*id);
            let fault = match &when_to_replace {
                WhenToReplace::OnlyIf(_) => String::new(),
                WhenToReplace::Always(fault) => format!(", because {fault}"),
            };
            let diverged_in_running_cluster = intact.excluded_as_diverged.contains(id)
                && !intact.has_stopped_member(nodes.context);
            let timing = if diverged_in_running_cluster {
                ""
            } else {
                " once the other members are running"
            };
            let display_name = roster.display_name(*id);
            let why = format!(
                "remove {display_name} from the cluster{timing}{fault}{}",
                etcdctl.password_hint()
            );

            let mut removal =
                step(why, with_retries(&etcdctl.line(&["member", "remove", &id.to_string()])));
            if is_removed_by_rejoin_command {
                removal = removal.omitted_from_short_advice();
                replace_for_unknown_node(std::slice::from_mut(&mut removal), Vec::new());
            }
            when_to_replace.append_steps(vec![removal], steps);
        }
    }

    /// Adds the steps that add the removed members back one at a time, voters first. A member whose
    /// peer URLs are unknown is skipped.
    fn add_join_steps(&self, steps: &mut Vec<Step>) {
        let voters = self.lost_voters.iter().map(|id| (*id, self.join_method_for_voters()));
        let learners = self.damaged_learners.iter().map(|id| (*id, JoinMethod::Learner));

        let mut members_so_far = [self.intact.voters.as_slice(), &self.kept_learners].concat();
        for (id, join_method) in voters.chain(learners) {
            let Some(member) = self.roster.member(id) else { continue };
            members_so_far.push(id);
            let join_steps = self.join_steps(member, join_method, &members_so_far);
            self.when_to_replace(id).append_steps(join_steps, steps);
        }
    }

    /// Returns the steps that add `member` back. `members_after_join` become its
    /// `--initial-cluster`. The shorter versions of the advice use etcdsnap's rejoin command
    /// instead, where that works.
    fn join_steps(
        &self,
        member: &Member,
        join_method: JoinMethod,
        members_after_join: &[MemberId],
    ) -> Vec<Step> {
        let Self { nodes, intact, roster, etcdctl, .. } = self;
        let id = member.id;
        let display_name = roster.display_name(id);
        let old_dir = old_data_dir_of(nodes.context, id);

        let mut steps = Vec::new();
        if old_dir.is_none() && intact.excluded_as_diverged.contains(&id) {
            steps.push(move_unknown_dir_away_step(&display_name));
        }

        let may_skip_other_removals = self.lost_voters.len() > 1;
        let returning = ReturningMember {
            roster,
            etcdctl,
            member,
            join_method,
            may_members_differ: may_skip_other_removals,
        };
        steps.extend(
            returning.steps(old_dir, &roster.sorted_by_name(members_after_join.iter().copied())),
        );

        if join_method.works_with_rejoin_command(nodes) {
            let rejoin = nodes.rejoin_step(
                &display_name,
                Some(id),
                &[roster.name(id)],
                self.endpoints.first(),
            );
            replace_in_short_advice(&mut steps, vec![rejoin]);

            let rejoin = nodes.placeholder_rejoin_step(&display_name, self.endpoints.first());
            replace_for_unknown_node(&mut steps, vec![rejoin]);
        }
        steps
    }
}

/// When a member must be replaced.
enum WhenToReplace {
    /// Only in this situation.
    OnlyIf(String),
    /// Always, because of this fault.
    Always(String),
}

impl WhenToReplace {
    /// Decides whether the member `id`, which is not among the intact ones, must be replaced in any
    /// case, or only if a cheaper remedy fails. The result carries the reason or the condition to
    /// print. `data_dir` is its data dir, if that is among the inputs.
    fn for_unusable_member(
        intact: &IntactMembers,
        roster: &MemberRoster,
        id: MemberId,
        data_dir: Option<&Facts>,
    ) -> Self {
        let display_name = roster.display_name(id);
        match data_dir {
            _ if intact.excluded_as_diverged.contains(&id) => {
                Self::Always("it has diverged".to_owned())
            }
            None => Self::OnlyIf(format!(
                "only if the data dir of {display_name} is lost for good (otherwise, check it \
                 along with the other inputs before starting the member)"
            )),
            Some(dir) if has_db_but_no_wal(dir) => Self::OnlyIf(format!(
                "only if the WAL of {display_name} is lost for good (if etcd keeps it outside {} \
                 with --wal-dir, just start that member)",
                dir.path.display()
            )),
            Some(dir) if dir.has_only_bootstrap_entries() => {
                Self::Always("it was started on an empty data dir".to_owned())
            }
            Some(dir) if dir.verdict() == Some(Verdict::Healthy) => {
                Self::Always("its data dir does not match the others".to_owned())
            }
            Some(dir) if needs_other_etcd_version(dir) => Self::OnlyIf(format!(
                "only if {display_name} cannot run an etcd release that is compatible with its \
                 files"
            )),
            Some(dir) if dir.is_wiped() => Self::Always("its data dir is empty".to_owned()),
            Some(_damaged_dir) => Self::Always("its data dir is damaged".to_owned()),
        }
    }

    /// Appends the `replacement` steps to `steps`, with the condition if there is one.
    fn append_steps(&self, mut replacement: Vec<Step>, steps: &mut Vec<Step>) {
        if let Self::OnlyIf(situation) = self {
            set_condition(&mut replacement, situation);
        }
        steps.append(&mut replacement);
    }
}
