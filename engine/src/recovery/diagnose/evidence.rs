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
    pub against: Option<&'e Against>,
    /// The databases that a leader sent.
    pub received: &'e [ReceivedDb],
    /// The data that no server reads.
    pub strays: &'e [Stray],
}

impl<'e> Evidence<'e> {
    pub(super) fn db_wal_comparison(&self) -> Option<&'e Against> {
        self.against
    }

    pub(super) fn data_files_ignored_by_etcd(&self) -> &'e [Stray] {
        self.strays
    }

    pub(super) fn dbs_received_from_leader(&self) -> &'e [ReceivedDb] {
        self.received
    }
}
