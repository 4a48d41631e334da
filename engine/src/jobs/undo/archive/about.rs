//! The note beside each base. It tells the next writer what it cannot read from an encrypted base.

use serde::{Deserialize, Serialize};

use super::shared::Archiver;
use crate::{
    error::Error,
    formats::bolt::Db,
    input::archive::Recipients,
    input::continuous::{BaseSnapshot, WalArchiverRun},
    jobs::reading::input::archive_error_at,
    keyspace::schema::{Store, members},
    keyspace::snapshot::Digest,
};

const MAX_NOTE_BYTES: u64 = 64 << 10;

/// The content of the note, which is stored as unencrypted JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct BaseNote {
    /// The versions of the member and of its storage.
    pub version: String,
    /// A hash of the public keys.
    pub recipients: Option<String>,
    /// Hashes of the ids and the names of the members.
    pub members: Vec<String>,
}

impl BaseNote {
    /// Describes a base that would begin now, without its members.
    pub fn current(archiver: &Archiver<'_>) -> Self {
        let recipients = archiver.options.recipients.as_ref().map(Recipients::fingerprint);
        Self { version: archiver.shared().version.clone(), recipients, members: Vec::new() }
    }

    /// Reads the note of `base`. Returns `None` if the note is missing or damaged.
    pub fn read(
        archiver: &Archiver<'_>,
        run: &WalArchiverRun,
        base: &BaseSnapshot,
    ) -> Result<Option<Self>, Error> {
        let path = base.note_path(run);
        let file = archiver.dest.unpacking.bytes(&path, archiver);
        match file.and_then(|file| Ok(file.read(0..MAX_NOTE_BYTES)?)) {
            Err(error) if error.is_gone() => Ok(None),
            bytes => Ok(serde_json::from_slice(&bytes.map_err(archive_error_at(&path))?).ok()),
        }
    }

    pub fn store(
        &self,
        archiver: &Archiver<'_>,
        run: &WalArchiverRun,
        base: &BaseSnapshot,
    ) -> Result<(), Error> {
        let json = serde_json::to_vec(self).expect("strings serialise");
        archiver.dest.put(&base.note_path(run), &mut json.as_slice())
    }

    /// Returns whether both notes have the same version and the same recipients.
    pub fn has_same_settings(&self, other: &Self) -> bool {
        (&self.version, &self.recipients) == (&other.version, &other.recipients)
    }
}

/// Returns a hash of the id and of the name of each member in `db`.
pub(super) fn member_hashes(db: Db<'_>) -> Result<Vec<String>, Error> {
    let members = members::members(&Store::new(db))?.records;
    let identifiers = members.into_iter().flat_map(|member| [member.id.to_string(), member.name]);
    Ok(identifiers
        .filter(|it| !it.is_empty())
        .map(|it| Digest::of(it.as_bytes()).to_string())
        .collect())
}
