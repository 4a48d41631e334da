//! The vector code for x86-64. It is safe Rust: the crate `multiversion` checks the processor
//! before it calls a function.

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
    kernel::{Kernel, Kernels, SpanKernel, StreamKernel, has_sha, one_by_one},
};

/// Four words of a block.
type Quarter = [u8; 16];

/// The shuffle that reads four big-endian words.
const BYTE_SWAP: Quarter = [3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12];

/// In a debug build, `u32::rotate_right` calls an unoptimised copy in some dependency, which makes
/// the hash five times as slow.
#[inline(always)]
fn rotated(word: u32, bits: u32) -> u32 {
    let (low, high) = (word >> bits, word << (32 - bits));
    low | high
}

/// Returns the kernel `$function` of `$module`, if the processor has the instructions `$target`.
/// `multiversion` needs a `$fallback` for other processors, which is never called.
macro_rules! kernel {
    ($module:ident::$function:ident($states:ty, $input:ty), $target:tt, $fallback:ident) => {{
        #[multiversion(targets($target))]
        fn is_available() -> bool {
            match_target! { $target => true, _ => false, }
        }
        #[multiversion(targets($target))]
        fn run(states: &mut $states, input: &$input) {
            match_target! { $target => $module::$function(states, input), _ => $fallback(states, input), }
        }
        let run: fn(&mut $states, &$input) = run;
        is_available().then_some(Kernel { name: stringify!($module), run })
    }};
}

/// Returns the kernels that this processor can run, with the fastest first.
pub(super) fn available() -> (Vec<StreamKernel>, Vec<SpanKernel>) {
    let streams = [
        has_sha().then_some(Kernels::library().stream),
        kernel!(avx2::stream(State, [Block]), "x86_64+avx2+bmi1+bmi2", compress256),
        kernel!(ssse3::stream(State, [Block]), "x86_64+ssse3", compress256),
    ];
    // The sixteen lanes of AVX-512 are faster than the SHA instructions, and the eight of AVX2 are
    // slower.
    let spans = [
        kernel!(avx512::spans([State], [Span]), "x86_64+avx512f+avx512bw+avx512vl", one_by_one),
        kernel!(sha::spans([State], [Span]), "x86_64+sha+ssse3", one_by_one),
        kernel!(avx2::spans([State], [Span]), "x86_64+avx2+bmi1+bmi2", one_by_one),
        kernel!(ssse3::spans([State], [Span]), "x86_64+ssse3", one_by_one),
    ];
    (streams.into_iter().flatten().collect(), spans.into_iter().flatten().collect())
}
