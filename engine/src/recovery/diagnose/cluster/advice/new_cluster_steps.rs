//! The steps that create a new cluster from the best state: recover, and start every member.

use std::path::Path;

use super::{
    cluster_id_mismatch::voters_with_other_cluster_id,
    context::AdviceContext,
    export_steps::{add_db_wal_conflict_steps, add_v2_export_step},
    node_commands::ClusterNodes,
    recover_command::{
        MIN_REVISION_BUMP, RestoredWithBumpFlag, recover_task, recovery_output_name,
    },
    roster::{MemberRoster, NewClusterMembers},
    step::{
        Step, mark_as_fallback, replace_for_unknown_node, replace_in_short_advice, set_condition,
        step,
    },
    task::{NodeAction, Task},
    wal_dir_steps::{lacks_wal, unset_wal_dir_instruction},
    words::{FILES_ARE_CURRENT, QUORUM_IS_LOST},
};
use crate::recovery::input_index::PerInput;
use crate::{
    base::{finding::counted, ids::MemberId, shell},
    keyspace::schema::members::Member,
    recovery::distribution::KubernetesDistribution,
    recovery::{
        diagnose::{
            Verdict,
            cluster::{
                choice::{
                    best_state::{Recovery, RecoveryRule},
                    final_checks::{CheckedRecoveryDecision, RecoveryObstacle},
                },
                comparison::{facts::Facts, given::RecoverySettings},
            },
        },
        start_command::Start,
    },
};

/// What the earlier steps assume about the old cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OldCluster {
    /// A quorum of its members can start on these files.
    CanStart,
    /// It may still be running without these members, which can then rejoin it.
    MayBeRunning,
    /// It has no quorum now, but regains it if the absent voters run and the intact ones start.
    MayRegainQuorum,
    /// No step starts or rejoins it.
    NotContinued,
}

/// Adds the steps that create a new cluster from `recovery_source`. If its db and WAL disagree,
/// they save both versions instead, and if it has no v3 keys, they only export any v2 keys. The
/// steps get a condition where the old cluster or better data may still exist. Returns a short
/// summary, or `None` if nothing can be recovered.
pub(super) fn add_recovery_steps(
    nodes: &ClusterNodes<'_>,
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
    recovery_source: &Facts,
    old_cluster: OldCluster,
    steps: &mut Vec<Step>,
) -> Option<String> {
    let context = nodes.context;
    let mut recovery_steps = Vec::new();
    let action = match (&decision.obstacle, &decision.recovery) {
        (Some(RecoveryObstacle::DbAndWalDisagree), _) => {
            add_db_wal_conflict_steps(context, recovery_source, &mut recovery_steps);
            "save the contents of the db and the WAL separately, then compare them"
        }
        (_, Some(recovery)) => {
            add_v2_export_step(context, recovery_source, &mut recovery_steps);
            let members = MemberRoster::decide_new_cluster_members(context, decision);
            let plan = NewClusterPlan {
                nodes,
                decision,
                user_options,
                recovery,
                recovery_source,
                old_cluster,
                members,
            };
            recovery_steps.extend(plan.steps());
            "recover a new cluster"
        }
        (Some(RecoveryObstacle::NoKeysWritten), _) => {
            add_v2_export_step(context, recovery_source, &mut recovery_steps);
            "export the keys of the v2 API"
        }
        _ => return None,
    };

    let mut summary = action.to_owned();
    if let Some(condition) = new_cluster_condition(context, decision, recovery_source, old_cluster)
    {
        if let StepPriority::FallbackIf(situation) = condition.priority {
            mark_as_fallback(&mut recovery_steps, situation);
        }
        set_condition(&mut recovery_steps, &condition.only_if);
        summary = format!("if {}, {action}", condition.summary);
    }
    steps.extend(recovery_steps);
    Some(summary)
}

/// The situation in which the user should create a new cluster.
struct RecoveryCondition {
    /// The situation for the headline, in a few words that follow "if".
    summary: &'static str,
    /// The whole condition, for the steps.
    only_if: String,
    priority: StepPriority,
}

/// Whether a new cluster is the main plan, or only a fallback.
#[derive(Clone, Copy)]
enum StepPriority {
    MainPlan,
    /// Earlier steps keep the old cluster. The text says when they cannot work, in a few words that
    /// follow "if".
    FallbackIf(&'static str),
}

/// Returns what the user must confirm before creating a new cluster, because the old one or better
/// data may still exist. Only the first condition that applies is returned.
fn new_cluster_condition(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    recovery_source: &Facts,
    old_cluster: OldCluster,
) -> Option<RecoveryCondition> {
    if old_cluster == OldCluster::CanStart {
        let summary = "the nodes are gone";
        let only_if = "only if the nodes are gone and these copies are all that is left".to_owned();
        return Some(RecoveryCondition {
            summary,
            only_if,
            priority: StepPriority::FallbackIf(summary),
        });
    }

    let is_backup_newer_than_members = decision
        .recovery
        .as_ref()
        .is_some_and(|recovery| recovery.rule == RecoveryRule::BackupNewerThanMembers);
    if recovery_source.is_backup_file && context.has_intact_quorum() && is_backup_newer_than_members
    {
        let only_if =
            "only if the nodes have no newer data dirs (these copies are outdated: the snapshot \
             contains writes that they are missing)"
                .to_owned();
        return Some(RecoveryCondition {
            summary: "the nodes have no newer data dirs",
            only_if,
            priority: StepPriority::MainPlan,
        });
    }

    if let Some(only_if) = same_backup_condition(context) {
        return Some(RecoveryCondition {
            summary: "both come from one backup",
            only_if,
            priority: StepPriority::MainPlan,
        });
    }

    let priority = if old_cluster == OldCluster::MayBeRunning {
        StepPriority::FallbackIf(QUORUM_IS_LOST)
    } else {
        StepPriority::MainPlan
    };
    if context.facts.iter().any(lacks_wal) {
        let only_if =
            format!("only if the missing WALs are lost for good{}", quorum_lost_clause(context));
        return Some(RecoveryCondition { summary: "the WALs are lost", only_if, priority });
    }
    if missing_voter_count(context) > 0 {
        let only_if =
            "only if the cluster has permanently lost too many voters to form a quorum".to_owned();
        return Some(RecoveryCondition {
            summary: "the other members are lost",
            only_if,
            priority,
        });
    }
    None
}

/// Returns a clause that adds "quorum is lost" to the condition for creating a new cluster, because
/// voters that are not among the inputs may still be running. The text is empty if no voter is
/// missing or there is only one.
pub(super) fn quorum_lost_clause(context: &AdviceContext<'_>) -> String {
    match context.membership().voters.len() {
        voters if voters > 1 && missing_voter_count(context) > 0 => {
            format!(", and too few of the {voters} voters are left for quorum")
        }
        _ => String::new(),
    }
}

/// Returns " with N keys" for a sentence about `recovery`, or an empty text if the number is
/// unknown.
pub(super) fn key_count_clause(recovery: &Recovery) -> String {
    recovery.keys.map(|keys| format!(" with {}", counted(keys, "key", "keys"))).unwrap_or_default()
}

/// Returns the condition to show when one restored member's WAL is replayed on the db of another
/// data dir that has no entry after the restore. Such a WAL fits any freshly restored db, but gives
/// correct data only if both came from the same backup. Returns `None` in all other cases.
fn same_backup_condition(context: &AdviceContext<'_>) -> Option<String> {
    let wal_and_db = context.db_and_wal?;
    let wal_input = context.facts.for_input(wal_and_db.wal_input)?;
    let db_input = context.facts.for_input(wal_and_db.db_input)?;

    let restore_index = wal_input.log.as_ref()?.restored?;
    let last_index_of_db_input = if wal_and_db.applies_own_wal_first {
        db_input.last_recoverable_entry()?.index
    } else {
        db_input.state.as_ref()?.consistent_index
    };
    let is_db_unchanged_since_restore = last_index_of_db_input <= restore_index;
    let may_be_other_backup = db_input.is_data_dir() && is_db_unchanged_since_restore;
    if !may_be_other_backup {
        return None;
    }

    let wal_path = wal_input.path.display();
    let db_path = db_input.path.display();
    Some(format!(
        "only if {db_path} was restored from the same backup as {wal_path}{} (otherwise, specify \
         that backup together with {wal_path})",
        quorum_lost_clause(context)
    ))
}

/// Counts the voters whose node has no data dir among the inputs. Without a membership from a raft
/// log, each data dir is assumed to be one voter, and backups alone give 0, because they say
/// nothing about the nodes.
fn missing_voter_count(context: &AdviceContext<'_>) -> usize {
    let voters_with_data_dir = match context.quorum() {
        Some(quorum) if !quorum.conf.voters.is_empty() => {
            let voters_among_inputs = quorum.here.len();
            voters_among_inputs + voters_with_other_cluster_id(context).len()
        }
        _ if context.has_only_backups() => return 0,
        _ => context.data_dirs().count(),
    };
    context.membership().voters.len().saturating_sub(voters_with_data_dir)
}

/// Builds the steps that write `recovery` and start a new cluster on it.
struct NewClusterPlan<'p> {
    nodes: &'p ClusterNodes<'p>,
    decision: &'p CheckedRecoveryDecision,
    user_options: &'p RecoverySettings,
    recovery: &'p Recovery,
    recovery_source: &'p Facts,
    old_cluster: OldCluster,
    members: NewClusterMembers,
}

impl NewClusterPlan<'_> {
    /// Returns the step that writes the recovered data, and then those that start a new cluster on
    /// it. k3s and RKE2 use their own restore. If the node's settings are known, the command prints
    /// the later steps itself.
    fn steps(&self) -> Vec<Step> {
        let context = self.nodes.context;
        let output_name = recovery_output_name(context, self.recovery_source);
        let bump = self.recovery.bump_revision.max(MIN_REVISION_BUMP);
        let task = recover_task(
            context,
            self.user_options,
            RestoredWithBumpFlag::AsUserTypedIt,
            &output_name,
            bump,
        );
        let command = context.command_line(&task);

        let mut recover = step(self.explain_recovery(bump), &command);
        recover.warns_of_loss =
            !self.recovery.left_out.is_empty() || !self.recovery.is_complete_and_intact();
        let mut steps = vec![recover];

        if let Some(distribution) = KubernetesDistribution::detect(context.facts) {
            steps.extend(distribution.restore_steps(format!("{output_name}.db").as_ref()));
            return steps;
        }

        let command_prints_start_steps = self.nodes.has_launch_settings();
        if !command_prints_start_steps {
            steps.extend(self.manual_start_steps(&output_name));
            replace_for_unknown_node(&mut steps, self.steps_for_unknown_node(&command));
        }
        if let Some(short_steps) = self.short_advice_steps(task, &command) {
            replace_in_short_advice(&mut steps, short_steps);
        }
        steps
    }

    /// Returns the explanation of the `recover` step in the full advice. `bump` is the number that
    /// the recovery adds to the revision.
    fn explain_recovery(&self, bump: u64) -> String {
        let data = self.describe_data();
        let completeness = self.describe_completeness();
        let fits_default_quota = self.recovery.fits_quota() && self.recovery.quota_assumed;
        let quota_note =
            if fits_default_quota { ". The data fits in etcd's default 2 GiB quota" } else { "" };
        let follow_up = self.follow_up_hint();
        format!(
            "recover {data} for a new cluster. {completeness}. The revision is bumped by {bump} \
             so that clients relist all keys instead of missing changes{quota_note}{follow_up}"
        )
    }

    /// Names the recovered data by its revision. If a salvage is offered too, the number of keys is
    /// added, so that the user can compare the two.
    fn describe_data(&self) -> String {
        let is_salvage_offered_too = self.decision.newer_partial_recovery.is_some();
        let key_count_for_comparison =
            if is_salvage_offered_too { key_count_clause(self.recovery) } else { String::new() };
        format!("the data at revision {}{key_count_for_comparison}", self.recovery.revision)
    }

    /// Returns the sentence that says which writes the recovered data has. It promises every
    /// acknowledged write only if the WALs prove that.
    fn describe_completeness(&self) -> String {
        let context = self.nodes.context;
        let recovery = self.recovery;
        if !recovery.left_out.is_empty() {
            return "The result is missing the data listed in the warnings".to_owned();
        }
        if !recovery.is_complete_and_intact() {
            return "The result may be missing the data listed in the warnings".to_owned();
        }

        let do_notes_list_unused_files =
            recovery.ledger.iter().any(|report| report.cause.is_only_assumed_harmless());
        if do_notes_list_unused_files {
            return String::from(
                "The result contains every write in these files, except those listed in the notes",
            );
        }

        let may_source_lack_writes = matches!(
            self.recovery_source.verdict(),
            Some(Verdict::RecoverableWithLoss | Verdict::SalvageOnly | Verdict::Empty)
        );
        let may_lack_writes = may_source_lack_writes || !recovery.omissions.is_empty();
        if context.recovers_all_acknowledged_entries() && !may_lack_writes {
            let has_several_voters =
                context.quorum().is_some_and(|quorum| quorum.conf.voters.len() > 1);
            return if has_several_voters {
                format!("No acknowledged write is lost, provided that {FILES_ARE_CURRENT}")
            } else {
                "No acknowledged write is lost".to_owned()
            };
        }

        let missing_voters = missing_voter_count(context);
        let is_quorum_intact = self.old_cluster == OldCluster::CanStart;
        if missing_voters > 0 && !is_quorum_intact {
            return format!(
                "The result contains every write in these files, but {} missing and may have \
                 received more writes. If you have other data dirs, specify them too",
                counted(missing_voters as u64, "voter is", "voters are")
            );
        }
        "The result contains every write in these files".to_owned()
    }

    /// Returns text to append which says that the command prints the later steps. It is empty
    /// unless the node's settings are known.
    fn follow_up_hint(&self) -> &'static str {
        if !self.nodes.has_launch_settings() {
            ""
        } else if self.members.voters.len() <= 1 {
            ". The command prints instructions for installing the data"
        } else {
            ". Run this command on each node with the same inputs and the node's own settings. It \
             prints the next steps"
        }
    }

    /// Returns the two steps for data dirs that may be copies: recover, and start the members. The
    /// second has no command, because the first prints the start commands.
    fn steps_for_unknown_node(&self, recover_command: &str) -> Vec<Step> {
        let context = self.nodes.context;
        let why_recover = format!(
            "recover {} for a new cluster. {}",
            self.describe_data(),
            self.describe_completeness()
        );
        let why_start = format!(
            "start each member on its node, as shown in the recovery output{}",
            describe_membership_changes(context, self.decision)
        );
        let mut recover = step(why_recover, recover_command);
        recover.writes_recovery = true;
        vec![recover, step(why_start, "").with_preparations(preparations_for_first_start(context))]
    }

    /// Returns the steps for the short advice: the `recover` command alone if its output is enough,
    /// or else a recovery on the nodes. Returns `None` if the short advice needs the manual steps
    /// too.
    fn short_advice_steps(&self, task: Task, recover_command: &str) -> Option<Vec<Step>> {
        let data = self.describe_data();
        let completeness = self.describe_completeness();

        let command_prints_the_rest =
            self.nodes.has_launch_settings() && self.members.voters.len() <= 1;
        let is_fallback = self.old_cluster == OldCluster::CanStart;
        if is_fallback || command_prints_the_rest {
            // The output of the command tells the user how to continue.
            let why = format!(
                "recover {data} for a new cluster. {completeness}{}",
                self.follow_up_hint()
            );
            return Some(vec![step(why, recover_command)]);
        }
        if !self.nodes.supports_node_commands() {
            return None;
        }

        let loss_hint = if self.recovery.is_complete_and_intact() {
            ""
        } else {
            ". You must explicitly accept any loss"
        };
        Some(self.in_place_recovery_steps(task, &format!("{data}. {completeness}{loss_hint}")))
    }

    /// Returns the steps in which etcdsnap acts on the nodes itself: stop all members, run the
    /// recovery `task` on one node to start a new cluster there, and let the others join it.
    fn in_place_recovery_steps(&self, mut task: Task, data_description: &str) -> Vec<Step> {
        let context = self.nodes.context;
        let roster = &self.members.roster;
        let voters = roster.sorted_by_name(self.members.voters.iter().copied());
        let has_several_voters = voters.len().max(context.membership().voters.len()) > 1;

        let mut steps = Vec::new();
        if has_several_voters {
            let why =
                format!("stop etcd on the nodes hosting {}", roster.display_name_list(&voters));
            let stop =
                self.nodes.node_command_step(&why, NodeAction::Stop, &roster.names_of(&voters));
            steps.push(stop.with_preparations(["power off any etcd node that you cannot reach"]));
        }

        if let Task::Recover { apply: installs_on_node, others_stopped, .. } = &mut task {
            *installs_on_node = true;
            *others_stopped = has_several_voters;
        }
        let first_member = self.member_to_bootstrap(&voters);
        let node = match first_member {
            Some(id) => format!("the node hosting {}", roster.display_name(id)),
            None => "one node".to_owned(),
        };
        let why =
            format!("start a new cluster on {node} using {data_description} from these files");
        steps.push(step(why, context.command_line(&task)).on_node());

        if voters.len() > 1 {
            steps.push(self.join_other_nodes_step(first_member, &voters));
        }
        if context.has_only_backups() {
            set_condition(&mut steps, "only if the cluster has lost quorum or its data");
        }
        steps
    }

    /// Returns the voter on whose node the new cluster starts: the one whose settings are known, or
    /// else that of the recovery source. The recovery also reads the data dir of its node, which
    /// must not be on another timeline.
    fn member_to_bootstrap(&self, voters: &[MemberId]) -> Option<MemberId> {
        match self.nodes.launch_settings {
            Some(settings) => voters
                .iter()
                .copied()
                .find(|id| Some(self.members.roster.name(*id)) == settings.member_name),
            None => self.nodes.context.recovery_source()?.member.filter(|id| voters.contains(id)),
        }
    }

    /// Returns the step that joins the other nodes to the new cluster of `first_member`. If its
    /// client URL is unknown, the user must fill that in.
    fn join_other_nodes_step(&self, first_member: Option<MemberId>, voters: &[MemberId]) -> Step {
        let roster = &self.members.roster;
        let url = roster.client_urls(first_member.as_slice()).concat().into_iter().next();
        let mut why =
            "join the other nodes to the new cluster, one at a time. This command moves the old \
             data away"
                .to_owned();
        if url.is_none() {
            why += ". Replace URL with the client URL of the new cluster";
        }
        let rejoin = NodeAction::Rejoin(url.or_else(|| Some("URL".to_owned())));
        self.nodes.node_command_step(&why, rejoin, &roster.names_of(voters))
    }

    /// Returns a step with the etcd command line for each voter of the new cluster. Only the first
    /// lists the preparations and the membership changes.
    fn manual_start_steps(&self, output_dir: &str) -> Vec<Step> {
        let context = self.nodes.context;
        let NewClusterMembers { roster, voters } = &self.members;
        let initial_cluster = roster.initial_cluster(voters);
        let nodes = roster.nodes_of(voters);
        let all_members: Vec<Member> = roster.members_with_unique_names().collect();
        let mut start_command = Start::new(&nodes, &all_members, &initial_cluster);
        start_command.db_bytes = self.recovery.db_bytes;

        let mut first_step_preparations = preparations_for_first_start(context);
        let mut first_step_membership_note = describe_membership_changes(context, self.decision);
        let mut steps = Vec::new();
        for node in &nodes {
            let data_dir = Path::new(output_dir).join(&node.name);
            let display_name = roster.display_name(node.id);
            let membership_note = std::mem::take(&mut first_step_membership_note);
            let why = format!(
                "start {display_name} on its node, with a copy of {} as its data dir. Use the \
                 node's own unit or manifest, or this command{membership_note}",
                data_dir.display()
            );
            let wal_dir = None;
            let arguments =
                start_command.words(node, &data_dir, wal_dir, self.user_options.quota_bytes);
            steps.push(
                step(why, shell::line(arguments))
                    .with_preparations(std::mem::take(&mut first_step_preparations)),
            );
        }
        steps
    }
}

/// Returns what the user must do on the old nodes before the first new member starts.
fn preparations_for_first_start(context: &AdviceContext<'_>) -> Vec<&'static str> {
    let mut actions = vec![
        "stop etcd on every node of the old cluster",
        "move the old data dir away on every node",
    ];
    if context.has_separate_wal_dir() {
        actions.push("move the old WAL dir away too, or etcd will apply the old WAL again");
    }
    // A recovered data dir contains its own WAL, so the user may also have to remove --wal-dir.
    actions.extend(unset_wal_dir_instruction(context));
    actions
}

/// Returns sentences to append to a step, one for each way in which the new cluster's members
/// differ from the old ones. The text is empty if they are the same.
fn describe_membership_changes(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> String {
    let mut sentences = String::new();
    let old_membership = MemberRoster::new(context).collect_old_membership(context, decision);
    let new_membership = old_membership.default_new_membership();
    for change in new_membership.changes() {
        sentences += &format!(". In the new cluster, {change}");
    }
    sentences
}
