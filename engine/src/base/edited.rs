//! Reads the files that users edit by hand: keys, certificates, configurations and manifests.
//!
//! This module turns their bytes into text, whatever an editor has added, and recognises private
//! keys.

use std::{
    borrow::Cow,
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use encoding_rs::UTF_8;
use serde_json::Value;

/// Whether the text that begins with `bytes` contains a private key, or the keys that encrypt the
/// values of an API server.
pub(crate) fn has_private_key(bytes: &[u8]) -> bool {
    const KEY_PREFIXES: [&str; 4] =
        ["AGE-SECRET-KEY-", "AGE-PLUGIN-", "PuTTY-User-Key-File-", "client-key-data:"];
    let is_key_line = |line: &str| {
        KEY_PREFIXES.iter().any(|prefix| line.starts_with(prefix))
            || (line.contains("-----BEGIN ") && line.contains("PRIVATE KEY"))
    };

    // A db or an HTML report may quote a key among its values, but is not a key file.
    let text = lossy_text(bytes);
    let is_other_format = text.contains('\0') || text.starts_with("<!DOCTYPE html>");
    !is_other_format
        && (lines(&text).any(|(_, line)| is_key_line(line)) || is_encryption_configuration(&text))
}

/// Whether the top-level `kind` is that of an API server's encryption configuration. YAML is judged
/// by its lines, so that a file with a syntax error counts too.
fn is_encryption_configuration(text: &str) -> bool {
    let is_encryption_kind = |kind: &str| kind.contains("EncryptionConfig");
    match serde_json::from_str::<Value>(text) {
        Ok(json) => json["kind"].as_str().is_some_and(is_encryption_kind),
        Err(_) => {
            text.lines().filter_map(|line| line.strip_prefix("kind:")).any(is_encryption_kind)
        }
    }
}

/// Reads a text file as [`lossy_text`] does.
///
/// # Errors
/// As [`read_bytes`].
pub fn read_text(path: &Path) -> io::Result<String> {
    Ok(lossy_text(&read_bytes(path)?))
}

/// Reads a file of up to 16 MiB, which is many times the CAs of a whole system. The path may be that
/// of a backup, a device or a pipe by mistake.
///
/// # Errors
/// If the file cannot be read, or is longer.
pub fn read_bytes(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_at_most(path.as_ref(), 16)
}

/// Reads a file, and fails if it is longer than `most_mib` MiB.
pub(crate) fn read_at_most(path: &Path, most_mib: u64) -> io::Result<Vec<u8>> {
    let (most_bytes, mut bytes) = (most_mib << 20, Vec::new());
    if File::open(path)?.take(most_bytes + 1).read_to_end(&mut bytes)? as u64 > most_bytes {
        let message = format!("the file is longer than the limit of {most_mib} MiB");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which PowerShell writes. The mark is removed,
/// and a bare CR becomes LF. Invalid bytes, such as a comment in Latin-1, become U+FFFD.
pub fn lossy_text(bytes: &[u8]) -> String {
    normalize_line_ends(&UTF_8.decode(bytes).0)
}

/// Like [`lossy_text`], but returns `None` if there are invalid bytes.
pub(crate) fn strict_text(bytes: &[u8]) -> Option<String> {
    decoded(bytes).map(|text| normalize_line_ends(&text))
}

/// Like [`strict_text`], but keeps the line ends, so that UTF-8 is not copied.
pub(crate) fn decoded(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let (text, _encoding, has_invalid_bytes) = UTF_8.decode(bytes);
    (!has_invalid_bytes).then_some(text)
}

/// Replaces LF CR and a bare CR with LF, and keeps CR LF. Both systemd and YAML end a line at a CR,
/// and systemd takes LF CR for a single line end.
fn normalize_line_ends(text: &str) -> String {
    let parts = text.split("\r\n").map(|part| part.replace("\n\r", "\n").replace('\r', "\n"));
    Vec::from_iter(parts).join("\r\n")
}

/// Trims white space from both ends of `line`, and also the zero-width characters that come with
/// pasted text.
pub(crate) fn trimmed(line: &str) -> &str {
    line.trim_matches(|letter: char| {
        letter.is_whitespace()
            || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
    })
}

/// Returns the trimmed lines that are neither empty nor comments, with their numbers from 1.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(text.lines().map(trimmed));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}
