//! Says why a member's own db file is not used.

use crate::{
    base::finding::{self, Code, Finding, Place, Severity, comma_list_up_to, counted},
    formats::bolt,
    formats::wal::Summary,
    input::member::{DbState, Opened},
    input::replay::Base,
};

const MAX_LISTED_PAGES: usize = 5;

pub(super) fn uses_db_from_leader(opened: &Opened) -> bool {
    opened.wal_replay().is_some_and(|replay| matches!(replay.base, Base::Received(_)))
}

pub(super) fn is_built_from_wal_alone(opened: &Opened) -> bool {
    opened.wal_replay().is_some_and(|replay| replay.base == Base::Empty)
}

pub(super) fn is_own_db_intact(opened: &Opened) -> bool {
    opened.db_state() == Some(DbState::Sound)
}

/// Returns the summary of the WAL's entries, which only exists if the member has no db.
pub(super) fn wal_only_summary(opened: &Opened) -> Option<&Summary> {
    opened.wal()?.summary.as_ref()
}

/// Whether the caller has asked for data without the member's db, although that looks intact.
pub(super) fn is_intact_db_ignored(opened: &Opened) -> bool {
    is_own_db_intact(opened) && is_built_from_wal_alone(opened)
}

/// Reports why the member's own db cannot be used. Returns `None` if it is intact, or if its state
/// is unknown.
pub(super) fn unusable_db_finding(opened: &Opened) -> Option<Finding> {
    match opened.db_state()? {
        DbState::Missing => Some(missing_db_finding(opened)),
        DbState::Blank => Some(blank_db_finding(opened)),
        DbState::Unreadable => Some(unreadable_db_finding(opened)),
        DbState::Damaged => Some(damaged_db_finding(opened)),
        DbState::Sound => None,
    }
}

pub(super) fn missing_db_finding(opened: &Opened) -> Finding {
    let symlink_target = opened.member_files().and_then(|files| std::fs::read_link(&files.db).ok());
    let message = match symlink_target {
        Some(target) => format!(
            "the db is a symlink to {}, which does not exist. If the target is on another disk, \
             mount that disk first",
            target.display()
        ),
        None => "the db is missing".to_owned(),
    };
    Finding::damage(Code::DbMissing, Place::File, message)
}

pub(super) fn blank_db_finding(opened: &Opened) -> Finding {
    let is_empty = opened.member_files().is_some_and(|files| opened.size_of(&files.db) == Some(0));
    let message = if is_empty { "the db is empty (0 bytes)" } else { "the db is all zeros" };
    Finding::damage(Code::DbBlank, Place::File, message)
}

pub(super) fn unreadable_db_finding(opened: &Opened) -> Finding {
    // A big-endian db is intact, and salvage cannot read it.
    if let Some(error @ bolt::Error::BigEndian { .. }) = opened.db_error() {
        let message = format!("the db cannot be opened on this machine: {error}");
        return Finding::damage(error.code(), Place::File, message);
    }

    let message = match opened.db_error() {
        Some(error) => format!("the db cannot be opened: {error}"),
        None => "the db cannot be opened: no valid meta page".to_owned(),
    };
    Finding::damage(Code::DbUnreadable, Place::File, message)
}

fn damaged_db_finding(opened: &Opened) -> Finding {
    let causes = finding::causes(opened.file_findings()).into_iter().map(|cause| cause.finding);
    let damage = Vec::from_iter(causes.filter(|finding| finding.severity == Severity::Damage));
    Finding::damage(Code::DbDamaged, Place::File, summarize_damage(&damage))
}

/// Summarizes the findings in one sentence: the damaged pages if all findings are about a wrong
/// page id, and otherwise their number and the first one.
fn summarize_damage(damage: &[&Finding]) -> String {
    let count = damage.len() as u64;

    // For these, bbolt's message only says that the page is not the expected one.
    let pages = Vec::from_iter(damage.iter().copied().filter_map(page_with_wrong_id));
    if !pages.is_empty() && pages.len() == damage.len() {
        let page_count = counted(count, "damaged page", "damaged pages");
        return format!(
            "the db has {page_count} ({})",
            comma_list_up_to(pages.iter(), MAX_LISTED_PAGES)
        );
    }

    let first_damage = damage.first().map(|finding| {
        let is_cryptic_bbolt_message = finding.plain_message().is_some();
        if is_cryptic_bbolt_message {
            format!(", the first at {}", finding.place)
        } else {
            format!(", the first at {}: {}", finding.place, finding.message)
        }
    });
    format!(
        "the db is damaged in {}{}",
        counted(count, "place", "places"),
        first_damage.unwrap_or_default()
    )
}

fn page_with_wrong_id(finding: &Finding) -> Option<u64> {
    match finding.place {
        Place::Page(page) if finding.code == Code::PageId => Some(page),
        _ => None,
    }
}
