//! Determines which lives of a key are deleted objects, and merges the lives of the same object
//! that were found in several places.

use std::{
    cmp::Ordering,
    collections::{HashMap, HashSet},
};

use super::lives::{KeyLives, Life};

/// Identifies an object, as far as it can be read. All versions of an object have the same uid, and
/// all copies of a version have the same revision and content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Identity {
    /// `None` if the object cannot be decoded.
    pub(super) uid: Option<String>,
    pub(super) revision: Option<i64>,
    /// A digest of the value.
    pub(super) content: Option<u64>,
}

impl Identity {
    /// Returns whether both have the same uid, the same revision or the same content.
    fn is_same(&self, other: &Self) -> bool {
        self.uid.is_some() && self.uid == other.uid
            || self.revision.is_some() && self.revision == other.revision
            || self.content.is_some() && self.content == other.content
    }
}

/// The position of the first object with each uid, revision and content. A name can have been used
/// many thousand times, so comparing all pairs would take too long.
#[derive(Default)]
struct Positions {
    by_uid: HashMap<String, usize>,
    by_revision: HashMap<i64, usize>,
    by_content: HashMap<u64, usize>,
}

impl Positions {
    /// Returns the position of the first object that [is the same](Identity::is_same).
    fn find(&self, identity: &Identity) -> Option<usize> {
        let positions = [
            identity.uid.as_ref().and_then(|uid| self.by_uid.get(uid)),
            identity.revision.and_then(|revision| self.by_revision.get(&revision)),
            identity.content.and_then(|content| self.by_content.get(&content)),
        ];
        positions.into_iter().flatten().min().copied()
    }

    fn insert(&mut self, identity: Identity, position: usize) {
        self.by_uid.extend(identity.uid.map(|uid| (uid, position)));
        self.by_revision.extend(identity.revision.map(|revision| (revision, position)));
        self.by_content.extend(identity.content.map(|content| (content, position)));
    }
}

/// An object that was stored under the key.
struct Object<'a> {
    has_uid: bool,
    life: Life<'a>,
    /// Whether the key still has this object.
    exists: bool,
}

/// Returns the deleted objects of a key, the oldest first. `existing` identifies the object that
/// the key has now.
pub(super) fn deleted_lives<'a>(
    found: KeyLives<'a>,
    existing: Option<&Identity>,
    identify: impl Fn(&Life<'a>) -> Identity,
) -> Vec<Life<'a>> {
    let KeyLives { lives, mut deletions, .. } = found;
    // Decoding the uid takes time, and most names are used only once.
    let is_alone = lives.len() == 1 && existing.is_none();
    let mut objects: Vec<Object<'a>> = Vec::with_capacity(lives.len());
    let mut positions = Positions::default();
    for life in lives {
        let identity = if is_alone { Identity::default() } else { identify(&life) };
        let exists = existing.is_some_and(|existing| existing.is_same(&identity));
        let has_uid = identity.uid.is_some();
        match positions.find(&identity) {
            Some(position) => {
                let known = &mut objects[position];
                known.life = merge(known.life, life);
                known.exists |= exists;
                if !known.has_uid {
                    known.has_uid = has_uid;
                    positions
                        .insert(Identity { uid: identity.uid, ..Identity::default() }, position);
                }
            }
            None => {
                positions.insert(identity, objects.len());
                objects.push(Object { has_uid, life, exists });
            }
        }
    }

    objects.sort_by_key(|object| {
        (object.life.revision.or(object.life.deleted).unwrap_or(i64::MAX), object.life.deleted_by)
    });
    deletions.sort_unstable();
    deletions.dedup();
    let mut objects = merge_older_versions(objects, &deletions);
    assign_deletions(&mut objects, deletions);
    objects.into_iter().filter(|object| !object.exists).map(|object| object.life).collect()
}

/// Merges two lives of one object. The newer version takes precedence. If both lives have the same
/// version, the place that comes first in `FoundIn` does.
fn merge<'a>(a: Life<'a>, b: Life<'a>) -> Life<'a> {
    let order = match (a.revision, b.revision) {
        (Some(a), Some(b)) => a.cmp(&b),
        // The log has the last version before the deletion.
        _ => a.deleted_by.is_some().cmp(&b.deleted_by.is_some()),
    };
    let source_rank = |life: &Life<'_>| life.found_in().map_or(u8::MAX, |found_in| found_in as u8);
    let (newer, other) = match order.then_with(|| source_rank(&b).cmp(&source_rank(&a))) {
        Ordering::Less => (b, a),
        _ => (a, b),
    };

    let (value, older_revision) = match newer.value {
        Some(_) => (newer.value, newer.older_revision),
        None => (other.value, other.revision.filter(|other| newer.revision != Some(*other))),
    };
    Life {
        created: newer.created.or(other.created),
        revision: newer.revision.or(other.revision),
        value,
        older_revision,
        deleted: newer.deleted.or(other.deleted),
        deleted_by: newer.deleted_by.or(other.deleted_by),
        ..newer
    }
}

/// Merges each object whose newest version was not found with the one before it, unless a deletion
/// separates them. `deletions` must be sorted.
fn merge_older_versions<'a>(objects: Vec<Object<'a>>, deletions: &[i64]) -> Vec<Object<'a>> {
    let mut merged: Vec<Object<'a>> = Vec::with_capacity(objects.len());
    for mut object in objects {
        let is_same = |before: &mut Object<'a>| {
            let (before, life) = (before.life, object.life);
            let (Some(from), Some(to)) = (before.revision, life.revision) else { return false };
            let next_deletion =
                deletions.get(deletions.partition_point(|deletion| *deletion <= from));
            let has_ended =
                before.deleted_by.is_some() || next_deletion.is_some_and(|deletion| *deletion < to);
            life.value.is_none() && !has_ended
        };
        if let Some(before) = merged.pop_if(is_same) {
            object.life = merge(object.life, before.life);
            object.exists |= before.exists;
        }
        merged.push(object);
    }
    merged
}

/// Assigns each deletion to the object that it ended. A deletion that ended no known object becomes
/// an object whose content is lost.
fn assign_deletions(objects: &mut Vec<Object<'_>>, deletions: Vec<i64>) {
    let mut lost = Vec::new();
    let assigned: HashSet<i64> = objects.iter().filter_map(|object| object.life.deleted).collect();
    for deletion in deletions.into_iter().filter(|deletion| !assigned.contains(deletion)) {
        let before = objects.partition_point(|object| {
            object.life.revision.is_some_and(|revision| revision < deletion)
        });
        let ended = before.checked_sub(1).and_then(|last| objects.get_mut(last));
        match ended.filter(|object| object.life.deleted.is_none()) {
            Some(object) => object.life.deleted = Some(deletion),
            None => lost.push(Life { deleted: Some(deletion), ..Life::default() }),
        }
    }
    let lost = lost.into_iter();
    objects.extend(lost.map(|life| Object { has_uid: false, life, exists: false }));
    objects.sort_by_key(|object| object.life.revision.or(object.life.deleted).unwrap_or(i64::MAX));
}

#[cfg(test)]
mod tests {
    use super::{
        super::lives::{FoundIn, Value},
        *,
    };

    /// A version that was written at `revision`; its object was created at `created` and has the uid `created`.
    fn life(created: i64, revision: i64, place: FoundIn) -> Life<'static> {
        let (created, revision) = (Some(created), Some(revision));
        Life {
            created,
            revision,
            value: Some(Value { bytes: b"v", found_in: place }),
            ..Life::default()
        }
    }

    /// An object from the log: its uid, and the revision that its deletion names.
    fn logged(uid: usize, revision: Option<i64>) -> Life<'static> {
        let value = Value { bytes: uid.to_string().leak().as_bytes(), found_in: FoundIn::Wal };
        Life { revision, value: Some(value), deleted_by: Some(7), ..Life::default() }
    }

    fn identify(life: &Life<'_>) -> Identity {
        let uid = match life.value {
            Some(Value { bytes, found_in: FoundIn::Wal }) => Some(bytes.escape_ascii().to_string()),
            _ => life.created.map(|created| created.to_string()),
        };
        Identity { uid, revision: life.revision, content: None }
    }

    fn settled(
        lives: &[Life<'static>],
        deletions: &[i64],
        existing: Option<&str>,
    ) -> Vec<Life<'static>> {
        let existing =
            existing.map(|uid| Identity { uid: Some(uid.to_owned()), ..Identity::default() });
        let found = KeyLives {
            lives: lives.to_vec(),
            deletions: deletions.to_vec(),
            ..KeyLives::default()
        };
        deleted_lives(found, existing.as_ref(), identify)
    }

    #[test]
    fn one_object_in_several_places_is_listed_once_with_its_newest_version() {
        let places =
            [life(3, 5, FoundIn::FreePages), logged(3, Some(8)), life(3, 8, FoundIn::FreePages)];
        for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2]] {
            let found = settled(&order.map(|at| places[at]), &[9], None);
            let [one] = found[..] else { panic!("{found:?}") };
            assert_eq!((one.revision, one.deleted, one.deleted_by), (Some(8), Some(9), Some(7)));
            assert_eq!(
                (one.found_in(), one.older_revision),
                (Some(FoundIn::Wal), None),
                "{order:?}"
            );
        }
    }

    #[test]
    fn a_name_that_was_used_again_has_an_object_for_each_deletion() {
        let lives = [life(3, 5, FoundIn::History), life(10, 12, FoundIn::History)];
        let found = settled(&lives, &[14, 8], None);
        let deletions: Vec<_> = found.iter().map(|one| (one.revision, one.deleted)).collect();
        assert_eq!(deletions, [(Some(5), Some(8)), (Some(12), Some(14))]);
        // The second one still exists.
        let found = settled(&lives, &[8], Some("10"));
        assert_eq!(found.iter().map(|one| one.deleted).collect::<Vec<_>>(), [Some(8)]);
    }

    #[test]
    fn a_deletion_without_a_version_is_an_object_that_is_lost() {
        let found = settled(&[life(3, 5, FoundIn::History)], &[8, 20], None);
        assert_eq!(found.len(), 2);
        assert_eq!((found[1].deleted, found[1].found_in()), (Some(20), None));
    }

    #[test]
    fn an_older_version_stands_in_for_the_newest_unless_a_deletion_is_between() {
        let newest = Life { value: None, ..logged(3, Some(9)) };
        let lives = [life(3, 5, FoundIn::FreePages), newest];
        let found = settled(&lives, &[10], None);
        let [one] = found[..] else { panic!("{found:?}") };
        assert_eq!((one.revision, one.older_revision, one.deleted), (Some(9), Some(5), Some(10)));
        assert_eq!(settled(&lives, &[7, 10], None).len(), 2);
    }
}
