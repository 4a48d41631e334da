//! Compares snapshot files with the state of the members, and with each other.

use std::collections::BTreeSet;

use super::{
    contents::{Differing, Held},
    facts::{Facts, StateFacts},
    inputs::{Inputs, space},
};
use crate::{
    base::{ids::MemberId, progress::Progress},
    formats::{bolt::Bucket, wal::Log},
    input::member::Opened,
    input::replay::{require_kin, restored::LARGE},
    keyspace::mvcc::{Error, KeySpace, Record},
    recovery::diagnose::compare,
};

/// The relation between a snapshot file and the chosen state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileStanding {
    /// Index of the file.
    pub place: usize,
    /// Index of the path whose state it is compared with.
    pub beside: usize,
    /// Its data after the newest revision of the chosen state.
    pub ahead: Option<Held>,
    /// The data of the chosen state after the file's newest revision.
    pub behind: Option<Held>,
    /// The differences up to the revision that both contain.
    pub differing: Option<Differing>,
    /// Whether nothing shows that one of them continues the other.
    pub unrelated: bool,
}

impl FileStanding {
    /// Whether revision numbers show which of them is newer.
    pub fn has_same_history(&self) -> bool {
        self.differing.is_none() && !self.unrelated
    }

    /// Whether clients may have written something that only the file has, and something that only the members have.
    /// `agreeing` is the number of members with the same contents.
    pub fn contradicts(&self, agreeing: usize) -> bool {
        match &self.differing {
            Some(differing) => agreeing < 2 || !differing.difference.may_be_damage(),
            None => self.unrelated && self.ahead.is_some(),
        }
    }
}

/// Whether two states have a common member, including former ones. Member ids are unique to a cluster.
fn are_kin(one: &StateFacts, other: &StateFacts) -> bool {
    !ids(one).is_disjoint(&ids(other))
}

/// The members of `state`, including former ones.
fn ids(state: &StateFacts) -> BTreeSet<MemberId> {
    state.members.iter().map(|member| member.id).chain(state.removed.iter().copied()).collect()
}

/// Whether one of two states can continue the other, if they do not differ at the revisions that both contain. A compaction
/// can have removed all of these. Then only the members, and the number of raft entries, show whether a restore lies
/// between them: an entry creates at most one revision.
fn are_related(one: &StateFacts, other: &StateFacts) -> bool {
    let (older, newer) = if one.revision <= other.revision { (one, other) } else { (other, one) };
    newer.compact_revision <= older.revision
        || (are_kin(one, other)
            && newer
                .contained
                .checked_sub(older.contained)
                .is_some_and(|entries| newer.revision.abs_diff(older.revision) <= entries))
}

/// Whether a snapshot file has the same history as the path it is compared with, and contains more.
pub(super) fn loses_less(facts: &[Facts], file: &FileStanding) -> bool {
    let state = |place: usize| facts.get(place).and_then(Facts::usable);
    let (Some(snapshot), Some(beside)) = (state(file.place), state(file.beside)) else {
        return false;
    };
    // The db of a new member lists no members yet.
    let is_new = facts.get(file.beside).is_some_and(Facts::has_nothing);
    let kin = is_new || are_kin(snapshot, beside);
    // A restore starts a new log. If there are more revisions but fewer entries, the history is different.
    let known = facts.get(file.beside).and_then(|one| Some(one.log.as_ref()?.known));
    let later = snapshot.contained >= known.unwrap_or(beside.contained);
    kin && later && file.ahead.is_some() && file.has_same_history()
}

/// Whether `file` is a state of the cluster that wrote `log`, so that their raft indexes mean the same.
pub(super) fn belongs(
    file: &Facts,
    opened: &Opened,
    log: &Log<'_>,
    progress: &dyn Progress,
) -> bool {
    let (Some(state), Some(owner), Ok(db)) = (&file.state, log.metadata, opened.database()) else {
        return false;
    };
    ids(state).contains(&MemberId(owner.node_id())) && require_kin(&db, log, progress).is_ok()
}

/// The newest backup, and the others beside it. There is none if backups contradict each other.
pub(super) fn newest(inputs: &Inputs<'_>) -> Result<(Option<usize>, Vec<FileStanding>), Error> {
    let revision = |one: &Facts| one.usable().map(|state| state.revision);
    let highest = inputs.backups().map(|(_, one, _)| revision(one)).max().flatten();
    // Files of the same revision must be equal. If they are not, the majority is right.
    let equal: Vec<_> = inputs.backups().filter(|(_, one, _)| revision(one) == highest).collect();
    let is_equal = |file: &FileStanding| equal.iter().any(|(place, ..)| *place == file.place);
    let mut first = None;
    for candidate in &equal {
        let standings = beside(inputs, *candidate)?;
        // A file of another revision with another history may be what is left of the right one.
        let has_parted = standings.iter().any(|file| !file.has_same_history() && !is_equal(file));
        let against =
            standings.iter().filter(|file| file.differing.is_some() && is_equal(file)).count();
        if !has_parted && 2 * against < equal.len() {
            return Ok((Some(candidate.0), standings));
        }
        first.get_or_insert(standings);
    }
    Ok((None, first.unwrap_or_default()))
}

/// Compares each other backup with the state of the input at `chosen`.
pub(super) fn beside(
    inputs: &Inputs<'_>,
    (chosen, facts, opened): (usize, &Facts, &Opened),
) -> Result<Vec<FileStanding>, Error> {
    let mut standings = Vec::new();
    let (Some(state), Some(known)) = (space(opened)?, facts.usable()) else { return Ok(standings) };
    for (place, one, opened) in inputs.backups().filter(|(place, ..)| *place != chosen) {
        let Some(file) = space(opened)? else { continue };
        let (own, other) = (file.current_revision(), state.current_revision());
        let mut ahead = (own > other).then(|| Held::behind(&file, other)).transpose()?;
        let behind = (other > own).then(|| Held::behind(&state, own)).transpose()?;
        let difference = compare(&state, &file, inputs.progress)?;
        let differing =
            difference.map(|difference| Differing { one: chosen, other: place, difference });
        let mut unrelated = one.usable().is_some_and(|one| !are_related(one, known));
        match (unrelated && own < other).then(|| restored_from(&state, own)).transpose()?.flatten()
        {
            // A key that both have shows that they are of one cluster.
            Some(Source { first, last, .. }) if (first..=last).contains(&own) => unrelated = false,
            Some(Source { likely, .. }) if own == likely => unrelated = false,
            Some(Source { likely, .. }) if own > likely => {
                ahead = Some(Held::behind(&file, likely)?)
            }
            _ => {}
        }
        standings.push(FileStanding { place, beside: chosen, ahead, behind, differing, unrelated });
    }
    Ok(standings)
}

/// The revision of the backup that a store was restored from.
struct Source {
    /// The first revision of which the store still has a record.
    first: i64,
    /// The last revision before the bump of which the store still has a record. The backup had at least this one.
    last: i64,
    /// The first revision from there on to which a round bump fits.
    likely: i64,
}

/// Finds the first bump in `space` after `revision`. A bump leaves a record without a key.
fn restored_from(space: &KeySpace<'_>, revision: i64) -> Result<Option<Source>, Error> {
    let (mut first, mut last) = (i64::MAX, 1);
    for item in space.bucket().map(Bucket::items).into_iter().flatten() {
        let item = item?;
        let main = Record::key_of(&item)?.revision.main;
        if item.value.is_empty() && main > revision {
            return Ok(Some(Source { first, last, likely: last + (main - last) % LARGE }));
        }
        (first, last) = (first.min(main), main);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The members stay the same if a cluster is restored with its old token.
    #[test]
    fn more_revisions_than_entries_show_a_restore() {
        let state = |revision, contained, compact_revision| StateFacts {
            revision,
            contained,
            compact_revision,
            removed: vec![MemberId(1)],
            ..StateFacts::default()
        };
        let old = state(394, 401, -1);
        assert!(!are_related(&old, &state(656, 463, 500)));
        assert!(are_related(&old, &state(656, 663, 500)));
        // Both have revision 394, and their contents were compared there.
        assert!(are_related(&old, &state(656, 463, 394)));
    }
}
