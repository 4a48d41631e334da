//! Unpacks files that other programs have compressed. They can only be read from their beginning.

use std::io::{
    self, BufReader,
    ErrorKind::{Interrupted, WouldBlock},
    Read, Seek, SeekFrom, Write as _,
};
use std::path::Path;

use super::{Error, Spool};
use crate::{
    bolt::meta,
    container::{Checked, ReadAt, zstd},
    datadir::is_tar,
    finding::{Code, Finding, Place, counted},
    os,
    progress::Progress,
};

/// How many bytes are read and written at a time.
const STEP: usize = 1 << 20;

/// Refuses a small file that expands too far.
///
/// A fixed ratio would also refuse large backups of uniform values. So the allowed ratio grows with the file, and reaches
/// the highest that zstd has, 32,768, at 256 KiB. Deflate never exceeds the limit.
pub(super) fn refuse_bomb(stored_bytes: u64, plain_bytes: u64) -> Result<(), Error> {
    /// bbolt grows its file by 16 MiB, so even an empty db can end with that many zeros.
    const ALWAYS: u64 = 17 << 20;
    let most_bytes = ALWAYS.max(stored_bytes.saturating_pow(2) / 8);
    if plain_bytes > most_bytes { Err(Error::Bomb { stored_bytes, most_bytes }) } else { Ok(()) }
}

/// How a file is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compression {
    Zstd,
    #[cfg(feature = "deflate")]
    Gzip,
    #[cfg(feature = "deflate")]
    Zip,
}

impl Compression {
    /// Recognises a file by its first bytes.
    pub fn of(head: &[u8]) -> Option<Self> {
        match head {
            // pzstd begins with a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Some(Self::Zstd),
            #[cfg(feature = "deflate")]
            [0x1f, 0x8b, ..] => Some(Self::Gzip),
            #[cfg(feature = "deflate")]
            [b'P', b'K', 3, 4, ..] => Some(Self::Zip),
            _ => None,
        }
    }

    /// Decompresses `file` as far as possible, to [`Spool::within`] the `directory`. Returns `None` if it does not hold
    /// exactly one database.
    pub fn unpack(
        self,
        file: &dyn ReadAt,
        directory: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<Option<(Spool, Checked)>, Error> {
        progress.begin("unpack", file.size());
        let input = BufReader::with_capacity(STEP, Cursor::new(file, progress));
        let unpack = |decoder: &mut dyn Read| database(decoder, file.size(), directory, progress);
        match self {
            Self::Zstd => unpack(&mut zstd::decoder(input)?),
            #[cfg(feature = "deflate")]
            Self::Gzip => unpack(&mut flate2::bufread::MultiGzDecoder::new(input)),
            #[cfg(feature = "deflate")]
            Self::Zip => unzip(input, unpack),
        }
    }
}

#[cfg(feature = "deflate")]
fn unzip<T>(
    input: impl Read + Seek,
    unpack: impl FnOnce(&mut dyn Read) -> Result<Option<T>, Error>,
) -> Result<Option<T>, Error> {
    let mut zip = zip::ZipArchive::new(input).map_err(|error| match error {
        zip::result::ZipError::Io(error) => Error::from(error),
        other => Error::Undecodable(other.to_string()),
    })?;
    let is_file = |number: &usize| zip.by_index_raw(*number).is_ok_and(|one| !one.is_dir());
    let files: Vec<usize> = (0..MOST_ENTRIES).filter(is_file).collect();
    // Of several files, none is the right one: the db of a data dir, for example, needs its log.
    let (&[only], true) = (files.as_slice(), zip.len() <= MOST_ENTRIES) else { return Ok(None) };
    zip.by_index(only).map_or(Ok(None), |mut file| unpack(&mut file))
}

/// A zip archive with one file has an entry for it, and may have one for each directory above it.
#[cfg(feature = "deflate")]
const MOST_ENTRIES: usize = 32;

fn database(
    decoder: &mut dyn Read,
    stored_bytes: u64,
    directory: Option<&Path>,
    progress: &dyn Progress,
) -> Result<Option<(Spool, Checked)>, Error> {
    let (spool, mut step, mut done) = (Spool::within(directory)?, Vec::with_capacity(STEP), 0);
    loop {
        progress.go_on()?;
        step.clear();
        let damage = match decoder.take(STEP as u64).read_to_end(&mut step).map_err(Error::from) {
            Ok(_) => None,
            // Errors of the file itself have other variants.
            Err(Error::Io(damage)) => Some(damage),
            Err(error) => return Err(error),
        };
        if done == 0 && !is_database(&step) {
            return damage.map_or(Ok(None), |damage| Err(Error::Undecodable(damage.to_string())));
        }
        spool.write_at(done, &step)?;
        done += step.len() as u64;
        refuse_bomb(stored_bytes, done)?;
        if let Some(damage) = damage {
            let done = counted(done, "byte", "bytes");
            let message = format!("decompression fails after {done} of the snapshot: {damage}");
            let findings = vec![Finding::damage(Code::ArchiveCut, Place::File, message)];
            return Ok(Some((spool, Checked { findings, has_loss: true })));
        }
        if step.len() < STEP {
            return Ok(Some((spool, Checked::default())));
        }
    }
}

/// Whether `head` is the beginning of a database, which may be damaged.
pub fn is_database(head: &[u8]) -> bool {
    let metas = meta::choose(crate::raw::Raw::new(head));
    !is_tar(head) && metas.map_or_else(|error| error.is_damage(), |_| true)
}

/// Copies everything from `input` to a temporary file.
pub(super) fn copy(
    mut input: impl Read,
    directory: Option<&Path>,
    progress: &dyn Progress,
) -> Result<Spool, Error> {
    let (mut spool, mut step) = (Spool::within(directory)?, vec![0; STEP]);
    loop {
        progress.go_on()?;
        match input.read(&mut step) {
            Ok(0) => return Ok(spool),
            Ok(len) => spool.write_all(step.get(..len).unwrap_or_default())?,
            Err(error) if matches!(error.kind(), Interrupted | WouldBlock) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Standard input. A read gives up after a moment, so that the caller can look for an interruption.
pub(super) struct StandardInput;

impl Read for StandardInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        os::read_standard_input(buffer)
    }
}

/// Reads a [`ReadAt`] in order, and reports the progress.
pub(super) struct Cursor<'p, F> {
    file: F,
    offset: u64,
    progress: &'p dyn Progress,
}

impl<'p, F> Cursor<'p, F> {
    pub fn new(file: F, progress: &'p dyn Progress) -> Self {
        Self { file, offset: 0, progress }
    }
}

impl<F: std::ops::Deref<Target: ReadAt>> Read for Cursor<'_, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.file.size().saturating_sub(self.offset).min(buffer.len() as u64);
        self.file.read_into(self.offset, buffer.get_mut(..len as usize).unwrap_or_default())?;
        self.offset += len;
        self.progress.advance(len);
        Ok(len as usize)
    }
}

impl<F: std::ops::Deref<Target: ReadAt>> Seek for Cursor<'_, F> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let offset = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::End(by) => self.file.size().checked_add_signed(by),
            SeekFrom::Current(by) => self.offset.checked_add_signed(by),
        };
        self.offset = offset.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.offset)
    }
}
