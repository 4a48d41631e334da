//! Reads the configurations and manifests that a job gets beside its input.

use std::{fs::File, io::Read as _, path::Path};

use crate::{
    base::edited::{self, Wanted},
    base::staging::IoError,
    error::{Cause, Error},
};

/// Maximum length of a configuration file, in bytes. A device or pipe may never end.
const MAX_TEXT: u64 = 1 << 20;

/// Reads a text file of at most 1 MiB.
///
/// # Errors
/// If the file cannot be read, is too long, or is of another kind than `wanted`.
pub(crate) fn small_text(path: &Path, wanted: Wanted) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(IoError::at("open", path))?;
    file.take(MAX_TEXT + 1).read_to_end(&mut bytes).map_err(IoError::at("read", path))?;
    let message = match (wanted.mistaken(&bytes), edited::text(&bytes)) {
        (Some(message), _) => message,
        _ if bytes.len() as u64 > MAX_TEXT => format!("longer than 1 MiB: not {}", wanted.name()),
        (None, Some(text)) => return Ok(text),
        (None, None) => "the text is not UTF-8: save it in that encoding".to_owned(),
    };
    Err(Error::new(Cause::Option(message.into())).at(path))
}
