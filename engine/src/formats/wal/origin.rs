//! Tells whether a log comes from the first start of a member or from a restore.

use super::{Log, LoggedEntry};
use crate::formats::pb::{
    entry::Decoded,
    requestpb::{InternalRaftRequest, KeyWrite},
    txnpb::TxnRequest,
};

impl Log<'_> {
    /// Returns whether the log has all entries since entry 1, and at least that one.
    pub fn begins_at_first(&self) -> bool {
        // After a leader has sent a snapshot, the log continues from there, and the entries between
        // are missing.
        let mark = self.valid_snapshots().map(|mark| mark.index()).max().unwrap_or_default();
        let reaches_mark = |last: &LoggedEntry<'_>| last.entry.index >= mark;
        self.entries_behind(0).is_ok_and(|entries| entries.last().is_some_and(reaches_mark))
    }

    /// Returns the index of the last entry that a restore wrote, or `None` if this log was not
    /// created by a restore, or if its beginning is missing.
    ///
    /// A restore writes one entry per member, a hard state that votes for the lowest member id, and
    /// a snapshot mark at the last of these entries. A member that starts for the first time writes
    /// the same entries, but its first hard state has no vote. Source: etcdutl `v3_snapshot.go`,
    /// `saveWALAndSnap`; raft `bootstrap.go`.
    pub fn restored(&self) -> Option<u64> {
        let state = self.first_state?;
        let last = state.commit();
        if state.vote() == 0 || state.term() != 1 || last == 0 {
            return None;
        }

        let has_mark = self.snapshots.iter().any(|mark| (mark.index(), mark.term()) == (last, 1));
        let count = usize::try_from(last).ok().filter(|count| *count <= self.entries.len())?;
        let mut lowest_id = u64::MAX;
        for (expected, logged) in (1..).zip(self.entries.iter().take(count)) {
            let in_place = (logged.entry.index, logged.entry.term) == (expected, 1);
            if !in_place || logged.entry.is_normal() {
                return None;
            }
            let Decoded::ConfChange(change) = Decoded::from_entry(&logged.entry) else {
                return None;
            };
            lowest_id = lowest_id.min(change.node_id());
        }

        (has_mark && state.vote() == lowest_id).then_some(last)
    }

    /// Returns the position in [`Log::entries`] at which a start with `--force-new-cluster` last
    /// overwrote entries. The db keeps those that it had applied, so replaying the log before this
    /// position need not give that db. Source: etcd `bootstrap.go`, `CommitedEntries`.
    pub(crate) fn last_forced_overwrite(&self, is_only_voter: bool) -> Option<usize> {
        // A sole voter has no other leader that could overwrite its entries. Going backwards, it is
        // only known to be alone until a membership change.
        let mut is_alone = is_only_voter;
        let pairs = self.entries.iter().zip(self.entries.iter().enumerate().skip(1));
        for (before, (position, LoggedEntry { entry, .. })) in pairs.rev() {
            is_alone &= entry.is_normal();
            if entry.index <= before.entry.index && (is_alone || entry.is_forced_removal()) {
                return Some(position);
            }
        }
        None
    }

    /// Returns the highest index that the last start with `--force-new-cluster` overwrote. A server
    /// skips the new entries up to there that its db seems to have.
    pub(crate) fn last_force_discarded_index(&self, is_only_voter: bool) -> Option<u64> {
        let before = self.last_forced_overwrite(is_only_voter)?.checked_sub(1)?;
        Some(self.entries.get(before)?.entry.index)
    }

    /// Counts the requests after entry `restored` that delete keys or have conditions. Without the
    /// data from before, they may change nothing.
    pub fn dependent_after(&self, restored: u64) -> u64 {
        let later = self.entries.iter().filter(|logged| logged.entry.index > restored);
        let depends_on_old_data = |request: &InternalRaftRequest| {
            let mut txns = request.txn.iter().flat_map(TxnRequest::iter);
            txns.any(|(_, _, txn)| !txn.compare.is_empty())
                || request.writes().any(|write| matches!(write, KeyWrite::Delete(_)))
        };
        later.filter_map(LoggedEntry::request).filter(depends_on_old_data).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        formats::pb::{
            raftpb::{Entry, HardState},
            walpb,
        },
        formats::wal::{Encoder, Log, Segment, SegmentName},
    };

    #[test]
    fn a_log_before_a_received_snapshot_does_not_begin_at_the_first_entry() {
        for (mark, begins) in [(None, true), (Some(2), true), (Some(10), false)] {
            let mut encoder = Encoder::new(0);
            encoder.metadata(&crate::formats::pb::etcdserverpb::Metadata {
                node_id: Some(7),
                cluster_id: Some(8),
            });
            for index in 1..=3 {
                let (term, index) = (Some(1), Some(index));
                encoder.entry(&Entry { r#type: Some(0), term, index, data: None });
            }
            if let Some(index) = mark {
                let (index, term) = (Some(index), Some(1));
                encoder.snapshot(&walpb::Snapshot { index, term, conf_state: None });
            }
            encoder.state(&HardState {
                term: Some(1),
                vote: Some(0),
                commit: mark.or(Some(3)).max(Some(3)),
            });
            let bytes = encoder.finish().0;
            let name = SegmentName { sequence: 0, index: 0 };
            let log = Log::read(&[Segment { name, bytes: &bytes }]);
            assert_eq!(log.begins_at_first(), begins, "{mark:?}");
        }
    }
}
