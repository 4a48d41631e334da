//! Compares what the running etcd serves with the db in its data dir.
//!
//! etcd locks the db that it uses, and commits each write to it within moments. Both can be seen
//! without finding its process, which is only needed to copy a db that is somewhere else.

use std::{
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use etcdsnap_engine::internal::node::{DetachedDb, revision_in};

use crate::node::{
    Host, files,
    observation::{Observation, ServedDb},
    requests::Verb,
};

/// How long the db may be unlocked while etcd replaces it, after a defragmentation or when it has
/// received a snapshot.
const DB_REPLACEMENT_TIME: Duration = Duration::from_secs(2);
/// How long the db may lag behind. This is a hundred times etcd's default for
/// `--backend-batch-interval`.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Finds out where the db of the running etcd is. For a db outside the data dir, it also returns
/// the link through which that can be read.
pub(super) fn locate(host: &Host<'_>, observation: &Observation) -> (ServedDb, Option<PathBuf>) {
    let (node, local) = (&host.node, &observation.local_etcd);
    if local.is_port_closed() {
        return (ServedDb::InDataDir, None);
    }

    let is_unlocked = || files::is_db_locked(node) == Some(false);
    let has_answered = local.status().is_some() || local.is_learner();
    // An etcd that has no quorum since its start does not answer, but has locked its WAL.
    let has_opened_db = has_answered || observation.data.is_running || node.detached_db().is_some();
    let is_detached = match files::is_db_locked(node) {
        Some(true) => false,
        Some(false) => has_opened_db && holds_throughout(DB_REPLACEMENT_TIME, is_unlocked),
        None => node.detached_db().is_some(),
    };
    if !is_detached {
        return (compare_revisions(host, observation), None);
    }

    let still_runs =
        || host.local_member().is_ok() || host.data().is_ok_and(|data| data.is_running);
    match node.detached_db() {
        Some(DetachedDb { link, is_deleted: true, .. }) => (ServedDb::Deleted, Some(link)),
        Some(DetachedDb { link, .. }) => (ServedDb::Hidden, Some(link)),
        None if still_runs() => (ServedDb::NotFound, None),
        None => (ServedDb::InDataDir, None),
    }
}

/// Detects a db that was overwritten in place, because it never reaches the served revision. No
/// stop can make that worse, so only `doctor` waits for it.
fn compare_revisions(host: &Host<'_>, observation: &Observation) -> ServedDb {
    let served = observation.local_etcd.status().filter(|_| host.request.verb == Verb::Doctor);
    let db = host.node.member_dir().join("snap/db");
    let is_behind = || {
        let stored = revision_in(&db, &host.reading);
        served.zip(stored).is_some_and(|(served, stored)| stored < served.revision)
    };
    if served.is_some() && holds_throughout(COMMIT_TIMEOUT, is_behind) {
        ServedDb::AheadOfFile
    } else {
        ServedDb::InDataDir
    }
}

/// Returns whether `condition` is true now, and stays true for `duration`.
fn holds_throughout(duration: Duration, condition: impl Fn() -> bool) -> bool {
    let end = Instant::now() + duration;
    while condition() {
        if Instant::now() >= end {
            return true;
        }
        sleep(Duration::from_millis(50));
    }
    false
}
