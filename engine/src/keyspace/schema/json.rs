//! Writes JSON exactly as Go's encoding/json does.

use serde::Serialize;

use super::{
    members::Member,
    meta::{ConfState, Downgrade},
};

/// Returns compact JSON with Go's escapes: `<`, `>`, `&` and the two Unicode line separators are
/// escaped, so that the text can be embedded in HTML. These characters only occur inside strings.
pub fn go_json(value: &impl Serialize) -> String {
    serde_json::to_string(value)
        .expect("plain structs of strings and numbers can always be serialised")
        .replace('<', "\\u003c")
        .replace('>', "\\u003e")
        .replace('&', "\\u0026")
        .replace('\u{2028}', "\\u2028")
        .replace('\u{2029}', "\\u2029")
}

#[derive(Serialize)]
struct MemberJson<'a> {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: &'a [String],
    #[serde(rename = "isLearner", skip_serializing_if = "is_false")]
    is_learner: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    name: &'a str,
    #[serde(rename = "clientURLs", skip_serializing_if = "<[_]>::is_empty")]
    client_urls: &'a [String],
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_false(value: &bool) -> bool {
    !value
}

/// Encodes a member as it is stored in the bucket `members`. Its id may be above 2^53, so do not
/// parse it as a floating-point number.
pub fn member(member: &Member) -> String {
    go_json(&MemberJson {
        id: member.id.0,
        peer_urls: &member.peer_urls,
        is_learner: member.is_learner,
        name: &member.name,
        client_urls: &member.client_urls,
    })
}

#[derive(Serialize)]
struct ConfStateJson<'a> {
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    voters: &'a [u64],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    learners: &'a [u64],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    voters_outgoing: &'a [u64],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    learners_next: &'a [u64],
    auto_leave: bool,
}

/// Encodes raft's configuration as it is stored in the bucket `meta`.
pub fn conf_state(conf: &ConfState) -> String {
    go_json(&ConfStateJson {
        voters: &conf.voters,
        learners: &conf.learners,
        voters_outgoing: &conf.voters_outgoing,
        learners_next: &conf.learners_next,
        auto_leave: conf.auto_leave,
    })
}

#[derive(Serialize)]
struct DowngradeJson<'a> {
    #[serde(rename = "target-version")]
    target_version: &'a str,
    enabled: bool,
}

/// Encodes a downgrade as it is stored in the bucket `cluster`.
pub fn downgrade(downgrade: &Downgrade) -> String {
    go_json(&DowngradeJson {
        target_version: &downgrade.target_version,
        enabled: downgrade.enabled,
    })
}
