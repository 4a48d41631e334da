//! Finds room for the data that etcd serves from outside its data dir.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use etcdsnap_engine::internal::{node::revision_in, proc};
use rustix::fs::{Access, FsWord, access, statfs, statvfs};

use crate::node::{
    Host,
    observation::{Observation, Place, Rescue},
    plan::RESCUED_SNAPSHOT,
};

/// A snapshot of this age is assumed to be from an earlier outage.
const RECENT_SECONDS: u64 = 300;
/// etcd exits if it cannot create its next WAL segment.
const WAL_SEGMENT_BYTES: u64 = 64_000_000;
const TMPFS_MAGIC: FsWord = 0x0102_1994;

/// Finds a recent snapshot of the served db, or else a directory with room for one. `db_link` is
/// the link in `/proc` to that db.
pub(super) fn find(host: &Host<'_>, observation: &Observation, db_link: Option<PathBuf>) -> Rescue {
    let node = &host.node;
    let details = observation.local_etcd.status().and_then(|local| local.details.as_ref());
    let file_bytes = db_link.as_ref().and_then(|link| Some(link.metadata().ok()?.len()));
    let db_bytes = file_bytes.or(details.map(|it| it.db_bytes)).unwrap_or(node.quota_bytes);

    let etcd_devices = [device_of(&node.data_dir), device_of(&node.log_dir())];
    let has_room = |dir: &Path| {
        let reserve = if etcd_devices.contains(&device_of(dir)) { WAL_SEGMENT_BYTES } else { 0 };
        let existing = dir.ancestors().find(|above| above.exists()).unwrap_or(dir);
        let free_bytes = statvfs(existing).map(|space| space.f_bavail * space.f_frsize);
        access(existing, Access::WRITE_OK).is_ok()
            && free_bytes.is_ok_and(|free| free > db_bytes + reserve)
    };

    let places = places(host);
    let saved = places.iter().find_map(|place| Some((place, recent_revision(host, place)?)));
    let first_with_room = || places.iter().find(|place| has_room(&place.dir));
    Rescue {
        db_link,
        place: saved.map(|(place, _)| place).or_else(first_with_room).cloned(),
        snapshot_revision: saved.map(|(_, revision)| revision),
        is_data_dir_full: !has_room(&node.data_dir),
    }
}

/// Lists the directories that could take a snapshot. The working directory comes first, and those
/// in memory last.
fn places(host: &Host<'_>) -> Vec<Place> {
    const USUAL_DIRS: [&str; 5] = [".", "/var/tmp", "/root", "/tmp", "/run"];
    const SYSTEM_MOUNTS: [&str; 5] = ["/boot", "/etc", "/run", "/snap", "/var/lib"];

    let mounts = proc::mounts();
    let mount_points = mounts
        .iter()
        .filter(|mount| mount.mount_source.as_ref().is_some_and(|disk| disk.starts_with("/dev/")))
        .map(|mount| mount.mount_point.as_path())
        .filter(|point| !SYSTEM_MOUNTS.iter().any(|other| point.starts_with(other)));

    let is_usable = |dir: &&Path| {
        dir.canonicalize().is_ok_and(|it| it.is_dir() && !it.starts_with(host.node.member_dir()))
    };
    let dirs = USUAL_DIRS.iter().map(Path::new).chain(mount_points).filter(is_usable);
    let mut places = Vec::from_iter(dirs.map(|dir| Place {
        dir: dir.to_owned(),
        is_in_memory: statfs(dir).is_ok_and(|file_system| file_system.f_type == TMPFS_MAGIC),
    }));
    places.sort_by_key(|place| place.is_in_memory);
    places
}

/// Returns the device of `path`, or of its nearest ancestor that exists.
fn device_of(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|above| above.metadata().ok()).map(|found| found.dev())
}

/// Returns the revision of the snapshot in `place`, if root has saved one there recently.
fn recent_revision(host: &Host<'_>, place: &Place) -> Option<i64> {
    let snapshot = place.dir.join(RESCUED_SNAPSHOT);
    let file = fs::symlink_metadata(&snapshot).ok()?;
    // Every user can write to some of these places.
    let is_own = file.is_file() && file.uid() == 0;
    let is_recent = file.modified().ok()?.elapsed().ok()?.as_secs() < RECENT_SECONDS;
    (is_own && is_recent).then(|| revision_in(&snapshot, &host.reading))?
}
