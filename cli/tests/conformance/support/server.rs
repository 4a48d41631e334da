//! Runs real members on free loopback ports, and kills them when they are dropped.

use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use serde_json::{Value, json};
use tokio::net::TcpSocket;

use crate::support::{
    gateway::{Gateway, Reply, int},
    load::ROOT_PASSWORD,
    peers::{Line, programs, tool},
};

/// Maximum time for a member to start or to become idle.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns a loopback URL with an unused port. The port is below the range for outgoing connections, and this process
/// never returns it again.
pub fn free_url() -> Result<String> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let count = first_ephemeral_port().saturating_sub(FIRST_PORT).max(1_000);
    // Start at different ports for parallel runs on the same machine.
    let start = (std::process::id() % 200) as u16 * 100 % count;
    for _ in 0..count {
        let offset = start.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % count;
        let port = FIRST_PORT + offset;
        // The probe must not listen. A child that another thread is starting holds a copy of it
        // until `exec`, and a listening copy would keep the server from binding the port.
        let probe = TcpSocket::new_v4()?;
        probe.set_reuseaddr(true)?;
        // A server may listen on all addresses, so the port must be free on all of them.
        if probe.bind((Ipv4Addr::UNSPECIFIED, port).into()).is_ok() {
            return Ok(format!("http://127.0.0.1:{port}"));
        }
    }
    bail!("no free port among the {count} from {FIRST_PORT} on")
}

/// The lowest port that [`free_url`] returns.
const FIRST_PORT: u16 = 10_000;

/// Returns the lowest port for outgoing connections. A server cannot listen on such a port on all addresses while a
/// connection uses it.
fn first_ephemeral_port() -> u16 {
    let range =
        std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    range.split_whitespace().next().and_then(|low| low.parse().ok()).unwrap_or(32_000)
}

/// Returns a command for the etcd of `spec`.
fn program(spec: &Spec) -> Result<Command> {
    Ok(match spec.older_release {
        Some(name) => tied(&tool(name)?),
        None => tied(&programs(spec.line)?.etcd),
    })
}

/// Returns a command for `program`. The kernel kills the process if the test runner dies.
pub fn tied(program: &Path) -> Command {
    let setpriv = Path::new("/usr/bin/setpriv");
    let mut command = Command::new(program);
    if setpriv.is_file() {
        command = Command::new(setpriv);
        command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    }
    super::host_guard::guard_host(&mut command);
    command
}

/// How to start a member.
#[derive(Clone, Debug)]
pub struct Spec {
    pub line: Line,
    /// The peer to run instead of the newest patch release of `line`.
    pub older_release: Option<&'static str>,
    pub name: String,
    pub data_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
    pub peer_url: String,
    /// `name=url,…`, which is only used for a new data dir.
    pub initial_cluster: String,
    pub extra: Vec<String>,
}

impl Spec {
    /// Returns the parameters for a cluster with a single member, called `m1`.
    pub fn single(line: Line, data_dir: &Path, peer_url: &str) -> Self {
        Spec {
            line,
            older_release: None,
            name: "m1".into(),
            data_dir: data_dir.into(),
            wal_dir: None,
            peer_url: peer_url.into(),
            initial_cluster: format!("m1={peer_url}"),
            extra: Vec::new(),
        }
    }

    /// Returns the parameters for the members `m0`, `m1` and so on of a new cluster, with their data dirs in `dir`.
    pub fn cluster(line: Line, dir: &Path, size: usize) -> Result<Vec<Self>> {
        let peers: Vec<_> =
            (0..size).map(|at| Ok((format!("m{at}"), free_url()?))).collect::<Result<_>>()?;
        let all: Vec<_> = peers.iter().map(|(name, url)| format!("{name}={url}")).collect();
        let spec = |(name, url): &(String, String)| Spec {
            name: name.clone(),
            initial_cluster: all.join(","),
            ..Spec::single(line, &dir.join(name), url)
        };
        Ok(peers.iter().map(spec).collect())
    }

    /// Returns whether the backend rarely commits. In 3.6 and later, the storage version is then missing.
    fn is_lazy(&self) -> bool {
        self.extra.iter().any(|flag| flag.starts_with("--backend-batch-interval"))
    }
}

/// A running member.
pub struct Member {
    pub spec: Spec,
    pub client_url: String,
    child: Child,
    log: PathBuf,
}

impl Member {
    /// Starts the process, but does not wait; see [`Member::wait_until_healthy`].
    pub fn spawn(spec: Spec) -> Result<Self> {
        Self::spawn_at(spec, free_url()?)
    }

    /// Like [`Member::spawn`], with a client URL that the caller chooses.
    pub fn spawn_at(spec: Spec, client_url: String) -> Result<Self> {
        let mut command = program(&spec)?;
        command
            .args(["--name", &spec.name, "--data-dir"])
            .arg(&spec.data_dir)
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &spec.peer_url])
            .args(["--initial-advertise-peer-urls", &spec.peer_url])
            .args(["--initial-cluster", &spec.initial_cluster])
            .args(["--initial-cluster-token", "conformance"])
            // SIGKILL does not lose the page cache, so syncing would prove nothing.
            .args(["--unsafe-no-fsync", "--bcrypt-cost", "4"])
            .args(&spec.extra);
        if let Some(dir) = &spec.wal_dir {
            command.arg("--wal-dir").arg(dir);
        }
        Self::spawn_command(spec, client_url, command)
    }

    /// Starts the process with these arguments, but with a free client URL, because another member with the same data
    /// may already be running.
    pub fn spawn_as_told(spec: Spec, arguments: &[String]) -> Result<Self> {
        let client_url = free_url()?;
        let mut arguments = arguments.to_vec();
        for at in 1..arguments.len() {
            if arguments[at - 1].ends_with("-client-urls") {
                arguments[at].clone_from(&client_url);
            }
        }
        Self::spawn_exactly(spec, client_url, &arguments)
    }

    /// Starts the process with exactly these arguments, which must contain `client_url`.
    pub fn spawn_exactly(spec: Spec, client_url: String, arguments: &[String]) -> Result<Self> {
        let mut command = program(&spec)?;
        command.args(arguments);
        Self::spawn_command(spec, client_url, command)
    }

    /// Starts the process for `command`, which must contain the client URL.
    pub fn spawn_command(spec: Spec, client_url: String, mut command: Command) -> Result<Self> {
        let log = spec.data_dir.with_extension(format!("{}.log", spec.line.tag()));
        let file = File::options().create(true).append(true).open(&log)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()
            .with_context(|| format!("starting {}", spec.line))?;
        Ok(Member { spec, client_url, child, log })
    }

    /// Starts the member and waits for it.
    pub fn start(spec: Spec) -> Result<Self> {
        let mut member = Self::spawn(spec)?;
        member.wait_until_healthy()?;
        Ok(member)
    }

    /// Starts etcd's gRPC proxy for this member. It may not listen yet.
    pub fn start_grpc_proxy(&self) -> Result<Self> {
        let url = free_url()?;
        let address = url.trim_prefix("http://");
        let arguments = [
            "grpc-proxy".to_owned(),
            "start".to_owned(),
            format!("--endpoints={}", self.client_url),
            format!("--listen-addr={address}"),
            format!("--advertise-client-url={address}"),
        ];
        let spec = Spec::single(self.spec.line, &self.spec.data_dir.with_file_name("proxy"), &url);
        Self::spawn_exactly(spec, url, &arguments)
    }

    pub fn gateway(&self) -> Gateway {
        Gateway::new(&self.client_url)
    }

    /// Waits for a leader, and for the cluster version, which the leader proposes shortly after the start. In 3.6 and
    /// later, also waits for the storage version, for which there is no log entry.
    pub fn wait_until_healthy(&mut self) -> Result<()> {
        let start = Instant::now();
        let agent: ureq::Agent = ureq::Agent::config_builder()
            .timeout_global(Some(Duration::from_secs(5)))
            .build()
            .into();
        while start.elapsed() < PATIENCE {
            if let Some(status) = self.child.try_wait()? {
                bail!("{} ended at once with {status}:\n{}", self.spec.line, self.log_tail());
            }
            if self.is_healthy(&agent) {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(30));
        }
        bail!("{} is not healthy after {PATIENCE:?}:\n{}", self.spec.line, self.log_tail())
    }

    fn is_healthy(&self, agent: &ureq::Agent) -> bool {
        let get = |path: &str| -> Option<Value> {
            let mut answer = agent.get(format!("{}{path}", self.client_url)).call().ok()?;
            answer.body_mut().read_json().ok()
        };
        let version = get("/version").is_some_and(|version| {
            version["etcdcluster"].as_str().is_some_and(|text| text != "not_decided")
        });
        version
            && match self.gateway().send("maintenance/status", &json!({})) {
                Ok(Reply::Done(status)) => {
                    let leader = !status["leader"].is_null();
                    let storage = self.spec.line < Line::V36
                        || self.spec.is_lazy()
                        || status["storageVersion"].as_str().is_some_and(|text| !text.is_empty());
                    leader && storage
                }
                // If authentication is enabled, only users can query the status. The health endpoint reports an error
                // for members with an alarm.
                Ok(Reply::Refused(message)) if message.contains("user name is empty") => {
                    get("/health").is_some_and(|health| health["health"] == json!("true"))
                        || self.gateway().log_in("root", ROOT_PASSWORD).is_ok()
                }
                _ => false,
            }
    }

    /// Waits until no entry has been applied for half a second. The backend has then committed its pending batch.
    pub fn wait_until_idle(&self, gateway: &Gateway) -> Result<()> {
        let start = Instant::now();
        let mut last = (-1, Instant::now());
        while start.elapsed() < PATIENCE {
            let applied =
                int(&gateway.call("maintenance/status", &json!({}))?["raftAppliedIndex"])?;
            if applied != last.0 {
                last = (applied, Instant::now());
            } else if last.1.elapsed() > Duration::from_millis(500) {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        bail!("{} does not come to rest", self.spec.line)
    }

    pub fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// Returns whether the process has ended by itself.
    pub fn has_ended(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_some())
    }

    /// Sends `signal` to the process, without waiting for its effect.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Sets the largest offset at which the process can write to a file.
    pub fn limit_files(&self, bytes: u64) -> Result<()> {
        let limit = Rlimit { current: Some(bytes), maximum: Some(bytes) };
        Ok(prlimit(Some(Pid::from_child(&self.child)), Resource::Fsize, limit).map(drop)?)
    }

    /// Kills the member, so that it cannot write anything else.
    pub fn sigkill(mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Stops the member like an init system.
    pub fn sigterm(mut self) -> Result<Spec> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::TERM)?;
        let start = Instant::now();
        while start.elapsed() < PATIENCE {
            if self.child.try_wait()?.is_some() {
                return Ok(self.spec.clone());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        bail!("{} does not end on SIGTERM:\n{}", self.spec.line, self.log_tail())
    }

    /// Stops the member and restarts it with the same files.
    pub fn restart(self) -> Result<Self> {
        Member::start(self.sigterm()?)
    }

    /// Returns the member's log output.
    pub fn log(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&std::fs::read(&self.log)?).into_owned())
    }

    fn log_tail(&self) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(15)..].join("\n")
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // An error means that the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts all members of a cluster at the same time, because each waits for a majority.
pub fn start_cluster(specs: Vec<Spec>) -> Result<Vec<Member>> {
    let mut members = specs.into_iter().map(Member::spawn).collect::<Result<Vec<_>>>()?;
    for member in &mut members {
        member.wait_until_healthy()?;
    }
    Ok(members)
}
