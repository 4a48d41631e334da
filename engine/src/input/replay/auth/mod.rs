//! Users, roles and the auth settings while entries are applied.

mod change;
mod earlier;
mod permission;
mod permit;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
};

use permission::{Coverage, Held};
pub(crate) use permit::{Asking, Stop};
use prost::Message as _;

use super::{error, error::Error, password, state::Records};
use crate::{
    base::collections::CollectTree,
    base::parallel,
    formats::pb::{
        authpb::{Permission, PermissionType, Role, User},
        requestpb::RequestHeader,
    },
    keyspace::schema::{Store, auth, auth::AuthRecord, bucket},
};

/// Name of the user and of the role with all permissions.
const ROOT: &[u8] = b"root";

/// The cached permissions by user. A lock and not a cell, because threads may share an [`Auth`].
#[derive(Debug, Default)]
struct Cache(Mutex<HashMap<Vec<u8>, Allowed>>);

impl Cache {
    fn lock(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Allowed>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get_mut(&mut self) -> &mut HashMap<Vec<u8>, Allowed> {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for Cache {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.lock().clone()))
    }
}

/// The cached permissions of a user, for reading and writing.
#[derive(Clone, Debug, Default)]
struct Allowed {
    read: Option<Coverage>,
    write: Option<Coverage>,
    /// For each lease, how many of the keys ever attached to it were already checked and are writable.
    leases: HashMap<i64, usize>,
}

impl Allowed {
    fn add(&mut self, permission: &Permission) {
        self.each(|coverage, wanted| coverage.add(permission, wanted));
    }

    /// Removes what only `permission` allowed. `roles` are the remaining roles.
    fn renew(&mut self, permission: &Permission, roles: &[&Held]) {
        self.leases.clear();
        self.each(|coverage, wanted| coverage.renew(permission, roles, wanted));
    }

    fn each(&mut self, change: impl Fn(&mut Coverage, PermissionType)) {
        if let Some(read) = &mut self.read {
            change(read, PermissionType::Read);
        }
        if let Some(write) = &mut self.write {
            change(write, PermissionType::Write);
        }
    }
}

/// Users, roles and the auth settings.
#[derive(Clone, Debug, Default)]
pub struct Auth {
    /// `None` if authentication was never enabled.
    enabled: Option<bool>,
    revision: u64,
    users: BTreeMap<Vec<u8>, User>,
    roles: BTreeMap<Vec<u8>, Held>,
    /// The users who have each role.
    holders: HashMap<Vec<u8>, BTreeSet<Vec<u8>>>,
    changed: bool,
    /// Passwords in clear text, by user. Only the last one of each user is hashed, at the end.
    clear: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Cached permissions of users. Updated with every change of their roles.
    allowed: Cache,
}

impl Auth {
    /// Loads users, roles and settings from a db.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn load(store: &Store<'_>) -> Result<Self, Error> {
        let mut loaded = Self::default();
        for record in error::all(auth::settings(store)?)? {
            match record {
                AuthRecord::Enabled(enabled) => loaded.enabled = Some(enabled),
                AuthRecord::Revision(revision) => loaded.revision = revision,
            }
        }
        // A server stores this when it starts, unless it fails before, as after the loss of its db.
        if loaded.revision == 0 {
            loaded.revision = 1;
            loaded.changed = true;
        }
        for user in error::all(auth::users(store)?)? {
            for role in &user.roles {
                loaded.holders.entry(role.clone()).or_default().insert(user.name.clone());
            }
            loaded.users.insert(user.name.clone(), user);
        }
        let roles = error::all(auth::roles(store)?)?.into_iter();
        loaded.roles = roles.map(|role| (role.name, Held::new(role.key_permission))).collect_map();
        Ok(loaded)
    }

    /// Whether authentication is enabled.
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled == Some(true)
    }

    /// Users whose password was in clear text, as in logs up to 3.4. Each member salts the hash itself, so the stored
    /// bytes differ from those of the original member. The password still works.
    pub fn resalted(&self) -> BTreeSet<Vec<u8>> {
        self.clear.keys().cloned().collect_set()
    }

    /// The content of all buckets that the entries changed.
    pub(super) fn changed_buckets(&self) -> Vec<(&'static str, Records)> {
        if !self.changed {
            return Vec::new();
        }
        let mut settings: Records = Vec::new();
        if let Some(enabled) = self.enabled {
            settings.push((auth::ENABLED.as_bytes().to_vec(), vec![u8::from(enabled)]));
        }
        settings.push((auth::REVISION.as_bytes().to_vec(), self.revision.to_be_bytes().to_vec()));
        // Hashing is the only slow step here, so it runs in parallel, with a lower cost factor if there are many
        // passwords.
        let cost = password::cost(self.clear.len());
        let clear: Vec<(&Vec<u8>, &Vec<u8>)> = self.clear.iter().collect();
        let hashed: HashMap<&[u8], Vec<u8>> = parallel::map_owned(clear, |(name, clear)| {
            (name.as_slice(), password::salted(name, clear, cost))
        })
        .into_iter()
        .collect();
        let users = self.users.iter().map(|(name, user)| {
            let record = match hashed.get(name.as_slice()) {
                Some(hashed) => User { password: hashed.clone(), ..user.clone() }.encode_to_vec(),
                None => user.encode_to_vec(),
            };
            (name.clone(), record)
        });
        let roles = self.roles.iter().map(|(name, held)| {
            let key_permission = held.iter().cloned().collect();
            (name.clone(), Role { name: name.clone(), key_permission }.encode_to_vec())
        });
        vec![
            (bucket::AUTH, settings),
            (bucket::AUTH_ROLES, roles.collect()),
            (bucket::AUTH_USERS, users.collect()),
        ]
    }

    /// The header of a request by a user who has just signed in.
    pub(crate) fn signed_in(&self, name: &[u8]) -> RequestHeader {
        RequestHeader { id: 0, username: name.to_vec(), auth_revision: self.revision }
    }

    /// Forgets which keys of leases were already checked. Needed if the keys of leases come from another source each time.
    pub(crate) fn forget_leases(&mut self) {
        self.allowed.get_mut().values_mut().for_each(|own| own.leases.clear());
    }

    pub(crate) fn user(&self, name: &[u8]) -> Option<&User> {
        self.users.get(name)
    }
}

/// Like the server, use a binary search in the sorted list of roles.
fn has_root_role(user: &User) -> bool {
    user.roles.binary_search_by(|role| role.as_slice().cmp(ROOT)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::limits::Limits,
        formats::bolt::{
            Db, TxId,
            write::{Options, Writer},
        },
    };

    #[test]
    fn the_db_of_a_failed_start_has_the_first_auth_revision() {
        let writer = Writer::new(std::io::Cursor::new(Vec::new()), Options::default()).unwrap();
        let (file, _) = writer.finish().unwrap().seal(TxId(1)).unwrap();
        let store = Store::new(Db::from_bytes(file.get_ref(), Limits::default()).unwrap());
        assert_eq!(Auth::load(&store).unwrap().revision, 1);
    }
}
