//! Replaces this node's member in a running cluster. Each change looks at the members first, so it can be repeated.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use etcdsnap_engine::{
    ids::MemberId,
    jobs::node::write_joining,
    pb::{
        etcdserverpb::AlarmType,
        rpcpb::{AlarmRequest, AlarmResponse, Member, Nothing},
    },
};
use prost::Message;

use super::{Host, Journal, Serving, files, waiting::LONG};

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

impl Serving<'_> {
    /// Checks that this user may change the members. Listing the users needs the same role, and changes nothing.
    pub fn require_root(&self) -> Result<()> {
        match self.remote.ask::<_, Nothing>("/etcdserverpb.Auth/UserList", Nothing {}) {
            Err(error) if error.to_string().contains("--user") => Err(error),
            _ => Ok(()),
        }
    }
}

impl Host<'_> {
    /// Whether `member` has an address of this node.
    pub fn has_address_of(&self, member: &Member) -> bool {
        member.peer_urls.iter().any(|url| self.node.peer_urls.contains(url))
    }

    pub(super) fn remove_member(&self, journal: &Journal) -> Result<String> {
        let data = self.data()?;
        let old = data.member.filter(|_| data.cluster == journal.cluster_id);
        let mut removed = None;
        self.change(journal, PATIENCE, |cluster| {
            for member in cluster.list()? {
                // A copy of another node's data has that node's id.
                let has_moved = Some(MemberId(member.id)) == old && member.name == self.node.name;
                if self.has_address_of(&member)
                    || (has_moved
                        && !member.peer_urls.iter().any(|it| self.dialer.is_listening(it)))
                {
                    removed = Some(MemberId(member.id));
                    let Nothing {} = cluster
                        .remote
                        .ask("/etcdserverpb.Cluster/MemberRemove", OfMember { id: member.id })?;
                }
            }
            Ok(())
        })?;
        Ok(removed.map_or("the cluster lists no member of this node".to_owned(), |id| {
            format!("removed member {id}")
        }))
    }

    pub(super) fn add_learner(&self, journal: &Journal) -> Result<String> {
        let added = self.change(journal, PATIENCE, |cluster| {
            let own = || {
                Ok::<_, anyhow::Error>(
                    cluster.list()?.into_iter().find(|it| self.has_address_of(it)),
                )
            };
            if own()?.is_none() {
                let request = Addition { peer_urls: self.node.peer_urls.clone(), is_learner: true };
                let Nothing {} = cluster.remote.ask("/etcdserverpb.Cluster/MemberAdd", request)?;
            }
            // A member that has voted must never come back with an empty log.
            let learner = own()?
                .filter(|it| it.is_learner)
                .context("the cluster does not list the learner")?;
            Ok((cluster.cluster, MemberId(learner.id)))
        });
        let (cluster, member) = added.map_err(|error| match error.to_string() {
            said if said.contains("unhealthy cluster") || said.contains("too many learner") => {
                error.context("another member is down or still a learner, so rejoin that one first")
            }
            _ => error,
        })?;
        files::discard_staged(&self.node)?;
        files::private_directory(&self.node.data_dir, self.node.owner)?;
        write_joining(&journal.source, cluster, member)?;
        Ok(format!("added learner {member}"))
    }

    pub(super) fn promote(&self, journal: &Journal) -> Result<String> {
        let id = self.data()?.member.context("the WAL is gone")?;
        self.change(journal, LONG, |cluster| {
            let members = cluster.list()?;
            if members.iter().any(|it| it.id == id.0 && it.is_learner) {
                let Nothing {} = cluster
                    .remote
                    .ask("/etcdserverpb.Cluster/MemberPromote", OfMember { id: id.0 })?;
            }
            let disarmed = if disarm_removed(cluster, &members)? {
                ", and ended the alarm CORRUPT of a removed member"
            } else {
                ""
            };
            Ok(format!("promoted member {id}{disarmed}"))
        })
    }

    /// Repeats `work` on a member that has a leader until it succeeds.
    fn change<T>(
        &self,
        journal: &Journal,
        patience: Duration,
        mut work: impl FnMut(&Serving<'_>) -> Result<T>,
    ) -> Result<T> {
        self.until(|waited| {
            let mut answering = journal.others.iter().filter_map(|url| self.other(url).ok());
            let led = answering.find(|it| it.has_leader && Some(it.cluster) == journal.cluster_id);
            match led.context("no other member has a leader").and_then(|cluster| work(&cluster)) {
                Err(error) if waited > patience || error.to_string().contains("--user") => {
                    bail!(error)
                }
                done => Ok(done.ok()),
            }
        })
    }
}

/// An alarm outlives its member, and the cluster would go on refusing every request.
fn disarm_removed(cluster: &Serving<'_>, members: &[Member]) -> Result<bool> {
    const ALARM: &str = "/etcdserverpb.Maintenance/Alarm";
    const DEACTIVATE: i32 = 2;
    let AlarmResponse { mut alarms, .. } = cluster.remote.ask(ALARM, AlarmRequest::default())?;
    // With the id 0, the leader could not tell which member differs.
    alarms.retain(|it| {
        it.alarm() == AlarmType::Corrupt
            && it.member_id != 0
            && members.iter().all(|one| one.id != it.member_id)
    });
    for alarm in &alarms {
        let request =
            AlarmRequest { action: DEACTIVATE, member_id: alarm.member_id, alarm: alarm.alarm };
        let Nothing {} = cluster.remote.ask(ALARM, request)?;
    }
    Ok(!alarms.is_empty())
}
