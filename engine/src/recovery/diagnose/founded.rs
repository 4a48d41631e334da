//! Recognises the cluster that etcd founds when it starts on a wiped node. Its clients fill that with their defaults at once, so it
//! is neither empty nor damaged.

use crate::{
    base::finding::{Code, Finding, Place},
    base::progress::Progress,
    formats::pb::raftpb::EntryType,
    input::{
        clock::Clock,
        member::{Opened, WalFacts},
    },
    keyspace::mvcc::{Error, KeySpace, View},
    keyspace::schema::Store,
};

/// A cluster that has been in use for longer is no surprise.
const YOUNG_SECONDS: u64 = 24 * 3600;
/// `kubeadm init` writes this key, and no API server does.
const INITIALISED: &[u8] = b"/registry/configmaps/kube-system/kubeadm-config";

/// Says when a young cluster was bootstrapped.
pub(super) fn newly_founded(
    opened: &Opened,
    clock: &Clock,
    progress: &dyn Progress,
) -> Result<Option<Finding>, Error> {
    Ok(kubernetes_warning(opened, clock, progress)?.or_else(|| bootstrap_note(opened, clock)))
}

/// Without Kubernetes, nothing tells a wiped cluster from a new one, so this is no warning.
fn bootstrap_note(opened: &Opened, clock: &Clock) -> Option<Finding> {
    opened.wal().filter(|wal| wal.is_complete() && wal.segments == 1)?;
    let first_start = clock.starts().first()?.time;
    let last_start = clock.starts().last()?.time;
    if last_start.since(first_start).as_secs() > YOUNG_SECONDS {
        return None;
    }

    let message = format!(
        "this cluster was bootstrapped at {}. If you expected older data, look for its earlier volume or a backup",
        first_start.whole()
    );
    Some(Finding::note(Code::NewlyFounded, Place::File, message))
}

/// Warns if the member belongs to a young Kubernetes cluster, and nothing shows that somebody founded that on purpose.
fn kubernetes_warning(
    opened: &Opened,
    clock: &Clock,
    progress: &dyn Progress,
) -> Result<Option<Finding>, Error> {
    let is_original = opened.wal().is_some_and(WalFacts::is_complete);
    let (true, Some(founded), Some(raft)) =
        (is_original, clock.first_object(), opened.raft_files())
    else {
        return Ok(None);
    };
    let space = KeySpace::open(&Store::new(opened.database()?))?;
    let last = clock.written(space.current_revision()).not_before;
    let seconds = last.map_or(0, |last| last.time.since(founded).as_secs());
    // The founders are added in term 1. A later change is the work of an admin.
    let mut entries = raft.as_log().entries.iter().map(|logged| &logged.entry);
    if seconds > YOUNG_SECONDS
        || entries.any(|it| it.term > 1 && it.r#type == Some(EntryType::ConfChange as i32))
        || !View::at(&space, None, progress)?.keys(INITIALISED).is_empty()
    {
        return Ok(None);
    }
    let message = format!(
        "this cluster was bootstrapped at {founded}, only {seconds} s before its last write. If you did not expect that, also pass a \
         backup or the other members"
    );
    Ok(Some(Finding::warning(Code::NewlyFounded, Place::File, message)))
}
