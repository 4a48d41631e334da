//! Names the objects that an API server cannot read.

use serde::Serialize;

use crate::{
    jobs::{KeyName, kubernetes::kube_read::Stored},
    kubernetes::kube::{
        self,
        encryption::{Configuration, Refused},
        flaw::{self, Flaw},
        view::Resource,
    },
};

/// Maximum length of [`Flaws::broken`]. A lost encryption key breaks every Secret.
const MAX_BROKEN: usize = 10_000;
/// Maximum length of [`Flaws::warnings`]. A newer release may add a field to every Pod.
const MAX_WARNINGS: usize = 200;
/// Maximum number of warnings with the same resource and reason.
const MAX_SIMILAR_WARNINGS: usize = 3;

/// The objects that an API server cannot read, or perhaps cannot read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Flaws {
    /// The first 10,000 objects that make lists of their resources fail.
    pub broken: Vec<Flawed>,
    /// Number of broken objects that are not listed.
    pub more_broken: u64,
    /// Objects with something unknown, such as a field of a newer release: at most three of a
    /// resource for the same reason.
    pub warnings: Vec<Flawed>,
    /// Number of objects with a warning that are not listed.
    pub more_warnings: u64,
}

/// An object, and what is wrong with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Flawed {
    /// The resource, such as `deployments.apps`.
    pub resource: String,
    /// The namespace; empty for a cluster-scoped object.
    pub namespace: String,
    /// The name in its key.
    pub name: String,
    /// The key in etcd.
    #[serde(flatten)]
    pub key: KeyName,
    /// The revision that wrote the value.
    pub revision: i64,
    /// The path of the field; empty for the whole value.
    pub field: String,
    /// What is wrong there.
    pub reason: String,
    /// The last revision at which the object had no flaw, if the history has one. Only `kube_check`
    /// looks for it.
    pub sound_revision: Option<i64>,
    /// The stored version of a custom resource, if its definition lacks it.
    pub missing_version: Option<String>,
    /// Whether the value may be sound, and the encryption configuration wrong.
    pub needs_configuration: bool,
    /// Whether an API server fails on the object. Otherwise, the flaw is only a warning.
    #[serde(skip)]
    pub(in crate::jobs) is_fatal: bool,
}

impl Flawed {
    /// Decrypts an object of `resource`, and returns its flaw if it has one.
    ///
    /// # Errors
    /// If it is encrypted, and there is no configuration or only a KMS plugin has the key.
    pub(in crate::jobs) fn find(
        stored: &Stored<'_>,
        resource: Option<&Resource>,
        configuration: Option<&Configuration>,
    ) -> Result<Option<Self>, kube::Error> {
        Ok(match stored.plaintext(configuration) {
            Ok(plaintext) => {
                flaw::find(&stored.key, resource, &plaintext).map(|it| Self::new(stored, it))
            }
            Err(kube::Error::Refused(reason @ Refused::Changed { .. })) => {
                Some(Self::new(stored, *Flaw::fatal(reason)))
            }
            Err(kube::Error::Refused(reason)) if !matches!(reason, Refused::Kms { .. }) => {
                Some(Self::configuration_flaw(stored, reason))
            }
            Err(error) => return Err(error),
        })
    }

    /// Describes an object that an API server with this encryption configuration cannot read.
    pub(in crate::jobs) fn configuration_flaw(stored: &Stored<'_>, reason: impl ToString) -> Self {
        Self { needs_configuration: true, ..Self::new(stored, *Flaw::fatal(reason)) }
    }

    fn new(stored: &Stored<'_>, Flaw { is_fatal, field, reason, missing_version }: Flaw) -> Self {
        Self {
            resource: stored.resource(),
            namespace: stored.key.namespace.to_owned(),
            name: stored.key.name.to_owned(),
            key: stored.etcd_key.into(),
            revision: stored.revision,
            field,
            reason,
            sound_revision: None,
            missing_version,
            needs_configuration: false,
            is_fatal,
        }
    }
}

impl Flaws {
    /// Adds an object to the list that it belongs to, or only counts it if that list is full.
    pub(in crate::jobs) fn add(&mut self, flawed: Flawed) {
        let is_alike = |it: &&Flawed| it.resource == flawed.resource && it.reason == flawed.reason;
        if flawed.is_fatal && self.broken.len() < MAX_BROKEN {
            self.broken.push(flawed);
        } else if flawed.is_fatal {
            self.more_broken += 1;
        } else if self.warnings.len() < MAX_WARNINGS
            && self.warnings.iter().filter(is_alike).count() < MAX_SIMILAR_WARNINGS
        {
            self.warnings.push(flawed);
        } else {
            self.more_warnings += 1;
        }
    }
}
