//! Determines which requests in a log were *admitted*, which means that they passed the checks of
//! permissions and alarms. Only the settings after the last entry are known, so the log is read
//! backwards.

use std::{collections::BTreeSet, ops::Range};

use crate::{
    formats::pb::requestpb::{AlarmAction, InternalRaftRequest},
    input::replay::{auth::Auth, kv::KeyValues},
    keyspace::mvcc::Error,
    keyspace::schema::{Store, auth, small::alarms},
};

/// How many stored puts prove admission in a log that starts at entry 1. After a restore, a client
/// may repeat its setup in vain. Then a few refused puts equal records of the backup.
const CONFIRMING_PUTS: usize = 8;

/// The state of authentication or of the alarms at the visited entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Switch {
    Off,
    MayBeOn,
    /// The later entry `index` has switched it on, so it is assumed to be off here, although it may
    /// have been on already. The db has `stored` of the puts before that entry, which confirm the
    /// assumption.
    Before {
        index: u64,
        stored: usize,
    },
}

impl Switch {
    /// Changes to `next` at the entry `entry_index`. If that ends an assumption which fewer than
    /// `needed` puts have confirmed, returns the entries that counted as admitted because of it.
    fn change_to(&mut self, next: Self, entry_index: u64, needed: usize) -> Option<Range<u64>> {
        match std::mem::replace(self, next) {
            Self::Before { index, stored } if stored < needed => Some(entry_index..index),
            _ => None,
        }
    }

    /// Moves back over an entry that may switch this on or off. Returns the entries whose admission
    /// is withdrawn.
    fn step_back(
        &mut self,
        entry_index: u64,
        switches_on: bool,
        switches_off: bool,
    ) -> Option<Range<u64>> {
        match *self {
            _ if switches_off => self.change_to(Self::MayBeOn, entry_index, 1),
            Self::MayBeOn | Self::Before { .. } if switches_on => self.change_to(
                Self::Before { index: entry_index, stored: 0 },
                entry_index,
                usize::MAX,
            ),
            _ => None,
        }
    }
}

/// Tracks authentication and alarms while a log is read backwards.
pub(super) struct Admission {
    auth: Switch,
    alarms: Switch,
    /// The alarms that the db has or a visited entry disarms, unless an older visited one raises
    /// them. Each is given by its member and its type.
    older_alarms: BTreeSet<(u64, i32)>,
    /// The users and roles of the db.
    users: Option<Auth>,
    no_keys: KeyValues<'static>,
    /// The entry that was visited last.
    index: u64,
    /// Entries that counted as admitted, until an earlier one showed that they may not be.
    withdrawn: Vec<Range<u64>>,
}

impl Admission {
    /// Starts after the last entry, with the settings in `store`.
    pub fn new(store: &Store<'_>) -> Result<Self, Error> {
        let switch = |is_on| if is_on { Switch::MayBeOn } else { Switch::Off };
        let active = alarms(store)?.records;
        Ok(Self {
            auth: switch(auth::enabled(store)?),
            alarms: switch(!active.is_empty()),
            older_alarms: active.iter().map(|it| (it.member_id, it.alarm)).collect(),
            users: Auth::load(store).ok(),
            no_keys: KeyValues::empty()?,
            index: u64::MAX,
            withdrawn: Vec::new(),
        })
    }

    /// Whether admission rests on an assumption. While it does, no entry may be skipped.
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

        if let Some(request) = &request.alarm {
            let alarm = (request.member_id, request.alarm);
            let [raises, disarms] = [AlarmAction::Activate, AlarmAction::Deactivate]
                .map(|action| request.action == action as i32);
            if raises {
                self.older_alarms.remove(&alarm);
            }
            self.older_alarms.extend(disarms.then_some(alarm));
            let raises_first = raises && self.older_alarms.is_empty();
            self.withdrawn.extend(self.alarms.step_back(index, raises_first, disarms));
        }
        self.withdrawn.extend(self.auth.step_back(
            index,
            request.auth_enable.is_some(),
            request.auth_disable.is_some(),
        ));

        // A server only names the user while authentication is on.
        if self.auth != Switch::Off
            && request.header.as_ref().is_some_and(|it| !it.username.is_empty())
        {
            self.withdrawn.extend(self.auth.change_to(Switch::MayBeOn, index, usize::MAX));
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

    /// Returns a function that tells whether an entry that counted as admitted still does. Call
    /// this after all entries have been visited.
    pub fn still_admitted(&self) -> impl Fn(u64) -> bool {
        let needed = if self.index <= 1 { CONFIRMING_PUTS } else { 1 };
        let unconfirmed =
            [self.auth, self.alarms].map(|mut it| it.change_to(Switch::Off, 0, needed));
        let ranges = || self.withdrawn.iter().chain(unconfirmed.iter().flatten());
        let (mut starts, mut ends): (Vec<_>, Vec<_>) =
            ranges().map(|it| (it.start, it.end)).unzip();
        starts.sort_unstable();
        ends.sort_unstable();

        // An entry is in no withdrawn range if every range that starts by then has also ended.
        move |index| {
            starts.partition_point(|it| *it <= index) == ends.partition_point(|it| *it <= index)
        }
    }
}
