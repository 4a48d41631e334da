//! Service Watch: the watches of a client, all in one stream.
//!
//! The history is read piece by piece, and only while the client takes the responses. When a watch has received
//! everything, it stays open like one that waits for the next write.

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
    call::{Answers, Call, Conversation, Reply, blocking},
    fragments::fragments,
    status::{status, stopped},
};

/// The id in responses about no watch, or about all of them.
const NO_ID: i64 = -1;
/// How many responses may wait for the client before its next request is read.
const WAITING: usize = 16;
/// How often watches that ask for it hear the revision. etcd's default is ten minutes, but the manifests of kubeadm use
/// this, and an API server depends on it.
const NOTIFY: Duration = Duration::from_secs(5);

/// Answers a call of `method`.
pub fn answer(method: &str, call: Call) -> Reply {
    match method {
        "Watch" => call.converse(access::watch, watch),
        _ => call.unknown(),
    }
}

fn watch(client: Conversation<WatchRequest>) -> Answers<WatchResponse> {
    let (sender, answers) = mpsc::channel(1);
    tokio::spawn(async move {
        let stream = Stream {
            client,
            watches: BTreeMap::new(),
            next_id: 0,
            waiting: VecDeque::new(),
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
struct Stream {
    client: Conversation<WatchRequest>,
    watches: BTreeMap<i64, Watch>,
    /// The next id that the server chooses.
    next_id: i64,
    /// Responses that the client has not taken yet.
    waiting: VecDeque<WatchResponse>,
    /// Counts the events that were last read, until the connection has taken them.
    unread: Option<Arc<Unread>>,
}

impl Stream {
    /// Answers requests and sends events until the client leaves or the server ends.
    async fn run(mut self, sender: &Sender<Result<WatchResponse, Status>>) -> Result<(), Status> {
        let mut end = pin!(self.client.api().end());
        let mut written = self.client.api().revision.subscribe();
        let mut notify = tokio::time::interval(NOTIFY);
        // A client may close its side and still listen.
        let mut is_listening = true;
        // The watch that was last read, so that all have their turn.
        let mut last = NO_ID;
        loop {
            let behind = self.behind(last);
            let can_send = behind.is_some() || !self.waiting.is_empty() || self.unread.is_some();
            tokio::select! {
                biased;
                () = &mut end => return Err(stopped()),
                request = self.client.next(),
                    if is_listening && self.waiting.len() < WAITING =>
                {
                    match request? {
                        Some(request) => {
                            let (request, permitted) = self.client.admit(request).await?;
                            self.take(request, permitted);
                        }
                        None => is_listening = false,
                    }
                }
                place = sender.reserve(), if can_send => {
                    let Ok(place) = place else { return Ok(()) };
                    if let Some(response) = self.waiting.pop_front() {
                        place.send(Ok(response));
                        continue;
                    }
                    self.unread = None;
                    if let Some(id) = behind {
                        last = id;
                        tokio::select! {
                            read = self.read(id) => read?,
                            // The read may wait for room for a long time.
                            () = sender.closed() => return Ok(()),
                        }
                    }
                }
                // This only fails if the server ends.
                _ = written.changed() => {}
                _ = notify.tick() => self.notify(),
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

    /// The next watch after `last` that has not received everything.
    fn behind(&self, last: i64) -> Option<i64> {
        let served = &self.client.api().served;
        let after = self.watches.range(last.saturating_add(1)..);
        let mut in_turn = after.chain(self.watches.range(..=last));
        in_turn.find(|(_, watch)| watch.next <= served.last_for(&watch.watched)).map(|(id, _)| *id)
    }

    fn take(&mut self, request: WatchRequest, permitted: Result<(), Status>) {
        match request.ask {
            Some(WatchAsk::Create(request)) => self.create(&request, permitted),
            Some(WatchAsk::Cancel(request)) => {
                let removed = self.watches.remove(&request.watch_id);
                if removed.is_some() {
                    self.waiting.push_back(WatchResponse {
                        header: self.header(self.revision()),
                        watch_id: request.watch_id,
                        canceled: true,
                        ..WatchResponse::default()
                    });
                }
            }
            Some(WatchAsk::Progress(_)) => {
                // Like etcd, only if that is true for all watches of the stream.
                let revision = self.revision();
                let is_done = |watch: &Watch| watch.next == revision.saturating_add(1);
                if !self.watches.is_empty() && self.watches.values().all(is_done) {
                    self.report(NO_ID, revision);
                }
            }
            None => {}
        }
    }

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
                    let id = self.id(request.watch_id);
                    self.start(id, watched, request, revision)
                }
            }
        };
        self.waiting.push_back(WatchResponse { header: self.header(revision), ..response });
    }

    /// The id that a client wants, or the next free one if it is 0.
    fn id(&mut self, wanted: i64) -> i64 {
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

    /// Starts a watch. `newest` is the latest revision, which the response reports.
    fn start(
        &mut self,
        id: i64,
        watched: Watched,
        request: &WatchCreateRequest,
        newest: i64,
    ) -> WatchResponse {
        let next = match request.start_revision {
            0 => newest.saturating_add(1),
            revision => revision,
        };
        let watch = Watch {
            watched: Arc::new(watched),
            next,
            is_synced: next > newest,
            fragment: request.fragment,
            notify: request.progress_notify,
        };
        self.watches.insert(id, watch);
        WatchResponse { watch_id: id, created: true, ..WatchResponse::default() }
    }

    /// Reads the next events of a watch.
    async fn read(&mut self, id: i64) -> Result<(), Status> {
        let Some(watch) = self.watches.get_mut(&id) else { return Ok(()) };
        let served = Arc::clone(&self.client.api().served);
        if !watch.is_synced
            && let Some(oldest) = served.compacted(watch.next)
        {
            self.watches.remove(&id);
            self.waiting.push_back(WatchResponse {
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
            true => self.waiting.extend(fragments(response)),
            false => self.waiting.push_back(response),
        }
        Ok(())
    }

    /// Reports the revision to the watches that ask for it and have received everything.
    fn notify(&mut self) {
        let revision = self.revision();
        let next = revision.saturating_add(1);
        let done = self.watches.iter().filter(|(_, watch)| watch.notify && watch.next == next);
        let ids: Vec<i64> = done.map(|(id, _)| *id).collect();
        // A client that does not read needs no more of them.
        if self.waiting.is_empty() {
            ids.into_iter().for_each(|id| self.report(id, revision));
        }
    }

    fn report(&mut self, id: i64, revision: i64) {
        let (header, watch_id) = (self.header(revision), id);
        self.waiting.push_back(WatchResponse { header, watch_id, ..WatchResponse::default() });
    }
}
