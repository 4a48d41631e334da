//! The commands that act on the node of a member. They depend on what starts etcd there.

use std::path::{Path, PathBuf};

use super::{
    context::Gathered,
    distribution_steps::Distribution,
    step::Step,
    task::{NodeAction, Task},
    words::step,
};
use crate::{
    base::{ids::MemberId, shell},
    recovery::diagnose::cluster::comparison::{facts::Facts, launch::Launch},
};

/// The section of the guide for members in containers.
pub(super) const CONTAINERS: &str = "etcd in a StatefulSet, in Compose or on Talos";

/// Whether a path is in the volume of Bitnami's image.
pub(super) fn is_bitnami(facts: &[Facts]) -> bool {
    let is_inside = |path: &Path| path.ancestors().any(|above| above.ends_with("bitnami/etcd"));
    facts
        .iter()
        .any(|one| is_inside(&one.path) || one.path.canonicalize().is_ok_and(|it| is_inside(&it)))
}

/// The nodes of the cluster.
pub(super) struct Nodes<'n> {
    pub gathered: &'n Gathered<'n>,
    pub launch: Option<&'n Launch>,
    distribution: Option<Distribution>,
    pub are_containers: bool,
}

impl<'n> Nodes<'n> {
    /// Detects from the inputs how etcd is run: by k3s or RKE2, in Bitnami containers, or directly. `launch` has the
    /// settings from one node's unit file or manifest, if these are known.
    pub fn new(gathered: &'n Gathered<'n>, launch: Option<&'n Launch>) -> Self {
        let (distribution, are_containers) =
            (Distribution::of(gathered.facts), is_bitnami(gathered.facts));
        Self { gathered, launch, distribution, are_containers }
    }

    /// Returns whether etcdsnap's own commands can stop and start etcd on these nodes. They cannot under k3s or RKE2, or in
    /// Bitnami containers.
    pub fn can_etcdsnap_control(&self) -> bool {
        self.distribution.is_none() && !self.are_containers
    }

    /// Returns the path of the known unit file or manifest if it is valid for the members `names`. A path in a system
    /// directory is assumed to exist on every node, while any other file only describes its own member. With `None`, the
    /// suggested command must find the settings itself.
    pub fn manifest(&self, names: &[String]) -> Option<PathBuf> {
        let Launch { manifest, name: manifest_member, .. } = self.launch?;
        let is_installed = ["/etc", "/lib", "/usr"].iter().any(|dir| manifest.starts_with(dir));
        let is_own = self.gathered.conf().voters.len() <= 1
            || names.iter().all(|name| Some(name) == manifest_member.as_ref());
        (is_installed || is_own).then(|| manifest.clone())
    }

    /// Returns a step whose etcdsnap command performs `action`, to be run on the nodes of the members `names`.
    pub fn step(&self, why: &str, action: NodeAction, names: &[String]) -> Step {
        let task = Task::Node { action, manifest: self.manifest(names) };
        step(why, (self.gathered.command)(&task)).on_node()
    }

    /// The steps that replace the member `shown` if its settings are unknown. The user must fill them in, so that the commands
    /// cannot act on another etcd of the same node.
    pub fn rejoin_with_placeholder(&self, shown: &str) -> Vec<Step> {
        let command =
            |action| (self.gathered.command)(&Task::Node { action, manifest: Some("FILE".into()) });
        let check = format!(
            "check that the other members have a leader. Run this on {shown}'s node. Replace FILE with its unit file or static pod manifest"
        );
        let replace =
            format!("replace {shown} with a new member on its node. The old data is kept");
        vec![
            step(check, command(NodeAction::Examine)).on_node(),
            step(replace, command(NodeAction::Rejoin(None))).on_node(),
        ]
    }

    /// Returns the step that starts the members `names`: with kubectl for containers, with etcdsnap for a static pod, and
    /// otherwise with systemctl. An unknown unit is assumed to be called `etcd`.
    pub fn start(&self, why: &str, names: &[String]) -> Step {
        let command = match (&self.distribution, self.launch) {
            (Some(distribution), _) => format!("systemctl start {}", distribution.unit),
            _ if self.are_containers => {
                let conf = self.gathered.conf();
                let count =
                    Some(conf.voters.len() + conf.learners.len()).filter(|count| *count > 0);
                let count = count.map_or("N".to_owned(), |count| count.to_string());
                format!("kubectl scale statefulset NAME --replicas={count}")
            }
            (_, Some(Launch { is_pod: true, .. })) => {
                return self.step(why, NodeAction::Start, names);
            }
            (_, Some(Launch { unit: Some(unit), .. })) => shell::line(["systemctl", "start", unit]),
            _ => "systemctl start etcd".to_owned(),
        };
        let start = step(why, command);
        if self.are_containers {
            return start.after([
                "turn ETCD_DISASTER_RECOVERY off. Otherwise, the container may delete its data dir",
            ]);
        }
        start
    }

    /// Returns the step that stops the member `name`: through the unit of k3s or RKE2, or with etcdsnap if the node's
    /// settings (`launch`) are known. Otherwise it assumes a unit called `etcd`, and the short procedure uses etcdsnap
    /// where that works. The short procedure is a second version of the advice, which prefers etcdsnap's commands to manual
    /// ones.
    pub fn stop(&self, why: &str, name: String) -> Step {
        let etcdsnap_step = self.step(why, NodeAction::Stop, &[name]);
        match (&self.distribution, self.launch) {
            (Some(distribution), _) => step(why, format!("systemctl stop {}", distribution.unit)),
            (None, Some(_)) => etcdsnap_step,
            (None, None) => {
                let why = format!(
                    "{why}. If etcd runs in a static pod or a container, stop that instead"
                );
                let manual = step(why, "systemctl stop etcd");
                if self.can_etcdsnap_control() {
                    manual.with_short_form([etcdsnap_step])
                } else {
                    manual
                }
            }
        }
    }

    /// Returns a sentence to append to a start step whose `systemctl` command is only a guess. The text is empty if etcd
    /// runs in containers or the node's settings (`launch`) are known.
    pub fn start_caveat(&self) -> &'static str {
        if self.are_containers || self.launch.is_some() {
            ""
        } else {
            ". For a static pod, put its manifest back instead"
        }
    }

    /// Returns the step that starts the members `names` in the short procedure. If no systemd unit is known and etcdsnap
    /// can control the nodes, it uses etcdsnap's command instead of guessing a unit name. The short procedure is a second
    /// version of the advice, which prefers etcdsnap's commands to manual ones.
    pub fn short_start(&self, why: &str, names: &[String]) -> Step {
        if self.can_etcdsnap_control() && self.launch.is_none_or(|launch| launch.unit.is_none()) {
            self.step(why, NodeAction::Start, names)
        } else {
            self.start(why, names)
        }
    }

    /// Returns the etcdctl status check `manual`. If etcdsnap can control the nodes, its own check for a leader, explained
    /// by `why`, is attached as the replacement in the short procedure. The short procedure is a second version of the
    /// advice, which prefers etcdsnap's commands to manual ones.
    pub fn with_short_leader_check(&self, manual: Step, why: &str) -> Step {
        match self.can_etcdsnap_control() {
            true => manual.with_short_form([self.step(why, NodeAction::Examine, &[])]),
            false => manual,
        }
    }

    /// Returns the step in which one etcdsnap command replaces a member. `shown` is its name for the explanation, `old` its
    /// id if known, and `names` selects its manifest. `endpoint` is the client URL of a running member; without it, the
    /// command uses the cluster that the node's files name.
    pub fn rejoin(
        &self,
        shown: &str,
        old: Option<MemberId>,
        names: &[String],
        endpoint: Option<&String>,
    ) -> Step {
        let remove = old
            .map_or("removes its old member".to_owned(), |id| format!("runs `member remove {id}`"));
        let why = format!(
            "rejoin the cluster from {shown}'s node. This command {remove}, moves the old data away, and adds and starts a new \
                 member"
        );
        self.step(&why, NodeAction::Rejoin(endpoint.cloned()), names)
    }
}
