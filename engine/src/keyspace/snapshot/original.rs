//! Describes the snapshot that an [abridged](crate::keyspace::mvcc::abridged) database stands for.

use std::collections::BTreeMap;

use super::Digest;
use crate::{
    base::finding::{Finding, Place},
    formats::bolt::{self, Db, meta::Meta},
};

/// The facts about a snapshot that a verification cannot learn from the abridged database, which
/// has the same records. The pages of the snapshot are known to be regular.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FullSnapshotFacts<'a> {
    pub meta: Meta,
    /// Its digest, which is known to be right.
    pub digest: Option<Digest>,
    /// SHA-256 of the whole file.
    pub file_digest: Option<Digest>,
    /// The elements that define its buckets, in order.
    pub buckets: &'a [Place],
}

impl FullSnapshotFacts<'_> {
    /// Moves the findings about the buckets of the `abridged` database to their places in the
    /// snapshot.
    pub(super) fn relocate(
        &self,
        abridged: &Db<'_>,
        findings: &mut [Finding],
    ) -> Result<(), bolt::Error> {
        let mut places = BTreeMap::new();
        for (item, place) in abridged.root().items().zip(self.buckets) {
            places.insert(item.map(|item| (item.page.0, item.index))?, place);
        }

        for finding in findings {
            if let Place::Element { page, index } = finding.place
                && let Some(place) = places.get(&(page, index))
            {
                finding.place.clone_from(place);
            }
        }
        Ok(())
    }
}
