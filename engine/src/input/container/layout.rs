//! Magic numbers and sizes of the format, and the frames that carry our own data.
//!
//! Sources: RFC 8878, and zstd's `contrib/seekable_format/zstd_seekable_compression_format.md`.

use std::io;

use crate::base::raw::Raw;

/// The version of the format that is written and read.
pub(super) const FORMAT: u32 = 1;

/// The first two frames. The empty zstd frame is for programs that look for zstd's magic number.
/// The skippable frame shows that the file must end with a seek table.
pub(super) const HEADER: [&[u8]; 2] =
    [b"\x28\xb5\x2f\xfd\x20\x00\x01\x00\x00", b"\x55\x2a\x4d\x18\x08\x00\x00\x00etcdsnap"];
/// Length of [`HEADER`] in bytes.
pub(super) const HEADER_BYTES: u64 = (HEADER[0].len() + HEADER[1].len()) as u64;

/// Magic number of our skippable frames.
pub(super) const SECTION_MAGIC: u32 = 0x184d_2a55;
/// Magic number of the skippable frame with the seek table.
pub(super) const TABLE_MAGIC: u32 = 0x184d_2a5e;
/// The end of a seek table: a descriptor that announces no checksums, and the magic number of the
/// seekable format.
pub(super) const TABLE_END: [u8; 5] = [0, 0xb1, 0xea, 0x92, 0x8f];
/// Length in bytes of the magic number and the length of a skippable frame.
pub(super) const SKIPPABLE_HEADER_BYTES: u64 = 8;

/// How many bytes of the snapshot a chunk holds, before rounding up to whole pages.
pub(super) const CHUNK_BYTES: usize = 1 << 20;
/// No chunk or block of the index holds more bytes. This limits what a hostile file can make us
/// allocate.
pub(super) const MAX_PLAIN_BYTES: u64 = 16 << 20;
/// No page is shorter than this many bytes.
pub(super) const MIN_PAGE_BYTES: u64 = 512;

/// What one of our skippable frames holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    /// A block of the index.
    Keys,
    /// The first key of each block.
    Directory,
    /// The CRC-32 of each page.
    PageSums,
    /// The CRC-32 of each compressed chunk.
    ChunkSums,
    Manifest,
}

impl Section {
    /// The sections that follow the blocks of the index, in order.
    pub const LAST: [Self; 4] = [Self::Directory, Self::PageSums, Self::ChunkSums, Self::Manifest];

    fn tag(self) -> &'static [u8; 4] {
        match self {
            Self::Keys => b"KEYS",
            Self::Directory => b"KDIR",
            Self::PageSums => b"PCRC",
            Self::ChunkSums => b"CCRC",
            Self::Manifest => b"INFO",
        }
    }

    /// Its name in a sentence.
    pub fn name(self) -> &'static str {
        match self {
            Self::Keys => "a block of the key index",
            Self::Directory => "the directory of the key index",
            Self::PageSums => "the list of page checksums",
            Self::ChunkSums => "the list of chunk checksums",
            Self::Manifest => "the metadata",
        }
    }

    /// Creates the frame: magic number, length, tag, payload, and the CRC-32 of all these.
    pub fn frame(self, payload: &[u8]) -> io::Result<Vec<u8>> {
        // The length includes the tag and the CRC-32, with 4 bytes each.
        let len = encode_length(payload.len() + 8)?;
        let mut frame = [&SECTION_MAGIC.to_le_bytes()[..], &len, self.tag(), payload].concat();
        frame.extend(crc32fast::hash(&frame).to_le_bytes());
        Ok(frame)
    }

    /// Returns the payload of `frame`, or `None` if the frame is damaged or holds another section.
    pub fn payload(self, frame: &[u8]) -> Option<&[u8]> {
        let (covered, sum) = frame.split_last_chunk()?;
        self.unchecked_payload(covered)
            .filter(|_| crc32fast::hash(covered) == u32::from_le_bytes(*sum))
    }

    /// Like [`Section::payload`], but keeps the memory of `frame`.
    pub fn into_payload(self, mut frame: Vec<u8>) -> Option<Vec<u8>> {
        let len = self.payload(&frame)?.len();
        frame.drain(..SKIPPABLE_HEADER_BYTES as usize + self.tag().len());
        frame.truncate(len);
        Some(frame)
    }

    /// Returns what follows the tag in the `beginning` of a frame, without checking the CRC-32.
    /// Returns `None` if the frame holds another section.
    pub fn unchecked_payload(self, beginning: &[u8]) -> Option<&[u8]> {
        Raw::new(beginning).tail(SKIPPABLE_HEADER_BYTES as usize)?.strip_prefix(self.tag())
    }
}

/// Encodes a length as u32 LE.
pub(super) fn encode_length(len: usize) -> io::Result<[u8; 4]> {
    u32::try_from(len).map(u32::to_le_bytes).map_err(|_| io::ErrorKind::FileTooLarge.into())
}
