//! A control plane node of kubeadm in the folder `node`, with a real etcd that demands a client certificate.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::{
    backup::live_flags::{CERTIFICATES, Server, demands},
    support::{gateway::key, peers::Line, workdir::Desk},
    undo::eventually,
};

/// Where the node exporter reads its files.
pub const METRICS: &str = "/var/lib/prometheus/node-exporter";

pub struct Node {
    dir: PathBuf,
    etcd: Server,
}

impl Node {
    /// etcd has the key `k`, with the value `first`.
    pub fn start(dir: &Path) -> Result<Self> {
        let desk = Desk::new(dir);
        desk.ok(CERTIFICATES)?;
        desk.ok("pki=node/etc/kubernetes/pki/etcd; mkdir -p $pki node/var/{lib,tmp,backups}; cp ca.crt ca.key $pki
            cp root.crt $pki/healthcheck-client.crt; cp root.key $pki/healthcheck-client.key")?;
        let etcd = Server::start(Line::V36, &desk, "node/var/lib/etcd", &demands())?;
        let node = Self { dir: dir.to_owned(), etcd };
        node.put("first")?;
        Ok(node)
    }

    /// Where the test keeps an absolute path of the node.
    pub fn path(&self, path: &str) -> PathBuf {
        format!("{}/node{path}", self.dir.display()).into()
    }

    /// Replaces etcd's usual address in `text`.
    pub fn addressed(&self, text: &str) -> String {
        text.replace("127.0.0.1:2379", &self.etcd.secure)
    }

    pub fn put(&self, value: &str) -> Result<()> {
        let request = json!({"key": key(b"k"), "value": key(value.as_bytes())});
        self.etcd.member.gateway().call("kv/put", &request).map(drop)
    }

    /// Fails unless the node exporter would find a line that begins with `sample`.
    pub fn exports(&self, sample: &str) -> Result<()> {
        let all = Desk::new(&self.path(METRICS)).ok("cat *.prom")?;
        ensure!(all.lines().any(|line| line.starts_with(sample)), "no {sample} in\n{all}");
        Ok(())
    }

    /// Writes `value` to `k`, and waits until `get` finds it in `archive`, which is a path and its flags.
    pub fn archives(&self, value: &str, desk: &Desk, archive: &str) -> Result<()> {
        self.put(value)?;
        eventually(|| desk.expect(&format!("etcdsnap get {archive} k"), 0, &[value]).map(drop))
    }
}

/// A program that runs until it is stopped or dropped.
pub struct Daemon {
    child: Child,
    log: PathBuf,
}

impl Daemon {
    pub fn start(mut command: Command, log: PathBuf) -> Result<Self> {
        let file = File::create(&log)?;
        let child = command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn()?;
        Ok(Self { child, log })
    }

    /// Stops it as the kubelet and systemd do, and expects exit code 0.
    pub fn stop(mut self) -> Result<()> {
        kill_process(innermost(Pid::from_child(&self.child)), Signal::TERM)?;
        let status = eventually(|| self.child.try_wait()?.context("it ignores SIGTERM"))?;
        ensure!(status.success(), "{status}: {}", fs::read_to_string(&self.log)?);
        Ok(())
    }
}

/// The last process of the chain that `pid` has started. buildah turns SIGTERM into SIGKILL, so the signal must go past it.
fn innermost(pid: Pid) -> Pid {
    let threads = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero()));
    let child = threads.into_iter().flatten().find_map(|thread| {
        let children = fs::read_to_string(thread.ok()?.path().join("children")).ok()?;
        Pid::from_raw(children.split(' ').next()?.parse().ok()?)
    });
    child.map_or(pid, innermost)
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ended = (self.child.kill(), self.child.wait());
    }
}
