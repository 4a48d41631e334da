//! Finds the periods in which an alarm was active.

use super::super::{
    EventKind,
    candidate::Candidate,
    entries::{Content, Entry, MemberNames},
};
use crate::{
    base::ids::MemberId,
    formats::pb::etcdserverpb::AlarmType,
    jobs::Input,
    keyspace::schema::{Store, small},
};

const WEIGHT: u32 = 300;

pub(super) fn find(input: &Input, entries: &[Entry]) -> Vec<Candidate> {
    let stored = input.database().ok().and_then(|db| small::alarms(&Store::new(db)).ok());
    let stored = stored.map(|listed| listed.records).unwrap_or_default();

    let mut candidates = Vec::new();
    for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
        let of_alarm = Vec::from_iter(entries.iter().filter_map(|entry| match entry.content {
            Content::Alarm { alarm: own, is_raised, .. } if own == alarm => {
                Some((entry, is_raised))
            }
            _ => None,
        }));
        let active = stored.iter().find(|it| it.alarm == alarm as i32);
        // A member repeats its request until it sees the alarm, and each member has its own.
        let periods = Vec::from_iter(of_alarm.chunk_by(|earlier, later| earlier.1 || !later.1));
        for (number, period) in (1..).zip(&periods) {
            let is_active = number == periods.len() && active.is_some();
            let was_disarmed = !is_active && period.last().is_some_and(|(_, is_raised)| !is_raised);
            let count = if was_disarmed { period.len() } else { 1 };
            let entries = Vec::from_iter(period.iter().take(count).map(|(entry, _)| *entry));
            candidates.extend(of_period(&entries, was_disarmed));
        }

        if let Some(active) = active.filter(|_| periods.is_empty()) {
            let member = MemberNames::of(input).member(MemberId(active.member_id));
            let alarm = alarm.name().to_owned();
            let kind = EventKind::Alarm { alarm, member, was_raised: false, was_disarmed: false };
            candidates.push(Candidate::new(kind, WEIGHT));
        }
    }
    candidates
}

fn of_period(entries: &[&Entry], was_disarmed: bool) -> Option<Candidate> {
    let first = entries.first()?;
    let Content::Alarm { alarm, member, is_raised, largest } = &first.content else { return None };
    let (alarm, member) = (alarm.name().to_owned(), member.clone());
    let kind = EventKind::Alarm { alarm, member, was_raised: *is_raised, was_disarmed };
    // A server raises an alarm under root's name.
    let candidate = Candidate { users: Vec::new(), ..Candidate::of_entries(kind, WEIGHT, entries) };
    Some(match largest {
        Some(keys) => candidate.selecting(keys.clone(), 1..=first.request),
        None => candidate,
    })
}
