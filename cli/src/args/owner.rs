//! Parses the owner of created files: names or numbers of a user and a group.

use etcdsnap_engine::staging::Owner;
use nix::unistd::{Group, User};

/// Parses `USER:GROUP`, or `USER:` for the user's login group. Like chown, prefers a name that the
/// system knows to a number.
pub fn owner(text: &str) -> Result<Owner, String> {
    let (user, group) = match text.split_once(':') {
        Some((user, group)) if !user.is_empty() => (user, group),
        _ => return Err("expected USER:GROUP (names or numeric IDs), such as etcd:etcd".to_owned()),
    };

    let lookup_error = |error: nix::errno::Errno| format!("{text}: {error}");
    let known_user = User::from_name(user).map_err(lookup_error)?;
    let uid = match &known_user {
        Some(user) => user.uid.as_raw(),
        None => {
            parse_id(user).ok_or_else(|| format!("user {user:?} does not exist on this system"))?
        }
    };

    let gid = if group.is_empty() {
        let known_user = known_user.ok_or_else(|| {
            format!("user {user} has no login group on this system: pass USER:GROUP")
        })?;
        known_user.gid.as_raw()
    } else {
        match Group::from_name(group).map_err(lookup_error)? {
            Some(group) => group.gid.as_raw(),
            None => parse_id(group)
                .ok_or_else(|| format!("group {group:?} does not exist on this system"))?,
        }
    };
    Ok(Owner { uid, gid })
}

/// Parses an id. Rejects the highest number, which the system interprets as "unchanged".
fn parse_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| *id != u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_are_owners_and_what_nobody_knows_is_none() {
        let owner_of = |uid, gid| Ok(Owner { uid, gid });
        assert_eq!(owner("root:root"), owner_of(0, 0));
        assert_eq!(owner("root:"), owner_of(0, 0));
        assert_eq!(owner("1234:5678"), owner_of(1234, 5678));
        assert_eq!(owner("root:5678"), owner_of(0, 5678));
        for text in [
            "",
            ":",
            ":0",
            "0",
            "root",
            "no such user:root",
            "root:no such group",
            "4294967295:0",
            "-1:0",
            "987654:",
        ] {
            assert!(owner(text).is_err(), "{text}");
        }
        assert!(owner("nobody-here:root").unwrap_err().contains("\"nobody-here\" does not exist"));
    }
}
