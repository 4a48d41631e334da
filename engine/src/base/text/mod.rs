//! Prepares text for display in a terminal, on a web page or in a log.
//!
//! `visible` makes text from files safe to show, `size` prints a number of bytes.

mod size;
mod visible;
mod words;

pub use size::size;
pub(crate) use visible::is_hidden;
pub use visible::visible;
pub(crate) use words::cut_between_words;
