//! Asks the member what it has applied. This goes on while the store fails, so the times stay
//! exact.

use std::{path::Path, time::Duration};

use super::{
    clock::Now,
    member_error, refusal,
    shared::{Archiver, Role},
};
use crate::{
    base::{
        ids::{ClusterId, MemberId},
        time::Time,
    },
    error::{Cause, Error},
    formats::pb::rpcpb::StatusResponse,
    input::{datadir::RaftIdentity, replay::Line},
};

/// The longest pause between two requests to the member, and so the usual uncertainty of an entry's
/// time.
pub(super) const TICK: Duration = Duration::from_millis(250);

/// Maximum number of marks that wait while the store fails, which is enough for four hours. Later
/// entries get less exact times.
const MAX_WAITING_MARKS: usize = 1 << 16;

/// The last entry that a member has applied. Unlike its commit index, this comes with a term.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppliedEntry {
    pub identity: RaftIdentity,
    pub index: u64,
    pub term: u64,
    /// The release line of the member's etcd.
    pub line: Line,
}

impl AppliedEntry {
    /// Reads the member's status. Fails for a learner, and for an unknown version of etcd.
    pub fn of(status: &StatusResponse) -> Result<Self, Error> {
        if status.is_learner {
            return Err(Cause::Option(
                "this member is a learner, so it cannot confirm that its data is up to date: archive a voting member".into(),
            )
            .into());
        }
        let header = status.header.unwrap_or_default();
        let unknown = || {
            Cause::Option(
                format!("the server reports an unknown etcd version: {:?}", status.version).into(),
            )
        };
        Ok(Self {
            identity: RaftIdentity {
                member: MemberId(header.member_id),
                cluster: ClusterId(header.cluster_id),
            },
            index: status.raft_applied_index,
            term: status.raft_term,
            line: Line::of(&status.version).ok_or_else(unknown)?,
        })
    }

    /// Fails unless this answer comes from the `owner` of the WAL.
    pub fn require_owner(&self, owner: RaftIdentity, wal_dir: &Path) -> Result<(), Error> {
        let [own, other] = [owner, self.identity]
            .map(|id| format!("member {} of cluster {}", id.member, id.cluster));
        let why = || {
            format!(
                "this WAL belongs to {own}, but the endpoint is {other}: specify the data dir and endpoint of the same member"
            )
        };
        (owner == self.identity).then_some(()).ok_or_else(|| refusal(wal_dir, why()))
    }
}

/// The result of asking the member once, which gives the entries up to `applied` their times.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    pub asked: Now,
    /// The member's answer; `None` if there was none.
    pub applied: Option<AppliedEntry>,
    /// The entries up to `applied` were committed by this time.
    pub answered: Now,
    /// No later entry was committed before this time. `None` if the member may be cut off.
    pub current: Option<Time>,
}

/// Asks the member once, and queues the mark if this archiver is the writer. Fails unless the
/// member is current.
pub(super) fn ask(archiver: &Archiver<'_>) -> Result<(), Error> {
    let asked = archiver.now();
    archiver.shared().unconfirmed_since.get_or_insert(asked.running);
    let read = archiver.member.read_linearizably().map_err(member_error);
    let status = archiver.member.status().map_err(member_error).and_then(|status| {
        archiver.shared().version = format!("{}/{}", status.version, status.storage_version);
        AppliedEntry::of(&status)
    });
    let (applied, answered) = (status.as_ref().ok().copied(), archiver.now());
    let proof = status.and(read.map_err(|error| {
        error.with_message_prefix("the member cannot confirm that its data is up to date")
    }));

    let mut shared = archiver.shared();
    shared.current = applied.filter(|_| proof.is_ok()).map(|applied| (asked.running, applied));
    shared.unconfirmed_since.take_if(|_| proof.is_ok());
    shared.has_reached_member |= proof.is_ok();
    // An answer from before the turn may be behind the archive, which would look like a restore.
    if shared.role == Role::Writer
        && asked.running >= shared.turn.began
        && !answered.has_stepped(asked)
    {
        let current = proof.is_ok().then_some(asked.wall);
        shared.turn.marks.truncate(MAX_WAITING_MARKS);
        shared.turn.marks.push_back(Mark { asked, applied, answered, current });
    }
    proof
}
