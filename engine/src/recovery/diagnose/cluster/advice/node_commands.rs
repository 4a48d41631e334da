//! The commands that act on the node of a member. They depend on what starts etcd there.

use std::path::{Path, PathBuf};

use super::{
    context::AdviceContext,
    step::{Step, step},
    task::{NodeAction, Task},
};
use crate::{
    base::{ids::MemberId, shell},
    recovery::diagnose::cluster::comparison::{facts::Facts, launch::NodeLaunchSettings},
    recovery::distribution::KubernetesDistribution,
};

/// The section of the guide for members in containers.
pub(super) const CONTAINER_GUIDE_SECTION: &str = "etcd in a StatefulSet, in Compose or on Talos";

/// Whether a path is in the volume of Bitnami's image.
pub(super) fn is_bitnami(inputs: &[Facts]) -> bool {
    let is_in_bitnami_volume =
        |path: &Path| path.ancestors().any(|ancestor| ancestor.ends_with("bitnami/etcd"));
    inputs.iter().any(|input| {
        is_in_bitnami_volume(&input.path)
            || input.path.canonicalize().is_ok_and(|real_path| is_in_bitnami_volume(&real_path))
    })
}

/// Knows how etcd is run on the nodes of the cluster, and builds the steps that stop, start or
/// replace a member there.
pub(super) struct ClusterNodes<'n> {
    pub context: &'n AdviceContext<'n>,
    /// The settings from one node's unit file or manifest, if these are known.
    pub launch_settings: Option<&'n NodeLaunchSettings>,
    distribution: Option<KubernetesDistribution>,
    pub are_bitnami_containers: bool,
}

impl<'n> ClusterNodes<'n> {
    /// Detects from the inputs how etcd is run: by k3s or RKE2, in Bitnami containers, or directly.
    /// `launch_settings` come from one node's unit file or manifest, if these are known.
    pub fn new(
        context: &'n AdviceContext<'n>,
        launch_settings: Option<&'n NodeLaunchSettings>,
    ) -> Self {
        let distribution = KubernetesDistribution::detect(context.facts);
        let are_bitnami_containers = is_bitnami(context.facts);
        Self { context, launch_settings, distribution, are_bitnami_containers }
    }

    /// Returns whether etcdsnap's own commands can stop and start etcd on these nodes. They cannot
    /// under k3s or RKE2, or in Bitnami containers.
    pub fn supports_node_commands(&self) -> bool {
        self.distribution.is_none() && !self.are_bitnami_containers
    }

    pub fn has_launch_settings(&self) -> bool {
        self.launch_settings.is_some()
    }

    /// Returns the path of the known unit file or manifest if it is valid for the members
    /// `member_names`. A path in a system directory is assumed to exist on every node, while any
    /// other file only describes its own member. With `None`, the suggested command must find the
    /// settings itself.
    pub fn manifest_valid_for(&self, member_names: &[String]) -> Option<PathBuf> {
        let NodeLaunchSettings { manifest, member_name: manifest_member, .. } =
            self.launch_settings?;
        let is_system_path = ["/etc", "/lib", "/usr"].iter().any(|dir| manifest.starts_with(dir));
        let has_no_other_voter = self.context.membership().voters.len() <= 1;
        let describes_these_members = has_no_other_voter
            || member_names.iter().all(|name| Some(name) == manifest_member.as_ref());
        (is_system_path || describes_these_members).then(|| manifest.clone())
    }

    /// Returns a step whose etcdsnap command performs `action`, to be run on the nodes of the
    /// members `member_names`.
    pub fn node_command_step(
        &self,
        why: &str,
        action: NodeAction,
        member_names: &[String],
    ) -> Step {
        let task = Task::Node { action, manifest: self.manifest_valid_for(member_names) };
        step(why, self.context.command_line(&task)).on_node()
    }

    /// Returns the steps that check for a leader and replace the member `display_name`, if its
    /// settings are unknown. The user must fill in their path, so that the commands cannot act on
    /// another etcd of the same node.
    pub fn check_and_rejoin_steps(&self, display_name: &str) -> Vec<Step> {
        let command = |action| {
            self.context.command_line(&Task::Node { action, manifest: Some("FILE".into()) })
        };
        let why_check = format!(
            "check that the other members have a leader. Run this on {display_name}'s node. \
             Replace FILE with its unit file or static pod manifest"
        );
        let why_replace =
            format!("replace {display_name} with a new member on its node. The old data is kept");
        let endpoint_override = None;
        vec![
            step(why_check, command(NodeAction::Examine)).on_node(),
            step(why_replace, command(NodeAction::Rejoin(endpoint_override))).on_node(),
        ]
    }

    /// Returns the step that replaces the member `display_name` in a cluster that runs at
    /// `endpoint`. The member's settings are unknown, so the user must fill in their path.
    pub fn placeholder_rejoin_step(&self, display_name: &str, endpoint: Option<&String>) -> Step {
        let why = format!(
            "replace {display_name} with a new member once the others run. On its node, replace \
             FILE with its unit file or static pod manifest. The old data is kept"
        );
        let action = NodeAction::Rejoin(endpoint.cloned());
        let task = Task::Node { action, manifest: Some("FILE".into()) };
        step(why, self.context.command_line(&task)).on_node()
    }

    /// Returns the step that starts the members `member_names`: with kubectl for containers, with
    /// etcdsnap for a static pod, and otherwise with systemctl. An unknown unit is assumed to be
    /// called `etcd`.
    pub fn start_step(&self, why: &str, member_names: &[String]) -> Step {
        let command = match (&self.distribution, self.launch_settings) {
            (Some(distribution), _) => format!("systemctl start {}", distribution.unit),
            _ if self.are_bitnami_containers => {
                let membership = self.context.membership();
                let count = match membership.voters.len() + membership.learners.len() {
                    0 => "N".to_owned(),
                    count => count.to_string(),
                };
                format!("kubectl scale statefulset NAME --replicas={count}")
            }
            (_, Some(NodeLaunchSettings { is_pod: true, .. })) => {
                return self.node_command_step(why, NodeAction::Start, member_names);
            }
            (_, Some(NodeLaunchSettings { systemd_unit: Some(unit), .. })) => {
                shell::line(["systemctl", "start", unit])
            }
            _ => "systemctl start etcd".to_owned(),
        };

        let start_step = step(why, command);
        if self.are_bitnami_containers {
            return start_step.with_preparations([
                "turn ETCD_DISASTER_RECOVERY off. Otherwise, the container may delete its data dir",
            ]);
        }
        start_step
    }

    /// Returns the step that stops the member `name`: through the unit of k3s or RKE2, or with
    /// etcdsnap if the node's settings are known. Otherwise it assumes a unit called `etcd`, and
    /// the short advice uses etcdsnap where that works.
    pub fn stop_step(&self, why: &str, name: String) -> Step {
        let etcdsnap_step = self.node_command_step(why, NodeAction::Stop, &[name]);
        match (&self.distribution, self.launch_settings) {
            (Some(distribution), _) => step(why, format!("systemctl stop {}", distribution.unit)),
            (None, Some(_)) => etcdsnap_step,
            (None, None) => {
                let why = format!(
                    "{why}. If etcd runs in a static pod or a container, stop that instead"
                );
                let manual = step(why, "systemctl stop etcd");
                if self.supports_node_commands() {
                    manual.replaced_in_short_advice_by([etcdsnap_step])
                } else {
                    manual
                }
            }
        }
    }

    /// Returns a sentence to append to a start step whose `systemctl` command is only a guess. The
    /// text is empty if etcd runs in containers or the node's settings are known.
    pub fn static_pod_hint(&self) -> &'static str {
        if self.are_bitnami_containers || self.has_launch_settings() {
            ""
        } else {
            ". For a static pod, put its manifest back instead"
        }
    }

    /// Returns the step that starts the members `member_names` in the short advice. If no
    /// systemd unit is known and etcdsnap can control the nodes, it uses etcdsnap's command instead
    /// of guessing a unit name.
    pub fn short_start_step(&self, why: &str, member_names: &[String]) -> Step {
        let would_guess_unit_name = self
            .launch_settings
            .is_none_or(|launch_settings| launch_settings.systemd_unit.is_none());
        if self.supports_node_commands() && would_guess_unit_name {
            self.node_command_step(why, NodeAction::Start, member_names)
        } else {
            self.start_step(why, member_names)
        }
    }

    /// Returns `etcdctl_check`. Where etcdsnap's node commands work, the short advice shows its own
    /// check for a leader instead, explained by `why`.
    pub fn with_short_leader_check(&self, etcdctl_check: Step, why: &str) -> Step {
        if !self.supports_node_commands() {
            return etcdctl_check;
        }

        let on_any_member = &[];
        let etcdsnap_check = self.node_command_step(why, NodeAction::Examine, on_any_member);
        etcdctl_check.replaced_in_short_advice_by([etcdsnap_check])
    }

    /// Returns the step in which one etcdsnap command replaces a member. `display_name` is its name
    /// for the explanation, `old_id` its id if known, and `member_names` selects its manifest.
    /// `endpoint` is the client URL of a running member; without it, the command uses the cluster
    /// that the node's files name.
    pub fn rejoin_step(
        &self,
        display_name: &str,
        old_id: Option<MemberId>,
        member_names: &[String],
        endpoint: Option<&String>,
    ) -> Step {
        let removal_clause = old_id
            .map_or("removes its old member".to_owned(), |id| format!("runs `member remove {id}`"));
        let why = format!(
            "rejoin the cluster from {display_name}'s node. This command {removal_clause}, moves \
             the old data away, and adds and starts a new member"
        );
        self.node_command_step(&why, NodeAction::Rejoin(endpoint.cloned()), member_names)
    }
}
