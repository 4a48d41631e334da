//! Finds and names the parts of an input that its state may lack.

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
};

use super::{Error, Opened};
use crate::{
    base::finding::{Code, Finding, Place, listed},
    base::progress::Progress,
    input::archive::{Holds, Unapplied, Unpacking, is_local},
    input::continuous::{Base, Run, pieces},
    input::datadir::{self, Near, is_member},
    input::shelf::{Link, Promise},
};

/// Maximum number of paths in a message.
const NAMED: usize = 3;
/// Maximum number of subfolders to search.
const FOLDERS: usize = 1000;

impl Opened {
    /// Records `parts`, with one warning for each reason.
    pub(super) fn leave_out(&mut self, parts: Vec<Unapplied>) {
        self.remarks.extend(warnings(&parts));
        self.unapplied.extend(parts);
    }
}

fn warnings(parts: &[Unapplied]) -> Vec<Finding> {
    let mut parts = Vec::from_iter(parts);
    parts.sort_by_key(|part| &part.why);
    let warning = |same: &[&Unapplied]| {
        let paths = listed(same.iter().rev().map(|part| part.path.display()), NAMED);
        let message = format!("not applied: {paths}: {}", same.first()?.why);
        Some(Finding::warning(Code::PartLeftOut, Place::File, message))
    };
    parts.chunk_by(|one, next| one.why == next.why).filter_map(warning).collect()
}

/// The backups and members in the folder `top` that do not belong to the backup that was read.
pub(super) fn within(
    top: &Path,
    is_own: impl Fn(&Path) -> bool,
    unpacking: &Unpacking,
    progress: &dyn Progress,
) -> Result<Vec<Unapplied>, Error> {
    let (mut parts, mut pending) = (Vec::new(), VecDeque::from([top.to_owned()]));
    let other = |path, what: &str| {
        Unapplied::unknown(path, format!("{what} in the same folder, which may be newer"))
    };
    for searched in 0.. {
        progress.go_on()?;
        let Some(dir) = pending.pop_front() else { break };
        if is_own(&dir) || Link::of_chunks(&dir).is_some() || dir.ends_with("lost+found") {
            continue;
        } else if Run::format_of(&dir).is_some() && dir != top {
            parts.push(other(dir, "a run of a continuous archive"));
            continue;
        } else if is_local(&dir) && is_member(&dir) {
            parts.push(other(dir, "a member"));
            continue;
        }
        let Some(Ok(folder)) = (searched < FOLDERS).then(|| unpacking.folder(&dir, true)) else {
            parts.push(Unapplied::unknown(dir, "a folder that could not be searched"));
            continue;
        };
        pending.extend(folder.folders);
        let files = folder.files.into_iter().map(|file| file.path).chain(folder.others);
        let backups =
            files.filter(|path| !is_own(path) && may_be_backup(path, unpacking, progress));
        parts.extend(backups.map(|path| other(path, "another backup")));
    }
    Ok(parts)
}

fn may_be_backup(path: &Path, unpacking: &Unpacking, progress: &dyn Progress) -> bool {
    match Promise::of(path) {
        _ if Link::of(path).is_some() => true,
        Promise::Backup => true,
        Promise::Other => false,
        Promise::Possible => match unpacking.holds(path, progress) {
            Ok(holds) => !matches!(holds, Holds::Unknown | Holds::Other | Holds::Blank),
            Err(error) => !error.is_gone(),
        },
    }
}

/// If the file at `path` is a base of a continuous archive: the folders beside it that have later entries.
pub(super) fn after_base(path: &Path, unpacking: &Unpacking) -> Vec<Unapplied> {
    let Some((base, run)) = Base::parse(path).zip(path.parent()) else { return Vec::new() };
    let has_later = |folder: &PathBuf| {
        Run::parse_folder(folder).is_some()
            && !pieces(folder, unpacking)
                .is_ok_and(|all| all.iter().all(|piece| piece.end.index <= base.index))
    };
    let folders = unpacking.folder(run, true).map_or_else(
        |_| vec![run.to_owned()],
        |it| it.folders.into_iter().filter(has_later).collect(),
    );
    let why = "the entries after this base: to apply them, give the folder of the archive";
    folders.into_iter().map(|folder| Unapplied::unknown(folder, why)).collect()
}

/// Whether files beside `path` may continue it, so that its manifest alone is no answer.
pub(crate) fn may_be_continued(path: &Path) -> bool {
    Base::parse(path).is_some() || Link::of(path).is_some()
}

/// Makes the error for a folder name the continuous archives in it. Otherwise it would recommend a base, or an older backup.
pub(super) fn name_archives(mut error: Error) -> Error {
    let Error::Locate(datadir::Error::NoDatabase { nearby, .. }) = &mut error else { return error };
    let archive_of = |path: &Path| {
        Some(path.ancestors().find(|dir| Run::format_of(dir).is_some())?.parent()?.to_owned())
    };
    let mut archives = Vec::from_iter(nearby.found.iter().filter_map(|(path, _)| archive_of(path)));
    archives.sort();
    archives.dedup();
    if archives.is_empty() {
        return error;
    }
    nearby.found.retain(|(path, _)| archive_of(path).is_none());
    let names = listed(archives.iter().map(|path| path.display()), NAMED);
    let rest = if nearby.is_empty() { String::new() } else { format!("; {nearby}") };
    let is_rival =
        |(_, near): &(PathBuf, Near)| !matches!(near, Near::Foreign(file) if !file.is_opened());
    let only = archives.pop().filter(|_| archives.is_empty() && !nearby.found.iter().any(is_rival));
    nearby.judged = Some((only, format!("it contains a continuous archive in {names}{rest}")));
    error
}
