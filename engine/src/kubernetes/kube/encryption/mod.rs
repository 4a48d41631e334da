//! Decrypts objects that an API server encrypted.
//!
//! [`Configuration::parse`] reads the file that `--encryption-provider-config` refers to, and
//! [`Configuration::decrypt`] decrypts a value with it. The result is either the original value or
//! a [`Refused`], never wrong data.
//!
//! `identity`, `aescbc`, `aesgcm` and `secretbox` work offline. For a KMS provider, only its plugin
//! has the key; the error then contains the plugin and key id. Start reading at
//! [`Configuration::decrypt`].

mod audit;
mod cipher;
mod configuration;
mod decrypt;
mod fields;

pub use audit::{State, Storage, audit};
pub use configuration::{Configuration, ConfigurationError};
pub use decrypt::Refused;
