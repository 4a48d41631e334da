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
    base::collections::CollectTree,
    base::{edited, time::Time},
    error::{Cause, Error},
    kubernetes::kube::certs::{Certificate, in_pem},
    kubernetes::manifest::Manifest,
};

/// The directories that belong to Kubernetes.
pub(super) const HOMES: [&str; 2] = ["/etc/kubernetes", "/var/lib/kubelet"];
/// The limit for all files together. A usual node has about 100 kB.
pub(super) const MOST_BYTES: u64 = 32 << 20;
pub(super) const MOST_ENTRIES: usize = 10_000;
/// Linux follows no more links in one path.
pub(super) const MOST_LINKS: usize = 40;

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
    /// The paths of the files and links, in order.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().filter(|(_, it)| it.content != Content::Directory).map(|(path, _)| &**path)
    }

    /// The content of the file at `path`, also behind links.
    pub(in crate::jobs) fn get(&self, path: &Path) -> Option<&[u8]> {
        let mut path = normal(path);
        for _ in 0..MOST_LINKS {
            match &self.0.get(&path)?.content {
                Content::File(bytes) => return Some(bytes),
                Content::Link(target) => path = link_target(&path, target)?,
                Content::Directory => break,
            }
        }
        None
    }

    fn document(&self, path: impl AsRef<Path>) -> Value {
        document(self.get(path.as_ref()).unwrap_or_default())
    }

    /// The manifests that the kubelet reads.
    pub(in crate::jobs) fn manifests(&self) -> Vec<&Path> {
        let directory = settings::manifest_dir(&self.document(KUBELET_CONFIG));
        self.paths().filter(|path| path.parent() == Some(&directory) && !is_hidden(path)).collect()
    }

    pub(super) fn pods(&self) -> Vec<Value> {
        self.manifests().into_iter().map(|path| self.document(path)).collect()
    }

    /// The one manifest that runs etcd, or why a restore cannot make a node of these files.
    pub(in crate::jobs) fn etcd_manifest(&self) -> Result<&Path, String> {
        let mut all = self.manifests();
        all.retain(|path| Manifest::running(&self.document(path), "etcd").is_some());
        let [path] = all[..] else {
            return Err(format!(
                "the certificate and configuration bundle contains {} etcd manifests instead of one",
                all.len()
            ));
        };
        let text = edited::lossy_text(self.get(path).unwrap_or_default());
        match Manifest::parse(text).and_then(|pod| pod.directory("--data-dir")) {
            Ok(Some(_)) => Ok(path),
            Ok(None) => Err(format!("{path:?} sets no --data-dir")),
            Err(error) => Err(format!("{path:?}: {error}")),
        }
    }

    /// The files without which the kubelet or the control plane does not start.
    fn needed(&self) -> BTreeSet<PathBuf> {
        let containers = self.pods().into_iter().flat_map(|pod| settings::control_plane(&pod));
        let named = containers.flat_map(|it| settings::in_flags(&it));
        named.chain([KUBELET_CONF, KUBELET_CONFIG].map(PathBuf::from)).collect_set()
    }

    /// Says why these are not the files of a node, or not safe to write.
    pub(super) fn validate(&self) -> Result<(), String> {
        for (path, entry) in &self.0 {
            let is_file = |above: &&Path| {
                self.0.get(*above).is_some_and(|it| it.content != Content::Directory)
            };
            if let Some(above) = path.ancestors().skip(1).find(is_file) {
                return Err(format!("{path:?} is under {above:?}, which is a link or a file"));
            }
            if let Content::Link(target) = &entry.content
                && link_target(path, target).is_none()
            {
                return Err(format!("the link {path:?} points outside {}", HOMES.join(" and ")));
            }
        }
        if settings::of_api_server(&self.pods()).is_none() {
            return Err("no manifest runs an API server".to_owned());
        }
        let missing = self.needed().into_iter().find(|path| !self.0.contains_key(path));
        missing.map_or(Ok(()), |path| Err(format!("{path:?} is missing")))
    }

    /// The certificates in a PEM file, or those of the users in a kubeconfig.
    fn certificates(&self, path: &Path) -> Vec<Certificate> {
        let mut text = edited::lossy_text(self.get(path).unwrap_or_default());
        for user in self.document(path)["users"].as_array().into_iter().flatten() {
            let field = |name: &str| user["user"][name].as_str();
            let inline = field("client-certificate-data").and_then(|it| STANDARD.decode(it).ok());
            let named = field("client-certificate").and_then(|it| self.get(&beside(path, it)));
            text.push('\n');
            text += &edited::lossy_text(inline.as_deref().or(named).unwrap_or_default());
        }
        in_pem(&text).into_iter().map(|(certificate, _)| certificate).collect()
    }

    /// Names each file in use whose certificate has expired by `now`, with the date. Old copies beside them do not count.
    pub fn expired(&self, now: Time) -> Vec<String> {
        let is_over = |it: &Certificate| it.expires.cast_signed() < now.seconds();
        let describe = |path: PathBuf| {
            let all = self.certificates(&path);
            // A bundle of CAs may keep an old one.
            let first =
                all.first().filter(|it| is_over(it) && (!it.is_ca || all.iter().all(is_over)))?;
            Some(format!("{} ({})", path.display(), first.not_after))
        };
        self.needed().into_iter().chain([ADMIN_CONF.into()]).filter_map(describe).collect()
    }

    /// The host name that the kubelet's certificate demands; `None` if its flags set the name, or no certificate shows it.
    pub fn host_name(&self) -> Option<String> {
        let mut flags = self.paths().filter(|path| settings::has_kubelet_flags(path));
        if flags.any(|path| self.get(path).is_some_and(settings::sets_node_name)) {
            return None;
        }
        let subject = self.certificates(KUBELET_CONF.as_ref()).into_iter().next()?.subject;
        subject.split(',').find_map(|it| it.strip_prefix("CN=system:node:")).map(str::to_owned)
    }

    /// The addresses on which etcd listens, and which the machine must therefore have.
    pub fn addresses(&self) -> BTreeSet<std::net::IpAddr> {
        self.pods().iter().flat_map(settings::addresses).collect_set()
    }
}

pub(super) fn refused(path: &Path, message: impl Into<String>) -> Error {
    Error::new(Cause::Option(message.into().into())).at(path)
}

pub(super) fn is_home(path: &Path) -> bool {
    HOMES.iter().any(|home| path.starts_with(home))
}

pub(super) fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// Where a node's `path` is, if its file system lies at `root`.
pub(super) fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// The path that the file `naming` means by `name`.
pub(super) fn beside(naming: &Path, name: impl AsRef<Path>) -> PathBuf {
    normal(&naming.parent().unwrap_or(naming).join(name))
}

/// An absolute path without `.` and `..`.
pub(super) fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::from("/");
    for part in path.components() {
        match part {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir => _ = normal.pop(),
            _ => {}
        }
    }
    normal
}

/// Where a link leads, if that is within [`HOMES`]. After a name, `..` could lead anywhere: that name may be a link too.
pub(super) fn link_target(link: &Path, target: &Path) -> Option<PathBuf> {
    let mut rest = target.components().skip_while(|part| !matches!(part, Component::Normal(_)));
    let is_plain = rest.all(|part| part != Component::ParentDir);
    Some(beside(link, target)).filter(|path| is_plain && is_home(path))
}
