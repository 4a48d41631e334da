//! Chooses what the caller has left open: the revision bump, the token and the cluster id.
//!
//! Nodes restore separately and must agree, so each choice depends only on the input and the
//! options.

use super::{Contents, Error, Plan, kubernetes::is_kubernetes_store, plan::find_member};
use crate::{
    base::ids::StableHasher,
    keyspace::{
        derived_id::RestoredData,
        mvcc::{KeySpace, bump_past},
        schema::Store,
    },
};

/// What the reader of the input knows about the revisions after its db.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LaterHistory {
    /// Whether the input was read only up to a point in time.
    pub is_cut_off: bool,
    /// The highest revision that the old cluster is known to have reached, or 0.
    pub highest_revision: i64,
}

impl Plan {
    /// Whether the data decides if the revision is bumped.
    pub(crate) fn may_bump_automatically(&self) -> bool {
        self.bump_revision == 0 && !self.contents.keep_revision
    }

    /// Adds a bump if clients would otherwise see revisions again and miss changes. Kubernetes
    /// keeps its caches across a restore, and an earlier revision is certain to be lower.
    ///
    /// # Errors
    /// If the revision of `store` cannot be read.
    pub(crate) fn with_automatic_bump(
        &self,
        store: &Store<'_>,
        later: LaterHistory,
    ) -> Result<Self, Error> {
        let chosen_revision = self.contents.revision.filter(|revision| *revision > 0);
        let goes_back = later.is_cut_off || chosen_revision.is_some();
        if !self.may_bump_automatically() || !(goes_back || is_kubernetes_store(store)?) {
            return Ok(self.clone());
        }

        let newest = KeySpace::open(store)?.current_revision();
        let gap = newest.max(later.highest_revision).abs_diff(chosen_revision.unwrap_or(newest));
        Ok(Self {
            bump_revision: bump_past(gap),
            is_bump_automatic: true,
            // etcdutl would not bump, and a member with other revisions must not join.
            derives_id: true,
            ..self.clone()
        })
    }

    /// Derives the ids from `store`, whose status hash and number of pairs are `status`.
    ///
    /// # Errors
    /// If the revision of `store` cannot be read, or the token gives invalid member ids.
    pub(crate) fn with_derived_ids(
        &self,
        store: &Store<'_>,
        status: (u32, u64),
    ) -> Result<Self, Error> {
        let data = RestoredData {
            status,
            revision: KeySpace::open(store)?.revision_to_bump(),
            clears_alarms: self.contents.clear_alarms,
            changes: hash_of_changes(&self.contents),
        };

        let mut plan = self.clone();
        if plan.token.is_empty() {
            plan.token = data.token(plan.bump_revision);
        }
        plan.cluster = plan.initial_cluster.cluster(&plan.token)?;
        let member_ids = Vec::from_iter(plan.cluster.members.iter().map(|member| member.id));
        plan.cluster.id = data.cluster_id(&member_ids, plan.bump_revision);
        for restoring in &mut plan.members {
            restoring.member =
                find_member(&plan.cluster, &plan.initial_cluster, &restoring.member.name)?;
        }
        Ok(plan)
    }
}

/// Hashes the options that select or change the restored data, for the derived ids. Returns `None`
/// if the whole input is restored as it is.
fn hash_of_changes(contents: &Contents) -> Option<u64> {
    let hash = |contents: &Contents| {
        let mut hasher = StableHasher::default();
        contents.hash_changes(&mut hasher);
        hasher.finish()
    };
    let revision = contents.revision.filter(|revision| *revision > 0);
    let changes = hash(&Contents { revision, ..contents.clone() });
    (changes != hash(&Contents::default())).then_some(changes)
}
