//! Lists the checks behind the verdict HEALTHY. `doctor` advises on the first check that fails, and
//! says HEALTHY only if none does.

use serde::Serialize;

use super::{
    advice::{CheckOutcome, NodeAdvice, NodeState},
    adviser::NodeAdviser,
    facts::{EMPTY_CLUSTER_REVISION, join_with_commas},
    types::NextStep,
};
use crate::node::{
    NodeRequest, Observation,
    observation::{MemberStatus, Probed},
};

enum CheckFn {
    Always(fn(&NodeAdviser<'_>) -> CheckOutcome),
    /// The check needs the answer of a local member that has a leader.
    IfServing(fn(&NodeAdviser<'_>, &MemberStatus) -> CheckOutcome),
}

/// One thing that must be true of a healthy node.
struct HealthCheck {
    name: &'static str,
    claim: &'static str,
    function: CheckFn,
}

/// The checks, with the most basic one first.
const HEALTH_CHECKS: [HealthCheck; 15] = [
    HealthCheck {
        name: "machine",
        claim: "the disk, the container runtime and the certificates are usable",
        function: CheckFn::Always(|adviser| adviser.check_machine()),
    },
    HealthCheck {
        name: "finished",
        claim: "no command is unfinished",
        function: CheckFn::Always(|adviser| adviser.check_no_unfinished_command()),
    },
    HealthCheck {
        name: "member-ids",
        claim: "the members have distinct ids",
        function: CheckFn::IfServing(|adviser, local| adviser.check_distinct_ids(local)),
    },
    HealthCheck {
        name: "membership",
        claim: "the other members are not running a cluster that excludes this node",
        function: CheckFn::Always(|adviser| adviser.check_membership()),
    },
    HealthCheck {
        name: "leader",
        claim: "etcd is a voting member and has a leader",
        function: CheckFn::Always(|adviser| adviser.check_leader()),
    },
    HealthCheck {
        name: "data-dir",
        claim: "etcd is using its configured data dir",
        function: CheckFn::IfServing(|adviser, local| adviser.check_data_dir_in_use(local)),
    },
    HealthCheck {
        name: "files",
        claim: "the db and the WAL are intact",
        function: CheckFn::IfServing(|adviser, _| adviser.check_files_are_intact()),
    },
    HealthCheck {
        name: "alarms",
        claim: "etcd has no alarm",
        function: CheckFn::IfServing(|adviser, local| adviser.check_alarms(local)),
    },
    HealthCheck {
        name: "founded",
        claim: "etcd has not started a new, empty cluster after losing its data",
        function: CheckFn::IfServing(|adviser, _| adviser.check_no_accidental_bootstrap()),
    },
    HealthCheck {
        name: "member-lists",
        claim: "the members have the same member list",
        function: CheckFn::IfServing(|adviser, local| adviser.check_member_lists_match(local)),
    },
    HealthCheck {
        name: "revisions",
        claim: "the members have the same revision at the same applied index",
        function: CheckFn::IfServing(|adviser, local| adviser.check_same_data(local)),
    },
    HealthCheck {
        name: "old-dirs",
        claim: "etcd was not recently started from an outdated copy of its data dir",
        function: CheckFn::IfServing(|adviser, _| adviser.check_old_dirs()),
    },
    HealthCheck {
        name: "started",
        claim: "this node has no pending stop or start operation",
        function: CheckFn::IfServing(|adviser, _| adviser.check_start_finished()),
    },
    HealthCheck {
        name: "control-plane",
        claim: "the control plane is running, and the API server is not ahead of etcd",
        function: CheckFn::IfServing(|adviser, _| adviser.check_control_plane()),
    },
    HealthCheck {
        name: "kubelet",
        claim: "if etcd was restored without a revision bump, the kubelet has been restarted since then",
        function: CheckFn::IfServing(|adviser, _| adviser.check_kubelet_noticed_restore()),
    },
];

/// A check and its result, as `doctor` shows them.
#[derive(Debug, Serialize)]
pub struct CheckReport {
    pub name: &'static str,
    pub claim: &'static str,
    pub result: CheckResult,
    /// Why it has failed or was not checked.
    pub detail: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckResult {
    Passed,
    Failed,
    NotChecked,
}

/// Returns the advice for the first check that fails, or HEALTHY if none does.
pub fn advise(node: &Observation, request: &NodeRequest) -> NodeAdvice {
    let adviser = NodeAdviser { node, request };
    for check in &HEALTH_CHECKS {
        if let CheckOutcome::Failed(advice) = check.run(&adviser) {
            return adviser.put_unsaved_data_first(advice);
        }
    }

    NodeAdvice::new(NodeState::Healthy, describe_healthy_node(node), NextStep::Nothing)
}

/// Runs all checks, and reports each one that applies to this node.
pub fn run_health_checks(node: &Observation, request: &NodeRequest) -> Vec<CheckReport> {
    let adviser = NodeAdviser { node, request };
    HEALTH_CHECKS.iter().filter_map(|check| check.report(check.run(&adviser))).collect()
}

impl HealthCheck {
    fn run(&self, adviser: &NodeAdviser<'_>) -> CheckOutcome {
        match self.function {
            CheckFn::Always(check) => check(adviser),
            CheckFn::IfServing(check) => match adviser.node.local_etcd.status_if_serving() {
                Some(local) => check(adviser, local),
                None => CheckOutcome::not_checked("etcd is not serving"),
            },
        }
    }

    fn report(&self, outcome: CheckOutcome) -> Option<CheckReport> {
        let report =
            |result, detail| CheckReport { name: self.name, claim: self.claim, result, detail };

        match outcome {
            CheckOutcome::Passed => Some(report(CheckResult::Passed, None)),
            CheckOutcome::Failed(advice) => Some(report(CheckResult::Failed, Some(advice.cause))),
            CheckOutcome::NotChecked { reason } => {
                Some(report(CheckResult::NotChecked, Some(reason)))
            }
            CheckOutcome::NotApplicable => None,
        }
    }
}

/// Describes a node that has passed all checks, and mentions an empty cluster, files that could not
/// be checked, or unreachable voters.
fn describe_healthy_node(node: &Observation) -> String {
    let is_empty = node
        .local_etcd
        .status()
        .is_some_and(|local| local.keys == Some(0) || local.revision <= EMPTY_CLUSTER_REVISION);
    let local_state = if is_empty && node.is_only_voter() {
        "the cluster's only member is empty. If it previously contained keys, its data has been lost"
    } else {
        "etcd is serving requests and has a leader"
    };

    let local_state = match &node.file_diagnosis {
        Probed::Unknown(why) => format!("{local_state}, but its files were not checked: {why}"),
        _ => local_state.to_owned(),
    };

    let margin = node.quorum_margin().unwrap_or_default();
    if margin.unreachable_voters.is_empty() {
        return local_state;
    }

    let names = join_with_commas(&margin.unreachable_voters);
    let verb = if margin.unreachable_voters.len() == 1 { "is" } else { "are" };
    let tolerated_failures = match margin.tolerated_failures {
        0 => "no".to_owned(),
        count => count.to_string(),
    };
    format!(
        "{names} {verb} unreachable, and {tolerated_failures} more can fail without losing quorum. On this node, {local_state}"
    )
}
