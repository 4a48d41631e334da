//! Finds the keys that belong to a Kubernetes API server, which should write them itself.

use super::Taken;
use crate::kubernetes::kube::{KeyContent, ObjectKey, PREFIX, Prefixes};

pub(super) fn cluster_prefixes(keys: &[&[u8]]) -> Vec<String> {
    let clusters = Prefixes::new(None).add_clusters(keys.iter().copied());
    clusters.into_iter().map(str::to_owned).collect()
}

impl Taken {
    /// Returns the keys that hold Kubernetes objects, with the object that each names. Objects that
    /// bypass the API server skip admission and the allocation of addresses, and the garbage
    /// collector may delete them again.
    pub fn objects(&self) -> impl Iterator<Item = (&[u8], Option<ObjectKey<'_>>)> {
        let mut prefixes = Prefixes::new(None);
        self.clusters.iter().for_each(|prefix| prefixes.add(prefix));
        prefixes.add_clusters(self.puts.iter().map(|put| &*put.key));

        let objects = self.puts.iter().filter_map(move |put| {
            let prefix = match prefixes.owner(&put.key, KeyContent::of(&put.key, &put.value)) {
                KeyContent::Below(prefix) => prefix,
                KeyContent::Stray => PREFIX,
                KeyContent::Lookalike(_) | KeyContent::Other => return None,
            };
            Some((&*put.key, ObjectKey::parse(prefix, &put.key)))
        });
        let uncertain = self.uncertain.iter();
        objects
            .chain(uncertain.filter_map(|key| Some((&**key, Some(ObjectKey::parse(PREFIX, key)?)))))
    }

    /// If the input has several clusters, returns the prefix of the one that has all
    /// [`Taken::objects`].
    pub fn prefix_among_clusters(&self) -> Option<&str> {
        let has_all = |prefix: &&String| {
            self.objects().all(|(key, _)| key.starts_with(format!("{prefix}/").as_bytes()))
        };
        self.clusters.iter().rfind(has_all).filter(|_| self.clusters.len() > 1).map(String::as_str)
    }
}
