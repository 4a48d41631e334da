//! Takes the files of a node.

use std::{
    collections::BTreeSet,
    fs::{self, Metadata},
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::{
    files::{
        Content, Entry, MOST_BYTES, MOST_ENTRIES, MOST_LINKS, NodeFiles, below, beside, is_hidden,
        link_target, normal, refused,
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
    /// Takes the files of the kubeadm node whose file system lies at `root`.
    ///
    /// # Errors
    /// If it is no control plane node, or a file is missing, unreadable or too large.
    pub fn collect(root: &Path) -> Result<Self, Error> {
        let mut node = Collector { root, files: Self::default(), left_bytes: MOST_BYTES };
        node.kubelet()?;
        node.tree("/etc/kubernetes/pki".as_ref())?;
        for path in node.children("/etc/kubernetes".as_ref())? {
            if path.extension().is_some_and(|it| it == "conf") {
                node.with_named(&path, None, Need::IfThere)?;
            }
        }
        let config = document(node.files.get(KUBELET_CONFIG.as_ref()).unwrap_or_default());
        for path in node.children(&settings::manifest_dir(&config))? {
            node.take(&path, Need::IfThere)?;
        }
        node.files.pods().iter().try_for_each(|pod| node.pod(pod))?;
        node.files.validate().map_err(|why| {
            refused(root, format!("this is not a complete kubeadm control plane node: {why}"))
        })?;
        Ok(node.files)
    }
}

/// Whether a file may be absent. One that is there must be readable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    Always,
    IfThere,
}

struct Collector<'r> {
    root: &'r Path,
    files: NodeFiles,
    left_bytes: u64,
}

impl Collector<'_> {
    fn kubelet(&mut self) -> Result<(), Error> {
        self.with_named(KUBELET_CONFIG.as_ref(), None, Need::Always)?;
        self.with_named(KUBELET_CONF.as_ref(), None, Need::Always)?;
        self.take("/var/lib/kubelet/instance-config.yaml".as_ref(), Need::IfThere)?;
        self.tree("/var/lib/kubelet/pki".as_ref())?;
        let mut drop_ins = self.children(KUBELET_DROP_INS.as_ref())?;
        // The hold of a stopped node is no setting.
        drop_ins.retain(|path| !path.to_string_lossy().contains("etcdsnap"));
        for path in KUBELET_FLAGS.map(PathBuf::from).into_iter().chain(drop_ins) {
            if !self.find(&path, Need::IfThere)?.is_some_and(|it| it.is_file()) {
                continue;
            }
            let words = settings::words(&self.read(&path)?);
            // The packages bring a file that sets nothing.
            if words.iter().any(|word| word != "KUBELET_EXTRA_ARGS") {
                self.take(&path, Need::Always)?;
            }
            settings::in_kubelet_flags(&words).try_for_each(|named| self.tree(&normal(named)))?;
        }
        Ok(())
    }

    fn pod(&mut self, pod: &Value) -> Result<(), Error> {
        let own = settings::control_plane(pod);
        // What the flags of other programs mean is unknown.
        let others = Manifest::containers(pod);
        for (containers, need) in [(&own, Need::Always), (&others, Need::IfThere)] {
            for container in containers {
                for path in settings::flagged(container) {
                    self.with_named(path.as_ref(), Some(container), need)?;
                }
            }
        }
        // A load balancer, for one, finds its configuration without a flag.
        for container in &others {
            for mounted in container.mounted().iter().map(|path| normal(path)) {
                if !settings::may_configure(container, &mounted) {
                    continue;
                }
                let is_of_program =
                    own.is_empty() && mounted.parent().is_some_and(|it| it.starts_with("/etc"));
                match self.find(&mounted, Need::IfThere)? {
                    Some(found) if found.is_file() => self.take(&mounted, Need::Always)?,
                    Some(_) if is_of_program && mounted != Path::new("/etc/kubernetes") => {
                        self.tree(&mounted)?
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Takes a file, the files that it names, and so on. The paths are those of the `container`, or else of the node.
    fn with_named(
        &mut self,
        first: &Path,
        container: Option<&Manifest>,
        need: Need,
    ) -> Result<(), Error> {
        let (mut pending, mut seen) = (vec![first.to_owned()], BTreeSet::new());
        while let Some(named) = pending.pop() {
            let path = container.map_or(Some(named.clone()), |it| it.on_node(named.to_str()?));
            let Some(path) = path.map(|it| normal(&it)).filter(|it| seen.insert(it.clone())) else {
                continue;
            };
            if need == Need::IfThere
                && container.is_some_and(|it| !settings::may_configure(it, &path))
            {
                continue;
            }
            self.take(&path, need)?;
            let document = document(self.files.get(&path).unwrap_or_default());
            pending.extend(settings::in_document(&document).iter().map(|it| beside(&named, it)));
        }
        Ok(())
    }

    /// Takes all that lies at or below `top`.
    fn tree(&mut self, top: &Path) -> Result<(), Error> {
        let mut pending = vec![top.to_owned()];
        while let Some(path) = pending.pop() {
            self.take(&path, Need::IfThere)?;
            pending.extend(
                self.children(&path)?.into_iter().filter(|it| !settings::is_log_or_data(it)),
            );
        }
        Ok(())
    }

    /// Takes one path with the directories above it. A link stays one if it leads to a file of Kubernetes; any other becomes
    /// what it leads to.
    fn take(&mut self, path: &Path, need: Need) -> Result<(), Error> {
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(()) };
        let Some(found) = self.find(path, need)? else { return Ok(()) };
        if self.files.0.contains_key(path) || !(found.is_file() || found.is_dir()) {
            return Ok(());
        }
        if self.files.0.len() >= MOST_ENTRIES {
            return Err(refused(
                path,
                format!(
                    "the node has more than {MOST_ENTRIES} configuration files: move the unneeded files elsewhere"
                ),
            ));
        }
        self.take(parent, Need::Always)?;
        let written = self.real(parent).and_then(|it| fs::read_link(it.join(name))).ok();
        // Behind a linked directory, `..` means another one than it will after a restore.
        let is_direct = self.real(parent).is_ok_and(|it| it == below(self.root, parent));
        let target = written
            .as_ref()
            .filter(|it| is_direct || !it.iter().any(|part| part == ".."))
            .and_then(|it| link_target(path, it));
        let content = match written.zip(target) {
            _ if found.is_dir() => Content::Directory,
            Some((written, target)) => {
                self.take(&target, Need::Always)?;
                Content::Link(written)
            }
            _ => Content::File(self.read(path)?),
        };
        let entry =
            Entry { content, mode: found.mode() & 0o1777, uid: found.uid(), gid: found.gid() };
        self.files.0.insert(path.to_owned(), entry);
        Ok(())
    }

    fn read(&mut self, path: &Path) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        self.real(path)
            .and_then(|real| {
                os::open_input(&real)?.take(self.left_bytes + 1).read_to_end(&mut bytes)
            })
            .map_err(IoError::at("read", &below(self.root, path)))?;
        self.left_bytes = self.left_bytes.checked_sub(bytes.len() as u64).ok_or_else(|| {
            refused(
                path,
                format!(
                    "the node's configuration exceeds {} when this file is included: move the file elsewhere",
                    size(MOST_BYTES)
                ),
            )
        })?;
        Ok(bytes)
    }

    fn find(&self, path: &Path, need: Need) -> Result<Option<Metadata>, IoError> {
        use io::ErrorKind::{InvalidFilename, NotADirectory, NotFound};
        match self.real(path).and_then(fs::symlink_metadata) {
            Err(error)
                if need == Need::IfThere
                    && matches!(error.kind(), NotFound | NotADirectory | InvalidFilename) =>
            {
                Ok(None)
            }
            found => found.map(Some).map_err(IoError::at("read", &below(self.root, path))),
        }
    }

    /// What is in a directory, without hidden files such as those that a restore has set aside.
    fn children(&self, path: &Path) -> Result<Vec<PathBuf>, IoError> {
        if !self.find(path, Need::IfThere)?.is_some_and(|it| it.is_dir()) {
            return Ok(Vec::new());
        }
        let list = || -> io::Result<Vec<PathBuf>> {
            fs::read_dir(self.real(path)?)?.map(|entry| Ok(path.join(entry?.file_name()))).collect()
        };
        let all = list().map_err(IoError::at("list", &below(self.root, path)))?;
        Ok(all.into_iter().filter(|it| !is_hidden(it)).collect())
    }

    /// Follows the links in `path` as the node would. In a container, an absolute one would otherwise leave the root.
    fn real(&self, path: &Path) -> io::Result<PathBuf> {
        let parts = |path: &Path| Vec::from_iter(path.iter().rev().map(PathBuf::from));
        let (mut done, mut pending, mut links) = (PathBuf::from("/"), parts(path), 0);
        while let Some(part) = pending.pop() {
            let next = normal(&done.join(part));
            match next.parent().and_then(|_| fs::read_link(below(self.root, &next)).ok()) {
                Some(_) if links == MOST_LINKS => {
                    return Err(io::Error::other("too many levels of symbolic links"));
                }
                Some(target) => {
                    links += 1;
                    pending.extend(parts(&target));
                }
                None => done = next,
            }
        }
        Ok(below(self.root, &done))
    }
}
