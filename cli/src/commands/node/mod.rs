//! The commands that work on this node's own etcd: `node`, `--apply`, and `doctor` without a path.
//!
//! Each command observes the node first. `doctor` then gives advice, and the others make a plan and
//! execute it.

mod apply;
mod doctor;
mod going_back;
mod machine;
mod next_data;
mod no_state;
mod restore_source;

use anyhow::{Result, ensure};
use etcdsnap_engine::{Error, Hint, internal::node::Managed};

pub use self::{apply::apply, doctor::doctor, next_data::Source};
use super::Context;
use crate::{
    args::{Connection, Node, Rejoin, Start, Stop},
    exit::Answer,
    node::{
        Console, Host, PlanExecutor, Staging, observe,
        plan::{NodePlan, RefusalKind, actions_to_undo_stop, plan_request},
    },
    suggest::Next,
};

/// Runs `node stop`, `node start` or `node rejoin`: plans the actions, asks the user, and executes
/// them.
pub fn run(context: &Context, connection: &Connection, command: &Node) -> Result<Answer> {
    let (Node::Stop(Stop { on, .. })
    | Node::Start(Start { on, .. })
    | Node::Rejoin(Rejoin { on, .. })) = command;
    let host =
        Host::find(context, connection, (on.manifest.as_deref(), on.unit.as_deref()), !on.dry_run);
    let host = &host.map_err(|error| {
        find_distribution(&error).map_or(error, |it| distribution_advice(&it, command).into())
    })?;
    let (console, request) = (Console::new(context, on.yes, on.dry_run)?, &host.request);
    console.say("node: ", &host.describe());

    let (observation, from, wal_dir) =
        (observe(host, None)?, request.from.clone(), request.from_wal.clone());
    let planned = plan_request(&observation, request)
        .inspect_err(|it| it.notes.iter().for_each(|note| console.say(note.label, &note.text)));
    if let (Err(refusal), Some(from)) = (&planned, &from)
        && refusal.kind == RefusalKind::NoData
    {
        // If the data dir is damaged, fail with the engine's error, which has the exit code for
        // that.
        host.examine(from)?;
    }

    let mut executor = PlanExecutor::new(host, console, planned?);
    let mut staging = None;
    if let Some(from) = from.filter(|_| !executor.plan.is_resumed && !on.dry_run) {
        staging = Some(Staging::begin(
            &host.node,
            &Vec::from_iter(wal_dir.iter().chain([&from]).cloned()),
        )?);
        if observation.inputs.must_copy_to_staging_dir {
            Staging::copy(&host.node, &from, wal_dir.as_deref())?;
        }
    }
    executor.undo = executor
        .plan
        .data_dir_swap
        .as_ref()
        .map(|journal| actions_to_undo_stop(&observation, journal))
        .unwrap_or_default();

    executor.ask()?;
    if matches!(command, Node::Rejoin(_)) && !on.yes && !on.dry_run {
        // The cluster may have changed while the prompt was waiting.
        let current = plan_again(host, &executor.plan)?;
        executor.plan.actions = current.actions;
        executor.plan.db_copy = executor.plan.db_copy.take().or(current.db_copy);
    }
    staging.into_iter().for_each(Staging::keep);

    if executor.begin()? {
        let outcome = plan_again(host, &executor.plan);
        executor.go_on(outcome.map(|_| "the plan is still valid".to_owned()))?;
    }
    executor.finish()
}

/// Plans the request from a new observation. Fails if that plan differs from the `agreed` one in
/// the new cluster ID, in the members to remove, or in whether it resumes an earlier run.
fn plan_again(host: &Host<'_>, agreed: &NodePlan) -> Result<NodePlan> {
    let current = plan_request(&observe(host, None)?, &host.request)?;
    let [before, after] = [agreed, &current].map(|plan| {
        (
            plan.data_dir_swap.as_ref().map(|journal| journal.new_cluster_id),
            plan.is_resumed,
            plan.members_to_remove.clone(),
        )
    });
    ensure!(before == after, "the cluster has changed since the plan was made");
    Ok(current)
}

/// Finds the server of k3s or RKE2, if `error` says that a distribution manages this etcd.
fn find_distribution(error: &anyhow::Error) -> Option<Managed> {
    (error.downcast_ref().and_then(Error::next) == Some(Hint::SnapshotForManager))
        .then(Managed::find)?
}

/// Returns the command to run instead of `command` if k3s or RKE2 manages this etcd.
fn distribution_advice(Managed { program, unit, rejoin, .. }: &Managed, command: &Node) -> Next {
    let message = format!("{program} manages this etcd");
    match command {
        Node::Stop(_) => Next { message, command: format!("systemctl stop {unit}") },
        Node::Start(_) => Next { message, command: format!("systemctl start {unit}") },
        Node::Rejoin(_) => Next {
            message: format!("{message}. If the other servers have quorum, {}", rejoin.why),
            command: rejoin.command.clone(),
        },
    }
}
