//! Computes the SHA-256 checksum of one stream.

use std::io;

use rayon::prelude::*;

use super::{
    BLOCK_BYTES, Digest, PrehashedSpans, SPAN_BYTES, Sha256IntermediateStates, State,
    constants::INITIAL, kernel::Kernels, states::to_bytes,
};

/// The vector code takes this many bytes at once, and is slow on fewer.
const GROUP_BYTES: usize = 8 * BLOCK_BYTES;
/// The size of one parallel task. It has one span for each lane of the widest vectors.
const TASK_BYTES: usize = 16 * SPAN_BYTES;

/// Hashes a file from its beginning, and records the state after each span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sha256Hasher {
    /// The state before `pending`.
    state: State,
    /// The bytes after the last whole group.
    pending: Vec<u8>,
    len_bytes: u64,
    states: Sha256IntermediateStates,
}

impl Default for Sha256Hasher {
    fn default() -> Self {
        Self {
            state: INITIAL,
            pending: Vec::new(),
            len_bytes: 0,
            states: Sha256IntermediateStates::default(),
        }
    }
}

impl Sha256Hasher {
    /// Hashes the next `bytes` of the file. It stops at the end of each span to record the state.
    pub fn add(&mut self, mut bytes: &[u8]) {
        let stream = Kernels::fastest().stream.run;
        while !bytes.is_empty() {
            let taken;
            if self.pending.is_empty() && bytes.len() >= GROUP_BYTES {
                let whole_groups = bytes.len() - bytes.len() % GROUP_BYTES;
                (taken, bytes) =
                    bytes.split_at(whole_groups.min(SPAN_BYTES - self.bytes_in_span()));
                stream(&mut self.state, taken.as_chunks().0);
            } else {
                (taken, bytes) = bytes.split_at(bytes.len().min(GROUP_BYTES - self.pending.len()));
                self.pending.extend_from_slice(taken);
                if self.pending.len() == GROUP_BYTES {
                    stream(&mut self.state, self.pending.as_chunks().0);
                    self.pending.clear();
                }
            }
            self.len_bytes += taken.len() as u64;
            if self.bytes_in_span() == 0 {
                self.states.0.push(self.state);
            }
        }
    }

    fn bytes_in_span(&self) -> usize {
        (self.len_bytes % SPAN_BYTES as u64) as usize
    }

    /// Skips the spans of `chain` if it begins at the current offset and with the current state.
    /// Returns the number of skipped bytes, or 0 for any other chain. Because of this comparison, a
    /// wrong hint cannot change a digest.
    #[must_use]
    pub fn follow(&mut self, chain: &PrehashedSpans) -> usize {
        let begins_here = (chain.offset, chain.start) == (self.len_bytes, self.state);
        let Some(end) = chain.ends.last().filter(|_| begins_here) else { return 0 };
        let len_bytes = chain.ends.len() * SPAN_BYTES;
        self.state = *end;
        self.states.0.extend(&chain.ends);
        self.len_bytes += len_bytes as u64;
        len_bytes
    }

    /// Adds `bytes`, and hashes only those that their `chain` does not cover.
    pub fn add_chained(&mut self, bytes: &[u8], chain: &PrehashedSpans) {
        let covered = self.follow(chain);
        self.add(&bytes[covered..]);
    }

    /// Adds `bytes`, on all threads as far as the `hints` are right.
    pub fn add_using_checkpoints(&mut self, bytes: &[u8], hints: &Sha256IntermediateStates) {
        if hints.is_empty() {
            return self.add(bytes);
        }
        let tasks = bytes.par_chunks(TASK_BYTES).enumerate();
        let chains: Vec<PrehashedSpans> = tasks
            .map(|(number, task)| hints.chain(self.len_bytes + (number * TASK_BYTES) as u64, task))
            .collect();
        for (task, chain) in bytes.chunks(TASK_BYTES).zip(&chains) {
            self.add_chained(task, chain);
        }
    }

    pub fn len_bytes(&self) -> u64 {
        self.len_bytes
    }

    /// Returns the state after each whole span. Unlike hints, these states are known to be correct.
    pub fn states(&self) -> &Sha256IntermediateStates {
        &self.states
    }

    /// Returns the digest of the bytes so far. It pads a copy, so more bytes can still be added.
    pub fn digest(&self) -> Digest {
        let bits = self.len_bytes.wrapping_mul(8).to_be_bytes();
        let mut padded = [&self.pending[..], &[0x80]].concat();
        padded.resize((padded.len() + bits.len()).next_multiple_of(BLOCK_BYTES) - bits.len(), 0);
        padded.extend(bits);
        let mut state = self.state;
        (Kernels::fastest().stream.run)(&mut state, padded.as_chunks().0);
        Digest(to_bytes(&state))
    }

    /// Adds the digest of the bytes so far, which is the trailer of a snapshot. Returns that
    /// trailer, and the digest of the whole file.
    pub fn append_own_digest(&mut self) -> (Digest, Digest) {
        let trailer = self.digest();
        self.add(&trailer.0);
        (trailer, self.digest())
    }
}

impl io::Write for Sha256Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
