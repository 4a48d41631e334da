//! etcd's Maintenance service, which provides the status, hashes, alarms and snapshots.

use std::io::{self, Write};

use etcdsnap_engine::{
    pb::rpcpb::{Nothing, SnapshotResponse},
    progress::Silent,
    serve::{Served, access},
};
use tokio::sync::mpsc::{self, Sender};
use tonic::Status;

use super::{
    call::{Answers, Api, Call, Reply},
    status::status,
};

/// Length of the parts of a snapshot in bytes. Clients accept messages up to 4 MiB.
const PART_BYTES: usize = 256 << 10;
/// How many parts wait for a slow client.
const BUFFERED_PARTS: usize = 8;

/// Answers a call of `method`.
pub async fn answer(method: &str, call: Call) -> Reply {
    match method {
        "Status" => call.read(access::user, |served, _: &Nothing| served.status()).await,
        "Alarm" => call.read(access::alarms, Served::alarms).await,
        "Hash" => call.read(access::root, |served, _: &Nothing| served.hash()).await,
        "HashKV" => call.read(access::root, Served::hash_kv).await,
        "Snapshot" => call.stream(access::root, BUFFERED_PARTS * PART_BYTES, snapshot).await,
        "Defragment" | "MoveLeader" | "Downgrade" => call.refuse(),
        _ => call.unknown(),
    }
}

/// Sends a snapshot. A client that stops reading stops the thread that writes; one that leaves ends
/// it.
fn snapshot(api: Api, _: Nothing) -> Answers<SnapshotResponse> {
    let (sender, answers) = mpsc::channel(BUFFERED_PARTS);
    tokio::task::spawn_blocking(move || {
        let new_writer = |remaining, version| PartWriter { sender: &sender, version, remaining };
        if let Err(error) = api.served.snapshot(new_writer, &Silent) {
            // The client may be gone.
            let _ = sender.blocking_send(Err(status(&error)));
        }
    });
    Answers::new(answers)
}

/// Sends what is written as parts of a snapshot.
struct PartWriter<'s> {
    sender: &'s Sender<Result<SnapshotResponse, Status>>,
    version: String,
    /// Bytes of the database that are still to be sent.
    remaining: u64,
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let blob = bytes.get(..PART_BYTES).unwrap_or(bytes);
        self.remaining = self.remaining.saturating_sub(blob.len() as u64);
        let part = SnapshotResponse {
            header: None,
            remaining_bytes: self.remaining,
            blob: blob.to_vec(),
            version: self.version.clone(),
        };
        let sent = self.sender.blocking_send(Ok(part));
        sent.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
        Ok(blob.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
