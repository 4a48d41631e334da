//! The checks of an input's files as they are on disk: the db or snapshot, the WAL, the raft snapshots, and whether the db
//! fits the WAL. Each finding goes to the check of the file that it is about.

use super::{
    Against, AgainstError, logical_damage,
    member::{cut_wal_warning, db_finding, wal_findings},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted, listed},
    base::limits::Limits,
    base::progress::Progress,
    formats::bolt::{self, ReadError},
    formats::wal::LogEnd,
    input::member::{DbOnDisk, DbState, Opened, Options},
    input::replay::Base,
    keyspace::snapshot::{self, CheckStatus, Image, RECORD_CHECKS, Verification, pages_detail},
};

/// The name of the comparison of a db with its WAL.
pub(crate) const AGAINST_WAL: &str = "against-wal";

/// Checks the files of `opened`. `of_data` is the verification of the data that was built from them.
/// `options` must be those with which it was opened.
///
/// # Errors
/// If the work was interrupted, or the WAL cannot be opened again.
pub(crate) fn check_files(
    opened: &Opened,
    of_data: Verification,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Verification, AgainstError> {
    let is_usable = of_data.is_usable();
    let mut checks = check_db(opened, of_data, progress)?;
    if opened.located().member.is_some() {
        // The db of a member never has a checksum, and the check `trailer` says so.
        checks.findings.retain(|finding| finding.code != Code::NoTrailer);
    }
    let is_db_unused =
        !checks.is_usable() || opened.report().is_some_and(|it| it.base == Base::Empty);
    let mut found = RaftFindings::of(opened);
    if let Some(detail) = wal_detail(opened, &found.wal) {
        if found.wal.iter().all(|it| it.severity == Severity::Note)
            && found.mismatch.iter().any(|it| it.code == Code::WalBehind)
        {
            checks.add(
                "wal",
                detail + ", but the db shows that there were more entries",
                Vec::new(),
            );
            checks.set_status("wal", CheckStatus::Warning);
            checks.add_findings(std::mem::take(&mut found.wal));
        } else {
            checks.add("wal", detail, std::mem::take(&mut found.wal));
        }
        check_raft_snapshots(opened, found.raft_snapshots, &mut checks);
    }
    if is_db_unused {
        // These only follow from the lack of a usable db.
        if unopenable_db_beside_wal(opened).is_some() {
            found.mismatch.iter_mut().for_each(|finding| finding.follows = Some(Place::File));
        }
        checks.add_findings(std::mem::take(&mut found.mismatch));
    }
    // Damaged records cannot be compared.
    let against = if is_usable { logical_damage(opened, options, progress)? } else { None };
    if found.mismatch.is_empty() {
        if let Some(against) = against {
            checks.add(AGAINST_WAL, against_detail(opened, &against).to_owned(), against.findings);
        } else if is_db_left_out(opened) {
            checks.skip(AGAINST_WAL, "not compared: the data was built from the WAL alone");
        }
    } else {
        found.mismatch.extend(against.into_iter().flat_map(|against| against.findings));
        let detail = match opened.report() {
            Some(_) => "the db is older than the newest raft snapshot",
            None => "the WAL entries do not continue from where this db ends",
        };
        checks.add(AGAINST_WAL, detail.to_owned(), found.mismatch);
    }
    Ok(checks)
}

/// Whether the caller has asked for data without the member's db, although that looks intact.
pub(super) fn is_db_left_out(opened: &Opened) -> bool {
    opened.db_state() == Some(DbState::Sound)
        && opened.report().is_some_and(|it| it.base == Base::Empty)
}

/// Turns the verification of the built data into that of the db or snapshot file.
fn check_db(
    opened: &Opened,
    mut of_data: Verification,
    progress: &dyn Progress,
) -> Result<Verification, AgainstError> {
    match opened.db_on_disk() {
        DbOnDisk::Unchanged => Ok(of_data),
        DbOnDisk::Continued(file) => {
            // A second pass over the records would find the same, because applying entries leaves the others as they are.
            if let Some(digest) = file.sha256 {
                of_data.findings.retain(|finding| finding.code != Code::NoTrailer);
                of_data.redo("trailer", format!("sha256 {digest} matches"), Vec::new());
            }
            let applied = match opened.applied_entries() {
                Some(_) => ", with the WAL applied",
                None if opened.has_applied_deltas() => ", with the deltas applied",
                None => return Ok(of_data),
            };
            if of_data.checks.iter().any(|check| check.name == "pages" && check.sound) {
                of_data.findings.retain(|finding| !opened.file_findings().contains(finding));
                of_data.redo("pages", pages_detail(&file.meta), opened.file_findings().to_vec());
            }
            for check in &mut of_data.checks {
                if check.sound && RECORD_CHECKS.contains(&check.name) {
                    check.detail += applied;
                }
            }
            Ok(of_data)
        }
        DbOnDisk::Replaced(bytes) => check_replaced_db(opened, bytes, of_data, progress),
    }
}

/// Checks a db file with these `bytes`, whose place the WAL or a db from the leader has taken.
fn check_replaced_db(
    opened: &Opened,
    bytes: &[u8],
    of_data: Verification,
    progress: &dyn Progress,
) -> Result<Verification, AgainstError> {
    let is_received = opened.report().is_some_and(|it| matches!(it.base, Base::Received(_)));
    // A server replaces its intact db with the newer one from the leader, so that is the db to check.
    if is_received && opened.db_state() == Some(DbState::Sound) {
        return Ok(of_data);
    }
    let summary = db_finding(opened);
    let mut checks = match snapshot::verify(&Image::of_member(bytes), Limits::default(), progress) {
        Ok(mut checks) => {
            if let Some(summary) = summary {
                for finding in &mut checks.findings {
                    if finding.severity == Severity::Damage {
                        finding.follows = Some(Place::File);
                    }
                }
                checks.add_findings([summary]);
            }
            checks
        }
        Err(ReadError::Bolt(_)) => unopened(summary),
        Err(interrupted) => return Err(AgainstError::KeySpace(interrupted.into())),
    };
    let is_sound = of_data.is_sound();
    let mut rest = of_data.findings;
    rest.retain(|finding| finding.severity != Severity::Note && !checks.findings.contains(finding));
    if is_received {
        checks.add("received-db", "the db received from the leader".to_owned(), rest);
    } else if is_sound {
        checks.add_findings(rest);
    } else {
        checks.add("rebuilt-db", "the db rebuilt from the WAL".to_owned(), rest);
    }
    Ok(checks)
}

/// Says why a member's db cannot be opened, if the member still has a WAL to examine.
pub(crate) fn unopenable_db_beside_wal(opened: &Opened) -> Option<Finding> {
    let has_wal = opened.located().member.is_some() && opened.wal()?.segments > 0;
    // Such a db is intact.
    let is_big_endian = matches!(opened.db_error(), Some(bolt::Error::BigEndian { .. }));
    db_finding(opened).filter(|_| has_wal && !is_big_endian && opened.database().is_err())
}

/// The checks of a db file that cannot be opened, for the reason `why`.
pub(crate) fn unopened(why: Option<Finding>) -> Verification {
    let why = why.unwrap_or_else(|| Finding::unreadable("the db cannot be opened"));
    let detail = match why.code {
        Code::DbMissing => "the db is missing",
        Code::DbBlank => "the db has no content",
        _ => "the db cannot be opened",
    };
    let mut checks = Verification::default();
    checks.add("pages", detail.to_owned(), vec![why]);
    checks.skip_records(detail);
    checks
}

/// The findings about a member's raft files, by the file that they are about.
#[derive(Default)]
struct RaftFindings {
    wal: Vec<Finding>,
    raft_snapshots: Vec<Finding>,
    /// The WAL cannot be applied to the db. Either of them may be the wrong file.
    mismatch: Vec<Finding>,
}

impl RaftFindings {
    fn of(opened: &Opened) -> Self {
        let lacks_raft_snapshot =
            opened.report().is_some() && lacking_raft_snapshot(opened).is_some();
        let mut found = Self::default();
        let shows_lost_end = shows_lost_end(opened);
        for finding in wal_findings(opened) {
            let list = match finding.code {
                Code::SnapfileDamaged | Code::V2Unreadable => &mut found.raft_snapshots,
                Code::WalPurged if lacks_raft_snapshot => &mut found.raft_snapshots,
                Code::WalPurged if opened.report().is_none() => &mut found.mismatch,
                Code::WalBehind if !shows_lost_end => &mut found.mismatch,
                Code::SnapshotAhead
                | Code::SnapDbMissing
                | Code::ForeignWal
                | Code::RestoredDb
                | Code::RestoredLog
                | Code::Replay => &mut found.mismatch,
                _ => &mut found.wal,
            };
            list.push(finding);
        }
        found
    }
}

/// Whether the WAL itself shows that its end is missing. Otherwise a db that is ahead of it may have a wrong index.
fn shows_lost_end(opened: &Opened) -> bool {
    cut_wal_warning(opened).is_some() || opened.wal().is_some_and(|wal| wal.commit > wal.last_index)
}

/// The index of the newest raft snapshot that the WAL records, if there is no intact file for it.
pub(super) fn lacking_raft_snapshot(opened: &Opened) -> Option<u64> {
    let raft = opened.raft_files()?;
    let newest = raft.as_log().valid_snapshots().map(|mark| mark.index()).max()?;
    let is_there = raft.snapfiles().iter().any(|it| it.name.index == newest && it.content.is_ok());
    (newest > 0 && !is_there).then_some(newest)
}

/// Describes a WAL that has these `findings`, or returns `None` if no WAL was read.
pub(crate) fn wal_detail(opened: &Opened, findings: &[Finding]) -> Option<String> {
    let facts = opened.wal()?;
    let behind = opened.raft_files().and_then(|files| files.as_log().behind.as_ref());
    let behind_damage =
        behind.and_then(|it| it.facts().indexes).filter(|(_, last)| Some(*last) > facts.last_index);

    let mut detail = counted(facts.segments as u64, "segment", "segments");
    detail += &match (facts.first_index, facts.last_index) {
        (Some(first), Some(last)) => {
            format!(", entries {first} to {last}{}", except_skipped(opened))
        }
        _ if behind_damage.is_some() => String::new(),
        _ => ", no entries".to_owned(),
    };
    let has = |code| findings.iter().any(|it| it.code == code && it.severity != Severity::Note);
    if matches!(facts.end, Some(LogEnd::Damaged(..))) || has(Code::WalDamaged) {
        detail += ", damaged";
        detail.extend(
            behind_damage.map(|(first, last)| format!(" before entries {first} to {last}")),
        );
    } else if has(Code::WalBehind) || has(Code::NextSegmentMissing) {
        detail += ", but the end of the WAL is missing";
    } else if has(Code::WalPurged) {
        detail += ", but the beginning of the WAL is missing";
    } else if has(Code::TornWal) || has(Code::UnsyncedWal) {
        detail += ", but the end of the WAL may be missing";
    } else if facts.segments > 0 {
        detail += ", all checksums match";
    }
    let Some(report) = opened.report() else {
        return Some(detail + ". The WAL was not applied to the db");
    };
    let applied = counted(report.applied, "entry", "entries");
    match report.base {
        Base::Empty => detail += &format!(". The data was rebuilt from {applied}"),
        Base::Db | Base::Received(_) if report.applied == 0 => {}
        Base::Db | Base::Received(_) => detail += &format!(", {applied} applied to the db"),
    }
    if let count @ 1.. = report.entries_uncommitted() {
        detail += &format!(" ({count} possibly uncommitted)");
    }
    Some(detail)
}

fn except_skipped(opened: &Opened) -> String {
    let skipped = opened.skipped_indexes();
    let ranges = skipped.iter().map(|range| format!("{} to {}", range.start(), range.end()));
    if skipped.is_empty() { String::new() } else { format!(" except {}", listed(ranges, 3)) }
}

fn check_raft_snapshots(opened: &Opened, findings: Vec<Finding>, checks: &mut Verification) {
    let Some(raft) = opened.raft_files().filter(|_| opened.located().member.is_some()) else {
        return checks.add_findings(findings);
    };
    let files = raft.snapfiles();
    let damaged = files.iter().filter(|file| file.content.is_err()).count();
    let lacking = lacking_raft_snapshot(opened).filter(|_| opened.newer_release().is_none());
    let all = counted(files.len() as u64, "raft snapshot", "raft snapshots");
    let detail = match lacking {
        _ if damaged > 0 => format!("{all}, {damaged} damaged"),
        Some(index) => format!("{all}, but the snapshot for entry {index} is missing"),
        None if files.is_empty() => return checks.skip("snap", "there are no raft snapshots"),
        None => format!("{all}, all checksums match"),
    };
    let is_quiet = findings.is_empty();
    checks.add("snap", detail, findings);
    if is_quiet && lacking.is_some() {
        checks.set_status("snap", CheckStatus::Warning);
    }
}

fn against_detail(opened: &Opened, against: &Against) -> &'static str {
    if against.findings.iter().any(|it| it.code == Code::StrayData) {
        "part of the WAL was moved away, and those entries are missing from the data"
    } else if opened.report().is_some_and(|it| it.broken.is_some()) {
        "the WAL is damaged, and the db differs from the intact part of the WAL"
    } else if against.is_whole && against.findings.is_empty() {
        "the db matches the data rebuilt from the WAL"
    } else if against.is_whole {
        "the db differs from the data rebuilt from the WAL"
    } else if against.findings.iter().any(|it| it.severity == Severity::Damage) {
        "the db does not match the writes that are still recorded in the WAL"
    } else if opened.wal().is_some_and(|wal| wal.first_index == Some(1)) {
        "the WAL does not contain the whole history, so only the newest records were compared"
    } else {
        "the WAL does not begin at the first entry, so only the newest records were compared"
    }
}
