//! Findings about the end of a WAL that has no damage. Later writes may still be missing.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use super::{
    Verdict, builder::DiagnosisBuilder, machine::undersized_next_segment,
    unusable_db::wal_only_summary,
};
use crate::{
    base::finding::{Code, Consequence, Exemption, Finding, counted},
    formats::wal::{self, LogEnd, SEGMENT_BYTES, records},
    input::datadir,
    input::member::Opened,
};

/// Returns a warning if the sizes of the WAL's files show that its end may be missing, as in an
/// incomplete copy.
pub(crate) fn truncated_wal_warning(opened: &Opened) -> Option<Finding> {
    if opened.has_damaged_wal() {
        return None;
    }

    let mut diagnosis = DiagnosisBuilder::healthy();
    check_end_of_wal(opened, &mut diagnosis);
    diagnosis.findings.into_iter().find(|it| it.has_consequence(Consequence::LaterWritesMissing))
}

/// Reports the signs that an undamaged WAL may lack its end: a torn last record, a full segment
/// without a successor, or a segment that is shorter than etcd allocates it.
pub(super) fn check_end_of_wal(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    let earlier_findings = diagnosis.findings.len();
    match opened.wal().and_then(|wal| wal.end.as_ref()) {
        Some(LogEnd::Torn(position)) => report_torn_write(opened, position, diagnosis),
        Some(LogEnd::Clean(_)) if has_begun_next_segment(opened) => {}
        Some(LogEnd::Clean(position)) if position.offset >= SEGMENT_BYTES => {
            report_missing_next_segment(opened, position, diagnosis)
        }
        Some(LogEnd::Clean(position)) => check_segment_size(opened, position, diagnosis),
        Some(LogEnd::Damaged(..)) | None => {}
    }

    // The files of a running member are not a copy, so nothing can have cut them off.
    let is_running = || opened.member_files().and_then(datadir::is_running) == Some(true);
    let signs = diagnosis.findings.split_off(earlier_findings).into_iter();
    diagnosis
        .findings
        .extend(signs.map(|it| it.exempt_if(is_running(), Exemption::StillBeingWritten)));
}

/// Returns the index of the last entry that the member has written to its WAL, if the files show
/// that nothing came after it. Earlier parts of the WAL may be damaged.
pub(super) fn provable_last_index(opened: &Opened) -> Option<u64> {
    let raft_files = opened.raft_files()?;
    let (log, last_segment) = (raft_files.as_log(), raft_files.segments().pop()?);
    let last_snapshot_index = log.snapshots.iter().map(|snapshot| snapshot.index()).max();
    let last_intact_index = log.last_index().max(last_snapshot_index).unwrap_or_default();

    let (end, last_index) = match (&log.behind, &log.end) {
        (Some(rest), _) if rest.ends_damaged || is_out_of_order(&rest.entries) => return None,
        (Some(rest), _) => (rest.end, rest.last_index().unwrap_or(last_intact_index)),
        (None, LogEnd::Clean(end) | LogEnd::Torn(end)) => (*end, last_intact_index),
        (None, LogEnd::Damaged(end, _)) => {
            (*end, last_intact_index + u64::from(log.last_damaged? == wal::Kind::ENTRY))
        }
    };

    // In a file that was cut off, a partial record may have been complete.
    let rest = last_segment.bytes.get(usize::try_from(end.offset).ok()?..)?;
    let is_end_visible = truncated_segment_size(opened, &end).is_none()
        || (rest.len() >= size_of::<u64>() && rest.iter().all(|byte| *byte == 0));
    let is_last_segment = end.segment == last_segment.name && end.offset < SEGMENT_BYTES;
    let has_all_committed =
        opened.highest_committed_index().is_none_or(|index| index <= last_index);
    (is_end_visible && is_last_segment && has_all_committed).then_some(last_index)
}

/// Whether one of `entries` comes after the last one in the raft log, as when pages have changed
/// places. Only an entry of a later term can replace others.
fn is_out_of_order(entries: &[wal::LoggedEntry<'_>]) -> bool {
    let position = |logged: &wal::LoggedEntry<'_>| (logged.entry.term, logged.entry.index);
    entries.iter().map(position).max() > entries.last().map(position)
}

/// The files that etcd allocates in advance for its next segment.
fn spare_segments(opened: &Opened) -> impl Iterator<Item = PathBuf> {
    let wal_dirs = opened.member_files().map(|files| &files.wal_dir).into_iter();
    wal_dirs.flat_map(|dir| ["0.tmp", "1.tmp"].map(|name| dir.join(name)))
}

/// Whether etcd stopped while it changed segments: a spare one already continues the checksum of
/// the last record. etcd renames that file before it writes another entry.
fn has_begun_next_segment(opened: &Opened) -> bool {
    const HEADER_BYTES: u64 = 4096;
    let first_checksum = |path: PathBuf| {
        let mut header = Vec::new();
        File::open(path).ok()?.take(HEADER_BYTES).read_to_end(&mut header).ok()?;
        Some(records(&header).next()?.ok()?.crc)
    };
    let last_checksum =
        || Some(records(opened.raft_files()?.segments().last()?.bytes).last()?.ok()?.crc);

    spare_segments(opened).filter_map(first_checksum).any(|first| Some(first) == last_checksum())
}

/// Whether the spare segments are older than the last segment. etcd allocates a new spare segment
/// after each change of segments, so an older one suggests that no change was finished. A copy may
/// have other times, so this is no proof.
fn is_spare_segment_older(opened: &Opened) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|file| file.modified()).ok();
    let last_segment = opened.member_files().and_then(|files| files.segments.last());
    let newest_spare = spare_segments(opened).filter_map(|path| modified(&path)).max();
    newest_spare.is_some() && newest_spare < last_segment.and_then(|(_, path)| modified(path))
}

/// Reports a full last segment that has no successor. Writes only count as lost if nothing suggests
/// that etcd ran out of disk space or was killed at that point.
fn report_missing_next_segment(
    opened: &Opened,
    wal_end: &wal::At,
    diagnosis: &mut DiagnosisBuilder,
) {
    if let Some(next_segment) = undersized_next_segment(opened) {
        let message = format!(
            "the last WAL segment is full, and {} shows that there was no disk space for the next \
             one. etcd stopped at that point, so no writes are missing. etcd requires \
             {SEGMENT_BYTES} bytes of free space to start again",
            next_segment.display()
        );
        diagnosis.add_warning(Verdict::Recoverable, Code::DiskFull, message);
        return;
    }

    if is_spare_segment_older(opened) {
        let message = format!(
            "the last WAL segment is full (it ends at {wal_end}), and no segment follows. Either \
             etcd was killed while it changed segments and nothing is lost, or the next segment \
             is missing. Unless you know of another segment, start etcd on these files"
        );
        diagnosis.warn_keeping_verdict(Code::TornWal, message);
        return;
    }

    let message = format!(
        "the last WAL segment is full (it ends at {wal_end}), so etcd would have continued in a \
         new one. That segment is missing, along with all later writes"
    );
    diagnosis.add_warning(Verdict::RecoverableWithLoss, Code::NextSegmentMissing, message);
}

/// Returns the size of the segment at `position`, if it has less than the space that a server
/// allocates.
fn truncated_segment_size(opened: &Opened, position: &wal::At) -> Option<u64> {
    let files = opened.member_files()?;
    let (_, path) = files.segments.iter().find(|(name, _)| *name == position.segment)?;
    let size = opened.size_of(path)?;

    // A server that has repaired its WAL leaves a short segment too, beside the original.
    let mut original_path = path.clone().into_os_string();
    original_path.push(".broken");
    let was_repaired_by_etcd = files.leftovers.iter().any(|leftover| *leftover == original_path);

    (size < SEGMENT_BYTES && !was_repaired_by_etcd).then_some(size)
}

/// Warns if the file of the last segment ends with its last record, without the zeros that etcd
/// allocates after it.
fn check_segment_size(opened: &Opened, wal_end: &wal::At, diagnosis: &mut DiagnosisBuilder) {
    // etcd 2.x has no db, and does not preallocate its segments.
    let may_be_etcd_2 = wal_only_summary(opened).is_some();
    let is_preallocation_expected = !may_be_etcd_2;
    if is_preallocation_expected && truncated_segment_size(opened, wal_end) == Some(wal_end.offset)
    {
        let message = format!(
            "the last WAL segment ends with a complete record at {wal_end}, but etcd allocates \
             {SEGMENT_BYTES} bytes for each segment. If etcd was killed while it changed segments, \
             nothing is lost. If this is an incomplete copy, later writes are missing. Compare \
             the size with the original"
        );
        diagnosis.warn_keeping_verdict(Code::TornWal, message);
    }
}

/// Reports a WAL that ends with an incomplete record at `position`. The finding depends on whether
/// committed entries are missing, and on whether further entries follow the gap.
fn report_torn_write(opened: &Opened, position: &wal::At, diagnosis: &mut DiagnosisBuilder) {
    if let Some(commit_index) = opened.commit_beyond_wal() {
        let message = format!(
            "the WAL ends with an incomplete record at {position}, although the files show that \
             the entries up to {commit_index} were committed"
        );
        diagnosis.warn_keeping_verdict(Code::TornWal, message);
        return;
    }

    match count_unsynced_entries(opened) {
        0 => report_partial_last_record(opened, position, diagnosis),
        count => report_unsynced_entries(count, position, diagnosis),
    }
}

/// Counts the entries that follow a torn record, which etcd discards.
fn count_unsynced_entries(opened: &Opened) -> u64 {
    if let Some(replay) = opened.wal_replay() {
        return replay.unsynced;
    }

    let rest_of_wal = opened.raft_files().and_then(|files| files.as_log().behind.as_ref());
    rest_of_wal.map_or(0, |rest| rest.entries.len() as u64)
}

/// Reports a torn record that no entry follows. This is normal after a crash, so it is only a
/// warning if the segment is also too short.
fn report_partial_last_record(
    opened: &Opened,
    position: &wal::At,
    diagnosis: &mut DiagnosisBuilder,
) {
    if let Some(size) = truncated_segment_size(opened, position) {
        let message = format!(
            "the last WAL segment ends with a partial record at {position}. If etcd crashed \
             there, this write was never acknowledged. However, etcd allocates {SEGMENT_BYTES} \
             bytes for each segment, and this file has only {size}. If this is an incomplete \
             copy, later writes are missing. Compare the size with the original"
        );
        diagnosis.warn_keeping_verdict(Code::TornWal, message);
        return;
    }

    // The caller found no committed entry beyond the end of the WAL. Without a db, that does not
    // prove that the record was never complete.
    let has_db = opened.meta_on_disk().is_some();
    let message = if has_db {
        format!(
            "the last WAL record (at {position}) was only partially written before the crash and \
             was never acknowledged"
        )
    } else {
        format!("the last WAL record (at {position}) is incomplete, as after a crash")
    };
    diagnosis.add_note(Code::TornWal, message);
}

fn report_unsynced_entries(count: u64, position: &wal::At, diagnosis: &mut DiagnosisBuilder) {
    let follow = if count == 1 { "follows" } else { "follow" };
    let them = if count == 1 { "it" } else { "them" };

    let message = format!(
        "{} {follow} a sector of zeros at {position}. etcd silently discards {them}, and the WAL \
         does not show that this data was synced to disk. If there was a power cut, the data was \
         never synced, so the member never acknowledged {them}. If there was no power cut, writes \
         are lost",
        counted(count, "entry", "entries")
    );
    diagnosis.warn_keeping_verdict(Code::UnsyncedWal, message);
}
