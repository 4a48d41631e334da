//! Verifies the input of a job before its output gets its final name.

use std::{fs::File, path::Path};

use crate::{
    base::finding::{Finding, Severity},
    base::limits::Limits,
    base::progress::Progress,
    error::{Error, Hint},
    formats::bolt::Passes,
    input::member,
    jobs::Input,
    keyspace::mvcc::rules::ScanStorage,
    keyspace::snapshot::{self, Image, Verification, verify_with_read_passes},
    recovery::diagnose::truncated_wal_warning,
};

/// Returns the paths that a job reads: `path`, a separate WAL dir, and the files with its keys.
pub fn sources<'p>(path: &'p Path, reading: &'p member::Options) -> Vec<&'p Path> {
    let others = reading.wal_dir.iter().chain(&reading.unpacking.identities.files);
    std::iter::once(path).chain(others.map(AsRef::as_ref)).collect()
}

/// Verifies `image`, which must be that of `input`. With a `scratch` file, memory use does not grow
/// with the number of keys.
///
/// # Errors
/// If the damage prevents a server from using the input, if the input cannot be read, or if its
/// files changed during the read.
pub fn verified(
    input: &Input,
    image: &Image<'_>,
    scratch: Option<&File>,
    progress: &dyn Progress,
) -> Result<Verification, Error> {
    verified_with(input, image, ScanStorage { scratch, obsolete_record_collector: None }, progress)
}

/// Like [`verified`], and can also collect the obsolete records.
pub(crate) fn verified_with(
    input: &Input,
    image: &Image<'_>,
    storage: ScanStorage<'_>,
    progress: &dyn Progress,
) -> Result<Verification, Error> {
    let verified =
        verify_with_read_passes(Passes::Several, image, Limits::default(), storage, progress);
    let mut verification = verified.map_err(|error| input.add_context_to_bolt_error(error))?;
    input.check()?;
    verification.findings.retain(is_warning_or_damage);
    if verification.is_usable() {
        input.note_repairs(&verification.findings);
        return Ok(verification);
    }
    Err(damaged_input_error(input, verification.findings))
}

/// Returns the error with which a job refuses a damaged input.
fn damaged_input_error(input: &Input, findings: Vec<Finding>) -> Error {
    Error::new(snapshot::Error::Damaged { findings })
        .at(&input.located().path)
        .with_message_prefix("nothing was written")
        .hint(Hint::Verify)
}

/// Returns the findings to report about a usable input: those of `verification`, and those about a
/// db file that the WAL has replaced.
pub fn findings(input: &Input, verification: Verification) -> Vec<Finding> {
    let mut findings = verification.findings;
    input.remove_duplicate_torn_meta(&mut findings);
    findings.extend(findings_on_disk(input));
    findings
}

/// Returns the damage and the warnings that a verification of the data cannot show: those in the db
/// file before the WAL was applied, a truncated WAL, and the gaps of a salvage.
pub fn findings_on_disk(input: &Input) -> impl Iterator<Item = Finding> {
    let in_db =
        input.file_findings().iter().filter(|finding| is_warning_or_damage(finding)).cloned();
    let gaps = input.salvage_record().map(|record| record.finding(Severity::Warning, "this data"));
    in_db.chain(truncated_wal_warning(input)).chain(gaps)
}

fn is_warning_or_damage(finding: &Finding) -> bool {
    finding.severity != Severity::Note
}
