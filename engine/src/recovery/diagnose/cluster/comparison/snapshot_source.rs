//! Finds the member that a snapshot was taken from. The db itself does not name it.

use std::path::Path;

use crate::{base::ids::MemberId, input::member::Opened, keyspace::schema::members::Member};

/// Guesses which of `members` the snapshot file at `path` was taken from, since a db does not say.
/// Returns `None` without a hint.
///
/// The member id in the metadata of a compressed snapshot comes first, then a member name in the
/// name of the file or its directory. A name proves nothing, so any advice that relies on it must
/// state that condition.
pub(crate) fn guess_source_member(
    path: &Path,
    opened: &Opened,
    members: &[Member],
) -> Option<MemberId> {
    let compressed_snapshot_metadata =
        opened.unpacked().and_then(|unpacked| unpacked.manifest.as_ref());
    if let Some(id) = compressed_snapshot_metadata.and_then(|metadata| metadata.facts.member_id) {
        return Some(id);
    }

    let mut file_and_dir_names = path.iter().rev().take(2).filter_map(|name| name.to_str());
    file_and_dir_names.find_map(|name| member_named_in(name, members))
}

/// The member whose name occurs as a word in `text`, or `None` if there is none or several. A name
/// that is part of a longer matching name does not count: `etcd-2.db` names `etcd-2`, even if
/// another member is called `etcd`.
fn member_named_in(text: &str, members: &[Member]) -> Option<MemberId> {
    let named_members: Vec<&Member> =
        members.iter().filter(|member| has_word(text, &member.name)).collect();
    let longest_match = named_members.iter().max_by_key(|member| member.name.len())?;

    let is_longest_or_part_of_it = |other: &&Member| {
        other.id == longest_match.id
            || (other.name != longest_match.name && longest_match.name.contains(&other.name))
    };
    named_members.iter().all(is_longest_or_part_of_it).then_some(longest_match.id)
}

/// Whether `word` occurs in `text` with no letter or digit directly before or after it. An empty
/// word never does.
fn has_word(text: &str, word: &str) -> bool {
    if word.is_empty() {
        return false;
    }

    text.match_indices(word).any(|(offset, _)| {
        let (before, rest) = text.split_at(offset);
        let after = rest.strip_prefix(word).unwrap_or_default();
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_identifies_a_member_only_if_it_names_exactly_one() {
        let member = |id: u64, name: &str| Member {
            id: MemberId(id),
            name: name.to_owned(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            is_learner: false,
        };
        let members = [
            member(1, "cp"),
            member(2, "cp-2"),
            member(3, "m1"),
            member(4, "twin"),
            member(5, "twin"),
            member(6, ""),
        ];

        assert_eq!(member_named_in("backup-m1.db", &members), Some(MemberId(3)));
        assert_eq!(member_named_in("cp-2.db", &members), Some(MemberId(2)));
        assert_eq!(member_named_in("cp.db", &members), Some(MemberId(1)));

        for file_name in ["m10.db", "m1-or-cp.db", "twin.db", "a.db"] {
            assert_eq!(member_named_in(file_name, &members), None, "{file_name}");
        }
    }
}
