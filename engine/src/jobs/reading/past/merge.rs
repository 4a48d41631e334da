//! Puts the changes of a WAL in order with the records of its db, and lists a change that both have only once.

use std::collections::HashMap;

use super::{Logged, Past, changes::PastChange};
use crate::{input::clock::Bounds, keyspace::mvcc::Record};

/// A change from the db, from the WAL, or from both.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Merged<'p, 'a> {
    /// If only the WAL has it, revisions and the version are 0 unless they are proven, and the sub revision is −1.
    pub record: Record<'a>,
    pub logged: Option<&'p Logged<'a>>,
    /// Whether the db has the record.
    pub is_stored: bool,
}

impl<'p, 'a> Merged<'p, 'a> {
    /// What the WAL shows, if the db lacks the change.
    pub(crate) fn only_logged(&self) -> Option<&'p Logged<'a>> {
        self.logged.filter(|_| !self.is_stored)
    }

    pub(crate) fn took_effect(&self) -> bool {
        self.only_logged().is_none_or(Logged::took_effect)
    }

    /// When the change was written. `by_db` gives the times of a revision; the WAL has closer ones for compacted revisions.
    pub(crate) fn written(&self, by_db: impl FnOnce(i64) -> Bounds) -> Bounds {
        if let Some(logged) = self.only_logged() {
            return logged.written;
        }
        let stored = by_db(self.record.key.revision.main);
        let Some(Logged { written, .. }) = self.logged else { return stored };
        let not_before =
            stored.not_before.into_iter().chain(written.not_before).max_by_key(|it| it.time);
        let not_after =
            stored.not_after.into_iter().chain(written.not_after).min_by_key(|it| it.time);
        match not_before.zip(not_after) {
            Some((from, to)) if from.time > to.time => stored,
            _ => Bounds { not_before, not_after },
        }
    }
}

/// Takes the records of a db in order, and returns them with the changes of the WAL between them.
pub(crate) struct Merge<'p, 'a> {
    changes: &'p [PastChange<'a>],
    /// The position of the first change that was not returned yet.
    next: usize,
    is_stored: Vec<bool>,
    /// The position of each change with a revision, by that revision and its key.
    by_revision: HashMap<(i64, &'a [u8]), usize>,
    /// The position of the last change of each key.
    last_of: HashMap<&'a [u8], usize>,
}

impl<'p, 'a> Merge<'p, 'a> {
    pub(crate) fn new(past: &'p Past<'a>) -> Self {
        let (mut by_revision, mut last_of) = (HashMap::new(), HashMap::new());
        for (position, PastChange { record, logged, .. }) in past.changes.iter().enumerate() {
            let revision = record.key.revision.main;
            if revision > 0 && logged.range_end.is_empty() {
                by_revision.insert((revision, record.kv.key), position);
            }
            last_of.insert(record.kv.key, position);
        }
        let is_stored = vec![false; past.changes.len()];
        Self { changes: &past.changes, next: 0, is_stored, by_revision, last_of }
    }

    /// Returns `records`, each after the changes of the WAL that precede it.
    pub(crate) fn with(
        &mut self,
        records: impl IntoIterator<Item = Record<'a>>,
    ) -> Vec<Merged<'p, 'a>> {
        let mut merged = Vec::new();
        for record in records {
            self.take_before(record.key.revision.main, &mut merged);
            merged.push(Merged { record, logged: self.find(&record), is_stored: true });
        }
        merged
    }

    /// Returns the changes of the WAL after the last record.
    pub(crate) fn rest(&mut self) -> Vec<Merged<'p, 'a>> {
        let mut merged = Vec::new();
        self.take_before(i64::MAX, &mut merged);
        merged
    }

    fn take_before(&mut self, revision: i64, merged: &mut Vec<Merged<'p, 'a>>) {
        let is_earlier =
            |it: &&PastChange<'_>| it.listed_before.unwrap_or(it.logged.before) <= revision;
        while let Some(change) = self.changes.get(self.next).filter(is_earlier) {
            if self.is_stored.get(self.next) == Some(&false) {
                merged.push(Merged {
                    record: change.record,
                    logged: Some(&change.logged),
                    is_stored: false,
                });
            }
            self.next += 1;
        }
    }

    /// Marks the change that wrote `record`, and returns it if that is proven.
    fn find(&mut self, record: &Record<'a>) -> Option<&'p Logged<'a>> {
        if self.next == self.changes.len() {
            return None;
        }
        let revision = record.key.revision.main;
        if let Some(&position) = self.by_revision.get(&(revision, record.kv.key)) {
            *self.is_stored.get_mut(position)? = true;
            return self.changes.get(position).map(|change| &change.logged);
        }
        // An equal value alone proves nothing, because a later put may have repeated it.
        let position = *self.last_of.get(record.kv.key)?;
        let PastChange { record: last, logged, .. } = self.changes.get(position)?;
        let is_same =
            (last.key.tombstone, last.kv.value) == (record.key.tombstone, record.kv.value);
        if is_same && logged.took_effect() && logged.after < revision && revision < logged.before {
            *self.is_stored.get_mut(position)? = true;
        }
        None
    }
}
