//! The facts from which a member is diagnosed.

use super::Against;
use crate::{
    input::member::{Opened, ReceivedDb, Stray},
    keyspace::schema::Store,
    keyspace::snapshot::Verification,
};

/// The collected facts about a member.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'e> {
    /// The opened member.
    pub opened: &'e Opened,
    /// The result of verifying its state, or `None` if it cannot be opened.
    pub verification: Option<&'e Verification>,
    /// The records of its state.
    pub store: Option<&'e Store<'e>>,
    /// Whether a server is using the files, or `None` if that is unknown.
    pub running: Option<bool>,
    /// The comparison of the db with its log, if that is possible.
    pub wal_comparison: Option<&'e Against>,
    /// The databases that a leader sent.
    pub received_dbs: &'e [ReceivedDb],
    /// The files in the data dir that hold data, but that no server reads.
    pub unused_files: &'e [Stray],
}
