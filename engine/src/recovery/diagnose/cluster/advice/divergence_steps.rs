//! The steps that are specific to members that have diverged. `replace_steps` has those that replace a member.

use std::path::{Path, PathBuf};

use super::{
    context::Gathered,
    etcdctl::Etcdctl,
    node_commands::Nodes,
    roster::Roster,
    step::Step,
    task::Task,
    words::{limit, listed, step},
};
use crate::{
    base::ids::MemberId,
    recovery::diagnose::Way,
    recovery::diagnose::cluster::comparison::{divergence::Divergence, facts::Facts},
};

/// The members to replace, or `None` if the inputs do not name each of them.
pub(super) fn wrong_members(
    gathered: &Gathered<'_>,
    divergence: &Divergence,
) -> Option<Vec<MemberId>> {
    let members = divergence.wrong().into_iter().map(|place| divergence.member(place));
    let mut members = Roster::new(gathered).sorted(members.collect::<Option<Vec<_>>>()?);
    members.dedup();
    let is_right = |id: &MemberId| {
        divergence.right().iter().any(|place| divergence.member(*place) == Some(*id))
    };
    if members.is_empty() || members.iter().any(is_right) {
        return None;
    }
    // A data dir may be that of a member which was replaced already.
    let conf = gathered.conf();
    members.retain(|id| conf.voters.contains(&id.0) || conf.learners.contains(&id.0));
    Some(members)
}

/// The names of `members`, for a sentence.
pub(super) fn names(gathered: &Gathered<'_>, members: &[MemberId]) -> String {
    let roster = Roster::new(gathered);
    listed(&Vec::from_iter(members.iter().map(|id| roster.display_name(*id))))
}

/// The data dir of a member.
fn dir_of<'g>(gathered: &Gathered<'g>, id: MemberId) -> Option<&'g Facts> {
    let dirs = gathered.facts.iter().filter(|one| !one.is_file && one.member == Some(id));
    dirs.max_by_key(|one| one.running)
}

/// Whether the inputs leave it possible that the member runs.
pub(super) fn may_run(gathered: &Gathered<'_>, id: MemberId) -> bool {
    dir_of(gathered, id).is_none_or(|one| one.running)
}

/// A name for the snapshot of a member. `doctor` recognises the member by it, and it replaces no input.
fn snapshot_name(gathered: &Gathered<'_>, id: MemberId) -> PathBuf {
    let name = Roster::new(gathered).name(id);
    let states = gathered.facts.iter().filter_map(|one| one.state.as_ref());
    let index = states.map(|state| state.applied.unwrap_or(state.contained)).max().unwrap_or(0);
    let mut path = PathBuf::from(format!("{name}-i{index}.db"));
    while gathered.facts.iter().any(|one| one.path.ends_with(&path)) {
        path.set_extension("new.db");
    }
    path
}

/// The step that takes a snapshot of a running member. `why` begins its explanation.
fn save_running(nodes: &Nodes<'_>, id: MemberId, why: &str, output: &Path) -> Step {
    let gathered = nodes.gathered;
    let urls = Roster::new(gathered).client_urls(&[id]).concat();
    let etcdctl = Etcdctl::new(nodes, urls.get(..1).unwrap_or_default());
    let save = (gathered.command)(&Task::SaveRunning { output: output.to_owned() });
    let ours = step(
        format!("{why}{}{}", etcdctl.to_export(), etcdctl.to_fill_in()),
        etcdctl.directed(&save),
    );
    // A node may have no etcdctl.
    if nodes.launch.is_some() {
        return ours;
    }
    let manual = etcdctl.line(&["snapshot", "save", &output.to_string_lossy()]);
    step(format!("{why}{}", etcdctl.to_fill_in()), manual).shortened([ours])
}

/// Saves the data of each wrong member that may run. That of a stopped member stays in its data dir, which a later step renames.
pub(super) fn save_wrong(nodes: &Nodes<'_>, wrong: &[MemberId]) -> Vec<Step> {
    let gathered = nodes.gathered;
    let save = |id: &MemberId| {
        let why = format!(
            "take a backup snapshot of {}. It may contain writes that succeeded only on this member",
            names(gathered, &[*id])
        );
        save_running(nodes, *id, &why, &snapshot_name(gathered, *id))
    };
    wrong.iter().filter(|id| may_run(gathered, **id)).map(save).collect()
}

/// Stops each wrong member that runs. This must come before another member starts.
pub(super) fn stop_wrong(nodes: &Nodes<'_>, wrong: &[MemberId]) -> Vec<Step> {
    let gathered = nodes.gathered;
    let stop = |id: &MemberId| {
        let why = format!(
            "stop etcd on the node of {}. If elected leader, this member could send its db to a lagging member",
            names(gathered, &[*id])
        );
        nodes.stop(&why, Roster::new(gathered).name(*id))
    };
    let runs = |id: &&MemberId| dir_of(gathered, **id).is_some_and(|one| one.running);
    wrong.iter().filter(runs).map(stop).collect()
}

/// Makes `steps` depend on the members that the snapshots are assumed to come from.
pub(super) fn limit_to_sources(
    gathered: &Gathered<'_>,
    divergence: &Divergence,
    steps: &mut [Step],
) {
    let source = |place: usize| {
        let member = names(gathered, &[divergence.member(place)?]);
        Some(format!("{} was taken from {member}", gathered.path(place)))
    };
    let mut conditions = Vec::from_iter(divergence.wrong().into_iter().filter_map(source));
    conditions.push("the other inputs come from different members".to_owned());
    let only_if = format!("only if the cluster still runs, {}", listed(&conditions));
    for run in steps.chunk_by_mut(|one, other| one.only_if == other.only_if) {
        if run.first().is_some_and(|first| first.only_if.is_none()) {
            limit(run, &only_if);
        }
    }
}

/// Takes a snapshot of each voter, and compares them. No step changes a member.
pub(super) fn save_each(nodes: &Nodes<'_>, divergence: &Divergence) -> Vec<Step> {
    let gathered = nodes.gathered;
    let voters = Roster::new(gathered).sorted(divergence.voters.iter().copied());
    let (mut steps, mut paths, mut wal_dirs) = (Vec::new(), Vec::new(), Vec::new());
    let mut has_new_input = false;
    for id in voters {
        let (shown, output) = (names(gathered, &[id]), snapshot_name(gathered, id));
        match dir_of(gathered, id) {
            None => {
                let why = format!(
                    "take a snapshot of {shown}. If the member is down, run `doctor` on a copy of its data dir instead"
                );
                steps.push(save_running(nodes, id, &why, &output));
                paths.push(output);
                has_new_input = true;
            }
            Some(one) => {
                let why = format!("take a snapshot of {shown} as a backup");
                if one.running {
                    steps.push(save_running(nodes, id, &why, &output));
                } else if one.usable().is_some() {
                    steps.push(step(why, (gathered.command)(&save_stopped(one, output))));
                }
                paths.push(one.path.clone());
                wal_dirs.extend(one.given_wal_dir.clone());
            }
        }
    }
    if has_new_input {
        let why = "compare all voters. If a quorum agrees, the output shows how to replace the other members";
        steps.push(step(why, (gathered.command)(&Task::Doctor { paths, wal_dirs })));
    }
    steps
}

fn save_stopped(one: &Facts, output: PathBuf) -> Task {
    // A save with the WAL refuses a db that differs from it.
    let way = match one.ways().first() {
        Some(way) if !one.differs_from_log() => way.clone(),
        _ => Way::NoWal,
    };
    let (input, wal_dir) = (one.path.clone(), one.given_wal_dir.clone());
    Task::Save { input, is_file: false, wal_dir, way, output }
}

/// Shows the keys that differ between the first two groups.
pub(super) fn diff(gathered: &Gathered<'_>, divergence: &Divergence) -> Option<Step> {
    let mut paths = divergence
        .contents
        .groups
        .iter()
        .filter_map(|group| gathered.facts.get(*group.first()?).map(|one| one.path.clone()));
    let task = Task::Diff(paths.next()?, paths.next()?);
    Some(step("list the keys that differ", (gathered.command)(&task)))
}

/// Shows whether all voters agree after the replacement.
pub(super) fn confirm(nodes: &Nodes<'_>, divergence: &Divergence) -> Step {
    let roster = Roster::new(nodes.gathered);
    let urls = roster.client_urls(&roster.sorted(divergence.voters.iter().copied()));
    let urls = Vec::from_iter(urls.iter().filter_map(|urls| urls.first().cloned()));
    let etcdctl = Etcdctl::new(nodes, &urls);
    let why = format!(
        "check that members with the same raftAppliedIndex have the same revision. A diverged member passes a health check{}",
        etcdctl.to_fill_in()
    );
    step(why, etcdctl.status())
}
