//! Says how a member's cluster began: with a restore, or with a recent bootstrap. etcd bootstraps a
//! cluster when it starts on a wiped node, and its clients fill that with their defaults at once, so
//! it is neither empty nor damaged.

use crate::{
    base::finding::{Code, Finding, Place},
    base::progress::Progress,
    formats::pb::raftpb::EntryType,
    input::{
        clock::Clock,
        member::{Opened, WalFacts},
        replay::RaftFiles,
    },
    keyspace::mvcc::{Error, KeySpace, View},
    keyspace::schema::Store,
};

/// A cluster that has been in use for longer than this is not reported as new.
const MAX_NEW_CLUSTER_AGE_SECONDS: u64 = 24 * 3600;

/// The raft term in which the initial members are added.
const BOOTSTRAP_TERM: u64 = 1;

/// `kubeadm init` writes this key, and no API server does.
const KUBEADM_CONFIG_KEY: &[u8] = b"/registry/configmaps/kube-system/kubeadm-config";

/// Says that the cluster was restored, or when it was bootstrapped if it is young.
pub(super) fn origin_finding(
    opened: &Opened,
    clock: &Clock,
    progress: &dyn Progress,
) -> Result<Option<Finding>, Error> {
    // The checks of the db report what keeps this from reading it.
    if let Ok(Some(restore)) = opened.restore() {
        let message = format!("this cluster was restored {restore}");
        return Ok(Some(Finding::note(Code::Restored, Place::File, message)));
    }
    Ok(kubernetes_bootstrap_warning(opened, clock, progress)?
        .or_else(|| bootstrap_note(opened, clock)))
}

/// Returns a note if the whole WAL fits in one segment, and all starts of the server lie within a
/// day. Without Kubernetes, nothing tells a wiped cluster from a new one, so this is no warning.
fn bootstrap_note(opened: &Opened, clock: &Clock) -> Option<Finding> {
    let wal = opened.wal()?;
    let is_whole_history_in_one_segment = wal.can_rebuild_db() && wal.segments == 1;
    if !is_whole_history_in_one_segment {
        return None;
    }

    let server_starts = clock.starts();
    let first_start = server_starts.first()?.time;
    let last_start = server_starts.last()?.time;
    if last_start.since(first_start).as_secs() > MAX_NEW_CLUSTER_AGE_SECONDS {
        return None;
    }

    let message = format!(
        "this cluster was bootstrapped at {}. If you expected older data, look for its earlier \
         volume or a backup",
        first_start.whole()
    );
    Some(Finding::note(Code::NewlyFounded, Place::File, message))
}

/// Warns if the member belongs to a young Kubernetes cluster, and nothing shows that somebody
/// bootstrapped that on purpose.
fn kubernetes_bootstrap_warning(
    opened: &Opened,
    clock: &Clock,
    progress: &dyn Progress,
) -> Result<Option<Finding>, Error> {
    if !opened.wal().is_some_and(WalFacts::can_rebuild_db) {
        return Ok(None);
    }
    let Some(bootstrap_time) = clock.first_kubernetes_timestamp() else { return Ok(None) };
    let Some(raft_files) = opened.raft_files() else { return Ok(None) };

    let key_space = KeySpace::open(&Store::new(opened.database()?))?;
    let last_write = clock.written(key_space.current_revision()).not_before;
    let age_seconds =
        last_write.map_or(0, |last_write| last_write.time.since(bootstrap_time).as_secs());
    if age_seconds > MAX_NEW_CLUSTER_AGE_SECONDS || has_admin_changed_members(raft_files) {
        return Ok(None);
    }

    let was_bootstrapped_on_purpose =
        !View::latest(&key_space, progress)?.keys(KUBEADM_CONFIG_KEY).is_empty();
    if was_bootstrapped_on_purpose {
        return Ok(None);
    }

    let message = format!(
        "this cluster was bootstrapped at {bootstrap_time}, only {age_seconds} s before its last \
         write. If you did not expect that, also pass a backup or the other members"
    );
    Ok(Some(Finding::warning(Code::NewlyFounded, Place::File, message)))
}

/// Whether the WAL has a membership change after the bootstrap.
fn has_admin_changed_members(raft_files: &RaftFiles) -> bool {
    let mut entries = raft_files.as_log().entries.iter().map(|logged| &logged.entry);
    entries.any(|entry| {
        entry.term > BOOTSTRAP_TERM && entry.r#type == Some(EntryType::ConfChange as i32)
    })
}
