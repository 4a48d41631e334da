//! Sixteen lanes, and rounds of one stream in a vector.

use std::{
    arch::x86_64::{
        __m512i as Vector, _mm512_add_epi32 as add, _mm512_and_si512 as and, _mm512_or_si512 as or,
        _mm512_set1_epi32 as splat, _mm512_sll_epi32 as shift_left,
        _mm512_srl_epi32 as shift_right, _mm512_unpackhi_epi32 as zip_high,
        _mm512_unpacklo_epi32 as zip_low, _mm512_xor_si512 as xor, *,
    },
    array::from_fn,
    hint::black_box,
};

use bytemuck::{must_cast as cast, must_cast_ref as cast_ref};
use sha2::block_api::compress256;

use super::{
    BYTE_SWAP, Quarter, avx2,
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

/// Continues `state` with the `blocks`, in half the instructions that ordinary registers need.
///
/// A round computes `e` from the last four values of `e`, and `a` from those of `a`, in almost the same way. So lane 0 computes `e`, and
/// lane 1 computes `a` two rounds later. What one lane needs of the other is then ready a round ahead.
#[target_feature(enable = "avx512f,avx512bw,avx512vl")]
pub(super) fn stream(state: &mut State, blocks: &[Block]) {
    let (groups, rest) = blocks.as_chunks();
    // Wider vectors would close one of the three ports that the rounds use.
    let mut schedule = [_mm256_setzero_si256(); 64];
    let opaque = black_box(Opaque { e: E, a: A, both: E | A, signs: _mm_setr_epi32(1, -1, 0, 0) });
    let mut sum: Recent = from_fn(|age| cast([state[4 + age], state[age], 0, 0]));
    for group in groups {
        fill_stream_schedule(&mut schedule, group);
        let schedule: &[[u32; avx2::LANES]; 64] = cast_ref(&schedule);
        for block in 0..avx2::LANES {
            let mut recent = [pair(sum[0], sum[2]), pair(sum[1], sum[3]), sum[2], sum[3]];
            unrolled!(t in [0 1] {
                recent = round(recent, schedule[t][block], opaque);
                recent[0] = pair(recent[0], sum[1 - t]);
            });
            for words in schedule[2..].as_chunks::<31>().0 {
                unrolled!(t in [0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30] {
                    recent = round(recent, words[t][block], opaque);
                });
            }
            let later = round(round(recent, 0, opaque), 0, opaque);
            unrolled!(age in [0 1 2 3] { sum[age] = _mm_add_epi32(sum[age], pair(recent[age], later[age])); });
        }
    }
    for (age, both) in sum.into_iter().enumerate() {
        [state[4 + age], state[age], _, _] = cast::<_, [u32; 4]>(both);
    }
    compress256(state, rest);
}

/// [`stream`] is slower if this is inlined, which would depend on how the crate is split into
/// codegen units.
#[inline(never)]
#[target_feature(enable = "avx2")]
fn fill_stream_schedule(schedule: &mut [__m256i; 64], blocks: &[Block; avx2::LANES]) {
    avx2::fill_schedule(schedule, blocks);
}

/// The last four values of both lanes, the newest first.
type Recent = [__m128i; 4];

/// The mask of the lane that computes `e`.
const E: u8 = 1;
/// The mask of the lane that computes `a`.
const A: u8 = 2;

/// Constants that the compiler must not see, or it would add blends and reorder the additions, and each round would take longer.
#[derive(Clone, Copy)]
struct Opaque {
    e: u8,
    a: u8,
    both: u8,
    /// The new `e` adds `h`. The new `a` follows from the new `e`, and subtracts `d`.
    signs: __m128i,
}

#[inline]
#[target_feature(enable = "avx2")]
fn pair(e: __m128i, a: __m128i) -> __m128i {
    _mm_blend_epi32::<{ A as i32 }>(e, a)
}

#[inline]
#[target_feature(enable = "avx512f,avx512vl")]
fn round([x0, x1, x2, x3]: Recent, word: u32, Opaque { e, a, both, signs }: Opaque) -> Recent {
    // Truth tables, and the shuffle that swaps the two lanes.
    const XOR: i32 = 0x96;
    const CHOICE: i32 = 0xca;
    const MAJORITY: i32 = 0xe8;
    const SWAP: i32 = 0b11_10_00_01;
    let rotations = _mm_ternarylogic_epi32::<XOR>(
        _mm_rorv_epi32(x0, _mm_setr_epi32(6, 2, 0, 0)),
        _mm_rorv_epi32(x0, _mm_setr_epi32(11, 13, 0, 0)),
        _mm_rorv_epi32(x0, _mm_setr_epi32(25, 22, 0, 0)),
    );
    let logic = _mm_mask_ternarylogic_epi32::<CHOICE>(x0, e, x1, x2);
    let logic = _mm_mask_ternarylogic_epi32::<MAJORITY>(logic, a, x1, x2);
    let early = _mm_add_epi32(_mm_sign_epi32(x3, signs), _mm_cvtsi32_si128(word.cast_signed()));
    let early = _mm_add_epi32(early, _mm_shuffle_epi32::<SWAP>(x1));
    [_mm_add_epi32(_mm_maskz_add_epi32(both, early, logic), rotations), x0, x1, x2]
}
