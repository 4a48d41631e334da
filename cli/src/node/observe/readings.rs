//! Reads the revisions, the member lists and the hashes of the members that serve this node's
//! cluster.

use std::{thread::sleep, time::Duration};

use etcdsnap_engine::{
    ids::MemberId,
    internal::receive::Reading,
    pb::rpcpb::{HashKvRequest, HashKvResponse, MemberListResponse, Nothing, StatusResponse},
};

use crate::{
    live::{Remote, ServerKind},
    node::{
        Host,
        observation::{KeyHash, MemberStatus, Observation, PolledMember},
    },
};

/// The pause before the round that confirms a difference.
const RECHECK_DELAY: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest db that is hashed, which takes milliseconds. etcd takes no writes while it hashes
/// its keys, and a client's timeout does not stop it.
const SMALL_DB_BYTES: u64 = 32 << 20;

/// A connection to a member.
struct MemberConnection<'h> {
    name: String,
    member: MemberId,
    remote: Remote<'h>,
}

/// Returns one round of samples, and a second one if the first shows any difference. This node's
/// sample comes first.
pub(super) fn rounds(host: &Host<'_>, observation: &Observation) -> Vec<Vec<PolledMember>> {
    let Some(local) = observation.local_etcd.status_if_serving() else { return Vec::new() };
    let others = Vec::from_iter(observation.serving_cluster_peers());
    if others.is_empty() {
        return Vec::new();
    }
    let connect = |name: &String, status: &MemberStatus, whose| {
        let remote = host.dialer.member(std::slice::from_ref(&status.url), whose).ok()?;
        Some(MemberConnection { name: name.clone(), member: status.member, remote })
    };

    let mut members = Vec::from_iter(connect(&observation.settings.name, local, ServerKind::Own));
    members.extend(
        others
            .iter()
            .filter_map(|other| connect(&other.peer.name, other.status, ServerKind::Named)),
    );
    let is_small = |status: &MemberStatus| {
        status.details.as_ref().is_some_and(|details| details.db_bytes <= SMALL_DB_BYTES)
    };
    let may_hash = is_small(local) && others.iter().all(|other| is_small(other.status));

    let first = poll_round(&members, may_hash);
    if first.iter().all(|one| first.iter().all(|other| !one.differs_from(other))) {
        return vec![first];
    }
    sleep(RECHECK_DELAY);
    vec![first, poll_round(&members, may_hash)]
}

/// Reads the revision and the member list of each member. With `may_hash`, it also reads their
/// hashes at the lowest of those revisions.
fn poll_round(members: &[MemberConnection<'_>], may_hash: bool) -> Vec<PolledMember> {
    // Each member answers between two answers of every other one, so that few entries lie between
    // their revisions.
    let [before, during, after] = [(); 3].map(|()| Vec::from_iter(members.iter().map(status)));
    let answers = before.iter().zip(&during).zip(&after);
    let readings = Vec::from_iter(answers.map(|((before, during), after)| {
        Some(Reading::new([before.as_ref()?, during.as_ref()?, after.as_ref()?]))
    }));
    let common_revision = readings.iter().flatten().map(|reading| reading.revision).min();

    let mut samples = Vec::new();
    for (connection, reading) in members.iter().zip(readings) {
        let mut sample = PolledMember {
            name: connection.name.clone(),
            member: connection.member,
            // A load balancer may have passed the call to another member.
            revision_at_index: reading.filter(|reading| reading.member_id == connection.member),
            members: member_ids(connection),
            hash: None,
        };
        if let Some(revision) = common_revision
            && may_hash
        {
            sample.hash = hash(connection, revision);
        }
        samples.push(sample);
    }
    samples
}

fn status(connection: &MemberConnection<'_>) -> Option<StatusResponse> {
    connection
        .remote
        .ask_within(REQUEST_TIMEOUT, "/etcdserverpb.Maintenance/Status", Nothing {})
        .ok()
}

fn member_ids(connection: &MemberConnection<'_>) -> Option<Vec<MemberId>> {
    let listed: MemberListResponse = connection
        .remote
        .ask_within(REQUEST_TIMEOUT, "/etcdserverpb.Cluster/MemberList", Nothing {})
        .ok()?;
    let mut ids = Vec::from_iter(listed.members.iter().map(|member| MemberId(member.id)));
    ids.sort();
    Some(ids)
}

/// Asks a member for the hash of its keys up to `revision`.
fn hash(connection: &MemberConnection<'_>, revision: i64) -> Option<KeyHash> {
    let ask = |revision| -> Option<HashKvResponse> {
        connection.remote.ask("/etcdserverpb.Maintenance/HashKV", HashKvRequest { revision }).ok()
    };

    // For a compacted revision, etcd answers from a cache that a restart empties, with the
    // previous compact revision. Revision 0 stands for the newest one, and bypasses that cache.
    let is_at_revision =
        |it: &HashKvResponse| it.header.as_ref().is_some_and(|it| it.revision == revision);
    let answer = ask(0).filter(is_at_revision).or_else(|| ask(revision))?;

    // Releases differ in which records of the compact revision itself they hash.
    let version = status(connection)?.version;
    Some(KeyHash { version, compact_revision: answer.compact_revision, hash: answer.hash })
}
