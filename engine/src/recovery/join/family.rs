//! Finds the inputs that have one history.
//!
//! Ids do not show that: a restore with the old token keeps them, and repeats indexes and revisions. Two inputs are *tied* if
//! they number their entries alike. Any other input only gives its records, as far as it shares the history.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{
    copy::{Copy, Digest},
    effects::{explains, is_certain, request},
};
use crate::{
    base::collections::SharedSort,
    base::ids::MemberId,
    forensics::salvage::{Commit, Flaw, Held},
    formats::pb::{
        entry::Decoded,
        raftpb::{ConfChangeType, EntryType},
        wire::{EntryRef, KeyValueRef},
    },
    keyspace::schema::bucket,
};

/// So many of the last revisions of a db are looked for in a log.
const CHECKED: i64 = 8;

/// An input in a family.
pub(super) struct Relative<'a> {
    /// Its index among all copies.
    pub number: usize,
    pub copy: &'a Copy<'a>,
    /// Unless it is tied: the last revision that it is shown to share.
    pub shared_to: Option<i64>,
    /// Whether its later revisions are known to differ.
    pub is_forked: bool,
}

/// The inputs of one history. The first has the file whose leaves stay in place. A set of them is a bit mask.
pub(crate) struct Family<'a>(pub(super) Vec<Relative<'a>>);

impl<'a> Family<'a> {
    /// Each copy is tied into one family. The order of the copies decides nothing.
    pub fn all(copies: &'a [Copy<'a>]) -> Vec<Self> {
        let mut all = Vec::from_iter(copies.iter().enumerate().map(Sorted::of));
        all.shared_sort_by_key(|one| (Reverse(one.copy.reach()), one.copy.files.path));
        let (mut families, mut placed) = (Vec::new(), BTreeSet::new());
        for first in &all {
            if !placed.insert(first.number) {
                continue;
            }
            let mut others = Vec::from_iter(all.iter().map(|one| (one, Relation::default())));
            let (mut tied, mut next) = (Vec::new(), Some(first));
            while let Some(new) = next {
                placed.insert(new.number);
                tied.push(new.relative(None, false));
                others.retain(|(one, _)| one.number != new.number);
                others.iter_mut().for_each(|(one, relation)| relation.add(new, one));
                next =
                    others.iter().find(|(_, it)| it.is_tied && !it.is_apart).map(|(one, _)| *one);
            }
            tied.shared_sort_by_key(|one| Reverse(one.fitness()));
            others.retain(|(_, it)| it.shared_to > 0 || (it.has_same_members && !it.is_apart));
            tied.extend(
                others.iter().map(|(one, it)| one.relative(Some(it.shared_to), it.is_apart)),
            );
            tied.truncate(u64::BITS as usize);
            families.push(Self(tied));
        }
        families
    }

    /// The indexes of the tied copies.
    pub fn numbers(&self) -> impl Iterator<Item = usize> {
        self.0.iter().filter(|one| one.shared_to.is_none()).map(|one| one.number)
    }

    /// The tied copies, each with its bit.
    pub(super) fn tied(&self) -> impl Iterator<Item = (u64, &'a Copy<'a>)> {
        let tied = self.0.iter().enumerate().filter(|(_, one)| one.shared_to.is_none());
        tied.map(|(at, one)| (1 << at, one.copy))
    }

    fn among(&self, copies: u64) -> impl Iterator<Item = &'a Copy<'a>> + Clone {
        let chosen = self.0.iter().enumerate().filter(move |(at, _)| copies >> at & 1 == 1);
        chosen.map(|(_, one)| one.copy)
    }

    /// The number of distinct members. A backup or a copy can inherit a member's flipped bit, so it adds no vote.
    pub(super) fn votes(&self, copies: u64) -> usize {
        let owners = self.among(copies).filter_map(|copy| copy.owner);
        let is_first = |(at, owner): &(usize, _)| !owners.clone().take(*at).any(|it| it == *owner);
        owners.clone().enumerate().filter(is_first).count()
    }

    /// Whether these are only one file, whose checksum fails.
    pub(super) fn is_discredited(&self, copies: u64) -> bool {
        copies.is_power_of_two() && self.among(copies).all(|it| it.files.digest == Digest::Fails)
    }
}

impl Relative<'_> {
    /// The file that is compacted furthest and has the most leaves needs the fewest new pages.
    fn fitness(&self) -> (Option<i64>, usize) {
        (self.copy.commits().map(|it| it.marks.finished).max(), self.copy.db.leaves.len())
    }
}

/// A copy with its flawless records in order.
struct Sorted<'a> {
    number: usize,
    copy: &'a Copy<'a>,
    records: Vec<&'a Held<'a>>,
}

impl<'a> Sorted<'a> {
    fn of((number, copy): (usize, &'a Copy<'a>)) -> Self {
        let mut records = Vec::from_iter(copy.db.records.iter().filter(|it| it.flaw == Flaw::None));
        records.shared_sort_by_key(|record| record.at());
        records.dedup_by_key(|record| record.at());
        Self { number, copy, records }
    }

    fn relative(&self, shared_to: Option<i64>, is_forked: bool) -> Relative<'a> {
        Relative { number: self.number, copy: self.copy, shared_to, is_forked }
    }

    fn first_of(&self, main: i64) -> Option<&'a Held<'a>> {
        let at = self.records.partition_point(|record| record.at().main < main);
        self.records.get(at).copied().filter(|record| record.at().main == main)
    }

    /// Whether the entries of `other` up to one of its commits made the last revisions of that commit.
    fn has_applied(&self, other: &Copy<'_>) -> bool {
        self.copy.commits().any(|commit| self.puts_from(commit, other) > Some(0))
    }

    /// Counts the last puts of `commit` that `other` has logged in their order. Returns `None` if the two contradict.
    fn puts_from(&self, commit: &Commit, other: &Copy<'_>) -> Option<usize> {
        let (revision, last) = (commit.revision?, other.at(commit.index)?);
        commit.term.is_none_or(|term| term == last.entry.term).then_some(())?;
        let row = other.to(commit.index).iter().rev().take_while(|it| it.piece == last.piece);
        let (mut requests, mut puts) = (row.take(256).filter_map(|it| request(&it.entry)), 0);
        for record in (revision - CHECKED + 1..=revision).rev().map_while(|it| self.first_of(it)) {
            let kv = KeyValueRef::decode(record.message).ok()?;
            match requests.find(|it| explains(it, record.tombstone, &kv) || is_certain(it)) {
                Some(found) if !explains(&found, record.tombstone, &kv) => return None,
                found => puts += usize::from(found.is_some() && !record.tombstone),
            }
        }
        Some(puts)
    }
}

/// How a copy stands to those of a family.
#[derive(Default)]
struct Relation {
    is_tied: bool,
    /// Whether something contradicts a tie.
    is_apart: bool,
    shared_to: i64,
    has_same_members: bool,
}

impl Relation {
    fn add(&mut self, one: &Sorted<'_>, other: &Sorted<'_>) {
        let (shared_to, is_forked) = shared(one, other);
        let (a, b) = (one.copy, other.copy);
        let clusters = a.owner.zip(b.owner).map(|(a, b)| a.cluster_id() == b.cluster_id());
        self.shared_to = self.shared_to.max(shared_to);
        self.is_apart |= is_forked || clusters == Some(false) || has_left(a, b) || has_left(b, a);
        self.is_tied |= one.has_applied(b) || other.has_applied(a);
        for (x, y) in a.commits().flat_map(|x| b.commits().map(move |y| (x, y))) {
            let members = x.table(bucket::MEMBERS).zip(y.table(bucket::MEMBERS));
            self.has_same_members |=
                members.is_some_and(|(x, y)| x.records.keys().eq(y.records.keys()));
            let differs = x.revision.zip(y.revision).is_some_and(|(x, y)| x != y);
            self.is_tied |= (x.index, x.term) == (y.index, y.term) && !differs && shared_to > 0;
        }
        let committed = a.committed.values().max().min(b.committed.values().max());
        for (x, y) in a.log.iter().filter_map(|x| Some((x, b.at(x.entry.index)?))) {
            // Each member writes the entries of term 1 itself. Only a request has an id that no other history repeats.
            if (x.entry.term, x.entry.data) == (y.entry.term, y.entry.data) {
                self.is_tied |= is_normal(&x.entry) && !x.entry.data.is_empty();
            } else if x.is_checked && y.is_checked && x.entry.term.max(y.entry.term) > 1 {
                let is_last =
                    |copy: &Copy<'_>, piece| copy.log.last().is_some_and(|it| it.piece == piece);
                let is_final =
                    Some(&x.entry.index) <= committed && is_last(a, x.piece) && is_last(b, y.piece);
                self.is_apart |= x.entry.term == y.entry.term || is_final;
            }
        }
    }
}

/// The last revision with an equal put, and whether the histories part after it.
fn shared(one: &Sorted<'_>, other: &Sorted<'_>) -> (i64, bool) {
    let (mut theirs, mut shared_to) = (other.records.iter().peekable(), 0);
    for own in &one.records {
        while theirs.next_if(|it| it.at() < own.at()).is_some() {}
        let Some(their) = theirs.next_if(|it| it.at() == own.at()) else { continue };
        if own.message != their.message && !may_be_damage(own.message, their.message) {
            return (shared_to, true);
        }
        if own.message == their.message && !own.tombstone {
            shared_to = own.at().main;
        }
    }
    (shared_to, false)
}

/// Damage changes one byte, or a part of the value, and never the length.
fn may_be_damage(one: &[u8], other: &[u8]) -> bool {
    let head =
        |message| KeyValueRef::decode(message).ok().map(|kv| KeyValueRef { value: &[], ..kv });
    let differing = one.iter().zip(other).filter(|(one, other)| one != other);
    one.len() == other.len() && (head(one) == head(other) || differing.count() == 1)
}

/// Whether a forced start or a removal lies between `one` and the last entries of `other`.
fn has_left(one: &Copy<'_>, other: &Copy<'_>) -> bool {
    let is_forced = |entry: &&EntryRef<'_>| {
        !is_normal(entry)
            && matches!(Decoded::new(entry.r#type.unwrap_or_default(), entry.data),
                Decoded::ConfChange(it) if it.id() == 0 && it.r#type() == ConfChangeType::RemoveNode)
    };
    let Some(owner) = other.owner.map(|it| MemberId(it.node_id())) else { return false };
    let removes = |entry: &EntryRef<'_>| {
        matches!(Decoded::new(entry.r#type.unwrap_or_default(), entry.data),
            Decoded::ConfChange(it) if it.node_id() == owner.0)
    };
    let mut removed = one.commits().filter_map(|commit| commit.table(bucket::MEMBERS_REMOVED));
    removed.any(|table| table.records.contains_key(owner.to_string().as_bytes()))
        || one.log.iter().map(|it| &it.entry).filter(is_forced).any(removes)
}

fn is_normal(entry: &EntryRef<'_>) -> bool {
    entry.r#type.unwrap_or_default() == EntryType::Normal as i32
}
