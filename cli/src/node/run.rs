//! Shows a list of actions, executes it, and answers.

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::{
    finding::counted,
    ids::ClusterId,
    jobs::node::{Action, Goal, Kubelet, NewerWrites, Phase},
    jobs::node_files::{Placement, Step},
    progress::Progress as _,
};
use serde::Serialize;

use super::{Console, Host, Journal, files, placing, pods, systemd};
use crate::{
    again::Next,
    exit::{self, Answer, Exit},
    output::{for_terminal, wrapped},
};

/// Does [`Action::Confirm`], and returns its line.
type Confirm<'c> = &'c mut dyn FnMut(&mut Journal) -> Result<String>;

/// One command's work on a node.
pub struct Run<'h> {
    host: &'h Host<'h>,
    console: Console<'h>,
    actions: Vec<Action>,
    /// `None` for a plain stop or start.
    journal: Option<Journal>,
    is_resumed: bool,
    placement: Option<&'h Placement<'h>>,
    /// For the JSON of the answer.
    pub newer_writes: Option<NewerWrites>,
    /// The containers from before the start, whose ends say nothing about it.
    old_containers: Vec<String>,
    /// What etcd has answered with a leader.
    served: Option<(ClusterId, i64)>,
    /// Why a plain stop does not last.
    failed_hold: Option<anyhow::Error>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Json<'j> {
    dry_run: bool,
    resumed: bool,
    name: &'j str,
    data_dir: &'j Path,
    actions: &'j [Action],
    #[serde(skip_serializing_if = "Option::is_none")]
    node_files: Option<&'j [Step]>,
    serving: bool,
    cluster_id: Option<ClusterId>,
    revision: Option<i64>,
    newer_writes: Option<&'j NewerWrites>,
    losses: &'j [String],
    set_aside: Option<&'j Path>,
    back_command: Option<&'j str>,
}

impl<'h> Run<'h> {
    /// A stop or a start.
    pub fn plain(host: &'h Host<'h>, console: Console<'h>, actions: Vec<Action>) -> Self {
        Self {
            host,
            console,
            actions,
            journal: None,
            is_resumed: false,
            placement: None,
            newer_writes: None,
            old_containers: Vec::new(),
            served: None,
            failed_hold: None,
        }
    }

    pub fn exchange(host: &'h Host<'h>, console: Console<'h>, journal: Journal) -> Self {
        let is_serving = journal.phase >= Phase::Exchanged && host.is_serving();
        let actions = host.node.exchange(journal.goal, journal.phase, is_serving);
        Self { journal: Some(journal), ..Self::plain(host, console, actions) }
    }

    /// The rest of an exchange that an earlier command began.
    pub fn resumed(host: &'h Host<'h>, console: Console<'h>, journal: Journal) -> Self {
        let what = match journal.phase >= Phase::Exchanged {
            true => "has put the new data in place. That stays, with all writes since",
            false => "has written the new data. No input is read again",
        };
        console.say("resuming: ", &format!("the command of {} {what}", journal.began));
        Self { is_resumed: true, ..Self::exchange(host, console, journal) }
    }

    /// Gives it the files for [`Action::PlaceFiles`], unless an earlier command has written them.
    pub fn placing(self, placement: Option<&'h Placement<'h>>) -> Self {
        Self { placement: placement.filter(|_| self.actions.contains(&Action::PlaceFiles)), ..self }
    }

    /// Shows the actions, and asks.
    pub fn agreed(mut self) -> Result<Self> {
        self.host.node.warnings.iter().for_each(|warning| self.console.say("warning: ", warning));
        self.placement.inspect(|it| placing::show(self.console, it));
        self.console.say("plan:", "");
        for (number, action) in (1..).zip(&self.actions) {
            self.console.say(&format!("{number:3}. "), &self.intent(action));
        }
        if !self.console.is_dry_run {
            self.console.ask()?;
            self.journal.iter_mut().try_for_each(|it| it.enter(&self.host.node, it.phase))?;
        }
        Ok(self)
    }

    fn intent(&self, action: &Action) -> String {
        let member = self.host.node.member_dir();
        match action {
            Action::Hold(unit) => format!("stop {unit}.service, also for the next boot"),
            Action::StopContainers => {
                "stop the containers of the control plane; workloads keep running".to_owned()
            }
            Action::Confirm => "read this node's data again, and confirm the plan".to_owned(),
            Action::PlaceFiles => placing::INTENT.to_owned(),
            Action::RemoveMember => {
                "remove this node's old member, if the cluster lists one".to_owned()
            }
            Action::AddLearner => "add this node as a learner".to_owned(),
            Action::SetAside => format!(
                "move the old data to {}",
                self.journal.as_ref().map_or(&member, |it| &it.aside).display()
            ),
            Action::MoveIn => format!("move the new data to {}", member.display()),
            Action::WithholdPods => "hold back the manifests of etcd's clients".to_owned(),
            Action::Start(unit) => format!("start {unit}.service"),
            Action::Promote => "wait until the learner has the data, and promote it".to_owned(),
            Action::CheckEtcd => {
                "check the cluster id and the revision that etcd serves".to_owned()
            }
            Action::ReleaseLeases => {
                "release the leader Leases of this node's stopped scheduler and controller manager"
                    .to_owned()
            }
            Action::StartDependents => "start the units that stopped with etcd".to_owned(),
            Action::StartApiServer => "start the API server, and wait until it is ready".to_owned(),
            Action::StartControllers => "start the controller manager and the scheduler".to_owned(),
            other => format!("{other:?}"),
        }
    }

    /// Executes the actions, which have no [`Action::Confirm`], and answers.
    pub fn finish(self) -> Result<Answer> {
        self.finish_with(&mut |_| Err(anyhow!("this command cannot confirm the plan of another")))
    }

    /// Executes the actions, and answers.
    pub fn finish_with(mut self, confirm: Confirm<'_>) -> Result<Answer> {
        if !self.console.is_dry_run {
            // A lost terminal must not leave the control plane down.
            signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::default())?;
            self.execute(confirm).map_err(|error| self.failure(&error))?;
        }
        // Whoever has not seen the answer repeats the command, and that must not exchange the data again.
        self.answer()?;
        let Some(journal) = &mut self.journal else { return Ok(Answer::sound("")) };
        if !self.console.is_dry_run {
            journal.enter(&self.host.node, Phase::Finished)?;
        }
        Ok(Answer::new("", if journal.losses.is_empty() { Exit::Sound } else { Exit::Damage }))
    }

    fn execute(&mut self, confirm: Confirm<'_>) -> Result<()> {
        for (number, action) in (1..).zip(self.actions.clone()) {
            self.host.context.ui.go_on()?;
            let line = self.perform(&action, confirm)?;
            self.console.say(&format!("[{number}/{}] ", self.actions.len()), &line);
        }
        if self.actions == self.host.node.stop() {
            files::require_unused(&self.host.node)?;
        }
        let unheld = self.failed_hold.take();
        unheld.map_or(Ok(()), |it| {
            Err(it.context("everything is stopped, but would start at the next boot"))
        })
    }

    fn perform(&mut self, action: &Action, confirm: Confirm<'_>) -> Result<String> {
        let (host, node) = (self.host, &self.host.node);
        Ok(match (action, &mut self.journal, &node.kubelet) {
            (Action::Hold(unit), ..) => self.hold(unit)?,
            (Action::StopContainers, ..) => {
                listed("stopped", host.pods()?.stop()?, "no container of the control plane ran")
            }
            (Action::Confirm, Some(journal), _) => {
                match files::require_unused(node).and_then(|()| confirm(journal)) {
                    Ok(line) => line,
                    Err(error) => return Err(self.give_up(error)),
                }
            }
            (Action::PlaceFiles, ..) => placing::place(
                self.console,
                self.placement.context("this command has no node files")?,
            )?,
            (Action::RemoveMember, Some(journal), _) => host.remove_member(journal)?,
            (Action::AddLearner, Some(journal), _) => host.add_learner(journal)?,
            (Action::SetAside, Some(journal), _) => {
                files::require_unused(node)?;
                journal.enter(node, Phase::SettingAside)?;
                files::set_aside(node, &journal.aside)?;
                journal.enter(node, Phase::MovingIn)?;
                self.aside().map_or("this node had no data".to_owned(), |it| {
                    format!("moved the old data to {}", it.display())
                })
            }
            (Action::MoveIn, Some(journal), _) => {
                files::move_in(node, &journal.source, journal.source_wal.as_deref())?;
                journal.enter(node, Phase::Exchanged)?;
                format!("moved the new data to {}", node.member_dir().display())
            }
            (Action::WithholdPods, _, Some(kubelet)) => {
                pods::withhold_clients(kubelet)?;
                self.old_containers =
                    host.pods()?.containers()?.into_iter().map(|(_, it)| it.id).collect();
                format!(
                    "held back {}",
                    counted(kubelet.clients.len() as u64, "manifest", "manifests")
                )
            }
            (Action::Start(unit), journal, _) => {
                let found = host.data()?.cluster;
                let is_right =
                    found.is_some() && journal.as_ref().is_none_or(|it| it.cluster_id == found);
                ensure!(
                    is_right,
                    "{} does not have the expected WAL, so etcd stays stopped",
                    node.log_dir().display()
                );
                systemd::start(unit)?;
                format!("started {unit}.service")
            }
            (Action::Promote, Some(journal), _) => {
                // A voter that cannot serve would take the majority from a cluster of two.
                host.await_etcd(&self.old_containers)?.context("the other members have stopped")?;
                host.promote(journal)?
            }
            (Action::CheckEtcd, ..) => self.check_etcd()?,
            (Action::ReleaseLeases, _, Some(kubelet)) => self.release_leases(kubelet),
            (Action::StartDependents, ..) => {
                let started = node.unit.as_deref().map(systemd::start_dependents).transpose()?;
                listed(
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
                listed(
                    "the kubelet is starting",
                    others.map(|pod| pod.name.as_str()),
                    "this node has no controllers",
                )
            }
            _ => return Err(anyhow!("this command cannot {}", self.intent(action))),
        })
    }

    fn hold(&mut self, unit: &str) -> Result<String> {
        let is_etcd = self.host.node.unit.as_deref() == Some(unit);
        let held = systemd::hold(unit)
            .and_then(|()| if is_etcd { systemd::note_dependents(unit) } else { Ok(()) });
        match held {
            // On a disk without a free block, the stop itself matters most.
            Err(error) if self.actions == self.host.node.stop() => self.failed_hold = Some(error),
            held => held?,
        }
        systemd::stop(unit)?;
        Ok(format!("stopped {unit}.service"))
    }

    fn check_etcd(&mut self) -> Result<String> {
        let (cluster, revision) = match &self.journal {
            Some(journal) => (journal.cluster_id, journal.revision),
            None => {
                self.host.data().map(|data| (data.cluster, data.revision.unwrap_or_default()))?
            }
        };
        let Some(own) = self.host.await_etcd(&self.old_containers)? else {
            return Ok("etcd runs, and cannot be checked until a majority does".to_owned());
        };
        let found = format!("etcd serves cluster {} at revision {}", own.cluster, own.revision);
        ensure!(
            Some(own.cluster) == cluster && own.revision >= revision,
            "NOT RESTORED: {found}, which is not the data in {}. Another etcd may have its port, or other settings",
            self.host.node.data_dir.display()
        );
        self.served = Some((own.cluster, own.revision));
        Ok(found)
    }

    /// Their successors would otherwise wait 15 seconds. That is all that a failure here costs.
    fn release_leases(&self, kubelet: &Kubelet) -> String {
        let Some(own) = self.served.and_then(|_| self.host.own().ok()) else {
            return "released no leader Lease".to_owned();
        };
        let keys = kubelet.api_server.iter().flat_map(|server| &server.leases);
        match keys.map(|key| own.release_lease(key).map(u64::from)).sum::<Result<u64>>() {
            Ok(count) => format!("released {}", counted(count, "leader Lease", "leader Leases")),
            Err(error) => format!("a leader Lease must expire by itself: {error}"),
        }
    }

    fn start_api_server(&self, kubelet: &Kubelet) -> Result<&'static str> {
        let pod = kubelet.clients.iter().find(|pod| pod.is_api_server);
        let (pod, server) = pod.zip(kubelet.api_server.as_ref()).context("no API server")?;
        pods::release(kubelet, pod)?;
        Ok(match self.served {
            None => "started the API server, which waits for etcd",
            Some(_) if self.host.await_api_server(pod, server, &self.old_containers)? => {
                "the API server is ready"
            }
            Some(_) => "the API server answers, but refuses to say whether it is ready",
        })
    }

    /// Ends an exchange that has moved nothing, and starts what it has stopped.
    fn give_up(&mut self, error: anyhow::Error) -> anyhow::Error {
        let host = self.host;
        let Some(mut journal) = self.journal.take_if(|_| !host.context.ui.interrupted()) else {
            return error;
        };
        let restarted = journal.give_up(&host.node).and_then(|()| {
            let data = host.data()?;
            if journal.was_stopped || !data.has_log || data.is_running {
                return Ok("stays stopped");
            }
            let actions = host.node.start(false).split_off(host.node.stop().len());
            Self::plain(host, self.console, actions)
                .execute(&mut |_| Ok(String::new()))
                .map(|()| "runs again")
        });
        let state = restarted
            .map_or_else(|error| format!("did not start again ({error:#})"), str::to_owned);
        error.context(format!("the data is unchanged, and the old etcd {state}"))
    }

    /// Says how to go on after `error`.
    fn failure(&self, error: &anyhow::Error) -> anyhow::Error {
        let (mut message, host) = (exit::sentence(error), self.host);
        let Some(journal) = &self.journal else {
            let known = error.downcast_ref::<Next>().map(|next| next.command.clone());
            return Next { message, command: known.unwrap_or_else(|| host.command(["doctor"])) }
                .into();
        };
        message += ". Nothing is deleted, and the same command goes on from here";
        let back = match (journal.phase, journal.goal) {
            (_, Goal::Rejoin) | (Phase::SettingAside | Phase::MovingIn, _) => None,
            _ if self.placement.is_some() => None,
            (Phase::Planned, _) => Some(host.command(["node", "start"])),
            _ => self.back(),
        };
        message.extend(back.map(|back| format!("; `{back}` goes back")));
        Next { message, command: journal.command(host) }.into()
    }

    fn aside(&self) -> Option<&Path> {
        self.journal
            .as_ref()
            .map(|it| it.aside.as_path())
            .filter(|aside| aside.join("member").exists())
    }

    /// The command that brings the old data back.
    fn back(&self) -> Option<String> {
        let (journal, aside) = (self.journal.as_ref()?, self.aside()?.to_str()?);
        let guard =
            journal.flags.iter().map(String::as_str).filter(|flag| *flag == "--others-stopped");
        match journal.goal {
            // Clients have seen the raised revision, so the old data needs a bump too.
            Goal::NewCluster if !journal.was_unreadable => {
                Some(self.host.command(["restore", aside, "--apply"].into_iter().chain(guard)))
            }
            _ => None,
        }
    }

    fn answer(&self) -> Result<()> {
        let (host, journal, back) = (self.host, self.journal.as_ref(), self.back());
        let name = for_terminal(host.node.name.as_bytes());
        let losses = journal.map_or(&[][..], |it| &it.losses);
        let word = match journal.map(|it| it.goal) {
            Some(Goal::Rejoin) => "REJOINED: ",
            Some(_) if losses.is_empty() => "RESTORED: ",
            Some(_) => "RESTORED WITH LOSS OR DOUBT: ",
            None => "STARTED: ",
        };
        let mut text = match self.served {
            _ if self.console.is_dry_run => "dry run: nothing was changed\n".to_owned(),
            Some((cluster, revision)) => {
                wrapped(word, &format!("{name} serves cluster {cluster} at revision {revision}"))
            }
            None if host.is_held() => format!(
                "STOPPED: {name} stays stopped, also after a boot, until:\n{}\n",
                host.command(["node", "start"])
            ),
            None => wrapped(
                "STARTED: ",
                &format!("{name} waits for a majority; start the other members"),
            ),
        };
        if let Some(journal) =
            journal.filter(|it| it.goal == Goal::NewCluster && !self.console.is_dry_run)
        {
            if journal.flags.iter().any(|flag| flag == "--others-stopped") {
                text += "on each other node of etcd, one at a time: etcdsnap node rejoin\n";
            }
            if back.is_some() && journal.request.iter().any(|word| word == "--node-files") {
                text += "the old data may need the files that were set aside as .NAME.etcdsnap-old-TIME\n";
            }
            text += "check that the cluster works, and take a new backup\n";
            text += &match (&back, self.aside()) {
                (Some(back), _) => format!("to go back:\n{back}\n"),
                (None, Some(aside)) => format!(
                    "the old data stays in {}\n",
                    for_terminal(aside.as_os_str().as_encoded_bytes())
                ),
                (None, None) => "there is no old data to go back to\n".to_owned(),
            };
        }
        let json = Json {
            dry_run: self.console.is_dry_run,
            resumed: self.is_resumed,
            name: &host.node.name,
            data_dir: &host.node.data_dir,
            actions: &self.actions,
            node_files: self.placement.map(Placement::steps),
            serving: self.served.is_some(),
            cluster_id: self.served.map(|(cluster, _)| cluster),
            revision: self.served.map(|(_, revision)| revision),
            newer_writes: self.newer_writes.as_ref(),
            losses,
            set_aside: self.aside(),
            back_command: back.as_deref(),
        };
        self.console.answer(&text, &json)
    }
}

fn listed<'n>(verb: &str, names: impl IntoIterator<Item = &'n str>, none: &str) -> String {
    match Vec::from_iter(names).as_slice() {
        [] => none.to_owned(),
        names => format!("{verb} {}", names.join(", ")),
    }
}
