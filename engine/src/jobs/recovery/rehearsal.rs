//! Restores a backup for a server that only has to prove that it boots. The caller runs that
//! server.

use std::path::Path;

use super::restore::{KnownInputFacts, Options, restore_opened_input};
use crate::{
    base::progress::Progress,
    error::{Cause, Error, Hint},
    input::member,
    jobs::{
        Input, inspect::hashkv::HashKv, reading::files::files, refuse_moment, writing::restore_plan,
    },
    keyspace::{mvcc::hash_kv, snapshot::Digest},
    recovery::restore,
};

/// A backup that is open for a trial restore.
#[derive(Debug)]
pub struct Rehearsal {
    input: Input,
    reading: member::Options,
}

impl Rehearsal {
    /// Opens the backup at `path` as a restore does.
    ///
    /// # Errors
    /// If it is damaged or cannot be read.
    pub fn open(
        path: &Path,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        refuse_moment(reading)?;
        let input = Input::open(path, reading, progress)?;
        input.require_complete_and_consistent(reading, progress)?;
        Ok(Self { input, reading: reading.clone() })
    }

    /// Returns the length of the backup's db.
    pub fn db_bytes(&self) -> u64 {
        self.input.bytes().len() as u64
    }

    /// Returns the SHA-256 of the backup as it is stored, which `sha256sum` prints, or `None` if
    /// the backup is not one file.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn file_digest(&self, progress: &dyn Progress) -> Result<Option<Digest>, Error> {
        let input = &self.input;
        let located = input.located();
        let is_one_file = input.is_packed_member()
            || (located.db == located.path
                && input.member_files().is_none()
                && !input.is_continuous_archive());
        if !is_one_file {
            return Ok(None);
        }
        Ok(files(input, None, progress)?.first().map(|file| file.sha256))
    }

    /// Returns what the server must answer to a `HashKV` request. This comes from the backup, so it
    /// also checks the restore.
    ///
    /// # Errors
    /// If a page or a record is damaged.
    pub fn expected(&self, progress: &dyn Progress) -> Result<HashKv, Error> {
        let found = hash_kv(&self.input.key_space(progress)?, Some(0), progress)?;
        Ok(HashKv {
            hash: found.hash,
            hash_revision: found.revision,
            compact_revision: found.compact_revision,
        })
    }

    /// Creates the temporary data dir of `plan`. Unless that dir `is_in_memory`, an encrypted
    /// backup is only restored if plaintext may be written to a disk.
    ///
    /// # Errors
    /// If plaintext must not go to a disk, and as [`restore`](super::restore::restore).
    pub fn restore(
        self,
        mut plan: restore::Options,
        is_in_memory: bool,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let Self { input, reading } = self;
        if reading.unpacking.has_plaintext() && !is_in_memory {
            reading
                .unpacking
                .temp_file_policy
                .require_disk()
                .map_err(|_| {
                    let message = "the backup is encrypted, but its data dir would be written to a disk unencrypted";
                    Error::new(Cause::Option(message.into()))
                        .at(&input.located().path)
                        .hint(Hint::AllowPlaintext)
                })?;
        }

        // The server must report the revision and the hash of the backup.
        plan.contents.keep_revision = true;
        let options = Options { reading, plan, ..Options::default() };
        let plan = restore_plan(&[], &options.plan, progress)?;
        let restored =
            restore_opened_input(&input, &plan, &options, &KnownInputFacts::default(), progress);
        restored.map(drop).map_err(|error| input.replace_with_root_cause(error))
    }
}
