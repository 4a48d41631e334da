//! The errors for manifests and for the settings of a service.

use crate::kubernetes::yaml;

/// The reason why a manifest cannot be used. Flags have etcd's names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file is neither YAML nor JSON.
    #[error(transparent)]
    Yaml(#[from] yaml::Error),
    /// The file is not the manifest of a Pod.
    #[error(
        "{}expected a Pod manifest, a systemd unit, an env file or an etcd configuration file",
        if found.is_empty() { String::new() } else { format!("kind is {found:?}, ") }
    )]
    Kind {
        /// Its `kind`; empty if it has none.
        found: String,
    },
    /// No container runs etcd.
    #[error("no container runs etcd")]
    NoEtcd,
    /// Several containers run etcd.
    #[error("{found} containers run etcd, expected one")]
    Several {
        /// The number of containers that run etcd.
        found: usize,
    },
    /// The container runs another program, which may start etcd with any flags.
    #[error("container \"etcd\" runs {found:?}, expected etcd itself with its flags")]
    Program {
        /// The program.
        found: String,
    },
    /// etcd reads its settings from another file.
    #[error("etcd reads its settings from {path:?} and ignores the flags in this manifest")]
    ConfigFile {
        /// The file.
        path: String,
    },
    /// etcd would create a new cluster at every start.
    #[error(
        "--force-new-cluster removes all other members at every start: remove the flag from the manifest"
    )]
    ForceNewCluster,
    /// The value contains a variable that the kubelet replaces, or comes from another object.
    #[error("{flag} is {value:?}, which only the kubelet can resolve")]
    FilledIn {
        /// The flag.
        flag: &'static str,
        /// The value, or its source.
        value: String,
    },
    /// The flag is missing, so etcd chooses a directory in the container.
    #[error("{flag} is missing, so etcd keeps its data in the container")]
    NoDirectory {
        /// The flag.
        flag: &'static str,
    },
    /// The directory is not on the node, or its volume has other files that etcd needs.
    #[error("{flag} {path:?}: {reason}")]
    Directory {
        /// The flag.
        flag: &'static str,
        /// The directory in the container.
        path: String,
        /// The problem.
        reason: String,
    },
    /// The text cannot be changed at this place, because the value comes through an alias or a
    /// merge key, or has an unusual format.
    #[error(
        "{place} cannot be changed: write its value as plain text, without anchors, aliases or merge keys"
    )]
    Unchangeable {
        /// The place, such as `spec.volumes.0.hostPath.path`.
        place: String,
    },
    /// The settings of a service cannot be used as they are.
    #[error("{problem}")]
    Service {
        /// What is wrong, and what to do.
        problem: String,
    },
    /// A file that the settings name cannot be read.
    #[error("this file refers to {}, which cannot be read: {}", path.display(),
        if problem.is_empty() { "put a copy of the referenced file in the same directory as this file" } else { problem })]
    Named {
        /// The file.
        path: std::path::PathBuf,
        /// The error of the system; empty if the file does not exist.
        problem: String,
    },
}
