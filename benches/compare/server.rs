//! Runs a server with the data, to measure `etcdctl snapshot save` and the time until a restored member serves.

use std::{
    fmt,
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow};
use etcdsnap_engine::progress::Progress;

use super::peers::Peer;

/// Maximum time for a server to start, which includes reading its whole key space.
const PATIENCE: Duration = Duration::from_secs(300);
/// The pause between two questions to a starting server.
const TICK: Duration = Duration::from_millis(5);

/// The context of every error of a starting server.
#[derive(Debug)]
pub struct NotServing;

impl fmt::Display for NotServing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("etcd does not serve the restored data")
    }
}

/// A server on the loopback interface. Dropping it stops the server and removes its data dir.
pub struct Server {
    child: Child,
    data: PathBuf,
    /// The client URL.
    pub endpoint: String,
}

impl Server {
    /// Starts `etcd` on the data dir `data`, and waits until it is healthy.
    ///
    /// # Errors
    /// [`NotServing`], if the server ends or does not become healthy in time, or the caller cancels.
    pub fn start(etcd: &Peer, data: &Path, progress: &dyn Progress) -> Result<Self> {
        let mut server = Self::spawn(&etcd.path, data.to_owned()).context(NotServing)?;
        server.wait(progress).context(NotServing)?;
        Ok(server)
    }

    fn spawn(etcd: &Path, data: PathBuf) -> Result<Self> {
        let [client, peer] = addresses()?.map(|address| format!("http://{address}"));
        let mut child = Command::new(etcd);
        // On a real node, a variable such as ETCD_WAL_DIR would direct this server to the files of the real member.
        let is_setting = |name: &str| name.starts_with("ETCD_") && name != "ETCD_UNSUPPORTED_ARCH";
        let others = std::env::vars_os().filter(|(name, _)| !is_setting(&name.to_string_lossy()));
        child.env_clear().envs(others);
        child.arg("--data-dir").arg(&data);
        for (flag, value) in [
            ("--listen-client-urls", client.as_str()),
            ("--advertise-client-urls", &client),
            ("--listen-peer-urls", &peer),
            ("--initial-advertise-peer-urls", &peer),
            ("--initial-cluster", &format!("default={peer}")),
            ("--quota-backend-bytes", "1099511627776"),
            ("--log-level", "fatal"),
        ] {
            child.args([flag, value]);
        }
        child.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = child.spawn().with_context(|| format!("run {}", etcd.display()))?;
        Ok(Self { child, data, endpoint: client })
    }

    /// Asks for `/health`, which needs a leader and a read through raft. etcdctl would distort the time, because it
    /// waits for a second after a refused connection.
    fn health(&self) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.endpoint.trim_start_matches("http://"))?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        stream.write_all(b"GET /health HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).map(|_| answer)
    }

    fn wait(&mut self, progress: &dyn Progress) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < PATIENCE {
            progress.go_on()?;
            let health = self.health().unwrap_or_default();
            if health.contains(r#""health":"true""#) {
                return Ok(());
            }
            if health.contains("ALARM") {
                return Err(anyhow!("the data has an active alarm"));
            }
            if let Some(ended) = self.child.try_wait().context("wait for the server")? {
                return Err(anyhow!("the server ended with {ended} before it served"));
            }
            thread::sleep(TICK);
        }
        Err(anyhow!("the server did not serve within {} s", PATIENCE.as_secs()))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An error means that the server has already ended. Its files are in a temporary directory.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.data);
    }
}

/// Returns two free addresses.
fn addresses() -> Result<[String; 2]> {
    let free = || TcpListener::bind("127.0.0.1:0").context("find a free port");
    let (first, second) = (free()?, free()?);
    let of = |listener: &TcpListener| listener.local_addr().map(|address| address.to_string());
    Ok([of(&first)?, of(&second)?])
}
