//! Changes as events for [Timesketch](https://timesketch.org), which shows events from many sources
//! on one timeline.

use serde_json::{Value, json};

use super::secrets::is_secret;
use crate::{
    input::clock::Bound,
    jobs::{Change, ChangeType, KeyName},
};

impl Change {
    /// Returns the change as an event in the JSON that Timesketch imports, or `None` if its time is
    /// unknown.
    ///
    /// The time of the event is the earliest possible time of the change. The event contains the
    /// value, if the change does, but never the value of a Secret.
    pub fn timesketch(&self) -> Option<Value> {
        let format_time = |bound: Bound| format!("{:.3}", bound.time);
        let (time, time_description) = match self.written.not_before {
            Some(earliest) => (earliest, "written, not before"),
            None => (self.written.not_after?, "written, not after"),
        };

        let key = self.key.as_ref().map_or(&[][..], |KeyName(bytes)| bytes);
        let key_text = String::from_utf8_lossy(key);
        let mut event = json!({
            "message": self.event_message(&key_text),
            "datetime": format_time(time),
            "timestamp_desc": time_description,
            "data_type": "etcd:change",
            "not_after": self.written.not_after.map(format_time),
            "key": key_text,
            "revision": self.has_revision().then_some(self.revision),
            "raft_index": self.raft_index,
            "proposer": self.proposer,
            "uncommitted": self.uncommitted,
        });

        if let Some(value) = self.record.as_ref().and_then(|put| put.value.as_deref())
            && !is_secret(key, value)
            && let Some(fields) = event.as_object_mut()
        {
            fields.insert("value".to_owned(), String::from_utf8_lossy(value).into());
        }
        Some(event)
    }

    /// Describes the change in one line, with a remark in parentheses for each doubt and for an
    /// ended lease.
    fn event_message(&self, key: &str) -> String {
        const UNKNOWN_VERSION: i64 = 0;
        let mut message = match (&self.record, self.r#type) {
            (Some(put), _) if put.version == UNKNOWN_VERSION => {
                format!("put {key}, {} bytes", put.value_bytes)
            }
            (Some(put), _) => {
                format!("put {key}, version {}, {} bytes", put.version, put.value_bytes)
            }
            (None, ChangeType::Put) => format!("put {key}"),
            (None, ChangeType::Delete) => format!("delete {key}"),
        };

        if let Some(from_wal) = &self.from_wal {
            if let Some(range_end) = &from_wal.range_end {
                message += &format!(" up to {}", String::from_utf8_lossy(range_end));
            }
            if from_wal.is_outcome_unknown() {
                message += " (outcome unknown)";
            }
        }
        if self.version_guessed {
            message += " (version guessed)";
        }
        if self.assumed {
            message += " (assumed)";
        }
        if self.lease_ended {
            message += " (lease ended)";
        }
        message
    }
}
