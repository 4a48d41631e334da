//! Hashes spans out of order, starting from the intermediate states that a writer has stored.

use std::{array::from_fn, fmt};

use super::{SPAN_BYTES, Span, State, constants::INITIAL, kernel::Kernels};

/// The state after each whole span of a file. States that were read from a file are only *hints*,
/// because the file may be damaged.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Sha256IntermediateStates(pub(super) Vec<State>);

/// A *chain* of adjacent spans that were hashed in advance. If the state at `offset` is `start`,
/// then the states after the spans are `ends`.
#[derive(Debug, Default)]
pub(crate) struct PrehashedSpans {
    pub(super) offset: u64,
    pub(super) start: State,
    pub(super) ends: Vec<State>,
}

impl Sha256IntermediateStates {
    /// No hints, so one thread hashes everything.
    pub const NONE: &Self = &Self(Vec::new());

    /// Reads states that are stored like digests.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let state =
            |stored: &[u8; 32]| from_fn(|word| u32::from_be_bytes(stored.as_chunks().0[word]));
        Self(bytes.as_chunks().0.iter().map(state).collect())
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(to_bytes).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Hashes the whole spans of `bytes`, which lie at `offset` in the file. The chain breaks off
    /// after the first span that does not end where the next one begins. It is empty without hints,
    /// and if no span begins at `offset`.
    pub fn chain(&self, offset: u64, bytes: &[u8]) -> PrehashedSpans {
        let first = usize::try_from(offset / SPAN_BYTES as u64).unwrap_or(usize::MAX);
        let spans: &[Span] = bytes.as_chunks().0.as_chunks().0;
        if first >= self.0.len() || spans.is_empty() || !offset.is_multiple_of(SPAN_BYTES as u64) {
            return PrehashedSpans::default();
        }
        let starts: Vec<State> =
            [&INITIAL].into_iter().chain(&self.0).skip(first).take(spans.len()).copied().collect();
        let mut ends = starts.clone();
        (Kernels::fastest().spans.run)(&mut ends, &spans[..starts.len()]);
        let links = ends.iter().zip(&starts[1..]).take_while(|(end, next)| end == next).count();
        ends.truncate(links + 1);
        PrehashedSpans { offset, start: starts[0], ends }
    }
}

impl fmt::Debug for Sha256IntermediateStates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} states", self.0.len())
    }
}

pub(super) fn to_bytes(state: &State) -> [u8; 32] {
    from_fn(|at| state[at / 4].to_be_bytes()[at % 4])
}
