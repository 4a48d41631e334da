//! `restore --apply` and `recover --apply`: make this node a cluster of its own, with new data.
//!
//! The new data is *staged* first, which means that it is written next to the node's `member`
//! directory. It is checked again after etcd has stopped, before it replaces the old data.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    finding::counted,
    internal::node::{Node, OldDir, Order},
};

use super::{
    going_back, machine,
    next_data::{NextData, Source},
    no_state::NoState,
};
use crate::{
    args::Connection,
    context::Context,
    exit::Answer,
    node::{
        Action, Console, Host, Observation, OldWrites, PlanExecutor, Staging, Verb, fingerprint,
        observation::LastRefusal,
        observe,
        plan::{
            self,
            staged::{self, DataLoss, LossAssessment, NewDataFacts},
        },
    },
    output,
    suggest::Next,
};

/// One run of `--apply`.
struct ApplyCommand<'h> {
    host: &'h Host<'h>,
    console: Console<'h>,
    source: Source<'h>,
    executor: PlanExecutor<'h>,
    /// The options with which the engine writes the new data.
    order: Order,
    /// The new data and its losses, as the user has seen them.
    previewed: Option<(NextData, Vec<DataLoss>)>,
}

/// Replaces this node's data. It first checks everything that it can without stopping etcd, shows
/// the plan, and asks the user.
pub fn apply(context: &Context, connection: &Connection, source: Source<'_>) -> Result<Answer> {
    let (flags, manifest, owner, is_dry_run) = source.flags();
    let console = || Console::new(context, flags.yes, is_dry_run);

    let files;
    let (mut host, placement) = match source.with_node_files() {
        Some(args) => {
            files = machine::read(context, console()?, args)?;
            if args.machine.files_only {
                return machine::place_only(context, console()?, args, &files);
            }
            machine::require_usable(&files)?;
            let allowed = &args.machine.allow_path;
            let host =
                Host::of(context, connection, Node::in_files(&files, allowed)?, !is_dry_run)?;
            (host, Some(files.plan("/".as_ref(), allowed)?))
        }
        None => {
            let manifest_and_unit = (manifest.map(AsRef::as_ref), flags.unit.as_deref());
            (Host::find(context, connection, manifest_and_unit, !is_dry_run)?, None)
        }
    };

    if let Some((given, needed)) = owner.zip(host.node.owner.filter(|it| it.uid != 0)) {
        ensure!(
            given.uid == needed.uid,
            "etcd runs as user {}, who must own the data; omit --owner",
            needed.uid
        );
    }
    host.node.owner = owner.or(host.node.owner);

    let (host, console) = (&host, console()?);
    console.say("node: ", &host.describe());
    let observation = observe(host, None)?;
    let mut executor =
        PlanExecutor::new(host, console, plan::plan_request(&observation, &host.request)?);
    executor.placement =
        placement.as_ref().filter(|_| executor.plan.actions.contains(&Action::PlaceFiles));

    let mut order = Order::default();
    if let Some(journal) = &executor.plan.data_dir_swap {
        (executor.undo, order.earlier_revision) =
            (plan::actions_to_undo_stop(&observation, journal), journal.highest_old_revision);
    }
    order.revision = observation.revision().filter(|_| !observation.was_bootstrapped_by_accident());
    order.is_only_voter = observation.is_only_voter();
    order.goes_back = staged::is_deliberate_rollback(&observation, &host.request);
    ApplyCommand { host, console, source, executor, order, previewed: None }.execute(&observation)
}

impl ApplyCommand<'_> {
    /// Previews the new data, asks the user, and executes the plan. A run that resumes an
    /// interrupted one has no preview.
    fn execute(mut self, observation: &Observation) -> Result<Answer> {
        let (host, is_first_attempt) = (self.host, !self.executor.plan.is_resumed);
        let reads_own_data = staged::reads_own_data_dir(observation, &host.request);
        let (must_stage_after_stop, old_fingerprint) =
            (reads_own_data && observation.data.is_running, fingerprint(&host.node)?);
        let staging = (is_first_attempt && !self.console.is_dry_run)
            .then(|| Staging::begin(&host.node, self.source.inputs()))
            .transpose()?;
        if is_first_attempt {
            ensure!(
                !must_stage_after_stop || !self.source.inputs().contains(&"-".into()),
                "standard input cannot be read again once etcd has stopped; save the input to a file first"
            );
            self.order.restore.dry_run = self.console.is_dry_run || must_stage_after_stop;
            self.preview(observation, reads_own_data)?;
        }

        self.executor.ask()?;
        staging.into_iter().for_each(Staging::keep);
        let rescues_deleted_db = is_first_attempt
            && !self.console.is_dry_run
            && staged::reads_deleted_db(observation, &host.request);
        let rescued_db = self
            .executor
            .plan
            .db_copy
            .clone()
            .filter(|_| rescues_deleted_db)
            .map(|copy| copy.on_other_disk.unwrap_or(copy.path));

        if self.executor.begin()? {
            let has_own_data_changed =
                must_stage_after_stop || fingerprint(&host.node).ok() != Some(old_fingerprint);
            // etcd may also have written to an old dir, or to its deleted db.
            let is_outdated = (reads_own_data && has_own_data_changed)
                || (!self.source.inputs().contains(&"-".into())
                    && observation.old_dirs.iter().any(|dir| dir.is_running))
                || rescues_deleted_db;
            let outcome = self.confirm(reads_own_data, is_outdated, rescued_db);
            self.executor.go_on(outcome)?;
        }
        self.executor.finish()
    }

    /// Stages or measures the new data before etcd is stopped, and shows it with its losses.
    /// Fails if the user has not accepted those losses.
    fn preview(&mut self, observation: &Observation, reads_own_data: bool) -> Result<()> {
        let request = &self.host.request;
        let has_no_backup = request.inputs.iter().all(|path| self.host.node.is_own(path));
        if has_no_backup && staged::reads_deleted_db(observation, request) {
            self.console
                .say("new data: ", "will be recovered from the deleted db after etcd has stopped");
            return Ok(());
        }

        let next = self.stage(observation, reads_own_data, None)?;
        let assessment = next.as_ref().map(|it| self.assess(observation, &it.facts)).transpose()?;
        let Some((next, assessment)) = next.zip(assessment).filter(|(next, _)| !next.is_partial)
        else {
            self.console.say(
                "new data: ",
                "will be recovered after etcd has stopped (the data is changing too quickly to preview)",
            );
            return Ok(());
        };

        self.show(&next, &assessment);
        if self.order.goes_back
            || (request.verb == Verb::Restore && !observation.inputs.includes_own_data_dir)
        {
            going_back::show(
                self.host,
                self.console,
                observation,
                &next.staged,
                &mut self.executor,
            );
        } else if !reads_own_data && observation.data.has_log && !observation.has_deleted_db_open()
        {
            self.console
                .say("moves away: ", "the cluster that etcd bootstrapped from an empty data dir");
        }
        if staged::reads_deleted_db(observation, request) {
            self.console.say(
                "later writes: ",
                "will be recovered from the deleted db file after etcd has stopped",
            );
        }

        self.executor
            .plan
            .warnings
            .extend(next.warnings.iter().chain(&assessment.warnings).cloned());
        assessment.require_accepted(observation, request).inspect_err(|refusal| {
            let message = refusal.message.clone();
            let suggested_command = refusal.next_step.as_ref().and_then(plan::NextStep::command);
            LastRefusal { message, suggested_command, ..LastRefusal::default() }
                .store(self.host, observation);
            self.executor.plan.warnings.iter().for_each(|it| self.console.say("warning: ", it))
        })?;
        self.record_in_plan(next, assessment);
        Ok(())
    }

    /// Finds the losses of the new data. If a node without data is refused because an input lists
    /// other voters, it records those voters for `doctor`, which cannot find them on the node.
    fn assess(&self, observation: &Observation, facts: &NewDataFacts) -> Result<LossAssessment> {
        let assessment = staged::assess_losses(observation, &self.host.request, facts);
        if let Err(refusal) = &assessment
            && observation.has_no_data_anywhere()
        {
            // The backup of another cluster must not lead to advice about that cluster's nodes.
            let other_voters =
                if facts.lists_this_node { facts.other_voters.clone() } else { Vec::new() };
            LastRefusal {
                message: refusal.message.clone(),
                other_voters,
                ..LastRefusal::default()
            }
            .store(self.host, observation);
        }
        Ok(assessment?)
    }

    /// Writes the new data, and compares it with the node's old dirs. `rescued_db` is a further
    /// input. Returns `None` if the only input is changing too fast to be read.
    fn stage(
        &mut self,
        observation: &Observation,
        reads_own_data: bool,
        rescued_db: Option<PathBuf>,
    ) -> Result<Option<NextData>> {
        let old_writes = OldWrites::read(self.host, observation);
        self.order.compared_keys = old_writes.keys();
        let staged = self.source.stage(self.host, &self.order, reads_own_data, rescued_db);
        let mut next = staged.map_err(|error| match error.downcast() {
            Ok(no_state) => self.refuse(observation, no_state),
            Err(error) => error,
        })?;
        if let Some(next) = &mut next {
            next.facts.old_dir_comparisons =
                old_writes.in_new_data(observation, &next.staged.versions);
        }
        Ok(next)
    }

    /// Builds the error for inputs from which nothing can be recovered. If the user has no choice
    /// to make, and this node has copies of its data that were not among the inputs, it suggests
    /// those.
    fn refuse(&self, observation: &Observation, no_state: NoState) -> anyhow::Error {
        let (host, NoState { message, next, choices }) = (self.host, no_state);
        let mut copies = observation.paths_to_recover_from();
        copies.retain(|copy| !host.request.inputs.iter().any(|input| copy.starts_with(input)));
        if let Some(copy) = copies.first().filter(|_| choices.is_empty()) {
            let message = format!(
                "the data cannot be recovered from these inputs, but {} has data of this member. Pass it too",
                copy.display()
            );
            let mut command = host.request.as_interactive_command().unconfirmed();
            command.operands.extend(copies);
            return Next { message, command: command.to_string() }.into();
        }

        self.console.show_choices(&choices);
        let Some(command) = next else { return anyhow::Error::msg(message) };
        LastRefusal {
            message: format!("{message}: `{command}`"),
            choices,
            ..LastRefusal::default()
        }
        .store(host, observation);
        Next { message, command }.into()
    }

    /// Observes the node after etcd has stopped, and assesses the losses again. The new data is
    /// written again if it `is_outdated` or its inputs have changed, and the user is asked about
    /// new losses.
    fn confirm(
        &mut self,
        previewed_own_data: bool,
        is_outdated: bool,
        rescued_db: Option<PathBuf>,
    ) -> Result<String> {
        let (host, observation) = (self.host, observe(self.host, None)?);
        if !self.executor.plan.is_resumed {
            let reads_own_data = match &rescued_db {
                Some(db) => has_wal_writes_after(host, db),
                None => staged::reads_own_data_dir(&observation, &host.request),
            };
            let (next, shown_losses) = self.previewed.take().unzip();
            let next = match next.filter(|_| reads_own_data == previewed_own_data && !is_outdated) {
                Some(next) => next,
                None => {
                    Staging::begin(&host.node, &[])?.keep();
                    self.order.restore.dry_run = false;
                    self.stage(&observation, reads_own_data, rescued_db)?
                        .context("this node's data is still changing")?
                }
            };

            let mut assessment = staged::assess_losses(&observation, &host.request, &next.facts)?;
            let has_new_losses =
                assessment.has_new_losses_to_show(shown_losses.as_deref(), &host.request);
            if shown_losses.is_none() || !matches!(has_new_losses, Ok(false)) {
                self.show(&next, &assessment);
            }
            for warning in next.warnings.iter().chain(&assessment.warnings) {
                if !self.executor.plan.warnings.contains(warning) {
                    self.console.say("warning: ", warning);
                    self.executor.plan.warnings.push(warning.clone());
                }
            }
            if has_new_losses? {
                // `assess_losses` may have postponed this check until the user accepts the losses.
                staged::require_input_voters_stopped(&observation, &host.request, &next.facts)?;
                self.console.ask()?;
            }

            // Unsaved writes could only be detected while etcd was running, so keep those losses.
            assessment.losses.extend(
                shown_losses
                    .into_iter()
                    .flatten()
                    .filter(|it| it.kind == staged::LossKind::UnsavedWrites),
            );
            self.record_in_plan(next, assessment);
        }

        Ok(plan::recheck_after_stop(
            &observation,
            &host.request,
            self.executor.plan.data_dir_swap.as_mut().context("no journal")?,
        )?)
    }

    /// Records the new data and its accepted losses in the plan and its journal.
    fn record_in_plan(
        &mut self,
        next: NextData,
        LossAssessment { losses, dirs_to_ignore_after_consent, .. }: LossAssessment,
    ) {
        self.executor.plan.dirs_to_ignore_after_consent = dirs_to_ignore_after_consent;
        if let Some(journal) = &mut self.executor.plan.data_dir_swap {
            (journal.new_cluster_id, journal.new_revision) =
                (Some(next.staged.restored.cluster_id), next.staged.restored.revision);
            journal.accepted_data_losses = losses.iter().map(|it| it.text.clone()).collect();
        }
        self.previewed = Some((next, losses));
    }

    /// Prints the origin and size of the new data, the new cluster, and the possible losses.
    fn show(&self, next: &NextData, assessment: &LossAssessment) {
        let (console, restored) = (self.console, &next.staged.restored);
        let (keys, size) = (counted(restored.keys, "key", "keys"), output::size(restored.db_bytes));
        console.say(
            "new data: ",
            &format!("revision {} of {}; {keys}, {size}", next.staged.revision, next.origin),
        );
        console.say(
            "new cluster: ",
            &format!(
                "this node will be the only member. The cluster gets a new id and starts at revision {}",
                restored.revision
            ),
        );
        assessment
            .losses
            .iter()
            .for_each(|loss| console.say("loss or possible loss: ", &loss.text));
    }
}

/// Returns whether the node's WAL has writes that `db` lacks, because etcd was killed before its
/// last commit.
fn has_wal_writes_after(host: &Host<'_>, db: &Path) -> bool {
    let Host { node, reading, context, .. } = host;
    let mut copy = OldDir::default();
    copy.path = db.to_owned();

    let applied_index = node.history_of(&copy, reading, &context.ui).applied;
    let logged = node.history(reading, &context.ui).logged;
    logged.iter().map(|write| write.entry).any(|(_, index)| index > applied_index)
}
