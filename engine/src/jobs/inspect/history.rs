//! The history of one key.

use std::path::Path;

use serde::Serialize;

use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    input::{
        clock::Clock,
        member::{self, Changes},
    },
    jobs::{
        Answered, Change, KeyName, ask,
        at::Since,
        not_negative,
        reading::versions::{KeyVersion, missing_from_db},
    },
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
    /// Include only the changes that may have been written at this time or later. A continuous archive is then read from the
    /// nearest base.
    pub since: Option<Time>,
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
    let key = options.key.clone();
    let wanted = Changes { since: options.since, ..Changes::of(move |one| one == key) };
    let reading = options.reading.at_revision(revision).with_changes(wanted);
    ask(path, &reading, progress, |input| {
        let space = input.key_space(progress)?;
        let revision = space.readable(Some(revision))?;
        let found = mvcc::log::history(&space, &options.key, Some(revision), progress)?;
        let (shown, committed) = ((false, !options.no_values), input.committed());
        let clock = Clock::read(input, progress)?;
        let since = Since::of(options.since, input, &space, &clock);
        let (mut changes, mut previous) = (Vec::new(), None);
        for record in &found {
            let missing_versions = missing_from_db(previous, record, space.compact_revision());
            previous = (!record.key.tombstone).then(|| KeyVersion::of(record));
            if record.key.revision.main >= since.first {
                changes.push(Change {
                    missing_versions,
                    ..Change::of(record, shown, committed, &clock)
                });
            }
        }
        let history = History {
            key: KeyName(options.key.clone()),
            revision,
            compact_revision: space.compact_revision(),
            changes,
        };
        Ok((history, since))
    })
    .map(Since::noted)
}
