//! Decides how far a new cluster raises its revision, and finds the bump of an earlier restore.

use super::{Error, KeySpace, Record, is_readable_by_clients};

/// No client can have seen a higher revision: a million writes a second take 280 years to reach it.
pub(crate) const MAX_PLAUSIBLE_REVISION: i64 = 1 << 53;

/// Bumps are multiples of this, so that nodes with nearly the same inputs choose the same.
pub(crate) const REVISION_BUMP_UNIT: u64 = 1_000_000_000;

/// People and the clock choose a multiple of this as a large bump, and no accident gives one.
pub(crate) const ROUND_BUMP_UNIT: i64 = 1_000_000;

/// Returns the bump for data that is `gap` revisions behind the highest known revision of its
/// cluster. Half a unit is left for the writes that no file shows.
pub(crate) fn bump_past(gap: u64) -> u64 {
    let units = gap.saturating_add(REVISION_BUMP_UNIT / 2).div_ceil(REVISION_BUMP_UNIT);
    units.saturating_mul(REVISION_BUMP_UNIT)
}

/// Whether a large, round bump leads from `revision` to `bumped`.
pub(crate) fn is_round_bump(revision: i64, bumped: i64) -> bool {
    bumped.checked_sub(revision).is_some_and(|bump| bump > 0 && bump % ROUND_BUMP_UNIT == 0)
}

impl KeySpace<'_> {
    /// Returns the revision to which a restore has bumped this db, if the timeline of that restore
    /// began at `min_start` or later.
    ///
    /// A bump leaves a record without a key. Only a small bump has other records between
    /// `min_start` and that one.
    pub(crate) fn bump_since(&self, min_start: i64) -> Result<Option<i64>, Error> {
        const SEARCHED_RECORDS: usize = 1024;

        let Some(bucket) = self.bucket() else { return Ok(None) };
        let last_records_up_to = |revision: i64, count| {
            bucket.items_before(Some(&revision.saturating_add(1).to_be_bytes()), count)
        };

        // Search for the lowest revision from `min_start` on that has a record.
        let (mut low, mut high) = (min_start.max(1), self.current_revision());
        while low < high {
            let middle = low.midpoint(high);
            let last = last_records_up_to(middle, 1)?.first().map(Record::key_of).transpose()?;
            if last.is_some_and(|key| key.revision.main >= min_start) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }

        for (last, count) in
            [(low, 1), (low.saturating_add(SEARCHED_RECORDS as i64 - 1), SEARCHED_RECORDS)]
        {
            for item in &last_records_up_to(last, count)? {
                let Record { key, kv } = Record::decode(item)?;
                if key.revision.main >= min_start && !is_readable_by_clients(kv.key) {
                    return Ok(Some(key.revision.main));
                }
            }
        }
        Ok(None)
    }
}
