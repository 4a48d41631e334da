//! The checks of an input's files as they are on disk: the db or snapshot, the WAL, the raft
//! snapshots, and whether the db fits the WAL. Each finding goes to the check of the file that it
//! is about.

use super::{
    Against, AgainstError, find_logical_damage,
    unusable_db::{
        is_built_from_wal_alone, is_intact_db_ignored, is_own_db_intact, unusable_db_finding,
        uses_db_from_leader,
    },
    wal_end::truncated_wal_warning,
    wal_findings::{missing_raft_snapshot_index, raft_file_findings},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, comma_list_up_to, counted},
    base::limits::Limits,
    base::progress::Progress,
    formats::bolt::{self, ReadError},
    formats::wal::LogEnd,
    input::member::{DbOnDisk, Opened, Options},
    input::replay::Base,
    keyspace::snapshot::{self, CheckStatus, Image, RECORD_CHECKS, Verification, pages_detail},
};

/// The name of the comparison of a db with its WAL.
pub(crate) const AGAINST_WAL: &str = "against-wal";

const MAX_LISTED_RANGES: usize = 3;

/// Checks the files of `opened`. `replayed_data_checks` verified the data that was built from them.
/// `options` must be those with which it was opened.
///
/// # Errors
/// If the work was interrupted, or the WAL cannot be opened again.
pub(crate) fn check_files(
    opened: &Opened,
    replayed_data_checks: Verification,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Verification, AgainstError> {
    let can_compare_records = replayed_data_checks.is_usable();
    let mut checks = check_db_file(opened, replayed_data_checks, progress)?;
    let is_data_dir = opened.located().member.is_some();
    if is_data_dir {
        // The db of a member never has a checksum, and the check `trailer` says so.
        remove_missing_checksum_finding(&mut checks);
    }
    let lacks_usable_db = !checks.is_usable() || is_built_from_wal_alone(opened);

    let RaftFindings { wal, raft_snapshots, mut db_wal_mismatches } = RaftFindings::collect(opened);
    if let Some(detail) = describe_wal(opened, &wal) {
        add_wal_check(detail, wal, &db_wal_mismatches, &mut checks);
        add_raft_snapshot_check(opened, raft_snapshots, &mut checks);
    }

    if lacks_usable_db {
        report_consequent_mismatches(opened, std::mem::take(&mut db_wal_mismatches), &mut checks);
    }

    let record_comparison =
        if can_compare_records { find_logical_damage(opened, options, progress)? } else { None };
    add_db_against_wal_check(opened, record_comparison, db_wal_mismatches, &mut checks);
    Ok(checks)
}

fn remove_missing_checksum_finding(checks: &mut Verification) {
    checks.findings.retain(|finding| finding.code != Code::NoTrailer);
}

/// Adds the mismatches between the db and the WAL without failing a check, because they only follow
/// from the lack of a usable db.
fn report_consequent_mismatches(
    opened: &Opened,
    mut db_wal_mismatches: Vec<Finding>,
    checks: &mut Verification,
) {
    if unopenable_db_beside_wal(opened).is_some() {
        db_wal_mismatches.iter_mut().for_each(mark_as_consequence);
    }
    checks.add_findings_outside_checks(db_wal_mismatches);
}

fn mark_as_consequence(finding: &mut Finding) {
    finding.follows = Some(Place::File);
}

/// Adds the check `wal`. A WAL that looks intact still gets a warning if the db is ahead of it.
fn add_wal_check(
    detail: String,
    wal_findings: Vec<Finding>,
    db_wal_mismatches: &[Finding],
    checks: &mut Verification,
) {
    let wal_looks_intact = wal_findings.iter().all(|finding| finding.severity == Severity::Note);
    let is_db_ahead = db_wal_mismatches.iter().any(|finding| finding.code == Code::WalBehind);

    if wal_looks_intact && is_db_ahead {
        checks.add("wal", detail + ", but the db shows that there were more entries", Vec::new());
        checks.set_status("wal", CheckStatus::Warning);
        checks.add_findings_outside_checks(wal_findings);
    } else {
        checks.add("wal", detail, wal_findings);
    }
}

/// Adds the check [`AGAINST_WAL`]. `continuity_problems` are the findings that the WAL does not
/// continue the db; they take precedence over the comparison of the records.
fn add_db_against_wal_check(
    opened: &Opened,
    record_comparison: Option<Against>,
    mut continuity_problems: Vec<Finding>,
    checks: &mut Verification,
) {
    if !continuity_problems.is_empty() {
        if let Some(record_comparison) = record_comparison {
            continuity_problems.extend(record_comparison.findings);
        }
        // A raft snapshot that is ahead of the db is the only such problem that allows a replay.
        let does_wal_continue_db = opened.wal_replay().is_some();
        let detail = if does_wal_continue_db {
            "the db is older than the newest raft snapshot"
        } else {
            "the WAL entries do not continue from where this db ends"
        };
        checks.add(AGAINST_WAL, detail.to_owned(), continuity_problems);
    } else if let Some(record_comparison) = record_comparison {
        add_record_comparison_check(opened, record_comparison, checks);
    } else if is_intact_db_ignored(opened) {
        checks
            .add_skipped_check(AGAINST_WAL, "not compared: the data was built from the WAL alone");
    }
}

/// Adds `comparison` as the check [`AGAINST_WAL`], which counts as skipped if no record was
/// compared and nothing was found.
fn add_record_comparison_check(opened: &Opened, comparison: Against, checks: &mut Verification) {
    let was_any_record_compared = opened.wal_comparison.get().is_some();
    if was_any_record_compared || !comparison.findings.is_empty() {
        let detail = describe_comparison(opened, &comparison);
        checks.add(AGAINST_WAL, detail.to_owned(), comparison.findings);
    } else {
        let detail = "not compared: the WAL contains none of the values in the db file";
        checks.add_skipped_check(AGAINST_WAL, detail);
    }
}

/// Turns `checks`, which verified the data after the WAL or the deltas were applied, into the
/// verification of the db or snapshot file on disk.
fn check_db_file(
    opened: &Opened,
    mut checks: Verification,
    progress: &dyn Progress,
) -> Result<Verification, AgainstError> {
    let file = match opened.db_on_disk() {
        DbOnDisk::Unchanged => return Ok(checks),
        DbOnDisk::Bypassed(unused_db_bytes) => {
            return check_replaced_db(opened, unused_db_bytes, checks, progress);
        }
        DbOnDisk::BaseOfReplay(file_before_replay) => file_before_replay,
    };

    // Nothing is applied to a file whose checksum is wrong.
    if let Some(verified_checksum) = file.sha256 {
        remove_missing_checksum_finding(&mut checks);
        checks.replace_check_result(
            "trailer",
            format!("sha256 {verified_checksum} matches"),
            Vec::new(),
        );
    }

    let detail_suffix = match opened.applied_index_range() {
        Some(_) => ", with the WAL applied",
        None if opened.has_applied_deltas() => ", with the deltas applied",
        None => return Ok(checks),
    };

    let are_pages_intact = checks.checks.iter().any(|check| check.name == "pages" && check.sound);
    if are_pages_intact {
        replace_page_check(pages_detail(&file.meta), opened.file_findings(), &mut checks);
    }

    // A second pass over the records would find the same, because applying entries leaves the
    // others as they are.
    for check in &mut checks.checks {
        if check.sound && RECORD_CHECKS.contains(&check.name) {
            check.detail += detail_suffix;
        }
    }
    Ok(checks)
}

/// Replaces the result of the check `pages`, without listing any of `page_findings` twice.
fn replace_page_check(detail: String, page_findings: &[Finding], checks: &mut Verification) {
    checks.findings.retain(|finding| !page_findings.contains(finding));
    checks.replace_check_result("pages", detail, page_findings.to_vec());
}

/// Checks a db file that was replaced by a db rebuilt from the WAL or received from the leader.
fn check_replaced_db(
    opened: &Opened,
    db_bytes: &[u8],
    replacement_checks: Verification,
    progress: &dyn Progress,
) -> Result<Verification, AgainstError> {
    let uses_leader_db_at_start = uses_db_from_leader(opened) && is_own_db_intact(opened);
    if uses_leader_db_at_start {
        return Ok(replacement_checks);
    }
    let mut checks = verify_db_file(db_bytes, unusable_db_finding(opened), progress)?;

    let is_replacement_intact = replacement_checks.is_sound();
    let mut new_findings = replacement_checks.findings;
    new_findings
        .retain(|finding| finding.severity != Severity::Note && !checks.findings.contains(finding));

    if uses_db_from_leader(opened) {
        checks.add("received-db", "the db received from the leader".to_owned(), new_findings);
    } else if is_replacement_intact {
        checks.add_findings_outside_checks(new_findings);
    } else {
        checks.add("rebuilt-db", "the db rebuilt from the WAL".to_owned(), new_findings);
    }
    Ok(checks)
}

/// Verifies the bytes of a db file. If its damage has a known `root_cause`, adds that finding, and
/// marks all other damage as a consequence of it.
fn verify_db_file(
    db_bytes: &[u8],
    root_cause: Option<Finding>,
    progress: &dyn Progress,
) -> Result<Verification, AgainstError> {
    let image = Image::of_member(db_bytes);
    let mut checks = match snapshot::verify(&image, Limits::default(), progress) {
        Ok(checks) => checks,
        Err(ReadError::Bolt(_)) => return Ok(checks_of_unopenable_db(root_cause)),
        Err(interrupted) => return Err(AgainstError::KeySpace(interrupted.into())),
    };

    if let Some(root_cause) = root_cause {
        for finding in &mut checks.findings {
            if finding.severity == Severity::Damage {
                mark_as_consequence(finding);
            }
        }
        checks.add_findings_outside_checks([root_cause]);
    }
    Ok(checks)
}

/// Says why a member's db cannot be opened, if the member still has a WAL to examine.
pub(crate) fn unopenable_db_beside_wal(opened: &Opened) -> Option<Finding> {
    let has_wal = opened.located().member.is_some() && opened.wal()?.segments > 0;
    let is_intact_but_big_endian = matches!(opened.db_error(), Some(bolt::Error::BigEndian { .. }));
    if !has_wal || is_intact_but_big_endian {
        return None;
    }

    let finding = unusable_db_finding(opened)?;
    opened.database().is_err().then_some(finding)
}

/// Returns the checks of a db file that cannot be opened: `pages` fails with `cause`, and the
/// checks of the records are skipped.
pub(crate) fn checks_of_unopenable_db(cause: Option<Finding>) -> Verification {
    let cause = cause.unwrap_or_else(|| Finding::unreadable("the db cannot be opened"));
    let detail = match cause.code {
        Code::DbMissing => "the db is missing",
        Code::DbBlank => "the db has no content",
        _ => "the db cannot be opened",
    };

    let mut checks = Verification::default();
    checks.add("pages", detail.to_owned(), vec![cause]);
    checks.skip_record_checks(detail);
    checks
}

/// The findings about a member's raft files, by the file that they are about.
#[derive(Default)]
struct RaftFindings {
    wal: Vec<Finding>,
    raft_snapshots: Vec<Finding>,
    /// The WAL cannot be applied to the db. Either of them may be the wrong file.
    db_wal_mismatches: Vec<Finding>,
}

impl RaftFindings {
    /// Assigns each finding about the raft files of `opened` to the file that is to blame for it.
    fn collect(opened: &Opened) -> Self {
        let was_wal_applied = opened.wal_replay().is_some();
        let lacks_raft_snapshot = was_wal_applied && missing_raft_snapshot_index(opened).is_some();
        let is_wal_truncated = is_wal_visibly_truncated(opened);

        let mut grouped = Self::default();
        for finding in raft_file_findings(opened) {
            let group = match finding.code {
                Code::SnapfileDamaged | Code::V2Unreadable => &mut grouped.raft_snapshots,
                // Purged entries are only a problem if the raft snapshot or the db that should
                // cover them does not.
                Code::WalPurged if lacks_raft_snapshot => &mut grouped.raft_snapshots,
                Code::WalPurged if !was_wal_applied => &mut grouped.db_wal_mismatches,
                Code::WalBehind if !is_wal_truncated => &mut grouped.db_wal_mismatches,
                Code::SnapshotAhead
                | Code::SnapDbMissing
                | Code::ForeignWal
                | Code::RestoredDb
                | Code::RestoredLog
                | Code::Replay => &mut grouped.db_wal_mismatches,
                _ => &mut grouped.wal,
            };
            group.push(finding);
        }
        grouped
    }
}

/// Whether the WAL itself shows that its end is missing. Otherwise a db that is ahead of it may
/// have a wrong index.
fn is_wal_visibly_truncated(opened: &Opened) -> bool {
    truncated_wal_warning(opened).is_some()
        || opened.wal().is_some_and(|wal| wal.commit > wal.last_index)
}

/// Describes a WAL that has these `findings`, or returns `None` if no WAL was read.
pub(crate) fn describe_wal(opened: &Opened, findings: &[Finding]) -> Option<String> {
    let wal = opened.wal()?;
    let after_damage = opened.raft_files().and_then(|files| files.as_log().behind.as_ref());
    let indexes_after_damage = after_damage
        .and_then(|rest| rest.facts().indexes)
        .filter(|(_, last)| Some(*last) > wal.last_index);

    let mut detail = counted(wal.segments as u64, "segment", "segments");
    if let Some(first) = wal.first_index
        && let Some(last) = wal.last_index
    {
        detail += &format!(", entries {first} to {last}{}", describe_skipped_indexes(opened));
    } else if indexes_after_damage.is_none() {
        detail += ", no entries";
    }

    let has_problem = |code| {
        findings.iter().any(|finding| finding.code == code && finding.severity != Severity::Note)
    };
    if matches!(wal.end, Some(LogEnd::Damaged(..))) || has_problem(Code::WalDamaged) {
        detail += ", damaged";
        if let Some((first, last)) = indexes_after_damage {
            detail += &format!(" before entries {first} to {last}");
        }
    } else if has_problem(Code::WalBehind) || has_problem(Code::NextSegmentMissing) {
        detail += ", but the end of the WAL is missing";
    } else if has_problem(Code::WalPurged) {
        detail += ", but the beginning of the WAL is missing";
    } else if has_problem(Code::TornWal) || has_problem(Code::UnsyncedWal) {
        detail += ", but the end of the WAL may be missing";
    } else if wal.segments > 0 {
        detail += ", all checksums match";
    }

    Some(detail + &describe_replay(opened))
}

/// Describes how the WAL was applied, as a suffix for the text of [`describe_wal`].
fn describe_replay(opened: &Opened) -> String {
    let Some(replay) = opened.wal_replay() else {
        return ". The WAL was not applied to the db".to_owned();
    };

    let entries = counted(replay.applied, "entry", "entries");
    let mut detail = match replay.base {
        Base::Empty => format!(". The data was rebuilt from {entries}"),
        Base::Db | Base::Received(_) if replay.applied == 0 => String::new(),
        Base::Db | Base::Received(_) => format!(", {entries} applied to the db"),
    };

    let uncommitted = replay.entries_uncommitted();
    if uncommitted > 0 {
        detail += &format!(" ({uncommitted} possibly uncommitted)");
    }
    detail
}

/// Lists the gaps in the WAL's indexes, as a suffix such as ` except 5 to 9`.
fn describe_skipped_indexes(opened: &Opened) -> String {
    let skipped = opened.skipped_indexes();
    let ranges = skipped.iter().map(|range| format!("{} to {}", range.start(), range.end()));
    if skipped.is_empty() {
        String::new()
    } else {
        format!(" except {}", comma_list_up_to(ranges, MAX_LISTED_RANGES))
    }
}

/// Adds the check `snap` for the `.snap` files of a data dir. Any other input only gets the
/// `findings`.
fn add_raft_snapshot_check(opened: &Opened, findings: Vec<Finding>, checks: &mut Verification) {
    let is_data_dir = opened.located().member.is_some();
    let files = match opened.raft_files() {
        Some(raft_files) if is_data_dir => raft_files.snapfiles(),
        _ => return checks.add_findings_outside_checks(findings),
    };
    let damaged_count = files.iter().filter(|file| file.content.is_err()).count();
    let is_release_known = opened.newer_release().is_none();
    let missing_index = if is_release_known { missing_raft_snapshot_index(opened) } else { None };

    let snapshots = counted(files.len() as u64, "raft snapshot", "raft snapshots");
    let detail = if damaged_count > 0 {
        format!("{snapshots}, {damaged_count} damaged")
    } else if let Some(index) = missing_index {
        format!("{snapshots}, but the snapshot for entry {index} is missing")
    } else if files.is_empty() {
        return checks.add_skipped_check("snap", "there are no raft snapshots");
    } else {
        format!("{snapshots}, all checksums match")
    };

    let is_missing_without_finding = missing_index.is_some() && findings.is_empty();
    checks.add("snap", detail, findings);
    if is_missing_without_finding {
        checks.set_status("snap", CheckStatus::Warning);
    }
}

/// Returns the detail of the check [`AGAINST_WAL`] after the records were compared.
fn describe_comparison(opened: &Opened, record_comparison: &Against) -> &'static str {
    let is_damaged = record_comparison.findings.iter().any(|it| it.severity == Severity::Damage);
    if record_comparison.findings.iter().any(|finding| finding.code == Code::StrayData) {
        "part of the WAL was moved away, and those entries are missing from the data"
    } else if opened.wal_replay().is_some_and(|replay| replay.broken.is_some()) {
        "the WAL is damaged, and the db differs from the intact part of the WAL"
    } else if record_comparison.has_compared_all_records && record_comparison.findings.is_empty() {
        "the db matches the data rebuilt from the WAL"
    } else if record_comparison.has_compared_all_records && is_damaged {
        "the db differs from the data rebuilt from the WAL"
    } else if record_comparison.has_compared_all_records {
        "the db matches one of several valid results of the WAL"
    } else if is_damaged {
        "the db does not match the writes that are still recorded in the WAL"
    } else if opened.wal().is_some_and(|wal| wal.first_index == Some(1)) {
        "the WAL does not contain the whole history, so only the newest records were compared"
    } else {
        "the WAL does not begin at the first entry, so only the newest records were compared"
    }
}
