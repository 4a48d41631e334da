//! SHA-256 with one block in each lane of a vector.

/// Repeats the body for each value. An index then is a constant, so an array of vectors can stay in
/// registers.
macro_rules! unrolled {
    ($index:ident in [$($value:literal)*] $body:block) => { $({ let $index: usize = $value; $body })* };
}

/// Defines the kernels for one width of vectors. It is a macro because the methods of a trait
/// cannot enable instructions in safe code.
///
/// The module supplies `Vector`, `LANES`, and the operations on them. The compiler fuses the shifts
/// into rotations, and the logic into single instructions, where the processor has those.
macro_rules! kernels {
    ($features:literal) => {
        #[inline]
        #[target_feature(enable = $features)]
        fn shift(x: Vector, bits: i32) -> Vector {
            shift_right(x, _mm_cvtsi32_si128(bits))
        }

        #[inline]
        #[target_feature(enable = $features)]
        fn rotate(x: Vector, bits: i32) -> Vector {
            or(shift(x, bits), shift_left(x, _mm_cvtsi32_si128(32 - bits)))
        }

        /// Word `t` of the message schedule, from the words 16, 15, 7 and 2 before it.
        #[inline]
        #[target_feature(enable = $features)]
        fn next_word(w16: Vector, w15: Vector, w7: Vector, w2: Vector) -> Vector {
            let sigma0 = xor(xor(rotate(w15, 7), rotate(w15, 18)), shift(w15, 3));
            let sigma1 = xor(xor(rotate(w2, 17), rotate(w2, 19)), shift(w2, 10));
            add(add(w16, sigma0), add(w7, sigma1))
        }

        /// Fills `schedule` with the word that each round adds, including its constant. It does not
        /// depend on the state.
        #[inline]
        #[target_feature(enable = $features)]
        fn fill_schedule(schedule: &mut [Vector; 64], blocks: &[Block; LANES]) {
            let quarters: &[[Quarter; 4]; LANES] = cast_ref(blocks);
            let mut w = [splat(0); 16];
            unrolled!(quarter in [0 1 2 3] {
                let mut rows = [splat(0); 4];
                unrolled!(row in [0 1 2 3] { rows[row] = load_big_endian(quarters, row, quarter); });
                let (low, next_low) = (zip_low(rows[0], rows[2]), zip_low(rows[1], rows[3]));
                let (high, next_high) = (zip_high(rows[0], rows[2]), zip_high(rows[1], rows[3]));
                w[4 * quarter] = zip_low(low, next_low);
                w[4 * quarter + 1] = zip_high(low, next_low);
                w[4 * quarter + 2] = zip_low(high, next_high);
                w[4 * quarter + 3] = zip_high(high, next_high);
            });
            for first in [0, 16, 32] {
                unrolled!(t in [0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15] {
                    schedule[first + t] = add(w[t], splat(ROUND[first + t].cast_signed()));
                    w[t] = next_word(w[t], w[(t + 1) % 16], w[(t + 9) % 16], w[(t + 14) % 16]);
                });
            }
            unrolled!(t in [0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15] {
                schedule[48 + t] = add(w[t], splat(ROUND[48 + t].cast_signed()));
            });
        }

        /// Continues each of the `states` with its span.
        #[target_feature(enable = $features)]
        pub(super) fn spans(states: &mut [State], spans: &[Span]) {
            for (states, spans) in states.chunks_mut(LANES).zip(spans.chunks(LANES)) {
                let mut sum: [Vector; 8] =
                    from_fn(|word| from_words(from_fn::<_, LANES, _>(|lane| states.get(lane).map_or(0, |it| it[word]))));
                let (mut blocks, mut schedule) = ([[0; BLOCK_BYTES]; LANES], [splat(0); 64]);
                for number in 0..SPAN_BLOCKS {
                    // These blocks compete for one set of the cache, so read each only once.
                    for (block, span) in blocks.iter_mut().zip(spans) {
                        *block = span[number];
                    }
                    fill_schedule(&mut schedule, &blocks);
                    let [mut a, mut b, mut c, mut d, mut e, mut f, mut g, mut h] = sum;
                    for words in schedule.as_chunks::<8>().0 {
                        unrolled!(t in [0 1 2 3 4 5 6 7] {
                            let sum1 = xor(xor(rotate(e, 6), rotate(e, 11)), rotate(e, 25));
                            let sum0 = xor(xor(rotate(a, 2), rotate(a, 13)), rotate(a, 22));
                            let t1 = add(add(add(h, words[t]), xor(g, and(e, xor(f, g)))), sum1);
                            let t2 = add(sum0, xor(b, and(xor(a, b), xor(b, c))));
                            (a, b, c, d, e, f, g, h) = (add(t1, t2), a, b, c, add(d, t1), e, f, g);
                        });
                    }
                    let end = [a, b, c, d, e, f, g, h];
                    unrolled!(word in [0 1 2 3 4 5 6 7] { sum[word] = add(sum[word], end[word]); });
                }
                let words = sum.map(|vector| to_words(vector));
                for (lane, state) in states.iter_mut().enumerate() {
                    *state = from_fn(|word| words[word][lane]);
                }
            }
        }
    };
}

/// Defines `stream` for a module with the [`kernels`] and `rotations`. The schedules run in lanes,
/// and the rounds in ordinary registers.
macro_rules! stream {
    ($features:literal) => {
        /// Continues `state` with the `blocks`.
        #[target_feature(enable = $features)]
        pub(super) fn stream(state: &mut State, blocks: &[Block]) {
            let (groups, rest) = blocks.as_chunks();
            let mut schedule = [splat(0); 64];
            for group in groups {
                fill_schedule(&mut schedule, group);
                let schedule: &[[[u32; LANES]; 16]; 4] = cast_ref(&schedule);
                for lane in 0..LANES {
                    let [mut a, mut b, mut c, mut d, mut e, mut f, mut g, mut h] = *state;
                    for words in schedule {
                        unrolled!(t in [0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15] {
                            let sum1 = rotations(e, [6, 11, 25]);
                            let sum0 = rotations(a, [2, 13, 22]);
                            let t1 = h.wrapping_add(words[t][lane]).wrapping_add(g ^ (e & (f ^ g))).wrapping_add(sum1);
                            let t2 = sum0.wrapping_add(b ^ ((a ^ b) & (b ^ c)));
                            (a, b, c, d, e, f, g, h) = (t1.wrapping_add(t2), a, b, c, d.wrapping_add(t1), e, f, g);
                        });
                    }
                    let end = [a, b, c, d, e, f, g, h];
                    unrolled!(word in [0 1 2 3 4 5 6 7] { state[word] = state[word].wrapping_add(end[word]); });
                }
            }
            compress256(state, rest);
        }
    };
}

pub(super) use {kernels, stream, unrolled};
