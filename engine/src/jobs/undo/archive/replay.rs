//! Applies the entries after a base in portions, and writes the result of each to a temporary file,
//! so that memory use does not grow with the number of entries.

use std::io::{Seek as _, SeekFrom, Write as _};

use super::shared::Archiver;
use crate::{
    base::progress::Progress as _,
    error::Error,
    formats::{
        bolt::{Db, patch::Patched},
        pb::entry::Decoded,
    },
    input::continuous::{
        ArchivedLogError, ArchivedLogReader, BaseSnapshot, WalArchiverRun, missing_entries_message,
    },
    input::member::{self, ReplayStart},
    input::replay::{self, Line, State},
    jobs::{
        Input,
        reading::input::{archive_error_at, explain_open_error},
    },
    keyspace::schema::Store,
};

/// A portion ends with the block that brings it to this size. Each portion costs a scan of the
/// keys.
const PORTION_BYTES: usize = if cfg!(test) { 16 << 10 } else { 32 << 20 };

/// The size that is counted for an entry in addition to its data.
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// Replays `run` from `base`, and returns the state at the entry `to`, or at the end of the run.
pub(super) fn state_at(
    archiver: &Archiver<'_>,
    run: &WalArchiverRun,
    base: &BaseSnapshot,
    to: Option<u64>,
) -> Result<Input, Error> {
    let (reading, path) = (&archiver.options.reading, &run.path);
    let start =
        ReplayStart::new(run, base.clone(), archiver.dest.contents(run)?.wal_dir_starts.into());
    let mut spool = reading.unpacking.spool().map_err(archive_error_at(path))?;
    {
        let (source, _) =
            start.open_base(reading, archiver).map_err(|error| explain_open_error(path, error))?;
        let base = Input::from_source(path, source);
        spool.write_all(base.bytes()).map_err(archive_error_at(path))?;
        base.check()?;
    }

    let log = ArchivedLogReader::after(base.index, run, &start.wal_dir_starts, &reading.unpacking);
    let mut remaining = RemainingEntries { start: &start, log, index: base.index, to };
    loop {
        let source = spool.source(path, reading.access).map_err(archive_error_at(path))?;
        let state = Input::from_source(path, source);
        if remaining.is_done() {
            return Ok(state);
        }
        let patched = remaining
            .apply_portion(state.db()?, archiver)
            .map_err(|error| explain_open_error(path, error))?;
        state.check()?;
        drop(state);
        for (offset, bytes) in patched.writes() {
            let written = spool.seek(SeekFrom::Start(offset)).and_then(|_| spool.write_all(bytes));
            written.map_err(archive_error_at(path))?;
        }
    }
}

/// The entries that are still to be applied: those after `index`, up to `to`.
struct RemainingEntries<'r> {
    start: &'r ReplayStart,
    log: ArchivedLogReader<'r>,
    index: u64,
    to: Option<u64>,
}

impl RemainingEntries<'_> {
    fn is_done(&self) -> bool {
        self.to.is_some_and(|to| self.index >= to)
    }

    /// Applies the next entries, about [`PORTION_BYTES`] of them, and returns the resulting changes
    /// to `db`.
    fn apply_portion(
        &mut self,
        db: Db<'_>,
        archiver: &Archiver<'_>,
    ) -> Result<Patched, member::Error> {
        let (start, mut bytes) = (self.start, 0);
        let unusable = |why| member::Error::Unusable { path: start.archiver_run.path.clone(), why };
        let mut state = State::load(&Store::new(db), Line::V3_4, archiver)
            .map_err(|error| start.replay_error(error))?;
        while bytes < PORTION_BYTES && !self.is_done() {
            archiver.go_on()?;
            let block = match (self.log.next_block(), self.to) {
                (Ok(Some(block)), _) => block,
                (Ok(None), Some(to)) => {
                    return Err(unusable(missing_entries_message(
                        &start.archiver_run,
                        self.index,
                        to,
                    )));
                }
                (Ok(None), None) => {
                    self.to = Some(self.index);
                    break;
                }
                (Err(ArchivedLogError::DamagedOrMissingFile(why)), _) => return Err(unusable(why)),
                (Err(ArchivedLogError::ReadFailed(path, error)), _) => {
                    return Err(member::Error::from_archive_error(&path, error));
                }
            };

            state.use_rules_of_release(block.line);
            let wanted = self.index.saturating_add(1)..=self.to.unwrap_or(u64::MAX);
            for entry in block.entries().filter(|entry| wanted.contains(&entry.index)) {
                let decoded = Decoded::new(entry.kind, entry.data);
                state
                    .apply(entry.index, entry.term, &decoded)
                    .map_err(|error| start.replay_error(error))?;
                (self.index, bytes) =
                    (entry.index, bytes + entry.data.len() + ENTRY_OVERHEAD_BYTES);
            }
        }
        replay::patch(&db, state).map_err(|error| start.replay_error(error))
    }
}
