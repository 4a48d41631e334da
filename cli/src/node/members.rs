//! Asks this node's etcd and the other members what they serve.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result};
use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    jobs::node::{Data, Voter},
    kube::Object,
    pb::{
        kvpb::{Compare, CompareTarget, DeleteRangeRequest, RangeRequest, TargetUnion},
        rpcpb::{
            Member, MemberListResponse, Nothing, RangeResponse, ResponseHeader, StatusResponse,
            TxnResponse, WatchAsk, WatchCreateRequest, WatchRequest, WatchResponse,
        },
        txnpb::{Request, Txn, TxnRequest},
        wire::KeyValueRef,
    },
};

use super::Host;
use crate::live::{Remote, Silence, Whose};

const RANGE: &str = "/etcdserverpb.KV/Range";

/// What a member answers.
pub struct Serving<'h> {
    pub remote: Remote<'h>,
    pub cluster: ClusterId,
    pub member: MemberId,
    pub revision: i64,
    /// Whether a majority has just confirmed its leader.
    pub has_leader: bool,
    /// `None` if it tells this only to a user who signs in.
    pub status: Option<StatusResponse>,
    pub members: Option<Vec<Member>>,
}

impl<'h> Serving<'h> {
    fn of(remote: Remote<'h>) -> Result<Self, Silence> {
        let read =
            RangeRequest { key: b"health".into(), count_only: true, ..RangeRequest::default() };
        let read: Result<Nothing> = remote.ask_within(Duration::from_secs(4), RANGE, read);
        let status: Option<StatusResponse> =
            remote.ask("/etcdserverpb.Maintenance/Status", Nothing {}).ok();
        let has_leader = match read.map_err(|error| error.to_string()) {
            Ok(Nothing {}) => true,
            Err(said) if said.contains("for learner") => {
                status.as_ref().is_some_and(|it| it.leader != 0)
            }
            // A server asks the majority before it looks at the user or at an alarm.
            Err(said) => said.contains("--user") || said.contains("corrupt cluster"),
        };
        let header = status.as_ref().and_then(|it| it.header).or_else(|| refused_watch(&remote));
        let ResponseHeader { cluster_id, member_id, revision, .. } =
            header.ok_or(Silence::Listening)?;
        let (cluster, member) = (ClusterId(cluster_id), MemberId(member_id));
        let serving = Self { remote, cluster, member, revision, has_leader, status, members: None };
        Ok(Self { members: serving.list().ok(), ..serving })
    }

    /// The members at this moment.
    pub fn list(&self) -> Result<Vec<Member>> {
        let listed: MemberListResponse =
            self.remote.ask("/etcdserverpb.Cluster/MemberList", Nothing {})?;
        Ok(listed.members)
    }

    pub fn voters(&self) -> Option<Vec<Voter>> {
        let voters = self.members.clone()?.into_iter().filter(|member| !member.is_learner);
        Some(
            voters
                .map(|it| Voter::new(Some(MemberId(it.id)), it.name, it.peer_urls, it.client_urls))
                .collect(),
        )
    }

    /// Whether this cluster has that member. Ids alone do not tell: a first node that founds a cluster again gets its old ones.
    pub fn counts(&self, cluster: Option<ClusterId>, member: Option<MemberId>) -> bool {
        let lists = |all: &Vec<Member>| all.iter().any(|it| Some(MemberId(it.id)) == member);
        cluster == Some(self.cluster) && self.members.as_ref().is_none_or(lists)
    }

    /// Whether both count each other.
    pub fn is_with(&self, other: &Self) -> bool {
        self.counts(Some(other.cluster), Some(other.member))
            && other.counts(Some(self.cluster), Some(self.member))
    }

    pub fn keys(&self) -> Option<u64> {
        let all = RangeRequest {
            key: vec![0],
            range_end: vec![0],
            count_only: true,
            serializable: true,
            ..RangeRequest::default()
        };
        self.remote.ask(RANGE, all).ok().map(|answer: RangeResponse| answer.count.unsigned_abs())
    }

    /// Whether the server says that it has no such `key`.
    pub fn lacks(&self, key: &str) -> bool {
        self.get(key).is_ok_and(|found| found.kvs.is_empty())
    }

    fn get(&self, key: &str) -> Result<RangeResponse> {
        self.remote.ask(RANGE, RangeRequest { key: key.into(), ..RangeRequest::default() })
    }

    /// Deletes the leader Lease at `key` if a process of this machine holds it. Returns whether it did.
    pub(super) fn release_lease(&self, key: &str) -> Result<bool> {
        let found = self.get(key)?;
        let Some(stored) = found.kvs.first() else { return Ok(false) };
        let stored = KeyValueRef::decode(stored)?;
        let lease = Object::decode(stored.value).context("its holder cannot be read")?;
        // Both programs call themselves HOSTNAME_UUID.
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
        self.remote
            .ask("/etcdserverpb.KV/Txn", TxnRequest::from(txn))
            .map(|answer: TxnResponse| answer.succeeded)
    }
}

/// With authentication on, later releases tell their status only to root. Their refusal of a watch has the same header.
fn refused_watch(remote: &Remote<'_>) -> Option<ResponseHeader> {
    let create = WatchCreateRequest { key: b"health".into(), ..WatchCreateRequest::default() };
    let answer: WatchResponse = remote
        .ask("/etcdserverpb.Watch/Watch", WatchRequest { ask: Some(WatchAsk::Create(create)) })
        .ok()?;
    answer.header
}

impl Host<'_> {
    /// Asks this node's etcd.
    pub fn own(&self) -> Result<Serving<'_>, Silence> {
        Serving::of(self.dialer.member(&self.node.client_urls, Whose::Own)?)
    }

    /// Asks another member.
    pub fn other(&self, url: &str) -> Result<Serving<'_>, Silence> {
        Serving::of(self.dialer.member(&[url.to_owned()], Whose::Named)?)
    }

    /// Asks a server that may be a stranger's, without signing in.
    pub fn guessed(&self, url: &str) -> Result<Serving<'_>, Silence> {
        Serving::of(self.dialer.member(&[url.to_owned()], Whose::Guessed)?)
    }

    /// Whether etcd answers, and nothing keeps it or the kubelet from starting.
    pub fn is_serving(&self) -> bool {
        !self.is_held() && !self.lacks_kubelet() && self.own().is_ok()
    }

    /// The other voters by the node's `own` server, its `data` and its settings. Only these may be asked.
    pub fn other_voters(&self, data: &Data, own: Option<&Serving<'_>>) -> Vec<Voter> {
        let known =
            [own.and_then(Serving::voters), data.others.clone(), Some(self.node.listed.clone())];
        self.node.others(
            known.into_iter().flatten().flatten().collect(),
            own.map(|it| it.member).or(data.member),
        )
    }

    /// The value of `--endpoints`, without this node's etcd.
    pub fn named_others(&self) -> Vec<String> {
        let named = self.dialer.endpoints.iter();
        named.filter(|url| !self.dialer.is_among(url, &self.node.client_urls)).cloned().collect()
    }

    /// The client URLs of `voters`. Settings have none, so a member is taken to listen as this node does.
    pub fn client_urls(&self, voters: &[Voter]) -> Vec<String> {
        let of_voter = |voter: &Voter| {
            let mut urls = voter.client_urls.clone();
            // Some members advertise localhost.
            urls.retain(|url| !self.node.client_urls.contains(url));
            if urls.is_empty() {
                urls.extend(
                    voter.peer_urls.iter().filter_map(|url| self.client_url_at(host_of(url)?)),
                );
            }
            urls
        };
        BTreeSet::from_iter(voters.iter().flat_map(of_voter)).into_iter().collect()
    }

    /// The client URL at which other nodes reach this one.
    pub fn advertised_url(&self) -> Option<&String> {
        let peer = self.node.peer_urls.first().and_then(|url| host_of(url));
        self.node.client_urls.iter().max_by_key(|url| host_of(url) == peer)
    }

    /// This node's advertised client URL, with another host.
    pub fn client_url_at(&self, host: &str) -> Option<String> {
        let own = self.advertised_url()?;
        let url = own.replacen(&format!("//{}:", host_of(own)?), &format!("//{host}:"), 1);
        (!self.node.client_urls.contains(&url)).then_some(url)
    }

    /// The members at `urls` that have a leader.
    pub fn led(&self, urls: &[String]) -> Vec<Serving<'_>> {
        urls.iter().filter_map(|url| self.other(url).ok()).filter(|it| it.has_leader).collect()
    }
}

/// The host in a URL, with the brackets of an IPv6 address.
pub fn host_of(url: &str) -> Option<&str> {
    Some(url.split_once("://")?.1.rsplit_once(':')?.0)
}
