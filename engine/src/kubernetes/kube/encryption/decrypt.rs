//! Decrypts a value, or explains why that is not possible.

use super::{
    cipher::{Cipher, DecryptFailure},
    configuration::{Configuration, Key, Provider},
};
use crate::kubernetes::kube::Encrypted;

/// Describes why a value cannot be decrypted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// Only a KMS plugin has the key.
    #[error("encrypted by KMS {version} plugin {plugin:?}, key id {}: only the plugin can decrypt this value", key_id.as_deref().unwrap_or("unknown"))]
    Kms {
        /// The version of the KMS API, `v1` or `v2`.
        version: String,
        /// The name of the plugin in the configuration.
        plugin: String,
        /// The plugin's id of its key. KMS v1 does not store it.
        key_id: Option<String>,
    },
    /// The configuration has no key for this provider.
    #[error(
        "encrypted by {provider}, but the encryption configuration contains no key for that provider"
    )]
    NoProvider {
        /// The provider of the value.
        provider: String,
    },
    /// The configuration has only other keys for this provider.
    #[error(
        "encrypted by {provider} with key {key:?}, which is missing from the encryption configuration"
    )]
    NoKey {
        /// The provider of the value.
        provider: String,
        /// The name of the key.
        key: String,
    },
    /// The configuration has a different key with this name.
    #[error(
        "key {key:?} in the encryption configuration is not the key that encrypted the object ({provider})"
    )]
    WrongKey {
        /// The provider of the value.
        provider: String,
        /// The name of the key.
        key: String,
    },
    /// The key is right, but the value was changed after it was encrypted.
    #[error(
        "changed after it was encrypted ({provider}, key {key:?}) or copied from another etcd key"
    )]
    Changed {
        /// The provider of the value.
        provider: String,
        /// The name of the key.
        key: String,
    },
    /// The configuration does not name the KMS plugin for the value's resource.
    #[error(
        "encrypted by KMS {version} plugin {plugin:?}, which is not listed for this resource in the encryption configuration"
    )]
    NoPlugin {
        /// The version of the KMS API, `v1` or `v2`.
        version: String,
        /// The name of the plugin in the value.
        plugin: String,
    },
}

impl Configuration {
    /// Decrypts the value that is stored at `etcd_key`. Tries the providers for `group` and
    /// `resource` first, then the keys of all other rules.
    ///
    /// # Errors
    /// If no key of the configuration can decrypt the value.
    pub fn decrypt(
        &self,
        (group, resource): (&str, &str),
        etcd_key: &[u8],
        value: &Encrypted<'_>,
    ) -> Result<Vec<u8>, Refused> {
        let resource_providers = self.providers(group, resource);
        try_keys(resource_providers, etcd_key, value)
            .or_else(|_| try_keys(self.all_providers(), etcd_key, value))
            .map(|decrypted| decrypted.plain)
    }
}

/// A decrypted value.
pub(super) struct Decrypted {
    pub(super) plain: Vec<u8>,
    /// Whether the API server currently encrypts with this key, which is the first key of the first
    /// provider.
    pub(super) is_current: bool,
}

/// Tries all keys with the name that the value has, in order. Several keys may have the same name.
/// If none succeeds, a key that is right but finds the value changed takes precedence in the error
/// over a wrong key.
pub(super) fn try_keys<'p>(
    providers: impl IntoIterator<Item = &'p Provider>,
    etcd_key: &[u8],
    value: &Encrypted<'_>,
) -> Result<Decrypted, Refused> {
    let provider = value.provider.to_owned();
    if value.provider == "kms" {
        let (version, plugin) = (value.version.to_owned(), value.key.to_owned());
        return Err(Refused::Kms { version, plugin, key_id: key_id(value) });
    }

    let mut refused = Refused::NoProvider { provider: provider.clone() };
    for (provider_index, cipher, keys) in providers.into_iter().enumerate().filter_map(with_keys) {
        if cipher.name() != value.provider || value.version != "v1" {
            continue;
        }
        for (key_index, key) in keys.iter().enumerate() {
            let Some(ciphertext) = value.encrypted_with(&key.name) else { continue };
            let (provider, name) = (provider.clone(), key.name.clone());
            match cipher.decrypt(&key.secret, etcd_key, ciphertext) {
                Ok(plain) => {
                    return Ok(Decrypted {
                        plain,
                        is_current: provider_index == 0 && key_index == 0,
                    });
                }
                Err(DecryptFailure::Changed) => refused = Refused::Changed { provider, key: name },
                Err(DecryptFailure::WrongKey) if matches!(refused, Refused::Changed { .. }) => {}
                Err(DecryptFailure::WrongKey) => {
                    refused = Refused::WrongKey { provider, key: name }
                }
            }
        }
        if matches!(refused, Refused::NoProvider { .. }) {
            refused = Refused::NoKey { provider: provider.clone(), key: value.key.to_owned() };
        }
    }
    Err(refused)
}

/// Returns the index, the cipher and the keys of a provider that has its keys in the configuration.
fn with_keys((provider_index, provider): (usize, &Provider)) -> Option<(usize, Cipher, &[Key])> {
    match provider {
        Provider::Keys(cipher, keys) => Some((provider_index, *cipher, keys)),
        Provider::Identity | Provider::Kms { .. } => None,
    }
}

/// The fields besides the ciphertext in `EncryptedObject` of `k8s.io/kms`: the id of the plugin's
/// key, which encrypted the key of this object.
#[derive(Clone, PartialEq, prost::Message)]
struct EncryptedObject {
    #[prost(string, tag = "2")]
    key_id: String,
}

/// Returns the id of the plugin's key. KMS v1 does not store it.
pub(super) fn key_id(value: &Encrypted<'_>) -> Option<String> {
    if value.version != "v2" {
        return None;
    }
    let object: EncryptedObject = prost::Message::decode(value.ciphertext).ok()?;
    Some(object.key_id).filter(|id| !id.is_empty())
}
