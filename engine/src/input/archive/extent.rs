//! Finds out how long a stream may be, by decoding it while it arrives.
//!
//! A file has a length, but a stream only has its content: the meta pages of a db state its size,
//! and a tar or zip file marks its end. Damage is left to whoever opens the copy of the stream.

use std::{
    cell::Cell,
    io::{self, BufRead, BufReader, Read},
};

use super::{
    Error, Unpacking,
    bounds::{Bounds, SLACK_BYTES, db_bytes, db_limit},
    compression::Compression,
    holds::has_bolt_page,
    stream::{STEP, is_database, is_json},
    transit::{CrlfToLf, Transit},
    walk::{BUFFER_BYTES, DECODER_READ_BYTES, Layer, MAX_DEPTH},
};
use crate::input::{container::is_container, datadir::foreign};

/// How many bytes show that a stream is compressed. Waiting for a whole head could take minutes,
/// because it may stand for gigabytes.
const MAGIC_BYTES: usize = 4096;

// The reasons for a limit.
const ANY_STREAM: &str = "it is longer than a stream may be";
const NO_BEGINNING: &str = "its beginning cannot be decoded";
const AFTER_DB: &str = "it continues long after the end of its db";
const AFTER_JSON: &str = "it is much longer than a JSON dump may be";
#[cfg(feature = "deflate")]
const AFTER_ENTRIES: &str =
    "it continues long after the last readable entry of its tar or zip file";
const ZEROS: &str = "it has too many zeros in a row";
const EXPANDS: &str = "it expands further than a compressed file may";

/// The layers around a part of the stream.
#[derive(Clone, Copy, Default)]
struct Layers {
    depth: usize,
    /// Whether another program has compressed the part, so that a trickle of stored bytes can stand
    /// for endless content.
    expands: bool,
}

/// The limit of one stream, and how much of it has arrived.
pub(super) struct Extent<'e> {
    unpacking: &'e Unpacking,
    accepts_any: bool,
    stored_bytes: Cell<u64>,
    /// The limit for the stored bytes, and the reason for it.
    limit: Cell<(u64, &'static str)>,
    /// How many zeros have just arrived. They only count if the content does not show its end.
    zeros: Cell<Option<u64>>,
}

impl<'e> Extent<'e> {
    pub fn new(unpacking: &'e Unpacking, accepts_any: bool) -> Self {
        let (stored_bytes, limit, zeros) = Default::default();
        let extent = Self { unpacking, accepts_any, stored_bytes, limit, zeros };
        extent.allow(if accepts_any { u64::MAX } else { SLACK_BYTES }, NO_BEGINNING);
        extent
    }

    /// Counts `bytes` that have arrived, and fails above the limit.
    pub fn count(&self, bytes: &[u8]) -> Result<(), Error> {
        let len = bytes.len() as u64;
        self.stored_bytes.update(|stored| stored.saturating_add(len));
        let is_blank = || bytes.iter().all(|byte| *byte == 0);
        self.zeros.update(|run| run.map(|run| if is_blank() { run + len } else { 0 }));
        require_at_most(self.zeros.get().unwrap_or(0), (SLACK_BYTES, ZEROS))?;
        require_at_most(self.stored_bytes.get(), self.limit.get())
    }

    /// Reads as much of `stream` as it takes to set its limit.
    ///
    /// # Errors
    /// If the content is [over a limit](Error::is_over_limit), or cannot be decoded.
    pub fn follow(&self, stream: &mut dyn BufRead) -> Result<(), Error> {
        self.follow_part(stream, Layers::default())
    }

    fn bounds(&self) -> Bounds {
        self.unpacking.bounds(self.stored_bytes.get())
    }

    /// Limits the stream to `bytes`, unless the caller has given a limit.
    fn allow(&self, bytes: u64, reason: &'static str) {
        let (bounds, highest) = (self.bounds(), self.bounds().pipe_limit());
        let is_lower = bounds.given_bytes.is_none() && bytes < highest;
        self.limit.set(if is_lower { (bytes, reason) } else { (highest, ANY_STREAM) });
    }

    /// Sets the limits for content that does not show its end.
    fn allow_unknown_length(&self) {
        self.allow(u64::MAX, ANY_STREAM);
        self.zeros.set((!self.accepts_any && self.bounds().given_bytes.is_none()).then_some(0));
    }

    /// Removes the outermost layer of `input` and recurses.
    fn follow_part(&self, input: &mut dyn Read, layers: Layers) -> Result<(), Error> {
        let (head, read) = read_head(input);
        // What was decoded before the damage may still state the size of the db.
        let rest = match read.map_err(Error::from) {
            Ok(()) => input.take(u64::MAX),
            Err(error) if error.is_over_limit() => return Err(error),
            Err(_) => input.take(0),
        };
        let mut input = BufReader::with_capacity(BUFFER_BYTES, head.as_slice().chain(rest));
        let inner = Layers { depth: layers.depth + 1, ..layers };

        match Layer::of(&head).filter(|_| layers.depth < MAX_DEPTH) {
            None => self.follow_content(&head, &mut input, layers),
            Some(Layer::Transit(Transit::Text(bytes))) => {
                io::copy(&mut input.by_ref().take(bytes as u64), &mut io::sink())?;
                self.follow_part(&mut input, inner)
            }
            Some(Layer::Transit(_)) => self.follow_part(&mut CrlfToLf(input), inner),
            Some(Layer::Compressed(compression)) => {
                let decoder = compression.decoder(input)?;
                let expands = layers.expands || !is_container(&head);
                let mut plain = Expanded { decoder, extent: self, plain_bytes: 0 };
                self.follow_part(&mut plain, Layers { expands, ..inner })
            }
            Some(Layer::Encrypted) => {
                self.follow_part(&mut self.unpacking.identities.decrypt_stream(input)?, inner)
            }
            Some(Layer::Unsupported(error)) => Err(error),
            #[cfg(feature = "archives")]
            Some(Layer::Tar) => self.follow_entries(&mut input, layers, super::entries::skip_tar),
            #[cfg(feature = "deflate")]
            Some(Layer::Zip) => self.follow_entries(&mut input, layers, |input| {
                super::entries::skip_zip(input, &|bytes| self.require_expansion(bytes))
            }),
        }
    }

    /// Sets the limit for the innermost part, which begins with `head`. `input` yields all of it.
    fn follow_content(
        &self,
        head: &[u8],
        input: &mut dyn Read,
        layers: Layers,
    ) -> Result<(), Error> {
        // The key index of a compressed snapshot, and the armour of age, can outweigh compression.
        let stored = |bytes: u64| bytes.saturating_mul(if layers.depth > 0 { 2 } else { 1 });
        let (bounds, db_bytes) = (self.bounds(), db_bytes(head));

        if let Some(db_bytes) = db_bytes {
            self.allow(stored(db_limit(db_bytes)), AFTER_DB);
        } else if head.len() < STEP {
            // The content has ended, or the decoder has failed.
            return Ok(());
        } else if self.accepts_any || is_database(head) || has_bolt_page(head) {
            self.allow_unknown_length();
        } else if is_json(head) {
            let most_bytes = bounds.json_limit();
            self.allow(stored(most_bytes).saturating_add(SLACK_BYTES), AFTER_JSON);
            let long_json = Error::LongJson { most_bytes };
            return if skip(input, most_bytes)? > most_bytes { Err(long_json) } else { Ok(()) };
        } else {
            let format = foreign(head)
                .map_or_else(|| "data of an unknown format".to_owned(), |file| file.in_words());
            return Err(Error::UnknownStream(format));
        }

        if layers.expands {
            let most_bytes = db_bytes.filter(|_| bounds.given_bytes.is_none()).map(db_limit);
            bounds.require_near_db_size(db_bytes, skip(input, most_bytes.unwrap_or(u64::MAX))?)?;
        }
        Ok(())
    }

    /// Sets the limit for a tar or zip file. `skip_entries` returns whether it has found their end.
    #[cfg(feature = "deflate")]
    fn follow_entries(
        &self,
        input: &mut dyn BufRead,
        layers: Layers,
        skip_entries: impl FnOnce(&mut dyn BufRead) -> io::Result<bool>,
    ) -> Result<(), Error> {
        self.allow(u64::MAX, ANY_STREAM);
        let skipped = skip_entries(input);
        let mut most_bytes = self.bounds().given_bytes.unwrap_or(SLACK_BYTES);
        if matches!(skipped, Ok(false)) {
            self.allow_unknown_length();
            most_bytes = u64::MAX;
        } else {
            self.allow(self.stored_bytes.get().saturating_add(SLACK_BYTES), AFTER_ENTRIES);
        }
        skipped?;

        let rest_bytes = if layers.expands { skip(input, most_bytes)? } else { 0 };
        require_at_most(rest_bytes, (most_bytes, AFTER_ENTRIES))
    }

    /// Fails if what has arrived may not expand to `plain_bytes`. The lower limit for a small file
    /// does not apply, because nobody knows yet whether the stream is small.
    fn require_expansion(&self, plain_bytes: u64) -> io::Result<()> {
        Ok(require_at_most(plain_bytes, (self.bounds().archive_limit(), EXPANDS))?)
    }
}

fn require_at_most(bytes: u64, (most_bytes, reason): (u64, &'static str)) -> Result<(), Error> {
    if bytes > most_bytes { Err(Error::LongStream { most_bytes, reason }) } else { Ok(()) }
}

/// Reads the bytes by which the format of `input` is recognised. Also returns the error that has cut
/// them short.
fn read_head(input: &mut dyn Read) -> (Vec<u8>, io::Result<()>) {
    let mut head = Vec::new();
    let mut read = input.take(MAGIC_BYTES as u64).read_to_end(&mut head);
    let is_compressed = Compression::from_magic(&head).is_some()
        && matches!(Layer::of(&head), Some(Layer::Compressed(_)));
    if read.is_ok() && !is_compressed {
        read = input.take((STEP - head.len()) as u64).read_to_end(&mut head);
    }
    (head, read.map(drop))
}

/// Discards `input` up to one byte more than `most_bytes`, and returns how much that was.
fn skip(input: &mut dyn Read, most_bytes: u64) -> io::Result<u64> {
    let limited = input.take(most_bytes.saturating_add(1));
    io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, limited), &mut io::sink())
}

/// Reads from a decoder, and fails if it expands too far.
struct Expanded<'e, R> {
    decoder: R,
    extent: &'e Extent<'e>,
    plain_bytes: u64,
}

impl<R: Read> Read for Expanded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let max_len = buffer.len().min(DECODER_READ_BYTES);
        let len = self.decoder.read(&mut buffer[..max_len])?;
        self.plain_bytes += len as u64;
        self.extent.require_expansion(self.plain_bytes).map(|()| len)
    }
}
