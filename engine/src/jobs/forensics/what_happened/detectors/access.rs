//! Finds changes of users, roles and authentication, and the writes that they have allowed.

use super::super::{
    AccessChange::{self, *},
    EventKind, Keys,
    candidate::{Candidate, Selection},
    entries::{Content, Entry, text},
};
use crate::{
    formats::pb::authpb::PermissionType,
    jobs::Input,
    keyspace::schema::{Store, auth},
};

/// Changes belong together if no more than this many writes lie between them.
const MAX_GAP: u64 = 20;
/// The set-up of users and roles ends this many writes after authentication was enabled.
const WRITES_AFTER_ENABLING: u64 = 5;
/// Limits the comparisons of each change with each other one. The latest changes are kept.
const MAX_STEPS: usize = 2000;

#[derive(Clone, Copy)]
struct Step<'e> {
    entry: &'e Entry,
    change: &'e AccessChange,
    is_setup: bool,
}

pub(super) fn find(input: &Input, entries: &[Entry]) -> Vec<Candidate> {
    let steps = steps_of(entries);
    let mut events: Vec<Vec<Step<'_>>> = Vec::new();
    for step in &steps {
        let is_undone_in = |event: &Vec<Step<'_>>| {
            event.iter().any(|earlier| !earlier.is_setup && undoes(step.change, earlier.change))
        };
        let continues = |event: &Vec<Step<'_>>| {
            event.last().is_some_and(|last| {
                last.is_setup == step.is_setup
                    && (step.is_setup || step.entry.request - last.entry.request <= MAX_GAP)
            })
        };
        let place = events.iter().rposition(is_undone_in);
        match place.or_else(|| events.iter().rposition(continues)) {
            Some(place) => events[place].push(*step),
            None => events.push(vec![*step]),
        }
    }

    let is_password = |step: &Step<'_>| matches!(step.change, UserChangePassword { .. });
    let rotates_passwords = events.iter().filter(|it| it.iter().all(is_password)).count() >= 3;
    let grants = Grants::of(input, &steps);
    let candidate = |event: &Vec<Step<'_>>| {
        let kind = EventKind::Access { steps: event.iter().map(|it| it.change.clone()).collect() };
        let is_routine = event.iter().all(|it| it.is_setup || rotates_passwords && is_password(it));
        let entries = Vec::from_iter(event.iter().map(|step| step.entry));
        let selection = grants.allowed_writes(event).filter(|_| !is_routine);
        let weight = if selection.is_some() { 150 } else { 60 };
        Candidate { selection, ..Candidate::of_entries(kind, weight, &entries) }
            .standing_out_if(!is_routine)
    };
    events.iter().map(candidate).collect()
}

/// Returns the changes of access in `entries`. The set-up only adds access that it does not take
/// back.
fn steps_of(entries: &[Entry]) -> Vec<Step<'_>> {
    let (mut steps, mut enabled_at) = (Vec::new(), None);
    for entry in entries {
        let Content::Access(change) = &entry.content else { continue };
        let is_early = entry.is_setup
            && enabled_at.is_none_or(|request| entry.request < request + WRITES_AFTER_ENABLING);
        enabled_at = enabled_at.or((*change == AuthEnable).then_some(entry.request));
        steps.push(Step { entry, change, is_setup: is_early });
    }
    steps.drain(..steps.len().saturating_sub(MAX_STEPS));

    for later in 0..steps.len() {
        let Step { change, is_setup, .. } = steps[later];
        let undone = steps[..later].iter().rposition(|earlier| undoes(change, earlier.change));
        if let Some(undone) = undone.filter(|_| is_setup) {
            (steps[undone].is_setup, steps[later].is_setup) = (false, false);
        }
        steps[later].is_setup &= *change != AuthDisable;
    }
    steps
}

/// Whether `later` takes back the access that `earlier` has given.
fn undoes(later: &AccessChange, earlier: &AccessChange) -> bool {
    match (later, earlier) {
        (AuthEnable, AuthDisable) => true,
        (UserDelete { user }, UserAdd { user: own } | UserGrantRole { user: own, .. })
        | (RoleDelete { role: user }, RoleAdd { role: own })
        | (RoleDelete { role: user }, RoleGrantPermission { role: own, .. }) => user == own,
        (UserRevokeRole { user, role }, UserGrantRole { user: own_user, role: own_role }) => {
            (user, role) == (own_user, own_role)
        }
        (
            RoleRevokePermission { role, keys },
            RoleGrantPermission { role: own, keys: theirs, .. },
        ) => (role, keys) == (own, theirs),
        _ => false,
    }
}

/// The roles of the users and the writable keys of the roles, at any time in the history.
#[derive(Default)]
struct Grants {
    roles: Vec<(String, String)>,
    writable: Vec<(String, Keys)>,
}

impl Grants {
    fn of(input: &Input, steps: &[Step<'_>]) -> Self {
        let mut grants = Self::default();
        for step in steps {
            match step.change.clone() {
                UserGrantRole { user, role } | UserRevokeRole { user, role } => {
                    grants.roles.push((user, role));
                }
                RoleGrantPermission { role, keys, write: true, .. } => {
                    grants.writable.push((role, keys));
                }
                _ => {}
            }
        }
        let Ok(store) = input.database().map(Store::new) else { return grants };
        for user in auth::users(&store).into_iter().flat_map(|listed| listed.records) {
            grants
                .roles
                .extend(user.roles.iter().map(|role| (text(&user.name), text(role.as_ref()))));
        }
        for role in auth::roles(&store).into_iter().flat_map(|listed| listed.records) {
            let writable = role.key_permission.iter();
            let writable = writable.filter(|it| it.perm_type != PermissionType::Read as i32);
            let keys =
                writable.map(|it| (text(&role.name), Keys::of_range(&it.key, &it.range_end)));
            grants.writable.extend(keys);
        }
        grants
    }

    /// Selects the writes with the access that `event` gives, until it takes that access back.
    fn allowed_writes(&self, event: &[Step<'_>]) -> Option<Selection> {
        let selection_of = |(place, step): (usize, &Step<'_>)| {
            let (keys, users) = match step.change {
                AuthDisable => (Keys::ALL, None),
                RoleGrantPermission { role, keys, write: true, .. } => {
                    let holders = self.roles.iter().filter(|(_, own)| own == role);
                    (keys.clone(), Some(holders.map(|(user, _)| user.clone()).collect()))
                }
                UserGrantRole { user, role } if role == "root" => {
                    (Keys::ALL, Some(vec![user.clone()]))
                }
                UserGrantRole { user, role } => {
                    let (_, keys) = self.writable.iter().find(|(own, _)| own == role)?;
                    (keys.clone(), Some(vec![user.clone()]))
                }
                _ => return None,
            };
            let end = event[place..].iter().find(|later| undoes(later.change, step.change));
            let requests = step.entry.request + 1..=end.map_or(u64::MAX, |it| it.entry.request);
            Some(Selection { keys, requests, users })
        };
        event.iter().enumerate().filter_map(selection_of).next_back()
    }
}
