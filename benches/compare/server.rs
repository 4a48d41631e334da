//! Runs a server with the data, to measure `etcdctl snapshot save`.

use std::{
    ffi::{OsStr, OsString},
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow};
use etcdsnap_engine::progress::Progress;

use super::command::run;

/// Maximum time for a server to start, which includes reading its whole key space.
const PATIENCE: Duration = Duration::from_secs(300);

/// A server on the loopback interface. Dropping it stops the server.
pub struct Server {
    child: Child,
    data: PathBuf,
    /// The client URL.
    pub endpoint: String,
}

impl Server {
    /// Restores `input` with `program`, starts `etcd` with the result, and waits until `etcdctl` reports it as
    /// healthy.
    ///
    /// # Errors
    /// If one of these steps fails, the server does not become healthy in time, or the caller cancels.
    pub fn start(
        program: &Path,
        etcd: &Path,
        etcdctl: &Path,
        input: &Path,
        work: &Path,
        progress: &dyn Progress,
    ) -> Result<Self> {
        let data = work.join("served");
        let restore = [program.as_os_str(), "restore".as_ref(), input.as_os_str()];
        let flags = ["--quiet", "--skip-hash-check", "--data-dir"].map(OsStr::new);
        let words = restore.into_iter().chain(flags).chain([data.as_os_str()]);
        let words: Vec<OsString> = words.map(OsStr::to_owned).collect();
        run(&words, false, progress).context("restore the data of the server")?;
        let [client, peer] = addresses()?.map(|address| format!("http://{address}"));
        let mut child = Command::new(etcd);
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
        let mut server = Self { child, data, endpoint: client };
        server.wait(etcdctl, progress)?;
        Ok(server)
    }

    fn wait(&mut self, etcdctl: &Path, progress: &dyn Progress) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < PATIENCE {
            progress.go_on()?;
            let health = Command::new(etcdctl)
                .args(["--endpoints", &self.endpoint, "endpoint", "health"])
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
                .with_context(|| format!("run {}", etcdctl.display()))?;
            if health.success() {
                return Ok(());
            }
            if let Some(ended) = self.child.try_wait().context("wait for the server")? {
                return Err(anyhow!("the server ended with {ended} before it served"));
            }
            thread::sleep(Duration::from_millis(200));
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
