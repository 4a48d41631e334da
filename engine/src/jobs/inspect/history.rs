//! Lists the changes of one key.

use std::path::Path;

use serde::Serialize;

use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    input::{
        clock::Clock,
        member::{self, WantedChanges},
    },
    jobs::{
        Answered, Change, KeyName, ShownValues, WalPeriod, ask,
        at::{self, Since},
        reading::{
            change::{ChangeDescriber, min_as_null, zero_as_null},
            index::IndexScope,
            past::{
                ChangeMerger, SearchedRevisions, TimeCutoff, WalHistory, is_before_range_end,
                nearest_db_revision,
            },
            versions::VersionGapDetector,
        },
        require_non_negative_revision,
    },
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
    /// Whether to include the values of Kubernetes Secrets. Otherwise each omission is marked.
    pub show_secrets: bool,
    /// Include only the changes that may have been written at this time or later. A continuous
    /// archive is then read from the nearest base.
    pub since: Option<Time>,
    /// Whether to add the changes that compaction has removed from the db, as far as the WAL has
    /// them. A requested revision may then be a compacted one.
    pub past: bool,
}

/// All changes of a key that compaction has left, the oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct History {
    /// The key.
    #[serde(flatten)]
    pub key: KeyName,
    /// The last revision that was included; 0, and `null` in JSON, if no record of the db can be
    /// read.
    #[serde(serialize_with = "zero_as_null")]
    pub revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted. It is [`i64::MIN`],
    /// and `null` in JSON, if no record of the db can be read.
    #[serde(serialize_with = "min_as_null")]
    pub compact_revision: i64,
    /// Puts and deletions, in revision order.
    pub changes: Vec<Change>,
    /// The changes from the WAL whose revision cannot be determined with certainty, in the order of
    /// the WAL.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unproven: Vec<Change>,
    /// Where the changes from the WAL begin; `None` if they were not requested, or there is no WAL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wal: Option<WalPeriod>,
    /// For each change in order, whether it has a revision.
    #[serde(skip)]
    order: Vec<bool>,
}

impl History {
    /// Iterates over [`History::changes`] and [`History::unproven`] together, the oldest first.
    pub fn in_order(&self) -> impl Iterator<Item = &Change> {
        let (mut proven, mut unproven) = (self.changes.iter(), self.unproven.iter());
        self.order.iter().filter_map(move |has_revision| match has_revision {
            true => proven.next(),
            false => unproven.next(),
        })
    }
}

/// Lists all changes of a key that compaction has left.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, or the revision is compacted or in the
/// future.
pub fn history(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<History>, Error> {
    let (reading, revision) = at::resolve(
        path,
        &options.reading,
        options.revision,
        at::Reach::ChangesInWal(options.past),
        progress,
    )?;
    let options = &Options { reading, revision, ..options.clone() };
    let revision = require_non_negative_revision(options.revision)?;

    let key = options.key.clone();
    let wanted = WantedChanges {
        since: options.since,
        ..WantedChanges::of_keys(move |candidate| candidate == key)
    };
    let reading = options
        .reading
        .at_revision(revision)
        .with_changes(wanted)
        .searching_wal_history_if(options.past);
    ask(path, &reading, progress, |input| {
        let space = input.key_space(progress)?;
        let db_revision = nearest_db_revision(input, &space, revision, options.past)?;
        let key = options.key.as_slice();
        input.limit_answer_to(|candidate| candidate == key);
        let scope = IndexScope::HistoryOfKey { key, revision: db_revision };
        let index = input.index_for(scope, &reading, progress)?;
        let keys = index.at(space.bucket().copied(), db_revision)?;
        let records = keys.version_positions(key)?.filter_map(|position| keys.version_at(position));
        let db_records = records.collect::<Result<Vec<_>, _>>()?;

        let mut past = WalHistory::read_if(
            options.past,
            input,
            &space,
            &|candidate| candidate == key,
            progress,
        )?;
        past.retain_range_deletions(|start, end| start <= key && is_before_range_end(key, end));
        let clock = Clock::shared(input, progress)?;
        let describer = ChangeDescriber {
            input,
            commit_status: input.committed(),
            revision_timeline: &clock,
            wal_history: &past,
            shows_keys: false,
            shown_values: ShownValues::new(options.no_values, !options.show_secrets),
        };
        let since = Since::with_past(options.since, input, &space, &clock, &past);
        let filter = since.change_filter(
            options.since,
            revision,
            TimeCutoff::for_damaged_input(input, &reading, &clock),
        );

        let mut merger = ChangeMerger::new(&past);
        let mut gap_detector = VersionGapDetector::new(space.compact_revision(), None);
        let mut all_changes = Vec::new();
        for merged in
            merger.interleave_with(db_records).iter().chain(&merger.remaining_wal_changes())
        {
            let missing_versions = gap_detector.count_versions_missing_before(merged);
            if filter.includes(merged) {
                all_changes.push(Change { missing_versions, ..describer.describe(merged) });
            }
        }

        let order = all_changes.iter().map(Change::has_revision).collect();
        let (changes, unproven) = all_changes.into_iter().partition(Change::has_revision);
        let searched = SearchedRevisions::for_request(input, &space, revision, db_revision);
        let history = History {
            key: KeyName(options.key.clone()),
            revision: searched.revision,
            compact_revision: searched.compact_revision,
            changes,
            unproven,
            wal: past.period,
            order,
        };
        Ok((history, since))
    })
    .map(Since::add_to_state)
}
