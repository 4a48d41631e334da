//! Small pieces of sentences and steps.

use super::step::Step;
use crate::base::finding::first_of;

/// The condition for every statement that several members have all acknowledged writes.
pub(super) const NEWEST: &str = "these are the newest files of each member, and complete";

pub(super) fn step(why: impl Into<String>, command: impl Into<String>) -> Step {
    Step { only_if: None, why: why.into(), command: command.into() }
}

/// Limits `steps` to a situation, and names it in the first of them.
pub(super) fn limit(steps: &mut [Step], only_if: &str) {
    if let Some(first) = steps.first_mut() {
        first.why = format!("{only_if}: {}", first.why);
    }
    for step in steps {
        step.only_if = Some(only_if.to_owned());
    }
}

/// Lists `keys`, which are the first of `count`.
pub(super) fn key_list(count: u64, keys: &[Vec<u8>]) -> String {
    let keys: Vec<String> = keys.iter().map(|key| key.escape_ascii().to_string()).collect();
    if keys.is_empty() { String::new() } else { format!(" ({})", first_of(count, &keys)) }
}

pub(super) fn range(one: &str, many: &str, from: u64, to: u64) -> String {
    if from == to { format!("{one} {from}") } else { format!("{many} {from} to {to}") }
}

/// Joins words: `a`, `a and b`, `a, b and c`.
pub(super) fn listed(words: &[String]) -> String {
    match words {
        [] => String::new(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}
