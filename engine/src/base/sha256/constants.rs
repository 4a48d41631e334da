//! The constants of SHA-256, computed as FIPS 180-4 defines them.

use super::State;

/// The state before the first block.
pub(super) const INITIAL: State = root_fractions(2);
/// The word that each round adds.
#[cfg(target_arch = "x86_64")]
pub(super) const ROUND: [u32; 64] = root_fractions(3);

/// The first 32 bits of the fractions of the roots of the first primes.
const fn root_fractions<const N: usize>(degree: u32) -> [u32; N] {
    let (mut fractions, mut found, mut number) = ([0; N], 0, 2_u128);
    while found < N {
        let mut divisor = 2;
        while number % divisor != 0 {
            divisor += 1;
        }
        if divisor == number {
            let (mut root, mut bit) = (0_u128, 1 << 36);
            while bit > 0 {
                if (root | bit).pow(degree) <= number << (32 * degree) {
                    root |= bit;
                }
                bit >>= 1;
            }
            fractions[found] = root as u32;
            found += 1;
        }
        number += 1;
    }
    fractions
}
