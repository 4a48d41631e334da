//! Recognises a logged value of which a disk has lost a part.

/// A client that repeats an update changes a counter or a time, but not this many bytes to zero and nothing else.
const LEAST_BYTES: usize = 16;

/// Whether `stored` is worth a search for its logged value.
pub(super) fn has_zeros(stored: &[u8]) -> bool {
    memchr::memmem::find(stored, &[0; LEAST_BYTES]).is_some()
}

/// Whether `stored` is `logged` with one run of zeros in place of a part.
pub(super) fn is_zeroed(stored: &[u8], logged: &[u8]) -> bool {
    let pairs = || stored.iter().zip(logged);
    let differs = |(one, other): (&u8, &u8)| one != other;
    let part = pairs().position(differs).zip(pairs().rposition(differs));
    let part = part.and_then(|(first, last)| stored.get(first..=last)).unwrap_or_default();
    stored.len() == logged.len()
        && part.iter().all(|byte| *byte == 0)
        && pairs().filter(|pair| differs(*pair)).count() >= LEAST_BYTES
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
