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

/// Maximum lengths of the lists. A lost key breaks every Secret, and a newer release may add a field to every Pod.
const MOST_BROKEN: usize = 10_000;
const MOST_WARNINGS: usize = 200;
const MOST_ALIKE: usize = 3;

/// The objects that an API server cannot read, or perhaps cannot read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Flaws {
    /// The first 10,000 objects that make lists of their resources fail.
    pub broken: Vec<Flawed>,
    /// Number of the others.
    pub more_broken: u64,
    /// Objects with something unknown, such as a field of a newer release: at most three of a resource for the same reason.
    pub warnings: Vec<Flawed>,
    /// Number of the others.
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
    /// The last revision at which the object had no flaw, if the history has one. Only `kube_check` looks for it.
    pub sound_revision: Option<i64>,
    /// The stored version of a custom resource, if its definition lacks it.
    pub missing_version: Option<String>,
    /// Whether the value may be sound, and the encryption configuration wrong.
    pub needs_configuration: bool,
    #[serde(skip)]
    pub(in crate::jobs) is_fatal: bool,
}

impl Flawed {
    /// Checks an object of `resource`.
    ///
    /// # Errors
    /// If it is encrypted, and there is no configuration or only a KMS plugin has the key.
    pub(in crate::jobs) fn find(
        stored: &Stored<'_>,
        resource: Option<&Resource>,
        configuration: Option<&Configuration>,
    ) -> Result<Option<Self>, kube::Error> {
        Ok(match stored.plain(configuration) {
            Ok(plain) => flaw::find(&stored.key, resource, &plain).map(|it| Self::new(stored, it)),
            Err(kube::Error::Refused(why @ Refused::Changed { .. })) => {
                Some(Self::new(stored, *Flaw::fatal(why)))
            }
            Err(kube::Error::Refused(why)) if !matches!(why, Refused::Kms { .. }) => {
                Some(Self::locked(stored, why))
            }
            Err(closed) => return Err(closed),
        })
    }

    /// An object that the encryption configuration does not open.
    pub(in crate::jobs) fn locked(stored: &Stored<'_>, reason: impl ToString) -> Self {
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
    pub(in crate::jobs) fn add(&mut self, one: Flawed) {
        let is_alike = |it: &&Flawed| it.resource == one.resource && it.reason == one.reason;
        if one.is_fatal && self.broken.len() < MOST_BROKEN {
            self.broken.push(one);
        } else if one.is_fatal {
            self.more_broken += 1;
        } else if self.warnings.len() < MOST_WARNINGS
            && self.warnings.iter().filter(is_alike).count() < MOST_ALIKE
        {
            self.warnings.push(one);
        } else {
            self.more_warnings += 1;
        }
    }
}
