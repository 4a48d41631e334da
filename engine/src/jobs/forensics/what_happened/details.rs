//! Chooses the job that shows the details of an event.

use std::{collections::BTreeSet, path::PathBuf};

use super::{AccessChange, Covered, Event, EventKind, Keys, Scope};

/// A job that shows more about an event.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Details {
    /// What to look at.
    pub view: View,
    /// The input that the job must read. For a member's db, this is its data dir.
    pub path: PathBuf,
    /// Whether the job must search the WAL for compacted changes.
    pub past: bool,
    /// Whether the input is damaged, so that the job must salvage it.
    pub salvage: bool,
}

/// What shows the details of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum View {
    /// The changes that [`log`](crate::jobs::log) lists.
    Changes {
        /// The prefix of their keys.
        prefix: Vec<u8>,
        /// The first revision.
        from: Option<i64>,
        /// The last revision.
        to: Option<i64>,
    },
    /// The history of Kubernetes objects.
    Objects(Keys),
    /// The deleted Kubernetes objects.
    DeletedObjects(Keys),
    /// The entries that [`wal`](crate::jobs::wal) lists.
    Entries {
        /// The first raft index.
        from: u64,
        /// The last raft index.
        to: u64,
        /// The types of the entries; empty for all.
        types: Vec<&'static str>,
        /// A prefix of the keys that they touch; empty for all.
        prefix: Vec<u8>,
    },
    /// The keys that differ from an earlier input.
    Diff {
        /// The earlier input.
        earlier: PathBuf,
        /// The keys.
        keys: Keys,
    },
    /// The findings of a verification.
    Verification {
        /// Another input to compare with.
        with: Option<PathBuf>,
    },
    /// The active alarms.
    Alarms,
    /// The facts about the input, which include its restore.
    Info,
}

impl Details {
    pub(super) fn of(event: &Event, covered: &Covered) -> Option<Self> {
        let past = matches!(covered.scope, Scope::WholeWal | Scope::PartOfWal);
        let salvage = covered.state.losses.is_some();
        let view = view_of(event).filter(|_| covered.scope != Scope::Unreadable)?;
        let is_in_archive = covered.scope == Scope::Archive && view == View::Info;
        (!is_in_archive).then_some(Self { view, path: covered.state.path.clone(), past, salvage })
    }
}

fn view_of(event: &Event) -> Option<View> {
    use EventKind::*;

    let entries_of = |types: &[&'static str], prefix: &[u8]| {
        let (from, to) = event.span.first_entry.zip(event.span.last_entry)?;
        // A few entries need no filter, which makes the command short.
        let types = if to.saturating_sub(from) < 20 && types.len() > 1 { &[] } else { types };
        Some(View::Entries { from, to, types: types.to_vec(), prefix: prefix.to_vec() })
    };
    let entries = |types: &[&'static str]| entries_of(types, &[]);
    let object = |resource: &str, name: &String| Keys::Objects {
        namespace: None,
        resource: Some(resource.to_owned()),
        name: Some(name.clone()),
    };
    match &event.kind {
        Restore { .. } => Some(View::Info),
        Damage { .. } => Some(View::Verification { with: None }),
        Divergence { compared_with, .. } => {
            Some(View::Verification { with: Some(compared_with.into()) })
        }
        FewerKeys { keys, earlier, .. } => {
            Some(View::Diff { earlier: earlier.clone(), keys: keys.clone() })
        }
        Bootstrap => None,
        Rollback { earlier } => Some(View::Diff { earlier: earlier.clone(), keys: Keys::ALL }),
        Restarts { .. } => entries(&["cluster-member-attr-set", "v2"]),
        Version { .. } => entries(&[]),
        Elections { .. } => entries(&["empty"]),
        ReceivedSnapshot { .. } => entries(&["snapshot"]),
        Membership { .. } => entries(&["conf-change"]),
        Compactions { .. } => entries(&["compaction"]),
        Refusals { keys, .. } => entries_of(&[], keys.prefix()),
        RangeDeletion { .. } => entries(&[]),
        Alarm { was_disarmed, .. } => {
            entries(&["alarm"]).or((!was_disarmed).then_some(View::Alarms))
        }
        Access { steps } => {
            let types = Vec::from_iter(BTreeSet::from_iter(steps.iter().map(entry_type)));
            let Some(changes) = &event.changes else { return entries(&types) };
            // If the entries are few, they show the writes too.
            let last = event.span.last_entry.max(changes.span.last_entry);
            let few = event.span.first_entry.zip(last).filter(|(from, to)| to - from.min(to) < 300);
            let all = few.map(|(from, to)| View::Entries {
                from,
                to,
                types: Vec::new(),
                prefix: Vec::new(),
            });
            all.or_else(|| changes_of(event))
        }
        NamespaceDeletion { name, is_finished: true } => {
            Some(View::DeletedObjects(Keys::objects(Some(name.clone()), None)))
        }
        NamespaceDeletion { name, .. } => Some(View::Objects(object("namespaces", name))),
        DefinitionDeletion { name, .. } => {
            Some(View::Objects(object("customresourcedefinitions", name)))
        }
        _ => changes_of(event),
    }
}

fn changes_of(event: &Event) -> Option<View> {
    let changes = event.changes.as_ref()?;
    Some(match (&changes.keys, &event.kind) {
        (keys @ Keys::Objects { .. }, EventKind::Deletion { .. } | EventKind::LeaseEnd) => {
            View::DeletedObjects(keys.clone())
        }
        (keys @ Keys::Objects { .. }, _) => View::Objects(keys.clone()),
        (keys, _) => View::Changes {
            prefix: keys.prefix().to_vec(),
            from: changes.span.first_revision,
            to: changes.span.last_revision,
        },
    })
}

fn entry_type(change: &AccessChange) -> &'static str {
    use AccessChange::*;

    match change {
        AuthEnable => "auth-enable",
        AuthDisable => "auth-disable",
        UserAdd { .. } => "auth-user-add",
        UserDelete { .. } => "auth-user-delete",
        UserChangePassword { .. } => "auth-user-change-password",
        UserGrantRole { .. } => "auth-user-grant-role",
        UserRevokeRole { .. } => "auth-user-revoke-role",
        RoleAdd { .. } => "auth-role-add",
        RoleDelete { .. } => "auth-role-delete",
        RoleGrantPermission { .. } => "auth-role-grant-permission",
        RoleRevokePermission { .. } => "auth-role-revoke-permission",
    }
}
