//! The write pipeline: each piece is written, passed to the reader, and its buffer reused. For
//! large files, these steps run in threads of their own.

use std::{
    fs::File,
    io,
    sync::{
        Arc,
        mpsc::{Receiver, Sender, channel},
    },
    thread::JoinHandle,
};

use super::{
    Buffer, Checksums, PIECES_IN_FLIGHT, Reader, checksums::Checksum, set_direct, write_cached,
};
use crate::base::{
    os::{self, FileExt as _},
    source::begin_writeback,
};

/// A piece of the file: a buffer, how much of it is used, and its offset in the file.
pub(super) struct Piece {
    pub(super) buffer: Buffer,
    pub(super) len: usize,
    pub(super) offset: u64,
    /// Whether the file is open for direct I/O.
    pub(super) direct: bool,
    /// Whether the piece will be read back, so that it needs a checksum.
    pub(super) read_back: bool,
    /// Whether the kernel should pass the piece on to the disk at once.
    pub(super) write_back: bool,
}

impl Piece {
    fn bytes(&mut self) -> &[u8] {
        self.buffer.bytes().get(..self.len).unwrap_or_default()
    }
}

/// What is left of a piece after all steps: its buffer, and its checksum if it is to be read back.
type Done = (Buffer, Option<Checksum>);

/// Performs the last step: passes a written piece to the reader, and computes its checksum.
fn complete_piece(mut piece: Piece, reader: &mut Option<Reader>) -> io::Result<Done> {
    let offset = piece.offset;
    if let Some(reader) = reader {
        reader(offset, piece.bytes())?;
    }
    let checksum = piece.read_back.then(|| Checksum::of(offset, piece.bytes()));
    Ok((piece.buffer, checksum))
}

/// A queue of pieces to write.
pub(super) struct Pipeline {
    steps: Steps,
    /// The file, or `None` once it is closed.
    file: Option<Arc<File>>,
    free_buffers: Vec<Buffer>,
    in_progress: usize,
    checksums: Checksums,
}

/// Where the pieces are written and completed.
enum Steps {
    /// In the current thread, one step after the other.
    Inline(Option<Reader>),
    Threads(Threads),
}

/// One thread that writes the pieces, and one that completes them.
struct Threads {
    /// Sends full pieces to the writing thread. It is only `None` during `drop`.
    queue: Option<Sender<Piece>>,
    done: Receiver<io::Result<Done>>,
    threads: Vec<JoinHandle<()>>,
}

impl std::fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pipeline").field("in_progress", &self.in_progress).finish_non_exhaustive()
    }
}

impl Pipeline {
    /// Writes to `file`. A `large` file gets threads of its own.
    pub(super) fn new(file: File, reader: Option<Reader>, large: bool) -> Self {
        let (file, mut free_buffers) = (Arc::new(file), Vec::new());
        let steps = if large {
            free_buffers.resize_with(PIECES_IN_FLIGHT, Buffer::huge);
            Steps::Threads(Threads::start(Arc::clone(&file), reader))
        } else {
            Steps::Inline(reader)
        };
        Self {
            steps,
            file: Some(file),
            free_buffers,
            in_progress: 0,
            checksums: Checksums::default(),
        }
    }

    /// Waits for all pieces, ends the threads and closes the descriptor.
    pub(super) fn finish(&mut self) -> io::Result<Checksums> {
        self.wait_all()?;
        self.steps = Steps::Inline(None);
        os::close(self.file.take().and_then(Arc::into_inner).ok_or_else(writer_exited)?)?;
        Ok(std::mem::take(&mut self.checksums))
    }

    /// Takes back the buffer of a finished piece, and stores its checksum.
    fn recycle(&mut self, (buffer, checksum): Done) {
        self.free_buffers.push(buffer);
        self.checksums.extend(checksum);
    }

    /// Returns a free buffer. If all are in use, waits until one comes back.
    pub(super) fn free_buffer(&mut self) -> io::Result<Buffer> {
        if self.free_buffers.is_empty() && self.in_progress > 0 {
            self.wait_one()?;
        }
        Ok(self.free_buffers.pop().unwrap_or_else(Buffer::new))
    }

    /// Queues a piece for writing.
    pub(super) fn send(&mut self, mut piece: Piece) -> io::Result<()> {
        match &mut self.steps {
            Steps::Inline(reader) => {
                write_piece(self.file.as_ref().ok_or_else(writer_exited)?, &mut piece)?;
                let done = complete_piece(piece, reader)?;
                self.recycle(done);
                Ok(())
            }
            Steps::Threads(threads) => {
                self.in_progress += 1;
                match threads.queue.as_ref().map(|queue| queue.send(piece)) {
                    Some(Ok(())) => Ok(()),
                    // The thread only ends early after an error, which it has already sent to us.
                    _ => self.wait_all().and_then(|()| Err(writer_exited())),
                }
            }
        }
    }

    /// Waits for one piece.
    fn wait_one(&mut self) -> io::Result<()> {
        let Steps::Threads(threads) = &self.steps else { return Ok(()) };
        let done = threads.done.recv().map_err(|_| writer_exited())?;
        self.in_progress = self.in_progress.saturating_sub(1);
        self.recycle(done?);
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
        self.queue = None;
        for thread in self.threads.drain(..) {
            // The threads do not panic, and their errors arrived through `done`.
            let _ = thread.join();
        }
    }
}

fn writer_exited() -> io::Error {
    io::Error::other("the writer thread has exited")
}

impl Threads {
    fn start(file: Arc<File>, mut reader: Option<Reader>) -> Self {
        let (queue, to_write) = channel();
        let (written, to_complete) = channel();
        let (completed, done) = channel();
        let write = move |mut piece: Piece| write_piece(&file, &mut piece).map(|()| piece);
        let threads = vec![
            spawn_step(to_write.into_iter().map(Ok), write, written),
            spawn_step(
                to_complete.into_iter(),
                move |piece| complete_piece(piece, &mut reader),
                completed,
            ),
        ];
        Self { queue: Some(queue), done, threads }
    }
}

/// Starts a thread that applies `work` to each of `pieces` and passes the results to `next`. It
/// ends when there are no more pieces, after it has passed on an error, or when `next` is gone.
fn spawn_step<T: Send + 'static>(
    pieces: impl Iterator<Item = io::Result<Piece>> + Send + 'static,
    mut work: impl FnMut(Piece) -> io::Result<T> + Send + 'static,
    next: Sender<io::Result<T>>,
) -> JoinHandle<()> {
    std::thread::spawn(move || {
        for piece in pieces {
            let result = piece.and_then(&mut work);
            let has_failed = result.is_err();
            if next.send(result).is_err() || has_failed {
                return;
            }
        }
    })
}

/// Writes a piece. If the file system turns out to refuse direct I/O, writes through the page cache
/// instead.
fn write_piece(file: &File, piece: &mut Piece) -> io::Result<()> {
    let offset = piece.offset;
    let written = match piece.direct {
        true => file.write_all_at(piece.bytes(), offset),
        false => write_cached(file, piece.bytes(), offset),
    };
    match written {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            set_direct(file, false)?;
            write_cached(file, piece.bytes(), offset)?;
        }
        other => other?,
    }
    if piece.write_back {
        begin_writeback(file, offset, piece.len as u64);
    }
    Ok(())
}
