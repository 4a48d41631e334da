//! The index through which `Kv` and the jobs `keys` and `history` read an input.

use std::{ops::Range, sync::Arc};

use crate::{
    base::progress::Progress,
    error::{Error, ErrorKind},
    formats::bolt::Passes,
    input::member::Options,
    jobs::Input,
    keyspace::{
        mvcc::{self, KeySpace, Past, Versions},
        schema::Store,
    },
};

/// The number of queries that get a partial index. A command makes only a few queries, for which
/// partial indexes are cheaper than a complete one.
const QUERIES_BEFORE_COMPLETE_INDEX: usize = 3;

/// What an index must contain for one query.
#[derive(Clone, Copy)]
pub(crate) enum IndexScope<'k> {
    HistoryOfKey { key: &'k [u8], revision: i64 },
    AllKeys { revision: i64 },
}

impl Input {
    /// Checks the pages and indexes all versions, unless an earlier query has done so.
    pub(crate) fn complete_index(&self, progress: &dyn Progress) -> Result<Arc<Versions>, Error> {
        let cache = &self.read_cache.complete_index;
        if let Some(index) = cache.get() {
            return Ok(Arc::clone(index));
        }

        let index = self.verify_pages_and_scan(Passes::Several, progress, |db| {
            Versions::latest(&KeySpace::open(&Store::new(*db))?, progress)
        })??;
        Ok(Arc::clone(cache.get_or_init(|| Arc::new(index))))
    }

    /// Returns an index that covers `scope`. It is complete if more queries are to be expected.
    pub(crate) fn index_for(
        &self,
        scope: IndexScope<'_>,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Arc<Versions>, Error> {
        let earlier_queries = self.read_cache.count_key_query();
        let expects_more_queries = reading.job.builds_key_index_eagerly
            || earlier_queries >= QUERIES_BEFORE_COMPLETE_INDEX;
        if expects_more_queries {
            match self.complete_index(progress) {
                // Try a partial index: the damaged record may be later than the query's revision.
                Err(error) if error.kind() == ErrorKind::Damage => {}
                result => return result,
            }
        }

        let key_space = self.key_space(progress)?;
        let index = match scope {
            IndexScope::HistoryOfKey { key, revision } => {
                Versions::of_one_key(&key_space, key, revision, progress)?
            }
            IndexScope::AllKeys { revision } => {
                Versions::of_one_revision(&key_space, revision, progress)?
            }
        };
        Ok(Arc::new(index))
    }
}

/// The keys from `start` up to the exclusive `end`.
#[derive(Clone, Debug)]
pub(crate) struct KeyRange {
    pub start: Vec<u8>,
    pub end: Option<Vec<u8>>,
}

impl KeyRange {
    pub fn single_key(key: &[u8]) -> Self {
        Self { start: key.to_vec(), end: Some(key_after(key)) }
    }

    /// The keys that begin with `prefix`. The range has no end if all its bytes are `0xff`.
    pub fn with_prefix(prefix: &[u8]) -> Self {
        let last_incrementable = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last_incrementable.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat());
        Self { start: prefix.to_vec(), end }
    }

    /// The positions of these keys in the index, without the empty key that a revision bump writes.
    pub fn positions_in_index(&self, keys: &Past<'_, '_>) -> Result<Range<usize>, mvcc::Error> {
        const LOWEST_NON_EMPTY_KEY: &[u8] = &[0];
        let start: &[u8] = if self.start.is_empty() { LOWEST_NON_EMPTY_KEY } else { &self.start };
        keys.places(start, self.end.as_deref())
    }
}

/// The lowest key that is higher than `key`.
pub(crate) fn key_after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
