//! The answer of `verify` for people: the verdict, the checks that matter, the findings, and the next command.

use etcdsnap_engine::{
    finding::{Severity, causes, counted},
    jobs::{Answered, verify::Verified},
    member::DbState,
    snapshot::{Check, CheckStatus},
};

use crate::{
    output::{self, Tone, coloured, escape},
    request::Request,
};

/// The checks that only read the db file.
const OF_DB: [&str; 5] = ["trailer", "pages", "records", "keyspace", "members"];

/// Formats the result for one input.
pub fn simple(answered: &Answered<Verified>) -> String {
    let verified = &answered.answer;
    let mut text = verdict(answered);
    let checks = Vec::from_iter(verified.checks.iter().filter(|check| is_shown(verified, check)));
    let width = checks.iter().map(|check| name(verified, check).len()).fold(0, usize::max);
    for check in checks {
        let mark = match verified.status(check) {
            CheckStatus::Passed => coloured("ok  ", Tone::Good),
            CheckStatus::Warning => coloured("WARN", Tone::Uneasy),
            CheckStatus::Failed => coloured("BAD ", Tone::Bad),
            _ => "skip".to_owned(),
        };
        let first = format!("  {:<width$} {mark} ", name(verified, check));
        text += &output::wrapped(&first, &detail(verified, check));
    }
    text + &findings(verified, "  ")
}

/// `save` prints the SHA-256 of the whole file, which differs from the one in the file.
fn detail(verified: &Verified, check: &Check) -> String {
    match (check.name, verified.status(check)) {
        ("trailer", CheckStatus::Passed) if output::is_verbose() => {
            format!("etcd's embedded {}", check.detail)
        }
        ("trailer", CheckStatus::Passed) => "etcd's embedded SHA-256 checksum matches".to_owned(),
        _ => escape(&check.detail),
    }
}

/// Formats the findings, each after `indent`.
pub fn findings(verified: &Verified, indent: &str) -> String {
    let lines = output::findings(&verified.findings);
    lines.iter().map(|line| output::finding_line(indent, line)).collect()
}

/// The name of a check for people. JSON and `-w fields` have the released names.
pub fn name(verified: &Verified, check: &Check) -> &'static str {
    match check.name {
        "trailer" => "checksum",
        "strays" => "unused",
        "moments" => "times",
        "archive" if status(verified, "moments").is_some() => "files",
        "archive" => "compression",
        name => name,
    }
}

/// The command for a damaged db or WAL on this machine.
pub fn next_step(verified: &Verified) -> Option<String> {
    let is_of_data = |name: &&str| OF_DB.contains(name) || ["wal", "against-wal"].contains(name);
    let can_be_read_again = verified.path.is_file() || verified.path.is_dir();
    (can_be_read_again && failed(verified).iter().any(is_of_data)).then(|| {
        let doctor = Request::new("doctor", [&verified.path]);
        output::next_line(&doctor.keeping(&Request::of_process(), &["--wal-dir"]).to_string())
    })
}

fn verdict(answered: &Answered<Verified>) -> String {
    let verified = &answered.answer;
    let path = escape(&verified.path.display().to_string());
    if !verified.sound {
        return output::wrapped(
            "",
            &format!("{path}: {}: {}", coloured("DAMAGED", Tone::Bad), damage(answered)),
        );
    }
    let warned = verified.checks.iter().filter(|it| verified.status(it) == CheckStatus::Warning);
    let warned = Vec::from_iter(warned.map(|check| name(verified, check))).join(", ");
    match warned.as_str() {
        "" => format!("{path}: {}\n", coloured("OK", Tone::Good)),
        _ => output::wrapped(
            "",
            &format!(
                "{path}: {}, except for warnings about {warned}",
                coloured("OK", Tone::Uneasy)
            ),
        ),
    }
}

/// Says which file is damaged, if that is only the db or only the WAL.
fn damage(answered: &Answered<Verified>) -> String {
    let (verified, rebuilt) = (&answered.answer, answered.state.rebuilt.as_ref());
    let causes = causes(&verified.findings);
    let count = causes.iter().filter(|one| one.finding.severity == Severity::Damage).count();
    let problems = counted(count as u64, "problem", "problems");
    let failed = failed(verified);
    let is_only_db = !failed.is_empty()
        && failed.iter().all(|name| OF_DB.contains(name))
        && status(verified, "wal") == Some(CheckStatus::Passed);
    if is_only_db && rebuilt.is_some_and(|it| it.db_state == DbState::Damaged) {
        "the db is corrupt, but the WAL is intact".to_owned()
    } else if is_only_db {
        format!("{problems} in the db, none in the WAL")
    } else if failed == ["wal"] {
        format!("{problems} in the WAL, none in the db")
    } else {
        problems
    }
}

/// Without `--verbose`, leaves out the checks that only have counters, and those that had nothing to check. Beside damage, a
/// check that has passed only matters if it shows that the WAL is usable.
fn is_shown(verified: &Verified, check: &Check) -> bool {
    if output::is_verbose() || !check.sound {
        return true;
    }
    let is_compared = status(verified, "against-wal") == Some(CheckStatus::Passed);
    match (verified.status(check), check.name) {
        (CheckStatus::Passed, "records" | "members") | (CheckStatus::Skipped, "snap") => false,
        (CheckStatus::Passed, name) if OF_DB.contains(&name) => verified.sound,
        // The db of a data dir never has a checksum.
        (CheckStatus::Skipped, "trailer") if status(verified, "wal").is_some() => {
            verified.sound && !is_compared
        }
        _ => true,
    }
}

fn status(verified: &Verified, name: &str) -> Option<CheckStatus> {
    verified.checks.iter().find(|check| check.name == name).map(|check| verified.status(check))
}

fn failed(verified: &Verified) -> Vec<&'static str> {
    verified.checks.iter().filter(|check| !check.sound).map(|check| check.name).collect()
}
