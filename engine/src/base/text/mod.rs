//! Text for people, whoever shows it: a terminal, a page, a log.
//!
//! `visible` makes text from files safe to show, `size` prints a number of bytes.

mod size;
mod visible;
mod words;

pub use size::size;
pub(crate) use visible::is_hidden;
pub use visible::visible;
pub(crate) use words::whole_words;
