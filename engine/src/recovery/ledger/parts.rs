//! Reads the db and the WAL of an input, so that each can be checked on its own.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    folder::UnchosenBackupFile,
    intact_db::{DbPosition, IntactDb},
    log_entries::WalEntries,
};
use crate::{
    base::ids::MemberId,
    formats::{bolt, wal::Log},
    input::member::{self, ArchivedWal, Base, DbState, Opened},
    keyspace::mvcc,
    recovery::input_index::InputIndex,
};

/// Why the inputs could not be checked for lost writes.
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

/// An input of the recovery, such as a data dir or a backup.
pub struct RecoveryInput<'a> {
    pub path: &'a Path,
    /// Its data, with its own WAL applied, or the reason why it cannot be read.
    pub opened: Result<&'a Opened, &'a str>,
    /// Whether that data has passed the checks of pages, records and digest, and agrees with its
    /// own log.
    pub is_intact: bool,
    /// The other files in the folder of backups, if it was chosen from one.
    pub unchosen_files: &'a [UnchosenBackupFile],
}

/// A db and the log that belongs to it. Either may be missing.
#[derive(Default)]
pub struct DbAndWal<'a> {
    /// The index of the input. It has no meaning for a file that was only found near an input.
    pub input_index: InputIndex,
    pub path: PathBuf,
    /// The intact db, with the entries of the log up to its index if `is_wal_replayed`.
    pub db: Option<IntactDb<'a>>,
    pub is_wal_replayed: bool,
    /// The file of `db`, if it has no checksum and its records have pages of their own.
    pub unchecksummed_file: Option<&'a [u8]>,
    /// The position after the last committed entry, if later entries were replayed onto `db` too.
    pub committed_position: Option<DbPosition>,
    /// A db file whose pages must be scanned, because it may have writes that `db` lacks, or
    /// because there is no intact db.
    pub damaged_db: Option<&'a [u8]>,
    /// Whether `db` comes from the log alone, whose checksums cover every value.
    pub is_rebuilt_from_wal: bool,
    pub is_continuous_archive: bool,
    pub is_member_dir: bool,
    pub wal: Option<WalEntries<'a>>,
}

/// An input that has an intact db, together with that db.
pub struct InputWithDb<'i, 'a> {
    pub input: &'i DbAndWal<'a>,
    pub db: &'i IntactDb<'a>,
}

impl<'a> DbAndWal<'a> {
    /// Reads the db and the WAL of `input`. A continuous archive stores raft entries in files of
    /// its own. These are passed as `archived_wal`, and stand in for a WAL.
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
                last_known_index: last_archived_index,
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
                wal.last_known_index = wal.last_known_index.max(last_archived_index);
                db_and_wal.wal = Some(wal);
            }
        }
        Ok(db_and_wal)
    }

    /// Notes whether a WAL was replayed, whether that began on an empty db, and where the committed
    /// entries end.
    fn read_replay_report(&mut self, opened: &Opened) {
        // The entries of a continuous archive count as a WAL, but leave no replay report.
        self.is_wal_replayed = opened.applied_entry_count().is_some();
        let Some(replay) = opened.wal_replay() else { return };

        self.is_rebuilt_from_wal = replay.base == Base::Empty;
        if replay.entries_uncommitted() > 0 {
            let last_committed_index = replay.target.known;
            self.committed_position = Some(DbPosition {
                applied_index: last_committed_index,
                revision: replay.revision_committed,
            });
        }
    }

    /// Stores an intact db in `self.db`, to be compared record by record. A file that may hold
    /// further writes goes into `self.damaged_db`, to be scanned page by page.
    fn read_db(&mut self, opened: &'a Opened, is_intact: bool) -> Result<(), LedgerError> {
        let mut may_have_hidden_writes = true;
        if is_intact && let Ok(bolt_db) = opened.database() {
            let db = IntactDb::from_opened(opened)?;

            if needs_page_damage_check(opened, &db) {
                self.unchecksummed_file = Some(opened.bytes());
            }
            self.db = Some(db);

            // A lost meta page may have belonged to the last bbolt commit. A replayed WAL would
            // have the writes of that commit too.
            let has_lost_meta_page = bolt_db.metas().slots.iter().any(Result::is_err);
            may_have_hidden_writes =
                has_lost_meta_page && !self.is_wal_replayed && !opened.is_snapshot();
        }

        let has_db_file = !matches!(opened.db_state(), Some(DbState::Missing | DbState::Blank));
        if has_db_file {
            // If the data was rebuilt, or read from a db that the leader sent, the member's
            // original db file may still hold writes that its replacement lacks.
            self.damaged_db = opened.db_before_rebuild();
            if self.damaged_db.is_none() && may_have_hidden_writes {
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
        if may_have_uncommitted_entries && self.may_hide_forced_start(raw_wal) {
            wal.discard_uncommitted_entries(raw_wal);
        }

        let conf_state = raft_snapshots.iter().find_map(|snapshot| {
            snapshot.content.as_ref().ok()?.metadata.as_ref()?.conf_state.as_ref()
        });
        if let Some(conf_state) = conf_state {
            wal.voters = conf_state.voters.iter().copied().map(MemberId).collect::<BTreeSet<_>>();
        }
        let snapshots_beyond_wal_end =
            raft_snapshots.iter().filter(|snapshot| snapshot.covers_entries_lost_from(raw_wal));
        for snapshot in snapshots_beyond_wal_end {
            wal.last_known_index = wal.last_known_index.max(snapshot.name.index);
        }

        let proven_commit_index = replay.map_or(0, |replay| replay.target.known);
        wal.commit_index = wal.commit_index.max(proven_commit_index);

        if let Some(db) = &self.db
            && self.was_wal_recreated(opened, db, &wal)
        {
            // The raft snapshots belong to the lost WAL, and only the entries after the db count.
            let entries = wal.after(db.applied_index).to_vec();
            let last_index = entries.last().map_or(0, |entry| entry.index);
            return Some(WalEntries {
                entries,
                last_known_index: last_index,
                owner: wal.owner,
                ..WalEntries::default()
            });
        }
        Some(wal)
    }

    /// Whether a forced start may lie in a lost end of `raw_wal`, and have discarded its
    /// uncommitted entries. The sign is that the db is ahead of the WAL, and has removed all other
    /// voters.
    fn may_hide_forced_start(&self, raw_wal: &Log<'_>) -> bool {
        let Some(db) = &self.db else { return false };
        let has_removed_other_voters = db.voters.len() == 1 && !db.removed_members.is_empty();
        has_removed_other_voters && Some(db.applied_index) > raw_wal.last_index()
    }

    /// Whether etcd has lost its WAL, and begun a new one beside the old db. The times of the files
    /// show that. So does a WAL that could not be replayed onto the db and has no write of a
    /// client.
    fn was_wal_recreated(&self, opened: &Opened, db: &IntactDb<'_>, wal: &WalEntries<'_>) -> bool {
        if opened.has_damaged_wal() {
            return false;
        }

        let is_shown_by_file_times =
            opened.wal().is_some_and(|wal_facts| wal_facts.was_recreated_for_existing_db);
        is_shown_by_file_times
            || (!self.is_wal_replayed && wal.is_recreated_and_unused(db.applied_index))
    }

    pub fn has_replayed_uncommitted_entries(&self) -> bool {
        self.committed_position.is_some()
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

    /// Whether this is a backup, which, unlike a data dir, has no WAL that names a member.
    pub fn is_backup(&self) -> bool {
        self.member_id().is_none()
    }

    /// The id of the member that wrote this input's WAL. Returns `None` for an input without a WAL,
    /// such as a snapshot.
    pub fn member_id(&self) -> Option<MemberId> {
        self.wal.as_ref()?.owner
    }
}

/// Whether to keep the raw pages of `db`, which show if another page has overwritten a value.
///
/// That is needless for a snapshot, which has a checksum. It is impossible if the keys are inline
/// in the root page, or if a compressed snapshot was opened without unpacking all of it.
fn needs_page_damage_check(opened: &Opened, db: &IntactDb<'_>) -> bool {
    let key_bucket_root = db.key_space.bucket().map(|key_bucket| key_bucket.root());
    let has_own_pages_for_keys = matches!(key_bucket_root, Some(bolt::bucket::Root::Page(_)));
    let is_fully_unpacked = opened.still_compressed_db().is_none();
    let has_file_checksum = || opened.is_snapshot();
    has_own_pages_for_keys && is_fully_unpacked && !has_file_checksum()
}
