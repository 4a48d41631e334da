//! What a job that lists changes needs of an archive, and what it learns about their beginning.

use std::{fmt, sync::Arc, time::Duration};

use super::{Archived, Start};
use crate::{
    base::{progress::Progress, time::Time},
    input::{continuous::STEP, member::Opened},
};

/// A base is dated when it has arrived, so the entries that follow it may be this much older.
const SENDING: Duration = Duration::from_secs(600);

/// Tells whether a job needs the changes of a key.
pub(crate) type KeyFilter = Box<dyn Fn(&[u8]) -> bool>;

type Choose = dyn Fn(&Arc<Opened>, &dyn Progress) -> Option<KeyFilter> + Send + Sync;

/// The changes that a job needs. It may get more.
#[derive(Clone, Default)]
pub(crate) struct Changes {
    /// The first revision.
    pub from: i64,
    pub since: Option<Time>,
    /// Chooses the keys by the newest state. Without a filter, all are kept.
    pub keys: Option<Arc<Choose>>,
    /// Whether to keep the recent records of all keys in the oldest base. Its revisions have no measured times, and other keys
    /// may show them.
    pub with_evidence: bool,
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes")
            .field("from", &self.from)
            .field("since", &self.since)
            .finish_non_exhaustive()
    }
}

impl Changes {
    /// The changes of the keys that `has` accepts, whatever the state is.
    pub fn of(has: impl Fn(&[u8]) -> bool + Clone + Send + Sync + 'static) -> Self {
        let choose = move |_: &Arc<Opened>, _: &dyn Progress| -> Option<KeyFilter> {
            Some(Box::new(has.clone()))
        };
        Self { keys: Some(Arc::new(choose)), ..Self::default() }
    }

    /// Whether the base of `start` has none of the changes.
    pub(super) fn follow(&self, start: &Start) -> bool {
        start.base.revision < self.from
            || self.since.is_some_and(|since| start.dated().time < since)
    }
}

/// What the joined changes of an archive were made of.
#[derive(Clone, Debug)]
pub(crate) struct Joined {
    /// Revision of the first base that was read.
    pub base_revision: i64,
    pub(super) base_time: Time,
    /// The last state with all its keys, if the changes are only those of some.
    #[cfg_attr(
        not(feature = "kube"),
        expect(dead_code, reason = "only objects depend on other keys")
    )]
    pub newest: Option<Arc<Opened>>,
}

// `Clock` contains this, and is released with both traits. It never reads `newest`.
impl std::panic::UnwindSafe for Joined {}
impl std::panic::RefUnwindSafe for Joined {}

impl Archived {
    /// The revision up to which all joined changes are earlier than `time`; `None` unless the first base is.
    pub fn earlier_than(&self, time: Time) -> Option<i64> {
        let joined = self.joined.as_ref().filter(|joined| joined.base_time < time)?;
        let (mut revision, mut shown) = (joined.base_revision, joined.base_time.minus(SENDING));
        for (revisions, (earliest, latest)) in self.times.iter() {
            // A time that runs backwards shows nothing.
            if *latest >= time || shown.since(*latest) > STEP {
                break;
            }
            (revision, shown) = (*revisions.end(), *earliest);
        }
        Some(revision)
    }

    /// The time at which the archive ends, if that is before `time`.
    pub fn end_before(&self, time: Time) -> Option<Time> {
        Some(self.current).filter(|end| *end < time && self.next.is_none())
    }
}
