//! Checks the largest bucket while a job scans it, so that the disk and the processor fetch each
//! page once.
//!
//! The job reads the bucket through [`Bucket::subtrees`] as always. The first such scan checks each
//! part just before it reads it. After an irregular page, all other parts appear empty, and
//! [`check_during`] drops the job's result. So a parallel scan never enters an unchecked page,
//! which could make a hostile file cost the square of its size.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering},
};

use super::{
    fast::{CheckResult, CheckState, Checker, Irregular, ensure},
    meta_findings,
};
use crate::{
    base::finding::{self, Finding, Severity},
    base::page_cache::{self, Others},
    base::progress::{CancellationOnly, Progress, Silent},
    formats::bolt::{
        Bucket, Db, PageId, bucket::Root, freelist::Freelist, map::Totals, page_set::PageSet,
        walk::Subtree,
    },
};

/// The result of a job on a file whose pages have no damage.
#[derive(Debug)]
pub struct Regular<T> {
    /// The result of the job.
    pub result: T,
    /// The findings of [`check`](super::check), which are at most warnings about the metas.
    pub findings: Vec<Finding>,
    /// The number of pages and bytes of each kind.
    pub totals: Totals,
    /// All pages that are not free.
    pub used: PageSet,
    /// Whether a leaf has a count of zero, but the remains of an element. bbolt accepts this.
    pub(crate) has_emptied_leaf: bool,
}

/// Runs `job` on `db`, and checks all pages on the way. `job` should begin with a parallel scan of
/// the whole top-level bucket `name`, and must have no other effect than its result.
///
/// Returns `None` if a page is irregular or the scan was incomplete. The caller must then call
/// [`check`](super::check), and repeat the job if the findings allow it.
pub fn check_during<T>(
    db: &Db<'_>,
    name: &[u8],
    others: &Others,
    progress: &dyn Progress,
    job: impl FnOnce(&Db<'_>) -> T,
) -> Option<Regular<T>> {
    let mut findings = meta_findings(db);
    finding::sort(&mut findings);
    if db.missing_tail().is_some()
        || findings.iter().any(|found| found.severity == Severity::Damage)
    {
        return None;
    }

    let Root::Page(root) = db.root().bucket(name).ok()??.root() else { return None };
    page_cache::during(db.bytes(), others, |read_ahead| {
        let deferred = Deferred {
            root,
            state: CheckState::new(db, read_ahead),
            leaf_depth: OnceLock::new(),
            parts: OnceLock::new(),
            is_irregular: AtomicBool::new(false),
        };
        // Nearly all pages are checked within the stage of `job`.
        let progress = &CancellationOnly(progress);
        let checker = Checker { db: *db, state: &deferred.state, progress };

        checker.check_buckets(Some(root)).ok()?;
        let result = job(&db.with_deferred_check(&deferred));
        ensure(deferred.has_passed()).ok()?;

        let totals = checker.check_remaining_pages(Freelist::read(db).ok()?.as_ref()).ok()?;
        let has_emptied_leaf = deferred.state.has_emptied_leaf.into_inner();
        Some(Regular { result, findings, totals, used: deferred.state.pages, has_emptied_leaf })
    })
}

/// The check of one bucket, which is deferred until a job scans that bucket.
#[derive(Debug)]
pub(in crate::formats::bolt) struct Deferred {
    /// The root page of the bucket.
    root: PageId,
    state: CheckState,
    leaf_depth: OnceLock<usize>,
    /// For each part of the first scan, whether it is regular.
    parts: OnceLock<Vec<OnceLock<bool>>>,
    is_irregular: AtomicBool,
}

impl Deferred {
    /// Splits `bucket` into parts that check themselves. Returns `None` if it is not the deferred
    /// bucket, or has already passed the check.
    pub(in crate::formats::bolt) fn split<'a>(
        &self,
        bucket: &Bucket<'a>,
        wanted: usize,
    ) -> Option<Vec<Subtree<'a>>> {
        if !matches!(bucket.root(), Root::Page(root) if root == self.root) || self.has_passed() {
            return None;
        }

        // `self.parts` can only be set once, so a second scan fails the check if the first one did
        // not read all parts.
        let mut parts = Vec::new();
        self.run_check(|| {
            parts = self.checker(bucket.db()).split(bucket, wanted)?;
            self.parts.set(vec![OnceLock::new(); parts.len()]).map_err(|_| Irregular)
        });
        parts.iter_mut().enumerate().for_each(|(index, part)| part.deferred_index = Some(index));
        Some(parts)
    }

    /// Checks part `index` unless that has been done. Returns whether the scan may read it.
    pub(in crate::formats::bolt) fn check_part(&self, part: &Subtree<'_>, index: usize) -> bool {
        // Nested buckets would have to be checked too. etcd has none, so they are left to the usual
        // check.
        let check =
            || ensure(self.checker(&part.db).check_part(part, &self.leaf_depth)?.is_empty());
        self.run_check(|| {
            let is_regular =
                self.parts.get().and_then(|parts| parts.get(index)).ok_or(Irregular)?;
            ensure(*is_regular.get_or_init(|| check().is_ok()))
        })
    }

    /// Tells the kernel that only lookups follow; see [`Db::before_lookups`].
    pub(in crate::formats::bolt) fn before_lookups(&self, db: &Db<'_>) {
        self.state.read_ahead.before_lookups(db.bytes());
    }

    /// Whether the scan has checked every part, and all of them were regular.
    fn has_passed(&self) -> bool {
        let all_regular =
            |parts: &Vec<OnceLock<bool>>| parts.iter().all(|part| part.get() == Some(&true));
        !self.is_irregular.load(Ordering::Relaxed) && self.parts.get().is_some_and(all_regular)
    }

    /// Runs `check` unless an earlier one has failed. Returns whether both passed.
    fn run_check(&self, check: impl FnOnce() -> CheckResult) -> bool {
        let has_failed = self.is_irregular.load(Ordering::Relaxed) || check().is_err();
        if has_failed {
            self.is_irregular.store(true, Ordering::Relaxed);
        }
        !has_failed
    }

    /// Returns a silent checker, because the scan itself reports the progress and looks for
    /// interruptions.
    fn checker<'a>(&self, db: &Db<'a>) -> Checker<'a, '_> {
        Checker { db: *db, state: &self.state, progress: &Silent }
    }
}
