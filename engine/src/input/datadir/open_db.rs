//! Decides whether a db file is the one from which a running member sends its snapshot.
//!
//! Equal sizes and transaction IDs prove nothing, because the members of a cluster can have them.
//! The proof is that the process at the other end of the connection has locked this very inode.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use super::{locate, running::lock_holder};
use crate::{
    base::{
        os::{
            self, FileExt as _, MetadataExt as _,
            proc::{self, Process},
        },
        raw::Raw,
        staging::IoError,
    },
    formats::bolt::{layout, meta::RawMeta},
};

/// The other end of a connection on this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// The socket with this inode.
    Socket(u64),
    /// The process with this id.
    Process(i32),
}

/// Why a db file cannot take the place of a member's stream.
#[derive(Debug, thiserror::Error)]
pub enum NotTheSender {
    /// The connection leads to another machine or network namespace.
    #[error("the connection does not end in this machine's network namespace")]
    Remote,
    /// The file is a copy, belongs to a stopped member, or has replaced the db of a running one.
    #[error("no process that is visible from here has locked it")]
    Unlocked,
    /// The open files of the process cannot be listed.
    #[error(
        "process {0} has locked it, but cannot be inspected: run the command as root, or with the user and the group of that process"
    )]
    Hidden(i32),
    /// The connection leads to a proxy or to another member.
    #[error("process {0} has locked it, but the connection leads to a proxy or another member")]
    OtherProcess(i32),
    /// The member may send the snapshot from its other db.
    #[error("the member has two dbs open, as it does while it replaces its db")]
    TwoDbs,
}

/// The db file of a member that may be running.
///
/// Open it before the snapshot is requested, because the member may rename another db over it.
/// It is never mapped, since its free pages change, and its pages stay in the page cache for etcd.
#[derive(Debug)]
pub struct OpenDb {
    file: File,
    path: PathBuf,
}

impl OpenDb {
    /// Opens the db of a data dir or a member dir, or a db file.
    ///
    /// # Errors
    /// If there is no db, or it cannot be opened.
    pub fn open(path: &Path) -> Result<Self, super::Error> {
        let path = locate(path)?.db;
        let file = os::open_input(&path).map_err(|error| super::access_error(&path, error))?;
        Ok(Self { file, path })
    }

    /// Returns the process that has locked the file at the db's path.
    pub fn lock_holder(&self) -> Option<Process> {
        lock_holder(&proc::locks()?, &proc::mounts(), &self.path).filter(|process| process.id > 0)
    }

    /// Checks that `peer` sends its snapshot from this file. Call it after the stream has begun:
    /// the db of an open transaction stays locked, so it is the only db that `peer` has locked.
    pub(crate) fn require_sent_by(&self, peer: Option<Peer>) -> Result<(), NotTheSender> {
        let peer = peer.ok_or(NotTheSender::Remote)?;
        let process = self.lock_holder().ok_or(NotTheSender::Unlocked)?;
        let descriptors = Vec::from_iter(process.descriptors());
        let targets = Vec::from_iter(descriptors.iter().flat_map(fs::read_link));
        if targets.is_empty() {
            return Err(NotTheSender::Hidden(process.id));
        }

        let is_peer = match peer {
            Peer::Socket(inode) => targets.contains(&format!("socket:[{inode}]").into()),
            Peer::Process(id) => id == process.id,
        };
        if !is_peer {
            return Err(NotTheSender::OtherProcess(process.id));
        }

        let inode = |file: io::Result<fs::Metadata>| file.ok().map(|it| (it.dev(), it.ino()));
        let own_inode = inode(self.file.metadata()).ok_or(NotTheSender::Unlocked)?;
        let (own, others): (Vec<_>, Vec<_>) = descriptors
            .iter()
            .filter(|link| link.is_file() && proc::may_hold_lock(link) && may_be_db(link))
            .partition(|link| inode(link.metadata()) == Some(own_inode));
        match (own.is_empty(), others.is_empty()) {
            (true, _) => Err(NotTheSender::Unlocked),
            (false, false) => Err(NotTheSender::TwoDbs),
            (false, true) => Ok(()),
        }
    }

    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), IoError> {
        self.file.read_exact_at(buffer, offset).map_err(IoError::at("read", &self.path))
    }
}

/// Returns false only if the file at `path` is known not to be a bbolt file. A member also locks
/// its WAL, and k3s locks files of its own.
fn may_be_db(path: &Path) -> bool {
    const META_PAGE_BYTES: u64 = 512;

    let mut head = Vec::new();
    let read = os::open_input(path).and_then(|it| it.take(META_PAGE_BYTES).read_to_end(&mut head));
    read.is_err() || RawMeta::parse(Raw::new(&head), 0).is_some_and(|it| it.magic == layout::MAGIC)
}
