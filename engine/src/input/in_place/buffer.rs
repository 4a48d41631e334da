//! Bytes that stay in memory unless they become too many.

use std::{
    fs::File,
    io::{self, BufWriter, Cursor, Seek, SeekFrom, Write},
    path::Path,
};

use crate::{
    base::source::{Access, Source},
    input::archive::{Error, Spool, TempFilePolicy},
};

/// The size of the write buffer in front of the temporary file.
const FILE_BUFFER_BYTES: usize = 1 << 20;

/// A seekable output that moves from memory to a temporary file when it becomes too long.
pub(super) enum Buffer {
    /// The bytes, the policy for the temporary file, and the length above which they move there.
    Memory(Cursor<Vec<u8>>, TempFilePolicy, usize),
    File(BufWriter<Spool>),
}

impl Buffer {
    pub fn new(policy: &TempFilePolicy, memory_bytes: usize) -> Self {
        Self::Memory(Cursor::default(), policy.clone(), memory_bytes)
    }

    /// Returns what was written, and the file if there is one. `label` names it in errors.
    pub fn into_source(
        self,
        label: &Path,
        access: Access,
    ) -> Result<(Source, Option<File>), Error> {
        match self {
            Self::Memory(bytes, ..) => Ok((Source::from_bytes(bytes.into_inner()), None)),
            Self::File(file) => {
                let spool = file.into_inner().map_err(io::Error::from)?;
                Ok((spool.source(label, access)?, Some(spool.into_file())))
            }
        }
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Self::Memory(memory, policy, max_bytes) = self
            && memory.get_ref().len() + bytes.len() > *max_bytes
        {
            let mut file = policy.spool(None)?;
            file.write_all(memory.get_ref())?;
            file.seek(SeekFrom::Start(memory.position()))?;
            *self = Self::File(BufWriter::with_capacity(FILE_BUFFER_BYTES, file));
        }
        match self {
            Self::Memory(memory, ..) => memory.write(bytes),
            Self::File(file) => file.write(bytes),
        }
    }

    /// Nobody can read the bytes before [`Buffer::into_source`], which flushes them.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for Buffer {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        match self {
            Self::Memory(memory, ..) => memory.seek(to),
            Self::File(file) => file.seek(to),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moving_to_a_file_keeps_the_bytes_and_the_position() {
        let (mut buffer, mut wanted) =
            (Buffer::new(&TempFilePolicy::default(), 1000), Cursor::new(Vec::new()));
        for (byte, offset, len) in [(1, 100, 800), (2, 10, 200), (3, 900, 50), (4, 0, 5)] {
            buffer.seek(SeekFrom::Start(offset)).unwrap();
            buffer.write_all(&vec![byte; len]).unwrap();
            wanted.set_position(offset);
            wanted.write_all(&vec![byte; len]).unwrap();
        }
        assert!(matches!(buffer, Buffer::File(_)));
        let (source, _) = buffer.into_source(Path::new(""), Access::Read).unwrap();
        assert_eq!(source.bytes(), wanted.into_inner());
    }
}
