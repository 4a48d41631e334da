//! Small pieces of sentences and steps.

use super::step::Step;
pub(super) use crate::base::finding::joined_with_and as listed;
use crate::{
    base::finding::{counted, first_of},
    recovery::diagnose::compare::Difference,
};

/// The condition for every statement that several members have all acknowledged writes.
pub(super) const NEWEST: &str = "these files are complete and current for each member";

/// The situation in which a member cannot rejoin its cluster.
pub(super) const QUORUM_IS_LOST: &str = "quorum is lost for good";

/// Creates a step in which the user runs `command`, with the explanation `why`.
pub(super) fn step(why: impl Into<String>, command: impl Into<String>) -> Step {
    Step::new(why.into(), command.into())
}

/// Makes `short` replace all of `steps` in the short procedure, `Answer::next_short`. The last step gets the replacement,
/// and the others get an empty one, which omits them.
pub(super) fn shorten(steps: &mut [Step], mut short: Vec<Step>) {
    for step in steps.iter_mut().rev() {
        step.short = Some(std::mem::take(&mut short));
    }
}

/// Makes `replacement` stand for all of `steps` in the procedure shown for a copy of a data dir, `Answer::next_for_copy`.
/// The last step gets the replacement, and the others get an empty one, which omits them.
pub(super) fn shorten_for_copy(steps: &mut [Step], mut replacement: Vec<Step>) {
    for step in steps.iter_mut().rev() {
        step.for_copy = Some(std::mem::take(&mut replacement));
    }
}

/// Builds a shorter procedure from the manual `steps`. Each is swapped for the steps that `replacement` returns, or kept if
/// that is `None`. Replacements inherit its "only if" condition, which is stated once for each run of steps that share it.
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
            set_condition(steps, &only_if);
        }
    }
    all
}

/// Sets the condition `only_if` on all `steps`, and prefixes it to the explanation of the first, so that the user reads it
/// once.
pub(super) fn set_condition(steps: &mut [Step], only_if: &str) {
    if let Some(first) = steps.first_mut() {
        first.why = format!("{only_if}: {}", first.why);
    }
    for step in steps {
        step.only_if = Some(only_if.to_owned());
    }
}

/// Marks the suggested `steps` as only needed if the earlier ones cannot work. `situation` tells the user when that is, in
/// words that follow "if", such as "the member does not start".
pub(super) fn fall_back(steps: &mut [Step], situation: &'static str) {
    for step in steps {
        step.fallback_if = Some(situation);
    }
}

/// Appends `sentence` to `text` after a full stop, and capitalizes it unless it begins with "etcd", which is always lower
/// case. It must not begin with a path or another name.
pub(super) fn followed_by(text: &str, sentence: &str) -> String {
    match sentence.split_at_checked(1).filter(|_| !sentence.starts_with("etcd")) {
        Some((first, rest)) => format!("{text}. {}{rest}", first.to_uppercase()),
        None => format!("{text}. {sentence}"),
    }
}

/// Returns the escaped `keys` in parentheses, to append to a message, or an empty text if there are none. They are the
/// first of `count` keys in total.
pub(super) fn key_list(count: u64, keys: &[Vec<u8>]) -> String {
    let keys: Vec<String> = keys.iter().map(|key| key.escape_ascii().to_string()).collect();
    if keys.is_empty() { String::new() } else { format!(" ({})", first_of(count, &keys)) }
}

/// Says how many keys differ, and names the first ones. If the first differing revision is unknown, a compaction may have
/// removed it. Only the keys that are unchanged since then could be compared, so the count is a lower bound.
pub(super) fn differing_keys(difference: &Difference) -> String {
    let bound = if difference.first_revision.is_none() { "at least " } else { "" };
    let count = counted(difference.count, "key differs", "keys differ");
    format!("{bound}{count}{}", key_list(difference.count, &difference.keys))
}

/// Describes an inclusive range with the singular noun `one` or the plural `many`, such as "entry 5" or "entries 5 to 9".
pub(super) fn range(one: &str, many: &str, from: u64, to: u64) -> String {
    if from == to { format!("{one} {from}") } else { format!("{many} {from} to {to}") }
}
