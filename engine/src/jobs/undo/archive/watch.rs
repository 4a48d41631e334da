//! Asks the member what it has applied. This goes on while the store fails, so the times stay exact.

use std::{
    path::Path,
    sync::mpsc::SyncSender,
    time::{Duration, Instant},
};

use super::{
    refused,
    shared::{Archiver, Trouble, by_now, now},
    unanswered,
};
use crate::{
    base::{
        ids::{ClusterId, MemberId},
        progress::Progress as _,
        time::Time,
    },
    error::{Cause, Error},
    formats::pb::rpcpb::StatusResponse,
    input::{datadir::RaftIdentity, replay::Line},
};

/// The longest pause between two questions, and so the usual width of an entry's time.
pub(super) const TICK: Duration = Duration::from_millis(250);

/// The last entry that a member has applied. Unlike its commit index, this comes with a term.
#[derive(Clone, Copy, Debug)]
pub(super) struct Applied {
    pub identity: RaftIdentity,
    pub index: u64,
    pub term: u64,
    pub line: Line,
}

impl Applied {
    pub fn of(status: &StatusResponse) -> Result<Self, Error> {
        if status.is_learner {
            return Err(Cause::Option(
                "a learner cannot prove that it is current: archive a voting member".into(),
            )
            .into());
        }
        let header = status.header.unwrap_or_default();
        let unknown = || {
            Cause::Option(
                format!("the server has the version {:?}, which is none of etcd's", status.version)
                    .into(),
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

    pub fn require_owner(&self, owner: RaftIdentity, wal_dir: &Path) -> Result<(), Error> {
        let [own, other] = [owner, self.identity]
            .map(|one| format!("member {} of cluster {}", one.member, one.cluster));
        let why = || {
            format!(
                "this is the WAL of {own}, but the endpoint is {other}: give the data dir and the endpoint of one member"
            )
        };
        (owner == self.identity).then_some(()).ok_or_else(|| refused(wal_dir, why()))
    }
}

/// One question to the member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    pub asked: Instant,
    pub applied: Option<Applied>,
    /// The entries up to `applied` were committed by this time.
    pub answered: Time,
    /// No later entry was committed before this time. `None` if the member may be cut off.
    pub current: Option<Time>,
}

pub(super) fn run(archiver: &Archiver<'_>, marks: SyncSender<Mark>) {
    let mut asking = Trouble::new("asking the member");
    loop {
        let (is_last, asked, before) = (archiver.interrupted(), Instant::now(), now());
        let read = archiver.member.read_linearizably().map_err(unanswered);
        let status =
            archiver.member.status().map_err(unanswered).and_then(|status| Applied::of(&status));
        let (applied, answered) = (status.as_ref().ok().copied(), by_now());
        let read = read.map_err(|error| error.while_doing("it cannot prove that it is current"));
        let current = asking.check(archiver, status.and(read)).map(|()| before);
        let mark = Mark { asked, applied, answered, current };
        // A full queue drops the mark. If the shipper has ended, it reports its own error.
        if is_last {
            let _ = marks.send(mark);
            return;
        }
        let _ = marks.try_send(mark);
        std::thread::sleep(TICK.min(archiver.options.interval).saturating_sub(asked.elapsed()));
    }
}
