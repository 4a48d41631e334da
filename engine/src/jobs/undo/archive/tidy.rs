//! The slow work of a turn: makes the bases that are due, merges small pieces, and lets old files
//! expire.
//!
//! A file is only removed after what replaces it was read back, so a kill at any step loses no
//! moment.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{
    Incident, Removal,
    about::BaseNote,
    bases::{BaseMaker, PackedBase},
    expire::{self, Expirer},
    plan::{
        due::{self, BaseSource, SinceBase},
        expiry::Catalog,
        merge::{self, Merge},
    },
    shared::{Archiver, FailureReporter},
};
use crate::{
    base::progress::Progress as _,
    error::Error,
    input::continuous::{
        ArchivedLogFile, BaseSnapshot, BaseSnapshotOrigin, WalArchiverRun, group_by_covering_file,
    },
    jobs::reading::input::archive_error_at,
};

/// The pause after a base has failed. It doubles with each failure, because a snapshot is expensive
/// for the member.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(300);

/// The newest base of a run.
struct NewestBase {
    run: WalArchiverRun,
    base: Option<BaseSnapshot>,
    about: Option<BaseNote>,
}

/// Makes bases, merges pieces and removes expired files during one turn.
pub(super) struct Tidier {
    newest: Option<NewestBase>,
    /// A base that is made, but not stored yet.
    unsent: Option<PackedBase>,
    /// Whether a damaged piece was found since the last base.
    has_damage: bool,
    base_failures: FailureReporter,
    next_base_attempt: Duration,
    retry_pause: Duration,
    tidy_failures: FailureReporter,
    /// When the archive was last tidied; `None` if that is due at once.
    tidied: Option<Duration>,
    expirer: Expirer,
    /// Up to which entry each folder is merged; `None` if it is finished.
    merged: HashMap<PathBuf, Option<u64>>,
}

impl Tidier {
    pub fn new() -> Self {
        Self {
            newest: None,
            unsent: None,
            has_damage: false,
            base_failures: FailureReporter::essential("making a base snapshot", |it| {
                it.has_had_base
            }),
            next_base_attempt: Duration::ZERO,
            retry_pause: FIRST_RETRY_PAUSE,
            tidy_failures: FailureReporter::new("cleaning up the continuous archive"),
            tidied: None,
            expirer: Expirer::default(),
            merged: HashMap::new(),
        }
    }

    /// Does what is due. It calls `wait` while a base waits for the log.
    pub fn step(&mut self, archiver: &Archiver<'_>, wait: &dyn Fn()) {
        let may_try = archiver.now().running >= self.next_base_attempt;
        if let Some(made) = may_try.then(|| self.base_if_due(archiver, wait).transpose()).flatten()
        {
            match self.base_failures.check(archiver, made) {
                Some(()) => (self.tidied, self.retry_pause) = (None, FIRST_RETRY_PAUSE),
                None => {
                    self.next_base_attempt = archiver.now().running + self.retry_pause;
                    self.retry_pause = MAX_RETRY_PAUSE.min(2 * self.retry_pause);
                }
            }
        }

        let (options, pieces) = (archiver.options, archiver.shared().turn.new_pieces);
        let waited = self.tidied.map_or(Duration::MAX, |tidied_at| archiver.now().since(tidied_at));
        if due::is_tidying_due(pieces, waited, options.interval, options.keep) {
            archiver.shared().turn.new_pieces = 0;
            let tidied = self.tidy(archiver);
            self.tidy_failures.check(archiver, tidied);
            self.tidied = Some(archiver.now().running);
        }
    }

    /// Makes and stores a base if one is due, and returns `Some` if it has stored one. A base that
    /// could not be stored is kept for the next call.
    fn base_if_due(
        &mut self,
        archiver: &Archiver<'_>,
        wait: &dyn Fn(),
    ) -> Result<Option<()>, Error> {
        let Some((run, _)) = archiver.shared().turn.stored.clone() else { return Ok(None) };
        if self.newest.as_ref().is_none_or(|newest| newest.run != run) {
            let base = archiver.dest.contents(&run)?.base_snapshots.pop();
            let about =
                base.as_ref().map_or(Ok(None), |base| BaseNote::read(archiver, &run, base))?;
            self.set_newest(archiver, NewestBase { run: run.clone(), base, about });
        }

        if let Some(source) = self.due_base_source(archiver).filter(|_| self.unsent.is_none()) {
            let previous = self.newest.as_ref().and_then(|newest| newest.base.as_ref());
            let maker = BaseMaker::new(archiver, &run, wait);
            self.unsent =
                Some(maker.make_next(previous.filter(|_| source == BaseSource::Archive))?);
        }
        self.unsent.as_mut().map_or(Ok(()), |packed| packed.store(archiver))?;
        let Some(PackedBase { run, base, about, .. }) = self.unsent.take() else { return Ok(None) };

        let (BaseSnapshot { index, revision, .. }, from_member) =
            (&base, base.origin != BaseSnapshotOrigin::Replayed);
        let from = if from_member {
            "the member"
        } else {
            "the continuous archive (its HashKV matches the member's)"
        };
        let text =
            format!("stored a base snapshot at revision {revision} (entry {index}) from {from}");
        archiver.report(Incident::Base { revision: *revision, from_member }, &text);
        self.set_newest(archiver, NewestBase { run, base: Some(base), about: Some(about) });
        let turn = &mut archiver.shared().turn;
        (turn.entry_bytes, turn.needs_folder, self.has_damage) = (0, true, false);
        Ok(Some(()))
    }

    /// Remembers the newest base, and shares its time with the other threads.
    fn set_newest(&mut self, archiver: &Archiver<'_>, newest: NewestBase) {
        if let Some(base) = &newest.base {
            let mut shared = archiver.shared();
            shared.turn.newest_base = Some((newest.run.path.clone(), base.time));
            shared.has_had_base = true;
        }
        self.newest = Some(newest);
    }

    /// Returns where the next base comes from, or `None` unless one is due. While the member, its
    /// WAL or the store fails, a base would be made in vain.
    fn due_base_source(&self, archiver: &Archiver<'_>) -> Option<BaseSource> {
        let (newest, current) = (self.newest.as_ref()?, BaseNote::current(archiver));
        let shared = archiver.shared();
        let turn = &shared.turn;
        turn.complete_until.filter(|_| {
            shared.current.is_some() && !turn.is_store_failing && turn.unfollowed_since.is_none()
        })?;
        let since = SinceBase {
            last_index: turn.stored.as_ref()?.1.index,
            entry_bytes: turn.entry_bytes,
            has_damage: self.has_damage,
            has_same_settings: newest
                .about
                .as_ref()
                .is_some_and(|about| about.has_same_settings(&current)),
        };
        due::next_base_source(
            newest.base.as_ref(),
            since,
            archiver.now().wall,
            archiver.options.base_every,
        )
    }

    /// Removes stray runs and expired files, updates the figures for the metrics, and merges
    /// pieces.
    fn tidy(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        // Removing comes first, because merging needs space.
        let mut catalog = archiver.dest.catalog()?;
        let removed = expire::remove_stray_runs(archiver, &catalog).and_then(|has_removed| {
            match archiver.options.keep {
                Some(keep) => Ok(self.expirer.expire(archiver, &catalog, keep)? || has_removed),
                None => Ok(has_removed),
            }
        });
        if !matches!(removed, Ok(false)) {
            catalog = archiver.dest.catalog()?;
        }

        let bases = || catalog.iter().flat_map(|(_, contents)| &contents.base_snapshots);
        {
            let mut shared = archiver.shared();
            (shared.oldest, shared.gaps) =
                (bases().next().map(|base| base.time), catalog.len().saturating_sub(1));
            shared.mismatches = bases()
                .filter(|base| base.origin == BaseSnapshotOrigin::SentAfterHashMismatch)
                .count();
        }

        // If somebody has removed the base, the run needs a new one.
        self.newest.take_if(|newest| bases().all(|base| Some(base) != newest.base.as_ref()));
        self.merge_all(archiver, &catalog).and(removed.map(drop))
    }

    /// Merges the pieces of every folder that is not finished, the newest first.
    fn merge_all(&mut self, archiver: &Archiver<'_>, catalog: &Catalog) -> Result<(), Error> {
        let folders = catalog.iter().flat_map(|(run, it)| {
            it.wal_dir_starts.iter().map(|after| run.folder_for_entries_after(*after))
        });
        let folders = Vec::from_iter(folders);
        self.merged =
            folders.iter().filter_map(|folder| self.merged.remove_entry(folder)).collect();
        let recent_pieces = std::mem::take(&mut archiver.shared().turn.recent_pieces);

        for folder in folders.iter().rev() {
            let Some(merged) = self.merged.get(folder).copied().unwrap_or(Some(0)) else {
                continue;
            };
            // A new turn looks at every folder, and a base that cannot wait comes first.
            if archiver.now().running >= self.next_base_attempt
                && self.due_base_source(archiver) == Some(BaseSource::Member)
            {
                break;
            }
            // The open folder only merges its new pieces, and a finished one all of them. So each
            // entry is stored three times: alone, with its minute, and with its finished folder.
            let is_open = Some(folder) == folders.last();
            let reached =
                self.merge(archiver, folder, if is_open { merged } else { 0 }, &recent_pieces)?;
            self.merged.insert(folder.clone(), is_open.then_some(reached));
        }
        Ok(())
    }

    /// Merges the pieces after the entry `from`, and returns the last entry.
    fn merge(
        &mut self,
        archiver: &Archiver<'_>,
        folder: &Path,
        from: u64,
        recent_pieces: &HashMap<PathBuf, Vec<u8>>,
    ) -> Result<u64, Error> {
        archiver.go_on()?;
        let mut pieces = archiver.dest.pieces(folder)?;
        let groups = merge::groups(folder, pieces.clone(), from);
        let merges = Vec::from_iter(groups.iter().filter(|merge| merge.parts.len() > 1));
        for Merge { whole, parts } in &merges {
            let read = parts.iter().map(|part| match recent_pieces.get(&part.path) {
                Some(bytes) => Ok(Some(bytes.clone())),
                None => self.read_piece(archiver, part),
            });
            if let Some(read) = read.collect::<Result<Option<Vec<_>>, _>>()? {
                archiver.dest.put(&whole.path, &mut read.concat().as_slice())?;
            }
        }
        if !merges.is_empty() {
            pieces = archiver.dest.pieces(folder)?;
        }

        // Remove the parts of each merged piece that reads back intact.
        let mut covered = Vec::new();
        for (whole, parts) in group_by_covering_file(pieces) {
            if !parts.is_empty() && self.read_piece(archiver, &whole)?.is_some() {
                covered.extend(parts.into_iter().map(|part| part.path));
            }
        }
        covered.sort();
        archiver.remove(&covered, Removal::Merged)?;
        Ok(groups.last().map_or(from, |merge| merge.whole.end.index))
    }

    /// Reads a piece. If it is damaged, this reports it, makes a base due, and returns `None`. The
    /// piece stays as it is.
    fn read_piece(
        &mut self,
        archiver: &Archiver<'_>,
        piece: &ArchivedLogFile,
    ) -> Result<Option<Vec<u8>>, Error> {
        archiver.go_on()?;
        let bytes =
            piece.read_if_intact(archiver.dest.unpacking).map_err(archive_error_at(&piece.path))?;
        if bytes.is_none() {
            archiver.report(
                Incident::Damage,
                &format!("{}; a new base snapshot will be created", piece.damage_message()),
            );
            self.has_damage = true;
        }
        Ok(bytes)
    }
}
