//! A block: entries with their times, compressed, perhaps encrypted, in a frame with a checksum.
//!
//! A piece is a sequence of frames, so pieces are merged and checked without a key.

use std::{io, sync::Arc};

use super::{ArchivedLogEnd, WalArchiverRun, millis};
use crate::{
    base::{crc32c, raw::Raw, time::Time},
    input::archive::{Error, Recipients, Unpacking, is_encrypted},
    input::container::{DEFAULT_LEVEL, ReadAt, zstd},
    input::replay::Line,
};

const MAGIC: &[u8; 4] = b"ESA1";
/// The magic number, the length of the body and its CRC-32C, with 4 bytes each.
const FRAME_HEADER_BYTES: usize = 12;
/// The start of the run, the preceding index, the earliest time of the next commit and etcd's minor
/// version, with 8 bytes each.
const BLOCK_HEADER_BYTES: usize = 32;
/// The index, the term and two times with 8 bytes each, and the type and the length with 4 each.
const ENTRY_HEADER_BYTES: usize = 40;

/// The limit for a block before compression. etcd advises against requests above 10 MiB.
const MAX_BLOCK_BYTES: usize = 256 << 20;

const LINES: [Line; 4] = [Line::V3_4, Line::V3_5, Line::V3_6, Line::V3_7];

/// The number that stands for one of the [`LINES`].
fn minor_version(line: Line) -> u64 {
    match line {
        Line::V3_4 => 4,
        Line::V3_5 => 5,
        Line::V3_6 => 6,
        Line::V3_7 => 7,
    }
}

/// A committed entry.
#[derive(Clone, Copy, Debug)]
pub struct TimedRaftEntry<'b> {
    pub index: u64,
    pub term: u64,
    /// The earliest and the latest time at which it was committed.
    pub commit_time_bounds: (Time, Time),
    /// Raft's entry type.
    pub kind: i32,
    pub data: &'b [u8],
}

impl<'b> TimedRaftEntry<'b> {
    /// Encodes the entry as a block stores it.
    pub fn append_to(&self, out: &mut Vec<u8>) {
        let numbers = [
            self.index,
            self.term,
            millis(self.commit_time_bounds.0),
            millis(self.commit_time_bounds.1),
        ];
        out.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
        out.extend(self.kind.to_le_bytes());
        // `seal` refuses what is too long.
        out.extend(u32::try_from(self.data.len()).unwrap_or(u32::MAX).to_le_bytes());
        out.extend_from_slice(self.data);
    }

    /// Decodes the entry at the start of `bytes`, and advances `bytes` past it.
    fn take(bytes: &mut &'b [u8]) -> Option<Self> {
        let raw = Raw::new(bytes);
        let data = raw.slice(ENTRY_HEADER_BYTES, raw.u32_le(36)?.try_into().ok()?)?;
        *bytes = raw.tail(ENTRY_HEADER_BYTES + data.len())?;
        let commit_time_bounds =
            (Time::from_millis(raw.u64_le(16)?), Time::from_millis(raw.u64_le(24)?));
        Some(Self {
            index: raw.u64_le(0)?,
            term: raw.u64_le(8)?,
            commit_time_bounds,
            kind: raw.u32_le(32)?.cast_signed(),
            data,
        })
    }
}

/// Turns the encoded `entries`, which follow the entry `after`, into a frame: adds the block
/// header, compresses, encrypts if there are `recipients`, and adds the checksum.
pub fn seal(
    run: &WalArchiverRun,
    (after, end): (u64, &ArchivedLogEnd),
    entries: &[u8],
    recipients: Option<&Recipients>,
) -> io::Result<Vec<u8>> {
    let header =
        [millis(run.started), after, millis(end.next_commit_not_before), minor_version(end.line)]
            .map(u64::to_le_bytes);
    let plain = [header.as_flattened(), entries].concat();
    if plain.len() > MAX_BLOCK_BYTES {
        return Err(io::Error::other(format!(
            "entry {} is too long: a block can contain at most {MAX_BLOCK_BYTES} bytes",
            end.index
        )));
    }

    let mut body = zstd::compress_with_checksum(&plain, DEFAULT_LEVEL, Vec::new())?;
    if let Some(recipients) = recipients {
        let compressed = std::mem::take(&mut body);
        recipients.encrypt(&mut body, |out| out.write_all(&compressed))?;
    }

    let len = u32::try_from(body.len()).map_err(io::Error::other)?;
    Ok([MAGIC, &len.to_le_bytes(), &crc32c::extend(0, &body).to_le_bytes(), &body[..]].concat())
}

/// Returns the body of the frame at `offset` if its checksum is right, and moves `offset` to the
/// next frame. If the frame's magic number or length is unusable, `offset` moves to the end.
pub(super) fn next_body<'p>(piece: &'p [u8], offset: &mut usize) -> Option<&'p [u8]> {
    let rest = piece
        .get(std::mem::replace(offset, piece.len())..)
        .filter(|rest| rest.starts_with(MAGIC))?;
    let raw = Raw::new(rest);
    let body = raw.slice(FRAME_HEADER_BYTES, raw.u32_le(4)?.try_into().ok()?)?;
    *offset -= rest.len() - FRAME_HEADER_BYTES - body.len();
    (raw.u32_le(8)? == crc32c::extend(0, body)).then_some(body)
}

/// Whether all frames of a piece have the right checksums.
pub fn is_sound(piece: &[u8]) -> bool {
    let mut offset = 0;
    std::iter::from_fn(|| (offset < piece.len()).then(|| next_body(piece, &mut offset)))
        .all(|body| body.is_some())
}

/// A block whose entries follow each other.
#[derive(Debug)]
pub struct EntryBlock {
    plain: Vec<u8>,
    /// The raft index before its first entry.
    pub(super) after: u64,
    /// The raft index of its last entry, or `after` if it has none.
    pub(super) last: u64,
    /// No later entry was committed before this time.
    pub next_commit_not_before: Time,
    /// The release line of the member.
    pub line: Line,
}

impl EntryBlock {
    /// Decrypts and decompresses the `body` of a frame. Returns `None` unless it is an intact block
    /// of `run`.
    pub(super) fn open(
        body: &[u8],
        run: &WalArchiverRun,
        unpacking: &Unpacking,
    ) -> Result<Option<Self>, Error> {
        if !is_encrypted(body) {
            return Self::decompress(body, run);
        }
        let file: Arc<dyn ReadAt> = Arc::new(body.to_vec());
        match unpacking.decrypt(&file).and_then(|content| Ok(content.read(0..content.size())?)) {
            Ok(compressed) => Self::decompress(&compressed, run),
            Err(error) if error.is_damage() => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn decompress(compressed: &[u8], run: &WalArchiverRun) -> Result<Option<Self>, Error> {
        let len = zstd::content_bytes(compressed).filter(|len| *len <= MAX_BLOCK_BYTES as u64);
        let Some(len) = len else { return Ok(None) };
        Ok(zstd::decompress(compressed, len as usize)?.and_then(|plain| Self::decode(plain, run)))
    }

    /// Parses a decompressed block. Returns `None` unless it belongs to `run` and the indexes of
    /// its entries have no gap.
    fn decode(plain: Vec<u8>, run: &WalArchiverRun) -> Option<Self> {
        let raw = Raw::new(&plain);
        raw.u64_le(0).filter(|started| *started == millis(run.started))?;
        let (after, next_commit) = (raw.u64_le(8)?, Time::from_millis(raw.u64_le(16)?));
        let line = LINES.into_iter().find(|line| Some(minor_version(*line)) == raw.u64_le(24))?;

        let (mut rest, mut last) = (raw.tail(BLOCK_HEADER_BYTES)?, after);
        while !rest.is_empty() {
            last = last.checked_add(1)?;
            TimedRaftEntry::take(&mut rest).filter(|entry| entry.index == last)?;
        }
        Some(Self { plain, after, last, next_commit_not_before: next_commit, line })
    }

    pub fn entries(&self) -> impl Iterator<Item = TimedRaftEntry<'_>> {
        let mut rest = self.plain.get(BLOCK_HEADER_BYTES..).unwrap_or_default();
        std::iter::from_fn(move || TimedRaftEntry::take(&mut rest))
    }
}
