//! Derives the ID of a restored cluster from its data, its members and its revision bump.
//!
//! Nodes that restore the same backup separately agree on the ID, and etcd rejects every other
//! member. A recovery later reads the backup and the bump from the ID. This is a stored format,
//! which `docs/restore.md` describes, so it must never change.

use crate::base::ids::{ClusterId, MemberId, StableHasher};

/// Spreads the bump over all digits of the ID. The number is odd, so the product can be undone.
const BUMP_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
const BUMP_FACTOR_INVERSE: u64 = 0xf1de_83e1_9937_733d;

/// Every bump below this is plausible.
const SMALL_BUMP_LIMIT: u64 = 1 << 32;
/// A larger bump is only plausible if it is below this, and a multiple of [`ROUND_BUMP_UNIT`].
const ROUND_BUMP_LIMIT: u64 = 1 << 50;
const ROUND_BUMP_UNIT: u64 = 1_000_000;

/// What a restore writes, apart from the members and the bump.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RestoredData {
    /// The status hash of the input, and the number of its key-value pairs. Compression, encryption
    /// and the layout of the pages do not change them.
    pub status: (u32, u64),
    /// The revision of the input.
    pub revision: i64,
    pub clears_alarms: bool,
    /// A hash of the options that select or change the data, if there are any.
    pub changes: Option<u64>,
}

impl RestoredData {
    /// Derives the initial cluster token, for a user who passed none.
    pub fn token(&self, bump: u64) -> String {
        let mut hasher = self.hasher();
        hasher.number(bump);
        format!("restored-{:016x}", hasher.finish())
    }

    /// Derives the ID of a cluster with these `members`, which must be in ascending order. The bump
    /// is added after hashing, so that [`Self::bump_in`] can recover it.
    pub fn cluster_id(&self, members: &[MemberId], bump: u64) -> ClusterId {
        let mut hasher = self.hasher();
        hasher.length(members.len());
        for member in members {
            hasher.number(member.0);
        }
        ClusterId(hasher.finish().wrapping_add(bump.wrapping_mul(BUMP_FACTOR)))
    }

    /// Returns the bump, if the cluster `id` was restored from this data. Any other ID gives a
    /// random number, which passes for a bump about once in three billion times.
    pub fn bump_in(&self, id: ClusterId, members: &[MemberId]) -> Option<u64> {
        let difference = id.0.wrapping_sub(self.cluster_id(members, 0).0);
        let bump = difference.wrapping_mul(BUMP_FACTOR_INVERSE);
        let is_round = bump < ROUND_BUMP_LIMIT && bump.is_multiple_of(ROUND_BUMP_UNIT);
        (bump < SMALL_BUMP_LIMIT || is_round).then_some(bump)
    }

    /// Like [`Self::bump_in`], for a backup that was restored whole, with or without its alarms.
    pub fn bump_of_whole(
        status: (u32, u64),
        revision: i64,
        id: ClusterId,
        members: &[MemberId],
    ) -> Option<u64> {
        [false, true].into_iter().find_map(|clears_alarms| {
            Self { status, revision, clears_alarms, changes: None }.bump_in(id, members)
        })
    }

    /// Returns a hasher that already contains all fields.
    fn hasher(&self) -> StableHasher {
        let (hash, entries) = self.status;
        let mut hasher = StableHasher::default();
        hasher.number(hash.into());
        hasher.number(entries);
        hasher.number(self.revision.cast_unsigned());
        hasher.number(self.clears_alarms.into());
        hasher.optional(self.changes.map(u64::to_le_bytes));
        hasher
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_shows_its_bump_only_with_the_same_data_and_members() {
        let data =
            RestoredData { status: (7, 30), revision: 21, clears_alarms: false, changes: None };
        let members = [MemberId(1), MemberId(5)];
        for bump in [0, 1, 4321, 1_000_000_000, 8_017_000_000_000] {
            let id = data.cluster_id(&members, bump);
            assert_eq!(data.bump_in(id, &members), Some(bump));
            assert_eq!(data.bump_in(id, &members[..1]), None);
            for other in [
                RestoredData { status: (8, 30), ..data },
                RestoredData { revision: 22, ..data },
                RestoredData { clears_alarms: true, ..data },
                RestoredData { changes: Some(0), ..data },
            ] {
                assert_eq!(other.bump_in(id, &members), None);
            }
        }
    }
}
