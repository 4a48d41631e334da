//! The vector code for x86-64. It is safe Rust: the crate `multiversion` checks the processor before it calls a function.

mod avx2;
mod avx512;
mod lanes;
mod sha;
mod ssse3;

use multiversion::target::match_target;
use multiversion_macros::multiversion;
use sha2::block_api::compress256;

use super::{
    Block, Span, State,
    way::{Spans, Stream, Way, Ways, has_sha, one_by_one},
};

/// Four words of a block.
type Quarter = [u8; 16];

/// The shuffle that reads four big-endian words.
const BYTE_SWAP: Quarter = [3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12];

/// In a debug build, `u32::rotate_right` calls an unoptimised copy in some dependency, which makes the hash five times as slow.
#[inline(always)]
fn rotated(word: u32, bits: u32) -> u32 {
    let (low, high) = (word >> bits, word << (32 - bits));
    low | high
}

/// The code of a module, if the processor has its instructions.
macro_rules! ways {
    ($module:ident, $target:tt) => {{
        #[multiversion(targets($target))]
        fn is_available() -> bool {
            match_target! { $target => true, _ => false, }
        }
        #[multiversion(targets($target))]
        fn stream(state: &mut State, blocks: &[Block]) {
            match_target! { $target => $module::stream(state, blocks), _ => compress256(state, blocks), }
        }
        #[multiversion(targets($target))]
        fn spans(states: &mut [State], spans: &[Span]) {
            match_target! { $target => $module::spans(states, spans), _ => one_by_one(states, spans), }
        }
        let name = stringify!($module);
        is_available().then_some(Ways { stream: Way { name, run: stream }, spans: Way { name, run: spans } })
    }};
}

/// The SHA instructions, if the processor has them: the crate `sha2` for one stream, and our own code for pairs of spans.
fn sha_instructions() -> Option<Ways> {
    #[multiversion(targets("x86_64+sha+ssse3"))]
    fn spans(states: &mut [State], spans: &[Span]) {
        match_target! { "x86_64+sha+ssse3" => sha::spans(states, spans), _ => one_by_one(states, spans), }
    }
    let library = Ways::library();
    has_sha().then_some(Ways { spans: Way { run: spans, ..library.spans }, ..library })
}

/// The ways of this processor, the fastest first.
pub(super) fn available() -> (Vec<Stream>, Vec<Spans>) {
    let (sha, avx512) = (sha_instructions(), ways!(avx512, "x86_64+avx512f+avx512bw+avx512vl"));
    let (avx2, ssse3) = (ways!(avx2, "x86_64+avx2+bmi1+bmi2"), ways!(ssse3, "x86_64+ssse3"));
    // For spans, the sixteen lanes of AVX-512 are faster than the SHA instructions, and the eight of AVX2 are slower.
    (
        [sha, avx512, avx2, ssse3].iter().flatten().map(|it| it.stream).collect(),
        [avx512, sha, avx2, ssse3].iter().flatten().map(|it| it.spans).collect(),
    )
}
