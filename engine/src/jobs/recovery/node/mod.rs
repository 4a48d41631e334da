//! Reads the settings and the data of this machine's etcd, and writes other data for it.
//!
//! [`find()`] reads the node's settings, and [`Node::data`] describes its present data.
//! [`Node::restore`] and [`Node::recover`] write the next data beside it. The program does the rest:
//! this module starts no program, opens no connection, and moves no file.
//!
//! The submodules share these terms:
//!
//! - The *present data* is the `member` directory in the node's data dir, and the *next data* is
//!   what will replace it.
//! - An *exchange* stops etcd, moves the present data aside, moves the next data in, and starts
//!   etcd again.
//! - An *old dir* is another copy of the member's data, which somebody has moved or copied away
//!   from its place.
//! - etcd *founds* a cluster when it bootstraps a new one on an empty data dir.
//! - The *node files* of a backup are the certificates and the configuration that were saved with
//!   it.

mod content;
mod data;
mod db_copies;
mod files;
mod find;
mod going_back;
mod history;
mod joining;
mod kubelet;
mod kubelet_settings;
mod last_restore;
mod managed;
mod old_dirs;
mod processes;
mod relation;
mod settings;
mod space;
mod stage;
mod unasked;
mod versions;

use std::{net::IpAddr, path::PathBuf, sync::Arc};

pub use self::{
    content::content_of,
    data::{Data, NewerWrites, Voter, revision_in},
    find::find,
    going_back::{GoingBack, Objects},
    history::{History, Write},
    joining::write_joining,
    kubelet::{ApiServer, Kubelet, StaticPod},
    kubelet_settings::KubeletStart,
    last_restore::LastRestore,
    managed::Managed,
    old_dirs::{Founding, OldDir},
    processes::{DetachedDb, is_running},
    relation::Relation,
    stage::{Order, Staged},
    versions::Versions,
};
pub use crate::input::timelines::Mark;
use crate::{
    base::staging::Owner, jobs::backup::node_files::NodeFiles, keyspace::schema::servers::Release,
};

/// The etcd of this machine, as its settings describe it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Node {
    /// The file with the settings.
    pub manifest: PathBuf,
    /// The member's name.
    pub name: String,
    /// The URLs that it advertises to its peers.
    pub peer_urls: Vec<String>,
    /// The URLs at which a client on this machine may reach it, the most direct first.
    pub client_urls: Vec<String>,
    /// Its data dir on the node.
    pub data_dir: PathBuf,
    /// Its WAL dir on the node, unless that is `member/wal`.
    pub wal_dir: Option<PathBuf>,
    /// The unit that runs etcd, without `.service`; `None` for a static pod.
    pub unit: Option<String>,
    /// The program that this unit starts, if that is etcd itself.
    pub program: Option<PathBuf>,
    /// The kubelet, if it runs this etcd or an API server that uses it.
    pub kubelet: Option<Kubelet>,
    /// The other members in `--initial-cluster`.
    pub listed: Vec<Voter>,
    /// The quota of the db.
    pub quota_bytes: u64,
    /// The files for TLS.
    pub certificates: Certificates,
    /// The user that a unit names, as `USER:GROUP` or `USER:`. The caller must look it up, and make
    /// it the owner.
    pub user: Option<String>,
    /// Who must own the data; `None` for root.
    pub owner: Option<Owner>,
    /// The release of etcd, if an image names it. For a unit, the caller must ask
    /// [`Node::program`].
    pub release: Option<Release>,
    /// Warnings about the parts of the settings that could not be interpreted.
    pub warnings: Vec<String>,
    /// The prefix of Kubernetes' keys, if this etcd is the main store of an API server on this
    /// machine.
    pub kubernetes_prefix: Option<String>,
    /// The addresses on which etcd listens, and which the machine must therefore have.
    pub addresses: Vec<IpAddr>,
    /// All files with its settings.
    pub settings_files: Vec<PathBuf>,
    /// The node files that contain these settings, if they are not yet installed on the machine.
    files: Option<Arc<NodeFiles>>,
}

/// The files on the node with which a client talks to its etcd.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Certificates {
    /// The CA that etcd trusts.
    pub authority: Option<PathBuf>,
    /// The certificate that etcd shows its clients.
    pub server: Option<PathBuf>,
    /// Certificates and their keys that etcd may accept from a client, the most likely first.
    pub clients: Vec<(PathBuf, PathBuf)>,
    /// The certificate and key with which etcd connects to its peers.
    pub peer: Option<(PathBuf, PathBuf)>,
    /// All certificates without which etcd or the API server fails.
    pub needed: Vec<PathBuf>,
}

impl Node {
    /// Returns whether these settings come from node files that are not yet installed.
    pub fn awaits_node_files(&self) -> bool {
        self.files.is_some()
    }

    /// Returns the directory that an exchange replaces. The data dir itself cannot be renamed,
    /// because it may be a mount point, also in other Pods.
    pub fn member_dir(&self) -> PathBuf {
        self.data_dir.join("member")
    }

    /// Returns the directory of the WAL's segments.
    pub fn log_dir(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.member_dir().join("wal"))
    }

    /// Returns the data dir in which the next data is written. A single rename moves it into place.
    pub fn staging_dir(&self) -> PathBuf {
        self.data_dir.join("etcdsnap-new")
    }

    /// Returns an unused path to which the present data can be moved. It becomes a data dir of its
    /// own there.
    pub fn aside_dir(&self) -> PathBuf {
        super::restore_nodes::aside_path(&self.data_dir, "old", &super::restore_nodes::timestamp())
    }
}
