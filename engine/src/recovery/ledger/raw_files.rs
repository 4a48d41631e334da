//! Searches the bytes of an unused file for WAL entries or records that the recovered data lacks.

use std::path::Path;

use super::{
    account::DataLossLedger,
    damaged_db::DamagedDbScan,
    line::LedgerPart,
    log_entries::WalEntries,
    member_lines::DbAndReplayChecks,
    nearby_files::UnusedFileChecker,
    parts::{DbAndWal, LedgerError},
    proof::RecoveredPrefix,
    reason::{LossCheckOutcome, WalEvidence},
};
use crate::{
    formats::wal::{Log, LogEnd, Segment, SegmentName},
    input::{
        datadir,
        inventory::{Entry, EntryKind, Needs, has_temporary_db_name},
        member,
    },
};

impl UnusedFileChecker<'_> {
    /// Searches a `file` that is no intact backup for writes that the recovered data lacks. It is
    /// read as a WAL segment, or else scanned for bbolt pages with records.
    ///
    /// A new cluster must begin above every revision that clients have seen. So the highest
    /// revision in the file is noted too, or that the file may hide a higher one.
    pub fn scan_raw_file(
        &self,
        ledger: &mut DataLossLedger,
        file: &Entry,
        should_have_records: bool,
    ) -> Result<(), LedgerError> {
        let path = &file.path;
        let access = self.options.access;
        // An input that was rebuilt in memory has no files beside it.
        let open_result = self
            .enclosing_input
            .open_member_file(path, access)
            .or_else(|_| self.options.unpacking.source(path, access));
        let content = match open_result {
            Ok(content) => content,
            Err(error) => {
                ledger.report_unreadable(path, &error.to_string());
                return Ok(());
            }
        };

        let non_db_file_type = datadir::foreign(content.bytes());
        let is_wal_segment = non_db_file_type.is_some_and(|file_type| file_type.is_segment());
        if is_wal_segment {
            self.report_wal_segment(ledger, path, content.bytes())?;
        } else {
            let page_scan = DamagedDbScan::read(self.evidence, content.bytes())?;
            let is_covered_by_wal = self.is_whole_wal_recovered && self.is_leftover_db_copy(file);

            // A truncated backup may have lost all its later records, and still have the root page
            // that names its last compaction.
            let only_compaction_shows_newer_backup = |compact_revision: i64| {
                file.kind == EntryKind::Backup
                    && compact_revision > self.evidence.recovered_db.revision
                    && !page_scan.has_later_records()
            };
            if let Some(compact_revision) = page_scan.compact_revision
                && only_compaction_shows_newer_backup(compact_revision)
            {
                ledger.raise_highest_revision(compact_revision);
                ledger.is_highest_served_revision_unknown = true;
                ledger.add_report_with_reason(
                    path,
                    LedgerPart::File,
                    LossCheckOutcome::DamagedAndCompactedLater,
                );
            } else if let Some(highest_revision) = page_scan.highest_revision {
                let report =
                    page_scan.check_for_unrecovered_writes(self.evidence, is_covered_by_wal)?;
                ledger.raise_highest_revision(highest_revision);
                ledger.is_highest_served_revision_unknown |= report.is_possible_loss();
                ledger.add_report(path, LedgerPart::File, report);
            } else if should_have_records && !is_covered_by_wal {
                ledger.is_highest_served_revision_unknown = true;
                ledger.add_report_with_reason(
                    path,
                    LedgerPart::File,
                    reason_for_file_without_records(file),
                );
            } else {
                ledger.add_report_with_reason(
                    path,
                    LedgerPart::File,
                    LossCheckOutcome::HasNoRecordsOrEntries,
                );
                // This may be a server's text log, which grows meanwhile. So a change of it is no
                // error.
                return Ok(());
            }
        }

        content
            .check()
            .map_err(|change| member::Error::Moved { path: path.clone(), source: change })?;
        Ok(())
    }

    /// Whether the extra file `entry` in the data dir `enclosing_input` can only be a copy of
    /// that member's db, and so has no writes of its own.
    ///
    /// etcd leaves temporary copies beside the db, the repair instructions that this tool prints
    /// leave `db.aside` there, and an interrupted `etcdctl snapshot save` leaves an unfinished
    /// file.
    fn is_leftover_db_copy(&self, entry: &Entry) -> bool {
        let Some(files) = self.enclosing_input.member_files() else { return false };
        let path = &entry.path;
        let is_moved_aside = path.ends_with("snap/db.aside");
        let has_name_of_copy = has_temporary_db_name(path) || is_moved_aside;
        let is_interrupted_snapshot_save = entry.kind == EntryKind::UnfinishedBackup;
        is_interrupted_snapshot_save || (has_name_of_copy && path.parent() == files.db.parent())
    }

    /// Checks whether the recovered data has the writes in the WAL segment `bytes`, and reports the
    /// result in `ledger`. The segment lies at `path`, where etcd does not read it. If it shows
    /// writes that the recovered data's db should have but lacks, that db may be damaged.
    fn report_wal_segment(
        &self,
        ledger: &mut DataLossLedger,
        path: &Path,
        bytes: &[u8],
    ) -> Result<(), LedgerError> {
        let placeholder_name = SegmentName { sequence: 0, index: 0 };
        let segment = Log::read(&[Segment { name: placeholder_name, bytes }]);
        let repaired_prefix = self.prefix_of_broken_segment(path, &segment);

        let segment_read_past_damage = segment.rejoined();
        // One segment does not show the members, so assume that there were several.
        let is_only_voter = false;
        let wal = WalEntries::from_wal(&segment_read_past_damage, is_only_voter);
        let mut recovered_wal_prefix = self.evidence.prefix_by_shared_entries(&wal);
        if recovered_wal_prefix.is_none() && self.evidence.first_conflict(&wal).is_none() {
            recovered_wal_prefix = repaired_prefix;
        }

        let input = DbAndWal { path: path.to_owned(), wal: Some(wal), ..DbAndWal::default() };
        let first_report_index = ledger.reports.len();
        let finished_checks =
            DbAndReplayChecks { recovered_wal_prefix, ..DbAndReplayChecks::default() };
        let seems_recovered = ledger.report_db_and_wal(self.evidence, &input, finished_checks)?;

        let were_only_last_writes_matched = seems_recovered && recovered_wal_prefix.is_none();
        if were_only_last_writes_matched && let Some(wal) = &input.wal {
            // Check the earlier writes too: first as `verify` compares a db with its WAL, and then
            // for a db that has gone on since the segment ended.
            let recovered_db = self.evidence.recovered_db;
            let lacks_earlier_write = member::db_lacks_writes_of_wal(
                recovered_db.bolt_db,
                recovered_db.applied_index,
                &segment_read_past_damage,
            )? || self.evidence.has_skipped_write(wal)?;
            if lacks_earlier_write {
                ledger.replace_reports_from(
                    first_report_index,
                    path,
                    LedgerPart::Wal,
                    LossCheckOutcome::SegmentContradictsDb,
                );
            }
        }
        Ok(())
    }

    /// Recognises a harmless `*.broken` WAL segment, and returns up to which entry the recovered
    /// data has it. `segment` is the content of the file at `path`, which was found in the data dir
    /// `enclosing_input`. `None` means that nothing is proven.
    ///
    /// A server that finds a torn WAL record copies the segment to `*.broken`, cuts the original
    /// there, and goes on. It purges the original later, but never the copy. So if this member made
    /// the copy, and the recovered data has all writes of this member, then it has the readable
    /// entries of the copy too.
    fn prefix_of_broken_segment(&self, path: &Path, segment: &Log<'_>) -> Option<RecoveredPrefix> {
        let member_files = self.enclosing_input.member_files()?;
        let member_wal = self.enclosing_input.wal()?;
        let original_name =
            SegmentName::parse(path.file_name()?.to_str()?.strip_suffix(".broken")?)?;
        let last_entry = segment.entries.last()?.entry;

        let is_from_this_member = path.parent() == Some(&member_files.wal_dir)
            && segment.metadata.is_some_and(|ids| Some(ids) == member_wal.metadata);
        let has_torn_or_damaged_end = !matches!(segment.end, LogEnd::Clean(_));

        let (oldest_segment, _path) = member_files.segments.first()?;
        let has_member_run_past_segment = original_name.sequence < oldest_segment.sequence
            && last_entry.index < oldest_segment.index
            && Some(last_entry.term) <= member_wal.term;

        let are_entries_recovered = self.is_whole_wal_recovered
            && is_from_this_member
            && has_torn_or_damaged_end
            && has_member_run_past_segment;
        are_entries_recovered.then(|| {
            RecoveredPrefix::in_same_raft_log(last_entry.index, WalEvidence::SegmentRepaired)
        })
    }
}

/// The reason to report for a `file` that should have data, but in whose raw bytes no record
/// and no WAL entry was found. If it is known to be a WAL segment, it must be a compressed one,
/// because a plain one would have been read.
fn reason_for_file_without_records(file: &Entry) -> LossCheckOutcome {
    let is_compressed_wal_segment = file.kind == EntryKind::Segment;
    let needs_external_program = matches!(file.needs_to_open(), Some(Needs::Program { .. }));

    if is_compressed_wal_segment || needs_external_program {
        LossCheckOutcome::NeedsUnpacking
    } else if file.kind == EntryKind::Delta {
        LossCheckOutcome::DeltaWithoutSnapshot
    } else {
        LossCheckOutcome::NothingReadable
    }
}
