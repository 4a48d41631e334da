//! Plans a restore that runs on each node, and makes sure that its input can be restored.

use std::path::Path;

use super::{Nodes, Options, nodes, refused, restore_options, timestamp, with_own_wal_dir};
use crate::{
    base::progress::Progress,
    error::Error,
    jobs::{
        Planned,
        recovery::restore::{self, Restored},
    },
    recovery::restore::Target,
};

/// The nodes of a new cluster, and the data that each of them will get.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct VerifiedPlan {
    /// The result of a dry run. It lists no data dirs and no files, because those are created on
    /// the nodes.
    pub restored: Restored,
    /// The nodes.
    pub nodes: Nodes,
}

/// Derives the new cluster from the manifests, and verifies the input at `path` as a restore with
/// these options would. Writes nothing, and does not check the directories or the free space of the
/// nodes.
///
/// # Errors
/// If [`nodes`] fails, or the input cannot be restored.
pub fn plan(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<VerifiedPlan, Error> {
    let options = with_own_wal_dir(path, options);
    let mut nodes = nodes(&options)?;
    let first = nodes.nodes.first().ok_or_else(|| refused("a plan requires a manifest"))?;

    // The paths in the manifests belong to other machines, so the dry run gets one that is unused
    // here.
    let unused = format!("etcdsnap-plan-{}-{}", timestamp(), std::process::id());
    let target = Target::One {
        name: first.name.clone(),
        initial_advertise_peer_urls: first.initial_advertise_peer_urls.clone(),
        data_dir: std::env::temp_dir().join(unused),
        wal_dir: None,
    };
    let mut dry_run = restore_options(&nodes, &options, target);
    (dry_run.dry_run, dry_run.is_for_other_machine, dry_run.plan.owner) = (true, true, None);

    let mut restored = restore::restore(path, &dry_run, progress)?;
    (restored.restored, restored.planned) = (Vec::new(), Planned::default());
    nodes.update_from(&restored);
    Ok(VerifiedPlan { restored, nodes })
}
