//! Draws observations. The parts are drawn apart, so some contradict each other, as on a node that changes while it is observed.

use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    jobs::node::{Founding, Goal, OldDir, Phase, Relation, Voter},
};
use fastrand::Rng;

use crate::{
    live::ProbeError,
    node::{DroppedDir, Journal, NodeRequest, observation::*},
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

/// The node is `n1`. Member N has the peer URL `pN`, and the client URL `cN`.
pub struct Draw {
    random: Rng,
    members: Vec<Listed>,
}

impl Draw {
    pub fn new(seed: u64) -> Self {
        let mut draw = Self { random: Rng::with_seed(seed), members: Vec::new() };
        for n in 1..=draw.pick([1, 1, 2, 3, 3, 3, 4, 5]) {
            let is_learner = draw.one_in(12);
            draw.members.push(Listed {
                id: MemberId(n),
                name: format!("n{n}"),
                peer_urls: vec![format!("p{n}")],
                client_urls: Vec::new(),
                is_learner,
            });
        }
        draw
    }

    fn one_in(&mut self, count: u8) -> bool {
        self.random.u8(..count) == 0
    }

    fn pick<T, const N: usize>(&mut self, all: [T; N]) -> T {
        self.random.choice(all).unwrap()
    }

    fn cluster(&mut self) -> ClusterId {
        ClusterId(if self.one_in(7) { 2 } else { 1 })
    }

    fn reply(&mut self, n: u64, silent_in_ten: u8) -> Reply {
        if self.random.u8(..10) < silent_in_ten {
            let odd = self.pick([
                ProbeError::Listening,
                ProbeError::Learner,
                ProbeError::Certificates("refused".into()),
            ]);
            return Reply::Silent(if self.one_in(5) { odd } else { ProbeError::Closed });
        }
        let details = Details {
            version: self.pick(["3.6.1", "3.6.16"]).into(),
            is_learner: self.members.iter().any(|it| it.id.0 == n && it.is_learner),
            has_no_space: self.one_in(20),
            corrupt: self.one_in(20).then_some(MemberId(1)).into_iter().collect(),
            hash: Some((0, self.pick([1, 1, 2]))),
            ..Details::default()
        };
        let is_open = !self.one_in(20);
        Reply::Status(Box::new(MemberStatus {
            url: format!("c{n}"),
            cluster: self.cluster(),
            member: MemberId(n),
            revision: self.pick([1, 50, 50, 90]),
            has_leader: !self.one_in(8),
            details: is_open.then_some(details),
            members: is_open.then(|| self.members.clone()),
            keys: None,
            denial: None,
            lacks_kubeadm_config: self.one_in(10),
        }))
    }

    pub fn observation(&mut self, requests: &[NodeRequest]) -> Observation {
        let mut seen = Observation {
            is_held: self.one_in(3),
            has_waiting_clients: self.one_in(12),
            local: self.reply(1, 5),
            ..Observation::default()
        };
        self.machine(&mut seen);
        self.data(&mut seen);
        let others = self.members[1..].to_vec();
        match self.random.u8(..10) {
            0 => drop(self.members.remove(0)),
            1 => self.members[0].peer_urls = vec!["elsewhere".into()],
            _ => {}
        }
        let silent = self.pick([0, 2, 2, 10]);
        for Listed { id, name, peer_urls, .. } in others {
            let reply = self.reply(id.0, silent);
            let origin =
                self.pick([Origin::Same, Origin::Recovered, Origin::Restored, Origin::Unmarked]);
            let dirs = self.dir_comparisons(&seen);
            seen.peers.push(Peer {
                dirs,
                name,
                source: if self.one_in(10) { Source::Journal } else { Source::Voter },
                url: format!("c{id}"),
                peer_urls,
                is_listening: reply.is_closed() == self.one_in(12),
                reply,
                comparison: Probed::Known(Comparison {
                    origin,
                    lacking: self.one_in(8).into(),
                    ..Comparison::default()
                }),
            });
        }
        self.rounds(&mut seen);
        if self.one_in(2) {
            self.journal(&mut seen, requests);
        }
        seen.has_deleted_db = !seen.local.is_closed() && self.one_in(10);
        seen.client.rescued_revision = self.pick([None, None, Some(50)]);
        seen
    }

    pub fn dir_comparisons(&mut self, seen: &Observation) -> Vec<DirComparison> {
        let compare = |dir: &OldDir| DirComparison {
            path: dir.path.clone(),
            comparison: Comparison {
                origin: self.pick([
                    Origin::Same,
                    Origin::Recovered,
                    Origin::Restored,
                    Origin::RestoredBefore,
                ]),
                lacking: self.one_in(2).into(),
                ..Comparison::default()
            },
        };
        seen.old_dirs.iter().map(compare).collect()
    }

    /// Some members lag, some differ in one round, and some in both.
    fn rounds(&mut self, seen: &mut Observation) {
        let Some(local) = seen.local.with_leader() else { return };
        let same = seen.peers.iter().filter_map(|it| it.reply.with_leader());
        let same = same.filter(|it| it.cluster == local.cluster).map(|it| it.member);
        let ids = Vec::from_iter([local.member].into_iter().chain(same));
        let mut rounds = vec![Vec::new(), Vec::new()];
        for id in ids {
            let lag = self.pick([0, 0, 7]);
            let [is_odd, has_other_list, has_other_hash] = [8, 16, 16].map(|it| self.one_in(it));
            let compact_revision = self.pick([5, 5, 5, 9]);
            for round in &mut rounds {
                let revision = 50 - lag + if is_odd && !self.one_in(5) { 20 } else { 0 };
                let reading = serde_json::json!({
                    "member_id": id, "is_learner": false, "revision": revision, "applied_index": 70 - lag, "committed_index": 70 - lag,
                });
                round.push(Sample {
                    name: format!("n{id}"),
                    member: id,
                    reading: serde_json::from_value(reading).ok(),
                    members: Some(vec![MemberId(u64::from(has_other_list && !self.one_in(5)))]),
                    hash: Some(KeyHash {
                        version: String::new(),
                        compact_revision,
                        hash: u32::from(has_other_hash || compact_revision == 9),
                    }),
                });
            }
        }
        seen.rounds = rounds;
    }

    fn machine(&mut self, seen: &mut Observation) {
        use FaultKind::*;
        let (is_pod, settings) = (self.one_in(2), &mut seen.settings);
        (settings.name, settings.peer_urls) = ("n1".into(), vec!["p1".into()]);
        (settings.serves_kubernetes, settings.is_kubeadm) = (is_pod, is_pod);
        let layout = &mut settings.layout;
        (layout.unit, layout.has_kubelet, layout.has_api_server, layout.has_clients) =
            ((!is_pod).then(|| "etcd".into()), is_pod, is_pod, is_pod);
        if is_pod {
            seen.kubelet_runs = Probed::Known(!self.one_in(8));
            let restore =
                serde_json::json!({"time": "2026-01-01T00:00:00Z", "isBumped": self.one_in(2)});
            seen.restore_after_kubelet =
                Probed::Known(self.one_in(5).then(|| serde_json::from_value(restore).unwrap()));
            let kind = self.pick([TroubleKind::Ahead, TroubleKind::Down, TroubleKind::Manifest]);
            seen.control_plane.trouble =
                self.one_in(4).then_some(Trouble { kind, cause: String::new(), remedy: None });
        }
        let kind = self.pick([
            Busy,
            NotMounted,
            DiskFull,
            NoRoom,
            Runtime,
            Certificate,
            Unmovable,
            Unstartable,
            Manifest,
        ]);
        seen.faults.extend(self.one_in(8).then_some(Fault {
            kind,
            cause: String::new(),
            remedy: None,
        }));
    }

    fn data(&mut self, seen: &mut Observation) {
        let data = &mut seen.data;
        (data.has_db, data.has_log, data.is_running) =
            (!self.one_in(7), !self.one_in(7), !seen.local.is_closed());
        data.revision = self.pick([None, Some(1), Some(50), Some(50)]).filter(|_| data.has_db);
        (data.cluster, data.member) =
            data.has_log.then(|| (self.cluster(), MemberId(self.pick([1, 1, 1, 2])))).unzip();
        let others =
            Vec::from_iter(self.members[1..].iter().map(|it| {
                Voter::new(Some(it.id), it.name.clone(), it.peer_urls.clone(), Vec::new())
            }));
        data.others =
            if self.one_in(3) { self.pick([None, Some(Vec::new())]) } else { Some(others) };
        seen.files = Probed::Known(Files {
            damage: self.one_in(5).then(|| "damaged".into()),
            ..Files::default()
        });
        for number in 0..self.pick([0, 0, 0, 0, 1, 1, 2]) {
            let mut dir = OldDir::default();
            (dir.path, dir.last_index) = (format!("/old{number}").into(), number);
            dir.relation = self.pick([
                Relation::Behind,
                Relation::Ahead,
                Relation::Forked,
                Relation::Replaced,
                Relation::Unknown,
            ]);
            (dir.is_running, dir.modified) = (self.one_in(10), 1_000_000);
            if self.one_in(8) {
                seen.dropped_dirs.push(DroppedDir::of(&dir));
            }
            seen.old_dirs.push(dir);
        }
        let mut founding = Founding::default();
        (founding.is_used, founding.follows_old_dir) = (self.one_in(2), !seen.old_dirs.is_empty());
        seen.founding = self.one_in(6).then_some(founding);
        seen.inputs.from = Probed::Known((self.cluster(), 50));
    }

    fn journal(&mut self, seen: &mut Observation, requests: &[NodeRequest]) {
        let (at, goal) = self.pick([
            (1, Goal::NewCluster),
            (2, Goal::NewCluster),
            (4, Goal::GivenData),
            (5, Goal::Rejoin),
        ]);
        let mut journal = Journal::new(seen, goal, &requests[at]);
        journal.phase = self.pick([
            Phase::Planned,
            Phase::SettingAside,
            Phase::MovingIn,
            Phase::Exchanged,
            Phase::Finished,
        ]);
        (journal.cluster_id, journal.highest_revision) = (Some(ClusterId(self.pick([1, 2]))), 70);
        seen.leftovers = Leftovers {
            staged: journal.cluster_id.filter(|_| !self.one_in(4)),
            has_set_aside: !self.one_in(4),
            has_other_input: at == 1 && self.one_in(3),
        };
        (seen.journal, seen.now) = (Some(journal), self.pick([60, 1_000_000]));
    }
}
