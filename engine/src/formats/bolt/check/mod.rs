//! Checks the whole file and reports findings in bbolt's words.
//!
//! [`check`] first runs a fast parallel check, which almost always finds nothing. Only if something
//! is wrong does `exact` walk the file in bbolt's order to find out what. Its findings do not
//! depend on the number of threads. [`check_during`] combines the fast check with a job that reads
//! the same pages.
//!
//! A page is *regular* if the fast check accepts it. An *irregular* page makes the exact check run.

mod deferred;
mod exact;
mod fast;

pub(super) use deferred::Deferred;
pub use deferred::{Regular, check_during};

use super::{
    Db, Error, PageId,
    freelist::Freelist,
    layout,
    meta::{Meta, MetaError},
    page::{PageFlags, PageHeader},
    page_set::PageSet,
};
use crate::{
    base::finding::{self, Code, Finding, Place, counted},
    base::progress::{Interrupted, Progress},
};

/// Checks the pages of the whole file: metas, bounds, references, page types, key order, inline
/// buckets, and the freelist if there is one.
///
/// Returns all findings, causes first. An empty list corresponds to bbolt's `OK`. Source: bbolt
/// `tx_check.go`, whose wording is kept for everything that it can find. bbolt stops at the first
/// finding in files without a stored freelist, and panics on wrong page ids; this function reports
/// all of these.
///
/// # Errors
/// Only [`Interrupted`].
pub fn check(db: &Db<'_>, progress: &dyn Progress) -> Result<Vec<Finding>, Interrupted> {
    let mut findings = meta_findings(db);
    if used_pages(db, progress)?.is_none() {
        findings.extend(tail_finding(db));
        findings.extend(exact::findings(db, Freelist::read(db), progress)?);
    }
    finding::sort(&mut findings);
    Ok(findings)
}

/// If `finding` only says that a page counts fewer elements than it has, returns the warning that
/// they were removed. `bbolt surgery clear-page-elements` leaves such a page, but so does damage to
/// the count. Only the caller can know which.
pub(crate) fn as_repair(db: &Db<'_>, finding: &Finding) -> Option<Finding> {
    let (Code::Unpacked, &Place::Element { page, .. }) = (finding.code, &finding.place) else {
        return None;
    };
    let (first_element, removed) = db.page(PageId(page)).ok()?.node().ok()?.removed_elements()?;

    // A finding about an inline bucket on this page can have the same place.
    (finding.message == first_element.to_string()).then(|| {
        let removed = counted(removed, "element was", "elements were");
        let message = format!(
            "page {page}: {removed} removed from the end of the page, as `bbolt surgery clear-page-elements` does. The member no longer had that data. If nobody repaired its db, the page is damaged"
        );
        Finding::warning(Code::ElementsRemoved, Place::Page(page), message)
    })
}

/// Returns all pages that are not free, or `None` if a page is irregular.
pub(crate) fn used_pages(
    db: &Db<'_>,
    progress: &dyn Progress,
) -> Result<Option<PageSet>, Interrupted> {
    match Freelist::read(db) {
        Ok(list) if db.missing_tail().is_none() => fast::used_pages(db, list.as_ref(), progress),
        _ => Ok(None),
    }
}

/// Runs only the sequential, exact check. Tests confirm that [`check`] agrees with it.
#[cfg(any(test, feature = "testkit"))]
pub fn check_sequential(db: &Db<'_>) -> Vec<Finding> {
    let mut findings = meta_findings(db);
    findings.extend(tail_finding(db));
    let silent = crate::base::progress::Silent;
    findings.extend(exact::findings(db, Freelist::read(db), &silent).unwrap_or_default());
    finding::sort(&mut findings);
    findings
}

/// Checks the headers and the content of both meta pages.
///
/// bbolt finds the metas by their content and overwrites both headers with its next commits, so
/// servers and restores accept any header. But its check asserts the id of both pages, even of an
/// unused one, and that their type exists, and `etcdutl snapshot status` has run that check since
/// 3.5. So a header that it refuses is damage, and any other header that no commit writes is a
/// warning.
///
/// A page without a valid meta is normal after a crash during a commit: the other meta is used, and
/// this is a warning.
pub(crate) fn meta_findings(db: &Db<'_>) -> Vec<Finding> {
    let active = db.meta();
    let check_slot = |(slot, meta): (usize, &Result<Meta, MetaError>)| {
        let page = PageId(slot as u64);
        let place = Place::Page(page.0);
        match (meta, db.meta_header(page)) {
            (Ok(_), Ok(header)) => describe_unusual_header(page, header)
                .map(|message| Finding::warning(Code::MetaHeader, place, message)),
            (Ok(_), Err(error)) => {
                Some(Finding::damage(Code::MetaHeader, place, error.bbolt_message()))
            }
            (Err(meta), header) => {
                let mut message = format!(
                    "meta {slot}: {meta}; using meta {} from transaction {} (the last commit may have been interrupted)",
                    active.slot, active.txid
                );
                if let Err(error @ (Error::PageIdDiffers { .. } | Error::UnknownFlags { .. })) =
                    header
                {
                    message += &format!(
                        "; bbolt and etcd open the file and rewrite the page, but `bbolt check` and `etcdutl snapshot status` refuse it: {}",
                        error.bbolt_message()
                    );
                }
                Some(Finding::warning(Code::TornMeta, place, message))
            }
        }
    };
    db.metas().slots.iter().enumerate().filter_map(check_slot).collect()
}

/// Describes a header that bbolt accepts, although no commit writes it.
fn describe_unusual_header(page: PageId, header: PageHeader) -> Option<String> {
    let PageHeader { flags, count, overflow, .. } = header;
    let problem = if flags != PageFlags(layout::FLAG_META) {
        Error::WrongKind { page, found: flags, expected: "meta" }.to_string()
    } else if (count, overflow) != (0, 0) {
        format!(
            "page {page}: the header of a meta page has count {count} and overflow {overflow}, expected 0"
        )
    } else {
        return None;
    };
    Some(format!("{problem}; bbolt and etcd ignore this"))
}

/// Returns the finding for a file that ends before its high water mark.
fn tail_finding(db: &Db<'_>) -> Option<Finding> {
    db.missing_tail().map(|tail| {
        Finding::damage(
            Code::MissingTail,
            Place::Offset(tail.found),
            format!(
                "the file ends at {} bytes, but the database needs {} bytes (high water mark {} × page size {}): its tail is missing",
                tail.found,
                tail.expected,
                db.meta().high_water_mark,
                db.page_size()
            ),
        )
    })
}
