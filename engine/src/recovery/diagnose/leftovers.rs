//! Findings about leftover files, and about a running server.

use std::path::Path;

use super::{Evidence, RUNNING, Verdict, builder::DiagnosisBuilder, unusable_db::is_own_db_intact};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted},
    base::progress::{Interrupted, Progress},
    base::source::Access,
    input::datadir::foreign_lock_holder,
    input::inventory::{Entry, EntryKind},
    input::member::{self, Opened, ReceivedDb, Stray, StrayKind},
    input::replay::Base,
};

/// Reports a running server, a lock on the db, unused files with data that the member lacks, and
/// the dbs that a leader has sent.
pub(super) fn check_locks_and_unused_data(
    evidence: &Evidence<'_>,
    diagnosis: &mut DiagnosisBuilder,
) {
    if evidence.running == Some(true) {
        diagnosis.warn_keeping_verdict(Code::Running, RUNNING);
    }

    let Some(files) = evidence.opened.member_files() else { return };
    if let Some(process) = foreign_lock_holder(files) {
        let message = format!(
            "the db is locked by {process}, and no etcd process has the WAL open. etcd blocks and \
             does not answer requests until the lock is released"
        );
        diagnosis.add_warning(Verdict::Recoverable, Code::DbLocked, message);
    }

    for finding in unused_data_findings(evidence.opened, evidence.unused_files) {
        diagnosis.add(verdict_for_unused_data(&finding), finding);
    }
    for received_db in evidence.received_dbs {
        diagnosis.add_keeping_verdict(received_db_finding(evidence.opened, received_db));
    }
}

/// Describes a db that a leader has sent, and whether etcd uses it. This is only a warning if the
/// db is newer than the member's data and yet unused.
fn received_db_finding(opened: &Opened, received: &ReceivedDb) -> Finding {
    let contents = match received.contents {
        Some((revision, key_count)) => {
            format!("revision {revision}, {}", counted(key_count, "key", "keys"))
        }
        None => "it cannot be read".to_owned(),
    };

    let is_used =
        opened.wal_replay().is_some_and(|replay| replay.base == Base::Received(received.index));
    let consequence = if is_used && is_own_db_intact(opened) {
        "etcd will use this db at startup, and etcdsnap also uses it"
    } else if is_used {
        "etcdsnap reads the received db, but etcd will not start because the member's own db \
         cannot be opened. If you try to start etcd, it may delete the received db"
    } else if received.is_newer {
        "This db is newer than the rest of the member's data, but etcd does not read it. Do not \
         remove it until a running member has its data"
    } else {
        "etcd does not read it"
    };

    let message = format!(
        "{} is a db received from the leader, with entries up to {} ({contents}). {consequence}",
        path_with_size(opened, &received.path),
        received.index
    );
    let severity = if received.is_newer && !is_used { Severity::Warning } else { Severity::Note };
    Finding::new(severity, Code::ReceivedDb, Place::File, message)
}

/// Returns a finding for each of the `unused_files` that has data which the member lacks.
pub(super) fn unused_data_findings(
    opened: &Opened,
    unused_files: &[Stray],
) -> impl Iterator<Item = Finding> {
    let files = unused_files.iter().filter(|file| has_needed_data(file));
    files.map(move |file| unused_data_finding(opened, file))
}

pub(super) fn has_needed_data(unused_file: &Stray) -> bool {
    unused_file.is_needed
}

fn verdict_for_unused_data(finding: &Finding) -> Verdict {
    if finding.severity == Severity::Damage {
        Verdict::RecoverableWithLoss
    } else {
        Verdict::Healthy
    }
}

/// Reports a file that no server reads, and whose data the member lacks. This is damage if the file
/// has WAL entries and the member may be the only voter.
pub(super) fn unused_data_finding(opened: &Opened, unused_file: &Stray) -> Finding {
    let contents = describe_contents(unused_file);
    let message = format!(
        "{}: {contents}. etcd ignores this path. Do not remove it",
        path_with_size(opened, &unused_file.path)
    );

    // A leader sends a follower what it has lost.
    let may_be_only_voter = opened.wal_replay().is_none_or(|replay| replay.is_member_only_voter());
    let has_entries_missing_from_wal = matches!(unused_file.kind, StrayKind::Log { .. });
    let are_writes_lost = may_be_only_voter && has_entries_missing_from_wal;
    let severity = if are_writes_lost { Severity::Damage } else { Severity::Warning };
    Finding::new(severity, Code::StrayData, Place::File, message)
}

fn describe_contents(unused_file: &Stray) -> String {
    let describe_revision = |revision: i64| format!("revision {revision}");

    match unused_file.kind {
        StrayKind::Db(revision) => format!("a database with {}", describe_revision(revision)),
        StrayKind::DataDir(revision) => format!(
            "a renamed or copied member directory containing {}",
            revision.map_or_else(|| "an unreadable db".to_owned(), describe_revision)
        ),
        StrayKind::Log { lacking: Some((first, last)), .. } if first == last => {
            format!(
                "a partial WAL containing entry {first}, which is missing from the member's WAL"
            )
        }
        StrayKind::Log { lacking: missing_index_range, .. } => {
            // Only segments with missing entries are reported, so the range is always set.
            let (first, last) = missing_index_range.unwrap_or_default();
            format!(
                "a partial WAL containing entries {first} to {last}, which are missing from the \
                 member's WAL"
            )
        }
    }
}

/// Describes the files in the data dir that etcd does not read. Skips the dbs from a leader and the
/// files with data that the member lacks, which have their own findings.
///
/// No finding says that a file can be removed. Only the ledger, which checks each file against the
/// recovered data, can show that.
pub(super) fn describe_leftover_files(
    opened: &Opened,
    unused_data_files: &[Stray],
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Interrupted> {
    let mut paths_reported_elsewhere = Vec::new();
    if let Some(files) = opened.member_files() {
        paths_reported_elsewhere
            .extend(files.received.iter().map(|(_, db_from_leader)| db_from_leader));
    }
    paths_reported_elsewhere.extend(
        unused_data_files.iter().filter(|file| has_needed_data(file)).map(|file| &file.path),
    );

    let mut findings = Vec::new();
    for entry in opened.extra_files(progress)? {
        if !paths_reported_elsewhere.contains(&&entry.path) {
            findings.extend(unused_file_finding(opened, &entry));
        }
    }
    Ok(findings)
}

/// Describes one file that etcd does not read. Returns `None` if it holds no data and is outside
/// the member and WAL dirs.
fn unused_file_finding(opened: &Opened, entry: &Entry) -> Option<Finding> {
    let path = &entry.path;
    if let Some(error) = entry.read_error()
        && entry.may_hold_data()
    {
        let message = format!("{} cannot be read ({error}) and may contain data", path.display());
        return Some(Finding::warning(Code::StrayData, Place::File, message));
    }

    let advice = if matches!(entry.kind, EntryKind::DirMovedAsideByEtcdsnap) {
        ". etcdsnap moved this data here at a user's request. To use it, specify its path"
    } else if entry.may_hold_data() {
        ". It may contain data, so keep it"
    } else if is_in_member_or_wal_dir(opened, path) {
        ""
    } else {
        return None;
    };

    let LeftoverFile { code, description } = describe_leftover_file(opened, path);
    Some(Finding::note(code, Place::File, description + advice))
}

/// Returns the warnings about unused files, for the jobs that do not check them with a ledger. The
/// module `logical_damage` has the findings that are damage.
pub(crate) fn unused_data_warnings(
    opened: &Opened,
    access: Access,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, member::Error> {
    let files_ignored_by_etcd = opened.strays(access)?;

    let mut findings = describe_leftover_files(opened, &files_ignored_by_etcd, progress)?;
    findings.extend(unused_data_findings(opened, &files_ignored_by_etcd));
    findings.retain(|finding| finding.severity == Severity::Warning);
    Ok(findings)
}

/// Whether `path` lies in the member dir, or directly in its WAL dir.
pub(super) fn is_in_member_or_wal_dir(opened: &Opened, path: &Path) -> bool {
    let Some(files) = opened.member_files() else { return false };
    path.starts_with(&files.member) || path.parent() == Some(&files.wal_dir)
}

pub(super) struct LeftoverFile {
    pub code: Code,
    pub description: String,
}

/// Infers from its name what has left the file at `path` behind.
pub(super) fn describe_leftover_file(opened: &Opened, path: &Path) -> LeftoverFile {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_temporary_wal_dir = |dir: &Path| dir.ends_with("wal.tmp");
    let belongs_to_temporary_wal =
        is_temporary_wal_dir(path) || path.parent().is_some_and(is_temporary_wal_dir);

    let (code, origin) = if name.starts_with("db.tmp.") {
        (
            Code::InterruptedDefrag,
            "left over from an interrupted defragmentation, which did not change the db",
        )
    } else if name.contains(".broken") {
        (Code::BrokenFile, "etcd renamed this file because it was damaged")
    } else if name.starts_with("tmp") || belongs_to_temporary_wal {
        (Code::PartialFile, "left by an interrupted operation")
    } else {
        (Code::UnknownFile, "etcd does not read it")
    };
    LeftoverFile { code, description: format!("{}: {origin}", path_with_size(opened, path)) }
}

fn path_with_size(opened: &Opened, path: &Path) -> String {
    let size = opened.size_of(path).map(|bytes| format!(" ({bytes} bytes)"));
    format!("{}{}", path.display(), size.unwrap_or_default())
}
