//! Runs real servers on restored data, and notes when they serve.

use std::{
    fmt,
    fs::{self, File},
    io,
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::progress::Progress;
use http_body_util::BodyExt as _;
use hyper::{Method, Request, client::conn::http1::handshake};
use hyper_util::rt::TokioIo;
use tokio::{net::UnixStream, runtime, time::timeout};

use super::peers::Peer;
use crate::etcd::Etcd;

/// The context of every error of a starting server.
#[derive(Debug)]
pub struct NotServing;

impl fmt::Display for NotServing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("etcd does not serve the restored data")
    }
}

/// The directory with the Unix sockets of the servers. Any local user could read the data through a TCP port.
#[derive(Debug)]
struct SocketDir {
    /// Leads to the directory through `_open`, also for child processes. The path of a socket has at most 107 bytes.
    short_path: PathBuf,
    _open: File,
}

impl SocketDir {
    fn open(path: &Path) -> io::Result<Self> {
        let open = File::open(path)?;
        let short_path = fs::canonicalize("/proc/self")?.join(format!("fd/{}", open.as_raw_fd()));
        Ok(Self { short_path, _open: open })
    }
}

/// The name, the data dir and the sockets of a server.
#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub data: PathBuf,
    number: u8,
    sockets: Arc<SocketDir>,
}

impl Member {
    /// Describes three members with data dirs in `root`, and sockets in `private`, which other users cannot enter.
    pub fn three(root: &Path, private: &Path) -> Result<[Self; 3]> {
        let sockets =
            Arc::new(SocketDir::open(private).context("open the directory for the sockets")?);
        Ok([("a", 1), ("b", 2), ("c", 3)].map(|(name, number)| Self {
            name: name.to_owned(),
            data: root.join(name),
            number,
            sockets: Arc::clone(&sockets),
        }))
    }

    /// Sends one HTTP request, and returns the body of the response. etcdctl would distort the
    /// time, because it waits for a second after a refused connection.
    fn ask(&self, method: Method, path: &str, body: &str) -> Result<String> {
        const PATIENCE: Duration = Duration::from_secs(2);

        let request = Request::builder().method(method).uri(path).header("host", "localhost");
        let request = request.body(body.to_owned())?;
        let exchange = async {
            let stream = UnixStream::connect(self.socket()).await?;
            let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
            tokio::spawn(connection);
            let body = sender.send_request(request).await?.into_body().collect().await?;
            anyhow::Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
        };
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { timeout(PATIENCE, exchange).await })?
    }

    /// etcd requires a name in the form of a host and a port.
    fn socket_name(&self) -> String {
        format!("localhost:{}", self.number)
    }

    /// The socket for clients.
    pub fn socket(&self) -> PathBuf {
        self.sockets.short_path.join(self.socket_name())
    }

    pub fn endpoint(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    /// The URL is relative to the directory of the sockets, in which all servers run.
    pub fn peer_url(&self) -> String {
        format!("unix://localhost:1{}", self.number)
    }
}

/// A running server. Dropping it stops the server and removes its data dir.
pub struct Server {
    etcd: Etcd,
    member: Member,
}

impl Server {
    /// Starts `etcd` on the data dir of `member`.
    pub fn spawn(etcd: &Peer, member: &Member) -> Result<Self> {
        let (client, peer) = (format!("unix://{}", member.socket_name()), member.peer_url());
        let mut command = Command::new(std::path::absolute(&etcd.path)?);
        command.current_dir(&member.sockets.short_path);
        let etcd = Etcd::spawn(command, &member.name, &member.data, [&client, &peer], 1 << 40);
        Ok(Self { etcd: etcd.context(NotServing)?, member: member.clone() })
    }

    /// Waits for `/health`, which needs a leader and a read through raft.
    pub fn wait_for_health(&mut self, progress: &dyn Progress) -> Result<()> {
        self.wait(progress, |member, _| {
            let health = member.ask(Method::GET, "/health", "").unwrap_or_default();
            ensure!(!health.contains("ALARM"), "the data has an active alarm");
            Ok(health.contains(r#""health":"true""#))
        })
    }

    /// Waits until the server has acknowledged a write.
    pub fn wait_for_write(&mut self, progress: &dyn Progress) -> Result<()> {
        self.wait(progress, |member, _| {
            let answer =
                member.ask(Method::POST, "/v3/kv/put", r#"{"key":"YmVuY2g="}"#).unwrap_or_default();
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
        self.wait(progress, |_, etcd| {
            let log = etcd.log()?;
            Ok(!log.contains("resume scheduled compaction")
                || log.contains("finished scheduled compaction"))
        })
    }

    fn wait(
        &mut self,
        progress: &dyn Progress,
        is_done: impl Fn(&Member, &Etcd) -> Result<bool>,
    ) -> Result<()> {
        let waited =
            self.etcd.wait(progress, |etcd| Ok(is_done(&self.member, etcd)?.then_some(())));
        progress.go_on()?;
        waited.context(NotServing)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.etcd.kill();
        // Its files are in a temporary directory.
        let _ = fs::remove_dir_all(&self.member.data);
        // etcd 3.4 does not start if an earlier server has left its socket for clients behind.
        let _ = fs::remove_file(self.member.socket());
    }
}
