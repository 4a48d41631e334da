//! Hashes a snapshot while several threads unpack it. SHA-256 cannot be divided, so afterwards all but one would wait.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    sync::{Mutex, PoisonError},
};

use crate::{base::os::FileExt as _, keyspace::snapshot::Hashed};

/// Hashes the beginning of a file whose pieces are written in any order.
pub(super) struct Hashing<'f> {
    file: &'f File,
    /// How many bytes to hash.
    len_bytes: u64,
    /// The hash so far, and the offsets and lengths of the pieces that came too early.
    state: Mutex<(Hashed, BTreeMap<u64, usize>)>,
}

impl<'f> Hashing<'f> {
    pub fn new(file: &'f File, len_bytes: u64) -> Self {
        Self { file, len_bytes, state: Mutex::default() }
    }

    /// Takes `bytes` that were written at `offset`. If it is not their turn, they are read from the file later.
    pub fn add(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let len = self.len_bytes.saturating_sub(offset).min(bytes.len() as u64) as usize;
        let (hashed, early) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if offset != hashed.len_bytes() {
            early.insert(offset, len);
            return Ok(());
        }
        hashed.add(&bytes[..len]);
        while let Some(len) = early.remove(&hashed.len_bytes()) {
            let mut bytes = vec![0; len];
            self.file.read_exact_at(&mut bytes, hashed.len_bytes())?;
            hashed.add(&bytes);
        }
        Ok(())
    }

    pub fn finish(self) -> Hashed {
        self.state.into_inner().unwrap_or_else(PoisonError::into_inner).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::snapshot::Digest;

    #[test]
    fn the_order_of_the_pieces_does_not_matter() {
        let (file, bytes) = (tempfile::tempfile().unwrap(), (0..100).collect::<Vec<u8>>());
        let hashing = Hashing::new(&file, 75);
        for start in [80, 20, 0, 60, 40] {
            file.write_all_at(&bytes[start..][..20], start as u64).unwrap();
            hashing.add(start as u64, &bytes[start..][..20]).unwrap();
        }
        assert_eq!(hashing.finish().digest(), Digest::of(&bytes[..75]));
    }
}
