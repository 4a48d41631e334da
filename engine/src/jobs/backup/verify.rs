//! Verifies an input as far as possible without restoring it.

use std::{
    io,
    path::{Path, PathBuf},
};

use serde::{Serialize, Serializer};

use super::empty::empty_store_warning;
#[cfg(feature = "kube")]
use super::node_files;
#[cfg(feature = "kube")]
use crate::input::{archive::is_url, shelf};
use crate::{
    base::finding::{self, Code, Finding, Severity},
    base::limits::Limits,
    base::os::FlattenedError,
    base::progress::Progress,
    base::staging::IoError,
    error::Error,
    formats::bolt::Passes,
    input::container::Checked,
    input::datadir::Kind,
    input::in_place::{Confirm, Wanted},
    input::member::{self, Opened},
    jobs::require_enough_memory,
    jobs::{
        Answered, Input, ask,
        reading::json,
        writing::{manifest_facts, scratch_for},
    },
    keyspace::mvcc::rules::ScanStorage,
    keyspace::snapshot::{self, Check, CheckStatus, Statuses, Verification},
    recovery::diagnose::{
        AGAINST_WAL, check_files, log_findings, stray_warnings, unopenable_db_beside_wal, unopened,
        wal_detail,
    },
};

/// The name of the check of the tar beside a backup.
pub(super) const NODE_FILES: &str = "node-files";

/// Selects the checks.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// Whether to list the comparison of the db with its WAL among the checks even if there is no WAL to compare it with. A
    /// member's db is always compared.
    pub against_log: bool,
}

/// The checks of an input and their findings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    /// The path that was given.
    pub path: PathBuf,
    /// Whether no damage was found.
    pub sound: bool,
    /// The checks, in the order in which they ran.
    pub checks: Vec<Check>,
    /// All findings: causes first, each with the number of findings that follow from it.
    pub findings: Vec<Finding>,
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
        struct Json<'a> {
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
        Json { path, sound: *sound, checks: checks.collect(), findings }.serialize(serializer)
    }
}

impl Verified {
    pub(crate) fn of(path: &Path, verification: Verification) -> Self {
        let sound = verification.is_sound();
        let Verification { checks, findings, statuses, .. } = verification;
        Self { path: path.to_path_buf(), sound, checks, findings, statuses }
    }

    /// Tells how `check`, which is one of these checks, ended.
    pub fn status(&self, check: &Check) -> CheckStatus {
        self.statuses.of(check)
    }

    /// Whether the data is sound, whatever has become of the node files beside it.
    pub(crate) fn has_sound_data(&self) -> bool {
        let is_of_node =
            |code| matches!(code, Code::NodeFiles | Code::NodeAuthority | Code::NodeKey);
        self.findings.iter().all(|it| it.severity != Severity::Damage || is_of_node(it.code))
    }

    /// Describes an input that cannot be read, which counts as not sound.
    pub fn unreadable(path: &Path, why: impl Into<String>) -> Self {
        Self {
            path: path.to_path_buf(),
            sound: false,
            checks: Vec::new(),
            findings: vec![Finding::unreadable(why)],
            statuses: Statuses::default(),
        }
    }
}

/// Verifies the database and, for a member, its WAL. Node files beside a backup must be whole, and fit its store.
///
/// # Errors
/// If the input cannot be read or is not a database.
pub fn verify(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Verified>, Error> {
    require_enough_memory(|| verify_path(path, options, progress))
}

fn verify_path(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Verified>, Error> {
    let unpacking = &options.reading.unpacking;
    #[cfg(feature = "kube")]
    if shelf::is_node_files(path) {
        let verification = node_files::check(path, None, unpacking, progress)?;
        return Ok(Answered::unread(path, Verified::of(path, verification)));
    }
    if unpacking.series_in(path).is_none() && member::is_continuous(path, unpacking) {
        let verification = super::moments::verify(path, &options.reading, progress)?;
        return Ok(Answered::unread(path, Verified::of(path, verification)));
    }
    let wanted = Wanted { confirm: Confirm::PageSums, ..Wanted::default() };
    let mut verified =
        ask(path, &options.reading.outlined(wanted).unsalvaged(), progress, |input| {
            input.require_keys_here()?;
            // Only unpacking has shown what the file is.
            if input.is_continuous_archive() {
                let mut verification = super::moments::verify(path, &options.reading, progress)?;
                remarks(input, &mut verification);
                return Ok(Verified::of(path, verification));
            }
            let mut verification = of_state(path, input, None, options, progress)?;
            let unread = of_strays(input, &options.reading, &mut verification, progress)?;
            // Only damage is then a certain answer.
            if let Some(error) = unread.filter(|_| verification.is_sound()) {
                return Err(error.into());
            }
            remarks(input, &mut verification);
            Ok(Verified::of(path, verification))
        })?;
    // The answer has these findings.
    verified.state.archive_damage.clear();
    verified.state.remarks.clear();
    verified.state.wal_findings.clear();
    Ok(verified)
}

/// Makes the checks of [`verify`] that remain after those of the db, which are `known`.
pub(in crate::jobs) fn remaining_checks(
    input: &Input,
    known: Verification,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Verification, Error> {
    let options = Options { reading: reading.clone(), against_log: false };
    let mut verification = of_state(&input.located().path, input, Some(known), &options, progress)?;
    if of_strays(input, reading, &mut verification, progress)?.is_some() {
        let detail = "not checked: a file in the data dir cannot be read";
        verification.skip("strays", detail);
    }
    remarks(input, &mut verification);
    Ok(verification)
}

/// Checks the packing, the db unless its result is `known`, the WAL and the node files.
fn of_state(
    path: &Path,
    input: &Input,
    known: Option<Verification>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Verification, Error> {
    let (mut verification, is_usable) = of_input(input, known, &options.reading, progress)?;
    if options.against_log && verification.checks.iter().all(|check| check.name != AGAINST_WAL) {
        verification.skip(
            AGAINST_WAL,
            "the db was not compared with a WAL because no usable WAL was found",
        );
    }
    if is_usable
        && input.located().member.is_none()
        && let Ok((revision, _)) = input.revisions()
    {
        verification.add_findings(empty_store_warning(revision));
    }
    let (kind, store) = (input.unpacked().and_then(|it| it.kind), is_usable.then_some(input));
    of_node_files((path, kind), store, &options.reading, &mut verification, progress)?;
    Ok(verification)
}

/// Adds the warnings about other files in a data dir. If one of them cannot be read, returns why, and adds no check.
fn of_strays(
    input: &Input,
    reading: &member::Options,
    verification: &mut Verification,
    progress: &dyn Progress,
) -> Result<Option<IoError>, Error> {
    let strays = stray_warnings(input, reading.access, progress)?;
    if strays.is_empty() {
        return Ok(None);
    }
    let entries = input.inventory(progress).map_err(member::Error::from)?;
    let unread = entries.iter().filter(|entry| entry.may_hold_data()).find_map(|entry| {
        let error = FlattenedError::new(entry.read_error()?, entry.read_fault());
        Some(IoError::at("read", &entry.path)(io::Error::other(error)))
    });
    match unread {
        None => verification.add(
            "strays",
            "other files in the data dir may contain writes that are missing from the db and the WAL".to_owned(),
            strays,
        ),
        Some(_) => verification.add_findings(strays),
    }
    Ok(unread)
}

/// Checks the node files of the backup at `path`, also against its `store`. Without them, names the keys that it lacks.
#[cfg(feature = "kube")]
pub(super) fn of_node_files(
    (path, kind): (&Path, Option<Kind>),
    store: Option<&Input>,
    reading: &member::Options,
    verification: &mut Verification,
    progress: &dyn Progress,
) -> Result<(), Error> {
    // Only an encrypted backup gets node files, so no other is worth a request.
    let may_have = kind == Some(Kind::Encrypted) || !is_url(path);
    if may_have && node_files::is_beside(path, &reading.unpacking)? {
        let tar = shelf::node_files_of(path);
        verification.append(node_files::check(&tar, store, &reading.unpacking, progress)?);
    } else if let Some(backup) = store.filter(|input| input.located().member.is_none()) {
        verification.add_findings(node_files::lacking_keys(backup, progress));
    }
    Ok(())
}

#[cfg(not(feature = "kube"))]
pub(super) fn of_node_files(
    _: (&Path, Option<Kind>),
    _: Option<&Input>,
    _: &member::Options,
    _: &mut Verification,
    _: &dyn Progress,
) -> Result<(), Error> {
    Ok(())
}

/// Adds what was found while `input` was opened. A file that other programs refuse is not sound, even if nothing is lost.
fn remarks(input: &Input, verification: &mut Verification) {
    let of = |codes: &[Code]| -> Vec<Finding> {
        input.remarks().iter().filter(|it| codes.contains(&it.code)).cloned().collect()
    };
    let transit =
        of(&[Code::Transit]).into_iter().map(|it| Finding::damage(it.code, it.place, it.message));
    let deltas = of(&[Code::DeltasApplied, Code::DeltaLost, Code::DeltasLeftOut]);
    let worst_of_deltas =
        deltas.iter().map(|it| it.code).max_by_key(|code| *code == Code::DeltaLost);
    let of_deltas = match worst_of_deltas {
        Some(Code::DeltaLost) => "one is missing or damaged",
        Some(Code::DeltasLeftOut) => "not read",
        _ => "no gap, all checksums match",
    };
    for (name, detail, findings) in [
        ("transit", "the file was changed in transit", transit.collect()),
        ("deltas", of_deltas, deltas),
        (
            "parts",
            "not everything was read",
            of(&[Code::ArchiveCut, Code::PartLeftOut, Code::TagsUnread, Code::MomentNotReached]),
        ),
    ] {
        if !findings.is_empty() {
            verification.add(name, detail.to_owned(), findings);
        }
    }
    if worst_of_deltas == Some(Code::DeltasLeftOut) {
        verification.set_status("deltas", CheckStatus::Skipped);
    }
}

/// Verifies `input`, and returns whether a server can use its db.
fn of_input(
    input: &Input,
    known: Option<Verification>,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<(Verification, bool), Error> {
    let Some(unpacked) = input.unpacked().filter(|unpacked| unpacked.kind.is_some()) else {
        let passes = if input.report().is_some() { Passes::Several } else { Passes::One };
        return of_content(input, known, passes, reading, progress);
    };
    let Checked { mut findings, has_loss } = unpacked.checked.clone();
    // Every finding about a database with lost pages would only be a consequence.
    let (mut verification, is_usable) = if has_loss {
        (Verification::default(), false)
    } else {
        of_content(input, known, Passes::Several, reading, progress)?
    };
    if findings.is_empty() && verification.is_usable() {
        findings = manifest_facts::compare(input, verification.hashed.as_ref(), progress)?;
    }
    let is_sound = findings.iter().all(|it| it.code == Code::DigestStates);
    findings.extend(input.remarks().iter().filter(|it| it.code == Code::ArchiveEntry).cloned());
    let detail = match (has_loss, is_sound) {
        (true, _) => "part of the snapshot is lost",
        (false, false) => "the file is damaged, but the snapshot in it is complete",
        (false, true) => "unpacked, all checksums match",
    };
    verification.add("archive", detail.to_owned(), findings);
    Ok((verification, is_usable))
}

fn of_content(
    input: &Input,
    known: Option<Verification>,
    passes: Passes,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<(Verification, bool), Error> {
    let known = known.or_else(|| unopenable_db_beside_wal(input).map(|why| unopened(Some(why))));
    let of_data = match known {
        Some(known) => known,
        None => {
            input.file_db()?;
            let scratch = scratch_for(input);
            snapshot::verify_in(
                passes,
                &input.image(),
                Limits::default(),
                ScanStorage { scratch: scratch.as_ref(), obsolete: None },
                progress,
            )
            .map_err(|error| input.explain(error))?
        }
    };
    let is_usable = of_data.is_usable();
    Ok((check_files(input, of_data, reading, progress)?, is_usable))
}

/// Describes the WAL of a member, or returns `None` if it was not read. The findings include those about a db that the WAL
/// replaces.
pub fn log_check(opened: &Opened) -> Option<(String, Vec<Finding>)> {
    let findings = log_findings(opened);
    Some((wal_detail(opened, &findings)?, findings))
}
