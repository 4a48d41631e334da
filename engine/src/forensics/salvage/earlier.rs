//! Reads the output of an earlier salvage as the damaged file that it stands for.
//!
//! That output is an intact db whose history is marked as compacted, so its gaps would pass as
//! deleted keys. Its [`SalvageRecord`] says where they are.

use super::{
    commits::{CompactionBounds, SalvagedCommit},
    rows::{SalvagedContents, start_of_revision},
};
use crate::{
    base::limits::Limits,
    formats::bolt::Db,
    keyspace::schema::{
        Revision, Store, bucket, meta,
        salvaged::{self, RevisionRanges, SalvageRecord},
    },
};

/// The revision of the first write, because an empty store is at revision 1.
const FIRST_WRITE: i64 = 2;

impl SalvagedContents<'_> {
    /// Withdraws what the file only seems to prove, if an earlier salvage wrote it.
    pub(super) fn apply_salvage_record(&mut self) {
        let Ok(db) = Db::from_bytes(self.pages.bytes(), Limits::default()) else { return };
        let store = Store::new(db);
        let Some(record) = SalvageRecord::read(&store) else { return };
        self.has_new_raft_log = record.was_restored_as(&store);

        let compaction = CompactionBounds {
            finished_revision: record.finished_compaction,
            min_scheduled_revision: record.finished_compaction,
            scheduled_revision_upper_bound: Some(record.scheduled_compaction),
        };
        self.split_ranges_at_gaps(&record, compaction);

        // The other commits are from before the record was added, or from before a restore.
        self.bolt_commits.truncate(1);
        if record.incomplete_buckets.iter().any(|name| name == bucket::META) {
            self.bolt_commits.clear();
        }
        for commit in &mut self.bolt_commits {
            commit.compaction = compaction;
            reset_to_salvaged_state(commit, &record);
        }
    }

    /// Rebuilds the gapless ranges so that they end at each gap that `record` lists. A record
    /// within a gap gets a range of its own, and unverified records only count as carved.
    fn split_ranges_at_gaps(&mut self, record: &SalvageRecord, compaction: CompactionBounds) {
        let mut records = std::mem::take(&mut self.records);
        // A later record is that of a revision bump.
        records.retain(|it| it.revision().main <= record.revision);
        records.sort_by_key(|it| it.revision());
        records.dedup_by_key(|it| it.revision());

        let mut gaps = RevisionRanges::default();
        gaps.add(record.missing.iter().chain(record.unverified.iter()));
        // A restore may have dropped the history or some keys, and the file may be damaged.
        if records.len() as u64 != record.records {
            gaps.add([FIRST_WRITE..=record.revision]);
        }

        let unverified =
            records.extract_if(.., |it| record.unverified.contains(it.revision().main));
        self.puts_carved_from_broken_pages.extend(unverified);
        self.gapless_ranges.clear();

        let end = record.revision.saturating_add(1);
        let mut records = records.into_iter().peekable();
        let mut first_complete = FIRST_WRITE;
        for gap in gaps.iter().filter(|gap| *gap.start() < end).chain([end..=end]) {
            let before = |main: i64| move |revision: Revision| revision.main < main;

            // The last range may be empty. It still shows where the history ends.
            let is_before_gap = before(*gap.start());
            self.open_range_at(start_of_revision(first_complete.min(*gap.start())), compaction);
            while let Some(complete) = records.next_if(|it| is_before_gap(it.revision())) {
                self.push_record(complete, compaction);
            }
            self.close_range(Some(start_of_revision(*gap.start())));

            first_complete = gap.end().saturating_add(1).min(end);
            let is_in_gap = before(first_complete);
            while let Some(isolated) = records.next_if(|it| is_in_gap(it.revision())) {
                self.push_record(isolated, compaction);
                self.close_range(None);
            }
        }
    }
}

/// Gives `commit` the raft index, term, revision and incomplete buckets that `record` describes,
/// and removes that record from its bucket `meta`.
fn reset_to_salvaged_state(commit: &mut SalvagedCommit, record: &SalvageRecord) {
    commit.index = record.consistent_index.unwrap_or(commit.index);
    commit.term = record.term;
    commit.revision = (!record.is_end_unknown()).then_some(record.revision);

    for name in &record.incomplete_buckets {
        if let Some(incomplete) = commit.non_key_buckets.get_mut(name.as_bytes()) {
            incomplete.lost_key_ranges = vec![(Vec::new(), None)];
        }
    }
    if let Some(settings) = commit.non_key_buckets.get_mut(bucket::META.as_bytes()) {
        let records = &mut settings.records;
        records.remove(salvaged::KEY.as_bytes());
        records.insert(meta::CONSISTENT_INDEX.into(), commit.index.to_be_bytes().into());
        match record.term {
            Some(term) => records.insert(meta::TERM.into(), term.to_be_bytes().into()),
            None => records.remove(meta::TERM.as_bytes()),
        };
    }
}
