//! Proves that a real etcd boots from a backup, has its keys, and takes a write.

use std::{
    env, fs,
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use etcdsnap_benches::{compare::on_path, etcd::Etcd};
use etcdsnap_engine::{
    internal::rehearsal::Rehearsal,
    jobs::hashkv::HashKv,
    member,
    pb::{
        kvpb::PutRequest,
        rpcpb::{HashKvRequest, HashKvResponse, Nothing},
    },
    progress::Progress,
    restore,
    snapshot::Digest,
};
use prost::Message;
use ring::{hmac, rand};
use tokio::runtime::Runtime;

use super::{
    client::{Client, Failure, SLOW_ANSWER_TIMEOUT, status_error},
    endpoint::Endpoint,
    settings::Settings,
    tether::Enclosure,
};

const MEMBER_NAME: &str = "rehearsal";
/// Unix sockets in the private directory. etcd 3.4 requires names in the form of a host and a port.
const CLIENT_SOCKET: &str = "localhost:1";
const PEER_URL: &str = "unix://localhost:2";
/// Room for two segments of the WAL, and for the db to grow.
const SPARE_BYTES: u64 = 256 << 20;

/// An etcd server binary.
pub struct Server {
    path: PathBuf,
    pub version: String,
}

/// The result of booting a server from a backup.
pub struct TestRestoreOutcome {
    /// The HashKV of the backup, which the server must report too.
    pub expected_hash: HashKv,
    /// The checksum of the backup, or `None` if it is not one file.
    pub file_digest: Option<Digest>,
    /// The time to open and restore the backup, boot the server and write a key, or why the server
    /// failed.
    pub time_to_first_write: Result<Duration>,
}

impl Server {
    /// Finds the binary by its path or by its name on `PATH`, and asks for its version.
    pub fn find(given: &Path) -> Result<Self> {
        let name = given.to_str().filter(|name| !name.contains('/'));
        let path = name
            .and_then(on_path)
            .map_or_else(|| std::path::absolute(given), std::path::absolute)?;
        let advice = || {
            format!(
                "--rehearse {}: pass an etcd server binary, such as /usr/bin/etcd",
                given.display()
            )
        };
        let output = Command::new(&path)
            .arg("--version")
            .stdin(Stdio::null())
            .output()
            .with_context(advice)?;
        ensure!(output.status.success(), advice());
        let stdout = String::from_utf8_lossy(&output.stdout);
        let version = stdout.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        Ok(Self { path, version: version.unwrap_or("of an unknown version").to_owned() })
    }

    /// Restores the backup at `path` into a temporary directory, and boots the server from it. An
    /// error means that the test could not be run; a failure of the server is part of the outcome.
    pub fn test_restore(
        &self,
        path: &Path,
        options: &member::Options,
        progress: &dyn Progress,
    ) -> Result<TestRestoreOutcome> {
        let started = Instant::now();
        let backup = Rehearsal::open(path, options, progress)?;
        let time_to_open = started.elapsed();
        let (expected, needed_bytes) =
            (backup.expected(progress)?, backup.db_bytes() + SPARE_BYTES);
        let file_digest = backup.file_digest(progress)?;

        let started = Instant::now();
        let memory_dir =
            options.unpacking.has_plaintext().then(|| tmpfs_with_room(needed_bytes)).flatten();
        let enclosure = Enclosure::new(&memory_dir.clone().unwrap_or_else(env::temp_dir))?;
        let data_dir = enclosure.path().join("data");
        backup
            .restore(
                restore::Options::one_member(MEMBER_NAME, PEER_URL, &data_dir),
                memory_dir.is_some(),
                progress,
            )
            .context(
                "the test restore could not create a data dir in TMPDIR (you can set TMPDIR to a directory on a tmpfs)",
            )?;

        let mut command = enclosure.command(&self.path);
        let settings = Settings::with_token(issue_root_token(&mut command, enclosure.path())?);
        // The path of a socket has at most 107 bytes, and TMPDIR may be longer.
        let dir = fs::File::open(enclosure.path())?;
        let endpoint = Endpoint::parse(
            &format!("unix:///proc/self/fd/{}/{CLIENT_SOCKET}", dir.as_raw_fd()),
            false,
        )?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let etcd = Etcd::spawn(
            command,
            MEMBER_NAME,
            &data_dir,
            [&format!("unix://{CLIENT_SOCKET}"), PEER_URL],
            2 * needed_bytes,
        )?;

        let checked = RunningServer { etcd, runtime, endpoint, settings, progress }
            .check_hash_and_write(expected);
        progress.go_on()?;
        let time_to_first_write = checked.map(|()| time_to_open + started.elapsed());
        Ok(TestRestoreOutcome { expected_hash: expected, file_digest, time_to_first_write })
    }
}

/// Returns a temporary directory that is in memory and has at least `bytes` free.
fn tmpfs_with_room(bytes: u64) -> Option<PathBuf> {
    const TMPFS_MAGIC: u64 = 0x0102_1994;
    let is_tmpfs = |dir: &PathBuf| {
        rustix::fs::statfs(dir)
            .is_ok_and(|stats| i128::from(stats.f_type) == i128::from(TMPFS_MAGIC))
    };
    let fits = |dir: &PathBuf| {
        rustix::fs::statvfs(dir)
            .is_ok_and(|stats| stats.f_bavail.saturating_mul(stats.f_frsize) >= bytes)
    };
    let dirs =
        [env::temp_dir()].into_iter().chain(env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from));
    dirs.filter(is_tmpfs).find(fits)
}

/// Gives the server a new key for its tokens, and returns a token for root that is signed with it.
/// The backup thus boots unchanged, and no password is needed.
fn issue_root_token(command: &mut Command, dir: &Path) -> Result<String> {
    let key: [u8; 32] = rand::generate(&rand::SystemRandom::new())
        .map_err(|_| anyhow!("cannot get random numbers from the operating system"))?
        .expose();
    fs::write(dir.join("key"), key)?;
    command.args(["--auth-token", "jwt,priv-key=key,sign-method=HS256"]);

    // The token's revision must not be older than the last change of a user, so it is far ahead.
    let claims = format!(r#"{{"username":"root","revision":{}}}"#, 1_u64 << 52);
    let signed = [r#"{"alg":"HS256","typ":"JWT"}"#, &claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part))
        .join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes());
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

/// A server that was started from the backup, and the means to call it.
struct RunningServer<'r> {
    etcd: Etcd,
    runtime: Runtime,
    endpoint: Endpoint,
    settings: Settings,
    progress: &'r dyn Progress,
}

impl RunningServer<'_> {
    /// Checks that the server has the revision and the HashKV of the backup, and that it accepts a
    /// write.
    fn check_hash_and_write(mut self, expected: HashKv) -> Result<()> {
        const HASH: &str = "/etcdserverpb.Maintenance/HashKV";
        let HashKv { hash, hash_revision: revision, .. } = expected;
        let mut response: HashKvResponse = self.ask(HASH, &HashKvRequest { revision: 0 })?;
        let served_revision = response.header.unwrap_or_default().revision;
        // A short lease may have expired already, which creates a newer revision.
        if served_revision > revision {
            response = self.ask(HASH, &HashKvRequest { revision })?;
        }
        ensure!(
            served_revision >= revision,
            "the server has revision {served_revision}, but the backup has revision {revision}"
        );
        ensure!(
            response.hash == hash,
            "the server has HashKV {}, but the backup has {hash}",
            response.hash
        );

        let put = PutRequest { key: b"etcdsnap-rehearsal".into(), ..PutRequest::default() };
        self.ask("/etcdserverpb.KV/Put", &put).map(|Nothing {}| ())
    }

    /// Repeats a request until the server answers or refuses it.
    fn ask<Q, A>(&mut self, path: &'static str, request: &Q) -> Result<A>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let Self { etcd, runtime, endpoint, settings, progress } = self;
        etcd.wait(*progress, |_| {
            runtime.block_on(async {
                let Ok(mut client) = Client::connect(endpoint, settings).await else {
                    return Ok(None);
                };
                let status = match client.ask_within(SLOW_ANSWER_TIMEOUT, path, request.clone()).await {
                    Ok(answer) => return Ok(Some(answer)),
                    Err(status) => status,
                };
                let etcd_error = status.message();
                if etcd_error.ends_with("space exceeded") || etcd_error.ends_with("corrupt cluster") {
                    bail!("{etcd_error}: the backup contains an active alarm, so restore it with --clear-alarms");
                }
                ensure!(
                    status_error(&status, "").is::<Failure>() && !etcd_error.contains("auth"),
                    "{etcd_error}"
                );
                Ok(None)
            })
        })
    }
}
