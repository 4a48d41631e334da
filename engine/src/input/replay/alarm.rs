//! Alarms, and which requests they make the server refuse.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use super::{Line, error::Error};
use crate::{
    formats::pb::{
        etcdserverpb::{AlarmMember, AlarmType},
        requestpb::{AlarmAction, AlarmRequest},
    },
    keyspace::schema::{Store, small},
};

/// The active alarms of a cluster, and the resulting restrictions.
#[derive(Clone, Debug)]
pub struct Alarms {
    line: Line,
    /// Active alarms: the kind and the member that raised it.
    active: BTreeSet<(i32, u64)>,
    /// How many members have raised each kind of alarm.
    counts: BTreeMap<i32, usize>,
    restrictions: Restrictions,
    changed: bool,
}

/// Which requests are refused, and whether permissions are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restrictions {
    /// Puts and lease grants are refused.
    pub no_space: bool,
    /// All requests for keys and leases are refused.
    pub corrupt: bool,
    pub permissions: Permissions,
}

/// Whether a server checks permissions. Up to 3.5.35, an alarm that is raised while the server runs
/// replaces that check with its own restriction, until an alarm is disarmed or the server restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permissions {
    Checked,
    Ignored,
    /// No file shows the patch release. A replay checks them, because a request that it refuses
    /// destroys nothing.
    CheckedSince3_5_36,
}

impl Restrictions {
    const NONE: Self = Self { no_space: false, corrupt: false, permissions: Permissions::Checked };

    pub fn checks_permissions(self) -> bool {
        self.permissions != Permissions::Ignored
    }
}

impl Alarms {
    /// Loads the alarms of a db, as a server does when it starts.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn load(store: &Store<'_>, line: Line) -> Result<Self, Error> {
        let active = super::error::require_intact(small::alarms(store)?)?;
        Ok(Self::new(line, active))
    }

    pub(super) fn new(line: Line, active: Vec<AlarmMember>) -> Self {
        let restrictions = Restrictions::NONE;
        let active = active
            .into_iter()
            .map(|raised| (raised.alarm, raised.member_id))
            .collect::<BTreeSet<_>>();
        let mut alarms =
            Self { line, active, counts: BTreeMap::new(), restrictions, changed: false };
        for (alarm, _) in &alarms.active {
            *alarms.counts.entry(*alarm).or_default() += 1;
        }
        alarms.restrictions = alarms.restrictions_at_boot();
        alarms
    }

    /// Resets the restrictions as if the member restarted with a server of `line`.
    pub(super) fn restart_as(&mut self, line: Line) {
        (self.line, self.restrictions) = (line, self.restrictions_at_boot());
    }

    /// The current restrictions.
    pub fn restrictions(&self) -> Restrictions {
        self.restrictions
    }

    /// The restrictions of a server that starts with the active alarms.
    pub(super) fn restrictions_at_boot(&self) -> Restrictions {
        Restrictions {
            no_space: self.count(AlarmType::Nospace as i32) > 0,
            corrupt: self.count(AlarmType::Corrupt as i32) > 0,
            permissions: Permissions::Checked,
        }
    }

    /// The number of members that have raised this kind of alarm.
    fn count(&self, alarm: i32) -> usize {
        self.counts.get(&alarm).copied().unwrap_or_default()
    }

    /// Raises or disarms an alarm. Source: etcd `apply.go` up to 3.5, `uber_applier.go` since 3.6.
    pub fn apply(&mut self, request: &AlarmRequest) {
        let (alarm, member) = (request.alarm, request.member_id);
        let before = self.count(alarm);
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Activate) if alarm != AlarmType::None as i32 => {
                if self.active.insert((alarm, member)) {
                    self.counts.insert(alarm, before.saturating_add(1));
                    self.changed = true;
                }
            }
            Ok(AlarmAction::Deactivate) => {
                if !self.active.remove(&(alarm, member)) {
                    return;
                }
                self.counts.insert(alarm, before.saturating_sub(1));
                self.changed = true;
            }
            _ => return,
        }

        if self.line >= Line::V3_6 {
            self.restrictions = self.restrictions_at_boot();
            return;
        }

        // Up to 3.5, the first alarm of a kind replaces all restrictions, and disarming the last
        // one of a kind lifts all of them.
        match (before, self.count(alarm)) {
            (0, 1) => {
                self.restrictions = Restrictions {
                    no_space: alarm == AlarmType::Nospace as i32,
                    corrupt: alarm == AlarmType::Corrupt as i32,
                    permissions: match self.line {
                        Line::V3_4 => Permissions::Ignored,
                        _ => Permissions::CheckedSince3_5_36,
                    },
                };
            }
            (1.., 0) => self.restrictions = Restrictions::NONE,
            _ => {}
        }
    }

    /// The new content of bucket `alarm`, or `None` if it has not changed.
    pub fn records(&self) -> Option<BTreeSet<Vec<u8>>> {
        let encode = |(alarm, member_id): &(i32, u64)| {
            AlarmMember { member_id: *member_id, alarm: *alarm }.encode_to_vec()
        };
        self.changed.then(|| self.active.iter().map(encode).collect::<BTreeSet<_>>())
    }
}

#[cfg(test)]
mod tests {
    use super::{Permissions::*, *};

    fn request(action: AlarmAction, member_id: u64, alarm: AlarmType) -> AlarmRequest {
        AlarmRequest { action: action.into(), member_id, alarm: alarm.into() }
    }

    fn restrictions(no_space: bool, corrupt: bool, permissions: Permissions) -> Restrictions {
        Restrictions { no_space, corrupt, permissions }
    }

    #[test]
    fn from_3_6_on_the_gate_is_what_the_alarms_say() {
        let mut alarms = Alarms::new(Line::V3_6, Vec::new());
        alarms.apply(&request(AlarmAction::Activate, 1, AlarmType::Corrupt));
        alarms.apply(&request(AlarmAction::Activate, 1, AlarmType::Nospace));
        assert_eq!(alarms.restrictions(), restrictions(true, true, Checked));
        alarms.apply(&request(AlarmAction::Deactivate, 1, AlarmType::Nospace));
        assert_eq!(alarms.restrictions(), restrictions(false, true, Checked));
    }

    #[test]
    fn up_to_3_5_the_newest_alarm_replaces_every_gate_and_disarming_opens_all() {
        let mut alarms = Alarms::new(Line::V3_5, Vec::new());
        alarms.apply(&request(AlarmAction::Activate, 1, AlarmType::Corrupt));
        assert_eq!(alarms.restrictions(), restrictions(false, true, CheckedSince3_5_36));
        alarms.apply(&request(AlarmAction::Activate, 1, AlarmType::Nospace));
        assert_eq!(alarms.restrictions(), restrictions(true, false, CheckedSince3_5_36));
        // A second member with the same alarm changes nothing.
        alarms.apply(&request(AlarmAction::Activate, 2, AlarmType::Nospace));
        alarms.apply(&request(AlarmAction::Deactivate, 1, AlarmType::Nospace));
        assert_eq!(alarms.restrictions(), restrictions(true, false, CheckedSince3_5_36));
        alarms.apply(&request(AlarmAction::Deactivate, 2, AlarmType::Nospace));
        assert_eq!(alarms.restrictions(), restrictions(false, false, Checked));
        assert_eq!(alarms.records().unwrap().len(), 1);
    }

    #[test]
    fn at_boot_alarms_keep_the_check_of_permissions() {
        let active = AlarmMember { member_id: 1, alarm: AlarmType::Nospace.into() };
        assert_eq!(
            Alarms::new(Line::V3_5, vec![active]).restrictions(),
            restrictions(true, false, Checked)
        );
    }

    #[test]
    fn no_alarm_and_repeats_change_nothing() {
        let mut alarms = Alarms::new(Line::V3_5, Vec::new());
        alarms.apply(&request(AlarmAction::Activate, 1, AlarmType::None));
        alarms.apply(&request(AlarmAction::Deactivate, 1, AlarmType::Corrupt));
        alarms.apply(&request(AlarmAction::Get, 1, AlarmType::Corrupt));
        assert_eq!(
            (alarms.restrictions(), alarms.records()),
            (restrictions(false, false, Checked), None)
        );
    }
}
