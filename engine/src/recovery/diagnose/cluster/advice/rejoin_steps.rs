//! The steps that bring single members back into a cluster that keeps running without them. No file
//! shows whether it still runs, so each step has a condition.

use super::{
    cluster_id_mismatch::voters_with_other_cluster_id,
    context::{
        AdviceContext, ComparedInput, files_to_move_before_start, is_startable, member_ids,
        needs_other_etcd_version,
    },
    corrupt_alarm_steps::is_corrupt_alarm_active,
    etcdctl::{EtcdctlCommands, with_retries},
    intact_members::{IntactMembers, startable_data_dir},
    move_steps::move_data_dir_away_step,
    new_cluster_steps::OldCluster,
    node_commands::ClusterNodes,
    nospace_steps::add_clear_nospace_steps,
    returning_member::{JoinMethod, ReturningMember},
    roster::MemberRoster,
    step::{
        Step, mark_as_fallback, replace_for_unknown_node, replace_in_short_advice, set_condition,
        step,
    },
    step_list::StepList,
    task::Task,
};
use crate::{
    base::{finding::joined_with_and, ids::MemberId},
    keyspace::schema::members::Member,
    recovery::diagnose::{
        Verdict,
        cluster::comparison::{
            facts::{Conf, Facts},
            launch::NodeLaunchSettings,
        },
    },
    recovery::distribution::KubernetesDistribution,
    recovery::input_index::InputIndex,
};

const IF_OTHERS_RUN: &str = "only if the other members still run";
const START_FAILS: &str =
    "the start fails, for example with \"permanently removed\" or \"tocommit is out of range\"";

/// The cluster that stopped members may rejoin, with the last membership that the files show.
pub(super) struct ClusterToRejoin<'r> {
    context: &'r AdviceContext<'r>,
    nodes: &'r ClusterNodes<'r>,
    roster: MemberRoster,
    membership: Conf,
}

/// Which stopped members can start on their data dirs, and which must be replaced.
#[derive(Default)]
struct RejoinPlan<'r> {
    dirs_to_start: Vec<&'r Facts>,
    dirs_to_replace: Vec<&'r Facts>,
    /// A few words for each data dir, in the order of the inputs.
    action_summaries: Vec<String>,
}

impl<'r> ClusterToRejoin<'r> {
    /// Collects the cluster's membership, names and URLs, for the steps that bring members back
    /// into it. `members_named_in_wals` are the members recorded in the WALs, which the dbs may not
    /// list.
    pub fn new(nodes: &'r ClusterNodes<'r>, members_named_in_wals: &[Member]) -> Self {
        let context = nodes.context;
        Self {
            context,
            nodes,
            roster: MemberRoster::with_wal_members(context, members_named_in_wals),
            membership: context.membership(),
        }
    }

    /// Returns the readable data dirs that no etcd is using, each with its role in the cluster.
    /// Older copies of a member's dir are left out. A wiped dir (`is_wiped`) is included, because
    /// its member must rejoin. A dir that counts as empty but still has something to save, such as
    /// a db received from a leader, is not.
    fn stopped_data_dirs(&self) -> impl Iterator<Item = ComparedInput<'r>> + use<'r> {
        self.context.inputs().filter(|input| {
            let facts = input.facts;
            let is_stopped_data_dir = facts.is_data_dir() && !facts.running;
            let has_data = facts.verdict().is_some_and(|verdict| verdict != Verdict::Empty);
            let must_rejoin_after_wipe = facts.is_wiped();
            is_stopped_data_dir
                && !input.standing.has_newer_copy()
                && (has_data || must_rejoin_after_wipe)
        })
    }

    /// Returns the voters that may be running: all except those with a stopped data dir among the
    /// inputs, or whose node has another cluster id. Those that are among the inputs, and so known
    /// to run, come first.
    fn possibly_running_voters(&self) -> Vec<MemberId> {
        let never_joined = voters_with_other_cluster_id(self.context);
        let is_stopped =
            |id: MemberId| self.stopped_data_dirs().any(|dir| dir.facts.member == Some(id));
        let candidates = member_ids(&self.membership.voters)
            .filter(|id| !never_joined.contains(id) && !is_stopped(*id));

        let not_known_stopped = self.roster.sorted_by_name(candidates);
        let (among_inputs, unexamined): (Vec<_>, Vec<_>) =
            not_known_stopped.into_iter().partition(|id| self.context.has_input_of(*id));
        [among_inputs, unexamined].concat()
    }

    /// Adds the steps that clear the NOSPACE alarm through the voters that may be running.
    pub fn add_clear_nospace_steps(&self, steps: &mut Vec<Step>) {
        add_clear_nospace_steps(
            self.nodes,
            &self.roster.client_urls(&self.possibly_running_voters()),
            steps,
        );
    }

    /// Adds the steps that bring stopped members back into a cluster whose other members may still
    /// run: check those, start the intact members, and replace the others. Adds nothing if that
    /// cannot give a quorum or there is no member to bring back. Returns what the steps assume
    /// about the cluster. The data of `diverged_dirs` is or may be wrong.
    pub fn add_rejoin_steps(
        &self,
        diverged_dirs: &[InputIndex],
        next: &mut StepList,
    ) -> OldCluster {
        let mut running_voters = self.possibly_running_voters();
        let plan = self.plan_rejoin(diverged_dirs);
        let has_member_to_bring_back = !plan.action_summaries.is_empty();
        let may_have_leader = self.may_have_quorum(&running_voters);
        if !has_member_to_bring_back
            || !(may_have_leader || self.may_regain_quorum(&running_voters, &plan))
        {
            return OldCluster::NotContinued;
        }

        let etcdctl =
            EtcdctlCommands::new(self.nodes, &self.roster.client_urls(&running_voters).concat());
        let mut main_steps = vec![match may_have_leader {
            true => self.leader_check_step(&running_voters, &etcdctl),
            false => self.data_check_step(&running_voters),
        }];
        let must_start_several = !may_have_leader && plan.dirs_to_start.len() > 1;
        for data_dir in &plan.dirs_to_start {
            main_steps.push(self.start_step(data_dir, must_start_several));
            running_voters.extend(self.voter_of(data_dir));
        }
        let are_all_inputs_stopped = !self.context.has_running_member();
        // `alarm disarm` ends every alarm, so it must wait until the corrupt member is known.
        let would_disarm_corrupt_alarm = is_corrupt_alarm_active(self.context);
        if are_all_inputs_stopped && !would_disarm_corrupt_alarm {
            // With a running member, `should_clear_nospace_first` decides about these steps.
            add_clear_nospace_steps(
                self.nodes,
                &self.roster.client_urls(&running_voters),
                &mut main_steps,
            );
        }

        let first_replacement_step = main_steps.len();
        main_steps.extend(self.replacement_steps(&plan.dirs_to_replace, &etcdctl));
        if let [damaged] = plan.dirs_to_replace.as_slice() {
            let has_only_leader_check = first_replacement_step == 1;
            if has_only_leader_check {
                replace_for_unknown_node(&mut main_steps, self.unknown_node_steps(damaged));
            } else if self.join_method(damaged).works_with_rejoin_command(self.nodes) {
                let rejoin = self.nodes.placeholder_rejoin_step(&self.display_name(damaged), None);
                replace_for_unknown_node(&mut main_steps[first_replacement_step..], vec![rejoin]);
            }
        }
        set_condition(&mut main_steps, IF_OTHERS_RUN);

        next.steps.extend(main_steps);
        next.set_headline_if_unset([
            "check whether the other members are running".to_owned(),
            joined_with_and(&plan.action_summaries),
        ]);
        if !may_have_leader {
            // A member that the quorum needs cannot be replaced if it fails to start.
            return OldCluster::MayRegainQuorum;
        }

        let only_if = format!("{IF_OTHERS_RUN}, and {START_FAILS}");
        next.steps.extend(self.steps_after_failed_start(plan.dirs_to_start, &only_if, &etcdctl));
        OldCluster::MayBeRunning
    }

    /// Returns the steps that replace the stopped `intact` members if they fail to start. Their
    /// files cannot show that a disk has lost its latest writes. The others must run as a quorum.
    pub fn steps_for_members_that_stay_down(&self, intact: &IntactMembers) -> Vec<Step> {
        let context = self.context;
        let stopped = intact.stopped(context).into_iter();
        let data_dirs = stopped.filter_map(|id| startable_data_dir(context, id)).collect();
        let urls = self.roster.client_urls(&intact.running_voters(context)).concat();
        let only_if = format!("only if {START_FAILS}");
        self.steps_after_failed_start(data_dirs, &only_if, &EtcdctlCommands::new(self.nodes, &urls))
    }

    /// Returns the member of `data_dir` if it is a voter.
    fn voter_of(&self, data_dir: &Facts) -> Option<MemberId> {
        data_dir.member.filter(|id| self.membership.voters.contains(&id.0))
    }

    /// Whether the `possibly_running_voters` form a quorum together with the voters that `plan`
    /// starts. That needs a voter that is not among the inputs, and a membership that is certain.
    /// After a wrong election, a started voter could overwrite the writes of the absent one.
    fn may_regain_quorum(
        &self,
        possibly_running_voters: &[MemberId],
        plan: &RejoinPlan<'_>,
    ) -> bool {
        // A voter without client URLs has never started, as far as the files show.
        let absent = possibly_running_voters.iter().filter(|id| !self.context.has_input_of(**id));
        let absent_count = self.roster.client_urls(&Vec::from_iter(absent.copied())).len();
        let is_membership_certain = self
            .context
            .quorum()
            .is_some_and(|quorum| quorum.pending.is_none() && quorum.outvoted.is_none());

        let started = plan.dirs_to_start.iter().filter_map(|dir| self.voter_of(dir));
        let voters = Vec::from_iter(possibly_running_voters.iter().copied().chain(started));
        absent_count > self.unidentified_dir_count()
            && is_membership_certain
            && !self.context.inputs().any(|input| input.may_have_voted_after_loss())
            && self.may_have_quorum(&voters)
    }

    fn unidentified_dir_count(&self) -> usize {
        self.stopped_data_dirs().filter(|dir| dir.facts.member.is_none()).count()
    }

    /// Whether enough voters may be running for a quorum, which is assumed if the voters are
    /// unknown. A stopped dir without a member id is taken to belong to one of the
    /// `possibly_running_voters`.
    fn may_have_quorum(&self, possibly_running_voters: &[MemberId]) -> bool {
        let running_count =
            possibly_running_voters.len().saturating_sub(self.unidentified_dir_count());
        self.are_voters_unknown() || running_count >= self.membership.majority()
    }

    /// Whether no file lists a voter, and all stopped dirs are empty. A server that bootstraps a
    /// cluster logs its members at once, so such dirs were meant to join an existing one.
    fn are_voters_unknown(&self) -> bool {
        self.membership.voters.is_empty()
            && self.stopped_data_dirs().all(|dir| dir.facts.is_wiped())
    }

    /// Decides for each stopped data dir whether to start or to replace its member. A member is
    /// started if it is current, has not diverged, and its files need no change. A node that has
    /// rejoined already is skipped.
    fn plan_rejoin(&self, diverged_dirs: &[InputIndex]) -> RejoinPlan<'r> {
        let mut plan = RejoinPlan::default();
        for input in self.stopped_data_dirs() {
            let data_dir = input.facts;
            let is_current = !input.is_former_member() && input.has_trusted_wal();
            let starts_unchanged =
                is_startable(data_dir) && files_to_move_before_start(data_dir).is_empty();
            let starts_with_other_etcd_version = needs_other_etcd_version(data_dir);

            if is_current
                && !diverged_dirs.contains(&input.index)
                && (starts_unchanged || starts_with_other_etcd_version)
            {
                plan.action_summaries.push(format!("start {}", self.display_name(data_dir)));
                plan.dirs_to_start.push(data_dir);
            } else if !self.has_already_rejoined(data_dir) {
                plan.action_summaries.push(format!("replace {}", self.display_name(data_dir)));
                plan.dirs_to_replace.push(data_dir);
            }
        }
        plan
    }

    /// Returns the step that asks the other `voters` whether they have a leader.
    fn leader_check_step(&self, voters: &[MemberId], etcdctl: &EtcdctlCommands) -> Step {
        let node_hint = if self.are_voters_unknown() {
            ". These files list no other members, so run etcdctl on another member's node"
        } else if self.roster.client_urls(voters).is_empty() {
            ". These files list no client URLs, so run etcdctl on another member's node"
        } else {
            ""
        };
        let why = format!(
            "check whether the other members have a leader. If so, they have all the data, and a \
             cluster rebuilt from these files would lose newer writes{}{}",
            node_hint,
            etcdctl.password_hint()
        );
        let status = step(why, etcdctl.line(&["endpoint", "status", "--write-out=table"]));

        let short_why = "check whether the other members have a leader (run on a cluster node). \
            If so, no data is lost";
        self.nodes.with_short_leader_check(status, short_why)
    }

    /// Returns the step that checks those `voters` that are not among the inputs. Without a quorum
    /// they have no leader, so only their revision shows that they still have their data.
    fn data_check_step(&self, voters: &[MemberId]) -> Step {
        let absent = voters.iter().copied().filter(|id| !self.context.has_input_of(*id));
        let absent = Vec::from_iter(absent);
        let etcdctl = EtcdctlCommands::new(self.nodes, &self.roster.client_urls(&absent).concat());
        let why = format!(
            "check the revision of {}. Go on only if it is above 1, because a member that was \
             started on an empty data dir could elect a leader that is missing writes. If there is \
             no answer, pass that member's data dir to `doctor` too{}",
            self.roster.display_name_list(&absent),
            etcdctl.password_hint()
        );
        step(why, etcdctl.status())
    }

    /// Returns the fallback steps that replace the members of `data_dirs`, under the condition
    /// `only_if` that they fail to start.
    fn steps_after_failed_start(
        &self,
        mut data_dirs: Vec<&Facts>,
        only_if: &str,
        etcdctl: &EtcdctlCommands,
    ) -> Vec<Step> {
        // A new member gets the same versions and the same log from its leader.
        let would_replacement_help = |dir: &&Facts| !needs_other_etcd_version(dir);
        data_dirs.retain(would_replacement_help);

        let mut steps = self.replacement_steps(&data_dirs, etcdctl);
        if data_dirs.len() > 1 {
            set_condition(&mut steps, &format!("{only_if} (skip each member that has started)"));
            mark_as_fallback(&mut steps, "a member does not start");
        } else {
            set_condition(&mut steps, only_if);
            mark_as_fallback(&mut steps, "the member does not start");
        }
        steps
    }

    /// Returns the steps that replace the member of `damaged`, for a user who examined a copy of
    /// that dir. They use etcdsnap's rejoin command if that can do the job, and otherwise the
    /// command that lists the manual steps.
    fn unknown_node_steps(&self, damaged: &Facts) -> Vec<Step> {
        let display_name = self.display_name(damaged);
        if self.join_method(damaged).works_with_rejoin_command(self.nodes) {
            return self.nodes.check_and_rejoin_steps(&display_name);
        }

        let why = format!("replace {display_name} with a new member. This command lists the steps");
        vec![step(why, self.context.command_line(&Task::ListManualSteps))]
    }

    /// Adds optional steps that bring back each stopped member that was removed from the cluster,
    /// unless another member has its peer URL now. Returns the names of those members. `urls` are
    /// client URLs of the remaining cluster.
    pub fn add_removed_member_steps(&self, urls: &[String], steps: &mut Vec<Step>) -> Vec<String> {
        let mut removed_names = Vec::new();
        for dir in self.stopped_data_dirs() {
            if !dir.is_former_member() || self.has_already_rejoined(dir.facts) {
                continue;
            }

            let name = self.display_name(dir.facts);
            let mut join_steps =
                self.add_back_steps(dir.facts, &[], &EtcdctlCommands::new(self.nodes, urls));
            set_condition(
                &mut join_steps,
                &format!("only if {name}, which was removed, should become a member again"),
            );
            steps.extend(join_steps);
            removed_names.push(name);
        }
        removed_names
    }

    /// Returns the ids of the cluster's voters and learners.
    fn members(&self) -> impl Iterator<Item = MemberId> {
        self.membership.voters.iter().chain(&self.membership.learners).map(|id| MemberId(*id))
    }

    /// Returns whether a current member with another id has a peer URL of the member of `data_dir`.
    /// That node has then rejoined already and needs no steps. Returns `false` if the member is
    /// unknown.
    fn has_already_rejoined(&self, data_dir: &Facts) -> bool {
        let Some(old_member) = data_dir.member.and_then(|id| self.roster.member(id)) else {
            return false;
        };
        let mut others = self
            .members()
            .filter(|id| *id != old_member.id)
            .filter_map(|id| self.roster.member(id));
        others.any(|other| other.peer_urls.iter().any(|url| old_member.peer_urls.contains(url)))
    }

    /// Returns how messages refer to the member of `data_dir`: by its name, or by the path if its
    /// id is unknown.
    fn display_name(&self, data_dir: &Facts) -> String {
        data_dir.member.map_or_else(
            || format!("the member of {}", data_dir.path.display()),
            |id| self.roster.display_name(id),
        )
    }

    /// Returns the step that starts a stopped member on its existing `data_dir`. The short advice
    /// prefers etcdsnap's commands. `may_block` says that quorum may need further starts.
    fn start_step(&self, data_dir: &Facts, may_block: bool) -> Step {
        let outcome = match may_block {
            true => "The command blocks until quorum is reached, so do not wait for it",
            false => "The member will catch up with the cluster",
        };
        let precondition = match data_dir.verdict() {
            _ if needs_other_etcd_version(data_dir) => {
                ", using an etcd release that is compatible with its files"
            }
            Some(Verdict::Healthy) => "",
            _ => ", after you have addressed the warnings",
        };
        let why = format!(
            "start {} on its node with its existing data dir{precondition}. {outcome}",
            self.display_name(data_dir)
        );

        let names = self.member_name_if_known(data_dir);
        self.nodes
            .start_step(&format!("{why}{}", self.nodes.static_pod_hint()), &names)
            .replaced_in_short_advice_by([self.nodes.short_start_step(&why, &names)])
    }

    /// Returns the name of the member of `data_dir` as a list of one, or an empty list if the
    /// member is unknown.
    fn member_name_if_known(&self, data_dir: &Facts) -> Vec<String> {
        Vec::from_iter(data_dir.member.and_then(|id| Some(self.roster.member(id)?.name.clone())))
    }

    /// Decides how the member of `data_dir` is added back. Normally it joins as a learner and is
    /// promoted, and a learner stays one. If another member is a learner, it joins directly as a
    /// voter, because etcd allows only one learner by default.
    fn join_method(&self, data_dir: &Facts) -> JoinMethod {
        const ETCD_DEFAULT_MAX_LEARNERS: usize = 1;

        let learners = &self.membership.learners;
        if data_dir.member.is_some_and(|id| learners.contains(&id.0)) {
            JoinMethod::Learner
        } else if learners.len() < ETCD_DEFAULT_MAX_LEARNERS {
            JoinMethod::LearnerThenVoter
        } else {
            JoinMethod::Voter
        }
    }

    /// Returns the steps that remove the members of `dirs` and add them back one by one. All are
    /// removed first, because etcd adds a member only if it reaches all voters. For a single
    /// member, the short advice omits the removal if etcdsnap's rejoin command performs it.
    fn replacement_steps(&self, dirs: &[&Facts], etcdctl: &EtcdctlCommands) -> Vec<Step> {
        let mut steps: Vec<Step> =
            dirs.iter().map(|data_dir| self.removal_step(data_dir, etcdctl)).collect();
        let is_removed_by_rejoin_command =
            matches!(dirs, [only] if self.join_method(only).works_with_rejoin_command(self.nodes));
        if is_removed_by_rejoin_command {
            steps = steps.into_iter().map(Step::omitted_from_short_advice).collect();
        }

        let mut waiting = dirs;
        while let [data_dir, later @ ..] = waiting {
            steps.extend(self.add_back_steps(data_dir, later, etcdctl));
            waiting = later;
        }
        steps
    }

    /// Returns the step that removes the member of `data_dir` from the running cluster. Under k3s
    /// and RKE2 it deletes the Kubernetes node instead. If the member id is unknown, the user must
    /// fill it in.
    fn removal_step(&self, data_dir: &Facts, etcdctl: &EtcdctlCommands) -> Step {
        let display_name = self.display_name(data_dir);
        let list_command = etcdctl.line(&["member", "list"]);

        match data_dir.member {
            _ if KubernetesDistribution::detect(self.context.facts).is_some() => step(
                format!("delete {display_name}'s Kubernetes node. This removes its etcd member"),
                "kubectl delete node NAME",
            ),
            Some(id) => {
                let remove_command = etcdctl.line(&["member", "remove", &id.to_string()]);
                step(
                    format!("remove {display_name} from the cluster, if it is still a member"),
                    with_retries(&format!(
                        "list=$({list_command}) && case $list in *{id},*) {remove_command};; esac"
                    )),
                )
            }
            None => step(
                format!(
                    "remove {display_name} from the cluster. The member id is missing from the \
                     files, so replace ID with the id shown by `{list_command}`"
                ),
                with_retries(&etcdctl.line(&["member", "remove", "ID"])),
            ),
        }
    }

    /// Returns the steps that add the removed member of `data_dir` back and start it without its
    /// old data. The members of `joining_later` rejoin afterwards, so they are left out of its
    /// `--initial-cluster`.
    fn add_back_steps(
        &self,
        data_dir: &Facts,
        joining_later: &[&Facts],
        etcdctl: &EtcdctlCommands,
    ) -> Vec<Step> {
        let display_name = self.display_name(data_dir);
        if let Some(distribution) = KubernetesDistribution::detect(self.context.facts) {
            return vec![distribution.rejoin_step(&format!("on {display_name}'s node"))];
        }

        let join_method = self.join_method(data_dir);
        let mut steps = match data_dir.member.and_then(|id| self.roster.member(id)) {
            Some(member) => {
                let is_already_in_cluster = |id: &MemberId| {
                    *id != member.id
                        && joining_later.iter().all(|waiting| waiting.member != Some(*id))
                };
                let members = self.roster.sorted_by_name(
                    self.members().filter(is_already_in_cluster).chain([member.id]),
                );
                ReturningMember {
                    roster: &self.roster,
                    etcdctl,
                    member,
                    join_method,
                    may_members_differ: true,
                }
                .steps(Some(data_dir), &members)
            }
            None => self.add_back_unlisted_steps(data_dir, etcdctl),
        };

        if join_method.works_with_rejoin_command(self.nodes) {
            let endpoint_override = None;
            replace_in_short_advice(
                &mut steps,
                vec![self.nodes.rejoin_step(
                    &display_name,
                    data_dir.member,
                    &self.member_name_if_known(data_dir),
                    endpoint_override,
                )],
            );
        }
        steps
    }

    /// Returns the steps that add back the member of `data_dir` when no input lists its name and
    /// peer URLs. They come from the node's settings, or are placeholders for the user to fill in.
    fn add_back_unlisted_steps(&self, data_dir: &Facts, etcdctl: &EtcdctlCommands) -> Vec<Step> {
        let display_name = self.display_name(data_dir);
        // With several dirs, the settings may be those of another one.
        let is_only_data_dir =
            self.context.facts.iter().filter(|input| input.is_data_dir()).count() == 1;
        let name_and_urls =
            match self.nodes.launch_settings {
                Some(NodeLaunchSettings {
                    member_name: Some(name), peer_urls: Some(urls), ..
                }) if is_only_data_dir => Some((name.as_str(), urls.as_str())),
                _ => None,
            };
        let (name, urls) = name_and_urls.unwrap_or(("NAME", "URL"));
        let placeholder_hint = if name_and_urls.is_none() {
            ". Take NAME and URL from its unit or manifest"
        } else {
            ""
        };

        let add_command = etcdctl.line(&["member", "add", name, &format!("--peer-urls={urls}")]);
        let why_start = format!(
            "start etcd on that node with the settings printed by `member add`{}",
            self.nodes.static_pod_hint()
        );
        let no_known_member_names = &[];
        vec![
            move_data_dir_away_step(data_dir, &display_name),
            step(
                format!("add {display_name} to the cluster again{placeholder_hint}"),
                with_retries(&add_command),
            ),
            self.nodes.start_step(&why_start, no_known_member_names),
        ]
    }
}
