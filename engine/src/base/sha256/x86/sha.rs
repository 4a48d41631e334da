//! Hashes two spans at once with the SHA instructions.
//!
//! Within one span, each instruction waits for the result of the one before it. The instructions of
//! a second span fill these pauses.

use std::arch::x86_64::{
    __m128i as Vector, _mm_add_epi32 as add, _mm_alignr_epi8, _mm_sha256msg1_epu32,
    _mm_sha256msg2_epu32, _mm_sha256rnds2_epu32, _mm_shuffle_epi8, _mm_shuffle_epi32,
};

use bytemuck::{must_cast as cast, must_cast_ref as cast_ref};

use super::{BYTE_SWAP, Quarter, lanes::unrolled};
use crate::base::sha256::{Span, State, constants::ROUND, kernel::one_by_one};

/// The constants of the 64 rounds, in groups of four.
const ROUND_GROUPS: [Vector; 16] = cast(ROUND);

/// A state in the layout of the instructions. FIPS 180-4 calls its eight words `a` to `h`.
#[derive(Clone, Copy)]
struct PackedState {
    abef: Vector,
    cdgh: Vector,
}

impl PackedState {
    fn from_state([a, b, c, d, e, f, g, h]: State) -> Self {
        Self { abef: cast([f, e, b, a]), cdgh: cast([h, g, d, c]) }
    }

    fn to_state(self) -> State {
        let [f, e, b, a]: [u32; 4] = cast(self.abef);
        let [h, g, d, c]: [u32; 4] = cast(self.cdgh);
        [a, b, c, d, e, f, g, h]
    }
}

/// Continues each of the `states` with its span.
#[target_feature(enable = "sha,ssse3")]
pub(super) fn spans(states: &mut [State], spans: &[Span]) {
    let (state_pairs, last_state) = states.as_chunks_mut();
    let (span_pairs, last_span) = spans.as_chunks();
    for (states, spans) in state_pairs.iter_mut().zip(span_pairs) {
        hash_pair(states, spans);
    }
    one_by_one(last_state, last_span);
}

/// Continues both `states` with their spans. The two take turns after every four rounds.
#[target_feature(enable = "sha,ssse3")]
fn hash_pair(states: &mut [State; 2], [first, second]: &[Span; 2]) {
    let mut sums = states.map(PackedState::from_state);
    for (first_block, second_block) in first.iter().zip(second) {
        let blocks: [&[Quarter; 4]; 2] = [cast_ref(first_block), cast_ref(second_block)];
        let mut working = sums;
        // The last sixteen words of each message schedule, as a ring of four groups.
        let mut schedules = [[cast([0_u32; 4]); 4]; 2];
        unrolled!(group in [0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15] {
            unrolled!(span in [0 1] {
                let schedule = &mut schedules[span];
                schedule[group % 4] = match blocks[span].get(group) {
                    Some(quarter) => _mm_shuffle_epi8(cast(*quarter), cast(BYTE_SWAP)),
                    None => next_words(schedule, group),
                };
                four_rounds(&mut working[span], add(schedule[group % 4], ROUND_GROUPS[group]));
            });
        });
        unrolled!(span in [0 1] {
            sums[span].abef = add(sums[span].abef, working[span].abef);
            sums[span].cdgh = add(sums[span].cdgh, working[span].cdgh);
        });
    }
    *states = sums.map(PackedState::to_state);
}

/// The four words of the message schedule for `group`, from the four groups before it in the ring
/// `schedule`.
#[inline]
#[target_feature(enable = "sha,ssse3")]
fn next_words(schedule: &[Vector; 4], group: usize) -> Vector {
    let (oldest, older) = (schedule[group % 4], schedule[(group + 1) % 4]);
    let (newer, newest) = (schedule[(group + 2) % 4], schedule[(group + 3) % 4]);
    let seven_words_back = _mm_alignr_epi8::<4>(newest, newer);
    _mm_sha256msg2_epu32(add(_mm_sha256msg1_epu32(oldest, older), seven_words_back), newest)
}

/// Runs four rounds with these `words`, which include their constants. One instruction runs two
/// rounds, with the two lower words.
#[inline]
#[target_feature(enable = "sha,ssse3")]
fn four_rounds(state: &mut PackedState, words: Vector) {
    let upper_words = _mm_shuffle_epi32::<0b1110>(words);
    // After two rounds, the old `abef` is the new `cdgh`. So the halves swap their roles, and then
    // swap them back.
    state.cdgh = _mm_sha256rnds2_epu32(state.cdgh, state.abef, words);
    state.abef = _mm_sha256rnds2_epu32(state.abef, state.cdgh, upper_words);
}
