//! The order of the actions. Each can be repeated, and etcd cannot start between a [`Action::Hold`] and its [`Action::Start`].

use serde::{Deserialize, Serialize};

use super::Node;

/// One step on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case", tag = "action", content = "unit")]
#[non_exhaustive]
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
    /// Move the manifests of etcd's clients out of the kubelet's sight.
    WithholdPods,
    /// End the hold of this unit, and start it.
    Start(String),
    /// Wait until the learner has the data, and make it a voter.
    Promote,
    /// Wait until etcd serves, and check its cluster id and its revision.
    CheckEtcd,
    /// Delete the leader Leases that the stopped scheduler and controller manager of this node hold.
    ReleaseLeases,
    /// Start the units that systemd stopped along with etcd's.
    StartDependents,
    /// Give the kubelet the manifest of the API server, and wait until that is ready.
    StartApiServer,
    /// Give the kubelet the other manifests.
    StartControllers,
}

/// What an exchange is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Goal {
    /// A cluster of this node alone.
    NewCluster,
    /// A data dir that the user has prepared.
    GivenData,
    /// A new member of a running cluster.
    Rejoin,
}

/// How far an exchange has come. The caller must have stored a phase durably before it goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Phase {
    /// The old data is whole, and in its place.
    Planned,
    /// The old data is on its way out.
    SettingAside,
    /// The next data is on its way in.
    MovingIn,
    /// The next data is in its place. etcd may have acknowledged writes on it.
    Exchanged,
    /// The user has got the answer.
    Finished,
}

const KUBELET: &str = "kubelet";

impl Node {
    /// The units that a stop holds.
    pub fn units(&self) -> impl Iterator<Item = &str> {
        self.kubelet.iter().map(|_| KUBELET).chain(self.unit.as_deref())
    }

    /// Stops etcd and the control plane.
    ///
    /// The kubelet comes first. One that has seen no API server since its start ignores a removed manifest, and on a full disk, one
    /// that runs deletes the images of stopped Pods. Its restart also ends the back-off of a container that kept failing.
    pub fn stop(&self) -> Vec<Action> {
        let pods = [Action::Hold(KUBELET.to_owned()), Action::StopContainers];
        let pods = pods.into_iter().filter(|_| self.kubelet.is_some());
        pods.chain(self.unit.clone().map(Action::Hold)).collect()
    }

    /// Starts etcd on the data that is in place, and then its clients. An etcd that `is_serving` is left alone.
    pub fn start(&self, is_serving: bool) -> Vec<Action> {
        self.exchange(Goal::GivenData, Phase::Exchanged, is_serving)
    }

    /// What remains of an exchange in `phase`. `is_serving` is whether etcd answers, and no unit is held.
    pub fn exchange(&self, goal: Goal, phase: Phase, is_serving: bool) -> Vec<Action> {
        let mut actions = Vec::new();
        let has_clients = self.kubelet.as_ref().is_some_and(|it| it.api_server.is_some());
        let restarts = phase < Phase::Exchanged || !is_serving;
        if restarts {
            // Somebody may have started something since the last run.
            actions.extend(self.stop());
            match (phase, goal) {
                (Phase::Planned, Goal::NewCluster) => {
                    actions.push(Action::Confirm);
                    actions.extend(self.files.as_ref().map(|_| Action::PlaceFiles));
                }
                (Phase::Planned, Goal::Rejoin) => {
                    actions.extend([Action::RemoveMember, Action::AddLearner]);
                }
                _ => {}
            }
            actions.extend((phase <= Phase::SettingAside).then_some(Action::SetAside));
            actions.extend((phase <= Phase::MovingIn).then_some(Action::MoveIn));
            actions.extend(self.kubelet.as_ref().map(|_| Action::WithholdPods));
            actions.extend(self.units().map(|unit| Action::Start(unit.to_owned())));
        }
        actions.extend((goal == Goal::Rejoin).then_some(Action::Promote));
        actions.push(Action::CheckEtcd);
        actions.extend(self.unit.as_ref().map(|_| Action::StartDependents));
        // Beside a unit, the restored Lease may name this node while a controller of another one still leads.
        let releases = restarts && has_clients && self.unit.is_none() && goal != Goal::Rejoin;
        actions.extend(releases.then_some(Action::ReleaseLeases));
        actions.extend(has_clients.then_some(Action::StartApiServer));
        actions.extend(
            self.kubelet.iter().find(|it| !it.clients.is_empty()).map(|_| Action::StartControllers),
        );
        actions
    }
}
