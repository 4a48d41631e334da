//! Proves that requests were permitted although users or roles have changed since.
//!
//! The changes divide a run into periods. Undoing them from the db leaves the permissions that
//! certainly existed in each period. etcd also refuses a request whose token has an old auth
//! revision, so that revision must be known for the period too.

use super::model::{Origin, Step};
use crate::input::{
    replay::auth::Auth,
    wal_changes::{
        committed::Entries,
        parse::{Kind, ParsedRequest},
    },
};

/// The steps after one change of users or roles, up to and including the next one.
struct Period<'s> {
    steps: &'s [Step],
    /// The limits of the auth revision during these steps.
    lowest_revision: u64,
    highest_revision: u64,
}

/// Sets `is_permitted` for those of `steps` that are proven to be permitted. The last step is the
/// last change before the state `auth`.
pub(super) fn prove_earlier_permissions(
    mut auth: Auth,
    steps: &[Step],
    entries: &Entries<'_>,
    is_permitted: &mut [Option<bool>],
) {
    let request_of = |step: &Step| match step.origin {
        Origin::Entry(position) => entries.all[position].request(),
        Origin::OldLease { .. } => None,
    };
    let mut results = is_permitted[..steps.len()].iter_mut().rev();
    let mut lowest_revision_after = auth.revision();

    for period in periods(steps, entries, auth.revision()).iter().rev() {
        let Some(change) = period.steps.last().and_then(request_of) else { return };
        auth.undo(&change, lowest_revision_after > period.highest_revision);
        lowest_revision_after = period.lowest_revision;

        for (step, result) in period.steps.iter().rev().zip(&mut results) {
            let is_write = matches!(step.kind, Kind::Keys | Kind::Revoke(_));
            let Some(request) = is_write.then(|| request_of(step)).flatten() else { continue };
            // Root may write anything, so only a token that is known to be old casts doubt.
            let is_root = request.header.as_ref().is_some_and(|it| it.username == b"root");
            let revision = if is_root { period.lowest_revision } else { period.highest_revision };
            *result = auth.proves_permission(&request, revision).then_some(true);
        }
    }
}

/// Splits `steps` after each change of users or roles, and limits the auth revision of each period
/// by the tokens of its requests and by `db_revision`, the auth revision of the db.
fn periods<'s>(steps: &'s [Step], entries: &Entries<'_>, db_revision: u64) -> Vec<Period<'s>> {
    let is_change = |step: &Step| matches!(step.kind, Kind::ChangeAuth | Kind::SwitchAuth);
    let revision_in_token = |step: &Step| match step.origin {
        Origin::Entry(position) => ParsedRequest::of(&entries.all[position].entry).auth_revision,
        Origin::OldLease { .. } => 0,
    };

    let mut changes_left = steps.iter().filter(|step| is_change(step)).count() as u64;
    let (mut lowest_revision, mut highest_revision) = (0, db_revision);
    let mut periods = Vec::new();
    for steps in steps.split_inclusive(is_change) {
        let has_earlier_token = lowest_revision > 0;
        lowest_revision = steps.iter().map(revision_in_token).fold(lowest_revision, u64::max);

        // The newest token of the first period counts as valid, if the later changes can have led
        // from its revision to that of the db. Each change adds at most one.
        let fits_db = lowest_revision.saturating_add(changes_left) >= db_revision;
        highest_revision = if !has_earlier_token && lowest_revision > 0 && fits_db {
            lowest_revision
        } else {
            highest_revision.saturating_add(1).min(db_revision)
        };
        periods.push(Period { steps, lowest_revision, highest_revision });
        changes_left = changes_left.saturating_sub(1);
    }
    periods
}
