//! Keeps the keys from filling a member's db. A write beyond the quota raises an alarm that stops
//! the writes of all clients.

use std::{collections::HashSet, fmt};

use super::{Options, Outcome, Taken, Target, write};
use crate::{
    base::{progress::Progress, text::size},
    error::{Cause, Error, Hint},
    formats::pb::{kvpb::PutRequest, rpcpb::StatusResponse},
};

/// etcd's quota without `--quota-backend-bytes`.
const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;
/// From this size on, an unknown quota gets a warning.
const NEAR_QUOTA_BYTES: u64 = DEFAULT_QUOTA_BYTES / 10 * 9;
const PAGE_BYTES: u64 = 4096;
/// What a record needs besides its key and value: its header on the page, its revision, and its
/// other fields.
const RECORD_OVERHEAD_BYTES: u64 = 72;

/// The reason why the keys are written although it is unknown whether they fit into the quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QuotaDoubt {
    /// No member reports the size of its db.
    SizeUnknown,
    /// A member does not report its quota, and its db may grow to this many bytes, which is near
    /// etcd's default or above it.
    NearDefault(u64),
}

impl fmt::Display for QuotaDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SizeUnknown => f.write_str(
                "the quota was not checked: the server does not report the size of its db",
            ),
            Self::NearDefault(bytes) => write!(
                f,
                "the db may grow to {}, and the server does not report its quota, which is 2 GiB by default",
                size(*bytes)
            ),
        }
    }
}

/// Fails if the keys that would be written may exceed the quota of a member. Returns a doubt if
/// that cannot be checked.
pub(super) fn check(
    taken: &Taken,
    target: &dyn Target,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<QuotaDoubt>, Error> {
    let puts = &taken.puts;
    let members = target.statuses().map_err(Cause::Server)?;
    if members.is_empty() {
        return Ok(Some(QuotaDoubt::SizeUnknown));
    }
    if let Ok(None) = check_growth(&members, estimate_growth(puts.iter()), options) {
        return Ok(None);
    }

    // Only the keys that would be written count, and it takes a dry run to learn which those are.
    let (dry_run_options, mut written) =
        (Options { dry_run: true, ..options.clone() }, HashSet::new());
    write::write_keys(taken, target, &dry_run_options, progress, &mut |done| {
        written.extend(
            matches!(done.outcome, Outcome::Created | Outcome::Replaced).then_some(done.key.0),
        );
    })?;
    if written.is_empty() {
        return Ok(None);
    }
    check_growth(
        &members,
        estimate_growth(puts.iter().filter(|put| written.contains(&put.key))),
        options,
    )
}

/// Checks that the db of each member can grow by `growth` bytes. Free pages are not subtracted,
/// because etcd compares its quota with the size that includes them, and they may be too scattered
/// for a large value.
fn check_growth(
    members: &[StatusResponse],
    growth: u64,
    options: &Options,
) -> Result<Option<QuotaDoubt>, Error> {
    let mut doubt = None;
    for member in members {
        let db_size = member.db_size.unsigned_abs();
        let reported_quota = match member.db_size_quota {
            0 => None,
            // A negative quota is switched off.
            bytes => Some(u64::try_from(bytes).unwrap_or(u64::MAX)),
        };
        match (
            reported_quota.into_iter().chain(options.quota_bytes).min(),
            db_size.saturating_add(growth),
        ) {
            (Some(quota), new_size) if new_size >= quota => {
                let [growth, db_size, used, quota] =
                    [growth, db_size, member.db_size_in_use.unsigned_abs(), quota].map(size);
                let why = format!(
                    "the keys need up to {growth}, and the db already takes up {db_size} ({used} in use) of its quota of {quota}. Above the quota, etcd rejects writes from all clients"
                );
                return Err(Error::new(Cause::Option(why.into()))
                    .with_message_prefix("nothing was written")
                    .hint(Hint::Quota));
            }
            (None, new_size @ NEAR_QUOTA_BYTES..) => {
                doubt = Some(QuotaDoubt::NearDefault(new_size))
            }
            _ => {}
        }
    }
    Ok(doubt)
}

/// Estimates generously by how many bytes a db grows.
fn estimate_growth<'p>(puts: impl Iterator<Item = &'p PutRequest>) -> u64 {
    let (mut leaves, mut largest) = (0, 0);
    let (mut last_bytes, mut last_records) = (0_u64, 0);
    for put in puts {
        let record = (put.key.len() + put.value.len()) as u64 + RECORD_OVERHEAD_BYTES;
        // etcd fills a leaf to 90%, but bbolt gives it at least two records, and whole pages.
        if last_records >= 2 && last_bytes + record > PAGE_BYTES * 9 / 10 {
            leaves += last_bytes.next_multiple_of(PAGE_BYTES);
            (last_bytes, last_records) = (0, 0);
        }
        (last_bytes, last_records) = (last_bytes + record, last_records + 1);
        largest = largest.max(record);
    }
    leaves += last_bytes.next_multiple_of(PAGE_BYTES);

    // Branch pages add a tenth. A commit also copies the last leaf, with up to four records, and
    // frees the old copy only later.
    leaves + leaves / 10 + (2 * leaves).min(12 * largest) + 16 * PAGE_BYTES
}
