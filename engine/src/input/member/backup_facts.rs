//! Reads the facts about a backup from its file, as cheaply as its format allows.

use std::{collections::BTreeMap, path::Path};

use crate::{
    base::progress::{Progress, Silent},
    base::source::Access,
    base::time::Time,
    input::archive::{Archive, FORMAT_DETECTION_BYTES, is_database, is_local},
    input::container::Container,
    input::in_place::StreamingScanNeeds,
    input::inventory::Entry,
    input::member::{Error, Opened, Options, open},
    input::timelines::BackupFacts,
    input::timelines::Restore,
    keyspace::mvcc::{self, KeySpace, Record},
    keyspace::schema::{RecordKey, Revision, Store},
};

/// A recovery does not unpack or copy a larger file only to learn its revision.
const MAX_BYTES_TO_UNPACK: u64 = 1 << 20;

impl BackupFacts {
    /// Describes the file `entry` as far as that costs little: by its manifest, by its name, or
    /// else by its db if that is small or mapped.
    pub fn from_file(entry: &Entry, options: &Options) -> Self {
        let bytes = entry.bytes.unwrap_or_default();
        let mut facts = Self::from_manifest(&entry.path, bytes, entry.modified, options);
        if facts.needs_and_allows_reading(options) {
            facts.read_db(options, &Silent);
        }
        facts
    }

    /// Describes a file by its manifest, or else by its name and its time.
    pub fn from_manifest(
        path: &Path,
        bytes: u64,
        modified: Option<Time>,
        options: &Options,
    ) -> Self {
        let mut facts = Self { bytes, ..Self::from_name(path) };
        if let Some(modified) = modified {
            facts.time = Some(Self::likely_time(path, modified));
        }

        let container = facts.open_compressed_snapshot(options);
        if let Some(manifest) = container.as_ref().and_then(Container::manifest) {
            facts.add_manifest(&manifest.facts);
        }
        facts
    }

    /// Whether only its db shows its revision, and is cheap to open.
    pub fn needs_and_allows_reading(&self, options: &Options) -> bool {
        self.revision.is_none()
            && (self.bytes <= MAX_BYTES_TO_UNPACK || Self::can_be_mapped(&self.path, options))
    }

    /// Whether the file at `path` is a plain local db, which opens at once however large it is.
    pub fn can_be_mapped(path: &Path, options: &Options) -> bool {
        is_local(path)
            && matches!(options.access, Access::Map(_))
            && options
                .unpacking
                .read_first_bytes(path, FORMAT_DETECTION_BYTES, &Silent)
                .is_some_and(|head| is_database(&head))
    }

    /// Opens the backup, which may mean unpacking it, and adds what its db says. If that fails, the
    /// facts only record the attempt.
    pub fn read_db(&mut self, options: &Options, progress: &dyn Progress) {
        let opened = self.open_for_metadata(options, progress);
        self.is_db_read = true;
        self.is_of_other_program = matches!(opened, Err(Error::NotEtcd { .. }));

        let Ok(opened) = opened else { return };
        let Ok(db) = opened.database() else { return };
        let mut updated_facts = self.clone();
        if updated_facts.add_db(db).is_ok() && opened.check().is_ok() {
            *self = updated_facts;
        }
    }

    /// Opens the backup without decompressing the values of a compressed snapshot.
    fn open_for_metadata(
        &self,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Opened, Error> {
        let no_optional_parts = StreamingScanNeeds::default();
        open(&self.path, &options.leaving_db_compressed(no_optional_parts), progress)
    }

    /// Opens the backup as a compressed snapshot. Returns `None` if it is none, or cannot be read.
    fn open_compressed_snapshot(&self, options: &Options) -> Option<Container> {
        Archive::open(&self.path, &options.unpacking, &Silent).ok()??.container().ok()?
    }

    /// Whether each key of `writes` has its last write in this backup at the given revision.
    /// Returns `None` if that cannot be found out cheaply.
    ///
    /// A backup whose db was read before is opened again, and only its last records are searched
    /// for later writes. Of the other backups, only those in our own compressed format can answer,
    /// from their index of live keys and without being unpacked.
    pub fn are_writes_live(
        &self,
        writes: &BTreeMap<&[u8], Revision>,
        options: &Options,
        progress: &dyn Progress,
    ) -> Option<bool> {
        let has_proven_affordable_to_open = self.is_db_read;
        if has_proven_affordable_to_open {
            return self.are_current_versions_in_db(writes, options, progress);
        }

        let snapshot_with_key_index = self.open_compressed_snapshot(options)?;
        snapshot_with_key_index.are_writes_live(writes)
    }

    /// Whether the db has a record for each of the `writes`, and none of its last records
    /// overwrites one of them. Returns `None` if the db cannot be read.
    fn are_current_versions_in_db(
        &self,
        writes: &BTreeMap<&[u8], Revision>,
        options: &Options,
        progress: &dyn Progress,
    ) -> Option<bool> {
        /// How many of the last records are searched for a later write.
        const MAX_SEARCHED_RECORDS: usize = 4096;

        let opened = self.open_for_metadata(options, progress).ok()?;
        let keyspace = KeySpace::open(&Store::new(opened.database().ok()?)).ok()?;

        let mut are_all_current = true;
        for (&key, &revision) in writes {
            let record_key = RecordKey { revision, tombstone: false }.encode();
            let item = keyspace.bucket()?.item(&record_key).ok()?;
            let record = item.as_ref().and_then(|item| Record::decode(item).ok());
            let has_write = record.is_some_and(|record| record.kv.key == key);
            are_all_current &= has_write;
        }

        for item in &keyspace.bucket()?.last_items(MAX_SEARCHED_RECORDS).ok()? {
            // A restore raises the revision by writing a record without a value.
            let is_revision_bump_marker = item.value.is_empty();
            if is_revision_bump_marker {
                continue;
            }
            let Record { key, kv } = Record::decode(item).ok()?;
            let is_overwritten =
                writes.get(kv.key).is_some_and(|&revision| key.revision > revision);
            are_all_current &= !is_overwritten;
        }

        opened.check().ok()?;
        Some(are_all_current)
    }
}

impl Opened {
    /// Returns the restore that began the timeline of this input, or `None` if nothing shows one.
    pub(crate) fn restore(&self) -> Result<Option<Restore>, mvcc::Error> {
        let store = Store::new(self.database()?);
        let wal = self.raft_files().filter(|_| self.wal_replay().is_some());
        Restore::in_db(&store, wal.map(|files| files.as_log()))
    }
}
