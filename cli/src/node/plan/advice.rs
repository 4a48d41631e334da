//! Defines what `doctor` says about a node: its state, the cause, and one next step.

use serde::Serialize;

use super::types::NextStep;
use crate::node::observation::{Alternative, Fault};

/// The verdict on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    Healthy,
    Stopped,
    Down,
    Starting,
    Busy,
    Unfinished,
    DiskFull,
    NotMounted,
    #[serde(rename = "runtime")]
    ContainerRuntimeBroken,
    Certificate,
    NoData,
    Damaged,
    LeftBehind,
    Learner,
    #[serde(rename = "two-clusters")]
    ConflictingClusters,
    #[serde(rename = "no-majority")]
    NoQuorum,
    Alarm,
    #[serde(rename = "api-server")]
    ControlPlaneUnhealthy,
}

/// The state of a node, its cause, and the next step.
#[derive(Debug)]
pub struct NodeAdvice {
    pub state: NodeState,
    pub cause: String,
    pub step: NextStep,
    /// A question that the user should consider before the step.
    pub question: Option<&'static str>,
    /// The command for a user who has no backup for the step.
    pub without_backup: Option<String>,
    /// The commands among which only the user can choose.
    pub choices: Vec<Alternative>,
}

/// The result of one health check.
pub(super) enum CheckOutcome {
    Passed,
    Failed(NodeAdvice),
    NotChecked {
        reason: String,
    },
    /// The node has nothing of this kind, such as a kubelet.
    NotApplicable,
}

impl NodeState {
    /// Returns the name that the JSON output has.
    pub fn name(self) -> String {
        serde_json::json!(self).as_str().unwrap_or_default().to_owned()
    }

    /// Returns the verdict for the text output.
    pub fn title(self) -> String {
        if self == Self::NoQuorum { "NO-QUORUM".to_owned() } else { self.name().to_uppercase() }
    }
}

impl NodeAdvice {
    pub(super) fn new(state: NodeState, cause: impl Into<String>, step: NextStep) -> Self {
        Self {
            state,
            cause: cause.into(),
            step,
            question: None,
            without_backup: None,
            choices: Vec::new(),
        }
    }

    /// Creates advice whose next step is a `task` in words, and not a command.
    pub(super) fn manual(
        state: NodeState,
        cause: impl Into<String>,
        task: impl Into<String>,
    ) -> Self {
        Self::new(state, cause, NextStep::Manual(task.into()))
    }

    pub(super) fn for_fault(state: NodeState, fault: &Fault) -> Self {
        let step = NextStep::shell_or_manual(fault.remedy.as_deref(), &fault.cause);
        Self::new(state, &fault.cause, step)
    }
}

impl CheckOutcome {
    pub fn not_checked(reason: impl Into<String>) -> Self {
        Self::NotChecked { reason: reason.into() }
    }

    pub fn permission_denied() -> Self {
        Self::not_checked(
            "this etcd user does not have permission to run the check. Add --user root",
        )
    }
}
