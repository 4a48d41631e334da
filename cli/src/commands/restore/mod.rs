//! `restore`: creates data dirs for a new cluster.

pub(super) mod nodes;
mod options;
mod report;

use std::time::Instant;

use anyhow::Result;
use etcdsnap_engine::jobs::restore::restore;

pub(super) use self::{
    options::{contents_from_args, options_from_args},
    report::{print_orphaned_keys, render_answer, render_start_commands, should_show_finding},
};
use super::Context;
use crate::{
    args,
    exit::Answer,
    output::{self, finding_line},
};

const RUNNING_ETCD_NOTE: &str = "note: this restore does not affect a running etcd. To replace a running member's data, run restore with --apply on that member's node";

/// Creates the data dirs, and prints the commands that start their members.
pub fn run(context: &Context, args: &args::Restore) -> Result<Answer> {
    let options = options_from_args(context, args, &args.reading())?;
    if args.manifest.is_some() || !args.plan_from.is_empty() {
        return nodes::restore_from_manifests(context, args, options);
    }

    let started = Instant::now();
    let restored = restore(&args.path, &options, &context.ui).inspect_err(print_orphaned_keys)?;

    let mut next_steps = String::new();
    if !restored.dry_run && (restored.is_beside_running_member || output::is_verbose()) {
        next_steps += &finding_line(RUNNING_ETCD_NOTE);
    }
    next_steps += &render_start_commands(&restored.restored, restored.dry_run);

    let summary = report::summarize_restore(&restored, started, next_steps);
    render_answer(context, &restored, &restored, summary)
}
