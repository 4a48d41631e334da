//! Receives a long answer piece by piece, so that memory use does not grow with the answer.

use std::io;

use crate::error::{Cause, Error};

/// Receives a long answer piece by piece.
///
/// A job creates a sink for each attempt to read the files, and returns it after checking that the
/// files did not change. If an attempt fails, the job drops its sink, including everything pushed
/// to it. A sink must therefore not show anything before the job returns.
pub trait Sink<T> {
    /// Receives the next piece.
    ///
    /// # Errors
    /// If the piece cannot be stored. The job then fails.
    fn push(&mut self, piece: T) -> io::Result<()>;
}

/// Converts an error of the sink to the job's error.
pub(crate) fn sink_error(error: io::Error) -> Error {
    Cause::Sink(error).into()
}

/// Stores all pieces in memory.
impl<T> Sink<T> for Vec<T> {
    fn push(&mut self, piece: T) -> io::Result<()> {
        Vec::push(self, piece);
        Ok(())
    }
}

/// A long answer, which consists of a head and of the pieces that went to a [`Sink`].
#[derive(Clone, Debug)]
pub struct Long<H, S> {
    /// Facts that are known before the first piece.
    pub head: H,
    /// The sink that received the pieces.
    pub sink: S,
}
