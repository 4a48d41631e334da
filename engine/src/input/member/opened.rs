//! An opened path: its data, and the files that it came from.

use std::{
    mem,
    path::Path,
    sync::{Arc, OnceLock},
};

use super::{
    Error, RevisionBounds, WalComparison, db_file::split_checksum, delta_chain::RevisionTime,
    on_disk::MetaBeforeReplay, origin::StateOrigin, read_cache::ReadCache, wal_state::WalState,
};
use crate::{
    base::finding::{Code, Finding, Place},
    base::limits::Limits,
    base::source::{self, Access, Source},
    formats::bolt::{self, Db, patch::Patched},
    input::archive::{
        PackedMember, PackedMultiFileBackup, PackedTree, UnappliedSource, Unpacked, Unpacking,
    },
    input::datadir::{Kind, Located, size_bytes},
    input::in_place::StillCompressedDb,
    input::replay::Base,
    keyspace::snapshot::Image,
};

/// Holds the data of an opened path, and describes the files that it came from.
#[derive(Debug)]
pub struct Opened {
    pub(super) paths: Located,
    /// The resulting state.
    pub(super) db_bytes: Source,
    pub(super) origin: StateOrigin,
    /// The db or snapshot file, if entries or deltas may have been applied to it.
    pub(super) meta_before_replay: Option<MetaBeforeReplay>,
    /// Set by `diagnose::against_log` once it has compared a record of the db file with the WAL.
    pub(crate) wal_comparison: OnceLock<WalComparison>,
    pub(super) wal_state: Option<WalState>,
    /// The archive that held the file, if any.
    pub(super) unpack_report: Option<Unpacked>,
    /// Set if `db_bytes` lacks its values, which are still in a compressed snapshot. A WAL may have
    /// been applied to it.
    pub(super) still_compressed_db: Option<Arc<StillCompressedDb>>,
    pub(super) cached_revisions: OnceLock<Option<RevisionBounds>>,
    pub(crate) read_cache: ReadCache,
    /// What was chosen, undone or applied to get the state.
    pub(super) remarks: Vec<Finding>,
    /// If a delta or a WAL chunk is lost: the last revision that those after it can have.
    pub(crate) max_lost_revision: Option<i64>,
    /// Revisions, each with a time by which the name of a delta shows that it was written.
    pub(crate) file_name_times: Vec<RevisionTime>,
    /// The parts of the input that may hold data, and were not read or not applied. Sidecar files
    /// are not among them, nor what the caller's point in time leaves out, nor the runs of a
    /// continuous archive.
    pub(crate) ignored_data_files: Vec<UnappliedSource>,
    /// Keeps the files of a backup of several files in a tar or zip archive readable.
    pub(super) packed_backup_files: Option<Arc<PackedMultiFileBackup>>,
    /// The folder in a tar or zip archive that has its files.
    pub(super) packed_tree: Option<Arc<PackedTree>>,
    /// The keys and object stores with which the files around it are opened.
    pub(crate) unpack_settings: Unpacking,
}

impl AsRef<Opened> for Opened {
    fn as_ref(&self) -> &Opened {
        self
    }
}

impl Opened {
    /// Wraps a db or a snapshot to which nothing was applied.
    pub(crate) fn without_wal(paths: Located, db_bytes: Source) -> Self {
        Self {
            paths,
            db_bytes,
            origin: StateOrigin::File,
            meta_before_replay: None,
            wal_comparison: OnceLock::new(),
            wal_state: None,
            unpack_report: None,
            still_compressed_db: None,
            cached_revisions: OnceLock::new(),
            read_cache: ReadCache::default(),
            remarks: Vec::new(),
            max_lost_revision: None,
            file_name_times: Vec::new(),
            ignored_data_files: Vec::new(),
            packed_backup_files: None,
            packed_tree: None,
            unpack_settings: Unpacking::default(),
        }
    }

    /// Records the archive that held the file. Its findings replace the remarks, and the files that
    /// it left out get a warning.
    pub(super) fn unpacked_from(mut self, mut unpacked: Unpacked) -> Self {
        self.remarks = mem::take(&mut unpacked.unpack_findings);
        self.warn_of_ignored_data_files(mem::take(&mut unpacked.unapplied_sources));
        self.unpack_report = Some(unpacked);
        self
    }

    /// Wraps `source`, which is a copy of `original` at an earlier revision. `remark` says what the
    /// copy still has of later revisions.
    pub(crate) fn from_earlier_revision(
        original: &Arc<Self>,
        source: Source,
        remark: Finding,
    ) -> Self {
        let remarks = original.remarks.iter().cloned().chain([remark]).collect();
        Self {
            remarks,
            origin: StateOrigin::EarlierRevision { original: Arc::clone(original) },
            ..Self::without_wal(Located::file(&original.paths.path), source)
        }
    }

    /// Returns findings that say which entry of an archive was read, what was undone, and which
    /// deltas were applied or lost.
    pub fn remarks(&self) -> &[Finding] {
        &self.remarks
    }

    /// Whether this is a member in a tar or zip file.
    pub(crate) fn is_packed_member(&self) -> bool {
        self.packed_member().is_some()
    }

    pub(super) fn packed_member(&self) -> Option<&Arc<PackedMember>> {
        self.unpacked()?.member.as_ref()
    }

    pub(super) fn has_member_dir(&self) -> bool {
        self.paths.member.is_some()
    }

    pub(super) fn lost_data_in_unpacking(&self) -> bool {
        self.unpacked().is_some_and(|unpacked| unpacked.checked.has_loss)
    }

    /// Opens another file of the member.
    pub(crate) fn open_member_file(
        &self,
        path: &Path,
        access: Access,
    ) -> Result<Source, source::Error> {
        let file_in_tar_or_zip =
            self.packed_tree.as_ref().and_then(|tree| tree.source(path, access));
        file_in_tar_or_zip.unwrap_or_else(|| Source::open(path, access))
    }

    /// The size of a file or folder of the member in bytes, or `None` if that is unknown.
    pub(crate) fn size_of(&self, path: &Path) -> Option<u64> {
        match self.unpack_settings.file_metadata(path).ok()? {
            Some(file) => Some(file.bytes),
            None => path.is_dir().then(|| size_bytes(path)),
        }
    }

    /// Returns the files that belong to the path.
    pub fn located(&self) -> &Located {
        &self.paths
    }

    /// Returns what the path refers to.
    pub fn kind(&self) -> Kind {
        if let Some((member_kind, _)) = self.paths.member {
            return member_kind;
        }
        if let Some(packed_kind) = self.unpacked().and_then(|unpacked| unpacked.kind) {
            return packed_kind;
        }
        if self.is_snapshot() { Kind::Snapshot } else { Kind::Db }
    }

    /// Returns whether the path is a snapshot, or an archive that holds one.
    pub fn is_snapshot(&self) -> bool {
        match self.still_compressed_db() {
            Some(compressed_snapshot) => {
                let has_snapshot_checksum = compressed_snapshot.has_digest();
                has_snapshot_checksum && !self.has_wal_changes_over(compressed_snapshot)
            }
            None => !self.has_member_dir() && self.image().is_snapshot(),
        }
    }

    /// Describes the archive that held the file, if any, and its damage.
    pub fn unpacked(&self) -> Option<&Unpacked> {
        self.unpack_report.as_ref()
    }

    /// Returns the database and its digest. For a member, this is the database with the WAL
    /// applied.
    pub fn image(&self) -> Image<'_> {
        let bytes = self.bytes();
        if self.has_member_dir() {
            return Image::of_member(bytes);
        }
        if let Some(compressed_snapshot) = self.still_compressed_db() {
            let snapshot_metadata = compressed_snapshot.full_snapshot_facts(bytes);
            return Image::with_values_left_compressed(bytes, snapshot_metadata);
        }

        split_checksum(bytes, self.unpacked())
    }

    /// Returns all bytes of the file, including those after the database. If the WAL was applied,
    /// they include its changes.
    pub fn bytes(&self) -> &[u8] {
        self.db_bytes.bytes()
    }

    /// Returns the database, whether or not the WAL could be applied to it.
    ///
    /// # Errors
    /// If there is no valid meta page.
    pub fn database(&self) -> Result<Db<'_>, bolt::Error> {
        self.image().db(Limits::default())
    }

    /// Reports an invalid or outdated meta page that may have had newer data, unless a WAL supplies that data.
    pub(crate) fn lost_commit(&self) -> Option<Finding> {
        if self.wal_replay().is_some() {
            return None;
        }

        let db = self.database().ok()?;
        let (slot, active) = (db.metas().lost_commit(db.bytes())?, db.meta());
        let state = if db.metas().slots.iter().all(Result::is_ok) { "outdated" } else { "invalid" };
        let message = format!(
            "meta {slot} is {state}, so the data is from transaction {} and the latest writes may be missing",
            active.txid
        );
        Some(Finding::damage(Code::TornMeta, Place::Page(slot.into()), message))
    }

    /// Returns another view of the db file, without the changes from the member's WAL. It is empty
    /// if there is no db.
    pub(crate) fn reopen_db_file(&self, access: Access) -> Result<Source, Error> {
        let replay_of_own_wal = if self.has_member_dir() { self.wal_replay() } else { None };
        let was_rebuilt_from_wal_alone =
            replay_of_own_wal.is_some_and(|replay| replay.base == Base::Empty);
        let may_be_patched = replay_of_own_wal.is_some();

        let db_file = if was_rebuilt_from_wal_alone {
            match self.origin.db_before_rebuild() {
                Some(untouched_db) => untouched_db.try_clone(),
                None => Ok(Source::from_bytes(Vec::new())),
            }
        } else if may_be_patched {
            self.open_member_file(&self.paths.db, access)
        } else {
            self.damaged_db_before_salvage().unwrap_or(&self.db_bytes).try_clone()
        };
        db_file.map_err(|source| self.file_changed_error(source))
    }

    /// Returns the size of the file in bytes, including what follows the database.
    pub fn file_size(&self) -> u64 {
        self.paths.db.metadata().map_or(self.uncompressed_size(), |file| file.len())
    }

    /// A copy of [`Opened::bytes`] with further changes. The files stay as they are.
    ///
    /// # Errors
    /// If the file cannot be read any more, or there is not enough memory.
    pub(crate) fn patched_copy(&self, patch: &Patched) -> Result<Source, Error> {
        let copy = self.clone_db_bytes()?;
        copy.overlaid(patch.offset, &patch.writes())
            .map_err(|source| self.file_changed_error(source))
    }

    /// A copy of this state without its log, as if it were a backup at `path`.
    pub(crate) fn clone_as_backup(&self, path: &Path) -> Result<Self, Error> {
        let copy = self.clone_db_bytes()?;
        Ok(Self {
            still_compressed_db: self.still_compressed_db.clone(),
            meta_before_replay: self.meta_before_replay(),
            ..Self::without_wal(Located::file(path), copy)
        })
    }

    pub(super) fn clone_db_bytes(&self) -> Result<Source, Error> {
        self.db_bytes.try_clone().map_err(|source| self.file_changed_error(source))
    }

    /// Returns the bytes of the data, and closes all other files.
    pub(crate) fn into_source(self) -> Source {
        self.db_bytes
    }
}
