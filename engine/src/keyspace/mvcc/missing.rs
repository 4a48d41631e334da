//! Finds lost records in a db whose page tree is valid.
//!
//! Unlike [`rules`](super::rules), this reads only the revisions and builds no index, so that every
//! query can afford it.

use super::{Error, KeySpace, Record, Scan, index::split_bucket, rules::has_gap};
use crate::{
    base::finding::{Code, Finding, Place},
    base::{parallel, progress::Progress},
    formats::bolt::{Leaf, bucket::Root, walk::Subtree},
    keyspace::schema::{Revision, Store, bucket},
};

/// Describes the first place where `store` lacks records. The page tree must be sound.
///
/// # Errors
/// If a page, the key of a record or a compaction mark is damaged.
pub(crate) fn find_missing_records(
    store: &Store<'_>,
    progress: &dyn Progress,
) -> Result<Option<Finding>, Error> {
    let space = KeySpace::open(store)?;
    let Some(bucket) = space.bucket() else { return find_lost_bucket(store) };
    let compact = space.compact_revision();

    let root = match bucket.root() {
        Root::Inline(leaf) => leaf.page(),
        Root::Page(page) => page,
    };
    // bbolt removes a leaf with its last element, unless that leaf is the root.
    let is_emptied =
        |leaf: &Leaf<'_>| leaf.was_emptied() || (leaf.count() == 0 && leaf.page() != root);
    let parts = split_bucket(bucket, Scan::Parallel).0;
    let runs = parallel::try_map(&parts, |part| Run::read(part, compact, &is_emptied, progress))?;

    let mut last = None;
    for run in runs {
        let gap_before_run = run.first.and_then(|first| match last {
            Some(last) => gap(last, first, compact),
            None => gap_at_start(first, compact),
        });
        if let Some(finding) = gap_before_run.or(run.missing) {
            return Ok(Some(finding));
        }
        last = run.last.or(last);
    }
    Ok(None)
}

/// Decides whether a missing bucket `key` was lost, or has never existed. etcd creates it before it
/// writes anything to the bucket `meta`.
fn find_lost_bucket(store: &Store<'_>) -> Result<Option<Finding>, Error> {
    let has_settings = match store.bucket(bucket::META)? {
        Some(meta) => meta.last()?.is_some(),
        None => false,
    };
    let root_leaf = store.db().root().leaves().next().transpose()?;
    let is_lost = has_settings || root_leaf.is_some_and(|leaf| leaf.was_emptied());
    let message = "bucket \"key\" is missing, so all records are lost";
    Ok(is_lost.then(|| Finding::damage(Code::BucketMissing, Place::File, message)))
}

/// The records of one part of the bucket, up to the first place where some are missing.
#[derive(Default)]
struct Run {
    first: Option<Revision>,
    last: Option<Revision>,
    missing: Option<Finding>,
}

impl Run {
    /// Reads the revisions of `part`, and stops at the first gap or emptied leaf.
    fn read(
        part: &Subtree<'_>,
        compact: i64,
        is_emptied: &(dyn Fn(&Leaf<'_>) -> bool + Sync),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut run = Self::default();
        for leaf in part.leaves() {
            let leaf = leaf?;
            progress.go_on()?;
            if is_emptied(&leaf) {
                let message =
                    format!("page {} is an emptied leaf: records are missing", leaf.page());
                let finding =
                    Finding::damage(Code::RevisionGap, Place::Page(leaf.page().0), message);
                return Ok(Self { missing: Some(finding), ..run });
            }

            leaf.prefetch();
            for item in leaf.items() {
                let revision = Record::key_of(&item?)?.revision;
                if let Some(finding) = run.last.and_then(|last| gap(last, revision, compact)) {
                    return Ok(Self { missing: Some(finding), ..run });
                }
                run.first.get_or_insert(revision);
                run.last = Some(revision);
            }
        }
        Ok(run)
    }
}

/// Returns a finding if records are missing between two adjacent ones.
fn gap(previous: Revision, next: Revision, compact: i64) -> Option<Finding> {
    has_gap(previous, next, compact).then(|| {
        let message =
            format!("revision {next} follows {previous}: records between them are missing");
        gap_before(next, message)
    })
}

/// Returns a finding if records are missing before the `first` one of the bucket.
fn gap_at_start(first: Revision, compact: i64) -> Option<Finding> {
    // Revision 1 is the empty store, and has no record.
    let before_records = Revision { main: compact.max(1), sub: 0 };
    has_gap(before_records, first, before_records.main).then(|| {
        gap_before(first, format!("the first record is {first}: earlier records are missing"))
    })
}

fn gap_before(next: Revision, message: String) -> Finding {
    Finding::damage(Code::RevisionGap, Place::Revision { main: next.main, sub: next.sub }, message)
}
