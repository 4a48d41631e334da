//! Determines what all permissions of a user's roles allow together.

use std::{cmp::Ordering, collections::BTreeMap, ops::Bound as RangeBound};

use crate::formats::pb::authpb::{Permission, PermissionType};

/// One end of a range of keys.
#[derive(Clone, Copy, Debug)]
enum Bound<K> {
    /// This key.
    Key(K),
    /// The first key after this one: the key followed by a zero byte.
    After(K),
    /// The end of the key space.
    Open,
}

impl<K: AsRef<[u8]>> Bound<K> {
    fn compare<L: AsRef<[u8]>>(&self, other: &Bound<L>) -> Ordering {
        match (self, other) {
            (Bound::Open, Bound::Open) => Ordering::Equal,
            (Bound::Open, _) => Ordering::Greater,
            (_, Bound::Open) => Ordering::Less,
            (Bound::Key(key), Bound::Key(other)) | (Bound::After(key), Bound::After(other)) => {
                key.as_ref().cmp(other.as_ref())
            }
            (Bound::After(key), Bound::Key(other)) => {
                compare_successor(key.as_ref(), other.as_ref())
            }
            (Bound::Key(key), Bound::After(other)) => {
                compare_successor(other.as_ref(), key.as_ref()).reverse()
            }
        }
    }

    fn to_owned(&self) -> Bound<Vec<u8>> {
        match self {
            Bound::Key(key) => Bound::Key(key.as_ref().to_vec()),
            Bound::After(key) => Bound::After(key.as_ref().to_vec()),
            Bound::Open => Bound::Open,
        }
    }
}

/// Compares the first key after `key` with `other`.
fn compare_successor(key: &[u8], other: &[u8]) -> Ordering {
    match other.strip_prefix(key) {
        Some([]) => Ordering::Greater,
        Some([0]) => Ordering::Equal,
        Some(_) => Ordering::Less,
        None => key.cmp(other),
    }
}

/// The keys from `begin` (inclusive) to `end` (exclusive).
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyRange<K> {
    begin: Bound<K>,
    end: Bound<K>,
}

impl<'k> KeyRange<&'k [u8]> {
    /// The range given by `key` and `range_end`, in a permission or in a request. etcd treats an
    /// empty key as the end of the key space.
    pub(super) fn new(key: &'k [u8], range_end: &'k [u8]) -> Self {
        let begin = if key.is_empty() { Bound::Open } else { Bound::Key(key) };
        let end = match range_end {
            [] => Bound::After(key),
            [0] => Bound::Open,
            end => Bound::Key(end),
        };
        Self { begin, end }
    }
}

/// Returns the keys of a permission, if it allows `access`.
fn permitted_range(permission: &Permission, access: PermissionType) -> Option<KeyRange<&[u8]>> {
    let allows = match PermissionType::try_from(permission.perm_type) {
        Ok(PermissionType::ReadWrite) => true,
        Ok(granted) => granted == access,
        Err(_) => false,
    };
    let range = KeyRange::new(&permission.key, &permission.range_end);
    // Older servers accepted permissions with an empty range.
    (allows && range.begin.compare(&range.end).is_lt()).then_some(range)
}

/// All keys for which a set of permissions allows an operation.
#[derive(Clone, Debug, Default)]
pub(super) struct Coverage {
    /// Ranges by their first key. They never touch or overlap.
    ranges: BTreeMap<Vec<u8>, Bound<Vec<u8>>>,
}

impl Coverage {
    /// Combines all `permissions` that allow `access`.
    pub(super) fn of<'p>(
        permissions: impl Iterator<Item = &'p Permission>,
        access: PermissionType,
    ) -> Self {
        let mut coverage = Self::default();
        coverage.merge_and_insert(permissions, access);
        coverage
    }

    /// Adds the range of `permission` if it allows `access`. Ranges that touch or overlap are
    /// merged. Source: etcd `adt.IntervalTree.Contains`.
    pub(super) fn add(&mut self, permission: &Permission, access: PermissionType) {
        let Some(KeyRange { begin, end }) = permitted_range(permission, access) else { return };
        let Bound::Key(mut key) = begin else { return };

        let previous =
            self.range_at_or_before(key).filter(|(_, other_end)| other_end.compare(&begin).is_ge());
        let previous = previous.map(|(key, _)| key.clone());
        if let Some(previous) = &previous {
            key = previous;
        }

        let mut end = end.to_owned();
        // Merge all ranges that start inside the new one or directly after it.
        let from = |key| (RangeBound::Included(key), RangeBound::Unbounded);
        while let Some((next, _)) = self.ranges.range::<[u8], _>(from(key)).next()
            && Bound::Key(next).compare(&end).is_le()
        {
            let next = next.clone();
            if let Some(other_end) = self.ranges.remove(&next)
                && other_end.compare(&end).is_gt()
            {
                end = other_end;
            }
        }
        self.ranges.insert(key.to_vec(), end);
    }

    /// Rebuilds the merged key range that contains `permission`, which was revoked or changed. Its
    /// keys cannot simply be subtracted, because other permissions in `roles` may still cover them.
    pub(super) fn rebuild_range(
        &mut self,
        permission: &Permission,
        roles: &[&RolePermissions],
        access: PermissionType,
    ) {
        let KeyRange { begin, .. } = KeyRange::new(&permission.key, &permission.range_end);
        let candidate = self.range_at_or_before(&permission.key);
        let containing = candidate.filter(|(_, end)| end.compare(&begin).is_gt());
        let Some(first_key) = containing.map(|(key, _)| key.clone()) else { return };
        let Some(end) = self.ranges.remove(&first_key) else { return };

        let remaining = roles.iter().flat_map(|role| role.permissions_in(&first_key, &end));
        self.merge_and_insert(remaining, access);
    }

    /// Merges the ranges of all `permissions` that allow `access`, and inserts them. None of them
    /// may touch an existing range.
    fn merge_and_insert<'p>(
        &mut self,
        permissions: impl Iterator<Item = &'p Permission>,
        access: PermissionType,
    ) {
        let mut ranges: Vec<KeyRange<&[u8]>> =
            permissions.filter_map(|permission| permitted_range(permission, access)).collect();
        ranges.sort_by(|a, b| a.begin.compare(&b.begin));

        let mut ranges = ranges.into_iter();
        let Some(mut merged) = ranges.next() else { return };
        let mut insert = |range: KeyRange<&[u8]>| {
            if let Bound::Key(begin) = range.begin {
                self.ranges.insert(begin.to_vec(), range.end.to_owned());
            }
        };
        for range in ranges {
            if merged.end.compare(&range.begin).is_lt() {
                insert(std::mem::replace(&mut merged, range));
            } else if merged.end.compare(&range.end).is_lt() {
                merged.end = range.end;
            }
        }
        insert(merged);
    }

    /// The last range that starts at or before `key`.
    fn range_at_or_before(&self, key: &[u8]) -> Option<(&Vec<u8>, &Bound<Vec<u8>>)> {
        let up_to = (RangeBound::Unbounded, RangeBound::Included(key));
        self.ranges.range::<[u8], _>(up_to).next_back()
    }

    /// Whether all keys of `range` are covered.
    pub(super) fn covers_range(&self, range: &KeyRange<&[u8]>) -> bool {
        let Bound::Key(key) = range.begin else { return false };
        let before =
            self.ranges.range::<[u8], _>((RangeBound::Unbounded, RangeBound::Included(key)));
        before.last().is_some_and(|(begin, end)| {
            end.compare(&range.end).is_ge()
                // If the end of a request is not after its start, the covering range must contain
                // both.
                && Bound::Key(begin).compare(&range.end).is_lt()
                && end.compare(&range.begin).is_gt()
        })
    }
}

/// The permissions of a role.
#[derive(Clone, Debug)]
pub(super) enum RolePermissions {
    /// Sorted by key. Permissions for the same key are in the order in which they were granted.
    /// This is how servers keep them.
    Sorted(BTreeMap<Vec<u8>, Vec<Permission>>),
    /// In the order of the db, if that is not sorted.
    Stored(Vec<Permission>),
}

impl Default for RolePermissions {
    fn default() -> Self {
        RolePermissions::Sorted(BTreeMap::new())
    }
}

impl RolePermissions {
    /// Wraps the permissions of a role from the db.
    pub(super) fn new(permissions: Vec<Permission>) -> Self {
        if permissions.is_sorted_by(|a, b| a.key <= b.key) {
            RolePermissions::Sorted(group_by_key(permissions))
        } else {
            RolePermissions::Stored(permissions)
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Permission> {
        let (sorted, stored) = match self {
            RolePermissions::Sorted(sorted) => (Some(sorted), None),
            RolePermissions::Stored(stored) => (None, Some(stored)),
        };
        let sorted = sorted.into_iter().flat_map(BTreeMap::values).flatten();
        sorted.chain(stored.into_iter().flatten())
    }

    /// Iterates over the permissions whose key is at least `first` and before `end`.
    fn permissions_in(
        &self,
        first: &[u8],
        end: &Bound<Vec<u8>>,
    ) -> impl Iterator<Item = &Permission> {
        let (sorted, stored) = match self {
            RolePermissions::Sorted(sorted) => (Some(sorted), None),
            RolePermissions::Stored(stored) => (None, Some(stored)),
        };

        let from = (RangeBound::Included(first), RangeBound::Unbounded);
        let sorted = sorted.into_iter().flat_map(move |sorted| sorted.range::<[u8], _>(from));
        let inside = move |key: &[u8]| key >= first && Bound::Key(key).compare(end).is_lt();
        let sorted =
            sorted.take_while(move |(key, _)| inside(key)).flat_map(|(_, same_key)| same_key);
        sorted.chain(stored.into_iter().flatten().filter(move |permission| inside(&permission.key)))
    }

    /// Grants a permission and returns true. If the first permission for the same key has the same
    /// range, changes its type instead and returns false.
    pub(super) fn grant(&mut self, permission: &Permission) -> bool {
        if let RolePermissions::Stored(stored) = self {
            // Go's sort keeps the order of equal keys in short lists such as this one.
            *self = RolePermissions::Sorted(group_by_key(std::mem::take(stored)));
        }
        let RolePermissions::Sorted(sorted) = self else { return false };

        let same_key = sorted.entry(permission.key.clone()).or_default();
        match same_key.first_mut() {
            Some(first) if first.range_end == permission.range_end => {
                first.perm_type = permission.perm_type;
                false
            }
            _ => {
                same_key.push(permission.clone());
                true
            }
        }
    }

    /// Revokes the permissions for exactly this range. Returns false if there are none.
    pub(super) fn revoke(&mut self, key: &[u8], range_end: &[u8]) -> bool {
        let stays =
            |permission: &Permission| permission.key != key || permission.range_end != range_end;
        match self {
            RolePermissions::Sorted(sorted) => {
                let Some(same_key) = sorted.get_mut(key) else { return false };
                let before = same_key.len();
                same_key.retain(stays);
                let revoked = same_key.len() != before;
                if same_key.is_empty() {
                    sorted.remove(key);
                }
                revoked
            }
            RolePermissions::Stored(stored) => {
                let before = stored.len();
                stored.retain(stays);
                stored.len() != before
            }
        }
    }
}

fn group_by_key(permissions: Vec<Permission>) -> BTreeMap<Vec<u8>, Vec<Permission>> {
    let mut sorted: BTreeMap<Vec<u8>, Vec<Permission>> = BTreeMap::new();
    for permission in permissions {
        sorted.entry(permission.key.clone()).or_default().push(permission);
    }
    sorted
}

/// Whether a permission can be granted: for a single key, or for a range that is not empty.
pub(super) fn is_valid(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (matches!(range_end, [] | [0]) || key < range_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(kind: PermissionType, key: &[u8], range_end: &[u8]) -> Permission {
        Permission { perm_type: kind.into(), key: key.to_vec(), range_end: range_end.to_vec() }
    }

    fn covers(permissions: &[Permission], key: &[u8], range_end: &[u8]) -> bool {
        Coverage::of(permissions.iter(), PermissionType::Write)
            .covers_range(&KeyRange::new(key, range_end))
    }

    #[test]
    fn touching_permissions_hold_a_range_together_and_gaps_break_it() {
        use PermissionType::{Read, ReadWrite, Write};
        let permissions =
            [held(Write, b"c", b"e"), held(ReadWrite, b"a", b"c"), held(Write, b"x", b"")];
        assert!(covers(&permissions, b"a", b"e") && covers(&permissions, b"b", b"d"));
        assert!(!covers(&permissions, b"a", b"f") && !covers(&permissions, b"0", b"b"));
        assert!(covers(&permissions, b"x", b"") && !covers(&permissions, b"x", b"x\0\0"));
        assert!(!covers(&permissions, b"e", b""));
        assert!(!covers(&[held(Read, b"a", b"c")], b"a", b""));
        assert!(!covers(&[held(Write, b"a", b"b"), held(Write, b"c", b"d")], b"a", b"d"));
        assert!(!covers(&[], b"a", b""));
    }

    #[test]
    fn open_ended_permissions_hold_everything_behind_their_key() {
        let all = [held(PermissionType::Write, b"\0", b"\0")];
        assert!(covers(&all, b"a", b"\0") && covers(&all, b"\0", b"\0") && covers(&all, b"a", b""));
        let tail = [held(PermissionType::Write, b"m", b"\0")];
        assert!(covers(&tail, b"m", b"\0") && !covers(&tail, b"l", b"\0"));
        assert!(!covers(&[held(PermissionType::Write, b"a", b"z")], b"b", b"\0"));
    }

    #[test]
    fn a_key_and_the_next_one_touch() {
        let three = [b"a".as_slice(), b"a\0", b"a\0\0"];
        let three = three.map(|key| held(PermissionType::Write, key, b""));
        assert!(covers(&three, b"a", b"a\0\0\0") && !covers(&three, b"a", b"a\0\x01"));
        assert_eq!(Coverage::of(three.iter(), PermissionType::Write).ranges.len(), 1);
        // A request whose end is before its start.
        let around = [held(PermissionType::Write, b"a", b"z")];
        assert!(covers(&around, b"m", b"c") && !covers(&around, b"m", b"a"));
    }

    #[test]
    fn spans_added_in_any_order_or_left_of_more_are_those_added_in_order() {
        let write = |key: &[u8], end: &[u8]| held(PermissionType::Write, key, end);
        let all = [
            write(b"b", b"d"),
            write(b"d", b""),
            write(b"d\0", b"f"),
            write(b"h", b"k"),
            write(b"i", b"j"),
            write(b"k\0", b"m"),
            write(b"m", b"\0"),
        ];
        let ends = [&b""[..], b"c", b"d", b"d\0", b"f", b"h", b"k", b"l", b"m", b"\0"];
        for chosen in 0..1_usize << all.len() {
            let picked: Vec<&Permission> = all
                .iter()
                .enumerate()
                .filter(|(at, _)| chosen >> at & 1 == 1)
                .map(|(_, own)| own)
                .collect();
            let ahead = Coverage::of(picked.iter().copied(), PermissionType::Write);
            let back = Coverage::of(picked.iter().rev().copied(), PermissionType::Write);
            let mixed = picked.iter().skip(2).chain(picked.iter().take(2)).copied();
            let mixed = mixed.fold(Coverage::default(), |mut coverage, own| {
                coverage.add(own, PermissionType::Write);
                coverage
            });
            // All of them were granted, and some were revoked again.
            let held = RolePermissions::new(picked.iter().copied().cloned().collect());
            let mut renewed = Coverage::of(all.iter(), PermissionType::Write);
            for gone in all.iter().filter(|own| !picked.contains(own)) {
                renewed.rebuild_range(gone, &[&held], PermissionType::Write);
            }
            for key in [&b"a"[..], b"b", b"c", b"d", b"d\0", b"e", b"h", b"k", b"k\0", b"z"] {
                for end in ends {
                    let range = KeyRange::new(key, end);
                    let answers = [&ahead, &back, &mixed, &renewed]
                        .map(|coverage| coverage.covers_range(&range));
                    assert!(answers == [answers[0]; 4], "{picked:?} {key:?} {end:?}: {answers:?}");
                }
            }
        }
    }

    #[test]
    fn permissions_are_kept_in_order_and_the_first_of_a_key_changes_its_type() {
        use PermissionType::{Read, Write};
        let mut own = RolePermissions::new(vec![held(Read, b"b", b""), held(Read, b"a", b"")]);
        assert!(!own.revoke(b"c", b"") && own.revoke(b"b", b""));
        own.grant(&held(Read, b"b", b"d"));
        own.grant(&held(Read, b"b", b"c"));
        own.grant(&held(Write, b"b", b"d"));
        own.grant(&held(Write, b"b", b"c"));
        let all = [
            held(Read, b"a", b""),
            held(Write, b"b", b"d"),
            held(Read, b"b", b"c"),
            held(Write, b"b", b"c"),
        ];
        assert_eq!(own.iter().cloned().collect::<Vec<_>>(), all);
        assert!(own.revoke(b"b", b"c") && !own.revoke(b"b", b"c"));
        assert_eq!(own.iter().count(), 2);
    }
}
