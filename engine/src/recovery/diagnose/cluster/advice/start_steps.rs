//! The steps that start an intact quorum on its own data dirs.

use super::{
    context::{AdviceContext, ComparedInput, files_to_move_before_start, has_warning},
    intact_members::{IntactMembers, startable_data_dir},
    move_steps::{USE_ORIGINAL_DIR_HINT, move_files_aside_command},
    node_commands::ClusterNodes,
    roster::MemberRoster,
    step::{Step, replace_for_unknown_node, step},
    words::FILES_ARE_CURRENT,
};
use crate::{
    base::{
        finding::{Code, joined_with_and},
        ids::MemberId,
        shell,
    },
    recovery::{
        diagnose::{
            MissingPermission,
            cluster::{
                choice::final_checks::CheckedRecoveryDecision,
                comparison::{facts::Facts, survey::Quorum},
            },
        },
        input_index::InputIndex,
    },
};

/// How many entries a follower can be behind without a reason to suspect an older copy.
const MAX_NORMAL_LAG: u64 = 100;

/// Adds the steps that start the stopped members of the `intact` quorum. Where needed, steps to
/// free disk space or move damaged files away come first. Returns a summary, which is empty if no
/// member needs starting.
pub(super) fn add_start_steps(
    nodes: &ClusterNodes<'_>,
    decision: &CheckedRecoveryDecision,
    quorum: &Quorum,
    intact: &IntactMembers,
    steps: &mut Vec<Step>,
) -> Vec<String> {
    let context = nodes.context;
    let stopped_members = intact.stopped(context);
    if stopped_members.is_empty() {
        return Vec::new();
    }

    let voter_count = quorum.conf.voters.len();
    let loss_caveat = possible_loss_caveat(context, decision);
    let loss_statement =
        describe_expected_loss(context, intact, voter_count, loss_caveat.as_deref());
    let mut builder = StartStepBuilder {
        nodes,
        roster: MemberRoster::new(context),
        steps,
        is_single_voter: voter_count == 1,
        is_lossless: loss_caveat.is_none(),
        pending_loss_note: format!(
            "{}. {loss_statement}",
            describe_intact_quorum(context, intact, voter_count)
        ),
    };

    let mut action_summaries = Vec::new();
    if let Some(preparation) = builder.most_urgent_preparation(&stopped_members) {
        builder.plan_preparation(preparation);
        action_summaries.push(preparation.summary().to_owned());
    }

    let mut repairs_permissions = false;
    let first_step = builder.steps.len();
    for (position, &id) in stopped_members.iter().enumerate() {
        if let Some(repair) = builder.repair_permissions_step(id) {
            builder.steps.push(repair);
            repairs_permissions = true;
        }
        builder.add_move_damaged_files_step(id);
        let is_first_member = position == 0;
        builder.add_start_step(id, is_first_member);
    }

    // Repairs lie between the start steps, so the combined step replaces the last one.
    let start_all = builder.start_all_at_once_step(&stopped_members, &loss_statement);
    if let Some(last_start_step) = builder.steps.last_mut() {
        last_start_step.replacement_in_short_advice = Some(vec![start_all]);
    }

    let start_steps = &mut builder.steps[first_step..];
    let needs_no_repairs = start_steps.len() == stopped_members.len();
    if needs_no_repairs && stopped_members.len() > 1 {
        let names = builder.roster.display_name_list(&stopped_members);
        let why = format!(
            "start {names} on their nodes, at the same time{}. {loss_statement}",
            nodes.static_pod_hint()
        );
        let start_all = nodes.start_step(&why, &builder.roster.names_of(&stopped_members));
        replace_for_unknown_node(start_steps, vec![start_all]);
    }

    if repairs_permissions {
        action_summaries.push("repair the permissions".to_owned());
    }
    action_summaries.push(builder.summarize_start(&stopped_members));
    action_summaries
}

/// What the user must do before starting the members.
#[derive(Clone, Copy)]
enum StartPreparation<'f> {
    FreeDiskSpace { data_dir: &'f Facts },
    MoveDamagedFiles,
    TurnOffDisasterRecovery,
    CheckTornWal,
}

impl StartPreparation<'_> {
    fn summary(self) -> &'static str {
        match self {
            Self::FreeDiskSpace { .. } => "free 64 MB or more",
            Self::MoveDamagedFiles => "move the damaged files away",
            Self::TurnOffDisasterRecovery => "turn ETCD_DISASTER_RECOVERY off",
            Self::CheckTornWal => "check that the WAL is complete",
        }
    }
}

/// Appends the steps that repair and start the stopped members of an intact quorum.
struct StartStepBuilder<'b> {
    nodes: &'b ClusterNodes<'b>,
    roster: MemberRoster,
    steps: &'b mut Vec<Step>,
    is_single_voter: bool,
    /// Whether the files give no reason to qualify the statement that no data is lost.
    is_lossless: bool,
    /// The text that says whether data may be lost. The first step that shows it takes it, so that
    /// the user reads it once.
    pending_loss_note: String,
}

impl<'b> StartStepBuilder<'b> {
    /// Returns the first thing that the user must do before starting `members`, if there is any.
    fn most_urgent_preparation(&self, members: &[MemberId]) -> Option<StartPreparation<'b>> {
        let context = self.nodes.context;
        let data_dirs = || members.iter().filter_map(|id| startable_data_dir(context, *id));

        if let Some(data_dir) = data_dirs().find(|dir| dir.has(Code::DiskFull)) {
            Some(StartPreparation::FreeDiskSpace { data_dir })
        } else if data_dirs().any(|dir| !files_to_move_before_start(dir).is_empty()) {
            Some(StartPreparation::MoveDamagedFiles)
        } else if self.nodes.are_bitnami_containers {
            Some(StartPreparation::TurnOffDisasterRecovery)
        } else if self.is_single_voter && data_dirs().any(|dir| has_warning(dir, Code::TornWal)) {
            Some(StartPreparation::CheckTornWal)
        } else {
            None
        }
    }

    /// Adds the step for `preparation` if it is a full disk. Damaged files are moved before each
    /// member's start instead, and the note on data loss is dropped if the summary has it already.
    fn plan_preparation(&mut self, preparation: StartPreparation<'_>) {
        let summary_says_no_loss = self.is_single_voter && self.is_lossless;
        match preparation {
            StartPreparation::FreeDiskSpace { data_dir } => self.add_free_disk_space_step(data_dir),
            StartPreparation::MoveDamagedFiles if summary_says_no_loss => {
                self.pending_loss_note.clear();
            }
            StartPreparation::MoveDamagedFiles
            | StartPreparation::TurnOffDisasterRecovery
            | StartPreparation::CheckTornWal => {}
        }
    }

    fn add_free_disk_space_step(&mut self, data_dir: &Facts) {
        let data_loss_note = std::mem::take(&mut self.pending_loss_note);
        let why = format!(
            "free at least 64 MB on the disk of each member before you start etcd. Do not remove \
             any file from a data dir. This command shows the free space{data_loss_note}"
        );
        let wal_dir = data_dir.wal_dir.as_ref().unwrap_or(&data_dir.path);
        let command = shell::line(["df".as_ref(), "-h".as_ref(), &*shell::operand(wal_dir)]);
        self.steps.push(step(why, command));
    }

    /// Returns the step that gives etcd's user access to the files of member `id`, if it lacks
    /// that.
    fn repair_permissions_step(&self, id: MemberId) -> Option<Step> {
        let data_dir = startable_data_dir(self.nodes.context, id)?;
        if !data_dir.has(Code::FileOwner) {
            return None;
        }

        let missing_permission =
            MissingPermission::find_for_dir_owner(&data_dir.path, data_dir.wal_dir.as_deref())?;
        let display_name = self.roster.display_name(id);
        let why = format!(
            "give etcd's user access to its files on {display_name}'s node. {USE_ORIGINAL_DIR_HINT}"
        );
        Some(step(why, missing_permission.command))
    }

    /// Adds the step that renames the files which keep member `id` from starting, if there are any.
    fn add_move_damaged_files_step(&mut self, id: MemberId) {
        let Some(data_dir) = startable_data_dir(self.nodes.context, id) else { return };
        let files_to_move = files_to_move_before_start(data_dir);
        let is_only_db = matches!(files_to_move, [file] if file.ends_with("db"));
        let files = match files_to_move {
            [] => return,
            [_] if is_only_db => "the db",
            [_] => "this file",
            _ => "these files",
        };
        let rebuilt = if is_only_db { "the db" } else { "what it needs" };

        let display_name = self.roster.display_name(id);
        let data_loss_note = std::mem::take(&mut self.pending_loss_note);
        let why = format!(
            "move {files} away on {display_name}'s node. {USE_ORIGINAL_DIR_HINT}. etcd rebuilds \
             {rebuilt} from the WAL when it starts{data_loss_note}"
        );
        self.steps.push(step(why, move_files_aside_command(files_to_move)));
    }

    /// Adds the step that starts member `id`. The short advice omits it, and starts all members in
    /// one step instead.
    fn add_start_step(&mut self, id: MemberId, is_first_member: bool) {
        let blocks_until_quorum = !self.is_single_voter && !self.nodes.are_bitnami_containers;
        let blocking_hint = if is_first_member && blocks_until_quorum {
            ". The command blocks until quorum is reached, so do not wait for it"
        } else {
            ""
        };

        let display_name = self.roster.display_name(id);
        let data_loss_note = std::mem::take(&mut self.pending_loss_note);
        let why = format!(
            "start {display_name} on its node with its original data \
             dir{}{blocking_hint}{data_loss_note}",
            self.nodes.static_pod_hint()
        );
        self.steps
            .push(self.nodes.start_step(&why, &[self.roster.name(id)]).omitted_from_short_advice());
    }

    /// Returns the step of the short advice that starts all `members`.
    fn start_all_at_once_step(&self, members: &[MemberId], loss_statement: &str) -> Step {
        let timing = if members.len() > 1 { ", at the same time" } else { "" };
        let why = format!("{}{timing}. {loss_statement}", self.summarize_start(members));
        self.nodes.short_start_step(&why, &self.roster.names_of(members))
    }

    fn summarize_start(&self, members: &[MemberId]) -> String {
        let nodes = if members.len() == 1 { "its node" } else { "their nodes" };
        format!("start {} on {nodes}", self.roster.display_name_list(members))
    }
}

/// Returns a sentence to append which says that enough voters are intact for a quorum. The text is
/// empty if there is only one voter.
fn describe_intact_quorum(
    context: &AdviceContext<'_>,
    intact: &IntactMembers,
    voter_count: usize,
) -> String {
    if voter_count == 1 {
        return String::new();
    }

    let has_damaged_files = context.count_damaged_members(&intact.voters) > 0
        || context.must_move_damaged_files(&intact.voters);
    if has_damaged_files {
        format!(
            ". {} of {voter_count} voters have all their data, which is enough for quorum",
            intact.voters.len()
        )
    } else {
        format!(
            ". {} of {voter_count} voters are intact, which is enough for quorum",
            intact.voters.len()
        )
    }
}

/// Returns the sentence that says whether starting the `intact` members loses data. It is
/// `loss_caveat` if there is one, and names the dirs that lag so far that they may be old copies.
fn describe_expected_loss(
    context: &AdviceContext<'_>,
    intact: &IntactMembers,
    voter_count: usize,
    loss_caveat: Option<&str>,
) -> String {
    let statement = match loss_caveat {
        Some(caveat) => caveat,
        // A young cluster may have replaced a wiped one.
        None if context.has_finding(Code::NewlyFounded) => {
            "No data written since the bootstrap is lost"
        }
        None => "No data is lost",
    };

    let far_behind: Vec<String> = context
        .trusted_dirs_of(&intact.voters)
        .iter()
        .filter(|dir| dir.overlap.behind.is_some_and(|entries| entries > MAX_NORMAL_LAG))
        .map(|dir| context.path(dir.index))
        .collect();
    let reservation = match far_behind.as_slice() {
        // The files alone cannot rule this out.
        [] if voter_count > 1 && loss_caveat.is_none() => {
            format!(", provided that {FILES_ARE_CURRENT}")
        }
        [] => String::new(),
        [path] => {
            format!(", unless {path} is an outdated copy (it is far behind the other members)")
        }
        paths => format!(
            ", unless one of {} is an outdated copy (they are far behind the other members)",
            joined_with_and(paths)
        ),
    };
    format!("{statement}{reservation}")
}

/// Returns the sentence that qualifies "No data is lost" in the advice to start the intact members.
/// Only the first reservation that applies is given. `None` means that the files give no cause for
/// one.
pub(super) fn possible_loss_caveat(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Option<String> {
    if !decision.is_recovery_complete() {
        return Some("The writes listed in the warnings may be missing".to_owned());
    }

    let outdated_copies: Vec<InputIndex> =
        context.inputs().filter(ComparedInput::is_outdated_copy).map(|input| input.index).collect();
    if !outdated_copies.is_empty() {
        // Dirs are usually copied together.
        return Some(format!(
            "The data in {} is outdated. No data is lost, provided that the other data dirs are \
             current",
            context.path_list(&outdated_copies)
        ));
    }

    let any_input_warns_of =
        |code: Code| context.facts.iter().any(|input| has_warning(input, code));
    let was_forced_new_cluster = context
        .facts
        .iter()
        .any(|input| input.log.as_ref().is_some_and(|log| log.forced.is_some()));
    let caveat = if any_input_warns_of(Code::UnsyncedWal) {
        "No data is lost if the zeros in the WAL were caused by a power cut"
    } else if any_input_warns_of(Code::TornWal) {
        "No data is lost if the WAL was copied completely. However, the last WAL file is shorter \
         than expected"
    } else if any_input_warns_of(Code::RefusedTxn) {
        "No data is lost, but see the warning about a refused transaction"
    } else if was_forced_new_cluster {
        "No data written since --force-new-cluster is lost"
    } else {
        return None;
    };
    Some(caveat.to_owned())
}
