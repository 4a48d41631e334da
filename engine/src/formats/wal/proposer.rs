//! Decodes the ids of requests and leases: which member created them, and when its server process
//! started.
//!
//! An id consists of 16 bits of the member id, 40 bits of milliseconds and an 8-bit counter. The
//! last two count up from the start of the process. So the time in an id is not before the start
//! and not after the request. Source: etcd `pkg/idutil/id.go`. Lease ids have the same format
//! without the highest bit, unless the client chose the id.

use prost::encoding::decode_varint;

use super::LoggedEntry;
use crate::{
    base::{ids::MemberId, time::Time},
    formats::pb::{entry::Decoded, raftpb::ConfChange, wire::spans},
};

/// The year 2014 in milliseconds since 1970. There are no older servers with such ids.
const EARLIEST_MILLIS: u64 = 1_388_534_400_000;
/// The number of milliseconds after which the time in ids repeats: 34.8 years.
const WRAP_MILLIS: u64 = 1 << 40;

/// An id that a server created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestId(pub u64);

impl RequestId {
    /// The last 16 bits of the member id.
    pub(crate) fn member(self) -> u16 {
        (self.0 >> 48) as u16
    }

    /// The time in the id. It is always between 2014 and 2048.
    pub(crate) fn time(self) -> Time {
        let millis = (self.0 >> 8) % WRAP_MILLIS;
        Time::from_millis(millis + WRAP_MILLIS * (EARLIEST_MILLIS - millis).div_ceil(WRAP_MILLIS))
    }
}

/// What an entry says about the server that proposed it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EntryProposer {
    /// The id of the request. Empty entries of new leaders, and entries written by a restore, have
    /// none.
    pub(crate) id: Option<RequestId>,
    /// The member that the request is about.
    pub(crate) member: Option<MemberId>,
    /// Whether a member publishes its own attributes. This is one of the first requests of every
    /// process.
    pub(crate) publishes: bool,
}

impl EntryProposer {
    /// Like [`EntryProposer::of`], but only decodes the few entries that can be about a member.
    pub(crate) fn of_entry(logged: &LoggedEntry<'_>) -> Self {
        let (kind, data) = (logged.entry.r#type.unwrap_or_default(), logged.entry.data);
        if logged.may_concern_cluster() {
            return Self::of(&Decoded::new(kind, data));
        }
        Self {
            id: RequestOrigin::of(kind, data).map(|sender| RequestId(sender.request_id)),
            ..Self::default()
        }
    }

    /// Extracts the request id and the affected member from a decoded entry.
    pub(crate) fn of(entry: &Decoded) -> Self {
        let (id, member, publishes) = match entry {
            Decoded::Request(request) => {
                let set = request.cluster_member_attr_set.as_ref().map(|set| set.member_id);
                let id = request.header.as_ref().map_or(request.id, |header| header.id);
                (id, set, set.is_some())
            }
            Decoded::V2(request) => {
                let published =
                    publishing_member(&request.path).filter(|_| request.method == b"PUT");
                (request.id, published, published.is_some())
            }
            Decoded::ConfChange(ConfChange { id, node_id, .. }) => {
                (id.unwrap_or_default(), *node_id, false)
            }
            Decoded::Empty | Decoded::Unknown => (0, None, false),
        };
        let id = (id != 0).then_some(RequestId(id));
        Self { id, member: member.map(MemberId), publishes }
    }
}

/// The sender of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestOrigin {
    /// The last 16 bits of the member's id.
    pub member_id_low_bits: u16,
    /// The id of the request. Later requests of a member have higher ids.
    pub request_id: u64,
    /// Whether the member publishes its own attributes. A server does that when it starts, before
    /// it accepts clients.
    pub publishes: bool,
}

impl RequestOrigin {
    /// Reads only the id of a request, because logs are long. Old requests are decoded, because
    /// they have no header.
    pub(crate) fn of(kind: i32, data: &[u8]) -> Option<Self> {
        const ID: u32 = 1;
        const HEADER: u32 = 100;
        const SET_ATTRIBUTES: u32 = 1301;
        let (mut header, mut publishes) = (None, false);
        for span in spans(data).map_while(Result::ok) {
            match span.field {
                HEADER => header = data.get(span.value),
                SET_ATTRIBUTES => publishes = true,
                _ => {}
            }
        }

        let Some(header) = header else {
            let EntryProposer { id, publishes, .. } = EntryProposer::of(&Decoded::new(kind, data));
            let id = id?;
            return Some(Self { member_id_low_bits: id.member(), request_id: id.0, publishes });
        };

        let id = spans(header).map_while(Result::ok).find(|span| span.field == ID)?;
        let id = decode_varint(&mut header.get(id.value)?).ok().filter(|id| *id != 0)?;
        Some(Self { member_id_low_bits: RequestId(id).member(), request_id: id, publishes })
    }
}

/// Returns the member id in the path that members up to 3.5 use to publish their attributes.
fn publishing_member(path: &[u8]) -> Option<u64> {
    let path = std::str::from_utf8(path).ok()?;
    let id = path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
    u64::from_str_radix(id, 16).ok()
}
