//! `restore --node-files`: reads the node files of a backup, and checks that this machine can take them.

use std::{path::Path, sync::Arc, time::SystemTime};

use anyhow::{Result, bail, ensure};
use etcdsnap_engine::internal::node_files::NodeFiles;

use crate::{
    args::Restore,
    context::Context,
    exit::Answer,
    input,
    node::{self, Console},
};

const RECIPE: &str = "Nothing was changed. To use --files-only and kubeadm instead, follow docs/lost-machine.md, section";

pub(super) fn read(
    context: &Context,
    console: Console<'_>,
    args: &Restore,
) -> Result<Arc<NodeFiles>> {
    let unpacking = input::options(context, &args.reading())?.unpacking;
    let required = args.machine.node_files_sha256.as_deref();
    let (files, digest) = NodeFiles::beside(&args.path, required, &unpacking, &context.ui)?;
    console.say("certificates and configuration: ", &format!("SHA-256 checksum {digest}"));
    if required.is_none() {
        console.say("warning: ", "anyone with write access to the backup location can forge the certificates and configuration, including manifests that run as root. Check that the checksum above matches the one that `save` printed when it created the backup");
    }
    Ok(files.into())
}

/// Refuses files with which the control plane would not start here.
pub(super) fn require_usable(files: &NodeFiles) -> Result<()> {
    let own = rustix::system::uname().nodename().to_string_lossy().to_lowercase();
    if let Some(name) = files.host_name().filter(|name| *name != own) {
        bail!(
            "the backup was taken on a node named {name:?}, but this machine is named {own:?}. Rename this machine if possible. {RECIPE} \"Another name or address\""
        );
    }
    for address in files.addresses() {
        ensure!(
            !node::lacks_address(address),
            "the node's address {address} is not assigned to this machine. Add the address if possible. {RECIPE} \"Another name or address\""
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
    ensure!(losses.is_empty() || args.applying.accept_loss, node::plan::staged::KEY_FILE_MISMATCH);
    node::place_only(console, &placement)
}
