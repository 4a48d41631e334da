//! Sorts keys: digits are compared as numbers, and letters come last.

use std::cmp::Ordering;

/// Sorts keys like Go's `yaml`.
///
/// Go's comparison is not transitive for some keys (`a9`, `a10`, `a1b`), with which the sort of the
/// standard library may panic. A merge sort never does.
pub(super) fn sort<T>(mut keys: Vec<(&str, T)>) -> Vec<(&str, T)> {
    // Most keys are already in this order, because it is usually that of their bytes.
    if keys.array_windows().all(|[before, after]| !is_less(after.0, before.0)) {
        return keys;
    }

    let right = sort(keys.split_off(keys.len() / 2));
    let left = sort(keys);
    let mut merged = Vec::with_capacity(left.len() + right.len());
    let (mut left, mut right) = (left.into_iter().peekable(), right.into_iter().peekable());
    while let (Some(a), Some(b)) = (left.peek(), right.peek()) {
        let next = if is_less(b.0, a.0) { right.next() } else { left.next() };
        merged.extend(next);
    }
    merged.extend(left.chain(right));
    merged
}

/// Returns whether key `a` sorts before `b`. At their first difference, letters are compared as
/// characters and come after everything else, and digits are compared as numbers.
fn is_less(a: &str, b: &str) -> bool {
    let common_len: usize =
        a.chars().zip(b.chars()).take_while(|(a, b)| a == b).map(|(c, _)| c.len_utf8()).sum();
    let (rest_a, rest_b) = (&a[common_len..], &b[common_len..]);
    let (Some(first_a), Some(first_b)) = (rest_a.chars().next(), rest_b.chars().next()) else {
        return rest_a.len() < rest_b.len();
    };

    match (first_a.is_alphabetic(), first_b.is_alphabetic()) {
        (true, true) => first_a < first_b,
        (false, false) => {
            // A zero counts within a number, but not at its beginning.
            let digits_before =
                a[..common_len].rsplit(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
            let continues_number =
                (first_a == '0' || first_b == '0') && digits_before.contains(|c| c != '0');
            let (a, b) = (leading_digits(rest_a), leading_digits(rest_b));
            let order =
                parse_wrapping(a, continues_number).cmp(&parse_wrapping(b, continues_number));
            order.then(a.len().cmp(&b.len())).then(first_a.cmp(&first_b)) == Ordering::Less
        }
        (_, is_letter) => is_letter,
    }
}

fn leading_digits(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default()
}

/// Parses a number with the size of Go's `int64`, and wraps on overflow like Go. If the digits
/// continue a number, a 1 is put before them, so that their leading zeros count.
fn parse_wrapping(digits: &str, continues_number: bool) -> i64 {
    digits.bytes().fold(i64::from(continues_number), |number, digit| {
        number.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_keys_count_and_letters_come_last() {
        let keys =
            ["a_b", "ab", "node-10", "node-9", "a-b", "Z", "1", "node-09", "node-", "10", "2"];
        let sorted = sort(keys.map(|key| (key, ())).to_vec());
        let sorted: Vec<&str> = sorted.into_iter().map(|(key, ())| key).collect();
        let wanted =
            ["1", "2", "10", "Z", "a-b", "a_b", "ab", "node-", "node-9", "node-09", "node-10"];
        assert_eq!(sorted, wanted);
    }

    #[test]
    fn a_comparison_that_runs_in_circles_does_no_harm() {
        let keys: Vec<String> =
            (0..999).map(|n| format!("a{}{}", n % 97, ["", "b", "0"][n % 3])).collect();
        assert_eq!(sort(keys.iter().map(|key| (key.as_str(), ())).collect()).len(), keys.len());
    }
}
