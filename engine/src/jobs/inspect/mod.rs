//! Jobs that answer a question about the keys or the cluster of one input.

pub mod alarms;
pub mod at;
pub mod auth;
pub mod check;
pub mod diff;
pub mod export_v2;
pub mod hashkv;
pub mod history;
pub mod info;
pub mod keys;
pub mod leases;
pub mod log;
pub mod members;
pub mod status;
pub mod top;
