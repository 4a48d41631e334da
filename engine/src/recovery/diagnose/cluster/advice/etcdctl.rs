//! Command lines that call running members. Without the settings of a node, the user fills in the certificates.

use super::node_commands::Nodes;
use crate::base::shell;

/// The address of a member whose URLs are unknown.
const LOCAL: &str = "127.0.0.1:2379";

/// Calls members of a running cluster.
#[derive(Clone, Debug)]
pub(super) struct Etcdctl {
    /// The command up to its arguments.
    program: String,
    /// Assignments for all that is known. Unlike flags, they do not conflict with the variables that a user has exported.
    variables: String,
    lacks_certificates: bool,
    auth: bool,
}

impl Etcdctl {
    /// Prepares etcdctl command lines for `endpoints`, or for the local member if there are none. TLS files come from the
    /// node's settings (`launch`) if these are known, and are placeholders otherwise. If the db has authentication enabled,
    /// the root user is added with a placeholder password.
    pub(super) fn new(nodes: &Nodes<'_>, endpoints: &[String]) -> Self {
        let Nodes { gathered, launch, .. } = nodes;
        let endpoints = match endpoints {
            [] if launch.is_some_and(|it| it.client.is_some()) => format!("https://{LOCAL}"),
            [] => format!("http://{LOCAL}"),
            _ => endpoints.join(","),
        };
        let has_tls = endpoints.contains("https://");
        let mut words = vec!["etcdctl".to_owned(), format!("--endpoints={endpoints}")];
        let mut variables = format!("ETCDCTL_ENDPOINTS={}", shell::quote(&endpoints));
        if has_tls {
            let files = ["--cacert=ca.crt", "--cert=client.crt", "--key=client.key"];
            words.extend(files.map(String::from));
            let ca = launch.iter().flat_map(|it| &it.ca).map(|ca| ("CACERT", ca));
            let client = launch.iter().flat_map(|it| &it.client);
            for (name, file) in
                ca.chain(client.flat_map(|(cert, key)| [("CERT", cert), ("KEY", key)]))
            {
                variables += &format!(" ETCDCTL_{name}={}", shell::quote(file));
            }
        }
        let mut states = gathered.chosen().into_iter().chain(gathered.facts);
        let auth = states.find_map(|one| one.state.as_ref()).is_some_and(|it| it.auth);
        if auth {
            words.push("--user=root:PASSWORD".to_owned());
            variables += " ETCDCTL_USER=root:PASSWORD";
        }
        let program =
            if launch.is_some() { format!("{variables} etcdctl") } else { shell::line(words) };
        Self { program, variables, lacks_certificates: has_tls && launch.is_none(), auth }
    }

    /// Returns the etcdctl command line with the connection settings and these `arguments`, quoted for a shell.
    pub(super) fn line(&self, arguments: &[&str]) -> String {
        format!("{} {}", self.program, shell::line(arguments))
    }

    /// The command that prints the status of each endpoint. Only its JSON has the revision.
    pub(super) fn status(&self) -> String {
        self.line(&["endpoint", "status", "--write-out=json"])
    }

    /// Prefixes `command` with the `ETCDCTL_*` assignments for the endpoints and credentials. The command must read these
    /// variables.
    pub(super) fn with_environment(&self, command: &str) -> String {
        format!("{} {command}", self.variables)
    }

    /// Returns a sentence to append to a step if the endpoints use TLS and the certificates are unknown, or else an empty
    /// text.
    pub(super) fn certificate_hint(&self) -> &'static str {
        if self.lacks_certificates {
            ". The command requires ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY to be exported"
        } else {
            ""
        }
    }

    /// Returns a sentence to append to a step if its command has a password placeholder, or else an empty text.
    pub(super) fn password_hint(&self) -> &'static str {
        if self.auth {
            ". Authentication is enabled, so replace PASSWORD with the root user's password"
        } else {
            ""
        }
    }
}

/// Wraps `command` in a shell loop that retries it for about a minute. The loop fails if no attempt succeeds.
pub(super) fn with_retries(command: &str) -> String {
    format!(
        "for try in 1 2 3 4 5 6 7 8 9 10 11 12; do {command} && break; [ $try -lt 12 ] && sleep 5; done"
    )
}
