//! Decodes the data of raft log entries.

use prost::Message as _;

use super::{
    raftpb::{ConfChange, ConfChangeType, EntryType},
    requestpb::{InternalRaftRequest, V2Request},
    wire::EntryRef,
};
use crate::base::ids::MemberId;

/// The decoded data of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded {
    /// No data. A new leader starts its term with such an entry.
    Empty,
    /// A request of the v3 API.
    Request(Box<InternalRaftRequest>),
    /// A request of the v2 API, in logs up to 3.6.
    V2(Box<V2Request>),
    /// A membership change.
    ConfChange(ConfChange),
    /// Data that etcd does not write.
    Unknown,
}

impl Decoded {
    /// Decodes the data of `entry`. An entry without a type is a normal entry, which is the default
    /// in protobuf.
    pub(crate) fn from_entry(entry: &EntryRef<'_>) -> Self {
        Self::new(entry.r#type.unwrap_or_default(), entry.data)
    }

    /// Decodes the data of an entry of type `kind`. Source: etcd `applyEntryNormal`. Data that is
    /// not an `InternalRaftRequest`, or contains a v2 request, belongs to the v2 API.
    pub fn new(kind: i32, data: &[u8]) -> Self {
        match EntryType::try_from(kind) {
            Ok(EntryType::Normal) if data.is_empty() => Decoded::Empty,
            Ok(EntryType::Normal) => Self::decode_normal(data),
            Ok(EntryType::ConfChange) => {
                ConfChange::decode(data).map_or(Decoded::Unknown, Decoded::ConfChange)
            }
            Ok(EntryType::ConfChangeV2) | Err(_) => Decoded::Unknown,
        }
    }

    /// Decodes the data of a normal entry. A v2 request is either wrapped in an
    /// `InternalRaftRequest`, or stored by itself.
    fn decode_normal(data: &[u8]) -> Self {
        // The struct is large, so decode directly into its box.
        let mut request = Box::<InternalRaftRequest>::default();
        match request.merge(data).map(|()| request.v2.take()) {
            Ok(Some(request)) => Decoded::V2(Box::new(request)),
            Ok(None) => Decoded::Request(request),
            Err(_) => V2Request::decode(data)
                .map_or(Decoded::Unknown, |request| Decoded::V2(Box::new(request))),
        }
    }
}

/// The removal of a member from its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Removal {
    pub member: MemberId,
    /// Whether a start with `--force-new-cluster` wrote it.
    pub is_forced: bool,
}

impl EntryRef<'_> {
    /// Whether the entry has raft's type `EntryNormal`, and so is no change of the membership.
    pub(crate) fn is_normal(&self) -> bool {
        self.r#type.unwrap_or_default() == EntryType::Normal as i32
    }

    /// Returns the v3 request in the entry, or `None` if the entry contains something else or
    /// cannot be decoded.
    pub(crate) fn request(&self) -> Option<InternalRaftRequest> {
        match Decoded::from_entry(self) {
            Decoded::Request(request) => Some(*request),
            _ => None,
        }
    }

    /// Returns the member removal that the entry proposes, if any. This is cheap for a normal
    /// entry, which is not decoded.
    pub(crate) fn removal(&self) -> Option<Removal> {
        if self.is_normal() {
            return None;
        }

        let Decoded::ConfChange(change) = Decoded::from_entry(self) else { return None };
        // Only the request of a client has an id. Source: etcd `createConfChangeEnts`.
        let removal = Removal { member: MemberId(change.node_id()), is_forced: change.id() == 0 };
        (change.r#type() == ConfChangeType::RemoveNode).then_some(removal)
    }

    /// Whether the entry is a removal that a start with `--force-new-cluster` wrote.
    pub(crate) fn is_forced_removal(&self) -> bool {
        self.removal().is_some_and(|removal| removal.is_forced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::pb::kvpb::PutRequest;

    #[test]
    fn every_kind_of_entry_is_told_apart() {
        let put = PutRequest { key: b"k".to_vec(), ..PutRequest::default() };
        let request = InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() };
        let v2 =
            V2Request { method: "PUT".into(), path: "/0/version".into(), ..V2Request::default() };
        let wrapped =
            InternalRaftRequest { v2: Some(v2.clone()), ..InternalRaftRequest::default() };
        let change = ConfChange { node_id: Some(7), ..ConfChange::default() };
        let normal = |bytes: &[u8]| Decoded::new(0, bytes);
        assert_eq!(normal(&[]), Decoded::Empty);
        assert_eq!(normal(&request.encode_to_vec()), Decoded::Request(Box::new(request)));
        assert_eq!(normal(&v2.encode_to_vec()), Decoded::V2(Box::new(v2.clone())));
        assert_eq!(normal(&wrapped.encode_to_vec()), Decoded::V2(Box::new(v2)));
        assert_eq!(Decoded::new(1, &change.encode_to_vec()), Decoded::ConfChange(change));
        assert_eq!(normal(&[0xff; 3]), Decoded::Unknown);
        assert_eq!(Decoded::new(2, &[]), Decoded::Unknown);
    }

    #[test]
    fn a_removal_without_a_request_id_is_forced() {
        let removal = |entry_type: EntryType, change_type: ConfChangeType, id: Option<u64>| {
            let change = ConfChange {
                id,
                r#type: Some(change_type as i32),
                node_id: Some(7),
                ..ConfChange::default()
            };
            let data = change.encode_to_vec();
            EntryRef { r#type: Some(entry_type as i32), term: 2, index: 9, data: &data }.removal()
        };
        let removed = |is_forced| Some(Removal { member: MemberId(7), is_forced });

        assert_eq!(removal(EntryType::ConfChange, ConfChangeType::RemoveNode, None), removed(true));
        assert_eq!(
            removal(EntryType::ConfChange, ConfChangeType::RemoveNode, Some(0)),
            removed(true)
        );
        assert_eq!(
            removal(EntryType::ConfChange, ConfChangeType::RemoveNode, Some(5)),
            removed(false)
        );
        assert_eq!(removal(EntryType::ConfChange, ConfChangeType::AddNode, None), None);
        assert_eq!(removal(EntryType::Normal, ConfChangeType::RemoveNode, None), None);
    }

    /// Real servers of 3.4 to 3.6 apply these entries.
    #[test]
    fn names_that_are_no_text_are_taken() {
        use crate::formats::pb::requestpb::AuthUserAddRequest;
        let add = AuthUserAddRequest { name: b"a\xff".to_vec(), ..AuthUserAddRequest::default() };
        let request = InternalRaftRequest { auth_user_add: Some(add), ..Default::default() };
        let v2 = V2Request { method: b"PUT".to_vec(), val: vec![0xfe], ..V2Request::default() };
        let normal = |bytes: &[u8]| Decoded::new(0, bytes);
        assert_eq!(normal(&request.encode_to_vec()), Decoded::Request(Box::new(request)));
        assert_eq!(normal(&v2.encode_to_vec()), Decoded::V2(Box::new(v2)));
    }
}
