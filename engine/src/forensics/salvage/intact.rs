//! Finds the newest records of some keys in a database without any sign of damage. That needs no proofs, so unlike a
//! merge it runs in parallel.

use super::{
    fate::Newest,
    record::{START, has_hole, record},
};
use crate::{
    base::parallel,
    base::{limits::Limits, progress::Progress},
    formats::bolt::{Db, check::check, walk::Subtree},
    keyspace::mvcc::KeySpace,
    keyspace::schema::{RecordKey, Store},
};

/// The history of an intact database.
pub(super) struct Intact {
    pub last: RecordKey,
    /// The highest revision that a compaction can have reached; −1 if there was none.
    pub scheduled: i64,
}

/// Fills in `newest`. Returns `None` and changes nothing if the database may be damaged or the work was interrupted.
pub(super) fn intact<'a>(
    bytes: &'a [u8],
    newest: &mut Newest,
    limits: Limits,
    progress: &dyn Progress,
) -> Option<Intact> {
    let db = Db::from_bytes(bytes, limits).ok()?;
    if db.metas().slots.iter().any(Result::is_err) || !check(&db, progress).ok()?.is_empty() {
        return None;
    }
    let space = KeySpace::open(&Store::new(db)).ok()?;
    let scheduled = space.compact_revision();
    // A page from another commit looks intact, but makes the tree skip revisions.
    let follows = |last: RecordKey, next: RecordKey| {
        let (last, next) = (last.revision, next.revision);
        last.main <= scheduled.max(0)
            || (next.main, next.sub) == (last.main, last.sub + 1)
            || (next.main - 1, next.sub) == (last.main, 0)
    };
    let read = |part: &Subtree<'a>| {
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
    let parts = space.bucket()?.subtrees(rayon::current_num_threads() * 64);
    let parts: Vec<_> = parallel::map(&parts, read).into_iter().collect::<Option<_>>()?;
    let last = parts
        .iter()
        .try_fold(START, |before, (first, last, _)| follows(before, *first).then_some(*last))?;
    for (key, at) in parts.into_iter().flat_map(|(.., found)| found) {
        newest.get_mut(key).into_iter().for_each(|known| *known = Some(at));
    }
    Some(Intact { last, scheduled })
}
