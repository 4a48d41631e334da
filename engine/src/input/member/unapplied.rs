//! Finds and names the parts of an input that its state may lack.

use std::path::{Path, PathBuf};

use super::{Error, Opened};
use crate::{
    base::collections::SharedSort,
    base::finding::{Code, Finding, Place, listed},
    base::progress::Progress,
    input::archive::{self, Unapplied, Unpacking},
    input::continuous::{Base, Run, pieces},
    input::datadir::{self, Near},
    input::inventory::{Entry, EntryKind, Inventory},
    input::shelf::Link,
};

/// Maximum number of paths in a message.
const NAMED: usize = 3;

impl Opened {
    /// Records `parts`, with one warning for each reason.
    pub(super) fn leave_out(&mut self, parts: Vec<Unapplied>) {
        self.remarks.extend(warnings(&parts));
        self.unapplied.extend(parts);
    }
}

fn warnings(parts: &[Unapplied]) -> Vec<Finding> {
    let mut parts = Vec::from_iter(parts);
    parts.shared_sort_by_key(|part| &part.why);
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
    if is_own(top) {
        return Ok(Vec::new());
    }
    let is_chunk = |path: &Path| path.parent().and_then(Link::of_chunks).is_some();
    let is_other = |path: &Path| !is_own(path) && !is_chunk(path);
    let entries = Inventory::new(unpacking, progress).only(&is_other).below(top);
    progress.go_on()?;
    let entries = match entries {
        Ok(entries) => entries,
        Err(error) => return Ok(vec![unlisted(top, &error)]),
    };
    let part = |entry: Entry| {
        let what = match entry.kind {
            EntryKind::Run => "an archiver run from a continuous archive".to_owned(),
            EntryKind::Member | EntryKind::SetAside => "a member".to_owned(),
            EntryKind::Unread(why) | EntryKind::UnreadCompanion { error: why, .. } => {
                format!("something that cannot be read ({why})")
            }
            _ => "another backup".to_owned(),
        };
        Unapplied::unknown(entry.path, format!("{what} in the same directory (possibly newer)"))
    };
    let has_data = |entry: &Entry| entry.may_hold_data() || Link::of(&entry.path).is_some();
    Ok(entries.into_iter().filter(has_data).map(part).collect())
}

/// The part for a folder that cannot be listed.
pub(super) fn unlisted(dir: &Path, error: &archive::Error) -> Unapplied {
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    Unapplied::unknown(
        dir,
        format!("cannot search the directory for newer deltas or backups ({error})"),
    )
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
    let why = "WAL entries newer than this base snapshot; to apply them, specify the continuous archive directory";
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
    archives.shared_sort();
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
    nearby.judged =
        Some((only, format!("the directory contains a continuous archive in {names}{rest}")));
    error
}
