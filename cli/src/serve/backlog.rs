//! Limits the memory for responses that clients have not read yet.
//!
//! A request waits until there is room for its response. If slow clients hold that room, their
//! connections are closed, which fails all their open calls.
//!
//! A response either carries the *events* of a watch, or is the *answer* to another request. A
//! *turn* is the permission to build one response.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use http_body_util::BodyExt as _;
use tokio::{
    sync::{Semaphore, SemaphorePermit, oneshot, watch},
    time::timeout,
};
use tonic::{
    Response, Status,
    body::Body,
    codegen::{Bytes, http},
};

/// Shorter responses are not counted.
const MIN_COUNTED_BYTES: usize = 16 << 10;
/// With this many bytes of unread answers, the requests of a connection must wait.
const CONNECTION_LIMIT: usize = 4 << 20;
/// With this many unread bytes of all connections, every request must wait.
const TOTAL_LIMIT: usize = 48 << 20;
/// More room for new requests, so that they can pass a queue of slow clients.
const RESERVE: usize = 32 << 20;
/// A client is slow if it takes longer than [`SLOW_AFTER`] to read this many bytes.
pub const PROGRESS_BYTES: usize = 1 << 20;
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// How often a waiting request looks for slow clients.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a request waits for room before it is refused.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_WORKERS: usize = 4;

/// The client of a connection.
type Peer = Option<super::listener::Peer>;

/// The responses that clients have not read yet.
pub struct Backlog {
    state: watch::Sender<State>,
    /// Limits the responses that are being made, whose size is not known yet.
    workers: Semaphore,
}

#[derive(Default)]
struct State {
    accounts: HashMap<Peer, Account>,
    /// The unread bytes of all accounts.
    total: usize,
    /// How many responses are being built.
    in_progress: usize,
    /// How large each of them is likely to be.
    expected_bytes: usize,
    queue: BTreeSet<QueuePosition>,
    /// How many requests have entered the queue so far.
    arrivals: u64,
    /// When a slow connection was last closed.
    last_closed: Option<Instant>,
}

/// What one connection has not read.
struct Account {
    unread: usize,
    /// The part of `unread` that is not events. A stalled watch must not block its client's reads.
    unread_answers: usize,
    /// When the client last made progress, or had nothing to read.
    last_progress: Instant,
    /// Whether it has ever taken a whole answer.
    has_read: bool,
    /// Dropping it closes the connection.
    open: Option<oneshot::Sender<()>>,
}

impl Account {
    fn new(open: Option<oneshot::Sender<()>>) -> Self {
        Self { unread: 0, unread_answers: 0, last_progress: Instant::now(), has_read: false, open }
    }
}

/// The position of a waiting request. The greatest one goes first while slow clients are being
/// closed, which favours clients that have read an answer, and then the latest arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueuePosition {
    has_read: bool,
    arrival: u64,
}

impl State {
    fn unread(&self, peer: Peer) -> usize {
        self.accounts.get(&peer).map_or(0, |account| account.unread)
    }

    fn is_within_own_limit(&self, peer: Peer) -> bool {
        self.accounts.get(&peer).is_none_or(|account| account.unread_answers < CONNECTION_LIMIT)
    }

    /// Whether a request may begin. It has a `position` in the queue if it has had to wait.
    fn has_room(&self, peer: Peer, position: Option<QueuePosition>) -> bool {
        let used = self.total + self.in_progress * self.expected_bytes;
        if self.last_closed.is_none_or(|closed| closed.elapsed() > 2 * SLOW_AFTER) {
            return used < TOTAL_LIMIT;
        }

        // The queue is likely to hold more slow clients, and each of them takes a while to notice.
        match position {
            None => self.unread(peer) == 0 && used < TOTAL_LIMIT + RESERVE,
            Some(position) => self.queue.last() == Some(&position) && used < TOTAL_LIMIT,
        }
    }

    /// Closes the connections that have been slow for longest, until the others fit.
    fn close_slow_connections(&mut self) {
        let mut open = Vec::from_iter(self.accounts.values_mut().filter(|it| it.open.is_some()));
        let mut unread: usize = open.iter().map(|account| account.unread).sum();
        open.retain(|account| account.unread > 0 && account.last_progress.elapsed() > SLOW_AFTER);
        open.sort_by_key(|account| account.last_progress);

        for account in open {
            if unread < TOTAL_LIMIT {
                break;
            }
            unread -= account.unread;
            account.open = None;
            self.last_closed = Some(Instant::now());
        }
    }
}

impl Default for Backlog {
    fn default() -> Self {
        Self {
            state: watch::Sender::new(State {
                expected_bytes: TOTAL_LIMIT / 2,
                ..State::default()
            }),
            workers: Semaphore::new(rayon::current_num_threads().max(MIN_WORKERS)),
        }
    }
}

impl Backlog {
    /// Changes the state without waking the waiting requests. The change must not make room for
    /// them.
    fn update_quietly(&self, change: impl FnOnce(&mut State)) {
        self.state.send_if_modified(|state| {
            change(state);
            false
        });
    }

    /// Opens the account of a connection. The result completes when that connection must be closed.
    pub fn connect(&self, peer: Peer) -> oneshot::Receiver<()> {
        let (open, closed) = oneshot::channel();
        self.update_quietly(|state| {
            state.accounts.retain(|_, account| {
                account.unread > 0 || account.open.as_ref().is_some_and(|open| !open.is_closed())
            });
            // An earlier connection from the same port may still be releasing its responses.
            let earlier = state.accounts.get(&peer);
            let (unread, unread_answers) =
                earlier.map_or((0, 0), |account| (account.unread, account.unread_answers));
            let account = Account { unread, unread_answers, ..Account::new(Some(open)) };
            state.accounts.insert(peer, account);
        });
        closed
    }

    /// Records that `peer` has taken another [`PROGRESS_BYTES`].
    pub fn record_progress(&self, peer: Peer) {
        self.update_quietly(|state| {
            state.accounts.entry(peer).and_modify(|account| account.last_progress = Instant::now());
        });
    }

    /// Waits until `peer` may get another answer, or fails after [`WAIT_TIMEOUT`]. A request that
    /// `is_quick`, such as the read of a single key, usually needs no turn and gets `None`.
    pub async fn turn_for_answer(
        &self,
        peer: Peer,
        is_quick: bool,
    ) -> Result<Option<Turn<'_>>, Status> {
        let is_free =
            |state: &State| state.unread(peer) == 0 && state.total < TOTAL_LIMIT + RESERVE;
        if is_quick && is_free(&self.state.borrow()) {
            return Ok(None);
        }

        let mut changes = self.state.subscribe();
        let turn = async {
            loop {
                // This cannot fail, because `self` holds the sender.
                let _ = changes.wait_for(|state| state.is_within_own_limit(peer)).await;
                let turn = self.turn(peer).await;
                if changes.borrow().is_within_own_limit(peer) {
                    return Some(turn);
                }
            }
        };
        timeout(WAIT_TIMEOUT, turn)
            .await
            .map_err(|_| Status::resource_exhausted("clients have not yet read earlier responses"))
    }

    /// Waits until there is room for another response. Keep the result until that one is counted.
    pub async fn turn(&self, peer: Peer) -> Turn<'_> {
        let (mut changes, mut queue_entry) = (self.state.subscribe(), None::<QueueEntry<'_>>);
        loop {
            let worker = self.workers.acquire().await.ok();
            let (position, mut has_room) = (queue_entry.as_ref().map(|it| it.position), false);
            self.update_quietly(|state| {
                has_room = state.has_room(peer, position);
                state.in_progress += usize::from(has_room);
            });
            if has_room {
                return Turn { backlog: self, _worker: worker };
            }
            drop(worker);

            let position =
                Some(queue_entry.get_or_insert_with(|| QueueEntry::new(self, peer)).position);
            while timeout(CHECK_INTERVAL, changes.wait_for(|it| it.has_room(peer, position)))
                .await
                .is_err()
            {
                self.update_quietly(State::close_slow_connections);
            }
        }
    }

    /// Counts an answer of this many `bytes` for `peer`. Pass the encoded response to
    /// [`until_sent`].
    pub fn count_answer<A>(self: &Arc<Self>, peer: Peer, bytes: usize, answer: A) -> Response<A> {
        let mut response = Response::new(answer);
        if let Some(unread) = self.count(peer, bytes, bytes) {
            response.extensions_mut().insert(unread);
        }
        response
    }

    /// Counts events of this many `bytes` for `peer`, until the result is dropped.
    pub fn count_events(self: &Arc<Self>, peer: Peer, bytes: usize) -> Option<Arc<Unread>> {
        self.count(peer, bytes, 0)
    }

    /// Adds `bytes` to the unread bytes of `peer` until the result is dropped. Returns `None` for a
    /// response that is too small to count.
    fn count(
        self: &Arc<Self>,
        peer: Peer,
        bytes: usize,
        answer_bytes: usize,
    ) -> Option<Arc<Unread>> {
        if bytes < MIN_COUNTED_BYTES {
            return None;
        }
        self.update_quietly(|state| {
            // The connection may have ended while its response was made.
            let account = state.accounts.entry(peer).or_insert_with(|| Account::new(None));
            if account.unread == 0 {
                account.last_progress = Instant::now();
            }
            account.unread += bytes;
            account.unread_answers += answer_bytes;
            state.total += bytes;
        });
        Some(Arc::new(Unread { backlog: Arc::clone(self), peer, bytes, answer_bytes }))
    }
}

/// The right to make one response.
pub struct Turn<'b> {
    backlog: &'b Backlog,
    _worker: Option<SemaphorePermit<'b>>,
}

impl Turn<'_> {
    /// Ends the turn, and expects the next responses to be about as large as these `bytes`.
    pub fn finish(self, bytes: usize) {
        self.backlog.update_quietly(|state| {
            state.expected_bytes = bytes.max(state.expected_bytes / 2);
        });
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.backlog.state.send_modify(|state| state.in_progress -= 1);
    }
}

/// Keeps a request in the queue until it is dropped.
struct QueueEntry<'b> {
    backlog: &'b Backlog,
    position: QueuePosition,
}

impl<'b> QueueEntry<'b> {
    /// Enters the queue, and closes slow connections to make room.
    fn new(backlog: &'b Backlog, peer: Peer) -> Self {
        let mut position = QueuePosition { has_read: false, arrival: 0 };
        backlog.update_quietly(|state| {
            state.arrivals += 1;
            let has_read = state.accounts.get(&peer).is_some_and(|account| account.has_read);
            position = QueuePosition { has_read, arrival: state.arrivals };
            state.queue.insert(position);
            state.close_slow_connections();
        });
        Self { backlog, position }
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        self.backlog.state.send_if_modified(|state| state.queue.remove(&self.position));
    }
}

/// Counts a response until it is dropped.
pub struct Unread {
    backlog: Arc<Backlog>,
    peer: Peer,
    bytes: usize,
    /// `bytes` for an answer, and 0 for events.
    answer_bytes: usize,
}

impl Drop for Unread {
    fn drop(&mut self) {
        self.backlog.state.send_modify(|state| {
            state.total -= self.bytes;
            state.accounts.entry(self.peer).and_modify(|account| {
                account.unread -= self.bytes;
                account.unread_answers -= self.answer_bytes;
                account.has_read |= self.answer_bytes > 0;
            });
        });
    }
}

/// Keeps `unread` counted as long as the connection holds any of these `bytes`.
pub fn counted(bytes: Bytes, unread: Arc<Unread>) -> Bytes {
    struct Counted {
        bytes: Bytes,
        _unread: Arc<Unread>,
    }
    impl AsRef<[u8]> for Counted {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Counted { bytes, _unread: unread })
}

/// Keeps an answer counted until the connection has sent all of it.
pub fn until_sent(mut reply: http::Response<Body>) -> http::Response<Body> {
    let Some(unread) = reply.extensions_mut().remove::<Arc<Unread>>() else { return reply };
    let count = move |bytes| counted(bytes, Arc::clone(&unread));
    reply.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&count))))
}
