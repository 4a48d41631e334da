//! Where and how restored data dirs are written.

pub mod defaults;
pub mod kubeadm;
pub mod placed;
pub mod plans;
pub mod services;
