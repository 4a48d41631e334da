//! Chooses what the caller has left open: the revision bump, the token and the cluster id.
//!
//! Nodes restore separately and must agree, so each choice depends only on the input and the
//! options.

use super::{Contents, Error, Plan, plan::find_member};
use crate::{
    base::ids::StableHasher,
    formats::pb::etcdserverpb::AlarmType,
    keyspace::{
        derived_id::RestoredData,
        mvcc::{self, KeySpace, bump_past},
        schema::{Store, small},
    },
};

impl Plan {
    /// Whether the caller has left the bump open.
    fn bumps_automatically(&self) -> bool {
        self.bump_revision == 0 && !self.contents.keep_revision
    }

    /// Whether the db is written again record by record, once the bump has been chosen.
    pub(crate) fn will_rewrite_db(&self) -> bool {
        self.rewrites_db() || (self.bumps_automatically() && !self.contents.keep_history)
    }

    /// Adds a bump, so that no client sees a revision twice. `highest_revision` is the highest one
    /// that the input shows apart from `store`, or 0.
    ///
    /// # Errors
    /// If the revision of `store` cannot be read.
    pub(crate) fn with_automatic_bump(
        &self,
        store: &Store<'_>,
        highest_revision: i64,
    ) -> Result<Self, Error> {
        if !self.bumps_automatically() {
            return Ok(self.clone());
        }

        let newest = KeySpace::open(store)?.current_revision();
        let restored = self.contents.chosen_revision().unwrap_or(newest);
        let gap = newest.max(highest_revision).abs_diff(restored);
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
        let mut plan = self.clone();
        // etcd raises NOSPACE again if the db is still too large. The id keeps out members that
        // have kept the alarm, and would diverge.
        let alarms = small::alarms(store).map_err(mvcc::Error::from)?.records;
        plan.contents.clear_alarms |=
            !alarms.is_empty() && alarms.iter().all(|it| it.alarm() == AlarmType::Nospace);

        let data = RestoredData {
            status,
            revision: KeySpace::open(store)?.revision_to_bump(),
            clears_alarms: plan.contents.clear_alarms,
            changes: hash_of_changes(&self.contents),
        };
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
    let changes = hash(&Contents { revision: contents.chosen_revision(), ..contents.clone() });
    (changes != hash(&Contents::default())).then_some(changes)
}
