//! The files of etcd, each by itself: pages, log records and messages. Nothing here knows what a record of the db means.

#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod bolt;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod pb;
#[cfg_attr(not(feature = "kube"), expect(dead_code, reason = "only objects have such fields"))]
pub(crate) mod protobuf;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod snapfile;
pub(crate) mod v2tree;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod wal;
