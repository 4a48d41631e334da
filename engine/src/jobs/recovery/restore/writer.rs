//! Overlaps the verification of an input with the writing of its data dirs, and publishes them
//! after both.

use std::fs::File;

use super::{Options, Surroundings, earlier};
use crate::{
    base::finding::Code,
    base::progress::Progress,
    error::Error,
    jobs::{
        Input, Planned,
        writing::{restore_error, scratch, verified_with, write_while_verifying},
    },
    keyspace::mvcc::{self, Cut, KeySpace, ObsoleteRecords, rules::ScanStorage},
    keyspace::rewrite,
    keyspace::schema::Store,
    keyspace::snapshot::{Image, Trailer, Verification, has_right_digest},
    recovery::restore::{Outcome, Plan, Prepared, UnverifiedRestoreFiles, Written},
};

/// Verifies one input, and writes its data dirs under temporary names.
pub(super) struct DataDirWriter<'r> {
    pub input: &'r Input,
    pub plan: &'r Plan,
    pub options: &'r Options,
    pub earlier_verification: Option<&'r Verification>,
    pub surroundings: Option<&'r Surroundings>,
    pub progress: &'r dyn Progress,
}

/// A restore whose input has an intact structure.
pub(super) struct RestoreInProgress<'r> {
    pub contents: Prepared<'r>,
    /// The files that were written so far, or `None` in a dry run.
    pub files: Option<UnverifiedRestoreFiles>,
    pub verification: Verification,
}

/// Complete data dirs that do not have their names yet.
pub(super) enum StagedDataDirs<'p> {
    DryRun(Outcome),
    Written(Written<'p>),
}

impl StagedDataDirs<'_> {
    pub fn outcome(&self) -> &Outcome {
        match self {
            Self::DryRun(outcome) => outcome,
            Self::Written(data_dirs) => data_dirs.outcome(),
        }
    }

    /// Gives the data dirs their final names. Call this only after `Input::check`.
    pub fn publish(self, progress: &dyn Progress) -> Result<Outcome, Error> {
        match self {
            Self::DryRun(outcome) => Ok(outcome),
            Self::Written(data_dirs) => Ok(data_dirs.publish(progress)?),
        }
    }
}

impl<'r> DataDirWriter<'r> {
    /// Returns the plan with its automatic revision bump. The bump decides whether the db is copied
    /// or rewritten, so it is chosen before the verification.
    pub fn plan_with_automatic_bump(
        &self,
        store: &Store<'_>,
        highest_revision: i64,
    ) -> Result<Plan, Error> {
        let mut plan = self.plan.with_automatic_bump(store, highest_revision).map_err(|error| {
            self.prefer_verification_error(&self.image_to_verify(), restore_error(error))
        })?;
        // A snapshot that was left compressed has no pages to copy.
        plan.contents.compact |= plan.is_copy() && self.input.still_compressed_db().is_some();
        Ok(plan)
    }

    /// Verifies the input, and writes as much as possible at the same time. Nothing has its final
    /// name afterwards.
    pub fn verify_input_and_start_writing(&self) -> Result<RestoreInProgress<'r>, Error> {
        let copies_db_file = !self.plan.rewrites_db()
            && !self.options.dry_run
            && self.reusable_temp_file(self.plan).is_none();

        if copies_db_file {
            self.copy_while_verifying()
        } else {
            self.verify_structure_then_write()
        }
    }

    /// Completes the data dirs under their temporary names. In a dry run, which has no `files`, it
    /// only computes the outcome and checks the free space.
    pub fn finish_data_dirs<'p>(
        &self,
        contents: &'p Prepared<'_>,
        files: Option<UnverifiedRestoreFiles>,
    ) -> Result<StagedDataDirs<'p>, Error> {
        let Some(mut files) = files else {
            let outcome = contents.outcome(self.progress).map_err(restore_error)?;
            let required_space = Planned { space: outcome.space.clone(), ..Planned::default() };
            if !self.options.is_for_other_machine {
                required_space.check()?;
            }
            return Ok(StagedDataDirs::DryRun(outcome));
        };

        if let Some(compressed_snapshot) = self.input.still_compressed_db() {
            self.write_from_compressed(compressed_snapshot, contents, &mut files)?;
        }
        Ok(StagedDataDirs::Written(contents.finish(files, self.progress)?))
    }

    /// Copies the db file while it is verified. A copy does not follow the pages, so it can begin
    /// before anything is verified. If a repaired page calls for a rewrite, the copy is discarded.
    fn copy_while_verifying(&self) -> Result<RestoreInProgress<'r>, Error> {
        let keep_all_records = None;
        let draft = self
            .prepare_contents(self.plan.clone(), keep_all_records)
            .map_err(|error| self.prefer_verification_error(&self.image_to_verify(), error))?;

        let copy = |progress: &dyn Progress| draft.write_unverified_files(progress);
        let verify = || {
            let verification = self.verify(&self.image_to_verify())?;
            draft.set_used_pages(verification.used_pages.clone());
            Ok((verification, self.plan_with_final_ids()?))
        };
        let (files, (verification, plan)) = write_while_verifying(self.progress, copy, verify)?;
        if needs_rewrite_after_repair(&verification) {
            drop((files, draft));
            return self.verify_structure_then_write();
        }
        let files = Some(files?);

        // The copy has none of the ids yet. They are in the patch and in the raft files.
        let contents = draft.with_final_ids(plan, self.progress).map_err(restore_error)?;
        Ok(RestoreInProgress { contents, files, verification })
    }

    /// Returns the plan with its final bump, and with the ids that are derived from the data if it
    /// needs them. Call this after the verification, which has checked the pages and left them in
    /// memory.
    fn plan_with_final_ids(&self) -> Result<Plan, Error> {
        let read_status = || self.input.status_hash(self.progress).map_err(mvcc::Error::from);
        earlier::plan_with_final_ids(
            self.plan,
            &Store::new(self.input.db()?),
            &read_status,
            self.surroundings,
            &self.options.reading,
            self.progress,
        )
    }

    /// Verifies the pages and records, and then writes the db, because choosing records needs
    /// intact pages. All cores check them first, so that the disk can begin early; the checksum,
    /// which cannot use a second core, runs beside the writing.
    fn verify_structure_then_write(&self) -> Result<RestoreInProgress<'r>, Error> {
        let image = self.image_to_verify();
        let has_checksum = matches!(image.trailer(), Trailer::Present(_));
        // Without a rewrite, the unpacked input may become the output and lose its checksum.
        let keeps_input = self.plan.rewrites_db();
        let defers_checksum = has_checksum && self.earlier_verification.is_none() && keeps_input;
        let explain_error = |error| {
            if defers_checksum { self.prefer_verification_error(&image, error) } else { error }
        };

        let first_pass_image = if defers_checksum { image.skipping_checksum() } else { image };
        let obsolete_record_collector = self.new_obsolete_set();
        let verification = self
            .verify_and_collect(&first_pass_image, obsolete_record_collector.as_ref())
            .map_err(explain_error)?;

        let records_to_keep = obsolete_record_collector
            .and_then(|obsolete| self.select_live_records(obsolete, &verification));
        let contents = self
            .plan_with_final_ids()
            .and_then(|mut plan| {
                plan.contents.compact |=
                    plan.is_copy() && needs_rewrite_after_repair(&verification);
                self.prepare_contents(plan, records_to_keep)
            })
            .map_err(explain_error)?;
        // The new freelist is derived from the used pages.
        contents.set_used_pages(verification.used_pages.clone());

        let write = |progress: &dyn Progress| {
            (!self.options.dry_run).then(|| contents.write_unverified_files(progress))
        };
        let verify_checksum = || {
            if defers_checksum && !has_right_digest(&image, self.progress)? {
                // If a full verification now finds no damage, the input has changed meanwhile.
                let input_changed_error = rewrite::Error::Changed.into();
                return Err(explain_error(input_changed_error));
            }
            Ok(())
        };
        let (files, ()) = write_while_verifying(self.progress, write, verify_checksum)?;

        Ok(RestoreInProgress { contents, files: files.transpose()?, verification })
    }

    /// Returns the error of a full verification of `image`, or else `error`. Only the full
    /// verification describes all damage.
    fn prefer_verification_error(&self, image: &Image<'_>, error: Error) -> Error {
        self.verify(image).err().unwrap_or(error)
    }

    /// Returns a set for the verification to fill, if the restore drops nothing but the history.
    fn new_obsolete_set(&self) -> Option<ObsoleteRecords> {
        let filters_keys_or_revisions = self.plan.filters_keys_or_revisions();
        let drops_only_history = !filters_keys_or_revisions && self.plan.drops_history();
        let is_scan_already_done = self.earlier_verification.is_some();
        if is_scan_already_done || !drops_only_history {
            return None;
        }

        let db = self.input.db().ok()?;
        Some(ObsoleteRecords::new(&db))
    }

    /// Selects the current records from what the verification has collected, without another scan.
    /// Returns `None` if a lease may be missing, because only another scan lists all of its keys.
    fn select_live_records(
        &self,
        obsolete: ObsoleteRecords,
        verification: &Verification,
    ) -> Option<Cut<'r>> {
        let has_finding =
            |code: Code| verification.findings.iter().any(|finding| finding.code == code);
        let are_findings_truncated = has_finding(Code::MoreFindings);
        let may_lack_leases = has_finding(Code::LeaseMissing) || are_findings_truncated;
        if may_lack_leases {
            return None;
        }

        let store = Store::new(self.input.db().ok()?);
        let key_space = KeySpace::open(&store).ok()?;
        let live_key_count = verification.live_keys?;
        Cut::from_verification(&key_space, obsolete, live_key_count)
    }

    fn verify(&self, image: &Image<'_>) -> Result<Verification, Error> {
        self.verify_and_collect(image, None)
    }

    /// Verifies `image`, unless an earlier verification can be used. The scan also fills
    /// `obsolete_record_collector` with the records that are not current.
    fn verify_and_collect(
        &self,
        image: &Image<'_>,
        obsolete_record_collector: Option<&ObsoleteRecords>,
    ) -> Result<Verification, Error> {
        if let Some(verification) = self.earlier_verification
            && verification.is_usable()
        {
            return Ok(verification.clone());
        }

        let scratch_file = if self.options.dry_run { None } else { self.output_scratch_file() };
        let storage = ScanStorage { scratch: scratch_file.as_ref(), obsolete_record_collector };
        verified_with(self.input, image, storage, self.progress)
    }

    fn output_scratch_file(&self) -> Option<File> {
        let output_dir = self.plan.targets().last()?;
        scratch(Some(output_dir))
    }

    /// Determines the content of the output files. `records_to_keep` is the selection of records,
    /// if that is known already.
    fn prepare_contents(
        &self,
        plan: Plan,
        records_to_keep: Option<Cut<'r>>,
    ) -> Result<Prepared<'r>, Error> {
        let reusable_file = self.reusable_temp_file(&plan);
        match Prepared::with_record_selection(
            plan,
            &self.input.db()?,
            records_to_keep,
            self.progress,
        ) {
            Ok(contents) => Ok(contents.with_reusable_file(reusable_file)),
            Err(error) => Err(restore_error(error).with_message_prefix("nothing was written")),
        }
    }

    /// The file that reading the input has left, if it can become the first db.
    fn reusable_temp_file(&self, plan: &Plan) -> Option<&'r File> {
        match self.input.still_compressed_db() {
            Some(compressed_snapshot) => {
                let partly_written_output = compressed_snapshot.prewritten_leaves.as_ref()?;
                Some(&partly_written_output.file)
            }
            None if plan.rewrites_db() => None,
            None => self.input.unpacked()?.linkable_temp_file.as_ref(),
        }
    }

    /// Returns the input's image, without its checksum if the caller has waived that check. The
    /// structural checks cannot be waived.
    fn image_to_verify(&self) -> Image<'_> {
        let hashes_from_unpacking = self.input.unpacked().map(|unpacked| &unpacked.hashed_prefix);
        let image = self.input.image().with_hashed_prefix(hashes_from_unpacking);
        if self.options.skip_hash_check { image.skipping_checksum() } else { image }
    }
}

/// Whether the db must be rewritten to get rid of a repaired page. A data dir has no checksum, so a
/// copy of that page would count as damage there. The page stays only if it must explain a gap in
/// later snapshots.
fn needs_rewrite_after_repair(verification: &Verification) -> bool {
    verification.repair_findings().next().is_some() && !verification.has_gap_from_repair()
}
