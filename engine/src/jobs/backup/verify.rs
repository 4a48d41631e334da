//! Verifies an input as far as possible without restoring it.

mod checks;

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer};

pub(super) use self::checks::check_node_files;
use self::checks::{InputVerifier, UnusedFilesCheck, add_findings_from_opening};
use super::moments::verify_continuous_archive;
#[cfg(feature = "kube")]
use super::node_files;
#[cfg(feature = "kube")]
use crate::input::shelf;
use crate::{
    base::finding::{self, Code, Exemption, Finding, Integrity, Severity},
    base::progress::Progress,
    error::Error,
    input::in_place::{IntegrityLevel, StreamingScanNeeds},
    input::member::{self, Opened, WalComparison},
    jobs::{Answered, Input, ask, reading::json, refuse_moment, require_enough_memory},
    keyspace::snapshot::{Check, CheckStatus, Statuses, Verification},
    recovery::diagnose::{describe_wal, log_findings},
};

/// The name of the check of the tar beside a backup.
pub(super) const NODE_FILES_CHECK: &str = "node-files";

/// The name of the check for other files in a data dir that may contain writes.
const UNUSED_FILES_CHECK: &str = "strays";

/// Selects the checks.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// Whether to list the comparison of the db with its WAL among the checks even if there is no
    /// WAL to compare it with. A member's db is always compared.
    pub against_log: bool,
}

/// The checks of an input and their findings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    /// The path that was given.
    pub path: PathBuf,
    /// Whether no file is damaged or cut off.
    pub sound: bool,
    /// The checks, in the order in which they ran.
    pub checks: Vec<Check>,
    /// All findings: causes first, each with the number of findings that follow from it.
    pub findings: Vec<Finding>,
    /// Whether only some records of a member's db could be compared with its WAL, for example
    /// because the older segments were purged.
    pub is_partly_compared_with_wal: bool,
    statuses: Statuses,
}

impl Serialize for Verified {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct CheckJson<'a> {
            #[serde(flatten)]
            check: &'a Check,
            status: CheckStatus,
        }

        #[derive(Serialize)]
        struct VerifiedJson<'a> {
            #[serde(serialize_with = "json::path")]
            path: &'a Path,
            sound: bool,
            checks: Vec<CheckJson<'a>>,
            #[serde(serialize_with = "finding::by_cause")]
            findings: &'a [Finding],
        }

        let checks =
            self.checks.iter().map(|check| CheckJson { check, status: self.status(check) });
        let Self { path, sound, findings, .. } = self;
        VerifiedJson { path, sound: *sound, checks: checks.collect(), findings }
            .serialize(serializer)
    }
}

impl Verified {
    pub(crate) fn new(path: &Path, verification: Verification) -> Self {
        let sound = Integrity::of_files(&verification.findings).is_intact();
        let Verification { checks, findings, statuses, .. } = verification;
        Self {
            path: path.to_path_buf(),
            sound,
            checks,
            findings,
            is_partly_compared_with_wal: false,
            statuses,
        }
    }

    /// Returns whether the files are intact, which is what `sound` says, and otherwise what is wrong
    /// with their data.
    pub fn integrity(&self) -> Integrity {
        Integrity::of_files(&self.findings)
    }

    /// Tells how `check`, which is one of these checks, ended.
    pub fn status(&self, check: &Check) -> CheckStatus {
        self.statuses.of(check)
    }

    pub(crate) fn has(&self, code: Code) -> bool {
        self.findings.iter().any(|finding| finding.code == code)
    }

    /// Whether the data is sound, whatever has become of the node files beside it.
    pub(crate) fn has_intact_data(&self) -> bool {
        let is_about_node_files = |finding: &Finding| {
            matches!(finding.code, Code::NodeFiles | Code::NodeAuthority | Code::NodeKey)
        };

        Integrity::of_files(self.findings.iter().filter(|it| !is_about_node_files(it))).is_intact()
    }

    /// Whether all damage lies outside the data, which a checksum proves.
    pub(crate) fn has_verified_content(&self) -> bool {
        let mut damage = self.findings.iter().filter(|it| it.severity == Severity::Damage);
        damage.all(|finding| finding.exemptions.contains(&Exemption::ContentVerified))
    }

    /// Describes an input that cannot be read, which counts as not sound.
    pub fn unreadable(path: &Path, reason: impl Into<String>) -> Self {
        Self {
            path: path.to_path_buf(),
            sound: false,
            checks: Vec::new(),
            findings: vec![Finding::unreadable(reason)],
            is_partly_compared_with_wal: false,
            statuses: Statuses::default(),
        }
    }
}

/// Verifies the database and, for a member, its WAL. Node files beside a backup must be whole, and
/// fit its store.
///
/// # Errors
/// If the input cannot be read or is not a database.
pub fn verify(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Verified>, Error> {
    refuse_moment(&options.reading)?;
    require_enough_memory(|| {
        if let Some(verification) = verify_non_db_input(path, &options.reading, progress)? {
            return Ok(Answered::with_only_input_path(path, Verified::new(path, verification)));
        }

        let reading = with_full_integrity_check(&options.reading).without_adjacent_wal(path);
        let mut answered = ask(path, &reading, progress, |input| {
            verify_opened_input(path, input, options, progress)
        })?;

        // `Verified::findings` already contains these findings.
        answered.state.defer_to(&answered.answer.findings);
        Ok(answered)
    })
}

/// Returns the options for opening an input to verify it. Nothing is salvaged, and a compressed
/// snapshot is checked without being unpacked.
fn with_full_integrity_check(reading: &member::Options) -> member::Options {
    let scan = StreamingScanNeeds {
        integrity_level: IntegrityLevel::TreeDigestAndPageChecksums,
        ..StreamingScanNeeds::default()
    };
    // The verification hashes the file itself.
    reading.leaving_db_compressed(scan).without_salvage().without_hash_check().accepting_loss()
}

/// Verifies the inputs that are not opened as one db: a bundle of node files, and a continuous
/// archive. Returns `None` for all others.
fn verify_non_db_input(
    path: &Path,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<Verification>, Error> {
    let unpacking = &reading.unpacking;

    #[cfg(feature = "kube")]
    if shelf::is_node_files_path(path) {
        // A bundle alone has no store to compare it with.
        return node_files::check(path, None, unpacking, progress).map(Some);
    }

    // An archive inside a tar or zip file is verified by `verify_opened_input`.
    let must_be_unpacked_first = unpacking.cached_series(path).is_some();
    if !must_be_unpacked_first && member::is_continuous(path, unpacking) {
        return verify_continuous_archive(path, reading, progress).map(Some);
    }

    Ok(None)
}

/// Runs all checks on `input`, which was opened from `path`.
fn verify_opened_input(
    path: &Path,
    input: &Input,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Verified, Error> {
    input.refuse_empty_data_dir()?;

    // Only unpacking has shown what the file is.
    if input.is_continuous_archive() {
        let mut verification = verify_continuous_archive(path, &options.reading, progress)?;
        add_findings_from_opening(input, &mut verification);
        return Ok(Verified::new(path, verification));
    }

    let verifier = InputVerifier {
        path,
        input,
        reading: &options.reading,
        lists_skipped_comparison: options.against_log,
        progress,
    };
    let mut verification = verifier.check_data_and_node_files(None)?;

    // If a file in the data dir cannot be read, the input can be called damaged, but not sound.
    let unused_files_check = verifier.check_unused_files(&mut verification)?;
    if let UnusedFilesCheck::PreventedBy(error) = unused_files_check
        && verification.is_sound()
    {
        return Err(error.into());
    }

    add_findings_from_opening(input, &mut verification);
    let is_partly_compared_with_wal =
        input.wal_comparison.get().is_some_and(|compared| *compared != WalComparison::AllRecords);
    Ok(Verified { is_partly_compared_with_wal, ..Verified::new(path, verification) })
}

/// Runs the checks of [`verify`] that remain after those of the db.
pub(in crate::jobs) fn run_checks_after_db(
    input: &Input,
    db_verification: Verification,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Verification, Error> {
    let verifier = InputVerifier {
        path: &input.located().path,
        input,
        reading,
        lists_skipped_comparison: false,
        progress,
    };
    let mut verification = verifier.check_data_and_node_files(Some(db_verification))?;

    let unused_files_check = verifier.check_unused_files(&mut verification)?;
    if matches!(unused_files_check, UnusedFilesCheck::PreventedBy(_)) {
        verification.add_skipped_check(
            UNUSED_FILES_CHECK,
            "not checked: a file in the data dir cannot be read",
        );
    }

    add_findings_from_opening(input, &mut verification);
    Ok(verification)
}

/// Describes the WAL of a member, or returns `None` if it was not read. The findings include those
/// about a db that the WAL replaces.
pub fn log_check(opened: &Opened) -> Option<(String, Vec<Finding>)> {
    let findings = log_findings(opened);
    let detail = describe_wal(opened, &findings)?;
    Some((detail, findings))
}
