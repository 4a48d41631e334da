//! Lists the records of a WAL.

use std::path::{Path, PathBuf};

use rayon::prelude::*;

use super::{Line, Mark, MarkType, Record, TYPES, files::Files};
use crate::{
    base::{finding::counted, progress::Silent, source::Access},
    error::{Cause, Error},
    formats::wal::{self, Behind, Log, LogEnd, LoggedEntry, Segment, Stretch},
    input::archive::Unpacking,
    input::clock::{LogTimes, Processes, writes},
    jobs::{Long, Sink, reading::sink::full},
};

/// Limits of a batch that is rendered in parallel: number of records and their size in bytes. Its lines stay in memory
/// until they are written.
const BATCH: (usize, usize) = (1024, 4 << 20);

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
    /// Include only these types of records or requests, which must be in [`TYPES`]. Empty for all.
    pub types: Vec<String>,
    /// Include only entries that touch a key with this prefix.
    pub key_prefix: Option<Vec<u8>>,
    /// Whether to show passwords, password hashes and tokens, which are masked otherwise.
    pub passwords: bool,
    /// Whether to show only the lengths of values.
    pub no_values: bool,
}

/// Facts about the whole WAL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// If there is no db next to the WAL: a sentence about the kinds of entries in it.
    pub alone: Option<String>,
    /// A sentence about the damage, and how servers react to it.
    pub damage: Option<String>,
}

/// Lists the records of a data dir, a member dir, a WAL dir or a segment file. Records after damage are listed too, and
/// marked. Calls `begin` to create a sink, and `render`, from several threads at once, to convert each line for it.
///
/// # Errors
/// If there are no segments, the file is not a WAL segment, a file cannot be read or changes during the read, a type is
/// unknown, or the sink fails.
pub fn wal<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    render: impl Fn(Line) -> T + Sync,
    begin: impl FnOnce() -> S,
) -> Result<Long<Head, S>, Error> {
    wal_with(path, &Unpacking::default(), options, render, begin)
}

/// Like [`wal()`], with the keys and the choices for a data dir in an archive.
///
/// # Errors
/// As [`wal()`].
pub fn wal_with<T: Send, S: Sink<T>>(
    path: &Path,
    unpacking: &Unpacking,
    options: &Options,
    render: impl Fn(Line) -> T + Sync,
    begin: impl FnOnce() -> S,
) -> Result<Long<Head, S>, Error> {
    if let Some(unknown) = options.types.iter().find(|name| !TYPES.contains(&name.as_str())) {
        let known = TYPES.join(" ");
        let message =
            format!("unknown type {unknown}; the types of records and entries are: {known}");
        return Err(Cause::Option(message.into()).into());
    }
    let files = Files::open(path, options.wal_dir.as_deref(), (unpacking, options.access))?;
    let segments = files.segments();
    let log = Log::read(&segments);
    if !log.is_some()
        && let Some(error) = files.not_a_log()
    {
        files.check()?;
        return Err(error);
    }
    let (newest, processes) = (log.effective(), Processes::of_log(&log));
    // The keys of API servers begin with a slash.
    let times = writes::read(&newest, &processes, &Silent, |key| key.starts_with(b"/"), |_, _| {})?;
    let mut lister =
        Lister { options, segments: &segments, newest, processes, times, render, sink: begin() };
    lister.list(&log).map_err(full)?;
    let head = Head {
        alone: files.is_alone.then(|| log.summary().to_string()),
        damage: match &log.end {
            LogEnd::Damaged(at, damage) => Some(format!("{at}: {damage}; {}", damage.servers())),
            _ if !log.is_some() => Some("the WAL contains no records".to_owned()),
            _ => None,
        },
    };
    files.check()?;
    Ok(Long { head, sink: lister.sink })
}

struct Lister<'l, 'a, R, S> {
    options: &'l Options,
    segments: &'l [Segment<'a>],
    /// The entries that are in effect, ascending by index. All other entries were overridden by later ones.
    newest: Vec<LoggedEntry<'a>>,
    processes: Processes,
    times: LogTimes,
    render: R,
    sink: S,
}

impl<'a, T: Send, R: Fn(Line) -> T + Sync, S: Sink<T>> Lister<'_, 'a, R, S> {
    fn list(&mut self, log: &Log<'a>) -> std::io::Result<()> {
        for stretch in &log.stretches {
            self.stretch(stretch, false)?;
        }
        let behind = log.behind.as_ref();
        if let Some(mark) = end_mark(&log.end, behind) {
            self.sink.push((self.render)(Line::Mark(mark)))?;
        }
        let Some(behind) = behind else { return Ok(()) };
        let mut gaps = behind.gaps.iter().enumerate().peekable();
        for (at, stretch) in behind.stretches.iter().enumerate() {
            while let Some((number, gap)) = gaps.next_if(|(_, gap)| gap.stretches_before <= at) {
                if number > 0 {
                    let detail = match gap.lost {
                        Some(0) => "no entry is lost here".to_owned(),
                        Some(lost) => {
                            let verb = if lost == 1 { "is" } else { "are" };
                            format!("{} {verb} lost here", counted(lost, "entry", "entries"))
                        }
                        None => "entries may be lost here".to_owned(),
                    };
                    let mark = Mark::new(MarkType::Gap, gap.from, detail);
                    self.sink.push((self.render)(Line::Mark(mark)))?;
                }
            }
            self.stretch(stretch, true)?;
        }
        Ok(())
    }

    /// Lists the records of a stretch, which is a run of consecutive readable records.
    fn stretch(&mut self, stretch: &Stretch<'a>, behind: bool) -> std::io::Result<()> {
        let mut records = stretch.records(self.segments);
        loop {
            let batch = batch(&mut records);
            if batch.is_empty() {
                return Ok(());
            }
            let place = Place {
                options: self.options,
                segments: self.segments,
                newest: &self.newest,
                processes: &self.processes,
                times: &self.times,
                number: stretch.segment,
                behind,
            };
            let render = &self.render;
            let lines: Vec<Vec<T>> = batch
                .par_chunks(BATCH.0 / 16)
                .map(|records| {
                    let shown = records.iter().filter_map(|record| place.record(record));
                    shown.map(|record| render(Line::Record(record))).collect()
                })
                .collect();
            lines.into_iter().flatten().try_for_each(|line| self.sink.push(line))?;
        }
    }
}

/// The location of a stretch, and what is needed to describe its records.
struct Place<'p, 'a> {
    options: &'p Options,
    segments: &'p [Segment<'a>],
    newest: &'p [LoggedEntry<'a>],
    processes: &'p Processes,
    times: &'p LogTimes,
    /// Number of the segment.
    number: u32,
    behind: bool,
}

impl Place<'_, '_> {
    fn record(&self, record: &wal::Record<'_>) -> Option<Record> {
        let segment = self.segments.get(usize::try_from(self.number).ok()?)?;
        // A stretch ends before the first record that cannot be decoded.
        let shown = Record::of(record, segment.name, self.options, self.processes);
        let mut shown = shown.ok()??;
        let is_newest = |index: u64| {
            let found = self.newest.binary_search_by_key(&index, |logged| logged.entry.index);
            let newest = found.ok().and_then(|at| self.newest.get(at));
            let here = (self.number, record.offset);
            newest.is_some_and(|newest| (newest.segment, newest.offset) == here)
        };
        shown.overridden = shown.entry().is_some_and(|index| !is_newest(index));
        shown.written =
            shown.entry().filter(|_| !shown.overridden).map(|index| self.times.written(index));
        shown.behind = self.behind;
        Some(shown)
    }
}

/// Creates the mark for a WAL that ends before its files do.
fn end_mark(end: &LogEnd, behind: Option<&Behind<'_>>) -> Option<Mark> {
    match end {
        LogEnd::Clean(_) => None,
        LogEnd::Torn(at) => {
            let what =
                "a crash cut this record short; the next server start truncates the segment here";
            let detail = match behind {
                Some(behind) => format!("{what}; {}", follow(behind)),
                None => what.to_owned(),
            };
            Some(Mark::new(MarkType::Torn, *at, detail))
        }
        LogEnd::Damaged(at, damage) => {
            let mut mark = Mark::new(MarkType::Damage, *at, damage.to_string());
            mark.follows = behind.map(follow).unwrap_or_default();
            Some(mark)
        }
    }
}

/// Describes the records after the end of the WAL, which no server reads.
fn follow(behind: &Behind<'_>) -> String {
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

fn batch<'a>(records: &mut impl Iterator<Item = wal::Record<'a>>) -> Vec<wal::Record<'a>> {
    let (mut batch, mut bytes) = (Vec::new(), 0_usize);
    while batch.len() < BATCH.0 && bytes < BATCH.1 {
        let Some(record) = records.next() else { break };
        bytes = bytes.saturating_add(record.data.unwrap_or_default().len());
        batch.push(record);
    }
    batch
}
