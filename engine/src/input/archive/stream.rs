//! Recognises streams by their first bytes, and reads them.

use std::io::{
    self,
    ErrorKind::{Interrupted, WouldBlock},
    Read, Seek, SeekFrom, Write,
};

use super::{Error, Spool};
use crate::{
    base::{edited, os, progress::Progress},
    formats::{bolt::meta, magic::Magic},
    input::{container::ReadAt, datadir::is_tar},
};

/// How many bytes are read and written at a time.
pub(super) const STEP: usize = 1 << 20;

/// How many bytes [`is_encrypted`] and [`is_armoured`] are given to recognise a file.
pub(super) const AGE_HEAD_BYTES: u64 = 64;

/// Whether age encrypted the file.
pub(crate) fn is_encrypted(head: &[u8]) -> bool {
    Magic::of(head) == Some(Magic::Age) || is_armoured(head)
}

/// The type of the stanza in an age header that holds a label.
pub(super) const LABEL_STANZA: &str = "etcdsnap";

/// The label of the encrypted file that begins with `head`. Nothing authenticates it until the file
/// is decrypted.
pub(crate) fn public_label(head: &[u8]) -> Option<&[u8]> {
    let lines = head.strip_prefix(b"age-encryption.org/v1\n")?.split(|byte| *byte == b'\n');
    lines.take_while(|line| !line.starts_with(b"---")).find_map(|line| {
        line.strip_prefix(b"-> ")?.strip_prefix(LABEL_STANZA.as_bytes())?.strip_prefix(b" ")
    })
}

/// Whether age wrote the file as text.
pub(crate) fn is_armoured(head: &[u8]) -> bool {
    head.starts_with(b"-----BEGIN AGE ENCRYPTED FILE-----")
}

pub(super) fn is_zip(head: &[u8]) -> bool {
    Magic::of(head) == Some(Magic::Zip)
}

/// Whether etcd-backup-restore wrote the file as a delta.
pub(super) fn is_delta(head: &[u8]) -> bool {
    head.starts_with(b"[{\"etcdEvent\"")
}

/// Whether `head` is text that begins like a JSON object or a list of objects, and is no delta.
pub(crate) fn is_json(head: &[u8]) -> bool {
    /// Enough to reach the db in a snapshot that begins with etcdctl's log lines.
    const HEAD_BYTES: usize = 64 << 10;

    let text = edited::lossy_text(head.get(..HEAD_BYTES).unwrap_or(head));
    let start = text.trim_start();
    let first_object = start.strip_prefix('[').map_or(start, str::trim_start);
    first_object.starts_with('{') && !is_delta(head) && !text.trim_end_matches('\0').contains('\0')
}

/// Whether `head` is the beginning of a database, which may be damaged.
pub fn is_database(head: &[u8]) -> bool {
    let metas = meta::choose(crate::base::raw::Raw::new(head));
    !is_tar(head) && metas.map_or_else(|error| error.is_damage(), |_| true)
}

/// Copies everything from `input` to an empty temporary file.
pub(super) fn copy(
    input: impl Read,
    mut spool: Spool,
    progress: &dyn Progress,
) -> Result<Spool, Error> {
    append(input, &mut spool, progress).map(|()| spool)
}

/// Appends everything from `input` to `out`.
pub(super) fn append(
    mut input: impl Read,
    out: &mut impl Write,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let mut buffer = vec![0; STEP];
    loop {
        progress.go_on()?;
        match input.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(len) => out.write_all(buffer.get(..len).unwrap_or_default())?,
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

/// A stream that the caller provides. A socket reports its timeout as `WouldBlock`, which
/// would be retried forever, so it becomes `TimedOut`.
pub(super) struct BlockingStream<'s>(pub &'s mut dyn Read);

impl Read for BlockingStream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            WouldBlock => io::Error::new(io::ErrorKind::TimedOut, error),
            _ => error,
        })
    }
}

/// Reads a [`ReadAt`] in order, and reports the progress.
pub(crate) struct Cursor<'p, F> {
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
            SeekFrom::End(delta) => self.file.size().checked_add_signed(delta),
            SeekFrom::Current(delta) => self.offset.checked_add_signed(delta),
        };
        self.offset = offset.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.offset)
    }
}
