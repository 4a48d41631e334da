//! Tracks users, roles and the auth settings while entries are applied.

mod change;
mod earlier;
mod permission;
mod permit;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
};

pub(super) use change::check_arguments;
use permission::{Coverage, RolePermissions};
pub(crate) use permit::{CheckError, PermissionChecker};
use prost::Message as _;

use super::{error, error::Error, password, state::Records};
use crate::{
    base::parallel,
    formats::pb::{
        authpb::{Permission, PermissionType, Role, User},
        requestpb::RequestHeader,
    },
    keyspace::schema::{Store, auth, auth::AuthRecord, bucket},
};

/// Name of the user and of the role with all permissions.
const ROOT: &[u8] = b"root";

/// The cached permissions by user. This uses a lock and not a cell, because threads may share an
/// [`Auth`].
#[derive(Debug, Default)]
struct Cache(Mutex<HashMap<Vec<u8>, UserPermissions>>);

impl Cache {
    fn lock(&self) -> MutexGuard<'_, HashMap<Vec<u8>, UserPermissions>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get_mut(&mut self) -> &mut HashMap<Vec<u8>, UserPermissions> {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for Cache {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.lock().clone()))
    }
}

/// The cached permissions of a user. The readable and the writable keys are each computed on first
/// use.
#[derive(Clone, Debug, Default)]
struct UserPermissions {
    read: Option<Coverage>,
    write: Option<Coverage>,
    /// For each lease, how many of the keys ever attached to it were already checked and are
    /// writable.
    leases: HashMap<i64, usize>,
}

impl UserPermissions {
    fn add(&mut self, permission: &Permission) {
        self.for_each_coverage(|coverage, access| coverage.add(permission, access));
    }

    /// Removes what only `permission` allowed. `roles` are the remaining roles.
    fn rebuild_range(&mut self, permission: &Permission, roles: &[&RolePermissions]) {
        self.leases.clear();
        self.for_each_coverage(|coverage, access| {
            coverage.rebuild_range(permission, roles, access)
        });
    }

    /// Calls `change` for the readable and for the writable keys, if they have been computed.
    fn for_each_coverage(&mut self, change: impl Fn(&mut Coverage, PermissionType)) {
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
    roles: BTreeMap<Vec<u8>, RolePermissions>,
    /// The users who have each role.
    role_users: HashMap<Vec<u8>, BTreeSet<Vec<u8>>>,
    changed: bool,
    /// Passwords in clear text, by user. Only the last one of each user is hashed, at the end.
    clear_passwords: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Cached permissions of users. Updated with every change of their roles.
    cache: Cache,
}

impl Auth {
    /// Loads users, roles and settings from a db.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn load(store: &Store<'_>) -> Result<Self, Error> {
        let mut loaded = Self::default();
        for record in error::require_intact(auth::settings(store)?)? {
            match record {
                AuthRecord::Enabled(enabled) => loaded.enabled = Some(enabled),
                AuthRecord::Revision(revision) => loaded.revision = revision,
            }
        }

        // A server stores the first auth revision when it starts, unless it fails earlier, as it
        // does after the loss of its db.
        if loaded.revision == 0 {
            loaded.revision = 1;
            loaded.changed = true;
        }

        for user in error::require_intact(auth::users(store)?)? {
            for role in &user.roles {
                loaded.role_users.entry(role.clone()).or_default().insert(user.name.clone());
            }
            loaded.users.insert(user.name.clone(), user);
        }
        let roles = error::require_intact(auth::roles(store)?)?.into_iter();
        loaded.roles = roles
            .map(|role| (role.name, RolePermissions::new(role.key_permission)))
            .collect::<BTreeMap<_, _>>();
        Ok(loaded)
    }

    /// Whether authentication is enabled.
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled == Some(true)
    }

    /// Returns the users whose password was in clear text, as in logs up to 3.4. Each member salts
    /// the hash itself, so the stored bytes differ from those of the original member. The password
    /// still works.
    pub fn resalted(&self) -> BTreeSet<Vec<u8>> {
        self.clear_passwords.keys().cloned().collect()
    }

    /// Returns the content of all buckets that the entries changed.
    pub(super) fn changed_buckets(&self) -> Vec<(&'static str, Records)> {
        if !self.changed {
            return Vec::new();
        }

        let mut settings: Records = Vec::new();
        if let Some(enabled) = self.enabled {
            settings.push((auth::ENABLED.as_bytes().to_vec(), vec![u8::from(enabled)]));
        }
        settings.push((auth::REVISION.as_bytes().to_vec(), self.revision.to_be_bytes().to_vec()));

        // Hashing is the only slow step here, so it runs in parallel, with a lower cost factor if
        // there are many passwords.
        let cost = password::cost(self.clear_passwords.len());
        let clear: Vec<(&Vec<u8>, &Vec<u8>)> = self.clear_passwords.iter().collect();
        let hashed: HashMap<&[u8], Vec<u8>> = parallel::map_owned(clear, |(name, clear)| {
            (name.as_slice(), password::hash_clear_text(name, clear, cost))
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
        let roles = self.roles.iter().map(|(name, permissions)| {
            let key_permission = permissions.iter().cloned().collect();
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

    /// Forgets which keys of leases were already checked. This is needed if the keys of leases come
    /// from another source each time.
    pub(crate) fn forget_leases(&mut self) {
        self.cache.get_mut().values_mut().for_each(|user| user.leases.clear());
    }

    pub(crate) fn user(&self, name: &[u8]) -> Option<&User> {
        self.users.get(name)
    }
}

/// Whether `user` has the role root. Like the server, this uses a binary search, and so relies on
/// the roles being sorted.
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
