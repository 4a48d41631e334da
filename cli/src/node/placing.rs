//! Shows and writes the node files of a backup.

use anyhow::Result;
use etcdsnap_engine::internal::node_files::{Change, Placement};
use serde_json::json;

use super::{Console, host, run, systemd};
use crate::exit::Answer;

/// The line of the plan for installing the node files.
pub(super) const INTENT: &str = "install the certificates and configuration, keep a copy of each replaced file, and enable kubelet.service";

/// Lists each file, with what will be done to it.
pub(super) fn show(console: Console<'_>, placement: &Placement<'_>) {
    for step in placement.steps() {
        let lead = match step.change {
            Change::Keep => "  keep      ",
            Change::Create => "  create    ",
            Change::Adjust => "  set mode  ",
            _ => "  replace   ",
        };
        console.say(lead, &step.path.to_string_lossy());
    }
}

/// Writes the files, reports where the replaced ones were kept, and enables the kubelet.
pub(super) fn place(console: Console<'_>, placement: &Placement<'_>) -> Result<()> {
    for path in placement.execute()? {
        console.say("kept the old file as: ", &path.to_string_lossy());
    }
    systemd::enable("kubelet")
}

/// Writes the node files without restoring any data. It holds the kubelet, which would otherwise
/// bootstrap an empty cluster with them.
pub fn place_only(console: Console<'_>, placement: &Placement<'_>) -> Result<Answer> {
    let _lock = host::require_root_and_lock(!console.is_dry_run)?;
    systemd::require("kubelet")?;

    show(console, placement);
    console.say("plan:", "");
    console.say("  1. ", &run::hold_intent("kubelet"));
    console.say("  2. ", INTENT);

    let text = if console.is_dry_run {
        "dry run: nothing was changed\n"
    } else {
        console.ask()?;
        systemd::hold("kubelet")?;
        systemd::stop("kubelet")?;
        place(console, placement)?;
        "WRITTEN: the kubelet will remain stopped until you run `etcdsnap restore BACKUP --apply`\n"
    };
    console
        .answer(text, &json!({ "dryRun": console.is_dry_run, "nodeFiles": placement.steps() }))?;
    Ok(Answer::success(""))
}
