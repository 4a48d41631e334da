//! Gets the passphrase of encrypted backups.

use std::{env, io, sync::OnceLock};

/// The environment variable that replaces the prompt for a passphrase.
pub const VARIABLE: &str = "ETCDSNAP_PASSPHRASE";

/// Returns the passphrase of existing files. It asks only once, even for a directory of backups.
pub fn of_existing_files() -> io::Result<String> {
    static GIVEN: OnceLock<String> = OnceLock::new();
    let given = GIVEN.get().cloned().map_or_else(|| read_passphrase("Passphrase: "), Ok)?;
    Ok(GIVEN.get_or_init(|| given).clone())
}

/// Returns the passphrase for a new file. It asks twice, because a typing error would lose the
/// backup.
pub fn for_new_file() -> io::Result<String> {
    match (read_passphrase("New passphrase: ")?, read_passphrase("Repeat it: ")?) {
        (first, _) if first.is_empty() => Err(io::Error::other("the passphrase is empty")),
        (first, second) if first == second => Ok(first),
        _ => Err(io::Error::other("the two passphrases do not match")),
    }
}

/// Reads the passphrase from [`VARIABLE`], or else from the terminal.
fn read_passphrase(prompt: &str) -> io::Result<String> {
    env::var(VARIABLE).or_else(|_| rpassword::prompt_password(prompt)).map_err(|_| {
        io::Error::other(format!(
            "no terminal is available for the passphrase prompt: set {VARIABLE}"
        ))
    })
}
