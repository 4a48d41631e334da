//! Replaces this node's member in a running cluster. Each change reads the member list first, so it
//! can be repeated.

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
    waiting::START_TIMEOUT,
};
use crate::live::{CallError, Denial, ServerKind};

/// A cluster refuses changes until its members have been connected for five seconds, and may need
/// an election first.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(45);

/// etcd's `MemberRemoveRequest` or `MemberPromoteRequest`, which have the same field.
#[derive(Message)]
struct MemberIdRequest {
    #[prost(uint64, tag = "1")]
    id: u64,
}

#[derive(Message)]
struct MemberAddRequest {
    #[prost(string, repeated, tag = "1")]
    peer_urls: Vec<String>,
    #[prost(bool, tag = "2")]
    is_learner: bool,
}

impl Host<'_> {
    /// Removes those of `ids` that are still in the member list.
    pub(super) fn remove_members(&self, journal: &Journal, ids: &[MemberId]) -> Result<()> {
        self.retry_on_leader(journal, CHANGE_TIMEOUT, |cluster| {
            let listed = cluster.list()?;
            for id in ids.iter().filter(|id| listed.iter().any(|it| it.id == **id)) {
                let Nothing {} = cluster
                    .remote
                    .ask("/etcdserverpb.Cluster/MemberRemove", MemberIdRequest { id: id.0 })?;
            }
            Ok(())
        })
    }

    /// Adds this node as a learner, and stages a WAL with its new member id. With a known
    /// `blocker`, it gives up early, because it only tries whether this release of etcd accepts the
    /// change anyway.
    pub(super) fn add_learner(&self, journal: &Journal, blocker: Option<&str>) -> Result<String> {
        let added = self.retry_on_leader(
            journal,
            if blocker.is_some() { CHANGE_TIMEOUT / 6 } else { CHANGE_TIMEOUT },
            |cluster| {
                let own_member = || {
                    Ok::<_, anyhow::Error>(
                        cluster
                            .list()?
                            .into_iter()
                            .find(|it| have_common_url(&it.peer_urls, &self.node.peer_urls)),
                    )
                };
                if own_member()?.is_none() {
                    let request = MemberAddRequest {
                        peer_urls: self.node.peer_urls.clone(),
                        is_learner: true,
                    };
                    let Nothing {} =
                        cluster.remote.ask("/etcdserverpb.Cluster/MemberAdd", request)?;
                }
                // A member that has voted must never come back with an empty log.
                let learner = own_member()?
                    .filter(|it| it.is_learner)
                    .context("the learner is not in the cluster's member list")?;
                Ok((cluster.status.cluster, learner.id))
            },
        );
        let (cluster, member) = added.context(
            blocker.unwrap_or("the cluster did not add this node as a member").to_owned(),
        )?;

        files::discard_staged(&self.node)?;
        files::ensure_private_dir(&self.node.data_dir, self.node.owner)?;
        write_joining(&journal.new_data_dir, cluster, member)?;
        Ok(format!("added learner {member}"))
    }

    /// Promotes this node's learner to a voter, which etcd refuses until the learner has caught up.
    /// Returns the line to report.
    pub(super) fn promote(&self, journal: &Journal) -> Result<String> {
        let id = self.data()?.member.context("the WAL is gone")?;
        self.retry_on_leader(journal, START_TIMEOUT, |cluster| {
            let members = cluster.list()?;
            if members.iter().any(|it| it.id == id && it.is_learner) {
                let Nothing {} = cluster
                    .remote
                    .ask("/etcdserverpb.Cluster/MemberPromote", MemberIdRequest { id: id.0 })?;
            }
            let disarmed = if disarm_stale_alarms(cluster, &members)? {
                ", and disarmed the CORRUPT alarm of a removed member"
            } else {
                ""
            };
            Ok(format!("promoted member {id}{disarmed}"))
        })
    }

    /// Waits until the peer port of some voter accepts a connection. A learner may need minutes for
    /// a large db, and behind a firewall the command would wait that long for nothing.
    pub(super) fn await_reachable_voter(&self, journal: &Journal) -> Result<()> {
        let members = self.retry_on_leader(journal, START_TIMEOUT, |cluster| cluster.list())?;
        let voters = members.iter().filter(|it| !it.is_learner);
        let urls = Vec::from_iter(voters.flat_map(|it| &it.peer_urls).map(String::as_str));
        self.poll(|waited| match urls.iter().any(|url| self.dialer.is_listening(url)) {
            false if waited > CHANGE_TIMEOUT => bail!(
                "the learner is not receiving data, because this node cannot connect to {}: check the network and the firewalls",
                urls.join(" or ")
            ),
            is_reached => Ok(is_reached.then_some(())),
        })
    }

    /// Repeats `work` on a member of the journal's cluster until it succeeds, the `timeout` passes,
    /// or a login is needed. It prefers the leader, because with authentication on, a follower of
    /// some releases cannot promote.
    fn retry_on_leader<T>(
        &self,
        journal: &Journal,
        timeout: Duration,
        mut work: impl FnMut(&Member<'_>) -> Result<T>,
    ) -> Result<T> {
        self.poll(|waited| {
            let mut best = None;
            for member in journal
                .other_member_urls
                .chunks(1)
                .filter_map(|url| self.member(url, ServerKind::Named).ok())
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
                Err(error) if waited > timeout || needs_user(&error) => {
                    bail!(error)
                }
                done => Ok(done.ok()),
            }
        })
    }
}

/// Disarms the CORRUPT alarms of members that were removed, and returns whether there were any. An
/// alarm outlives its member, and the cluster would go on refusing every request.
fn disarm_stale_alarms(cluster: &Member<'_>, members: &[ListedMember]) -> Result<bool> {
    const ALARM: &str = "/etcdserverpb.Maintenance/Alarm";
    const DEACTIVATE: i32 = 2;
    let AlarmResponse { mut alarms, .. } = cluster.remote.ask(ALARM, AlarmRequest::default())?;
    // With the id 0, the leader could not tell which member differs.
    alarms.retain(|it| {
        it.alarm() == AlarmType::Corrupt
            && it.member_id != 0
            && members.iter().all(|member| member.id.0 != it.member_id)
    });
    for alarm in &alarms {
        let request =
            AlarmRequest { action: DEACTIVATE, member_id: alarm.member_id, alarm: alarm.alarm };
        let Nothing {} = cluster.remote.ask(ALARM, request)?;
    }
    Ok(!alarms.is_empty())
}
