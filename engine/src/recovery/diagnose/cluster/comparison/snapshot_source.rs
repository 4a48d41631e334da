//! Finds the member that a snapshot was taken from. The db itself does not name it.

use std::path::Path;

use crate::{base::ids::MemberId, input::member::Opened, keyspace::schema::members::Member};

/// Guesses which of `members` the snapshot file at `path` was taken from, since a db does not say. Returns `None` without a
/// hint.
///
/// The member id in the metadata of a compressed snapshot comes first, then a member name in the name of the file or its
/// directory. A name proves nothing, so any advice that relies on it must state that condition.
pub(crate) fn source(path: &Path, opened: &Opened, members: &[Member]) -> Option<MemberId> {
    let metadata = opened.unpacked().and_then(|unpacked| unpacked.manifest.as_ref());
    if let Some(id) = metadata.and_then(|metadata| metadata.facts.member_id) {
        return Some(id);
    }
    let mut names = path.iter().rev().take(2).filter_map(|name| name.to_str());
    names.find_map(|name| member_named_in(name, members))
}

/// The member whose name occurs as a word in `text`, or `None` if there is none or several. A name that is part of a longer
/// matching name does not count: `etcd-2.db` names `etcd-2`, even if another member is called `etcd`.
fn member_named_in(text: &str, members: &[Member]) -> Option<MemberId> {
    let found: Vec<&Member> =
        members.iter().filter(|member| has_word(text, &member.name)).collect();
    let longest = found.iter().max_by_key(|member| member.name.len())?;
    let is_longest_or_part_of_it = |other: &&Member| {
        other.id == longest.id || (other.name != longest.name && longest.name.contains(&other.name))
    };
    found.iter().all(is_longest_or_part_of_it).then_some(longest.id)
}

/// Whether `word` occurs in `text` with no letter or digit directly before or after it. An empty word never does.
fn has_word(text: &str, word: &str) -> bool {
    let is_whole = |(start, _): (usize, &str)| {
        let (before, rest) = text.split_at(start);
        let after = rest.strip_prefix(word).unwrap_or_default();
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
    };
    !word.is_empty() && text.match_indices(word).any(is_whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_identifies_a_member_only_if_it_names_exactly_one() {
        let member = |(id, name): (u64, &str)| Member {
            id: MemberId(id),
            name: name.to_owned(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            is_learner: false,
        };
        let members = [(1, "cp"), (2, "cp-2"), (3, "m1"), (4, "twin"), (5, "twin"), (6, "")];
        let named = |text| member_named_in(text, &members.map(member)).map(|id| id.0);
        assert_eq!(named("backup-m1.db"), Some(3));
        assert_eq!(named("cp-2.db"), Some(2));
        assert_eq!(named("cp.db"), Some(1));
        for text in ["m10.db", "m1-or-cp.db", "twin.db", "a.db"] {
            assert_eq!(named(text), None, "{text}");
        }
    }
}
