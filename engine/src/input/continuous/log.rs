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

/// How often the folders are listed again before a piece counts as missing. A listing beside a
/// merge can miss both the parts and the whole.
const MAX_LISTINGS: u32 = 3;

/// Why the log cannot be read further.
#[derive(Debug)]
pub enum ArchivedLogError {
    /// The text names a damaged or missing piece.
    DamagedOrMissingFile(String),
    /// This file cannot be read, which says nothing about the archive.
    ReadFailed(PathBuf, Error),
}

/// Reads the blocks that follow an entry.
pub struct ArchivedLogReader<'l> {
    run: &'l WalArchiverRun,
    /// For each folder of pieces, the index of the entry that they follow.
    folders: &'l [u64],
    unpacking: &'l Unpacking,
    /// The last entry that was read, and the earliest time of the next commit.
    reached: (u64, Time),
    /// The last entry that must exist according to the name of a piece or folder.
    promised: u64,
    unlisted_folders: &'l [u64],
    listed_pieces: VecDeque<ArchivedLogFile>,
    /// How often listing was started since the last block was returned.
    listings: u32,
    /// A piece, its bytes, and the offset of its next frame.
    open: Option<(ArchivedLogFile, Vec<u8>, usize)>,
    /// The message about a damaged piece. It is only reported if no other block has the entries.
    damage: Option<String>,
}

impl<'l> ArchivedLogReader<'l> {
    /// Creates a reader for the entries that follow `index`.
    pub fn after(
        index: u64,
        run: &'l WalArchiverRun,
        folders: &'l [u64],
        unpacking: &'l Unpacking,
    ) -> Self {
        let (reached, listed_pieces) = ((index, Time::from_seconds(0)), VecDeque::new());
        let mut log = Self {
            run,
            folders,
            unpacking,
            reached,
            promised: 0,
            unlisted_folders: &[],
            listed_pieces,
            listings: 0,
            open: None,
            damage: None,
        };
        log.restart_listing();
        log
    }

    /// Forgets the listed pieces, and starts again at the folder of the next entry. Returns false
    /// if that was already tried too often without progress.
    fn restart_listing(&mut self) -> bool {
        let first = self.folders.partition_point(|after| *after < self.reached.0).saturating_sub(1);
        self.unlisted_folders = self.folders.get(first..).unwrap_or_default();
        self.listed_pieces.clear();
        self.listings += 1;
        self.listings <= MAX_LISTINGS
    }

    /// Returns the next block, or `None` at the end of the log. It may begin with entries that were
    /// already returned.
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

            let continues_log = |block: &EntryBlock| {
                block.after <= self.reached.0
                    && (block.last, block.next_commit_not_before) > self.reached
            };
            if let Some(block) = block.filter(continues_log) {
                (self.reached, self.listings, self.damage) =
                    ((block.last, block.next_commit_not_before), 0, None);
                return Ok(Some(block));
            }
        }
    }

    /// Opens the next piece that continues the log, and returns false at its end. A gap is only an
    /// error once listing again has not closed it.
    fn open_next(&mut self) -> Result<bool, ArchivedLogError> {
        loop {
            let missing_up_to =
                match (self.listed_pieces.pop_front(), self.unlisted_folders.split_first()) {
                    (Some(piece), _) if piece.end.reach() <= self.reached => continue,
                    (Some(piece), _) if piece.preceding_index > self.reached.0 => {
                        piece.preceding_index
                    }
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
                        self.listed_pieces = list_archived_log_files(&folder, self.unpacking)
                            .map_err(|error| ArchivedLogError::ReadFailed(folder, error))?
                            .into();
                        (self.unlisted_folders, self.promised) = (later, self.promised.max(*after));
                        continue;
                    }
                    (None, None) if self.promised > self.reached.0 => self.promised,
                    (None, None) => return Ok(false),
                };
            if !self.restart_listing() {
                return Err(ArchivedLogError::DamagedOrMissingFile(
                    self.damage.take().unwrap_or_else(|| {
                        missing_entries_message(self.run, self.reached.0, missing_up_to)
                    }),
                ));
            }
        }
    }
}
