//! `restore --apply` and `recover --apply`: make this node a cluster of its own, with new data.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    finding::counted,
    internal::node::{Action, Node, OldDir, Order},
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
        Console, Host, Observation, OldWrites, PlanExecutor, Staging, Verb, fingerprint,
        observation::LastRefusal,
        observe,
        plan::{
            self,
            staged::{self, DataLoss, LossAssessment},
        },
    },
    output,
    suggest::Next,
};

/// One run of `--apply`.
struct Applying<'h> {
    host: &'h Host<'h>,
    console: Console<'h>,
    source: Source<'h>,
    executor: PlanExecutor<'h>,
    order: Order,
    /// The next data and its losses as the user has seen them.
    shown: Option<(NextData, Vec<DataLoss>)>,
}

/// Checks all that it can, shows the plan, asks, and executes it.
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
            let chosen = (manifest.map(AsRef::as_ref), flags.unit.as_deref());
            (Host::find(context, connection, chosen, !is_dry_run)?, None)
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
    let seen = observe(host, None)?;
    let mut executor = PlanExecutor::new(host, console, plan::plan_request(&seen, &host.request)?);
    executor.placement =
        placement.as_ref().filter(|_| executor.plan.actions.contains(&Action::PlaceFiles));
    let mut order = Order::default();
    if let Some(journal) = &executor.plan.data_dir_swap {
        (executor.undo, order.earlier_revision) =
            (plan::actions_to_undo_stop(&seen, journal), journal.highest_old_revision);
    }
    order.revision = seen.revision().filter(|_| !seen.was_bootstrapped_by_accident());
    order.goes_back = staged::is_deliberate_rollback(&seen, &host.request);
    Applying { host, console, source, executor, order, shown: None }.carry_out(&seen)
}

impl Applying<'_> {
    fn carry_out(mut self, seen: &Observation) -> Result<Answer> {
        let (host, is_new) = (self.host, !self.executor.plan.is_resumed);
        let uses_own = staged::reads_own_data_dir(seen, &host.request);
        let (is_preview, before) = (uses_own && seen.data.is_running, fingerprint(&host.node)?);
        let staging = (is_new && !self.console.is_dry_run)
            .then(|| Staging::begin(&host.node, self.source.inputs()))
            .transpose()?;
        if is_new {
            ensure!(
                !is_preview || !self.source.inputs().contains(&"-".into()),
                "standard input cannot be read again once etcd has stopped; save the input to a file first"
            );
            self.order.restore.dry_run = self.console.is_dry_run || is_preview;
            self.preview(seen, uses_own)?;
        }
        self.executor.ask()?;
        staging.into_iter().for_each(Staging::keep);
        let rescues = is_new
            && !self.console.is_dry_run
            && staged::reads_deleted_db_through_etcd_process(seen, &host.request);
        let rescued = self
            .executor
            .plan
            .db_copy
            .clone()
            .filter(|_| rescues)
            .map(|copy| copy.on_other_disk.unwrap_or(copy.path));
        if self.executor.begin()? {
            let has_own_changed = is_preview || fingerprint(&host.node).ok() != Some(before);
            // etcd may also have written to an old dir, or to its deleted db.
            let is_outdated = (uses_own && has_own_changed)
                || (!self.source.inputs().contains(&"-".into())
                    && seen.old_dirs.iter().any(|dir| dir.is_running))
                || rescues;
            let outcome = self.confirm(uses_own, is_outdated, rescued);
            self.executor.go_on(outcome)?;
        }
        self.executor.finish()
    }

    fn preview(&mut self, seen: &Observation, uses_own: bool) -> Result<()> {
        let request = &self.host.request;
        let has_no_backup = request.inputs.iter().all(|path| self.host.node.is_own(path));
        if has_no_backup && staged::reads_deleted_db_through_etcd_process(seen, request) {
            self.console
                .say("new data: ", "will be recovered from the deleted db after etcd has stopped");
            return Ok(());
        }

        let next = self.stage(seen, uses_own, None)?;
        let assessment =
            next.as_ref().map(|it| staged::assess_losses(seen, request, &it.facts)).transpose()?;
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
            || (request.verb == Verb::Restore && !seen.inputs.includes_own_data_dir)
        {
            going_back::show(self.host, self.console, seen, &next.staged, &mut self.executor);
        } else if !uses_own && seen.data.has_log && !seen.has_deleted_db_open() {
            self.console
                .say("moves away: ", "the cluster that etcd bootstrapped from an empty data dir");
        }
        if staged::reads_deleted_db_through_etcd_process(seen, request) {
            self.console.say(
                "later writes: ",
                "will be recovered from the deleted db file after etcd has stopped",
            );
        }
        self.executor
            .plan
            .warnings
            .extend(next.warnings.iter().chain(&assessment.warnings).cloned());
        assessment.require_accepted(seen, request).inspect_err(|refusal| {
            let next = refusal.next_step.as_ref().and_then(plan::NextStep::command);
            LastRefusal::store(self.host, seen, refusal.message.clone(), next, Vec::new());
            self.executor.plan.warnings.iter().for_each(|it| self.console.say("warning: ", it))
        })?;
        self.adopt(next, assessment);
        Ok(())
    }

    /// Writes the next data, and compares it with the node's old dirs. `rescued` is one more input.
    fn stage(
        &mut self,
        seen: &Observation,
        uses_own: bool,
        rescued: Option<PathBuf>,
    ) -> Result<Option<NextData>> {
        let old_writes = OldWrites::read(self.host, seen);
        self.order.compared_keys = old_writes.keys();
        let staged = self.source.stage(self.host, &self.order, uses_own, rescued);
        let mut next = staged.map_err(|error| match error.downcast() {
            Ok(no_state) => self.refuse(seen, no_state),
            Err(error) => error,
        })?;
        if let Some(next) = &mut next {
            next.facts.old_dir_comparisons = old_writes.in_next_data(seen, &next.staged.versions);
        }
        Ok(next)
    }

    /// Names the copies on this node that were passed over, or else the user's choices.
    fn refuse(&self, seen: &Observation, no_state: NoState) -> anyhow::Error {
        let (host, NoState { message, next, choices }) = (self.host, no_state);
        let mut copies = seen.paths_to_recover_from();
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
        LastRefusal::store(host, seen, format!("{message}: `{command}`"), None, choices);
        Next { message, command }.into()
    }

    /// Observes the stopped node, and decides again. The next data is written again if it `is_outdated`.
    fn confirm(
        &mut self,
        used_own: bool,
        is_outdated: bool,
        rescued: Option<PathBuf>,
    ) -> Result<String> {
        let (host, seen) = (self.host, observe(self.host, None)?);
        if !self.executor.plan.is_resumed {
            let uses_own = match &rescued {
                Some(db) => has_wal_writes_after(host, db),
                None => staged::reads_own_data_dir(&seen, &host.request),
            };
            let (next, losses) = self.shown.take().unzip();
            let next = match next.filter(|_| uses_own == used_own && !is_outdated) {
                Some(next) => next,
                None => {
                    Staging::begin(&host.node, &[])?.keep();
                    self.order.restore.dry_run = false;
                    self.stage(&seen, uses_own, rescued)?
                        .context("this node's data is still changing")?
                }
            };
            let mut assessment = staged::assess_losses(&seen, &host.request, &next.facts)?;
            let is_worse = assessment.has_new_losses_to_show(losses.as_deref(), &host.request);
            if losses.is_none() || !matches!(is_worse, Ok(false)) {
                self.show(&next, &assessment);
            }
            for warning in next.warnings.iter().chain(&assessment.warnings) {
                if !self.executor.plan.warnings.contains(warning) {
                    self.console.say("warning: ", warning);
                    self.executor.plan.warnings.push(warning.clone());
                }
            }
            if is_worse? {
                // `assess_losses` may have postponed this check until the user accepts the losses.
                staged::require_voters_of_inputs_stopped(&seen, &host.request, &next.facts)?;
                self.console.ask()?;
            }
            // Only the running etcd could show these.
            assessment.losses.extend(
                losses
                    .into_iter()
                    .flatten()
                    .filter(|it| it.kind == staged::LossKind::UnsavedWrites),
            );
            self.adopt(next, assessment);
        }
        Ok(plan::recheck_after_stop(
            &seen,
            &host.request,
            self.executor.plan.data_dir_swap.as_mut().context("no journal")?,
        )?)
    }

    fn adopt(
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
        self.shown = Some((next, losses));
    }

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

/// Whether the node's WAL has writes that `db` lacks, because etcd was killed before its last commit.
fn has_wal_writes_after(host: &Host<'_>, db: &Path) -> bool {
    let Host { node, reading, context, .. } = host;
    let mut copy = OldDir::default();
    copy.path = db.to_owned();

    let applied_index = node.history_of(&copy, reading, &context.ui).applied;
    let logged = node.history(reading, &context.ui).logged;
    logged.iter().map(|write| write.entry).any(|(_, index)| index > applied_index)
}
