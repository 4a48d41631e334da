//! Defines what the planner returns: a plan, or a refusal.

use std::path::{Path, PathBuf};

use etcdsnap_engine::ids::MemberId;

use crate::{
    node::{Action, IgnoredDir, Journal, observation::FaultKind},
    request::Request,
    suggest::Next,
};

/// The actions for one request, with all that the user must read before agreeing to them.
#[derive(Clone, Debug, Default)]
pub struct NodePlan {
    pub actions: Vec<Action>,
    /// The journal of the swap, or `None` for a plain stop or start.
    pub data_dir_swap: Option<Journal>,
    pub is_resumed: bool,
    /// Whether this is a plain stop, which goes on even if the hold cannot be written.
    pub only_stops_node: bool,
    /// The unfinished journal of an earlier command, if this plan does not resume it.
    pub abandoned_journal: Option<Journal>,
    pub notes: Vec<PlanNote>,
    /// The writes that the plan gives up. Each is among the notes too.
    pub losses: Vec<String>,
    pub warnings: Vec<String>,
    /// The members for [`Action::RemoveMember`].
    pub members_to_remove: Vec<MemberToRemove>,
    /// Why [`Action::AddLearner`] may have to wait.
    pub add_learner_blocker: Option<String>,
    /// The old dirs whose writes the user gives up by agreeing to this plan.
    pub dirs_to_ignore_after_consent: Vec<IgnoredDir>,
    pub db_copy: Option<DbCopy>,
}

/// A line that the user must read before the actions.
#[derive(Clone, Debug)]
pub struct PlanNote {
    pub label: &'static str,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberToRemove {
    pub id: MemberId,
    pub name: String,
}

/// The copy of a db that etcd uses outside its data dir.
#[derive(Clone, Debug)]
pub struct DbCopy {
    /// This is in the data dir, so that `doctor` finds the copy if the command fails.
    pub path: PathBuf,
    /// The place of the copy if the data dir is full. `path` is then a link to it.
    pub on_other_disk: Option<PathBuf>,
    /// The action that stops etcd, after which the db is copied again.
    pub etcd_stop: Action,
}

impl DbCopy {
    /// Returns whether `path` is named `deleted-TIME.db` or `hidden-TIME.db`.
    pub fn has_copy_name(path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let parts = name.strip_suffix(".db").and_then(|stem| stem.split_once('-'));
        matches!(parts, Some(("deleted" | "hidden", time)) if time.parse::<u64>().is_ok())
    }
}

/// Why a request must not run.
#[derive(Clone, Debug)]
pub struct PlanRefusal {
    pub kind: RefusalKind,
    pub message: String,
    pub next_step: Option<NextStep>,
    /// The notes that the plan had collected before the refusal.
    pub notes: Box<[PlanNote]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    Fault(FaultKind),
    InterruptedSwap,
    SecondCluster,
    /// Only the user can say that unreachable voters are stopped.
    OthersMayRun,
    DataLoss,
    NoData,
    NotStopped,
    NoQuorum,
    /// A member runs, but could not be queried.
    QueryFailed,
    NeedsLogin,
    /// The cluster would not add this node.
    CannotJoin,
    IncompatibleVersion,
}

/// What the user should do next.
#[derive(Clone, Debug)]
pub enum NextStep {
    Nothing,
    /// A command of this program.
    Run(Request),
    Shell(String),
    /// A line for the machine that has Ansible.
    Playbook(String),
    /// A task that no command can do, in words.
    Manual(String),
}

impl NodePlan {
    pub(super) fn add_note(&mut self, label: &'static str, text: String) {
        self.notes.push(PlanNote { label, text });
    }

    pub(super) fn add_warning(&mut self, text: impl Into<String>) {
        self.warnings.push(text.into());
    }

    pub(super) fn add_loss(&mut self, description: String) {
        self.add_note("loss: ", description.clone());
        self.losses.push(description);
    }
}

impl PlanRefusal {
    pub(super) fn new(kind: RefusalKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), next_step: None, notes: Box::default() }
    }

    pub(super) fn for_rejected_certificates(tls_error: &str) -> Self {
        Self::new(
            RefusalKind::Fault(FaultKind::Certificate),
            format!(
                "{tls_error}. Pass a valid --cacert, --cert and --key, or --insecure-skip-tls-verify"
            ),
        )
    }

    pub(super) fn suggest(self, command: Request) -> Self {
        Self { next_step: Some(NextStep::Run(command)), ..self }
    }
}

impl From<PlanRefusal> for anyhow::Error {
    fn from(refusal: PlanRefusal) -> Self {
        match refusal.next_step.and_then(|step| step.command()) {
            Some(command) => Next { message: refusal.message, command }.into(),
            None => Self::msg(refusal.message),
        }
    }
}

impl NextStep {
    pub(super) fn shell_or_manual(shell_line: Option<&str>, manual_task: &str) -> Self {
        match shell_line {
            Some(line) => Self::Shell(line.to_owned()),
            None => Self::Manual(manual_task.to_owned()),
        }
    }

    /// Returns the command line of this step, if it has one.
    pub fn command(&self) -> Option<String> {
        match self {
            Self::Run(request) => Some(request.to_string()),
            Self::Shell(line) | Self::Playbook(line) => Some(line.clone()),
            Self::Nothing | Self::Manual(_) => None,
        }
    }
}
