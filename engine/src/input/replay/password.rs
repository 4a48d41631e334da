//! Converts passwords in the log to the form that bucket `authUsers` stores.

use base64::Engine as _;
use sha2::{Digest as _, Sha256};

/// etcd's default bcrypt cost: the number of rounds is 2 to the power of it.
pub const COST: u32 = 10;
/// The lowest cost that servers accept.
const MIN_COST: u32 = 4;
/// The number of rounds for all users together, unless that would require a cost below the minimum.
const ROUND_BUDGET: usize = 4 << COST;

/// Decodes the bcrypt hash in a request of 3.5 or later. Returns `None` if it is not valid base64.
pub(super) fn from_base64(hashed: &[u8]) -> Option<Vec<u8>> {
    base64::engine::general_purpose::STANDARD.decode(hashed).ok()
}

/// Chooses the bcrypt cost for hashing the passwords of `users` users. A server needs a twentieth
/// of a second for each password, but a log can contain thousands, and a replay must not take
/// minutes.
pub(super) fn cost(users: usize) -> u32 {
    let affordable = |cost: &u32| users.saturating_mul(1 << *cost) <= ROUND_BUDGET;
    (MIN_COST..=COST).rev().find(affordable).unwrap_or(MIN_COST)
}

/// Hashes a password that is in clear text. The salt is derived from the user's name and the
/// password, so that the same log always gives the same result. A member would use a random salt.
pub(super) fn hash_clear_text(name: &[u8], password: &[u8], cost: u32) -> Vec<u8> {
    // Rounds of bcrypt would take nearly all the time of a fuzzer.
    if cfg!(fuzzing) {
        return password.to_vec();
    }

    let digest =
        Sha256::new().chain_update(name).chain_update([0]).chain_update(password).finalize();
    let salt = digest.first_chunk::<16>().copied().unwrap_or_default();
    let hash = bcrypt::hash_with_salt(password, cost.clamp(MIN_COST, COST), salt);
    // The only possible error is an invalid cost. With an empty hash, nobody can sign in.
    hash.map(|hash| hash.format_for_version(bcrypt::Version::TwoA).into_bytes()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_in_clear_text_can_be_used_to_sign_in() {
        let text = String::from_utf8(hash_clear_text(b"alice", b"secret", COST)).unwrap();
        assert!(text.starts_with("$2a$10$") && text.len() == 60, "{text}");
        assert!(
            bcrypt::verify("secret", &text).unwrap() && !bcrypt::verify("Secret", &text).unwrap()
        );
        assert_eq!(hash_clear_text(b"alice", b"secret", COST), text.into_bytes());
    }

    #[test]
    fn hashes_of_the_log_are_stored_as_they_are() {
        assert_eq!(from_base64(b"JDJhJDEw").unwrap(), b"$2a$10");
        assert_eq!((from_base64(b"").unwrap(), from_base64(b"%")), (Vec::new(), None));
    }

    #[test]
    fn many_passwords_cost_little_more_than_a_few() {
        assert_eq!([0, 1, 4, 5, 8, 256, 257, 1 << 30].map(cost), [10, 10, 10, 9, 9, 4, 4, 4]);
        let text = String::from_utf8(hash_clear_text(b"alice", b"secret", MIN_COST)).unwrap();
        assert!(text.starts_with("$2a$04$") && bcrypt::verify("secret", &text).unwrap());
    }
}
