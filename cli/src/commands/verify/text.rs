//! Formats the answer of `verify` about one input: the verdict, the checks that matter, the
//! findings, and the next command.

use std::path::PathBuf;

use etcdsnap_engine::{
    finding::{Code, Severity, causes, counted},
    jobs::{Answered, verify::Verified},
    member::DbState,
    snapshot::{Check, CheckStatus},
};

use crate::{
    output::{self, Tone, coloured, escape},
    request::Request,
};

const CHECKSUM_CHECK: &str = "trailer";
const UNUSED_FILES_CHECK: &str = "strays";
const REVISION_TIMESTAMPS_CHECK: &str = "moments";
/// The check of the files of a continuous archive, or of the compression of a single backup.
const CONTAINER_FORMAT_CHECK: &str = "archive";
const SNAP_FILES_CHECK: &str = "snap";
/// The checks whose details tell the user nothing more if they have passed.
const CHECKS_WITHOUT_FACTS: [&str; 5] =
    [CHECKSUM_CHECK, "pages", "records", "members", SNAP_FILES_CHECK];
const DB_CHECKS: [&str; 5] = [CHECKSUM_CHECK, "pages", "records", "keyspace", "members"];
const WAL_CHECKS: [&str; 2] = ["wal", "against-wal"];

/// Formats everything below the verdict.
pub fn render_details(verified: &Verified) -> String {
    let checks =
        Vec::from_iter(verified.checks.iter().filter(|check| should_show_check(verified, check)));
    let name_width =
        checks.iter().map(|check| display_name(verified, check).len()).max().unwrap_or(0);

    let mut text = String::new();
    for check in checks {
        let status_label = match verified.status(check) {
            CheckStatus::Passed => coloured("ok  ", Tone::Good),
            CheckStatus::Warning => coloured("WARN", Tone::Uneasy),
            CheckStatus::Failed => coloured("BAD ", Tone::Bad),
            _ => "skip".to_owned(),
        };
        let prefix = format!("  {:<name_width$} {status_label} ", display_name(verified, check));
        text += &output::wrapped(&prefix, &render_check_detail(verified, check));
    }

    let lines = if output::is_verbose() {
        output::findings(&verified.findings)
    } else {
        let (main, others) = output::main_findings(&verified.findings);
        // This note says which file in a tar or zip archive was verified.
        let entry = verified
            .findings
            .iter()
            .filter(|it| (it.severity, it.code) == (Severity::Note, Code::ArchiveEntry));
        let lines = main.into_iter().map(output::finding).chain(others);
        lines.chain(entry.map(output::finding)).collect()
    };
    text.extend(lines.iter().map(|line| output::indented_finding_line("  ", line)));
    text
}

/// Formats the detail of a check. A matching checksum is labelled as the embedded one, because
/// `save` also prints the SHA-256 of the whole file, which differs from it.
fn render_check_detail(verified: &Verified, check: &Check) -> String {
    let is_matching_checksum =
        check.name == CHECKSUM_CHECK && verified.status(check) == CheckStatus::Passed;
    if !is_matching_checksum {
        escape(&check.detail)
    } else {
        format!("etcd's embedded {}", check.detail)
    }
}

/// Returns the name under which people see a check. JSON and `-w fields` keep the released names.
pub fn display_name(verified: &Verified, check: &Check) -> &'static str {
    match check.name {
        CHECKSUM_CHECK => "checksum",
        UNUSED_FILES_CHECK => "unused",
        REVISION_TIMESTAMPS_CHECK => "times",
        CONTAINER_FORMAT_CHECK if is_continuous_archive(verified) => "files",
        CONTAINER_FORMAT_CHECK => "compression",
        name => name,
    }
}

/// Returns whether the input is a continuous archive, for which alone the timestamps are checked.
pub fn is_continuous_archive(verified: &Verified) -> bool {
    status_of_check(verified, REVISION_TIMESTAMPS_CHECK).is_some()
}

/// Returns the command that examines `paths`, if that can help with the damage in `verified`.
pub fn suggest_doctor(verified: &Verified, paths: &[PathBuf]) -> Option<String> {
    let can_be_read_again = verified.path.is_file() || verified.path.is_dir();
    let is_data_damaged = failed_check_names(verified).iter().any(|name| {
        DB_CHECKS.contains(name) || WAL_CHECKS.contains(name) || *name == CONTAINER_FORMAT_CHECK
    });
    if !can_be_read_again || !is_data_damaged {
        return None;
    }

    let current_command = Request::of_process();
    let doctor = Request::new("doctor", paths).keeping(&current_command, &["--wal-dir"]);
    Some(output::next_line(&doctor.to_string()))
}

/// Formats the first line about an input: its path, and whether it is OK or damaged.
pub fn render_verdict(result: &Answered<Verified>) -> String {
    let verified = &result.answer;
    let path = escape(&verified.path.display().to_string());
    if !verified.sound {
        let verdict = coloured(title(verified), Tone::Bad);
        let summary = match has_damage(verified) {
            true => summarize_damage(result),
            false => "the WAL may have lost its end".to_owned(),
        };
        return output::wrapped("", &format!("{path}: {verdict}: {summary}"));
    }

    let checks_with_warning =
        verified.checks.iter().filter(|check| verified.status(check) == CheckStatus::Warning);
    let check_names =
        Vec::from_iter(checks_with_warning.map(|check| display_name(verified, check)));
    if check_names.is_empty() {
        return format!("{path}: {}\n", coloured("OK", Tone::Good));
    }

    let verdict = coloured("OK", Tone::Uneasy);
    let line = format!("{path}: {verdict}, except for warnings about {}", check_names.join(", "));
    output::wrapped("", &line)
}

/// Counts the problems, and says which file is damaged if that is only the db or only the WAL.
fn summarize_damage(result: &Answered<Verified>) -> String {
    let verified = &result.answer;
    let root_causes = causes(&verified.findings);
    let problem_count =
        root_causes.iter().filter(|cause| cause.finding.severity == Severity::Damage).count();
    let problems = counted(problem_count as u64, "problem", "problems");

    let failed_checks = failed_check_names(verified);
    let is_only_db_damaged = !failed_checks.is_empty()
        && failed_checks.iter().all(|name| DB_CHECKS.contains(name))
        && status_of_check(verified, "wal") == Some(CheckStatus::Passed);
    let was_damaged_db_rebuilt =
        result.state.rebuilt.as_ref().is_some_and(|rebuilt| rebuilt.db_state == DbState::Damaged);

    if is_only_db_damaged && was_damaged_db_rebuilt {
        "the db is corrupt, but the WAL is intact".to_owned()
    } else if is_only_db_damaged {
        format!("{problems} in the db, none in the WAL")
    } else if failed_checks == ["wal"] {
        format!("{problems} in the WAL, none in the db")
    } else {
        problems
    }
}

/// Returns whether a check gets a line. Without `--verbose`, the findings stand for the checks that
/// have failed, and a check that has passed is only shown for its facts. A skipped check is shown
/// if that leaves something unverified.
fn should_show_check(verified: &Verified, check: &Check) -> bool {
    if output::is_verbose() {
        return true;
    }
    // For a damaged input, these checks say how much of the data is still usable.
    if !verified.sound {
        return check.name == "wal" || (check.name == CONTAINER_FORMAT_CHECK && !check.sound);
    }

    let is_verified_by_wal = status_of_check(verified, "against-wal") == Some(CheckStatus::Passed);
    match (verified.status(check), check.name) {
        (CheckStatus::Skipped, SNAP_FILES_CHECK) => false,
        // The db of a data dir never has a checksum.
        (CheckStatus::Skipped, CHECKSUM_CHECK) => !is_verified_by_wal,
        (CheckStatus::Skipped, _) => true,
        (CheckStatus::Passed, CONTAINER_FORMAT_CHECK) => {
            is_continuous_archive(verified) || is_partly_checked(verified)
        }
        (_, name) => !CHECKS_WITHOUT_FACTS.contains(&name),
    }
}

/// Returns whether only some chunks of a compressed snapshot were read, as with `--subset`.
pub fn is_partly_checked(verified: &Verified) -> bool {
    let has = |name| status_of_check(verified, name).is_some();
    has(CONTAINER_FORMAT_CHECK) && !has("pages") && !is_continuous_archive(verified)
}

pub fn is_wal_comparison_skipped(verified: &Verified) -> bool {
    is_data_dir(verified) && status_of_check(verified, "against-wal") == Some(CheckStatus::Skipped)
}

pub fn has_warnings(verified: &Verified) -> bool {
    verified.findings.iter().any(|finding| finding.severity == Severity::Warning)
}

/// Returns whether the input is a data dir: it has a WAL, and is not a continuous archive.
pub fn is_data_dir(verified: &Verified) -> bool {
    status_of_check(verified, "wal").is_some() && !is_continuous_archive(verified)
}

fn status_of_check(verified: &Verified, name: &str) -> Option<CheckStatus> {
    verified.checks.iter().find(|check| check.name == name).map(|check| verified.status(check))
}

/// Returns the verdict on one input.
pub fn title(verified: &Verified) -> &'static str {
    match verified.sound {
        true => "OK",
        false if has_damage(verified) => "DAMAGED",
        false => "POSSIBLY INCOMPLETE",
    }
}

fn has_damage(verified: &Verified) -> bool {
    verified.findings.iter().any(|finding| finding.severity == Severity::Damage)
}

fn failed_check_names(verified: &Verified) -> Vec<&'static str> {
    verified.checks.iter().filter(|check| !check.sound).map(|check| check.name).collect()
}
