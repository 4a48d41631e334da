//! The write pipeline: each piece is written, optionally read back, and its buffer reused. For large files, writing and
//! reading back run in threads of their own.

use std::{
    fs::File,
    io,
    sync::mpsc::{Receiver, Sender, channel},
    thread::JoinHandle,
};

use super::{AHEAD, Buffer, Reader, set_direct};
use crate::base::{os::FileExt as _, source::begin_writeback};

/// A piece of the file: a buffer, how much of it is used, and its offset in the file.
pub(super) struct Piece {
    pub(super) buffer: Buffer,
    pub(super) len: usize,
    pub(super) offset: u64,
    /// Whether to read the piece from the file again before passing it to the reader; otherwise the written buffer is
    /// passed.
    pub(super) read_back: bool,
    /// Whether the kernel should pass the piece on to the disk at once.
    pub(super) write_back: bool,
}

impl Piece {
    fn bytes(&mut self) -> &[u8] {
        self.buffer.bytes().get(..self.len).unwrap_or_default()
    }
}

/// Passes pieces to the reader, either read back from the file or as they were written.
pub(super) struct Reading {
    file: File,
    found: Buffer,
    reader: Reader,
}

impl Reading {
    /// Reads back from `file`. If `direct` is set and the file system allows it, this bypasses the page cache.
    pub(super) fn new(file: File, direct: bool, reader: Reader) -> Self {
        if direct {
            // If this fails, reads are served from the page cache.
            let _ = set_direct(&file, true);
        }
        Self { file, found: Buffer::new(), reader }
    }

    fn take(&mut self, piece: &mut Piece) -> io::Result<()> {
        let offset = piece.offset;
        if !piece.read_back {
            return (self.reader)(offset, piece.bytes());
        }
        let found = self.found.bytes().get_mut(..piece.len).unwrap_or_default();
        match self.file.read_exact_at(found, offset) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                set_direct(&self.file, false)?;
                self.file.read_exact_at(found, offset)?;
            }
            other => other?,
        }
        compare(offset, piece.bytes(), found)?;
        (self.reader)(offset, found)
    }
}

/// Returns an error if the bytes `found` at `offset` differ from those that were `written`.
pub(super) fn compare(offset: u64, written: &[u8], found: &[u8]) -> io::Result<()> {
    if written == found {
        return Ok(());
    }
    let at = written.iter().zip(found).take_while(|(written, found)| written == found).count();
    let message = format!(
        "the data read back differs from what was written, starting at offset {}, so the disk cannot be trusted",
        offset.saturating_add(at as u64)
    );
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
}

/// A queue of pieces to write.
pub(super) struct Pipeline {
    steps: Steps,
    spare: Vec<Buffer>,
    in_progress: usize,
}

enum Steps {
    /// In the current thread, one step after the other.
    Here {
        file: File,
        back: Option<Reading>,
    },
    Threads(Threads),
}

struct Threads {
    full: Option<Sender<Piece>>,
    done: Receiver<io::Result<Buffer>>,
    threads: Vec<JoinHandle<()>>,
}

impl std::fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pipeline").field("in_progress", &self.in_progress).finish_non_exhaustive()
    }
}

impl Pipeline {
    /// Writes to `file`. A `large` file gets threads of its own.
    pub(super) fn new(file: File, back: Option<Reading>, large: bool) -> Self {
        if !large {
            return Self { steps: Steps::Here { file, back }, spare: Vec::new(), in_progress: 0 };
        }
        let mut spare = Vec::new();
        spare.resize_with(AHEAD, Buffer::huge);
        Self { steps: Steps::Threads(Threads::start(file, back)), spare, in_progress: 0 }
    }

    /// Returns a free buffer. If all are in use, waits until one comes back.
    pub(super) fn free_buffer(&mut self) -> io::Result<Buffer> {
        if self.spare.is_empty() && self.in_progress > 0 {
            self.wait_one()?;
        }
        Ok(self.spare.pop().unwrap_or_else(Buffer::new))
    }

    /// Queues a piece for writing.
    pub(super) fn send(&mut self, mut piece: Piece) -> io::Result<()> {
        match &mut self.steps {
            Steps::Here { file, back } => {
                write_at(file, &mut piece)?;
                if let Some(back) = back {
                    back.take(&mut piece)?;
                }
                self.spare.push(piece.buffer);
                Ok(())
            }
            Steps::Threads(threads) => {
                self.in_progress += 1;
                match threads.full.as_ref().map(|full| full.send(piece)) {
                    Some(Ok(())) => Ok(()),
                    // The thread only ends early after an error, which it has already sent to us.
                    _ => self.wait_all().and_then(|()| Err(gone())),
                }
            }
        }
    }

    /// Waits for one piece.
    fn wait_one(&mut self) -> io::Result<()> {
        let Steps::Threads(threads) = &self.steps else { return Ok(()) };
        let done = threads.done.recv().map_err(|_| gone())?;
        self.in_progress = self.in_progress.saturating_sub(1);
        self.spare.push(done?);
        Ok(())
    }

    /// Waits for all pieces.
    pub(super) fn wait_all(&mut self) -> io::Result<()> {
        while self.in_progress > 0 {
            self.wait_one()?;
        }
        Ok(())
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // Closing the channel ends the threads.
        self.full = None;
        for thread in self.threads.drain(..) {
            // The threads do not panic, and their errors arrived through `done`.
            let _ = thread.join();
        }
    }
}

fn gone() -> io::Error {
    io::Error::other("the writer thread has exited")
}

impl Threads {
    fn start(file: File, back: Option<Reading>) -> Self {
        let (full, pieces) = channel();
        let (give_back, done) = channel();
        let write = move |piece: &mut Piece| write_at(&file, piece);
        let returned = give_back.clone();
        let give = move |piece: Piece| returned.send(Ok(piece.buffer)).is_ok();
        let threads = match back {
            None => vec![step(pieces, write, give, give_back)],
            Some(mut back) => {
                let (written, to_read) = channel();
                let hand_on = move |piece| written.send(piece).is_ok();
                let writing = step(pieces, write, hand_on, give_back.clone());
                let reading = step(to_read, move |piece| back.take(piece), give, give_back);
                vec![writing, reading]
            }
        };
        Self { full: Some(full), done, threads }
    }
}

/// Starts a thread that applies `work` to each of `pieces` and passes them to `next`. It ends when there are no more
/// pieces, when `work` fails, or when `next` returns false.
fn step(
    pieces: Receiver<Piece>,
    mut work: impl FnMut(&mut Piece) -> io::Result<()> + Send + 'static,
    next: impl Fn(Piece) -> bool + Send + 'static,
    failed: Sender<io::Result<Buffer>>,
) -> JoinHandle<()> {
    std::thread::spawn(move || {
        for mut piece in pieces {
            if let Err(error) = work(&mut piece) {
                // If the receiver is gone, it has already seen an error.
                let _ = failed.send(Err(error));
                return;
            }
            if !next(piece) {
                return;
            }
        }
    })
}

/// Writes a piece. If the file system turns out to refuse direct I/O, writes through the page cache instead.
fn write_at(file: &File, piece: &mut Piece) -> io::Result<()> {
    let offset = piece.offset;
    match file.write_all_at(piece.bytes(), offset) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            set_direct(file, false)?;
            file.write_all_at(piece.bytes(), offset)?;
        }
        other => other?,
    }
    if piece.write_back {
        begin_writeback(file, offset, piece.len as u64);
    }
    Ok(())
}
