//! Reads the certificates and configuration of a node into memory.

use std::{
    collections::BTreeSet,
    fs::{self, Metadata},
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::{
    files::{
        Content, Entry, KEPT_MODE_BITS, MAX_BYTES, MAX_ENTRIES, MAX_LINKS, NodeFiles, is_hidden,
        link_target, normalize, refusal, resolve_from, under_root,
    },
    settings::{self, KUBELET_CONF, KUBELET_CONFIG, KUBELET_DROP_INS, KUBELET_FLAGS, document},
};
use crate::{
    base::os::{self, MetadataExt as _},
    base::{staging::IoError, text::size},
    error::Error,
    kubernetes::manifest::Manifest,
};

impl NodeFiles {
    /// Reads the certificates and configuration of the kubeadm node whose file system lies at
    /// `root`.
    ///
    /// # Errors
    /// If it is no control plane node, or a file is missing, unreadable or too large.
    pub fn collect(root: &Path) -> Result<Self, Error> {
        let mut collector = Collector { root, files: Self::default(), remaining_bytes: MAX_BYTES };
        collector.add_kubelet_files()?;
        collector.add_tree("/etc/kubernetes/pki".as_ref())?;
        for path in collector.children("/etc/kubernetes".as_ref())? {
            if path.extension().is_some_and(|it| it == "conf") {
                collector.add_with_references(&path, None, Need::IfPresent)?;
            }
        }
        let config = document(collector.files.get(KUBELET_CONFIG.as_ref()).unwrap_or_default());
        for path in collector.children(&settings::manifest_dir(&config))? {
            collector.add_path(&path, Need::IfPresent)?;
        }
        collector.files.pods().iter().try_for_each(|pod| collector.add_pod_files(pod))?;
        collector.files.validate().map_err(|why| {
            refusal(root, format!("this is not a complete kubeadm control plane node: {why}"))
        })?;
        Ok(collector.files)
    }
}

/// Whether a file may be absent. One that is there must be readable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    Always,
    IfPresent,
}

/// Collects the files of the node at `root`. All other paths are as the node sees them.
struct Collector<'r> {
    root: &'r Path,
    files: NodeFiles,
    remaining_bytes: u64,
}

impl Collector<'_> {
    /// Adds the kubelet's configuration, kubeconfig and certificates, the files that set its flags,
    /// and the files that those flags name.
    fn add_kubelet_files(&mut self) -> Result<(), Error> {
        self.add_with_references(KUBELET_CONFIG.as_ref(), None, Need::Always)?;
        self.add_with_references(KUBELET_CONF.as_ref(), None, Need::Always)?;
        self.add_path("/var/lib/kubelet/instance-config.yaml".as_ref(), Need::IfPresent)?;
        self.add_tree("/var/lib/kubelet/pki".as_ref())?;

        let mut drop_ins = self.children(KUBELET_DROP_INS.as_ref())?;
        // The drop-in with which etcdsnap keeps the kubelet stopped is not a setting of the node.
        drop_ins.retain(|path| !path.to_string_lossy().contains("etcdsnap"));
        for path in KUBELET_FLAGS.map(PathBuf::from).into_iter().chain(drop_ins) {
            if !self.metadata(&path, Need::IfPresent)?.is_some_and(|it| it.is_file()) {
                continue;
            }
            let words = settings::words(&self.read(&path)?);
            // The kubelet's packages install a file that sets nothing, which is skipped.
            if words.iter().any(|word| word != "KUBELET_EXTRA_ARGS") {
                self.add_path(&path, Need::Always)?;
            }
            settings::kubelet_config_paths(&words)
                .try_for_each(|named| self.add_tree(&normalize(named)))?;
        }
        Ok(())
    }

    /// Adds the configuration that the containers of a static Pod name in their flags, or mount
    /// from the node.
    fn add_pod_files(&mut self, pod: &Value) -> Result<(), Error> {
        let control_plane = settings::control_plane(pod);
        // The meaning of other programs' flags is unknown, so the files that they name may be
        // absent.
        let all_containers = Manifest::containers(pod);
        for (containers, need) in
            [(&control_plane, Need::Always), (&all_containers, Need::IfPresent)]
        {
            for container in containers {
                for path in settings::config_paths(container) {
                    self.add_with_references(path.as_ref(), Some(container), need)?;
                }
            }
        }

        // Some programs, such as a load balancer, find their configuration in a mount without a
        // flag.
        for container in &all_containers {
            for mounted in container.mounted().iter().map(|path| normalize(path)) {
                if !settings::may_be_config(container, &mounted) {
                    continue;
                }
                let is_config_dir = control_plane.is_empty()
                    && mounted.parent().is_some_and(|it| it.starts_with("/etc"));
                match self.metadata(&mounted, Need::IfPresent)? {
                    Some(found) if found.is_file() => self.add_path(&mounted, Need::Always)?,
                    Some(_) if is_config_dir && mounted != Path::new("/etc/kubernetes") => {
                        self.add_tree(&mounted)?
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Adds the file `first`, the files that it names, and so on. The paths are those of the
    /// `container`, or else of the node.
    fn add_with_references(
        &mut self,
        first: &Path,
        container: Option<&Manifest>,
        need: Need,
    ) -> Result<(), Error> {
        let (mut pending, mut seen) = (vec![first.to_owned()], BTreeSet::new());
        while let Some(named) = pending.pop() {
            let path = container.map_or(Some(named.clone()), |it| it.on_node(named.to_str()?));
            let Some(path) = path.map(|it| normalize(&it)).filter(|it| seen.insert(it.clone()))
            else {
                continue;
            };
            if need == Need::IfPresent
                && container.is_some_and(|it| !settings::may_be_config(it, &path))
            {
                continue;
            }
            self.add_path(&path, need)?;
            let document = document(self.files.get(&path).unwrap_or_default());
            pending.extend(
                settings::referenced_files(&document).iter().map(|it| resolve_from(&named, it)),
            );
        }
        Ok(())
    }

    /// Adds `top` and everything below it, except for hidden files, logs and data.
    fn add_tree(&mut self, top: &Path) -> Result<(), Error> {
        let mut pending = vec![top.to_owned()];
        while let Some(path) = pending.pop() {
            self.add_path(&path, Need::IfPresent)?;
            pending.extend(
                self.children(&path)?.into_iter().filter(|it| !settings::is_log_or_data(it)),
            );
        }
        Ok(())
    }

    /// Adds one path with the directories above it. A link is stored as a link if it leads to a
    /// file in the directories of Kubernetes. Any other link is stored as the file or directory
    /// that it leads to.
    fn add_path(&mut self, path: &Path, need: Need) -> Result<(), Error> {
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(()) };
        let Some(metadata) = self.metadata(path, need)? else { return Ok(()) };
        if self.files.0.contains_key(path) || !(metadata.is_file() || metadata.is_dir()) {
            return Ok(());
        }
        if self.files.0.len() >= MAX_ENTRIES {
            return Err(refusal(
                path,
                format!(
                    "the node has more than {MAX_ENTRIES} configuration files: move the unneeded files elsewhere"
                ),
            ));
        }
        self.add_path(parent, Need::Always)?;

        let link_text = self.real_path(parent).and_then(|it| fs::read_link(it.join(name))).ok();
        // Behind a linked directory, `..` leads to a different directory than it will after a
        // restore.
        let is_direct = self.real_path(parent).is_ok_and(|it| it == under_root(self.root, parent));
        let target = link_text
            .as_ref()
            .filter(|it| is_direct || !it.iter().any(|part| part == ".."))
            .and_then(|it| link_target(path, it));
        let content = match link_text.zip(target) {
            _ if metadata.is_dir() => Content::Directory,
            Some((link_text, target)) => {
                self.add_path(&target, Need::Always)?;
                Content::Link(link_text)
            }
            _ => Content::File(self.read(path)?),
        };
        let entry = Entry {
            content,
            mode: metadata.mode() & KEPT_MODE_BITS,
            uid: metadata.uid(),
            gid: metadata.gid(),
        };
        self.files.0.insert(path.to_owned(), entry);
        Ok(())
    }

    /// Reads a file, and counts its length towards the limit for all files.
    fn read(&mut self, path: &Path) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        self.real_path(path)
            .and_then(|real_path| {
                os::open_input(&real_path)?.take(self.remaining_bytes + 1).read_to_end(&mut bytes)
            })
            .map_err(IoError::at("read", &under_root(self.root, path)))?;
        self.remaining_bytes = self.remaining_bytes.checked_sub(bytes.len() as u64).ok_or_else(|| {
            refusal(
                path,
                format!(
                    "the node's configuration exceeds {} when this file is included: move the file elsewhere",
                    size(MAX_BYTES)
                ),
            )
        })?;
        Ok(bytes)
    }

    /// Returns the metadata of what `path` leads to, or `None` if it is absent and `need` allows
    /// that.
    fn metadata(&self, path: &Path, need: Need) -> Result<Option<Metadata>, IoError> {
        use io::ErrorKind::{InvalidFilename, NotADirectory, NotFound};
        match self.real_path(path).and_then(fs::symlink_metadata) {
            Err(error)
                if need == Need::IfPresent
                    && matches!(error.kind(), NotFound | NotADirectory | InvalidFilename) =>
            {
                Ok(None)
            }
            found => found.map(Some).map_err(IoError::at("read", &under_root(self.root, path))),
        }
    }

    /// Lists a directory, without hidden files such as those that a restore has set aside.
    fn children(&self, path: &Path) -> Result<Vec<PathBuf>, IoError> {
        if !self.metadata(path, Need::IfPresent)?.is_some_and(|it| it.is_dir()) {
            return Ok(Vec::new());
        }
        let list = || -> io::Result<Vec<PathBuf>> {
            fs::read_dir(self.real_path(path)?)?
                .map(|entry| Ok(path.join(entry?.file_name())))
                .collect()
        };
        let children = list().map_err(IoError::at("list", &under_root(self.root, path)))?;
        Ok(children.into_iter().filter(|it| !is_hidden(it)).collect())
    }

    /// Follows the links in `path` as the node would, and returns the local path. If the node is
    /// mounted into a container, an absolute link would otherwise lead out of `root`.
    fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        let parts = |path: &Path| Vec::from_iter(path.iter().rev().map(PathBuf::from));
        let (mut resolved, mut pending, mut links) = (PathBuf::from("/"), parts(path), 0);
        while let Some(part) = pending.pop() {
            let next = normalize(&resolved.join(part));
            match next.parent().and_then(|_| fs::read_link(under_root(self.root, &next)).ok()) {
                Some(_) if links == MAX_LINKS => {
                    return Err(io::Error::other("too many levels of symbolic links"));
                }
                Some(target) => {
                    links += 1;
                    pending.extend(parts(&target));
                }
                None => resolved = next,
            }
        }
        Ok(under_root(self.root, &resolved))
    }
}
