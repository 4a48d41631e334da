//! Orders the actions that stop etcd, replace its data and start it again. Each action can be
//! repeated, and etcd cannot start between an [`Action::Hold`] and its [`Action::Start`].

use etcdsnap_engine::internal::node::Node;
use serde::{Deserialize, Serialize};

/// One step on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case", tag = "action", content = "unit")]
pub enum Action {
    /// Stop this unit, and keep it from starting, also at a boot.
    Hold(String),
    /// Stop the containers of the control plane.
    StopContainers,
    /// Read the node's data again, which no longer changes, and confirm the plan.
    Confirm,
    /// Write the node files of the backup, and let the kubelet start at each boot.
    PlaceFiles,
    /// Remove this node's member from the running cluster.
    RemoveMember,
    /// Add this node to the running cluster as a learner.
    AddLearner,
    /// Move the present data aside.
    SetAside,
    /// Move the next data into its place.
    MoveIn,
    /// Give the copy of the deleted db that etcd was using the name of the db.
    ReturnDb,
    /// Move the manifests of etcd's clients out of the kubelet's sight.
    WithholdPods,
    /// End the hold of this unit, and start it.
    Start(String),
    /// Wait until the learner has the data, and make it a voter.
    Promote,
    /// Wait until etcd serves, and check its cluster id and its revision.
    CheckEtcd,
    /// Delete the leader Leases that the stopped scheduler and controller manager of this node
    /// hold.
    ReleaseLeases,
    /// Start the units that systemd stopped along with etcd's.
    StartDependents,
    /// Give the kubelet the manifest of the API server, and wait until that is ready.
    StartApiServer,
    /// Give the kubelet the other manifests.
    StartControllers,
    /// Restart the kubelet and the containers of etcd's clients, so that they forget what they have
    /// cached. etcd keeps running.
    RestartClients,
    /// Wait until the whole control plane runs, and check that the API server is not ahead of etcd.
    CheckControlPlane,
}

/// What a swap is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Goal {
    /// The node starts a new cluster, of which it is the only member.
    NewCluster,
    /// The node starts on a data dir that the user has prepared.
    GivenData,
    /// The node becomes a new member of a running cluster.
    Rejoin,
}

/// How far a swap has come. A phase must be in the journal before its actions are executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The old data is whole, and in its place.
    Planned,
    /// The old data is being moved aside.
    SettingAside,
    /// The next data is being moved into place.
    MovingIn,
    /// The next data is in its place. etcd may have acknowledged writes on it.
    Exchanged,
    /// The result has been reported to the user.
    Finished,
}

/// Which cluster a node serves before its rejoin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serving {
    /// Its etcd has no leader.
    Nothing,
    /// It serves the cluster that it is to rejoin.
    SameCluster,
    /// It serves another cluster.
    OtherCluster,
}

const KUBELET: &str = "kubelet";

/// The facts about a node on which the order of its actions depends.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Layout {
    /// The unit that runs etcd; `None` for a static pod.
    pub unit: Option<String>,
    /// Whether a kubelet runs etcd or its API server.
    pub has_kubelet: bool,
    /// Whether that kubelet has the manifest of an API server.
    pub has_api_server: bool,
    /// Whether that kubelet has the manifest of any client of etcd.
    pub has_clients: bool,
    /// Whether the node files of a backup must still be installed on the machine.
    pub gets_files: bool,
}

/// Returns the units that a stop of `node` must hold.
pub fn units_to_hold(node: &Node) -> impl Iterator<Item = &str> {
    node.kubelet.iter().map(|_| KUBELET).chain(node.unit.as_deref())
}

impl Layout {
    pub fn of(node: &Node) -> Self {
        Self {
            unit: node.unit.clone(),
            has_kubelet: node.kubelet.is_some(),
            has_api_server: node.kubelet.iter().any(|it| it.api_server.is_some()),
            has_clients: node.kubelet.iter().any(|it| !it.clients.is_empty()),
            gets_files: node.awaits_node_files(),
        }
    }

    /// Lists the actions that stop etcd and the control plane.
    ///
    /// The kubelet is stopped first, for three reasons. A kubelet that has seen no API server since
    /// its start ignores a removed manifest. On a full disk, a running kubelet deletes the images
    /// of stopped Pods. Its restart also ends the back-off of a container that kept failing.
    pub fn stop(&self) -> Vec<Action> {
        let kubelet_actions = [Action::Hold(KUBELET.to_owned()), Action::StopContainers];
        let kubelet_actions = kubelet_actions.into_iter().filter(|_| self.has_kubelet);
        kubelet_actions.chain(self.unit.clone().map(Action::Hold)).collect()
    }

    /// Lists all actions of a rejoin. `serving` decides whether the member is removed before or
    /// after etcd stops.
    pub fn rejoin(&self, serving: Serving) -> Vec<Action> {
        let mut actions = match serving {
            Serving::Nothing => [self.stop(), vec![Action::RemoveMember]].concat(),
            // Only etcd itself can guard its majority against another node that does the same.
            Serving::SameCluster => [vec![Action::RemoveMember], self.stop()].concat(),
            // The other cluster accepts writes until etcd stops, so the plan must be confirmed.
            Serving::OtherCluster => {
                [self.stop(), vec![Action::Confirm, Action::RemoveMember]].concat()
            }
        };
        let exchange = self.exchange(Goal::Rejoin, Phase::Planned, false);
        actions.extend(exchange.into_iter().skip_while(|action| *action != Action::AddLearner));
        actions
    }

    /// Lists the actions that remain of a swap in `phase`. `is_serving` means that etcd
    /// answers and that no unit is held.
    pub fn exchange(&self, goal: Goal, phase: Phase, is_serving: bool) -> Vec<Action> {
        let mut actions = Vec::new();
        let restarts = phase < Phase::Exchanged || !is_serving;
        if restarts {
            // Somebody may have started something since the last run.
            actions.extend(self.stop());
            match (phase, goal) {
                (Phase::Planned, Goal::NewCluster) => {
                    actions.push(Action::Confirm);
                    actions.extend(self.gets_files.then_some(Action::PlaceFiles));
                }
                (Phase::Planned, Goal::Rejoin) => {
                    actions.extend([Action::RemoveMember, Action::AddLearner]);
                }
                _ => {}
            }
            actions.extend((phase <= Phase::SettingAside).then_some(Action::SetAside));
            actions.extend((phase <= Phase::MovingIn).then_some(Action::MoveIn));
            if self.has_kubelet {
                actions.extend([Action::WithholdPods, Action::Start(KUBELET.to_owned())]);
            }
            actions.extend(self.unit.clone().map(Action::Start));
        }

        actions.extend((goal == Goal::Rejoin).then_some(Action::Promote));
        actions.push(Action::CheckEtcd);
        actions.extend(self.unit.as_ref().map(|_| Action::StartDependents));

        // If a unit runs etcd, the restored Lease may name this node while a controller of another
        // one still leads.
        let releases_leases =
            restarts && self.has_api_server && self.unit.is_none() && goal != Goal::Rejoin;
        actions.extend(releases_leases.then_some(Action::ReleaseLeases));
        actions.extend(self.has_api_server.then_some(Action::StartApiServer));
        actions.extend(self.has_clients.then_some(Action::StartControllers));
        actions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_phase_has_the_rest_of_its_exchange() {
        let unit = Layout { unit: Some("etcd".to_owned()), ..Layout::default() };
        let pod = Layout {
            has_kubelet: true,
            has_api_server: true,
            has_clients: true,
            ..Layout::default()
        };
        let blank = Layout { gets_files: true, ..pod.clone() };
        for (layout, goal, phase, is_serving, expected) in [
            (
                &unit,
                Goal::NewCluster,
                Phase::Planned,
                true,
                "Hold Confirm SetAside MoveIn Start CheckEtcd StartDependents",
            ),
            (
                &unit,
                Goal::GivenData,
                Phase::SettingAside,
                true,
                "Hold SetAside MoveIn Start CheckEtcd StartDependents",
            ),
            (
                &unit,
                Goal::NewCluster,
                Phase::MovingIn,
                true,
                "Hold MoveIn Start CheckEtcd StartDependents",
            ),
            (
                &unit,
                Goal::NewCluster,
                Phase::Exchanged,
                false,
                "Hold Start CheckEtcd StartDependents",
            ),
            (
                &unit,
                Goal::Rejoin,
                Phase::Planned,
                false,
                "Hold RemoveMember AddLearner SetAside MoveIn Start Promote CheckEtcd StartDependents",
            ),
            (
                &pod,
                Goal::NewCluster,
                Phase::Exchanged,
                true,
                "CheckEtcd StartApiServer StartControllers",
            ),
            (
                &pod,
                Goal::Rejoin,
                Phase::Exchanged,
                false,
                "Hold StopContainers WithholdPods Start Promote CheckEtcd StartApiServer StartControllers",
            ),
            (
                &blank,
                Goal::NewCluster,
                Phase::Planned,
                false,
                "Hold StopContainers Confirm PlaceFiles SetAside MoveIn WithholdPods Start CheckEtcd ReleaseLeases StartApiServer StartControllers",
            ),
        ] {
            let name =
                |action: &Action| format!("{action:?}").split('(').next().unwrap().to_owned();
            assert_eq!(
                Vec::from_iter(layout.exchange(goal, phase, is_serving).iter().map(name)).join(" "),
                expected
            );
        }
    }
}
