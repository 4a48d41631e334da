//! Determines how far a damaged log can be applied.

use crate::formats::wal::{At, Behind, Damage, Kind, Log, LogEnd, LoggedEntry};

/// Describes the damage in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// The place of the damage.
    pub at: At,
    /// The kind of damage.
    pub damage: Damage,
    /// Raft index of the last entry in the state: the last intact one of the log, or the last one
    /// in the db if that is later. 0 if there is none.
    pub good_to: u64,
    /// First and last raft index of the entries after the damage, if they cannot be used.
    pub behind: Option<(u64, u64)>,
    /// Whether the damage is *bridged*: nothing is lost, and the entries after the damage are used.
    pub bridged: bool,
    /// Number of entries that the log lacks but the db contains. 0 if checksums prove that no entry
    /// is missing.
    pub missing: u64,
}

/// Returns the first damage of `log`, or `None` if it has none. A log that seems to end normally is
/// damaged too if the db, whose last entry is `db_index`, or a snapfile for the entry `lost_end`
/// shows that it went on.
pub(super) fn first_damage(
    log: &Log<'_>,
    db_index: u64,
    lost_end: Option<u64>,
) -> Option<(At, Damage)> {
    let lost_end = lost_end.filter(|snapshot| *snapshot > db_index);
    let lost_end_at = |at: &At| lost_end.map(|snapshot| (*at, Damage::LostEnd { snapshot }));
    match &log.end {
        LogEnd::Damaged(at, damage) => Some((*at, damage.clone())),
        LogEnd::Torn(at) => {
            let Some(behind) = &log.behind else { return lost_end_at(at) };
            let facts = behind.facts();
            let (records, entries) = (facts.records, facts.indexes);
            log.is_behind(db_index).then_some((*at, Damage::Zeros { records, entries }))
        }
        LogEnd::Clean(at) => lost_end_at(at),
    }
}

/// Collects the entries of a damaged log after `start` that can be applied to a db whose last entry
/// is `db_index`, and describes what is lost. `before_damage` contains the entries before the
/// damage.
pub(super) fn applicable_entries<'a>(
    log: &Log<'a>,
    (at, damage): (At, Damage),
    (start, db_index): (u64, u64),
    before_damage: Vec<LoggedEntry<'a>>,
) -> (Vec<LoggedEntry<'a>>, Broken) {
    let last_good_index = |entries: &[LoggedEntry<'_>]| {
        // The db may contain entries that the damaged log has lost.
        entries.last().map_or(start, |last| last.entry.index).max(db_index)
    };
    let Some(behind) = &log.behind else {
        let good_to = last_good_index(&before_damage);
        if let Damage::LostEnd { snapshot } = damage {
            let behind = Some((good_to.saturating_add(1), snapshot));
            let broken = Broken { at, damage, good_to, behind, bridged: false, missing: 0 };
            return (before_damage, broken);
        }

        // No intact record follows the damage.
        let next = log.last_index().unwrap_or(start).saturating_add(1);
        let is_entry_damaged = log.last_damaged == Some(Kind::ENTRY);
        let behind = (is_entry_damaged && next > good_to).then_some((next, next));
        let bridged = log.is_rejoined || log.last_damaged.is_some() && behind.is_none();
        let missing = u64::from(is_entry_damaged && bridged);
        let broken = Broken { at, damage, good_to, behind, bridged, missing };
        return (before_damage, broken);
    };

    let (usable, loss) = log.entries_before_loss(start, db_index);
    let good_to = last_good_index(&usable.entries);
    let written_to = last_written(behind, good_to);
    let bridged = loss.is_none() && written_to == Some(good_to);
    let missing = usable.missing.iter().map(|range| range.end().saturating_sub(*range.start()));
    let missing = missing.fold(0, |sum: u64, more| sum.saturating_add(more).saturating_add(1));
    let lost_to = written_to.filter(|to| !bridged && *to > good_to);
    let behind = lost_to.map(|to| (good_to.saturating_add(1), to));
    (usable.entries, Broken { at, damage, good_to, behind, bridged, missing })
}

/// Returns the index of the last entry that the records after the damage prove to have been
/// written, which is at least `good_to`. Returns `None` if they prove none after `good_to`, but
/// damage after the last readable entry may hide more.
fn last_written(behind: &Behind<'_>, good_to: u64) -> Option<u64> {
    let commit = behind.hard_state.map_or(0, |state| state.commit());
    let last = behind.last_index().unwrap_or_default().max(commit).max(good_to);
    let at_end = |entries_before: usize| entries_before == behind.entries.len();
    let may_continue =
        behind.gaps.iter().any(|gap| at_end(gap.entries_before) && gap.lost != Some(0));
    let may_continue = may_continue || behind.ends_damaged;
    (!may_continue || last > good_to).then_some(last)
}
