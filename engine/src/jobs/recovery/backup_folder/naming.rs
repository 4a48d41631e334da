//! Recommends a backup in the error of a job that was given a folder, but never chooses a backup
//! itself.

use std::{
    cell::{LazyCell, RefCell},
    path::{Path, PathBuf},
};

use super::{BackupChoice, BackupFolder, Preference, sentences::MAX_NAMED_PATHS};
use crate::{
    base::finding::{Code, comma_list_up_to, counted},
    base::progress::Progress,
    error::{Cause, Error, ErrorKind, Hint},
    input::archive::Holds,
    input::datadir::{self, Nearby},
    input::member::Options,
    input::shelf::Suspect,
    jobs::verify::{self, verify},
    jobs::{ask, recovery::restore::corrupt_alarm},
    recovery::ledger::{UnchosenBackupFile, WhyNotChosen},
};

/// What an error says about the backups of a folder.
struct Recommendation {
    /// The backup to use, if one can be recommended.
    backup: Option<PathBuf>,
    phrase: String,
    /// Whether other data in the folder may have writes that the newest backup lacks.
    may_lack_writes: bool,
}

/// If `error` says that the user gave a folder where a db or a data dir is needed, adds the newest
/// intact backup in it to that error as a suggestion. If other data there may be newer
/// (`may_lack_writes`), the error recommends a recovery instead.
///
/// `unaccounted_paths` runs a trial recovery from the folder. It returns the paths whose writes the
/// result may lack, or `None` if it fails.
pub(in crate::jobs::recovery) fn with_newest_backup(
    error: Error,
    reading: &Options,
    progress: &dyn Progress,
    unaccounted_paths: impl FnOnce(&Path) -> Option<Vec<PathBuf>>,
) -> Error {
    let Cause::Locate(datadir::Error::NoDatabase { path, nearby }) = error.cause() else {
        return error;
    };
    // The quick search for the error has reached its limit and found nothing. Such a folder is too
    // large to list just for a hint.
    if nearby.cut_short && nearby.found.is_empty() {
        return error;
    }

    let is_redacted =
        |path: &Path| reading.unpacking.holds(path, progress).is_ok_and(|it| it == Holds::Redacted);
    let Recommendation { backup, phrase, may_lack_writes } =
        if let Some(mut folder) = BackupFolder::after_error(path, &error, reading, progress) {
            folder.read_unknown_revisions(progress);
            folder.recommend_backup(progress, unaccounted_paths)
        } else if let Some(copy) = nearby.meant().filter(|path| is_redacted(path)) {
            let phrase = format!("{} is a redacted copy, not a backup", copy.display());
            Recommendation { backup: None, phrase, may_lack_writes: false }
        } else {
            return error;
        };
    if let Err(interrupted) = progress.go_on() {
        return interrupted.into();
    }

    let nearby =
        Box::new(Nearby { backup_recommendation: Some((backup, phrase)), ..Nearby::clone(nearby) });
    let error = Error::from(datadir::Error::NoDatabase { path: path.clone(), nearby });
    if may_lack_writes { error.hint(Hint::RecoverFolder) } else { error }
}

impl BackupFolder {
    /// Finds the backup that an error message can recommend to a user who gave this folder to a
    /// command that needs one file. It verifies the backups from the newest on, and takes the first
    /// usable one. The phrase also names newer backups that are unusable.
    ///
    /// No backup is recommended if another file in the folder may have writes that the chosen one
    /// lacks. `unaccounted_paths` finds such files by comparing their records, which is slow, so it
    /// is called only if needed.
    fn recommend_backup(
        &self,
        progress: &dyn Progress,
        unaccounted_paths: impl FnOnce(&Path) -> Option<Vec<PathBuf>>,
    ) -> Recommendation {
        let salvaged = RefCell::new(Vec::new());
        let describe =
            |path: &Path| self.describe_if_usable(path, &mut salvaged.borrow_mut(), progress);
        let other_inputs = [];
        let chosen = self.choose_backup(
            &other_inputs,
            Preference::Present,
            progress,
            describe,
            Option::is_some,
        );
        let BackupChoice { timeline, position, attempt: description } = match chosen {
            Ok(chosen) => chosen,
            Err(error) => {
                let phrase = error.cause().to_string();
                return Recommendation { backup: None, phrase, may_lack_writes: false };
            }
        };

        let siblings = self.siblings_of(&timeline, position);
        let count = counted(self.backup_count() as u64, "backup", "backups");
        let mut phrase = format!("it contains {count}");
        if let Some(description) = &description {
            phrase += &format!(", and {description}");
            let unusable =
                siblings.iter().filter(|it| matches!(it.why_not_chosen, WhyNotChosen::Unusable(_)));
            let paths = Vec::from_iter(unusable.rev().map(|it| it.entry.path.display()));
            if !paths.is_empty() {
                phrase +=
                    &format!(". Newer, but unusable: {}", comma_list_up_to(paths, MAX_NAMED_PATHS));
            }
        } else {
            let paths = timeline.backups.iter().rev().map(|backup| backup.path.display());
            phrase +=
                &format!(", and none is intact: {}", comma_list_up_to(paths, MAX_NAMED_PATHS));
        }

        let mut other_writes = salvaged.into_inner();
        other_writes.extend(self.paths_with_other_writes(&siblings, unaccounted_paths));
        if !other_writes.is_empty() {
            let paths =
                comma_list_up_to(other_writes.iter().map(|path| path.display()), MAX_NAMED_PATHS);
            phrase += &format!(". However, {paths} may contain different writes");
            return Recommendation { backup: None, phrase, may_lack_writes: true };
        }
        let backup = description.map(|_| timeline.backups[position].path.clone());
        Recommendation { backup, phrase, may_lack_writes: false }
    }

    /// Verifies the backup at `path`, and returns a phrase that recommends it. Returns `None` if it
    /// is damaged. A backup that only lacks its key or a permission is not damaged. A salvaged file
    /// with gaps is added to `salvaged`.
    fn describe_if_usable(
        &self,
        path: &Path,
        salvaged: &mut Vec<PathBuf>,
        progress: &dyn Progress,
    ) -> Option<String> {
        if Suspect::of(path).is_some_and(Suspect::is_damage) {
            return None;
        }
        let mut options = verify::Options { reading: self.options.clone(), against_log: false };
        // The whole backup is verified, whichever moment is recovered.
        options.reading.moment = None;
        let is_inaccessible =
            self.entries.iter().any(|entry| entry.path == path && entry.is_inaccessible_backup());
        let shown = path.display();
        match verify(path, &options, progress) {
            Ok(verified) if verified.answer.has(Code::PartialSalvage) => {
                salvaged.push(path.to_owned());
                None
            }
            Ok(verified) if verified.answer.has(Code::Redacted) => None,
            Ok(verified)
                if verified.answer.has(Code::Alarm) && self.has_corrupt_alarm(path, progress) =>
            {
                None
            }
            Ok(verified) if verified.answer.has_intact_data() => {
                Some(format!("the newest intact one is {shown}"))
            }
            Ok(verified) if verified.answer.has_verified_content() => {
                Some(format!("the newest one is {shown}, which is damaged outside its data"))
            }
            Err(error) if error.kind() == ErrorKind::Cannot && is_inaccessible => Some(format!(
                "the newest one is {shown}, which was not verified ({})",
                error.cause()
            )),
            _ => None,
        }
    }

    fn has_corrupt_alarm(&self, path: &Path, progress: &dyn Progress) -> bool {
        let reading = self.options.file_access_only().accepting_loss();
        let asked = ask(path, &reading, progress, |input| Ok(corrupt_alarm(input).is_some()));
        asked.is_ok_and(|asked| asked.answer)
    }

    /// The paths that may have writes which the chosen backup lacks, newest first. Those are all
    /// continuous archives in this folder, which go on after a backup, and some of the other
    /// backups, the `siblings`.
    ///
    /// `unaccounted_paths` runs a recovery from this folder, and returns the paths whose writes its
    /// result may lack, or `None` if it fails.
    fn paths_with_other_writes(
        &self,
        siblings: &[UnchosenBackupFile],
        unaccounted_paths: impl FnOnce(&Path) -> Option<Vec<PathBuf>>,
    ) -> Vec<PathBuf> {
        // Only their records show whether backups without an order have one history, and comparing
        // them takes long.
        let unaccounted = LazyCell::new(|| unaccounted_paths(&self.path));
        let mut paths = Vec::from_iter(self.archives());
        for UnchosenBackupFile { entry, why_not_chosen } in siblings.iter().rev() {
            let may_have_other_writes = match why_not_chosen {
                // It borders on a drop of the revision, or may be later. It is named unless a
                // folder above it is named already.
                WhyNotChosen::NextToRevisionDrop { .. } | WhyNotChosen::PossiblyNewerThanChosen => {
                    !paths.iter().any(|known| entry.path.starts_with(known))
                }
                WhyNotChosen::LowerRevisionOfUnknownAge(_) => {
                    unaccounted.as_ref().is_none_or(|all| all.contains(&entry.path))
                }
                _ => false,
            };
            if may_have_other_writes {
                paths.push(entry.path.clone());
            }
        }
        paths
    }
}
