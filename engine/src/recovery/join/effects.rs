//! What an entry can have written, in a key space that is only partly known.

use std::collections::{BTreeMap, BTreeSet};

use super::slot::{Body, DENSE, Doubt, Slot, last_before, within};
use crate::{
    formats::pb::{
        entry::Decoded,
        kvpb::{Compare, CompareTarget, PutRequest},
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::{Request, TxnId, TxnRequest},
        wire::{EntryRef, KeyValueRef},
        writes::demanded,
    },
    input::replay::{
        kv::{Condition, Interval},
        matching::writes::{is_plain, keeps},
    },
    keyspace::schema::Revision,
};

/// Each nested transaction can double the ways through a request.
const MOST_TXNS: usize = 6;

pub(super) fn request(entry: &EntryRef<'_>) -> Option<InternalRaftRequest> {
    match Decoded::new(entry.r#type.unwrap_or_default(), entry.data) {
        Decoded::Request(request) => Some(*request),
        _ => None,
    }
}

/// Whether a server that admits `request` makes a revision.
pub(super) fn is_certain(request: &InternalRaftRequest) -> bool {
    request
        .txn
        .iter()
        .flat_map(TxnRequest::iter)
        .all(|(.., it)| it.compare.is_empty() && it.failure.is_empty())
        && request.writes().any(|write| matches!(write, KeyWrite::Put(put) if is_plain(put)))
}

/// Whether `request` needs a lease that is not known to exist, an old record, or an old revision.
pub(super) fn may_fail(request: &InternalRaftRequest, has_lease: impl Fn(i64) -> bool) -> bool {
    let needs = |put: &PutRequest| keeps(put) || (put.lease != 0 && !has_lease(put.lease));
    let mut ops = request.txn.iter().flat_map(TxnRequest::iter).flat_map(|(.., txn)| txn.ops());
    request.writes().any(|write| matches!(write, KeyWrite::Put(put) if needs(put)))
        || ops.any(|op| matches!(&op.request, Some(Request::Range(range)) if range.revision != 0))
}

/// Whether `request` can have written this record.
pub(super) fn explains(
    request: &InternalRaftRequest,
    tombstone: bool,
    kv: &KeyValueRef<'_>,
) -> bool {
    let is_its = |write: KeyWrite<'_>| match write {
        KeyWrite::Put(put) => {
            !tombstone && put.key == kv.key && (put.ignore_value || put.value == kv.value)
        }
        KeyWrite::Delete(it) => tombstone && Interval::new(&it.key, &it.range_end).contains(kv.key),
    };
    request.writes().any(is_its) || (tombstone && request.lease_revoke.is_some())
}

/// The changes on one way through a request.
#[derive(Default)]
pub(super) struct Effect<'a> {
    /// Each record, and whether this way certainly writes it.
    pub records: Vec<(Slot<'a>, bool)>,
    /// Whether it may also delete keys of which nothing is known.
    pub is_open: bool,
    /// Whether it changes anything that is known.
    pub is_likely: bool,
}

/// The history up to some revision.
#[derive(Default)]
pub(super) struct Known<'a> {
    pub slots: Vec<Slot<'a>>,
    /// For each slot, the one that its key had before.
    previous: Vec<Option<usize>>,
    latest: BTreeMap<&'a [u8], usize>,
    /// The keys that each lease ever had.
    leased: BTreeMap<i64, BTreeSet<&'a [u8]>>,
    /// The last transaction of which a record may be missing.
    blind_to: i64,
    /// From this revision on, no missing record is live.
    complete_from: i64,
}

impl<'a> Known<'a> {
    pub fn push(&mut self, slot: Slot<'a>) {
        if let Some(last) = self.slots.last().filter(|last| last.after != DENSE) {
            (self.blind_to, self.complete_from) =
                (last_before(slot.at), self.complete_from.max(last.after));
        }
        let kv = slot.kv();
        if let Some(kv) = kv.filter(|kv| kv.lease != 0) {
            self.leased.entry(kv.lease).or_default().insert(kv.key);
        }
        self.previous.push(kv.and_then(|kv| self.latest.insert(kv.key, self.slots.len())));
        self.slots.push(slot);
    }

    /// Takes back the slots from `count` on. Nothing may be missing before or between them.
    pub fn truncate(&mut self, count: usize) {
        for (slot, previous) in self.slots.drain(count..).zip(self.previous.drain(count..)).rev() {
            match slot.kv().map(|kv| (kv.key, previous)) {
                Some((key, Some(previous))) => self.latest.insert(key, previous),
                Some((key, None)) => self.latest.remove(key),
                None => None,
            };
        }
    }

    pub fn latest(&self, key: &[u8]) -> Option<&Slot<'a>> {
        self.slots.get(*self.latest.get(key)?)
    }

    /// The live record of `key` before the transaction `main`, and whether that is certain.
    fn get(&self, key: &[u8], main: i64) -> (Option<&Slot<'a>>, bool) {
        let latest = self.latest(key);
        let live = latest.filter(|slot| !slot.tombstone && slot.dead_by >= main);
        let is_current = latest
            .is_some_and(|slot| slot.alive_at >= self.blind_to && slot.doubt <= Some(Doubt::Torn));
        let is_guess = latest.is_some_and(|slot| {
            slot.doubt > Some(Doubt::Torn)
                && (slot.dead_by >= main || slot.doubt != Some(Doubt::Outdated))
        });
        (live, !is_guess && (is_current || (live.is_none() && self.complete_from < main)))
    }

    /// Whether `compare` is likely to hold, and whether that is certain.
    fn holds(&self, compare: &Compare, main: i64) -> (bool, bool) {
        let Some(key) = Interval::new(&compare.key, &compare.range_end).single() else {
            return (true, false);
        };
        let (condition, (live, is_sure)) = (Condition::new(compare), self.get(key, main));
        let holds = live
            .and_then(Slot::kv)
            .map_or_else(|| condition.holds_for_nothing(), |kv| condition.holds_for(&kv));
        if is_sure {
            return (
                holds,
                compare.target == CompareTarget::Mod as i32
                    || live.is_none_or(|slot| slot.doubt.is_none()),
            );
        }
        let Some(named) = demanded(compare).filter(|named| *named > 0) else {
            return (holds, false);
        };
        // The client may have read a record that is missing, but none before the key's last known one.
        let later = self.latest(key).filter(|slot| slot.at.main > named);
        let is_missing = later.is_none()
            && (2..main).contains(&named)
            && !within(&self.slots, named - 1, named).iter().any(Slot::is_record);
        (
            holds || is_missing,
            !(2..main).contains(&named)
                || later.is_some_and(|slot| slot.doubt <= Some(Doubt::Torn)),
        )
    }

    /// The writes on each way through the transaction `id`, the likeliest first.
    fn ways<'r>(
        &self,
        all: &'r TxnRequest,
        holder: TxnId,
        id: TxnId,
        main: i64,
    ) -> Vec<Vec<KeyWrite<'r>>> {
        let txn =
            if id == TxnId::OUTERMOST { Some(all.outermost()) } else { all.nested(holder, id) };
        let Some(txn) = txn else { return vec![Vec::new()] };
        let results = Vec::from_iter(txn.compare.iter().map(|compare| self.holds(compare, main)));
        let succeeds = results.iter().all(|(holds, _)| *holds);
        let is_sure =
            results.contains(&(false, true)) || results.iter().all(|(_, is_sure)| *is_sure);
        let branch = |success: bool| {
            txn.branch(success).iter().fold(vec![Vec::new()], |mut ways, op| {
                let write = match &op.request {
                    Some(Request::Put(put)) => KeyWrite::Put(put),
                    Some(Request::DeleteRange(delete)) => KeyWrite::Delete(delete),
                    Some(Request::Txn(nested)) if *nested > id => {
                        let inner = self.ways(all, id, *nested, main);
                        let longer = ways
                            .iter()
                            .flat_map(|way| inner.iter().map(|more| [&way[..], more].concat()));
                        return longer.collect();
                    }
                    _ => return ways,
                };
                ways.iter_mut().for_each(|way| way.push(write));
                ways
            })
        };
        std::iter::once(succeeds).chain((!is_sure).then_some(!succeeds)).flat_map(branch).collect()
    }

    /// The possible effects of `request` as the transaction `main`, or `None` if there are too many. `data` is its entry.
    pub fn effects(
        &self,
        request: &InternalRaftRequest,
        data: &'a [u8],
        main: i64,
    ) -> Option<Vec<Effect<'a>>> {
        let ways = match &request.txn {
            Some(txn) if txn.count() > MOST_TXNS => return None,
            Some(txn) => self.ways(txn, TxnId::OUTERMOST, TxnId::OUTERMOST, main),
            None => vec![request.writes().collect()],
        };
        let effect = |way: Vec<KeyWrite<'_>>| {
            let mut making = Making {
                known: self,
                data,
                main,
                effect: Effect::default(),
                seen: BTreeSet::new(),
            };
            for write in way {
                match write {
                    KeyWrite::Put(put) => making.put(put)?,
                    KeyWrite::Delete(it) => making.delete(Interval::new(&it.key, &it.range_end))?,
                }
            }
            request.lease_revoke.iter().for_each(|revoke| making.revoke(revoke.id));
            Some(making.effect)
        };
        ways.into_iter().map(effect).collect()
    }
}

struct Making<'k, 'a> {
    known: &'k Known<'a>,
    data: &'a [u8],
    main: i64,
    effect: Effect<'a>,
    seen: BTreeSet<&'a [u8]>,
}

impl<'a> Making<'_, 'a> {
    /// The same bytes in the log's file, so that the values of a whole log need no memory.
    fn in_log(&self, bytes: &[u8]) -> Option<&'a [u8]> {
        self.data.get(memchr::memmem::find(self.data, bytes)?..)?.get(..bytes.len())
    }

    fn add(&mut self, kv: KeyValueRef<'a>, doubt: Option<Doubt>, is_certain: bool) {
        let at = Revision { main: self.main, sub: self.effect.records.len() as i64 };
        let (tombstone, body) = (kv.version == 0, Body::Logged(Box::new(kv)));
        self.effect.is_likely |= !tombstone || self.known.get(kv.key, self.main).0.is_some();
        if self.seen.insert(kv.key) || !tombstone {
            self.effect
                .records
                .push((Slot { tombstone, body, doubt, ..Slot::mark(at, DENSE) }, is_certain));
        }
    }

    fn put(&mut self, put: &PutRequest) -> Option<()> {
        let (live, is_sure) = self.known.get(&put.key, self.main);
        let (old, doubt) = (live.and_then(Slot::kv), live.and_then(|slot| slot.doubt));
        let kv = KeyValueRef {
            key: self.in_log(&put.key)?,
            value: old
                .filter(|_| put.ignore_value)
                .map(|old| old.value)
                .or_else(|| self.in_log(&put.value))?,
            lease: old.filter(|_| put.ignore_lease).map_or(put.lease, |old| old.lease),
            create_revision: old.map_or(self.main, |old| old.create_revision),
            mod_revision: self.main,
            version: old.map_or(1, |old| old.version.saturating_add(1)),
        };
        let doubt = match doubt {
            _ if keeps(put) && !(is_sure && old.is_some() && doubt <= Some(Doubt::Version)) => {
                Some(Doubt::Guessed)
            }
            None | Some(Doubt::Torn) if is_sure => None,
            _ => Some(Doubt::Version),
        };
        self.add(kv, doubt, true);
        Some(())
    }

    fn delete(&mut self, keys: Interval<'_>) -> Option<()> {
        let known = self.known;
        let named = match keys.single() {
            Some(key) => vec![self.in_log(key)?],
            None => {
                self.effect.is_open |= known.complete_from >= self.main;
                let later = known.latest.range(self.in_log(keys.from())?..).map(|(key, _)| *key);
                later.take_while(|key| keys.contains(key)).collect()
            }
        };
        for key in named {
            let (live, is_sure) = known.get(key, self.main);
            if live.is_some() || !is_sure {
                self.add(KeyValueRef { key, ..KeyValueRef::default() }, None, is_sure);
            }
        }
        Some(())
    }

    fn revoke(&mut self, lease: i64) {
        let known = self.known;
        self.effect.is_open |= known.complete_from >= self.main;
        for key in known.leased.get(&lease).into_iter().flatten() {
            let (live, is_sure) = known.get(key, self.main);
            if live.and_then(Slot::kv).is_some_and(|kv| kv.lease == lease) {
                // A missing record may have given the key another lease.
                let doubt = (!is_sure).then_some(Doubt::Outdated);
                self.add(KeyValueRef { key, ..KeyValueRef::default() }, doubt, is_sure);
            }
        }
    }
}
