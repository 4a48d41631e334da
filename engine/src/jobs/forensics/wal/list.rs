//! Lists the records of a WAL.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use super::{Line, Mark, MarkType, Record, TYPES, files::SegmentFiles, keys::written_keys, member};
use crate::{
    base::parallel,
    base::{
        finding::counted,
        progress::{Progress, Silent},
        source::Access,
    },
    error::{Cause, Error},
    formats::wal::{self, Behind, Gap, Log, LogEnd, LoggedEntry, Segment, Stretch},
    input::archive::Unpacking,
    input::wal_changes::WalChanges,
    jobs::require_enough_memory,
    jobs::{Input, Long, Sink, reading::sink::sink_error},
};

/// The maximum number of items in a batch that is rendered in parallel. Its lines stay in memory
/// until they are written.
const BATCH_ITEMS: usize = 1024;
/// A batch also ends once its records have this many bytes.
const BATCH_BYTES: usize = 4 << 20;
/// The number of items that one parallel task renders.
const ITEMS_PER_TASK: usize = BATCH_ITEMS / 16;

/// Selects the records.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Whether to map files into memory or to read them.
    pub access: Access,
    /// The directory of the WAL; `None` if it is in the member dir.
    pub wal_dir: Option<PathBuf>,
    /// The first raft index to include.
    pub from: Option<u64>,
    /// The last raft index to include.
    pub to: Option<u64>,
    /// Include only this many records: the last of those that the other options select.
    pub tail: Option<usize>,
    /// Include only these types of records or requests, which must be in [`TYPES`]. Empty for all.
    pub types: Vec<String>,
    /// Include only entries that touch a key with this prefix, or end the lease of such a key.
    pub key_prefix: Option<Vec<u8>>,
    /// Whether to show passwords, password hashes and tokens, which are masked otherwise.
    pub passwords: bool,
    /// Whether to show only the lengths of values.
    pub no_values: bool,
    /// Whether to include the values of Kubernetes Secrets. Otherwise each omission is marked.
    pub show_secrets: bool,
}

/// Facts about the whole WAL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// If there is no db next to the WAL: a sentence about the kinds of entries in it.
    pub alone: Option<String>,
    /// A sentence about the damage, and how servers react to it, or about a WAL that ends before
    /// its db.
    pub damage: Option<String>,
    /// Whether the db beside the WAL cannot be its result. Outcomes that would rest on that db are
    /// then unknown.
    pub contradicts_db: bool,
    /// Why the db beside the WAL could not be read. It then proves no outcome, and does not show
    /// whether the WAL is complete.
    pub unused_db: Option<String>,
    /// Whether [`Options::key_prefix`] may have left out the end of a lease, because the files do
    /// not name all of its keys.
    pub has_unnamed_lease_keys: bool,
}

/// Lists the records of a data dir, a member dir, a WAL dir or a segment file. Records after damage
/// are listed too, and marked. The outcomes in a WAL without its beginning need the db of a data
/// dir or member dir. Calls `begin` to create a sink, and `render`, from several threads at once,
/// to convert each line for it.
///
/// # Errors
/// If there are no segments, the file is not a WAL segment, a file cannot be read or changes during
/// the read, a type is unknown, or the sink fails.
pub fn wal<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    render: impl Fn(Line) -> T + Sync,
    begin: impl FnOnce() -> S,
) -> Result<Long<Head, S>, Error> {
    wal_with(path, &Unpacking::default(), options, &Silent, render, begin)
}

/// Like [`wal()`], with the keys and the choices for a data dir in an archive. `progress` can
/// cancel it.
///
/// # Errors
/// As [`wal()`], and if the work was interrupted.
pub fn wal_with<T: Send, S: Sink<T>>(
    path: &Path,
    unpacking: &Unpacking,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Line) -> T + Sync,
    begin: impl FnOnce() -> S,
) -> Result<Long<Head, S>, Error> {
    require_enough_memory(|| list_records(path, unpacking, options, progress, render, begin))
}

/// Does the work of [`wal_with`]. A db that cannot be opened is no error: the records are then
/// listed without the outcomes that it would prove.
fn list_records<T: Send, S: Sink<T>>(
    path: &Path,
    unpacking: &Unpacking,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Line) -> T + Sync,
    begin: impl FnOnce() -> S,
) -> Result<Long<Head, S>, Error> {
    if let Some(unknown) = options.types.iter().find(|name| !TYPES.contains(&name.as_str())) {
        let known = TYPES.join(" ");
        let message = format!("unknown type {unknown}; valid record and entry types are: {known}");
        return Err(Cause::Option(message.into()).into());
    }

    let files = SegmentFiles::open(path, options.wal_dir.as_deref(), (unpacking, options.access))?;
    let segments = files.segments();
    let log = Log::read(&segments);
    if !log.is_some()
        && let Some(error) = files.wrong_file_error()
    {
        files.check()?;
        return Err(error);
    }

    let (mut opened, mut unused_db) = (None, None);
    if !files.is_file {
        match member::open(path, unpacking, options, &log, progress) {
            Ok(member) => opened = Some(member),
            Err(_) if files.lacks_db => {}
            Err(reason) => unused_db = Some(reason),
        }
    }
    let (input, rejoined) =
        (opened.map(Input::from), log.behind.is_some().then(|| log.clone().rejoined()));
    let changes = match &input {
        Some(input) => WalChanges::read(input, progress)?,
        None => WalChanges::without_db(rejoined.as_ref().unwrap_or(&log), &segments, progress)?,
    };

    let lister = Lister {
        options,
        segments: &segments,
        effective: log.effective(),
        changes: &changes,
        progress,
        has_unnamed_lease_keys: AtomicBool::new(false),
    };
    let (mut items, mut sink) = (log_items(&log, &segments), begin());
    let listed = match options.tail {
        Some(count) => lister.list(&mut lister.tail(items.collect(), count), &render, &mut sink),
        None => lister.list(&mut items, &render, &mut sink),
    };
    listed?;

    let head = Head {
        alone: files.lacks_db.then(|| log.summary().to_string()),
        damage: match &log.end {
            LogEnd::Damaged(at, damage) => Some(format!("{at}: {damage}; {}", damage.servers())),
            _ if !log.is_some() => Some("the WAL contains no records".to_owned()),
            _ => input.as_ref().and_then(|input| member::describe_lost_end(input)),
        },
        contradicts_db: changes.contradicts_db(),
        unused_db,
        has_unnamed_lease_keys: lister.has_unnamed_lease_keys.into_inner(),
    };
    files.check()?;
    input.iter().try_for_each(Input::check)?;
    Ok(Long { head, sink })
}

/// A line before it is decoded.
enum Item<'a> {
    Record {
        record: wal::Record<'a>,
        /// Number of the segment.
        segment: u32,
        behind: bool,
    },
    Mark(Box<Mark>),
}

/// Returns all records and marks of `log` in order: the records that a server reads, the mark at
/// their end, and then the records and gaps behind the damage.
fn log_items<'l, 'a>(
    log: &'l Log<'a>,
    segments: &'l [Segment<'a>],
) -> impl Iterator<Item = Item<'a>> + 'l {
    let records = move |stretch: &Stretch<'a>, behind: bool| {
        let segment = stretch.segment;
        stretch.records(segments).map(move |record| Item::Record { record, segment, behind })
    };
    let mark = |mark: Mark| Item::Mark(Box::new(mark));
    let behind = log.behind.iter().flat_map(move |behind| {
        // The first gap is the end of the WAL, which has its own mark.
        let mut gaps = behind.gaps.iter().skip(1).peekable();
        behind.stretches.iter().enumerate().flat_map(move |(position, stretch)| {
            let gaps_before =
                std::iter::from_fn(|| gaps.next_if(|gap| gap.stretches_before <= position));
            Vec::from_iter(gaps_before.map(gap_mark).map(mark))
                .into_iter()
                .chain(records(stretch, true))
        })
    });
    let readable = log.stretches.iter().flat_map(move |stretch| records(stretch, false));
    readable.chain(end_mark(&log.end, log.behind.as_ref()).map(mark)).chain(behind)
}

/// Turns the items of a WAL into lines, with what the whole WAL and the db show about each entry.
struct Lister<'l, 'a> {
    options: &'l Options,
    segments: &'l [Segment<'a>],
    /// The entries that are in effect, ascending by index. All other entries were overridden by
    /// later ones.
    effective: Vec<LoggedEntry<'a>>,
    changes: &'l WalChanges<'l>,
    progress: &'l dyn Progress,
    has_unnamed_lease_keys: AtomicBool,
}

impl<'a> Lister<'_, 'a> {
    /// Renders the selected items in parallel, one batch at a time, and pushes them to `sink` in
    /// order.
    fn list<T: Send>(
        &self,
        items: &mut impl Iterator<Item = Item<'a>>,
        render: &(impl Fn(Line) -> T + Sync),
        sink: &mut impl Sink<T>,
    ) -> Result<(), Error> {
        loop {
            self.progress.go_on()?;
            let batch = next_batch(items);
            if batch.is_empty() {
                return Ok(());
            }
            let lines: Vec<Vec<T>> = parallel::map_owned(batch.chunks(ITEMS_PER_TASK), |items| {
                items.iter().filter_map(|item| self.line(item)).map(render).collect()
            });
            lines.into_iter().flatten().try_for_each(|line| sink.push(line)).map_err(sink_error)?;
        }
    }

    /// Skips the items before the last `count` selected records.
    fn tail(&self, items: Vec<Item<'a>>, count: usize) -> impl Iterator<Item = Item<'a>> + use<'a> {
        let is_selected =
            |index: &usize| matches!(self.line(&items[*index]), Some(Line::Record(_)));
        let selected = (0..items.len()).rev().filter(is_selected).take(count);
        let first = selected.min().unwrap_or(items.len());
        items.into_iter().skip(first)
    }

    /// Describes an item, or returns `None` if the options exclude it.
    fn line(&self, item: &Item<'_>) -> Option<Line> {
        let (record, segment_number, behind) = match item {
            Item::Mark(mark) => return Some(Line::Mark(Mark::clone(mark))),
            Item::Record { record, segment, behind } => (record, *segment, *behind),
        };
        let segment = self.segments.get(usize::try_from(segment_number).ok()?)?;
        let removes_wanted_key = || {
            let writes = self.changes.at(segment_number, record.offset).map(|it| it.writes);
            let prefix = self.options.key_prefix.as_deref().unwrap_or_default();
            writes.iter().flatten().any(|write| {
                self.has_unnamed_lease_keys.fetch_or(write.may_remove_others, Ordering::Relaxed);
                write.removed.iter().any(|removed| removed.key.starts_with(prefix))
            })
        };
        // A stretch ends before the first record that cannot be decoded.
        let mut described = Record::of(
            record,
            segment.name,
            self.options,
            self.changes.processes(),
            removes_wanted_key,
        )
        .ok()??;
        described.behind = behind;
        let Some(index) = described.entry_index() else { return Some(Line::Record(described)) };

        let position = self.effective.binary_search_by_key(&index, |logged| logged.entry.index);
        let effective = position.ok().and_then(|position| self.effective.get(position));
        described.overridden =
            effective.is_none_or(|it| (it.segment, it.offset) != (segment_number, record.offset));
        described.written = (!described.overridden).then(|| self.changes.write_time_bounds(index));

        let request = self.changes.at(segment_number, record.offset);
        described.outcome = Some(request.as_ref().map(|it| it.outcome).unwrap_or_default());
        if let Some(request) = request {
            (described.branch, described.revision) = (request.branch, request.revision);
            described.keys = written_keys(&request);
        }
        Some(Line::Record(described))
    }
}

/// Creates the mark for unreadable bytes behind the damage, with the number of lost entries.
fn gap_mark(gap: &Gap) -> Mark {
    let detail = match gap.lost {
        Some(0) => "no entry is lost here".to_owned(),
        Some(lost) => {
            let verb = if lost == 1 { "is" } else { "are" };
            format!("{} {verb} lost here", counted(lost, "entry", "entries"))
        }
        None => "entries may be lost here".to_owned(),
    };
    Mark::new(MarkType::Gap, gap.from, detail)
}

/// Creates the mark for a WAL that ends before its files do.
fn end_mark(end: &LogEnd, behind: Option<&Behind<'_>>) -> Option<Mark> {
    match end {
        LogEnd::Clean(_) => None,
        LogEnd::Torn(at) => {
            let message = "this record is incomplete because of a crash; etcd truncates the segment here on its next start";
            let detail = match behind {
                Some(behind) => format!("{message}; {}", describe_behind(behind)),
                None => message.to_owned(),
            };
            Some(Mark::new(MarkType::Torn, *at, detail))
        }
        LogEnd::Damaged(at, damage) => {
            let mut mark = Mark::new(MarkType::Damage, *at, damage.to_string());
            mark.follows = behind.map(describe_behind).unwrap_or_default();
            Some(mark)
        }
    }
}

/// Describes the records after the end of the WAL, which no server reads.
fn describe_behind(behind: &Behind<'_>) -> String {
    let facts = behind.facts();
    let records = counted(facts.records, "whole record", "whole records");
    let entries = match facts.indexes {
        None => String::new(),
        Some((first, last)) if first == last => format!(" with entry {first}"),
        Some((first, last)) => format!(" with entries {first} to {last}"),
    };
    let verb = if facts.records == 1 { "follows" } else { "follow" };
    format!("{records}{entries} {verb} after it")
}

/// Takes items until the batch reaches one of its limits. An empty batch means that none is left.
fn next_batch<'a>(items: &mut impl Iterator<Item = Item<'a>>) -> Vec<Item<'a>> {
    let (mut batch, mut bytes) = (Vec::new(), 0_usize);
    while batch.len() < BATCH_ITEMS && bytes < BATCH_BYTES {
        let Some(item) = items.next() else { break };
        if let Item::Record { record, .. } = &item {
            bytes = bytes.saturating_add(record.data.unwrap_or_default().len());
        }
        batch.push(item);
    }
    batch
}
