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
    client::{Client, Failure, PART, failure_of},
    endpoint::Endpoint,
    settings::Settings,
    tether::Enclosure,
};

const NAME: &str = "rehearsal";
/// Unix sockets in the private directory. etcd 3.4 requires names in the form of a host and a port.
const CLIENT: &str = "localhost:1";
const PEER_URL: &str = "unix://localhost:2";
/// Room for two segments of the WAL, and for the db to grow.
const ROOM: u64 = 256 << 20;

/// The program of a server.
pub struct Server {
    path: PathBuf,
    pub version: String,
}

pub struct TestRestoreOutcome {
    /// What the server had to answer.
    pub expected_hash: HashKv,
    /// `None` if the backup is not one file.
    pub file_digest: Option<Digest>,
    /// Or why the server failed.
    pub time_to_first_write: Result<Duration>,
}

impl Server {
    /// Takes a path, or a name on `PATH`.
    pub fn find(given: &Path) -> Result<Self> {
        let name = given.to_str().filter(|name| !name.contains('/'));
        let path = name
            .and_then(on_path)
            .map_or_else(|| std::path::absolute(given), std::path::absolute)?;
        let wrong = || {
            format!(
                "--rehearse {}: pass an etcd server binary, such as /usr/bin/etcd",
                given.display()
            )
        };
        let ran = Command::new(&path)
            .arg("--version")
            .stdin(Stdio::null())
            .output()
            .with_context(wrong)?;
        ensure!(ran.status.success(), wrong());
        let said = String::from_utf8_lossy(&ran.stdout);
        let version = said.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        Ok(Self { path, version: version.unwrap_or("of an unknown version").to_owned() })
    }

    /// An error means that the test could not be run.
    pub fn test_restore(
        &self,
        path: &Path,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<TestRestoreOutcome> {
        let started = Instant::now();
        let backup = Rehearsal::open(path, reading, progress)?;
        let opening = started.elapsed();
        let (expected, bytes) = (backup.expected(progress)?, backup.db_bytes() + ROOM);
        let file_digest = backup.file_digest(progress)?;

        let started = Instant::now();
        let in_memory = reading.unpacking.has_plaintext().then(|| in_memory(bytes)).flatten();
        let enclosure = Enclosure::new(&in_memory.clone().unwrap_or_else(env::temp_dir))?;
        let data = enclosure.path().join("data");
        backup
            .restore(
                restore::Options::one_member(NAME, PEER_URL, &data),
                in_memory.is_some(),
                progress,
            )
            .context(
                "the test restore could not create a data dir in TMPDIR (you can set TMPDIR to a directory on a tmpfs)",
            )?;
        let mut command = enclosure.command(&self.path);
        let settings = Settings::with_token(admit_root(&mut command, enclosure.path())?);
        // The path of a socket has at most 107 bytes, and TMPDIR may be longer.
        let dir = fs::File::open(enclosure.path())?;
        let endpoint =
            Endpoint::parse(&format!("unix:///proc/self/fd/{}/{CLIENT}", dir.as_raw_fd()), false)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let etcd =
            Etcd::spawn(command, NAME, &data, [&format!("unix://{CLIENT}"), PEER_URL], 2 * bytes)?;
        let served = Running { etcd, runtime, endpoint, settings, progress }.examine(expected);
        progress.go_on()?;
        let time_to_first_write = served.map(|()| opening + started.elapsed());
        Ok(TestRestoreOutcome { expected_hash: expected, file_digest, time_to_first_write })
    }
}

/// A temporary directory in memory with room for so many bytes.
fn in_memory(bytes: u64) -> Option<PathBuf> {
    const TMPFS: u64 = 0x0102_1994;
    let is_tmpfs = |dir: &PathBuf| {
        rustix::fs::statfs(dir).is_ok_and(|on| i128::from(on.f_type) == i128::from(TMPFS))
    };
    let fits = |dir: &PathBuf| {
        rustix::fs::statvfs(dir).is_ok_and(|on| on.f_bavail.saturating_mul(on.f_frsize) >= bytes)
    };
    let dirs =
        [env::temp_dir()].into_iter().chain(env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from));
    dirs.filter(is_tmpfs).find(fits)
}

/// Gives the server a new key for its tokens, and returns a token for root. So the backup boots unchanged, and needs no password.
fn admit_root(command: &mut Command, dir: &Path) -> Result<String> {
    let key: [u8; 32] = rand::generate(&rand::SystemRandom::new())
        .map_err(|_| anyhow!("cannot get random numbers from the operating system"))?
        .expose();
    fs::write(dir.join("key"), key)?;
    command.args(["--auth-token", "jwt,priv-key=key,sign-method=HS256"]);
    // A token must not be older than the last change of a user.
    let claims = format!(r#"{{"username":"root","revision":{}}}"#, 1_u64 << 52);
    let signed = [r#"{"alg":"HS256","typ":"JWT"}"#, &claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part))
        .join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes());
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

struct Running<'r> {
    etcd: Etcd,
    runtime: Runtime,
    endpoint: Endpoint,
    settings: Settings,
    progress: &'r dyn Progress,
}

impl Running<'_> {
    fn examine(mut self, expected: HashKv) -> Result<()> {
        const HASH: &str = "/etcdserverpb.Maintenance/HashKV";
        let HashKv { hash, hash_revision: revision, .. } = expected;
        let mut found: HashKvResponse = self.ask(HASH, &HashKvRequest { revision: 0 })?;
        let served = found.header.unwrap_or_default().revision;
        // A short lease may have ended already.
        if served > revision {
            found = self.ask(HASH, &HashKvRequest { revision })?;
        }
        ensure!(
            served >= revision,
            "the server has revision {served}, but the backup has revision {revision}"
        );
        ensure!(
            found.hash == hash,
            "the server has HashKV {}, but the backup has {hash}",
            found.hash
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
                let status = match client.ask_within(PART, path, request.clone()).await {
                    Ok(answer) => return Ok(Some(answer)),
                    Err(status) => status,
                };
                let said = status.message();
                if said.ends_with("space exceeded") || said.ends_with("corrupt cluster") {
                    bail!("{said}: the backup contains an active alarm, so restore it with --clear-alarms");
                }
                ensure!(
                    failure_of(&status, "").is::<Failure>() && !said.contains("auth"),
                    "{said}"
                );
                Ok(None)
            })
        })
    }
}
