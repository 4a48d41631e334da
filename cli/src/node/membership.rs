//! Replaces this node's member in a running cluster. Each change looks at the members first, so it can be repeated.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use etcdsnap_engine::{
    ids::MemberId,
    internal::node::write_joining,
    pb::{
        etcdserverpb::AlarmType,
        rpcpb::{AlarmRequest, AlarmResponse, Nothing},
    },
};
use prost::Message;

use super::{
    Host, Journal, files,
    members::Member,
    observation::{ListedMember, have_common_url},
    waiting::LONG,
};
use crate::live::{CallError, Denial, Whose};

/// A cluster refuses changes until its members have been connected for five seconds, and may need an election first.
const PATIENCE: Duration = Duration::from_secs(45);

#[derive(Message)]
struct OfMember {
    #[prost(uint64, tag = "1")]
    id: u64,
}

#[derive(Message)]
struct Addition {
    #[prost(string, repeated, tag = "1")]
    peer_urls: Vec<String>,
    #[prost(bool, tag = "2")]
    is_learner: bool,
}

impl Host<'_> {
    pub(super) fn remove_members(&self, journal: &Journal, ids: &[MemberId]) -> Result<()> {
        self.change(journal, PATIENCE, |cluster| {
            let listed = cluster.list()?;
            for id in ids.iter().filter(|id| listed.iter().any(|it| it.id == **id)) {
                let Nothing {} = cluster
                    .remote
                    .ask("/etcdserverpb.Cluster/MemberRemove", OfMember { id: id.0 })?;
            }
            Ok(())
        })
    }

    /// With a known `obstacle`, it only tries whether this release of etcd minds that.
    pub(super) fn add_learner(&self, journal: &Journal, obstacle: Option<&str>) -> Result<String> {
        let added = self.change(
            journal,
            if obstacle.is_some() { PATIENCE / 6 } else { PATIENCE },
            |cluster| {
                let own = || {
                    Ok::<_, anyhow::Error>(
                        cluster
                            .list()?
                            .into_iter()
                            .find(|it| have_common_url(&it.peer_urls, &self.node.peer_urls)),
                    )
                };
                if own()?.is_none() {
                    let request =
                        Addition { peer_urls: self.node.peer_urls.clone(), is_learner: true };
                    let Nothing {} =
                        cluster.remote.ask("/etcdserverpb.Cluster/MemberAdd", request)?;
                }
                // A member that has voted must never come back with an empty log.
                let learner = own()?
                    .filter(|it| it.is_learner)
                    .context("the learner is not in the cluster's member list")?;
                Ok((cluster.status.cluster, learner.id))
            },
        );
        let (cluster, member) = added.context(
            obstacle.unwrap_or("the cluster did not add this node as a member").to_owned(),
        )?;
        files::discard_staged(&self.node)?;
        files::private_directory(&self.node.data_dir, self.node.owner)?;
        write_joining(&journal.new_data_dir, cluster, member)?;
        Ok(format!("added learner {member}"))
    }

    pub(super) fn promote(&self, journal: &Journal) -> Result<String> {
        let id = self.data()?.member.context("the WAL is gone")?;
        self.change(journal, LONG, |cluster| {
            let members = cluster.list()?;
            if members.iter().any(|it| it.id == id && it.is_learner) {
                let Nothing {} = cluster
                    .remote
                    .ask("/etcdserverpb.Cluster/MemberPromote", OfMember { id: id.0 })?;
            }
            let disarmed = if disarm_removed(cluster, &members)? {
                ", and disarmed the CORRUPT alarm of a removed member"
            } else {
                ""
            };
            Ok(format!("promoted member {id}{disarmed}"))
        })
    }

    /// A learner may need minutes for a large db. Behind a firewall, it would wait that long for nothing.
    pub(super) fn reach_voters(&self, journal: &Journal) -> Result<()> {
        let members = self.change(journal, LONG, |cluster| cluster.list())?;
        let voters = members.iter().filter(|it| !it.is_learner);
        let urls = Vec::from_iter(voters.flat_map(|it| &it.peer_urls).map(String::as_str));
        self.until(|waited| match urls.iter().any(|url| self.dialer.is_listening(url)) {
            false if waited > PATIENCE => bail!(
                "the learner is not receiving data, because this node cannot connect to {}: check the network and the firewalls",
                urls.join(" or ")
            ),
            is_reached => Ok(is_reached.then_some(())),
        })
    }

    /// Repeats `work` until it succeeds, on the leader if that is known. With authentication on, a follower of some releases cannot promote.
    fn change<T>(
        &self,
        journal: &Journal,
        patience: Duration,
        mut work: impl FnMut(&Member<'_>) -> Result<T>,
    ) -> Result<T> {
        self.until(|waited| {
            let mut best = None;
            for member in journal
                .other_member_urls
                .chunks(1)
                .filter_map(|url| self.member(url, Whose::Named).ok())
            {
                let status = &member.status;
                if status.has_leader && Some(status.cluster) == journal.new_cluster_id {
                    let is_leader = status.details.iter().any(|it| it.is_leader);
                    best = Some(member);
                    if is_leader {
                        break;
                    }
                }
            }
            let needs_user = |error: &anyhow::Error| {
                error
                    .downcast_ref()
                    .is_some_and(|it: &CallError| it.denial == Some(Denial::NeedsUser))
            };
            match best
                .context("none of the other members reports a leader")
                .and_then(|cluster| work(&cluster))
            {
                Err(error) if waited > patience || needs_user(&error) => {
                    bail!(error)
                }
                done => Ok(done.ok()),
            }
        })
    }
}

/// An alarm outlives its member, and the cluster would go on refusing every request.
fn disarm_removed(cluster: &Member<'_>, members: &[ListedMember]) -> Result<bool> {
    const ALARM: &str = "/etcdserverpb.Maintenance/Alarm";
    const DEACTIVATE: i32 = 2;
    let AlarmResponse { mut alarms, .. } = cluster.remote.ask(ALARM, AlarmRequest::default())?;
    // With the id 0, the leader could not tell which member differs.
    alarms.retain(|it| {
        it.alarm() == AlarmType::Corrupt
            && it.member_id != 0
            && members.iter().all(|one| one.id.0 != it.member_id)
    });
    for alarm in &alarms {
        let request =
            AlarmRequest { action: DEACTIVATE, member_id: alarm.member_id, alarm: alarm.alarm };
        let Nothing {} = cluster.remote.ask(ALARM, request)?;
    }
    Ok(!alarms.is_empty())
}
