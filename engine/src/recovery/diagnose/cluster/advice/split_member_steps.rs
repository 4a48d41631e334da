//! The advice for a split member: one that belongs to another cluster than the quorum that still
//! lists it as a voter. This happens if etcd starts on a wiped node whose settings name no other
//! member, or if a backup is restored on one node only.

use super::{
    cluster_id_mismatch::peer_urls,
    context::{AdviceContext, has_recoverable_db},
    corrupt_alarm_steps::is_corrupt_alarm_active,
    divergence_steps::{member_name_list, save_stopped_member_task},
    intact_members::IntactMembers,
    node_commands::ClusterNodes,
    recover_command::recovery_output_name,
    replace_steps::add_replacement_steps,
    running_member_steps::member_snapshot_step,
    start_steps::add_start_steps,
    step::{Step, mark_as_fallback, set_condition, step},
    step_list::StepList,
};
use crate::{
    base::{finding::Code, ids::MemberId},
    keyspace::schema::members::Member,
    recovery::{
        diagnose::cluster::{
            choice::{
                best_state::{Choice, Recovery},
                final_checks::CheckedRecoveryDecision,
            },
            comparison::{
                baseline::Baseline,
                facts::Facts,
                survey::{Kinship, Survey},
            },
        },
        input_index::{InputIndex, PerInput},
    },
};

/// Returns the summary that names the split members, or `None` if there are none.
pub(super) fn summarize_split_members(context: &AdviceContext<'_>) -> Option<String> {
    let cluster = ClusterWithQuorum::find(context)?;
    let view = cluster.view(context);
    let split_ids = cluster.split_member_ids();
    let intact = IntactMembers::new(&view, view.quorum()?, &split_ids);

    let split_names = member_name_list(&view, &split_ids);
    let quorum_names = member_name_list(&view, &intact.voters);
    Some(match cluster.split_members.as_slice() {
        [only] if only.has_left_cluster => format!(
            "the member {split_names} has split off from {quorum_names} as a cluster of its own"
        ),
        [_] => format!("the member {split_names} is in a different cluster than {quorum_names}"),
        _ => format!("the members {split_names} are not in the same cluster as {quorum_names}"),
    })
}

/// Returns the steps that save the data of the split members, start the quorum, and rejoin them.
/// The `cluster_checks` follow, for a user who wants to keep other data. Returns `None` if there is
/// no split member, or if the quorum's data is not a state that the user could choose.
pub(super) fn plan_split_member_steps(
    nodes: &ClusterNodes<'_>,
    decision: &CheckedRecoveryDecision,
    cluster_checks: &[Step],
) -> Option<StepList> {
    let context = nodes.context;
    let cluster = ClusterWithQuorum::find(context)?;
    let choice = decision
        .recoveries_to_choose_from
        .iter()
        .find(|choice| cluster.inputs.contains(&choice.input_with_last_entry))?;
    let view = cluster.view(context);
    if is_corrupt_alarm_active(&view) {
        return None;
    }

    let mut next = StepList::default();
    let split_ids = cluster.split_member_ids();
    let split_names = member_name_list(&view, &split_ids);
    next.add_with_headline(
        &format!("save the data of {split_names}"),
        cluster.split_members.iter().map(|member| save_step(nodes, member.dir)),
    );

    // The start steps get the losses of this choice, so that they do not say that no data is lost.
    let recovery = Recovery { ledger: choice.ledger.clone(), ..Recovery::default() };
    let with_losses =
        CheckedRecoveryDecision { recovery: Some(recovery), ..CheckedRecoveryDecision::default() };
    let quorum = view.quorum()?;
    let intact = IntactMembers::new(&view, quorum, &split_ids);
    let quorum_nodes = ClusterNodes::new(&view, nodes.launch_settings);
    let mut rejoin = Vec::new();
    let start_summaries =
        add_start_steps(&quorum_nodes, &with_losses, quorum, &intact, &mut rejoin);
    add_replacement_steps(&quorum_nodes, quorum, &intact, &mut rejoin);

    let mut checks = cluster_checks.to_vec();
    set_condition(&mut checks, "only if you want to keep other data, or are unsure");
    if decision.obstacle.is_none() && cluster.loses_only_accidental_clusters(choice) {
        mark_as_fallback(&mut checks, "you want to keep the data of the other cluster");
        next.headline_actions.extend(start_summaries);
        next.headline_actions.push(format!("rejoin {split_names}"));
    } else {
        // The steps for a voter that is not among the inputs keep their own condition.
        let only_if = cluster.rejoin_condition(context);
        for unconditional_steps in rejoin.split_mut(|step| step.only_if.is_some()) {
            set_condition(unconditional_steps, &only_if);
        }
        next.headline_actions.push("choose which cluster to keep".to_owned());
    }

    next.steps.extend(rejoin);
    next.steps.extend(checks);
    Some(next)
}

/// Returns the step that saves the data of the split member in `dir`, whether or not it is running.
fn save_step(nodes: &ClusterNodes<'_>, dir: &Facts) -> Step {
    if dir.running {
        return member_snapshot_step(nodes, dir);
    }

    let output = format!("{}.db", recovery_output_name(nodes.context, dir));
    let why = format!(
        "save the data of {} as a snapshot. A rejoin does not copy its writes to the other members",
        dir.path.display()
    );
    step(why, nodes.context.command_line(&save_stopped_member_task(dir, output.into())))
}

/// A cluster that has quorum among the inputs, and at least one split member.
struct ClusterWithQuorum<'g> {
    inputs: &'g [InputIndex],
    /// The facts of all inputs, with those outside this cluster blanked. The dir of a split member
    /// has the id of its voter, so that the steps which replace that voter move this dir away.
    facts: Vec<Facts>,
    /// The comparison of the logs of this cluster alone.
    survey: Survey,
    /// The member of this cluster that raft's rules prefer, and how the other logs relate to it.
    baseline: Baseline,
    split_members: Vec<SplitMember<'g>>,
}

impl<'g> ClusterWithQuorum<'g> {
    /// Returns `None` unless the inputs belong to several clusters, of which exactly one has quorum
    /// and split members.
    fn find(context: &AdviceContext<'g>) -> Option<Self> {
        let Kinship::Clusters(clusters) = context.survey.kinship() else { return None };
        only_item(
            clusters.iter().filter_map(|(_, inputs)| Self::from_inputs(context.facts, inputs)),
        )
    }

    /// Compares the `inputs` of one cluster, and looks for its split members among the other data
    /// dirs. Returns `None` if it has no quorum or no split member, or if one has several dirs.
    fn from_inputs(all_facts: &'g [Facts], inputs: &'g [InputIndex]) -> Option<Self> {
        let mut facts = Vec::from_iter(all_facts.with_input_indexes().map(|(index, input)| {
            if inputs.contains(&index) { input.clone() } else { input.blanked() }
        }));
        let survey = Survey::new(&facts);
        let baseline = Baseline::new(&survey, &facts);
        let quorum = survey.quorum().filter(|quorum| quorum.majority)?;
        let newest_dir = all_facts.for_input(baseline.member?)?;

        let other_dirs = all_facts.with_input_indexes().filter(|(index, dir)| {
            !inputs.contains(index) && dir.is_data_dir() && has_recoverable_db(dir)
        });
        let split_members: Vec<SplitMember<'g>> = other_dirs
            .filter_map(|(index, dir)| SplitMember::recognize(index, dir, newest_dir))
            .filter(|member| quorum.conf.voters.contains(&member.id.0))
            .filter(|member| !quorum.here.contains(&member.id))
            .collect();

        // Of two dirs for one voter, the files do not show which one its node uses.
        let has_one_dir = |member: &SplitMember<'g>| {
            split_members.iter().filter(|other| other.id == member.id).count() == 1
        };
        if split_members.is_empty() || !split_members.iter().all(has_one_dir) {
            return None;
        }

        for member in &split_members {
            facts.for_input_mut(member.input)?.member = Some(member.id);
        }
        Some(Self { inputs, facts, survey, baseline, split_members })
    }

    /// Returns `context` as if the data of this cluster had been chosen.
    fn view<'v>(&'v self, context: &AdviceContext<'v>) -> AdviceContext<'v> {
        AdviceContext {
            facts: &self.facts,
            survey: &self.survey,
            log_overlaps: &self.baseline.overlaps,
            source: self.baseline.member,
            ..*context
        }
    }

    fn split_member_ids(&self) -> Vec<MemberId> {
        self.split_members.iter().map(|member| member.id).collect()
    }

    /// Whether every write that `choice` may lack was made in a cluster that etcd bootstrapped by
    /// accident. Only then do the files show which data the user wants.
    fn loses_only_accidental_clusters(&self, choice: &Choice) -> bool {
        let is_split_member =
            |input: InputIndex| self.split_members.iter().any(|member| member.input == input);
        let mut losses = choice.ledger.iter().filter(|line| line.is_possible_loss());

        self.split_members.iter().all(|member| member.was_bootstrapped_by_accident)
            && losses.all(|line| is_split_member(line.input_index))
    }

    /// Returns what the user must confirm before the split members give up their data and rejoin.
    fn rejoin_condition(&self, context: &AdviceContext<'_>) -> String {
        let mut only_if =
            format!("only if you want to keep the data of {}", context.path_list(self.inputs));

        // A stopped dir may be an old copy, and its node a working member of this cluster.
        let stopped = self.split_members.iter().filter(|member| !member.dir.running);
        let stopped_inputs = Vec::from_iter(stopped.map(|member| member.input));
        if !stopped_inputs.is_empty() {
            only_if += &format!(
                ", and no newer data dir has replaced {}",
                context.path_list(&stopped_inputs)
            );
        }
        only_if
    }
}

/// The data dir of another cluster that has the peer URL or the name of a member of the quorum's.
struct SplitMember<'g> {
    input: InputIndex,
    dir: &'g Facts,
    /// Its member id in the cluster that has quorum.
    id: MemberId,
    /// Whether its node ran in that cluster, and later as the only voter of another.
    has_left_cluster: bool,
    /// Whether it has left by bootstrapping an empty cluster, which is young and has fewer writes.
    /// A restore does not count, because it may be the first step of a deliberate rollback.
    was_bootstrapped_by_accident: bool,
}

impl<'g> SplitMember<'g> {
    /// Looks for `dir` in the member list of `quorum_dir`: by peer URL, or else by a unique name.
    fn recognize(input: InputIndex, dir: &'g Facts, quorum_dir: &Facts) -> Option<Self> {
        let (state, quorum_state) = (dir.state.as_ref()?, quorum_dir.state.as_ref()?);
        let (log, own_id) = (dir.log.as_ref()?, dir.member?);

        // etcd derives the id of an initial member from its peer URLs and the cluster token.
        let own_urls = peer_urls(dir, own_id).unwrap_or_default();
        let by_url = quorum_state.members.iter().find(|member| {
            member.id == own_id || member.peer_urls.iter().any(|url| own_urls.contains(url))
        });
        let has_name = |member: &&Member| dir.name() == Some(member.name.as_str());
        let member = by_url.or_else(|| only_item(quorum_state.members.iter().filter(has_name)))?;

        // A db only contains a member's client URLs after the member has started.
        let ran_in_cluster = by_url.is_some() && !member.client_urls.is_empty();
        let last_writes = state.written.not_before.zip(quorum_state.written.not_before);
        let ran_later =
            dir.running || last_writes.is_some_and(|(own, quorum)| own.time > quorum.time);
        let has_left_cluster = ran_in_cluster && ran_later && log.conf.voters.len() == 1;

        let was_bootstrapped_by_accident = has_left_cluster
            && log.restored.is_none()
            && dir.has(Code::NewlyFounded)
            && state.revision < quorum_state.revision;
        Some(Self { input, dir, id: member.id, has_left_cluster, was_bootstrapped_by_accident })
    }
}

/// Returns the only item of `items`, or `None` if there is none or more than one.
fn only_item<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    items.next().is_none().then_some(first)
}
