//! The names of etcd's buckets, and the table that says what each one holds.

use super::servers::Line;

/// Holds the active alarms. Each key is an `AlarmMember` message, and the value is empty.
pub const ALARM: &str = "alarm";
/// Holds the settings `authEnabled` and `authRevision`.
pub const AUTH: &str = "auth";
/// Maps the name of a role to its `authpb.Role`.
pub const AUTH_ROLES: &str = "authRoles";
/// Maps the name of a user to its `authpb.User`.
pub const AUTH_USERS: &str = "authUsers";
/// Holds the settings `clusterVersion` and `downgrade`.
pub const CLUSTER: &str = "cluster";
/// Maps each revision to a `mvccpb.KeyValue`. This is the key space with its history.
pub const KEY: &str = "key";
/// Maps the id of a lease to its `leasepb.Lease`.
pub const LEASE: &str = "lease";
/// Maps the id of a member to its description in JSON.
pub const MEMBERS: &str = "members";
/// Maps the id of each removed member to the text `removed`.
pub const MEMBERS_REMOVED: &str = "members_removed";
/// Holds the consistent index, term, conf state, storage version and compaction marks.
pub const META: &str = "meta";

/// The part of etcd's state that a bucket holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Keys,
    Leases,
    Alarms,
    /// Users, roles, and whether authentication is enabled.
    Auth,
    /// The members, the versions, and the position in the raft log.
    Cluster,
}

/// A bucket that a release of etcd writes.
pub(crate) struct Known {
    pub name: &'static str,
    /// The first supported line that has it. A db of an earlier line lacks it, and is still intact.
    pub since: Line,
    pub part: Part,
    /// Whether its keys are [`SETTINGS`](super::SETTINGS), and not one record for each object.
    pub has_settings: bool,
    /// Whether a server also writes to it on its own, so that healthy members may differ in it.
    pub is_written_locally: bool,
}

impl Known {
    const fn new(name: &'static str, since: Line, part: Part) -> Self {
        Self { name, since, part, has_settings: false, is_written_locally: false }
    }

    const fn with_settings(self) -> Self {
        Self { has_settings: true, ..self }
    }

    const fn written_locally(self) -> Self {
        Self { is_written_locally: true, ..self }
    }
}

/// Sorted by name, like the root of a db.
static TABLE: [Known; 10] = [
    Known::new(ALARM, Line::V3_4, Part::Alarms),
    Known::new(AUTH, Line::V3_4, Part::Auth).with_settings(),
    Known::new(AUTH_ROLES, Line::V3_4, Part::Auth),
    Known::new(AUTH_USERS, Line::V3_4, Part::Auth),
    Known::new(CLUSTER, Line::V3_4, Part::Cluster).with_settings().written_locally(),
    // Each member carries out a compaction at its own pace.
    Known::new(KEY, Line::V3_4, Part::Keys).written_locally(),
    Known::new(LEASE, Line::V3_4, Part::Leases),
    Known::new(MEMBERS, Line::V3_4, Part::Cluster).written_locally(),
    Known::new(MEMBERS_REMOVED, Line::V3_4, Part::Cluster),
    Known::new(META, Line::V3_4, Part::Cluster).with_settings().written_locally(),
];

/// Returns the row of the bucket `name`, or `None` if no supported release has it.
pub(crate) fn find(name: impl AsRef<[u8]>) -> Option<&'static Known> {
    TABLE.iter().find(|known| known.name.as_bytes() == name.as_ref())
}

/// Returns the sorted names of the buckets that `is_wanted` accepts.
pub(crate) fn names(is_wanted: impl Fn(&Known) -> bool) -> impl Iterator<Item = &'static str> {
    TABLE.iter().filter(move |known| is_wanted(known)).map(|known| known.name)
}

/// Returns the sorted names of the buckets of all supported releases.
pub fn known() -> impl Iterator<Item = &'static str> {
    names(|_| true)
}

/// Returns the sorted names of the buckets that every db has once a server has started on it.
pub fn always_present() -> impl Iterator<Item = &'static str> {
    names(|known| known.since == Line::V3_4)
}
