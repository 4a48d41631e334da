//! Builds the task that recovers all inputs.

use std::{hash::Hasher as _, path::PathBuf};

use siphasher::sip::SipHasher13;

use super::{
    context::{AdviceContext, needs_other_etcd_version},
    task::Task,
};
use crate::{
    base::os::{self, MetadataExt as _},
    keyspace::mvcc::REVISION_BUMP_UNIT,
    recovery::diagnose::{
        Way,
        cluster::comparison::{facts::Facts, given::RecoverySettings},
    },
    recovery::distribution::KubernetesDistribution,
};

/// How a suggested command passes `--restored-with-bump`, the revision bump of the restore that
/// created the WALs.
#[derive(Clone, Copy)]
pub(super) enum RestoredWithBumpFlag {
    /// As in the user's own command, which may omit it.
    AsUserTypedIt,
    /// The user must fill it in.
    WithPlaceholder,
}

/// The smallest revision bump that is suggested for a new cluster.
pub(super) const MIN_REVISION_BUMP: u64 = REVISION_BUMP_UNIT;
const ROOT_UID: u32 = 0;

/// Returns the `recover` task for all inputs. It writes data dirs below `output_name`, owned like
/// the old one, or for k3s and RKE2 a snapshot whose revision is raised by `new_cluster_bump`.
pub(super) fn recover_task(
    context: &AdviceContext<'_>,
    user_options: &RecoverySettings,
    restored_with_bump_flag: RestoredWithBumpFlag,
    output_name: &str,
    new_cluster_bump: u64,
) -> Task {
    let is_k3s_or_rke2 = KubernetesDistribution::detect(context.facts).is_some();
    let manifest = user_options.node_launch.as_ref().map(|settings| settings.manifest.clone());
    let restored_with_bump = match restored_with_bump_flag {
        RestoredWithBumpFlag::AsUserTypedIt => user_options.restored_with_bump.map(Some),
        RestoredWithBumpFlag::WithPlaceholder => Some(None),
    };
    // A command that writes data dirs chooses the bump itself.
    let bump_if_output_is_snapshot = is_k3s_or_rke2.then_some(new_cluster_bump);
    let may_be_refused_by_release =
        context.recovery_source().is_some_and(|facts| facts.is_backup_file)
            || context.facts.iter().any(needs_other_etcd_version);

    Task::Recover {
        paths: context.input_paths(),
        wal_dirs: context.facts.iter().filter_map(wal_dir_argument).collect(),
        restored_with_bump,
        quota_bytes: user_options.quota_bytes,
        salvage: user_options.prefers_salvage,
        owner: if is_k3s_or_rke2 { None } else { data_dir_owner_to_preserve(context) },
        output: if is_k3s_or_rke2 {
            format!("{output_name}.db").into()
        } else {
            output_name.into()
        },
        snapshot: bump_if_output_is_snapshot,
        manifest: if is_k3s_or_rke2 { None } else { manifest },
        may_be_refused: may_be_refused_by_release,
        // By default, the command only writes its output. It does not install the data on the node.
        apply: false,
        others_stopped: false,
        is_repeated: false,
    }
}

/// Returns the user and group ids of the old data dir, for [`Task::Recover`]. Returns `None` unless
/// this process runs as root and the dir belongs to another user.
fn data_dir_owner_to_preserve(context: &AdviceContext<'_>) -> Option<(u32, u32)> {
    let inputs = context.recovery_source().into_iter().chain(context.facts);
    let metadata = inputs
        .filter(|input| input.is_data_dir())
        .filter_map(|input| input.path.metadata().ok())
        .find(|metadata| metadata.is_dir())?;

    // Only root can give files away.
    let (process_uid, _) = os::own_ids();
    let must_change_owner = process_uid == ROOT_UID && metadata.uid() != ROOT_UID;
    must_change_owner.then(|| (metadata.uid(), metadata.gid()))
}

/// Returns the WAL directory that a command must name for `input`: the separate one given for a
/// data dir, or the one that was replayed on a db file. `None` means that no such argument is
/// needed.
fn wal_dir_argument(input: &Facts) -> Option<PathBuf> {
    let replayed_wal_dir = input.recovery_methods().iter().find_map(|method| match method {
        Way::LogOf { wal_dir, .. } => Some(wal_dir.clone()),
        _ => None,
    });
    input.given_wal_dir.clone().or(replayed_wal_dir)
}

/// Returns the base name for the outputs of a recovery from `recovery_source`, as
/// `recovered-REVISION-HASH`. The hash covers the cluster id, the last WAL entry and the revision,
/// so the name is stable for the same data and differs from that of other recoveries.
pub(super) fn recovery_output_name(context: &AdviceContext<'_>, recovery_source: &Facts) -> String {
    let mut hasher = SipHasher13::new();
    let cluster = recovery_source.cluster.or(context.facts.iter().find_map(|input| input.cluster));
    hasher.write_u64(cluster.map_or(0, |id| id.0));
    let log = recovery_source.log.as_ref();
    hasher.write_u64(log.map_or(0, |log| log.last().index));
    let last_entry_fingerprint = log.and_then(|log| log.marks.last());
    hasher.write_u64(last_entry_fingerprint.map_or(0, |fingerprint| fingerprint.digest));
    let revision = recovery_source.state.as_ref().map_or(0, |state| state.revision);
    hasher.write_i64(revision);

    let short_hash = hasher.finish() & 0xff_ffff;
    format!("recovered-{revision}-{short_hash:06x}")
}
