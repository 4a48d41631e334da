//! Records the responses to clients, and compares them with the contents of data dirs.
//!
//! A write is acknowledged if the client got a response. A write without a response may have happened or not; its
//! client never uses those keys again, so that everything else stays certain.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::support::{
    facts::Kv,
    files::names,
    gateway::{bytes, int, text},
    ours,
};

/// The prefix of every client's values. It is followed by a unique number.
pub const MARK: &[u8] = b"v~";

/// Length of the unique beginning of a value: `v~CCCC~NNNNNN~`.
const UNIQUE: usize = 14;

/// Maximum number of violations to list.
const LISTED: usize = 8;

/// Live keys with their values and leases.
pub type Keys = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

/// Returns the clients' keys among `kvs`.
pub fn keys(kvs: &[Kv]) -> Result<Keys> {
    let mut keys = Keys::new();
    for kv in kvs {
        let key = bytes(&kv.key)?;
        if key.first() == Some(&b'c') {
            keys.insert(key, (bytes(&kv.value)?, kv.lease));
        }
    }
    Ok(keys)
}

/// The state of a key after a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Gone,
    Put { value: Vec<u8>, lease: i64 },
}

impl State {
    fn of(found: Option<&(Vec<u8>, i64)>) -> Self {
        found.map_or(State::Gone, |(value, lease)| State::Put {
            value: value.clone(),
            lease: *lease,
        })
    }

    fn shown(&self) -> String {
        match self {
            State::Gone => "gone".to_owned(),
            State::Put { value, lease } => {
                format!("{} lease {lease:x}", unique(value).escape_ascii())
            }
        }
    }
}

fn unique(value: &[u8]) -> &[u8] {
    value.get(..UNIQUE).unwrap_or(value)
}

/// One write to one key.
#[derive(Clone, Debug)]
struct Step {
    /// The revision in the response; `None` if there was no response.
    revision: Option<i64>,
    state: State,
}

/// The writes of clients that have no keys in common.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    keys: BTreeMap<Vec<u8>, Vec<Step>>,
    acknowledged: u64,
    unanswered: u64,
}

/// Which acknowledged writes must exist.
#[derive(Clone, Copy, Debug)]
pub enum Floor<'a> {
    /// All acknowledged writes.
    Everything,
    /// Those that at least one of these data dirs has.
    HeldBy(&'a [&'a View]),
}

impl Ledger {
    /// Records a write with a response.
    pub fn acknowledge(&mut self, revision: i64, changes: Vec<(Vec<u8>, State)>) {
        for (key, state) in changes {
            // Deleting a missing key does not create a revision.
            if state != State::Gone || self.state(&key) != State::Gone {
                self.keys.entry(key).or_default().push(Step { revision: Some(revision), state });
            }
        }
        self.acknowledged += 1;
    }

    /// Records a write without a response. Each of these states is now possible.
    pub fn leave_open(&mut self, changes: Vec<(Vec<u8>, State)>) {
        for (key, state) in changes {
            self.keys.entry(key).or_default().push(Step { revision: None, state });
        }
        self.unanswered += 1;
    }

    /// Returns the state of the key after its last write.
    pub fn state(&self, key: &[u8]) -> State {
        let last = self.keys.get(key).and_then(|steps| steps.last());
        last.map_or(State::Gone, |step| step.state.clone())
    }

    /// Adds the writes of another client.
    pub fn merge(&mut self, other: Ledger) {
        self.keys.extend(other.keys);
        self.acknowledged += other.acknowledged;
        self.unanswered += other.unanswered;
    }

    /// Returns the ledger up to `revision`. Later writes are optional.
    pub fn up_to(&self, revision: i64) -> Self {
        let mut ledger = self.clone();
        for step in ledger.keys.values_mut().flatten() {
            step.revision = step.revision.filter(|told| *told <= revision);
        }
        ledger
    }

    /// Summarizes the ledger in one line.
    pub fn line(&self) -> String {
        format!(
            "{} writes acknowledged, {} without an answer, {} keys",
            self.acknowledged,
            self.unanswered,
            self.keys.len()
        )
    }

    /// Returns how many acknowledged changes of a key `view` lacks.
    pub fn lacks(&self, view: &View) -> usize {
        let lacks = |(key, steps): (&Vec<u8>, &Vec<Step>)| {
            let held = newest_held(key, steps, &[view]).map_or(0, |at| at + 1);
            steps.iter().filter(|step| step.revision.is_some()).count() - held
        };
        self.keys.iter().map(lacks).sum()
    }

    /// Fails if none of `views` has an acknowledged write. The cluster itself has then lost it.
    pub fn ensure_held(&self, views: &[&View]) -> Result<()> {
        for (key, steps) in &self.keys {
            let told = steps.iter().filter(|step| step.revision.is_some()).count();
            let held = newest_held(key, steps, views).map_or(0, |at| at + 1);
            ensure!(
                held == told,
                "no data dir holds {}, acknowledged as {:?}",
                key.escape_ascii(),
                steps.get(told - 1).map(|step| (step.revision, step.state.shown()))
            );
        }
        Ok(())
    }

    /// Fails if `actual` lacks an acknowledged write that `floor` requires, or has data that no client wrote.
    pub fn check(&self, floor: Floor<'_>, actual: &Keys) -> Result<()> {
        let mut wrong = Vec::new();
        for (key, steps) in &self.keys {
            let newest = match floor {
                Floor::Everything => {
                    steps.iter().filter(|step| step.revision.is_some()).count().checked_sub(1)
                }
                Floor::HeldBy(views) => newest_held(key, steps, views),
            };
            let is = State::of(actual.get(key));
            let unwritten = newest.is_none() && is == State::Gone;
            let allowed = &steps[newest.unwrap_or(0)..];
            if !unwritten && allowed.iter().all(|step| step.state != is) {
                let told: Vec<String> = allowed
                    .iter()
                    .map(|step| match step.revision {
                        Some(revision) => format!("{} at revision {revision}", step.state.shown()),
                        None => format!("{} without an answer", step.state.shown()),
                    })
                    .collect();
                wrong.push(format!(
                    "{}: {}, acknowledged: {}",
                    key.escape_ascii(),
                    is.shown(),
                    told.join(", then ")
                ));
            }
        }
        for (key, (value, _)) in actual {
            if !self.keys.contains_key(key) {
                wrong.push(format!(
                    "{}: nobody wrote {}",
                    key.escape_ascii(),
                    unique(value).escape_ascii()
                ));
            }
        }
        if wrong.is_empty() {
            return Ok(());
        }
        let count = wrong.len();
        wrong.truncate(LISTED);
        bail!(
            "{count} of {} keys are not what was acknowledged:\n  {}",
            self.keys.len(),
            wrong.join("\n  ")
        )
    }
}

/// Returns the index of the latest acknowledged step that one of `views` has.
fn newest_held(key: &[u8], steps: &[Step], views: &[&View]) -> Option<usize> {
    let mut before = 0;
    let mut newest = None;
    for (at, step) in steps.iter().enumerate() {
        let Some(revision) = step.revision else { break };
        if views.iter().any(|view| view.holds(key, before, revision, &step.state)) {
            newest = Some(at);
        }
        before = revision;
    }
    newest
}

/// The revision and value of a record; the value of a tombstone is `None`.
type Record = (i64, Option<Vec<u8>>);

/// The contents of one data dir: what `etcdsnap` reads from it, and the values in its WAL.
#[derive(Clone, Debug)]
pub struct View {
    pub path: PathBuf,
    compact_revision: i64,
    pub keys: Keys,
    records: HashMap<Vec<u8>, Vec<Record>>,
    /// The unique beginnings of all values that appear in the bytes of the WAL, whether or not they can be decoded.
    logged: BTreeSet<Vec<u8>>,
}

impl View {
    /// Reads `data_dir`. Ignores the bytes of the newest segment after `wal_end`.
    pub fn of(data_dir: &Path, wal_end: Option<u64>) -> Result<Self> {
        Self::read(data_dir, &["--commit", "all"], wal_end)
    }

    fn read(data_dir: &Path, more: &[&str], wal_end: Option<u64>) -> Result<Self> {
        let content = ours::content(data_dir, more)?;
        let status = ours::status(data_dir, more)?;
        let log = ours::succeed(&ours::words(&["log", "-w", "json", "--values"], data_dir, more))?;
        let mut records: HashMap<_, Vec<_>> = HashMap::new();
        for line in log.stdout_text().lines() {
            let change: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
            let value = match text(&change["type"]).as_str() {
                "put" => Some(bytes(&text(&change["valueBase64"]))?),
                "delete" => None,
                other => bail!("a change of type {other:?}: {line}"),
            };
            let key = bytes(&text(&change["keyBase64"]))?;
            records.entry(key).or_default().push((int(&change["revision"])?, value));
        }
        Ok(View {
            path: data_dir.to_owned(),
            compact_revision: status.compact_revision,
            keys: keys(&content.keys)?,
            records,
            logged: logged(&data_dir.join("member/wal"), wal_end)?,
        })
    }

    /// Like [`View::of`], for a dir whose log was truncated at `wal_end`. If that counts as damage, uses the db and
    /// the bytes of the log.
    pub fn torn(data_dir: &Path, wal_end: Option<u64>) -> Result<Self> {
        Self::of(data_dir, wal_end).or_else(|_| Self::read(data_dir, &[ours::NO_WAL], wal_end))
    }

    /// Returns whether the dir has the write of `state` to `key`, which was acknowledged at `revision`. The previous
    /// write of the key was acknowledged at `before`.
    fn holds(&self, key: &[u8], before: i64, revision: i64, state: &State) -> bool {
        if revision <= self.compact_revision {
            return true;
        }
        let records = self.records.get(key).map_or(&[][..], Vec::as_slice);
        match state {
            State::Put { value, .. } => {
                self.logged.contains(unique(value))
                    || records.iter().any(|(_, record)| record.as_ref() == Some(value))
            }
            // The response to a revoke contains the current revision, which may be higher than that of the deletion.
            State::Gone => records
                .iter()
                .any(|(at, record)| record.is_none() && before < *at && *at <= revision),
        }
    }
}

/// Returns the unique beginnings of values in the used part of the segments in `wal`.
fn logged(wal: &Path, wal_end: Option<u64>) -> Result<BTreeSet<Vec<u8>>> {
    let mut found = BTreeSet::new();
    let mut segments = names(wal)?;
    segments.retain(|name| name.ends_with(".wal"));
    ensure!(!segments.is_empty(), "no segment in {}", wal.display());
    let newest = segments.len() - 1;
    for (at, name) in segments.iter().enumerate() {
        let end = wal_end.filter(|_| at == newest);
        let used = used(&wal.join(name), end)?;
        let mut rest = used.as_slice();
        while let Some(at) = rest.windows(MARK.len()).position(|window| window == MARK) {
            found.extend(rest.get(at..at + UNIQUE).map(<[u8]>::to_vec));
            rest = &rest[at + MARK.len()..];
        }
    }
    Ok(found)
}

/// Size of the pieces in which the kernel writes. A killed server may have written only the first ones of a record.
const PAGE: usize = 4096;

/// Returns where the last record in `segment` begins if its end was never written. A length word precedes each record:
/// its low 56 bits are the length, and the three bits above are the padding, which only counts if the highest bit is
/// set. This does not use the engine's reader, because the ledger checks what that reader finds.
fn unfinished(segment: &[u8]) -> Option<usize> {
    let (mut at, mut last) = (0, None);
    while let Some(length) = segment.get(at..at + 8) {
        let length = u64::from_le_bytes(length.try_into().expect("8 bytes"));
        let bytes = usize::try_from(length & ((1 << 56) - 1)).ok()?;
        let padding = if length >> 63 == 1 { usize::try_from(length >> 56 & 7).ok()? } else { 0 };
        if bytes == 0 {
            break;
        }
        last = Some((at, at.checked_add(8 + bytes)?));
        at = at.checked_add(8 + bytes + padding)?;
    }
    let (start, end) = last?;
    let written = segment.get(..end.min(segment.len()))?;
    let piece = (end - 1) / PAGE * PAGE;
    let is_lost =
        piece > start && written.get(piece..).is_none_or(|rest| rest.iter().all(|b| *b == 0));
    is_lost.then_some(start)
}

/// Reads a segment up to `end`, or up to the preallocated zeros after its last complete record.
fn used(path: &Path, end: Option<u64>) -> Result<Vec<u8>> {
    const CHUNK: u64 = 1 << 16;
    let file = File::open(path).with_context(|| format!("opening {}", path.display()))?;
    let mut file = file.take(end.unwrap_or(u64::MAX));
    let mut all = Vec::new();
    loop {
        let start = all.len();
        file.by_ref().take(CHUNK).read_to_end(&mut all)?;
        if all[start..].iter().all(|byte| *byte == 0) {
            if let Some(end) = unfinished(&all) {
                all.truncate(end);
            }
            return Ok(all);
        }
    }
}
