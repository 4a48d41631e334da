//! Hashes a snapshot while several threads unpack it. A separate pass would find that its bytes
//! have left the cache.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    sync::{Mutex, PoisonError},
};

use crate::base::{
    os::FileExt as _,
    sha256::{PrehashedSpans, Sha256Hasher, Sha256IntermediateStates},
};

/// Hashes the beginning of a file whose pieces are written in any order.
pub(super) struct Hashing<'f> {
    file: &'f File,
    /// How many bytes to hash.
    len_bytes: u64,
    hints: &'f Sha256IntermediateStates,
    state: Mutex<(Sha256Hasher, EarlyPieces)>,
}

/// The pieces that were written before those that precede them, by their offsets. Each has its
/// length, and the spans that could already be hashed from the hints.
type EarlyPieces = BTreeMap<u64, (usize, PrehashedSpans)>;

impl<'f> Hashing<'f> {
    pub fn new(file: &'f File, len_bytes: u64, hints: &'f Sha256IntermediateStates) -> Self {
        Self { file, len_bytes, hints, state: Mutex::default() }
    }

    /// Hashes `bytes` that were written at `offset`. If earlier bytes are still missing, only the
    /// spans with hints are hashed at once, and the rest is read back from the file later.
    pub fn add(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let len = self.len_bytes.saturating_sub(offset).min(bytes.len() as u64) as usize;
        let prehashed = self.hints.chain(offset, &bytes[..len]);
        let (hasher, early) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if offset != hasher.len_bytes() {
            early.insert(offset, (len, prehashed));
            return Ok(());
        }

        hasher.add_chained(&bytes[..len], &prehashed);
        while let Some((len, prehashed)) = early.remove(&hasher.len_bytes()) {
            let mut bytes = vec![0; len - hasher.follow(&prehashed)];
            self.file.read_exact_at(&mut bytes, hasher.len_bytes())?;
            hasher.add(&bytes);
        }
        Ok(())
    }

    pub fn finish(self) -> Sha256Hasher {
        self.state.into_inner().unwrap_or_else(PoisonError::into_inner).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_the_pieces_does_not_matter() {
        const PIECE: usize = 128 << 10;
        let bytes = Vec::from_iter((0..5 * PIECE).map(|at| (at % 251) as u8));
        let mut right = Sha256Hasher::default();
        right.add(&bytes[..4 * PIECE - 5]);
        for hints in [
            Sha256IntermediateStates::NONE,
            right.states(),
            &Sha256IntermediateStates::from_bytes(&bytes[..320]),
        ] {
            let file = tempfile::tempfile().unwrap();
            let hashing = Hashing::new(&file, right.len_bytes(), hints);
            for start in [4, 1, 0, 3, 2].map(|piece| piece * PIECE) {
                file.write_all_at(&bytes[start..][..PIECE], start as u64).unwrap();
                hashing.add(start as u64, &bytes[start..][..PIECE]).unwrap();
            }
            assert_eq!(hashing.finish(), right);
        }
    }
}
