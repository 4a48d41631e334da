//! Formats counts with their nouns, and lists that are cut short.

use std::fmt::Display;

/// Formats a number with its noun: `1 entry`, `2 entries`.
pub fn counted(count: u64, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}

/// Formats an inclusive range with its noun: `entry 5`, `entries 5 to 9`.
pub(crate) fn describe_range(singular: &str, plural: &str, first: u64, last: u64) -> String {
    if first == last {
        format!("{singular} {first}")
    } else {
        format!("{plural} {first} to {last}")
    }
}

/// Joins `names`, which are the first of `count`, with spaces, and says how many more there are.
pub(crate) fn join_first_of_total(count: u64, names: &[String]) -> String {
    let more = count.saturating_sub(names.len() as u64);
    let names = names.join(" ");
    if more == 0 { names } else { format!("{names} and {more} more") }
}

/// Joins the first `limit` of `names` with commas, and says how many more there are.
pub(crate) fn comma_list_up_to(
    names: impl IntoIterator<Item = impl Display>,
    limit: usize,
) -> String {
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(limit).map(|name| name.to_string()).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Joins words: `a`, `a and b`, `a, b and c`.
pub(crate) fn joined_with_and(words: &[String]) -> String {
    match words {
        [] => String::new(),
        [only] => only.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}
