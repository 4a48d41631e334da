//! Command lines that call running members. Without the settings of a node, the user fills in the
//! certificates.

use std::path::Path;

use super::node_commands::ClusterNodes;
use crate::{base::shell, recovery::diagnose::cluster::comparison::launch::NodeLaunchSettings};

/// The address of a member whose URLs are unknown.
const LOCAL_ADDRESS: &str = "127.0.0.1:2379";

/// Builds etcdctl command lines for some members of a running cluster.
#[derive(Clone, Debug)]
pub(super) struct EtcdctlCommands {
    /// The command up to its arguments.
    program: String,
    /// The `ETCDCTL_*` assignments for the known connection settings. Unlike flags, they do not
    /// conflict with the variables that a user has exported.
    variables: String,
    are_certificate_paths_unknown: bool,
    is_auth_enabled: bool,
}

impl EtcdctlCommands {
    /// Prepares etcdctl command lines for `endpoints`, or for the local member if there are none.
    /// TLS files come from the node's settings if these are known, and are placeholders otherwise.
    /// If the db has authentication enabled, the root user is added with a placeholder password.
    pub(super) fn new(nodes: &ClusterNodes<'_>, endpoints: &[String]) -> Self {
        let ClusterNodes { context, launch_settings, .. } = nodes;
        let endpoints = match endpoints {
            [] if launch_settings.is_some_and(|launch_settings| {
                launch_settings.client_certificate_and_key.is_some()
            }) =>
            {
                format!("https://{LOCAL_ADDRESS}")
            }
            [] => format!("http://{LOCAL_ADDRESS}"),
            _ => endpoints.join(","),
        };
        let has_tls = endpoints.contains("https://");
        let mut words = vec!["etcdctl".to_owned(), format!("--endpoints={endpoints}")];
        let mut variables = format!("ETCDCTL_ENDPOINTS={}", shell::quote(&endpoints));

        if has_tls {
            let placeholder_flags = ["--cacert=ca.crt", "--cert=client.crt", "--key=client.key"];
            words.extend(placeholder_flags.map(String::from));
            if let Some(launch_settings) = launch_settings {
                variables += &tls_variables(launch_settings);
            }
        }

        let mut inputs = context.recovery_source().into_iter().chain(context.facts);
        let is_auth_enabled =
            inputs.find_map(|input| input.state.as_ref()).is_some_and(|state| state.auth);
        if is_auth_enabled {
            words.push("--user=root:PASSWORD".to_owned());
            variables += " ETCDCTL_USER=root:PASSWORD";
        }

        let needs_placeholder_flags = !nodes.has_launch_settings();
        let program = if needs_placeholder_flags {
            shell::line(words)
        } else {
            format!("{variables} etcdctl")
        };
        Self {
            program,
            variables,
            are_certificate_paths_unknown: has_tls && needs_placeholder_flags,
            is_auth_enabled,
        }
    }

    /// Returns the etcdctl command line with the connection settings and these `arguments`, quoted
    /// for a shell.
    pub(super) fn line(&self, arguments: &[&str]) -> String {
        format!("{} {}", self.program, shell::line(arguments))
    }

    /// Returns the command that prints the status of each endpoint. Only its JSON has the revision.
    pub(super) fn status(&self) -> String {
        self.line(&["endpoint", "status", "--write-out=json"])
    }

    /// Prefixes `command` with the `ETCDCTL_*` assignments for the endpoints and credentials. The
    /// command must read these variables.
    pub(super) fn with_environment(&self, command: &str) -> String {
        format!("{} {command}", self.variables)
    }

    /// Returns a sentence to append to a step if the endpoints use TLS and the certificates are
    /// unknown, or else an empty text.
    pub(super) fn certificate_hint(&self) -> &'static str {
        if self.are_certificate_paths_unknown {
            ". The command requires ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY to be exported"
        } else {
            ""
        }
    }

    /// Returns a sentence to append to a step if its command has a password placeholder, or else an
    /// empty text.
    pub(super) fn password_hint(&self) -> &'static str {
        if self.is_auth_enabled {
            ". Authentication is enabled, so replace PASSWORD with the root user's password"
        } else {
            ""
        }
    }
}

/// Returns the `ETCDCTL_*` assignments for the node's TLS files, each with a leading space.
fn tls_variables(launch_settings: &NodeLaunchSettings) -> String {
    let assignment = |name: &str, file: &Path| format!(" ETCDCTL_{name}={}", shell::quote(file));
    let mut variables = String::new();
    if let Some(ca) = &launch_settings.ca_certificate {
        variables += &assignment("CACERT", ca);
    }
    if let Some(client) = &launch_settings.client_certificate_and_key {
        variables += &assignment("CERT", &client.certificate);
        variables += &assignment("KEY", &client.key);
    }
    variables
}

/// Wraps `command` in a shell loop that retries it for about a minute. The loop fails if no attempt
/// succeeds.
pub(super) fn with_retries(command: &str) -> String {
    format!(
        "for try in 1 2 3 4 5 6 7 8 9 10 11 12; do {command} && break; [ $try -lt 12 ] && sleep \
         5; done"
    )
}
