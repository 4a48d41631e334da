//! Holds the effect of an entry against the records that the dbs have of one transaction.

use super::{
    effects::{Effect, Known, explains},
    slot::{Body, DENSE, Doubt, Slot, missing_at, within},
};
use crate::{
    base::collections::map_of,
    forensics::salvage::before,
    formats::pb::{requestpb::InternalRaftRequest, wire::KeyValueRef},
};

/// The records of a transaction, in order.
#[derive(Clone)]
pub(super) struct Made<'a> {
    pub records: Vec<Slot<'a>>,
    /// Whether they leave the right keys, but may have other deletions than the server wrote.
    pub is_rough: bool,
}

impl Made<'_> {
    pub fn equals(&self, other: &Self) -> bool {
        let (own, theirs) = (self.records.iter(), other.records.iter());
        own.map(|it| (it.kv(), it.doubt)).eq(theirs.map(|it| (it.kv(), it.doubt)))
    }
}

/// The transaction `main` in the dbs.
pub(super) struct Stored<'s, 'a> {
    pub slots: &'s [Slot<'a>],
    pub main: i64,
    /// Whether the log may overrule the value of a record that looks intact.
    pub corrects: bool,
}

impl<'a> Stored<'_, 'a> {
    /// Returns `None` if `effect` cannot be this transaction.
    pub fn made(
        &self,
        effect: Effect<'a>,
        request: &InternalRaftRequest,
        known: &Known<'a>,
    ) -> Option<Made<'a>> {
        let Self { slots, main, .. } = *self;
        let own = within(slots, main - 1, main);
        let missing =
            own.iter().map(|slot| slot.after).fold(missing_at(slots, before(main)), i64::max);
        let is_vague = effect.is_open
            || (effect.records.len() > 1
                && effect.records.iter().any(|(_, is_certain)| !is_certain));
        let mut held = map_of(own.iter().filter_map(|slot| Some((slot.kv()?.key, slot))));
        let mut free = own.last().map_or(0, |last| last.at.sub + 1)..;
        let mut records = Vec::new();
        for (mut logged, is_certain) in effect.records {
            let key = logged.kv()?.key;
            // Damage can change the key too.
            let in_place = own
                .binary_search_by_key(&logged.at, |slot| slot.at)
                .ok()
                .and_then(|at| own.get(at));
            let shaky = in_place.filter(|slot| slot.is_shaky() && !is_vague).and_then(Slot::kv);
            if let Some(stored) = held.remove(key).or_else(|| held.remove(shaky?.key)) {
                records.push(
                    self.confirmed(stored, logged)
                        .filter(|it| is_vague || Some(it.at) == in_place.map(|it| it.at))?,
                );
                continue;
            }
            logged.dead_by = if is_vague { missing } else { missing_at(slots, logged.at) };
            let is_kept = known.latest(key).is_some_and(|old| old.alive_at >= main);
            if logged.dead_by >= main && !is_kept && (is_vague || in_place.is_none()) {
                logged.at.sub = if is_vague { free.next()? } else { logged.at.sub };
                records.push(logged);
            } else if is_certain {
                return None;
            }
        }
        for stored in held.into_values() {
            let is_unseen =
                effect.is_open && stored.tombstone && explains(request, true, &stored.kv()?);
            records.push(is_unseen.then(|| Slot { after: DENSE, ..stored.clone() })?);
        }
        records.sort_by_key(|slot| slot.at);
        (effect.is_open || !records.is_empty())
            .then_some(Made { records, is_rough: is_vague && missing != DENSE })
    }

    /// The record that a db has, with what the checksum of the log proves about it.
    fn confirmed(&self, stored: &Slot<'a>, logged: Slot<'a>) -> Option<Slot<'a>> {
        let (found, mut right) = (stored.kv()?, logged.kv()?);
        let slot = (stored.tombstone == logged.tombstone)
            .then(|| Slot { after: DENSE, ..stored.clone() })?;
        match logged.doubt {
            Some(Doubt::Guessed) => return Some(slot),
            Some(_) => {
                (right.create_revision, right.version) = (found.create_revision, found.version)
            }
            None => {}
        }
        // Copies can also differ in their versions, which no entry has.
        let is_open = logged.doubt.is_some() && found == right && stored.doubt != Some(Doubt::Torn);
        let slot = Slot { doubt: stored.doubt.filter(|_| is_open).map(|_| Doubt::Version), ..slot };
        let is_damage =
            (found.key.len(), found.value.len()) == (right.key.len(), right.value.len());
        let may_correct = match stored.doubt {
            _ if stored.is_contested => true,
            Some(Doubt::Discredited) => self.corrects,
            doubt => {
                (self.corrects || doubt.is_some())
                    && KeyValueRef { value: right.value, lease: right.lease, ..found } == right
            }
        };
        match found == right {
            true => Some(slot),
            false => (is_damage && may_correct).then(|| Slot {
                body: Body::Logged(Box::new(right)),
                copies: 0,
                ..slot
            }),
        }
    }
}
