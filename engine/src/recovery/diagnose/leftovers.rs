//! Findings about leftover files, and about a running server.

use std::path::Path;

use super::{
    RUNNING, Verdict,
    member::{Evidence, Found},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted},
    base::shell,
    input::datadir::{foreign_lock, size_bytes},
    input::member::{DbState, Opened, Stray, StrayKind},
    input::replay::Base,
};

/// Adds findings about leftover files, and about a running server.
pub(super) fn files(evidence: &Evidence<'_>, found: &mut Found) {
    if evidence.running == Some(true) {
        found.add(Verdict::Healthy, Finding::warning(Code::Running, Place::File, RUNNING));
    }
    let Some(files) = evidence.opened.files() else { return };
    if let Some(process) = foreign_lock(files) {
        let message = format!(
            "the db is locked by {process}, and no server has the log open. etcd waits for this lock, and does not answer meanwhile"
        );
        found.warn(Verdict::Recoverable, Code::DbLocked, message);
    }
    for path in &files.leftovers {
        let stray = evidence.strays.iter().find(|stray| stray.path == *path);
        if let Some(stray) = stray.filter(|stray| stray.is_needed) {
            let (verdict, finding) = needed(evidence.opened, stray);
            found.add(verdict, finding);
            continue;
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let (code, what) = if name.starts_with("db.tmp.") {
            (Code::InterruptedDefrag, "left by an interrupted defragmentation; the db is unchanged")
        } else if name.contains(".broken") {
            (Code::BrokenFile, "set aside by a server as broken")
        } else if name.starts_with("tmp") || name == "wal.tmp" {
            (Code::PartialFile, "left by interrupted work")
        } else {
            let what = match stray.map(|stray| stray.kind) {
                Some(StrayKind::Db(_)) => {
                    "a database that no server reads; the member's own is at least as new"
                }
                Some(StrayKind::DataDir(_)) => "another data dir; this one is at least as new",
                Some(StrayKind::Log { .. }) => "a part of a log; the member's log has its entries",
                None => "not an etcd file",
            };
            (Code::UnknownFile, what)
        };
        found.note(code, format!("{}: {what}; {}", sized(path), to_remove(path)));
    }
    for received in evidence.received {
        let what = match received.contents {
            Some((revision, keys)) => {
                format!("revision {revision}, {}", counted(keys, "key", "keys"))
            }
            None => "it cannot be read".to_owned(),
        };
        let base = evidence.opened.report().map(|report| report.base);
        let used = base == Some(Base::Received(received.index));
        let then = if used && evidence.opened.db_state() == Some(DbState::Sound) {
            "a server uses it when it starts, and so does every command here".to_owned()
        } else if used {
            "every command here uses it. No server starts on these files, because the member's own db cannot be opened. A \
             server that tries may delete the received db"
                .to_owned()
        } else if received.is_newer {
            format!(
                "it is newer than the rest of the member's data, and no server reads it. Do not remove it before a running member \
                 has its data; {}",
                to_remove(&received.path)
            )
        } else {
            to_remove(&received.path)
        };
        let message = format!(
            "{}: a db that the leader sent, with entries up to {}: {what}; {then}",
            sized(&received.path),
            received.index
        );
        let severity = if received.is_newer && !used { Severity::Warning } else { Severity::Note };
        found.add(Verdict::Healthy, Finding::new(severity, Code::ReceivedDb, Place::File, message));
    }
}

/// The finding about data that no server reads, and that the member lacks.
pub(super) fn needed(opened: &Opened, stray: &Stray) -> (Verdict, Finding) {
    let revision = |revision: i64| format!("revision {revision}");
    let what = match stray.kind {
        StrayKind::Db(has) => format!("a database with {}", revision(has)),
        StrayKind::DataDir(has) => format!(
            "another data dir, probably copied into an existing one by mistake, with {}",
            has.map_or_else(|| "an unreadable db".to_owned(), revision)
        ),
        StrayKind::Log { lacking: Some((first, last)), .. } if first == last => {
            format!("a part of a log with entry {first}, which the member's log lacks")
        }
        StrayKind::Log { lacking, .. } => {
            let (first, last) = lacking.unwrap_or_default();
            format!("a part of a log with entries {first} to {last}, which the member's log lacks")
        }
    };
    let message = format!("{}: {what}. No server reads it. Do not remove it", sized(&stray.path));
    // A leader sends a follower what it has lost.
    let alone = opened.report().is_none_or(|report| report.target.alone);
    let lost = alone && matches!(stray.kind, StrayKind::Log { .. });
    let verdict = if lost { Verdict::RecoverableWithLoss } else { Verdict::Healthy };
    let severity = if lost { Severity::Damage } else { Severity::Warning };
    (verdict, Finding::new(severity, Code::StrayData, Place::File, message))
}

/// A path with the bytes that it holds.
fn sized(path: &Path) -> String {
    format!("{} ({} bytes)", path.display(), size_bytes(path))
}

fn to_remove(path: &Path) -> String {
    let remove = shell::line([Path::new("rm"), "-r".as_ref(), "--".as_ref(), path]);
    format!("to remove it: {remove}")
}
