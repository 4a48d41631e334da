//! etcd's Auth service, which signs users in, and lists users and roles.

use etcdsnap_engine::{
    pb::rpcpb::{AuthenticateRequest, AuthenticateResponse, Nothing},
    serve::{Served, access},
};
use tonic::Status;

use super::call::{Api, Call, Reply};

/// Answers a call of `method`.
pub async fn answer(method: &str, call: Call) -> Reply {
    match method {
        "AuthStatus" => call.read(access::root, |served, _: &Nothing| served.auth_status()).await,
        "UserList" => call.read(access::root, |served, _: &Nothing| served.users()).await,
        "UserGet" => call.read(access::user_get, Served::user).await,
        "RoleList" => call.read(access::root, |served, _: &Nothing| served.roles()).await,
        "RoleGet" => call.read(access::role_get, Served::role).await,
        "Authenticate" => call.answer(access::anyone, authenticate).await,
        "AuthEnable"
        | "AuthDisable"
        | "UserAdd"
        | "UserDelete"
        | "UserChangePassword"
        | "UserGrantRole"
        | "UserRevokeRole"
        | "RoleAdd"
        | "RoleDelete"
        | "RoleGrantPermission"
        | "RoleRevokePermission" => call.refuse(),
        _ => call.unknown(),
    }
}

/// Returns a token. [`Call`] has already checked the password, before it wrote the access log.
/// Without `--auth`, that check fails, and clients continue without a token.
fn authenticate(api: &Api, request: &AuthenticateRequest) -> Result<AuthenticateResponse, Status> {
    let token = api.tokens.issue(&request.name);
    let token = token.map_err(|error| Status::internal(error.to_string()))?;
    Ok(AuthenticateResponse { header: Some(api.served.header()), token })
}
