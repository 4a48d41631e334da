//! The checks that the input of a restore has passed, and the sentence that lists them.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::{
    base::{finding::listed, sha256::Digest},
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

/// The checks that ran.
#[derive(Clone, Debug, Default)]
pub(crate) struct InputChecks {
    ran: BTreeSet<InputCheck>,
    sha256: Option<Digest>,
    source: Source,
    /// Whether the data was compared with other inputs, which may have some of its records.
    has_other_inputs: bool,
    /// Whether a WAL has records whose checksums fail. They were not applied.
    has_damaged_wal: bool,
    /// Whether the db has a WAL of its own, which may have written some of its records.
    has_own_wal: bool,
}

/// Where the restored values come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Source {
    /// One db or snapshot, with any entries after it.
    #[default]
    File,
    /// The same, but the caller has waived the check of a SHA-256 checksum.
    UncheckedFile,
    /// The WAL alone.
    Wal,
    /// The intact parts of several damaged files.
    Parts,
}

impl InputChecks {
    /// The checks that ran when `input` was opened and verified.
    pub fn of(input: &Opened, skips_sha256: bool) -> Self {
        let mut checks = Self::default();
        checks.ran.insert(InputCheck::Structure);
        checks.note_wal_of(input);
        checks.has_own_wal = input.located().member.is_some()
            && input.wal().is_some_and(|wal| wal.last_index.is_some());
        match input.db_on_disk() {
            DbOnDisk::Replaced(_) if input.report().is_some_and(|it| it.base == Base::Empty) => {
                checks.source = Source::Wal;
            }
            DbOnDisk::Replaced(_) => {}
            DbOnDisk::Continued(file) => checks.sha256 = file.sha256,
            DbOnDisk::Unchanged => match input.image().trailer() {
                Trailer::Present(digest) if !skips_sha256 => checks.sha256 = Some(digest),
                _ if skips_sha256 => checks.source = Source::UncheckedFile,
                _ => {}
            },
        }
        if let Some(outline) = input.outline() {
            checks.sha256 = outline.original(input.bytes()).digest.or(checks.sha256);
        }
        if checks.sha256.is_some() || input.is_continuous_archive() {
            checks.ran.insert(InputCheck::Sha256);
        }
        if input.unpacked().is_some_and(|unpacked| unpacked.manifest.is_some()) {
            checks.ran.insert(InputCheck::ChunkChecksums);
        }
        if input.has_applied_deltas() {
            checks.ran.insert(InputCheck::DeltaChecksums);
        }
        if input.report().is_some() || input.is_continuous_archive() {
            checks.ran.insert(InputCheck::WalChecksums);
        }
        checks.ran.extend(input.wal_comparison.get().map(|comparison| match comparison {
            WalComparison::Whole => InputCheck::AgainstWal,
            WalComparison::Newest => InputCheck::NewestAgainstWal,
            WalComparison::Oldest => InputCheck::OldestAgainstWal,
        }));
        checks
    }

    /// The checks of data that was joined from damaged files.
    pub fn of_parts() -> Self {
        Self { ran: [InputCheck::Structure].into(), source: Source::Parts, ..Self::default() }
    }

    /// Records that entries of another input's WAL were applied.
    pub fn add_wal(&mut self) {
        self.ran.insert(InputCheck::WalChecksums);
    }

    /// Records whether the WAL of `input` is damaged.
    pub fn note_wal_of(&mut self, input: &Opened) {
        self.has_damaged_wal |= input.has_damaged_wal();
    }

    /// Records that the data was compared with other inputs.
    pub fn add_other_inputs(&mut self) {
        self.has_other_inputs = true;
    }

    pub fn list(&self) -> Vec<InputCheck> {
        self.ran.iter().copied().collect()
    }

    /// Lists the checks, and says which damage none of them would notice.
    pub fn sentence(&self) -> String {
        let is_one_file = self.ran.last() == Some(&InputCheck::Structure);
        if let Some(digest) = self.sha256.filter(|_| is_one_file) {
            return format!("sha256 {digest} and structure: every byte is as it was when saved");
        }
        let checks = listed(self.ran.iter().map(|check| self.name(*check)), self.ran.len());
        match self.blind_spot() {
            Some(blind_spot) => format!("{checks}. {blind_spot}"),
            None => checks,
        }
    }

    fn name(&self, check: InputCheck) -> &'static str {
        match (check, self.source) {
            (InputCheck::Sha256, _) => "the snapshot's SHA-256 checksum",
            (InputCheck::ChunkChecksums, _) => "the checksums of the compressed file",
            (InputCheck::Structure, Source::Wal | Source::Parts) => {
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

    fn blind_spot(&self) -> Option<&'static str> {
        let has = |check| self.ran.contains(&check);
        if has(InputCheck::Sha256) || has(InputCheck::AgainstWal) {
            return None;
        }
        Some(match self.source {
            Source::Wal => return None,
            _ if self.has_other_inputs || self.source == Source::Parts => {
                "A changed value may go undetected unless another file contains an intact copy"
            }
            _ if self.has_own_wal => {
                "A changed value may go undetected unless the WAL contains an intact copy"
            }
            _ if has(InputCheck::ChunkChecksums) => {
                "A value that changed before the file was compressed would go unnoticed"
            }
            Source::UncheckedFile => {
                "The SHA-256 checksum was not verified, so a changed value can go unnoticed"
            }
            _ => "The db has no SHA-256 checksum, so a changed value can go unnoticed",
        })
    }
}
