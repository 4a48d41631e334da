//! Runs real servers on restored data, and notes when they serve.

use std::{
    fmt,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::progress::Progress;
use tempfile::NamedTempFile;

use super::peers::Peer;

/// Maximum time for a server to start or to compact. Both read the whole key space.
const PATIENCE: Duration = Duration::from_secs(900);
/// The pause between two questions to a server.
const TICK: Duration = Duration::from_millis(5);

/// The context of every error of a starting server.
#[derive(Debug)]
pub struct NotServing;

impl fmt::Display for NotServing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("etcd does not serve the restored data")
    }
}

/// The name, the data dir and the addresses of a server.
#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub data: PathBuf,
    pub client: SocketAddr,
    pub peer: SocketAddr,
}

impl Member {
    /// Describes three members with data dirs in `root`.
    pub fn three(root: &std::path::Path) -> Result<[Self; 3]> {
        // The ports must stay free for minutes, and other programs take theirs on 127.0.0.1.
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let own = Ipv4Addr::new(127, high.saturating_add(1), middle, low);
        let mut held = Vec::new();
        let mut free = || {
            let listener =
                TcpListener::bind((own, 0)).or_else(|_| TcpListener::bind("127.0.0.1:0"))?;
            listener.local_addr().inspect(|_| held.push(listener))
        };
        let [a, b, c] = ["a", "b", "c"].map(|name| {
            let (client, peer) = (free().context("find a free port")?, free()?);
            anyhow::Ok(Self { name: name.to_owned(), data: root.join(name), client, peer })
        });
        Ok([a?, b?, c?])
    }

    pub fn endpoint(&self) -> String {
        format!("http://{}", self.client)
    }

    pub fn peer_url(&self) -> String {
        format!("http://{}", self.peer)
    }
}

/// A server on the loopback interface. Dropping it stops the server and removes its data dir.
pub struct Server {
    child: Child,
    member: Member,
    log: NamedTempFile,
}

impl Server {
    /// Starts `etcd` on the data dir of `member`.
    pub fn spawn(etcd: &Peer, member: &Member) -> Result<Self> {
        let (client, peer) = (member.endpoint(), member.peer_url());
        let mut child = Command::new(&etcd.path);
        // On a real node, a variable such as ETCD_WAL_DIR would direct this server to the files of the real member.
        let is_setting = |name: &str| name.starts_with("ETCD_") && name != "ETCD_UNSUPPORTED_ARCH";
        let others = std::env::vars_os().filter(|(name, _)| !is_setting(&name.to_string_lossy()));
        child.env_clear().envs(others);
        child.arg("--data-dir").arg(&member.data);
        for (flag, value) in [
            ("--name", member.name.as_str()),
            ("--listen-client-urls", &client),
            ("--advertise-client-urls", &client),
            ("--listen-peer-urls", &peer),
            ("--initial-advertise-peer-urls", &peer),
            ("--initial-cluster", &format!("{}={peer}", member.name)),
            ("--quota-backend-bytes", "1099511627776"),
            ("--logger", "zap"),
        ] {
            child.args([flag, value]);
        }
        let log = NamedTempFile::new()?;
        child.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.reopen()?);
        let child = child.spawn().with_context(|| format!("run {}", etcd.path.display()));
        Ok(Self { child: child.context(NotServing)?, member: member.clone(), log })
    }

    /// Waits for `/health`, which needs a leader and a read through raft.
    pub fn wait_for_health(&mut self, progress: &dyn Progress) -> Result<()> {
        self.wait(progress, |server| {
            let health = server.ask("GET /health", "").unwrap_or_default();
            ensure!(!health.contains("ALARM"), "the data has an active alarm");
            Ok(health.contains(r#""health":"true""#))
        })
    }

    /// Waits until the server has acknowledged a write.
    pub fn wait_for_write(&mut self, progress: &dyn Progress) -> Result<()> {
        self.wait(progress, |server| {
            let answer = server.ask("POST /v3/kv/put", r#"{"key":"YmVuY2g="}"#).unwrap_or_default();
            ensure!(
                !answer.contains("user name"),
                "the data has auth enabled, so a write needs a password"
            );
            let has_alarm = answer.contains("space exceeded") || answer.contains("corrupt");
            ensure!(!has_alarm, "the data has an active alarm");
            Ok(answer.contains(r#""revision""#))
        })
    }

    /// Waits until a server that serves has finished the compaction that it resumed at its start. Only its log says that
    /// there is one.
    pub fn wait_for_compaction(&mut self, progress: &dyn Progress) -> Result<()> {
        self.wait(progress, |server| {
            let log = std::fs::read(&server.log)?;
            let log = String::from_utf8_lossy(&log);
            Ok(!log.contains("resume scheduled compaction")
                || log.contains("finished scheduled compaction"))
        })
    }

    /// Sends one HTTP request. etcdctl would distort the time, because it waits for a second after a refused connection.
    fn ask(&self, request: &str, body: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.member.client)?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        let head = format!("Host: localhost\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{request} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).map(|_| answer)
    }

    fn wait(
        &mut self,
        progress: &dyn Progress,
        is_done: impl Fn(&Self) -> Result<bool>,
    ) -> Result<()> {
        let start = Instant::now();
        while !is_done(self).context(NotServing)? {
            progress.go_on()?;
            if let Some(ended) = self.child.try_wait().context("wait for the server")? {
                return Err(
                    anyhow!("the server ended with {ended} before it served").context(NotServing)
                );
            } else if start.elapsed() > PATIENCE {
                return Err(anyhow!("the server did not serve within {} s", PATIENCE.as_secs())
                    .context(NotServing));
            }
            thread::sleep(TICK);
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An error means that the server has already ended. Its files are in a temporary directory.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.member.data);
    }
}
