//! What follows from an observation, for more than one request.

use etcdsnap_engine::{finding::counted, ids::ClusterId, time::Time};

use crate::node::observation::{
    Fault, FaultKind, Listed, MemberStatus, Observation, Peer, Probed, Source, name_of, overlap,
};

impl Observation {
    pub fn fault(&self, kind: FaultKind) -> Option<&Fault> {
        self.faults.iter().find(|it| it.kind == kind)
    }

    pub fn damage(&self) -> Option<&String> {
        self.files.known()?.damage.as_ref()
    }

    pub fn lacks_kubelet(&self) -> bool {
        self.kubelet_runs == Probed::Known(false)
    }

    /// Whether etcd answers, and nothing keeps it or the kubelet from starting.
    pub fn is_serving(&self) -> bool {
        !self.is_held
            && !self.lacks_kubelet()
            && (self.local.status().is_some() || self.local.is_learner())
    }

    pub fn cluster(&self) -> Option<ClusterId> {
        self.local.status().map(|it| it.cluster).or(self.data.cluster)
    }

    pub fn revision(&self) -> Option<i64> {
        self.local
            .status()
            .map(|it| it.revision)
            .or_else(|| self.files.known()?.revision)
            .or(self.data.revision)
    }

    pub fn voters(&self) -> Option<usize> {
        let served = self.local.status().and_then(MemberStatus::voters).map(|all| all.len());
        served.or(self.data.others.as_ref().map(|others| others.len() + 1))
    }

    /// Whether this member is known to be the only voter.
    pub fn is_alone(&self) -> bool {
        self.voters() == Some(1) && !self.local.is_learner()
    }

    /// Whether etcd has founded its cluster because it found no data, and not because somebody wanted one.
    pub fn has_founded_by_itself(&self) -> bool {
        let finished = self.journal.as_ref().filter(|last| last.ended.is_none());
        if finished.is_some_and(|last| {
            last.cluster_id == self.cluster() && Some(last.revision) <= self.revision()
        }) {
            return false;
        }
        // kubeadm stores its configuration in every cluster that it founds.
        let lacks_config = self.local.with_leader().is_some_and(|it| it.lacks_kubeadm_config)
            || self.founding.iter().any(|it| it.lacks_kubeadm_config);
        if self.settings.is_kubeadm {
            return lacks_config && self.is_alone();
        }
        let had_more = finished.is_some_and(|last| Some(last.revision) > self.revision());
        self.founding.iter().any(|it| it.follows_old_dir || (had_more && !it.is_used))
    }

    pub fn has_no_data(&self) -> bool {
        !self.data.has_log && self.data.revision <= Some(1)
    }

    pub fn has_lost_data(&self) -> bool {
        self.has_no_data() || self.has_founded_by_itself()
    }

    /// The other voters that have a leader.
    pub fn members_with_leader(&self) -> impl Iterator<Item = (&Peer, &MemberStatus)> {
        self.peers
            .iter()
            .filter(|peer| !peer.reply.is_learner())
            .filter_map(|peer| Some((peer, peer.reply.with_leader()?)))
    }

    /// Whether this node's etcd counts `peer` among its members.
    pub fn is_listed(&self, peer: &Peer) -> bool {
        match self.local.status().and_then(|local| local.members.as_ref()) {
            Some(members) => members.iter().any(|it| overlap(&it.peer_urls, &peer.peer_urls)),
            None => peer.source == Source::Voter,
        }
    }

    /// The other members of this node's list that have a leader, and the id of its cluster.
    pub fn answering_members(&self) -> impl Iterator<Item = (&Peer, &MemberStatus)> {
        self.members_with_leader()
            .filter(|(peer, status)| Some(status.cluster) == self.cluster() && self.is_listed(peer))
    }

    /// When etcd was restored without a revision bump, if the kubelet has not been restarted since.
    pub fn restore_unseen_by_kubelet(&self) -> Option<Time> {
        let restore = self.restore_after_kubelet.known()?.as_ref()?;
        let is_unseen = self.settings.serves_kubernetes && restore.is_bumped == Some(false);
        is_unseen.then_some(Time::from_seconds(restore.time.seconds()))
    }

    pub fn has_address_of(&self, member: &Listed) -> bool {
        overlap(&member.peer_urls, &self.settings.peer_urls)
    }

    /// Whether `member` answers as a part of `cluster`, with a leader.
    pub fn answers(&self, cluster: &MemberStatus, member: &Listed) -> bool {
        self.peers
            .iter()
            .filter_map(|peer| peer.reply.with_leader())
            .any(|it| it.member == member.id && it.is_with(cluster))
    }

    pub fn peer_of(&self, member: &Listed) -> Option<&Peer> {
        self.peers.iter().find(|peer| overlap(&peer.peer_urls, &member.peer_urls))
    }

    /// The other voters of this member's cluster that do not serve it, and how many more may fail. One that could not be asked is not among them.
    pub fn silent_voters(&self) -> Option<(Vec<String>, usize)> {
        let local = self.local.with_leader()?;
        let others: Vec<(String, &Vec<String>)> = match local.voters() {
            Some(all) => {
                let others = all.into_iter().filter(|it| it.id != local.member);
                others.map(|it| (it.name.clone(), &it.peer_urls)).collect()
            }
            None => {
                self.data.others.as_ref()?.iter().map(|it| (name_of(it), &it.peer_urls)).collect()
            }
        };
        let is_silent = |urls: &[String]| {
            let mut own = self.peers.iter().filter(|peer| overlap(&peer.peer_urls, urls));
            !own.any(|peer| {
                peer.unasked().is_some()
                    || peer.reply.with_leader().is_some_and(|it| it.is_with(local))
            })
        };
        let silent = Vec::from_iter(
            others.iter().filter(|(_, urls)| is_silent(urls)).map(|(name, _)| name.clone()),
        );
        let spare = (others.len() / 2).saturating_sub(silent.len());
        Some((silent, spare))
    }

    /// The members that run, but could not be asked, and why.
    pub fn unasked(&self) -> Vec<(&str, String)> {
        let own = self
            .local
            .refused_certificates()
            .map(|why| (self.settings.name.as_str(), why.to_owned()));
        own.into_iter()
            .chain(self.peers.iter().filter_map(|peer| Some((peer.url.as_str(), peer.unasked()?))))
            .collect()
    }

    /// This node's data in a few words.
    pub(super) fn describe(&self) -> String {
        if !self.data.has_db && !self.data.has_log {
            return "nothing, because this node has no data".to_owned();
        }
        format!(
            "{}, {}, {}",
            self.cluster().map_or("an unknown cluster".to_owned(), |id| format!("cluster {id}")),
            self.revision().map_or("an unknown revision".to_owned(), |revision| format!(
                "revision {revision}"
            )),
            keys(self.local.status().and_then(|it| it.keys).or_else(|| self.files.known()?.keys))
        )
    }
}

impl MemberStatus {
    pub fn describe(&self) -> String {
        format!(
            "cluster {} at {}, revision {}, {}",
            self.cluster,
            self.url,
            self.revision,
            keys(self.keys)
        )
    }
}

impl Listed {
    pub(super) fn describe(&self) -> String {
        let urls = self.peer_urls.join(",");
        if self.name == urls {
            format!("a member at {urls} that has never started")
        } else {
            format!("{} at {urls}", self.name)
        }
    }
}

fn keys(count: Option<u64>) -> String {
    count.map_or("an unknown number of keys".to_owned(), |count| counted(count, "key", "keys"))
}
