//! Gets the passphrase of encrypted backups.

use std::{env, io, sync::OnceLock};

const VARIABLE: &str = "ETCDSNAP_PASSPHRASE";

/// Returns the passphrase of existing files. It asks only once, even for a whole shelf.
pub fn passphrase() -> io::Result<String> {
    static GIVEN: OnceLock<String> = OnceLock::new();
    let given = GIVEN.get().cloned().map_or_else(|| ask("Passphrase: "), Ok)?;
    Ok(GIVEN.get_or_init(|| given).clone())
}

/// Returns the passphrase for a new file. It asks twice, because a typing error would lose the backup.
pub fn new_passphrase() -> io::Result<String> {
    match (ask("New passphrase: ")?, ask("Repeat it: ")?) {
        (first, _) if first.is_empty() => Err(io::Error::other("the passphrase is empty")),
        (first, second) if first == second => Ok(first),
        _ => Err(io::Error::other("the two passphrases differ")),
    }
}

fn ask(prompt: &str) -> io::Result<String> {
    env::var(VARIABLE).or_else(|_| rpassword::prompt_password(prompt)).map_err(|_| {
        io::Error::other(format!("there is no terminal to ask for the passphrase: set {VARIABLE}"))
    })
}
