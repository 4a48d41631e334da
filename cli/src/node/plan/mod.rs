//! Decides what a request may do on a node. These functions read an observation and nothing else, so tests need no machine.
//!
//! Start at [`plan`]. `standing` judges the last journal, `staged` the next data of `--apply`, and `old_dirs` the other data dirs of this
//! member. `health` lists what `doctor` checks, and `advice` finds what it prints.

mod advice;
mod agreement;
mod alarms;
mod apply;
mod facts;
mod health;
mod old_dirs;
mod only_copy;
mod rejoin;
pub mod staged;
mod standing;
mod start;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use etcdsnap_engine::{
    ids::MemberId,
    jobs::node::{Action, Goal, Phase},
};

pub use self::{
    advice::{Advice, PLAYBOOK, RESCUED, State, Step, advise, checks},
    apply::confirm,
    health::{Check, CheckResult},
    standing::Standing,
    start::undo,
};
use super::{
    DroppedDir, Journal, NodeRequest, Observation,
    observation::{FaultKind, TroubleKind},
    requests::Verb,
};
use crate::{request::Request, suggest::Next};

/// What to do.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub actions: Vec<Action>,
    /// `None` for a plain stop or start.
    pub journal: Option<Journal>,
    pub is_resumed: bool,
    /// Whether it only stops the node. That goes on even if the hold cannot be written.
    pub is_stop: bool,
    /// The last journal, if it ends here.
    pub ended: Option<Journal>,
    /// What the user must read first: lines with their leads, and warnings.
    pub notes: Vec<(&'static str, String)>,
    /// The writes that the plan gives up. Each is among the notes too.
    pub losses: Vec<String>,
    pub warnings: Vec<String>,
    /// The members of [`Action::RemoveMember`], with their names.
    pub removals: Vec<(MemberId, String)>,
    /// Why [`Action::AddLearner`] may have to wait.
    pub obstacle: Option<String>,
    /// The old dirs whose writes the user gives up by agreeing to this plan.
    pub dropped_dirs: Vec<DroppedDir>,
    pub db_copy: Option<DbCopy>,
}

/// The copy of a deleted db that etcd still has open.
#[derive(Clone, Debug)]
pub struct DbCopy {
    /// This is in the data dir, so that `doctor` finds the copy if the command fails.
    pub path: PathBuf,
    pub etcd_stop: Action,
}

/// Why a request must not run.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub guard: Guard,
    pub message: String,
    pub next: Option<Step>,
    /// What the plan had found until then.
    pub notes: Box<[(&'static str, String)]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guard {
    Fault(FaultKind),
    HalfMoved,
    SecondCluster,
    /// Only the user can say that silent voters are stopped.
    Unvouched,
    Loss,
    NoData,
    NotStopped,
    NoMajority,
    /// A member runs, but could not be asked.
    Unasked,
    NeedsUser,
    /// The cluster would not add this node.
    Obstacle,
    Release,
}

impl Plan {
    /// Records that this plan gives up the writes which `text` describes, and tells the user so.
    fn add_loss(&mut self, text: String) {
        self.notes.push(("loss: ", text.clone()));
        self.losses.push(text);
    }
}

impl Refusal {
    fn new(guard: Guard, message: impl Into<String>) -> Self {
        Self { guard, message: message.into(), next: None, notes: Box::default() }
    }

    fn then(self, next: Request) -> Self {
        Self { next: Some(Step::Run(next)), ..self }
    }
}

impl From<Refusal> for anyhow::Error {
    fn from(Refusal { message, next, .. }: Refusal) -> Self {
        match next.and_then(|it| it.command()) {
            Some(command) => Next { message, command }.into(),
            None => Self::msg(message),
        }
    }
}

/// The actions for `request`. For a new `--apply`, [`staged::judge`] completes the plan.
pub fn plan(seen: &Observation, request: &NodeRequest) -> Result<Plan, Refusal> {
    let (standing, verb) = (Standing::of(seen), request.verb);
    let mut plan = match (verb, standing.resumed_by(seen, request)?) {
        (_, Some(journal)) => resume(seen, journal)?,
        (Verb::Doctor, _) => return Ok(Plan::default()),
        (Verb::Stop, _) => start::stop(seen),
        (Verb::Start, _) => start::start(seen, request)?,
        (Verb::StartFrom, _) => start::start_from(seen, request)?,
        (Verb::Rejoin, _) => rejoin::rejoin(seen, request)?,
        (Verb::Restore | Verb::Recover, _) => apply::apply(seen, request)?,
    };
    plan.ended = match standing {
        Standing::Ended(last, why) => Some(last.ended(why)),
        Standing::Open(last) if !plan.is_resumed && !plan.is_stop => {
            Some(last.ended("it was superseded by another command"))
        }
        Standing::Open(_) | Standing::None => None,
    };
    only_copy::guard_stop(seen, request, &mut plan)?;
    require_machine(seen, &plan)?;
    // Whoever only starts a node may have put manifests away on purpose.
    let is_restore = plan.journal.iter().any(|it| it.goal != Goal::Rejoin);
    let is_incomplete = !seen.settings.layout.has_api_server
        || seen.control_plane.trouble.iter().any(|it| it.kind == TroubleKind::Manifest);
    if !plan.is_stop
        && (seen.settings.serves_kubernetes || seen.settings.layout.has_api_server)
        && (is_restore || !is_incomplete)
    {
        plan.actions.push(Action::CheckControlPlane);
    }
    Ok(plan)
}

fn exchange(seen: &Observation, journal: Journal) -> Plan {
    let actions = seen.settings.layout.exchange(journal.goal, journal.phase, seen.is_serving());
    Plan { actions, journal: Some(journal), ..Plan::default() }
}

/// The rest of an exchange that an earlier command began.
fn resume(seen: &Observation, journal: &Journal) -> Result<Plan, Refusal> {
    let is_exchanged = journal.phase >= Phase::Exchanged;
    match journal.goal {
        _ if is_exchanged && seen.is_serving() => {}
        Goal::NewCluster => apply::require_silence(seen, is_exchanged)?,
        Goal::GivenData => start::require_no_other_cluster(seen, journal.cluster_id)?,
        _ => {}
    }
    let mut plan = Plan { is_resumed: true, ..exchange(seen, journal.clone()) };
    let what = if is_exchanged {
        "has already installed the new data. The data is kept, including all later writes"
    } else {
        "has already written the new data. The inputs are not read again"
    };
    plan.notes.extend(journal.losses.iter().map(|loss| ("accepted earlier: ", loss.clone())));
    plan.notes.push(("resuming: ", format!("the command started at {} {what}", journal.began)));
    if let Some(local) =
        seen.local.status().filter(|it| !is_exchanged && Some(it.cluster) != journal.cluster_id)
    {
        plan.warnings.push(format!(
            "etcd is now serving revision {}, and this command will move etcd's current data to another directory",
            local.revision
        ));
    }
    Ok(plan)
}

/// Refuses a plan that is known to fail, before it stops anything.
fn require_machine(seen: &Observation, plan: &Plan) -> Result<(), Refusal> {
    let has = |action| plan.actions.contains(&action);
    let begun = plan.journal.as_ref().filter(|_| !plan.is_resumed).map(|it| it.goal);
    let hinders = |kind| match kind {
        FaultKind::Runtime => true,
        _ if plan.is_stop => false,
        FaultKind::Busy | FaultKind::DiskFull => false,
        FaultKind::NotMounted => true,
        FaultKind::Owner => plan.journal.is_none() && seen.local.is_closed(),
        // `--apply` measures its next data itself.
        FaultKind::NoRoom => begun.is_some_and(|goal| goal != Goal::NewCluster),
        FaultKind::Certificate => begun.is_some_and(|goal| goal != Goal::GivenData),
        FaultKind::Unmovable => begun.is_some() || has(Action::Confirm),
        FaultKind::Unstartable => {
            plan.actions.iter().any(|it| matches!(it, Action::Start(_) | Action::RestartClients))
        }
        FaultKind::Manifest => {
            (has(Action::StopContainers) || has(Action::RestartClients))
                && (begun.is_some() || !seen.is_held)
        }
    };
    match seen.faults.iter().find(|fault| hinders(fault.kind)) {
        Some(fault) => Err(Refusal {
            guard: Guard::Fault(fault.kind),
            message: fault.cause.clone(),
            next: fault.remedy.clone().map(Step::Shell),
            notes: Box::default(),
        }),
        None => Ok(()),
    }
}

fn refused_certificates(why: &str) -> Refusal {
    Refusal::new(
        Guard::Fault(FaultKind::Certificate),
        format!("{why}. Pass a valid --cacert, --cert and --key, or --insecure-skip-tls-verify"),
    )
}

fn names<'n>(all: impl IntoIterator<Item = &'n String>) -> String {
    Vec::from_iter(all.into_iter().map(String::as_str)).join(", ")
}
