//! Writes YAML like `kubectl get -o yaml`.
//!
//! kubectl uses `sigs.k8s.io/yaml`. No crate has the same rules for quotes, folded lines and the
//! order of keys. Start reading at [`write()`].

mod order;
mod plain;
mod scalar;
mod write;

pub(crate) use write::write_stored;
pub use write::{Place, write, yaml_document};
