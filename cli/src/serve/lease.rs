//! etcd's Lease service.

use std::time::Duration;

use etcdsnap_engine::{
    pb::rpcpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, Nothing},
    serve::{Served, access},
};
use tokio::sync::mpsc::{self, Sender};
use tonic::Status;

use super::{
    call::{Answers, Api, Call, Reply, RequestStream, blocking},
    status::{status, stopped},
};

const EXPIRY_INTERVAL: Duration = Duration::from_millis(500);

/// Answers a call of `method`.
pub async fn answer(method: &str, call: Call) -> Reply {
    match method {
        "LeaseTimeToLive" => call.read(access::lease, Served::lease).await,
        "LeaseLeases" => call.read(access::leases, |served, _: &Nothing| served.leases()).await,
        "LeaseGrant" => call.write(access::user, Served::grant).await,
        "LeaseRevoke" => call.write(access::revoke, Served::revoke).await,
        "LeaseKeepAlive" if call.is_writable() => call.bidi_stream(access::keep_alive, keep_alive),
        "LeaseKeepAlive" => call.refuse(),
        _ => call.unknown(),
    }
}

fn keep_alive(client: RequestStream<LeaseKeepAliveRequest>) -> Answers<LeaseKeepAliveResponse> {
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
    mut client: RequestStream<LeaseKeepAliveRequest>,
    sender: &Sender<Result<LeaseKeepAliveResponse, Status>>,
) -> Result<(), Status> {
    let mut shutdown = std::pin::pin!(client.api().shutdown());
    loop {
        let request = tokio::select! {
            () = &mut shutdown => return Err(stopped()),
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
        tokio::time::sleep(EXPIRY_INTERVAL).await;
        let served = api.served.clone();
        // The error is ignored: if the file has changed, every request of a client reports that.
        let _ = blocking(move || served.expire_leases()).await;
        api.publish_revision();
    }
}
