//! The id of a cluster that an exchange founds says where its history left the old one. Every answer of a member has that id, so another
//! node learns this without a marker among the keys. etcd takes the id from the WAL, and gives it no meaning.
//!
//! From the highest bit, an id has a check of 12 bits and its kind. A recovery, kind 0, goes on with the low 24 bits of its last index, 6 of
//! that entry's term, 7 of the old id, and 14 of salt. A restore has 20 bits of the node's last index, 25 of Unix seconds, and 6 of salt.

use crate::base::{ids::ClusterId, time::Time};

const PAYLOAD_BITS: u32 = 52;
const RESTORE: u64 = 1 << 51;

/// How the exchange on another node made a cluster, as a node with the old data reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mark {
    /// Nobody chose to drop a write.
    Recovered {
        /// The last entry that it has.
        index: u64,
        /// The term of that entry, if it is known.
        term: Option<u64>,
    },
    /// The user chose to go back.
    Restored {
        /// The last entry that the restoring node set aside. Release 0.1.5 wrote 0 on a node without data, where nobody chose.
        index: u64,
        /// When that was.
        time: Time,
    },
}

impl Mark {
    /// The id for a cluster that follows the `old` one.
    #[cfg(any(feature = "kube", test))]
    pub(super) fn id(self, old: Option<ClusterId>, salt: u64) -> ClusterId {
        let payload = match self {
            Self::Recovered { index, term } => {
                low(index, 24) << 27
                    | low(term.unwrap_or_default(), 6) << 21
                    | old.map_or(0, short) << 14
                    | low(salt, 14)
            }
            Self::Restored { index, time } => {
                RESTORE
                    | low(index, 20) << 31
                    | low(time.seconds().unsigned_abs(), 25) << 6
                    | low(salt, 6)
            }
        };
        ClusterId(check(payload) << PAYLOAD_BITS | payload)
    }

    /// Whether `id`, which has the mark of a recovery, says which cluster was recovered. A backup alone does not show that, so the
    /// index in such a mark may belong to any cluster.
    #[cfg(feature = "kube")]
    pub fn names_old_cluster(id: ClusterId) -> bool {
        low(id.0 >> 14, 7) != 0
    }

    /// Reads `id` on a node of the cluster `own`, whose log ends near this `term` and `index`. Returns `None` if it has no mark, or
    /// that of a recovery from another cluster. One of 4,096 other ids passes for a mark.
    pub fn of(
        id: ClusterId,
        own: Option<ClusterId>,
        (term, index): (u64, u64),
        now: Time,
    ) -> Option<Self> {
        let payload = low(id.0, PAYLOAD_BITS);
        if id.0 >> PAYLOAD_BITS != check(payload) || own == Some(id) {
            return None;
        }
        if payload & RESTORE != 0 {
            // The time is past, unless the clocks differ.
            let middle = (now.seconds() + 24 * 3600 - (1 << 24)).unsigned_abs();
            let time = Time::from_seconds(nearest(payload >> 6, 25, middle).cast_signed());
            let index =
                if low(payload >> 31, 20) == 0 { 0 } else { nearest(payload >> 31, 20, index) };
            return Some(Self::Restored { index, time });
        }
        let (old, has_term) = (low(payload >> 14, 7), low(payload >> 21, 6) != 0);
        (old == 0 || own.is_none_or(|own| short(own) == old)).then(|| Self::Recovered {
            index: nearest(payload >> 27, 24, index),
            term: has_term.then(|| nearest(payload >> 21, 6, term)),
        })
    }
}

fn low(number: u64, bits: u32) -> u64 {
    number & ((1 << bits) - 1)
}

/// Zero stands for an unknown cluster.
fn short(cluster: ClusterId) -> u64 {
    1 + cluster.0 % 127
}

fn check(payload: u64) -> u64 {
    (!payload).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> PAYLOAD_BITS
}

/// The number near `own` that has the low `bits` of `field`.
fn nearest(field: u64, bits: u32, own: u64) -> u64 {
    let least = own.saturating_sub(1 << (bits - 1));
    least.saturating_add(low(field.wrapping_sub(least), bits))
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
