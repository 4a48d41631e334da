//! Says which entries and revisions an answer covers, and where its gaps are.

use std::{cmp::Reverse, fmt::Display};

use etcdsnap_engine::{
    finding::counted,
    jobs::{GapCause, HistoryCoverage, HistoryGap},
};

use super::{Message, interval, is_verbose};

/// The maximum number of gaps in one sentence. JSON has all of them.
const MAX_LISTED_GAPS: usize = 5;

/// Describes the covered range, and the gaps that every compacted history has.
pub fn covered_range(coverage: &HistoryCoverage) -> Vec<Message> {
    let entries = coverage.entries.and_then(|it| entries(Some(it.first), Some(it.last)));
    let revisions = coverage.revisions.and_then(|it| revisions(Some(it.first), Some(it.last)));
    let range = match (entries, revisions) {
        (Some(entries), Some(revisions)) => format!("{entries} and {revisions}"),
        (Some(entries), None) => format!("{entries}, whose revisions are unknown"),
        (None, Some(revisions)) => revisions,
        (None, None) if has_gap(coverage, GapCause::Compacted) => {
            return vec![Message::note(
                "the whole history is compacted, except for the last change of each remaining key"
                    .to_owned(),
            )];
        }
        (None, None) => {
            return vec![Message::note(
                "this answer covers no revision and no WAL entry. With --past, `history`, `log` and `kube history` list the requests that are left in the WAL".to_owned(),
            )];
        }
    };
    let mut sentence = format!("the history that was read covers {range}");

    if has_gap(coverage, GapCause::BeforeWal) {
        let written = &coverage.first_entry_written;
        // The latest possible time of the first entry includes every change that may be missing.
        sentence += &match written.not_after {
            Some(latest) if !is_verbose() => {
                format!(". Changes before {} may be missing", latest.time)
            }
            _ => format!(
                ". The first entry was written {}, and older changes may be missing",
                interval(written)
            ),
        };
    } else if has_gap(coverage, GapCause::Compacted) {
        sentence += ". Older changes were compacted, except for the last one of each remaining key";
    }

    let unnamed = list_gaps(coverage, GapCause::UnnamedKeys, entries_of_gap);
    let unnamed = unnamed.map(|places| {
        format!("the files do not name all keys that may have been deleted by {places}")
    });
    let uncommitted = list_gaps(coverage, GapCause::Uncommitted, entries_of_gap);
    let uncommitted = uncommitted
        .map(|places| format!("the files do not show whether the cluster committed {places}"));
    [sentence].into_iter().chain(unnamed).chain(uncommitted).map(Message::note).collect()
}

/// Describes the gaps that a reader would not expect.
pub fn unexpected_gaps(coverage: &HistoryCoverage) -> Vec<Message> {
    let reasons = [
        (GapCause::LeaderSnapshot, "this member caught up by a snapshot from its leader"),
        (GapCause::LostEntries, "that part of the WAL is missing or unreadable"),
        (GapCause::LostRecords, "the db is damaged"),
    ];
    let warnings = reasons.into_iter().filter_map(|(cause, reason)| {
        let places = list_gaps(coverage, cause, describe_gap)?;
        Some(Message::warning(format!(
            "changes in {places} may be missing, because {reason}. Another member may still have them"
        )))
    });
    warnings.collect()
}

fn has_gap(coverage: &HistoryCoverage, cause: GapCause) -> bool {
    coverage.gaps.iter().any(|gap| gap.cause == cause)
}

/// Lists the gaps with this `cause`, or returns `None` if `describe` describes none. Gaps beyond
/// [`MAX_LISTED_GAPS`] are only counted; of too many gaps from lost records, the largest are
/// listed.
fn list_gaps(
    coverage: &HistoryCoverage,
    cause: GapCause,
    describe: fn(&HistoryGap) -> Option<String>,
) -> Option<String> {
    let mut gaps = Vec::from_iter(coverage.gaps.iter().filter(|gap| gap.cause == cause));
    if gaps.len() > MAX_LISTED_GAPS && cause == GapCause::LostRecords {
        gaps.sort_by_key(|gap| {
            Reverse(
                gap.first_revision.zip(gap.last_revision).map(|(first, last)| last.abs_diff(first)),
            )
        });
    }

    let mut descriptions = gaps.into_iter().filter_map(describe);
    let listed = Vec::from_iter(descriptions.by_ref().take(MAX_LISTED_GAPS)).join(", ");
    match descriptions.count() as u64 {
        _ if listed.is_empty() => None,
        0 => Some(listed),
        more => Some(format!("{listed} and {}", counted(more, "other", "others"))),
    }
}

/// Formats the WAL entries and revisions of a gap. Returns `None` for a gap without bounds, which
/// the findings of a salvage describe.
fn describe_gap(gap: &HistoryGap) -> Option<String> {
    let revisions = revisions(gap.first_revision, gap.last_revision);
    match (entries_of_gap(gap), revisions) {
        (Some(entries), Some(revisions)) => Some(format!("{entries} (among {revisions})")),
        (entries, revisions) => entries.or(revisions),
    }
}

fn entries_of_gap(gap: &HistoryGap) -> Option<String> {
    entries(gap.first_entry, gap.last_entry)
}

fn entries(first: Option<u64>, last: Option<u64>) -> Option<String> {
    range("WAL entry", "WAL entries", first, last)
}

fn revisions(first: Option<i64>, last: Option<i64>) -> Option<String> {
    range("revision", "revisions", first, last)
}

/// Formats a range such as "revisions 3 to 7", of which either end may be unknown.
fn range<N: Display + PartialEq>(
    singular: &str,
    plural: &str,
    first: Option<N>,
    last: Option<N>,
) -> Option<String> {
    Some(match (first, last) {
        (Some(first), Some(last)) if first == last => format!("{singular} {first}"),
        (Some(first), Some(last)) => format!("{plural} {first} to {last}"),
        (Some(first), None) => format!("{plural} {first} and later"),
        (None, Some(last)) => format!("{plural} up to {last}"),
        (None, None) => return None,
    })
}
