//! Generates random observations. The parts are generated independently, so some contradict each
//! other, as on a node that changes while it is observed.

use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    internal::node::{Founding, OldDir, Relation, Voter},
};
use fastrand::Rng;

use crate::{
    live::{PeerPort, ProbeError},
    node::{Goal, IgnoredDir, Journal, NodeRequest, Phase, observation::*},
};

pub const REQUESTS: [&str; 13] = [
    "restore /b --apply",
    "restore /b --apply --others-stopped",
    "recover --apply --others-stopped --accept-loss",
    "recover /b --apply",
    "node start --from /d",
    "node rejoin",
    "node rejoin --accept-loss",
    "node rejoin --replace n2",
    "node rejoin --endpoints c3",
    "node start",
    "node stop",
    "node start --accept-loss",
    "node stop --accept-loss",
];

// Indexes into `REQUESTS`.
const RESTORE_REQUEST: usize = 1;
const RECOVER_REQUEST: usize = 2;
const START_FROM_REQUEST: usize = 4;
const REJOIN_REQUEST: usize = 5;

/// The node is `n1`. Member N has the peer URL `pN`, and the client URL `cN`.
pub struct ObservationGenerator {
    random: Rng,
    members: Vec<ListedMember>,
}

impl ObservationGenerator {
    pub fn new(seed: u64) -> Self {
        let mut generator = Self { random: Rng::with_seed(seed), members: Vec::new() };

        let member_count = generator.pick([1, 1, 2, 3, 3, 3, 4, 5]);
        for number in 1..=member_count {
            let is_learner = generator.one_in(12);
            generator.members.push(ListedMember {
                id: MemberId(number),
                name: format!("n{number}"),
                peer_urls: vec![format!("p{number}")],
                client_urls: Vec::new(),
                is_learner,
            });
        }
        generator
    }

    pub fn random_observation(&mut self, requests: &[NodeRequest]) -> Observation {
        let mut node = Observation {
            is_kept_stopped: self.one_in(3),
            has_pods_or_units_awaiting_start: self.one_in(12),
            local_etcd: self.random_reply(MemberId(1), 5),
            ..Observation::default()
        };

        self.add_deployment(&mut node);
        node.faults.extend(self.random_fault());
        self.add_data_dir(&mut node);
        self.add_old_dirs(&mut node);
        self.add_bootstrap(&mut node);
        node.inputs.source_dir =
            Probed::Known(ClusterRevision { cluster_id: self.random_cluster_id(), revision: 50 });

        self.add_peers(&mut node);
        self.add_sample_rounds(&mut node);
        if self.one_in(2) {
            self.add_journal(&mut node, requests);
        }

        self.add_served_db(&mut node);
        node.data.peer_urls = vec![self.pick(["p1", "old"]).into()];
        node.lacks_listed_address = self.one_in(10);
        node
    }

    fn add_served_db(&mut self, node: &mut Observation) {
        use ServedDb::*;

        let lacks_served_db = node.local_etcd.status().is_some() && !node.data.has_db;
        if lacks_served_db {
            node.served_db = self.pick([Deleted, Hidden, NotFound]);
        } else if !node.local_etcd.is_port_closed() && self.one_in(6) {
            node.served_db = self.pick([Deleted, Deleted, Hidden, NotFound, AheadOfFile]);
        }

        let place = Place { dir: "/spare".into(), is_in_memory: self.one_in(5) };
        node.rescue = Rescue {
            db_link: matches!(node.served_db, Deleted | Hidden).then(|| "/proc/1/fd/3".into()),
            place: (!self.one_in(10)).then_some(place),
            snapshot_revision: self.pick([None, None, Some(50)]),
            is_data_dir_full: self.one_in(5),
        };
    }

    fn one_in(&mut self, count: u8) -> bool {
        self.random.u8(..count) == 0
    }

    fn pick<T, const N: usize>(&mut self, choices: [T; N]) -> T {
        self.random.choice(choices).unwrap()
    }

    fn random_peer_port(&mut self) -> PeerPort {
        let fault = self.pick([
            PeerPort::Unresolved,
            PeerPort::Silent,
            PeerPort::Filtered,
            PeerPort::OtherScheme,
            PeerPort::Answers { has_cluster_version: false },
        ]);
        if self.one_in(10) { fault } else { PeerPort::Open }
    }

    fn random_cluster_id(&mut self) -> ClusterId {
        ClusterId(if self.one_in(7) { 2 } else { 1 })
    }

    fn random_reply(&mut self, id: MemberId, failures_in_ten: u8) -> Reply {
        if self.random.u8(..10) < failures_in_ten {
            let rare_error = self.pick([
                ProbeError::Listening,
                ProbeError::Learner,
                ProbeError::Certificates("refused".into()),
            ]);
            return Reply::Silent(if self.one_in(5) { rare_error } else { ProbeError::Closed });
        }

        let details = StatusDetails {
            version: self.pick(["3.6.1", "3.6.16"]).into(),
            is_learner: self.members.iter().any(|member| member.id == id && member.is_learner),
            has_nospace_alarm: self.one_in(20),
            corrupt_alarm_members: if self.one_in(20) { vec![MemberId(1)] } else { Vec::new() },
            hash: Some(HashSinceCompaction { compact_revision: 0, key_hash: self.pick([1, 1, 2]) }),
            ..StatusDetails::default()
        };
        let is_authorized = !self.one_in(20);

        Reply::Status(Box::new(MemberStatus {
            url: format!("c{id}"),
            cluster: self.random_cluster_id(),
            member: id,
            revision: self.pick([1, 50, 50, 90]),
            has_leader: !self.one_in(8),
            details: is_authorized.then_some(details),
            members: is_authorized.then(|| self.members.clone()),
            keys: None,
            permission_error: None,
            lacks_kubeadm_config: self.one_in(10),
        }))
    }

    fn add_peers(&mut self, node: &mut Observation) {
        let other_members = self.members[1..].to_vec();
        self.maybe_remove_or_move_local_member();

        let failures_in_ten = self.pick([0, 2, 2, 10]);
        for ListedMember { id, name, peer_urls, .. } in other_members {
            let reply = self.random_reply(id, failures_in_ten);
            let origin = self.pick([
                ClusterOrigin::SameAsLocal,
                ClusterOrigin::RecoveredFromLocalCluster,
                ClusterOrigin::RestoredAfterLocalWrites,
                ClusterOrigin::Unknown,
            ]);
            let dirs = self.random_dir_comparisons(node);
            node.peers.push(Peer {
                old_dir_comparisons: dirs,
                name,
                discovered_via: if self.one_in(10) {
                    PeerDiscovery::SwapJournal
                } else {
                    PeerDiscovery::LocalVoterList
                },
                client_url: format!("c{id}"),
                peer_urls,
                is_listening: reply.is_port_closed() == self.one_in(12),
                peer_port: self.random_peer_port(),
                reply,
                snapshot_fault: Probed::Known(self.one_in(20).then(|| "empty".into())),
                local_data_comparison: Probed::Known(WriteComparison {
                    cluster_origin: origin,
                    local_only_key_count: self.one_in(8).into(),
                    ..WriteComparison::default()
                }),
            });
        }
    }

    fn maybe_remove_or_move_local_member(&mut self) {
        match self.random.u8(..10) {
            0 => drop(self.members.remove(0)),
            1 => self.members[0].peer_urls = vec!["elsewhere".into()],
            _ => {}
        }
    }

    pub fn random_dir_comparisons(&mut self, node: &Observation) -> Vec<DirComparison> {
        let origins = [
            ClusterOrigin::SameAsLocal,
            ClusterOrigin::RecoveredFromLocalCluster,
            ClusterOrigin::RestoredAfterLocalWrites,
            ClusterOrigin::RestoredMaybeBeforeLocalWrites,
        ];

        let mut comparisons = Vec::new();
        for dir in &node.old_dirs {
            let comparison = WriteComparison {
                cluster_origin: self.pick(origins),
                local_only_key_count: self.one_in(2).into(),
                ..WriteComparison::default()
            };
            comparisons.push(DirComparison { path: dir.path.clone(), comparison });
        }
        comparisons
    }

    /// Some members lag, some differ in one round, and some in both.
    fn add_sample_rounds(&mut self, node: &mut Observation) {
        let Some(local) = node.local_etcd.status_if_serving() else { return };
        let serving_peers = node.peers.iter().filter_map(|peer| peer.reply.status_if_serving());
        let peers_in_cluster = serving_peers.filter(|peer| peer.cluster == local.cluster);
        let mut member_ids = vec![local.member];
        member_ids.extend(peers_in_cluster.map(|peer| peer.member));

        let mut rounds = vec![Vec::new(), Vec::new()];
        for id in member_ids {
            let lag = self.pick([0, 0, 7]);
            let has_other_revision = self.one_in(8);
            let has_other_list = self.one_in(16);
            let has_other_hash = self.one_in(16);
            let compact_revision = self.pick([5, 5, 5, 9]);

            for round in &mut rounds {
                let extra_revisions = if has_other_revision && !self.one_in(5) { 20 } else { 0 };
                let reading = serde_json::json!({
                    "member_id": id,
                    "is_learner": false,
                    "revision": 50 - lag + extra_revisions,
                    "applied_index": 70 - lag,
                    "committed_index": 70 - lag,
                });
                round.push(PolledMember {
                    name: format!("n{id}"),
                    member: id,
                    revision_at_index: serde_json::from_value(reading).ok(),
                    members: Some(vec![MemberId(u64::from(has_other_list && !self.one_in(5)))]),
                    hash: Some(KeyHash {
                        version: String::new(),
                        compact_revision,
                        hash: u32::from(has_other_hash || compact_revision == 9),
                    }),
                });
            }
        }
        node.poll_rounds = rounds;
    }

    fn add_deployment(&mut self, node: &mut Observation) {
        let is_static_pod = self.one_in(2);

        let settings = &mut node.settings;
        settings.name = "n1".into();
        settings.peer_urls = vec!["p1".into()];
        settings.serves_kubernetes = is_static_pod;
        settings.is_kubeadm = is_static_pod;
        settings.layout.unit = if is_static_pod { None } else { Some("etcd".into()) };
        settings.layout.has_kubelet = is_static_pod;
        settings.layout.has_api_server = is_static_pod;
        settings.layout.has_clients = is_static_pod;

        if is_static_pod {
            self.add_control_plane(node);
        }
    }

    fn add_control_plane(&mut self, node: &mut Observation) {
        node.kubelet_runs = Probed::Known(!self.one_in(8));

        let restore =
            serde_json::json!({"time": "2026-01-01T00:00:00Z", "isBumped": self.one_in(2)});
        node.restore_after_kubelet =
            Probed::Known(self.one_in(5).then(|| serde_json::from_value(restore).unwrap()));

        let kind = self.pick([
            ControlPlaneTroubleKind::ApiServerAheadOfEtcd,
            ControlPlaneTroubleKind::ComponentDown,
            ControlPlaneTroubleKind::BadManifest,
        ]);
        if self.one_in(4) {
            node.control_plane.trouble =
                Some(ControlPlaneTrouble { kind, cause: String::new(), remedy: None });
        }
    }

    fn random_fault(&mut self) -> Option<Fault> {
        use FaultKind::*;

        let kind = self.pick([
            OtherCommandRunning,
            NotMounted,
            DiskFull,
            NoRoomForNewData,
            ContainerRuntime,
            Certificate,
            DataDirUnmovable,
            UnitCannotStart,
            BrokenControlPlaneManifest,
        ]);
        let remedy = (kind == NotMounted).then(|| "mount".to_owned());
        self.one_in(8).then_some(Fault { kind, cause: String::new(), remedy })
    }

    fn add_data_dir(&mut self, node: &mut Observation) {
        let data = &mut node.data;
        data.has_db = !self.one_in(7);
        data.has_log = !self.one_in(7);
        data.is_running = !node.local_etcd.is_port_closed();

        let revision = self.pick([None, Some(1), Some(50), Some(50)]);
        if data.has_db {
            data.revision = revision;
        }
        if data.has_log {
            data.cluster = Some(self.random_cluster_id());
            data.member = Some(MemberId(self.pick([1, 1, 1, 2])));
        }

        let other_voters = Vec::from_iter(self.members[1..].iter().map(|member| {
            Voter::new(Some(member.id), member.name.clone(), member.peer_urls.clone(), Vec::new())
        }));
        data.others =
            if self.one_in(3) { self.pick([None, Some(Vec::new())]) } else { Some(other_voters) };

        let damage = self.one_in(5).then(|| "damaged".into());
        node.file_diagnosis = Probed::Known(FileDiagnosis { damage, ..FileDiagnosis::default() });
    }

    fn add_old_dirs(&mut self, node: &mut Observation) {
        let dir_count = self.pick([0, 0, 0, 0, 1, 1, 2]);
        for number in 0..dir_count {
            let mut dir = OldDir::default();
            dir.path = format!("/old{number}").into();
            dir.last_index = number;
            dir.relation = self.pick([
                Relation::Behind,
                Relation::Ahead,
                Relation::Forked,
                Relation::Replaced,
                Relation::Unknown,
            ]);
            dir.is_running = self.one_in(10);
            dir.modified = 1_000_000;

            if self.one_in(8) {
                node.ignored_dirs.push(IgnoredDir::of(&dir));
            }
            node.old_dirs.push(dir);
        }
    }

    fn add_bootstrap(&mut self, node: &mut Observation) {
        let mut bootstrap = Founding::default();
        bootstrap.is_used = self.one_in(2);
        bootstrap.follows_old_dir = !node.old_dirs.is_empty();
        node.fresh_bootstrap = self.one_in(6).then_some(bootstrap);
    }

    fn add_journal(&mut self, node: &mut Observation, requests: &[NodeRequest]) {
        let request_index =
            self.pick([RESTORE_REQUEST, RECOVER_REQUEST, START_FROM_REQUEST, REJOIN_REQUEST]);
        let goal = match request_index {
            START_FROM_REQUEST => Goal::GivenData,
            REJOIN_REQUEST => Goal::Rejoin,
            _ => Goal::NewCluster,
        };

        let mut journal = Journal::new(node, goal, &requests[request_index]);
        journal.phase = self.pick([
            Phase::Planned,
            Phase::SettingAside,
            Phase::MovingIn,
            Phase::Exchanged,
            Phase::Finished,
        ]);
        journal.new_cluster_id = Some(ClusterId(self.pick([1, 2])));
        journal.highest_old_revision = 70;

        node.unfinished_swap = UnfinishedSwap {
            staged_cluster_id: if self.one_in(4) { None } else { journal.new_cluster_id },
            is_old_data_still_moved_away: !self.one_in(4),
            has_input_file_changed: request_index == RESTORE_REQUEST && self.one_in(3),
        };
        node.last_data_dir_swap = Some(journal);
        node.now = self.pick([60, 1_000_000]);
    }
}
