//! `restore --apply` and `recover --apply`: make this node a cluster of its own, with new data.

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    finding::counted,
    jobs::node::{Action, Node, Order},
};

use super::{
    going_back, machine,
    next_data::{NextData, Source},
};
use crate::{
    args::Connection,
    context::Context,
    exit::Answer,
    node::{
        Console, Host, Observation, Run, Staging, fingerprint, observe,
        plan::{
            self,
            staged::{self, Loss, Verdict},
        },
    },
    output,
};

/// One run of `--apply`.
struct Applying<'h> {
    host: &'h Host<'h>,
    console: Console<'h>,
    source: Source<'h>,
    run: Run<'h>,
    order: Order,
    /// The next data and its losses as the user has seen them.
    shown: Option<(NextData, Vec<Loss>)>,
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
            "etcd runs as user {}, who must own the data: leave out --owner",
            needed.uid
        );
    }
    host.node.owner = owner.or(host.node.owner);
    let (host, console) = (&host, console()?);
    console.say("node: ", &host.describe());
    let seen = observe(host, None)?;
    let mut run = Run::new(host, console, plan::plan(&seen, &host.request)?);
    run.placement = placement.as_ref().filter(|_| run.plan.actions.contains(&Action::PlaceFiles));
    let mut order = Order::default();
    if let Some(journal) = &run.plan.journal {
        (run.undo, order.earlier_revision) = (plan::undo(&seen, journal), journal.highest_revision);
    }
    order.revision = seen.revision().filter(|_| !seen.has_founded_by_itself());
    order.goes_back = going_back::is_chosen(&host.request, &seen);
    Applying { host, console, source, run, order, shown: None }.carry_out(&seen)
}

impl Applying<'_> {
    fn carry_out(mut self, seen: &Observation) -> Result<Answer> {
        let (host, is_new) = (self.host, !self.run.plan.is_resumed);
        let uses_own = staged::uses_own_data(seen, &host.request);
        let (is_preview, before) = (uses_own && seen.data.is_running, fingerprint(&host.node)?);
        let staging = (is_new && !self.console.is_dry_run)
            .then(|| Staging::begin(&host.node, self.source.inputs()))
            .transpose()?;
        if is_new {
            ensure!(
                !is_preview || !self.source.inputs().contains(&"-".into()),
                "standard input cannot be read again once etcd has stopped: save it to a file"
            );
            self.order.restore.dry_run = self.console.is_dry_run || is_preview;
            self.preview(seen, uses_own)?;
        }
        self.run.ask()?;
        staging.into_iter().for_each(Staging::keep);
        if self.run.begin()? {
            let has_changed =
                is_preview || self.shown.is_none() || fingerprint(&host.node).ok() != Some(before);
            let outcome = self.confirm(uses_own, has_changed);
            self.run.go_on(outcome)?;
        }
        self.run.finish()
    }

    fn preview(&mut self, seen: &Observation, uses_own: bool) -> Result<()> {
        let request = &self.host.request;
        let next = self.source.stage(self.host, &self.order, uses_own)?;
        let verdict =
            next.as_ref().map(|it| staged::judge(seen, request, &it.facts)).transpose()?;
        let Some((next, verdict)) = next.zip(verdict).filter(|(next, _)| !next.is_partial) else {
            self.console.say(
                "new data: ",
                "the best state once etcd has stopped; etcd writes too often for a preview",
            );
            return Ok(());
        };
        self.show(&next, &verdict);
        if self.order.goes_back {
            going_back::show(self.host, self.console, seen, &next.staged, &mut self.run);
        } else if !uses_own && seen.data.has_log {
            self.console.say("sets aside: ", "the cluster that etcd founded when it had no data");
        }
        self.run.plan.warnings.extend(next.warnings.iter().chain(&verdict.warnings).cloned());
        verdict.require_accepted(request).inspect_err(|_| {
            self.run.plan.warnings.iter().for_each(|it| self.console.say("warning: ", it))
        })?;
        self.adopt(next, verdict);
        Ok(())
    }

    /// Observes the stopped node, and decides again. The next data is written again if the node's own data is in it, and `has_changed`.
    fn confirm(&mut self, used_own: bool, has_changed: bool) -> Result<String> {
        let (host, seen) = (self.host, observe(self.host, None)?);
        if !self.run.plan.is_resumed {
            let uses_own = staged::uses_own_data(&seen, &host.request);
            let (next, losses) = self.shown.take().unzip();
            let next = match next.filter(|_| uses_own == used_own && !(uses_own && has_changed)) {
                Some(next) => next,
                None => {
                    Staging::begin(&host.node, &[])?.keep();
                    self.order.restore.dry_run = false;
                    self.source
                        .stage(host, &self.order, uses_own)?
                        .context("the data still changes")?
                }
            };
            let mut verdict = staged::judge(&seen, &host.request, &next.facts)?;
            let is_worse = verdict.is_worse(losses.as_deref(), &host.request);
            if losses.is_none() || !matches!(is_worse, Ok(false)) {
                self.show(&next, &verdict);
            }
            for warning in next.warnings.iter().chain(&verdict.warnings) {
                if !self.run.plan.warnings.contains(warning) {
                    self.console.say("warning: ", warning);
                    self.run.plan.warnings.push(warning.clone());
                }
            }
            if is_worse? {
                self.console.ask()?;
            }
            // Only the running etcd could show these.
            verdict.losses.extend(
                losses.into_iter().flatten().filter(|it| it.kind == staged::LossKind::Unsaved),
            );
            self.adopt(next, verdict);
        }
        Ok(plan::confirm(
            &seen,
            &host.request,
            self.run.plan.journal.as_mut().context("no journal")?,
        )?)
    }

    fn adopt(&mut self, next: NextData, Verdict { losses, .. }: Verdict) {
        if let Some(journal) = &mut self.run.plan.journal {
            (journal.cluster_id, journal.revision) =
                (Some(next.staged.restored.cluster_id), next.staged.restored.revision);
            journal.losses = losses.iter().map(|it| it.text.clone()).collect();
        }
        self.shown = Some((next, losses));
    }

    fn show(&self, next: &NextData, verdict: &Verdict) {
        let (console, restored) = (self.console, &next.staged.restored);
        let (keys, size) =
            (counted(restored.keys, "key", "keys"), output::bytes(restored.db_bytes));
        console.say(
            "new data: ",
            &format!("revision {} of {}; {keys}, {size}", next.staged.revision, next.origin),
        );
        console.say(
            "new cluster: ",
            &format!("this node alone, with a new id, from revision {}", restored.revision),
        );
        verdict.losses.iter().for_each(|loss| console.say("loss or doubt: ", &loss.text));
    }
}
