//! Lets a second thread fill the page cache. Unlike `large_file`, it asks the disk for nothing: the file will change again.

use std::{
    fs::File,
    io::{self, Seek, SeekFrom, Write},
    sync::mpsc::{Receiver, SyncSender, channel, sync_channel},
};

use crate::base::os::FileExt as _;

/// How many bytes the thread gets at a time.
const BATCH: usize = 1 << 20;
/// The kernel caches a write as one unit, and a later change costs in proportion to that.
const UNIT: usize = 64 << 10;

pub(super) struct Relay {
    /// The place of `batch` in the file.
    offset: u64,
    batch: Vec<u8>,
    batches: SyncSender<(u64, Vec<u8>)>,
    spare: Receiver<Vec<u8>>,
}

/// Calls `write`, and returns once `file` has all that it has flushed. An error of the file is the reason for any of `write`.
pub(super) fn relayed<T>(file: &File, write: impl FnOnce(Relay) -> T) -> io::Result<T> {
    let ((batches, waiting), (done, spare)) = (sync_channel::<(u64, Vec<u8>)>(2), channel());
    std::thread::scope(|scope| {
        let writer = scope.spawn(move || {
            waiting.into_iter().try_for_each(|(offset, mut batch)| {
                let mut units = batch.chunks(UNIT).zip((offset..).step_by(UNIT));
                units.try_for_each(|(unit, offset)| file.write_all_at(unit, offset))?;
                batch.clear();
                // Nobody needs the memory of the last batches.
                let _ = done.send(batch);
                io::Result::Ok(())
            })
        });
        let result = write(Relay { offset: 0, batch: Vec::new(), batches, spare });
        writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map(|()| result)
    })
}

impl Write for Relay {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = BATCH - (self.offset % BATCH as u64) as usize - self.batch.len();
        let len = bytes.len().min(room);
        self.batch.extend_from_slice(&bytes[..len]);
        if len == room {
            self.flush()?;
        }
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        let batch = std::mem::replace(&mut self.batch, self.spare.try_recv().unwrap_or_default());
        let offset = self.offset;
        self.offset += batch.len() as u64;
        self.batches.send((offset, batch)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Seek for Relay {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Start(offset) = to else { return Err(io::ErrorKind::Unsupported.into()) };
        self.flush()?;
        self.offset = offset;
        Ok(offset)
    }
}
