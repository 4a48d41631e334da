//! Finds what the node would lose by starting on the new data of `--apply`.

use std::path::PathBuf;

use etcdsnap_engine::{
    internal::node::{Relation, Voter},
    jobs::doctor::Line,
};

use super::{
    apply::require_others_stopped_flag,
    old_dirs::{OldDirRisk, ReplacementData, data_dir_of},
    only_copy::save_step,
    types::{PlanRefusal, RefusalKind},
};
use crate::node::{
    IgnoredDir, NodeRequest, Observation, Verb,
    observation::{DirComparison, name_of},
};

pub const KEY_FILE_MISMATCH: &str = "this node's CA or key files do not match the data being restored, so nothing was changed. Restore the matching files (with `restore --node-files`, if a backup includes them), or add --accept-loss";

/// What the engine has found out about the new data of `--apply`.
#[derive(Clone, Debug, Default)]
pub struct NewDataFacts {
    /// The newest revision of its inputs.
    pub revision: i64,
    /// The other voters that an input lists.
    pub other_voters: Vec<Voter>,
    /// Whether an input lists a voter at one of this node's peer URLs.
    pub lists_this_node: bool,
    pub has_kubernetes: bool,
    /// Whether the current data has a Kubernetes cluster, whose API servers may run elsewhere.
    pub current_data_has_kubernetes: bool,
    /// What the v2 store of the input holds, in words.
    pub v2_content: Option<String>,
    pub release: Option<Line>,
    /// The losses that the engine has found.
    pub losses: Vec<DataLoss>,
    pub old_dir_comparisons: Vec<DirComparison>,
}

/// Something that the user must accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataLoss {
    pub kind: LossKind,
    pub text: String,
}

impl DataLoss {
    fn needs_acceptance(&self) -> bool {
        self.kind != LossKind::MissingWal
    }
}

/// The kind of a loss, without the numbers that grow while etcd runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LossKind {
    IncompleteRecovery(String),
    /// A data dir has no WAL that reaches its db, and perhaps no later write. No flag is needed for
    /// that, but the exit code is 1.
    MissingWal,
    KeyFileMismatch,
    NoKubernetes,
    /// The input has keys of the v2 API, which the new data lacks.
    V2,
    /// The running etcd has later writes in a db that is not in its data dir.
    UnsavedWrites,
    WritesSinceBootstrap,
    /// An old dir or a copy of a db that `recover` can take as an input.
    OldDir(PathBuf),
    /// An old dir whose timeline has diverged from that of the current data.
    ForkedDir,
}

/// What starting on the new data would lose.
#[derive(Debug, Default)]
pub struct LossAssessment {
    pub losses: Vec<DataLoss>,
    pub warnings: Vec<String>,
    /// The old dirs whose writes the user gives up by agreeing.
    pub dirs_to_ignore_after_consent: Vec<IgnoredDir>,
}

/// Returns whether the user asks to go back to an earlier state. A restore on a node without data
/// is no rollback.
pub fn is_deliberate_rollback(node: &Observation, request: &NodeRequest) -> bool {
    let has_data = !node.has_lost_data() && !node.is_unused_bootstrap();
    let restores_backup = request.verb == Verb::Restore && !node.inputs.includes_own_data_dir;
    request.selects_past_or_partial_state || (restores_backup && has_data)
}

/// Returns whether `recover` reads the deleted db of the running etcd once that has stopped.
pub fn reads_deleted_db(node: &Observation, request: &NodeRequest) -> bool {
    request.verb == Verb::Recover && node.has_deleted_db_open()
}

/// Returns whether the node's own data dir is an input of the new data.
pub fn reads_own_data_dir(node: &Observation, request: &NodeRequest) -> bool {
    if request.verb != Verb::Recover {
        return node.inputs.includes_own_data_dir;
    }

    // The deleted db has all writes, and the files in the data dir may not fit together.
    if reads_deleted_db(node, request) {
        return false;
    }

    // A cluster that etcd has bootstrapped by itself must not compete with the other inputs.
    let has_other_inputs = request.inputs.len() > usize::from(node.inputs.includes_own_data_dir);
    let is_unwanted_cluster = node.fresh_bootstrap.is_some()
        && (node.is_unused_bootstrap() || node.was_bootstrapped_by_accident());
    if has_other_inputs && is_unwanted_cluster {
        return false;
    }
    node.data.has_db || node.data.has_log
}

/// Collects all that the node would lose by starting on `new_data`. Refuses if other voters of the
/// inputs may still run.
pub fn assess_losses(
    node: &Observation,
    request: &NodeRequest,
    new_data: &NewDataFacts,
) -> Result<LossAssessment, PlanRefusal> {
    // Data without Kubernetes is probably the backup of another etcd. The user should hear of that
    // before being asked to stop its members.
    let kubernetes_loss = find_kubernetes_loss(node, new_data);
    let reports_wrong_backup_first = kubernetes_loss.is_some() && !request.accepts_loss;
    if !reports_wrong_backup_first {
        require_input_voters_stopped(node, request, new_data)?;
    }

    let mut losses = new_data.losses.clone();
    losses.extend(kubernetes_loss);
    losses.extend(find_v2_loss(new_data));
    losses.extend(find_unsaved_writes(node, request, new_data));
    losses.extend(find_bootstrap_loss(node, request));

    let mut assessment = LossAssessment { losses, ..LossAssessment::default() };
    assessment.add_old_dirs_at_risk(node, request, new_data);

    let is_from_older_release =
        new_data.release.is_some() && new_data.release < node.etcd_minor_version();
    if is_from_older_release && !new_data.other_voters.is_empty() {
        assessment.warnings.push("the old cluster ran an earlier etcd release than this node: upgrade the other members so that they can rejoin".to_owned());
    }
    Ok(assessment)
}

pub fn require_input_voters_stopped(
    node: &Observation,
    request: &NodeRequest,
    new_data: &NewDataFacts,
) -> Result<(), PlanRefusal> {
    let names = Vec::from_iter(new_data.other_voters.iter().map(name_of));
    require_others_stopped_flag(&names, "an input", node, request)
}

fn find_kubernetes_loss(node: &Observation, new_data: &NewDataFacts) -> Option<DataLoss> {
    let is_used_by_kubernetes =
        node.settings.serves_kubernetes || new_data.current_data_has_kubernetes;
    if new_data.has_kubernetes || !is_used_by_kubernetes {
        return None;
    }

    let text = "Kubernetes uses this etcd, but the new data does not contain a Kubernetes cluster";
    Some(DataLoss { kind: LossKind::NoKubernetes, text: text.to_owned() })
}

fn find_v2_loss(new_data: &NewDataFacts) -> Option<DataLoss> {
    let content = new_data.v2_content.as_ref()?;
    let text = format!(
        "the new cluster will not contain {content} from the v2 API: save the v2 data with `etcdsnap export-v2`"
    );
    Some(DataLoss { kind: LossKind::V2, text })
}

/// Finds the writes that the new data lacks, and that the running etcd has only in a db outside its
/// data dir.
fn find_unsaved_writes(
    node: &Observation,
    request: &NodeRequest,
    new_data: &NewDataFacts,
) -> Option<DataLoss> {
    let local = node.local_etcd.status()?;
    let reads_wal_in_use = request.verb == Verb::Recover && node.data.is_running;
    if (node.data.has_db && !node.serves_unsaved_db())
        || (reads_wal_in_use && node.is_saved_in_snapshot())
        || local.revision <= new_data.revision
        || reads_deleted_db(node, request)
    {
        return None;
    }

    let text = format!(
        "etcd serves revision {} from a db that is not in {}, and the new data lacks the writes after \
             revision {}",
        local.revision,
        node.settings.data_dir.display(),
        new_data.revision
    );
    Some(DataLoss { kind: LossKind::UnsavedWrites, text })
}

/// Finds the client writes to a freshly bootstrapped cluster, if a recovery does not read that
/// cluster's data.
fn find_bootstrap_loss(node: &Observation, request: &NodeRequest) -> Option<DataLoss> {
    let bootstrap = node.bootstrap_with_client_writes()?;
    let keeps_current_writes = reads_deleted_db(node, request) || reads_own_data_dir(node, request);
    if request.verb != Verb::Recover || keeps_current_writes {
        return None;
    }

    let text = format!(
        "clients have written to the cluster that etcd bootstrapped automatically. That cluster's data will be moved to another directory. Its keys include: {}",
        bootstrap.keys.join(" ")
    );
    Some(DataLoss { kind: LossKind::WritesSinceBootstrap, text })
}

impl NewDataFacts {
    fn as_replacement_data(
        &self,
        node: &Observation,
        request: &NodeRequest,
    ) -> ReplacementData<'_> {
        let includes_own_data = reads_own_data_dir(node, request);
        let newest_input_time = node.inputs.newest_write_time.unwrap_or_default();
        let is_recovery_incomplete =
            self.losses.iter().any(|loss| matches!(loss.kind, LossKind::IncompleteRecovery(_)));

        ReplacementData {
            display_name: "the new data",
            revision: self.revision,
            last_write_time: if includes_own_data { node.now } else { newest_input_time },
            comparisons: &self.old_dir_comparisons,
            // If a part of the current data cannot be recovered, an earlier copy may still have it.
            covers_current_data: includes_own_data && !is_recovery_incomplete,
            is_deliberate_rollback: is_deliberate_rollback(node, request),
            is_joined_cluster: false,
        }
    }
}

impl LossAssessment {
    /// Adds each old dir that may have writes which the new data lacks. Only for `recover`, which
    /// promises to keep all writes, can that be a loss. Otherwise, it is a warning.
    fn add_old_dirs_at_risk(
        &mut self,
        node: &Observation,
        request: &NodeRequest,
        new_data: &NewDataFacts,
    ) {
        let replacement = new_data.as_replacement_data(node, request);

        for OldDirRisk { dir, text, needs_consent } in node.old_dirs_at_risk(&replacement) {
            // The recovery itself accounts for every write of its inputs.
            let is_read_via_proc = dir.is_running && reads_deleted_db(node, request);
            let is_input = request.inputs.iter().any(|input| dir.path.starts_with(input));
            let is_covered_by_recovery = is_read_via_proc || is_input;
            if is_covered_by_recovery {
                continue;
            }

            let must_keep_all_writes = request.verb == Verb::Recover;
            let is_loss = needs_consent && must_keep_all_writes;
            if is_loss || replacement.is_deliberate_rollback {
                self.dirs_to_ignore_after_consent.push(IgnoredDir::of(dir));
            }

            let conflicts_with_an_input =
                dir.relation == Relation::Forked && reads_own_data_dir(node, request);
            if !is_loss {
                self.warnings.push(text);
            } else if conflicts_with_an_input {
                self.losses.push(DataLoss { kind: LossKind::ForkedDir, text });
            } else {
                let kind = LossKind::OldDir(data_dir_of(dir).to_owned());
                self.losses.push(DataLoss { kind, text });
            }
        }
    }

    /// Refuses if there are losses and the request lacks `--accept-loss`. If an old dir has the
    /// missing writes, it suggests that dir as a further input. A dry run only shows the losses.
    pub fn require_accepted(
        &self,
        node: &Observation,
        request: &NodeRequest,
    ) -> Result<(), PlanRefusal> {
        let needs_acceptance = self.losses.iter().any(DataLoss::needs_acceptance);
        if !needs_acceptance || request.accepts_loss || request.is_dry_run {
            return Ok(());
        }

        let mut command_with_old_dirs = request.as_interactive_command();
        for loss in &self.losses {
            if let LossKind::OldDir(path) = &loss.kind
                && !command_with_old_dirs.operands.contains(path)
            {
                command_with_old_dirs.operands.push(path.clone());
            }
        }
        if command_with_old_dirs.operands.len() > request.inputs.len() {
            let message = "an old data dir or a copy of a db may contain writes that are missing from the new data, so nothing was changed. Pass it to `recover` too";
            return Err(
                PlanRefusal::new(RefusalKind::DataLoss, message).suggest(command_with_old_dirs)
            );
        }

        let mut refusal = PlanRefusal::new(RefusalKind::DataLoss, self.refusal_message());
        if self.has_loss(&LossKind::UnsavedWrites) {
            refusal.next_step = Some(save_step(node, request));
        }
        Err(refusal)
    }

    fn has_loss(&self, kind: &LossKind) -> bool {
        self.losses.iter().any(|loss| loss.kind == *kind)
    }

    /// Returns the message for the most important kind of loss.
    fn refusal_message(&self) -> &'static str {
        if self.has_loss(&LossKind::NoKubernetes) {
            "this command would replace Kubernetes data with non-Kubernetes data, so nothing was changed: select a different etcd instance with --unit or --manifest, or add --accept-loss"
        } else if self.has_loss(&LossKind::KeyFileMismatch) {
            KEY_FILE_MISMATCH
        } else if self.has_loss(&LossKind::ForkedDir) {
            "an old data dir and the current one each contain writes that are missing from the other. They cannot be merged, so nothing was changed. Add \
             --accept-loss to keep the current data. The old data dir is not deleted, and `etcdsnap diff` shows the differences"
        } else if self.has_loss(&LossKind::V2) {
            "the new data does not contain the v2 keys, so nothing was changed. Save the keys with `etcdsnap export-v2`, then add --accept-loss"
        } else {
            "the new data has known or possible data loss, so nothing was changed. Specify more inputs or add --accept-loss"
        }
    }

    /// Returns whether there are new losses, and refuses if the user cannot accept them.
    /// `previewed_losses` is `None` if there was no preview.
    pub fn has_new_losses_to_show(
        &self,
        previewed_losses: Option<&[DataLoss]>,
        request: &NodeRequest,
    ) -> Result<bool, PlanRefusal> {
        let known_losses = previewed_losses.unwrap_or_default();
        if self.losses.iter().all(|loss| known_losses.contains(loss) || !loss.needs_acceptance()) {
            return Ok(false);
        }

        let is_of_known_kind =
            |loss: &DataLoss| known_losses.iter().any(|known| known.kind == loss.kind);
        let has_new_kind = previewed_losses.is_some() && !self.losses.iter().all(is_of_known_kind);
        let is_accepted_by_flag = request.accepts_loss && !has_new_kind;
        if request.skips_prompt && !is_accepted_by_flag {
            return Err(PlanRefusal::new(
                RefusalKind::DataLoss,
                "after the node was stopped, etcdsnap detected known or possible data loss that was not listed in the plan",
            ));
        }
        Ok(true)
    }
}
