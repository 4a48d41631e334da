//! Lists the changes of all keys in revision order.

use std::{collections::VecDeque, path::Path};

use crate::{
    base::parallel,
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    input::{
        clock::Clock,
        member::{self, WantedChanges},
    },
    jobs::{
        Answered, Change, Input, Long, ShownValues, Sink, StateRead, WalPeriod, ask,
        at::{self, Since},
        reading::{
            change::ChangeDescriber,
            past::{
                ChangeFilter, ChangeMerger, MergedChange, TimeCutoff, WalHistory,
                is_before_range_end, nearest_db_revision,
            },
            sink::sink_error,
            versions::VersionGapDetector,
        },
    },
    keyspace::mvcc::{
        KeySpace, Record, has_prefix,
        log::{Span, changes},
    },
};

/// Number of changes that are converted in parallel before the sink gets them.
const BATCH_SIZE: usize = 4096;

/// Selects the changes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// The range of revisions.
    pub span: Span,
    /// Include only keys with this prefix.
    pub prefix: Vec<u8>,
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
    /// List only this many changes, the last ones.
    pub tail: Option<usize>,
}

/// Facts that are known before the first change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// Where the changes from the WAL begin; `None` if they were not requested, or there is no WAL.
    pub wal: Option<WalPeriod>,
}

/// Lists the changes in revision order. Calls `begin` to create a sink, and `render`, from several
/// threads at once, to convert each change for it. With [`Options::past`], some changes may [lack a
/// revision](Change::has_revision).
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, a revision is compacted or in the
/// future, or the sink fails.
pub fn log<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Change) -> T + Sync,
    begin: impl Fn() -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    let (last_revision, reach) = (options.span.to, at::Reach::ChangesInWal(options.past));
    let (reading, revision) =
        at::resolve(path, &options.reading, last_revision.unwrap_or_default(), reach, progress)?;
    let span =
        Span { to: if revision > 0 { Some(revision) } else { last_revision }, ..options.span };
    let options = &Options { reading, span, ..options.clone() };

    if let (Some(from), Some(to)) = (options.span.from, options.span.to)
        && from > to
    {
        let message = format!("invalid range: revision {from} is after revision {to}");
        return Err(Cause::Option(message.into()).into());
    }
    let Span { from, to } = options.span;
    let prefix = options.prefix.clone();
    let wanted = WantedChanges {
        first_revision: from.unwrap_or_default(),
        since: options.since,
        ..WantedChanges::of_keys(move |key| has_prefix(key, &prefix))
    };
    let reading = options
        .reading
        .at_revision(to.unwrap_or_default())
        .with_changes(wanted)
        .searching_wal_history_if(options.past);
    ask(path, &reading.without_hash_check(), progress, |input| {
        // Each change carries the findings, so the check must end before the first one is listed.
        let space =
            input.check_checksum_during(&reading, progress, || input.key_space(progress))?;
        let is_selected = |key: &[u8]| has_prefix(key, &options.prefix);
        input.limit_answer_to(is_selected);
        let mut past = WalHistory::read_if(options.past, input, &space, &is_selected, progress)?;
        let prefix = options.prefix.as_slice();
        past.retain_range_deletions(|start, end| {
            is_selected(start) || start <= prefix && is_before_range_end(prefix, end)
        });

        let head = Head { compact_revision: space.compact_revision(), wal: past.period };
        let clock = Clock::read(input, progress)?;
        let (committed, mut sink) = (input.committed(), begin());
        let since = Since::with_past(options.since, input, &space, &clock, &past);
        let state = StateRead::of_query(input, &reading);
        let findings = [state.findings(), since.findings.clone()].concat();

        // If both a first revision and a time are given, the later one counts. A continuous archive
        // was only read from there on.
        let from = from.filter(|from| options.since.is_none() || *from >= since.first);
        let span = db_span(input, &space, &Span { from, to }, options.past)?;
        let until = TimeCutoff::for_damaged_input(input, &reading, &clock);
        let mut rows = PendingRows {
            filter: ChangeFilter {
                first_revision: since.first.max(from.unwrap_or_default()),
                ..since.change_filter(options.since, to.unwrap_or_default(), until)
            },
            gap_detector: VersionGapDetector::new(head.compact_revision, span.from),
            tail: options.tail,
            waiting: VecDeque::new(),
        };

        let describer = ChangeDescriber {
            input,
            commit_status: committed,
            revision_timeline: &clock,
            wal_history: &past,
            shows_keys: true,
            shown_values: ShownValues::new(options.no_values, !options.show_secrets),
        };
        let convert = |(merged, missing_versions): &Row<'_, '_>| {
            render(Change {
                missing_versions: *missing_versions,
                committed: Some(committed),
                input_findings: findings.clone(),
                ..describer.describe(merged)
            })
        };
        let mut push = |rendered: Vec<T>| {
            rendered.into_iter().try_for_each(|rendered| sink.push(rendered)).map_err(sink_error)
        };

        let mut merger = ChangeMerger::new(&past);
        changes(
            &space,
            &span,
            progress,
            |records| {
                let is_wanted = |record: &Record<'_>| is_selected(record.kv.key);
                records.filter(|record| record.as_ref().map_or(true, is_wanted)).collect()
            },
            |records: Vec<Record<'_>>| {
                // Versions must be tracked in order by one thread, so the others convert the
                // previous rows meanwhile.
                let ready = rows.take_ready();
                let add = || rows.add(merger.interleave_with(records));
                let ((), rendered) = parallel::join(add, || parallel::map(&ready, convert));
                push(rendered)
            },
        )?;

        rows.add(merger.remaining_wal_changes());
        for batch in rows.waiting.make_contiguous().chunks(BATCH_SIZE) {
            push(parallel::map(batch, convert))?;
        }
        Ok((Long { head, sink }, since))
    })
    .map(Since::add_to_state)
}

/// Returns the revisions that must be read from the db to list the changes in `span`.
fn db_span(input: &Input, space: &KeySpace<'_>, span: &Span, past: bool) -> Result<Span, Error> {
    let to = span.to.map(|to| nearest_db_revision(input, space, to, past)).transpose()?;
    let from = match span.from {
        // Before the compaction, the WAL takes the place of the removed records.
        Some(from @ 1..) if nearest_db_revision(input, space, from, past)? != from => None,
        from => from,
    };
    Ok(Span { from, to })
}

/// A change, and the number of versions that are missing before it.
type Row<'p, 'a> = (MergedChange<'p, 'a>, u64);

/// The changes that wait for the sink.
struct PendingRows<'p, 'a> {
    filter: ChangeFilter,
    gap_detector: VersionGapDetector<'a>,
    tail: Option<usize>,
    waiting: VecDeque<Row<'p, 'a>>,
}

impl<'p, 'a> PendingRows<'p, 'a> {
    /// Removes the rows that are certain to be listed. With `tail`, that is only known after the
    /// last change.
    fn take_ready(&mut self) -> Vec<Row<'p, 'a>> {
        if self.tail.is_some() { Vec::new() } else { std::mem::take(&mut self.waiting).into() }
    }

    /// Queues the `changes` that pass the filter, and keeps only the last `tail` of them. Records
    /// of the db that are not listed still count for the detection of missing versions.
    fn add(&mut self, changes: Vec<MergedChange<'p, 'a>>) {
        for change in changes {
            let is_listed = self.filter.includes(&change);
            // If the db is read from a later revision than the WAL, the distance would look like
            // missing versions.
            if !change.is_in_db && !is_listed {
                continue;
            }
            let missing = self.gap_detector.count_versions_missing_before(&change);
            if is_listed {
                self.waiting.push_back((change, missing));
            }
            if self.tail.is_some_and(|tail| self.waiting.len() > tail) {
                self.waiting.pop_front();
            }
        }
    }
}
