//! Compares the key space of an earlier db with that of a later one, whatever each has compacted.

use std::collections::BTreeSet;

use super::{line::MAX_LISTED, stored::Stored, subjects::Subject};
use crate::{
    base::parallel,
    base::progress::Progress,
    formats::{
        bolt::{self, Item},
        pb::wire::KeyValueRef,
    },
    keyspace::mvcc::{Error, KeyIndex, Record, is_readable as is_client_key},
    keyspace::schema::bucket,
};

/// People choose a multiple of this as a large bump, and no accident gives one.
const ROUND: i64 = 1_000_000;

/// What two key spaces share, and where they contradict each other.
#[derive(Default)]
pub struct Compared<'a> {
    /// Number of equal records.
    pub equal_records: u64,
    /// Number of other keys with the same `create_revision`.
    pub creations: u64,
    /// The newest revision among both.
    pub newest_shared: i64,
    /// The last revision that a bump gave the earlier db.
    pub own_bump: Option<i64>,
    /// If a bump lies between them, the revision of the restored backup, as far as a round bump shows it.
    pub restored_revision: Option<i64>,
    /// The revision that this bump gave.
    pub bumped_revision: Option<i64>,
    /// The keys that contradict.
    pub differing_keys: BTreeSet<&'a [u8]>,
    /// The first records that contradict.
    pub disputed: BTreeSet<Subject>,
    /// The lowest revision that contradicts.
    pub first_difference: Option<i64>,
    /// Whether more differs than the value of a record.
    pub is_forked: bool,
}

/// The first revision from `last` on to which a round bump fits that gave `bumped`.
pub fn restored_revision_for(last: i64, bumped: i64) -> i64 {
    last + (bumped - last) % ROUND
}

impl<'a> Compared<'a> {
    /// Compares `old`, up to revision `to`, with `new`.
    pub fn of(
        (old, to): (&Stored<'a>, i64),
        new: &Stored<'a>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut found = Self::default();
        if !found.histories((old, to), new, progress)?
            && old.compacted <= to.max(old.space.last_record())
        {
            found.live_keys((old, to), new, progress)?;
        }
        found.differing_keys.retain(|key| is_client_key(key));
        Ok(found)
    }

    fn dispute(&mut self, record: &Record<'a>, other: Option<KeyValueRef<'_>>) {
        let main = record.key.revision.main;
        self.differing_keys.insert(record.kv.key);
        self.first_difference = Some(self.first_difference.map_or(main, |first| first.min(main)));
        self.is_forked |=
            other.is_none_or(|other| KeyValueRef { value: other.value, ..record.kv } != other);
        if self.disputed.len() < MAX_LISTED {
            self.disputed.insert((bucket::KEY, record.key.encode()));
        }
    }

    /// Compares record by record. Returns whether both have the same revisions, so that nothing else can differ.
    fn histories(
        &mut self,
        (old, to): (&Stored<'a>, i64),
        new: &Stored<'a>,
        progress: &dyn Progress,
    ) -> Result<bool, Error> {
        let main = |item: &Item<'_>| Record::key_of(item).map(|key| key.revision.main);
        let (mut is_same, mut last) = (new.compacted <= to, 1);
        for (pair, is_equal) in pairs(old, new) {
            progress.go_on()?;
            let pair = pair?;
            let Some(next) = pair.0.or(pair.1) else { break };
            let revision = main(&next)?;
            // A bump leaves an empty record, and marks its revision as compacted.
            let is_bump = next.value.is_empty();
            match pair {
                _ if revision > to.min(new.revision).max(new.compacted) => break,
                (None, Some(_)) if revision > to && is_bump => {
                    (self.restored_revision, self.bumped_revision) =
                        (Some(restored_revision_for(last, revision)), Some(revision));
                    break;
                }
                _ if revision > to => {}
                _ if is_equal => {
                    (self.equal_records, self.newest_shared) = (self.equal_records + 1, revision);
                }
                (Some(one), Some(other)) => {
                    self.dispute(&Record::decode(&one)?, Some(Record::decode(&other)?.kv))
                }
                (Some(_), None) if revision <= new.compacted => is_same = false,
                (None, Some(_)) if revision <= old.compacted => is_same = false,
                _ => self.dispute(&Record::decode(&next)?, None),
            }
            if pair.0.is_some() {
                self.own_bump = (is_bump && revision <= to).then_some(revision).or(self.own_bump);
            }
            if pair.1.is_some() {
                last = revision;
            }
        }
        Ok(is_same)
    }

    /// Compares the keys that a compaction has left. Each shows when it was created, and how often it changed since.
    fn live_keys(
        &mut self,
        (old, to): (&Stored<'a>, i64),
        new: &Stored<'a>,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        // If `old` is ahead, it takes the role of the later one.
        let (old, to, new) =
            if to > new.revision { (new, new.revision, old) } else { (old, to, new) };
        let then = KeyIndex::build(old.space.bucket(), to, progress)?;
        let now = KeyIndex::build(new.space.bucket(), to.max(new.compacted), progress)?;
        each_live(&now, |record| {
            let kv = record.kv;
            if kv.create_revision > to {
                return Ok(());
            }
            let earlier = then.get(kv.key)?.map(|it| it.kv);
            let leads_here = |it: KeyValueRef<'_>| {
                kv.mod_revision > to
                    && it.create_revision == kv.create_revision
                    && it.version < kv.version
            };
            if earlier.is_some_and(leads_here) {
                (self.creations, self.newest_shared) =
                    (self.creations + 1, self.newest_shared.max(kv.create_revision));
            } else if earlier.map(|it| old.space.form().comparable(it))
                != Some(new.space.form().comparable(kv))
            {
                self.dispute(record, earlier);
            }
            Ok(())
        })?;
        let is_at_bump =
            self.restored_revision == Some(to) && restored_revision_for(to, new.compacted) == to;
        if new.compacted > to
            && !(is_at_bump
                && now.get(b"")?.is_some_and(|it| it.key.revision.main == new.compacted))
        {
            return Ok(());
        }
        each_live(&then, |record| {
            if now.get(record.kv.key)?.is_none() {
                self.dispute(record, None);
            }
            Ok(())
        })
    }
}

/// What the earlier and the later db have under one revision.
type Pair<'a> = Result<(Option<Item<'a>>, Option<Item<'a>>), bolt::Error>;

/// The records of both in order, and whether the two are equal. That reads every value, so all threads work it out in batches.
fn pairs<'a>(old: &Stored<'a>, new: &Stored<'a>) -> impl Iterator<Item = (Pair<'a>, bool)> {
    const BATCH: usize = 4096;
    let (mut left, mut right) = (old.items().peekable(), new.items().peekable());
    let mut merged = std::iter::from_fn(move || -> Option<Pair<'a>> {
        // An error has no key, and so comes first.
        let key = |item: &Result<Item<'a>, _>| item.as_ref().ok().map(|item| item.key);
        let next = left.peek().into_iter().chain(right.peek()).map(key).min()?;
        let [one, other] =
            [&mut left, &mut right].map(|it| it.next_if(|it| key(it) == next).transpose());
        Some(one.and_then(|one| Ok((one, other?))))
    });
    let (form, new_form) = (old.space.form(), new.space.form());
    let is_equal = move |pair: &Pair<'a>| match pair {
        Ok((Some(one), Some(other))) => form.is_same(one.value, (new_form, other.value)),
        _ => false,
    };
    let batches = std::iter::from_fn(move || {
        let batch = Vec::from_iter(merged.by_ref().take(BATCH));
        let equal = parallel::map(&batch, is_equal);
        (!batch.is_empty()).then(|| batch.into_iter().zip(equal))
    });
    batches.flatten()
}

pub fn each_live<'a>(
    index: &KeyIndex<'a>,
    mut visit: impl FnMut(&Record<'a>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut result = Ok(());
    index.for_each_live(|record| {
        if result.is_ok() && is_client_key(record.kv.key) {
            result = visit(record);
        }
    })?;
    result
}
