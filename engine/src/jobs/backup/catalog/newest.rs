//! Names the backup to use if a folder of backups was given as the input.

use std::path::{Path, PathBuf};

use super::{
    Depth, Role, Shelf,
    series::{Known, Series, series},
};
use crate::{
    base::finding::{counted, listed},
    base::progress::Progress,
    error::{Cause, Error, ErrorKind},
    input::datadir::{self, Near, Nearby},
    input::{continuous::runs, member, shelf::Suspect},
    jobs::backup::verify::{self, verify},
};

/// Maximum number of paths of each kind in a message.
const NAMED: usize = 10;

/// Adds the newest intact backup to the error for a folder of backups. The error only names that backup: no job reads a
/// backup that the caller did not choose.
pub(in crate::jobs) fn name_newest(
    error: Error,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Error {
    let Cause::Locate(datadir::Error::NoDatabase { path, nearby }) = error.cause() else {
        return error;
    };
    if nearby.within.is_some() || (nearby.cut_short && nearby.found.is_empty()) {
        return error;
    }
    let reading = &reading.for_file();
    let Ok(Shelf { items, archives, .. }) = Shelf::of(path, Depth::All, reading, progress) else {
        return error;
    };
    let has_member = nearby.found.iter().any(|(_, near)| matches!(near, Near::Member(_)));
    // A data dir has later writes than the backups beside it.
    if items.is_empty() || (has_member && items.iter().any(|item| item.role == Role::DataDir)) {
        return error;
    }
    let mut all = series(items.iter().enumerate(), reading, progress);
    let has_backup = |series: &Series<'_>| series.iter().any(|one| one.item.role == Role::Backup);
    if all.iter().any(has_backup) {
        all.retain(has_backup);
    }
    let mut judged = match all.as_slice() {
        [only] => newest_sound(only, reading, progress),
        several => {
            let newest = several.iter().filter_map(|series| {
                let count = counted(series.len() as u64, "backup", "backups");
                Some(format!("{} ({count})", input(series.first()?).display()))
            });
            let count = several.len();
            (
                None,
                format!(
                    "it contains {count} clusters or series of backups, so choose one, or give the data dirs of all members together; the newest of each: {}",
                    listed(newest, NAMED)
                ),
            )
        }
    };
    for archive in &archives {
        let is_only = archives.len() == 1 && all.len() == 1;
        let is_newest =
            is_only && is_ahead(archive, all.iter().flatten(), reading).unwrap_or(false);
        let how = if is_newest { "goes further" } else { "may be newer, so choose one" };
        let phrase =
            format!("{}; but the continuous archive {} {how}", judged.1, archive.display());
        judged = (is_newest.then(|| archive.clone()), phrase);
    }
    if let Err(interrupted) = progress.go_on() {
        return interrupted.into();
    }
    let nearby = Box::new(Nearby { judged: Some(judged), ..Nearby::clone(nearby) });
    datadir::Error::NoDatabase { path: path.clone(), nearby }.into()
}

/// Whether the newest run of `archive` has a base that is not behind any of the `backups`, and ends after their times.
fn is_ahead<'k>(
    archive: &Path,
    mut backups: impl Iterator<Item = &'k Known<'k>>,
    reading: &member::Options,
) -> Option<bool> {
    let run = runs(archive, &reading.unpacking).ok()?.pop()?;
    let contents = run.contents(&reading.unpacking).ok()?;
    let (base, end) =
        (contents.bases.last()?, run.last_piece(&contents, &reading.unpacking).ok()??.end);
    Some(backups.all(|one| {
        one.time < end.current && one.origin.revision.is_some_and(|it| it <= base.revision)
    }))
}

/// The path that reads a backup whole.
fn input(one: &Known<'_>) -> PathBuf {
    let path = &one.item.file.path;
    one.item.deltas().last().map_or(path, |delta| &delta.path).clone()
}

/// Verifies the backups of `series` until one is sound, and returns it with a phrase.
fn newest_sound(
    series: &Series<'_>,
    reading: &member::Options,
    progress: &dyn Progress,
) -> (Option<PathBuf>, String) {
    let contains = format!("it contains {}", counted(series.len() as u64, "backup", "backups"));
    let mut unusable = Vec::new();
    for one in series.iter().take_while(|_| !progress.interrupted()) {
        if Suspect::of(&one.item.file.path) == Some(Suspect::Corrupt) {
            unusable.push(one.item.file.path.display().to_string());
            continue;
        }
        let options = verify::Options { reading: one.item.reading(reading), against_log: false };
        let path = input(one);
        let shown = path.display();
        let found = match verify(&one.item.file.path, &options, progress) {
            Ok(verified) if verified.answer.has_sound_data() => {
                format!("the newest intact one is {shown}")
            }
            Err(error) if error.kind() == ErrorKind::Cannot && one.item.role == Role::Backup => {
                format!("the newest one is {shown}, which was not verified ({})", error.cause())
            }
            _ => {
                unusable.push(one.item.file.path.display().to_string());
                continue;
            }
        };
        let newer = if unusable.is_empty() {
            String::new()
        } else {
            format!("; newer, but unusable: {}", listed(&unusable, NAMED))
        };
        let highest = series
            .iter()
            .filter(|other| other.time < one.time)
            .max_by_key(|other| other.origin.revision);
        return match highest.filter(|other| {
            one.origin.revision.is_some() && other.origin.revision > one.origin.revision
        }) {
            Some(other) => {
                let other = input(other).display().to_string();
                (
                    None,
                    format!(
                        "{contains}; by their times, {found}, but {other} has a higher revision, so choose one{newer}"
                    ),
                )
            }
            None => (Some(path), format!("{contains}; {found}{newer}")),
        };
    }
    (None, format!("{contains}, and none is intact: {}", listed(&unusable, NAMED)))
}
