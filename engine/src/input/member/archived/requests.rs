//! Keeps what the archived entries say beyond the records that they write: their users, and the
//! requests that write no record.

use std::sync::Arc;

use super::{ArchivePosition, position::TimeWindow};
use crate::{
    base::time::Time,
    formats::pb::{
        entry::Decoded,
        requestpb::{InternalRaftRequest, KeyWrite},
    },
};

/// An entry that was applied from a continuous archive.
#[derive(Clone, Debug)]
pub(crate) struct ArchivedRequest {
    pub index: u64,
    pub term: u64,
    /// The revision after it.
    pub revision: i64,
    pub content: ArchivedContent,
    user: Option<Arc<[u8]>>,
    written: TimeWindow,
}

#[derive(Clone, Debug)]
pub(crate) enum ArchivedContent {
    /// A request of a known user that has created its revision.
    Write,
    /// The end of a lease that has created its revision.
    LeaseEnd,
    /// A refused request, with the key of its first write.
    RefusedWrite(Box<[u8]>),
    /// An entry about the cluster, its alarms or its users.
    Other(Box<Decoded>),
}

/// What applying an entry has done.
pub(super) struct Applied {
    pub index: u64,
    pub term: u64,
    pub revision: i64,
    pub has_created_revision: bool,
    pub is_refused: bool,
    pub written: TimeWindow,
}

impl ArchivedRequest {
    /// Describes an entry, or returns `None` if its records say all about it. The name of a user is
    /// shared with the `previous` request.
    pub(super) fn of(decoded: Decoded, applied: &Applied, previous: Option<&Self>) -> Option<Self> {
        let request = match &decoded {
            Decoded::Request(request) => Some(&**request),
            _ => None,
        };
        let ends_lease = request.is_some_and(|it| it.lease_revoke.is_some());
        let name = request.and_then(|it| it.header.as_ref()).map(|it| it.username.as_slice());
        // The leader revokes an expired lease under root's name.
        let name = name.filter(|name| !name.is_empty() && !(ends_lease && *name == b"root"));
        let user = name.map(|name| {
            let shared = previous.and_then(|it| it.user.clone()).filter(|it| **it == *name);
            shared.unwrap_or_else(|| name.into())
        });

        let content = match request {
            Some(_) if applied.has_created_revision && ends_lease => ArchivedContent::LeaseEnd,
            Some(_) if applied.has_created_revision => name.and(Some(ArchivedContent::Write))?,
            Some(request) if applied.is_refused => {
                ArchivedContent::RefusedWrite(match request.writes().next()? {
                    KeyWrite::Put(put) => put.key.as_slice().into(),
                    KeyWrite::Delete(delete) => delete.key.as_slice().into(),
                })
            }
            Some(request) if is_about_keys_or_sessions(request) => return None,
            None if applied.is_refused => return None,
            _ => ArchivedContent::Other(Box::new(decoded)),
        };
        let &Applied { index, term, revision, written, .. } = applied;
        Some(Self { index, term, revision, content, user, written })
    }

    pub fn user(&self) -> Option<&[u8]> {
        self.user.as_deref()
    }

    /// The earliest and the latest time at which it can have been written.
    pub fn written(&self) -> [Time; 2] {
        [self.written.earliest, self.written.latest]
    }
}

fn is_about_keys_or_sessions(request: &InternalRaftRequest) -> bool {
    request.may_create_revision()
        || request.txn.is_some()
        || request.range.is_some()
        || request.lease_grant.is_some()
        || request.lease_checkpoint.is_some()
        || request.authenticate.is_some()
}

impl ArchivePosition {
    /// Returns the request that created `revision`, if it has a user or ends a lease.
    pub fn request_of_revision(&self, revision: i64) -> Option<&ArchivedRequest> {
        let first =
            self.requests.get(self.requests.partition_point(|it| it.revision < revision))?;
        let is_write = matches!(first.content, ArchivedContent::Write | ArchivedContent::LeaseEnd);
        (first.revision == revision && is_write).then_some(first)
    }
}
