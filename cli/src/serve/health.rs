//! gRPC's own Health service, which load balancers and some clients call.

use etcdsnap_engine::{
    pb::rpcpb::{HealthResponse, Nothing},
    serve::access,
};
use tokio::sync::mpsc;

use super::call::{Answers, Api, Call, Reply};

/// gRPC's `SERVING`.
const SERVING: HealthResponse = HealthResponse { status: 1 };

/// Answers a call of `method`.
pub async fn answer(method: &str, call: Call) -> Reply {
    match method {
        "Check" => call.read(access::anyone, |_, _: &Nothing| Ok(SERVING)).await,
        "Watch" => call.stream(access::anyone, 0, watch).await,
        _ => call.unknown(),
    }
}

/// Reports the state once. It stays the same until the server ends.
fn watch(api: Api, _: Nothing) -> Answers<HealthResponse> {
    let (sender, answers) = mpsc::channel(1);
    tokio::spawn(async move {
        if sender.send(Ok(SERVING)).await.is_ok() {
            tokio::select! {
                () = sender.closed() => {}
                () = api.shutdown() => {}
            }
        }
    });
    Answers::new(answers)
}
