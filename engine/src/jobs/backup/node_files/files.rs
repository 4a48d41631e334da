//! A set of node files, and the rules that hold for every set.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Component, Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;

use super::settings::{self, ADMIN_CONF, KUBELET_CONF, KUBELET_CONFIG, document};
use crate::{
    base::{edited, time::Time},
    error::{Cause, Error},
    kubernetes::kube::certs::{Certificate, in_pem},
    kubernetes::manifest::Manifest,
};

/// The directories that belong to Kubernetes.
pub(super) const KUBERNETES_DIRS: [&str; 2] = ["/etc/kubernetes", "/var/lib/kubelet"];
/// The limit for all files together. A usual node has about 100 kB.
pub(super) const MAX_BYTES: u64 = 32 << 20;
pub(super) const MAX_ENTRIES: usize = 10_000;
/// Linux follows no more links in one path.
pub(super) const MAX_LINKS: usize = 40;
/// The bits of a mode that are saved: the permissions and the sticky bit, but not setuid or setgid.
pub(super) const KEPT_MODE_BITS: u32 = 0o1777;

/// Files, links and directories by their absolute paths on a node.
#[derive(Clone, Default)]
pub struct NodeFiles(pub(super) BTreeMap<PathBuf, Entry>);

/// Omits the contents, which are keys.
impl fmt::Debug for NodeFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.paths()).finish()
    }
}

#[derive(Clone)]
pub(super) struct Entry {
    pub content: Content,
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Content {
    Directory,
    File(Vec<u8>),
    Link(PathBuf),
}

impl NodeFiles {
    /// Returns the paths of the files and links, in order.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().filter(|(_, it)| it.content != Content::Directory).map(|(path, _)| &**path)
    }

    /// Returns the content of the file at `path`, following links within the set.
    pub(in crate::jobs) fn get(&self, path: &Path) -> Option<&[u8]> {
        let mut path = normalize(path);
        for _ in 0..MAX_LINKS {
            match &self.0.get(&path)?.content {
                Content::File(bytes) => return Some(bytes),
                Content::Link(target) => path = link_target(&path, target)?,
                Content::Directory => break,
            }
        }
        None
    }

    /// Parses the file at `path` as YAML or JSON. Returns `null` if it is missing or is neither.
    fn document(&self, path: impl AsRef<Path>) -> Value {
        document(self.get(path.as_ref()).unwrap_or_default())
    }

    /// Returns the paths of the static Pod manifests that the kubelet reads.
    pub(in crate::jobs) fn manifests(&self) -> Vec<&Path> {
        let directory = settings::manifest_dir(&self.document(KUBELET_CONFIG));
        self.paths().filter(|path| path.parent() == Some(&directory) && !is_hidden(path)).collect()
    }

    pub(super) fn pods(&self) -> Vec<Value> {
        self.manifests().into_iter().map(|path| self.document(path)).collect()
    }

    /// Returns the one manifest that runs etcd. An error says why a restore cannot rebuild a node
    /// from these files.
    pub(in crate::jobs) fn etcd_manifest(&self) -> Result<&Path, String> {
        let mut manifests = self.manifests();
        manifests.retain(|path| Manifest::running(&self.document(path), "etcd").is_some());
        let [path] = manifests[..] else {
            return Err(format!(
                "the certificate and configuration bundle contains {} etcd manifests instead of one",
                manifests.len()
            ));
        };
        let text = edited::lossy_text(self.get(path).unwrap_or_default());
        match Manifest::parse(text).and_then(|pod| pod.directory("--data-dir")) {
            Ok(Some(_)) => Ok(path),
            Ok(None) => Err(format!("{path:?} sets no --data-dir")),
            Err(error) => Err(format!("{path:?}: {error}")),
        }
    }

    /// Returns the files without which the kubelet or the control plane does not start.
    fn required_paths(&self) -> BTreeSet<PathBuf> {
        let containers = self.pods().into_iter().flat_map(|pod| settings::control_plane(&pod));
        let named = containers.flat_map(|it| settings::node_config_paths(&it));
        named.chain([KUBELET_CONF, KUBELET_CONFIG].map(PathBuf::from)).collect()
    }

    /// Checks that the files are safe to write, and are complete for a control plane node.
    pub(super) fn validate(&self) -> Result<(), String> {
        for (path, entry) in &self.0 {
            let is_file = |ancestor: &&Path| {
                self.0.get(*ancestor).is_some_and(|it| it.content != Content::Directory)
            };
            if let Some(ancestor) = path.ancestors().skip(1).find(is_file) {
                return Err(format!("{path:?} is under {ancestor:?}, which is a link or a file"));
            }
            if let Content::Link(target) = &entry.content
                && link_target(path, target).is_none()
            {
                return Err(format!(
                    "the link {path:?} points outside {}",
                    KUBERNETES_DIRS.join(" and ")
                ));
            }
        }

        if settings::api_settings(&self.pods()).is_none() {
            return Err("no manifest runs an API server".to_owned());
        }
        let missing = self.required_paths().into_iter().find(|path| !self.0.contains_key(path));
        missing.map_or(Ok(()), |path| Err(format!("{path:?} is missing")))
    }

    /// Returns the certificates in a PEM file, or those of the users in a kubeconfig.
    fn certificates(&self, path: &Path) -> Vec<Certificate> {
        let mut text = edited::lossy_text(self.get(path).unwrap_or_default());
        for user in self.document(path)["users"].as_array().into_iter().flatten() {
            let field = |name: &str| user["user"][name].as_str();
            let inline = field("client-certificate-data").and_then(|it| STANDARD.decode(it).ok());
            let named =
                field("client-certificate").and_then(|it| self.get(&resolve_from(path, it)));
            text.push('\n');
            text += &edited::lossy_text(inline.as_deref().or(named).unwrap_or_default());
        }
        in_pem(&text).into_iter().map(|(certificate, _)| certificate).collect()
    }

    /// Names each file in use whose certificate has expired by `now`, with the date. Old copies
    /// beside them do not count.
    pub fn expired(&self, now: Time) -> Vec<String> {
        let has_expired = |it: &Certificate| it.expires.cast_signed() < now.seconds();
        let describe = |path: PathBuf| {
            let certificates = self.certificates(&path);
            // A bundle of CAs may keep an old one.
            let first = certificates.first().filter(|it| {
                has_expired(it) && (!it.is_ca || certificates.iter().all(has_expired))
            })?;
            Some(format!("{} ({})", path.display(), first.not_after))
        };
        self.required_paths().into_iter().chain([ADMIN_CONF.into()]).filter_map(describe).collect()
    }

    /// Returns the host name that the kubelet's certificate demands, or `None` if the kubelet's
    /// flags set the name, or no certificate shows it.
    pub fn host_name(&self) -> Option<String> {
        let mut flags = self.paths().filter(|path| settings::has_kubelet_flags(path));
        if flags.any(|path| self.get(path).is_some_and(settings::sets_node_name)) {
            return None;
        }
        let subject = self.certificates(KUBELET_CONF.as_ref()).into_iter().next()?.subject;
        subject.split(',').find_map(|it| it.strip_prefix("CN=system:node:")).map(str::to_owned)
    }

    /// Returns the addresses on which etcd listens, and which the machine must therefore have.
    pub fn addresses(&self) -> BTreeSet<std::net::IpAddr> {
        self.pods().iter().flat_map(settings::addresses).collect()
    }
}

pub(super) fn refusal(path: &Path, message: impl Into<String>) -> Error {
    Error::new(Cause::Option(message.into().into())).at(path)
}

pub(super) fn is_kubernetes_path(path: &Path) -> bool {
    KUBERNETES_DIRS.iter().any(|dir| path.starts_with(dir))
}

pub(super) fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// Returns the local path of a node's `path`, if the node's filesystem is at `root`.
pub(super) fn under_root(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// Resolves a path `name` that is mentioned in `file`. A relative path starts in the directory of
/// that file.
pub(super) fn resolve_from(file: &Path, name: impl AsRef<Path>) -> PathBuf {
    normalize(&file.parent().unwrap_or(file).join(name))
}

/// Makes `path` absolute and removes `.` and `..`, without looking at the filesystem.
pub(super) fn normalize(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::from("/");
    for part in path.components() {
        match part {
            Component::Normal(name) => normalized.push(name),
            Component::ParentDir => _ = normalized.pop(),
            _ => {}
        }
    }
    normalized
}

/// Returns where a link leads, if that is within [`KUBERNETES_DIRS`]. A `..` after a name is
/// refused: that name may be a link too, so it could lead anywhere.
pub(super) fn link_target(link: &Path, target: &Path) -> Option<PathBuf> {
    let mut rest = target.components().skip_while(|part| !matches!(part, Component::Normal(_)));
    let is_plain = rest.all(|part| part != Component::ParentDir);
    Some(resolve_from(link, target)).filter(|path| is_plain && is_kubernetes_path(path))
}
