//! Reads a node's settings from the node files of a backup, and checks that the node's CA and keys
//! match its next data.

use std::{
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use super::{Kubelet, Node};
use crate::{
    base::{edited, finding::Finding, progress::Progress},
    error::{Error, Hint},
    jobs::{
        Input,
        backup::node_files::{Keys, NodeFiles},
        recovery::restore_nodes::{launcher::Launcher, refused},
    },
    keyspace::mvcc::View,
};

impl Node {
    /// Reads the settings in `files`, before any is written. etcd's directories must lie below
    /// `/var/lib/etcd` or an `allowed` path.
    ///
    /// # Errors
    /// If not exactly one manifest runs etcd, its settings cannot be followed, or it names other
    /// directories.
    pub fn in_files(files: &Arc<NodeFiles>, allowed: &[PathBuf]) -> Result<Self, Error> {
        let text = |path: &Path| files.get(path).map(edited::lossy_text);
        let mut kubelet = Kubelet::configured(&text, None);
        for path in files.manifests() {
            kubelet.add_text(path, &text(path).unwrap_or_default());
        }
        let file = files.etcd_manifest().map_err(|why| refused(why).hint(Hint::FilesOnly))?;
        let launcher = Launcher::of_pod(file, text(file).unwrap_or_default())?;
        let mut node = Self::read(file, &launcher)?;

        let is_allowed = |path: &Path| {
            !path.components().any(|part| part == Component::ParentDir)
                && (path.starts_with("/var/lib/etcd")
                    || allowed.iter().any(|it| it.has_root() && path.starts_with(it)))
        };
        if let Some(other) = node.wal_dir.iter().chain([&node.data_dir]).find(|it| !is_allowed(it))
        {
            let message = "the certificate and configuration bundle would make etcd store its data at this path, which is outside /var/lib/etcd";
            return Err(refused(message).at(other).hint(Hint::AllowPath));
        }

        kubelet.etcd = kubelet.others.extract_if(.., |pod| pod.file == file).next();
        node.add_kubelet(kubelet);
        Ok(Self { files: Some(Arc::clone(files)), ..node })
    }

    /// Compares the CA and the keys of the node's API server, if it has one, with a `view` of
    /// `input`.
    pub(super) fn compare_keys(
        &self,
        input: &Input,
        view: &View<'_>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        let manifests = self.kubelet.iter().flat_map(|it| &it.clients).map(|pod| &pod.file);
        let keys =
            self.files.as_deref().map_or_else(|| Keys::on_machine(manifests), Keys::in_files);
        keys.map_or(Ok(Vec::new()), |keys| keys.compare_view(input, view, progress))
    }
}
