//! Chooses the examples from the help that an error shows.

use std::cmp::Reverse;

use super::{
    super::{line::Line, summary},
    is_among,
};

/// Returns the examples of the command in `line`, each on one line. Those that share the most flags
/// with `line` come first. An example that replaces the data of this node is left out, unless the
/// user has asked for that.
pub(super) fn nearest_examples(line: &Line<'_>) -> Vec<String> {
    let on_one_line = |example: &String| {
        Vec::from_iter(example.split_whitespace().filter(|word| *word != "\\")).join(" ")
    };
    let mut examples = Vec::from_iter(summary::examples(line.command).iter().map(on_one_line));

    // The later examples are special cases, such as dropping keys. One of them is only shown for a
    // flag that the first ones lack.
    let special = examples.split_off(examples.len().min(summary::MAX_EXAMPLES));
    let common = examples.join(" ");
    let is_special_flag = |word: &str| line.given(&[word]).is_some() && !is_among(word, &common);
    examples.extend(special.into_iter().filter(|it| it.split(' ').any(is_special_flag)));

    let may_apply = line.given(&["--apply"]).is_some();
    examples.retain(|it| it.starts_with("etcdsnap ") && (may_apply || !it.contains(" --apply")));
    examples.sort_by_cached_key(|example| {
        Reverse(example.split(' ').filter(|word| line.given(&[word]).is_some()).count())
    });
    examples.truncate(summary::MAX_EXAMPLES);
    examples
}
