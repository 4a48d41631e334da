//! Walks two sorted sequences side by side, such as the records of two dbs.

use std::{cmp::Ordering, iter};

/// The items that two sequences have under one key. At least one of them is present.
pub(super) type Paired<L, R> = (Option<L>, Option<R>);

/// Pairs the items that `compare` finds equal, and yields every other item alone, the lower first.
///
/// Each item is yielded once and in the order of its own sequence, even if a damaged db is not
/// sorted. An error is yielded alone as soon as it is next on its side, that of `left` first.
pub(super) fn pair_sorted<L, R, E>(
    left: impl Iterator<Item = Result<L, E>>,
    right: impl Iterator<Item = Result<R, E>>,
    compare: impl Fn(&L, &R) -> Ordering,
) -> impl Iterator<Item = Result<Paired<L, R>, E>> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    iter::from_fn(move || {
        let order = match (left.peek(), right.peek()) {
            (None, None) => return None,
            (Some(Err(_)), _) | (Some(Ok(_)), None) => Ordering::Less,
            (_, Some(Err(_))) | (None, Some(Ok(_))) => Ordering::Greater,
            (Some(Ok(next_left)), Some(Ok(next_right))) => compare(next_left, next_right),
        };
        let from_left = if order.is_le() { left.next() } else { None };
        let from_right = if order.is_ge() { right.next() } else { None };
        Some(match (from_left.transpose(), from_right.transpose()) {
            (Ok(from_left), Ok(from_right)) => Ok((from_left, from_right)),
            (Err(error), _) | (_, Err(error)) => Err(error),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::schema::{RecordKey, Revision};

    /// Pairs the words of `left` and `right`. A word that starts with `!` is an error, and `-` in
    /// the result is an absent item.
    fn paired(left: &'static str, right: &'static str) -> String {
        let items = |words: &'static str| {
            words
                .split_whitespace()
                .map(|word| if word.starts_with('!') { Err(word) } else { Ok(word) })
        };
        let pairs = pair_sorted(items(left), items(right), |left, right| left.cmp(right));
        let shown = pairs.map(|pair| match pair {
            Ok((left, right)) => [left.unwrap_or("-"), right.unwrap_or("-")].concat(),
            Err(error) => error.to_owned(),
        });
        Vec::from_iter(shown).join(" ")
    }

    #[test]
    fn equal_keys_are_paired_and_others_come_alone() {
        assert_eq!(paired("", ""), "");
        assert_eq!(paired("a b", ""), "a- b-");
        assert_eq!(paired("", "a b"), "-a -b");
        assert_eq!(paired("a b d f", "b c d e"), "a- bb -c dd -e f-");
    }

    #[test]
    fn an_error_on_either_side_comes_before_further_items() {
        assert_eq!(paired("a !left", "a b"), "aa !left -b");
        assert_eq!(paired("a b", "a !right"), "aa !right b-");
        assert_eq!(paired("a !left", "a !right"), "aa !left !right");
        assert_eq!(paired("!left", ""), "!left");
        assert_eq!(paired("", "!right"), "!right");
    }

    #[test]
    fn an_error_does_not_overtake_the_items_before_it() {
        assert_eq!(paired("c !left", "a b"), "-a -b c- !left");
        assert_eq!(paired("a b", "c !right"), "a- b- -c !right");
    }

    #[test]
    fn keys_that_are_out_of_order_or_repeated_are_not_lost() {
        assert_eq!(paired("b a c", "b a c"), "bb aa cc");
        assert_eq!(paired("a c b", "a b c"), "aa -b cc b-");
        assert_eq!(paired("a b c", "c a b"), "a- b- cc -a -b");
        assert_eq!(paired("a a b", "a b b"), "aa a- bb -b");
    }

    #[test]
    fn a_malformed_revision_is_a_key_like_any_other_unless_the_caller_parses_it() {
        let [second, third] = [2, 3].map(|main| Revision { main, sub: 0 }.encode());
        let truncated = &third[..9];
        let damaged = [&second[..], truncated];
        let intact = [&second[..], &third[..]];

        let [left, right] = [damaged, intact].map(|keys| keys.into_iter().map(Ok::<_, ()>));
        let as_bytes = Vec::from_iter(pair_sorted(left, right, |left, right| left.cmp(right)));
        assert_eq!(as_bytes.len(), 3);
        assert_eq!(as_bytes[1], Ok((Some(truncated), None)));
        assert_eq!(as_bytes[2], Ok((None, Some(&third[..]))));

        let [left, right] = [damaged, intact].map(|keys| keys.into_iter().map(RecordKey::parse));
        let mut parsed = pair_sorted(left, right, RecordKey::cmp);
        assert!(matches!(parsed.next(), Some(Ok((Some(_), Some(_))))));
        assert_eq!(parsed.next().unwrap().err(), RecordKey::parse(truncated).err());
    }
}
