//! Small pieces of sentences and steps.

use super::step::Step;
use crate::base::finding::first_of;
pub(super) use crate::base::finding::joined_with_and as listed;

/// The condition for every statement that several members have all acknowledged writes.
pub(super) const NEWEST: &str = "these files are complete and current for each member";

/// The situation in which a member cannot rejoin its cluster.
pub(super) const QUORUM_IS_LOST: &str = "quorum is lost for good";

pub(super) fn step(why: impl Into<String>, command: impl Into<String>) -> Step {
    Step::new(why.into(), command.into())
}

/// Lets `short` take the place of all `steps` in the short way, at the last of them.
pub(super) fn shorten(steps: &mut [Step], mut short: Vec<Step>) {
    for step in steps.iter_mut().rev() {
        step.short = Some(std::mem::take(&mut short));
    }
}

/// Lets `replacement` take the place of all `steps` in the procedure for a copy of a data dir.
pub(super) fn shorten_for_copy(steps: &mut [Step], mut replacement: Vec<Step>) {
    for step in steps.iter_mut().rev() {
        step.for_copy = Some(std::mem::take(&mut replacement));
    }
}

/// Replaces each of the manual `steps` that has a `replacement`. The new steps keep its situation.
pub(super) fn with_replacements(
    steps: &[Step],
    replacement: fn(&Step) -> Option<&[Step]>,
) -> Vec<Step> {
    let mut all = Vec::new();
    for manual in steps {
        for step in replacement(manual).unwrap_or(std::slice::from_ref(manual)) {
            all.push(step.in_place_of(manual));
        }
    }
    for steps in all.chunk_by_mut(|one, other| one.only_if == other.only_if) {
        if let Some(only_if) = steps.first().and_then(|first| first.only_if.clone()) {
            limit(steps, &only_if);
        }
    }
    all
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

/// Marks `steps` as only needed if the earlier ones cannot work.
pub(super) fn fall_back(steps: &mut [Step], situation: &'static str) {
    for step in steps {
        step.fallback_if = Some(situation);
    }
}

/// Adds a further sentence to `text`. It must not begin with a path or a name, because it gets a capital letter.
pub(super) fn followed_by(text: &str, sentence: &str) -> String {
    match sentence.split_at_checked(1).filter(|_| !sentence.starts_with("etcd")) {
        Some((first, rest)) => format!("{text}. {}{rest}", first.to_uppercase()),
        None => format!("{text}. {sentence}"),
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
