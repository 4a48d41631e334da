//! Checks that the CA and the encryption keys of a node are those of a store.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::{
    NodeFiles,
    encrypted::value_start,
    settings::{self, ApiSettings},
};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::{edited, progress::Progress},
    error::Error,
    input::member,
    jobs::{Input, ask},
    keyspace::mvcc::{ValueEncoding, View},
    kubernetes::kube::{
        Encrypted, Object, ObjectKey,
        certs::in_pem,
        encryption::{Configuration, State, audit},
    },
};

/// The ConfigMaps of `kube-system` with the cluster's CA, and their fields. The second also keeps
/// each CA that was ever used.
const CA_CONFIG_MAPS: [(&str, &str); 2] =
    [("kube-root-ca.crt", "ca.crt"), ("extension-apiserver-authentication", "client-ca-file")];

/// The key prefix, the CAs and the encryption keys of an API server, which must match its store.
pub(in crate::jobs) struct Keys {
    prefix: String,
    /// The public keys of the CAs. A renewed CA has another certificate, but the same key.
    authorities: Vec<Vec<u8>>,
    /// The encryption configuration, or why there is none.
    encryption: Result<Configuration, String>,
}

impl NodeFiles {
    /// Compares the CA and the encryption configuration with the store at `path`. A mismatch is
    /// damage, and what cannot be checked is a warning.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn compare(
        &self,
        path: &Path,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        let Some(keys) = Keys::in_files(self) else { return Ok(Vec::new()) };
        Ok(ask(path, &reading.without_hash_check().accepting_loss(), progress, |input| {
            keys.compare(input, None, progress)
        })?
        .answer)
    }
}

impl Keys {
    /// Reads the keys from `files`. Returns `None` if no manifest in them runs an API server.
    pub fn in_files(files: &NodeFiles) -> Option<Self> {
        Self::load(&files.pods(), |path| files.get(path).map(<[u8]>::to_vec))
    }

    /// Reads the keys that these `manifests` name from this machine. Returns `None` if none of them
    /// runs an API server.
    pub fn on_machine<'m>(manifests: impl Iterator<Item = &'m PathBuf>) -> Option<Self> {
        let pods =
            manifests.map(|path| settings::document(&edited::read_bytes(path).unwrap_or_default()));
        Self::load(&Vec::from_iter(pods), |path| edited::read_bytes(path).ok())
    }

    /// Loads the keys that the API server and the controller manager among `pods` name. `read`
    /// returns the content of a file on the node.
    fn load(pods: &[Value], read: impl Fn(&Path) -> Option<Vec<u8>>) -> Option<Self> {
        let ApiSettings { prefix, authorities, encryption } = settings::api_settings(pods)?;
        let parse = |path: PathBuf| {
            let bytes = read(&path).ok_or_else(|| format!("{path:?} cannot be read"))?;
            Configuration::parse(&edited::lossy_text(&bytes))
                .map_err(|why| format!("{path:?} is not valid: {why}"))
        };
        let authorities =
            authorities.iter().filter_map(|path| Some(edited::lossy_text(&read(path)?)));
        Some(Self {
            prefix,
            authorities: authorities.flat_map(|text| in_pem(&text)).map(|(_, key)| key).collect(),
            encryption: encryption
                .map_or(Err("the API server has no encryption configuration".to_owned()), parse),
        })
    }

    /// Compares the keys with the store at `revision`. A mismatch is damage, and what cannot be
    /// checked is a warning.
    pub fn compare(
        &self,
        input: &Input,
        revision: Option<i64>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        self.compare_view(input, &input.view(revision, progress)?, progress)
    }

    /// Like [`Keys::compare`], for a `view` of `input` that is already built.
    pub fn compare_view(
        &self,
        input: &Input,
        view: &View<'_>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        let ca_finding = self.check_authority(input, view)?;
        Ok(ca_finding.into_iter().chain(self.check_objects(input, view, progress)?).collect())
    }

    /// Compares the node's CAs with those in the first of [`CA_CONFIG_MAPS`] that can be read.
    /// Returns a warning if none can.
    fn check_authority(&self, input: &Input, view: &View<'_>) -> Result<Option<Finding>, Error> {
        for (name, field) in CA_CONFIG_MAPS {
            let key = format!("{}/configmaps/kube-system/{name}", self.prefix);
            let Some(record) = view.get(key.as_bytes())? else { continue };
            let value = input.values().get(record.kv.value)?;
            let decrypted = Encrypted::parse(&value).and_then(|value| {
                self.encryption
                    .as_ref()
                    .ok()?
                    .decrypt(("", "configmaps"), key.as_bytes(), &value)
                    .ok()
            });
            let Ok(object) = Object::decode(decrypted.as_deref().unwrap_or(&value)) else {
                continue;
            };

            let published = in_pem(object.json()["data"][field].as_str().unwrap_or_default());
            let Some((last, _)) = published.last() else { continue };
            let message = format!(
                "the node's CA belongs to another cluster: ConfigMap {name} contains the CA {:?}, valid from {}",
                last.subject, last.not_before
            );
            let fits = published.iter().any(|(_, key)| self.authorities.contains(key));
            return Ok((!fits).then(|| Finding::damage(Code::NodeAuthority, Place::File, message)));
        }
        let message = format!(
            "the node's CA was not checked: no readable ConfigMap under {:?} contains a CA",
            self.prefix
        );
        Ok(Some(Finding::warning(Code::NodeAuthority, Place::File, message)))
    }

    /// Checks that the API server could read every object with these encryption keys. Objects that
    /// fail for the same reason share one finding.
    fn check_objects(
        &self,
        input: &Input,
        view: &View<'_>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        const MAX_REASONS: usize = 20;
        let (encoding, mut records) = (ValueEncoding::of(&input.db()?), Vec::new());
        for key in view.keys(self.prefix.as_bytes()) {
            let record = view.get(key)?.map(|record| record.kv);
            records.extend(record.filter(|kv| {
                value_start(input, encoding, kv.value)
                    .is_none_or(|it| Encrypted::parse(it).is_some())
                    || self.refuses_plain(key)
            }));
        }
        let reasons = input.values().map_records_with_values(&records, progress, |kv| {
            self.decryption_problem(kv.key, kv.value)
        })?;

        let mut by_reason = BTreeMap::new();
        for (reason, kv) in reasons.into_iter().zip(&records) {
            if let Some(reason) = reason {
                by_reason.entry(reason).or_insert((0, kv.key)).0 += 1;
            }
        }
        let findings = by_reason.into_iter().take(MAX_REASONS).map(|(reason, (count, first))| {
            let objects = format!(
                "{}, such as {}",
                counted(count, "object", "objects"),
                first.escape_ascii()
            );
            match reason {
                Undecrypted::Closed(why) => Finding::damage(
                    Code::NodeKey,
                    Place::File,
                    format!("the node's encryption keys cannot decrypt {objects}: {why}"),
                ),
                Undecrypted::Kms(why) => Finding::warning(
                    Code::NodeKey,
                    Place::File,
                    format!("did not check the encryption key for {objects}: {why}"),
                ),
            }
        });
        Ok(findings.collect())
    }

    /// Whether the API server reads the object at `key` only if it is encrypted.
    fn refuses_plain(&self, key: &[u8]) -> bool {
        self.encryption.as_ref().is_ok_and(|configuration| {
            let object = ObjectKey::parse(&self.prefix, key).filter(|it| !it.is_internal());
            object.is_some_and(|it| {
                audit(Some(configuration), (it.group, it.resource), key, None).state
                    == Some(State::Closed)
            })
        })
    }

    /// Returns why the object with this `key` and `value` is not known to be readable, or `None` if
    /// there is no problem.
    fn decryption_problem(&self, key: &[u8], value: &[u8]) -> Option<Undecrypted> {
        if Encrypted::parse(value).is_none() && self.refuses_plain(key) {
            return Some(Undecrypted::Closed(
                "not encrypted, and the encryption configuration does not contain the provider `identity`"
                    .to_owned(),
            ));
        }
        let (object, value) = (ObjectKey::parse(&self.prefix, key)?, Encrypted::parse(value)?);
        let storage = match &self.encryption {
            Ok(configuration) => {
                audit(Some(configuration), (object.group, object.resource), key, Some(&value))
            }
            Err(why) => {
                return Some(Undecrypted::Closed(format!(
                    "encrypted by {} with key {:?}, and {why}",
                    value.provider.escape_debug(),
                    value.key
                )));
            }
        };
        storage.reason.map(if storage.state == Some(State::Closed) {
            Undecrypted::Closed
        } else {
            Undecrypted::Kms
        })
    }
}

/// Why an object was not read.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Undecrypted {
    /// The API server cannot read it with this configuration.
    Closed(String),
    /// Only a KMS plugin knows whether it can be decrypted.
    Kms(String),
}
