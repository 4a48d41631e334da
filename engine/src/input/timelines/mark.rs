//! Encodes in the id of a new cluster where its history left that of the old one. This information
//! is the id's *mark*.
//!
//! Every response of a member has the cluster id, so another node learns this without a marker
//! among the keys. etcd takes the id from the WAL, and gives it no meaning.
//!
//! From the highest bit, an id has a checksum of 12 bits, and one bit for its kind. A recovery,
//! kind 0, goes on with the low 24 bits of its last index, 6 of that entry's term, 7 of the old id,
//! and 14 of salt. A restore has 20 bits of the node's last index, 25 of Unix seconds, and 6 of
//! salt.

use crate::base::{ids::ClusterId, time::Time};

const PAYLOAD_BITS: u32 = 52;
/// The bit that is set for a restore, and clear for a recovery.
const RESTORE_FLAG: u64 = 1 << 51;

// The fields of a recovery. Its salt has the bits below the lowest field.
const RECOVERY_INDEX_SHIFT: u32 = 27;
const RECOVERY_INDEX_BITS: u32 = 24;
const TERM_SHIFT: u32 = 21;
const TERM_BITS: u32 = 6;
const OLD_ID_SHIFT: u32 = 14;
const OLD_ID_BITS: u32 = 7;

// The fields of a restore. Its salt has the bits below the lowest field.
const RESTORE_INDEX_SHIFT: u32 = 31;
const RESTORE_INDEX_BITS: u32 = 20;
const TIME_SHIFT: u32 = 6;
const TIME_BITS: u32 = 25;

/// How far the clock of the restoring node may be ahead of the reader's.
const MAX_SKEW_SECONDS: i64 = 24 * 3600;

/// How a new cluster was made from an old one, as its cluster id records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mark {
    /// The cluster was recovered, and nobody chose to drop a write.
    Recovered {
        /// The index of the last entry of the old cluster that the new one contains.
        index: u64,
        /// The term of that entry, if it is known.
        term: Option<u64>,
    },
    /// The user chose to go back to an earlier state.
    Restored {
        /// The index of the last entry that the restoring node set aside. Release 0.1.5 wrote 0 on
        /// a node without data, where nobody chose.
        index: u64,
        /// The time of the restore.
        time: Time,
    },
}

impl Mark {
    /// Encodes this mark as the id of a cluster that follows the `old` one. The low bits of `salt`
    /// keep the ids of equal marks apart.
    #[cfg(any(feature = "kube", test))]
    pub(crate) fn id(self, old: Option<ClusterId>, salt: u64) -> ClusterId {
        let payload = match self {
            Self::Recovered { index, term } => {
                low_bits(index, RECOVERY_INDEX_BITS) << RECOVERY_INDEX_SHIFT
                    | low_bits(term.unwrap_or_default(), TERM_BITS) << TERM_SHIFT
                    | old.map_or(0, short_id) << OLD_ID_SHIFT
                    | low_bits(salt, OLD_ID_SHIFT)
            }
            Self::Restored { index, time } => {
                RESTORE_FLAG
                    | low_bits(index, RESTORE_INDEX_BITS) << RESTORE_INDEX_SHIFT
                    | low_bits(time.seconds().unsigned_abs(), TIME_BITS) << TIME_SHIFT
                    | low_bits(salt, TIME_SHIFT)
            }
        };
        ClusterId(checksum(payload) << PAYLOAD_BITS | payload)
    }

    /// Whether `id`, which has the mark of a recovery, says which cluster was recovered. A backup
    /// alone does not show that, so the index in such a mark may belong to any cluster.
    #[cfg(feature = "kube")]
    pub fn names_old_cluster(id: ClusterId) -> bool {
        low_bits(id.0 >> OLD_ID_SHIFT, OLD_ID_BITS) != 0
    }

    /// Decodes `id` on a node of the cluster `own`, whose log ends near this `term` and `index`.
    /// They supply the high bits that the id lacks. Returns `None` if it has no mark, or that of a
    /// recovery from another cluster. One of 4,096 other ids passes for a mark.
    pub fn of(
        id: ClusterId,
        own: Option<ClusterId>,
        (term, index): (u64, u64),
        now: Time,
    ) -> Option<Self> {
        let payload = low_bits(id.0, PAYLOAD_BITS);
        if id.0 >> PAYLOAD_BITS != checksum(payload) || own == Some(id) {
            return None;
        }

        if payload & RESTORE_FLAG != 0 {
            // The time is past, unless the clocks differ, so its range ends shortly after `now`.
            let middle = (now.seconds() + MAX_SKEW_SECONDS - (1 << (TIME_BITS - 1))).unsigned_abs();
            let time =
                Time::from_seconds(nearest(payload >> TIME_SHIFT, TIME_BITS, middle).cast_signed());
            let index = if low_bits(payload >> RESTORE_INDEX_SHIFT, RESTORE_INDEX_BITS) == 0 {
                0
            } else {
                nearest(payload >> RESTORE_INDEX_SHIFT, RESTORE_INDEX_BITS, index)
            };
            return Some(Self::Restored { index, time });
        }

        let old = low_bits(payload >> OLD_ID_SHIFT, OLD_ID_BITS);
        let has_term = low_bits(payload >> TERM_SHIFT, TERM_BITS) != 0;
        (old == 0 || own.is_none_or(|own| short_id(own) == old)).then(|| Self::Recovered {
            index: nearest(payload >> RECOVERY_INDEX_SHIFT, RECOVERY_INDEX_BITS, index),
            term: has_term.then(|| nearest(payload >> TERM_SHIFT, TERM_BITS, term)),
        })
    }
}

fn low_bits(number: u64, bits: u32) -> u64 {
    number & ((1 << bits) - 1)
}

/// Reduces a cluster id to 7 bits. The result is never zero, which stands for an unknown cluster.
fn short_id(cluster: ClusterId) -> u64 {
    1 + cluster.0 % 127
}

/// Hashes `payload` to 12 bits.
fn checksum(payload: u64) -> u64 {
    (!payload).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> PAYLOAD_BITS
}

/// Returns the number closest to `reference` that has the low `bits` of `field`.
fn nearest(field: u64, bits: u32, reference: u64) -> u64 {
    let least = reference.saturating_sub(1 << (bits - 1));
    least.saturating_add(low_bits(field.wrapping_sub(least), bits))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_of_the_old_cluster_reads_the_mark_and_other_ids_have_none() {
        let (old, now) = (Some(ClusterId(77)), Time::from_seconds(1_800_000_000));
        let recovered = Mark::Recovered { index: 987_654_321, term: Some(130) };
        for mark in [
            recovered,
            Mark::Restored { index: 987_654_321, time: Time::from_seconds(1_770_000_000) },
        ] {
            for own in [(120, 987_200_000), (140, 988_100_000)] {
                assert_eq!(Mark::of(mark.id(old, u64::MAX), old, own, now), Some(mark));
            }
        }
        assert_eq!(Mark::of(recovered.id(old, 0), Some(ClusterId(78)), (0, 0), now), None);
        let mut random = fastrand::Rng::with_seed(1);
        assert!(
            (0..100_000)
                .filter_map(|_| Mark::of(ClusterId(random.u64(..)), None, (0, 0), now))
                .count()
                < 50
        );
    }
}
