//! Runs a salvage: surveys the damaged db, plans what to save, writes it, and verifies the result.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    Salvaged,
    answer::CreatedOutput,
    gaps::record_gaps,
    judged::VerifiedDb,
    log::{SavedDb, open_wal},
    named::keys_possibly_put,
    place::{CheckedDestination, DbFile, Destination},
};
use crate::{
    base::finding::{Code, Exemption, Finding, Severity},
    base::large_file::Bulk,
    base::limits::Limits,
    base::parallel,
    base::progress::Progress,
    base::source::{Access, Source},
    base::staging::IoError,
    base::staging::Stage,
    error::{Error, ErrorKind},
    forensics::salvage::{self, Plan, Report, Survey, Zeros},
    formats::bolt::Db,
    input::datadir::dir_with_wal_of,
    input::{archive::Unpacking, member, replay::Commit},
    jobs::reading::memory::fail_if_memory_ran_out,
    jobs::{
        Input, Planned,
        backup::verify,
        reading::salvage::{
            ApplicableWal, MemberWal, PlannedSalvage, SalvageContext, WalMismatch, WalRepair,
        },
        recovery::restore::{
            ClusterStartupAdvisor, KnownInputFacts, Surroundings, plan_with_final_ids,
            separate_wal_dir_warning,
        },
        writing::{Flaw, Replacement, Standing, restore_error, write_file_or_object},
    },
    keyspace::{schema::Store, status_hash::status_hash},
    recovery::restore::{self, Prepared},
};

/// How to read the damaged member.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Whether to map files into memory or to read them.
    pub access: Access,
    /// Keys for encrypted files, and object stores.
    pub unpacking: Unpacking,
    /// Whether to ignore the WAL even if it continues from the saved db.
    pub no_wal: bool,
    /// The directory of the WAL; `None` if it is in the member dir.
    pub wal_dir: Option<PathBuf>,
    /// Which WAL entries to apply.
    pub commit: Commit,
    /// Whether to save records from free pages too, if no newer record of their key is known. This
    /// brings deleted keys back.
    pub include_freed: bool,
    /// Limits on memory and work for hostile inputs, and on the length of each list in the answer.
    pub limits: Limits,
    /// Whether to determine what can be saved without writing the output. This still writes an
    /// unnamed temporary file.
    pub dry_run: bool,
}

/// Saves all readable data of the db at `path`, in whatever state the file is. Then applies the
/// member's WAL if it continues from the saved db. If the db lacks records and the WAL has every
/// entry since the first, uses the WAL alone.
///
/// # Errors
/// If no etcd data is recognised, the files change meanwhile, the destination cannot be written, or
/// a meta page is lost and the WAL that should replace its changes cannot be applied.
pub fn salvage(
    path: &Path,
    destination: &Destination,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Salvaged, Error> {
    let Destination::Db { path: out, owner } = destination else {
        return salvage_locally(path, destination, options, progress);
    };
    let write = |out: &Path| {
        salvage_locally(
            path,
            &Destination::Db { path: out.into(), owner: *owner },
            options,
            progress,
        )
    };
    write_file_or_object((path, out), &options.unpacking, progress, write, |salvaged| {
        (&mut salvaged.output, Some(&mut salvaged.planned))
    })
}

/// Does the work of [`salvage()`] for a destination on the local filesystem.
fn salvage_locally(
    path: &Path,
    destination: &Destination,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Salvaged, Error> {
    let other_inputs = options.wal_dir.iter().chain(&options.unpacking.identities.files);
    let sources: Vec<&Path> =
        std::iter::once(path).chain(other_inputs.map(AsRef::as_ref)).collect();
    let target = CheckedDestination::find(&sources, destination, progress)?;

    // As for every other reader, a member's db stands for the member if its WAL is beside it.
    let wants_adjacent_wal = !options.no_wal && options.wal_dir.is_none();
    let member_dir = dir_with_wal_of(path).filter(|_| wants_adjacent_wal);
    let path = member_dir.as_deref().unwrap_or(path);

    // Open the db without the WAL, which is applied later to the saved db.
    let db_only = member::Options {
        no_wal: true,
        unpacking: options.unpacking.tolerating_damage(),
        ..member::Options::new(options.access)
    };
    Input::open_and_run_once(path, &db_only, progress, |input| {
        SalvageJob { input, destination, options, progress }.run(&target)
    })
}

/// Verifies the member at `path`, and returns the findings that a salvage of its pages does not
/// settle, such as a changed value, a damaged WAL or v2 keys. `path` may be a directory, or a tar
/// or zip file.
fn unsettled_findings(
    path: &Path,
    reading: &member::Options,
    is_db_replaced: bool,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Error> {
    let options = verify::Options { reading: reading.clone(), against_log: false };
    let mut findings = verify::verify(path, &options, progress)?.answer.findings;
    let db_rule = if is_db_replaced { Exemption::DbReplaced } else { Exemption::DbSalvaged };
    findings.retain(|finding| finding.counts(&[db_rule, Exemption::DamageIsExpected]));
    Ok(findings)
}

/// Parameters of a running salvage.
struct SalvageJob<'s> {
    input: &'s Input,
    destination: &'s Destination,
    options: &'s Options,
    progress: &'s dyn Progress,
}

/// What was saved of the db alone, before the WAL is used.
struct Draft<'s> {
    file: DbFile,
    saved: Source,
    report: Report,
    plan_options: salvage::Options,
    wal_alignment: Option<Result<ApplicableWal<'s>, WalMismatch>>,
}

impl SalvageJob<'_> {
    /// Saves the readable records, adds what the WAL has, verifies the result, and then creates the
    /// output from it.
    fn run(&self, target: &CheckedDestination) -> Result<Salvaged, Error> {
        let Self { input, destination, options, progress } = *self;
        let wal_files = open_wal(input, options)?;
        let wal = wal_files.as_ref().map(|(files, raft_files)| MemberWal {
            files,
            raft_files,
            commit_policy: options.commit,
            last_index_to_apply: None,
        });
        let reading = member::Options {
            wal_dir: options.wal_dir.clone(),
            commit: options.commit,
            unpacking: options.unpacking.clone(),
            ..member::Options::new(options.access)
        };
        let (image, limits) = (input.image(), options.limits);
        let context = SalvageContext { input, image, wal, reading: &reading, limits, progress };

        let (draft, is_checksum_right) = self.save_while_hashing(&context, target)?;
        let Draft { file, saved, report, plan_options, wal_alignment } = draft;
        let wal_repair = match options.include_freed {
            true => None,
            false => context.repair_from_wal(saved.bytes(), &report, wal_alignment.as_ref())?,
        };
        let save_replacement = |bytes: &[u8]| {
            let plan_options = salvage::Options { zeros: Zeros::Data, ..plan_options };
            let plan = Survey::read(bytes, progress)
                .and_then(|survey| Plan::new(survey, plan_options, progress));
            self.save(&context, plan.map_err(|error| context.explain_error(error))?, target)
        };
        // If the pages show no damage that explains a wrong checksum, any record may be changed.
        let wrong_checksum = match report.is_whole() {
            true => input
                .checksum_damage_given(is_checksum_right, progress)?
                .filter(|it| it.code == Code::Digest),
            false => None,
        };

        let (file, saved, report) = match &wal_repair {
            None => {
                let mut saved =
                    SavedDb::with_wal(saved, wal_alignment, &report, options, progress)?;
                let earlier_record = input.salvage_record();
                record_gaps(&mut saved, &report, earlier_record, wrong_checksum.is_some(), limits)?;
                (file, saved, report)
            }
            Some(WalRepair::RebuiltFromWalAlone { db, replay }) => {
                drop((saved, file));
                let (file, saved, replacement_report) = save_replacement(db.bytes())?;
                db.check()?;
                (file, SavedDb::replayed(saved, replay), report.replaced_by(&replacement_report))
            }
            // The filled db already records any gaps that remain.
            Some(WalRepair::GapsFilledFromWal(filled)) => {
                drop((saved, file));
                let (file, saved, replacement_report) = save_replacement(filled.db.bytes())?;
                filled.db.check()?;
                (file, SavedDb::filled(saved, filled), report.replaced_by(&replacement_report))
            }
        };

        let is_replay_doubtful = match &wal_repair {
            Some(WalRepair::GapsFilledFromWal(filled)) => {
                !filled.merge_report.missing_data.is_empty()
            }
            _ => saved.doubtful_keys.is_some(),
        };
        let doubtfully_put_keys = match (&wal_files, saved.log.after_index) {
            (Some((_, raft_files)), Some(start)) if is_replay_doubtful => {
                let replayed = start + 1..=start.saturating_add(saved.log.entries_replayed);
                let entries = raft_files.as_log().effective();
                keys_possibly_put(entries.iter().filter(|it| replayed.contains(&it.entry.index)))
            }
            _ => BTreeSet::new(),
        };
        let is_db_intact = wal_repair.is_none() && report.is_whole();

        let mut verified = VerifiedDb::new(&saved, report, doubtfully_put_keys, options, progress)?;
        if let Some(WalRepair::GapsFilledFromWal(filled)) = &wal_repair {
            verified.add_doubts(filled, options, progress)?;
        }
        verified.findings.extend(wrong_checksum.cloned());
        if wal_files.is_some() {
            match unsettled_findings(
                &input.located().path,
                &reading,
                wal_repair.is_some(),
                progress,
            ) {
                Ok(findings) => verified.findings.extend(findings),
                // The salvage already reports the damage that has stopped the verification.
                Err(error) if !is_db_intact && error.kind() != ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        } else if is_db_intact && verified.report.source.metas == 2 {
            // The salvage has looked for the commit of an invalid meta page, but not of an outdated one.
            verified.findings.extend(input.lost_commit());
        }
        // A file that could not be read, or has changed, may only look short or damaged. The
        // verification opened the files again, so it may also have seen other contents.
        input.check()?;
        if let Some((_, raft_files)) = &wal_files {
            raft_files.check()?;
        }
        if let Some(checked) = input.unpacked().map(|unpacked| &unpacked.checked) {
            let severity = if checked.has_loss { Severity::Damage } else { Severity::Warning };
            verified
                .findings
                .retain(|finding| !checked.findings.iter().any(|it| it.message == finding.message));
            verified.findings.extend(
                checked.findings.iter().map(|finding| Finding { severity, ..finding.clone() }),
            );
        }
        fail_if_memory_ran_out()?;

        let mut output = target.output(destination, options.dry_run);
        let planned = target.planned(destination, verified.bytes);
        let (log, committed) = (saved.log.clone(), saved.committed);
        let created = match target {
            CheckedDestination::File(..) => {
                let db = Db::from_bytes(saved.source.bytes(), limits)?;
                let mut standing =
                    Standing::of_db(db, input.raft_identity(&reading).map(|it| it.member))?;
                // A salvage does not keep this mark.
                standing.add_if(input.is_redacted(), Flaw::Redacted);
                let stage = self.finish_file(file, saved)?;
                Replacement::new(Some(standing), &reading).publish(
                    stage,
                    &mut output,
                    progress,
                    || {},
                )?;
                CreatedOutput { kind: "db", planned, ..CreatedOutput::default() }
            }
            CheckedDestination::DataDirs(plan, options) => {
                self.restore(plan, options, &saved, planned)?
            }
        };
        Ok(Salvaged::new(output, verified, log, committed, created))
    }

    /// Saves the readable records, and tells whether the checksum of a snapshot is right.
    ///
    /// The checksum decides whether zeros are data, but takes as long as the rest. So the records
    /// are saved meanwhile with the outcome that the pages suggest, and again if that was wrong.
    fn save_while_hashing<'s>(
        &self,
        context: &SalvageContext<'s>,
        target: &CheckedDestination,
    ) -> Result<(Draft<'s>, Option<bool>), Error> {
        let save = |is_checksum_right: &dyn Fn(&Survey<'_>) -> Option<bool>| -> Result<_, Error> {
            let PlannedSalvage { plan, plan_options, wal_alignment } =
                context.scan_pages_and_plan(self.options.include_freed, is_checksum_right)?;
            let (file, saved, report) = self.save(context, plan, target)?;
            Ok(Draft { file, saved, report, plan_options, wal_alignment })
        };
        let predict =
            |survey: &Survey<'_>| context.stored_checksum().map(|_| survey.looks_intact());

        let (mut is_checksum_right, mut draft) = (None, None);
        parallel::beside(&mut || is_checksum_right = context.is_checksum_right(), &mut || {
            draft = Some(save(&predict))
        });

        // A wrong draft is removed first, so that two files never need space at once.
        let zeros = context.classify_zeros(is_checksum_right);
        let draft = draft.transpose()?.filter(|draft| draft.plan_options.zeros == zeros);
        Ok((draft.map_or_else(|| save(&|_| is_checksum_right), Ok)?, is_checksum_right))
    }

    /// Writes what `plan` saves to a new file, and opens that for reading.
    fn save(
        &self,
        context: &SalvageContext<'_>,
        plan: Plan<'_>,
        target: &CheckedDestination,
    ) -> Result<(DbFile, Source, Report), Error> {
        let Self { destination, options, .. } = *self;
        if !options.dry_run {
            target.planned(destination, plan.size_bytes()).check()?;
        }
        let file = DbFile::create(target, destination, options, plan.size_bytes())?;
        let report = self.write(context, plan, &file)?;
        let saved = file.read_back(destination, options.access)?;
        Ok((file, saved, report))
    }

    /// Writes the planned db to `file`, and checks that the input has not changed meanwhile.
    fn write(
        &self,
        context: &SalvageContext<'_>,
        plan: Plan<'_>,
        file: &DbFile,
    ) -> Result<Report, Error> {
        let (txid, size_bytes) = (plan.txid(), plan.size_bytes());
        let writer = Bulk::new(file.handle(), size_bytes);
        let writer = writer.map_err(IoError::at("write", self.destination.path()))?;
        let written = plan.write(writer, self.progress).and_then(|(unsealed, report)| {
            let (writer, _) = unsealed.seal(txid)?;
            Ok((writer, report))
        });
        let (writer, report) = written.map_err(|error| context.explain_error(error))?;
        writer.finish().map_err(IoError::at("write", self.destination.path()))?;
        self.input.check()?;
        Ok(report)
    }

    /// Completes the db file. Returns `None` in a dry run.
    fn finish_file(&self, file: DbFile, saved: SavedDb) -> Result<Option<Stage>, Error> {
        let SavedDb { source, patches, .. } = saved;
        // Close the view of the file before changing the file.
        drop(source);
        file.finish(&patches)?.map(|stage| self.input.check().map(|()| stage)).transpose()
    }

    /// Creates the data dirs of a new cluster from the saved db.
    fn restore(
        &self,
        plan: &restore::Plan,
        options: &restore::Options,
        saved: &SavedDb,
        planned: Planned,
    ) -> Result<CreatedOutput, Error> {
        self.input.refuse_redacted_copy(plan.contents.allow_redacted)?;
        let db = Db::from_bytes(saved.source.bytes(), self.options.limits)?;
        // The older records of a doubtful key are evidence, so only a server may compact them.
        let plan = &mut plan.clone();
        plan.contents.keep_history = true;
        let store = Store::new(db);
        let reading = member::Options {
            wal_dir: self.options.wal_dir.clone(),
            ..member::Options::new(self.options.access)
        };
        let advisor = ClusterStartupAdvisor::new(
            self.input,
            &reading,
            &store,
            plan,
            options,
            &KnownInputFacts::default(),
        )?;

        let plan = plan.with_automatic_bump(&store, 0).map_err(restore_error)?;
        let surroundings = Surroundings::of_salvage(self.input, db, &plan, &reading);
        let read_status = || Ok(status_hash(&db, self.progress)?);
        let plan = plan_with_final_ids(
            &plan,
            &store,
            &read_status,
            Some(&surroundings),
            &reading,
            self.progress,
        )?;
        let prepared = Prepared::with_record_selection(plan, &db, None, self.progress)
            .map_err(restore_error)?;
        let plan = prepared.plan();
        let outcome = if self.options.dry_run {
            prepared.outcome(self.progress)?
        } else {
            let written = prepared.write(self.progress)?;
            self.input.check()?;
            written.publish(self.progress)?
        };

        let (mut findings, restored) =
            (advisor.warnings(plan, &outcome)?, advisor.data_dirs(plan, &outcome));
        findings.extend(separate_wal_dir_warning(reading.wal_dir.as_deref(), &restored));
        Ok(CreatedOutput {
            kind: "data-dir",
            cluster_id: Some(plan.cluster.id),
            restored,
            old_cluster: advisor.old_initial_cluster,
            revisions: Some((outcome.revision, outcome.compact_revision)),
            planned: Planned::new(outcome.files, planned.space),
            findings,
        })
    }
}
