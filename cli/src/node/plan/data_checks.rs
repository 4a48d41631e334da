//! Checks that a serving etcd uses the right files, and that they are intact.

use std::path::PathBuf;

use etcdsnap_engine::internal::{
    node::{OldDir, Relation},
    shell,
};

use super::{
    advice::{CheckOutcome, NodeAdvice, NodeState},
    adviser::NodeAdviser,
    no_leader::RECOVER_FROM_EMPTY_CLUSTER,
    old_dirs::{OldDirWarning, data_dir_of, is_stale_at},
    only_copy::{may_snapshot_fail, save_step, warning_if_in_memory},
    types::NextStep,
};
use crate::node::observation::{MemberStatus, Probed, ServedDb};

impl NodeAdviser<'_> {
    /// Adjusts `advice` if etcd serves a db outside its data dir. Whatever else is wrong, its
    /// repair may stop etcd, so saving that data comes first.
    pub fn put_unsaved_data_first(&self, advice: NodeAdvice) -> NodeAdvice {
        let node = self.node;
        if advice.state == NodeState::Busy || !node.serves_unsaved_db() {
            return advice;
        }
        if node.serves_hidden_db() {
            return self.advise_on_hidden_db();
        }

        let is_fault_of_machine = matches!(
            advice.state,
            NodeState::NotMounted
                | NodeState::DiskFull
                | NodeState::ContainerRuntimeBroken
                | NodeState::Certificate
        );
        if !is_fault_of_machine {
            return advice;
        }
        let cause = format!("{}. Also, {}", node.describe_unsaved_db(), advice.cause);
        if node.rescue.snapshot_revision.is_some() {
            return NodeAdvice { cause, ..advice };
        }
        self.advise_saving(advice.state, &cause)
    }

    fn advise_on_hidden_db(&self) -> NodeAdvice {
        let cause = self.node.describe_unsaved_db() + ". The stop copies that db";
        self.advise_command(NodeState::Alarm, &cause, self.request.with_command("node stop"))
    }

    /// Advises saving a snapshot of the data that etcd serves.
    fn advise_saving(&self, state: NodeState, cause: &str) -> NodeAdvice {
        let warning = self.node.rescue.place.as_ref().and_then(warning_if_in_memory);
        let cause = warning.map_or(cause.to_owned(), |warning| format!("{cause}; {warning}"));
        match save_step(self.node, self.request) {
            NextStep::Run(command) => self.advise_command(state, &cause, command),
            step => NodeAdvice::new(state, cause, step),
        }
    }

    /// Fails if the running etcd does not use the files in its configured data dir, so that a
    /// restart would change its data.
    pub fn check_data_dir_in_use(&self, local: &MemberStatus) -> CheckOutcome {
        if self.node.serves_hidden_db() {
            return CheckOutcome::Failed(self.advise_on_hidden_db());
        }
        if self.have_files_vanished() {
            return CheckOutcome::Failed(self.advise_on_vanished_files());
        }

        let node = self.node;
        let configured_dir = node.settings.data_dir.display();
        let is_configured_dir_locked = node.data.is_running;
        if !is_configured_dir_locked && let Some(dir) = node.other_dir_in_use() {
            let used_dir = data_dir_of(dir).display();
            let cause = format!(
                "etcd is using {used_dir}, but after a restart it would use the configured data dir, {configured_dir}"
            );
            let task = format!(
                "do not restart etcd yet. Change the configured data dir back to {used_dir}. If you want to move the data dir, stop etcd first and then make a new copy"
            );
            return CheckOutcome::Failed(NodeAdvice::manual(NodeState::Alarm, cause, task));
        }

        if node.has_deleted_db_open() {
            let cause = format!(
                "etcd is using a deleted db, and after a restart it would use different data in {configured_dir}"
            );
            let task = format!(
                "do not restart etcd yet. Move {configured_dir}/member elsewhere and run doctor again"
            );
            return CheckOutcome::Failed(NodeAdvice::manual(NodeState::Alarm, cause, task));
        }

        if node.data.cluster.is_some_and(|cluster| cluster != local.cluster) {
            let cause = format!(
                "the etcd instance that responded is not using the data dir {configured_dir}"
            );
            let task = "another etcd is using the port, or this etcd is still running with earlier settings: stop that process if you do not need its data";
            return CheckOutcome::Failed(NodeAdvice::manual(NodeState::Down, cause, task));
        }

        if !node.served_db.is_in_data_dir() {
            return CheckOutcome::Failed(self.advise_on_unlocated_db());
        }
        if node.served_db == ServedDb::AheadOfFile {
            let cause = format!(
                "etcd serves revision {}, but the db in {configured_dir} has not reached it in ten seconds",
                local.revision
            );
            let task = "check that the disk is not stalled, and that --backend-batch-interval is not that long. Otherwise, the db was overwritten: run `etcdsnap node stop`, and then doctor";
            return CheckOutcome::Failed(NodeAdvice::manual(NodeState::Alarm, cause, task));
        }

        if !is_configured_dir_locked {
            return CheckOutcome::not_checked(format!(
                "the kernel reports no lock on the files in {configured_dir}"
            ));
        }
        CheckOutcome::Passed
    }

    /// Advises a node whose etcd uses a db that was found neither in the data dir nor through its
    /// process. etcd may stop once a snapshot has all its writes.
    fn advise_on_unlocated_db(&self) -> NodeAdvice {
        let (node, state) = (self.node, NodeState::Alarm);
        let cause = node.describe_unsaved_db();
        if node.rescue.snapshot_revision.is_none() {
            self.advise_saving(state, &cause)
        } else if node.is_saved_in_snapshot() {
            let cause = format!("{cause}. That data is in {}", node.rescue_snapshot().display());
            self.advise_command(state, &cause, self.request.with_command("node stop"))
        } else {
            self.advise_stopping_clients(state, &cause)
        }
    }

    fn advise_stopping_clients(&self, state: NodeState, cause: &str) -> NodeAdvice {
        let task = format!(
            "clients have written data since {} was saved. Stop the clients, delete that snapshot and rerun doctor",
            self.node.rescue_snapshot().display()
        );
        NodeAdvice::manual(state, cause, task)
    }

    /// Returns whether the db or the WAL was removed or replaced while etcd ran. A change of the
    /// configured data dir does not count.
    fn have_files_vanished(&self) -> bool {
        let node = self.node;
        let runs_in_other_data_dir =
            node.other_dir_in_use().is_some_and(OldDir::has_data_dir_layout);
        let was_data_dir_reconfigured =
            node.settings_changed_since_etcd_start && runs_in_other_data_dir;
        if was_data_dir_reconfigured {
            return false;
        }

        let runs_in_configured_dir = node.data.is_running;
        let was_db_replaced = runs_in_configured_dir && !node.served_db.is_in_data_dir();
        !node.data.has_db || !node.data.has_log || was_db_replaced
    }

    /// Advises giving a db that was only renamed its name back, which works while etcd keeps
    /// serving.
    fn advise_renaming_db_back(&self, state: NodeState) -> Option<NodeAdvice> {
        let node = self.node;
        let db = node.settings.data_dir.join("member/snap/db");
        let renamed = node.other_dir_in_use().filter(|file| file.is_file)?;
        if node.data.has_db || !node.data.is_running || renamed.path.parent() != db.parent() {
            return None;
        }

        let cause = format!(
            "etcd is using {}, but will not find it after a restart",
            renamed.path.display()
        );
        let command = format!("mv -n {} {}", shell::quote(&renamed.path), shell::quote(&db));
        Some(NodeAdvice::new(state, cause, NextStep::Shell(command)))
    }

    /// Advises a node whose etcd still serves from files that are gone. A member of a larger
    /// cluster restarts on its db or rejoins. A single voter saves its data first, and then recovers
    /// or restores from it.
    fn advise_on_vanished_files(&self) -> NodeAdvice {
        let node = self.node;
        let state = NodeState::NoData;
        let cause = if node.has_deleted_db_open() && node.data.has_db {
            "etcd is using a deleted db, and another file has taken its place"
        } else if node.data.has_db && node.data.has_log {
            "etcd is still serving requests, but another file has taken the place of its db"
        } else {
            "etcd is still serving requests, but its files are gone"
        };
        if let Some(advice) = self.advise_renaming_db_back(state) {
            return advice;
        }
        if node.can_restart_on_deleted_db() {
            let cause =
                format!("{cause}. `node start` restarts etcd on a copy of the db that it uses");
            return self.advise_start(state, &cause);
        }
        // If every member has lost its files, none can rejoin. A stop keeps each db for a recovery.
        if node.has_deleted_db_open()
            && node.peers.iter().any(|it| matches!(it.snapshot_fault, Probed::Known(Some(_))))
        {
            let cause =
                format!("{cause}, and the cluster cannot send a snapshot. The stop copies the db");
            return self.advise_command(state, &cause, self.request.with_command("node stop"));
        }
        if !node.is_only_voter() {
            return self.advise_rejoin(state, cause);
        }

        if !node.has_deleted_db_open()
            && let Some(moved_dir) = node.other_dir_in_use()
        {
            let cause = format!(
                "etcd is still using {}, but will not use that directory after a restart. Stop etcd and run doctor again",
                moved_dir.path.display()
            );
            return self.advise_command(state, &cause, self.request.with_command("node stop"));
        }

        if may_snapshot_fail(node) {
            return self.advise_own_recovery(state, cause);
        }

        let Some(saved_revision) = node.rescue.snapshot_revision else {
            return self.advise_saving(state, &format!("{cause}. Save the data before etcd stops"));
        };

        let snapshot = node.rescue_snapshot();
        let can_read_later_writes =
            node.has_deleted_db_open() || node.data.has_db || node.data.is_running;
        let is_snapshot_current = node.revision() <= Some(saved_revision);
        // A recovery is refused if it cannot match the WAL with a compacted snapshot.
        let recovery = can_read_later_writes
            .then(|| self.advise_recover(state, cause, vec![snapshot.clone()]))
            .filter(|advice| !is_snapshot_current || !matches!(advice.step, NextStep::Manual(_)));
        if let Some(advice) = recovery {
            advice
        } else if is_snapshot_current {
            self.advise_restore(state, cause, &snapshot.to_string_lossy())
        } else {
            self.advise_stopping_clients(state, cause)
        }
    }

    pub fn check_files_are_intact(&self) -> CheckOutcome {
        if let Some(damage) = self.node.file_damage() {
            return CheckOutcome::Failed(self.advise_replacing_data(NodeState::Damaged, damage));
        }

        match &self.node.file_diagnosis {
            Probed::Known(_) => CheckOutcome::Passed,
            Probed::Unknown(error) => CheckOutcome::not_checked(error),
            Probed::Skipped => CheckOutcome::not_checked("the files were not read"),
        }
    }

    pub fn check_no_accidental_bootstrap(&self) -> CheckOutcome {
        if self.node.was_bootstrapped_by_accident() {
            let cause = "etcd found no data and bootstrapped an empty cluster";
            return CheckOutcome::Failed(self.advise_on_lost_data(cause));
        }
        let Some((_, cause)) = self.node.data_lost_before_bootstrap() else {
            return CheckOutcome::Passed;
        };

        let task = format!(
            "{RECOVER_FROM_EMPTY_CLUSTER}. If you have emptied the cluster on purpose, run `{}`",
            self.request.with_command("node start").with_flag("--accept-loss")
        );
        CheckOutcome::Failed(NodeAdvice::manual(NodeState::ConflictingClusters, cause, task))
    }

    /// Fails if etcd serves a copy of its data dir, and the original has acknowledged writes that
    /// the copy lacks.
    pub fn check_old_dirs(&self) -> CheckOutcome {
        let node = self.node;
        let recently_diverged_dir = node.relevant_old_dirs().find(|dir| {
            dir.relation == Relation::Forked && !dir.is_unused && !is_stale_at(dir, node.now)
        });
        if let Some(dir) = node.newer_old_dir().or(recently_diverged_dir) {
            return CheckOutcome::Failed(self.advise_on_old_dir(dir));
        }

        match self.find_uncompared_dir() {
            Some(path) => CheckOutcome::not_checked(format!(
                "cannot determine whether {} contains newer writes",
                path.display()
            )),
            None => CheckOutcome::Passed,
        }
    }

    /// Finds an old dir that may be recent and whose relation to the current data is unknown, or
    /// else a directory that could not be listed.
    fn find_uncompared_dir(&self) -> Option<&PathBuf> {
        for OldDirWarning { dir, .. } in self.node.old_dir_warnings() {
            let may_be_recent = !dir.is_last_write_known() || !is_stale_at(dir, self.node.now);
            if dir.relation == Relation::Unknown && may_be_recent {
                return Some(&dir.path);
            }
        }
        self.node.unlistable_dirs.first()
    }

    /// Advises a node whose old `dir` has writes that the served data lacks. Only a single voter
    /// whose data has not diverged can recover them with a command.
    fn advise_on_old_dir(&self, dir: &OldDir) -> NodeAdvice {
        let old_dir = data_dir_of(dir);
        let current_dir = self.node.settings.data_dir.display();
        let cause = format!(
            "etcd is using {current_dir}, which is missing writes found in {}",
            old_dir.display()
        );
        if dir.relation == Relation::Ahead && self.node.is_only_voter() {
            return self.advise_recover(NodeState::Alarm, &cause, vec![old_dir.to_owned()]);
        }

        let problem = match dir.relation {
            Relation::Ahead => "the cluster is running without those writes",
            _ => "each data dir contains writes that are missing from the other",
        };
        let task = format!(
            "{problem}. Save a snapshot, compare it with {} using `etcdsnap diff`, and write the missing keys again. Then run `{}`",
            old_dir.display(),
            self.request.with_command("node start").with_flag("--accept-loss")
        );
        NodeAdvice::manual(NodeState::Alarm, cause, task)
    }
}
