//! The machines from the guide: each has a directory, an address, and a kubelet that runs etcd while its manifest
//! exists.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use rustix::process::Signal;

use crate::{
    manual::handbook::programs,
    restore::manifests::Container,
    support::{
        authority::Authority,
        ours,
        peers::{self, Line},
        run::{Ran, run},
        server::{Member, Spec, tied},
    },
};

/// Commands of the guide that run unchanged.
const AS_IT_IS: [&str; 7] = ["mkdir", "mv", "sed", "grep", "export", "etcdctl", "etcdsnap"];

/// Commands that a shell function replaces.
const STAND_INS: [(&str, &str); 2] = [
    // The test's kubelet records which containers run.
    ("crictl", "test \"$*\" = ps && cat \"$NODE/containers\"\n"),
    // The machines are directories. The guide warns against mixing two histories in one directory.
    (
        "rsync",
        "set -e; test \"$1\" = -aS; shift\n\
         if test \"$1\" = --delete; then shift; rm -rf \"${2#cp?:}\"; fi\n\
         test $# = 2; from=${1#cp?:}; to=${2#cp?:}\n\
         if test -e \"$to\"; then echo \"rsync: $to is there already\" >&2; exit 1; fi\n\
         mkdir -p \"$to\" && cp -a \"$from.\" \"$to\"\n",
    ),
];

/// Paths in the guide that belong to a single machine.
const OWN: [&str; 5] =
    ["/etc/kubernetes", "/root", "/var/lib/etcd", "/var/lib/etcd-restored", "/backup"];

/// A directory that only exists on the machine where the user works.
const RESTORED: &str = "/restored";

/// The port for the test's own clients, without TLS.
pub const SIDE_DOOR: u16 = 2378;

/// Maximum time to wait for something that the guide tells the user to wait for.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// The parts of kubeadm's manifest that matter for etcd.
const MANIFEST: &str = "\
apiVersion: v1
kind: Pod
spec:
  containers:
  - command:
    - etcd
    - --advertise-client-urls=https://10.0.0.1N:2379
    - --cert-file=/etc/kubernetes/pki/etcd/server.crt
    - --client-cert-auth=true
    - --data-dir=/var/lib/etcd
    - --initial-advertise-peer-urls=https://10.0.0.1N:2380
    - --initial-cluster=CLUSTER
    - --initial-cluster-state=new
    - --key-file=/etc/kubernetes/pki/etcd/server.key
    - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1N:2379,http://10.0.0.1N:2378
    - --listen-peer-urls=https://10.0.0.1N:2380
    - --name=cpN
    - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
    - --peer-client-cert-auth=true
    - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
    - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --snapshot-count=10000
    - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    name: etcd
    volumeMounts:
    - mountPath: /var/lib/etcd
      name: etcd-data
    - mountPath: /etc/kubernetes/pki/etcd
      name: etcd-certs
  volumes:
  - hostPath:
      path: /etc/kubernetes/pki/etcd
      type: DirectoryOrCreate
    name: etcd-certs
  - hostPath:
      path: /var/lib/etcd
      type: DirectoryOrCreate
    name: etcd-data
";

/// A machine.
pub struct Node {
    pub name: String,
    /// The root directory.
    pub root: PathBuf,
    number: usize,
    etcd: Option<Member>,
    /// The exported variables in this machine's shell.
    exports: Vec<String>,
}

impl Node {
    pub fn data_dir(&self) -> PathBuf {
        self.root.join("var/lib/etcd")
    }

    fn manifest(&self) -> PathBuf {
        self.root.join("etc/kubernetes/manifests/etcd.yaml")
    }
}

/// All machines of a cluster.
pub struct Estate {
    pub line: Line,
    pub nodes: Vec<Node>,
    /// The unused network `127.A.B` for the machines' addresses.
    network: String,
    path: OsString,
    /// Examples in the guide, and their replacements.
    pub examples: BTreeMap<String, String>,
    /// Whether kubelets start etcd. After a power cut they must not before the guide has stopped every member: the kubelet of a machine with
    /// an empty disk would start a new member with the identity of the lost one, and the two others could elect it.
    pub starts: bool,
}

impl Estate {
    /// Creates `size` machines, set up like kubeadm does, that have never run.
    pub fn new(line: Line, size: usize, dir: &Path, rng: &mut Rng) -> Result<Self> {
        let bin = dir.join("bin");
        fs::create_dir_all(&bin)?;
        let programs = peers::programs(line)?;
        symlink(ours::command().get_program(), bin.join("etcdsnap"))?;
        symlink(&programs.etcdctl, bin.join("etcdctl"))?;
        for (name, body) in STAND_INS {
            let file = bin.join(name);
            fs::write(&file, format!("#!/bin/sh\n{body}"))?;
            fs::set_permissions(&file, fs::Permissions::from_mode(0o755))?;
        }
        let mut path = bin.into_os_string();
        path.push(":/usr/bin:/bin");
        let mut estate = Estate {
            line,
            nodes: Vec::new(),
            network: free_network(rng)?,
            path,
            examples: BTreeMap::new(),
            starts: true,
        };
        let authority = Authority::new(dir)?;
        let cluster: Vec<String> =
            (1..=size).map(|n| format!("cp{n}=https://10.0.0.1{n}:2380")).collect();
        for number in 1..=size {
            let name = format!("cp{number}");
            let root = dir.join(&name);
            estate.nodes.push(Node { name, root, number, etcd: None, exports: Vec::new() });
            estate.furnish(number - 1, &cluster.join(","), &authority)?;
        }
        Ok(estate)
    }

    /// Creates the files that a machine has before its kubelet runs for the first time.
    fn furnish(&self, n: usize, cluster: &str, authority: &Authority) -> Result<()> {
        let node = &self.nodes[n];
        for dir in ["etc/kubernetes/manifests", "etc/kubernetes/pki/etcd", "root", "var/lib"] {
            fs::create_dir_all(node.root.join(dir))?;
        }
        let number = node.number.to_string();
        let manifest = MANIFEST.replace("CLUSTER", cluster);
        let manifest = manifest.replace("cpN", &node.name).replace("1N", &format!("1{number}"));
        fs::write(node.manifest(), self.put(n, &manifest)?)?;
        fs::write(node.manifest().with_file_name("kube-apiserver.yaml"), "kind: Pod\n")?;
        // A server checks the source address of a peer's connection. All machines share one host, so that address is
        // here.
        let hosts = [self.host(node.number), self.loopback(node.number), "127.0.0.1".to_owned()];
        authority.issue(&node.root.join("etc/kubernetes/pki/etcd"), &hosts)
    }

    fn host(&self, number: usize) -> String {
        format!("{}.1{number}", self.network)
    }

    fn loopback(&self, number: usize) -> String {
        format!("{}.{number}", self.network)
    }

    /// Returns the URL for clients without TLS of the member on machine `n`.
    pub fn side_door(&self, n: usize) -> String {
        format!("http://{}:{SIDE_DOOR}", self.host(self.nodes[n].number))
    }

    pub fn member(&self, n: usize) -> Result<&Member> {
        self.nodes[n].etcd.as_ref().with_context(|| format!("no etcd runs on cp{}", n + 1))
    }

    /// Replaces the examples and paths in `text` for machine `n`.
    pub fn put(&self, n: usize, text: &str) -> Result<String> {
        let mut text = text.to_owned();
        // Replace longer examples first, because one may contain another.
        let mut examples: Vec<_> = self.examples.iter().collect();
        examples.sort_by_key(|(example, _)| std::cmp::Reverse(example.len()));
        for (example, actual) in examples {
            text = text.replace(example, actual);
        }
        text = text.replace("10.0.0.", &format!("{}.", self.network));
        text = text.replace("127.0.0.1:", &format!("{}:", self.loopback(self.nodes[n].number)));
        let mut put = String::new();
        let mut rest = text.as_str();
        while let Some(at) = rest.find('/') {
            let (before, path) = rest.split_at(at);
            put.push_str(before);
            let len = path.find(|c: char| c.is_whitespace() || "'\",|".contains(c));
            let (path, after) = path.split_at(len.unwrap_or(path.len()));
            let new = before.ends_with(|c: char| c.is_whitespace() || "='\"".contains(c));
            let far = (1..=self.nodes.len()).find(|n| before.ends_with(&format!(" cp{n}:")));
            let root = match far {
                Some(n) => Some(&self.nodes[n - 1].root),
                None if new => Some(&self.nodes[n].root),
                None => None,
            };
            let is = |known: &str| {
                let below = path.strip_prefix(known);
                below.is_some_and(|below| below.is_empty() || below.starts_with(['/', '.']))
            };
            // A slash that is not followed by a letter is a key, or an address of sed.
            let named = path[1..].starts_with(|c: char| c.is_ascii_lowercase());
            if let Some(root) = root.filter(|_| named) {
                let known = OWN.iter().any(|own| is(own)) || is(RESTORED);
                ensure!(known, "nothing stands in for the path {path} in: {text}");
                put.push_str(&root.display().to_string());
            }
            put.push_str(path);
            rest = after;
        }
        put.push_str(rest);
        Ok(put)
    }

    /// Runs a command of the guide in the shell of machine `n`.
    pub fn run(&mut self, n: usize, command: &str) -> Result<Ran> {
        known(command)?;
        let put = self.put(n, command)?;
        let node = &mut self.nodes[n];
        let mut lines = node.exports.clone();
        lines.push(put.clone());
        if put.starts_with("export ") {
            node.exports.push(put);
        }
        let mut shell = Command::new("sh");
        shell.args(["-e", "-c", &lines.join("\n")]).current_dir(&node.root);
        shell.env_clear().env("PATH", &self.path).env("NODE", &node.root);
        let ran = run(&mut shell)?;
        self.kubelets()?;
        Ok(ran)
    }

    /// Like [`Estate::run`], for a command that must succeed.
    pub fn done(&mut self, n: usize, command: &str) -> Result<Ran> {
        let ran = self.run(n, command)?;
        ensure!(ran.code == Some(0), "on cp{}: {command}\n{ran}", n + 1);
        Ok(ran)
    }

    /// Repeats [`Estate::run`] until `enough` returns true.
    pub fn until(&mut self, n: usize, command: &str, enough: impl Fn(&Ran) -> bool) -> Result<Ran> {
        let start = Instant::now();
        loop {
            let ran = self.run(n, command)?;
            if enough(&ran) {
                return Ok(ran);
            }
            let waited = start.elapsed();
            ensure!(waited < PATIENCE, "on cp{}, for {waited:?}: {command}\n{ran}", n + 1);
            std::thread::sleep(Duration::from_millis(300));
        }
    }

    /// Does the work of all kubelets: runs etcd while its manifest exists.
    pub fn kubelets(&mut self) -> Result<()> {
        for n in 0..self.nodes.len() {
            let wanted = self.nodes[n].manifest().is_file();
            if wanted && self.starts && self.nodes[n].etcd.is_none() {
                let member = self.serve(n)?;
                self.nodes[n].etcd = Some(member);
            }
            if let Some(member) = self.nodes[n].etcd.take_if(|_| !wanted) {
                member.sigterm()?;
            }
            let running = if self.nodes[n].etcd.is_some() { "0123 etcd\n" } else { "" };
            let api = self.nodes[n].manifest().with_file_name("kube-apiserver.yaml").is_file();
            let api = if api { "4567 kube-apiserver\n" } else { "" };
            fs::write(self.nodes[n].root.join("containers"), format!("{running}{api}"))?;
        }
        Ok(())
    }

    /// Starts etcd with the flags from a manifest.
    fn serve(&self, n: usize) -> Result<Member> {
        let node = &self.nodes[n];
        let container = Container::of(&node.manifest())?;
        let mut spec = Spec::single(self.line, &container.data_dir, &self.host(node.number));
        spec.name.clone_from(&node.name);
        let mut etcd = tied(&peers::programs(self.line)?.etcd);
        // Syncing would only cost time here.
        etcd.args(container.arguments).env("ETCD_UNSAFE_NO_FSYNC", "true").current_dir(&node.root);
        Member::spawn_command(spec, self.side_door(n), etcd)
    }

    /// Waits until all running members are healthy.
    pub fn wait(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            node.etcd.iter_mut().try_for_each(Member::wait_until_healthy)?;
        }
        Ok(())
    }

    /// Cuts the power of all machines at the same time. Kubelets start nothing until [`Estate::starts`] is set again.
    pub fn power_cut(&mut self) -> Result<()> {
        self.starts = false;
        for node in &self.nodes {
            node.etcd.iter().try_for_each(|member| member.signal(Signal::KILL))?;
        }
        let members = self.nodes.iter_mut().filter_map(|node| node.etcd.take());
        members.into_iter().try_for_each(Member::sigkill)
    }
}

/// Fails if `command` contains a program that the test cannot run.
pub fn known(command: &str) -> Result<()> {
    for program in programs(command)? {
        let stands_in = STAND_INS.iter().any(|(name, _)| *name == program);
        ensure!(
            stands_in || AS_IT_IS.contains(&program.as_str()),
            "nothing stands in for {program} in: {command}"
        );
    }
    Ok(())
}

/// Returns a network `127.A.B` in which nothing listens on etcd's ports.
pub fn free_network(rng: &mut Rng) -> Result<String> {
    for _ in 0..100 {
        let network = format!("127.{}.{}", rng.u8(1..=254), rng.u8(..));
        let is_free = |number: usize| {
            let bound = |port: u16| TcpListener::bind((format!("{network}.1{number}"), port));
            bound(2379).is_ok() && bound(2380).is_ok() && bound(SIDE_DOOR).is_ok()
        };
        if (1..=3).all(is_free) {
            return Ok(network);
        }
    }
    anyhow::bail!("no network of 100 has its ports free")
}
