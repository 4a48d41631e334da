//! The slow work: decides when a base is due, merges small pieces, and removes what no kept moment needs.
//!
//! A file is only removed after what replaces it was read back, so a kill at any step loses no moment.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use super::{
    bases::{Maker, Packed},
    refused,
    shared::{Archiver, POLL, Trouble, now},
};
use crate::{
    base::progress::Progress as _,
    error::Error,
    input::continuous::{Base, Contents, Made, Piece, Run, pieces, uncovered},
    jobs::reading::input::of_archive,
};

/// So many entries, or so many bytes of them, bring a new base. A restore holds them in memory.
const BASE_AFTER: (u64, u64) = (1_000_000, 512 << 20);

/// Pieces are merged after so many intervals, up to this length.
const MERGE_AFTER: u32 = 60;
const MERGED_BYTES: u64 = 4 << 20;

/// The first and the longest pause after a base has failed. A snapshot costs the member much.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));

pub(super) fn run(archiver: &Archiver<'_>) {
    let mut tidier = Tidier { archiver, newest: None, unsent: None, merged: HashMap::new() };
    let (mut basing, mut tidying) =
        (Trouble::new("making a base"), Trouble::new("tidying the archive"));
    let (mut tidied, mut next_base, mut pause) = (None::<Instant>, Instant::now(), PAUSES.0);
    while !archiver.interrupted() {
        if let Some(made) =
            (Instant::now() >= next_base).then(|| tidier.base_if_due().transpose()).flatten()
        {
            match basing.check(archiver, made) {
                Some(()) => (tidied, pause) = (None, PAUSES.0),
                None => (next_base, pause) = (Instant::now() + pause, PAUSES.1.min(2 * pause)),
            }
        }
        if tidied
            .is_none_or(|at| at.elapsed() >= archiver.options.interval.saturating_mul(MERGE_AFTER))
        {
            tidying.check(archiver, tidier.tidy());
            tidied = Some(Instant::now());
        }
        std::thread::sleep(POLL);
    }
}

struct Tidier<'t> {
    archiver: &'t Archiver<'t>,
    /// The number of the current run, and its newest base.
    newest: Option<(u64, Option<Base>)>,
    unsent: Option<Packed>,
    /// Up to which entry each folder is merged; `None` if it is finished.
    merged: HashMap<PathBuf, Option<u64>>,
}

impl Tidier<'_> {
    fn base_if_due(&mut self) -> Result<Option<()>, Error> {
        let archiver = self.archiver;
        let Some((run, end)) = archiver.shared().stored.clone() else { return Ok(None) };
        if self.newest.as_ref().is_none_or(|(number, _)| *number != run.number) {
            self.newest = Some((run.number, archiver.dest.contents(&run)?.bases.pop()));
        }
        let previous = self.newest.as_ref().and_then(|(_, base)| base.as_ref());
        previous.inspect(|base| archiver.shared().based = Some((run.number, base.time)));
        let is_due = previous.is_none_or(|base| {
            let entries = end.index.saturating_sub(base.index);
            let is_long = entries >= BASE_AFTER.0 || archiver.shared().entry_bytes >= BASE_AFTER.1;
            entries > 0 && (is_long || now().since(base.time) >= archiver.options.base_every)
        });
        // While the member or the store fails, a base would be made in vain.
        let is_current = now().since(end.current).saturating_sub(archiver.options.interval)
            < Duration::from_secs(5);
        if self.unsent.is_none() && is_due && is_current {
            self.unsent = Some(Maker { archiver, run: &run }.after(previous)?);
        }
        let Some(packed) = &mut self.unsent else { return Ok(None) };
        packed.store(archiver)?;
        let Base { index, revision, made, .. } = packed.base;
        let from = if made == Made::Replayed {
            "the archive; its HashKV is the member's"
        } else {
            "the member"
        };
        archiver.note(&format!("stored a base at revision {revision} (entry {index}) from {from}"));
        (self.newest, self.unsent) = (None, None);
        let mut shared = archiver.shared();
        (shared.entry_bytes, shared.needs_folder) = (0, true);
        Ok(Some(()))
    }

    fn list(&self) -> Result<Vec<(Run, Contents)>, Error> {
        let dest = &self.archiver.dest;
        dest.runs()?
            .into_iter()
            .map(|run| dest.contents(&run).map(|contents| (run, contents)))
            .collect()
    }

    fn tidy(&mut self) -> Result<(), Error> {
        // Removing comes first, because merging needs space.
        let expired = self.archiver.options.keep.map_or(Ok(()), |keep| self.expire(keep));
        let runs = self.list()?;
        let bases = || runs.iter().flat_map(|(_, contents)| &contents.bases);
        {
            let mut shared = self.archiver.shared();
            (shared.oldest, shared.gaps) =
                (bases().next().map(|base| base.time), runs.len().saturating_sub(1));
            shared.mismatches = bases().filter(|base| base.made == Made::Mismatch).count();
        }
        // If somebody has removed the bases, the run needs a new one.
        self.newest = None;
        let folders =
            Vec::from_iter(runs.iter().flat_map(|(run, contents)| {
                contents.folders.iter().map(|after| run.folder(*after))
            }));
        self.merged.retain(|folder, _| folders.binary_search(folder).is_ok());
        for folder in &folders {
            let Some(merged) = self.merged.get(folder).copied().unwrap_or(Some(0)) else {
                continue;
            };
            // So each entry is stored three times: alone, with its minute, and with its finished folder.
            let is_open = Some(folder) == folders.last();
            let reached = self.merge(folder, if is_open { merged } else { 0 })?;
            self.merged.insert(folder.clone(), is_open.then_some(reached));
        }
        expired
    }

    fn pieces(&self, folder: &Path) -> Result<Vec<Piece>, Error> {
        pieces(folder, self.archiver.dest.unpacking).map_err(of_archive(folder))
    }

    /// Returns `None` for a damaged piece, which stays as it is.
    fn read(&self, piece: &Piece) -> Result<Option<Vec<u8>>, Error> {
        self.archiver.go_on()?;
        let bytes =
            piece.read_sound(self.archiver.dest.unpacking).map_err(of_archive(&piece.path))?;
        if bytes.is_none() {
            self.archiver.alert(&format!("{}; a new base follows", piece.damaged()));
            self.archiver.shared().entry_bytes = BASE_AFTER.1;
        }
        Ok(bytes)
    }

    /// Merges the pieces after the entry `from`, and returns the last entry.
    fn merge(&self, folder: &Path, from: u64) -> Result<u64, Error> {
        let mut groups: Vec<(Piece, Vec<Piece>)> = Vec::new();
        let parts = uncovered(self.pieces(folder)?).into_iter().map(|(piece, _)| piece);
        for piece in parts.filter(|piece| (from..piece.end.index).contains(&piece.after)) {
            match groups.last_mut() {
                Some((whole, parts))
                    if piece.after <= whole.end.index
                        && whole.bytes.saturating_add(piece.bytes) <= MERGED_BYTES =>
                {
                    *whole = Piece::new(folder, whole.after, piece.end, whole.bytes + piece.bytes);
                    parts.push(piece);
                }
                _ => groups.push((piece.clone(), vec![piece])),
            }
        }
        for (whole, parts) in groups.iter().filter(|(_, parts)| parts.len() > 1) {
            let read: Option<Vec<Vec<u8>>> =
                parts.iter().map(|part| self.read(part)).collect::<Result<_, _>>()?;
            read.map_or(Ok(()), |read| {
                self.archiver.dest.put(&whole.path, &mut read.concat().as_slice())
            })?;
        }
        for (whole, parts) in uncovered(self.pieces(folder)?) {
            if !parts.is_empty() && self.read(&whole)?.is_some() {
                parts.iter().try_for_each(|part| self.remove(&part.path))?;
            }
        }
        Ok(groups.last().map_or(from, |(whole, _)| whole.end.index))
    }

    /// Removes all before the newest base that is older than `keep`.
    fn expire(&self, keep: Duration) -> Result<(), Error> {
        let (dest, runs, horizon) = (&self.archiver.dest, self.list()?, now().minus(keep));
        let bases = runs
            .iter()
            .flat_map(|(run, contents)| contents.bases.iter().map(move |base| (run, base)));
        let Some((kept_run, kept)) = bases.take_while(|(_, base)| base.time <= horizon).last()
        else {
            return Ok(());
        };
        let (mut files, mut folders) = (Vec::new(), Vec::new());
        for (run, contents) in runs.iter().filter(|(run, _)| run.number <= kept_run.number) {
            let is_old = |index: u64| run != kept_run || index < kept.index;
            // Bases go first: one without its pieces would look like damage.
            files.extend(
                contents.bases.iter().filter(|base| is_old(base.index)).map(|base| base.path(run)),
            );
            for folder in contents
                .folders
                .iter()
                .filter(|after| is_old(**after))
                .map(|after| run.folder(*after))
            {
                files.extend(
                    self.pieces(&folder)?
                        .into_iter()
                        .filter(|piece| is_old(piece.end.index))
                        .map(|piece| piece.path),
                );
                folders.push(folder);
            }
            folders.push(run.path.clone());
        }
        let path = kept.path(kept_run);
        if !files.is_empty()
            && !kept.is_sound(kept_run, dest.unpacking, self.archiver).map_err(of_archive(&path))?
        {
            return Err(refused(
                &path,
                "this base is damaged, so all before it stays until the next base is old enough",
            ));
        }
        files.iter().try_for_each(|file| self.remove(file))?;
        folders.iter().for_each(|folder| dest.remove_if_empty(folder));
        Ok(())
    }

    fn remove(&self, path: &Path) -> Result<(), Error> {
        self.archiver.go_on()?;
        self.archiver.dest.remove(path)
    }
}
