//! The operations on the sixteen lanes of AVX-512. They hash only spans: for one stream, AVX-512
//! was slower than AVX2 on an AMD EPYC.

use std::{
    arch::x86_64::{
        __m512i as Vector, _mm512_add_epi32 as add, _mm512_and_si512 as and, _mm512_or_si512 as or,
        _mm512_set1_epi32 as splat, _mm512_sll_epi32 as shift_left,
        _mm512_srl_epi32 as shift_right, _mm512_unpackhi_epi32 as zip_high,
        _mm512_unpacklo_epi32 as zip_low, _mm512_xor_si512 as xor, *,
    },
    array::from_fn,
};

use bytemuck::{must_cast as cast, must_cast_ref as cast_ref};

use super::{
    BYTE_SWAP, Quarter,
    lanes::{kernels, unrolled},
};
use crate::base::sha256::{BLOCK_BYTES, Block, SPAN_BLOCKS, Span, State, constants::ROUND};

const LANES: usize = 16;

kernels!("avx512f,avx512bw,avx512vl");

#[target_feature(enable = "avx512f")]
fn from_words(words: [u32; LANES]) -> Vector {
    let [low, high]: [__m256i; 2] = cast(words);
    _mm512_inserti64x4::<1>(_mm512_castsi256_si512(low), high)
}

#[target_feature(enable = "avx512f")]
fn to_words(vector: Vector) -> [u32; LANES] {
    cast([_mm512_castsi512_si256(vector), _mm512_extracti64x4_epi64::<1>(vector)])
}

/// Loads one `quarter` of every fourth block from `first` on.
#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn load_big_endian(blocks: &[[Quarter; 4]; LANES], first: usize, quarter: usize) -> Vector {
    let mut all = _mm512_castsi128_si512(cast(blocks[first][quarter]));
    all = _mm512_inserti32x4::<1>(all, cast(blocks[first + 4][quarter]));
    all = _mm512_inserti32x4::<2>(all, cast(blocks[first + 8][quarter]));
    all = _mm512_inserti32x4::<3>(all, cast(blocks[first + 12][quarter]));
    _mm512_shuffle_epi8(all, _mm512_broadcast_i32x4(cast(BYTE_SWAP)))
}
