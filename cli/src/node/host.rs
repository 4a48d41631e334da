//! Finds the etcd of this machine, and locks the machine against other commands.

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
    jobs::doctor::Release,
    member,
};

use super::{
    NodeRequest, action::units_to_hold, observe::control_plane::find_moved_manifest, pods::Pods,
    systemd,
};
use crate::{
    args::{self, Connection, Reading},
    context::Context,
    input,
    live::Dialer,
    request::Request,
    suggest::Next,
};

/// There is one lock for the whole machine, because two etcds share a kubelet. `/run` is in memory,
/// so a full disk does not matter.
const LOCK: &str = "/run/etcdsnap.lock";

/// This machine, with its etcd and the request that is being run on it.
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
    /// Finds the etcd of this machine. With `takes_lock`, no other command can change the machine
    /// until the result is dropped.
    pub fn find(
        context: &'c Context,
        connection: &Connection,
        (manifest, unit): (Option<&Path>, Option<&str>),
        takes_lock: bool,
    ) -> Result<Self> {
        let lock = require_root_and_lock(takes_lock)?;
        let mut node = node::find(manifest, unit).map_err(suggest_moved_manifest)?;
        // The unit may start etcd through a script, and then was not read.
        node.user = node.user.or_else(|| systemd::user(node.unit.as_ref()?));
        if let Some(user) = &node.user {
            let owner =
                args::owner(user).map_err(|why| anyhow!("the unit cannot run etcd: {why}"))?;
            node.owner = Some(owner);
        }
        node.release = node.release.or_else(|| detect_version(&node));
        Ok(Self { _lock: lock, ..Self::of(context, connection, node, false)? })
    }

    /// Like [`Self::find`], but for a given `node`, whose settings need not be on this machine yet.
    pub fn of(
        context: &'c Context,
        connection: &Connection,
        node: Node,
        takes_lock: bool,
    ) -> Result<Self> {
        Ok(Self {
            _lock: require_root_and_lock(takes_lock)?,
            context,
            dialer: Dialer::new(context, connection, node.certificates.clone())?,
            reading: node.reading(&input::options(context, &Reading::default())?),
            node,
            request: Request::of_process().absolute()?.into(),
        })
    }

    /// Returns whether another command is changing this machine.
    pub fn is_busy() -> bool {
        File::open(LOCK).is_ok_and(|file| file.try_lock_shared().is_err())
    }

    /// Reads what the node's db and WAL show at this moment.
    pub fn data(&self) -> Result<Data> {
        Ok(self.node.data(&self.reading)?)
    }

    /// Checks the data dir of `--from`, and returns its cluster and its revision.
    pub fn examine(&self, from: &Path) -> Result<(ClusterId, i64)> {
        let mut reading = self.reading.clone();
        reading.wal_dir = self.request.from_wal.clone();
        Ok(self.node.examine(from, &reading, &self.context.ui)?)
    }

    /// Connects to the container runtime.
    pub(super) fn pods(&self) -> Result<Pods<'_>> {
        Pods::connect(&self.dialer, self.node.kubelet.as_ref().context("this node has no kubelet")?)
    }

    /// Returns whether a hold keeps etcd or the kubelet from starting.
    pub fn is_held(&self) -> bool {
        units_to_hold(&self.node).any(systemd::is_held)
    }

    /// Describes the node in one line.
    pub fn describe(&self) -> String {
        let Node { name, manifest, data_dir, unit, .. } = &self.node;
        let runner = match unit {
            Some(unit) => format!("{unit}.service"),
            None => format!("static pod {}", manifest.display()),
        };
        format!("{name}, {runner}, data in {}", data_dir.display())
    }
}

/// If no etcd was found, suggests a manifest that the user may have moved away. Many tutorials for
/// a restore begin with that step.
fn suggest_moved_manifest(error: Error) -> anyhow::Error {
    let Some(file) = (error.next() == Some(Hint::ManifestOrNodeFiles))
        .then(|| find_moved_manifest("etcd.yaml"))
        .flatten()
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

/// Fails unless this process runs as root. With `takes_lock`, it also returns the machine's lock.
pub(super) fn require_root_and_lock(takes_lock: bool) -> Result<Option<File>> {
    ensure!(nix::unistd::geteuid().is_root(), "only root can manage etcd on this node: use sudo");
    takes_lock.then(lock).transpose()
}

fn lock() -> Result<File> {
    let file = File::options().append(true).create(true).mode(0o600).open(LOCK).context(LOCK)?;
    file.try_lock().map_err(|_| {
        anyhow!("another etcdsnap process is changing this node: wait until it has finished")
    })?;
    Ok(file)
}

/// Runs the `etcd --version` of a unit. It runs as the unit's user, because that user may own the
/// executable.
fn detect_version(node: &Node) -> Option<Release> {
    let mut command = Command::new(node.program.as_ref()?);
    command
        .arg("--version")
        .env_clear()
        .env("PATH", "/usr/local/bin:/usr/bin")
        .stdin(Stdio::null());
    if let Some(owner) = node.owner {
        command.uid(owner.uid).gid(owner.gid);
    }
    let stdout = String::from_utf8(command.output().ok()?.stdout).ok()?;
    Release::of_version(stdout.lines().find_map(|line| line.strip_prefix("etcd Version: "))?)
}
