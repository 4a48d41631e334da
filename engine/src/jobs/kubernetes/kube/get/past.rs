//! Finds objects as they were at a revision that only the WAL has.

use std::{collections::BTreeSet, slice};

use super::{Layout, Query, Run, Store};
use crate::{
    error::{Cause, Error, Hint},
    jobs::{
        kubernetes::{kube_read::Stored, kube_wanted::names},
        reading::past::WalHistory,
    },
    kubernetes::kube::{ObjectKey, view::ResourceRequest},
};

impl Query<'_> {
    /// Returns the objects of each request as they were at the requested revision. The view of
    /// `store` must be that of the nearest revision in the db.
    pub(super) fn past_objects<'a>(
        &self,
        store: &Store<'a>,
        requests: &[ResourceRequest],
    ) -> Result<Vec<Vec<Stored<'a>>>, Error> {
        let Store { input, space, view, layout } = *store;
        let revision = self.options.objects.revision;
        if requests.iter().any(|request| request.name.is_none()) {
            let message = format!(
                "revision {revision} is compacted, so objects can only be read by name: specify TYPE/NAME"
            );
            return Err(Error::new(Cause::Option(message.into())).hint(Hint::PastVersions));
        }

        let is_selected = |request: &ResourceRequest, key: &ObjectKey<'_>| {
            names(request, key) && self.is_in_namespace(request, key)
        };
        let is_wanted = |key: &'a [u8]| {
            layout
                .prefixes
                .parse(key)
                .is_some_and(|key| requests.iter().any(|request| is_selected(request, &key)))
        };
        let past = WalHistory::read(input, space, &is_wanted, self.progress)?;
        let stored = view.all_keys().iter().copied().filter(|key| is_wanted(key));
        let keys: BTreeSet<&[u8]> = past.keys().chain(stored).collect();
        let keys = Vec::from_iter(
            keys.into_iter().filter_map(|key| Some((key, layout.prefixes.parse(key)?))),
        );

        let objects_of = |request: &ResourceRequest| {
            let mut own_keys = keys.iter().filter(|(_, key)| is_selected(request, key)).peekable();
            if own_keys.peek().is_none() && !past.has_all_changes_up_to(revision) {
                let name = format!(
                    "{}/{}",
                    request.resource.full_name(),
                    request.name.as_deref().unwrap_or_default()
                );
                let message = format!(
                    "cannot determine the state of {name:?} at revision {revision}: neither the db nor the WAL contains a version of the object"
                );
                return Err(Error::new(Cause::Option(message.into())));
            }
            let mut objects = Vec::new();
            for &(etcd_key, key) in own_keys {
                let stored = if revision < view.revision() { view.get(etcd_key)? } else { None };
                if let Some(record) = past.value_at(etcd_key, revision, stored)? {
                    objects.push(Stored {
                        key,
                        etcd_key,
                        value: record.kv.value,
                        revision: record.kv.mod_revision,
                    });
                }
            }
            Ok(objects)
        };
        requests.iter().map(objects_of).collect()
    }
}

/// Returns a run for each object.
pub(super) fn runs<'v>(objects: &'v [Stored<'v>], layout: &Layout<'_>) -> Vec<Run<'v>> {
    let run = |object: &'v Stored<'v>| {
        Some(Run {
            prefix: layout.prefixes.find(object.etcd_key)?.0,
            keys: slice::from_ref(&object.etcd_key),
        })
    };
    objects.iter().filter_map(run).collect()
}
