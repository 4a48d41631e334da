//! Limits the memory for answers that clients have not read yet. A request waits until there is room for its answer.

use std::{collections::HashMap, sync::Arc, time::Duration};

use http_body_util::BodyExt as _;
use tokio::{
    sync::{Semaphore, SemaphorePermit, watch},
    time::timeout,
};
use tonic::{
    Response, Status,
    body::Body,
    codegen::{Bytes, http},
};

/// Shorter answers do not count, in bytes.
const SMALL: usize = 16 << 10;
/// With this many unread bytes, a connection must wait. No answer counts for more, so one client cannot stop the others.
const OF_ONE: usize = 4 << 20;
/// The same for all connections together.
const OF_ALL: usize = 20 << 20;
/// How long a request waits for room before it is refused.
const PATIENCE: Duration = Duration::from_secs(30);

/// The client of a connection.
type Peer = Option<super::listener::Peer>;

/// The answers that clients have not read yet.
pub struct Backlog {
    /// Their bytes, for each connection that has some.
    unread: watch::Sender<HashMap<Peer, usize>>,
    /// Limits the answers that are being made, whose size is not known yet.
    workers: Semaphore,
}

impl Default for Backlog {
    fn default() -> Self {
        Self {
            unread: watch::Sender::default(),
            workers: Semaphore::new(rayon::current_num_threads().max(4)),
        }
    }
}

impl Backlog {
    /// Waits until `peer` may get another answer. Keep the result until [`Backlog::count`] has that answer. The read of a single
    /// key `is_quick`: it never waits if its client has read all answers.
    pub async fn turn(
        &self,
        peer: Peer,
        is_quick: bool,
    ) -> Result<Option<SemaphorePermit<'_>>, Status> {
        if is_quick && !self.unread.borrow().contains_key(&peer) {
            return Ok(None);
        }
        let has_room = |unread: &HashMap<Peer, usize>| {
            unread.get(&peer).is_none_or(|own| *own < OF_ONE)
                && unread.values().sum::<usize>() < OF_ALL
        };
        let mut unread = self.unread.subscribe();
        loop {
            if timeout(PATIENCE, unread.wait_for(has_room)).await.is_err() {
                return Err(Status::resource_exhausted(
                    "clients have not yet read earlier responses",
                ));
            }
            let worker = self.workers.acquire().await.ok();
            if has_room(&unread.borrow()) {
                return Ok(worker);
            }
        }
    }

    /// Counts an answer of this many `bytes` for `peer`. Pass the encoded response to [`until_sent`].
    pub fn count<A>(self: &Arc<Self>, peer: Peer, bytes: usize, answer: A) -> Response<A> {
        let (mut response, bytes) = (Response::new(answer), bytes.min(OF_ONE));
        if bytes >= SMALL {
            self.unread.send_modify(|unread| *unread.entry(peer).or_default() += bytes);
            response.extensions_mut().insert(Arc::new(Unread {
                backlog: Arc::clone(self),
                peer,
                bytes,
            }));
        }
        response
    }
}

/// Counts an answer until it is dropped.
struct Unread {
    backlog: Arc<Backlog>,
    peer: Peer,
    bytes: usize,
}

impl Drop for Unread {
    fn drop(&mut self) {
        self.backlog.unread.send_modify(|unread| {
            let left = unread.remove(&self.peer).map(|own| own - self.bytes);
            unread.extend(left.filter(|left| *left > 0).map(|left| (self.peer, left)));
        });
    }
}

/// Keeps an answer counted as long as the connection holds any of its bytes.
pub fn until_sent(mut reply: http::Response<Body>) -> http::Response<Body> {
    struct Counted {
        bytes: Bytes,
        _unread: Arc<Unread>,
    }
    impl AsRef<[u8]> for Counted {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    let Some(unread) = reply.extensions_mut().remove::<Arc<Unread>>() else { return reply };
    let counted = move |bytes| Bytes::from_owner(Counted { bytes, _unread: Arc::clone(&unread) });
    reply.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&counted))))
}
