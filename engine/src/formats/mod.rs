//! Decodes each of etcd's file formats on its own: bbolt's pages, the WAL's records and protobuf
//! messages. Nothing here knows what a record of the db means.

pub mod bolt;
pub(crate) mod magic;
pub mod pb;
pub(crate) mod protobuf;
pub mod snapfile;
pub(crate) mod v2tree;
pub mod wal;
