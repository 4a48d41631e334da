//! Command lines for `etcdctl`, which work as soon as the user has filled in certificates and a password.

use super::gathered::Gathered;
use crate::base::shell;

/// The client URL for a member whose URLs are unknown.
const LOCAL: &str = "http://127.0.0.1:2379";

/// Calls members of a running cluster.
#[derive(Clone, Debug)]
pub(super) struct Etcdctl {
    words: Vec<String>,
    auth: bool,
}

impl Etcdctl {
    /// Calls any of `endpoints`. Each request contains a user if the data says that the server asks for one.
    pub(super) fn new(gathered: &Gathered<'_>, endpoints: &[String]) -> Self {
        let local = [LOCAL.to_owned()];
        let endpoints = if endpoints.is_empty() { &local } else { endpoints };
        let mut words = vec!["etcdctl".to_owned(), format!("--endpoints={}", endpoints.join(","))];
        if endpoints.iter().any(|url| url.starts_with("https://")) {
            let files = ["--cacert=ca.crt", "--cert=client.crt", "--key=client.key"];
            words.extend(files.map(String::from));
        }
        let mut states = gathered.chosen().into_iter().chain(gathered.facts);
        let auth = states.find_map(|one| one.state.as_ref()).is_some_and(|it| it.auth);
        if auth {
            words.push("--user=root:PASSWORD".to_owned());
        }
        Self { words, auth }
    }

    /// The command line with these arguments.
    pub(super) fn line(&self, arguments: &[&str]) -> String {
        shell::line(self.words.iter().map(String::as_str).chain(arguments.iter().copied()))
    }

    /// A sentence about what the user must fill in, to be added to another one, or an empty text.
    pub(super) fn to_fill_in(&self) -> &'static str {
        if self.auth {
            ". Authentication is on: replace PASSWORD with the password of root"
        } else {
            ""
        }
    }
}

/// Retries a command for about a minute. If no try succeeds, the whole command fails.
pub(super) fn again(command: &str) -> String {
    format!(
        "for try in 1 2 3 4 5 6 7 8 9 10 11 12; do {command} && break; [ $try -lt 12 ] && sleep 5; done"
    )
}
