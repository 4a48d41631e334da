//! etcd's protobuf messages as plain structs, with one file per proto package.
//!
//! Names and field numbers are etcd's. Scalar fields of proto2 messages are `Option`s: servers up
//! to 3.6 write them even if they are zero, 3.7 only if they are set, and readers treat a missing
//! field as zero (the getters do the same). Unknown fields are skipped, and are lost when a message
//! is written again.
//!
//! [`wire`] decodes the most frequent messages without allocating memory. Start reading there if
//! speed or the exact decoding rules matter.

pub mod authpb;
pub mod entry;
pub mod etcdserverpb;
pub mod kvpb;
pub mod leasepb;
pub mod membershippb;
pub mod mvccpb;
pub mod raftpb;
pub mod requestpb;
pub mod rpcpb;
pub mod snappb;
pub mod txnpb;
pub mod walpb;
pub mod wire;
pub(crate) mod writes;
