//! The history of one key.

use std::path::Path;

use serde::Serialize;

use crate::{
    base::progress::Progress,
    error::Error,
    input::{clock::Clock, member},
    jobs::{Answered, Change, KeyName, ask, not_negative},
    keyspace::mvcc,
};

/// Selects the key and the revisions.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// The key.
    pub key: Vec<u8>,
    /// The last revision to include; 0 is the latest.
    pub revision: i64,
    /// Whether to omit values.
    pub no_values: bool,
}

/// All changes of a key that compaction has left, the oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct History {
    /// The key.
    #[serde(flatten)]
    pub key: KeyName,
    /// The last revision that was included.
    pub revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// Puts and deletions, in revision order.
    pub changes: Vec<Change>,
}

/// Lists all changes of a key that compaction has left.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, or the revision is compacted or in the future.
pub fn history(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<History>, Error> {
    let revision = not_negative(options.revision)?;
    let reading = options.reading.at_revision(revision).with_changes(0, &options.key);
    ask(path, &reading, progress, |input| {
        let space = input.key_space(progress)?;
        let revision = space.readable(Some(revision))?;
        let found = mvcc::log::history(&space, &options.key, Some(revision), progress)?;
        let (shown, committed) = ((false, !options.no_values), input.committed());
        let clock = Clock::read(input, progress)?;
        let changes = found.iter().map(|record| Change::of(record, shown, committed, &clock));
        Ok(History {
            key: KeyName(options.key.clone()),
            revision,
            compact_revision: space.compact_revision(),
            changes: changes.collect(),
        })
    })
}
