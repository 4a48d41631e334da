//! Copies a stream, which may be endless, to a temporary file.

use std::io::{
    self,
    ErrorKind::{Interrupted, WouldBlock},
    Read, Seek as _, Write as _,
};

use super::{Error, Spool, Unpacking, extent::Extent, stream::STEP};
use crate::base::progress::Progress;

/// What a failed attempt to copy a stream leaves for the next one. A caller that only probes the
/// input ignores errors, and the next caller must not take the rest for the whole stream.
#[derive(Debug, Default)]
pub(super) struct Pipe {
    /// The bytes that were read before a refusal that a salvage may not share.
    refused: Option<Spool>,
    error: Option<Error>,
}

impl Pipe {
    /// Copies `source` to `spool`, up to the limit that follows from its content. Refuses a long
    /// stream that does not begin like a supported input, unless the caller `accepts_any` bytes, as
    /// a salvage of a disk image does.
    pub fn copy(
        &mut self,
        source: impl Read,
        spool: Spool,
        (unpacking, accepts_any): (&Unpacking, bool),
        progress: &dyn Progress,
    ) -> Result<Spool, Error> {
        let mut source: Box<dyn Read> = match (self.refused.take_if(|_| accepts_any), &self.error) {
            (Some(mut refused), _) => {
                refused.rewind()?;
                Box::new(refused.chain(source))
            }
            (None, Some(error)) => return Err(error.duplicate()),
            (None, None) => Box::new(source),
        };

        let extent = Extent::new(unpacking, accepts_any);
        let mut tee = Tee { source: &mut source, spool, extent: &extent, progress, outcome: None };
        let followed = extent.follow(&mut io::BufReader::with_capacity(STEP, &mut tee));
        let Err(error) = tee.finish(followed) else { return Ok(tee.spool) };

        let is_refusal = matches!(error, Error::UnknownStream(_) | Error::LongStream { .. });
        self.refused = (is_refusal && !accepts_any).then_some(tee.spool);
        self.error = Some(error.duplicate());
        Err(error)
    }
}

/// Reads a stream, and writes all that it reads to a temporary file. It ends at the first error, so
/// that no decoder can mistake that error for damage.
struct Tee<'t> {
    source: &'t mut dyn Read,
    spool: Spool,
    extent: &'t Extent<'t>,
    progress: &'t dyn Progress,
    /// How the stream has ended.
    outcome: Option<Result<(), Error>>,
}

impl Tee<'_> {
    fn copy_some(&mut self, buffer: &mut [u8]) -> Result<usize, Error> {
        loop {
            self.progress.go_on()?;
            match self.source.read(buffer) {
                Ok(len) => {
                    let bytes = buffer.get(..len).unwrap_or_default();
                    self.spool.write_all(bytes)?;
                    return self.extent.count(bytes).map(|()| len);
                }
                Err(error) if matches!(error.kind(), Interrupted | WouldBlock) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Copies the rest of the stream, once [`Extent::follow`] has returned `followed`.
    fn finish(&mut self, followed: Result<(), Error>) -> Result<(), Error> {
        let undecoded = match followed {
            Err(error) if error.is_over_limit() && self.outcome.is_none() => return Err(error),
            followed => followed.err(),
        };

        // Whoever opens the copy of a stream that ends can say exactly what is wrong with it.
        let mut buffer = vec![0; STEP];
        while self.read(&mut buffer)? > 0 {}
        match (self.outcome.take(), undecoded) {
            (Some(Err(Error::LongStream { .. })), Some(cause)) if cause.prevents_decoding() => {
                Err(cause)
            }
            (outcome, _) => outcome.unwrap_or(Ok(())),
        }
    }
}

impl Read for Tee<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.outcome.is_none() && !buffer.is_empty() {
            match self.copy_some(buffer) {
                Ok(len @ 1..) => return Ok(len),
                ended => self.outcome = Some(ended.map(drop)),
            }
        }
        Ok(0)
    }
}
