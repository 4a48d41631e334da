//! The checks that the input of a restore has passed, and the sentence that lists them.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::{
    base::{finding::comma_list_up_to, sha256::Digest},
    input::member::{Base, DbOnDisk, Opened, WalComparison},
    keyspace::snapshot::Trailer,
};

/// A check that ran on the input of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum InputCheck {
    /// The SHA-256 checksum of a snapshot.
    Sha256,
    /// The checksums in a compressed snapshot.
    ChunkChecksums,
    /// The pages and records of the db that was restored.
    Structure,
    /// The checksums of the deltas after a snapshot.
    DeltaChecksums,
    /// The checksums of the entries in a WAL or a continuous archive.
    WalChecksums,
    /// The comparison of the whole db with what its WAL produces.
    AgainstWal,
    /// The comparison of the newest records with a WAL that lacks its beginning.
    NewestAgainstWal,
    /// The comparison of the oldest records with the entries before the damage of a WAL.
    OldestAgainstWal,
}

/// The checks that the input of a restore has passed, and the facts that decide which damage they
/// would miss.
#[derive(Clone, Debug, Default)]
pub(crate) struct InputChecks {
    performed: BTreeSet<InputCheck>,
    sha256: Option<Digest>,
    source: RestoredDataSource,
    /// Whether the data was compared with other inputs, which may have some of its records.
    has_other_inputs: bool,
    /// Whether a WAL has records whose checksums fail. They were not applied.
    has_damaged_wal: bool,
    /// Whether the db has a WAL of its own, which may have written some of its records.
    has_own_wal: bool,
}

/// Where the restored values come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RestoredDataSource {
    /// One db or snapshot, with any entries after it.
    #[default]
    SingleDb,
    /// The same, but the caller has waived the check of a SHA-256 checksum.
    SingleDbWithSha256Skipped,
    /// The WAL alone.
    Wal,
    /// The intact parts of several damaged files.
    DamagedFiles,
}

impl InputChecks {
    /// The checks that ran when `input` was opened and verified.
    pub fn performed_on(input: &Opened, skips_sha256: bool) -> Self {
        let mut checks = Self::default();
        checks.note_wal_damage(input);

        let is_data_dir = input.located().member.is_some();
        checks.has_own_wal = is_data_dir && input.wal().is_some_and(|wal| wal.last_index.is_some());

        checks.record_source_and_sha256(input, skips_sha256);
        checks.record_performed_checks(input);
        checks
    }

    /// Records where the values come from, and the snapshot's SHA-256 checksum if that was
    /// verified.
    fn record_source_and_sha256(&mut self, input: &Opened, skips_sha256: bool) {
        let is_from_wal_alone = input.wal_replay().is_some_and(|replay| replay.base == Base::Empty);
        let db_on_disk = input.db_on_disk();
        self.source = match db_on_disk {
            DbOnDisk::Bypassed(_) if is_from_wal_alone => RestoredDataSource::Wal,
            DbOnDisk::Unchanged if skips_sha256 => RestoredDataSource::SingleDbWithSha256Skipped,
            DbOnDisk::Unchanged | DbOnDisk::BaseOfReplay(_) | DbOnDisk::Bypassed(_) => {
                RestoredDataSource::SingleDb
            }
        };

        self.sha256 = match db_on_disk {
            DbOnDisk::BaseOfReplay(file_before_replay) => file_before_replay.sha256,
            DbOnDisk::Unchanged if !skips_sha256 => match input.image().trailer() {
                Trailer::Present(sha256) => Some(sha256),
                _ => None,
            },
            DbOnDisk::Unchanged | DbOnDisk::Bypassed(_) => None,
        };

        if let Some(compressed_snapshot) = input.still_compressed_db() {
            let pages_without_values = input.bytes();
            let uncompressed_snapshot =
                compressed_snapshot.full_snapshot_facts(pages_without_values);
            self.sha256 = uncompressed_snapshot.digest.or(self.sha256);
        }
    }

    /// Derives the list of checks from how `input` was opened. `sha256` must be set already.
    fn record_performed_checks(&mut self, input: &Opened) {
        self.performed.insert(InputCheck::Structure);

        let has_verified_base_snapshot = input.is_continuous_archive();
        if self.sha256.is_some() || has_verified_base_snapshot {
            self.performed.insert(InputCheck::Sha256);
        }
        if input.unpacked().is_some_and(|unpacked| unpacked.manifest.is_some()) {
            self.performed.insert(InputCheck::ChunkChecksums);
        }
        if input.has_applied_deltas() {
            self.performed.insert(InputCheck::DeltaChecksums);
        }

        let is_wal_applied = input.wal_replay().is_some();
        if is_wal_applied || input.is_continuous_archive() {
            self.performed.insert(InputCheck::WalChecksums);
        }
        if let Some(comparison) = input.wal_comparison.get() {
            self.performed.insert(match comparison {
                WalComparison::AllRecords => InputCheck::AgainstWal,
                WalComparison::RecordsOfRetainedEntries => InputCheck::NewestAgainstWal,
                WalComparison::RecordsBeforeWalDamage => InputCheck::OldestAgainstWal,
            });
        }
    }

    /// The checks of data that was joined from damaged files.
    pub fn for_joined_files() -> Self {
        Self {
            performed: [InputCheck::Structure].into(),
            source: RestoredDataSource::DamagedFiles,
            ..Self::default()
        }
    }

    /// Records that entries of another input's WAL were applied.
    pub fn note_applied_wal(&mut self) {
        self.performed.insert(InputCheck::WalChecksums);
    }

    /// Records whether the WAL of `input` is damaged.
    pub fn note_wal_damage(&mut self, input: &Opened) {
        self.has_damaged_wal |= input.has_damaged_wal();
    }

    /// Records that the data was compared with other inputs.
    pub fn note_other_inputs(&mut self) {
        self.has_other_inputs = true;
    }

    pub fn to_vec(&self) -> Vec<InputCheck> {
        self.performed.iter().copied().collect()
    }

    /// Lists the checks, and says which damage none of them would notice.
    pub fn describe(&self) -> String {
        let is_snapshot_check = |check: &InputCheck| {
            matches!(check, InputCheck::Sha256 | InputCheck::ChunkChecksums | InputCheck::Structure)
        };
        let is_snapshot_only = self.performed.iter().all(is_snapshot_check);
        // The checksum is not shown, because it differs from the SHA-256 of the whole file, which
        // `save` prints.
        if is_snapshot_only && self.sha256.is_some() {
            return "etcd's embedded SHA-256 checksum and the structure: every byte is as it was when saved".to_owned();
        }

        let descriptions = self.performed.iter().map(|check| self.describe_check(*check));
        let max_listed = self.performed.len();
        let checks = comma_list_up_to(descriptions, max_listed);
        match self.undetectable_damage() {
            Some(caveat) => format!("{checks}. {caveat}"),
            None => checks,
        }
    }

    fn describe_check(&self, check: InputCheck) -> &'static str {
        match (check, self.source) {
            (InputCheck::Sha256, _) => "the snapshot's SHA-256 checksum",
            (InputCheck::ChunkChecksums, _) => "the checksums of the compressed file",
            (InputCheck::Structure, RestoredDataSource::Wal | RestoredDataSource::DamagedFiles) => {
                "the structure of the rebuilt db"
            }
            (InputCheck::Structure, _) => "the structure of the db",
            (InputCheck::DeltaChecksums, _) => "the checksums of the deltas",
            (InputCheck::WalChecksums, _) if self.has_damaged_wal => {
                "the checksums of the WAL entries that were applied"
            }
            (InputCheck::WalChecksums, _) => "the WAL's checksums",
            (InputCheck::AgainstWal, _) => "all records against the WAL",
            (InputCheck::NewestAgainstWal, _) => "the newest records against the WAL",
            (InputCheck::OldestAgainstWal, _) => {
                "the oldest records against the intact part of the WAL"
            }
        }
    }

    /// Returns a sentence about the changed values that the checks would miss, or `None` if they
    /// cover every value.
    fn undetectable_damage(&self) -> Option<&'static str> {
        let are_values_checked = self.performed.contains(&InputCheck::Sha256)
            || self.performed.contains(&InputCheck::AgainstWal)
            || self.source == RestoredDataSource::Wal;
        if are_values_checked {
            return None;
        }

        let caveat = if self.has_other_inputs || self.source == RestoredDataSource::DamagedFiles {
            "A changed value may go undetected unless another file contains an intact copy"
        } else if self.has_own_wal {
            "A changed value may go undetected unless the WAL contains an intact copy"
        } else if self.performed.contains(&InputCheck::ChunkChecksums) {
            "A value that changed before the file was compressed would go unnoticed"
        } else if self.source == RestoredDataSource::SingleDbWithSha256Skipped {
            "The SHA-256 checksum was not verified, so a changed value can go unnoticed"
        } else {
            "The db has no SHA-256 checksum, so a changed value can go unnoticed"
        };
        Some(caveat)
    }
}
