//! Decodes the Kubernetes objects that an API server stores in etcd.
//!
//! [`Object::decode`] decodes a value in any format of the API server, and returns the same JSON as
//! the API server. [`ObjectKey`] parses etcd keys. This module does not depend on etcd: keys and
//! values are just bytes.
//!
//! `view` prints objects like `kubectl get`.
//!
//! Start reading at [`Object`]. `docs/kubernetes.md` describes how objects are stored and shown.

mod cbor;
pub mod certs;
pub mod changes;
mod clean;
mod crd;
#[cfg(feature = "testkit")]
mod encode;
pub mod encryption;
mod envelope;
mod error;
pub(crate) mod flaw;
mod general;
mod json;
mod key;
mod managed;
mod node;
mod object;
mod openshift;
mod order;
mod part;
mod prefix;
mod protobuf;
pub mod rbac;
mod special;
mod system;
mod types;
pub mod view;

pub(crate) use crd::DEFINED_RESOURCE;
#[cfg(feature = "testkit")]
pub use encode::Version;
#[cfg(feature = "search")]
pub(crate) use envelope::is_compressed;
pub use envelope::{Encrypted, Stored};
pub use error::Error;
pub use key::ObjectKey;
pub(crate) use key::{PREFIX, default_prefix, with_group};
pub(crate) use managed::{have_same_managed_fields, managed_bytes};
pub use object::Object;
pub use part::Fields;
pub(crate) use prefix::{KeyContent, Prefixes};
#[cfg(feature = "search")]
pub(crate) use types::field_names;
