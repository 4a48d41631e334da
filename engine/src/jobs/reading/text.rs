//! Reads the configurations and manifests that a job gets beside its input.

use std::{fs::File, io::Read as _, path::Path};

use crate::{
    base::edited,
    base::staging::IoError,
    error::Error,
    kubernetes::{manifest::Kind, yaml},
};

/// Maximum length of a configuration file, in bytes. A device or pipe may never end.
const MAX_TEXT_BYTES: u64 = 1 << 20;

/// Reads a text file of at most 1 MiB.
///
/// # Errors
/// If the file cannot be read, is too long, or is not text.
pub(crate) fn read_config_file(path: &Path) -> Result<String, Error> {
    const EXPECTED: &str = "expected a manifest or a configuration file";
    let invalid_file = |message: String| Error::refusal(message).at(path);

    let mut bytes = Vec::new();
    let file = File::open(path).map_err(IoError::at("open", path))?;
    file.take(MAX_TEXT_BYTES + 1).read_to_end(&mut bytes).map_err(IoError::at("read", path))?;

    if bytes.len() as u64 > MAX_TEXT_BYTES {
        return Err(invalid_file(format!("longer than 1 MiB, {EXPECTED}: check the path")));
    }

    if let Some(text) = edited::strict_text(&bytes) {
        return Ok(text);
    }
    decode_leniently(&bytes).map_err(|line| {
        invalid_file(format!(
            "line {line} is not UTF-8, {EXPECTED}: check the path, or save the file as UTF-8"
        ))
    })
}

/// Decodes a file that is not valid Unicode. systemd accepts any bytes in a comment, but etcd and
/// Kubernetes do not accept them in YAML. The error is the number of the first refused line.
fn decode_leniently(bytes: &[u8]) -> Result<String, usize> {
    let text = edited::lossy_text(bytes);
    let is_systemd_file = matches!(Kind::of(&text), Some(Kind::Unit | Kind::Env));
    let is_yaml = !is_systemd_file && yaml::read(&text).is_ok_and(|document| document.is_object());

    for (line_number, line) in (1..).zip(text.lines()) {
        let has_invalid_bytes = line.contains(char::REPLACEMENT_CHARACTER);
        let is_comment = line.trim_start().starts_with(['#', ';']);
        let are_invalid_bytes_allowed = is_comment && !is_yaml;
        if has_invalid_bytes && !are_invalid_bytes_allowed {
            return Err(line_number);
        }
    }
    Ok(text)
}
