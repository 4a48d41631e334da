//! Decides which requests a user may send, if the store is served with its users and roles.
//!
//! There is one function for each kind of request. Like etcd, it refuses an invalid request before
//! it looks for a user. The permissions themselves are checked by the same code as in a replay.
//!
//! Source: etcd `server/etcdserver/v3_server.go` and
//! `server/etcdserver/api/v3rpc/{key,lease,maintenance,watch}.go`.

use std::sync::{Mutex, PoisonError};

use super::{
    Error, Served,
    range::validate_range,
    state::View,
    write::{validate_deletion, validate_put},
};
use crate::{
    formats::pb::{
        kvpb::{DeleteRangeRequest, PutRequest, RangeRequest},
        requestpb::{AlarmAction, LeaseRevokeRequest, RequestHeader},
        rpcpb::{
            AlarmRequest, AuthGetRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest, WatchAsk,
            WatchCreateRequest, WatchRequest,
        },
        txnpb::TxnRequest,
    },
    input::replay::Rules,
    input::replay::{
        Line,
        auth::{Auth, CheckError, PermissionChecker},
        txn::Reads,
    },
};

/// A function of this module that checks a request.
pub type Check<Q> = fn(&Caller<'_>, &Q) -> Result<(), Error>;

/// The user who sends a request, or a client that has not signed in.
pub struct Caller<'c> {
    served: &'c Served,
    asking: PermissionChecker<'c>,
    view: &'c View<'c>,
}

impl Served {
    /// Loads the users and roles of the store, so that [`Served::permits`] enforces them.
    ///
    /// # Errors
    /// If the store has authentication disabled, or a record is damaged.
    pub fn with_users(mut self) -> Result<Self, Error> {
        let auth = Auth::load(&self.store()?)?;
        if !auth.is_enabled() {
            return Err(Error::NoUsers);
        }
        self.auth = Some(Mutex::new(auth));
        Ok(self)
    }

    /// Checks the password of a user.
    ///
    /// # Errors
    /// If it is wrong, if there is no such user, or if the user cannot sign in with a password.
    pub fn authenticate(&self, name: &str, password: &str) -> Result<(), Error> {
        let auth = self.auth.as_ref().ok_or(Error::AuthNotEnabled)?;
        // Checking a password is slow, so copy its hash and release the lock first.
        let hash = {
            let auth = auth.lock().unwrap_or_else(PoisonError::into_inner);
            let user = auth.user(name.as_bytes()).ok_or(Error::Password)?;
            if user.options.is_some_and(|options| options.no_password) {
                return Err(Error::NoPassword);
            }
            String::from_utf8(user.password.clone()).map_err(|_| Error::Password)?
        };
        match bcrypt::verify(password, &hash) {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(Error::Password),
        }
    }

    /// Checks with `check` whether `user` may send `request`. The caller must know that the client
    /// is this user. Without [`Served::with_users`], everybody may send everything.
    ///
    /// # Errors
    /// If the user may not send it, or if the file is damaged or has changed.
    pub fn permits<Q>(
        &self,
        user: Option<&str>,
        check: Check<Q>,
        request: &Q,
    ) -> Result<(), Error> {
        let Some(auth) = &self.auth else { return Ok(()) };
        self.read(|state| {
            let mut auth = auth.lock().unwrap_or_else(PoisonError::into_inner);
            // Clients may have attached other keys to a lease since the last check.
            auth.forget_leases();
            let who = user.map(|name| auth.signed_in(name.as_bytes())).unwrap_or_default();
            let view = state.latest()?;
            let (rules, reads) = (Rules::latest(Line::V3_6), Reads::Checked);
            let asking = PermissionChecker { rules, reads, auth: &auth, keys: &view, who: &who };
            check(&Caller { served: self, asking, view: &view }, request)
        })
    }
}

/// Permits the request for every client.
pub fn anyone<Q>(_: &Caller<'_>, _: &Q) -> Result<(), Error> {
    Ok(())
}

/// Permits the request for every user who has signed in.
pub fn user<Q>(caller: &Caller<'_>, _: &Q) -> Result<(), Error> {
    let RequestHeader { username, .. } = caller.asking.who;
    if username.is_empty() { Err(Error::UserEmpty) } else { Ok(()) }
}

/// Permits the request only for users with the role `root`.
pub fn root<Q>(caller: &Caller<'_>, _: &Q) -> Result<(), Error> {
    Ok(caller.asking.administer()?)
}

/// Checks a request that reads keys.
pub fn range(caller: &Caller<'_>, request: &RangeRequest) -> Result<(), Error> {
    validate_range(request)?;
    Ok(caller.asking.read(&request.key, &request.range_end)?)
}

/// Checks a request that creates a watch. Other requests in a watch stream need no permission.
pub fn watch(caller: &Caller<'_>, request: &WatchRequest) -> Result<(), Error> {
    let Some(WatchAsk::Create(WatchCreateRequest { key, range_end, .. })) = &request.ask else {
        return Ok(());
    };
    let key = if key.is_empty() { &[0][..] } else { key };
    Ok(caller.asking.read(key, range_end)?)
}

/// Checks a request that writes a key.
pub fn put(caller: &Caller<'_>, request: &PutRequest) -> Result<(), Error> {
    validate_put(request)?;
    Ok(caller.asking.put(request)?)
}

/// Checks a request that deletes keys.
pub fn delete(caller: &Caller<'_>, request: &DeleteRangeRequest) -> Result<(), Error> {
    validate_deletion(request)?;
    Ok(caller.asking.delete(&request.key, &request.range_end, request.prev_kv)?)
}

/// Checks a transaction.
pub fn txn(caller: &Caller<'_>, request: &TxnRequest) -> Result<(), Error> {
    caller.served.validate_txn(request)?;
    Ok(caller.asking.txn(request)?)
}

/// Checks a request that revokes a lease, and so deletes its keys.
pub fn revoke(caller: &Caller<'_>, request: &LeaseRevokeRequest) -> Result<(), Error> {
    user(caller, request)?;
    Ok(caller.asking.lease(request.id)?)
}

/// Checks a request that renews a lease.
pub fn keep_alive(caller: &Caller<'_>, request: &LeaseKeepAliveRequest) -> Result<(), Error> {
    user(caller, request)?;
    Ok(caller.asking.lease(request.id)?)
}

/// Checks a request for the time to live of a lease. If it also asks for the lease's keys, the user
/// must be allowed to read them.
pub fn lease(caller: &Caller<'_>, request: &LeaseTimeToLiveRequest) -> Result<(), Error> {
    user(caller, request)?;
    if request.keys { check_leased_keys(caller, |lease| lease == request.id) } else { Ok(()) }
}

/// Checks a request that lists all leases. The user must be allowed to read the keys of all of
/// them.
pub fn leases<Q>(caller: &Caller<'_>, request: &Q) -> Result<(), Error> {
    user(caller, request)?;
    check_leased_keys(caller, |_| true)
}

/// Checks that the user may read every key of the leases for which `is_wanted` returns true.
fn check_leased_keys(caller: &Caller<'_>, is_wanted: impl Fn(i64) -> bool) -> Result<(), Error> {
    if caller.asking.administer().is_ok() {
        return Ok(());
    }
    for key in caller.view.leased_keys(is_wanted)? {
        caller.asking.read(&key, &[])?;
    }
    Ok(())
}

/// Checks a request about alarms. Every user may list them, but only `root` may change them.
pub fn alarms(caller: &Caller<'_>, request: &AlarmRequest) -> Result<(), Error> {
    if request.action == AlarmAction::Get as i32 {
        user(caller, request)
    } else {
        root(caller, request)
    }
}

/// Checks a request that reads the roles of a user.
pub fn user_get(caller: &Caller<'_>, request: &AuthGetRequest) -> Result<(), Error> {
    Ok(caller.asking.read_user(request.name.as_bytes())?)
}

/// Checks a request that reads the permissions of a role.
pub fn role_get(caller: &Caller<'_>, request: &AuthGetRequest) -> Result<(), Error> {
    Ok(caller.asking.read_role(request.name.as_bytes())?)
}

impl From<CheckError> for Error {
    fn from(stop: CheckError) -> Self {
        match stop {
            CheckError::Error(error) => error.into(),
            CheckError::Refused(refusal) => refusal.into(),
        }
    }
}
