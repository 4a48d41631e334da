//! Finds the keys of an earlier db that the state lacks, although no entry can have deleted them.
//!
//! This needs no outcome of any request, so it also holds where servers may have refused some.

use std::collections::{BTreeMap, BTreeSet};

use super::{align::deletes, log_entries::request, records::each_live, stored::Stored};
use crate::{
    base::collections::CollectTree,
    base::progress::Progress,
    formats::bolt::Bucket,
    formats::pb::{requestpb::KeyWrite, wire::EntryRef},
    keyspace::mvcc::{Error, KeyIndex, Record},
};

/// The keys that `old` has at revision `to`, and that are gone in `new`. Unless `entries` are all that lie between them, only keys
/// count whose place in `new` is an emptied leaf.
pub fn vanished<'a>(
    (old, to): (&Stored<'a>, i64),
    (entries, is_whole): (&[EntryRef<'_>], bool),
    new: &Stored<'a>,
    progress: &dyn Progress,
) -> Result<BTreeSet<Vec<u8>>, Error> {
    let spans = if is_whole { vec![(0, i64::MAX)] } else { emptied(new)? };
    if spans.is_empty() {
        return Ok(BTreeSet::new());
    }
    let now = KeyIndex::build(new.space.bucket(), i64::MAX, progress)?;
    let mut gone = BTreeMap::new();
    each_live(&KeyIndex::build(old.space.bucket(), to, progress)?, |Record { kv, .. }| {
        let span = spans.get(spans.partition_point(|(_, last)| *last < kv.mod_revision));
        if span.is_some_and(|(first, _)| *first <= kv.mod_revision) && now.get(kv.key)?.is_none() {
            gone.insert(kv.key.to_vec(), vec![kv.lease]);
        }
        Ok(())
    })?;
    let mut revoked = BTreeSet::new();
    for request in entries.iter().filter_map(request) {
        progress.go_on()?;
        revoked.extend(request.lease_revoke.as_ref().map(|it| it.id).filter(|id| *id != 0));
        for write in request.writes() {
            match write {
                KeyWrite::Put(put) => {
                    gone.get_mut(&put.key).into_iter().for_each(|leases| leases.push(put.lease))
                }
                KeyWrite::Delete(delete) => {
                    let keys = gone.range(delete.key.clone()..).map(|(key, _)| key.clone());
                    for key in Vec::from_iter(keys.take_while(|key| deletes(delete, key))) {
                        gone.remove(&key);
                    }
                }
            }
        }
    }
    gone.retain(|_, leases| !leases.iter().any(|id| revoked.contains(id)));
    Ok(gone.into_keys().collect_set())
}

/// The revisions on both sides of each leaf without records. bbolt never keeps such a leaf beside others.
fn emptied(db: &Stored<'_>) -> Result<Vec<(i64, i64)>, Error> {
    let (mut spans, mut before, mut is_open) = (Vec::new(), 0, false);
    for leaf in db.space.bucket().map(Bucket::leaves).into_iter().flatten() {
        let leaf = leaf?;
        let main = |at: usize| Ok::<_, Error>(Record::key_of(&leaf.item(at)?)?.revision.main);
        let Some(last) = leaf.count().checked_sub(1) else {
            is_open = true;
            continue;
        };
        if std::mem::take(&mut is_open) {
            spans.push((before, main(0)?));
        }
        before = main(last)?;
    }
    spans.extend((is_open && before > 0).then_some((before, i64::MAX)));
    Ok(spans)
}
