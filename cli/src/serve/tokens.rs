//! Tokens, which identify users who have signed in.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use anyhow::Result;

use crate::tls::random_word;

/// The users who have signed in, by their tokens. Users and passwords never change, so a token is
/// valid until the server ends, and each user has only one.
#[derive(Debug, Default)]
pub struct Tokens(Mutex<HashMap<String, Arc<str>>>);

impl Tokens {
    /// Returns the token of a user whose password was checked.
    pub fn issue(&self, name: &str) -> Result<String> {
        let mut users = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((token, _)) = users.iter().find(|(_, user)| &***user == name) {
            return Ok(token.clone());
        }
        let token = random_word()?;
        users.insert(token.clone(), name.into());
        Ok(token)
    }

    /// Returns the user with this token.
    pub fn user(&self, token: &str) -> Option<Arc<str>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(token).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_belongs_to_one_user() {
        let tokens = Tokens::default();
        let [alice, bob] = ["alice", "bob"].map(|name| tokens.issue(name).unwrap());
        assert!(alice != bob && alice.len() == 48, "{alice} {bob}");
        assert_eq!(tokens.issue("alice").unwrap(), alice);
        assert_eq!(tokens.user(&bob).as_deref(), Some("bob"));
        assert_eq!(tokens.user("alice").or_else(|| tokens.user("")), None);
    }
}
