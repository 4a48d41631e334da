//! Decides how far a new cluster raises its revision.

/// Bumps are multiples of this, so that nodes with nearly the same inputs choose the same.
pub(crate) const REVISION_BUMP_UNIT: u64 = 1_000_000_000;

/// Returns the bump for data that is `gap` revisions behind the highest known revision of its
/// cluster. Half a unit is left for the writes that no file shows.
pub(crate) fn bump_past(gap: u64) -> u64 {
    let units = gap.saturating_add(REVISION_BUMP_UNIT / 2).div_ceil(REVISION_BUMP_UNIT);
    units.saturating_mul(REVISION_BUMP_UNIT)
}
