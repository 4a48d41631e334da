//! A user with limited permissions. The server rejects many of its requests when it applies them.

use anyhow::Result;
use fastrand::Rng;
use serde_json::{Value, json};

use crate::support::{
    gateway::{Gateway, Reply, key},
    load::Counts,
    steward::LIMITED,
};

/// A user with permissions for a few ranges, see [`crate::steward`].
pub struct Limited {
    pub gateway: Gateway,
    pub rng: Rng,
    pub counts: Counts,
}

impl Limited {
    /// Sends a request. Authenticates again some time after its token has become invalid: until then, the log gets
    /// entries that are rejected because of their old auth revision.
    pub fn step(&mut self) -> Result<Reply> {
        let (path, body) = self.operation();
        let reply = self.gateway.send(path, &body)?;
        self.counts.add("as limited user", &reply);
        if let Reply::Refused(message) = &reply {
            let worthless = ["token", "user name is empty", "revision"]
                .iter()
                .any(|word| message.contains(word));
            if worthless && self.rng.u32(..3) == 0 {
                self.gateway.try_log_in(LIMITED, LIMITED)?;
            }
        }
        Ok(reply)
    }

    fn operation(&mut self) -> (&'static str, Value) {
        let one = key(&self.key());
        let lease = (9_000_000 + self.rng.i64(0..6)).to_string();
        let (from, to) = self.range();
        match self.rng.u32(0..20) {
            0..6 => ("kv/put", json!({"key": one, "value": key(b"limited")})),
            6..8 => ("kv/put", json!({"key": one, "value": key(b"limited"), "prev_kv": true})),
            8..10 => ("kv/put", json!({"key": one, "value": key(b"leased"), "lease": lease})),
            10 => ("lease/grant", json!({"ID": lease, "TTL": "95000"})),
            11 => ("lease/revoke", json!({"ID": lease})),
            12 => ("kv/deleterange", json!({"key": one})),
            13..15 => {
                let previous = self.rng.bool();
                ("kv/deleterange", json!({"key": from, "range_end": to, "prev_kv": previous}))
            }
            _ => ("kv/txn", self.txn(&one, &from, &to)),
        }
    }

    fn txn(&mut self, one: &str, from: &str, to: &str) -> Value {
        let compare = json!({"target": "VERSION", "result": "GREATER", "version": "0",
            "key": key(&self.key())});
        let compare = if self.rng.bool() { vec![compare] } else { Vec::new() };
        let put = json!({"request_put": {"key": one, "value": key(b"limited txn")}});
        let nested = json!({"request_txn": {"success": [put]}});
        let first = if self.rng.bool() { put } else { nested };
        let range = json!({"request_range": {"key": from, "range_end": to}});
        let success = if self.rng.bool() { vec![first, range] } else { vec![first] };
        json!({"compare": compare, "success": success})
    }

    /// Returns a key that the user may read and write, only write, or not access.
    fn key(&mut self) -> Vec<u8> {
        format!("app/{}/key-{:03}", self.rng.u32(0..5), self.rng.u32(0..20)).into_bytes()
    }

    /// Returns a range that is within one permission, within two adjacent ones, or outside of them.
    fn range(&mut self) -> (String, String) {
        let ranges: [(&[u8], &[u8]); 5] = [
            (b"app/0/key-00", b"app/0/key-01"),
            (b"app/2/key-00", b"app/2/key-09"),
            (b"app/1/key-00", b"app/1/key-01"),
            (b"app/0/key-00", b"app/3/key-00"),
            (b"app/2/key-019", b"\0"),
        ];
        let (from, to) = ranges[self.rng.usize(..ranges.len())];
        (key(from), key(to))
    }
}
