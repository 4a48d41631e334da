//! The access log: one line of JSON for each request, so that an examiner can show which keys were
//! read.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    time::SystemTime,
};

use etcdsnap_engine::{
    mvcc::KeyName,
    pb::{
        kvpb::{CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest},
        requestpb::{LeaseGrantRequest, LeaseRevokeRequest},
        rpcpb::{
            AlarmRequest, AuthGetRequest, AuthenticateRequest, HashKvRequest,
            LeaseKeepAliveRequest, LeaseTimeToLiveRequest, Nothing, WatchAsk, WatchRequest,
        },
        txnpb::{Request, TxnRequest},
    },
    time::Time,
};
use serde::Serialize;

use super::listener::Peer;

/// A file to which lines are appended.
#[derive(Debug)]
pub struct AccessLog(File);

/// The line for one request of a client.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line<'l> {
    /// The address of the client.
    pub peer: Option<Peer>,
    /// The user, if the client has signed in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<&'l str>,
    /// The service and the method.
    pub method: &'l str,
    /// The revision that the request reads: the one that it names, or else the latest one that is
    /// served.
    pub revision: i64,
    /// Why the user may not send the request. It is not answered then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<&'l str>,
    /// The keys that the request reads or writes. Empty for a request about something else.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<KeyRange>,
}

/// A line with the time when it was written.
#[derive(Serialize)]
struct TimedLine<'l> {
    time: Time,
    #[serde(flatten)]
    line: Line<'l>,
}

/// A key, or a range of keys, at a revision.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyRange {
    #[serde(flatten)]
    key: KeyName,
    /// As in the request: a single zero byte means all keys from `key` on.
    #[serde(skip_serializing_if = "Option::is_none")]
    range_end: Option<KeyName>,
    /// 0 is the latest revision.
    revision: i64,
}

/// A request that is written to the access log.
pub trait Logged {
    /// The keys that the request reads or writes.
    fn ranges(&self) -> Vec<KeyRange> {
        Vec::new()
    }

    /// The revision that the request names.
    fn revision(&self) -> Option<i64> {
        self.ranges().first().map(|first| first.revision).filter(|revision| *revision > 0)
    }

    /// The name and the password, if the request signs a user in.
    fn credentials(&self) -> Option<(&str, &str)> {
        None
    }

    /// Whether the request gets a line in the log.
    fn is_logged(&self) -> bool {
        true
    }

    /// Whether the answer only needs a few pages. Then it takes less time than handing the request
    /// to another thread.
    fn is_quick(&self) -> bool {
        false
    }
}

impl AccessLog {
    /// Opens the log at `path`, or creates it.
    pub fn open(path: &Path) -> io::Result<Self> {
        OpenOptions::new().append(true).create(true).mode(0o600).open(path).map(Self)
    }

    /// Writes a line in one call, so that lines of several clients do not mix.
    pub fn write(&self, line: Line<'_>) -> io::Result<()> {
        let time = Time::from(SystemTime::now());
        let mut line = serde_json::to_vec(&TimedLine { time, line })?;
        line.push(b'\n');
        (&self.0).write_all(&line)
    }
}

/// Describes a range of keys, or a single key if `range_end` is empty.
fn range(key: &[u8], range_end: &[u8], revision: i64) -> KeyRange {
    let range_end = (!range_end.is_empty()).then(|| range_end.into());
    KeyRange { key: key.into(), range_end, revision }
}

impl Logged for RangeRequest {
    fn ranges(&self) -> Vec<KeyRange> {
        vec![range(&self.key, &self.range_end, self.revision)]
    }

    fn is_quick(&self) -> bool {
        self.range_end.is_empty()
    }
}

impl Logged for WatchRequest {
    fn ranges(&self) -> Vec<KeyRange> {
        let Some(WatchAsk::Create(request)) = &self.ask else { return Vec::new() };
        vec![range(&request.key, &request.range_end, request.start_revision)]
    }

    fn is_logged(&self) -> bool {
        matches!(self.ask, Some(WatchAsk::Create(_)))
    }
}

impl Logged for TxnRequest {
    fn ranges(&self) -> Vec<KeyRange> {
        let mut ranges = Vec::new();
        for (_, _, txn) in self.iter() {
            let compared = |request: &Compare| range(&request.key, &request.range_end, 0);
            ranges.extend(txn.compare.iter().map(compared));
            ranges.extend(txn.ops().filter_map(|op| match &op.request {
                Some(Request::Range(request)) => {
                    Some(range(&request.key, &request.range_end, request.revision))
                }
                Some(Request::Put(request)) => Some(range(&request.key, &[], 0)),
                Some(Request::DeleteRange(request)) => {
                    Some(range(&request.key, &request.range_end, 0))
                }
                Some(Request::Txn(_)) | None => None,
            }));
        }
        ranges
    }
}

impl Logged for PutRequest {
    fn ranges(&self) -> Vec<KeyRange> {
        vec![range(&self.key, &[], 0)]
    }
}

impl Logged for DeleteRangeRequest {
    fn ranges(&self) -> Vec<KeyRange> {
        vec![range(&self.key, &self.range_end, 0)]
    }
}

impl Logged for AuthenticateRequest {
    fn credentials(&self) -> Option<(&str, &str)> {
        Some((&self.name, &self.password))
    }
}

impl Logged for HashKvRequest {
    fn revision(&self) -> Option<i64> {
        (self.revision > 0).then_some(self.revision)
    }
}

impl Logged for Nothing {}
impl Logged for CompactionRequest {}
impl Logged for LeaseGrantRequest {}
impl Logged for LeaseRevokeRequest {}
impl Logged for LeaseKeepAliveRequest {}
impl Logged for AlarmRequest {}
impl Logged for AuthGetRequest {}
impl Logged for LeaseTimeToLiveRequest {}
