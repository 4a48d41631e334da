//! Remembers how far each backup has been verified, so that several short runs cover all of it.

use std::{collections::BTreeMap, io, path::Path};

use serde::{Deserialize, Serialize};

use crate::base::edited;
use crate::{
    base::{staging::IoError, time::Time},
    input::archive::Stored,
};

/// The content of a state file, which has a [`Note`] for each backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct State {
    /// The notes by absolute path or URL.
    backups: BTreeMap<String, Note>,
}

/// How far one backup has been verified.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Note {
    /// Length and modification time. If they change, the note is about another file.
    #[serde(rename = "file")]
    fingerprint: String,
    /// The chunk at which the next run continues.
    pub next_chunk: usize,
    /// When a run last reached the end of the backup without finding damage.
    pub verified: Option<Time>,
    /// Whether the last run found damage.
    pub damaged: bool,
}

impl State {
    /// Reads a state file. A missing or empty file has no notes.
    ///
    /// # Errors
    /// If the file cannot be read or holds anything else. Such a file must not be replaced.
    pub fn read(path: &Path) -> Result<Self, IoError> {
        /// The note about one backup takes a few hundred bytes.
        const MAX_MIB: u64 = 64;

        let parse_file = || {
            if path.metadata()?.len() == 0 {
                return Ok(Self::default());
            }
            io::Result::Ok(serde_json::from_slice(&edited::read_at_most(path, MAX_MIB)?)?)
        };

        match parse_file() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            result => result.map_err(IoError::at("read the state file", path)),
        }
    }

    /// Returns the note about `file`, which is empty if the file is new or was replaced.
    pub fn note(&mut self, file: &Stored) -> &mut Note {
        let path = file.path.canonicalize().unwrap_or_else(|_| file.path.clone());
        // Object stores list times with fractions, and report them without.
        let modified = file.modified.whole();
        let fingerprint = format!("{} bytes, {modified}", file.bytes);

        let note = self.backups.entry(path.display().to_string()).or_default();
        let is_new_or_replaced = note.fingerprint != fingerprint;
        if is_new_or_replaced {
            *note = Note { fingerprint, ..Note::default() };
        }
        note
    }

    /// Drops the notes about paths for which `is_gone` returns true.
    pub fn forget(&mut self, is_gone: impl Fn(&Path) -> bool) {
        self.backups.retain(|path, _| !is_gone(Path::new(path)));
    }
}
