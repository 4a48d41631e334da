//! `restore --node-files`: reads the node files of a backup, and checks that this machine can take them.

use std::{path::Path, sync::Arc, time::SystemTime};

use anyhow::{Result, bail, ensure};
use etcdsnap_engine::jobs::node_files::NodeFiles;

use crate::{
    args::Restore,
    context::Context,
    exit::Answer,
    input,
    node::{self, Console},
};

const RECIPE: &str =
    "Nothing was changed. docs/lost-machine.md has the steps with --files-only and kubeadm, under";

pub(super) fn read(
    context: &Context,
    console: Console<'_>,
    args: &Restore,
) -> Result<Arc<NodeFiles>> {
    let unpacking = input::options(context, &args.reading())?.unpacking;
    let required = args.machine.node_files_sha256.as_deref();
    let (files, digest) = NodeFiles::beside(&args.path, required, &unpacking, &context.ui)?;
    console.say("node files: ", &format!("sha256 {digest}"));
    if required.is_none() {
        console.say("warning: ", "whoever can write beside the backup can forge them, and their manifests run as root. Compare the digest with the one that `save` printed");
    }
    Ok(files.into())
}

/// Refuses files with which the control plane would not start here.
pub(super) fn require_usable(files: &NodeFiles) -> Result<()> {
    let own = rustix::system::uname().nodename().to_string_lossy().to_lowercase();
    if let Some(name) = files.host_name().filter(|name| *name != own) {
        bail!(
            "the node was called {name:?}, and this machine is {own:?}: rename it if you can. {RECIPE} \"Another name or address\""
        );
    }
    for address in files.addresses() {
        ensure!(
            !node::lacks_address(address),
            "the node had the address {address}, which this machine lacks: add it if you can. {RECIPE} \"Another name or address\""
        );
    }
    let expired = files.expired(SystemTime::now().into());
    ensure!(
        expired.is_empty(),
        "certificates have expired: {}. {RECIPE} \"Expired certificates\"",
        expired.join(", ")
    );
    Ok(())
}

/// `--files-only`.
pub(super) fn place_only(
    context: &Context,
    console: Console<'_>,
    args: &Restore,
    files: &NodeFiles,
) -> Result<Answer> {
    let placement = files.plan(Path::new("/"), &args.machine.allow_path)?;
    let fit = files.compare(&args.path, &input::options(context, &args.reading())?, &context.ui)?;
    let losses = super::next_data::misfits(&fit, true)?;
    fit.iter().for_each(|finding| console.say("warning: ", &finding.message));
    ensure!(losses.is_empty() || args.applying.accept_loss, node::plan::staged::MISFIT);
    node::place_only(console, &placement)
}
