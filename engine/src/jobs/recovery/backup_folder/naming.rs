//! Names the backup to use, for a job that reads no backup that its caller did not choose.

use std::{
    cell::LazyCell,
    path::{Path, PathBuf},
};

use super::{BackupFolder, NAMED, Preference};
use crate::{
    base::finding::{counted, listed},
    base::progress::Progress,
    error::{Cause, Error, ErrorKind, Hint},
    input::datadir::{self, Nearby},
    input::member::{Options, SiblingRole},
    input::shelf::Suspect,
    jobs::verify::{self, verify},
};

/// Adds the newest intact backup to the error for a folder. If other data there may be newer, it recommends a recovery instead.
///
/// `doubted` returns the paths that a recovery from the folder cannot account for, or `None` if that finds no state.
pub(in crate::jobs::recovery) fn with_newest(
    error: Error,
    reading: &Options,
    progress: &dyn Progress,
    doubted: impl FnOnce(&Path) -> Option<Vec<PathBuf>>,
) -> Error {
    let Cause::Locate(datadir::Error::NoDatabase { path, nearby }) = error.cause() else {
        return error;
    };
    let is_hopeless = nearby.cut_short && nearby.found.is_empty();
    let Some(mut folder) =
        (!is_hopeless).then(|| BackupFolder::list(path, &error, reading, progress)).flatten()
    else {
        return error;
    };
    folder.read_all(progress);
    let newest = folder.newest(progress, doubted);
    if let Err(interrupted) = progress.go_on() {
        return interrupted.into();
    }
    let has_rivals = matches!(newest, Ok((None, _)));
    let judged = Some(newest.unwrap_or_else(|phrase| (None, phrase)));
    let nearby = Box::new(Nearby { judged, ..Nearby::clone(nearby) });
    let error = Error::from(datadir::Error::NoDatabase { path: path.clone(), nearby });
    if has_rivals { error.hint(Hint::RecoverFolder) } else { error }
}

impl BackupFolder {
    /// A phrase about the backups, with the one to use unless it has rivals. The error is the phrase if none can be chosen.
    fn newest(
        &self,
        progress: &dyn Progress,
        doubted: impl FnOnce(&Path) -> Option<Vec<PathBuf>>,
    ) -> Result<(Option<PathBuf>, String), String> {
        let options = verify::Options { reading: self.options.clone(), against_log: false };
        let check = |path: &Path| {
            let shown = path.display();
            let found = match verify(path, &options, progress) {
                _ if Suspect::of(path) == Some(Suspect::Corrupt) => None,
                Ok(verified) if verified.answer.has_sound_data() => {
                    Some(format!("the newest intact one is {shown}"))
                }
                Err(error)
                    if error.kind() == ErrorKind::Cannot
                        && self
                            .entries
                            .iter()
                            .any(|it| it.path == path && it.is_inaccessible_backup()) =>
                {
                    Some(format!(
                        "the newest one is {shown}, which was not verified ({})",
                        error.cause()
                    ))
                }
                _ => None,
            };
            (found.is_some(), found.map(|words| (path.to_owned(), words)))
        };
        let (timeline, at, found) = self
            .choose((&[], Preference::Present), progress, check)
            .map_err(|error| error.cause().to_string())?;
        let siblings = self.siblings(&timeline, at);
        let (mut unusable, mut rivals) = (Vec::new(), Vec::from_iter(self.archives()));
        // Only their records show whether backups without an order have one history.
        let doubted = LazyCell::new(|| doubted(&self.path));
        for sibling in siblings.iter().rev() {
            let path = &sibling.entry.path;
            match sibling.role {
                SiblingRole::Unusable(_) => unusable.push(path.display()),
                SiblingRole::Fall { .. } | SiblingRole::Later
                    if !rivals.iter().any(|it| path.starts_with(it)) =>
                {
                    rivals.push(path.clone())
                }
                SiblingRole::Unordered(_)
                    if doubted.as_ref().is_none_or(|all| all.contains(path)) =>
                {
                    rivals.push(path.clone())
                }
                _ => {}
            }
        }
        let contains = format!("it contains {}", counted(self.count() as u64, "backup", "backups"));
        let (path, mut phrase) = match found {
            Some((path, words)) if unusable.is_empty() => {
                (Some(path), format!("{contains}; {words}"))
            }
            Some((path, words)) => (
                Some(path),
                format!("{contains}; {words}; newer, but unusable: {}", listed(unusable, NAMED)),
            ),
            None => (
                None,
                format!(
                    "{contains}, and none is intact: {}",
                    listed(timeline.backups.iter().rev().map(|it| it.path.display()), NAMED)
                ),
            ),
        };
        if !rivals.is_empty() {
            phrase += &format!(
                "; but {} may have other writes",
                listed(rivals.iter().map(|it| it.display()), NAMED)
            );
            return Ok((None, phrase));
        }
        if path.is_some() { Ok((path, phrase)) } else { Err(phrase) }
    }
}
