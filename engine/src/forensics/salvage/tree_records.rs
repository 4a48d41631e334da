//! Iterates over the records of a tree in order, and collects the damaged ones.

use super::{
    record::{KEY_TAG, is_bump, offset_of, record, revision, user_key},
    report::LostRecord,
    sources::Sources,
};
use crate::{
    formats::bolt::{
        Item, PageId,
        salvage::{Found, Piece, Pieces},
    },
    keyspace::{mvcc::KeyName, schema::RecordKey},
};

/// A record as it is stored in the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredRecord<'a> {
    pub(super) key: RecordKey,
    pub(super) item: Item<'a>,
}

/// The records of a tree, in order.
pub(super) struct TreeRecords<'s, 'a> {
    sources: &'s Sources<'a>,
    next_leaf: usize,
    inline: Option<Found<'a>>,
    pieces: Option<Pieces<'a>>,
    /// The current record; `None` at the end.
    pub(super) current: Option<StoredRecord<'a>>,
    last: Option<RecordKey>,
    /// Whether a record was lost since the last readable one.
    pub(super) has_lost_record: bool,
    /// The first damaged records.
    pub(super) lost: Vec<LostRecord>,
    /// Number of all damaged records.
    pub(super) lost_count: u64,
}

impl<'s, 'a> TreeRecords<'s, 'a> {
    pub(super) fn new(sources: &'s Sources<'a>) -> Self {
        let mut records = Self {
            sources,
            next_leaf: 0,
            inline: sources.tree.inline,
            pieces: None,
            current: None,
            last: None,
            has_lost_record: false,
            lost: Vec::new(),
            lost_count: 0,
        };
        records.advance();
        records
    }

    /// Moves to the next record. Sets `has_lost_record` if a record was lost on the way.
    pub(super) fn advance(&mut self) {
        (self.current, self.has_lost_record) = (None, false);
        while let Some(piece) = self.next_piece() {
            match self.readable_record(&piece) {
                Some(record) => {
                    self.last = Some(record.key);
                    self.current = Some(record);
                    return;
                }
                None => self.record_loss(&piece),
            }
        }
    }

    fn next_piece(&mut self) -> Option<Piece<'a>> {
        loop {
            if let Some(piece) = self.pieces.as_mut().and_then(Iterator::next) {
                return Some(piece);
            }
            self.pieces = Some(self.next_leaf()?.pieces());
        }
    }

    /// Opens the next leaf of the tree that can be read.
    fn next_leaf(&mut self) -> Option<Found<'a>> {
        if let Some(leaf) = self.inline.take() {
            return Some(leaf);
        }
        let Sources { pages, tree, .. } = self.sources;
        loop {
            let page = *tree.tree.leaves.get(self.next_leaf)?;
            self.next_leaf += 1;
            if let Some(leaf) = pages.leaf(page, tree.high_water_mark) {
                return Some(leaf);
            }
        }
    }

    /// Returns the record in `piece` if it is intact and comes after the previous one.
    fn readable_record(&self, piece: &Piece<'a>) -> Option<StoredRecord<'a>> {
        let Piece::Whole(item) = *piece else { return None };
        let key = match record(&item) {
            Some((key, _)) => key,
            None if is_bump(&item) && !self.has_message(&item) => revision(item.key)?,
            None => return None,
        };
        let in_order = self.last.is_none_or(|last| last.revision < key.revision);
        in_order.then_some(StoredRecord { key, item })
    }

    /// Returns whether `item` has a size of zero although its value begins with a message. Its size
    /// is then damaged.
    fn has_message(&self, item: &Item<'a>) -> bool {
        let file = self.sources.pages.bytes();
        let offset = usize::try_from(offset_of(file, item.value)).unwrap_or(usize::MAX);
        file.get(offset) == Some(&KEY_TAG)
    }

    /// Counts `piece` as a damaged record, and lists it unless the list is full.
    fn record_loss(&mut self, piece: &Piece<'a>) {
        self.has_lost_record = true;
        self.lost_count += 1;
        if self.lost.len() >= self.sources.trust.max_listed {
            return;
        }
        self.lost.push(match piece {
            Piece::Whole(item) | Piece::Cut(item) => LostRecord {
                page: item.page,
                index: item.index,
                revision: revision(item.key).map(|key| key.revision),
                key: user_key(item.value).map(KeyName),
            },
            Piece::Lost { index } => {
                let page = self.sources.tree.tree.leaves.get(self.next_leaf.saturating_sub(1));
                let page = page.copied().unwrap_or(PageId(0));
                LostRecord { page, index: *index, revision: None, key: None }
            }
        });
    }
}
