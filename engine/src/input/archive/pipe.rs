//! Copies standard input, which may be endless, to a temporary file.

use std::{io::Read as _, mem};

use super::{
    Error, Spool,
    bounds::Bounds,
    holds::has_bolt_page,
    stream::{STEP, StandardInput, append, copy, is_database, is_json},
    walk::has_layer,
};
use crate::{base::progress::Progress, input::datadir::foreign};

/// What a failed attempt to copy standard input leaves for the next one. A caller that only probes
/// the input ignores errors, and the next caller must not take the rest for the whole stream.
#[derive(Debug, Default)]
pub(super) struct Pipe {
    /// The first bytes, if they were read but not copied.
    head: Vec<u8>,
    /// Why the bytes that were copied are lost.
    error: Option<Error>,
}

impl Pipe {
    /// Copies standard input to `spool`. Refuses a long stream that does not begin like a supported
    /// input, unless the caller `accepts_any` bytes, as a salvage of a disk image does.
    pub fn copy_to(
        &mut self,
        spool: Spool,
        bounds: Bounds,
        accepts_any: bool,
        progress: &dyn Progress,
    ) -> Result<Spool, Error> {
        if let Some(error) = &self.error {
            return Err(error.duplicate());
        }

        let missing_bytes = STEP.saturating_sub(self.head.len()) as u64;
        append(StandardInput.take(missing_bytes), &mut self.head, progress)?;
        // A short stream has ended, so whoever opens the copy can say exactly what it is.
        let is_short = self.head.len() < STEP;
        let most_bytes = if is_short || accepts_any || may_be_backup(&self.head) {
            u64::MAX
        } else if is_json(&self.head) {
            bounds.json_limit()
        } else {
            let format = foreign(&self.head)
                .map_or_else(|| "data of an unknown format".to_owned(), |file| file.in_words());
            return Err(Error::UnknownStream(format));
        };

        let head = mem::take(&mut self.head);
        let mut stream = head.as_slice().chain(StandardInput).take(most_bytes.saturating_add(1));
        let copied = match copy(&mut stream, spool, progress) {
            Ok(_) if stream.limit() == 0 => Err(Error::LongJson { most_bytes }),
            copied => copied,
        };
        self.error = copied.as_ref().err().map(Error::duplicate);
        copied
    }
}

/// Whether `head` is the beginning of a packed file, or of a db that may have lost its meta pages.
fn may_be_backup(head: &[u8]) -> bool {
    is_database(head) || has_bolt_page(head) || has_layer(head)
}
