//! Files that people edit and name: keys, certificates, configurations and manifests.
//!
//! This module undoes what editors add to a text, and recognises private keys. It does not validate files.

use serde_json::Value;

/// Whether the text that begins with `bytes` contains a private key, or the keys that encrypt the values of an API server.
pub(crate) fn has_private_key(bytes: &[u8]) -> bool {
    const BEGINNINGS: [&str; 4] =
        ["AGE-SECRET-KEY-", "AGE-PLUGIN-", "PuTTY-User-Key-File-", "client-key-data:"];
    let is_key = |line: &str| {
        BEGINNINGS.iter().any(|beginning| line.starts_with(beginning))
            || (line.contains("-----BEGIN ") && line.contains("PRIVATE KEY"))
    };

    // A db or a report may quote a key among its values.
    let text = lossy_text(bytes);
    let is_other_format = text.contains('\0') || text.starts_with("<!DOCTYPE html>");
    !is_other_format
        && (lines(&text).any(|(_, line)| is_key(line)) || is_encryption_configuration(&text))
}

/// Whether the top-level `kind` is that of an API server's encryption configuration. YAML is judged
/// by its lines, so that a file with a syntax error counts too.
fn is_encryption_configuration(text: &str) -> bool {
    let is_its_kind = |kind: &str| kind.contains("EncryptionConfig");
    match serde_json::from_str::<Value>(text) {
        Ok(json) => json["kind"].as_str().is_some_and(is_its_kind),
        Err(_) => text.lines().filter_map(|line| line.strip_prefix("kind:")).any(is_its_kind),
    }
}

/// Decodes UTF-8, or the UTF-16 that PowerShell writes, and removes the byte order mark. A bare CR becomes LF.
pub(crate) fn decode_utf8_or_utf16(bytes: &[u8]) -> Option<String> {
    let wide = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16(&Vec::from_iter(rest.as_chunks().0.iter().copied().map(unit))).ok()
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    };
    text.as_deref().map(without_bare_returns)
}

/// systemd and YAML end a line at a CR. For systemd, LF CR is one line end.
fn without_bare_returns(text: &str) -> String {
    let parts = text.split("\r\n").map(|part| part.replace("\n\r", "\n").replace('\r', "\n"));
    Vec::from_iter(parts).join("\r\n")
}

/// Like [`text`], for a file in which a comment in another encoding does no harm.
pub(crate) fn lossy_text(bytes: &[u8]) -> String {
    decode_utf8_or_utf16(bytes)
        .unwrap_or_else(|| without_bare_returns(&String::from_utf8_lossy(bytes)))
}

/// Removes what nobody sees at the ends of `line`: blanks, and the characters without width that come with pasted text.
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
