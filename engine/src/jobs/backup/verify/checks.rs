//! The checks that [`verify`](super::verify) runs on an opened input.

use std::{io, path::Path};

use super::UNUSED_FILES_CHECK;
use crate::{
    base::finding::{Code, Finding, Integrity, Severity},
    base::limits::Limits,
    base::os::FlattenedError,
    base::progress::Progress,
    base::staging::IoError,
    error::Error,
    formats::bolt::Passes,
    input::container::Checked,
    input::datadir::Kind,
    input::member,
    jobs::{
        Input,
        backup::empty::empty_store_warning,
        writing::{manifest_facts, scratch_for},
    },
    keyspace::mvcc::rules::ScanStorage,
    keyspace::schema::redacted,
    keyspace::snapshot::{self, CheckStatus, Verification},
    recovery::diagnose::{
        AGAINST_WAL, check_files, checks_of_unopenable_db, unopenable_db_beside_wal,
        unused_data_warnings,
    },
};
#[cfg(feature = "kube")]
use crate::{
    input::{archive::is_url, shelf},
    jobs::backup::node_files,
};

/// Runs the checks of one opened input.
pub(super) struct InputVerifier<'v> {
    pub path: &'v Path,
    pub input: &'v Input,
    pub reading: &'v member::Options,
    /// Whether the comparison with the WAL is listed as skipped if it did not run.
    pub lists_skipped_comparison: bool,
    pub progress: &'v dyn Progress,
}

/// Whether the other files in a data dir could all be read.
pub(super) enum UnusedFilesCheck {
    Completed,
    PreventedBy(IoError),
}

struct DataVerification {
    verification: Verification,
    /// Whether a server can use the db, whatever was found in the other files.
    is_db_usable: bool,
}

impl InputVerifier<'_> {
    /// Checks the db, the WAL, the compressed file around the db, and the node files, as far as the
    /// input has them. The db is not checked again if the caller passes its verification.
    pub fn check_data_and_node_files(
        &self,
        db_verification: Option<Verification>,
    ) -> Result<Verification, Error> {
        let Self { path, input, reading, progress, .. } = *self;

        let DataVerification { mut verification, is_db_usable } =
            self.check_data(db_verification)?;
        if self.lists_skipped_comparison {
            note_skipped_wal_comparison(&mut verification);
        }

        let is_backup = !input.is_from_member_dir();
        if is_db_usable
            && is_backup
            && let Ok(revisions) = input.revisions()
        {
            verification.add_findings_outside_checks(empty_store_warning(revisions.current));
        }

        let file_kind = input.unpacked().and_then(|unpacked| unpacked.kind);
        let usable_input = is_db_usable.then_some(input);
        check_node_files(path, file_kind, usable_input, reading, &mut verification, progress)?;

        Ok(verification)
    }

    /// Checks the db and the WAL and, for a compressed or encrypted input, the file itself.
    fn check_data(&self, db_verification: Option<Verification>) -> Result<DataVerification, Error> {
        // A plain file from standard input or an object store is only copied, and has no kind.
        let packed_file = self.input.unpacked().filter(|unpacked| unpacked.kind.is_some());
        let Some(unpacked) = packed_file else {
            let is_wal_applied = self.input.wal_replay().is_some();
            let passes = if is_wal_applied { Passes::Several } else { Passes::One };
            return self.check_db_and_wal(db_verification, passes);
        };

        // Every finding about a database with lost pages would only be a consequence.
        let has_lost_pages = unpacked.checked.has_loss;
        let mut result = if has_lost_pages {
            DataVerification { verification: Verification::default(), is_db_usable: false }
        } else {
            self.check_db_and_wal(db_verification, Passes::Several)?
        };

        self.check_compressed_file(&unpacked.checked, &mut result.verification)?;
        Ok(result)
    }

    fn check_db_and_wal(
        &self,
        db_verification: Option<Verification>,
        passes: Passes,
    ) -> Result<DataVerification, Error> {
        let db_verification = match db_verification {
            Some(verification) => verification,
            None => self.check_db(passes)?,
        };
        let is_db_usable = db_verification.is_usable();

        let verification = check_files(self.input, db_verification, self.reading, self.progress)?;
        Ok(DataVerification { verification, is_db_usable })
    }

    /// Checks the pages, the records and the history of the db. `passes` says how often its file is
    /// expected to be read.
    fn check_db(&self, passes: Passes) -> Result<Verification, Error> {
        let Self { input, progress, .. } = *self;

        if let Some(reason) = unopenable_db_beside_wal(input) {
            return Ok(checks_of_unopenable_db(Some(reason)));
        }
        let _openable_db = input.file_db()?;

        let scratch_file = scratch_for(input);
        let storage = ScanStorage { scratch: scratch_file.as_ref(), ..ScanStorage::default() };
        snapshot::verify_with_read_passes(
            passes,
            &input.image(),
            Limits::default(),
            storage,
            progress,
        )
        .map_err(|error| input.add_context_to_bolt_error(error))
    }

    /// Adds the check of the compressed or encrypted file. If the file unpacked cleanly and its db
    /// is usable, its manifest is compared with the db.
    fn check_compressed_file(
        &self,
        unpack_result: &Checked,
        verification: &mut Verification,
    ) -> Result<(), Error> {
        let mut findings = unpack_result.findings.clone();
        if findings.is_empty() && verification.is_usable() {
            findings = manifest_facts::check_manifest(
                self.input,
                verification.file_hasher.as_ref(),
                self.progress,
            )?;
        }

        // Saved SHA-256 states only let a reader hash in parallel, so wrong ones lose no data.
        let is_harmless = |finding: &Finding| finding.code == Code::DigestStates;
        let is_file_intact = findings.iter().all(is_harmless);
        let detail = if unpack_result.has_loss {
            "part of the snapshot is lost"
        } else if is_file_intact {
            "unpacked, all checksums match"
        } else {
            "the file is damaged, but the snapshot in it is complete"
        };

        let entry_notes = remarks_with_codes(self.input, &[Code::ArchiveEntry]);
        findings.extend(entry_notes);
        verification.add("archive", detail.to_owned(), findings);
        Ok(())
    }

    /// Adds the warnings about other files in a data dir. If one of them cannot be read, returns
    /// that error, and adds no check.
    pub fn check_unused_files(
        &self,
        verification: &mut Verification,
    ) -> Result<UnusedFilesCheck, Error> {
        let warnings = unused_data_warnings(self.input, self.reading.access, self.progress)?;
        if warnings.is_empty() {
            return Ok(UnusedFilesCheck::Completed);
        }

        if let Some(read_error) = self.first_read_error()? {
            verification.add_findings_outside_checks(warnings);
            return Ok(UnusedFilesCheck::PreventedBy(read_error));
        }

        let detail = "other files in the data dir may contain writes that are missing from the db and the WAL";
        verification.add(UNUSED_FILES_CHECK, detail.to_owned(), warnings);
        Ok(UnusedFilesCheck::Completed)
    }

    /// Returns the error of the first extra file in the data dir that may hold data and cannot be
    /// read.
    fn first_read_error(&self) -> Result<Option<IoError>, Error> {
        let files = self.input.extra_files(self.progress).map_err(member::Error::from)?;

        for file in files.iter().filter(|file| file.may_hold_data()) {
            if let Some(message) = file.read_error() {
                let cause = io::Error::other(FlattenedError::new(message, file.read_fault()));
                return Ok(Some(IoError::at("read", &file.path)(cause)));
            }
        }
        Ok(None)
    }
}

/// Lists the comparison of the db with its WAL as skipped, unless it has run.
fn note_skipped_wal_comparison(verification: &mut Verification) {
    let was_compared = verification.checks.iter().any(|check| check.name == AGAINST_WAL);
    if !was_compared {
        let detail = "the db was not compared with a WAL because no usable WAL was found";
        verification.add_skipped_check(AGAINST_WAL, detail);
    }
}

/// Checks the node files beside a backup, also against the store of `usable_input`. Without them,
/// names the keys that the backup lacks.
#[cfg(feature = "kube")]
pub(in crate::jobs::backup) fn check_node_files(
    backup_path: &Path,
    file_kind: Option<Kind>,
    usable_input: Option<&Input>,
    reading: &member::Options,
    verification: &mut Verification,
    progress: &dyn Progress,
) -> Result<(), Error> {
    // Only an encrypted backup gets node files, so no other is worth a request to an object store.
    let may_have_bundle = file_kind == Some(Kind::Encrypted);
    let is_lookup_cheap = !is_url(backup_path);

    if (may_have_bundle || is_lookup_cheap)
        && node_files::has_node_files(backup_path, &reading.unpacking)?
    {
        let bundle_path = shelf::node_files_path_of(backup_path);
        let bundle_verification =
            node_files::check(&bundle_path, usable_input, &reading.unpacking, progress)?;
        verification.append(bundle_verification);
    } else if let Some(backup) = usable_input
        && !backup.is_from_member_dir()
    {
        verification.add_findings_outside_checks(node_files::missing_encryption_keys_note(
            backup, progress,
        ));
    }
    Ok(())
}

/// A build without Kubernetes support does not look for these files.
#[cfg(not(feature = "kube"))]
pub(in crate::jobs::backup) fn check_node_files(
    _backup_path: &Path,
    _file_kind: Option<Kind>,
    _usable_input: Option<&Input>,
    _reading: &member::Options,
    _verification: &mut Verification,
    _progress: &dyn Progress,
) -> Result<(), Error> {
    Ok(())
}

/// Adds checks for the problems that were noticed while `input` was opened.
pub(super) fn add_findings_from_opening(input: &Input, verification: &mut Verification) {
    check_changes_in_transit(input, verification);
    check_delta_snapshots(input, verification);
    check_unread_parts(input, verification);
    check_marks(input, verification);

    // Whatever has no check of its own still counts. Other damage may explain an invalid meta page.
    // Both meta pages of a snapshot describe one tree, so the warning about an invalid one is enough.
    let has_warned =
        input.is_snapshot() && verification.findings.iter().any(|it| it.code == Code::TornMeta);
    let lost_commit = input.lost_commit().filter(|_| verification.is_sound() && !has_warned);
    let is_unreported = |finding: &&Finding| {
        let repeats =
            |it: &Finding| it.code == finding.code && !Integrity::of_files([it]).is_intact();
        !Integrity::of_files([*finding]).is_intact() && !verification.findings.iter().any(repeats)
    };
    let unreported =
        Vec::from_iter(input.remarks().iter().chain(&lost_commit).filter(is_unreported).cloned());
    // A milder finding with the same code describes the same damage.
    verification.findings.retain(|it| unreported.iter().all(|worse| worse.code != it.code));
    verification.add_findings_outside_checks(unreported);
}

/// Reports that the data was salvaged, which is damage, or that it was redacted.
fn check_marks(input: &Input, verification: &mut Verification) {
    if let Some(record) = input.salvage_record() {
        let finding = record.finding(Severity::Damage, "this data");
        verification.add("salvage", "the data has gaps".to_owned(), vec![finding]);
    }
    if input.is_redacted() {
        verification.add_findings_outside_checks([redacted::finding(Severity::Note, "this")]);
    }
}

/// Reports changes to the file in transit as damage. Other programs refuse such a file, even if
/// nothing is lost.
fn check_changes_in_transit(input: &Input, verification: &mut Verification) {
    let damage: Vec<Finding> = remarks_with_codes(input, &[Code::Transit])
        .into_iter()
        .map(|remark| Finding::damage(remark.code, remark.place, remark.message))
        .collect();

    if !damage.is_empty() {
        verification.add("transit", "the file was changed in transit".to_owned(), damage);
    }
}

/// Reports whether the delta snapshots after a full snapshot were applied, lost or left out.
fn check_delta_snapshots(input: &Input, verification: &mut Verification) {
    let findings =
        remarks_with_codes(input, &[Code::DeltasApplied, Code::DeltaLost, Code::DeltasLeftOut]);
    let Some(last_finding) = findings.last() else { return };

    if findings.iter().any(|finding| finding.code == Code::DeltaLost) {
        verification.add("deltas", "one is missing or damaged".to_owned(), findings);
    } else if last_finding.code == Code::DeltasLeftOut {
        verification.add("deltas", "not read".to_owned(), findings);
        verification.set_status("deltas", CheckStatus::Skipped);
    } else {
        verification.add("deltas", "no gap, all checksums match".to_owned(), findings);
    }
}

/// Reports the parts of the input that were not read, such as the rest of a truncated archive.
fn check_unread_parts(input: &Input, verification: &mut Verification) {
    let codes = [Code::ArchiveCut, Code::PartLeftOut, Code::TagsUnread, Code::MomentNotReached];
    let findings = remarks_with_codes(input, &codes);
    if !findings.is_empty() {
        verification.add("parts", "not everything was read".to_owned(), findings);
    }
}

fn remarks_with_codes(input: &Input, codes: &[Code]) -> Vec<Finding> {
    input.remarks().iter().filter(|remark| codes.contains(&remark.code)).cloned().collect()
}
