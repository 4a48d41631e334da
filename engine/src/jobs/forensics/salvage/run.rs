//! Runs a salvage: surveys the damaged db, plans what to save, writes it, and verifies the result.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    Salvaged,
    answer::Made,
    gaps::record_gaps,
    judged::Judged,
    log::{Saved, open_wal},
    named::keys_possibly_put,
    place::{DbFile, Destination, Place},
};
use crate::{
    base::finding::{Code, Finding, Severity},
    base::large_file::Bulk,
    base::limits::Limits,
    base::parallel,
    base::progress::Progress,
    base::source::{Access, Source},
    base::staging::IoError,
    error::Error,
    forensics::salvage::{self, Plan, Report, Survey, Zeros},
    formats::bolt::Db,
    input::{archive::Unpacking, member, replay::Commit},
    jobs::reading::memory::fail_if_memory_ran_out,
    jobs::{
        Input, Planned,
        backup::verify,
        reading::salvage::{
            ApplicableWal, MemberWal, PlannedSalvage, SalvageContext, WalMismatch, WalRepair,
        },
        recovery::restore::{ClusterStartupAdvisor, KnownInputFacts, separate_wal_dir_warning},
        writing::{Flaw, Replacement, Standing, file_or_object, restore_error},
    },
    keyspace::schema::Store,
    recovery::diagnose::AGAINST_WAL,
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
    /// Whether to save records from free pages too, if no newer record of their key is known. This brings deleted keys
    /// back.
    pub include_freed: bool,
    /// Limits on memory and work for hostile inputs, and on the length of each list in the answer.
    pub limits: Limits,
    /// Whether to determine what can be saved without writing the output. This still writes an unnamed temporary file.
    pub dry_run: bool,
}

/// Saves all readable data of the db at `path`, in whatever state the file is. Then applies the member's WAL if it
/// continues from the saved db. If the db lacks records and the WAL has every entry since the first, uses the WAL alone.
///
/// # Errors
/// If no etcd data is recognised, the files change meanwhile, the destination cannot be written, or a meta page is lost
/// and the WAL that should replace its changes cannot be applied.
pub fn salvage(
    path: &Path,
    destination: &Destination,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Salvaged, Error> {
    let Destination::Db { path: out, owner } = destination else {
        return salvage_here(path, destination, options, progress);
    };
    let write = |out: &Path| {
        salvage_here(path, &Destination::Db { path: out.into(), owner: *owner }, options, progress)
    };
    file_or_object((path, out), &options.unpacking, progress, write, |done| {
        (&mut done.output, Some(&mut done.planned))
    })
}

fn salvage_here(
    path: &Path,
    destination: &Destination,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Salvaged, Error> {
    let others = options.wal_dir.iter().chain(&options.unpacking.identities.files);
    let sources: Vec<&Path> = std::iter::once(path).chain(others.map(AsRef::as_ref)).collect();
    let place = Place::find(&sources, destination, progress)?;
    // Open the db without the WAL, which is applied later to the saved db.
    let alone = member::Options {
        no_wal: true,
        unpacking: options.unpacking.tolerating_damage(),
        ..member::Options::new(options.access)
    };
    Input::open_and_run_without_retry(path, &alone, progress, |input| {
        Salvaging { input, destination, options, progress }.run(&place)
    })
}

/// Intact pages do not show a changed value, a lost commit or a WAL that was cut off. The
/// verification of the member at `path` does. That may be a directory, or a tar or zip file.
fn losses_shown_by_wal(
    path: &Path,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Error> {
    let options = verify::Options { reading: reading.clone(), against_log: false };
    let verified = verify::verify(path, &options, progress)?.answer;
    let differs_from_wal =
        verified.checks.iter().any(|check| check.name == AGAINST_WAL && !check.sound);
    let losses = verified.findings.into_iter().filter(|finding| match finding.severity {
        Severity::Damage => differs_from_wal,
        Severity::Warning => finding.code == Code::TornWal,
        Severity::Note => false,
    });
    Ok(losses.map(|finding| Finding { severity: Severity::Damage, ..finding }).collect())
}

/// Parameters of a running salvage.
struct Salvaging<'s> {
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

impl Salvaging<'_> {
    fn run(&self, place: &Place) -> Result<Salvaged, Error> {
        let Self { input, destination, options, progress } = *self;
        let files = open_wal(input, options)?;
        let wal = files.as_ref().map(|(files, raft)| MemberWal {
            files,
            raft_files: raft,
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
        let steps = SalvageContext { input, image, wal, reading: &reading, limits, progress };
        let (draft, is_checksum_right) = self.save_while_hashing(&steps, place)?;
        let Draft { file, saved, report, plan_options: wanted, wal_alignment: log } = draft;
        let from_wal = match options.include_freed {
            true => None,
            false => steps.recover_lost_records_from_wal(saved.bytes(), &report, log.as_ref())?,
        };
        let instead = |bytes: &[u8]| {
            let wanted = salvage::Options { zeros: Zeros::Data, ..wanted };
            let plan = Survey::read(bytes, progress)
                .and_then(|survey| Plan::new(survey, wanted, progress));
            self.save(&steps, plan.map_err(|error| steps.explain_error(error))?, place)
        };
        // If the pages show no damage that explains a wrong checksum, any record may be changed.
        let wrong_checksum = match report.is_whole() {
            true => input
                .checksum_damage_given(is_checksum_right, progress)?
                .filter(|it| it.code == Code::Digest),
            false => None,
        };
        let (file, saved, report) = match &from_wal {
            None => {
                let mut saved = Saved::with_log(saved, log, &report, options, progress)?;
                let earlier = input.salvage_record();
                record_gaps(&mut saved, &report, earlier, wrong_checksum.is_some(), limits)?;
                (file, saved, report)
            }
            Some(WalRepair::RebuiltFromWalAlone { db, replay }) => {
                drop((saved, file));
                let (file, saved, whole) = instead(db.bytes())?;
                db.check()?;
                (file, Saved::replayed(saved, replay), report.replaced_by(&whole))
            }
            // The filled db already records any gaps that remain.
            Some(WalRepair::GapsFilledFromWal(filled)) => {
                drop((saved, file));
                let (file, saved, whole) = instead(filled.db.bytes())?;
                filled.db.check()?;
                (file, Saved::filled(saved, filled), report.replaced_by(&whole))
            }
        };
        if let Some((_, raft)) = &files {
            // A WAL that could not be read, or has changed, may only look short or damaged.
            raft.check()?;
        }
        let is_replay_doubtful = match &from_wal {
            Some(WalRepair::GapsFilledFromWal(it)) => !it.merge_report.missing_data.is_empty(),
            _ => saved.named.is_some(),
        };
        let doubtfully_put_keys = match (&files, saved.log.after_index) {
            (Some((_, raft)), Some(start)) if is_replay_doubtful => {
                let replayed = start + 1..=start.saturating_add(saved.log.entries_replayed);
                let entries = raft.as_log().effective();
                keys_possibly_put(entries.iter().filter(|it| replayed.contains(&it.entry.index)))
            }
            _ => BTreeSet::new(),
        };
        let looks_complete = files.is_some()
            && input.unpacked().is_none_or(|unpacked| !unpacked.checked.has_loss)
            && from_wal.is_none()
            && report.is_whole()
            && saved.log.not_applied.is_none();
        let mut judged = Judged::new(&saved, report, doubtfully_put_keys, options, progress)?;
        if let Some(WalRepair::GapsFilledFromWal(filled)) = &from_wal {
            judged.add_doubts(filled, options, progress)?;
        }
        judged.findings.extend(wrong_checksum.cloned());
        if looks_complete {
            judged.findings.extend(losses_shown_by_wal(&input.located().path, &reading, progress)?);
        }
        if let Some(checked) = input.unpacked().map(|unpacked| &unpacked.checked) {
            let severity = if checked.has_loss { Severity::Damage } else { Severity::Warning };
            judged
                .findings
                .extend(checked.findings.iter().map(|one| Finding { severity, ..one.clone() }));
        }
        fail_if_memory_ran_out()?;
        let mut output = place.output(destination, options.dry_run);
        let planned = place.planned(destination, judged.bytes);
        let (log, committed) = (saved.log.clone(), saved.committed);
        let made = match place {
            Place::File(..) => {
                let db = Db::from_bytes(saved.source.bytes(), limits)?;
                let mut standing =
                    Standing::of_db(db, input.raft_identity(&reading).map(|it| it.member))?;
                // A salvage does not keep this mark.
                standing.add_if(input.is_redacted(), Flaw::Redacted);
                let (made, kept) =
                    Replacement::new(Some(standing), &reading)
                        .write(&output, progress, || self.publish(file, saved, planned))?;
                output.kept_backup = kept;
                made
            }
            Place::DataDirs(plan, options) => self.restore(plan, options, &saved, planned)?,
        };
        Ok(Salvaged::new(output, judged, log, committed, made))
    }

    /// Saves the readable records, and tells whether the checksum of a snapshot is right.
    ///
    /// The checksum decides whether zeros are data, but takes as long as the rest. So the records
    /// are saved meanwhile with the outcome that the pages suggest, and again if that was wrong.
    fn save_while_hashing<'s>(
        &self,
        steps: &SalvageContext<'s>,
        place: &Place,
    ) -> Result<(Draft<'s>, Option<bool>), Error> {
        let save = |is_checksum_right: &dyn Fn(&Survey<'_>) -> Option<bool>| -> Result<_, Error> {
            let PlannedSalvage { plan, plan_options, wal_alignment } =
                steps.scan_pages_and_plan(self.options.include_freed, is_checksum_right)?;
            let (file, saved, report) = self.save(steps, plan, place)?;
            Ok(Draft { file, saved, report, plan_options, wal_alignment })
        };
        let predict = |survey: &Survey<'_>| steps.stored_checksum().map(|_| survey.looks_intact());

        let (mut is_checksum_right, mut draft) = (None, None);
        parallel::beside(&mut || is_checksum_right = steps.is_checksum_right(), &mut || {
            draft = Some(save(&predict))
        });

        // A wrong draft is removed first, so that two files never need space at once.
        let zeros = steps.classify_zeros(is_checksum_right);
        let draft = draft.transpose()?.filter(|draft| draft.plan_options.zeros == zeros);
        Ok((draft.map_or_else(|| save(&|_| is_checksum_right), Ok)?, is_checksum_right))
    }

    /// Writes what `plan` saves to a new file, and opens that for reading.
    fn save(
        &self,
        steps: &SalvageContext<'_>,
        plan: Plan<'_>,
        place: &Place,
    ) -> Result<(DbFile, Source, Report), Error> {
        let Self { destination, options, .. } = *self;
        if !options.dry_run {
            place.planned(destination, plan.size_bytes()).check()?;
        }
        let file = DbFile::create(place, destination, options, plan.size_bytes())?;
        let report = self.write(steps, plan, &file)?;
        let saved = file.read_back(destination, options.access)?;
        Ok((file, saved, report))
    }

    fn write(
        &self,
        steps: &SalvageContext<'_>,
        plan: Plan<'_>,
        file: &DbFile,
    ) -> Result<Report, Error> {
        let (txid, bytes) = (plan.txid(), plan.size_bytes());
        let bulk = Bulk::new(file.handle(), bytes);
        let bulk = bulk.map_err(IoError::at("write", self.destination.path()))?;
        let written = plan.write(bulk, self.progress).and_then(|(unsealed, report)| {
            let (bulk, _) = unsealed.seal(txid)?;
            Ok((bulk, report))
        });
        let (bulk, report) = written.map_err(|error| steps.explain_error(error))?;
        bulk.finish().map_err(IoError::at("write", self.destination.path()))?;
        self.input.check()?;
        Ok(report)
    }

    /// Publishes the db file under its final name.
    fn publish(&self, file: DbFile, saved: Saved, planned: Planned) -> Result<Made, Error> {
        let Saved { source, patches, .. } = saved;
        // Close the view of the file before changing the file.
        drop(source);
        if let Some(stage) = file.finish(&patches)? {
            self.input.check()?;
            stage.commit()?;
        }
        Ok(Made { kind: "db", planned, ..Made::default() })
    }

    /// Creates the data dirs of a new cluster from the saved db.
    fn restore(
        &self,
        plan: &restore::Plan,
        options: &restore::Options,
        saved: &Saved,
        planned: Planned,
    ) -> Result<Made, Error> {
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
        let handover = ClusterStartupAdvisor::new(
            self.input,
            &reading,
            &store,
            plan,
            options,
            &KnownInputFacts::default(),
        )?;
        let prepared = Prepared::new(plan, store.db(), self.progress).map_err(restore_error)?;
        let plan = prepared.plan();
        let outcome = if self.options.dry_run {
            prepared.outcome(self.progress)?
        } else {
            let written = prepared.write(self.progress)?;
            self.input.check()?;
            written.publish(self.progress)?
        };
        let (mut findings, restored) =
            (handover.warnings(plan, &outcome)?, handover.data_dirs(plan, &outcome));
        findings.extend(separate_wal_dir_warning(reading.wal_dir.as_deref(), &restored));
        Ok(Made {
            kind: "data-dir",
            cluster_id: Some(plan.cluster.id),
            restored,
            old_cluster: handover.old_initial_cluster,
            revisions: Some((outcome.revision, outcome.compact_revision)),
            planned: Planned::new(outcome.files, planned.space),
            findings,
        })
    }
}
