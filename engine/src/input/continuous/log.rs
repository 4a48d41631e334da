//! Reads the blocks of a run in order, also while the writer merges its pieces.

use std::{collections::VecDeque, path::PathBuf};

use super::{
    ArchivedLogFile, WalArchiverRun,
    block::{EntryBlock, next_body},
    list_archived_log_files, missing_entries_message,
};
use crate::{
    base::time::Time,
    input::archive::{Error, Unpacking},
};

/// How often the folders are listed again before a piece counts as missing. A listing beside a merge can miss both the parts and
/// the whole.
const LISTINGS: u32 = 3;

/// Why a log does not go on.
#[derive(Debug)]
pub enum ArchivedLogError {
    /// The text names a damaged or missing piece.
    DamagedOrMissingFile(String),
    /// This file cannot be read, which says nothing about the archive.
    ReadFailed(PathBuf, Error),
}

/// The blocks that follow an entry.
pub struct ArchivedLogReader<'l> {
    run: &'l WalArchiverRun,
    folders: &'l [u64],
    unpacking: &'l Unpacking,
    reached: (u64, Time),
    /// The last entry that a name has promised.
    promised: u64,
    unlisted: &'l [u64],
    listed: VecDeque<ArchivedLogFile>,
    listings: u32,
    /// A piece, its bytes, and the offset of its next frame.
    open: Option<(ArchivedLogFile, Vec<u8>, usize)>,
    /// Damage only counts if no other block has the entries.
    damage: Option<String>,
}

impl<'l> ArchivedLogReader<'l> {
    pub fn after(
        index: u64,
        run: &'l WalArchiverRun,
        folders: &'l [u64],
        unpacking: &'l Unpacking,
    ) -> Self {
        let (reached, listed) = ((index, Time::from_seconds(0)), VecDeque::new());
        let mut log = Self {
            run,
            folders,
            unpacking,
            reached,
            promised: 0,
            unlisted: &[],
            listed,
            listings: 0,
            open: None,
            damage: None,
        };
        log.list_again();
        log
    }

    /// Returns false if that has not helped before.
    fn list_again(&mut self) -> bool {
        let first = self.folders.partition_point(|after| *after < self.reached.0).saturating_sub(1);
        self.unlisted = self.folders.get(first..).unwrap_or_default();
        self.listed.clear();
        self.listings += 1;
        self.listings <= LISTINGS
    }

    /// The next block. Its first entries may have come before.
    pub fn next_block(&mut self) -> Result<Option<EntryBlock>, ArchivedLogError> {
        loop {
            let Some((piece, bytes, offset)) = &mut self.open else {
                if self.open_next()? {
                    continue;
                }
                return Ok(None);
            };
            if *offset >= bytes.len() {
                if self.reached.0 < piece.end.index {
                    self.damage.get_or_insert_with(|| piece.damage_message());
                }
                self.open = None;
                continue;
            }
            let block = next_body(bytes, offset)
                .map_or(Ok(None), |body| EntryBlock::open(body, self.run, self.unpacking));
            let block = match block {
                // What precedes a base may be for an earlier recipient.
                Err(error) if error.lacks_key() && piece.end.index <= self.reached.0 => None,
                block => block
                    .map_err(|error| ArchivedLogError::ReadFailed(piece.path.clone(), error))?,
            };
            let goes_on = |block: &EntryBlock| {
                block.after <= self.reached.0
                    && (block.last, block.earliest_time_of_next_commit) > self.reached
            };
            if let Some(block) = block.filter(goes_on) {
                (self.reached, self.listings, self.damage) =
                    ((block.last, block.earliest_time_of_next_commit), 0, None);
                return Ok(Some(block));
            }
        }
    }

    fn open_next(&mut self) -> Result<bool, ArchivedLogError> {
        loop {
            let lacking = match (self.listed.pop_front(), self.unlisted.split_first()) {
                (Some(piece), _) if piece.end.reach() <= self.reached => continue,
                (Some(piece), _) if piece.preceding_index > self.reached.0 => piece.preceding_index,
                (Some(piece), _) => match piece.read(self.unpacking) {
                    Ok(bytes) => {
                        self.promised = self.promised.max(piece.end.index);
                        self.open = Some((piece, bytes, 0));
                        return Ok(true);
                    }
                    Err(error) if error.is_gone() => piece.end.index,
                    Err(error) => return Err(ArchivedLogError::ReadFailed(piece.path, error)),
                },
                (None, Some((after, later))) => {
                    let folder = self.run.folder_for_entries_after(*after);
                    self.listed = list_archived_log_files(&folder, self.unpacking)
                        .map_err(|error| ArchivedLogError::ReadFailed(folder, error))?
                        .into();
                    (self.unlisted, self.promised) = (later, self.promised.max(*after));
                    continue;
                }
                (None, None) if self.promised > self.reached.0 => self.promised,
                (None, None) => return Ok(false),
            };
            if !self.list_again() {
                return Err(ArchivedLogError::DamagedOrMissingFile(
                    self.damage.take().unwrap_or_else(|| {
                        missing_entries_message(self.run, self.reached.0, lacking)
                    }),
                ));
            }
        }
    }
}
