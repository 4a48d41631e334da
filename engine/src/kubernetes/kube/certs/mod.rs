//! Finds certificates in stored objects, and determines their signers and users.
//!
//! [`Certificates::add`] searches all text of an object for PEM and DER, including base64-encoded
//! data as in kubeconfigs. Private keys are skipped and never stored. Start reading at
//! [`Certificates`].

mod certificate;
mod chain;
mod collect;
mod find;
mod signers;
mod uses;

pub(crate) use certificate::in_pem;
pub use certificate::{Certificate, Validity};
pub use collect::Certificates;
pub use find::may_hold;
pub use signers::Signer;
