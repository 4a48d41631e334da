//! The traits of `std::os::unix::fs` for Windows.

use std::{
    fs::{DirBuilder, File, FileType, Metadata, OpenOptions},
    io,
    os::windows::fs::{FileExt as _, MetadataExt as _},
};

/// Reads and writes at an offset. Unlike those of Unix, these calls move the position of the file.
pub trait FileExt {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let len = buffer.len();
        transfer_all(len, io::ErrorKind::UnexpectedEof, |done| {
            self.seek_read(&mut buffer[done..], offset + done as u64)
        })
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        transfer_all(bytes.len(), io::ErrorKind::WriteZero, |done| {
            self.seek_write(&bytes[done..], offset + done as u64)
        })
    }
}

/// Calls `transfer` with the number of bytes done so far, until it has moved `len` bytes. Fails
/// with `zero_error` if a call moves nothing.
fn transfer_all(
    len: usize,
    zero_error: io::ErrorKind,
    mut transfer: impl FnMut(usize) -> io::Result<usize>,
) -> io::Result<()> {
    let mut done = 0;
    while done < len {
        match transfer(done)? {
            0 => return Err(zero_error.into()),
            moved => done += moved,
        }
    }
    Ok(())
}

/// Provides the Unix fields of a file's metadata. A field that Windows lacks is 0.
pub trait MetadataExt {
    fn ino(&self) -> u64;
    fn dev(&self) -> u64 {
        0
    }
    fn blocks(&self) -> u64 {
        0
    }
    fn mode(&self) -> u32 {
        0
    }
    fn uid(&self) -> u32 {
        0
    }
    fn gid(&self) -> u32 {
        0
    }
    fn ctime(&self) -> i64 {
        0
    }
    fn ctime_nsec(&self) -> i64 {
        0
    }
}

impl MetadataExt for Metadata {
    /// Stable Rust does not give the id of a file. The time of creation tells most replaced files
    /// apart.
    fn ino(&self) -> u64 {
        self.creation_time()
    }
}

pub trait FileTypeExt {
    fn is_block_device(&self) -> bool {
        false
    }
    fn is_char_device(&self) -> bool {
        false
    }
    fn is_fifo(&self) -> bool {
        false
    }
    fn is_socket(&self) -> bool {
        false
    }
}

impl FileTypeExt for FileType {}

/// Ignores the mode. Only outputs have one, and `staging` refuses those before anything calls this.
pub trait OpenOptionsExt {
    fn mode(&mut self, _: u32) -> &mut Self {
        self
    }
}

impl OpenOptionsExt for OpenOptions {}

/// See [`OpenOptionsExt`].
pub trait DirBuilderExt {
    fn mode(&mut self, _: u32) -> &mut Self {
        self
    }
}

impl DirBuilderExt for DirBuilder {}
