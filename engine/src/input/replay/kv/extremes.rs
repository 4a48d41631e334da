//! Evaluates a condition for all keys of a range at once, using the minimum and maximum of each
//! field.
//!
//! A condition on a range must hold for each of its keys. A server checks the keys one by one, so a
//! log with many conditions over many keys costs the product of both. Here the keys are in a search
//! tree in which each node stores the minimum and maximum of its subtree, so a condition only costs
//! the depth of the tree. "Not equal" is evaluated with a sorted set of all fields. The tree is a
//! treap, whose shape is random, so no log can make it deep, and results do not depend on it.

use std::{
    cmp::Ordering,
    collections::BTreeSet,
    hash::{BuildHasher as _, RandomState},
};

use super::{
    Interval,
    condition::{Bytes, Condition, Fields, Operand},
};
use crate::formats::pb::kvpb::CompareResult;

type Link<'a> = Option<Box<Node<'a>>>;
/// The values of one field with their keys. For the value of a key, its hash is stored.
type FieldIndex<'a> = BTreeSet<(u64, Bytes<'a>)>;

/// A key, with the minimum and maximum of all fields in its subtree.
#[derive(Debug)]
struct Node<'a> {
    key: Bytes<'a>,
    /// The fields of this key.
    fields: Fields<'a>,
    /// A random number. No node in the subtree has a higher one.
    priority: u64,
    left: Link<'a>,
    right: Link<'a>,
    least: Fields<'a>,
    greatest: Fields<'a>,
}

/// All keys, indexed by name and by their fields.
#[derive(Debug, Default)]
pub(super) struct Extremes<'a> {
    root: Link<'a>,
    random: RandomState,
    /// A counter whose hash is the priority of the next node.
    insertions: u64,
    /// Sets for version, create revision, mod revision, lease and value. Created on first use.
    by_field: [Option<FieldIndex<'a>>; 5],
}

impl<'a> Extremes<'a> {
    /// Adds or updates a key.
    pub(super) fn set(&mut self, key: Bytes<'a>, fields: Fields<'a>) {
        self.remove(key.as_slice());
        self.update_field_indexes(&fields, &key, |set, entry| {
            set.insert(entry);
        });

        self.insertions = self.insertions.wrapping_add(1);
        let priority = self.random.hash_one(self.insertions);
        let (least, greatest) = (fields.clone(), fields.clone());
        let (before, after) = split(self.root.take(), key.as_slice());
        let node = Node { key, fields, priority, left: None, right: None, least, greatest };
        self.root = merge(merge(before, Some(Box::new(node))), after);
    }

    /// Removes a key.
    pub(super) fn remove(&mut self, key: &[u8]) {
        if self.find(key).is_none() {
            return;
        }

        // `key` followed by a zero byte is the next possible key, so `found` contains only `key`.
        let (before, rest) = split(self.root.take(), key);
        let (found, after) = split(rest, &[key, &[0]].concat());
        self.root = merge(before, after);
        if let Some(node) = found {
            self.update_field_indexes(&node.fields, &node.key, |set, entry| {
                set.remove(&entry);
            });
        }
    }

    /// Whether `condition` holds for every key in `interval`. Returns `None` if there are no keys.
    pub(super) fn all(
        &mut self,
        interval: Interval<'_>,
        condition: &Condition<'_>,
    ) -> Option<bool> {
        let (from, to) = (Some(interval.from()), Some(interval));
        if condition.result == Some(CompareResult::NotEqual) {
            // This only finds out whether the range is empty.
            holds_in_subtree(&self.root, from, to, &ANYTHING)?;
            return Some(!self.any_equals(interval, condition));
        }
        holds_in_subtree(&self.root, from, to, condition)
    }

    /// Whether a key in `interval` is equal to the value in `condition`.
    fn any_equals(&mut self, interval: Interval<'_>, condition: &Condition<'_>) -> bool {
        let (field, operand) = match condition.operand {
            Operand::Number(field, number) => (field, number.cast_unsigned()),
            Operand::Value(value) => (VALUE, self.random.hash_one(value)),
            Operand::Unknown => return true,
        };

        if self.by_field.get(field).is_some_and(Option::is_none) {
            let mut set = FieldIndex::new();
            for_each_node(&self.root, &mut |node| {
                set.insert((index_number(&self.random, &node.fields, field), node.key.clone()));
            });
            if let Some(slot) = self.by_field.get_mut(field) {
                *slot = Some(set);
            }
        }

        let Some(Some(set)) = self.by_field.get(field) else { return false };
        let candidates = set.range((operand, Bytes::shared(interval.from()))..);
        let mut candidates = candidates
            .take_while(|(found, key)| *found == operand && interval.contains(key.as_slice()));
        // Different values can have the same hash, so compare the values too.
        candidates.any(|(_, key)| {
            self.find(key.as_slice()).is_some_and(|node| {
                condition.compare(&node.fields.numbers, node.fields.value.as_slice()).is_eq()
            })
        })
    }

    fn find(&self, key: &[u8]) -> Option<&Node<'a>> {
        let mut current = self.root.as_deref();
        while let Some(node) = current {
            current = match key.cmp(node.key.as_slice()) {
                Ordering::Equal => return Some(node),
                Ordering::Less => node.left.as_deref(),
                Ordering::Greater => node.right.as_deref(),
            };
        }
        None
    }

    /// Calls `change` with each [`FieldIndex`] that exists so far, and with the entry of `key` in
    /// it.
    fn update_field_indexes(
        &mut self,
        fields: &Fields<'a>,
        key: &Bytes<'a>,
        change: impl Fn(&mut FieldIndex<'a>, (u64, Bytes<'a>)),
    ) {
        for (field, set) in self.by_field.iter_mut().enumerate() {
            if let Some(set) = set {
                change(set, (index_number(&self.random, fields, field), key.clone()));
            }
        }
    }
}

/// A condition that holds for every key.
const ANYTHING: Condition<'static> = Condition { operand: Operand::Unknown, result: None };
/// Index of the value in the list of fields, after the numbers.
const VALUE: usize = 4;

/// Returns the number by which a [`FieldIndex`] sorts `field`: the field itself, or the hash of the
/// value.
fn index_number(random: &RandomState, fields: &Fields<'_>, field: usize) -> u64 {
    match fields.numbers.get(field) {
        Some(number) => number.cast_unsigned(),
        None => random.hash_one(fields.value.as_slice()),
    }
}

impl Node<'_> {
    /// Recomputes the minimum and maximum of each field from this node and its children.
    fn update(&mut self) {
        self.least = self.fields.clone();
        self.greatest = self.fields.clone();
        for child in [&self.left, &self.right].into_iter().flatten() {
            for (least, other) in self.least.numbers.iter_mut().zip(child.least.numbers) {
                *least = other.min(*least);
            }
            for (greatest, other) in self.greatest.numbers.iter_mut().zip(child.greatest.numbers) {
                *greatest = other.max(*greatest);
            }
            if child.least.value < self.least.value {
                self.least.value = child.least.value.clone();
            }
            if child.greatest.value > self.greatest.value {
                self.greatest.value = child.greatest.value.clone();
            }
        }
    }
}

/// Splits a tree into the keys before `key` and all others.
fn split<'a>(link: Link<'a>, key: &[u8]) -> (Link<'a>, Link<'a>) {
    let Some(mut node) = link else { return (None, None) };
    if node.key.as_slice() < key {
        let (before, after) = split(node.right.take(), key);
        node.right = before;
        node.update();
        (Some(node), after)
    } else {
        let (before, after) = split(node.left.take(), key);
        node.left = after;
        node.update();
        (before, Some(node))
    }
}

/// Joins two trees. All keys of the first must be before those of the second.
fn merge<'a>(first: Link<'a>, second: Link<'a>) -> Link<'a> {
    match (first, second) {
        (None, link) | (link, None) => link,
        (Some(mut first), Some(second)) if first.priority > second.priority => {
            first.right = merge(first.right.take(), Some(second));
            first.update();
            Some(first)
        }
        (Some(first), Some(mut second)) => {
            second.left = merge(Some(first), second.left.take());
            second.update();
            Some(second)
        }
    }
}

/// Whether `condition` holds for each key below `link`. Ignores keys before `from` and after the
/// end of `to`. Returns `None` if there are no keys. Must not be used for "not equal".
fn holds_in_subtree(
    link: &Link<'_>,
    from: Option<&[u8]>,
    to: Option<Interval<'_>>,
    condition: &Condition<'_>,
) -> Option<bool> {
    let node = link.as_deref()?;
    let key = node.key.as_slice();
    let compare = |fields: &Fields<'_>| condition.compare(&fields.numbers, fields.value.as_slice());
    if from.is_none() && to.is_none() {
        return Some(condition.holds_between(compare(&node.least), compare(&node.greatest)));
    }
    if from.is_some_and(|from| key < from) {
        return holds_in_subtree(&node.right, from, to, condition);
    }
    if to.is_some_and(|to| !to.ends_after(key)) {
        return holds_in_subtree(&node.left, from, to, condition);
    }

    let ordering = compare(&node.fields);
    Some(
        condition.holds_between(ordering, ordering)
            && holds_in_subtree(&node.left, from, None, condition).unwrap_or(true)
            && holds_in_subtree(&node.right, None, to, condition).unwrap_or(true),
    )
}

/// Visits the nodes below `link` in key order.
fn for_each_node<'a>(link: &Link<'a>, visit: &mut impl FnMut(&Node<'a>)) {
    if let Some(node) = link {
        for_each_node(&node.left, visit);
        visit(node);
        for_each_node(&node.right, visit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::pb::{
        kvpb::{Compare, TargetUnion},
        wire::KeyValueRef,
    };

    #[test]
    fn the_tree_answers_as_asking_each_key_does() {
        use std::collections::BTreeMap;
        let mut tree = Extremes::default();
        let mut plain: BTreeMap<Vec<u8>, ([i64; 4], Vec<u8>)> = BTreeMap::new();
        let mut outcomes = [0_usize; 3];
        let mut rng = fastrand::Rng::with_seed(7);
        for n in 0..20_000 {
            let mut name = || format!("{:02}", rng.u8(..60)).into_bytes();
            let (key, other) = (name(), name());
            match rng.u8(..4) {
                0 => {
                    let numbers = [(); 4].map(|()| rng.i64(0..3));
                    let value = vec![b'v'; rng.usize(..3)];
                    let own = Fields { numbers, value: Bytes::shared(&value) };
                    tree.set(Bytes::shared(&key), own);
                    plain.insert(key, (numbers, value));
                }
                1 if rng.bool() => {
                    tree.remove(&key);
                    plain.remove(&key);
                }
                _ => {
                    let operand = rng.i64(0..3);
                    let target = rng.i32(0..5);
                    let union = match target {
                        0 => TargetUnion::Version(operand),
                        1 => TargetUnion::CreateRevision(operand),
                        2 => TargetUnion::ModRevision(operand),
                        3 => TargetUnion::Value(vec![b'v'; operand as usize]),
                        _ => TargetUnion::Lease(operand),
                    };
                    let end = if rng.u8(..5) == 0 { vec![0] } else { other };
                    let compare = Compare {
                        result: rng.i32(0..4),
                        target,
                        key: key.clone(),
                        target_union: Some(union),
                        range_end: end.clone(),
                    };
                    let (condition, interval) =
                        (Condition::new(&compare), Interval::new(&key, &end));
                    let within = plain.iter().filter(|(key, _)| interval.contains(key));
                    let each: Vec<bool> = within
                        .map(|(_, ([version, create_revision, mod_revision, lease], value))| {
                            condition.holds_for(&KeyValueRef {
                                version: *version,
                                create_revision: *create_revision,
                                mod_revision: *mod_revision,
                                lease: *lease,
                                value,
                                ..KeyValueRef::default()
                            })
                        })
                        .collect();
                    let expected = (!each.is_empty()).then(|| each.iter().all(|holds| *holds));
                    assert_eq!(tree.all(interval, &condition), expected, "{n}: {compare:?}");
                    outcomes[expected.map_or(0, |holds| 1 + usize::from(holds))] += 1;
                }
            }
        }
        assert!(outcomes.iter().all(|count| *count > 200), "{outcomes:?}");
    }
}
