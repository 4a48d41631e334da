//! `restore --node-files`: reads the node files of a backup, and checks that this machine can take
//! them.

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

/// The end of each refusal. The name of a section follows it.
const MANUAL_PROCEDURE: &str = "Nothing was changed. To use --files-only and kubeadm instead, follow docs/lost-machine.md, section";

/// Reads the node files that were saved next to the backup, and prints their checksum. Warns unless
/// the user has given the checksum that they must have.
pub(super) fn read(
    context: &Context,
    console: Console<'_>,
    args: &Restore,
) -> Result<Arc<NodeFiles>> {
    let unpacking = input::options(context, &args.reading())?.unpacking;
    let expected_digest = args.machine.node_files_sha256.as_deref();
    let (files, digest) = NodeFiles::beside(&args.path, expected_digest, &unpacking, &context.ui)?;
    console.say("certificates and configuration: ", &format!("SHA-256 checksum {digest}"));
    if expected_digest.is_none() {
        console.say("warning: ", "anyone with write access to the backup location can forge the certificates and configuration, including manifests that run as root. Check that the checksum above matches the one that `save` printed when it created the backup");
    }
    Ok(files.into())
}

/// Refuses files with which the control plane would not start here.
pub(super) fn require_usable(files: &NodeFiles) -> Result<()> {
    let hostname = rustix::system::uname().nodename().to_string_lossy().to_lowercase();
    if let Some(name) = files.host_name().filter(|name| *name != hostname) {
        bail!(
            "the backup was taken on a node named {name:?}, but this machine is named {hostname:?}. Rename this machine if possible. {MANUAL_PROCEDURE} \"Another name or address\""
        );
    }
    for address in files.addresses() {
        ensure!(
            !node::lacks_address(address),
            "the node's address {address} is not assigned to this machine. Add the address if possible. {MANUAL_PROCEDURE} \"Another name or address\""
        );
    }
    let expired = files.expired(SystemTime::now().into());
    ensure!(
        expired.is_empty(),
        "certificates have expired: {}. {MANUAL_PROCEDURE} \"Expired certificates\"",
        expired.join(", ")
    );
    Ok(())
}

/// Installs the node files without restoring any data, for `--files-only`. Fails if they do not fit
/// the data in the backup, unless the user accepts that.
pub(super) fn place_only(
    context: &Context,
    console: Console<'_>,
    args: &Restore,
    files: &NodeFiles,
) -> Result<Answer> {
    let placement = files.plan(Path::new("/"), &args.machine.allow_path)?;
    let findings =
        files.compare(&args.path, &input::options(context, &args.reading())?, &context.ui)?;
    let losses = super::next_data::file_mismatches(&findings, true)?;
    findings.iter().for_each(|finding| console.say("warning: ", &finding.message));
    ensure!(losses.is_empty() || args.applying.accept_loss, node::plan::staged::KEY_FILE_MISMATCH);
    node::place_only(console, &placement)
}
