//! Small pieces of sentences.

use crate::{
    base::finding::{counted, join_first_of_total},
    recovery::diagnose::compare::Difference,
};

/// The condition for every statement that several members have all acknowledged writes.
pub(super) const FILES_ARE_CURRENT: &str = "these files are complete and current for each member";

/// The situation in which a member cannot rejoin its cluster.
pub(super) const QUORUM_IS_LOST: &str = "quorum is lost for good";

/// Appends `sentence` to `text` after a full stop, and capitalizes it unless it begins with "etcd",
/// which is always lower case. It must not begin with a path or another name.
pub(super) fn append_sentence(text: &str, sentence: &str) -> String {
    let begins_with_lower_case_name = sentence.starts_with("etcd");
    match sentence.split_at_checked(1) {
        Some((first_letter, rest)) if !begins_with_lower_case_name => {
            format!("{text}. {}{rest}", first_letter.to_uppercase())
        }
        _ => format!("{text}. {sentence}"),
    }
}

/// Returns the escaped `keys` in parentheses, to append to a message, or an empty text if there are
/// none. They are the first of `count` keys in total.
pub(super) fn key_list(count: u64, keys: &[Vec<u8>]) -> String {
    let keys: Vec<String> = keys.iter().map(|key| key.escape_ascii().to_string()).collect();
    if keys.is_empty() {
        String::new()
    } else {
        format!(" ({})", join_first_of_total(count, &keys))
    }
}

/// Says how many keys differ, and names the first ones. If the first differing revision is unknown,
/// a compaction may have removed it. Only the keys that are unchanged since then could be compared,
/// so the count is a lower bound.
pub(super) fn describe_differing_keys(difference: &Difference) -> String {
    let may_compaction_hide_more = difference.first_revision.is_none();
    let bound = if may_compaction_hide_more { "at least " } else { "" };
    let count = counted(difference.count, "key differs", "keys differ");
    format!("{bound}{count}{}", key_list(difference.count, &difference.keys))
}
