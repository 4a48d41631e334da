//! Which requests in a log passed the checks of permissions and alarms. Only the settings after its last entry are known.

use std::ops::Range;

use crate::{
    formats::pb::requestpb::{AlarmAction, InternalRaftRequest},
    input::replay::{auth::Auth, kv::KeyValues},
    keyspace::mvcc::Error,
    keyspace::schema::{Store, auth, small::alarms},
};

/// After a restore, a client may repeat its setup in vain. Then a few refused puts equal records of the backup.
const REPEATED: usize = 8;

/// Authentication or the alarms, while the log is read backwards.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Switch {
    Off,
    MayBeOn,
    /// The entry `index` has switched it on, unless it was on already. The db has `stored` of the puts before that entry.
    Before {
        index: u64,
        stored: usize,
    },
}

impl Switch {
    /// Goes on as `next` at the entry `at`. Returns the entries that counted as admitted, unless `needed` puts confirm that.
    fn turn(&mut self, next: Self, at: u64, needed: usize) -> Option<Range<u64>> {
        match std::mem::replace(self, next) {
            Self::Before { index, stored } if stored < needed => Some(at..index),
            _ => None,
        }
    }

    fn pass(&mut self, at: u64, switches_on: bool, switches_off: bool) -> Option<Range<u64>> {
        match *self {
            _ if switches_off => self.turn(Self::MayBeOn, at, 1),
            Self::MayBeOn | Self::Before { .. } if switches_on => {
                self.turn(Self::Before { index: at, stored: 0 }, at, usize::MAX)
            }
            _ => None,
        }
    }
}

pub(super) struct Admission {
    auth: Switch,
    alarms: Switch,
    /// The users and roles of the db.
    users: Option<Auth>,
    no_keys: KeyValues<'static>,
    /// The entry that was visited last.
    index: u64,
    /// Entries that counted as admitted, until an earlier one showed that they may not be.
    withdrawn: Vec<Range<u64>>,
}

impl Admission {
    pub fn new(store: &Store<'_>) -> Result<Self, Error> {
        let switch = |is_on| if is_on { Switch::MayBeOn } else { Switch::Off };
        Ok(Self {
            auth: switch(auth::enabled(store)?),
            alarms: switch(!alarms(store)?.records.is_empty()),
            users: Auth::load(store).ok(),
            no_keys: KeyValues::empty()?,
            index: u64::MAX,
            withdrawn: Vec::new(),
        })
    }

    /// Whether it must see every entry.
    pub fn is_undecided(&self) -> bool {
        [self.auth, self.alarms].iter().any(|it| matches!(it, Switch::Before { .. }))
    }

    /// Visits the next older entry, and returns whether it was admitted as far as is known yet.
    pub fn visit(
        &mut self,
        index: u64,
        request: Option<&InternalRaftRequest>,
    ) -> Result<bool, Error> {
        self.index = index;
        let Some(request) = request else { return Ok(false) };
        let is = |action: AlarmAction| {
            request.alarm.as_ref().is_some_and(|it| it.action == action as i32)
        };
        self.withdrawn.extend(self.alarms.pass(
            index,
            is(AlarmAction::Activate),
            is(AlarmAction::Deactivate),
        ));
        self.withdrawn.extend(self.auth.pass(
            index,
            request.auth_enable.is_some(),
            request.auth_disable.is_some(),
        ));
        // A server only names the user while authentication is on.
        if self.auth != Switch::Off
            && request.header.as_ref().is_some_and(|it| !it.username.is_empty())
        {
            self.withdrawn.extend(self.auth.turn(Switch::MayBeOn, index, usize::MAX));
        }
        Ok(match (self.alarms, self.auth, &self.users) {
            (Switch::MayBeOn, ..) | (_, Switch::MayBeOn, None) => false,
            (_, Switch::MayBeOn, Some(users)) => users.has_permitted(request, &self.no_keys)?,
            _ => true,
        })
    }

    /// Notes that the db has a put of the visited entry.
    pub fn confirm(&mut self) {
        for switch in [&mut self.auth, &mut self.alarms] {
            if let Switch::Before { stored, .. } = switch {
                *stored = stored.saturating_add(1);
            }
        }
    }

    /// Once all entries are visited: whether one that counted as admitted still does.
    pub fn upholds(&self) -> impl Fn(u64) -> bool {
        let needed = if self.index <= 1 { REPEATED } else { 1 };
        let open = [self.auth, self.alarms].map(|mut it| it.turn(Switch::Off, 0, needed));
        let all = || self.withdrawn.iter().chain(open.iter().flatten());
        let (mut starts, mut ends): (Vec<_>, Vec<_>) = all().map(|it| (it.start, it.end)).unzip();
        starts.sort_unstable();
        ends.sort_unstable();
        move |index| {
            starts.partition_point(|it| *it <= index) == ends.partition_point(|it| *it <= index)
        }
    }
}
