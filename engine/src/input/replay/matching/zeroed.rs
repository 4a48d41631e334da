//! Recognises a value in which a disk failure has replaced a part with zeros.

/// A client that repeats an update changes a counter or a time, but not this many bytes to zero and
/// nothing else.
const MIN_ZEROED_BYTES: usize = 16;

/// Whether `stored` has a run of zeros that is long enough for [`is_zeroed`]. This avoids most
/// searches for a logged value.
pub(super) fn has_zeros(stored: &[u8]) -> bool {
    memchr::memmem::find(stored, &[0; MIN_ZEROED_BYTES]).is_some()
}

/// Whether `stored` equals `logged`, except that one part of it is replaced by zeros. A value that
/// has only zeros does not count.
pub(super) fn is_zeroed(stored: &[u8], logged: &[u8]) -> bool {
    let pairs = || stored.iter().zip(logged);
    let differs = |(stored_byte, logged_byte): (&u8, &u8)| stored_byte != logged_byte;
    let part = pairs().position(differs).zip(pairs().rposition(differs));
    let part = part.and_then(|(first, last)| stored.get(first..=last)).unwrap_or_default();

    stored.len() == logged.len()
        && part.iter().all(|byte| *byte == 0)
        && pairs().filter(|pair| differs(*pair)).count() >= MIN_ZEROED_BYTES
        && stored.iter().any(|byte| *byte != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_long_run_of_zeros_counts() {
        let with = |zeros: &[(usize, usize)]| {
            let mut stored = [7; 64];
            zeros.iter().for_each(|(from, to)| stored[*from..*to].fill(0));
            is_zeroed(&stored, &[7; 64])
        };
        assert!(with(&[(48, 64)]) && with(&[(8, 40)]));
        assert!(
            !with(&[]) && !with(&[(56, 64)]) && !with(&[(0, 64)]) && !with(&[(0, 20), (30, 50)])
        );
    }
}
