//! Changes as events for [Timesketch](https://timesketch.org), which shows events from many sources on one timeline.

use serde_json::{Value, json};

use crate::{
    base::time::Time,
    input::clock::Bound,
    jobs::{Change, ChangeType},
};

impl Change {
    /// Returns the change as an event in the JSON that Timesketch imports, or `None` if its time is unknown.
    ///
    /// The time of the event is the earliest possible time of the change. The event contains the value, if the change does, but never
    /// the value of a Secret.
    pub fn timesketch(&self) -> Option<Value> {
        let text = |time: Time| format!("{time:.3}");
        let of = |bound: Option<Bound>| bound.map(|bound| text(bound.time));
        let (datetime, end) = match (of(self.written.not_before), of(self.written.not_after)) {
            (Some(from), _) => (from, "written, not before"),
            (None, to) => (to?, "written, not after"),
        };
        let key = self.key.as_ref().map_or(&[][..], |key| &key.0);
        let name = String::from_utf8_lossy(key);
        let mut message = match (&self.record, self.r#type) {
            (Some(put), _) if put.version == 0 => format!("put {name}, {} bytes", put.value_bytes),
            (Some(put), _) => {
                format!("put {name}, version {}, {} bytes", put.version, put.value_bytes)
            }
            (None, ChangeType::Put) => format!("put {name}"),
            (None, ChangeType::Delete) => format!("delete {name}"),
        };
        if let Some(end) = self.from_wal.as_ref().and_then(|wal| wal.range_end.as_ref()) {
            message += &format!(" up to {}", String::from_utf8_lossy(end));
        }
        if self.from_wal.as_ref().is_some_and(|wal| !wal.took_effect()) {
            message += " (outcome unknown)";
        }
        if self.version_guessed {
            message += " (version guessed)";
        }
        if self.lease_ended {
            message += " (lease ended)";
        }
        let value = self.record.as_ref().and_then(|put| put.value.as_deref());
        let value = value.filter(|_| !is_secret(key)).map(String::from_utf8_lossy);
        let mut event = json!({
            "message": message,
            "datetime": datetime,
            "timestamp_desc": end,
            "data_type": "etcd:change",
            "not_after": of(self.written.not_after),
            "key": name,
            "revision": self.has_revision().then_some(self.revision),
            "raft_index": self.raft_index,
            "proposer": self.proposer,
            "uncommitted": self.uncommitted,
        });
        if let (Some(value), Some(event)) = (value, event.as_object_mut()) {
            event.insert("value".to_owned(), value.into());
        }
        Some(event)
    }
}

/// Checks whether this is the key of a Kubernetes Secret, for any common prefix.
fn is_secret(key: &[u8]) -> bool {
    key.split(|byte| *byte == b'/').any(|part| part == b"secrets")
}
