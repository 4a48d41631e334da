//! Finds objects as they were at a revision that only the WAL has.

use std::{collections::BTreeSet, slice};

use super::{Layout, Question, Run, Store};
use crate::{
    base::collections::CollectTree,
    error::{Cause, Error, Hint},
    jobs::{
        kubernetes::{kube_read::Stored, kube_wanted::names},
        reading::past::WalHistory,
    },
    kubernetes::kube::{ObjectKey, view::Asked},
};

impl Question<'_> {
    /// Returns the objects of each request. The view of `store` must be that of the nearest revision in the db.
    pub(super) fn past_objects<'a>(
        &self,
        store: &Store<'a>,
        asked: &[Asked],
    ) -> Result<Vec<Vec<Stored<'a>>>, Error> {
        let Store { input, space, view, layout } = *store;
        let revision = self.options.objects.revision;
        if asked.iter().any(|one| one.name.is_none()) {
            let message = format!(
                "revision {revision} is compacted, so objects can only be read by name: specify TYPE/NAME"
            );
            return Err(Error::new(Cause::Option(message.into())).hint(Hint::PastVersions));
        }
        let is_for = |one: &Asked, key: &ObjectKey<'_>| names(one, key) && self.is_in(one, key);
        let is_wanted = |key: &'a [u8]| {
            layout.prefixes.parse(key).is_some_and(|key| asked.iter().any(|one| is_for(one, &key)))
        };
        let past = WalHistory::read(input, space, &is_wanted, self.progress)?;
        let stored = view.keys(b"").iter().copied().filter(|key| is_wanted(key));
        let keys: BTreeSet<&[u8]> = past.keys().chain(stored).collect_set();
        let keys = Vec::from_iter(
            keys.into_iter().filter_map(|key| Some((key, layout.prefixes.parse(key)?))),
        );
        let objects_of = |one: &Asked| {
            let mut own = keys.iter().filter(|(_, key)| is_for(one, key)).peekable();
            if own.peek().is_none() && !past.has_all_changes_up_to(revision) {
                let name = format!(
                    "{}/{}",
                    one.resource.full_name(),
                    one.name.as_deref().unwrap_or_default()
                );
                let message = format!(
                    "cannot determine the state of {name:?} at revision {revision}: neither the db nor the WAL contains a version of the object"
                );
                return Err(Error::new(Cause::Option(message.into())));
            }
            let mut objects = Vec::new();
            for &(etcd_key, key) in own {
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
        asked.iter().map(objects_of).collect()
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
