//! Findings about leftover files, and about a running server.

use std::path::Path;

use super::{
    RUNNING, Verdict,
    member::{Evidence, Found},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted},
    base::progress::{Interrupted, Progress},
    base::source::Access,
    input::datadir::foreign_lock,
    input::inventory::{Entry, EntryKind},
    input::member::{self, DbState, Opened, Stray, StrayKind},
    input::replay::Base,
};

/// Adds findings about data that the member lacks, and about a running server.
pub(super) fn files(evidence: &Evidence<'_>, found: &mut Found) {
    if evidence.running == Some(true) {
        found.add(Verdict::Healthy, Finding::warning(Code::Running, Place::File, RUNNING));
    }
    let Some(files) = evidence.opened.files() else { return };
    if let Some(process) = foreign_lock(files) {
        let message = format!(
            "the db is locked by {process}, and no etcd process has the WAL open. etcd blocks and does not answer requests until \
             the lock is released"
        );
        found.warn(Verdict::Recoverable, Code::DbLocked, message);
    }
    for stray in evidence.strays.iter().filter(|stray| stray.is_needed) {
        let (verdict, finding) = needed(evidence.opened, stray);
        found.add(verdict, finding);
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
            "etcd will use this db at startup, and etcdsnap also uses it"
        } else if used {
            "etcdsnap reads the received db, but etcd will not start because the member's own db cannot be opened. If you try to start etcd, it may delete the received db"
        } else if received.is_newer {
            "This db is newer than the rest of the member's data, but etcd does not read it. Do not remove it until a running member has its data"
        } else {
            "etcd does not read it"
        };
        let message = format!(
            "{} is a db received from the leader, with entries up to {} ({what}). {then}",
            sized(evidence.opened, &received.path),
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
            "a renamed or copied member directory containing {}",
            has.map_or_else(|| "an unreadable db".to_owned(), revision)
        ),
        StrayKind::Log { lacking: Some((first, last)), .. } if first == last => {
            format!(
                "a partial WAL containing entry {first}, which is missing from the member's WAL"
            )
        }
        StrayKind::Log { lacking, .. } => {
            let (first, last) = lacking.unwrap_or_default();
            format!(
                "a partial WAL containing entries {first} to {last}, which are missing from the member's WAL"
            )
        }
    };
    let message =
        format!("{}: {what}. etcd ignores this path. Do not remove it", sized(opened, &stray.path));
    // A leader sends a follower what it has lost.
    let alone = opened.report().is_none_or(|report| report.target.alone);
    let lost = alone && matches!(stray.kind, StrayKind::Log { .. });
    let verdict = if lost { Verdict::RecoverableWithLoss } else { Verdict::Healthy };
    let severity = if lost { Severity::Damage } else { Severity::Warning };
    (verdict, Finding::new(severity, Code::StrayData, Place::File, message))
}

/// Describes the stray files that are not among the `needed` ones. Without a ledger, nothing shows that one of them can go.
pub(super) fn unjudged(
    opened: &Opened,
    needed: &[Stray],
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Interrupted> {
    let received = opened
        .files()
        .iter()
        .flat_map(|files| &files.received)
        .map(|(_, path)| path)
        .collect::<Vec<_>>();
    let finding = |entry: Entry| {
        let path = &entry.path;
        if received.contains(&path) || needed.iter().any(|it| it.is_needed && it.path == *path) {
            return None;
        }
        let (code, message) = described(opened, path);
        if let Some(why) = entry.read_error()
            && entry.may_hold_data()
        {
            let message = format!("{} cannot be read ({why}) and may contain data", path.display());
            return Some(Finding::warning(Code::StrayData, Place::File, message));
        }
        let more = match &entry.kind {
            EntryKind::SetAside => {
                ". etcdsnap moved this data here at a user's request. To use it, specify its path"
            }
            _ if entry.may_hold_data() => ". It may contain data, so keep it",
            _ if is_among_own(opened, path) => "",
            _ => return None,
        };
        Some(Finding::note(code, Place::File, message + more))
    };
    Ok(opened.inventory(progress)?.into_iter().filter_map(finding).collect())
}

/// The warnings about stray data for the jobs that have no ledger. `logical_damage` has those that are damage.
pub(crate) fn stray_warnings(
    opened: &Opened,
    access: Access,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, member::Error> {
    let strays = opened.strays(access)?;
    let mut findings = unjudged(opened, &strays, progress)?;
    findings.extend(strays.iter().filter(|it| it.is_needed).map(|it| needed(opened, it).1));
    findings.retain(|finding| finding.severity == Severity::Warning);
    Ok(findings)
}

/// Whether `path` lies in the member dir, or directly in its WAL dir.
pub(super) fn is_among_own(opened: &Opened, path: &Path) -> bool {
    opened
        .files()
        .is_some_and(|it| path.starts_with(&it.member) || path.parent() == Some(&it.wal_dir))
}

/// Says who left the file at `path`, by its name.
pub(super) fn described(opened: &Opened, path: &Path) -> (Code, String) {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let (code, what) = if name.starts_with("db.tmp.") {
        (
            Code::InterruptedDefrag,
            "left over from an interrupted defragmentation, which did not change the db",
        )
    } else if name.contains(".broken") {
        (Code::BrokenFile, "etcd renamed this file because it was damaged")
    } else if name.starts_with("tmp") || path.ancestors().take(2).any(|it| it.ends_with("wal.tmp"))
    {
        (Code::PartialFile, "left by an interrupted operation")
    } else {
        (Code::UnknownFile, "etcd does not read it")
    };
    (code, format!("{}: {what}", sized(opened, path)))
}

/// A path with the bytes that it holds.
fn sized(opened: &Opened, path: &Path) -> String {
    let bytes = opened.size_of(path).map(|bytes| format!(" ({bytes} bytes)"));
    format!("{}{}", path.display(), bytes.unwrap_or_default())
}
