//! Decides which pieces are merged into one.

use std::path::Path;

use crate::input::continuous::{ArchivedLogFile, group_by_covering_file};

/// Pieces are merged up to this length.
const MERGED_BYTES: u64 = 4 << 20;

/// A piece, and those whose bytes it joins. With one part, there is nothing to do.
#[derive(Debug)]
pub struct Merge {
    pub whole: ArchivedLogFile,
    pub parts: Vec<ArchivedLogFile>,
}

/// Groups the sorted `pieces` of `folder` that have entries after `from`. No group reaches over a
/// missing piece.
pub fn groups(folder: &Path, pieces: Vec<ArchivedLogFile>, from: u64) -> Vec<Merge> {
    let mut groups: Vec<Merge> = Vec::new();
    let parts = group_by_covering_file(pieces).into_iter().map(|(piece, _)| piece);
    for piece in parts.filter(|piece| (from..piece.end.index).contains(&piece.preceding_index)) {
        match groups.last_mut() {
            Some(Merge { whole, parts })
                if piece.preceding_index <= whole.end.index
                    && whole.bytes.saturating_add(piece.bytes) <= MERGED_BYTES =>
            {
                *whole = ArchivedLogFile::new(
                    folder,
                    whole.preceding_index,
                    piece.end,
                    whole.bytes + piece.bytes,
                );
                parts.push(piece);
            }
            _ => groups.push(Merge { whole: piece.clone(), parts: vec![piece] }),
        }
    }
    groups
}
