//! Finds the cause, and the one step that `doctor` prints. It offers a command for the node only if [`plan`] accepts that.

use std::{collections::BTreeSet, path::PathBuf};

use etcdsnap_engine::{
    jobs::node::{Goal, Phase},
    shell,
};
use serde::Serialize;

use super::{
    Check, Guard, Refusal, Standing, names,
    old_dirs::data_dir_of,
    only_copy::{needs_deleted_file, save_step},
    plan,
    rejoin::require_asked,
    standing::{continuation, lacks_only_answer},
};
use crate::{
    node::{
        NodeRequest, Observation,
        observation::{Fault, FaultKind, MemberStatus, Peer, Source, TroubleKind, host_of},
        requests::Verb,
    },
    request::Request,
};

/// Where the Debian package has the playbook.
pub const PLAYBOOK: &str = "/usr/share/doc/etcdsnap/deploy/ansible/recover.yaml";

/// The snapshot of an etcd that serves from deleted files.
pub const RESCUED: &str = "rescued.db";

const COPY_ELSEWHERE: &str = "is there a copy of this data dir elsewhere, or did the cluster have other members? That data may be newer than your backup. If so, pass it to `etcdsnap recover --apply` instead";

/// The playbook of 0.1.4 rejoins a node in any state that it does not list, so none may be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    Healthy,
    Stopped,
    Down,
    Starting,
    Busy,
    Unfinished,
    DiskFull,
    NotMounted,
    Runtime,
    Certificate,
    NoData,
    Damaged,
    LeftBehind,
    Learner,
    TwoClusters,
    NoMajority,
    Alarm,
    ApiServer,
}

#[derive(Clone, Debug)]
pub enum Step {
    Nothing,
    Run(Request),
    Shell(String),
    /// A line for the machine that has Ansible.
    Playbook(String),
    /// What only a person can do.
    Person(String),
}

/// What is wrong, and what to do.
#[derive(Debug)]
pub struct Advice {
    pub state: State,
    pub cause: String,
    pub step: Step,
    /// What the user should ask first.
    pub question: Option<&'static str>,
}

impl State {
    pub fn name(self) -> String {
        serde_json::json!(self).as_str().unwrap_or_default().to_owned()
    }

    /// The verdict for people. The released names stay in the JSON.
    pub fn title(self) -> String {
        if self == Self::NoMajority { "NO-QUORUM".to_owned() } else { self.name().to_uppercase() }
    }
}

impl Step {
    pub fn command(&self) -> Option<String> {
        match self {
            Self::Run(request) => Some(request.to_string()),
            Self::Shell(line) | Self::Playbook(line) => Some(line.clone()),
            Self::Nothing | Self::Person(_) => None,
        }
    }
}

impl Advice {
    pub(super) fn new(state: State, cause: impl Into<String>, step: Step) -> Self {
        Self { state, cause: cause.into(), step, question: None }
    }

    fn of_fault(state: State, Fault { cause, remedy, .. }: &Fault) -> Self {
        Self::new(state, cause, remedy.clone().map_or(Step::Person(cause.clone()), Step::Shell))
    }
}

pub fn advise(seen: &Observation, request: &NodeRequest) -> Advice {
    let adviser = Adviser { seen, request };
    adviser.first_failure().unwrap_or_else(|| adviser.healthy())
}

/// The result of each check that HEALTHY stands for.
pub fn checks(seen: &Observation, request: &NodeRequest) -> Vec<Check> {
    Adviser { seen, request }.checks()
}

pub(super) struct Adviser<'a> {
    pub seen: &'a Observation,
    pub request: &'a NodeRequest,
}

impl Adviser<'_> {
    /// Advises `request`, or else what its refusal asks for.
    fn offer(&self, state: State, cause: &str, request: Request) -> Advice {
        let typed = NodeRequest::from(request.clone());
        let plan = match plan(self.seen, &typed) {
            Ok(plan) => plan,
            Err(refusal) => return self.instead(state, cause, &request, refusal),
        };
        if let Some(last) = self.seen.last_refusal.as_ref().filter(|last| last.is_of(&request)) {
            let task =
                format!("`etcdsnap {}` was refused: {}", shell::line(&last.words), last.message);
            return Advice::new(
                state,
                cause,
                last.next.clone().map_or(Step::Person(task), Step::Shell),
            );
        }

        let repeats = plan.is_resumed
            || typed.verb == Verb::Start
            || (plan.obstacle.is_some() && plan.removals.is_empty());
        let step = match self.seen.last_failure.as_ref().filter(|_| repeats) {
            Some(why) => Step::Person(format!(
                "the last attempt failed: {why}. Fix the error and run `{request}`"
            )),
            None => Step::Run(request),
        };
        Advice::new(state, cause, step)
    }

    fn instead(
        &self,
        state: State,
        cause: &str,
        refused: &Request,
        Refusal { guard, message, next, .. }: Refusal,
    ) -> Advice {
        let state = match guard {
            Guard::Loss => State::TwoClusters,
            Guard::Fault(FaultKind::Certificate) => State::Certificate,
            _ => state,
        };
        let again = refused.sibling("doctor");
        match next {
            Some(Step::Shell(line)) => {
                Advice::new(state, format!("{message}. Also, {cause}"), Step::Shell(line))
            }
            Some(Step::Run(next)) if guard == Guard::NeedsUser => Advice::new(
                state,
                format!("{cause}. The cluster has authentication enabled"),
                Step::Run(next.sibling("doctor")),
            ),
            // A caller gets the password only once the user has named it.
            _ if guard == Guard::NeedsUser && again != self.request.sibling("doctor") => {
                Advice::new(state, cause, Step::Run(again))
            }
            _ => Advice::new(state, cause, Step::Person(message)),
        }
    }

    pub(super) fn start(&self, state: State, cause: &str) -> Advice {
        self.offer(state, cause, self.request.sibling("node start"))
    }

    /// What would fail every other command too.
    pub(super) fn of_machine(&self) -> Option<Advice> {
        let states = [
            (FaultKind::Busy, State::Busy),
            (FaultKind::NotMounted, State::NotMounted),
            (FaultKind::DiskFull, State::DiskFull),
            (FaultKind::Runtime, State::Runtime),
            (FaultKind::Certificate, State::Certificate),
        ];
        states.into_iter().find_map(|(kind, state)| Some(Advice::of_fault(state, self.seen.fault(kind)?))).or_else(|| {
            let why = self.seen.local.refused_certificates()?;
            let step = match self.seen.client.has_exported_certificates {
                true => Step::Shell(format!("unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY; {}", self.request.sibling("doctor"))),
                false => Step::Person("pass a valid --cacert, --cert and --key to doctor. If you have renewed etcd's certificates, restart etcd".to_owned()),
            };
            Some(Advice::new(State::Certificate, format!("etcd cannot be queried: {why}"), step))
        })
    }

    pub(super) fn of_journal(&self) -> Option<Advice> {
        let Standing::Open(last) = Standing::of(self.seen) else { return None };
        let has_no_cluster = last.goal == Goal::Rejoin && self.clusters().next().is_none();
        // The others may have been recovered without this node.
        let is_overtaken = last.goal == Goal::NewCluster
            && self.clusters().any(|(_, it)| Some(it.cluster) != last.cluster_id);
        let is_void = last.phase == Phase::Planned
            && (self.seen.leftovers.has_other_input || last.goal == Goal::GivenData);
        if !last.is_half_moved()
            && (lacks_only_answer(self.seen, last) || has_no_cluster || is_overtaken || is_void)
        {
            return None;
        }
        Some(self.offer(
            State::Unfinished,
            &format!("the command started at {} has not finished", last.began),
            continuation(self.seen, last, self.request),
        ))
    }

    /// The other members with a leader. A lone one that has just founded an empty cluster is none to join.
    fn clusters(&self) -> impl Iterator<Item = (&Peer, &MemberStatus)> {
        let is_blank = |it: &MemberStatus| {
            it.revision <= 1 || (self.seen.settings.is_kubeadm && it.lacks_kubeadm_config)
        };
        self.seen.members_with_leader().filter(move |(_, it)| {
            !(is_blank(it) && it.members.as_ref().is_some_and(|all| all.len() == 1))
        })
    }

    /// If the others have a leader, and this node is not with them.
    pub(super) fn of_other_cluster(&self) -> Option<Advice> {
        let seen = self.seen;
        let is_with = |other: &MemberStatus| match seen.local.status() {
            Some(local) => local.is_with(other),
            None => other.has_member(seen.data.cluster, seen.data.member) && !seen.is_alone(),
        };
        // Members that have lost their data found a cluster with the old ids.
        let is_rival = |peer: &Peer| peer.comparison.known().is_some_and(|it| it.lacking > 0);
        let (_, other) = self
            .clusters()
            .next()
            .filter(|_| !self.clusters().any(|(peer, it)| is_with(it) && !is_rival(peer)))?;
        let (state, what) = match seen.data.has_log {
            false => (State::NoData, "this node has lost its data"),
            true if seen.is_alone() => {
                (State::LeftBehind, "this node is running a separate cluster")
            }
            true => {
                (State::LeftBehind, "this node's member was removed, or belongs to another cluster")
            }
        };
        Some(self.rejoin(
            state,
            &format!("{what}, and the other members are running at revision {}", other.revision),
        ))
    }

    fn rejoin(&self, state: State, cause: &str) -> Advice {
        let (seen, mut request) = (self.seen, self.request.sibling("node rejoin"));
        let mut all = Vec::from_iter(self.clusters());
        // Of several clusters, only one that lists this node can be meant.
        let lists_node =
            |it: &MemberStatus| it.members.iter().flatten().any(|one| seen.has_address_of(one));
        if all.iter().any(|(_, it)| lists_node(it)) && seen.local.with_leader().is_some() {
            all.retain(|(_, it)| lists_node(it));
        }
        if let Some((peer, cluster)) =
            all.first().filter(|(_, first)| all.iter().all(|(_, it)| it.is_with(first)))
        {
            if peer.source != Source::Voter
                || !self.request.endpoints.is_empty()
                || seen.members_with_leader().count() > all.len()
            {
                request = request.with("--endpoints", &cluster.url);
            }
            let namesakes = Vec::from_iter(
                cluster.members.iter().flatten().filter(|it| it.name == seen.settings.name),
            );
            if let [old] = namesakes[..]
                && !lists_node(cluster)
                && seen.data.member != Some(old.id)
            {
                request = request.with("--replace", &old.name);
            }
        }
        self.offer(state, cause, request)
    }

    /// For a member that serves, but must not go on with its data.
    pub(super) fn replace(&self, state: State, cause: &str) -> Advice {
        if self.seen.is_alone() {
            // Beside the remains of lost data, etcd may have begun a new history.
            let may_be_new = state == State::Damaged && self.seen.founding.is_some();
            self.recover(state, cause, Vec::from_iter(may_be_new.then(|| "BACKUP".into())))
        } else {
            self.rejoin(state, cause)
        }
    }

    pub(super) fn recover(&self, state: State, cause: &str, inputs: Vec<PathBuf>) -> Advice {
        self.offer(state, cause, self.request.line.applying("recover", inputs))
    }

    pub(super) fn of_leader(&self) -> Option<Advice> {
        let local = &self.seen.local;
        if local.is_learner() && self.clusters().next().is_some() {
            let cause = "this member is a learner that has not been promoted";
            Some(self.rejoin(State::Learner, cause))
        } else if local.is_learner() || local.with_leader().is_none() {
            Some(self.without_leader())
        } else {
            None
        }
    }

    pub(super) fn of_vanished_files(&self) -> Advice {
        let seen = self.seen;
        let cause = match seen.has_deleted_db && seen.data.has_db {
            true => "etcd is using a deleted db, and another file has taken its place",
            false => "etcd is still serving requests, but its files are gone",
        };
        if !seen.is_alone() {
            return self.rejoin(State::NoData, cause);
        }

        let moved_dir = seen.old_dirs.iter().find(|dir| dir.is_running);
        if let Some(dir) = moved_dir.filter(|_| !seen.has_deleted_db) {
            let cause = format!(
                "etcd is still using {}, but will not use that directory after a restart. Stop etcd and run doctor again",
                dir.path.display()
            );
            return self.offer(State::NoData, &cause, self.request.sibling("node stop"));
        }

        if needs_deleted_file(seen) {
            return self.recover(State::NoData, cause, Vec::new());
        }

        let Some(saved_revision) = seen.client.rescued_revision else {
            let cause = format!("{cause}. Save the data before etcd stops");
            return Advice::new(State::NoData, cause, save_step(seen, self.request));
        };

        if seen.has_deleted_db || seen.data.has_db {
            // This also takes the writes since the snapshot, from the db of the stopped etcd.
            self.recover(State::NoData, cause, vec![RESCUED.into()])
        } else if seen.revision() <= Some(saved_revision) {
            self.offer(State::NoData, cause, self.request.line.applying("restore", [RESCUED]))
        } else {
            let task = format!(
                "clients have written data since {RESCUED} was saved. Stop the clients, delete that snapshot and rerun doctor"
            );
            Advice::new(State::NoData, cause, Step::Person(task))
        }
    }

    pub(super) fn of_control_plane(&self) -> Option<Advice> {
        let seen = self.seen;
        if seen.lacks_kubelet() {
            let stopped = Advice::new(
                State::Down,
                "etcd is serving requests, but the kubelet is not running",
                Step::Shell("systemctl start kubelet".to_owned()),
            );
            return Some(
                seen.fault(FaultKind::Unstartable)
                    .map_or(stopped, |fault| Advice::of_fault(State::ApiServer, fault)),
            );
        }
        let trouble = seen.control_plane.trouble.as_ref()?;
        let cause = format!("etcd serves, but {}", trouble.cause);
        Some(match trouble.kind {
            TroubleKind::Manifest => Advice::new(
                State::ApiServer,
                cause,
                trouble.remedy.clone().map_or(Step::Person(trouble.cause.clone()), Step::Shell),
            ),
            // A bump makes every client list again, also on the other nodes.
            TroubleKind::Ahead if seen.is_alone() => {
                self.recover(State::ApiServer, &cause, Vec::new())
            }
            TroubleKind::Ahead => self.start(
                State::ApiServer,
                &format!("{cause}. Restart the kubelets on the worker nodes too"),
            ),
            TroubleKind::Down => self.start(State::ApiServer, &cause),
        })
    }

    fn healthy(&self) -> Advice {
        let seen = self.seen;
        let is_empty =
            seen.local.status().is_some_and(|local| local.keys == Some(0) || local.revision <= 1);
        let mut cause = "etcd is serving requests and has a leader".to_owned();
        if is_empty && seen.is_alone() {
            cause = "the cluster's only member is empty. If it previously contained keys, its data has been lost".to_owned();
        }
        if let Some((silent, spare)) =
            self.seen.silent_voters().filter(|(silent, _)| !silent.is_empty())
        {
            let (verb, more) = (
                if silent.len() == 1 { "is" } else { "are" },
                if spare == 0 { "no".to_owned() } else { spare.to_string() },
            );
            cause = format!(
                "{} {verb} unreachable, and {more} more can fail without losing quorum. On this node, {cause}",
                names(&silent)
            );
        }
        Advice::new(State::Healthy, cause, Step::Nothing)
    }

    fn without_leader(&self) -> Advice {
        let seen = self.seen;
        let log = seen.log.known();
        if let Some((file, word)) =
            log.and_then(|it| it.refused.as_ref()).filter(|_| !seen.data.is_running)
        {
            let cause = format!("etcd rejects {word} in {}", file.display());
            return Advice::new(
                State::Down,
                cause,
                Step::Person(format!(
                    "correct or remove {word} in {}, and run doctor again",
                    file.display()
                )),
            );
        }
        let lacks_entries = log.is_some_and(|it| it.lacks_entries);
        let outdated = seen.dir_ahead().map(|dir| {
            let (old, present) = (data_dir_of(dir).display(), seen.settings.data_dir.display());
            format!(
                "{present} is an outdated copy: {old} was used more recently and contains newer writes"
            )
        });
        let broken = match seen.damage() {
            _ if seen.has_lost_data() => Some((State::NoData, "this node has lost its data")),
            Some(damage) => Some((State::Damaged, damage.as_str())),
            None if !seen.data.has_log => Some((State::Damaged, "this member has lost its WAL")),
            None if outdated.is_some() => outdated.as_deref().map(|cause| (State::Damaged, cause)),
            None => lacks_entries.then_some((
                State::Damaged,
                "this member is missing entries that it previously acknowledged",
            )),
        };
        // Sound data needs no exchange.
        if let (Some((State::Damaged, _)), Some(fault)) = (broken, seen.fault(FaultKind::Owner))
            && seen.data.has_log
            && seen.files.known().is_some_and(|it| it.are_sound)
        {
            return Advice::of_fault(State::Damaged, fault);
        }
        let last_kill = seen.last_exit.as_ref().filter(|exit| exit.was_killed());
        let last_kill =
            last_kill.map(|exit| format!(". Its last process {exit}")).unwrap_or_default();
        let has_leader = self.clusters().next().is_some();
        let has_others = !seen.peers.is_empty() && (!seen.is_alone() || lacks_entries);
        match broken {
            Some((state, cause)) if has_leader => self.rejoin(state, cause),
            Some((state, cause)) if has_others => self.of_others(state, cause),
            Some((State::NoData, cause)) => self.of_lost_data(cause),
            Some((state, cause)) => {
                let mut inputs = self.better_inputs();
                if !seen.files.known().is_some_and(|it| it.are_enough) {
                    inputs.insert(0, "BACKUP".into());
                }
                self.recover(state, cause, inputs)
            }
            None if has_others && !has_leader && seen.members_with_leader().next().is_some() => {
                self.of_others(State::Down, "one member has bootstrapped an empty cluster")
            }
            None if seen.is_held => {
                self.start(State::Stopped, "this node remains stopped after `node stop`")
            }
            None if !seen.data.is_running && !seen.old_dirs.iter().any(|dir| dir.is_running) => {
                self.start(State::Down, &format!("etcd is not running{last_kill}"))
            }
            None if seen.lacks_kubelet() => self.start(State::Down, "the kubelet is not running"),
            None if has_others && !has_leader => {
                self.of_others(State::Starting, "etcd is running on this node")
            }
            None => {
                let task = format!(
                    "if the db is large, wait several minutes for it to load. Otherwise, check the network between {} and the other members, and their peer certificates",
                    names(&seen.settings.peer_urls)
                );
                Advice::new(
                    State::Starting,
                    format!("etcd is running, but has no leader yet{last_kill}"),
                    Step::Person(task),
                )
            }
        }
    }

    /// No other member has shown a leader. Only the data of all nodes shows whether a majority can start.
    fn of_others(&self, own_state: State, cause: &str) -> Advice {
        let seen = self.seen;
        if let Err(refusal) = require_asked(seen.peers.iter()) {
            return self.instead(
                own_state,
                &format!("another member could not be queried, and {cause}"),
                &self.request.line,
                refusal,
            );
        }
        let urls =
            seen.settings.peer_urls.first().into_iter().chain(seen.peers.iter().map(|it| &it.url));
        let hosts = String::from_iter(BTreeSet::from_iter(
            urls.map(|url| format!("{},", host_of(url).unwrap_or(url).trim_matches(['[', ']']))),
        ));
        let line = shell::line([
            "ansible-playbook",
            &format!("--inventory={hosts}"),
            "-e",
            "etcd_hosts=all",
            PLAYBOOK,
        ]);
        // From here, a majority behind a broken network looks like one that is down.
        let others = match seen.peers.iter().any(Peer::runs) {
            true => "no other member reports a leader",
            false => "the other members are down or unreachable from this node",
        };
        Advice::new(State::NoMajority, format!("{others}, and {cause}"), Step::Playbook(line))
    }

    /// For a node that has lost its data, and knows no member that serves it.
    pub(super) fn of_lost_data(&self, cause: &str) -> Advice {
        let seen = self.seen;
        // A restore beside this node's running cluster would give two.
        if let Some(url) = seen.unidentified.first() {
            let cause = format!(
                "{cause}. Continue only if {url} belongs to this node's cluster. Otherwise, restore your newest backup"
            );
            return Advice::new(
                State::NoData,
                cause,
                Step::Run(self.request.sibling("doctor").with("--endpoints", url)),
            );
        }
        if self.clusters().next().is_some() {
            let task = "the other members also belong to the new, empty cluster: run `etcdsnap node stop` on every node, and recover from their old data dirs and your newest backup";
            return Advice::new(State::TwoClusters, cause, Step::Person(task.to_owned()));
        }
        if seen.peers.iter().any(|it| it.source == Source::Voter) {
            return self.of_others(State::NoData, cause);
        }
        let mut inputs = self.better_inputs();
        if inputs.is_empty() {
            let cause = format!(
                "{cause}. Pass your newest backup as BACKUP. If other members are still running, use `doctor --endpoints URL` instead"
            );
            let advice = self.offer(
                State::NoData,
                &cause,
                self.request.line.applying("restore", ["BACKUP"]),
            );
            return Advice { question: Some(COPY_ELSEWHERE), ..advice };
        }
        inputs.insert(0, "BACKUP".into());
        let cause = format!(
            "{cause}, but the old data still exists. Pass your newest backup as BACKUP, or omit BACKUP if you have none"
        );
        self.recover(State::NoData, &cause, inputs)
    }

    fn better_inputs(&self) -> Vec<PathBuf> {
        self.seen.better_dirs().into_iter().map(|dir| data_dir_of(dir).to_owned()).collect()
    }
}
