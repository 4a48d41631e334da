//! Buffers whose length comes from a file. If the memory is not there, the result is an error and
//! not an abort.

use std::io;

/// An error of the kind `OutOfMemory`.
pub(super) fn out_of_memory(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::OutOfMemory, why.into())
}

/// Makes room for a total of `len_bytes` in `buffer`.
pub(super) fn reserve(buffer: &mut Vec<u8>, len_bytes: usize) -> io::Result<()> {
    buffer
        .try_reserve_exact(len_bytes.saturating_sub(buffer.len()))
        .map_err(|_| out_of_memory(format!("cannot allocate {len_bytes} bytes")))
}

/// Cuts `buffer` to `len_bytes`, or fills it up with zeros.
pub(super) fn resize(buffer: &mut Vec<u8>, len_bytes: u64) -> io::Result<()> {
    let len_bytes = usize::try_from(len_bytes).unwrap_or(usize::MAX);
    reserve(buffer, len_bytes)?;
    buffer.resize(len_bytes, 0);
    Ok(())
}
