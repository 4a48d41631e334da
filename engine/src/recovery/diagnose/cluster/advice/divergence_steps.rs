//! The steps that are specific to members that have diverged. `replace_steps` has those that replace a member.

use std::path::{Path, PathBuf};

use super::{
    context::Gathered,
    etcdctl::Etcdctl,
    node_commands::Nodes,
    roster::Roster,
    step::Step,
    task::Task,
    words::{listed, set_condition, step},
};
use crate::{
    base::ids::MemberId,
    recovery::diagnose::Way,
    recovery::diagnose::cluster::comparison::{divergence::Divergence, facts::Facts},
};

/// Returns the current members whose data has diverged and which must be replaced. `None` means that they cannot be
/// identified: no input is known to be wrong, a wrong input's member is unknown, or one member has both a right and a wrong
/// input.
pub(super) fn wrong_members(
    gathered: &Gathered<'_>,
    divergence: &Divergence,
) -> Option<Vec<MemberId>> {
    let members = divergence.wrong().into_iter().map(|input_index| divergence.member(input_index));
    let mut members = Roster::new(gathered).sorted(members.collect::<Option<Vec<_>>>()?);
    members.dedup();
    let is_right = |id: &MemberId| {
        divergence.right().iter().any(|input_index| divergence.member(*input_index) == Some(*id))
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

/// Returns the data dir of the member `id` among the inputs, if any. A dir that a running etcd uses is preferred to a copy.
fn dir_of<'g>(gathered: &Gathered<'g>, id: MemberId) -> Option<&'g Facts> {
    let dirs = gathered.facts.iter().filter(|input| !input.is_file && input.member == Some(id));
    dirs.max_by_key(|input| input.running)
}

/// Returns whether the member `id` may be running: its data dir is in use, or is not among the inputs.
pub(super) fn may_run(gathered: &Gathered<'_>, id: MemberId) -> bool {
    dir_of(gathered, id).is_none_or(|one| one.running)
}

/// Returns a file name for a backup of the member `id`, made of its name and the highest raft index of any input. A later
/// `doctor` run recognizes the member by this name. It differs from the names of all inputs, so none is overwritten.
fn snapshot_name(gathered: &Gathered<'_>, id: MemberId) -> PathBuf {
    let name = Roster::new(gathered).name(id);
    let states = gathered.facts.iter().filter_map(|one| one.state.as_ref());
    // A snapshot file has no `applied` index. `contained` is the index of the last raft entry in its db.
    let index = states.map(|state| state.applied.unwrap_or(state.contained)).max().unwrap_or(0);
    let mut path = PathBuf::from(format!("{name}-i{index}.db"));
    while gathered.facts.iter().any(|one| one.path.ends_with(&path)) {
        path.set_extension("new.db");
    }
    path
}

/// Returns the step that saves a snapshot of the running member `id` to `output`. `why` begins its explanation. The step
/// uses etcdsnap if the node's settings (`launch`) are known. Otherwise it uses etcdctl, and attaches the etcdsnap command
/// for the short version of the advice.
fn save_running(nodes: &Nodes<'_>, id: MemberId, why: &str, output: &Path) -> Step {
    let gathered = nodes.gathered;
    let urls = Roster::new(gathered).client_urls(&[id]).concat();
    let etcdctl = Etcdctl::new(nodes, urls.get(..1).unwrap_or_default());
    let save = (gathered.command)(&Task::SaveRunning { output: output.to_owned() });
    let etcdsnap_step = step(
        format!("{why}{}{}", etcdctl.certificate_hint(), etcdctl.password_hint()),
        etcdctl.with_environment(&save),
    );
    // A node may have no etcdctl.
    if nodes.launch.is_some() {
        return etcdsnap_step;
    }
    let manual = etcdctl.line(&["snapshot", "save", &output.to_string_lossy()]);
    step(format!("{why}{}", etcdctl.password_hint()), manual).with_short_form([etcdsnap_step])
}

/// Returns a backup step for each of the diverged members `wrong` that may be running. A stopped member needs none, because
/// a later step only renames its data dir.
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

/// Returns a step to stop each of the diverged members `wrong` that is known to be running. These steps must precede the
/// start of any other member, which could otherwise receive the wrong data.
pub(super) fn stop_wrong(nodes: &Nodes<'_>, wrong: &[MemberId]) -> Vec<Step> {
    let gathered = nodes.gathered;
    let stop = |id: &MemberId| {
        let why = format!(
            "stop {} on its node. If this member is elected leader, it could send its db to a lagging member",
            names(gathered, &[*id])
        );
        nodes.stop(&why, Roster::new(gathered).name(*id))
    };
    let runs = |id: &&MemberId| dir_of(gathered, **id).is_some_and(|one| one.running);
    wrong.iter().filter(runs).map(stop).collect()
}

/// Adds a condition to those `steps` that have none: each wrong input must really come from the member that it is
/// attributed to. A backup file does not record its member, and a wrong guess would have the user replace a healthy one.
pub(super) fn limit_to_sources(
    gathered: &Gathered<'_>,
    divergence: &Divergence,
    steps: &mut [Step],
) {
    let source = |input_index: usize| {
        let member = names(gathered, &[divergence.member(input_index)?]);
        Some(format!("{} was taken from {member}", gathered.path(input_index)))
    };
    let mut conditions = Vec::from_iter(divergence.wrong().into_iter().filter_map(source));
    conditions.push("the other inputs come from different members".to_owned());
    let only_if = format!("only if the cluster still runs, {}", listed(&conditions));
    for run in steps.chunk_by_mut(|one, other| one.only_if == other.only_if) {
        if run.first().is_some_and(|first| first.only_if.is_none()) {
            set_condition(run, &only_if);
        }
    }
}

/// Returns the steps that back up each voter of a diverged cluster, without changing any member. A stopped voter with an
/// unusable db is skipped. If some voters have no data dir among the inputs, a last step repeats the diagnosis with their
/// new snapshots.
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
                    "take a snapshot of {shown}. If the member is down, pass a copy of its data dir to `doctor` instead"
                );
                steps.push(save_running(nodes, id, &why, &output));
                paths.push(output);
                has_new_input = true;
            }
            Some(data_dir) => {
                let why = format!("take a snapshot of {shown} as a backup");
                if data_dir.running {
                    steps.push(save_running(nodes, id, &why, &output));
                } else if data_dir.usable().is_some() {
                    steps.push(step(why, (gathered.command)(&save_stopped(data_dir, output))));
                }
                paths.push(data_dir.path.clone());
                wal_dirs.extend(data_dir.given_wal_dir.clone());
            }
        }
    }
    if has_new_input {
        let why = "compare the data of all voters. If a quorum has the same data, the output shows how to replace the other members";
        steps.push(step(why, (gathered.command)(&Task::Doctor { paths, wal_dirs })));
    }
    steps
}

/// Returns the task that saves a stopped member's `data_dir` as the snapshot `output`, by the best recovery method that its
/// diagnosis found. If there is none, or the db contradicts the WAL, the db is saved alone.
fn save_stopped(data_dir: &Facts, output: PathBuf) -> Task {
    // A save with the WAL refuses a db that differs from it.
    let way = match data_dir.ways().first() {
        Some(way) if !data_dir.differs_from_log() => way.clone(),
        _ => Way::NoWal,
    };
    let (input, wal_dir) = (data_dir.path.clone(), data_dir.given_wal_dir.clone());
    Task::Save { input, is_file: false, wal_dir, way, output }
}

/// Returns the step that lists the keys on which diverged members differ. Inputs with equal data form a group, and the step
/// compares one input from each of the first two groups. Returns `None` if there are fewer than two.
pub(super) fn diff(gathered: &Gathered<'_>, divergence: &Divergence) -> Option<Step> {
    let mut paths = divergence
        .contents
        .groups
        .iter()
        .filter_map(|group| gathered.facts.get(*group.first()?).map(|one| one.path.clone()));
    let task = Task::Diff(paths.next()?, paths.next()?);
    Some(step("list the keys that differ", (gathered.command)(&task)))
}

/// Returns the step with which the user checks that all voters agree after the diverged members were replaced.
pub(super) fn confirm(nodes: &Nodes<'_>, divergence: &Divergence) -> Step {
    let roster = Roster::new(nodes.gathered);
    let urls = roster.client_urls(&roster.sorted(divergence.voters.iter().copied()));
    let urls = Vec::from_iter(urls.iter().filter_map(|urls| urls.first().cloned()));
    let etcdctl = Etcdctl::new(nodes, &urls);
    let why = format!(
        "check that members with the same raftAppliedIndex have the same revision. A diverged member passes a health check{}",
        etcdctl.password_hint()
    );
    step(why, etcdctl.status())
}
