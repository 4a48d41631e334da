//! Fills the deprecated field `Foreign::unpack`.

use super::Advice;

impl Advice {
    /// The command in a form that the path follows, or nothing if it has no such form.
    pub(super) fn before_path(self) -> &'static str {
        let (Advice::Unpack(command) | Advice::Decrypt(command)) = self else { return "" };
        match command.split(' ').next() {
            Some("gunzip") => "gunzip -k",
            Some("zstd") => "zstd -dk",
            Some("xz") => "xz -dk",
            Some("bzip2") => "bzip2 -dk",
            Some("lz4") => "lz4 -dk",
            _ => command.strip_suffix(" FILE").unwrap_or_default(),
        }
    }
}
