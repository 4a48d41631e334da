//! Checks that the CA and the encryption keys of a node are those of a store.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::{
    NodeFiles,
    encrypted::start_of,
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

/// The ConfigMaps of `kube-system` with the cluster's CA, and their fields. The second also keeps each CA that was ever used.
const PUBLISHED: [(&str, &str); 2] =
    [("kube-root-ca.crt", "ca.crt"), ("extension-apiserver-authentication", "client-ca-file")];

/// What an API server must share with its store.
pub(in crate::jobs) struct Keys {
    prefix: String,
    /// The public keys of the CAs. A renewed CA has another certificate, but the same key.
    authorities: Vec<Vec<u8>>,
    /// The encryption configuration, or why there is none.
    encryption: Result<Configuration, String>,
}

impl NodeFiles {
    /// Compares the CA and the encryption configuration with the store at `path`. What does not fit is damage, and what cannot be
    /// checked is a warning.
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
        Ok(ask(path, &reading.without_hash_check(), progress, |input| {
            keys.compare(input, None, progress)
        })?
        .answer)
    }
}

impl Keys {
    pub fn in_files(files: &NodeFiles) -> Option<Self> {
        Self::of(&files.pods(), |path| files.get(path).map(<[u8]>::to_vec))
    }

    /// The keys that these manifests of this machine name; `None` if none runs an API server.
    pub fn on_machine<'m>(manifests: impl Iterator<Item = &'m PathBuf>) -> Option<Self> {
        let pods = manifests.map(|path| settings::document(&fs::read(path).unwrap_or_default()));
        Self::of(&Vec::from_iter(pods), |path| fs::read(path).ok())
    }

    fn of(pods: &[Value], read: impl Fn(&Path) -> Option<Vec<u8>>) -> Option<Self> {
        let ApiSettings { prefix, authorities, encryption } = settings::of_api_server(pods)?;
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

    /// What does not fit the store at `revision` is damage, and what cannot be checked is a warning.
    pub fn compare(
        &self,
        input: &Input,
        revision: Option<i64>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        self.compare_view(input, &input.view(revision, progress)?, progress)
    }

    pub fn compare_view(
        &self,
        input: &Input,
        view: &View<'_>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        let authority = self.authority(input, view)?;
        Ok(authority.into_iter().chain(self.objects(input, view, progress)?).collect())
    }

    fn authority(&self, input: &Input, view: &View<'_>) -> Result<Option<Finding>, Error> {
        for (name, field) in PUBLISHED {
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
            let named = in_pem(object.json()["data"][field].as_str().unwrap_or_default());
            let Some((last, _)) = named.last() else { continue };
            let message = format!(
                "the node's CA belongs to another cluster: ConfigMap {name} contains the CA {:?}, valid from {}",
                last.subject, last.not_before
            );
            let fits = named.iter().any(|(_, key)| self.authorities.contains(key));
            return Ok((!fits).then(|| Finding::damage(Code::NodeAuthority, Place::File, message)));
        }
        let message = format!(
            "the node's CA was not checked: no readable ConfigMap under {:?} contains a CA",
            self.prefix
        );
        Ok(Some(Finding::warning(Code::NodeAuthority, Place::File, message)))
    }

    fn objects(
        &self,
        input: &Input,
        view: &View<'_>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        const MOST_REASONS: usize = 20;
        let (form, mut records) = (ValueEncoding::of(&input.db()?), Vec::new());
        for key in view.keys(self.prefix.as_bytes()) {
            let record = view.get(key)?.map(|record| record.kv);
            records.extend(record.filter(|kv| {
                start_of(input, form, kv.value).is_none_or(|it| Encrypted::parse(it).is_some())
                    || self.refuses_plain(key)
            }));
        }
        let reasons = input
            .values()
            .map_records_with_values(&records, progress, |kv| self.unopened(kv.key, kv.value))?;
        let mut alike = BTreeMap::new();
        for (reason, kv) in reasons.into_iter().zip(&records) {
            if let Some(reason) = reason {
                alike.entry(reason).or_insert((0, kv.key)).0 += 1;
            }
        }
        let findings = alike.into_iter().take(MOST_REASONS).map(|(reason, (count, first))| {
            let objects = format!(
                "{}, such as {}",
                counted(count, "object", "objects"),
                first.escape_ascii()
            );
            match reason {
                Unopened::Closed(why) => Finding::damage(
                    Code::NodeKey,
                    Place::File,
                    format!("the node's encryption keys cannot decrypt {objects}: {why}"),
                ),
                Unopened::Kms(why) => Finding::warning(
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
        self.encryption.as_ref().is_ok_and(|all| {
            let object = ObjectKey::parse(&self.prefix, key).filter(|it| !it.is_internal());
            object.is_some_and(|it| {
                audit(Some(all), (it.group, it.resource), key, None).state == Some(State::Closed)
            })
        })
    }

    fn unopened(&self, key: &[u8], value: &[u8]) -> Option<Unopened> {
        if Encrypted::parse(value).is_none() && self.refuses_plain(key) {
            return Some(Unopened::Closed(
                "not encrypted, and the encryption configuration does not contain the provider `identity`"
                    .to_owned(),
            ));
        }
        let (object, value) = (ObjectKey::parse(&self.prefix, key)?, Encrypted::parse(value)?);
        let storage = match &self.encryption {
            Ok(all) => audit(Some(all), (object.group, object.resource), key, Some(&value)),
            Err(why) => {
                return Some(Unopened::Closed(format!(
                    "encrypted by {} with key {:?}, and {why}",
                    value.provider.escape_debug(),
                    value.key
                )));
            }
        };
        storage.reason.map(if storage.state == Some(State::Closed) {
            Unopened::Closed
        } else {
            Unopened::Kms
        })
    }
}

/// Why an object was not read.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Unopened {
    Closed(String),
    Kms(String),
}
