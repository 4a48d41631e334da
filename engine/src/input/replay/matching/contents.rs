//! Assigns an id to each distinct content in a WAL. The content of a put is its key, lease and
//! value.
//!
//! Lookups in a large hash table are slow because they miss the CPU cache. So each db record is
//! looked up only once, to get its id. Everything else is stored in vectors that are indexed by
//! this id. Ids are assigned in WAL order, so these vectors are read almost sequentially.

use hashbrown::HashMap;

/// Identifies a content. Puts with the same key, lease and value have the same id.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ContentId(usize);

/// The distinct contents of the puts in a WAL, each with the entries that put it.
#[derive(Default)]
pub(super) struct LoggedContents {
    ids: HashMap<u64, ContentId>,
    writers: Vec<EntryNumbers>,
}

impl LoggedContents {
    pub fn with_capacity(puts: usize) -> Self {
        Self { ids: HashMap::with_capacity(puts), writers: Vec::with_capacity(puts) }
    }

    /// Records that the entry `entry_number` puts the content with this `digest`. Entries must be
    /// added in ascending order.
    pub fn insert(&mut self, digest: u64, entry_number: i64) -> ContentId {
        let id = *self.ids.entry(digest).or_insert(ContentId(self.writers.len()));
        match self.writers.get_mut(id.0) {
            Some(writers) => writers.add(entry_number),
            None => self.writers.push(EntryNumbers::One(entry_number)),
        }
        id
    }

    pub fn find(&self, digest: u64) -> Option<ContentId> {
        self.ids.get(&digest).copied()
    }

    /// Returns the numbers of the WAL entries that put this content, in ascending order.
    pub fn writers(&self, id: ContentId) -> &[i64] {
        self.writers[id.0].as_slice()
    }

    /// Creates a table that maps every content so far to `initial`.
    pub fn table<T: Clone>(&self, initial: T) -> ContentTable<T> {
        ContentTable(vec![initial; self.writers.len()])
    }
}

/// Maps each [`ContentId`] to a `T`.
pub(super) struct ContentTable<T>(Vec<T>);

impl<T: Copy> ContentTable<T> {
    pub fn get(&self, id: ContentId) -> T {
        self.0[id.0]
    }

    pub fn set(&mut self, id: ContentId, value: T) {
        self.0[id.0] = value;
    }
}

/// A sorted list of WAL entry numbers. Most lists have a single number, so that case is stored
/// without a heap allocation.
pub(super) enum EntryNumbers {
    One(i64),
    Many(Vec<i64>),
}

impl EntryNumbers {
    pub fn add(&mut self, number: i64) {
        match self {
            // Both branches of a transaction may contain the same put. List its entry only once.
            _ if self.as_slice().last() == Some(&number) => {}
            Self::One(first) => *self = Self::Many(vec![*first, number]),
            Self::Many(all) => all.push(number),
        }
    }

    pub fn as_slice(&self) -> &[i64] {
        match self {
            Self::One(number) => std::slice::from_ref(number),
            Self::Many(all) => all,
        }
    }
}
