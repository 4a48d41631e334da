//! This machine with its etcd.

use std::{
    fs::File,
    os::unix::{fs::OpenOptionsExt as _, process::CommandExt as _},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::{
    Error, Hint,
    ids::ClusterId,
    internal::node::{self, Data, Node},
    jobs::doctor::Server,
    member,
};
use rustix::fs::{FlockOperation, flock};

use super::{NodeRequest, observe::control_plane::moved, pods::Pods, systemd};
use crate::{
    args::{self, Connection, Reading},
    context::Context,
    input,
    live::Dialer,
    request::Request,
    suggest::Next,
};

/// One lock for the machine, because two etcds share a kubelet. It is in memory, so a full disk does not matter.
const LOCK: &str = "/run/etcdsnap.lock";

/// This machine.
pub struct Host<'c> {
    pub context: &'c Context,
    pub node: Node,
    pub dialer: Dialer,
    /// How to read the node's own files.
    pub reading: member::Options,
    pub request: NodeRequest,
    _lock: Option<File>,
}

impl<'c> Host<'c> {
    /// Finds the etcd of this machine. A command that `changes` it excludes all others until it ends.
    pub fn find(
        context: &'c Context,
        connection: &Connection,
        (manifest, unit): (Option<&Path>, Option<&str>),
        changes: bool,
    ) -> Result<Self> {
        let lock = enter(changes)?;
        let mut node = node::find(manifest, unit).map_err(with_moved_manifest)?;
        // The unit may start etcd through a script, and then was not read.
        node.user = node.user.or_else(|| systemd::user(node.unit.as_ref()?));
        if let Some(user) = &node.user {
            let owner =
                args::owner(user).map_err(|why| anyhow!("the unit cannot run etcd: {why}"))?;
            node.owner = Some(owner);
        }
        node.release = node.release.or_else(|| release(&node));
        Ok(Self { _lock: lock, ..Self::of(context, connection, node, false)? })
    }

    /// The same for a `node` whose settings need not be on this machine yet.
    pub fn of(
        context: &'c Context,
        connection: &Connection,
        node: Node,
        changes: bool,
    ) -> Result<Self> {
        Ok(Self {
            _lock: enter(changes)?,
            context,
            dialer: Dialer::new(context, connection, node.certificates.clone())?,
            reading: node.reading(&input::options(context, &Reading::default())?),
            node,
            request: Request::of_process().absolute()?.into(),
        })
    }

    /// Whether another command is changing this machine.
    pub fn is_busy() -> bool {
        File::open(LOCK)
            .is_ok_and(|file| flock(&file, FlockOperation::NonBlockingLockShared).is_err())
    }

    pub fn data(&self) -> Result<Data> {
        Ok(self.node.data(&self.reading)?)
    }

    /// Checks the data dir of `--from`, and returns its cluster and its revision.
    pub fn examine(&self, from: &Path) -> Result<(ClusterId, i64)> {
        let mut reading = self.reading.clone();
        reading.wal_dir = self.request.from_wal.clone();
        Ok(self.node.examine(from, &reading, &self.context.ui)?)
    }

    pub(super) fn pods(&self) -> Result<Pods<'_>> {
        Pods::connect(&self.dialer, self.node.kubelet.as_ref().context("this node has no kubelet")?)
    }

    /// Whether a stop keeps etcd or the kubelet from starting.
    pub fn is_held(&self) -> bool {
        self.node.units().any(systemd::is_held)
    }

    /// The node in one line.
    pub fn describe(&self) -> String {
        let Node { name, manifest, data_dir, unit, .. } = &self.node;
        let runner = match unit {
            Some(unit) => format!("{unit}.service"),
            None => format!("static pod {}", manifest.display()),
        };
        format!("{name}, {runner}, data in {}", data_dir.display())
    }
}

/// The tutorials begin by moving the manifests away.
fn with_moved_manifest(error: Error) -> anyhow::Error {
    let Some(file) =
        (error.next() == Some(Hint::ManifestOrNodeFiles)).then(|| moved("etcd.yaml")).flatten()
    else {
        return error.into();
    };
    let next = Request::of_process().without(&["--yes"]).with("--manifest", &file);
    Next {
        message: format!(
            "{}, but {} may be etcd's static pod manifest",
            error.cause(),
            file.display()
        ),
        command: next.to_string(),
    }
    .into()
}

/// Checks for root. A command that `changes` the machine gets its lock.
pub(super) fn enter(changes: bool) -> Result<Option<File>> {
    ensure!(nix::unistd::geteuid().is_root(), "only root can manage etcd on this node: use sudo");
    changes.then(lock).transpose()
}

fn lock() -> Result<File> {
    let file = File::options().append(true).create(true).mode(0o600).open(LOCK).context(LOCK)?;
    let locked = flock(&file, FlockOperation::NonBlockingLockExclusive);
    locked.map_err(|_| {
        anyhow!("another etcdsnap process is changing this node: wait until it has finished")
    })?;
    Ok(file)
}

/// Asks the program of a unit. It runs as the unit's user, who may own it.
fn release(node: &Node) -> Option<Server> {
    let mut command = Command::new(node.program.as_ref()?);
    command
        .arg("--version")
        .env_clear()
        .env("PATH", "/usr/local/bin:/usr/bin")
        .stdin(Stdio::null());
    if let Some(owner) = node.owner {
        command.uid(owner.uid).gid(owner.gid);
    }
    let said = String::from_utf8(command.output().ok()?.stdout).ok()?;
    Server::of_version(said.lines().find_map(|line| line.strip_prefix("etcd Version: "))?)
}
