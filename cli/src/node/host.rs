//! This machine with its etcd, and the checks that come before any change.

use std::{
    fs::File,
    os::unix::{fs::OpenOptionsExt as _, process::CommandExt as _},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use etcdsnap_engine::{
    jobs::{
        doctor::Server,
        node::{self, Data, Node},
    },
    member, shell,
};
use rustix::fs::{FlockOperation, flock};

use super::{owning, pods::Pods, systemd};
use crate::{
    args::{self, Connection, Reading},
    context::Context,
    input,
    live::{Dialer, Silence, Whose, outdated_file},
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
    /// The flags with which the user chose this etcd.
    selector: Vec<String>,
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
        let mut node = node::find(manifest, unit)?;
        if let Some(user) = &node.user {
            let owner =
                args::owner(user).map_err(|why| anyhow!("the unit cannot run etcd: {why}"))?;
            node.owner = Some(owner);
        }
        node.release = node.release.or_else(|| release(&node));
        let manifest = manifest.map(std::path::absolute).transpose()?;
        let flags = [
            ("--manifest", manifest.map(|it| it.display().to_string())),
            ("--unit", unit.map(str::to_owned)),
        ];
        let selector =
            flags.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?]));
        Ok(Self {
            selector: selector.flatten().collect(),
            _lock: lock,
            ..Self::of(context, connection, node, false)?
        })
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
            selector: Vec::new(),
        })
    }

    /// Whether another command is changing this machine.
    pub fn is_busy() -> bool {
        File::open(LOCK)
            .is_ok_and(|file| flock(&file, FlockOperation::NonBlockingLockShared).is_err())
    }

    /// The command of this program with `words`, for this etcd.
    pub fn command<W: AsRef<str>>(&self, words: impl IntoIterator<Item = W>) -> String {
        let words = words.into_iter().map(|word| word.as_ref().to_owned());
        format!("etcdsnap {}", shell::line(words.chain(self.selector.clone())))
    }

    pub fn data(&self) -> Result<Data> {
        Ok(self.node.data(&self.reading)?)
    }

    pub(super) fn pods(&self) -> Result<Pods<'_>> {
        Pods::connect(&self.dialer, self.node.kubelet.as_ref().context("this node has no kubelet")?)
    }

    /// Whether a stop keeps etcd or the kubelet from starting.
    pub fn is_held(&self) -> bool {
        self.node.units().any(systemd::is_held)
    }

    /// Checks that the data can move, and that etcd's user may get the directories.
    pub fn require_exchangeable(&self) -> Result<()> {
        self.node.require_exchangeable()?;
        for directory in [&self.node.data_dir].into_iter().chain(&self.node.wal_dir) {
            let existing = directory.ancestors().find(|it| it.exists()).unwrap_or(directory);
            owning::open(existing, self.node.owner)
                .with_context(|| existing.display().to_string())?;
        }
        Ok(())
    }

    /// Checks that a stop and a start can work.
    pub fn require_control(&self) -> Result<()> {
        self.node.units().try_for_each(systemd::require)?;
        self.require_runtime()
    }

    /// Checks that the container runtime answers, if the node needs one. It may have just been started.
    pub fn require_runtime(&self) -> Result<()> {
        let list = || {
            self.pods()?.containers().context("the container runtime cannot list its containers")
        };
        self.node.kubelet.iter().try_for_each(|_| super::patiently(list, |_| true).map(drop))
    }

    /// Whether the node needs a kubelet that is known not to run.
    pub fn lacks_kubelet(&self) -> bool {
        self.node.kubelet.is_some() && systemd::has_ended("kubelet").unwrap_or(false)
    }

    /// Checks that this program will be able to ask etcd after its start.
    pub fn require_certificates(&self) -> Result<()> {
        if let Some(problem) = self.bad_certificate() {
            bail!("{problem}: renew it first, on a kubeadm node with `kubeadm certs renew all`");
        }
        if let Err(Silence::Certificates(why)) =
            self.dialer.member(&self.node.client_urls, Whose::Own)
        {
            bail!(
                "{why}; give --cacert, --cert and --key that work, or --insecure-skip-tls-verify"
            );
        }
        Ok(())
    }

    /// Describes the first certificate of the settings that is missing or not valid now.
    pub fn bad_certificate(&self) -> Option<String> {
        self.node.certificates.needed.iter().find_map(|file| outdated_file(file))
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

/// Checks for root. A command that `changes` the machine gets its lock.
pub(super) fn enter(changes: bool) -> Result<Option<File>> {
    ensure!(nix::unistd::geteuid().is_root(), "only root can work on this node's etcd: use sudo");
    changes.then(lock).transpose()
}

fn lock() -> Result<File> {
    let file = File::options().append(true).create(true).mode(0o600).open(LOCK).context(LOCK)?;
    let locked = flock(&file, FlockOperation::NonBlockingLockExclusive);
    locked
        .map_err(|_| anyhow!("another etcdsnap is changing this node: wait until it has ended"))?;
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
