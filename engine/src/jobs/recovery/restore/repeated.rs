//! Refuses a second restore that would repeat the cluster id or the revisions of the first one.
//!
//! The defaults depend only on the backup, so that all nodes agree. Only the member that is
//! replaced can show that they have been used before.

use crate::{
    base::ids::ClusterId,
    error::{Error, Hint},
    keyspace::mvcc::bump_past,
    recovery::restore::{Outcome, Plan},
};

/// What the files of the member that is replaced show. Either may be unreadable.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplacedMember {
    pub cluster: Option<ClusterId>,
    pub revision: Option<i64>,
}

impl ReplacedMember {
    /// Fails if the restore would derive this member's present cluster id again, or if its
    /// automatic bump stays below this member's revision. The error suggests a token and a bump.
    pub(super) fn refuse_reuse(self, plan: &Plan, outcome: &Outcome) -> Result<(), Error> {
        let higher_revision = self.revision.filter(|revision| *revision > outcome.revision);
        let cause = if plan.derives_id && self.cluster == Some(plan.cluster.id) {
            format!(
                "this member was already restored from the same data. A second restore would repeat the cluster ID {} and its revisions",
                plan.cluster.id
            )
        } else if let Some(revision) = higher_revision.filter(|_| plan.is_bump_automatic) {
            format!(
                "this member has reached revision {revision}, but the automatic bump would only raise the restored data to {}",
                outcome.revision
            )
        } else {
            return Ok(());
        };

        // All nodes have the same old cluster id, so each of them suggests the same token.
        let token = self.cluster.map_or(outcome.revision.cast_unsigned(), |cluster| cluster.0);
        let highest_revision = higher_revision.unwrap_or(outcome.revision);
        let bump = plan.bump_revision + bump_past(highest_revision.abs_diff(outcome.revision));
        Err(Error::refusal(cause)
            .with_message_prefix("nothing was written")
            .hint(Hint::NewTokenAndBump { token, bump }))
    }
}
