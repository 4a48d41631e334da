//! Compresses and encrypts a snapshot on its way out.

use std::{io::Write, path::Path, time::SystemTime};

use serde::Serialize;

use super::{Flaw, SnapshotDestination, Standing};
use crate::{
    base::staging::Stage,
    base::{progress::Progress, sha256::Sha256Hasher, time::Time},
    error::{Cause, Error},
    input::archive::Recipients,
    input::container::{self, Contents, DEFAULT_LEVEL, KnownSha256},
    input::datadir::Kind,
    jobs::{
        Input,
        writing::manifest_facts::{SnapshotProvenance, describe},
    },
    keyspace::snapshot::{self, Digest},
};

/// Whether a snapshot is compressed and encrypted.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Packing {
    /// The zstd level, from 1 to 22; 0 is the default level. With `None`, the snapshot is
    /// compressed only if its name ends in `.zst` or it is encrypted.
    pub level: Option<i32>,
    /// Who can decrypt the file; `None` for no encryption.
    pub recipients: Option<Recipients>,
    /// The creation time for the manifest, instead of the real one.
    pub created: Option<Time>,
}

/// A snapshot that was compressed, or would be compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Packed {
    /// [`Kind::Compressed`] or [`Kind::Encrypted`].
    pub kind: Kind,
    /// The zstd level.
    pub level: i32,
    /// Length of the snapshot before compression, in bytes.
    pub snapshot_bytes: u64,
}

/// A compressed snapshot as it was written.
pub(in crate::jobs) struct PackedFile {
    pub bytes: u64,
    /// The digest of the database, if one was appended.
    pub trailer: Option<Digest>,
    /// The SHA-256 of the output as it is stored.
    pub file_digest: Option<Digest>,
    /// The file that the caller must publish, if the output is one.
    pub stage: Option<Stage>,
}

impl Packing {
    /// Returns the creation time for a snapshot that is taken now.
    pub(in crate::jobs) fn creation_time_or_now(&self) -> Time {
        self.created.unwrap_or_else(|| SystemTime::now().into())
    }

    /// Returns the zstd level for `out`, or `None` for a plain snapshot. Refuses a name whose
    /// extension promises a format that the file would not have.
    pub(in crate::jobs) fn level_for(&self, out: &Path) -> Result<Option<i32>, Error> {
        let ends_in = |wanted: &str| {
            out.extension().is_some_and(|actual| actual.eq_ignore_ascii_case(wanted))
        };
        let refuse = |message: &'static str| Err(Error::new(Cause::Option(message.into())).at(out));
        if ends_in("age") && self.recipients.is_none() {
            return refuse(
                "the file name implies encryption, but no recipient or passphrase was given",
            );
        }
        if ["gz", "zip", "xz", "bz2"].into_iter().any(ends_in) {
            return refuse(
                "snapshots can only be compressed with zstd: choose a name that ends in .zst",
            );
        }
        let implied = (ends_in("zst") || self.recipients.is_some()).then_some(0);
        Ok(self.level.or(implied).map(|level| if level == 0 { DEFAULT_LEVEL } else { level }))
    }

    /// Describes a snapshot of `snapshot_bytes` that is packed with these settings.
    pub(in crate::jobs) fn packed(&self, level: i32, snapshot_bytes: u64) -> Packed {
        let kind = if self.recipients.is_some() { Kind::Encrypted } else { Kind::Compressed };
        Packed { kind, level, snapshot_bytes }
    }

    /// Compresses `contents`, which must have the pages of the verified `input`, and encrypts the
    /// result if there are recipients. An encrypted file carries its [`Standing`] in a label, so
    /// that a later run can compare it with a new backup without the key.
    pub(in crate::jobs) fn write(
        &self,
        level: i32,
        (input, provenance): (&Input, SnapshotProvenance),
        contents: (Contents<'_>, KnownSha256<'_>),
        destination: &SnapshotDestination<'_>,
        progress: &dyn Progress,
    ) -> Result<PackedFile, Error> {
        /// Room for the manifest and the header of an encrypted file, however small the snapshot
        /// is.
        const OVERHEAD_BYTES: u64 = 1 << 20;

        let suspect = provenance.suspect;
        let (facts, keys) = describe(&input.db()?, provenance, progress)?;
        let compress = |out: &mut (dyn Write + Send)| {
            container::write_hashed(contents, &facts, &keys, level, out, progress)
        };
        let label = || {
            let mut standing =
                Standing { created: facts.created, ..Standing::of(input, facts.member_id)? };
            standing.add_suspect(suspect);
            standing.add_if(input.is_repaired(progress), Flaw::Repaired);
            Ok::<_, Error>(standing.to_label())
        };
        let label = self.recipients.is_some().then(label).transpose()?;

        let written = destination.write(
            input,
            input.bytes().len() as u64 + OVERHEAD_BYTES,
            progress,
            |out| {
                out.hasher = Some(Sha256Hasher::default());
                let written = match &self.recipients {
                    Some(recipients) => recipients.encrypt_with_label(label, &mut *out, compress),
                    None => compress(out),
                };
                Ok((
                    written.map_err(snapshot::Error::Stream)?.trailer,
                    out.hasher.as_ref().map(Sha256Hasher::digest),
                ))
            },
        );
        written.map(|((trailer, file_digest), bytes, stage)| PackedFile {
            bytes,
            trailer,
            file_digest,
            stage,
        })
    }
}

/// Refuses a name that promises compression or encryption, for a job that does neither.
pub(crate) fn require_plain_name(out: &Path) -> Result<(), Error> {
    if matches!(Packing::default().level_for(out), Ok(None)) {
        return Ok(());
    }
    let message = "the name implies that the file is compressed or encrypted, but the output would be neither: choose another name, and convert the file afterwards";
    Err(Error::new(Cause::Option(message.into())).at(out))
}
