//! Reads the configurations and manifests that a job gets beside its input.

use std::{fs::File, io::Read as _, path::Path};

use crate::{
    base::edited::{self, Wanted},
    base::staging::IoError,
    error::{Cause, Error},
    kubernetes::{manifest::Kind, yaml},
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
        (None, None) => match with_foreign_comments(&bytes) {
            Ok(text) => return Ok(text),
            Err(line) => format!("line {line} is not UTF-8: save the file as UTF-8"),
        },
    };
    Err(Error::new(Cause::Option(message.into())).at(path))
}

/// Decodes a file of systemd, which takes any bytes in a comment. etcd and Kubernetes do not take them in YAML. The error is the number
/// of a line that its program would refuse.
fn with_foreign_comments(bytes: &[u8]) -> Result<String, usize> {
    let text = edited::lossy_text(bytes).trim_start_matches('\u{feff}').to_owned();
    let is_yaml = !matches!(Kind::of(&text), Some(Kind::Unit | Kind::Env))
        && yaml::read(&text).is_ok_and(|document| document.is_object());
    let is_refused = |line: &str| {
        line.contains(char::REPLACEMENT_CHARACTER)
            && (is_yaml || !line.trim_start().starts_with(['#', ';']))
    };
    match text.lines().position(is_refused) {
        Some(before) => Err(before + 1),
        None => Ok(text),
    }
}
