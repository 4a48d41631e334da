//! The calls of the zstd library.

use std::io::{self, BufRead, Read};

pub use zstd::bulk::{compress, decompress, decompress_to_buffer};
use zstd::{Decoder, bulk::Compressor, zstd_safe};

/// Compresses `bytes` to one frame with a checksum, so that `zstd -d` notices damage too. It reuses the memory of `frame`.
pub fn compress_with_checksum(bytes: &[u8], level: i32, mut frame: Vec<u8>) -> io::Result<Vec<u8>> {
    let mut compressor = Compressor::new(level)?;
    compressor.include_checksum(true)?;
    frame.clear();
    frame.reserve(zstd_safe::compress_bound(bytes.len()));
    compressor.compress_to_buffer(bytes, &mut frame)?;
    Ok(frame)
}

/// How many bytes the first frame holds, if its header says so.
pub fn content_bytes(frames: &[u8]) -> Option<u64> {
    zstd_safe::get_frame_content_size(frames).ok()?
}

/// The length of the first frame, if it is complete.
pub fn frame_bytes(frames: &[u8]) -> Option<usize> {
    zstd_safe::find_frame_compressed_size(frames).ok()
}

/// Decompresses all frames in order, with the largest window that `zstd --long` can choose. The memory is only used as the window fills.
pub fn decoder(frames: impl BufRead) -> io::Result<impl Read> {
    let mut decoder = Decoder::with_buffer(frames)?;
    decoder.window_log_max(if cfg!(target_pointer_width = "64") { 31 } else { 30 })?;
    Ok(decoder)
}

/// Decompresses many frames with the same memory.
#[derive(Default)]
pub struct Decompressor(zstd::bulk::Decompressor<'static>);

impl Decompressor {
    /// Whether `frame` is sound, and has filled `plain` exactly.
    pub fn fills(&mut self, frame: &[u8], plain: &mut [u8]) -> bool {
        self.0.decompress_to_buffer(frame, plain).is_ok_and(|len| len == plain.len())
    }
}
