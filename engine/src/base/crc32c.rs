//! CRC-32C (Castagnoli), the checksum of etcd's WAL, snapfiles and hashes.
//!
//! Values are complete checksums, as etcd stores them. They can be extended with more data.

use crc_fast::{CrcAlgorithm, Digest};

const ALGORITHM: CrcAlgorithm = CrcAlgorithm::Crc32Iscsi;

/// Returns the checksum of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    extend(0, bytes)
}

/// Extends `crc` by `bytes`. A `crc` of 0 is the checksum of no data.
pub fn extend(crc: u32, bytes: &[u8]) -> u32 {
    // A complete checksum is the inverted register, so invert it back.
    let mut digest = Digest::new_with_init_state(ALGORITHM, u64::from(!crc));
    digest.update(bytes);
    low_half(digest.finalize())
}

/// Returns the checksum of two adjacent pieces of data, given the checksum of each piece and the
/// length of the second.
pub fn combine(first: u32, second: u32, second_len_bytes: u64) -> u32 {
    // Appending n bits multiplies the earlier polynomial by x^n. crc-fast's own function squares
    // matrices for this, which is twenty times as slow, and thousands of parts are combined in one
    // thread.
    multiply(shift_factor(second_len_bytes), first) ^ second
}

/// The polynomial without its highest term, with reversed bits as in the checksum.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// The polynomial 1, the neutral element of the multiplication.
const ONE: u32 = 1 << 31;

/// x to the powers 1, 2, 4, 8 and so on. After 31 entries they repeat, because the order of x
/// modulo this polynomial, which is x + 1 times a primitive polynomial, is 2^31 − 1.
const POWERS: [u32; 31] = {
    let mut powers = [ONE >> 1; 31];
    let mut i = 1;
    while i < powers.len() {
        powers[i] = multiply(powers[i - 1], powers[i - 1]);
        i += 1;
    }
    powers
};

/// Multiplies two polynomials modulo [`POLYNOMIAL`]. The highest bit is the coefficient of x^0.
const fn multiply(a: u32, mut b: u32) -> u32 {
    let (mut product, mut bit) = (0, ONE);
    while bit != 0 {
        if a & bit != 0 {
            product ^= b;
        }
        b = if b & 1 == 0 { b >> 1 } else { b >> 1 ^ POLYNOMIAL };
        bit >>= 1;
    }
    product
}

/// Entry `[i][b]` is the [`shift_factor`] of the length `b * 256^i`. The table is precomputed
/// because a scan combines the checksums of millions of short pieces.
static BYTE_POWERS: [[u32; 256]; 8] = {
    let (mut powers, mut i) = ([[ONE; 256]; 8], 0);
    while i < 8 * 255 {
        let (place, byte) = (i / 255, i % 255);
        // Skip three entries, because a byte has 2^3 bits.
        powers[place][byte + 1] =
            multiply(powers[place][byte], POWERS[(3 + 8 * place) % POWERS.len()]);
        i += 1;
    }
    powers
};

/// Returns x^(8 * `len_bytes`), the factor by which appending that many bytes multiplies a
/// checksum. It is the product of one table entry for each byte of the length.
fn shift_factor(len_bytes: u64) -> u32 {
    let digits = BYTE_POWERS.iter().zip(len_bytes.to_le_bytes()).filter(|(_, byte)| *byte != 0);
    digits.map(|(powers, byte)| powers[usize::from(byte)]).reduce(multiply).unwrap_or(ONE)
}

fn low_half(value: u64) -> u32 {
    (value & u64::from(u32::MAX)) as u32
}

/// The checksum of a piece of data and its length. Adjacent pieces can be computed in parallel and
/// joined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Crc32c {
    value: u32,
    len_bytes: u64,
}

impl Crc32c {
    /// Returns the checksum of no data.
    pub fn new() -> Self {
        Self::default()
    }

    /// Wraps the checksum of `len_bytes` bytes that was computed earlier.
    pub(crate) fn known(value: u32, len_bytes: u64) -> Self {
        Self { value, len_bytes }
    }

    pub(crate) fn len_bytes(&self) -> u64 {
        self.len_bytes
    }

    /// Appends `bytes`.
    pub fn update(&mut self, bytes: &[u8]) {
        self.value = extend(self.value, bytes);
        self.len_bytes += bytes.len() as u64;
    }

    /// Extends the checksum as if the data that `next` covers had been appended.
    pub fn join(&mut self, next: &Crc32c) {
        self.value = combine(self.value, next.value, next.len_bytes);
        self.len_bytes += next.len_bytes;
    }

    /// Returns the checksum of the data so far.
    pub fn value(&self) -> u32 {
        self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn crc_matches_the_published_vectors() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(crc32c(b""), 0);
        // etcd's status hash of a db that contains only the empty buckets key and meta.
        assert_eq!(crc32c(b"keymeta"), 0xd102_f6ec);
    }

    #[test]
    fn lengths_beyond_four_gib_combine_as_in_crc_fast() {
        for len in [0, 1, 7, 1 << 20, (1 << 32) + 5, (1 << 45) - 1, u64::MAX >> 3] {
            for (first, second) in [(0, 0), (1, 2), (0xdead_beef, 0x1234_5678), (u32::MAX, 0)] {
                let expected =
                    crc_fast::checksum_combine(ALGORITHM, first.into(), second.into(), len);
                assert_eq!(u64::from(combine(first, second, len)), expected, "{len}");
            }
        }
    }

    proptest! {
        #[test]
        fn parts_continued_or_combined_equal_the_whole(
            bytes in proptest::collection::vec(any::<u8>(), 0..600),
            cut in 0usize..600,
        ) {
            let (head, tail) = bytes.split_at(cut.min(bytes.len()));
            prop_assert_eq!(extend(crc32c(head), tail), crc32c(&bytes));
            let (mut first, mut second) = (Crc32c::new(), Crc32c::new());
            first.update(head);
            second.update(tail);
            first.join(&second);
            prop_assert_eq!(first.value(), crc32c(&bytes));
            prop_assert_eq!(combine(crc32c(head), crc32c(tail), tail.len() as u64), crc32c(&bytes));
        }
    }
}
