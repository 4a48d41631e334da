//! Recognises etcd's peer port, which users mistake for the client port next to it.
//!
//! Source: etcd `server/etcdserver/api/etcdhttp/peer.go`. Only the peer port lists the members at
//! `/members`.

use std::sync::Arc;

use hyper::Request;
use serde::Deserialize;

use super::{endpoint::Endpoint, trust::Trust};
use crate::http1;

/// The hint for errors about certificates. A peer port can have its own certificates, and
/// [`explain`] cannot recognise it then.
pub const PEER_PORT_HINT: &str = "if this endpoint is etcd's peer port, use the client URL instead";

#[derive(Deserialize)]
struct Member {
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "clientURLs", default)]
    client_urls: Vec<String>,
}

/// Returns the error message for `endpoint` if it answers like a peer port. `tls` is passed to
/// [`Trust::secure`].
pub async fn explain(endpoint: &Endpoint, tls: Option<(&Arc<Trust>, &str)>) -> Option<String> {
    let stream = Trust::secure(tls, "http/1.1", endpoint.dial().await.ok()?).await.ok()?;
    let request = Request::get("/members").header("host", "localhost").body(String::new()).ok()?;
    let answer = http1::send(stream, request).await.ok()?;
    if !answer.status().is_success() || !answer.headers().contains_key("x-etcd-cluster-id") {
        return None;
    }

    let members: Vec<Member> = serde_json::from_str(answer.body()).ok()?;
    let is_endpoint =
        |url: &String| Endpoint::parse(url, false).is_ok_and(|it| it.address == endpoint.address);
    let this_member = members.iter().find(|member| member.peer_urls.iter().any(is_endpoint));
    let client_url = match this_member.and_then(|member| member.client_urls.first()) {
        Some(url) => format!("which is {}", crate::output::escape(url)),
        None => "which is in etcd's --advertise-client-urls".to_owned(),
    };
    Some(format!("this is etcd's peer port: use the member's client URL instead, {client_url}"))
}
