//! Chooses the keys whose changes a job needs of a continuous archive. The job still selects among them.

use std::sync::Arc;

use super::{
    kube::{Options, known_resources},
    kube_read::configuration,
    kube_store::{Store, with_store},
};
use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    input::member::{self, KeyFilter, Opened, WantedChanges},
    jobs::Input,
    kubernetes::kube::{ObjectKey, view::Asked},
};

/// The objects that a job may show.
#[derive(Clone)]
pub(super) struct Wanted {
    /// `TYPE`, `TYPE/NAME` or `TYPE NAME`.
    pub arguments: Vec<String>,
    pub namespace: Option<String>,
    /// The objects that are wanted without arguments.
    pub by_default: fn(&ObjectKey<'_>) -> bool,
}

impl Wanted {
    /// How the job reads its input.
    pub fn reading(self, options: &Options, since: Option<Time>) -> member::Options {
        let own = options.clone();
        // The job reads the same state, and reports what fails here.
        let choose = move |newest: &Arc<Opened>, progress: &dyn Progress| {
            let filter = |store: &Store<'_>| self.clone().filter(store, &own);
            Some(with_store(&Input(Arc::clone(newest)), &own, progress, filter).ok()?.0)
        };
        options.reading.with_changes(WantedChanges {
            first_revision: 0,
            since,
            key_filter: Some(Arc::new(choose)),
            dates_changes_by_other_keys: true,
        })
    }

    fn filter(self, store: &Store<'_>, options: &Options) -> Result<KeyFilter, Error> {
        store.require_objects()?;
        let by = options.encryption_config.as_deref().map(configuration).transpose()?;
        let (resources, prefixes) =
            (known_resources(store, by.as_ref())?, store.layout.prefixes.clone());
        // A type that this state lacks may have a deleted definition.
        let asked = Asked::parse(&self.arguments, &resources).ok();
        Ok(Box::new(move |key| {
            let Some(key) = prefixes.parse(key) else { return false };
            let is_in = self.namespace.as_ref().is_none_or(|namespace| key.belongs_to(namespace));
            if self.arguments.is_empty() {
                return is_in && (self.by_default)(&key);
            }
            (is_in || key.namespace.is_empty())
                && (asked.as_ref().is_none_or(|asked| asked.iter().any(|one| names(one, &key)))
                    || resources.of(key.group, key.resource).is_none())
        }))
    }
}

/// Whether a request names this object, in any namespace.
pub(in crate::jobs) fn names(asked: &Asked, key: &ObjectKey<'_>) -> bool {
    (&*asked.resource.group, &*asked.resource.plural) == (key.group, key.resource)
        && asked.name.as_deref().is_none_or(|name| name == key.name)
}
