//! Searches every byte of the files that is not part of the key space.
//!
//! Whatever can be read as a record or a request is searched like a value. The bytes that remain
//! are searched as they are, so a match in a damaged record is still found, although without its
//! key.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::{Path, PathBuf},
};

use memchr::memmem;

use super::{Finder, Location, Place, Report, records::BATCH_SIZE, report::SearchResult};
use crate::{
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
    input::member::{Base, DbState},
    input::wal_changes::{WalChanges, WriteKind, named_keys, operations},
    jobs::{Input, forensics::carve, reading::input::file_changed_error},
    keyspace::{
        mvcc::{KeySpace, Record},
        schema::{RecordKey, Store, bucket},
    },
    kubernetes::search::search_remains,
};

/// Searches the raw files of `input`: its db, WAL segments, raft snapshots and leftover files, and
/// those `strays` that can be read as they are. Records that `space` contains are not reported
/// again.
pub(super) fn search(
    finder: &Finder<'_>,
    input: &Input,
    space: &KeySpace<'_>,
    strays: &[Entry],
    report: &mut Report<'_>,
) -> Result<(), Error> {
    // The state of these inputs is built in memory, and has other free pages than their files.
    if input.is_backup_series() {
        report.add_unopened(
            "the free pages of the full snapshots; search each snapshot file separately",
            1,
            None,
        );
    }

    let files = input.member_files();
    let mut paths = Vec::new();
    match files.filter(|_| input.located().member.is_some()) {
        // Applying the WAL has changed the pages in memory, so the db file is opened again.
        Some(files) => {
            paths.extend((input.db_state() != Some(DbState::Missing)).then(|| files.db.clone()))
        }
        None => FileSearch::new(finder, space, &input.located().db, input.carvable_bytes())
            .search(report)?,
    }

    let unpacking = &input.unpack_settings;
    // Folders are left out here, because the inventory lists their content.
    let may_be_file = |path: &PathBuf| !matches!(unpacking.file_metadata(path), Ok(None));
    let files_beside_db = |files: &MemberFiles| {
        let segments = files.segments.iter().map(|(_, path)| path);
        let snapfiles = files.snapfiles.iter().map(|(_, path)| path);
        let received = files.received.iter().map(|(_, path)| path);
        let leftovers = files.leftovers.iter().filter(|path| may_be_file(path));
        Vec::from_iter(segments.chain(snapfiles).chain(received).chain(leftovers).cloned())
    };
    paths.extend(files.into_iter().flat_map(files_beside_db));

    let is_db_or_segment = |path: &Path| {
        let head = unpacking
            .read_first_bytes(path, FORMAT_DETECTION_BYTES, finder.progress)
            .unwrap_or_default();
        is_database(&head) || foreign(&head).is_some_and(|file| file.is_segment())
    };
    for entry in strays {
        match entry.kind {
            EntryKind::Member => match unpacking.member_files(&entry.path, None) {
                Ok(files) => paths.extend(
                    Some(files.db.clone())
                        .filter(may_be_file)
                        .into_iter()
                        .chain(files_beside_db(&files)),
                ),
                Err(_) => report.add_skipped(entry),
            },
            _ if entry.bytes.is_none() || entry.read_error().is_some() => report.add_skipped(entry),
            _ if is_db_or_segment(&entry.path)
                || (entry.is_left_by_server() && entry.kind != EntryKind::Backup) =>
            {
                paths.push(entry.path.clone())
            }
            _ => report.add_skipped(entry),
        }
    }

    let (mut seen, changes) =
        (BTreeSet::new(), WalChanges::read_and_cache_extent(input, finder.progress)?);
    let segments = files.into_iter().flat_map(|files| &files.segments);
    let segment_numbers: BTreeMap<&PathBuf, u32> =
        segments.map(|(_, path)| path).zip(0..).collect();
    let is_rebuilt = input.db_state() == Some(DbState::Damaged)
        && input
            .wal_replay()
            .is_some_and(|it| it.base == Base::Empty && it.has_applied_whole_wal());
    for path in paths.iter().filter(|path| seen.insert(*path)) {
        match input.open_member_file(path, finder.options.reading.access) {
            Ok(source) => {
                let segment = segment_numbers.get(path).map(|number| (&changes, *number));
                let is_replaced_db = is_rebuilt && files.is_some_and(|files| files.db == *path);
                FileSearch {
                    segment,
                    is_replaced_db,
                    ..FileSearch::new(finder, space, path, source.bytes())
                }
                .search(report)?;
                source.check().map_err(|error| file_changed_error(path, error))?;
            }
            Err(error) => report.add_unopened(&format!("{:?}", Error::new(error)), 1, None),
        }
    }
    Ok(())
}

/// The search through the bytes of one file.
struct FileSearch<'f> {
    finder: &'f Finder<'f>,
    space: &'f KeySpace<'f>,
    name: String,
    bytes: &'f [u8],
    /// For a segment of the member's WAL, the requests of that WAL and the number of the segment.
    segment: Option<(&'f WalChanges<'f>, u32)>,
    /// Whether this is a damaged db in whose place the key space was rebuilt from the WAL.
    is_replaced_db: bool,
    /// The byte ranges of the keys and values that were recognised. The raw search leaves them out.
    covered: Vec<Range<usize>>,
}

impl<'f> FileSearch<'f> {
    fn new(finder: &'f Finder<'f>, space: &'f KeySpace<'f>, path: &Path, bytes: &'f [u8]) -> Self {
        Self {
            finder,
            space,
            name: path.display().to_string(),
            bytes,
            segment: None,
            is_replaced_db: false,
            covered: Vec::new(),
        }
    }

    /// Searches the file as a db, or else as a WAL segment. Then searches its free pages, and
    /// finally all bytes that belong to no record or request.
    fn search(mut self, report: &mut Report<'_>) -> Result<(), Error> {
        match Db::from_bytes(self.bytes, Limits::default()) {
            Ok(db) => self.search_tree(db, report)?,
            Err(_) => self.search_entries(report)?,
        }
        if !self.name.ends_with(".wal") {
            self.search_free_pages(report)?;
        }
        self.search_uncovered(report)
    }

    /// Searches the records in the `key` bucket of `db` that the key space lacks, because the WAL
    /// has compacted them or the db is not the member's current one.
    fn search_tree(&mut self, db: Db<'f>, report: &mut Report<'_>) -> Result<(), Error> {
        let Ok(Some(keys)) = Store::new(db).bucket(bucket::KEY) else { return Ok(()) };
        let mut items = keys.items().map_while(Result::ok).peekable();
        while items.peek().is_some() {
            let batch = items.by_ref().take(BATCH_SIZE);
            let batch =
                Vec::from_iter(batch.filter_map(|it| Some((Record::decode(&it).ok()?, it.value))));
            batch.iter().for_each(|(_, message)| self.cover(message));
            self.finder.search_each(&batch, report, |(Record { key, kv }, message)| {
                self.search_record(Place::History, *key, (kv.key, kv.value), message)
            })?;
        }
        Ok(())
    }

    /// Searches the records that can be carved from the file's bytes without following the page
    /// tree.
    fn search_free_pages(&mut self, report: &mut Report<'_>) -> Result<(), Error> {
        let progress = self.finder.progress;
        let carver =
            Carver::new(self.bytes, Limits::default(), progress).map_err(carve::to_job_error)?;
        let (mut batch, mut result) = (Vec::new(), Ok(()));
        let carved = carver.with_copies().run(progress, &mut |record| {
            batch.push(record.clone());
            if batch.len() == BATCH_SIZE {
                result = self.search_carved(&std::mem::take(&mut batch), report);
            }
            result.is_ok()
        });
        carved.map_err(carve::to_job_error).and(result)?;
        self.search_carved(&batch, report)
    }

    /// Marks the keys and values of carved records as covered, and searches the records.
    fn search_carved(
        &mut self,
        batch: &[Carved<'_>],
        report: &mut Report<'_>,
    ) -> Result<(), Error> {
        for record in batch {
            self.cover(record.value);
            let key_offset = memmem::find(record.message, &record.key);
            key_offset
                .inspect(|start| self.cover(&record.message[*start..start + record.key.len()]));
        }
        self.finder.search_each(batch, report, |record| {
            self.search_record(
                Place::FreePages,
                record.revision,
                (&record.key, record.value),
                record.message,
            )
        })
    }

    /// Searches a record, unless it is a complete or truncated copy of one in the key space.
    /// `message` is the encoded record within the file.
    fn search_record(
        &self,
        place: Place,
        record_key: RecordKey,
        (key, value): (&[u8], &[u8]),
        message: &[u8],
    ) -> Option<SearchResult> {
        self.may_match(key, value).then_some(())?;
        let original = self.space.bucket().and_then(|keys| keys.get(&record_key.encode()).ok()?);
        let original =
            original.and_then(|it| KeyValueRef::decode(it).ok()).filter(|it| it.key == key);
        if original.is_some_and(|original| original.value.starts_with(value)) {
            return None;
        }

        // A put repeats its revision, and a rebuilt key space has every uncompacted record.
        let revision = record_key.revision.main;
        let repeated = KeyValueRef::decode(message).map_or(revision, |kv| kv.mod_revision);
        let is_damaged = (!record_key.tombstone && repeated != revision)
            || (self.is_replaced_db && revision > self.space.compact_revision());
        let location = if is_damaged {
            self.location_of(Place::OtherBytes, message)
        } else {
            Location { revision: Some(revision), ..self.location_of(place, message) }
        };
        let mut result = self.finder.search_record(key, value, location)?;
        // A copy whose end is overwritten cannot be opened, but its original was.
        result.searched.unopened.take_if(|_| original.is_some() && place == Place::FreePages);
        Some(result)
    }

    /// Searches the file as a WAL segment, including the entries after the point where etcd stops
    /// reading.
    fn search_entries(&mut self, report: &mut Report<'_>) -> Result<(), Error> {
        let log = Log::read(&[Segment {
            name: SegmentName { sequence: 0, index: 0 },
            bytes: self.bytes,
        }]);
        let after_end = log.behind.iter().flat_map(|behind| behind.entries.chunks(BATCH_SIZE));
        for batch in log.entries.chunks(BATCH_SIZE).chain(after_end) {
            self.finder.progress.go_on()?;
            let searched = parallel::map(batch, |logged| self.search_entry(logged));
            for (results, parts) in searched {
                parts.into_iter().for_each(|part| self.cover(part));
                results.into_iter().try_for_each(|result| report.add(result))?;
            }
        }
        Ok(())
    }

    /// Searches the writes of an entry. Also returns the bytes of their keys and values.
    fn search_entry<'e>(&self, logged: &LoggedEntry<'e>) -> (Vec<SearchResult>, Vec<&'e [u8]>) {
        let (mut results, mut parts) = (Vec::new(), Vec::new());
        let writes = operations(&logged.entry);
        let mut request_outcome = None;
        for write in writes.iter().filter(|write| write.kind != WriteKind::RevokeLease) {
            let (key, value) = (write.key, write.value.unwrap_or_default());
            parts.extend([key, value]);
            if self.may_match(key, value) {
                let outcome = *request_outcome.get_or_insert_with(|| {
                    let (changes, number) = self.segment?;
                    Some(changes.at(number, logged.offset)?.outcome)
                });
                let (raft_index, location) =
                    (Some(logged.entry.index), self.location_of(Place::Wal, logged.entry.data));
                results.extend(self.finder.search_record(
                    key,
                    value,
                    Location { raft_index, outcome, ..location },
                ));
            }
        }

        // Comparisons and reads also contain keys, which the raw search must not match again.
        parts.extend(named_keys(&logged.entry));
        (results, parts)
    }

    /// Searches the bytes that no recognised key or value covers.
    fn search_uncovered(mut self, report: &mut Report<'_>) -> Result<(), Error> {
        let (mut gaps, mut end) = (std::mem::take(&mut self.covered), 0);
        gaps.sort_unstable_by_key(|range| range.start);
        gaps.push(self.bytes.len()..self.bytes.len());
        // Each covered range is replaced by the gap before it, which is empty if ranges overlap.
        for range in &mut gaps {
            (*range, end) = (end..range.start, end.max(range.end));
        }

        self.finder.search_each(&gaps, report, |gap| {
            let bytes = self.bytes.get(gap.clone()).filter(|it| !it.is_empty())?;
            let searched = search_remains(self.finder.pattern(), self.finder.access(), bytes);
            let location = self.location_of(Place::OtherBytes, bytes);
            Some(SearchResult { key: None, object: None, location, searched })
        })
    }

    fn may_match(&self, key: &[u8], value: &[u8]) -> bool {
        self.finder.is_selected(key) && self.finder.pattern().may_match(key, value)
    }

    /// Returns the offset of `part` in the file, or `None` if it is not a slice of the file's
    /// bytes.
    fn offset_of(&self, part: &[u8]) -> Option<usize> {
        let offset = part.as_ptr().addr().checked_sub(self.bytes.as_ptr().addr());
        offset.filter(|offset| *offset < self.bytes.len())
    }

    /// Excludes `part` from the search of the uncovered bytes.
    fn cover(&mut self, part: &[u8]) {
        self.covered.extend(self.offset_of(part).map(|start| start..start + part.len()));
    }

    fn location_of(&self, place: Place, part: &[u8]) -> Location {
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
