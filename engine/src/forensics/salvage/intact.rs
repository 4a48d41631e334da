//! Finds the newest records of some keys in a database without any sign of damage. That needs no
//! proofs, so unlike a merge it runs in parallel.

use super::{
    fate::NewestRecords,
    record::{START, has_hole, record},
};
use crate::{
    base::parallel,
    base::{limits::Limits, progress::Progress},
    formats::bolt::{Db, check::check, walk::Subtree},
    keyspace::mvcc::KeySpace,
    keyspace::schema::{RecordKey, Store},
};

/// The tree is split into this many parts for each thread.
const PARTS_PER_THREAD: usize = 64;

/// The history of an intact database.
pub(super) struct IntactHistory {
    pub last: RecordKey,
    /// The highest revision that a compaction can have reached; −1 if there was none.
    pub scheduled_compaction: i64,
}

/// Finds the newest record of each key in `newest`. Returns `None` and changes nothing if the
/// database may be damaged or the work was interrupted.
pub(super) fn read_if_intact<'a>(
    bytes: &'a [u8],
    newest: &mut NewestRecords,
    limits: Limits,
    progress: &dyn Progress,
) -> Option<IntactHistory> {
    let db = Db::from_bytes(bytes, limits).ok()?;
    if db.metas().slots.iter().any(Result::is_err) || !check(&db, progress).ok()?.is_empty() {
        return None;
    }

    let space = KeySpace::open(&Store::new(db)).ok()?;
    let scheduled_compaction = space.compact_revision();
    // A page from another commit looks intact, but makes the tree skip revisions.
    let follows = |last: RecordKey, next: RecordKey| {
        let (last, next) = (last.revision, next.revision);
        last.main <= scheduled_compaction.max(0)
            || (next.main, next.sub) == (last.main, last.sub + 1)
            || (next.main - 1, next.sub) == (last.main, 0)
    };
    let read_part = |part: &Subtree<'a>| {
        let (mut first, mut last, mut found) = (None, START, Vec::new());
        for leaf in part.leaves() {
            progress.go_on().ok()?;
            for item in leaf.inspect(|leaf| leaf.prefetch()).ok()?.items() {
                let (key, kv) = record(&item.ok()?)?;
                if !follows(last, key) || has_hole(bytes, kv.key) {
                    return None;
                }
                (first, last) = (first.or(Some(key)), key);
                found.extend(newest.contains_key(kv.key).then_some((kv.key, key)));
            }
        }
        Some((first?, last, found))
    };

    let parts = space.bucket()?.subtrees(rayon::current_num_threads() * PARTS_PER_THREAD);
    let parts: Vec<_> = parallel::map(&parts, read_part).into_iter().collect::<Option<_>>()?;
    let last = parts
        .iter()
        .try_fold(START, |before, (first, last, _)| follows(before, *first).then_some(*last))?;
    for (key, record_key) in parts.into_iter().flat_map(|(.., found)| found) {
        newest.get_mut(key).into_iter().for_each(|known| *known = Some(record_key));
    }
    Some(IntactHistory { last, scheduled_compaction })
}
