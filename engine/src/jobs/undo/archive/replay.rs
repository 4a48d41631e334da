//! Applies the entries after a base in portions, each to a temporary file. So the memory does not grow with their number.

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

/// A portion ends with the block that brings it to this weight. Each portion costs a scan of the keys.
const PORTION_BYTES: usize = if cfg!(test) { 16 << 10 } else { 32 << 20 };

/// What an entry weighs besides its data.
const ENTRY_BYTES: usize = 256;

/// The state of `run` at the entry `to`, or at its end.
pub(super) fn state(
    archiver: &Archiver<'_>,
    run: &WalArchiverRun,
    base: &BaseSnapshot,
    to: Option<u64>,
) -> Result<Input, Error> {
    let (reading, path) = (&archiver.options.reading, &run.path);
    let start = ReplayStart::new(
        run,
        base.clone(),
        archiver.dest.contents(run)?.raft_index_before_each_wal_dir.into(),
    );
    let mut spool = reading.unpacking.spool().map_err(archive_error_at(path))?;
    {
        let (source, _) =
            start.open_base(reading, archiver).map_err(|error| explain_open_error(path, error))?;
        let base = Input::from_source(path, source);
        spool.write_all(base.bytes()).map_err(archive_error_at(path))?;
        base.check()?;
    }
    let log = ArchivedLogReader::after(
        base.index,
        run,
        &start.raft_index_before_each_wal_dir,
        &reading.unpacking,
    );
    let mut rest = Rest { start: &start, log, index: base.index, to };
    loop {
        let source = spool.source(path, reading.access).map_err(archive_error_at(path))?;
        let state = Input::from_source(path, source);
        if rest.is_done() {
            return Ok(state);
        }
        let patched =
            rest.portion(state.db()?, archiver).map_err(|error| explain_open_error(path, error))?;
        state.check()?;
        drop(state);
        for (offset, bytes) in patched.writes() {
            let written = spool.seek(SeekFrom::Start(offset)).and_then(|_| spool.write_all(bytes));
            written.map_err(archive_error_at(path))?;
        }
    }
}

/// The entries after `index`.
struct Rest<'r> {
    start: &'r ReplayStart,
    log: ArchivedLogReader<'r>,
    index: u64,
    to: Option<u64>,
}

impl Rest<'_> {
    fn is_done(&self) -> bool {
        self.to.is_some_and(|to| self.index >= to)
    }

    fn portion(&mut self, db: Db<'_>, archiver: &Archiver<'_>) -> Result<Patched, member::Error> {
        let (start, mut weight) = (self.start, 0);
        let lost = |why| member::Error::Unusable { path: start.archiver_run.path.clone(), why };
        let mut state = State::load(&Store::new(db), Line::V3_4, archiver)
            .map_err(|error| start.replay_error(error))?;
        while weight < PORTION_BYTES && !self.is_done() {
            archiver.go_on()?;
            let block = match (self.log.next_block(), self.to) {
                (Ok(Some(block)), _) => block,
                (Ok(None), Some(to)) => {
                    return Err(lost(missing_entries_message(&start.archiver_run, self.index, to)));
                }
                (Ok(None), None) => {
                    self.to = Some(self.index);
                    break;
                }
                (Err(ArchivedLogError::DamagedOrMissingFile(why)), _) => return Err(lost(why)),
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
                (self.index, weight) = (entry.index, weight + entry.data.len() + ENTRY_BYTES);
            }
        }
        replay::patch(&db, state).map_err(|error| start.replay_error(error))
    }
}
