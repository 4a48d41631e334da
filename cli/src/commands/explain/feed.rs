//! Reads a log on its own thread, so that a signal ends the search while `open` or `read` waits
//! for a pipe.

use std::{
    collections::VecDeque,
    fs::File,
    io::{self, BufRead as _, BufReader, Read},
    panic,
    sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender},
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::Result;
use etcdsnap_engine::{Hint, internal::archive::decompressing, progress::Progress as _};

use crate::{context::Context, hint, output, ui::Ui};

const CHUNK_BYTES: usize = 64 << 10;
/// How long a signal may go unnoticed while no data arrives.
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(50);

const READ_FAILED: &str = "failed to read the input to the end. If the input is compressed, extract as much as possible, for example with `zcat`, and run explain on the result";

/// The text of a log that may be compressed, as after a rotation. It ends early after a signal, at
/// the limit for its length, or at an error; [`Feed::finish`] tells which.
pub struct Feed<'u> {
    chunks: Receiver<Vec<u8>>,
    unread: VecDeque<u8>,
    reader: JoinHandle<Result<Option<u64>>>,
    ui: &'u Ui,
}

impl<'u> Feed<'u> {
    /// Begins to read the file that `open` returns.
    pub fn start(
        context: &'u Context,
        open: impl FnOnce() -> io::Result<File> + Send + 'static,
    ) -> Self {
        let (sender, chunks) = mpsc::sync_channel(1);
        let requested_limit = context.global.max_unpacked;
        let reader = thread::spawn(move || send_chunks(open()?, requested_limit, &sender));
        Self { chunks, unread: VecDeque::new(), reader, ui: &context.ui }
    }

    /// Returns the reason if only a part of the log was read. Call it after the last read.
    ///
    /// # Errors
    /// If the log could not be opened or read.
    pub fn finish(self) -> Result<Option<String>> {
        // The thread may wait forever. It ends with the process.
        if self.ui.interrupted() {
            return Ok(Some("interrupted before the end of the log".to_owned()));
        }
        let exceeded = self.reader.join().unwrap_or_else(|cause| panic::resume_unwind(cause))?;
        Ok(exceeded.map(|limit_bytes| {
            format!(
                "stopped at the limit of {}, because the log may be endless or a decompression bomb; {}",
                output::size(limit_bytes),
                hint::advice(Hint::MostBytes)
            )
        }))
    }
}

impl Read for Feed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && !self.ui.interrupted() {
            match self.chunks.recv_timeout(SIGNAL_POLL_INTERVAL) {
                Ok(chunk) => self.unread = chunk.into(),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        self.unread.read(buffer)
    }
}

/// Decompresses `file` and sends its text. If the text is longer than the limit, stops there and
/// returns the limit.
fn send_chunks(
    file: File,
    requested_limit: Option<u64>,
    sender: &SyncSender<Vec<u8>>,
) -> Result<Option<u64>> {
    let file_bytes = file.metadata()?.len();
    let (text, limit_bytes) = decompressing(BufReader::new(file), file_bytes, requested_limit)?;
    // Reading one byte more than the limit shows whether the text exceeds it.
    let mut text = BufReader::with_capacity(CHUNK_BYTES, text.take(limit_bytes.saturating_add(1)));
    loop {
        let chunk = text.fill_buf().map_err(explain_read_error)?.to_vec();
        text.consume(chunk.len());
        if chunk.is_empty() || sender.send(chunk).is_err() {
            return Ok((text.get_ref().limit() == 0).then_some(limit_bytes));
        }
    }
}

/// Explains why a log cannot be read.
fn explain_read_error(error: io::Error) -> anyhow::Error {
    let why =
        if error.kind() == io::ErrorKind::OutOfMemory { "out of memory" } else { READ_FAILED };
    anyhow::Error::new(error).context(why)
}
