//! Shows what takes up the space: bytes by prefix (live and historical), the largest values, the
//! most frequently written keys, and how much compaction and defragmentation would free.
//!
//! One parallel pass over the records builds the key index, sums up by key, and predicts sizes from
//! the lengths of the records. Only a compaction to an older revision needs a second pass. Memory
//! use for prefixes is bounded, because at most [`MAX_PREFIXES`] prefixes are distinguished. If
//! there are more at the requested depth, the depth is reduced for the whole key space until they
//! fit, so the result does not depend on threads or on the order of records. [`Usage::depth`]
//! contains the final depth.

mod account;
mod kept;
mod predict;
mod prefix;
mod readable;
mod tally;
mod timeline;
mod top;

pub use account::Account;
pub use predict::{Prediction, Rewritten};
pub use prefix::Grouping;
pub use readable::{Readable, readable};
pub use timeline::{LEAST_STRETCHES, Part, Stretch, Timeline};

use super::{Error, KeyIndex, KeySpace, Scan};
use crate::base::parallel;
use crate::{base::progress::Progress, formats::bolt::layout, keyspace::schema::Store};
use predict::Layout;
use tally::{Lengths, TallyObserver};

/// Maximum number of prefixes.
pub const MAX_PREFIXES: usize = 1 << 18;

/// Options for [`usage`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How keys are grouped.
    pub grouping: Grouping,
    /// The revision to show, or `None` for the newest.
    pub revision: Option<i64>,
    /// The revision of the predicted compaction, or `None` for the newest.
    pub compaction: Option<i64>,
    /// How many of the largest values, and of the most frequently written keys, to return.
    pub most: usize,
}

/// A number of records and the bytes that they use on their pages: element, revision, and message
/// with key and value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Amount {
    /// Number of records.
    pub records: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl Amount {
    /// Returns the amount of one record whose bbolt key and value have these lengths.
    fn of_lengths(key: usize, value: usize) -> Self {
        Self { records: 1, bytes: (layout::ELEMENT + key + value) as u64 }
    }

    fn add(&mut self, other: Amount) {
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

/// Records by their state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The newest records of live keys. Their number is the number of keys.
    pub live: Amount,
    /// Older records of live keys.
    pub superseded: Amount,
    /// Records of deleted keys, including the deletions.
    pub deleted: Amount,
    /// Records after the requested revision.
    pub later: Amount,
}

impl Tally {
    /// Returns the total number of bytes.
    pub fn bytes(&self) -> u64 {
        self.live.bytes + self.superseded.bytes + self.deleted.bytes + self.later.bytes
    }

    /// Returns the total number of records.
    pub fn records(&self) -> u64 {
        self.live.records + self.superseded.records + self.deleted.records + self.later.records
    }

    /// Returns the sum of the superseded and the deleted records.
    pub fn history(&self) -> Amount {
        let mut history = self.superseded;
        history.add(self.deleted);
        history
    }

    /// Adds `other` to this tally.
    pub fn add(&mut self, other: &Tally) {
        self.live.add(other.live);
        self.superseded.add(other.superseded);
        self.deleted.add(other.deleted);
        self.later.add(other.later);
    }
}

/// The records of all keys with a common prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrefixUse<'a> {
    /// The prefix.
    pub prefix: &'a [u8],
    /// The records.
    pub tally: Tally,
}

/// A live key and facts about its newest record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyUse<'a> {
    /// The key.
    pub key: &'a [u8],
    /// Length of its value in bytes.
    pub value_bytes: u64,
    /// How often it was written since its creation.
    pub version: i64,
    /// The revision at which it was created.
    pub create_revision: i64,
    /// The revision at which it was last written.
    pub mod_revision: i64,
    /// All its records, old ones included.
    pub records: Amount,
    /// Its value.
    pub value: &'a [u8],
}

/// What takes up the space in a key space.
#[derive(Clone, Debug)]
pub struct Usage<'a> {
    /// The revision that is shown.
    pub revision: i64,
    /// The revision to which the history is compacted, or −1 if it was never compacted.
    pub compact_revision: i64,
    /// All records of bucket `key`.
    pub total: Tally,
    /// The records by prefix, in key order.
    pub prefixes: Vec<PrefixUse<'a>>,
    /// Depth of the prefixes. Lower than requested if there would be more than [`MAX_PREFIXES`].
    pub depth: usize,
    /// The keys with the largest values, the largest first.
    pub largest: Vec<KeyUse<'a>>,
    /// The keys with the most writes since their creation, the highest number first.
    pub rewritten: Vec<KeyUse<'a>>,
    /// The keys whose records use the most space, the largest first.
    pub heaviest: Vec<KeyUse<'a>>,
    /// How much compaction and defragmentation would free.
    pub prediction: Prediction,
}

/// Computes the use of the key space of `store`. Its page tree must be sound.
///
/// # Errors
/// If a revision is compacted or in the future, or if a page or record is damaged.
pub fn usage<'a>(
    store: &Store<'a>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Usage<'a>, Error> {
    let space = KeySpace::open(store)?;
    let revision = space.readable(options.revision)?;
    let current = space.current_revision();
    // If the whole history is already compacted, there is nothing to predict.
    let compaction = match options.compaction {
        Some(revision) => Some(space.compactable(revision)?),
        None => (current > space.compact_revision().max(0)).then_some(current),
    };

    let db = store.db();
    progress.begin("index", db.bytes_in_file());
    let new_observer = || TallyObserver::new(&options.grouping, db, current);
    let (index, observer) =
        KeyIndex::build_observed(space.bucket(), revision, Scan::Parallel, progress, new_observer)?;
    db.before_lookups();
    let (total, prefixes, depth, Lengths { all, last_deletions, .. }) = observer.finish(&index);

    // For a compaction to the newest revision, the index already has the lengths that are needed.
    let compacted_layout = |to| {
        let mut layout = Layout::new(db);
        if to == current && revision == current {
            layout.extend(kept::from_index(&index, &last_deletions, all.records()));
        } else {
            layout.extend(kept::from_file(&space, to, progress)?);
        }
        Ok::<_, Error>((to, layout))
    };
    let (kept, top) = parallel::join(
        || compaction.map(compacted_layout).transpose(),
        || top::find(space.bucket(), &index, options.most, progress),
    );
    let (kept, top) = (kept?, top?);

    Ok(Usage {
        revision,
        compact_revision: space.compact_revision(),
        total,
        prefixes,
        depth,
        largest: top.largest,
        rewritten: top.rewritten,
        heaviest: top.heaviest,
        prediction: Prediction::new(store, all, kept)?,
    })
}
