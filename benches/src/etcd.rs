//! Runs a real etcd on restored data, apart from the member that its node may have. `bench` and `verify --rehearse` use it.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use etcdsnap_engine::progress::Progress;
use serde_json::Value;

/// Maximum time for a server to start or to compact. Both read the whole key space.
const PATIENCE: Duration = Duration::from_secs(900);
/// The pause between two questions to a server.
const TICK: Duration = Duration::from_millis(5);

/// A running server. Dropping it kills the server.
#[derive(Debug)]
pub struct Etcd {
    child: Child,
    log: File,
}

impl Etcd {
    /// Runs `command` with the flags for the member `name`, its data dir, and its client and peer URL.
    ///
    /// # Errors
    /// If the command cannot be run.
    pub fn spawn(
        mut command: Command,
        name: &str,
        data: &Path,
        [client, peer]: [&str; 2],
        quota_bytes: u64,
    ) -> Result<Self> {
        // On a real node, a variable such as ETCD_WAL_DIR would direct this server to the files of the real member.
        let is_setting = |name: &str| {
            name.starts_with("ETCD") && name != "ETCD_UNSUPPORTED_ARCH" || name == "NOTIFY_SOCKET"
        };
        let others = std::env::vars_os().filter(|(name, _)| !is_setting(&name.to_string_lossy()));
        command.env_clear().envs(others);
        command.arg("--data-dir").arg(data);
        for (flag, value) in [
            ("--name", name),
            ("--listen-client-urls", client),
            ("--advertise-client-urls", client),
            ("--listen-peer-urls", peer),
            ("--initial-advertise-peer-urls", peer),
            ("--initial-cluster", &format!("{name}={peer}")),
            ("--quota-backend-bytes", &quota_bytes.to_string()),
            ("--logger", "zap"),
        ] {
            command.args([flag, value]);
        }
        let log = data.parent().map_or_else(tempfile::tempfile, tempfile::tempfile_in)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
        let child =
            command.spawn().with_context(|| format!("run {}", command.get_program().display()))?;
        Ok(Self { child, log })
    }

    /// What the server has logged so far.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn log(&self) -> io::Result<String> {
        let mut bytes = vec![0; self.log.metadata()?.len() as usize];
        self.log.read_exact_at(&mut bytes, 0)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Repeats `ask` until it has an answer.
    ///
    /// # Errors
    /// Those of `ask`. Also if the work is interrupted, or the server ends or takes too long; the error then has the server's reason.
    pub fn wait<T>(
        &mut self,
        progress: &dyn Progress,
        mut ask: impl FnMut(&Self) -> Result<Option<T>>,
    ) -> Result<T> {
        let start = Instant::now();
        loop {
            if let Some(answer) = ask(self)? {
                return Ok(answer);
            }
            progress.go_on()?;
            if let Some(ended) = self.child.try_wait().context("wait for the server")? {
                bail!("the server ended with {ended} before it served{}", reason(&self.log()?));
            }
            ensure!(
                start.elapsed() < PATIENCE,
                "the server did not serve within {} s{}",
                PATIENCE.as_secs(),
                reason(&self.log()?)
            );
            thread::sleep(TICK);
        }
    }

    /// Kills the server, and waits for its end.
    pub fn kill(&mut self) {
        // An error means that it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The first fatal line of a log, or else its last one, after a colon.
fn reason(log: &str) -> String {
    const FATAL: [&str; 5] =
        [r#"{"level":"fatal""#, r#"{"level":"panic""#, "panic: ", "fatal error: ", "flag provided"];
    let fatal = log.lines().find(|line| FATAL.iter().any(|start| line.starts_with(start)));
    let Some(line) = fatal.or(log.lines().rfind(|line| !line.is_empty())) else {
        return String::new();
    };
    match serde_json::from_str(line) {
        Ok(Value::Object(mut fields)) => {
            let message = fields.remove("msg").unwrap_or_default();
            fields.retain(|name, _| {
                !["level", "ts", "caller", "stacktrace"].contains(&name.as_str())
            });
            let details = fields.iter().map(|(name, value)| format!(", {name} {value}"));
            format!(": {}{}", message.as_str().unwrap_or_default(), String::from_iter(details))
        }
        _ => format!(": {line}"),
    }
}
