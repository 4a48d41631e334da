//! Collects what a backup says about itself, without a pass over its records.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use super::RecordSample;
use crate::{
    base::ids::{ClusterId, MemberId},
    base::progress::{Progress, Silent},
    base::source::Access,
    base::time::Time,
    formats::bolt::Db,
    input::archive::{Archive, FORMAT_DETECTION_BYTES, is_database, is_local},
    input::container::{self, Container},
    input::in_place::StreamingScanNeeds,
    input::inventory::Entry,
    input::member::{Error, Opened, Options, open},
    input::shelf::{GeneratedName, day_in_file_name, mask_varying_parts},
    keyspace::mvcc::{self, KeySpace, Record},
    keyspace::schema::{MetaRecords, RecordKey, Revision, Store, members::members},
};

/// A recovery does not unpack or copy a larger file only to learn its revision.
const MAX_BYTES_TO_UNPACK: u64 = 1 << 20;

/// A backup, as its name, its manifest or the small buckets of its db describe it. In the default
/// value, everything is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BackupFacts {
    pub path: PathBuf,
    /// What its path has in common with the other files that the same job wrote.
    pub path_pattern: String,
    pub bytes: u64,
    /// When it was taken.
    pub time: Option<Time>,
    /// Whether the time comes from its manifest or from our own name for it, which a copy keeps.
    pub has_exact_time: bool,
    /// Whether its db has been opened, or the attempt has failed.
    pub is_db_read: bool,
    /// Whether that db belongs to another program.
    pub is_of_other_program: bool,
    pub revision: Option<i64>,
    /// The consistent index of its db.
    pub index: Option<u64>,
    pub cluster: Option<ClusterId>,
    /// The member that sent the snapshot.
    pub sender: Option<MemberId>,
    /// If the backup is a copy of a data dir: the member that its WAL names.
    pub wal_owner: Option<MemberId>,
    /// The members of its cluster, or none if they are unknown.
    pub members: BTreeSet<MemberId>,
    /// Their peer URLs, if its db has been read.
    pub peer_urls: BTreeSet<String>,
    /// The status hash of its db, and the number of key-value pairs in all buckets.
    pub status: Option<(u32, u64)>,
    /// The revision at which its timeline began, if its db has been read and shows a bump.
    pub bumped_to: Option<i64>,
    /// `None` unless its db has been read.
    pub oldest_records: Option<RecordSample>,
}

impl BackupFacts {
    /// Describes the backup at `path` without opening it. A name that etcdsnap generated has the
    /// time, the revision and the cluster id.
    pub fn from_name(path: &Path) -> Self {
        let name = GeneratedName::of(path);
        Self {
            path: path.to_owned(),
            // The path without dates and numbers is the same for all files that one backup job
            // writes.
            path_pattern: mask_varying_parts(path),
            time: name.map(|name| name.time),
            has_exact_time: name.is_some(),
            revision: name.map(|name| name.revision),
            cluster: name.map(|name| name.cluster),
            ..Self::default()
        }
    }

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

    /// Estimates when the backup at `path` was taken. A name that etcdsnap generated has the exact
    /// time. Otherwise the file time `modified` is used. Copying changes that, so a date in the
    /// name limits the result to that day, in any time zone.
    pub fn likely_time(path: &Path, modified: Time) -> Time {
        const DAY: Duration = Duration::from_secs(24 * 3600);
        const MAX_ZONE_AHEAD_OF_UTC: Duration = Duration::from_secs(14 * 3600);
        const MAX_ZONE_BEHIND_UTC: Duration = Duration::from_secs(12 * 3600);

        if let Some(generated_name) = GeneratedName::of(path) {
            return generated_name.time;
        }
        let Some(day_start) = day_in_file_name(path) else { return modified };

        let earliest = day_start.minus(MAX_ZONE_AHEAD_OF_UTC);
        let latest = day_start.plus(DAY + MAX_ZONE_BEHIND_UTC);
        modified.clamp(earliest, latest)
    }

    /// Takes over what the manifest of a compressed snapshot says.
    pub fn add_manifest(&mut self, manifest: &container::Facts) {
        self.time = Some(manifest.created);
        self.has_exact_time = true;
        self.revision = Some(manifest.revision);
        self.index = manifest.consistent_index;
        self.cluster = manifest.cluster_id.or(self.cluster);
        self.sender = manifest.member_id;
        self.status = Some((manifest.hash, manifest.entries));
        self.members = manifest.members.iter().copied().collect::<BTreeSet<_>>();
    }

    /// Takes over what the small buckets and a few records of the backup's `db` show. An error
    /// changes nothing.
    pub fn add_db(&mut self, db: Db<'_>) -> Result<(), mvcc::Error> {
        let store = Store::new(db);
        let keys = KeySpace::open(&store)?;
        let (meta, _) = MetaRecords::read(&store)?;

        let members = members(&store)?.records;
        self.members = members.iter().map(|member| member.id).collect::<BTreeSet<_>>();
        self.peer_urls = members.into_iter().flat_map(|member| member.peer_urls).collect();
        self.revision = Some(keys.current_revision());
        self.index = meta.consistent_index;

        // A damaged record does not make the other facts wrong.
        let min_start = self.min_start_revision().filter(|revision| *revision > 1);
        self.bumped_to = min_start.and_then(|revision| keys.bump_since(revision).ok()?);
        self.oldest_records = RecordSample::of(&keys).ok();
        Ok(())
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
