//! etcd's Cluster service, which lists members.

use etcdsnap_engine::{pb::rpcpb::Nothing, serve::access};

use super::{
    call::{Api, Call, Reply},
    status::status,
};

/// Answers a call of `method`.
pub async fn answer(method: &str, call: Call) -> Reply {
    match method {
        "MemberList" => {
            // Every member gets this server's URL. Clients that follow the list would otherwise
            // connect to the real cluster.
            let urls = Vec::from_iter(call.own_url());
            let list = move |api: &Api, _: &Nothing| {
                let mut list = api.served.members().map_err(|error| status(&error))?;
                list.members.iter_mut().for_each(|member| member.client_urls.clone_from(&urls));
                Ok(list)
            };
            call.answer(access::user, list).await
        }
        "MemberAdd" | "MemberRemove" | "MemberUpdate" | "MemberPromote" => call.refuse(),
        _ => call.unknown(),
    }
}
