//! Small pieces of sentences and steps.

use super::step::Step;
use crate::base::finding::first_of;
pub(super) use crate::base::finding::joined_with_and as listed;

/// The condition for every statement that several members have all acknowledged writes.
pub(super) const NEWEST: &str = "these are the newest files of each member, and complete";

pub(super) fn step(why: impl Into<String>, command: impl Into<String>) -> Step {
    Step::new(why.into(), command.into())
}

/// Lets `short` take the place of all `steps` in the short way, at the last of them.
pub(super) fn shorten(steps: &mut [Step], mut short: Vec<Step>) {
    for step in steps.iter_mut().rev() {
        step.short = Some(std::mem::take(&mut short));
    }
}

/// The short way through `steps`. A replacement keeps the situation of its step.
pub(super) fn short_way(steps: &[Step]) -> Vec<Step> {
    let mut all = Vec::new();
    for manual in steps {
        for one in manual.short.as_deref().unwrap_or(std::slice::from_ref(manual)) {
            let only_if = manual.only_if.clone().or_else(|| one.only_if.clone());
            all.push(Step { only_if, ..step(one.why_alone(), &one.command) });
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

/// Lists `keys`, which are the first of `count`.
pub(super) fn key_list(count: u64, keys: &[Vec<u8>]) -> String {
    let keys: Vec<String> = keys.iter().map(|key| key.escape_ascii().to_string()).collect();
    if keys.is_empty() { String::new() } else { format!(" ({})", first_of(count, &keys)) }
}

pub(super) fn range(one: &str, many: &str, from: u64, to: u64) -> String {
    if from == to { format!("{one} {from}") } else { format!("{many} {from} to {to}") }
}
