//! Finds the backups in a directory that are from before a restore of their cluster.

use std::path::Path;

use super::listing::Listing;
use crate::{
    base::progress::Progress,
    input::timelines::BackupFacts,
    input::{
        member::nearby,
        member::{self},
        shelf::GeneratedName,
        timelines::Timelines,
    },
};

/// The backups of the clusters that a restored cluster seems to have replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BeforeRestore {
    /// Their number.
    pub backups: usize,
    /// How many of them are neither the newest backup of their cluster, nor the restored one.
    pub prunable: usize,
}

impl BeforeRestore {
    /// Counts the backups with generated names in `listing` that precede the cluster of `saved`.
    pub(super) fn count(saved: &Path, listing: &Listing, reading: &member::Options) -> Self {
        let cluster = GeneratedName::of(saved).map(|name| name.cluster);
        if listing.generated_names().all(|(name, _)| Some(name.cluster) == cluster) {
            return Self::default();
        }

        let files = listing.generated_names().map(|(_, file)| file.clone()).collect();
        let copies = nearby::describe_backups(files, reading);
        let Some(own) = copies.iter().position(|copy| copy.cluster == cluster) else {
            return Self::default();
        };
        let model = Timelines::new(copies);
        let earlier = model.replaced_by(own, &model.likely_relatives(own));
        // Without a key, any encrypted backup may be the restored one.
        let is_restored = |copy| model.copy(copy).index.is_some() && model.may_be_restored(copy);
        let prunable = earlier.iter().filter(|it| !model.is_newest(**it) && !is_restored(**it));
        Self { backups: earlier.len(), prunable: prunable.count() }
    }
}

/// How a backup from before a restore is pruned.
#[derive(Clone, Copy)]
pub(super) struct Predecessor {
    /// The position of a backup of the cluster that has replaced it, and has not been replaced.
    pub successor: usize,
    /// Why it must stay whatever the rules say.
    pub reason_to_keep: Option<&'static str>,
}

/// Says for each of `backups` whether a restored cluster is proven to have replaced its cluster.
/// This reads the newest db of each cluster, unless `is_readable` rejects its position.
pub(super) fn find_predecessors(
    backups: Vec<BackupFacts>,
    is_readable: impl Fn(usize) -> bool,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Vec<Option<Predecessor>> {
    let mut predecessors = vec![None; backups.len()];
    let model = Timelines::new(backups)
        .after_reading_dbs(is_readable, |copy| copy.read_db(reading, progress));

    // The first successor takes over the backups, because later ones may be staging copies.
    let mut newest = Vec::from_iter((0..predecessors.len()).filter(|it| model.is_newest(*it)));
    let first_time = |newest: usize| model.first_time_of_timeline(newest);
    newest.sort_by_key(|copy| first_time(*copy));
    for successor in newest {
        for copy in model.replaced_by(successor, &model.proven_relatives(successor)) {
            let reason_to_keep = if model.is_newest(copy) {
                Some("last before a restore")
            } else {
                model.may_be_restored(copy).then_some("may have been restored")
            };
            predecessors[copy].get_or_insert(Predecessor { successor, reason_to_keep });
        }
    }

    // A successor begins later than the cluster that it replaces, so the chain has an end.
    let last_successor = |first: usize| {
        let chain = std::iter::successors(Some(first), |it| Some(predecessors[*it]?.successor));
        chain.take(predecessors.len()).last().unwrap_or(first)
    };
    let follow = |it: Predecessor| Predecessor { successor: last_successor(it.successor), ..it };
    predecessors.iter().map(|predecessor| predecessor.map(follow)).collect()
}
