//! Numbers the different contents that the puts of a WAL write.
//!
//! A lookup in a large hash table waits for memory. So each record is looked up once, and all other
//! facts about a content are in lists that have the order of the WAL.

use hashbrown::HashMap;

/// Stands for one combination of a key, a lease and a value.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ContentId(usize);

#[derive(Default)]
pub(super) struct LoggedContents {
    ids: HashMap<u64, ContentId>,
    writers: Vec<EntryNumbers>,
}

impl LoggedContents {
    pub fn with_capacity(puts: usize) -> Self {
        Self { ids: HashMap::with_capacity(puts), writers: Vec::with_capacity(puts) }
    }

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

    /// The ascending numbers of the entries that put this content.
    pub fn writers(&self, id: ContentId) -> &[i64] {
        self.writers[id.0].as_slice()
    }

    pub fn table<T: Clone>(&self, initial: T) -> ContentTable<T> {
        ContentTable(vec![initial; self.writers.len()])
    }
}

/// One value for each content.
pub(super) struct ContentTable<T>(Vec<T>);

impl<T: Copy> ContentTable<T> {
    pub fn get(&self, id: ContentId) -> T {
        self.0[id.0]
    }

    pub fn set(&mut self, id: ContentId, value: T) {
        self.0[id.0] = value;
    }
}

/// Ascending numbers of entries. Nearly always there is one, which needs no allocation.
pub(super) enum EntryNumbers {
    One(i64),
    Many(Vec<i64>),
}

impl EntryNumbers {
    pub fn add(&mut self, number: i64) {
        match self {
            // Both branches of a transaction can write the same.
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
