//! Decides which requests of a WAL depend on what a damaged db has lost.

use super::{BucketFrom, Report};
use crate::{
    formats::pb::requestpb::{InternalRaftRequest, KeyWrite},
    keyspace::schema::bucket,
};

/// The parts of a salvaged db that may lack records, among those that decide what a request does.
#[derive(Clone, Debug, Default)]
pub(crate) struct LostData {
    /// Whether the bucket `key` may lack records.
    keys: bool,
    /// The damaged buckets of leases, alarms, users and roles.
    pub tables: Vec<&'static str>,
}

impl LostData {
    pub fn of(report: &Report) -> Self {
        let is_damaged = |name: &&str| {
            report.buckets.iter().any(|it| it.name == *name && it.from != BucketFrom::Tree)
        };
        let tables =
            bucket::names(|it| !matches!(it.part, bucket::Part::Keys | bucket::Part::Cluster));
        Self { keys: !report.keys_are_whole(), tables: tables.filter(is_damaged).collect() }
    }

    pub fn is_empty(&self) -> bool {
        !self.keys && self.tables.is_empty()
    }

    /// Whether `request` may have changed other keys on the member than it does on the salvaged db.
    pub fn may_decide(&self, request: &InternalRaftRequest) -> bool {
        if !request.may_create_revision() {
            return false;
        }

        let revokes_lease = request.lease_revoke.is_some();
        let reads_key = |write: KeyWrite<'_>| match write {
            KeyWrite::Put(put) => put.ignore_value || put.ignore_lease,
            KeyWrite::Delete(_) => true,
        };
        let needs_lease = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(put) if put.lease != 0 || put.ignore_lease);
        let has_user = request.header.as_ref().is_some_and(|header| !header.username.is_empty());

        let depends_on_keys =
            revokes_lease || request.has_branches() || request.writes().any(reads_key);
        let depends_on_table = |table: &&str| match *table {
            bucket::LEASE => revokes_lease || request.writes().any(needs_lease),
            bucket::AUTH_USERS | bucket::AUTH_ROLES => has_user,
            _ => true,
        };
        (self.keys && depends_on_keys) || self.tables.iter().any(depends_on_table)
    }
}
