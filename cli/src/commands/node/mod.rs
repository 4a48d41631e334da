//! The commands that work on this node's own etcd: `node`, `--apply`, and `doctor` without a path.

mod apply;
mod callers;
mod doctor;
mod machine;
mod next_data;
mod rejoin;
mod start;

use anyhow::Result;

pub use self::{apply::apply, doctor::doctor, next_data::Source};
use super::Context;
use crate::{
    again::Next,
    args::{Connection, Node, Rejoin, Start},
    exit::Answer,
    node::{Console, Host, Run},
};

/// Runs a `node` command.
pub fn run(context: &Context, connection: &Connection, command: &Node) -> Result<Answer> {
    let (Node::Stop(on) | Node::Start(Start { on, .. }) | Node::Rejoin(Rejoin { on, .. })) =
        command;
    let host = &Host::find(
        context,
        connection,
        (on.manifest.as_deref(), on.unit.as_deref()),
        !on.dry_run,
    )?;
    let console = Console::new(context, on.yes, on.dry_run)?;
    host.require_control()?;
    console.say("node: ", &host.describe());
    match command {
        Node::Stop(_) => stop(host, console),
        Node::Start(args) => start::start(host, console, args),
        Node::Rejoin(args) => rejoin::rejoin(host, console, args),
    }
}

fn stop<'h>(host: &'h Host<'h>, console: Console<'h>) -> Result<Answer> {
    let is_deleted = host.data().is_ok_and(|data| !data.has_db);
    if let Some(own) = is_deleted.then(|| host.own().ok()).flatten() {
        let loss = "etcd serves from a db that was deleted, so a stop ends this copy of the data";
        if own.voters().is_some_and(|all| all.len() == 1) {
            let message = format!(
                "{loss}, and no other member has one. Save it, and restore that with --apply"
            );
            return Err(Next { message, command: host.command(["doctor"]) }.into());
        }
        console.say("warning: ", &format!("{loss}; `etcdsnap save --endpoints` still gets it"));
    }
    Run::plain(host, console, host.node.stop()).agreed()?.finish()
}
