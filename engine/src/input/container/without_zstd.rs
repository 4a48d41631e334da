//! Takes the place of `zstd.rs` without the feature `zstd`, which needs a C compiler.

use std::io;

fn unsupported<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "this build does not support zstd"))
}

pub fn compress_with_checksum(_: &[u8], _: i32, _: Vec<u8>) -> io::Result<Vec<u8>> {
    unsupported()
}

pub fn compress(_: &[u8], _: i32) -> io::Result<Vec<u8>> {
    unsupported()
}

pub fn decompress(_: &[u8], _: usize) -> io::Result<Option<Vec<u8>>> {
    unsupported()
}

pub fn content_bytes(_: &[u8]) -> Option<u64> {
    None
}

pub fn frame_bytes(_: &[u8]) -> Option<usize> {
    None
}

pub fn decoder(_: impl io::BufRead) -> io::Result<io::Empty> {
    unsupported()
}

#[derive(Default)]
pub struct Decompressor {}

impl Decompressor {
    pub fn decompress_exact(&mut self, _: &[u8], _: &mut [u8]) -> io::Result<bool> {
        unsupported()
    }
}
