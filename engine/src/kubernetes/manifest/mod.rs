//! Reads static-pod manifests of etcd, such as those of kubeadm. Determines the member and its
//! directories on the node, and creates a copy for another data dir.
//!
//! `service` does the same for a systemd unit, an env file and the configuration file of etcd.
//!
//! Start reading at [`Manifest`]. This module interprets a manifest as the kubelet and etcd do. It
//! does not read files, and knows nothing about restores.

mod copy;
mod error;
mod pod;
mod service;
mod settings;
mod volumes;

pub use copy::{Change, Edited};
pub use error::Error;
pub use pod::Manifest;
pub(crate) use pod::image;
pub(crate) use service::{Copied, EnvFile, Kind, Machine, Service};
pub use volumes::Directory;
