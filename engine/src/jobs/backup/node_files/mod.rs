//! The files that a kubeadm node needs besides etcd's data: its PKI, manifests, kubeconfigs and
//! settings.
//!
//! `collect` reads them from a node, `pair` stores them in an encrypted tar (the *bundle*) beside a
//! backup, and `place` writes them to another machine. `fit` compares them with a store. They stay
//! in memory on their way. Start at [`NodeFiles`].

mod collect;
mod encrypted;
mod files;
mod fit;
#[cfg_attr(not(all(feature = "archives", feature = "zstd")), path = "without_tar.rs")]
mod packed;
mod pair;
mod place;
mod settings;

pub(super) use encrypted::missing_encryption_keys_note;
pub use files::NodeFiles;
pub(in crate::jobs) use fit::Keys;
pub use pair::Kept;
pub(super) use pair::{
    are_written, check, check_destination, has_node_files, reencrypt, save_bundle,
};
pub use place::{Change, Placement, Step};
