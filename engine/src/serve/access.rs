//! Decides which requests a user may send, if the store is served with its users and roles.
//!
//! There is one function for each kind of request. Like etcd, it refuses an invalid request before it looks for a user.
//! What needs permission is decided by the same code as in a replay.
//!
//! Source: etcd `server/etcdserver/v3_server.go` and `server/etcdserver/api/v3rpc/{key,lease,maintenance,watch}.go`.

use std::sync::{Mutex, PoisonError};

use super::{
    Error, Served,
    range::check_range,
    state::View,
    write::{check_deletion, check_shape},
};
use crate::{
    formats::pb::{
        kvpb::{DeleteRangeRequest, PutRequest, RangeRequest},
        requestpb::{LeaseRevokeRequest, RequestHeader},
        rpcpb::{
            AlarmRequest, AuthGetRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest, WatchAsk,
            WatchCreateRequest, WatchRequest,
        },
        txnpb::TxnRequest,
    },
    input::replay::{
        Line,
        auth::{Asking, Auth, Stop},
        txn::Reads,
    },
};

/// A function of this module that checks a request.
pub type Check<Q> = fn(&Caller<'_>, &Q) -> Result<(), Error>;

/// The user who sends a request, or a client that has not signed in.
pub struct Caller<'c> {
    served: &'c Served,
    asking: Asking<'c>,
    view: &'c View<'c>,
}

impl Served {
    /// Only answers requests that the users and roles of the store permit, see [`Served::permits`].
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
        // Checking a password is slow, and others must not wait for it.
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

    /// Checks with `check` whether `user` may send `request`. The caller must know that the client is this user. Without
    /// [`Served::with_users`], everybody may send everything.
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
            // Clients can have attached other keys since.
            auth.forget_leases();
            let who = user.map(|name| auth.signed_in(name.as_bytes())).unwrap_or_default();
            let view = state.at(0)?;
            let (line, reads) = (Line::V3_6, Reads::Checked);
            let asking = Asking { line, reads, auth: &auth, keys: &view, who: &who };
            check(&Caller { served: self, asking, view: &view }, request)
        })
    }
}

/// Every client may send the request.
pub fn anyone<Q>(_: &Caller<'_>, _: &Q) -> Result<(), Error> {
    Ok(())
}

/// Every user may send the request.
pub fn user<Q>(caller: &Caller<'_>, _: &Q) -> Result<(), Error> {
    let RequestHeader { username, .. } = caller.asking.who;
    if username.is_empty() { Err(Error::UserEmpty) } else { Ok(()) }
}

/// Only users with the role `root` may send the request.
pub fn root<Q>(caller: &Caller<'_>, _: &Q) -> Result<(), Error> {
    Ok(caller.asking.administer()?)
}

/// Reads keys.
pub fn range(caller: &Caller<'_>, request: &RangeRequest) -> Result<(), Error> {
    check_range(request)?;
    Ok(caller.asking.read(&request.key, &request.range_end)?)
}

/// Watches keys. Other requests in the stream of a watch need no permission.
pub fn watch(caller: &Caller<'_>, request: &WatchRequest) -> Result<(), Error> {
    let Some(WatchAsk::Create(WatchCreateRequest { key, range_end, .. })) = &request.ask else {
        return Ok(());
    };
    let key = if key.is_empty() { &[0][..] } else { key };
    Ok(caller.asking.read(key, range_end)?)
}

/// Writes a key.
pub fn put(caller: &Caller<'_>, request: &PutRequest) -> Result<(), Error> {
    check_shape(request)?;
    Ok(caller.asking.put(request)?)
}

/// Deletes keys.
pub fn delete(caller: &Caller<'_>, request: &DeleteRangeRequest) -> Result<(), Error> {
    check_deletion(request)?;
    Ok(caller.asking.delete(&request.key, &request.range_end, request.prev_kv)?)
}

/// Runs a transaction.
pub fn txn(caller: &Caller<'_>, request: &TxnRequest) -> Result<(), Error> {
    caller.served.check_txn(request)?;
    Ok(caller.asking.txn(request)?)
}

/// Revokes a lease, which deletes its keys.
pub fn revoke(caller: &Caller<'_>, request: &LeaseRevokeRequest) -> Result<(), Error> {
    user(caller, request)?;
    Ok(caller.asking.lease(request.id)?)
}

/// Renews a lease.
pub fn keep_alive(caller: &Caller<'_>, request: &LeaseKeepAliveRequest) -> Result<(), Error> {
    user(caller, request)?;
    Ok(caller.asking.lease(request.id)?)
}

/// Reads the time to live of a lease, and its keys if the request asks for them.
pub fn lease(caller: &Caller<'_>, request: &LeaseTimeToLiveRequest) -> Result<(), Error> {
    user(caller, request)?;
    if request.keys { read_leased(caller, |lease| lease == request.id) } else { Ok(()) }
}

/// Lists all leases. A user must be allowed to read the keys of all of them.
pub fn leases<Q>(caller: &Caller<'_>, request: &Q) -> Result<(), Error> {
    user(caller, request)?;
    read_leased(caller, |_| true)
}

fn read_leased(caller: &Caller<'_>, is_wanted: impl Fn(i64) -> bool) -> Result<(), Error> {
    if caller.asking.administer().is_ok() {
        return Ok(());
    }
    for key in caller.view.leased(is_wanted)? {
        caller.asking.read(&key, &[])?;
    }
    Ok(())
}

/// Lists alarms, or changes them.
pub fn alarms(caller: &Caller<'_>, request: &AlarmRequest) -> Result<(), Error> {
    if request.action == 0 { user(caller, request) } else { root(caller, request) }
}

/// Reads the roles of a user.
pub fn user_get(caller: &Caller<'_>, request: &AuthGetRequest) -> Result<(), Error> {
    Ok(caller.asking.read_user(request.name.as_bytes())?)
}

/// Reads the permissions of a role.
pub fn role_get(caller: &Caller<'_>, request: &AuthGetRequest) -> Result<(), Error> {
    Ok(caller.asking.read_role(request.name.as_bytes())?)
}

impl From<Stop> for Error {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Error(error) => error.into(),
            Stop::Refused(refusal) => refusal.into(),
        }
    }
}
