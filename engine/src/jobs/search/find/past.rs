//! Searches every byte of the files that is not part of the key space.
//!
//! Whatever can be read as a record or a request is searched like a value. The bytes that remain are searched as they are, so
//! damage here costs the key of a match, and not the match.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::{Path, PathBuf},
};

use memchr::memmem;

use super::{Finder, Location, Place, Report, records::BATCH, report::Outcome};
use crate::{
    base::collections::CollectTree,
    base::limits::Limits,
    base::parallel,
    error::Error,
    forensics::salvage::{Carved, Carver},
    formats::{
        bolt::Db,
        pb::wire::KeyValueRef,
        wal::{Log, LoggedEntry, Segment, SegmentName},
    },
    input::archive::{FORMAT_DETECTION_BYTES, is_database},
    input::datadir::{MemberFiles, foreign},
    input::inventory::{Entry, EntryKind},
    input::member::DbState,
    input::wal_changes::{WalChanges, WriteKind, named_keys, operations},
    jobs::{Input, forensics::carve, reading::input::file_changed_error},
    keyspace::{
        mvcc::{KeySpace, Record},
        schema::{RecordKey, Store, bucket},
    },
    kubernetes::search::search_remains,
};

pub(super) fn search(
    finder: &Finder<'_>,
    input: &Input,
    space: &KeySpace<'_>,
    strays: &[Entry],
    report: &mut Report<'_>,
) -> Result<(), Error> {
    // The state of these inputs is built in memory, and has other free pages than their files.
    if input.is_backup_series() {
        report.leave(
            "the free pages of the full snapshots; search each snapshot file separately",
            1,
            None,
        );
    }
    let files = input.member_files();
    let mut paths = Vec::new();
    match files.filter(|_| input.located().member.is_some()) {
        // Applying the WAL has changed the pages in memory.
        Some(files) => {
            paths.extend((input.db_state() != Some(DbState::Missing)).then(|| files.db.clone()))
        }
        None => {
            File::new(finder, space, &input.located().db, input.carvable_bytes()).search(report)?
        }
    }
    let unpacking = &input.unpack_settings;
    // The inventory has the content of a folder.
    let may_be_file = |path: &PathBuf| !matches!(unpacking.file_metadata(path), Ok(None));
    let beside_db = |files: &MemberFiles| {
        let segments = files.segments.iter().map(|(_, path)| path);
        let snapfiles = files.snapfiles.iter().map(|(_, path)| path);
        let received = files.received.iter().map(|(_, path)| path);
        let leftovers = files.leftovers.iter().filter(|path| may_be_file(path));
        Vec::from_iter(segments.chain(snapfiles).chain(received).chain(leftovers).cloned())
    };
    paths.extend(files.into_iter().flat_map(beside_db));
    let is_plain = |path: &Path| {
        let head = unpacking
            .read_first_bytes(path, FORMAT_DETECTION_BYTES, finder.progress)
            .unwrap_or_default();
        is_database(&head) || foreign(&head).is_some_and(|file| file.is_segment())
    };
    for entry in strays {
        match entry.kind {
            EntryKind::Member => match unpacking.member_files(&entry.path, None) {
                Ok(files) => paths.extend(
                    Some(files.db.clone()).filter(may_be_file).into_iter().chain(beside_db(&files)),
                ),
                Err(_) => report.skip(entry),
            },
            _ if entry.bytes.is_none() || entry.read_error().is_some() => report.skip(entry),
            _ if is_plain(&entry.path)
                || (entry.is_left_by_server() && entry.kind != EntryKind::Backup) =>
            {
                paths.push(entry.path.clone())
            }
            _ => report.skip(entry),
        }
    }
    let (mut seen, changes) =
        (BTreeSet::new(), WalChanges::read_and_cache_extent(input, finder.progress)?);
    let segments = files.into_iter().flat_map(|files| &files.segments);
    let numbers: BTreeMap<&PathBuf, u32> = segments.map(|(_, path)| path).zip(0..).collect_map();
    for path in paths.iter().filter(|path| seen.insert(*path)) {
        match input.open_member_file(path, finder.options.reading.access) {
            Ok(source) => {
                let segment = numbers.get(path).map(|number| (&changes, *number));
                File { segment, ..File::new(finder, space, path, source.bytes()) }
                    .search(report)?;
                source.check().map_err(|error| file_changed_error(path, error))?;
            }
            Err(error) => report.leave(&format!("{:?}", Error::new(error)), 1, None),
        }
    }
    Ok(())
}

struct File<'f> {
    finder: &'f Finder<'f>,
    space: &'f KeySpace<'f>,
    name: String,
    bytes: &'f [u8],
    /// If it is a segment of the member's WAL: the requests of that WAL, and its number in it.
    segment: Option<(&'f WalChanges<'f>, u32)>,
    /// The bytes that belong to a key.
    covered: Vec<Range<usize>>,
}

impl<'f> File<'f> {
    fn new(finder: &'f Finder<'f>, space: &'f KeySpace<'f>, path: &Path, bytes: &'f [u8]) -> Self {
        Self {
            finder,
            space,
            name: path.display().to_string(),
            bytes,
            segment: None,
            covered: Vec::new(),
        }
    }

    fn search(mut self, report: &mut Report<'_>) -> Result<(), Error> {
        match Db::from_bytes(self.bytes, Limits::default()) {
            Ok(db) => self.tree(db, report)?,
            Err(_) => self.entries(report)?,
        }
        if !self.name.ends_with(".wal") {
            self.free_pages(report)?;
        }
        self.remains(report)
    }

    /// The records that the state lacks: the WAL has compacted them, or the db is not the member's current one.
    fn tree(&mut self, db: Db<'f>, report: &mut Report<'_>) -> Result<(), Error> {
        let Ok(Some(keys)) = Store::new(db).bucket(bucket::KEY) else { return Ok(()) };
        let mut items = keys.items().map_while(Result::ok).peekable();
        while items.peek().is_some() {
            let batch = items.by_ref().take(BATCH);
            let batch =
                Vec::from_iter(batch.filter_map(|it| Some((Record::decode(&it).ok()?, it.value))));
            batch.iter().for_each(|(_, message)| self.cover(message));
            self.finder.each(&batch, report, |(Record { key, kv }, message)| {
                self.record(Place::History, *key, (kv.key, kv.value), message)
            })?;
        }
        Ok(())
    }

    fn free_pages(&mut self, report: &mut Report<'_>) -> Result<(), Error> {
        let progress = self.finder.progress;
        let carver = Carver::new(self.bytes, Limits::default(), progress).map_err(carve::named)?;
        let (mut batch, mut result) = (Vec::new(), Ok(()));
        let carved = carver.with_copies().run(progress, &mut |record| {
            batch.push(record.clone());
            if batch.len() == BATCH {
                result = self.carved(&std::mem::take(&mut batch), report);
            }
            result.is_ok()
        });
        carved.map_err(carve::named).and(result)?;
        self.carved(&batch, report)
    }

    fn carved(&mut self, batch: &[Carved<'_>], report: &mut Report<'_>) -> Result<(), Error> {
        for record in batch {
            self.cover(record.value);
            let key = memmem::find(record.message, &record.key);
            key.inspect(|at| self.cover(&record.message[*at..at + record.key.len()]));
        }
        self.finder.each(batch, report, |it| {
            self.record(Place::FreePages, it.revision, (&it.key, it.value), it.message)
        })
    }

    /// Searches a record, unless it is a copy of one in the key space.
    fn record(
        &self,
        place: Place,
        at: RecordKey,
        (key, value): (&[u8], &[u8]),
        message: &[u8],
    ) -> Option<Outcome> {
        self.may_match(key, value).then_some(())?;
        let known = self.space.bucket().and_then(|keys| keys.get(&at.encode()).ok()?);
        let known = known.and_then(|it| KeyValueRef::decode(it).ok()).filter(|it| it.key == key);
        if known.is_some_and(|known| known.value.starts_with(value)) {
            return None;
        }
        let location = Location { revision: Some(at.revision.main), ..self.at(place, message) };
        let mut outcome = self.finder.record(key, value, location)?;
        // A copy whose end is overwritten cannot be opened, but its original was.
        outcome.searched.unopened.take_if(|_| known.is_some() && place == Place::FreePages);
        Some(outcome)
    }

    fn entries(&mut self, report: &mut Report<'_>) -> Result<(), Error> {
        let log = Log::read(&[Segment {
            name: SegmentName { sequence: 0, index: 0 },
            bytes: self.bytes,
        }]);
        let behind = log.behind.iter().flat_map(|behind| behind.entries.chunks(BATCH));
        for batch in log.entries.chunks(BATCH).chain(behind) {
            self.finder.progress.go_on()?;
            let read = parallel::map(batch, |logged| self.entry(logged));
            for (outcomes, parts) in read {
                parts.into_iter().for_each(|part| self.cover(part));
                outcomes.into_iter().try_for_each(|outcome| report.add(outcome))?;
            }
        }
        Ok(())
    }

    /// Searches the writes of an entry. Also returns the bytes of their keys and values.
    fn entry<'e>(&self, logged: &LoggedEntry<'e>) -> (Vec<Outcome>, Vec<&'e [u8]>) {
        let (mut outcomes, mut parts) = (Vec::new(), Vec::new());
        let writes = operations(&logged.entry);
        let mut of_request = None;
        for write in writes.iter().filter(|write| write.kind != WriteKind::RevokeLease) {
            let (key, value) = (write.key, write.value.unwrap_or_default());
            parts.extend([key, value]);
            if self.may_match(key, value) {
                let outcome = *of_request.get_or_insert_with(|| {
                    let (changes, number) = self.segment?;
                    Some(changes.at(number, logged.offset)?.outcome)
                });
                let (raft_index, at) =
                    (Some(logged.entry.index), self.at(Place::Wal, logged.entry.data));
                outcomes.extend(self.finder.record(
                    key,
                    value,
                    Location { raft_index, outcome, ..at },
                ));
            }
        }
        // Comparisons and reads repeat the keys.
        parts.extend(named_keys(&logged.entry));
        (outcomes, parts)
    }

    fn remains(mut self, report: &mut Report<'_>) -> Result<(), Error> {
        let (mut gaps, mut end) = (std::mem::take(&mut self.covered), 0);
        gaps.sort_unstable_by_key(|range| range.start);
        gaps.push(self.bytes.len()..self.bytes.len());
        for range in &mut gaps {
            (*range, end) = (end..range.start, end.max(range.end));
        }
        self.finder.each(&gaps, report, |gap| {
            let bytes = self.bytes.get(gap.clone()).filter(|it| !it.is_empty())?;
            let searched = search_remains(self.finder.pattern(), self.finder.access(), bytes);
            let location = self.at(Place::OtherBytes, bytes);
            Some(Outcome { key: None, object: None, location, searched })
        })
    }

    fn may_match(&self, key: &[u8], value: &[u8]) -> bool {
        self.finder.wants(key) && self.finder.pattern().may_match(key, value)
    }

    fn offset_of(&self, part: &[u8]) -> Option<usize> {
        let offset = part.as_ptr().addr().checked_sub(self.bytes.as_ptr().addr());
        offset.filter(|offset| *offset < self.bytes.len())
    }

    fn cover(&mut self, part: &[u8]) {
        self.covered.extend(self.offset_of(part).map(|start| start..start + part.len()));
    }

    fn at(&self, place: Place, part: &[u8]) -> Location {
        let offset = self.offset_of(part).map(|offset| offset as u64);
        Location {
            place,
            revision: None,
            raft_index: None,
            outcome: None,
            file: Some(self.name.clone()),
            offset,
        }
    }
}
