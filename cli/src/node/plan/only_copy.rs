//! The guard against a stop of etcd that would destroy the only copy of the data.
//!
//! etcd keeps serving from a db that was deleted or replaced, and the kernel frees that file when
//! etcd exits. A WAL that has been purged cannot rebuild it.

use etcdsnap_engine::{jobs::node::Action, shell};

use super::{Guard, Plan, RESCUED, Refusal, Step};
use crate::node::{NodeRequest, Observation, Verb, observation::Probed};

const LOSS: &str =
    "etcd is using a deleted db, so stopping etcd will destroy this copy of the data";

/// Refuses a `plan` that would destroy the db, or makes it keep a copy.
pub(super) fn guard_stop(
    seen: &Observation,
    request: &NodeRequest,
    plan: &mut Plan,
) -> Result<(), Refusal> {
    if !uses_deleted_db(seen) || !plan.actions.contains(&etcd_stop(seen)) {
        return Ok(());
    }

    if has_copy_on_other_member(seen) {
        plan.warnings.push(format!("{LOSS}. Another member is serving the same data"));
        return Ok(());
    }

    // `staged::judge` refuses these commands if their new data is older than the deleted db.
    let is_judged_later = matches!(request.verb, Verb::Restore | Verb::Recover) && !plan.is_resumed;
    if request.accepts_loss && !is_judged_later {
        plan.add_loss(LOSS.to_owned());
        return Ok(());
    }

    // A snapshot is safer than a copy that is finished after the stop, so it comes first.
    let can_save = seen.is_alone() && seen.local.status().is_some();
    let is_saved = seen.client.rescued_revision.is_some();
    let may_go_on = is_judged_later
        || !can_save
        || (plan.journal.is_some() && (is_saved || needs_deleted_file(seen)));
    if may_go_on && seen.has_deleted_db {
        let path = seen.settings.data_dir.join(format!("deleted-{}.db", seen.now));
        let note =
            format!("etcd is using a deleted db, which will be copied to {}", path.display());
        plan.notes.push(("note: ", note));
        plan.db_copy = Some(super::DbCopy { path, etcd_stop: etcd_stop(seen) });
        return Ok(());
    }
    if is_judged_later || (may_go_on && seen.client.rescued_revision >= seen.revision()) {
        return Ok(());
    }

    let others = if seen.is_alone() { "has a copy" } else { "is known to have a copy" };
    let message = format!(
        "{LOSS}, and no other member {others}. Save the data first, or add --accept-loss to discard it"
    );
    let next = match is_saved && can_save {
        true => Step::Run(request.sibling("doctor")),
        false => save_step(seen, request),
    };
    Err(Refusal { next: Some(next), ..Refusal::new(Guard::Loss, message) })
}

/// Whether the data must come from the deleted file, because etcd cannot send a snapshot of it.
///
/// Earlier releases of bbolt open the db again by its path for a snapshot, so etcd would send
/// nothing, or the pages of the file that has replaced it.
pub(super) fn needs_deleted_file(seen: &Observation) -> bool {
    const FIRST_TESTED_VERSION: [u32; 3] = [3, 6, 16];

    let details = seen.local.status().and_then(|local| local.details.as_ref());
    let numbers = details.into_iter().flat_map(|details| details.version.split('.'));
    seen.has_deleted_db && numbers.map_while(|it| it.parse::<u32>().ok()).lt(FIRST_TESTED_VERSION)
}

/// The command that saves the data of this node's running etcd.
pub(super) fn save_step(seen: &Observation, request: &NodeRequest) -> Step {
    if needs_deleted_file(seen) {
        return Step::Run(request.sibling("recover").switched("--apply"));
    }

    let mut line = format!("{} etcdsnap save {RESCUED}", seen.client.variables);
    line.extend(request.user.as_ref().map(|user| format!(" --user {}", shell::quote(user))));
    Step::Shell(line)
}

/// If etcd's process cannot be examined, a db that is nowhere to be found shows the same.
fn uses_deleted_db(seen: &Observation) -> bool {
    let is_missing = !seen.data.has_db
        && !seen.old_dirs.iter().any(|dir| dir.is_running)
        && !matches!(seen.files, Probed::Unknown(_));
    seen.has_deleted_db || (is_missing && seen.local.status().is_some())
}

fn etcd_stop(seen: &Observation) -> Action {
    seen.settings.layout.unit.clone().map_or(Action::StopContainers, Action::Hold)
}

/// The disk of a member that does not answer may be lost, so it does not count.
fn has_copy_on_other_member(seen: &Observation) -> bool {
    let Some(local) = seen.local.status().filter(|_| !seen.is_alone()) else { return false };
    seen.members_with_leader()
        .any(|(_, other)| other.is_with(local) && other.revision >= local.revision)
}
