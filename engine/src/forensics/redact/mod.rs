//! Copies a database without its contents, so that it can be attached to a bug report. Structure,
//! sizes and revisions stay the same.
//!
//! Only bytes whose structure was recognised are copied; everything else is replaced. `survey`
//! determines what each page contains, from the tree or, for pages that no tree reaches, from their
//! content. `page` starts with an empty page and copies what `record` allows. An unforeseen case is
//! therefore never copied.
//!
//! A replacement depends only on the position and length of the data, never on its content. Keys
//! and names are the exception, because they must stay different: see [`Keys`].
//!
//! Start reading at [`redact_file`].

mod batch;
mod json;
mod keys;
mod message;
mod names;
mod page;
mod record;
mod survey;
mod write;

pub use keys::{KeyMap, Keys};
pub use write::{Error, Redacted, redact_file, redact_nothing};
