//! Chooses the keys whose changes are read from a continuous archive. This is only a first filter,
//! and the job still selects among these keys.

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
    kubernetes::kube::{ObjectKey, view::ResourceRequest},
};

/// The objects that a job may show.
#[derive(Clone)]
pub(in crate::jobs) struct WantedObjects {
    /// `TYPE`, `TYPE/NAME` or `TYPE NAME`.
    pub arguments: Vec<String>,
    /// The requested namespace; `None` for all namespaces.
    pub namespace: Option<String>,
    /// Whether an object is wanted if there are no arguments.
    pub by_default: fn(&ObjectKey<'_>) -> bool,
}

impl WantedObjects {
    /// Returns the options for opening the input, with a filter for the keys of these objects.
    pub fn reading_options(self, options: &Options, since: Option<Time>) -> member::Options {
        let job_options = options.clone();
        // Errors are ignored here, because the job reads the same state and reports them.
        let make_filter = move |newest: &Arc<Opened>, progress: &dyn Progress| {
            let filter = |store: &Store<'_>| self.clone().key_filter(store, &job_options);
            Some(
                with_store(&Input::from(Arc::clone(newest)), &job_options, progress, filter)
                    .ok()?
                    .0,
            )
        };
        options.reading.with_changes(WantedChanges {
            first_revision: 0,
            since,
            key_filter: Some(Arc::new(make_filter)),
            dates_changes_by_other_keys: true,
        })
    }

    /// Tells the input of `store` that the answer is only about these objects.
    pub fn limit_answer(self, store: &Store<'_>, options: &Options) {
        // An error is left to the job, which reads the same state.
        if store.input.has_undated_writes()
            && let Ok(filter) = self.key_filter(store, options)
        {
            store.input.limit_answer_to(filter);
        }
    }

    /// Builds the filter from the prefixes and resources of `store`. It accepts objects of unknown
    /// resources, because the arguments may refer to them.
    fn key_filter(self, store: &Store<'_>, options: &Options) -> Result<KeyFilter, Error> {
        store.require_objects()?;
        let encryption = options.encryption_config.as_deref().map(configuration).transpose()?;
        let (resources, prefixes) =
            (known_resources(store, encryption.as_ref())?, store.layout.prefixes.clone());
        // An unknown type is no error, because its definition may have been deleted.
        let requests = ResourceRequest::parse(&self.arguments, &resources).ok();

        Ok(Box::new(move |key| {
            let Some(key) = prefixes.parse(key) else { return false };
            let is_in_namespace =
                self.namespace.as_ref().is_none_or(|namespace| key.belongs_to(namespace));
            if self.arguments.is_empty() {
                return is_in_namespace && (self.by_default)(&key);
            }
            (is_in_namespace || key.namespace.is_empty())
                && (requests
                    .as_ref()
                    .is_none_or(|requests| requests.iter().any(|request| names(request, &key)))
                    || resources.of(key.group, key.resource).is_none())
        }))
    }
}

/// Returns whether `request` selects this object by its resource and name, in any namespace.
pub(in crate::jobs) fn names(request: &ResourceRequest, key: &ObjectKey<'_>) -> bool {
    (&*request.resource.group, &*request.resource.plural) == (key.group, key.resource)
        && request.name.as_deref().is_none_or(|name| name == key.name)
}
