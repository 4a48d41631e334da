//! Reads and writes etcd's write-ahead log.
//!
//! A log is a sequence of segment files ([`SegmentName`]). A segment is a sequence of frames
//! ([`frame`]): a length word, a protobuf message, and padding to a multiple of 8 bytes. Each frame
//! contains a [`Record`]: a kind, a running checksum over the data of all records since the log
//! began, and the data. The kind determines the type of the data ([`Payload`]).
//!
//! Each segment starts with a crc record that contains the running checksum, so that segments can
//! be read independently. It is followed by the metadata (the owner of the log) and, in the first
//! segment, a mark of snapshot 0.
//!
//! An incomplete log is not a damaged one. A segment ends at the end of the file or at the first
//! length word of zero. If that is inside a record, a crash interrupted the write ([`End::Torn`]).
//! A wrong checksum or an undecodable record is an [`Error`], because no crash explains it. The
//! rules for this distinction are those of etcd 3.5.5 and later, with one exception: if intact
//! records follow a length word, that length word is not trusted. [`Log::behind`] contains the
//! records after the end of a log.
//!
//! These terms occur throughout the module:
//!
//! - *Behind* means after the place where sequential reading stops ([`Behind`]).
//! - A [`Stretch`] is a run of adjacent intact records, and a [`Gap`] is the unreadable place
//!   before such a run.
//! - Data is *proven* if a running checksum that covers it matches.
//! - A *snapshot mark* is a record with the index and term of a raft snapshot.
//! - The *owner* of a log is the member and the cluster in its metadata record.
//!
//! This module does not open files, apply requests or decide what is committed. Start reading at
//! [`records`].

mod across;
mod behind;
mod collect;
mod damage;
mod encode;
mod error;
mod form;
pub mod frame;
mod log;
mod origin;
mod proposer;
mod read;
mod record;
mod search;
mod segment;
mod stretch;
mod summary;

pub use across::Entries;
pub use behind::{Behind, BehindFacts, Gap};
pub use damage::{Damage, LogEnd};
pub use encode::Encoder;
pub use error::Error;
pub use log::{At, IndexGap, Log, LoggedEntry, Oversized, Segment};
pub(crate) use proposer::{EntryProposer, RequestId, RequestOrigin};
pub use record::{End, Kind, Payload, Record, Records, Tail, metadata, records};
pub use segment::{SEGMENT_BYTES, SegmentName};
pub use stretch::Stretch;
pub use summary::Summary;
