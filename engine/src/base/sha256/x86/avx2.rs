//! The operations on the eight lanes of AVX2.

use std::{
    arch::x86_64::{
        __m256i as Vector, _mm256_add_epi32 as add, _mm256_and_si256 as and, _mm256_or_si256 as or,
        _mm256_set1_epi32 as splat, _mm256_sll_epi32 as shift_left,
        _mm256_srl_epi32 as shift_right, _mm256_unpackhi_epi32 as zip_high,
        _mm256_unpacklo_epi32 as zip_low, _mm256_xor_si256 as xor, *,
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

const LANES: usize = 8;

kernels!("avx2");
stream!("avx2,bmi1,bmi2");

fn to_words(vector: Vector) -> [u32; LANES] {
    cast(vector)
}

/// Loads one `quarter` of every fourth block from `first` on.
#[inline]
#[target_feature(enable = "avx2")]
fn load_big_endian(blocks: &[[Quarter; 4]; LANES], first: usize, quarter: usize) -> Vector {
    let both = _mm256_setr_m128i(cast(blocks[first][quarter]), cast(blocks[first + 4][quarter]));
    _mm256_shuffle_epi8(both, _mm256_broadcastsi128_si256(cast(BYTE_SWAP)))
}

#[inline(always)]
fn rotations(word: u32, [first, second, third]: [u32; 3]) -> u32 {
    rotated(word, first) ^ rotated(word, second) ^ rotated(word, third)
}
