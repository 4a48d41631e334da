//! Checks the files of an etcd that writes too often for the diagnosis to finish between two writes.
//!
//! The files are taken in the order in which etcd's own order of writing keeps them consistent: the
//! raft snapshots, the db, and then the WAL. Only the db and the last segment change, so only they
//! are copied. The copies are in memory, so that they neither load etcd's disk nor outlive this
//! process.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::{fd::AsRawFd as _, unix::fs::symlink},
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    finding::{Finding, Severity},
    internal::free_memory,
    jobs::verify::{Options, verify},
};
use rustix::fs::{MemfdFlags, memfd_create};

use crate::node::{
    Host,
    files::{entries, path_in, segments},
    retry,
};

/// etcd and the other programs of the machine keep most of the available memory.
const MAX_SHARE_OF_MEMORY: u64 = 4;
/// After each part of this size, the copy of the db is given up if etcd has written to it.
const PART_BYTES: u64 = 8 << 20;

/// Returns the damage in the node's files. A second copy must confirm it, because the first may have
/// caught a WAL record while etcd was writing it.
pub(super) fn find_damage(host: &Host<'_>) -> Result<Vec<Finding>> {
    let db_bytes = host.node.member_dir().join("snap/db").metadata()?.len();
    let available_bytes = free_memory().context("the available memory is unknown")?;
    ensure!(db_bytes <= available_bytes / MAX_SHARE_OF_MEMORY, "too little memory is available");

    let check = || retry(|| verify_copy(host), |_| true);
    let damage = check()?;
    if damage.is_empty() { Ok(damage) } else { check() }
}

fn verify_copy(host: &Host<'_>) -> Result<Vec<Finding>> {
    let links = tempfile::tempdir_in("/run")?;
    let [snap_dir, wal_dir] = ["member/snap", "member/wal"].map(|it| links.path().join(it));
    [&snap_dir, &wal_dir].into_iter().try_for_each(fs::create_dir_all)?;
    let link_to_copy =
        |copy: &File, path| symlink(format!("/proc/self/fd/{}", copy.as_raw_fd()), path);

    let db = host.node.member_dir().join("snap/db");
    for file in entries(&host.node.member_dir().join("snap"))?.iter().filter(|it| **it != db) {
        symlink(file, path_in(&snap_dir, file))?;
    }
    let db_copy = copy_between_writes(&db)?;
    link_to_copy(&db_copy, snap_dir.join("db"))?;

    let mut segments = segments(&host.node.log_dir())?;
    segments.retain(|file| file.extension().is_some_and(|it| it == "wal"));
    segments.sort();
    let (last, finished) = segments.split_last().context("there is no WAL")?;
    finished.iter().try_for_each(|file| symlink(file, path_in(&wal_dir, file)))?;
    let mut last_copy = file_in_memory()?;
    io::copy(&mut File::open(last)?, &mut last_copy)?;
    link_to_copy(&last_copy, path_in(&wal_dir, last))?;

    let mut options = Options::default();
    options.reading.access = host.reading.access;
    let mut findings = verify(links.path(), &options, &host.context.ui)?.answer.findings;
    // Warnings may be about the copy, whose owner, mode and path are not those of the files.
    findings.retain(|finding| finding.severity == Severity::Damage);
    Ok(findings)
}

fn copy_between_writes(path: &Path) -> Result<File> {
    let (db, mut copy) = (File::open(path)?, file_in_memory()?);
    let modified = db.metadata()?.modified()?;
    while io::copy(&mut (&db).take(PART_BYTES), &mut copy)? > 0 {
        ensure!(db.metadata()?.modified()? == modified, "etcd has written to the db");
    }
    Ok(copy)
}

fn file_in_memory() -> io::Result<File> {
    Ok(memfd_create("etcdsnap", MemfdFlags::CLOEXEC)?.into())
}
