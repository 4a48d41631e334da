//! The operations on the four lanes of SSSE3, for old processors and for virtual machines that hide
//! AVX2.

use std::{
    arch::x86_64::{
        __m128i as Vector, _mm_add_epi32 as add, _mm_and_si128 as and, _mm_or_si128 as or,
        _mm_set1_epi32 as splat, _mm_sll_epi32 as shift_left, _mm_srl_epi32 as shift_right,
        _mm_unpackhi_epi32 as zip_high, _mm_unpacklo_epi32 as zip_low, _mm_xor_si128 as xor, *,
    },
    array::from_fn,
};

use bytemuck::{must_cast as cast, must_cast as from_words, must_cast_ref as cast_ref};
use sha2::block_api::compress256;

use super::{
    BYTE_SWAP, Quarter,
    lanes::{kernels, stream, unrolled},
    rotated,
};
use crate::base::sha256::{BLOCK_BYTES, Block, SPAN_BLOCKS, Span, State, constants::ROUND};

const LANES: usize = 4;

kernels!("ssse3");
stream!("ssse3");

fn to_words(vector: Vector) -> [u32; LANES] {
    cast(vector)
}

/// Loads one `quarter` of the block `first`.
#[inline]
#[target_feature(enable = "ssse3")]
fn load_big_endian(blocks: &[[Quarter; 4]; LANES], first: usize, quarter: usize) -> Vector {
    _mm_shuffle_epi8(cast(blocks[first][quarter]), cast(BYTE_SWAP))
}

/// Without BMI2, a rotation overwrites its operand. Nesting them saves two copies.
#[inline(always)]
fn rotations(word: u32, [first, second, third]: [u32; 3]) -> u32 {
    rotated(rotated(rotated(word, third - second) ^ word, second - first) ^ word, first)
}
