//! Guards against a stop of etcd that would lose data which is not in the data dir.
//!
//! etcd keeps serving from a db that was deleted, replaced or hidden by a mount. The kernel frees a
//! deleted db when etcd exits, and a WAL that has been purged cannot rebuild it. Other members do
//! not count as copies: their dbs may be deleted too, and they may be stopping at the same time.

use std::path::{Path, PathBuf};

use etcdsnap_engine::internal::shell;

use super::types::{DbCopy, NextStep, NodePlan, PlanRefusal, RefusalKind};
use crate::node::{
    Action, NodeRequest, Observation, Verb,
    observation::{MemberStatus, Place, ServedDb},
};

/// The file name for the snapshot of an etcd that serves from deleted files.
pub const RESCUED_SNAPSHOT: &str = "rescued.db";

impl Observation {
    pub fn has_deleted_db_open(&self) -> bool {
        self.served_db == ServedDb::Deleted
    }

    /// Returns whether the db that etcd uses is *unsaved*, which means that no known path leads to
    /// it.
    pub fn serves_unsaved_db(&self) -> bool {
        match self.served_db {
            ServedDb::InDataDir | ServedDb::AheadOfFile => false,
            ServedDb::Deleted => true,
            ServedDb::Hidden | ServedDb::NotFound => self.other_dir_in_use().is_none(),
        }
    }

    /// Returns whether this member of a larger cluster lacks only its deleted db. A restart on the
    /// copy of that db then repairs it, without help from the other members.
    pub(super) fn can_restart_on_deleted_db(&self) -> bool {
        let is_wal_in_use = self.data.has_log && self.data.has_wal_start && self.data.is_running;
        self.has_deleted_db_open()
            && is_wal_in_use
            && self.local_etcd.status().is_some_and(|it| Some(it.cluster) == self.data.cluster)
            && !self.is_only_voter()
            && !self.rescue.is_data_dir_full
    }

    pub(super) fn serves_hidden_db(&self) -> bool {
        self.served_db == ServedDb::Hidden && self.serves_unsaved_db()
    }

    pub(super) fn describe_unsaved_db(&self) -> String {
        let data_dir = self.settings.data_dir.display();
        match self.served_db {
            ServedDb::Deleted => {
                "etcd is using a deleted db, so stopping etcd will destroy this copy of the data"
                    .to_owned()
            }
            ServedDb::Hidden => format!(
                "etcd is using a db that is no longer in {data_dir}, as after a mount over its files"
            ),
            _ => format!(
                "etcd is not using the db in {data_dir}, so stopping etcd may destroy the data that it serves"
            ),
        }
    }

    /// Returns the path of the snapshot that `doctor` advises, or has found.
    pub(super) fn rescue_snapshot(&self) -> PathBuf {
        match &self.rescue.place {
            Some(place) if place.dir != Path::new(".") => place.dir.join(RESCUED_SNAPSHOT),
            _ => RESCUED_SNAPSHOT.into(),
        }
    }

    /// Returns whether the snapshot and the WAL together have every write that etcd serves.
    pub(super) fn is_saved_in_snapshot(&self) -> bool {
        let is_wal_in_use = self.data.has_log && self.data.is_running;
        let saved_revision = self.rescue.snapshot_revision;
        saved_revision.is_some() && (is_wal_in_use || saved_revision >= self.revision())
    }
}

/// Refuses a `plan` that would lose the db, or makes it keep a copy.
pub(super) fn protect_served_db(
    node: &Observation,
    request: &NodeRequest,
    plan: &mut NodePlan,
) -> Result<(), PlanRefusal> {
    if !node.serves_unsaved_db() || !plan.actions.contains(&action_that_stops_etcd(node)) {
        return Ok(());
    }

    let begins_swap = plan.data_dir_swap.is_some() && !plan.is_resumed;
    if node.serves_hidden_db() && begins_swap {
        // The plan describes other data than etcd serves.
        let message = node.describe_unsaved_db() + ". Stop etcd first, which copies that db";
        let refusal = PlanRefusal::new(RefusalKind::NotStopped, message);
        return Err(refusal.suggest(request.with_command("node stop")));
    }

    // `staged::assess_losses` reports the writes that only the running etcd has.
    let will_compare_new_data =
        begins_swap && matches!(request.verb, Verb::Restore | Verb::Recover);
    if !will_compare_new_data && must_save_first(node, plan) {
        if !request.accepts_loss {
            return Err(unsaved_db_refusal(node, request));
        }
        plan.add_loss(node.describe_unsaved_db());
        return Ok(());
    }

    if node.served_db != ServedDb::NotFound {
        add_copy_of_open_db(node, plan);
    }
    Ok(())
}

/// Returns whether the user must save the data before `plan` stops etcd, because an automatic copy
/// of the db is impossible or not enough.
fn must_save_first(node: &Observation, plan: &NodePlan) -> bool {
    let has_no_room = node.rescue.is_data_dir_full && node.rescue.place.is_none();
    match node.served_db {
        ServedDb::NotFound => !node.is_saved_in_snapshot(),
        ServedDb::Deleted if is_responding_sole_voter(node) => {
            // A snapshot is safer than a copy that is finished after the stop, so it comes first.
            let needs_snapshot =
                node.rescue.snapshot_revision.is_none() && !may_snapshot_fail(node);
            let would_leave_no_db = plan.data_dir_swap.is_none();
            needs_snapshot || would_leave_no_db || has_no_room
        }
        _ => has_no_room,
    }
}

fn is_responding_sole_voter(node: &Observation) -> bool {
    node.is_only_voter() && node.local_etcd.status().is_some()
}

/// Makes `plan` copy the db that etcd has open, to another disk if the data dir is full.
fn add_copy_of_open_db(node: &Observation, plan: &mut NodePlan) {
    let what = if node.has_deleted_db_open() { "deleted" } else { "hidden" };
    let name = format!("{what}-{}.db", node.now);
    let path = node.settings.data_dir.join(&name);
    let other_place = node.rescue.place.as_ref().filter(|_| node.rescue.is_data_dir_full);
    let on_other_disk = other_place.map(|place| place.dir.join(&name));

    let copy = on_other_disk.as_ref().unwrap_or(&path).display();
    plan.add_note("note: ", format!("etcd is using a {what} db, which will be copied to {copy}"));
    plan.warnings.extend(other_place.and_then(warning_if_in_memory));
    plan.db_copy = Some(DbCopy { path, on_other_disk, etcd_stop: action_that_stops_etcd(node) });
}

pub(super) fn warning_if_in_memory(place: &Place) -> Option<String> {
    let dir = place.dir.display();
    place.is_in_memory.then(|| {
        format!("no disk has room, and {dir} is in memory: copy the file elsewhere before a reboot")
    })
}

/// Builds the refusal of a stop that would lose the db, with the step that saves it.
fn unsaved_db_refusal(node: &Observation, request: &NodeRequest) -> PlanRefusal {
    let is_saved = node.rescue.snapshot_revision.is_some() && is_responding_sole_voter(node);
    let (advice, next_step) = if is_saved {
        let snapshot = node.rescue_snapshot();
        let advice = format!("doctor prints the command that uses {}", snapshot.display());
        (advice, NextStep::Run(request.with_command("doctor")))
    } else {
        match save_step(node, request) {
            NextStep::Manual(task) => (task, NextStep::Nothing),
            step => ("save the data first".to_owned(), step),
        }
    };
    let message = format!("{}: {advice}", node.describe_unsaved_db());
    PlanRefusal { next_step: Some(next_step), ..PlanRefusal::new(RefusalKind::DataLoss, message) }
}

/// Returns whether the data must come from the deleted file, because etcd cannot send a snapshot of
/// it.
pub(super) fn may_snapshot_fail(node: &Observation) -> bool {
    node.has_deleted_db_open()
        && node.local_etcd.status().is_none_or(MemberStatus::sends_snapshot_by_path)
}

/// Returns the step that saves the data of the running etcd: a snapshot, or a read of the deleted
/// file if etcd cannot send one.
pub(super) fn save_step(node: &Observation, request: &NodeRequest) -> NextStep {
    if node.rescue.place.is_none() {
        let task = "no disk has room for a copy of the db, so free some space before etcd stops";
        return NextStep::Manual(task.to_owned());
    }

    let snapshot = shell::quote(node.rescue_snapshot());
    if may_snapshot_fail(node) {
        // A recovery reads the file after etcd has stopped, but it needs a machine without faults.
        let can_recover = node.faults.is_empty() && is_responding_sole_voter(node);
        return match node.rescue.db_link.as_ref().filter(|_| !can_recover) {
            Some(link) => NextStep::Shell(format!("etcdsnap save {} {snapshot}", link.display())),
            None => NextStep::Run(request.with_command("recover").with_flag("--apply")),
        };
    }

    let mut command = format!("{} etcdsnap save {snapshot}", node.client.etcdctl_env_vars);
    if let Some(user) = &request.user {
        command += &format!(" --user {}", shell::quote(user));
    }
    NextStep::Shell(command)
}

fn action_that_stops_etcd(node: &Observation) -> Action {
    node.settings.layout.unit.clone().map_or(Action::StopContainers, Action::Hold)
}
