//! Counts the kinds of entries in a log.

use super::{Log, LoggedEntry};
use crate::formats::pb::entry::Decoded;

/// The number of entries of each kind in a log. If an index occurs several times, only the last
/// entry counts. Entries after damage count too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The lowest index.
    pub first_index: Option<u64>,
    /// The highest index.
    pub last_index: Option<u64>,
    /// The total number of entries.
    pub entries: u64,
    /// Requests of the v2 API. Servers up to 3.5 also use them to publish their own attributes and
    /// the cluster version.
    pub v2_requests: u64,
    /// v2 requests that change users' keys.
    pub v2_writes: u64,
    /// Requests of the v3 API.
    pub v3_requests: u64,
    /// Membership changes.
    pub conf_changes: u64,
    /// Empty entries, which a leader writes at the start of its term.
    pub empty: u64,
    /// Entries that etcd does not write.
    pub unknown: u64,
}

impl Summary {
    fn add(&mut self, logged: &LoggedEntry<'_>) {
        let entry = &logged.entry;
        self.first_index = self.first_index.or(Some(entry.index));
        self.last_index = Some(entry.index);
        self.entries += 1;
        match Decoded::from_entry(entry) {
            Decoded::Empty => self.empty += 1,
            Decoded::Request(_) => self.v3_requests += 1,
            Decoded::V2(request) => {
                self.v2_requests += 1;
                let is_write = matches!(request.method.as_slice(), b"PUT" | b"POST" | b"DELETE");
                // etcd 2.x and 3.x store users' keys below /1 and their own data below /0.
                if is_write && request.path.starts_with(b"/1") {
                    self.v2_writes += 1;
                }
            }
            Decoded::ConfChange(_) => self.conf_changes += 1,
            Decoded::Unknown => self.unknown += 1,
        }
    }

    /// Returns whether the log was written by etcd 2.x, or by a later release that was only used
    /// through the v2 API.
    pub fn is_v2(&self) -> bool {
        self.v2_requests > 0 && self.v3_requests == 0
    }
}

impl std::fmt::Display for Summary {
    /// Prints, for example, "entries 1 to 40, v2 requests".
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.first_index.zip(self.last_index) {
            None => f.write_str("no entries")?,
            Some((first, last)) if first == last => write!(f, "entry {first}")?,
            Some((first, last)) => write!(f, "entries {first} to {last}")?,
        }
        let v2 = self.is_v2() || self.v2_writes > 0;
        f.write_str(match (v2, self.v3_requests > 0) {
            (true, false) => ", v2 requests",
            (true, true) => ", v2 and v3 requests",
            (false, true) => ", v3 requests",
            (false, false) => "",
        })
    }
}

impl Log<'_> {
    /// Counts the entries by kind, which requires decoding all of them.
    pub fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        self.effective().iter().for_each(|logged| summary.add(logged));
        summary
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::{
        formats::pb::{
            kvpb::PutRequest,
            raftpb::{ConfChange, Entry},
            requestpb::{InternalRaftRequest, V2Request},
        },
        formats::wal::{Encoder, Segment, SegmentName},
    };

    fn summary(entries: &[(u64, i32, Vec<u8>)]) -> Summary {
        let mut encoder = Encoder::new(0);
        for (index, kind, data) in entries {
            let data = Some(data.clone());
            encoder.entry(&Entry { r#type: Some(*kind), term: Some(1), index: Some(*index), data });
        }
        let (bytes, _) = encoder.finish();
        let name = SegmentName { sequence: 0, index: 0 };
        Log::read(&[Segment { name, bytes: &bytes }]).summary()
    }

    fn v2(method: &str, path: &str) -> Vec<u8> {
        let (method, path) = (method.into(), path.into());
        V2Request { id: 7, method, path, ..V2Request::default() }.encode_to_vec()
    }

    fn v3() -> Vec<u8> {
        let put = PutRequest { key: b"k".to_vec(), ..PutRequest::default() };
        InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }.encode_to_vec()
    }

    #[test]
    fn kinds_of_entries_are_counted_once_for_each_index() {
        let change = ConfChange { node_id: Some(7), ..ConfChange::default() };
        let entries = [
            (5, 1, change.encode_to_vec()),
            (6, 0, vec![]),
            (7, 0, v3()),
            (8, 0, v3()),
            // Rewritten, so the earlier entries 7 and 8 do not count.
            (7, 0, v2("PUT", "/1/a")),
            (8, 0, v2("SYNC", "")),
            (9, 0, vec![0xff; 3]),
        ];
        let summary = summary(&entries);
        let expected = Summary {
            first_index: Some(5),
            last_index: Some(9),
            entries: 5,
            v2_requests: 2,
            v2_writes: 1,
            v3_requests: 0,
            conf_changes: 1,
            empty: 1,
            unknown: 1,
        };
        assert_eq!(summary, expected);
        assert!(summary.is_v2());
        assert_eq!(summary.to_string(), "entries 5 to 9, v2 requests");
    }

    #[test]
    fn a_sentence_names_the_api_that_was_used() {
        assert_eq!(summary(&[]).to_string(), "no entries");
        assert_eq!(summary(&[(3, 0, v3())]).to_string(), "entry 3, v3 requests");
        let published = [(1, 0, v2("PUT", "/0/members/9/attributes")), (2, 0, v3())];
        assert_eq!(summary(&published).to_string(), "entries 1 to 2, v3 requests");
        let both = [(1, 0, v2("PUT", "/1/a")), (2, 0, v3())];
        assert_eq!(summary(&both).to_string(), "entries 1 to 2, v2 and v3 requests");
    }
}
