//! Iterates over the records of leaves that no tree reaches, in order, with all copies of each
//! record.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, HashMap},
};

use super::{loose::LooseLeaf, record::record, sources::Sources, tree_records::StoredRecord};
use crate::{
    formats::bolt::salvage::{Pages, Piece, Pieces},
    keyspace::schema::RecordKey,
};

/// A copy of a record, in a leaf that is being read.
pub(super) struct RecordCopy<'a> {
    /// Index of the leaf.
    index: usize,
    pub(super) leaf: LooseLeaf,
    pub(super) record: StoredRecord<'a>,
    /// The previous record in the leaf.
    pub(super) previous: Option<RecordKey>,
    pieces: Pieces<'a>,
}

impl<'a> RecordCopy<'a> {
    /// Opens `leaf` at its first readable record.
    fn first(pages: &Pages<'a>, index: usize, leaf: LooseLeaf) -> Option<Self> {
        let mut pieces = leaf.candidate.open(pages).pieces();
        let record = next_record(&mut pieces, None)?;
        Some(Self { index, leaf, record, previous: None, pieces })
    }

    /// Moves to the next record of the leaf.
    fn next(mut self) -> Option<Self> {
        let previous = Some(self.record.key);
        let record = next_record(&mut self.pieces, previous)?;
        Some(Self { record, previous, ..self })
    }

    /// Ranks the copies by reliability. Of equal ones, the first in the file wins.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        let LooseLeaf { candidate, is_whole, in_older, .. } = self.leaf;
        (candidate.own_id, is_whole, in_older, Reverse(self.index))
    }
}

/// Returns the next readable record in `pieces` that comes after `after`.
fn next_record<'a>(pieces: &mut Pieces<'a>, after: Option<RecordKey>) -> Option<StoredRecord<'a>> {
    pieces.find_map(|piece| match piece {
        Piece::Whole(item) => {
            let (key, _) = record(&item)?;
            after.is_none_or(|after| after < key).then_some(StoredRecord { key, item })
        }
        _ => None,
    })
}

/// Iterates over the records in order. A leaf is open from its first record to its last.
pub(super) struct LooseRecords<'s, 'a> {
    sources: &'s Sources<'a>,
    next_leaf: usize,
    /// The current record of each open leaf, with the index of the leaf.
    heap: BinaryHeap<Reverse<(RecordKey, usize)>>,
    open: HashMap<usize, RecordCopy<'a>>,
    /// Number of open leaves that are intact and of which a record was already taken.
    spanning_leaves: u64,
}

impl<'s, 'a> LooseRecords<'s, 'a> {
    pub(super) fn new(sources: &'s Sources<'a>) -> Self {
        let (heap, open) = (BinaryHeap::new(), HashMap::new());
        Self { sources, next_leaf: 0, heap, open, spanning_leaves: 0 }
    }

    /// Opens the leaves that can have the next record, and returns that record if it is not after
    /// `bound`. Otherwise, the result may be any record after `bound`.
    pub(super) fn peek(&mut self, bound: Option<RecordKey>) -> Option<RecordKey> {
        while let Some(leaf) = self.sources.loose.get(self.next_leaf) {
            let nearest = [bound, self.head()].into_iter().flatten().min();
            if nearest.is_some_and(|nearest| leaf.first > nearest) {
                break;
            }
            if let Some(copy) = RecordCopy::first(&self.sources.pages, self.next_leaf, *leaf) {
                self.enqueue(copy);
            }
            self.next_leaf += 1;
        }
        self.head()
    }

    fn head(&self) -> Option<RecordKey> {
        self.heap.peek().map(|Reverse((key, _))| *key)
    }

    fn enqueue(&mut self, copy: RecordCopy<'a>) {
        self.spanning_leaves += u64::from(copy.leaf.is_whole && copy.previous.is_some());
        self.heap.push(Reverse((copy.record.key, copy.index)));
        self.open.insert(copy.index, copy);
    }

    /// Takes all copies of the record `key`.
    pub(super) fn take(&mut self, key: RecordKey) -> Vec<RecordCopy<'a>> {
        let mut copies = Vec::new();
        while let Some(Reverse((found, index))) = self.heap.peek().copied()
            && found == key
        {
            self.heap.pop();
            if let Some(copy) = self.open.remove(&index) {
                self.spanning_leaves -= u64::from(copy.leaf.is_whole && copy.previous.is_some());
                copies.push(copy);
            }
        }
        copies
    }

    /// Returns whether an intact leaf has records before and after the last record that was taken,
    /// but not that record.
    ///
    /// Such a leaf proves that a compaction removed the record, because records are added in
    /// revision order and only removed by compaction.
    pub(super) fn is_refuted(&self) -> bool {
        self.spanning_leaves > 0
    }

    /// Moves to the next record in the leaves of `copies`.
    pub(super) fn advance(&mut self, copies: Vec<RecordCopy<'a>>) {
        copies.into_iter().filter_map(RecordCopy::next).for_each(|copy| self.enqueue(copy));
    }
}
