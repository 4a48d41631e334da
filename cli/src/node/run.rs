//! Shows the actions of a plan, and executes them. It decides nothing.

use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::{
    finding::counted,
    ids::ClusterId,
    internal::{
        node::{GoingBack, Kubelet, NewerWrites},
        node_files::Placement,
    },
    progress::Progress as _,
};

use super::{
    Action, Console, Goal, Host, Phase, dropped, failure, files,
    open_db::{OpenDb, move_copies_aside, return_db},
    placing,
    plan::NodePlan,
    pods, systemd,
};
use crate::{
    exit::{self, Answer, Exit},
    suggest::Next,
};

/// What a step reports if there is nothing to add to its line in the plan.
const DONE: &str = "done";

/// Shows a plan, executes its actions, and cleans up after a failure.
pub struct PlanExecutor<'h> {
    pub(super) host: &'h Host<'h>,
    pub(super) console: Console<'h>,
    pub plan: NodePlan,
    /// The actions that start the node again if the command fails before it has changed any data.
    pub undo: Vec<Action>,
    /// The files for [`Action::PlaceFiles`].
    pub placement: Option<&'h Placement<'h>>,
    /// This and `going_back` are only passed on to the JSON output.
    pub newer_writes: Option<NewerWrites>,
    pub going_back: Option<GoingBack>,
    /// The actions as the user has read them in the plan.
    shown_actions: Vec<Action>,
    /// How many actions are done.
    done_count: usize,
    /// The ids of the containers from before the start, whose exits do not mean that it has failed.
    old_containers: Vec<String>,
    /// The cluster id and the revision that etcd has reported with a leader.
    pub(super) served: Option<(ClusterId, i64)>,
    /// A write that has failed during a plain stop, so that the stop may not survive a reboot.
    failed_hold: Option<anyhow::Error>,
    /// The db outside the data dir, from its first copy until etcd has stopped.
    open_db: Option<OpenDb>,
}

impl<'h> PlanExecutor<'h> {
    pub fn new(host: &'h Host<'h>, console: Console<'h>, mut plan: NodePlan) -> Self {
        plan.warnings.extend(host.node.warnings.iter().cloned());
        Self {
            host,
            console,
            plan,
            undo: Vec::new(),
            placement: None,
            newer_writes: None,
            going_back: None,
            shown_actions: Vec::new(),
            done_count: 0,
            old_containers: Vec::new(),
            served: None,
            failed_hold: None,
            open_db: None,
        }
    }

    /// Shows the plan, and asks for confirmation unless this is a dry run.
    pub fn ask(&mut self) -> Result<()> {
        self.plan.notes.iter().for_each(|note| self.console.say(note.label, &note.text));
        self.plan.warnings.iter().for_each(|warning| self.console.say("warning: ", warning));
        self.placement.inspect(|it| placing::show(self.console, it));
        self.console.say("plan:", "");
        for (number, action) in (1..).zip(&self.plan.actions) {
            self.console.say(&format!("{number:3}. "), &self.intent(action));
        }
        self.shown_actions.clone_from(&self.plan.actions);
        if self.console.is_dry_run { Ok(()) } else { self.console.ask() }
    }

    /// Returns the line of the plan for `action`.
    fn intent(&self, action: &Action) -> String {
        let member = self.host.node.member_dir();
        match action {
            Action::Hold(unit) => hold_intent(unit),
            Action::StopContainers => {
                "stop the control plane containers (workloads keep running)".to_owned()
            }
            Action::Confirm => "check the plan again, now that etcd has stopped".to_owned(),
            Action::PlaceFiles => placing::INTENT.to_owned(),
            Action::RemoveMember => self.describe_removals(),
            Action::AddLearner => "add this node as a learner".to_owned(),
            Action::SetAside => format!(
                "move the old data to {}",
                self.plan.data_dir_swap.as_ref().map_or(&member, |it| &it.dir_for_old_data).display()
            ),
            Action::MoveIn => format!("move the new data to {}", member.display()),
            Action::ReturnDb => "put the copy of the deleted db back in place".to_owned(),
            Action::WithholdPods => {
                "temporarily move away the manifests of the static pods that depend on etcd".to_owned()
            }
            Action::Start(unit) => format!("start {unit}.service"),
            Action::Promote => "promote the learner once it has received the data".to_owned(),
            Action::CheckEtcd => {
                "check the cluster id and revision reported by etcd".to_owned()
            }
            Action::ReleaseLeases => {
                "release the leader Leases held by this node's stopped scheduler and controller manager"
                    .to_owned()
            }
            Action::StartDependents => "start the units that were stopped along with etcd".to_owned(),
            Action::StartApiServer => {
                "start the API server and wait until it is ready".to_owned()
            }
            Action::StartControllers => "start the controller manager and the scheduler".to_owned(),
            Action::RestartClients => {
                "restart the kubelet and etcd's clients (etcd keeps running)".to_owned()
            }
            Action::CheckControlPlane => "check that the whole control plane is running".to_owned(),
        }
    }

    fn describe_removals(&self) -> String {
        let members = Vec::from_iter(
            self.plan
                .members_to_remove
                .iter()
                .map(|member| format!("member {} ({})", member.id, member.name)),
        );
        describe_list(
            "remove",
            members.iter().map(String::as_str),
            "skip member removal (this node is not in the cluster's member list)",
        )
    }

    /// Stores the journal, and executes the actions before [`Action::Confirm`]. Returns whether the
    /// caller must now perform that action, and then call [`Self::go_on`].
    pub fn begin(&mut self) -> Result<bool> {
        if self.console.is_dry_run {
            return Ok(false);
        }
        // A lost terminal must not leave the control plane down.
        signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::default())?;
        let node = &self.host.node;

        // The db is copied before any action, because etcd also exits when its member is removed.
        let copy = self.plan.db_copy.as_ref();
        self.open_db = copy.map(|copy| OpenDb::copy_before_stop(node, copy)).transpose()?;

        if let Some(abandoned) = self.plan.abandoned_journal.take() {
            // On a full disk, only this makes room for the journal.
            let discarded = if self.plan.data_dir_swap.is_none() {
                files::discard_staged(node)
            } else {
                Ok(())
            };
            let stored = discarded.and_then(|()| abandoned.store_as_ended(node));
            self.tolerate_if_stopping(stored)?;
        }
        if let Some(journal) = &mut self.plan.data_dir_swap {
            journal.enter(node, journal.phase)?;
        }
        dropped::add(&self.plan.dirs_to_ignore_after_consent)?;
        failure::note(node, None);

        self.remember_containers()?;
        self.execute().map_err(|error| self.handle_failure(error))?;
        Ok(self.done_count < self.plan.actions.len())
    }

    /// Reports the `outcome` of [`Action::Confirm`], and executes the remaining actions.
    pub fn go_on(&mut self, outcome: Result<String>) -> Result<()> {
        outcome
            .map(|line| self.report(&line))
            .and_then(|()| dropped::add(&self.plan.dirs_to_ignore_after_consent))
            .and_then(|()| self.execute())
            .map_err(|error| self.handle_failure(error))
    }

    /// Prints the result, and marks the journal as finished. Accepted losses give the exit code for
    /// damage.
    pub fn finish(mut self) -> Result<Answer> {
        // The result is printed first. A user who has not seen it repeats the command, which must
        // then resume the swap, and not start another one.
        self.answer()?;
        let Some(journal) = &mut self.plan.data_dir_swap else { return Ok(Answer::success("")) };
        if !self.console.is_dry_run {
            journal.enter(&self.host.node, Phase::Finished)?;
        }
        Ok(Answer::new("", Exit::success_if(journal.accepted_data_losses.is_empty())))
    }

    /// Returns the line of the plan for the action that is under way.
    fn current_intent(&self) -> Option<String> {
        self.plan.actions.get(self.done_count).map(|action| self.intent(action))
    }

    /// Prints the `outcome` of the current action, and counts it as done. The action is identified
    /// only by its number, unless the plan has changed since the user saw it.
    fn report(&mut self, outcome: &str) {
        let line = match self.current_intent() {
            Some(intent) if self.shown_actions != self.plan.actions => {
                format!("{intent}: {outcome}")
            }
            _ => outcome.to_owned(),
        };
        self.done_count += 1;
        self.console.say(&format!("[{}/{}] ", self.done_count, self.plan.actions.len()), &line);
    }

    /// Executes actions until the plan ends or reaches [`Action::Confirm`].
    fn execute(&mut self) -> Result<()> {
        while let Some(action) = self.plan.actions.get(self.done_count).cloned() {
            self.host.context.ui.go_on()?;
            if action == Action::Confirm {
                return files::require_unused(&self.host.node);
            }
            let line = self.perform_and_copy_db(&action)?;
            self.report(&line);
        }
        if self.plan.only_stops_node {
            files::require_unused(&self.host.node)?;
        }
        self.failed_hold.take().map_or(Ok(()), |it| {
            Err(it.context("the services were stopped, but they may start again after a reboot"))
        })
    }

    /// Passes on a failed write, except in a plain stop, which reports it at the end. That stop
    /// must work even on a disk without a free block.
    fn tolerate_if_stopping(&mut self, written: Result<()>) -> Result<()> {
        match written {
            Err(error) if self.plan.only_stops_node => self.failed_hold = Some(error),
            written => written?,
        }
        Ok(())
    }

    /// Performs `action`. If that may have stopped etcd, it also finishes the copy of the open db.
    fn perform_and_copy_db(&mut self, action: &Action) -> Result<String> {
        let outcome = self.perform(action);
        let stops_etcd = self.plan.db_copy.as_ref().is_some_and(|copy| copy.etcd_stop == *action);
        // etcd may have exited even if an action fails.
        let db = self.open_db.take_if(|_| stops_etcd || outcome.is_err());
        db.map_or(Ok(()), OpenDb::copy_after_stop).and(outcome)
    }

    /// Performs one action, and returns a line about its outcome that does not repeat the plan.
    fn perform(&mut self, action: &Action) -> Result<String> {
        let (host, node) = (self.host, &self.host.node);
        Ok(match (action, &mut self.plan.data_dir_swap, &node.kubelet) {
            (Action::Hold(unit), ..) => {
                // The dependents are recorded first. Once the hold is in place, a unit that keeps
                // restarting fails, and would be missed.
                if node.unit.as_ref() == Some(unit) {
                    self.tolerate_if_stopping(systemd::record_dependents(unit))?;
                }
                self.tolerate_if_stopping(systemd::hold(unit))?;
                systemd::stop(unit)?;
                DONE.to_owned()
            }
            (Action::StopContainers, ..) => describe_list(
                "stopped",
                host.pods()?.stop(true)?,
                "no control plane containers were running",
            ),
            (Action::RestartClients, ..) => {
                systemd::stop("kubelet")?;
                let stopped = host.pods().and_then(|pods| pods.stop(false));
                self.start("kubelet")?;
                describe_list("restarted", stopped?, DONE)
            }
            (Action::PlaceFiles, ..) => {
                placing::place(
                    self.console,
                    self.placement
                        .context("there are no certificates or configuration files to install")?,
                )?;
                DONE.to_owned()
            }
            (Action::RemoveMember, Some(journal), _) => {
                host.remove_members(
                    journal,
                    &Vec::from_iter(self.plan.members_to_remove.iter().map(|member| member.id)),
                )?;
                DONE.to_owned()
            }
            (Action::AddLearner, Some(journal), _) => {
                host.add_learner(journal, self.plan.add_learner_blocker.as_deref())?
            }
            (Action::SetAside, Some(journal), _) => {
                files::require_unused(node)?;
                let current_dirs = (node.data_dir.as_path(), &*node.log_dir());
                files::copy_selinux_labels(
                    current_dirs,
                    &journal.new_data_dir,
                    journal.new_wal_dir.as_deref(),
                )?;
                journal.enter(node, Phase::SettingAside)?;
                files::set_aside(node, &journal.dir_for_old_data)?;
                move_copies_aside(node, self.plan.db_copy.as_ref(), &journal.dir_for_old_data)?;
                journal.enter(node, Phase::MovingIn)?;
                self.old_data_dir().map_or("this node had no data", |_| DONE).to_owned()
            }
            (Action::MoveIn, Some(journal), _) => {
                files::move_in(node, &journal.new_data_dir, journal.new_wal_dir.as_deref())?;
                journal.enter(node, Phase::Exchanged)?;
                DONE.to_owned()
            }
            (Action::ReturnDb, ..) => {
                return_db(node, self.plan.db_copy.as_ref().context("the db was not copied")?)?
            }
            (Action::WithholdPods, _, Some(kubelet)) => {
                pods::withhold_clients(kubelet)?;
                DONE.to_owned()
            }
            (Action::Start(unit), journal, _) => {
                let wal_cluster = host.data()?.cluster;
                let is_expected = wal_cluster.is_some()
                    && journal.as_ref().is_none_or(|it| it.new_cluster_id == wal_cluster);
                ensure!(
                    is_expected,
                    "{} does not contain the expected WAL, so etcd will remain stopped",
                    node.log_dir().display()
                );
                self.start(unit)?;
                DONE.to_owned()
            }
            (Action::Promote, Some(journal), _) => {
                host.await_reachable_voter(journal)?;
                // A voter that cannot serve would take the majority from a cluster of two.
                host.await_etcd(&self.old_containers)?.context("the other members have stopped")?;
                host.promote(journal)?
            }
            (Action::CheckEtcd, ..) => self.check_etcd()?,
            (Action::ReleaseLeases, _, Some(kubelet)) => self.release_leases(kubelet),
            (Action::StartDependents, ..) => {
                let started = node.unit.as_deref().map(systemd::start_dependents).transpose()?;
                describe_list(
                    "started",
                    started.iter().flatten().map(String::as_str),
                    "no other unit had stopped",
                )
            }
            (Action::StartApiServer, _, Some(kubelet)) => {
                self.start_api_server(kubelet)?.to_owned()
            }
            (Action::StartControllers, _, Some(kubelet)) => {
                kubelet.clients.iter().try_for_each(|pod| pods::release(kubelet, pod))?;
                let others = kubelet.clients.iter().filter(|pod| !pod.is_api_server);
                describe_list(
                    "the kubelet is starting",
                    others.map(|pod| pod.name.as_str()),
                    "this node has no controllers",
                )
            }
            (Action::CheckControlPlane, ..) if self.served.is_none() => {
                "the control plane is waiting for etcd".to_owned()
            }
            (Action::CheckControlPlane, ..) => {
                let unchecked = host.await_control_plane(&self.old_containers)?.unchecked;
                self.plan.warnings.extend(unchecked.iter().cloned());
                if unchecked.is_empty() { DONE.to_owned() } else { unchecked.join("; ") }
            }
            _ => return Err(anyhow!("this command cannot {}", self.intent(action))),
        })
    }

    /// Records which containers exist, so that their exits are not taken for failures of the next
    /// start.
    fn remember_containers(&mut self) -> Result<()> {
        if self.host.node.kubelet.is_some() {
            self.old_containers =
                self.host.pods()?.containers()?.into_iter().map(|(_, it)| it.id).collect();
        }
        Ok(())
    }

    fn start(&mut self, unit: &str) -> Result<()> {
        self.remember_containers()?;
        systemd::start(unit)
    }

    /// Waits for etcd, and checks that it serves the expected cluster at no less than the expected
    /// revision. Without a quorum, nothing can be checked, which is no error.
    fn check_etcd(&mut self) -> Result<String> {
        let (cluster, revision) = match &self.plan.data_dir_swap {
            Some(journal) => (journal.new_cluster_id, journal.new_revision),
            None => {
                self.host.data().map(|data| (data.cluster, data.revision.unwrap_or_default()))?
            }
        };

        // A member learns of its promotion a moment after the leader.
        let await_voter = || match self.host.await_etcd(&self.old_containers) {
            Ok(Some(reply)) if reply.is_learner() => Err(reply),
            other => Ok(other),
        };
        let reply =
            super::retry(await_voter, |_| true).unwrap_or_else(|learner| Ok(Some(learner)))?;
        let Some(local) = reply.as_ref().and_then(|it| it.status()) else {
            return Ok(
                "etcd is running, but cannot be checked until the cluster has quorum".to_owned()
            );
        };

        let description =
            format!("etcd serves cluster {} at revision {}", local.cluster, local.revision);
        ensure!(
            Some(local.cluster) == cluster && local.revision >= revision,
            "NOT RESTORED: {description}, which does not match the data in {}. Another etcd instance may be using the port, or etcd may have different settings",
            self.host.node.data_dir.display()
        );
        self.served = Some((local.cluster, local.revision));
        Ok(description)
    }

    /// Deletes the leader Leases that this node holds, because the next leaders would otherwise
    /// wait 15 seconds. That wait is all that a failure costs, so it is only reported.
    fn release_leases(&self, kubelet: &Kubelet) -> String {
        let Some(local) = self.served.and_then(|_| self.host.local_member().ok()) else {
            return "released no leader Lease".to_owned();
        };
        let keys = kubelet.api_server.iter().flat_map(|server| &server.leases);
        match keys.map(|key| local.release_lease(key).map(u64::from)).sum::<Result<u64>>() {
            Ok(count) => format!("released {}", counted(count, "leader Lease", "leader Leases")),
            Err(error) => {
                format!("a leader Lease could not be released and will be left to expire: {error}")
            }
        }
    }

    /// Gives the kubelet the API server's manifest, and waits until it is ready if etcd serves.
    fn start_api_server(&self, kubelet: &Kubelet) -> Result<&'static str> {
        let server_pods = || kubelet.clients.iter().filter(|pod| pod.is_api_server);
        let (pod, server) =
            server_pods().next().zip(kubelet.api_server.as_ref()).context("no API server")?;
        server_pods().try_for_each(|pod| pods::release(kubelet, pod))?;
        Ok(match self.served {
            None => "the API server is waiting for etcd",
            Some(_) if self.host.await_api_server(pod, server, &self.old_containers)? => {
                "the API server is ready"
            }
            Some(_) => "the API server is responding, but denies access to its readiness endpoint",
        })
    }

    /// Abandons a swap that has changed no data, and starts what it has stopped. Returns `error`
    /// with the resulting state of the node.
    fn give_up(&mut self, error: anyhow::Error) -> anyhow::Error {
        let (abandoned, node) = (
            self.plan
                .data_dir_swap
                .take()
                .map(|it| it.abandoned("the command failed before making any changes")),
            &self.host.node,
        );
        let actions =
            if self.done_count == 0 { Vec::new() } else { std::mem::take(&mut self.undo) };
        let state = match self.done_count {
            0 => "was not stopped",
            _ if actions.is_empty() => "stays stopped",
            _ => "runs again",
        };

        let mut executor =
            Self::new(self.host, self.console, NodePlan { actions, ..NodePlan::default() });
        let stored = files::discard_staged(node)
            .and_then(|()| abandoned.map_or(Ok(()), |it| it.store_as_ended(node)));
        let state = stored
            .and(executor.execute())
            .map_or_else(|error| format!("did not start again ({error:#})"), |()| state.to_owned());
        error.context(format!("the data is unchanged, and the old etcd {state}"))
    }

    /// Leaves the node in the best possible state after `error`, and returns an error that says how
    /// to continue.
    fn handle_failure(&mut self, mut error: anyhow::Error) -> anyhow::Error {
        let (host, is_interrupted) = (self.host, self.host.context.ui.interrupted());
        if let Some(intent) = self.current_intent() {
            let event = if is_interrupted { "interrupted" } else { "failed" };
            let (number, count) = (self.done_count + 1, self.plan.actions.len());
            self.console.say(&format!("{event} at step {number} of {count}: "), &intent);
        }

        match self.plan.actions.get(self.done_count).filter(|_| !is_interrupted) {
            Some(Action::Confirm | Action::RemoveMember) => error = self.give_up(error),
            Some(
                Action::AddLearner
                | Action::Promote
                | Action::CheckEtcd
                | Action::StartApiServer
                | Action::CheckControlPlane,
            ) => {
                failure::note(&host.node, Some(&exit::sentence(&error)));
            }
            _ => {}
        }

        let mut message = exit::sentence(&error);
        if let Some((cluster, revision)) = self.served {
            message = format!(
                "etcd serves cluster {cluster} at revision {revision}, but the control plane does not work yet: {message}"
            );
        }
        if let Some(kubelet) = &host.node.kubelet {
            if self.served.is_some() {
                let failures =
                    kubelet.clients.iter().filter_map(|pod| pods::release(kubelet, pod).err());
                message.extend(failures.map(|error| format!("; {error:#}")));
            }
            if kubelet.waiting.exists() {
                message += &format!(
                    ". Some control plane manifests are still in {}",
                    kubelet.waiting.display()
                );
            }
        }

        let doctor = host.request.with_command("doctor").to_string();
        let Some(journal) = &self.plan.data_dir_swap else {
            return Next {
                message,
                command: error.downcast_ref::<Next>().map_or(doctor, |next| next.command.clone()),
            }
            .into();
        };
        message += ". Nothing was deleted. Run the same command again to resume";
        let rollback = match journal.phase {
            _ if journal.goal == Goal::Rejoin
                || journal.is_data_half_swapped()
                || self.placement.is_some() =>
            {
                None
            }
            Phase::Planned => Some(host.request.with_command("node start")),
            _ => self.rollback_command(),
        };
        message.extend(rollback.map(|rollback| format!(". To go back, run `{rollback}`")));
        // Only an interrupted command is suggested again. After any other failure, something must
        // change first.
        Next {
            message,
            command: if is_interrupted {
                host.request.command_line.command_to_resume(journal).to_string()
            } else {
                doctor
            },
        }
        .into()
    }
}

/// Returns the line of the plan for [`Action::Hold`].
pub(super) fn hold_intent(unit: &str) -> String {
    format!("stop {unit}.service (a reboot will not start it)")
}

/// Returns `verb` followed by the `names`, or `if_empty` if there are none.
fn describe_list<'n>(
    verb: &str,
    names: impl IntoIterator<Item = &'n str>,
    if_empty: &str,
) -> String {
    match Vec::from_iter(names).as_slice() {
        [] => if_empty.to_owned(),
        names => format!("{verb} {}", names.join(", ")),
    }
}
