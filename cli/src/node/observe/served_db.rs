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

/// etcd exchanges its db after a defragmentation, and when it has received a snapshot.
const DB_EXCHANGE: Duration = Duration::from_secs(2);
/// A hundred times etcd's default for `--backend-batch-interval`.
const COMMIT: Duration = Duration::from_secs(10);

/// Also returns the link through which a db outside the data dir can be read.
pub(super) fn locate(host: &Host<'_>, seen: &Observation) -> (ServedDb, Option<PathBuf>) {
    let (node, local) = (&host.node, &seen.local_etcd);
    if local.is_port_closed() {
        return (ServedDb::InDataDir, None);
    }

    let is_unlocked = || files::is_db_locked(node) == Some(false);
    let has_answered = local.status().is_some() || local.is_learner();
    // An etcd that has no quorum since its start does not answer, but has locked its WAL.
    let has_opened_db = has_answered || seen.data.is_running || node.detached_db().is_some();
    let is_detached = match files::is_db_locked(node) {
        Some(true) => false,
        Some(false) => has_opened_db && lasts(DB_EXCHANGE, is_unlocked),
        None => node.detached_db().is_some(),
    };
    if !is_detached {
        return (compare_revisions(host, seen), None);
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

/// Finds a db that was overwritten in place. No stop can make that worse, so only `doctor` waits.
fn compare_revisions(host: &Host<'_>, seen: &Observation) -> ServedDb {
    let served = seen.local_etcd.status().filter(|_| host.request.verb == Verb::Doctor);
    let db = host.node.member_dir().join("snap/db");
    let is_behind = || {
        let stored = revision_in(&db, &host.reading);
        served.zip(stored).is_some_and(|(served, stored)| stored < served.revision)
    };
    if served.is_some() && lasts(COMMIT, is_behind) {
        ServedDb::AheadOfFile
    } else {
        ServedDb::InDataDir
    }
}

/// Whether `condition` holds now, and throughout `duration`.
fn lasts(duration: Duration, condition: impl Fn() -> bool) -> bool {
    let end = Instant::now() + duration;
    while condition() {
        if Instant::now() >= end {
            return true;
        }
        sleep(Duration::from_millis(50));
    }
    false
}
