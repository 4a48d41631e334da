//! The JSON of the v2 store in a restored snapfile.
//!
//! etcd up to 3.5 reads its members from it, 3.6 parses it but uses other sources, and 3.7 ignores
//! it. It contains the minimum that all of them accept: the tree of members and the counters,
//! without the event history and statistics that servers add.

use std::collections::BTreeMap;

use serde::Serialize;

use super::identity::Cluster;
use super::json;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct V2Store {
    root: V2Node,
    current_index: u64,
    current_version: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct V2Node {
    path: String,
    created_index: u64,
    modified_index: u64,
    expire_time: &'static str,
    value: String,
    /// `None` for a file, to distinguish it from an empty directory.
    children: Option<BTreeMap<String, V2Node>>,
}

/// Go's zero time, which means that the node never expires.
const NEVER_EXPIRES: &str = "0001-01-01T00:00:00Z";
/// The only existing version of this format.
const STORE_VERSION: u64 = 2;

impl V2Node {
    fn file(path: String, index: u64, value: String) -> Self {
        Self {
            path,
            created_index: index,
            modified_index: index,
            expire_time: NEVER_EXPIRES,
            value,
            children: None,
        }
    }

    fn directory<const N: usize>(path: &str, index: u64, children: [(&str, V2Node); N]) -> Self {
        let children = children.map(|(name, node)| (name.to_owned(), node));
        Self {
            children: Some(children.into()),
            ..Self::file(path.to_owned(), index, String::new())
        }
    }
}

/// Returns the JSON for a cluster whose members joined in the order of their ids.
pub(super) fn v2_store_json(cluster: &Cluster) -> String {
    const FIRST_MEMBER_INDEX: u64 = 1;

    let mut members = V2Node::directory("/0/members", FIRST_MEMBER_INDEX, []);

    let mut index = 0;
    for member in &cluster.members {
        index += 1;
        let path = format!("/0/members/{}", member.id);
        let attributes = format!("{path}/raftAttributes");
        let attributes = V2Node::file(attributes, index, json::raft_attributes_json(member));
        let node = V2Node::directory(&path, index, [("raftAttributes", attributes)]);
        members.children.get_or_insert_default().insert(member.id.to_string(), node);
    }

    let cluster_root = V2Node::directory("/0", 0, [("members", members)]);
    let keys_root = V2Node::directory("/1", 0, []);
    let root = V2Node::directory("/", 0, [("0", cluster_root), ("1", keys_root)]);
    crate::keyspace::schema::json::go_json(&V2Store {
        root,
        current_index: index,
        current_version: STORE_VERSION,
    })
}
