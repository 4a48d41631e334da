//! The raft files of a restored member: a WAL that adds and commits every member, and a snapfile at
//! its end.
//!
//! The bytes of the WAL equal those of etcdutl 3.5 and 3.6, including fields that are zero, so that
//! 3.4 to 3.7 can all read it. The WALs of one cluster's members differ only in the member id.

use prost::Message;

use super::{identity::Cluster, json::member_json, v2store::v2_store_json};
use crate::{
    base::ids::MemberId,
    formats::pb::{
        etcdserverpb::Metadata,
        raftpb::{
            ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Snapshot,
            SnapshotMetadata,
        },
        walpb,
    },
    formats::snapfile::{self, SnapfileName},
    formats::wal::{Encoder, SegmentName},
};

/// The term of all entries in a restored WAL.
pub const TERM: u64 = 1;

/// The name of the only segment of a restored WAL.
pub const SEGMENT: SegmentName = SegmentName { sequence: 0, index: 0 };

/// Returns the index of the last entry in a restored WAL, which has one entry for each member. This
/// is also the commit index, and the consistent index that the db must have.
pub fn last_index(cluster: &Cluster) -> u64 {
    cluster.members.len() as u64
}

/// Returns the beginning of a restored WAL segment. Servers expect that the rest of the file is
/// allocated with zeros, up to [`SEGMENT_BYTES`](crate::wal::SEGMENT_BYTES).
pub fn wal_head(cluster: &Cluster, member_id: MemberId) -> Vec<u8> {
    const INITIAL_CRC: u32 = 0;

    let mut encoder = Encoder::new(INITIAL_CRC);
    encoder.metadata(&Metadata { node_id: Some(member_id.0), cluster_id: Some(cluster.id.0) });
    let start_of_log = walpb::Snapshot { index: Some(0), term: Some(0), conf_state: None };
    encoder.snapshot(&start_of_log);

    for (index, member) in (1..).zip(&cluster.members) {
        let change = ConfChange {
            id: Some(0),
            r#type: Some(ConfChangeType::AddNode.into()),
            node_id: Some(member.id.0),
            context: Some(member_json(member).into_bytes()),
        };
        encoder.entry(&Entry {
            r#type: Some(EntryType::ConfChange.into()),
            term: Some(TERM),
            index: Some(index),
            data: Some(change.encode_to_vec()),
        });
    }

    // The vote goes to the smallest id instead of the member's own, so that all members have the
    // same hard state.
    let same_vote_on_all_members = cluster.members.first().map(|member| member.id.0);
    encoder.state(&HardState {
        term: Some(TERM),
        vote: same_vote_on_all_members,
        commit: Some(last_index(cluster)),
    });
    encoder.snapshot(&walpb::Snapshot {
        index: Some(last_index(cluster)),
        term: Some(TERM),
        conf_state: Some(conf_state(cluster)),
    });

    let (bytes, _) = encoder.finish();
    bytes
}

/// Returns the name and bytes of the snapfile, which is the same for every member.
pub fn snapfile(cluster: &Cluster) -> (SnapfileName, Vec<u8>) {
    let index = last_index(cluster);
    let bytes = snapfile::encode(&Snapshot {
        data: Some(v2_store_json(cluster).into_bytes()),
        metadata: Some(SnapshotMetadata {
            conf_state: Some(conf_state(cluster)),
            index: Some(index),
            term: Some(TERM),
        }),
    });
    (SnapfileName { term: TERM, index }, bytes)
}

fn conf_state(cluster: &Cluster) -> ConfState {
    ConfState {
        voters: cluster.members.iter().map(|member| member.id.0).collect(),
        auto_leave: Some(false),
        ..ConfState::default()
    }
}
