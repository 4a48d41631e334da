//! Prevents an API server from connecting to the addresses that are stored in its objects.
//!
//! This only uses flags and environment variables, so it also holds for an API server that outlives
//! this program.

use std::{fs, path::Path, process::Command};

use anyhow::{Result, bail};
use serde_json::json;

use crate::serve::random_word;

/// The socket to which all calls go. It does not exist, and its name explains the error that
/// kubectl shows.
pub const SOCKET: &str = "etcdsnap-refuses-this-without--allow-calls";
/// A proxy at a port on which nobody can listen.
const UNREACHABLE_PROXY: &str = "http://127.0.0.1:0";
/// Flags of kube-apiserver that would allow such connections again.
const BYPASSING_FLAGS: [&str; 3] =
    ["--egress-selector-config-file", "--kubelet-preferred-address-types", "--peer-ca-file"];

/// Configures `command` to block the outgoing connections of an API server that runs in `dir`.
/// Fails if one of the user's `extra_flags` would undo that.
pub fn forbid(command: &mut Command, dir: &Path, extra_flags: &[String]) -> Result<()> {
    // kube-apiserver takes underscores for hyphens.
    let mut names =
        extra_flags.iter().filter_map(|flag| Some(flag.split('=').next()?.replace('_', "-")));
    if let Some(flag) = names.find(|name| BYPASSING_FLAGS.contains(&name.as_str())) {
        bail!(
            "with {flag}, the API server could connect to the addresses of the real cluster that are stored in the input file. Remove that flag, or add --allow-calls"
        );
    }

    let nowhere =
        json!({"proxyProtocol": "HTTPConnect", "transport": {"uds": {"udsName": SOCKET}}});
    let selector = json!({
        "apiVersion": "apiserver.k8s.io/v1beta1",
        "kind": "EgressSelectorConfiguration",
        "egressSelections": [
            {"name": "cluster", "connection": nowhere},
            {"name": "controlplane", "connection": nowhere},
        ],
    });
    fs::write(dir.join("egress.json"), selector.to_string())?;

    command
        .arg("--egress-selector-config-file=egress.json")
        // A webhook that cannot be reached would refuse every write.
        .arg("--disable-admission-plugins=MutatingAdmissionWebhook,ValidatingAdmissionWebhook")
        // The proxy to a node looks its name up in DNS before it asks the selector. No node has an
        // address of this type.
        .arg(format!("--kubelet-preferred-address-types=None{}", random_word()?))
        // A webhook at kubernetes.default.svc bypasses the selector, but not these proxies. Go uses
        // no proxy for loopback.
        .envs([("HTTPS_PROXY", UNREACHABLE_PROXY), ("HTTP_PROXY", UNREACHABLE_PROXY)])
        .env_remove("NO_PROXY")
        .env_remove("no_proxy");
    Ok(())
}
