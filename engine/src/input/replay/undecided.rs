//! Describes the requests whose outcome only a db can show, and finds those of etcd 3.4.
//!
//! etcd 3.4 stores its consistent index only when it writes a key or changes a user or a role. After
//! a restart, it applies all later entries again, but with the leases and alarms that they have
//! left in the db. A request that it refused the first time may then succeed.

use std::collections::BTreeMap;

use super::Refusal;
use crate::{
    base::finding::{Code, Finding, Place},
    formats::pb::requestpb::{AlarmAction, InternalRaftRequest},
};

/// If more revisions than this precede a restart, the db is taken to have committed one of them.
const MAX_UNCOMMITTED_REVISIONS: i64 = 64;

/// A request whose outcome no file shows, unless a db contains its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UnknownOutcome {
    /// Raft index of its entry.
    pub index: u64,
    /// The revision before the entry.
    pub revision: i64,
    pub cause: Cause,
}

/// Why the outcome of a request is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Its user lacks a permission that etcd did not check up to 3.5.35, because of an alarm.
    DeniedAfterAlarm,
    /// Another of the [`Rules`](super::Rules) that changed within its release line.
    PatchRelease { is_applied: bool },
    /// The next server treats it differently, and applies it if a crash kept it from the db.
    Restart { is_applied: bool },
    /// etcd 3.4 may have accepted it when it applied the entry again.
    Retried,
    /// It has a read that only the member with the waiting client checks.
    FailingRead,
}

impl UnknownOutcome {
    pub fn finding(self) -> Finding {
        let applied = |is_applied| if is_applied { "applied" } else { "not applied" };
        let explanation = match self.cause {
            Cause::DeniedAfterAlarm => "not applied, because its user lacks the permission. An \
                alarm was active, so etcd 3.5.35 and earlier would have applied it. No file shows \
                the patch release"
                .to_owned(),
            Cause::PatchRelease { is_applied } => format!(
                "{}, but only some patch releases of etcd accept it. No file shows the patch release",
                applied(is_applied)
            ),
            Cause::Restart { is_applied } => format!(
                "{}, but etcd decides otherwise if it applies the entry again after a crash",
                applied(is_applied)
            ),
            Cause::Retried => "not applied, because its lease was missing or an alarm was active. \
                A later entry removed that obstacle, so etcd 3.4 may have applied it after a restart"
                .to_owned(),
            Cause::FailingRead => "applied, as etcd does when it starts. The running server \
                refused this transaction because of a read in it"
                .to_owned(),
        };
        let message = format!("WAL entry {} was {explanation}", self.index);
        Finding::damage(Code::NotSettled, Place::File, message)
    }
}

/// What a request needs in order to succeed when etcd 3.4 applies it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Remedy {
    Grant(i64),
    Disarm,
}

impl Remedy {
    pub fn needed_after(refusal: &Refusal) -> Option<Self> {
        match refusal {
            Refusal::LeaseNotFound { lease } => Some(Self::Grant(*lease)),
            Refusal::NoSpace | Refusal::Corrupt => Some(Self::Disarm),
            _ => None,
        }
    }

    pub fn given_by(request: &InternalRaftRequest) -> Option<Self> {
        let disarms = request.alarm.as_ref().filter(|it| it.action() == AlarmAction::Deactivate);
        let grant = request.lease_grant.as_ref().map(|grant| Self::Grant(grant.id));
        grant.or(disarms.map(|_| Self::Disarm))
    }
}

/// Follows the requests that one server of etcd 3.4 refuses.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// The first request that needs each remedy, among those since the last write.
    refused: BTreeMap<Remedy, u64>,
    revision_of_refused: i64,
    /// The refused requests that got their remedy before the next write.
    remedied: Vec<UnknownOutcome>,
}

impl Retries {
    /// Takes note of a `request` that may change something, and of its `result`.
    pub fn note(
        &mut self,
        (index, revision): (u64, i64),
        request: &InternalRaftRequest,
        result: &Result<(), Refusal>,
    ) {
        if std::mem::replace(&mut self.revision_of_refused, revision) != revision {
            self.refused.clear();
            self.remedied.retain(|it| revision - it.revision <= MAX_UNCOMMITTED_REVISIONS);
        }
        match result {
            // The later grant is applied again too, and undoes a revocation.
            Err(Refusal::LeaseNotFound { .. }) if request.lease_revoke.is_some() => {}
            Err(refusal) => {
                if let Some(remedy) = Remedy::needed_after(refusal) {
                    self.refused.entry(remedy).or_insert(index);
                }
            }
            Ok(()) => {
                let index = Remedy::given_by(request).and_then(|it| self.refused.remove(&it));
                self.remedied.extend(index.map(|index| UnknownOutcome {
                    index,
                    revision,
                    cause: Cause::Retried,
                }));
            }
        }
    }

    /// Returns the first request that may succeed if the server restarts now, among those that were
    /// refused at `min_revision` or later.
    pub fn first_after_restart(&self, min_revision: i64) -> Option<UnknownOutcome> {
        let recent = self.remedied.iter().filter(|it| it.revision >= min_revision);
        recent.min_by_key(|it| it.index).copied()
    }
}
