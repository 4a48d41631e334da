//! Recognises secrets on the command line, and keeps them out of messages.

use std::env;

use clap::error::{ContextKind, ErrorKind};

/// The error for a passphrase on the command line.
pub(super) const TAKES_NO_VALUE: &str = "--passphrase takes no value: etcdsnap prompts for the passphrase or reads it from ETCDSNAP_PASSPHRASE";

/// Returns the text to print instead of clap's `error`, if its own text could repeat a secret.
pub fn safe_error_text(error: &clap::Error) -> Option<String> {
    let is_passphrase_flag = |word: &str| word.split('=').next() == Some("--passphrase");
    let culprit = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let may_be_passphrase = match error.kind() {
        ErrorKind::UnknownArgument => {
            let mut from_flag = process_arguments().skip_while(|it| !is_passphrase_flag(it));
            if culprit.starts_with("--") {
                let is_mistyped_flag = error.get(ContextKind::SuggestedArg).is_some();
                !is_mistyped_flag && from_flag.nth(1).is_some_and(|it| it.starts_with(&culprit))
            } else {
                culprit != "-o" && from_flag.next().is_some()
            }
        }
        ErrorKind::TooManyValues => is_passphrase_flag(&culprit),
        _ => false,
    };
    if may_be_passphrase {
        return Some(format!("error: {TAKES_NO_VALUE}"));
    }

    let text = error.to_string();
    (hidden(&text) != text).then(|| hidden(text.trim_end()))
}

/// Returns `text` without the private keys, the age identities and the passwords of URLs that the
/// command line or etcdctl's variables contain.
pub fn hidden(text: &str) -> String {
    let mut text = text.to_owned();
    let variables =
        env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ETCDCTL_"));
    let values = variables.map(|(_, value)| value.to_string_lossy().into_owned());
    for word in process_arguments().chain(values) {
        for line in private_key_lines(&word) {
            text = text.replace(line, "***");
        }
        if let Some(identity) = identity_in(&word) {
            text = text.replace(identity, "AGE-SECRET-KEY-***");
        }
        let login = word.rsplit_once('@').and_then(|(before, _)| before.split_once("://"));
        if let Some((user, password)) = login.and_then(|(_, login)| login.split_once(':')) {
            // A list of endpoints is split at its commas, even at those in a password.
            for secret in [password].into_iter().chain(password.split(',').next()) {
                text = text.replace(&format!("//{user}:{secret}"), &format!("//{user}:***"));
            }
        }
    }
    text
}

/// Returns the Base64 lines of a private key in PEM that was passed instead of its path. They are
/// replaced one by one, because a message escapes the line breaks between them.
fn private_key_lines(word: &str) -> impl Iterator<Item = &str> {
    let body = word.split_once("PRIVATE KEY-----").and_then(|(_, rest)| rest.split("-----").next());
    body.unwrap_or_default().split_whitespace()
}

/// Finds an age identity in `word`, and returns it with the rest of the word. Ignores names like
/// `age-secret-key-1.txt`.
pub(super) fn identity_in(word: &str) -> Option<&str> {
    let capitals = word.to_ascii_uppercase();
    let mut starts = capitals.match_indices("AGE-").map(|(index, _)| index);
    word.get(starts.find(|index| begins_with_identity(&capitals[*index..]))?..)
}

/// Whether `capitals` begins with an identity of any kind. The key follows a `1`, and the name of
/// its kind may precede that, as in `AGE-SECRET-KEY-PQ-1…` or `AGE-PLUGIN-YUBIKEY-1…`.
fn begins_with_identity(capitals: &str) -> bool {
    let is_key = |part: &str| {
        let key = part.strip_prefix('1').and_then(|key| key.as_bytes().first_chunk::<8>());
        key.is_some_and(|key| key.iter().all(u8::is_ascii_alphanumeric))
    };
    let rest = capitals.strip_prefix("AGE-SECRET-KEY-").or(capitals.strip_prefix("AGE-PLUGIN-"));
    rest.is_some_and(|rest| rest.split('-').take(2).any(is_key))
}

fn process_arguments() -> impl Iterator<Item = String> {
    env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned())
}
