//! Membership in the v2 store, up to 3.6: its JSON in a snapfile, and requests that change it.

use serde::Deserialize;

use super::roster::Roster;
use crate::{
    base::ids::MemberId,
    formats::{pb::requestpb::V2Request, v2tree::json},
    keyspace::schema::members::Member,
};

/// The effect of a v2 request on the db.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::input::replay) enum Effect {
    /// Sets the name and client URLs of a member.
    Attributes(MemberId, String, Vec<String>),
    /// Sets the cluster version.
    Version(String),
}

#[derive(Deserialize)]
struct Attributes {
    #[serde(default)]
    name: String,
    #[serde(rename = "clientURLs", default)]
    client_urls: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct RaftAttributes {
    #[serde(rename = "peerURLs", default)]
    peer_urls: Option<Vec<String>>,
    #[serde(rename = "isLearner", default)]
    is_learner: bool,
}

/// Returns the effect of `request` on the db, or `None` if it only changes the v2 store.
pub(in crate::input::replay) fn effect(request: &V2Request) -> Option<Effect> {
    if request.method != b"PUT" {
        return None;
    }
    // Go's decoder treats invalid UTF-8 in the same way.
    let val = String::from_utf8_lossy(&request.val);
    if request.path == b"/0/version" {
        return Some(Effect::Version(val.into_owned()));
    }

    let path = std::str::from_utf8(&request.path).ok()?;
    let id = path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
    let id = MemberId(u64::from_str_radix(id, 16).ok()?);
    let attributes: Attributes = serde_json::from_str(&val).ok()?;
    Some(Effect::Attributes(id, attributes.name, attributes.client_urls.unwrap_or_default()))
}

/// Reads the members in the JSON of a v2 store. Returns `None` if it has no directory of members,
/// or cannot be decoded.
pub(crate) fn roster(json: &[u8]) -> Option<Roster> {
    let (tree, mut roster) = (json::read(json).ok()?, Roster::default());
    let parse_id = |name| u64::from_str_radix(str::from_utf8(name).ok()?, 16).ok().map(MemberId);

    for (name, _) in tree.children(tree.get(b"/0/members")?) {
        let read_file = |file: &[u8]| tree.value(&[b"/0/members/", name, file].concat());
        let id = parse_id(name)?;
        let raft: RaftAttributes = serde_json::from_slice(read_file(b"/raftAttributes")?).ok()?;
        let attributes: Option<Attributes> =
            read_file(b"/attributes").and_then(|json| serde_json::from_slice(json).ok());
        let (name, client_urls) = attributes.map_or_else(Default::default, |attributes| {
            (attributes.name, attributes.client_urls.unwrap_or_default())
        });
        let peer_urls = raft.peer_urls.unwrap_or_default();
        let is_learner = raft.is_learner;
        roster.insert(Member { id, peer_urls, is_learner, name, client_urls });
    }

    for (name, _) in tree.get(b"/0/removed_members").into_iter().flat_map(|it| tree.children(it)) {
        roster.mark_removed(parse_id(name)?);
    }
    Some(roster)
}

/// What a server checks in the JSON of a v2 store before it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::input::replay) struct StoreSummary {
    /// The cluster version.
    pub(in crate::input::replay) version: Option<String>,
    /// Whether the store contains users' data. Source: etcd `IsMetaStoreOnly`.
    pub(in crate::input::replay) has_user_data: bool,
}

/// Summarises the JSON of a v2 store. If it cannot be decoded, the result is empty.
pub(in crate::input::replay) fn summary(json: &[u8]) -> StoreSummary {
    let tree = json::read(json).unwrap_or_default();
    let has_children = |node| tree.children(node).next().is_some();
    let mut top = tree.get(b"/").into_iter().flat_map(|root| tree.children(root));
    let has_user_data = top.any(|(name, node)| match name {
        // This directory contains the members and the cluster version.
        b"0" => false,
        // The directories of users and roles remain even if they are empty.
        b"2" => tree.children(node).any(|(_, node)| has_children(node)),
        _ => has_children(node),
    });
    let version = tree.value(b"/0/version").map(|it| String::from_utf8_lossy(it).into_owned());
    StoreSummary { version, has_user_data }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(path: &str, val: &str) -> V2Request {
        V2Request {
            method: b"PUT".to_vec(),
            path: path.into(),
            val: val.into(),
            ..V2Request::default()
        }
    }

    #[test]
    fn two_requests_touch_the_db() {
        let attributes = r#"{"name":"n0","clientURLs":["http://c"]}"#;
        assert_eq!(
            effect(&put("/0/members/8e9e05c52164694d/attributes", attributes)),
            Some(Effect::Attributes(
                MemberId(0x8e9e05c52164694d),
                "n0".into(),
                vec!["http://c".into()]
            ))
        );
        assert_eq!(effect(&put("/0/version", "3.5.0")), Some(Effect::Version("3.5.0".into())));
        assert_eq!(effect(&put("/1/key", "value")), None);
        assert_eq!(effect(&V2Request { method: b"SYNC".to_vec(), ..put("/0/version", "1") }), None);
    }

    #[test]
    fn members_are_read_from_a_v2_store() {
        let json = br#"{"Root":{"Path":"/","Value":"","Children":{"0":{"Children":{
            "members":{"Children":{"a1":{"Children":{
                "raftAttributes":{"Value":"{\"peerURLs\":[\"http://p\"],\"isLearner\":true}","Children":null},
                "attributes":{"Value":"{\"name\":\"n\",\"clientURLs\":[\"http://c\"]}","Children":null}}}}},
            "removed_members":{"Children":{"b2":{"Value":"removed","Children":null}}}}}}}}"#;
        let roster = roster(json).unwrap();
        let member = roster.get(MemberId(0xa1)).unwrap();
        assert_eq!((member.name.as_str(), member.is_learner), ("n", true));
        assert_eq!(member.peer_urls, ["http://p"]);
        assert!(roster.removed().contains(&MemberId(0xb2)));
        assert_eq!(super::roster(b"{}"), None);
    }

    #[test]
    fn what_users_keep_beside_the_members_may_be_nested_to_any_depth() {
        let deep = [r#"{"Children":{"k":"#.repeat(5000), "{}".into(), "}}".repeat(5000)].concat();
        let member = r#"{"Children":{"raftAttributes":{"Value":"{\"peerURLs\":[\"http://p\"]}"}}}"#;
        let json = format!(
            r#"{{"Root":{{"Children":{{"1":{deep},"0":{{"Children":{{"members":{{"Children":{{"a1":{member}}}}}}}}}}}}}}}"#
        );
        assert!(roster(json.as_bytes()).unwrap().get(MemberId(0xa1)).is_some());
    }

    #[test]
    fn what_users_keep_and_the_version_are_seen() {
        let look =
            |top: &str| summary(format!(r#"{{"Root":{{"Children":{{{top}}}}}}}"#).as_bytes());
        let version = r#""0":{"Children":{"version":{"Value":"3.5.0","Children":null}}}"#;
        let of = |version: Option<&str>, has_user_data| StoreSummary {
            version: version.map(str::to_owned),
            has_user_data,
        };
        assert_eq!(look(version), of(Some("3.5.0"), false));
        assert_eq!(look(r#""1":{"Children":{}}"#), of(None, false));
        assert_eq!(look(r#""1":{"Children":{"k":{"Value":"v"}}}"#), of(None, true));
        let roles = |roles| {
            format!(
                r#""2":{{"Children":{{"enabled":{{"Value":"true","Children":null}},"roles":{{"Children":{{{roles}}}}}}}}}"#
            )
        };
        assert_eq!(
            (look(&roles("")).has_user_data, look(&roles(r#""r":{}"#)).has_user_data),
            (false, true)
        );
        assert_eq!(summary(b"{"), StoreSummary::default());
    }
}
