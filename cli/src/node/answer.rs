//! Prints the result of a command that changes a node, as text or as JSON.

use std::path::Path;

use anyhow::Result;
use etcdsnap_engine::{
    ids::ClusterId,
    internal::{
        node::{GoingBack, NewerWrites},
        node_files::{Placement, Step},
    },
};
use serde::Serialize;

use super::{Action, Goal, Journal, PlanExecutor};
use crate::{
    output::{command_line, visible, wrapped},
    request::Request,
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JsonAnswer<'j> {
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
    going_back: Option<&'j GoingBack>,
    restart_kubelets: &'j [String],
    losses: &'j [String],
    warnings: Vec<&'j String>,
    set_aside: Option<&'j Path>,
    back_command: Option<String>,
    /// The copy that a stop has left in the data dir.
    db_copy: Option<&'j Path>,
}

impl PlanExecutor<'_> {
    /// Returns the directory to which the swap has moved the old data, if there was any.
    pub(super) fn old_data_dir(&self) -> Option<&Path> {
        self.plan
            .data_dir_swap
            .as_ref()
            .map(|it| it.dir_for_old_data.as_path())
            .filter(|aside| aside.join("member").exists())
    }

    /// Returns the command that brings the old data back. It is a `restore`, because clients have
    /// seen the bumped revision, and so the old data needs a bump too.
    pub(super) fn rollback_command(&self) -> Option<Request> {
        let journal = self
            .plan
            .data_dir_swap
            .as_ref()
            .filter(|it| it.goal == Goal::NewCluster && !it.was_unreadable)?;
        let restore =
            self.host.request.command_line.with_apply_command("restore", [self.old_data_dir()?]);
        Some(if self.host.request.command_line.command_to_resume(journal).has("--others-stopped") {
            restore.with_flag("--others-stopped").with_flag("--apply")
        } else {
            restore
        })
    }

    /// Prints the state in which the command leaves the node.
    pub(super) fn answer(&self) -> Result<()> {
        let (host, journal) = (self.host, self.plan.data_dir_swap.as_ref());
        let name = visible(host.node.name.as_bytes());
        let losses = journal.map_or(&[][..], |it| &it.accepted_data_losses);
        let verdict = match journal.map(|it| it.goal) {
            Some(Goal::Rejoin) => "REJOINED: ",
            Some(_) if losses.is_empty() => "RESTORED: ",
            Some(_) => "RESTORED WITH LOSS OR POSSIBLE LOSS: ",
            None => "STARTED: ",
        };

        let mut text = match self.served {
            _ if self.console.is_dry_run => "dry run: nothing was changed\n".to_owned(),
            Some((cluster, revision)) => {
                wrapped(verdict, &format!("{name} serves cluster {cluster} at revision {revision}"))
            }
            None if self.plan.only_stops_node => format!(
                "STOPPED: {name} will remain stopped, even after a reboot, until you run:\n{}",
                command_line("  ", &host.request.with_command("node start").to_string())
            ),
            None => wrapped(
                "STARTED: ",
                &format!("{name} is waiting for quorum. Start the other members"),
            ),
        };
        if let Some(journal) =
            journal.filter(|it| it.goal == Goal::NewCluster && !self.console.is_dry_run)
        {
            text += &self.describe_next_steps(journal);
        }

        let accepted_losses = self.plan.losses.iter();
        let json = JsonAnswer {
            dry_run: self.console.is_dry_run,
            resumed: self.plan.is_resumed,
            name: &host.node.name,
            data_dir: &host.node.data_dir,
            actions: &self.plan.actions,
            node_files: self.placement.map(Placement::steps),
            serving: self.served.is_some(),
            cluster_id: self.served.map(|(cluster, _)| cluster),
            revision: self.served.map(|(_, revision)| revision),
            newer_writes: self.newer_writes.as_ref(),
            going_back: self.going_back.as_ref(),
            restart_kubelets: journal.map_or(&[][..], |it| &it.vanishing_nodes),
            losses,
            warnings: self.plan.warnings.iter().chain(accepted_losses).collect(),
            set_aside: self.old_data_dir(),
            back_command: self.rollback_command().map(|it| it.to_string()),
            db_copy: self.plan.db_copy.as_ref().map(|it| &*it.path).filter(|path| path.exists()),
        };
        self.console.answer(&text, &json)
    }

    /// Describes what the user must still do after starting a new cluster, and how to roll back.
    fn describe_next_steps(&self, journal: &Journal) -> String {
        let (request, rollback, mut text) = (
            self.host.request.command_line.command_to_resume(journal),
            self.rollback_command(),
            String::new(),
        );
        if request.has("--others-stopped") {
            text += &format!(
                "run this on the other etcd nodes, one at a time:\n{}",
                command_line(
                    "  ",
                    &request.with_command("node rejoin").without(&["--endpoints"]).to_string()
                )
            );
        }
        if !journal.vanishing_nodes.is_empty() {
            let nodes = visible(journal.vanishing_nodes.join(" ").as_bytes());
            text += &wrapped(
                "",
                &format!(
                    "these nodes are no longer registered in the cluster, so run `systemctl restart kubelet` on each: {nodes}"
                ),
            );
        }
        if rollback.is_some() && request.has("--node-files") {
            text += "if you roll back, you may also need the previous certificates and configuration files, which were renamed to .NAME.etcdsnap-old-TIME\n";
        }
        text += "check that the cluster works, and take a new backup\n";
        text + &match (rollback, self.old_data_dir()) {
            (Some(rollback), _) => {
                format!(
                    "to roll back to the old data:\n{}",
                    command_line("  ", &rollback.to_string())
                )
            }
            (None, Some(aside)) => {
                format!("the old data stays in {}\n", visible(aside.as_os_str().as_encoded_bytes()))
            }
            (None, None) => "there is no old data to roll back to\n".to_owned(),
        }
    }
}
