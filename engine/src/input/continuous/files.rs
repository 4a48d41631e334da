//! Reads and checks single files. A check needs no key.

use std::io::{self, Read};

use super::{ArchivedLogFile, BaseSnapshot, WalArchiverRun, block};
use crate::{
    base::{
        crc32c,
        progress::{Progress, Silent},
    },
    input::archive::{Cursor, Error, Unpacking},
};

impl BaseSnapshot {
    /// Whether the file has the checksum in its name.
    pub fn is_sound(
        &self,
        run: &WalArchiverRun,
        unpacking: &Unpacking,
        progress: &dyn Progress,
    ) -> Result<bool, Error> {
        let file = unpacking.bytes(&self.path(run), progress)?;
        progress.begin("verify", file.size());
        Ok(crc_of(Cursor::new(&*file, progress))? == self.crc)
    }
}

/// The CRC-32C of everything that `file` yields.
pub fn crc_of(mut file: impl Read) -> io::Result<u32> {
    const READ_BYTES: u64 = 1 << 20;

    let (mut crc, mut bytes) = (0, Vec::new());
    while file.by_ref().take(READ_BYTES).read_to_end(&mut bytes)? > 0 {
        crc = crc32c::extend(crc, &bytes);
        bytes.clear();
    }
    Ok(crc)
}

impl ArchivedLogFile {
    /// Reads the piece. Returns `None` unless its length and all checksums are right.
    pub fn read_if_intact(&self, unpacking: &Unpacking) -> Result<Option<Vec<u8>>, Error> {
        Ok(Some(self.read(unpacking)?)
            .filter(|bytes| self.has_expected_length && block::is_sound(bytes)))
    }

    /// Reads the blocks that are intact. A piece that the writer has just merged and removed has
    /// none.
    pub fn blocks(
        &self,
        run: &WalArchiverRun,
        unpacking: &Unpacking,
    ) -> Result<Vec<block::EntryBlock>, Error> {
        let bytes = match self.read(unpacking) {
            Err(error) if error.is_gone() => Vec::new(),
            read => read?,
        };
        let (mut blocks, mut offset) = (Vec::new(), 0);
        while offset < bytes.len() {
            if let Some(body) = block::next_body(&bytes, &mut offset) {
                blocks.extend(block::EntryBlock::open(body, run, unpacking)?);
            }
        }
        Ok(blocks)
    }

    /// Reads the piece, but no more than the length in its name.
    pub(super) fn read(&self, unpacking: &Unpacking) -> Result<Vec<u8>, Error> {
        let file = unpacking.bytes(&self.path, &Silent)?;
        Ok(file.read(0..file.size().min(self.bytes))?)
    }

    pub fn damage_message(&self) -> String {
        format!("{} is damaged", self.path.display())
    }
}

/// Names the entries between `reached` and the piece that follows `after`.
pub fn missing_entries_message(run: &WalArchiverRun, reached: u64, after: u64) -> String {
    format!(
        "{} is missing the WAL chunk for entries {} to {after}",
        run.path.display(),
        reached.saturating_add(1)
    )
}
