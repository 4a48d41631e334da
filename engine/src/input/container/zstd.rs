//! The calls of the zstd library. A lack of memory is an error of the kind `OutOfMemory`, so that
//! nobody takes it for damage.

use std::io::{self, BufRead, Read};

pub use zstd::bulk::compress;
use zstd::{
    Decoder,
    bulk::Compressor,
    zstd_safe::{self, DCtx, zstd_sys::ZSTD_ErrorCode},
};

use super::memory::{out_of_memory, reserve};

/// Compresses `bytes` to one frame with a checksum, so that `zstd -d` notices damage too. It reuses
/// the memory of `frame`.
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

/// Decompresses all frames in order, with the largest window that `zstd --long` can choose. The
/// memory is only used as the window fills.
pub fn decoder(frames: impl BufRead) -> io::Result<impl Read> {
    let mut decoder = Decoder::with_buffer(frames)?;
    decoder.window_log_max(if cfg!(target_pointer_width = "64") { 31 } else { 30 })?;
    Ok(Stream(decoder))
}

/// Gives the right kind to the error of a decoder that cannot allocate its window.
struct Stream<R>(R);

impl<R: Read> Read for Stream<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| {
            match error.get_ref().and_then(|cause| cause.downcast_ref::<zstd::Error>()) {
                Some(cause) if cause.is(ZSTD_ErrorCode::ZSTD_error_memory_allocation) => {
                    out_of_memory("zstd cannot allocate the decompression window for this file")
                }
                _ => error,
            }
        })
    }
}

/// Decompresses `frames` that hold at most `most_bytes`. Returns `None` if they are damaged, or
/// hold more.
pub fn decompress(frames: &[u8], most_bytes: usize) -> io::Result<Option<Vec<u8>>> {
    let mut plain = Vec::new();
    reserve(&mut plain, most_bytes)?;
    Ok(context()?.decompress(&mut plain, frames).is_ok().then_some(plain))
}

/// Decompresses many frames with the same memory.
#[derive(Default)]
pub struct Decompressor(Option<DCtx<'static>>);

impl Decompressor {
    /// Decompresses `frame` into `plain`. Returns whether the frame is intact and has filled
    /// `plain` exactly. If it is damaged, `plain` has what comes before the damage.
    pub fn decompress_exact(&mut self, frame: &[u8], plain: &mut [u8]) -> io::Result<bool> {
        let context = match &mut self.0 {
            Some(context) => context,
            None => self.0.insert(context()?),
        };
        Ok(context.decompress(plain, frame).is_ok_and(|len| len == plain.len()))
    }
}

/// Creates a decompression context. It allocates nothing more when it decompresses into a buffer
/// that takes the whole content.
fn context() -> io::Result<DCtx<'static>> {
    DCtx::try_create().ok_or_else(|| out_of_memory("zstd cannot allocate its context"))
}
