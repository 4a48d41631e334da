//! Determines how far a damaged log can be applied.

use crate::formats::wal::{At, Behind, Damage, Kind, Log, LogEnd, LoggedEntry};

/// Describes the damage in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// The place of the damage.
    pub at: At,
    /// The kind of damage.
    pub damage: Damage,
    /// Raft index of the last entry in the state: the last intact one of the log, or the last one in the db if that is
    /// later. 0 if there is none.
    pub good_to: u64,
    /// First and last raft index of the entries after the damage, if they cannot be used.
    pub behind: Option<(u64, u64)>,
    /// Whether nothing is lost and the entries after the damage are used.
    pub bridged: bool,
    /// Number of entries that the log lacks but the db contains. 0 if checksums prove that no entry is missing.
    pub missing: u64,
}

/// The first damage of `log`, or `None` if it has none. A db that contains the entries up to `contained` can show that a
/// log does not end where it seems to, and so can a snapfile for the entry `lost_end`.
pub(super) fn damage(log: &Log<'_>, contained: u64, lost_end: Option<u64>) -> Option<(At, Damage)> {
    let lost_end = lost_end.filter(|snapshot| *snapshot > contained);
    let lost = |at: &At| lost_end.map(|snapshot| (*at, Damage::LostEnd { snapshot }));
    match &log.end {
        LogEnd::Damaged(at, damage) => Some((*at, damage.clone())),
        LogEnd::Torn(at) => {
            let Some(behind) = &log.behind else { return lost(at) };
            let facts = behind.facts();
            let (records, entries) = (facts.records, facts.indexes);
            log.is_behind(contained).then_some((*at, Damage::Zeros { records, entries }))
        }
        LogEnd::Clean(at) => lost(at),
    }
}

/// Collects the entries of a damaged log after `start` that can be applied to a db with the entries up to `contained`.
/// `before` contains those before the damage.
pub(super) fn across<'a>(
    log: &Log<'a>,
    (at, damage): (At, Damage),
    (start, contained): (u64, u64),
    before: Vec<LoggedEntry<'a>>,
) -> (Vec<LoggedEntry<'a>>, Broken) {
    let last_of = |entries: &[LoggedEntry<'_>]| {
        // The db may contain entries that the damaged log has lost.
        entries.last().map_or(start, |last| last.entry.index).max(contained)
    };
    let Some(behind) = &log.behind else {
        let good_to = last_of(&before);
        if let Damage::LostEnd { snapshot } = damage {
            let behind = Some((good_to.saturating_add(1), snapshot));
            let broken = Broken { at, damage, good_to, behind, bridged: false, missing: 0 };
            return (before, broken);
        }
        let next = log.last_index().unwrap_or(start).saturating_add(1);
        let lost = log.last_damaged == Some(Kind::ENTRY);
        let behind = (lost && next > good_to).then_some((next, next));
        let bridged = log.is_rejoined || log.last_damaged.is_some() && behind.is_none();
        let missing = u64::from(lost && bridged);
        let broken = Broken { at, damage, good_to, behind, bridged, missing };
        return (before, broken);
    };
    let (row, loss) = log.entries_before_loss(start, contained);
    let good_to = last_of(&row.entries);
    let to = last_written(behind, good_to);
    let bridged = loss.is_none() && to == Some(good_to);
    let missing = row.missing.iter().map(|range| range.end().saturating_sub(*range.start()));
    let missing = missing.fold(0, |sum: u64, more| sum.saturating_add(more).saturating_add(1));
    let lost = to.filter(|to| !bridged && *to > good_to);
    let behind = lost.map(|to| (good_to.saturating_add(1), to));
    (row.entries, Broken { at, damage, good_to, behind, bridged, missing })
}

/// Index of the last entry that the records after the damage prove to have been written, at least `good_to`. Returns
/// `None` if the last gap may have contained more entries.
fn last_written(behind: &Behind<'_>, good_to: u64) -> Option<u64> {
    let commit = behind.hard_state.map_or(0, |state| state.commit());
    let last = behind.last_index().unwrap_or_default().max(commit).max(good_to);
    let at_end = |entries_before: usize| entries_before == behind.entries.len();
    let open = behind.gaps.iter().any(|gap| at_end(gap.entries_before) && gap.lost != Some(0));
    let open = open || behind.ends_damaged;
    (!open || last > good_to).then_some(last)
}
