//! Recognises k3s and RKE2, which run etcd themselves, by the path of its data.

use std::path::Path;

/// A distribution of Kubernetes that runs etcd itself, which is k3s or RKE2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KubernetesDistribution {
    /// Its program, as a word for a shell.
    pub program: &'static str,
    /// The systemd unit of its servers, as a word for a shell.
    pub unit: &'static str,
    /// Its own data dir, which contains `server/db`, if an input names it.
    pub data_dir: Option<String>,
}

const K3S: KubernetesDistribution =
    KubernetesDistribution { program: "k3s", unit: "k3s", data_dir: None };
const RKE2: KubernetesDistribution =
    KubernetesDistribution { program: "rke2", unit: "rke2-server", data_dir: None };
/// Stands for either distribution if the files, which are the same for both, do not show which. A
/// shell refuses these words until the user has set the variables.
pub(super) const K3S_OR_RKE2: KubernetesDistribution = KubernetesDistribution {
    program: "\"${PROGRAM:?set it to k3s or rke2}\"",
    unit: "\"${UNIT:?set it to k3s or rke2-server}\"",
    data_dir: None,
};
/// The directory with etcd's data, below the data dir of the distribution.
pub(super) const DB_SUBDIR: &str = "/server/db";

impl KubernetesDistribution {
    /// Recognizes k3s or RKE2 by the `data-dir` in `text`, an etcd configuration file. Returns
    /// `None` unless that is an absolute path in their layout.
    pub(crate) fn from_etcd_config(text: &str) -> Option<Self> {
        let path = text.lines().find_map(|line| line.strip_prefix("data-dir:"))?;
        let path = path.trim().trim_matches(['"', '\'']);
        let has_k3s_layout = path.starts_with('/') && path.ends_with("/server/db/etcd");
        if has_k3s_layout { Self::from_db_path(path) } else { None }
    }

    /// Recognizes k3s or RKE2 by a path of the form `DATA_DIR/server/db...`, and returns `None` for
    /// any other path. If `DATA_DIR` is named after neither, the program and the unit are shell
    /// variables that the user must set.
    pub(crate) fn from_db_path(path: &str) -> Option<Self> {
        let (data_dir, _) = path.rsplit_once(DB_SUBDIR)?;
        let distribution = [K3S, RKE2]
            .into_iter()
            .find(|known| Path::new(data_dir).ends_with(known.program))
            .unwrap_or(K3S_OR_RKE2);
        Some(Self { data_dir: Some(data_dir.to_owned()), ..distribution })
    }
}
