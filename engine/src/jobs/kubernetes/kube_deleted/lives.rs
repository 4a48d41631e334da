//! Collects the lives of keys. A life begins when a key is created, and ends when it is deleted.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap, hash_map::Entry},
};

use serde::Serialize;

/// Maximum number of lives and deletions. If there are more, the oldest ones are dropped.
const MAX_ENTRIES: usize = 1 << 20;

/// Where the newest version of an object was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FoundIn {
    /// In the history of the database.
    History,
    /// In the WAL, which can reach further back than the history.
    Wal,
    /// On pages that the database no longer uses.
    FreePages,
}

/// The value of a version, and where it was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Value<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) found_in: FoundIn,
}

/// A key from its creation to its deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Life<'a> {
    /// Revision that created the key. Log entries do not contain it.
    pub(super) created: Option<i64>,
    /// Revision of the newest version. It can be unknown if the version comes from the WAL.
    pub(super) revision: Option<i64>,
    /// The newest version that was found.
    pub(super) value: Option<Value<'a>>,
    /// Revision of `value`, if that is not the newest version.
    pub(super) older_revision: Option<i64>,
    /// Revision of the deletion.
    pub(super) deleted: Option<i64>,
    /// Raft index of the log entry that deleted the key.
    pub(super) deleted_by: Option<u64>,
    /// Whether neither the WAL nor a db proves the deletion.
    pub(super) is_unverified: bool,
}

impl Life<'_> {
    /// Returns where the value was found.
    pub(super) fn found_in(&self) -> Option<FoundIn> {
        self.value.map(|value| value.found_in)
    }
}

/// The lives and deletions of one key.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyLives<'a> {
    pub(super) lives: Vec<Life<'a>>,
    /// Revisions of the deletions.
    pub(super) deletions: Vec<i64>,
    /// Positions in `lives`, by the revision that created the key.
    pub(super) by_creation: HashMap<i64, usize>,
}

/// All lives that have ended, by key.
#[derive(Debug, Default)]
pub(super) struct Lives<'a> {
    pub(super) keys: BTreeMap<Cow<'a, [u8]>, KeyLives<'a>>,
    /// Number of lives and deletions in `keys`.
    count: usize,
    /// Lives and deletions up to this revision were dropped.
    pub(super) dropped_to: Option<i64>,
}

impl<'a> Lives<'a> {
    /// Adds a version from a life that has ended. Only the newest version of each life is kept.
    pub(super) fn add_version(
        &mut self,
        key: Cow<'a, [u8]>,
        (created, revision): (i64, i64),
        value: Value<'a>,
    ) {
        if self.dropped_to.is_some_and(|cutoff| revision <= cutoff) {
            return;
        }
        let KeyLives { lives, by_creation, .. } = self.keys.entry(key).or_default();
        match by_creation.entry(created) {
            Entry::Occupied(position) => {
                let life = &mut lives[*position.get()];
                if life.revision < Some(revision) {
                    (life.revision, life.value) = (Some(revision), Some(value));
                }
            }
            Entry::Vacant(position) => {
                position.insert(lives.len());
                let (created, revision) = (Some(created), Some(revision));
                lives.push(Life { created, revision, value: Some(value), ..Life::default() });
                self.count_entry();
            }
        }
    }

    /// Adds a life that was found in the log.
    pub(super) fn add_from_wal(&mut self, key: &'a [u8], life: Life<'a>) {
        self.keys.entry(key.into()).or_default().lives.push(life);
        self.count_entry();
    }

    /// Adds a deletion.
    pub(super) fn add_deletion(&mut self, key: Cow<'a, [u8]>, revision: i64) {
        if self.dropped_to.is_none_or(|cutoff| revision > cutoff) {
            self.keys.entry(key).or_default().deletions.push(revision);
            self.count_entry();
        }
    }

    /// Counts a new life or deletion, and keeps their number within [`MAX_ENTRIES`].
    fn count_entry(&mut self) {
        self.count += 1;
        if self.count > MAX_ENTRIES {
            self.drop_older_half();
        }
    }

    /// Drops the lives and deletions up to their median revision.
    fn drop_older_half(&mut self) {
        let revision = |life: &Life<'_>| life.revision.unwrap_or_default();
        let of_key = |key_lives: &KeyLives<'a>| {
            let lives = key_lives.lives.iter().map(revision);
            lives.chain(key_lives.deletions.iter().copied()).collect::<Vec<_>>()
        };
        let mut revisions: Vec<i64> = self.keys.values().flat_map(of_key).collect();
        let middle = revisions.len() / 2;
        let (_, cutoff, _) = revisions.select_nth_unstable(middle);
        let cutoff = *cutoff;

        self.keys.retain(|_, key_lives| {
            key_lives.lives.retain(|life| revision(life) > cutoff);
            key_lives.deletions.retain(|revision| *revision > cutoff);
            let lives = key_lives.lives.iter().enumerate();
            key_lives.by_creation =
                lives.filter_map(|(position, life)| Some((life.created?, position))).collect();
            !key_lives.lives.is_empty() || !key_lives.deletions.is_empty()
        });
        self.dropped_to = self.dropped_to.max(Some(cutoff));
        self.count = self
            .keys
            .values()
            .map(|key_lives| key_lives.lives.len() + key_lives.deletions.len())
            .sum();
    }
}
