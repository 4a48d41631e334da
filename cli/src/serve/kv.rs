//! etcd's KV service, which reads and writes keys.

use etcdsnap_engine::{
    pb::{kvpb::RangeRequest, rpcpb::RangeStreamResponse},
    serve::{Served, access},
};
use tokio::sync::mpsc;

use super::{
    call::{Answers, Api, Call, Reply},
    status::status,
};

/// About how many bytes of a streamed range wait for a slow client: two parts.
const BUFFERED_BYTES: usize = 3 << 20;

/// Answers a call of `method`.
pub async fn answer(method: &str, call: Call) -> Reply {
    match method {
        "Range" => call.read(access::range, Served::range).await,
        "RangeStream" => call.stream(access::range, BUFFERED_BYTES, range_stream).await,
        "Txn" => call.read(access::txn, Served::txn).await,
        "Put" => call.write(access::put, Served::put).await,
        "DeleteRange" => call.write(access::delete, Served::delete).await,
        "Compact" => call.write(access::root, Served::compact).await,
        _ => call.unknown(),
    }
}

/// Sends keys in parts. A client that stops reading stops the thread that reads them; one that
/// leaves ends it.
fn range_stream(api: Api, request: RangeRequest) -> Answers<RangeStreamResponse> {
    let (sender, answers) = mpsc::channel(1);
    tokio::task::spawn_blocking(move || {
        let send = |part| {
            sender.blocking_send(Ok(RangeStreamResponse { range_response: Some(part) })).is_ok()
        };
        if let Err(error) = api.served.range_in_parts(&request, send) {
            // The client may be gone.
            let _ = sender.blocking_send(Err(status(&error)));
        }
    });
    Answers::new(answers)
}
