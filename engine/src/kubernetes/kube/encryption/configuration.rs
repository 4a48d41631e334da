//! Parses the file that tells an API server how to encrypt objects.

use std::fmt;

use base64::{
    Engine as _, alphabet,
    engine::general_purpose::{GeneralPurpose, PAD},
};

use super::{cipher::Cipher, fields::Field};
use crate::kubernetes::yaml;

/// Decodes base64 as Go does, which ignores the surplus bits of the last character.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// An API server's `EncryptionConfiguration`.
#[derive(Clone, Debug)]
pub struct Configuration {
    rules: Vec<Rule>,
}

/// The providers for some resources. The first provider is used for writing, and all of them for
/// reading.
#[derive(Clone, Debug)]
struct Rule {
    resources: Vec<Pattern>,
    providers: Vec<Provider>,
}

/// A resource with its group; `*` matches any.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Pattern {
    resource: String,
    group: String,
}

/// One way to encrypt and decrypt objects.
#[derive(Clone, Debug)]
pub(super) enum Provider {
    /// Stores objects unencrypted.
    Identity,
    /// Encrypts with the first of these keys, and decrypts with any of them.
    Keys(Cipher, Vec<Key>),
    /// Uses the plugin with this name to encrypt the keys. `version` is `v1` or `v2`.
    Kms { name: String, version: String },
}

/// A key of a provider. Encrypted values refer to it by its name.
#[derive(Clone)]
pub(super) struct Key {
    pub(super) name: String,
    pub(super) secret: Vec<u8>,
}

/// Omits the secret.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The reason why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigurationError {
    /// The file is neither YAML nor JSON.
    #[error(transparent)]
    Yaml(#[from] yaml::Error),
    /// The file contains another kind of object.
    #[error("kind is {found:?}, expected EncryptionConfiguration")]
    Kind {
        /// The file's `kind`; empty if it has none.
        found: String,
    },
    /// A field has an invalid value.
    #[error("{place}: expected {expected}")]
    Field {
        /// The field, such as `resources[0].providers[1].aescbc.keys[0].secret`.
        place: String,
        /// The expected value.
        expected: &'static str,
    },
}

impl Configuration {
    /// Parses a configuration in YAML or JSON: `apiserver.config.k8s.io/v1`, or the
    /// `EncryptionConfig` of Kubernetes before 1.13.
    ///
    /// # Errors
    /// If an API server would reject the file. No error contains a key.
    pub fn parse(text: &str) -> Result<Self, ConfigurationError> {
        let value = yaml::read(text)?;
        let file = Field { value: &value, place: String::new() };
        let kind = file.get("kind").value.as_str().unwrap_or_default();
        if !matches!(kind, "EncryptionConfiguration" | "EncryptionConfig") {
            return Err(ConfigurationError::Kind { found: kind.to_owned() });
        }
        let rules = file.get("resources").entries()?;
        Ok(Self { rules: rules.iter().map(parse_rule).collect::<Result<_, _>>()? })
    }

    /// Returns the providers that an API server uses for a resource, in order: those of the rules
    /// for this resource, or else for its group, or else for everything. Returns none if no rule
    /// matches; objects are then stored unencrypted.
    pub(super) fn providers(&self, group: &str, resource: &str) -> Vec<&Provider> {
        let patterns = [(resource, group), ("*", group), ("*", "*")];
        let providers_for = |(resource, group): (&str, &str)| -> Vec<&Provider> {
            let fits = |pattern: &Pattern| pattern.resource == resource && pattern.group == group;
            let rules = self.rules.iter().filter(|rule| rule.resources.iter().any(fits));
            rules.flat_map(|rule| &rule.providers).collect()
        };
        patterns.into_iter().map(providers_for).find(|found| !found.is_empty()).unwrap_or_default()
    }

    /// Returns the providers of all rules.
    pub(super) fn all_providers(&self) -> impl Iterator<Item = &Provider> {
        self.rules.iter().flat_map(|rule| &rule.providers)
    }
}

/// Parses `RESOURCE.GROUP`. Without a dot, the resource is in the core group.
fn parse_pattern(field: &Field<'_>) -> Result<Pattern, ConfigurationError> {
    let text = field.text()?;
    let (resource, group) = text.split_once('.').unwrap_or((text, ""));
    Ok(Pattern { resource: resource.to_owned(), group: group.to_owned() })
}

fn parse_rule(rule: &Field<'_>) -> Result<Rule, ConfigurationError> {
    Ok(Rule {
        resources: rule
            .get("resources")
            .entries()?
            .iter()
            .map(parse_pattern)
            .collect::<Result<_, _>>()?,
        providers: rule
            .get("providers")
            .entries()?
            .iter()
            .map(parse_provider)
            .collect::<Result<_, _>>()?,
    })
}

/// Parses an entry of `providers`, which must name exactly one kind of provider.
fn parse_provider(provider: &Field<'_>) -> Result<Provider, ConfigurationError> {
    let (identity, kms) = (provider.get("identity"), provider.get("kms"));
    let ciphers = Cipher::ALL.map(|cipher| (cipher, provider.get(cipher.name())));
    let ciphers: Vec<_> = ciphers.iter().filter(|(_, field)| field.is_present()).collect();
    match (identity.is_present(), kms.is_present(), ciphers.as_slice()) {
        (true, false, []) => Ok(Provider::Identity),
        (false, true, []) => Ok(Provider::Kms {
            name: kms.get("name").text()?.to_owned(),
            version: kms.get("apiVersion").text().unwrap_or("v1").to_owned(),
        }),
        (false, false, [(cipher, field)]) => {
            let keys = field.get("keys").entries()?;
            let keys =
                keys.iter().map(|field| parse_key(*cipher, field)).collect::<Result<_, _>>()?;
            Ok(Provider::Keys(*cipher, keys))
        }
        _ => Err(provider.wrong("one of identity, aescbc, aesgcm, secretbox, kms")),
    }
}

/// Parses an entry of `keys`, and checks that its length fits `cipher`.
fn parse_key(cipher: Cipher, field: &Field<'_>) -> Result<Key, ConfigurationError> {
    let name = field.get("name").text()?.to_owned();
    let field = field.get("secret");
    // Go skips line ends, such as the one after `secret: |`.
    let text = field.text()?.replace(['\r', '\n'], "");
    let secret = BASE64.decode(text).map_err(|_| field.wrong("a key in base64"))?;
    if !cipher.key_bytes().contains(&secret.len()) {
        return Err(field.wrong(match cipher {
            Cipher::Secretbox => "a key of 32 bytes",
            Cipher::AesCbc | Cipher::AesGcm => "a key of 16, 24 or 32 bytes",
        }));
    }
    Ok(Key { name, secret })
}
