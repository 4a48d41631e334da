//! Test data from real servers: one loaded member for each release line, which the tests share.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::json;

use crate::support::{
    facts::{Content, content, hashkv},
    files::copy_tree,
    gateway::key,
    load::{ROOT_PASSWORD, leave_auth_on, load},
    peers::{HashKv, Line, etcdctl},
    server::{Member, Spec, free_url},
};

/// Number of requests in a full load. At least 3,000 are guaranteed.
const OPERATIONS: u64 = 3_200;

/// A member that was loaded, queried, snapshotted while idle, and killed.
pub struct Dataset {
    pub line: Line,
    /// The snapshot from the live server.
    pub snapshot: PathBuf,
    /// The data dir after SIGKILL.
    pub data_dir: PathBuf,
    /// What the live server returned just before.
    pub content: Content,
    /// HashKV of the live server at several revisions. The latest is last.
    pub hashes: Vec<HashKv>,
    /// The URL from which the member's ids were computed.
    pub peer_url: String,
    /// Whether authentication is enabled.
    pub auth: bool,
}

impl Dataset {
    /// Returns the db file in the data dir.
    pub fn db(&self) -> PathBuf {
        self.data_dir.join("member/snap/db")
    }

    pub fn latest(&self) -> HashKv {
        self.hashes[self.hashes.len() - 1]
    }
}

/// Returns the seed of this run, from `ETCDSNAP_SEED` or else from the clock.
pub fn seed() -> u64 {
    static SEED: OnceLock<u64> = OnceLock::new();
    *SEED.get_or_init(|| match std::env::var("ETCDSNAP_SEED").map(|text| text.parse()) {
        Ok(Ok(seed)) => seed,
        _ => fastrand::u64(..u64::from(u32::MAX)),
    })
}

/// Data that the first test creates and all others share.
pub type Slot<T> = OnceLock<Result<Arc<T>, String>>;

/// Returns a fully loaded member of `line`.
pub fn loaded(line: Line) -> Result<Arc<Dataset>> {
    static SLOTS: [Slot<Dataset>; 4] = [const { OnceLock::new() }; 4];
    shared(&SLOTS[line as usize], line, || make(line, Kind::Loaded))
}

/// Returns a fully loaded member of 3.6 with authentication enabled.
pub fn with_auth() -> Result<Arc<Dataset>> {
    static SLOT: Slot<Dataset> = OnceLock::new();
    shared(&SLOT, Line::V36, || make(Line::V36, Kind::Auth))
}

/// Returns a member with a few keys, whose snapshot is small enough to damage every byte.
pub fn small() -> Result<Arc<Dataset>> {
    static SLOT: Slot<Dataset> = OnceLock::new();
    shared(&SLOT, Line::V36, || make(Line::V36, Kind::Small))
}

/// Returns the data in `slot`, and creates it with `make` if it is missing.
pub fn shared<T>(slot: &Slot<T>, line: Line, make: impl FnOnce() -> Result<T>) -> Result<Arc<T>> {
    // Any test may be the first, so each must declare the server.
    crate::support::peers::programs(line)?;
    slot.get_or_init(|| make().map(Arc::new).map_err(|error| format!("{error:#}")))
        .clone()
        .map_err(|error| anyhow!("making the data: {error}"))
}

/// The directory for the data of this run, until [`clean_up`].
static ROOT: Mutex<Option<tempfile::TempDir>> = Mutex::new(None);

/// Creates a directory for data that tests share.
pub fn new_dir(name: &str) -> Result<PathBuf> {
    let mut root = ROOT.lock().map_err(|_| anyhow!("another test panicked"))?;
    if root.is_none() {
        *root = Some(tempfile::Builder::new().prefix("etcdsnap-data-").tempdir()?);
    }
    let dir = root.as_ref().context("made above")?.path().join(name);
    std::fs::create_dir(&dir)?;
    Ok(dir)
}

/// Removes all data. Call this after the last test.
pub fn clean_up() {
    if let Ok(mut root) = ROOT.lock() {
        *root = None;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Loaded,
    Auth,
    Small,
}

fn make(line: Line, kind: Kind) -> Result<Dataset> {
    let name = match kind {
        Kind::Loaded => "loaded",
        Kind::Auth => "auth",
        Kind::Small => "small",
    };
    let dir = new_dir(&format!("{name}-{}", line.tag()))?;
    let live = dir.join("live");
    let peer_url = free_url()?;
    let mut spec = Spec::single(line, &live, &peer_url);
    // The server must create snapfiles and compact its log during the load.
    spec.extra = ["--snapshot-count", "1000"].map(String::from).to_vec();
    let member = Member::start(spec)?;
    if kind == Kind::Small {
        for n in 0..5 {
            let body = json!({"key": key(format!("key-{n}").as_bytes()), "value": key(&[n; 9])});
            member.gateway().call("kv/put", &body)?;
        }
    } else {
        let seed = seed().wrapping_add(line as u64);
        let counts = load(&member, seed, OPERATIONS)
            .with_context(|| format!("loading {line}, ETCDSNAP_SEED={}", self::seed()))?;
        eprintln!("conformance: {line} {name}, seed {}: {}", self::seed(), counts.line());
    }
    let mut gateway = member.gateway();
    if kind == Kind::Auth {
        leave_auth_on(member.gateway())?;
        gateway.log_in("root", ROOT_PASSWORD)?;
    }
    let content = content(&gateway)?;
    let hashes = live_hashes(&member, &gateway, content.revision)?;

    // Even reads can write: requests that list users or roles go through the raft log.
    member.wait_until_idle(&gateway)?;
    let snapshot = dir.join("snapshot.db");
    let user = format!("root:{ROOT_PASSWORD}");
    let user = (kind == Kind::Auth).then_some(user.as_str());
    let args = ["snapshot".as_ref(), "save".as_ref(), snapshot.as_os_str()];
    etcdctl(line, &member.client_url, user, &args)?;
    member.sigkill()?;
    let data_dir = dir.join("data");
    copy_tree(&live, &data_dir)?;
    std::fs::remove_dir_all(&live)?;
    Ok(Dataset { line, snapshot, data_dir, content, hashes, peer_url, auth: kind == Kind::Auth })
}

/// Returns HashKV at several revisions between the last compaction and the latest, which comes last.
fn live_hashes(
    member: &Member,
    gateway: &crate::support::gateway::Gateway,
    current: i64,
) -> Result<Vec<HashKv>> {
    let latest = hashkv(member.spec.line, &member.client_url, gateway, 0)?;
    ensure!(latest.hash_revision == current, "{latest:?} at revision {current}");
    let first = latest.compact_revision.max(1);
    let mut hashes = Vec::new();
    for eighth in [0, 1, 3, 5, 7] {
        let revision = first + (current - first) * eighth / 8;
        if revision == latest.compact_revision && member.spec.line == Line::V34 {
            // Early patches of 3.4 reject the compaction revision itself; later ones and etcdutl do not.
            continue;
        }
        let hash = hashkv(member.spec.line, &member.client_url, gateway, revision)?;
        // At the compaction revision, the server may answer from its cache, with an older compaction.
        if hash.compact_revision == latest.compact_revision {
            hashes.push(hash);
        }
    }
    hashes.push(latest);
    Ok(hashes)
}

/// Copies a snapshot or db of the shared data for a test that damages it.
pub fn copy_to(file: &Path, dir: &Path, name: &str) -> Result<PathBuf> {
    let to = dir.join(name);
    std::fs::copy(file, &to).with_context(|| format!("copying {}", file.display()))?;
    Ok(to)
}
