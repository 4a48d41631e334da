//! An event in a history, as plain data.

use std::path::PathBuf;

use serde::Serialize;

use super::{Details, Keys};
use crate::{
    base::ids::MemberId,
    input::{clock::Bounds, timelines::Restore},
    jobs::reading::json,
    keyspace::mvcc::KeyName,
};

/// Something that happened. Its `Display` is a sentence that is safe to print.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Event {
    /// What happened.
    #[serde(flatten)]
    pub kind: EventKind,
    /// Whether it is unusual for this history. Otherwise it is routine.
    pub stands_out: bool,
    /// The input that shows it.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// When it happened.
    #[serde(flatten)]
    pub span: Span,
    /// The first few etcd users who caused it, as far as the files name them.
    pub users: Vec<String>,
    /// The changes of keys that belong to it.
    pub changes: Option<Changes>,
    /// Whether the files do not prove that etcd accepted all of its requests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub outcome_unknown: bool,
    /// Which job shows more about it.
    #[serde(skip)]
    pub details: Option<Details>,
    /// Orders the events by their importance, for a caller that has no room for all.
    #[serde(skip)]
    pub weight: u32,
    /// The newest revision that is known to exist at its beginning, and at its end.
    #[serde(skip)]
    pub(crate) revisions_reached: (i64, i64),
}

/// A part of a history. Numbers that the files do not prove are `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Span {
    /// The revision of its first change.
    pub first_revision: Option<i64>,
    /// The revision of its last change.
    pub last_revision: Option<i64>,
    /// The raft index of its first entry.
    pub first_entry: Option<u64>,
    /// The raft index of its last entry.
    pub last_entry: Option<u64>,
    /// It began no earlier and ended no later than this.
    #[serde(flatten)]
    pub time: Bounds,
}

/// What happened to some keys in a part of the history.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Changes {
    /// The keys.
    pub keys: Keys,
    /// From the first of the changes to the last.
    #[serde(flatten)]
    pub span: Span,
    /// Number of proven puts.
    pub puts: u64,
    /// Number of these puts that are proven to have created their key.
    pub creations: u64,
    /// Number of proven deletions.
    pub deletions: u64,
    /// Number of further changes that may have happened.
    pub unproven: u64,
    /// Whether the files have all changes of that part. Otherwise the counts are lower bounds.
    pub is_exact: bool,
    /// Number of requests that made the proven changes.
    pub requests: u64,
    /// Size of the values that were put.
    pub bytes: u64,
    /// Size of the largest value, including those of unproven puts.
    pub largest_value: u64,
    /// Number of proven changes of all keys in the same part of the history.
    pub changes_of_all_keys: u64,
    /// The prefixes or resources with the most changes, if there are several.
    pub parts: Vec<Part>,
    /// The first few etcd users who made the changes.
    pub users: Vec<String>,
    /// Whether the files name no user for some of the changes.
    pub lacks_users: bool,
    /// The first few Kubernetes clients that `managedFields` prove to have made some of the puts.
    pub clients: Vec<String>,
}

/// Some of the keys of [`Changes`].
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Part {
    /// The keys.
    pub keys: Keys,
    /// Number of their proven puts.
    pub puts: u64,
    /// Number of their proven deletions.
    pub deletions: u64,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Member {
    /// Its id.
    pub id: MemberId,
    /// Its name, or else its peer URL, if the files have one.
    pub name: Option<String>,
}

/// The kinds of events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case", rename_all_fields = "camelCase")]
#[non_exhaustive]
pub enum EventKind {
    /// The cluster began with an empty store.
    Bootstrap,
    /// The cluster was restored from a snapshot.
    Restore {
        /// What the files show about the restore.
        restore: Restore,
    },
    /// A member's server started again.
    Restarts {
        /// The member.
        member: Member,
        /// Number of starts.
        count: u64,
    },
    /// Leaders were elected.
    Elections {
        /// Number of elections that a member won.
        count: u64,
        /// The term of the first new leader.
        first_term: u64,
        /// The term of the last one.
        last_term: u64,
    },
    /// The cluster version was set.
    Version {
        /// The version before, if the history has it.
        from: Option<String>,
        /// The new version.
        to: String,
    },
    /// The member caught up by a snapshot from its leader.
    ReceivedSnapshot {
        /// The member, if its WAL names it.
        member: Option<Member>,
    },
    /// The members of the cluster changed.
    Membership {
        /// The changes, in order.
        steps: Vec<MembershipChange>,
    },
    /// The history was compacted.
    Compactions {
        /// Number of compactions.
        count: u64,
        /// The revision of the last one.
        compacted_to: i64,
    },
    /// An alarm was active. For NOSPACE, the changes are the writes with the most bytes before it.
    Alarm {
        /// `NOSPACE` or `CORRUPT`.
        alarm: String,
        /// The first member that it is about.
        member: Member,
        /// Whether the history has the request that raised it.
        was_raised: bool,
        /// Whether it was disarmed.
        was_disarmed: bool,
    },
    /// The input is damaged, or cannot be read.
    Damage {
        /// The first finding.
        finding: String,
        /// Number of keys with a record that is known to be unreadable or wrong in the db.
        affected_keys: u64,
        /// The first of these keys.
        keys: Vec<KeyName>,
    },
    /// The input differs from another member.
    Divergence {
        /// The member of this input.
        member: Option<Member>,
        /// The other input.
        compared_with: String,
        /// They differ from this revision on, or from an earlier one.
        differs_by_revision: i64,
        /// Number of keys that differ.
        keys_differing: u64,
        /// The first of these keys.
        keys: Vec<KeyName>,
    },
    /// Many keys were deleted.
    Deletion {
        /// Number of keys in the store before, if that is known. For Kubernetes, it is `None`.
        keys_before: Option<u64>,
    },
    /// A request asked to delete a range, and the files do not show which keys were in it.
    RangeDeletion {
        /// The range.
        keys: Keys,
    },
    /// Leases expired or were revoked, and took many keys with them.
    LeaseEnd,
    /// The input has far fewer keys than an earlier one, and neither has the history in between.
    FewerKeys {
        /// The keys.
        keys: Keys,
        /// The earlier input.
        #[serde(serialize_with = "json::path")]
        earlier: PathBuf,
        /// Their number in the earlier input.
        before: u64,
        /// Their number in this input.
        after: u64,
    },
    /// The input has a lower revision than the backup that the same job has saved before it.
    Rollback {
        /// That backup.
        #[serde(serialize_with = "json::path")]
        earlier: PathBuf,
    },
    /// The same keys were written many times.
    FrequentWrites,
    /// Many keys were created.
    Growth,
    /// Large values were written.
    LargeValues {
        /// Number of these values. The changes also have the other writes of their keys.
        count: u64,
    },
    /// Keys were created and deleted again, as in a queue.
    Turnover,
    /// Users, roles or authentication changed. The changes are the writes with the new access.
    Access {
        /// The changes, in order.
        steps: Vec<AccessChange>,
    },
    /// etcd refused many writes of one user.
    Refusals {
        /// Number of requests.
        count: u64,
        /// The keys of the first write in each of them.
        keys: Keys,
    },
    /// A Kubernetes namespace was deleted.
    NamespaceDeletion {
        /// Its name.
        name: String,
        /// Whether it is gone. Otherwise it is still terminating at the end of the history.
        is_finished: bool,
    },
    /// A CustomResourceDefinition was deleted.
    DefinitionDeletion {
        /// Its name.
        name: String,
        /// Whether it is gone.
        is_finished: bool,
    },
    /// A binding of a powerful Kubernetes role was created, changed or deleted.
    Binding {
        /// The name of the role.
        role: String,
        /// The subjects, such as `User alice`.
        subjects: Vec<String>,
    },
    /// A configuration of admission webhooks was created, changed or deleted.
    Webhook,
    /// Kubernetes clients set one field back and forth.
    Conflict {
        /// The path of the field.
        field: String,
        /// The field managers.
        managers: Vec<String>,
    },
}

/// A change of the members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "change", content = "member", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum MembershipChange {
    /// A voter was added.
    Added(Member),
    /// A learner was added.
    AddedAsLearner(Member),
    /// A learner became a voter.
    Promoted(Member),
    /// The peer URLs of a member were changed.
    Updated(Member),
    /// A member was removed.
    Removed(Member),
    /// A member was removed by the start of another one as a new cluster.
    RemovedByForce(Member),
}

impl MembershipChange {
    pub(super) fn member(&self) -> &Member {
        let (Self::Added(member)
        | Self::AddedAsLearner(member)
        | Self::Promoted(member)
        | Self::Updated(member)
        | Self::Removed(member)
        | Self::RemovedByForce(member)) = self;
        member
    }
}

/// A change of the users, the roles or authentication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "change", rename_all = "kebab-case")]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants and their fields have the names of etcd's requests")]
pub enum AccessChange {
    AuthEnable,
    AuthDisable,
    UserAdd { user: String },
    UserDelete { user: String },
    UserChangePassword { user: String },
    UserGrantRole { user: String, role: String },
    UserRevokeRole { user: String, role: String },
    RoleAdd { role: String },
    RoleDelete { role: String },
    RoleGrantPermission { role: String, keys: Keys, read: bool, write: bool },
    RoleRevokePermission { role: String, keys: Keys },
}
