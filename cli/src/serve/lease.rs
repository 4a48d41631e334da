//! Service Lease.

use std::time::Duration;

use etcdsnap_engine::{
    pb::rpcpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, Nothing},
    serve::{Served, access},
};
use tokio::sync::mpsc::{self, Sender};
use tonic::Status;

use super::{
    call::{Answers, Api, Call, Conversation, Reply, blocking},
    status::{status, stopped},
};

/// Answers a call of `method`.
pub async fn answer(method: &str, call: Call) -> Reply {
    match method {
        "LeaseTimeToLive" => call.read(access::lease, Served::lease).await,
        "LeaseLeases" => call.read(access::leases, |served, _: &Nothing| served.leases()).await,
        "LeaseGrant" => call.write(access::user, Served::grant).await,
        "LeaseRevoke" => call.write(access::revoke, Served::revoke).await,
        "LeaseKeepAlive" if call.is_writable() => call.converse(access::keep_alive, keep_alive),
        "LeaseKeepAlive" => call.refuse(),
        _ => call.unknown(),
    }
}

fn keep_alive(client: Conversation<LeaseKeepAliveRequest>) -> Answers<LeaseKeepAliveResponse> {
    let (sender, answers) = mpsc::channel(1);
    tokio::spawn(async move {
        if let Err(status) = renew(client, &sender).await {
            // The client may be gone.
            let _ = sender.send(Err(status)).await;
        }
    });
    Answers::new(answers)
}

/// Renews leases until the client leaves or the server ends.
async fn renew(
    mut client: Conversation<LeaseKeepAliveRequest>,
    sender: &Sender<Result<LeaseKeepAliveResponse, Status>>,
) -> Result<(), Status> {
    let mut end = std::pin::pin!(client.api().end());
    loop {
        let request = tokio::select! {
            () = &mut end => return Err(stopped()),
            request = client.next() => request?,
        };
        let Some(request) = request else { return Ok(()) };
        let (request, permitted) = client.admit(request).await?;
        permitted?;
        let served = client.api().served.clone();
        let answer = blocking(move || served.keep_alive(&request)).await?;
        if sender.send(answer.map_err(|error| status(&error))).await.is_err() {
            return Ok(());
        }
    }
}

/// Revokes expired leases as often as etcd does, and tells the watches.
pub async fn expire(api: Api) {
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let served = api.served.clone();
        // If the file has changed, every request of a client says so.
        let _ = blocking(move || served.expire_leases()).await;
        api.tell();
    }
}
