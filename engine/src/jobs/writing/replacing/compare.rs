//! Compares a new backup with the one whose name it takes.

use std::{
    iter,
    path::{Path, PathBuf},
};

use serde::Serialize;

use super::{
    Flaw, OutputKind, Standing,
    keep::OldBackup,
    kinds::{Content, ExistingFile, is_forbidden, may_be_backup},
    publish::{Examined, examine},
    require_replaceable,
};
use crate::{
    base::{
        ids::MemberId,
        os::SystemFault,
        progress::{CancellationOnly, Progress, Step},
        staging::{FileStamp, Refusal, Stage, TargetError, lock_directory, parent},
    },
    error::Error,
    input::{
        archive::{Recipients, is_encrypted},
        member,
        shelf::{RetentionCandidate, has_cluster_revision_dropped, node_files_path_of},
    },
    jobs::{Input, Output, reading::json},
};

/// The number of symbolic links that Linux follows in one path.
const MAX_LINKS: usize = 40;

/// The backup that had the output's name before, and is better than the new one in some way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct KeptBackup {
    /// Its new path. Its certificate bundle, if it has one, is named after this path.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// Its revision, or `None` if that cannot be read.
    pub revision: Option<i64>,
    /// Why it was kept.
    pub reason: KeepReason,
    /// The reason as a sentence for users.
    #[serde(skip)]
    pub explanation: String,
}

/// Why a backup was kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum KeepReason {
    /// The new backup has a lower revision, which nobody asked for.
    RevisionDropped,
    /// The caller asked for a lower revision. This needs no warning.
    EarlierRevision,
    /// The revision of the old backup cannot be read.
    UnknownRevision,
    /// The new backup contains a CORRUPT alarm that is or may be about its own member.
    Corrupt,
    /// A quorum contradicts the member of the new backup.
    Diverged,
    /// The new backup is a salvage that lacks data.
    PartialSalvage,
    /// Elements were removed from a page of the new backup.
    Repaired,
    /// The old backup has a certificate and configuration bundle, and the new backup has none.
    CertificateBundle,
    /// The output is a symbolic link that was pointed at the old backup after that was written.
    Linked,
}

/// What it means if a new backup has a lower revision than the old one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LowerRevision {
    /// Nothing explains the lower revision.
    Unexpected,
    /// The caller chose the revision.
    Chosen,
    /// Members lag behind each other, which explains a small drop within a short time.
    MayBeLag,
    /// The member may be behind or wrong, so another one should be asked. The text says why, and
    /// which one.
    Refused(String),
}

/// A backup that is about to be written.
pub(crate) struct Replacement<'r> {
    /// `None` if its data is too damaged to tell. The job's verification then reports that.
    pub standing: Option<Standing>,
    pub lower_revision: LowerRevision,
    /// The revision of the file, if it is raised above that of the data.
    pub bumped_revision: Option<i64>,
    /// Whether the job writes a certificate and configuration bundle beside it.
    pub has_bundle: bool,
    /// Who can decrypt it, or `None` if it is not encrypted. Their passphrase may open the old
    /// file.
    pub recipients: Option<&'r Recipients>,
    /// The file that had the output's name when the job began. Lag excuses no drop from any other.
    pub file_at_start: Option<FileStamp>,
    input: Option<&'r Input>,
    reading: &'r member::Options,
    /// How the old file is kept, for the versions of that file and its bundle that were examined.
    decision: Option<Examined<Option<KeptBackup>, 2>>,
}

impl<'r> Replacement<'r> {
    /// Describes a new backup by its `standing`. `reading` has the keys that may open the old file.
    pub fn new(standing: Option<Standing>, reading: &'r member::Options) -> Self {
        let is_chosen = reading.moment.is_some() || reading.to.is_some();
        Self {
            standing,
            lower_revision: if is_chosen {
                LowerRevision::Chosen
            } else {
                LowerRevision::Unexpected
            },
            bumped_revision: None,
            has_bundle: false,
            recipients: None,
            file_at_start: None,
            input: None,
            reading,
            decision: None,
        }
    }

    /// Describes a new backup of `input`, which was opened with `reading`. `member` is the sender
    /// of an input that has no ids of its own.
    pub fn of(input: &'r Input, member: Option<MemberId>, reading: &'r member::Options) -> Self {
        let member = member.or_else(|| Some(input.raft_identity(reading)?.member));
        Self { input: Some(input), ..Self::new(Standing::of(input, member).ok(), reading) }
    }

    /// Fails if this backup must not replace the file at `output`. Call this before the backup is
    /// written, so that a refusal comes early.
    pub fn check(&mut self, output: &Output, progress: &dyn Progress) -> Result<(), Error> {
        if let Some(file) = &output.file {
            self.decision = Some(self.current_decision(file, &output.path, progress)?);
        }
        Ok(())
    }

    /// Gives the backup in `stage` the name of `output`, and notes there what became of the old
    /// file. A dry run, a stream and an object have no `stage`. If the old backup must be kept, it
    /// gets a second name first, so no crash can leave either name without a backup.
    ///
    /// `write_bundle` is called before another run can replace the new backup.
    pub fn publish(
        mut self,
        stage: Option<Stage>,
        output: &mut Output,
        progress: &dyn Progress,
        write_bundle: impl FnOnce(),
    ) -> Result<(), Error> {
        let Some(stage) = stage else {
            self.check(output, progress)?;
            output.kept_backup = self.decision.and_then(|decision| decision.verdict);
            write_bundle();
            return Ok(());
        };
        let stage = stage.finish()?;
        let (file, bundle) = (&stage.target().to_owned(), &node_files_path_of(&output.path));
        // The job's verification has checked the pages by now.
        self.look_for_repair(progress);

        progress.step(Step::Rename, file);
        let _lock = lock_directory(parent(file), progress)?;
        let Examined { stamps: [stamp, _], verdict: kept } =
            self.current_decision(file, &output.path, progress)?;
        output.note_replaced(stamp.is_some());

        let commit = || {
            stage.commit_over(stamp)?;
            self.standing.iter().for_each(|standing| standing.mark(file));
            write_bundle();
            Ok(())
        };
        match &kept {
            Some(kept) => OldBackup::at(file, bundle).keep_as(&kept.path, commit)?,
            None => commit()?,
        }
        output.kept_backup = kept;
        Ok(())
    }

    /// Decides about the `file` that the path `given` leads to. An earlier decision stands as long
    /// as that file and its bundle are the same.
    fn current_decision(
        &mut self,
        file: &Path,
        given: &Path,
        progress: &dyn Progress,
    ) -> Result<Examined<Option<KeptBackup>, 2>, Error> {
        let bundle = node_files_path_of(given);
        let files = [file, &bundle];
        if let Some(earlier) = self.decision.take()
            && earlier.stamps == files.map(FileStamp::of)
        {
            return Ok(earlier);
        }
        examine(files, || {
            // A link was followed because it led to no backup, but now it does.
            if file.file_name() != given.file_name() && may_be_backup(file) {
                let (path, reason) = (file.to_owned(), Refusal::Changed);
                return Err(TargetError::Refused { path, reason }.into());
            }
            require_replaceable(file, OutputKind::Backup)?;
            self.decide(file, given, &OldBackup::at(file, &bundle), progress)
        })
    }

    /// Adds [`Flaw::Repaired`] if the input has it. This checks all pages, unless a verification
    /// has done so.
    fn look_for_repair(&mut self, progress: &dyn Progress) {
        if let Some((standing, input)) = self.standing.as_mut().zip(self.input) {
            standing.add_if(input.is_repaired(progress), Flaw::Repaired);
        }
    }

    /// Returns how the existing `file` is kept, or `None` if it is simply replaced. Fails if it
    /// must not be replaced at all.
    fn decide(
        &mut self,
        file: &Path,
        given: &Path,
        backup: &OldBackup<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<KeptBackup>, Error> {
        let existing = ExistingFile::read(file);
        if existing.is_err() && is_forbidden(file) {
            // Only the link is replaced, so the file that it leads to needs no second name.
            let is_at_risk = !file.is_symlink() || backup.has_bundle();
            return Ok(is_at_risk.then(|| KeptBackup {
                path: backup.unused_kept_path(None),
                revision: None,
                reason: KeepReason::UnknownRevision,
                explanation:
                    "this user cannot read the existing file, so it may be a better backup"
                        .to_owned(),
            }));
        }
        let existing = existing?.filter(|it| it.content == Content::Backup);
        let Some(existing) = existing else { return Ok(None) };
        let refusal =
            |why: String| Error::refusal(why).at(file).with_message_prefix("nothing was written");
        // Whatever copies or shares this file expects it to be unreadable.
        if is_encrypted(&existing.head) && self.recipients.is_none() {
            let why = "the existing backup is encrypted, but the new one would not be: encrypt it too, or choose another name";
            return Err(refusal(why.to_owned()));
        }

        self.look_for_repair(progress);
        let Some(new) = &self.standing else { return Ok(None) };

        let old = self.read_old((file, &existing.head), !new.flaws.is_empty(), progress)?;
        if new.has(Flaw::Redacted) && !old.as_ref().is_some_and(|old| old.has(Flaw::Redacted)) {
            let why = "a redacted copy must not replace a backup or a db: choose another name";
            return Err(refusal(why.to_owned()));
        }

        let worse_data = match &old {
            Some(old) => self.why_worse(new, old, file).map_err(refusal)?,
            None => Some((
                KeepReason::UnknownRevision,
                "the revision of the existing file cannot be read, so it may be a better backup"
                    .to_owned(),
            )),
        };
        let lost_bundle = (backup.has_bundle() && !self.has_bundle).then(|| {
            let why = "the new backup has no certificate and configuration bundle";
            (KeepReason::CertificateBundle, why.to_owned())
        });

        let linked = is_link_to_earlier_file(given, file).then(|| {
            let why = "the output is a link that was pointed at this backup after it was written";
            (KeepReason::Linked, why.to_owned())
        });

        let revision = old.map(|old| old.revision);
        Ok(worse_data.or(lost_bundle).or(linked).map(|(reason, explanation)| KeptBackup {
            path: backup.unused_kept_path(revision),
            revision,
            reason,
            explanation,
        }))
    }

    /// Reads the standing of the existing file, without asking for a passphrase. Returns `None` if
    /// the file is damaged, or its key is missing.
    fn read_old(
        &self,
        file: (&Path, &[u8]),
        with_all_flaws: bool,
        progress: &dyn Progress,
    ) -> Result<Option<Standing>, Error> {
        let mut reading = member::Options::new(self.reading.access);
        reading.unpacking.identities =
            self.reading.unpacking.identities.without_prompt(self.recipients);

        let old = Standing::read(file, with_all_flaws, &reading, &CancellationOnly(progress));
        progress.go_on()?;
        match old {
            Err(error) if SystemFault::of(&error).is_some_and(is_transient) => {
                Err(error.with_message_prefix("the existing backup was not replaced"))
            }
            old => Ok(old.ok()),
        }
    }

    /// Returns why `new` is worse than `old`, which must then be kept under another name. An `Err`
    /// says why `old` must not be replaced at all.
    fn why_worse(
        &self,
        new: &Standing,
        old: &Standing,
        old_file: &Path,
    ) -> Result<Option<(KeepReason, String)>, String> {
        if old.has(Flaw::Redacted) {
            return Ok(None);
        }
        if let Some((reason, why)) =
            new.flaws.iter().filter(|flaw| !old.has(**flaw)).find_map(|flaw| keep_reason_for(*flaw))
        {
            return Ok(Some((reason, why.to_owned())));
        }

        let (from, to) = (old.revision, new.revision);
        if to >= from || self.bumped_revision == Some(from) {
            return Ok(None);
        }
        Ok(match &self.lower_revision {
            LowerRevision::Refused(why) => {
                return Err(format!("the existing file has a later revision than {to}, and {why}"));
            }
            LowerRevision::Chosen => Some((
                KeepReason::EarlierRevision,
                format!("revision {to} is earlier than revision {from} of the existing file"),
            )),
            LowerRevision::MayBeLag if FileStamp::of(old_file) != self.file_at_start => Some((
                KeepReason::RevisionDropped,
                format!(
                    "a backup of revision {from} took this name while the earlier revision {to} was being saved"
                ),
            )),
            LowerRevision::MayBeLag if is_explained_by_lag(old, new) => None,
            LowerRevision::MayBeLag | LowerRevision::Unexpected => Some((
                KeepReason::RevisionDropped,
                format!(
                    "the revision went backwards from {from} to {to}: the cluster was emptied or restored, or this is a different cluster or an earlier state"
                ),
            )),
        })
    }
}

/// Whether the output `given` is followed to `file`, and a link on the way is not older than that
/// file. A link like `etcd.db -> 2027-01-07/etcd.db` is made after its backup, whereas a link that
/// redirects the output to another disk is older than every backup that was written through it.
fn is_link_to_earlier_file(given: &Path, file: &Path) -> bool {
    let modified = |path: &Path| path.symlink_metadata().and_then(|it| it.modified()).ok();
    let next = |link: &PathBuf| Some(parent(link).join(link.read_link().ok()?));
    let way = iter::successors(Some(given.to_owned()), next).take(MAX_LINKS);
    !file.is_symlink()
        && way.filter(|path| path.is_symlink()).any(|link| modified(&link) >= modified(file))
}

/// Whether the next run may be able to read the old file in spite of `fault`. A lack of room to
/// unpack it does not count, because failing on that would stop every later backup.
fn is_transient(fault: SystemFault) -> bool {
    !matches!(fault, SystemFault::NoSpace | SystemFault::PlaintextTooLarge)
}

/// Returns the reason and the explanation for keeping an old backup that lacks this `flaw`. A
/// redacted copy has none, because it is refused earlier.
fn keep_reason_for(flaw: Flaw) -> Option<(KeepReason, &'static str)> {
    Some(match flaw {
        Flaw::Redacted => return None,
        Flaw::Corrupt => {
            (KeepReason::Corrupt, "the new backup is from a member with a CORRUPT alarm")
        }
        Flaw::CorruptAlarm => (
            KeepReason::Corrupt,
            "the new backup contains a CORRUPT alarm, and may be from the affected member",
        ),
        Flaw::Diverged => {
            (KeepReason::Diverged, "the new backup is from a member that a quorum contradicts")
        }
        Flaw::PartialSalvage => {
            (KeepReason::PartialSalvage, "the new file was salvaged, and may lack data")
        }
        Flaw::Repaired => (KeepReason::Repaired, "a repair has removed data from the new backup"),
    })
}

/// Whether the lower revision of `new` may only come from a member that lags. This uses the same
/// rule as pruning, but an empty store is never lag.
fn is_explained_by_lag(old: &Standing, new: &Standing) -> bool {
    let candidate = |backup: &Standing| RetentionCandidate {
        // A wrong clock must not hide the drop.
        time_by_writer_clock: backup.created.min(new.created),
        taken_at: None,
        stored_at: backup.created,
        revision: Some(backup.revision),
        member: backup.member,
        exemption_reason: None,
        has_node_files: false,
        was_just_saved: false,
    };
    let is_emptied = new.revision <= 1;
    !is_emptied && !has_cluster_revision_dropped(&candidate(old), &candidate(new))
}
