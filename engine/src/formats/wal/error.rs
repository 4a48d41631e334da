//! Errors of reading a log.

use super::Kind;
use crate::formats::pb::wire::WireError;

/// A record is damaged. Offsets are from the start of the segment file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The frame does not hold a record.
    #[error("not a record")]
    Envelope {
        /// Offset of the record's length word.
        offset: u64,
        /// Why the record cannot be decoded.
        source: WireError,
    },
    /// The checksum of the record does not match the data up to it.
    #[error(
        "a record does not match its checksum: stored checksum {stored:08x}, computed {computed:08x}"
    )]
    Checksum {
        /// Offset of the record's length word.
        offset: u64,
        /// The checksum in the record.
        stored: u32,
        /// The computed checksum.
        computed: u32,
    },
    /// The data of the record is not a message of its kind.
    #[error("cannot decode the data in the {kind} record")]
    Message {
        /// Offset of the record's length word.
        offset: u64,
        /// The kind of the record.
        kind: Kind,
        /// Why the data cannot be decoded.
        source: prost::DecodeError,
    },
    /// The type of the record is wrong: its checksum is right, and its data has the form of another
    /// kind.
    #[error("a record's type is {stated}, but its data is {}", with_article(*kind))]
    WrongKind {
        /// Offset of the record's length word.
        offset: u64,
        /// The kind that the record states.
        stated: Kind,
        /// The kind of its data.
        kind: Kind,
    },
    /// A field before the data is wrong, or the checksum itself. The data is proven.
    #[error("a record's checksum is wrong, but its data is intact")]
    Front {
        /// Offset of the record's length word.
        offset: u64,
    },
    /// The record has a kind that etcd does not use.
    #[error("record of unknown kind {kind}")]
    UnknownKind {
        /// Offset of the record's length word.
        offset: u64,
        /// The unknown kind.
        kind: Kind,
    },
}

/// Returns the name of `kind` for use in a sentence.
fn with_article(kind: Kind) -> String {
    match kind {
        Kind::ENTRY => "an entry".to_owned(),
        Kind::METADATA => "metadata".to_owned(),
        _ => format!("a {kind}"),
    }
}
