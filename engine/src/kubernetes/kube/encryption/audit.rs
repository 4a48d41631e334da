//! Determines how a value is stored, and whether that matches a configuration.

use serde::Serialize;

use super::{
    configuration::{Configuration, Provider},
    decrypt::{Refused, key_id, try_keys},
};
use crate::kubernetes::kube::Encrypted;

/// Describes how a value is encrypted in etcd.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Storage {
    /// The provider: `aescbc`, `aesgcm`, `secretbox` or `kms`, or `identity` if the value is not
    /// encrypted.
    pub provider: String,
    /// The name of the key, or of the KMS plugin.
    pub key: Option<String>,
    /// The KMS plugin's id of its key, if the value contains it.
    pub key_id: Option<String>,
    /// Whether the value matches the configuration; `None` without one.
    pub state: Option<State>,
    /// Why the configuration cannot decrypt the value.
    pub reason: Option<String>,
}

/// Says whether a stored value matches the encryption configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum State {
    /// The API server would store the value in the same way today.
    Current,
    /// The API server can read the value, but would now store it with another key or provider, or
    /// without encryption.
    Outdated,
    /// The API server cannot read the value.
    Closed,
    /// The API server would use the same KMS plugin today. Only the plugin knows whether it can
    /// decrypt the value.
    Unknown,
}

/// Determines how the value at `etcd_key` is stored. `encrypted` is `None` if it is not encrypted.
/// `group` and `resource` select the providers of the configuration.
pub fn audit(
    configuration: Option<&Configuration>,
    (group, resource): (&str, &str),
    etcd_key: &[u8],
    encrypted: Option<&Encrypted<'_>>,
) -> Storage {
    let verdict = configuration.map(|configuration| {
        let providers = configuration.providers(group, resource);
        match encrypted {
            Some(value) => encrypted_state(&providers, etcd_key, value),
            None => (plain_state(&providers), None),
        }
    });
    let (state, refused) = verdict.unzip();
    Storage {
        provider: encrypted.map_or("identity", |value| value.provider).to_owned(),
        key: encrypted.map(|value| value.key.to_owned()),
        key_id: encrypted.filter(|value| value.provider == "kms").and_then(key_id),
        state,
        reason: refused.flatten().map(|refused| refused.to_string()),
    }
}

/// Returns the state of an unencrypted value. An API server writes with the first of its
/// `providers`, and can read such a value if there are none or if one is `identity`.
fn plain_state(providers: &[&Provider]) -> State {
    match providers {
        [] | [Provider::Identity, ..] => State::Current,
        _ if providers.iter().any(|provider| matches!(provider, Provider::Identity)) => {
            State::Outdated
        }
        _ => State::Closed,
    }
}

/// Returns the state of an encrypted value, and the reason if it cannot be decrypted. A KMS value
/// is judged only by the position of its plugin among the `providers`.
fn encrypted_state(
    providers: &[&Provider],
    etcd_key: &[u8],
    value: &Encrypted<'_>,
) -> (State, Option<Refused>) {
    let is_same_plugin = |provider: &&Provider| match provider {
        Provider::Kms { name, version } => {
            version == value.version && value.encrypted_with(name).is_some()
        }
        Provider::Identity | Provider::Keys(..) => false,
    };
    match try_keys(providers.iter().copied(), etcd_key, value) {
        Ok(decrypted) if decrypted.is_current => (State::Current, None),
        Ok(_) => (State::Outdated, None),
        Err(refused @ Refused::Kms { .. }) => match providers.iter().position(is_same_plugin) {
            Some(0) => (State::Unknown, Some(refused)),
            Some(_) => (State::Outdated, Some(refused)),
            None => {
                let (version, plugin) = (value.version.to_owned(), value.key.to_owned());
                (State::Closed, Some(Refused::NoPlugin { version, plugin }))
            }
        },
        Err(refused) => (State::Closed, Some(refused)),
    }
}
