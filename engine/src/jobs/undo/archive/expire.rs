//! Carries out `plan::expiry`. Files are only removed after the base that replaces them was
//! verified.

use std::{collections::HashMap, path::PathBuf, time::Duration};

use super::{
    Incident, Removal, kin,
    plan::expiry::{self, Catalog, Cut},
    refusal,
    shared::Archiver,
};
use crate::{
    base::progress::Progress as _,
    error::Error,
    input::continuous::{BaseSnapshot, WalArchiverRun},
    jobs::reading::input::archive_error_at,
};

/// Removes the files that are older than the retention period.
#[derive(Default)]
pub(super) struct Expirer {
    /// For the last run of each earlier history, whether its end stays.
    pinned: HashMap<PathBuf, bool>,
}

impl Expirer {
    /// Removes what no moment within `keep` needs, and returns whether there was anything.
    pub fn expire(
        &mut self,
        archiver: &Archiver<'_>,
        catalog: &Catalog,
        keep: Duration,
    ) -> Result<bool, Error> {
        let shared = archiver.shared();
        let (Some((own_run, _)), Some(noted_clock)) =
            (&shared.turn.stored, shared.turn.noted_clock)
        else {
            return Ok(false);
        };
        // The notes and the time must belong together, and the clock may have stepped since the
        // listing.
        let mut catalog = catalog.to_vec();
        catalog.truncate(
            catalog
                .iter()
                .position(|(run, _)| run.path == own_run.path)
                .map_or(0, |position| position + 1),
        );
        let Some((_, contents)) = catalog.last_mut() else { return Ok(false) };
        contents.steps.clone_from(&shared.turn.steps);
        drop(shared);

        let Some(horizon) =
            expiry::horizon(&catalog, archiver.now().expected_wall(noted_clock), keep)
        else {
            return Ok(false);
        };
        let mut pinned = Vec::new();
        for end in expiry::history_ends(&catalog, &horizon) {
            pinned.extend(self.is_pinned(archiver, &catalog, &end)?.then_some(end));
        }
        let groups = expiry::cuts(&catalog, horizon, &pinned);
        groups
            .iter()
            .try_fold(false, |has_removed, cuts| Ok(remove_expired(archiver, cuts)? || has_removed))
    }

    /// Returns whether the end of a history must stay, because the next history is not known to
    /// have most of its keys and the user has not released it. The result is cached, because it
    /// takes a replay.
    fn is_pinned(
        &mut self,
        archiver: &Archiver<'_>,
        catalog: &Catalog,
        end: &Cut<'_>,
    ) -> Result<bool, Error> {
        let WalArchiverRun { path, timeline_number: history, .. } = end.run;
        if archiver.options.released_histories.contains(history) {
            return Ok(false);
        }
        if let Some(known) = self.pinned.get(path) {
            return Ok(*known);
        }

        let mut later = catalog.iter().skip_while(|(run, _)| run != end.run).skip(1);
        let next = later.find_map(|(run, contents)| Some((run, contents.base_snapshots.first()?)));
        let is_pinned = match end.kept.zip(next) {
            Some((base, next)) => !kin::continues_history(archiver, (end.run, base), next)?,
            None => true,
        };
        if is_pinned {
            let text = format!(
                "the end of timeline {history} is kept until you release it, because some of its keys may be missing from the next timeline: {}",
                path.display()
            );
            archiver.report(Incident::HistoryKept { history: *history }, &text);
        }
        self.pinned.insert(path.clone(), is_pinned);
        Ok(is_pinned)
    }
}

/// Removes the files before `cuts`, after verifying the base of the last cut. Returns whether there
/// were any.
fn remove_expired(archiver: &Archiver<'_>, cuts: &[Cut<'_>]) -> Result<bool, Error> {
    let (dest, mut batches, mut folders) = (&archiver.dest, Vec::new(), Vec::new());
    for cut in cuts {
        // Bases go first: one without its pieces would look like damage.
        batches.extend(cut.bases().into_iter().map(|base| vec![base]));
        for folder in cut.folders() {
            batches.push(cut.pieces(dest.pieces(&folder)?));
            folders.push(folder);
        }
        batches.push(cut.notes());
        folders.push(cut.run.path.clone());
    }
    batches.retain(|files| !files.is_empty());

    if let (Some(Cut { run, kept: Some(base), .. }), [_, ..]) = (cuts.last(), &batches[..]) {
        require_sound(archiver, run, base)?;
    }
    for files in &batches {
        archiver.go_on()?;
        archiver.remove(files, Removal::Expired)?;
    }
    folders.iter().for_each(|folder| dest.remove_if_empty(folder));
    Ok(!batches.is_empty())
}

fn require_sound(
    archiver: &Archiver<'_>,
    run: &WalArchiverRun,
    base: &BaseSnapshot,
) -> Result<(), Error> {
    let path = base.path(run);
    match base.is_sound(run, archiver.dest.unpacking, archiver).map_err(archive_error_at(&path))? {
        true => Ok(()),
        false => Err(refusal(
            &path,
            "this base snapshot is damaged, so all older files are kept until the next base snapshot is older than the retention period",
        )),
    }
}

/// Removes the runs that a deposed writer has begun too late: they follow the writer's own, and
/// have neither a base nor an entry.
pub(super) fn remove_stray_runs(archiver: &Archiver<'_>, catalog: &Catalog) -> Result<bool, Error> {
    let (own_run, begun_run) = {
        let turn = &archiver.shared().turn;
        (turn.stored.as_ref().map(|(run, _)| run.path.clone()), turn.begun_run.clone())
    };

    let later = catalog.iter().skip_while(|(run, _)| Some(&run.path) != own_run.as_ref()).skip(1);
    let mut has_removed = false;
    for (run, contents) in later.filter(|(run, _)| Some(&run.path) != begun_run.as_ref()) {
        let ([], [after]) = (&contents.base_snapshots[..], &contents.wal_dir_starts[..]) else {
            continue;
        };
        let (cut, pieces) = (
            Cut { run, contents, kept: None },
            archiver.dest.pieces(&run.folder_for_entries_after(*after))?,
        );
        if pieces.iter().all(|piece| piece.end.index == *after) {
            archiver.remove(&cut.notes(), Removal::Unfinished)?;
            archiver.remove(&cut.pieces(pieces), Removal::Unfinished)?;
            [&run.folder_for_entries_after(*after), &run.path]
                .iter()
                .for_each(|it| archiver.dest.remove_if_empty(it));
            has_removed = true;
        }
    }
    Ok(has_removed)
}
