//! The names and directories of outputs.

use std::path::Path;

/// Separates the target's name from the number in a temporary name.
pub(super) const TEMP_INFIX: &str = ".tmp-";

/// Returns the parent directory of `target`. That is `.` for a bare name, and the root for the root
/// itself.
pub fn parent(target: &Path) -> &Path {
    match target.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        None if target.has_root() => target,
        _ => Path::new("."),
    }
}

/// If `name` is the temporary name of an output, returns the name that the output will have.
pub(crate) fn final_name(name: &std::ffi::OsStr) -> Option<&[u8]> {
    let name = name.as_encoded_bytes();
    let digits = name.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    name.get(..name.len() - digits)?.strip_suffix(TEMP_INFIX.as_bytes()).filter(|_| digits > 0)
}
