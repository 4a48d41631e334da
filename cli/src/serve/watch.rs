//! etcd's Watch service, which carries all watches of a client in one stream.
//!
//! The history is read piece by piece, and only while the client takes the responses. When a watch
//! has received everything, it stays open like one that waits for the next write.

use std::{
    collections::{BTreeMap, VecDeque},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use etcdsnap_engine::{
    pb::rpcpb::{ResponseHeader, WatchAsk, WatchCreateRequest, WatchRequest, WatchResponse},
    serve::{Error, Watched, access},
};
use prost::Message as _;
use tokio::sync::mpsc::{self, Sender};
use tonic::Status;

use super::{
    backlog::Unread,
    call::{Answers, Call, Reply, RequestStream, blocking},
    fragments::fragments,
    status::{status, stopped},
};

/// The id in responses about no watch, or about all of them.
const NO_ID: i64 = -1;
/// How many responses may wait for the client before its next request is read.
const MAX_PENDING_RESPONSES: usize = 16;
/// How often progress notifications are sent to the watches that ask for them. etcd's default is
/// ten minutes, but the manifests of kubeadm use this interval, and an API server depends on it.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Answers a call of `method`.
pub fn answer(method: &str, call: Call) -> Reply {
    match method {
        "Watch" => call.bidi_stream(access::watch, watch),
        _ => call.unknown(),
    }
}

fn watch(client: RequestStream<WatchRequest>) -> Answers<WatchResponse> {
    let (sender, answers) = mpsc::channel(1);
    tokio::spawn(async move {
        let stream = WatchStream {
            client,
            watches: BTreeMap::new(),
            next_id: 0,
            pending: VecDeque::new(),
            unread: None,
        };
        if let Err(status) = stream.run(&sender).await {
            // The client may be gone.
            let _ = sender.send(Err(status)).await;
        }
    });
    Answers::new(answers)
}

/// A watch of a client.
struct Watch {
    watched: Arc<Watched>,
    /// The first revision that it has not received.
    next: i64,
    /// Whether it has once received everything. As in etcd, a compaction no longer ends it then.
    is_synced: bool,
    /// Whether large responses may be split.
    fragment: bool,
    /// Whether to report the revision from time to time.
    notify: bool,
}

/// The watches of one stream.
struct WatchStream {
    client: RequestStream<WatchRequest>,
    watches: BTreeMap<i64, Watch>,
    /// The next id that the server chooses.
    next_id: i64,
    /// Responses that the client has not taken yet.
    pending: VecDeque<WatchResponse>,
    /// Counts the events that were last read, until the connection has taken them.
    unread: Option<Arc<Unread>>,
}

impl WatchStream {
    /// Answers requests and sends events until the client leaves or the server ends.
    async fn run(mut self, sender: &Sender<Result<WatchResponse, Status>>) -> Result<(), Status> {
        let mut shutdown = pin!(self.client.api().shutdown());
        let mut revision_changes = self.client.api().revision.subscribe();
        let mut progress_timer = tokio::time::interval(PROGRESS_INTERVAL);
        // A client may close its side and still listen.
        let mut is_listening = true;
        // The watch that was last read, so that all have their turn.
        let mut last_read = NO_ID;
        loop {
            let lagging = self.next_lagging(last_read);
            let can_send = lagging.is_some() || !self.pending.is_empty() || self.unread.is_some();
            tokio::select! {
                biased;
                () = &mut shutdown => return Err(stopped()),
                request = self.client.next(),
                    if is_listening && self.pending.len() < MAX_PENDING_RESPONSES =>
                {
                    match request? {
                        Some(request) => {
                            let (request, permitted) = self.client.admit(request).await?;
                            self.handle_request(request, permitted);
                        }
                        None => is_listening = false,
                    }
                }
                permit = sender.reserve(), if can_send => {
                    let Ok(permit) = permit else { return Ok(()) };
                    if let Some(response) = self.pending.pop_front() {
                        permit.send(Ok(response));
                        continue;
                    }
                    self.unread = None;
                    if let Some(id) = lagging {
                        last_read = id;
                        tokio::select! {
                            result = self.read_events(id) => result?,
                            // The read may wait for room for a long time.
                            () = sender.closed() => return Ok(()),
                        }
                    }
                }
                // This only fails if the server ends.
                _ = revision_changes.changed() => {}
                _ = progress_timer.tick() => self.notify_progress(),
                () = sender.closed(), if !can_send => return Ok(()),
            }
        }
    }

    fn revision(&self) -> i64 {
        self.client.api().served.revision()
    }

    /// The header of a response to a client that has received everything up to `revision`.
    fn header(&self, revision: i64) -> Option<ResponseHeader> {
        Some(self.client.api().served.header_at(revision))
    }

    /// Returns the next watch after `last_read`, in round-robin order, that has not received
    /// everything.
    fn next_lagging(&self, last_read: i64) -> Option<i64> {
        let served = &self.client.api().served;
        let after = self.watches.range(last_read.saturating_add(1)..);
        let mut in_turn = after.chain(self.watches.range(..=last_read));
        in_turn.find(|(_, watch)| watch.next <= served.last_for(&watch.watched)).map(|(id, _)| *id)
    }

    /// Creates or cancels a watch, or answers a progress request. `permitted` only applies to
    /// creating.
    fn handle_request(&mut self, request: WatchRequest, permitted: Result<(), Status>) {
        match request.ask {
            Some(WatchAsk::Create(request)) => self.create(&request, permitted),
            Some(WatchAsk::Cancel(request)) => {
                let removed = self.watches.remove(&request.watch_id);
                if removed.is_some() {
                    self.pending.push_back(WatchResponse {
                        header: self.header(self.revision()),
                        watch_id: request.watch_id,
                        canceled: true,
                        ..WatchResponse::default()
                    });
                }
            }
            Some(WatchAsk::Progress(_)) => {
                // Like etcd, answer only if all watches of the stream have caught up.
                let revision = self.revision();
                let is_caught_up = |watch: &Watch| watch.next == revision.saturating_add(1);
                if !self.watches.is_empty() && self.watches.values().all(is_caught_up) {
                    self.report_progress(NO_ID, revision);
                }
            }
            None => {}
        }
    }

    /// Starts a watch, and queues the response that confirms or refuses it.
    fn create(&mut self, request: &WatchCreateRequest, permitted: Result<(), Status>) {
        let revision = self.revision();
        let refused = |reason: &str| WatchResponse {
            watch_id: NO_ID,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..WatchResponse::default()
        };
        let response = if request.start_revision < 0 {
            refused(&Error::Compacted.to_string())
        } else if let Err(status) = permitted {
            // etcd sends the text that its clients print.
            refused(&format!("rpc error: code = {:?} desc = {}", status.code(), status.message()))
        } else {
            match Watched::new(request) {
                None => refused("mvcc: watcher range is empty"),
                Some(_)
                    if self.watches.contains_key(&request.watch_id) && request.watch_id != 0 =>
                {
                    refused("mvcc: duplicate watch ID provided on the WatchStream")
                }
                Some(watched) => {
                    let id = self.choose_id(request.watch_id);
                    self.start(id, watched, request, revision)
                }
            }
        };
        self.pending.push_back(WatchResponse { header: self.header(revision), ..response });
    }

    /// Returns the id that the client wants, or the next free one if that is 0.
    fn choose_id(&mut self, wanted: i64) -> i64 {
        if wanted != 0 {
            return wanted;
        }
        while self.watches.contains_key(&self.next_id) {
            self.next_id = self.next_id.saturating_add(1);
        }
        let id = self.next_id;
        self.next_id = self.next_id.saturating_add(1);
        id
    }

    /// Adds a watch, and returns the response that confirms it. A start revision of 0 means the one
    /// after `latest_revision`.
    fn start(
        &mut self,
        id: i64,
        watched: Watched,
        request: &WatchCreateRequest,
        latest_revision: i64,
    ) -> WatchResponse {
        let next = match request.start_revision {
            0 => latest_revision.saturating_add(1),
            revision => revision,
        };
        let watch = Watch {
            watched: Arc::new(watched),
            next,
            is_synced: next > latest_revision,
            fragment: request.fragment,
            notify: request.progress_notify,
        };
        self.watches.insert(id, watch);
        WatchResponse { watch_id: id, created: true, ..WatchResponse::default() }
    }

    /// Reads and queues the next events of a watch. If the watch has never caught up and its next
    /// revision is compacted, it is cancelled instead.
    async fn read_events(&mut self, id: i64) -> Result<(), Status> {
        let Some(watch) = self.watches.get_mut(&id) else { return Ok(()) };
        let served = Arc::clone(&self.client.api().served);
        if !watch.is_synced
            && let Some(oldest) = served.compacted(watch.next)
        {
            self.watches.remove(&id);
            self.pending.push_back(WatchResponse {
                // etcd has no revision here.
                header: Some(ResponseHeader { revision: 0, ..served.header() }),
                watch_id: id,
                canceled: true,
                compact_revision: oldest,
                ..WatchResponse::default()
            });
            return Ok(());
        }

        let (watched, from) = (Arc::clone(&watch.watched), watch.next);
        let (backlog, peer) = (Arc::clone(&self.client.api().backlog), self.client.peer());
        let turn = backlog.turn(peer).await;
        let batch = blocking(move || served.events(&watched, from)).await?;
        let batch = batch.map_err(|error| status(&error))?;
        watch.next = batch.next;
        watch.is_synced |= batch.is_last;
        if batch.events.is_empty() {
            return Ok(());
        }

        let fragment = watch.fragment;
        let response = WatchResponse {
            header: self.header(self.revision().max(batch.next - 1)),
            watch_id: id,
            events: batch.events,
            ..WatchResponse::default()
        };
        let bytes = response.encoded_len();
        self.unread = backlog.count_events(peer, bytes);
        turn.finish(bytes);
        match fragment {
            true => self.pending.extend(fragments(response)),
            false => self.pending.push_back(response),
        }
        Ok(())
    }

    /// Reports the revision to the watches that ask for it and have received everything.
    fn notify_progress(&mut self) {
        let revision = self.revision();
        let next = revision.saturating_add(1);
        let caught_up = self.watches.iter().filter(|(_, watch)| watch.notify && watch.next == next);
        let ids: Vec<i64> = caught_up.map(|(id, _)| *id).collect();
        // A client that does not read needs no more of them.
        if self.pending.is_empty() {
            ids.into_iter().for_each(|id| self.report_progress(id, revision));
        }
    }

    /// Queues a progress notification, which is a response without events.
    fn report_progress(&mut self, id: i64, revision: i64) {
        let (header, watch_id) = (self.header(revision), id);
        self.pending.push_back(WatchResponse { header, watch_id, ..WatchResponse::default() });
    }
}
