//! Finds the files that the settings of a node refer to, and tells configuration from logs, data
//! and system files.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::files::{normalize, resolve_from};
use crate::{
    base::edited,
    kubernetes::{manifest::Manifest, yaml},
};

pub(super) const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";
pub(super) const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";
pub(super) const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
pub(super) const KUBELET_FLAGS: [&str; 3] =
    ["/var/lib/kubelet/kubeadm-flags.env", "/etc/default/kubelet", "/etc/sysconfig/kubelet"];
pub(super) const KUBELET_DROP_INS: &str = "/etc/systemd/system/kubelet.service.d";

const CONTROL_PLANE: [&str; 4] =
    ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];
/// The ends of the flags that name logs, data or sockets.
const NON_CONFIG_FLAGS: [&str; 9] = [
    "-dir",
    "_dir",
    "log-path",
    "log-file",
    "log_file",
    "log-outputs",
    "socket-path",
    "-prefix",
    "write-config-to",
];
/// Paths that a pod may mount, but that belong to the operating system.
const SYSTEM_PATHS: [&str; 21] = [
    "/bin",
    "/dev",
    "/etc/ca-certificates",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/os-release",
    "/etc/passwd",
    "/etc/pki",
    "/etc/resolv.conf",
    "/etc/ssl",
    "/etc/timezone",
    "/lib",
    "/proc",
    "/run",
    "/sys",
    "/usr",
    "/var/log",
    "/var/run",
];
/// The fields that name a file in a kubeconfig, or in the configuration of the kubelet, the
/// scheduler, admission, authorization or egress.
const FILE_FIELDS: [&str; 13] = [
    "caBundle",
    "certificate-authority",
    "client-certificate",
    "client-key",
    "clientCAFile",
    "clientCert",
    "clientKey",
    "kubeConfigFile",
    "kubeconfig",
    "path",
    "tlsCertFile",
    "tlsPrivateKeyFile",
    "tokenFile",
];

/// Parses a file as YAML or JSON. Returns `null` for anything else.
pub(super) fn document(bytes: &[u8]) -> Value {
    yaml::read(&edited::lossy_text(bytes)).unwrap_or_default()
}

/// Returns the directory of static Pod manifests that `kubelet_config` names, or else kubeadm's
/// default.
pub(super) fn manifest_dir(kubelet_config: &Value) -> PathBuf {
    let named = kubelet_config["staticPodPath"].as_str().filter(|path| !path.is_empty());
    resolve_from(KUBELET_CONFIG.as_ref(), named.unwrap_or("/etc/kubernetes/manifests"))
}

/// Returns the containers of `pod` that run etcd or another program of the control plane.
pub(super) fn control_plane(pod: &Value) -> Vec<Manifest> {
    CONTROL_PLANE.iter().filter_map(|program| Manifest::running(pod, program)).collect()
}

fn is_non_config_flag(flag: &str) -> bool {
    NON_CONFIG_FLAGS.iter().any(|end| flag.ends_with(end))
}

/// Returns the paths in the container that its flags name as configuration.
pub(super) fn config_paths(container: &Manifest) -> impl Iterator<Item = &str> {
    container.paths().filter(|(flag, _)| !is_non_config_flag(flag)).map(|(_, path)| path)
}

/// Returns where the [`config_paths`] are on the node. Paths that are not mounted are in the image,
/// and are left out.
pub(super) fn node_config_paths(container: &Manifest) -> Vec<PathBuf> {
    config_paths(container)
        .filter_map(|path| container.on_node(path))
        .map(|it| normalize(&it))
        .collect()
}

/// Whether a `path` of the node, which the container only mounts, may be configuration.
pub(super) fn may_be_config(container: &Manifest, path: &Path) -> bool {
    let mut written = container.paths().filter(|(flag, _)| is_non_config_flag(flag));
    !(written.any(|(_, it)| container.on_node(it).is_some_and(|it| it == path))
        || SYSTEM_PATHS.iter().any(|system| path.starts_with(system))
        || is_log_or_data(path))
}

pub(super) fn is_log_or_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.split('.').skip(1).any(|extension| matches!(extension, "log" | "db" | "wal"))
}

/// Returns the paths in the [`FILE_FIELDS`] of a Kubernetes document, at any depth.
pub(super) fn referenced_files(document: &Value) -> Vec<&str> {
    let (mut pending, mut found) = (vec![document], Vec::new());
    while let Some(value) = pending.pop() {
        found.extend(FILE_FIELDS.iter().filter_map(|field| value[*field].as_str()));
        pending.extend(value.as_array().into_iter().flatten());
        pending.extend(value.as_object().into_iter().flat_map(|fields| fields.values()));
    }
    found.retain(|path| !path.is_empty());
    found
}

/// Whether `path` is an env file or a systemd drop-in that may set flags of the kubelet.
pub(super) fn has_kubelet_flags(path: &Path) -> bool {
    KUBELET_FLAGS.iter().chain([&KUBELET_DROP_INS]).any(|it| path.starts_with(it))
}

/// Splits an env file or a systemd unit into words, at blanks, quotes and equals signs.
pub(super) fn words(bytes: &[u8]) -> Vec<String> {
    let text = edited::lossy_text(bytes);
    let words = edited::lines(&text).flat_map(|(_, line)| line.split([' ', '\t', '=', '"', '\'']));
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

pub(super) fn sets_node_name(flags: &[u8]) -> bool {
    words(flags).iter().any(|word| word == "--hostname-override")
}

/// Returns the files and directories of configuration that the kubelet's flags name.
pub(super) fn kubelet_config_paths(words: &[String]) -> impl Iterator<Item = &Path> {
    let is_path_flag = |flag: &str| {
        ["-config", "--config-dir", "--cert-dir", "-ca-file", "-cert-file", "-key-file"]
            .iter()
            .any(|end| flag.ends_with(end))
    };
    let pairs = words.iter().zip(words.iter().skip(1));
    pairs
        .filter(move |(flag, path)| is_path_flag(flag) && path.starts_with('/'))
        .map(|(_, it)| Path::new(it))
}

/// Returns the IP addresses on which the etcd in `pod` listens, without loopback and wildcard
/// addresses.
pub(super) fn addresses(pod: &Value) -> Vec<IpAddr> {
    let Some(etcd) = Manifest::running(pod, "etcd") else { return Vec::new() };
    let lists = ["--listen-peer-urls", "--listen-client-urls"]
        .map(|flag| etcd.setting(flag).ok().flatten());
    let address = |url: &str| Some(url.split('/').nth(2)?.parse::<SocketAddr>().ok()?.ip());
    let addresses =
        lists.into_iter().flatten().flat_map(|list| list.split(',')).filter_map(address);
    addresses.filter(|it| !it.is_loopback() && !it.is_unspecified()).collect()
}

/// What ties an API server to its store.
pub(super) struct ApiSettings {
    /// The prefix of its keys in etcd.
    pub prefix: String,
    /// The files with the cluster's CAs.
    pub authorities: Vec<PathBuf>,
    /// The file with the encryption configuration.
    pub encryption: Option<PathBuf>,
}

/// Reads the settings from the flags in `pods`. Returns `None` if none of them runs an API server.
pub(super) fn api_settings(pods: &[Value]) -> Option<ApiSettings> {
    let running = |program| pods.iter().find_map(|pod| Manifest::running(pod, program));
    let server = running("kube-apiserver")?;
    let root_ca = running("kube-controller-manager").and_then(|it| it.file("--root-ca-file"));
    let prefix = server.setting("--etcd-prefix").ok().flatten().unwrap_or("registry");
    Some(ApiSettings {
        prefix: format!("/{}", prefix.trim_matches('/')),
        authorities: server.file("--client-ca-file").into_iter().chain(root_ca).collect(),
        encryption: server.file("--encryption-provider-config"),
    })
}
