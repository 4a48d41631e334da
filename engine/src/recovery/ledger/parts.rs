//! Takes an input apart: its db, its log, and the files and histories inside it.

use std::path::{Path, PathBuf};

use super::{
    folder::UnchosenBackupFile,
    intact_db::{DbPosition, IntactDb},
    log_entries::WalEntries,
};
use crate::{
    base::{collections::CollectTree, ids::MemberId},
    formats::{bolt, wal::Log},
    input::member::{self, ArchivedWal, Base, DbState, Opened},
    keyspace::mvcc,
    recovery::input_index::InputIndex,
};

/// Why the ledger could not be completed.
#[derive(Debug, thiserror::Error)]
pub enum LedgerError {
    #[error(transparent)]
    Open(#[from] member::Error),
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
}

impl From<bolt::Error> for LedgerError {
    fn from(error: bolt::Error) -> Self {
        Self::KeySpace(error.into())
    }
}

/// A path that the caller gave.
pub struct RecoveryInput<'a> {
    pub path: &'a Path,
    /// Its state with its own log, or why it cannot be read.
    pub opened: Result<&'a Opened, &'a str>,
    /// Whether that state has passed the checks of pages, records and digest, and agrees with its
    /// own log.
    pub is_intact: bool,
    /// If it was taken from a folder: the other files there.
    pub unchosen_files_in_backup_folder: &'a [UnchosenBackupFile],
}

/// A db and the log that belongs to it. Either may be missing.
#[derive(Default)]
pub struct DbAndWal<'a> {
    /// Has no meaning for a file that was only found near an input.
    pub input_index: InputIndex,
    pub path: PathBuf,
    /// The intact db, with the entries of the log up to its index if `is_wal_replayed`.
    pub db: Option<IntactDb<'a>>,
    pub is_wal_replayed: bool,
    /// The file of `db`, if it has no checksum and its records have pages of their own.
    pub db_bytes_for_page_damage_check: Option<&'a [u8]>,
    /// If `db` has entries that may not be committed, the point before them.
    pub position_before_uncommitted_entries: Option<DbPosition>,
    /// A db file that may have more than `db`, or takes its place.
    pub damaged_db: Option<&'a [u8]>,
    /// Whether `db` comes from the log alone, whose checksums cover every value.
    pub is_rebuilt_from_wal: bool,
    pub is_continuous_archive: bool,
    pub is_member_dir: bool,
    pub wal: Option<WalEntries<'a>>,
}

pub struct InputWithDb<'i, 'a> {
    pub input: &'i DbAndWal<'a>,
    pub db: &'i IntactDb<'a>,
}

impl<'a> DbAndWal<'a> {
    /// A continuous archive stores raft entries in files of its own. These are passed as
    /// `archived_wal`, and stand in for a WAL.
    pub fn read(
        input: &RecoveryInput<'a>,
        archived_wal: Option<&'a ArchivedWal>,
    ) -> Result<Self, LedgerError> {
        let mut db_and_wal = Self { path: input.path.to_owned(), ..Self::default() };

        // The names of the files show this index, even if that entry cannot be read.
        let last_archived_index =
            archived_wal.map_or(0, |archived_wal| archived_wal.last_archived_index);
        if let Some(archived_wal) = archived_wal {
            db_and_wal.wal = Some(WalEntries {
                entries: archived_wal.entries(),
                last_index_including_unreadable: last_archived_index,
                commit_index: last_archived_index,
                ..WalEntries::default()
            });
            db_and_wal.is_continuous_archive = true;
        }

        if let Ok(opened) = input.opened {
            db_and_wal.is_member_dir = opened.located().member.is_some();
            db_and_wal.read_replay_report(opened);
            db_and_wal.read_db(opened, input.is_intact)?;
            let has_unused_wal = !input.is_intact && opened.is_restored_salvage();
            if !has_unused_wal && let Some(mut wal) = db_and_wal.read_wal(opened) {
                wal.last_index_including_unreadable =
                    wal.last_index_including_unreadable.max(last_archived_index);
                db_and_wal.wal = Some(wal);
            }
        }
        Ok(db_and_wal)
    }

    fn read_replay_report(&mut self, opened: &Opened) {
        // The entries of a continuous archive count as a WAL, but leave no replay report.
        self.is_wal_replayed = opened.applied_entry_count().is_some();
        let Some(replay) = opened.wal_replay() else { return };

        self.is_rebuilt_from_wal = replay.base == Base::Empty;
        if replay.entries_uncommitted() > 0 {
            let last_committed_index = replay.target.known;
            self.position_before_uncommitted_entries = Some(DbPosition {
                applied_index: last_committed_index,
                revision: replay.revision_committed,
            });
        }
    }

    /// An intact db goes into `self.db`, to be compared record by record. Bytes that may hold
    /// further writes go into `self.damaged_db`, to be scanned page by page.
    fn read_db(&mut self, opened: &'a Opened, is_intact: bool) -> Result<(), LedgerError> {
        let mut may_have_writes_on_unreachable_pages = true;
        if is_intact && let Ok(bolt_db) = opened.database() {
            let db = IntactDb::from_opened(opened)?;

            if should_check_pages_for_damage(opened, &db) {
                self.db_bytes_for_page_damage_check = Some(opened.bytes());
            }
            self.db = Some(db);

            // A lost meta page may have been that of the last transaction. A WAL would have that
            // too.
            let may_have_lost_last_bolt_commit = bolt_db.metas().slots.iter().any(Result::is_err);
            may_have_writes_on_unreachable_pages =
                may_have_lost_last_bolt_commit && !self.is_wal_replayed && !opened.is_snapshot();
        }

        let has_db_file = !matches!(opened.db_state(), Some(DbState::Missing | DbState::Blank));
        if has_db_file {
            // If the data was rebuilt, or read from a db that the leader sent, the member's
            // original db file may still hold writes that its replacement lacks.
            self.damaged_db = opened.db_before_rebuild();
            if self.damaged_db.is_none() && may_have_writes_on_unreachable_pages {
                self.damaged_db = Some(opened.bytes());
            }
        }
        Ok(())
    }

    /// Collects the entries in the WAL of `opened`, or returns `None` if it has no WAL. Its raft
    /// snapshots and its db add what the WAL alone does not show: the voters, entries that existed
    /// but are lost, and how many are committed.
    fn read_wal(&self, opened: &'a Opened) -> Option<WalEntries<'a>> {
        let raft_files = opened.raft_files()?;
        let raw_wal = raft_files.as_log();
        let raft_snapshots = raft_files.snapfiles();
        if raw_wal.segments.is_empty() {
            return None;
        }

        let replay = opened.wal_replay();
        let is_only_voter = replay.is_some_and(|replay| replay.is_member_only_voter());
        let mut wal = WalEntries::from_wal(raw_wal, is_only_voter);
        let may_have_uncommitted_entries = !is_only_voter;
        if may_have_uncommitted_entries && self.may_have_forced_new_cluster_after_end_of(raw_wal) {
            wal.mark_uncommitted_entries_as_discarded(raw_wal);
        }

        let conf_state = raft_snapshots.iter().find_map(|snapshot| {
            snapshot.content.as_ref().ok()?.metadata.as_ref()?.conf_state.as_ref()
        });
        if let Some(conf_state) = conf_state {
            wal.voters = conf_state.voters.iter().copied().map(MemberId).collect_set();
        }
        let snapshots_beyond_wal_end =
            raft_snapshots.iter().filter(|snapshot| snapshot.covers_entries_lost_from(raw_wal));
        for snapshot in snapshots_beyond_wal_end {
            wal.last_index_including_unreadable =
                wal.last_index_including_unreadable.max(snapshot.name.index);
        }

        let proven_commit_index = replay.map_or(0, |replay| replay.target.known);
        wal.commit_index = wal.commit_index.max(proven_commit_index);

        if let Some(db) = &self.db
            && self.has_etcd_created_new_wal_for_old_db(opened, db, &wal)
        {
            // The raft snapshots belong to the lost WAL, and only the entries after the db count.
            let entries = wal.after(db.applied_index).to_vec();
            let last_known_index = entries.last().map_or(0, |entry| entry.index);
            return Some(WalEntries {
                entries,
                last_index_including_unreadable: last_known_index,
                owner: wal.owner,
                ..WalEntries::default()
            });
        }
        Some(wal)
    }

    /// If the db has removed all other voters by entries that the WAL no longer has, a forced start
    /// of a new cluster may lie in the lost part. It would have discarded the uncommitted entries.
    fn may_have_forced_new_cluster_after_end_of(&self, raw_wal: &Log<'_>) -> bool {
        let Some(db) = &self.db else { return false };
        let has_removed_other_voters = db.voters.len() == 1 && !db.removed_members.is_empty();
        has_removed_other_voters && Some(db.applied_index) > raw_wal.last_index()
    }

    /// etcd may have lost its WAL, and begun a new one beside the old db. The times of the files
    /// show that. So does a WAL that could not be replayed onto the db and has no write of a
    /// client.
    fn has_etcd_created_new_wal_for_old_db(
        &self,
        opened: &Opened,
        db: &IntactDb<'_>,
        wal: &WalEntries<'_>,
    ) -> bool {
        if opened.has_damaged_wal() {
            return false;
        }

        let is_shown_by_file_times =
            opened.wal().is_some_and(|wal_facts| wal_facts.was_recreated_for_existing_db);
        is_shown_by_file_times
            || (!self.is_wal_replayed
                && wal.is_recreated_for_old_db_without_client_writes(db.applied_index))
    }

    pub fn has_replayed_uncommitted_entries(&self) -> bool {
        self.position_before_uncommitted_entries.is_some()
    }

    pub fn with_intact_db(&self) -> Option<InputWithDb<'_, 'a>> {
        Some(InputWithDb { input: self, db: self.db.as_ref()? })
    }

    /// This input's db with its WAL applied. Returns `None` if it has no intact db, or if the WAL
    /// was not replayed onto it, so that the db says nothing about those entries.
    pub fn replayed_db(&self) -> Option<&IntactDb<'a>> {
        if self.is_wal_replayed { self.db.as_ref() } else { None }
    }

    pub fn wal_applied_to_db(&self) -> Option<&WalEntries<'a>> {
        if self.is_wal_replayed { self.wal.as_ref() } else { None }
    }

    /// Unlike a data dir, a backup has no WAL that names a member.
    pub fn is_backup(&self) -> bool {
        self.member_id().is_none()
    }

    /// The id of the member that wrote this input's WAL. Returns `None` for an input without a WAL,
    /// such as a snapshot.
    pub fn member_id(&self) -> Option<MemberId> {
        self.wal.as_ref()?.owner
    }
}

/// The raw pages of a member's db tell whether a differing value was overwritten by another page.
/// That is needless for a snapshot, which has a checksum, and impossible if the keys are inline in
/// the root page, or if a compressed snapshot was opened without unpacking all of it.
fn should_check_pages_for_damage(opened: &Opened, db: &IntactDb<'_>) -> bool {
    let key_bucket_root = db.key_space.bucket().map(|key_bucket| key_bucket.root());
    let has_own_pages_for_keys = matches!(key_bucket_root, Some(bolt::bucket::Root::Page(_)));
    let is_fully_unpacked = opened.still_compressed_db().is_none();
    let has_file_checksum = || opened.is_snapshot();
    has_own_pages_for_keys && is_fully_unpacked && !has_file_checksum()
}
