//! Queries an etcd member for its status, its member list and its keys.

use std::time::Duration;

use anyhow::{Context as _, Result};
use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    internal::node::Objects,
    kube::Object,
    pb::{
        kvpb::{Compare, CompareTarget, DeleteRangeRequest, RangeRequest, TargetUnion},
        rpcpb::{
            HashKvRequest, HashKvResponse, MemberListResponse, Nothing, RangeResponse,
            ResponseHeader, StatusResponse, TxnResponse, WatchAsk, WatchCreateRequest,
            WatchRequest, WatchResponse,
        },
        txnpb::{Request, Txn, TxnRequest},
        wire::KeyValueRef,
    },
};

use super::{
    Host,
    observation::{
        HashSinceCompaction, ListedMember, MemberStatus, RaftProgress, Reply, StatusDetails,
        host_of,
    },
};
use crate::live::{CallError, Denial, ProbeError, Remote, ServerKind};

const RANGE: &str = "/etcdserverpb.KV/Range";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// A connection to a member, and its first answers.
pub struct Member<'h> {
    pub remote: Remote<'h>,
    pub status: MemberStatus,
}

impl<'h> Member<'h> {
    /// Asks a member for its status and its member list. A linearizable read shows whether it has a
    /// leader.
    fn probe(remote: Remote<'h>) -> Result<Self, ProbeError> {
        let read =
            RangeRequest { key: b"health".into(), count_only: true, ..RangeRequest::default() };
        let read = remote.ask_within(REQUEST_TIMEOUT, RANGE, read).map_err(|error| error.denial);
        let status: Option<StatusResponse> =
            remote.ask("/etcdserverpb.Maintenance/Status", Nothing {}).ok();
        let has_leader = match read {
            Err(Some(Denial::Learner)) => status.as_ref().ok_or(ProbeError::Learner)?.leader != 0,
            // A denial proves a leader too, because etcd confirms the read with a quorum before it
            // checks the user or an alarm.
            Ok(Nothing {}) | Err(Some(_)) => true,
            Err(None) => false,
        };

        // With authentication on, later releases give their status only to root. Their response to
        // a refused watch has the same header.
        let header = status
            .as_ref()
            .and_then(|it| it.header)
            .or_else(|| watch(&remote, b"health", 1).pop()?.header);
        let ResponseHeader { cluster_id, member_id, revision, .. } =
            header.ok_or(ProbeError::Listening)?;

        let status = MemberStatus {
            url: remote.url().to_owned(),
            cluster: ClusterId(cluster_id),
            member: MemberId(member_id),
            revision,
            has_leader,
            details: status.map(|it| status_details(it, member_id)),
            members: None,
            keys: None,
            permission_error: None,
            lacks_kubeadm_config: false,
        };
        let mut member = Self { remote, status };
        member.status.members = member.list().ok();
        Ok(member)
    }

    /// Returns the status, completed with the answers that only a plan needs. `prefix` is where
    /// Kubernetes would store its keys.
    pub(super) fn reply(&self, prefix: &str) -> Reply {
        let mut status = self.status.clone();
        let all_keys = RangeRequest {
            key: vec![0],
            range_end: vec![0],
            count_only: true,
            ..RangeRequest::default()
        };
        status.keys = self.range(all_keys).ok().map(|it| it.count.unsigned_abs());
        status.lacks_kubeadm_config = self
            .get(format!("{prefix}/configmaps/kube-system/kubeadm-config").as_bytes(), 0)
            .is_ok_and(|it| it.kvs.is_empty());

        if let Some(details) = status
            .details
            .as_mut()
            .filter(|it| it.has_nospace_alarm || !it.corrupt_alarm_members.is_empty())
        {
            let hashed =
                self.remote.ask("/etcdserverpb.Maintenance/HashKV", HashKvRequest { revision: 0 });
            details.hash = hashed.ok().map(|response: HashKvResponse| HashSinceCompaction {
                compact_revision: response.compact_revision,
                key_hash: response.hash,
            });
        }
        Reply::Status(Box::new(status))
    }

    /// Returns why this user may not change the members. It tries to list the users, which needs
    /// the same role, and changes nothing.
    pub(super) fn permission_error(&self) -> Option<String> {
        let error =
            self.remote.ask::<_, Nothing>("/etcdserverpb.Auth/UserList", Nothing {}).err()?;
        (error.denial == Some(Denial::NeedsUser)).then(|| error.to_string())
    }

    /// Fetches the current member list. A member that has never started is named by its peer URLs.
    pub fn list(&self) -> Result<Vec<ListedMember>> {
        let listed: MemberListResponse =
            self.remote.ask("/etcdserverpb.Cluster/MemberList", Nothing {})?;
        let members = listed.members.into_iter().map(|it| ListedMember {
            id: MemberId(it.id),
            name: if it.name.is_empty() { it.peer_urls.join(",") } else { it.name },
            peer_urls: it.peer_urls,
            client_urls: it.client_urls,
            is_learner: it.is_learner,
        });
        Ok(members.collect())
    }

    /// Makes a serializable read. That is recent enough, because a member with a leader has caught
    /// up during the linearizable read of [`Self::probe`].
    fn range(&self, request: RangeRequest) -> Result<RangeResponse, CallError> {
        self.remote.ask(RANGE, RangeRequest { serializable: true, ..request })
    }

    /// Reads `key` at `revision`, where 0 means the latest one.
    pub(super) fn get(&self, key: &[u8], revision: i64) -> Result<RangeResponse, CallError> {
        self.range(RangeRequest { key: key.into(), revision, ..RangeRequest::default() })
    }

    /// Returns whether a watch of `key` from revision 1 is accepted, and then reports no event.
    pub(super) fn never_had(&self, key: &[u8]) -> bool {
        matches!(watch(&self.remote, key, 2).as_slice(), [only] if !only.canceled)
    }

    /// Lists the Kubernetes Nodes and PersistentVolumes below `prefix`.
    pub fn landmarks(&self, prefix: &str) -> Result<Objects> {
        let mut objects = Objects::default();
        for resource in ["minions", "persistentvolumes"] {
            // `0` is the character after `/`, so this range has all keys of the resource.
            let [key, range_end] =
                ['/', '0'].map(|end| format!("{prefix}/{resource}{end}").into_bytes());
            for record in self
                .range(RangeRequest { key, range_end, keys_only: true, ..RangeRequest::default() })?
                .kvs
            {
                objects.add(prefix, KeyValueRef::decode(&record)?.key);
            }
        }
        Ok(objects)
    }

    /// Deletes the leader Lease at `key` if a process of this machine holds it. Returns whether it
    /// did.
    pub(super) fn release_lease(&self, key: &str) -> Result<bool> {
        let response = self.get(key.as_bytes(), 0)?;
        let Some(stored) = response.kvs.first() else { return Ok(false) };
        let stored = KeyValueRef::decode(stored)?;
        let lease = Object::decode(stored.value).context("cannot read the Lease holder")?;

        // The scheduler and the controller manager both identify themselves as HOSTNAME_UUID.
        let holder =
            lease.json()["spec"]["holderIdentity"].as_str().and_then(|it| it.rsplit_once('_'));
        if holder.is_none_or(|(host, _)| {
            host.as_bytes() != rustix::system::uname().nodename().to_bytes()
        }) {
            return Ok(false);
        }

        let unchanged = Compare {
            key: key.into(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(stored.mod_revision)),
            ..Compare::default()
        };
        let delete = Request::DeleteRange(DeleteRangeRequest {
            key: key.into(),
            ..DeleteRangeRequest::default()
        });
        let txn =
            Txn { compare: vec![unchanged], success: vec![delete.into()], failure: Vec::new() };
        let answer: TxnResponse = self.remote.ask("/etcdserverpb.KV/Txn", TxnRequest::from(txn))?;
        Ok(answer.succeeded)
    }
}

/// Watches `key` from revision 1, and returns the first responses.
fn watch(remote: &Remote<'_>, key: &[u8], max_responses: usize) -> Vec<WatchResponse> {
    let create =
        WatchCreateRequest { key: key.into(), start_revision: 1, ..WatchCreateRequest::default() };
    remote.stream(
        REQUEST_TIMEOUT,
        "/etcdserverpb.Watch/Watch",
        WatchRequest { ask: Some(WatchAsk::Create(create)) },
        max_responses,
    )
}

fn status_details(status: StatusResponse, member: u64) -> StatusDetails {
    // An alarm reads `memberID:4711 alarm:CORRUPT`.
    let alarmed_member = |alarm: &String| {
        MemberId(alarm.trim_matches(|it: char| !it.is_ascii_digit()).parse().unwrap_or_default())
    };
    StatusDetails {
        version: status.version,
        db_bytes: status.db_size.unsigned_abs(),
        used_bytes: status.db_size_in_use.unsigned_abs(),
        is_leader: status.leader == member,
        is_learner: status.is_learner,
        raft: RaftProgress { term: status.raft_term, committed_index: status.raft_index },
        has_nospace_alarm: status.errors.iter().any(|it| it.contains("NOSPACE")),
        corrupt_alarm_members: status
            .errors
            .iter()
            .filter(|it| it.contains("CORRUPT"))
            .map(alarmed_member)
            .collect(),
        hash: None,
    }
}

impl Host<'_> {
    /// Connects to this node's etcd.
    pub fn local_member(&self) -> Result<Member<'_>, ProbeError> {
        self.member(&self.node.client_urls, ServerKind::Own)
    }

    /// Connects to a member at the first of its `urls` that works.
    pub(super) fn member(
        &self,
        urls: &[String],
        whose: ServerKind,
    ) -> Result<Member<'_>, ProbeError> {
        Member::probe(self.dialer.member(urls, whose)?)
    }

    /// Returns the client URL at which other nodes reach this one. It prefers a URL on the host of
    /// the peer URL.
    pub fn advertised_url(&self) -> Option<&String> {
        let peer_host = self.node.peer_urls.first().and_then(|url| host_of(url));
        self.node.client_urls.iter().max_by_key(|url| host_of(url) == peer_host)
    }

    /// Guesses the client URL of a member on `host` from this node's advertised URL. Returns `None`
    /// if the result is one of this node's own URLs.
    pub fn client_url_at(&self, host: &str) -> Option<String> {
        with_host(self.advertised_url()?, host).filter(|url| !self.node.client_urls.contains(url))
    }
}

/// Returns `url` with another `host`.
pub(super) fn with_host(url: &str, host: &str) -> Option<String> {
    Some(url.replacen(&format!("//{}:", host_of(url)?), &format!("//{host}:"), 1))
}
