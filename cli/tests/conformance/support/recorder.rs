//! Creates a member whose whole history is known: a single client records every write that it sends to a real server.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};
use etcdsnap_engine::schema::{RecordKey, Revision};
use fastrand::Rng;
use serde_json::{Value, json};

use crate::support::{
    gateway::{Gateway, int, key},
    peers::Line,
    server::{Member, Spec, free_url},
};

/// A put or a deletion.
pub struct Write {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    /// The `mvccpb.KeyValue` that the server must have stored.
    pub message: Vec<u8>,
}

/// All acknowledged writes.
pub type Writes = BTreeMap<RecordKey, Write>;

/// Sends `requests` transactions to a new member in `data`. On the way, the member is compacted, defragmented, killed,
/// restarted and compacted again. At the end it is killed, so its db may lack the last writes.
pub fn record(line: Line, data: &Path, seed: u64, requests: i64) -> Result<Writes> {
    let mut spec = Spec::single(line, data, &free_url()?);
    // Commit by count, so that the pages depend little on the speed of the machine.
    spec.extra = ["--backend-batch-limit", "40", "--backend-batch-interval", "1h"]
        .map(String::from)
        .to_vec();
    let mut recorder = Recorder {
        rng: Rng::with_seed(seed),
        keys: requests / 3,
        next: Revision { main: 2, sub: 0 },
        live: BTreeMap::new(),
        writes: Writes::new(),
    };
    for defragments in [true, false] {
        let member = Member::start(spec.clone())?;
        let gateway = member.gateway();
        (0..requests * 4 / 10).try_for_each(|_| recorder.request(&gateway))?;
        let revision = (recorder.next.main * 2 / 3).to_string();
        gateway.call("kv/compaction", &json!({"revision": revision, "physical": true}))?;
        if defragments {
            gateway.call("maintenance/defragment", &json!({}))?;
        }
        (0..requests / 10).try_for_each(|_| recorder.request(&gateway))?;
        // A single member of 3.4 can answer before it has written its log, but not before it has written earlier entries.
        gateway.call("kv/deleterange", &json!({"key": key(b"absent")}))?;
        member.sigkill()?;
    }
    Ok(recorder.writes)
}

struct Recorder {
    rng: Rng,
    /// Number of different keys.
    keys: i64,
    next: Revision,
    /// Create revision and version of each key.
    live: BTreeMap<Vec<u8>, (i64, i64)>,
    writes: Writes,
}

impl Recorder {
    fn request(&mut self, gateway: &Gateway) -> Result<()> {
        let at = self.rng.i64(0..self.keys);
        let operations = match self.rng.u32(0..1000) {
            0..780 => vec![self.put(at)],
            780..900 => vec![self.delete(at, 1)],
            900..995 => vec![self.put(at), self.delete(at + 1, 2), self.put(at + 3)],
            // This transaction fills whole leaves, whose loss leaves no gap in the main revisions.
            _ => (at..at + 40).map(|at| self.put(at)).collect(),
        };
        let answer = gateway.call("kv/txn", &json!({"success": operations}))?;
        self.next = Revision { main: self.next.main + i64::from(self.next.sub > 0), sub: 0 };
        let revision = int(&answer["header"]["revision"])?;
        ensure!(
            revision + 1 == self.next.main,
            "the server is at {revision}, next is {}",
            self.next
        );
        Ok(())
    }

    fn put(&mut self, number: i64) -> Value {
        let lengths = if self.rng.u32(0..100) == 0 { 3000..15_000 } else { 10..500 };
        let mut value = vec![0; self.rng.usize(lengths)];
        value.fill_with(|| self.rng.u8(1..));
        let name = name(number);
        let (created, version) = self.live.entry(name.clone()).or_insert((self.next.main, 0));
        *version += 1;
        let numbers = [
            (0x10, *created),
            (0x18, self.next.main),
            (0x20, *version),
            (0x2a, value.len() as i64),
        ];
        let request = json!({"request_put": {"key": key(&name), "value": key(&value)}});
        self.note(name, &numbers, value);
        request
    }

    fn delete(&mut self, first: i64, count: i64) -> Value {
        for name in (first..first + count).map(name) {
            if self.live.remove(&name).is_some() {
                self.note(name, &[], Vec::new());
            }
        }
        let (from, to) = (key(&name(first)), key(&name(first + count)));
        json!({"request_delete_range": {"key": from, "range_end": to}})
    }

    /// Records a write. `numbers` are the protobuf tags and numbers between key and value; a deletion has none.
    fn note(&mut self, key: Vec<u8>, numbers: &[(u8, i64)], value: Vec<u8>) {
        let mut message = [&[0x0a, key.len() as u8], key.as_slice()].concat();
        for &(tag, mut number) in numbers {
            message.push(tag);
            while number >= 0x80 {
                message.push(number as u8 | 0x80);
                number >>= 7;
            }
            message.push(number as u8);
        }
        message.extend(&value);
        let stored = RecordKey { revision: self.next, tombstone: numbers.is_empty() };
        self.writes.insert(stored, Write { key, value, message });
        self.next.sub += 1;
    }
}

fn name(number: i64) -> Vec<u8> {
    format!("/recorded/{number:05}").into_bytes()
}
