//! Decides whether a printed command can name a key or an object. If it cannot, the command is left
//! out.

/// What to print in place of such a command.
pub const NO_COMMAND: &str =
    "no command is shown, because this key cannot be represented on a command line";

/// Whether every shell passes exactly this `key` to a program. No argument can contain a NUL byte,
/// and a final newline depends on the shell and its `IFS`. The risk is too high for a command that
/// writes or deletes keys.
pub fn is_argument(key: &[u8]) -> bool {
    !key.contains(&0) && !key.ends_with(b"\n")
}

/// Like [`is_argument`], for a `name` that the program would take for a flag if it began with a
/// dash.
pub fn is_operand(name: &str) -> bool {
    is_argument(name.as_bytes()) && !name.starts_with('-')
}
