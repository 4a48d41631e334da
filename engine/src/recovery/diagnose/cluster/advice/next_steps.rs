//! The commands to run next, with explanations.

use std::path::{Path, PathBuf};

use super::{
    context::Gathered,
    corrupt_alarm_steps, divergence_steps,
    etcdctl::Etcdctl,
    loss_findings::named,
    new_cluster_steps::{OldCluster, base, recover, salvage, task},
    node_commands::Nodes,
    nospace_steps::free_space,
    rejoin_steps::RemainingCluster,
    replace_steps::{IntactMembers, replace, start},
    step::Step,
    task::Task,
    wal_dir_steps::find_logs,
    words::{QUORUM_IS_LOST, fall_back, listed, set_condition, step, with_replacements},
};
use crate::{
    base::{
        finding::{Code, Severity},
        ids::MemberId,
        shell,
    },
    input::member::StrayKind,
    input::replay::restored::Unsure,
    keyspace::schema::members::Member,
    recovery::diagnose::cluster::{
        choice::final_checks::{BUMP, Checked, Obstacle},
        comparison::{
            divergence::{Divergence, Evidence},
            examined::data_dir_of_db,
            facts::{Facts, LogFacts},
            given::Given,
            survey::{Kinship, Quorum, Standing},
        },
    },
    recovery::diagnose::{Verdict, Way},
    recovery::ledger::{Origin, Part},
};

/// The steps, the least expensive first.
#[derive(Default)]
pub(super) struct Next {
    pub steps: Vec<Step>,
    /// The first actions, each in a few words.
    pub outline: Vec<String>,
}

impl Next {
    /// Runs `add`, which appends steps and returns a few words for each action. These become the `outline` only if
    /// there is none yet and a step exists, because the outline tells the user what to do first.
    fn add<A: IntoIterator<Item: Into<String>>>(&mut self, add: impl FnOnce(&mut Vec<Step>) -> A) {
        let actions = add(&mut self.steps);
        if self.outline.is_empty() && !self.steps.is_empty() {
            self.outline.extend(actions.into_iter().map(Into::<String>::into));
        }
    }

    /// Appends `steps`, which `action` summarizes in a few words.
    fn extend(&mut self, action: &str, steps: impl IntoIterator<Item = Step>) {
        self.extend_with_outline(&[action], steps);
    }

    /// Appends `steps`, which the phrases in `outline` summarize. An earlier summary takes precedence.
    fn extend_with_outline(&mut self, outline: &[&str], steps: impl IntoIterator<Item = Step>) {
        self.add(|all| {
            all.extend(steps);
            outline.iter().copied()
        });
    }

    /// Adds the steps that bring members back into a cluster that may still run. Returns whether there are any.
    fn add_rejoin(&mut self, remaining_cluster: &RemainingCluster<'_>) -> bool {
        let count = self.steps.len();
        self.add(|steps| remaining_cluster.add_minority_rejoin_steps(steps).unwrap_or_default());
        self.steps.len() > count
    }
}

/// Returns the steps that the user should take, in order. Steps that correct the inputs or concern running members come
/// before any recovery. If the inputs are from several clusters or timelines, the user is asked to check each separately
/// instead of recovering. `wal_members` are the members recorded in the WALs, which the dbs may not list.
pub(super) fn next(
    gathered: &Gathered<'_>,
    checked: &Checked,
    given: &Given,
    wal_members: &[Member],
) -> Next {
    let nodes = Nodes::new(gathered, given.launch.as_ref());
    let remaining_cluster = RemainingCluster::new(&nodes, wal_members);
    let mut next = Next::default();
    let input_indexes: Vec<usize> = (0..gathered.facts.len()).collect();
    next.extend(
        "check the data dir found under the specified directory",
        nested_data_dir_step(gathered, given),
    );
    if matches!(checked.obstacle, Some(Obstacle::Unread(_))) && next.steps.is_empty() {
        let why = "correct each unreadable path. Omit a path only if its data is lost for good. An unreadable path may contain writes \
            that exist nowhere else, so etcdsnap does not suggest a new cluster yet";
        next.extend(
            "correct the paths and check again",
            [step(why, doctor_command(gathered, &input_indexes))],
        );
    }
    next.extend("stop the process that has locked the db", db_lock_step(gathered));
    next.extend("compare the data dirs of all voters", corrupt_alarm_steps::compare_all(gathered));
    if should_clear_nospace_first(gathered, checked) {
        let mut steps = Vec::new();
        remaining_cluster.free_space(&mut steps);
        next.extend_with_outline(&["compact and defragment", "disarm the NOSPACE alarm"], steps);
    }
    // A member that has diverged passes a health check, and the snapshot of one member is not enough.
    if checked.divergence.is_none() {
        next.add(|steps| Some(add_running_member_steps(&nodes, steps)));
    }
    next.add(|steps| {
        let paths = given.paths(gathered.facts);
        let named = gathered.facts.iter().filter(|one| paths.iter().any(|it| it.path == one.path));
        named.for_each(|one| add_ignored_file_steps(gathered, given, one, steps));
        Some("check the extra files in the data dir, which etcd ignores")
    });
    next.extend(
        "check the other timeline of the continuous archive",
        earlier_timeline_steps(gathered, checked),
    );
    if gathered.facts.iter().any(|one| one.is_file && data_dir_of_db(&one.path).is_some()) {
        let why = "check the whole data dir instead, because its WAL may contain later writes than its db";
        let doctor = doctor_task_with_replacements(gathered, given, |one| {
            data_dir_of_db(&one.path).filter(|_| one.is_file)
        });
        next.extend("check the whole data dir", [step(why, (gathered.command)(&doctor))]);
    }
    match &gathered.survey.kinship {
        Kinship::Clusters(clusters) => {
            let why = |id: String| {
                format!("check the members of cluster {id} separately, ignoring the other inputs")
            };
            // A member without its db needs the backup that fits it.
            let with_backups = |members: &[usize]| {
                let own = checked.choices.iter().find(|it| members.contains(&it.place));
                let is_backup = |input_index: &&usize| {
                    !members.contains(input_index)
                        && gathered.facts.get(**input_index).is_some_and(|it| it.is_file)
                };
                let backups = own.into_iter().flat_map(|it| &it.places).filter(is_backup);
                Vec::from_iter(members.iter().chain(backups).copied())
            };
            let cluster_steps = clusters.iter().map(|(id, places)| {
                step(why(id.to_string()), doctor_command(gathered, &with_backups(places)))
            });
            next.extend("check each cluster alone", cluster_steps);
        }
        Kinship::Histories { groups, .. } => {
            let why = |group: &[usize]| {
                format!(
                    "check {} alone if you want to continue that timeline. Keep copies of the other inputs",
                    gathered.paths(group)
                )
            };
            let is_covered_by_choice = |group: &&Vec<usize>| {
                checked
                    .choices
                    .iter()
                    .any(|it| group.iter().all(|input_index| it.places.contains(input_index)))
            };
            let others = groups
                .iter()
                .filter(|group| !is_covered_by_choice(group))
                .map(|group| step(why(group), doctor_command(gathered, group)));
            next.extend(
                "choose a timeline and check it alone",
                candidate_state_steps(gathered, checked).into_iter().chain(others),
            );
        }
        Kinship::One => {
            add_single_timeline_steps(&nodes, (checked, given), &remaining_cluster, &mut next);
        }
    }
    next
}

/// Adds the recovery steps for inputs from one cluster and one timeline, meaning that their raft histories have not forked.
/// If the voters with correct data form a quorum, the steps start them and replace the others, which keeps the cluster.
/// Otherwise they save the data of diverged members, or rejoin a cluster that may still be running. A new cluster and
/// salvage come last, and no new cluster is proposed while a member runs.
fn add_single_timeline_steps(
    nodes: &Nodes<'_>,
    (checked, given): (&Checked, &Given),
    remaining_cluster: &RemainingCluster<'_>,
    next: &mut Next,
) {
    let gathered = nodes.gathered;
    let chosen = gathered.chosen();
    let divergence = checked.divergence.as_ref();
    let diverged_members =
        divergence.and_then(|found| divergence_steps::wrong_members(gathered, found));
    let quorum = working_quorum(gathered, divergence, diverged_members.as_deref());
    let diverged_members = diverged_members.unwrap_or_default();
    let majority = quorum
        .as_ref()
        .map(|quorum| (quorum, IntactMembers::new(gathered, quorum, &diverged_members)));
    let majority = majority.filter(|(quorum, good)| good.is_majority(quorum));
    let first_step = next.steps.len();
    let mut may_rejoin = false;
    if let Some((quorum, good)) = &majority {
        let wrong_names = divergence_steps::names(gathered, &diverged_members);
        let what = format!("save the data of {wrong_names}");
        next.extend(&what, divergence_steps::save_wrong(nodes, &diverged_members));
        if good.has_stopped(gathered) {
            next.steps.extend(divergence_steps::stop_wrong(nodes, &diverged_members));
        }
        next.add(|steps| start(nodes, checked, (quorum, good), steps).unwrap_or_default());
        let urls = good.client_urls(gathered);
        let is_corrupt = corrupt_alarm_steps::is_raised(gathered);
        if !should_clear_nospace_first(gathered, checked) && !is_corrupt {
            free_space(nodes, &urls, &mut next.steps);
        }
        replace(nodes, quorum, good, &mut next.steps);
        if is_corrupt {
            next.steps.extend(corrupt_alarm_steps::disarm(
                gathered,
                &Etcdctl::new(nodes, &urls.concat()),
            ));
            // That alarm refuses a compaction too.
            free_space(nodes, &urls, &mut next.steps);
        }
        if let Some(divergence) = divergence.filter(|_| !diverged_members.is_empty()) {
            if diverged_members.iter().any(|id| divergence_steps::may_run(gathered, *id)) {
                next.steps.push(divergence_steps::confirm(nodes, divergence));
            }
            if divergence.has_snapshots() {
                let steps = next.steps.get_mut(first_step..).unwrap_or_default();
                divergence_steps::limit_to_sources(gathered, divergence, steps);
            }
            let keep = if next.outline.is_empty() { ", and keep the old data" } else { "" };
            next.outline.push(format!("replace {wrong_names}{keep}"));
        }
        let removed = remaining_cluster.add_removed_member_steps(&urls.concat(), &mut next.steps);
        if !next.outline.is_empty() && !removed.is_empty() {
            next.outline.push(format!("add {} again", listed(&removed)));
        }
    } else if let Some(divergence) = divergence.filter(|found| needs_snapshots(gathered, found)) {
        add_save_and_compare_steps(nodes, divergence, next);
        if divergence.evidence() == Evidence::Wal {
            may_rejoin = next.add_rejoin(remaining_cluster);
        }
    } else {
        next.extend("find the missing WALs", find_logs(gathered));
        may_rejoin = next.add_rejoin(remaining_cluster);
    }
    if let Some(Obstacle::Unsure(_, unsure)) = checked.obstacle {
        next.extend(
            "pass the backup and the revision bump that were used to restore the cluster",
            [restore_source_step(gathered, given, unsure)],
        );
    }
    match chosen {
        None if divergence.is_some_and(|found| needs_snapshots(gathered, found)) => {
            let mut steps = candidate_state_steps(gathered, checked);
            set_condition(&mut steps, "only if no quorum agrees and you know which data to keep");
            next.steps.extend(steps);
        }
        None => next.add(|steps| Some(add_steps_without_chosen_input(gathered, checked, steps))),
        Some(_) if gathered.has_running_member() => {
            let all: Vec<usize> = (0..gathered.facts.len()).collect();
            let check = step("check the files again", doctor_command(gathered, &all));
            let mut again = [check.after(["stop etcd on every node"])];
            let only_if = match (divergence, &majority) {
                (Some(_), None) => "only if no quorum agrees and you need a new cluster",
                _ => "only if the running members have no leader",
            };
            set_condition(&mut again, only_if);
            next.steps.extend(again);
        }
        Some(chosen) => {
            let old_cluster = match (majority.is_some(), may_rejoin) {
                (true, _) => OldCluster::CanStart,
                (false, true) => OldCluster::MayBeRunning,
                (false, false) => OldCluster::Unavailable,
            };
            next.add(|steps| recover(nodes, (checked, given), chosen, old_cluster, steps));
        }
    }
    let mut salvage = salvage(gathered, checked, given);
    if may_rejoin {
        fall_back(salvage.as_mut_slice(), QUORUM_IS_LOST);
    }
    next.extend("find more copies of the data, or save what is still readable", salvage);
}

/// Returns the advice for a user who examined one data dir whose node is unknown, such as a copy. It is the `manual` steps,
/// each replaced by its shorter `for_copy` version if it has one. For one stopped, intact voter of two, it may first ask
/// for the other data dir, because the two together may need no new cluster.
pub(super) fn for_copy(gathered: &Gathered<'_>, manual: &[Step]) -> Vec<Step> {
    let mut steps = with_replacements(manual, |step| step.for_copy.as_deref());
    // Neither of two voters has quorum alone. If this one has all its data, the two may start again without a new cluster.
    let needs_other_voter = gathered.survey.quorum.as_ref().is_some_and(|quorum| {
        quorum.conf.voters.len() == 2 && quorum.here.len() == 1 && quorum.intact.len() == 1
    });
    let has_wal_dir = gathered.facts.iter().any(|one| one.given_wal_dir.is_some());
    let has_only_conditional_steps = steps.iter().all(|step| step.only_if.is_some());
    if needs_other_voter
        && !gathered.has_running_member()
        && !has_wal_dir
        && has_only_conditional_steps
    {
        fall_back(&mut steps, "the other voter is lost for good");
        let why = "check both voters together, because the cluster needs both for quorum. Replace OTHER with a copy of the other \
            voter's data dir";
        steps.insert(0, step(why, doctor_command_with_file(gathered, Path::new("OTHER"))));
    }
    steps
}

/// Returns the voters with which the existing cluster may continue, or `None` if the inputs do not show that it can.
/// `diverged_members` are those with wrong data, if they are identified. The caller must still check that a quorum
/// remains without them.
fn working_quorum(
    gathered: &Gathered<'_>,
    divergence: Option<&Divergence>,
    diverged_members: Option<&[MemberId]>,
) -> Option<Quorum> {
    let quorum_of_data_dirs = || {
        let has_chosen_dir = gathered.chosen().is_some_and(|chosen| !chosen.is_file);
        gathered.survey.quorum.clone().filter(|quorum| quorum.majority && has_chosen_dir)
    };
    let Some(divergence) = divergence else { return quorum_of_data_dirs() };
    match (divergence.evidence(), diverged_members) {
        // A quorum agrees on the data, and the cluster may still run. Voters whose data dir is not an input (not `here`)
        // count as intact, because nothing suggests that they are lost.
        (Evidence::Quorum(_), Some(_))
            if gathered.has_running_member() || divergence.has_snapshots() =>
        {
            let mut quorum = gathered.survey.quorum.clone().unwrap_or_default();
            quorum.conf = gathered.conf();
            let absent_voters = divergence.voters.iter().filter(|id| !quorum.here.contains(id));
            quorum.intact.extend(absent_voters);
            Some(quorum)
        }
        // Nothing shows which data is correct.
        (Evidence::Missing, _) => None,
        // Otherwise, snapshot files do not show which voters to keep, nor does a running cluster whose wrong members are
        // unknown.
        _ if divergence.has_snapshots()
            || (gathered.has_running_member() && diverged_members.is_none()) =>
        {
            None
        }
        _ => quorum_of_data_dirs(),
    }
}

/// Returns whether to advise a snapshot of each member, when members differ and no quorum can replace the wrong ones. That
/// is needless only if the differing inputs are data dirs and not snapshot files, no member runs, one input was chosen for
/// recovery, and all have the same keys at the same revisions. Then only stored values are damaged, which the WAL repairs.
fn needs_snapshots(gathered: &Gathered<'_>, divergence: &Divergence) -> bool {
    let is_repaired = gathered.survey.chosen.is_some() && divergence.differs_only_in_values();
    gathered.has_running_member() || divergence.has_snapshots() || !is_repaired
}

/// Adds the steps that take a snapshot of each member and compare the data. They apply when members have diverged and
/// the inputs do not show which member to replace.
fn add_save_and_compare_steps(nodes: &Nodes<'_>, divergence: &Divergence, next: &mut Next) {
    let gathered = nodes.gathered;
    let diff = divergence_steps::diff(gathered, divergence);
    let saves = divergence_steps::save_each(nodes, divergence);
    match divergence.evidence() {
        Evidence::Quorum(_) if divergence.has_snapshots() => {
            let wrong = gathered.paths(&divergence.wrong());
            let find = format!("take a snapshot of each member to find the source of {wrong}");
            next.extend_with_outline(&[find.as_str(), "replace that member"], saves);
        }
        _ if divergence.has_snapshots() => {
            let outline = ["see which keys differ", "take a snapshot of each member"];
            next.extend_with_outline(&outline, diff.into_iter().chain(saves));
        }
        _ => {
            let outline = ["take a snapshot of each member", "compare them"];
            next.extend_with_outline(&outline, saves.into_iter().chain(diff));
        }
    }
}

/// Returns the step that asks for the backup and the revision bump of an earlier restore, without which the WAL written
/// since then cannot be replayed. If `unsure` says that the WAL does not match the given backups, a placeholder
/// replaces them in the command.
fn restore_source_step(gathered: &Gathered<'_>, given: &Given, unsure: Unsure) -> Step {
    let mut task = task(gathered, given, Some(None), "recovered", BUMP);
    let mut first =
        "recover with the backup that the cluster was restored from, and omit all other backups"
            .to_owned();
    if let (Unsure::Doubts(_) | Unsure::Contradicted(_), Task::Recover { paths, .. }) =
        (unsure, &mut task)
    {
        let backups = paths.extract_if(.., |path| {
            gathered.facts.iter().any(|one| one.is_file && one.path == *path)
        });
        let backups = listed(&Vec::from_iter(backups.map(|path| path.display().to_string())));
        paths.push("BACKUP".into());
        first = format!(
            "recover with the right backup, because the WAL does not match {backups}. Replace BACKUP with the files that the cluster \
             was restored or recovered from"
        );
    }
    let why = format!(
        "{first}. Replace N with the restore's revision bump, or 0 if there was none. The restore command may still be in \
         the node's shell history"
    );
    step(why, (gathered.command)(&task))
}

/// Returns whether the steps that clear a NOSPACE alarm (compact, defragment, disarm) belong before the recovery steps.
/// It does not test whether that alarm is active.
///
/// Those steps need a running member. They must wait if members have diverged, since compaction discards the revisions
/// to compare, or if a CORRUPT alarm is active, since etcd then refuses to compact. They also wait if a later step
/// starts stopped members, because each of those must be defragmented too.
fn should_clear_nospace_first(gathered: &Gathered<'_>, checked: &Checked) -> bool {
    let has_majority = gathered.survey.quorum.as_ref().is_some_and(|quorum| quorum.majority);
    let is_stopped_and_startable = |input: &Facts| input.starts.is_some() && !input.running;
    let will_start_members = has_majority && gathered.facts.iter().any(is_stopped_and_startable);
    gathered.has_running_member()
        && checked.divergence.is_none()
        && !corrupt_alarm_steps::is_raised(gathered)
        && !will_start_members
}

/// Returns the step that finds the process with a lock on a db, or `None` if no input has such a finding.
fn db_lock_step(gathered: &Gathered<'_>) -> Option<Step> {
    gathered.facts.iter().find(|one| one.has(Code::DbLocked))?;
    let why = "stop the process that has locked the db, unless it is about to finish. etcd cannot open the db until then. This \
        command lists all locks with their processes";
    Some(step(why, "lslocks -u"))
}

/// Returns the `doctor` command line for the inputs at `input_indexes`, with the WAL directories passed for them.
fn doctor_command(gathered: &Gathered<'_>, input_indexes: &[usize]) -> String {
    let facts: Vec<&Facts> =
        input_indexes.iter().filter_map(|index| gathered.facts.get(*index)).collect();
    let paths = facts.iter().map(|one| one.path.clone()).collect();
    let wal_dirs = facts.iter().filter_map(|one| one.given_wal_dir.clone()).collect();
    (gathered.command)(&Task::Doctor { paths, wal_dirs })
}

/// Returns the `doctor` command line for all inputs and the additional `file`.
fn doctor_command_with_file(gathered: &Gathered<'_>, file: &Path) -> String {
    let given = gathered.facts.iter().map(|one| one.path.as_path());
    let paths = given.chain([file]).map(Path::to_path_buf).collect();
    let wal_dirs = gathered.facts.iter().filter_map(|one| one.given_wal_dir.clone()).collect();
    (gathered.command)(&Task::Doctor { paths, wal_dirs })
}

/// Returns a `doctor` task for the paths that the user passed. Where `replacement` returns a path for an input, that
/// path is used instead.
fn doctor_task_with_replacements(
    gathered: &Gathered<'_>,
    given: &Given,
    replacement: impl Fn(&Facts) -> Option<PathBuf>,
) -> Task {
    let path = |path: PathBuf| {
        gathered.facts.iter().find(|one| one.path == path).and_then(&replacement).unwrap_or(path)
    };
    let paths = given.paths(gathered.facts).into_iter().map(|it| path(it.path)).collect();
    Task::Doctor {
        paths,
        wal_dirs: gathered.facts.iter().filter_map(|one| one.given_wal_dir.clone()).collect(),
    }
}

/// Returns the step that repeats the check on the data dir inside an input, or `None` if no input merely contains a
/// data dir.
fn nested_data_dir_step(gathered: &Gathered<'_>, given: &Given) -> Option<Step> {
    gathered.facts.iter().find(|one| one.inside.is_some())?;
    let doctor = doctor_task_with_replacements(gathered, given, |one| one.inside.clone());
    let why = "check the data dir inside the specified path. The path itself is not a data dir";
    Some(step(why, (gathered.command)(&doctor)))
}

/// Adds steps that check the dbs, member directories and WAL segments found with `input` where etcd does not read them.
/// They precede a recovery, because such files may hold acknowledged writes. A file is skipped if it is an input
/// already, or if other data reaches as far. A WAL segment is moved back only in a copy of its directory, so the
/// original stays unchanged.
fn add_ignored_file_steps(
    gathered: &Gathered<'_>,
    given: &Given,
    input: &Facts,
    steps: &mut Vec<Step>,
) {
    let doctor = |path: PathBuf, wal_dir: Option<PathBuf>| {
        let mut task = doctor_task_with_replacements(gathered, given, |it| {
            (it.path == input.path).then(|| path.clone())
        });
        if let (Task::Doctor { wal_dirs, .. }, Some(own)) = (&mut task, wal_dir) {
            let dirs = gathered.facts.iter().filter(|it| {
                it.path == input.path
                    || given
                        .paths(gathered.facts)
                        .iter()
                        .any(|given| given.path == it.path && it.path.is_dir())
            });
            *wal_dirs = dirs
                .filter_map(|it| {
                    if it.path == input.path { Some(own.clone()) } else { it.wal_dir.clone() }
                })
                .collect();
        }
        (gathered.command)(&task)
    };
    for stray in &input.strays {
        let shown = stray.path.display();
        let reaches_db_revision = |(other, standing): (&Facts, &Standing)| {
            let state = other.usable().filter(|_| standing.discount.is_none());
            matches!((stray.kind, state), (StrayKind::Db(has), Some(state)) if state.revision >= has)
        };
        // The choice of a backup has weighed the others in its folder.
        let was_compared_with_backup = |taken: &Facts| {
            matches!(stray.kind, StrayKind::Db(_))
                && taken.has(Code::BackupChosen)
                && taken.path.parent() == stray.path.parent()
        };
        let is_given = gathered
            .facts
            .iter()
            .any(|other| other.path == stray.path || was_compared_with_backup(other));
        let has_newer_ignored_db = input.strays.iter().any(|it| matches!((stray.kind, it.kind), (StrayKind::Db(own), StrayKind::Db(other)) if own < other));
        if is_given
            || has_newer_ignored_db
            || gathered.facts.iter().zip(&gathered.survey.standings).any(reaches_db_revision)
        {
            continue;
        }
        let StrayKind::Log { name, lacking } = stray.kind else {
            let because = format!("it contains data missing from {}", input.path.display());
            steps.push(match stray.kind {
                // It may continue the history of the dirs.
                StrayKind::Db(_) => step(
                    format!("check {shown} too, because {because}"),
                    doctor_command_with_file(gathered, &stray.path),
                ),
                _ => step(
                    format!(
                        "check {shown} instead, because {because}. This command ignores the member's current files"
                    ),
                    doctor(
                        stray.path.clone(),
                        input.given_wal_dir.as_ref().map(|_| stray.path.join("wal")),
                    ),
                ),
            });
            continue;
        };
        let last = lacking.map_or(0, |(_, last)| last);
        let reaches_segment_end = |(other, standing): (&Facts, &Standing)| {
            let log = other.log.as_ref().filter(|_| standing.discount.is_none());
            other.member != input.member && log.is_some_and(|log| log.last().index >= last)
        };
        if gathered.facts.iter().zip(&gathered.survey.standings).any(reaches_segment_end) {
            continue;
        }
        let folder = stray.path.parent().filter(|dir| Some(*dir) != input.wal_dir.as_deref());
        if let Some(folder) =
            folder.filter(|_| name.is_some_and(|it| stray.path.ends_with(it.to_string())))
        {
            let why = format!(
                "check the WAL in {}, because it contains entries missing from the member's WAL",
                folder.display()
            );
            let check = step(why, doctor(input.path.clone(), Some(folder.to_owned())));
            steps.extend(Some(check).filter(|it| !steps.contains(it)));
            continue;
        }
        // The log is in the data dir, or in a directory of its own.
        let mut dirs = [input.given_wal_dir.as_ref(), Some(&input.path)].into_iter().flatten();
        let within = dirs.find_map(|dir| Some((dir, stray.path.strip_prefix(dir).ok()?)));
        // The files of an archive cannot be moved.
        let within = within.filter(|(dir, _)| dir.is_dir());
        let (Some(name), Some((dir, inside))) = (name, within) else { continue };
        let Some(Ok(wal_dir)) = input.wal_dir.as_ref().map(|it| it.strip_prefix(dir)) else {
            continue;
        };
        let mut copy = dir.clone().into_os_string();
        copy.push(".whole");
        let copy = PathBuf::from(copy);
        let found = copy.join(inside);
        let shell_operands =
            |paths: [&Path; 2]| shell::line(paths.map(|word| shell::operand(word).into_owned()));
        steps.push(step(
            format!(
                "put {shown} back in the WAL dir, working on a copy of {}. This file contains writes missing from the member's WAL",
                dir.display()
            ),
            format!(
                "cp -r {} && mv {}",
                shell_operands([dir, &copy]),
                shell_operands([&found, &copy.join(wal_dir).join(name.to_string())]),
            ),
        ));
        let is_separate_wal_dir = dir != &input.path;
        let path = if is_separate_wal_dir { input.path.clone() } else { copy.clone() };
        let why = "check the copy. If it contains more writes, use it for the recovery";
        steps.push(step(why, doctor(path, is_separate_wal_dir.then_some(copy))));
    }
}

/// Adds a health check if several running members form a quorum, and steps that take snapshots: of one member with a
/// quorum, of each without. Returns a summary of the first step. A running etcd writes to its files, so the state read
/// from them may be out of date.
fn add_running_member_steps(nodes: &Nodes<'_>, steps: &mut Vec<Step>) -> &'static str {
    let gathered = nodes.gathered;
    let mut running: Vec<&Facts> = gathered.facts.iter().filter(|one| one.running).collect();
    // What etcd has founded on a wiped dir is not worth a snapshot if another path may have the data.
    let is_blank = |one: &Facts| {
        let mut warnings = one.findings().iter().filter(|it| it.severity == Severity::Warning);
        warnings.any(|it| it.code == Code::NewlyFounded)
            || one.state.as_ref().is_some_and(|it| it.revision <= 1)
    };
    let has_data = |one: &Facts| !is_blank(one) && !one.has_nothing();
    if gathered.facts.iter().any(has_data) {
        running.retain(|one| !is_blank(one));
    }
    let urls = |one: &Facts| -> Vec<String> {
        let members = one.state.as_ref().map(|state| state.members.as_slice()).unwrap_or_default();
        let own = members.iter().filter(|member| Some(member.id) == one.member);
        own.flat_map(|member| member.client_urls.clone()).collect()
    };
    let conf = gathered.survey.quorum.as_ref().map(|quorum| &quorum.conf);
    let is_voter = |one: &&&Facts| {
        conf.zip(one.member).is_some_and(|(conf, member)| conf.voters.contains(&member.0))
    };
    let has_running_quorum =
        conf.is_some_and(|conf| running.iter().filter(is_voter).count() >= conf.majority());
    if has_running_quorum && running.len() > 1 {
        let all: Vec<String> = running.iter().flat_map(|one| urls(one)).collect();
        let etcdctl = Etcdctl::new(nodes, &all);
        let then = if running.iter().any(|one| one.differs_from_log()) {
            "A member whose db differs from its WAL must be replaced even if it is reported as healthy"
        } else if gathered.wiped_voter_count() > 0 {
            "Keep them running while you replace each member that has lost its data"
        } else {
            "If so, no recovery is required"
        };
        let why = format!(
            "check whether the running members are healthy. Enough are running to form a quorum. {then}{}",
            etcdctl.password_hint()
        );
        let health = step(why, etcdctl.line(&["endpoint", "health"]));
        steps.push(nodes.with_short_leader_check(
            health,
            "check whether the running members have a leader. Enough are running to form a quorum",
        ));
    }
    // The snapshot of one member is enough if all of them have the same data.
    for one in running.iter().take(if has_running_quorum { 1 } else { running.len() }) {
        let path = one.path.display();
        let own = one.name().map(|name| format!("-{name}")).unwrap_or_default();
        let name = format!("{}{own}.db", base(gathered, one));
        // A snapshot comes from one endpoint.
        let etcdctl = Etcdctl::new(nodes, urls(one).get(..1).unwrap_or_default());
        let why = format!(
            "take a snapshot of the running member that uses {path}. If its cluster has no leader, stop the member instead, because \
             a snapshot would not contain all acknowledged writes"
        );
        let etcdsnap_step = step(
            format!("{why}{}{}", etcdctl.certificate_hint(), etcdctl.password_hint()),
            etcdctl.with_environment(&(gathered.command)(&Task::SaveRunning {
                output: name.clone().into(),
            })),
        );
        let why = why + etcdctl.password_hint();
        steps.push(match nodes.launch {
            // A node may have no etcdctl.
            Some(_) => etcdsnap_step,
            None => step(why, etcdctl.line(&["snapshot", "save", &name]))
                .with_short_form([etcdsnap_step]),
        });
    }
    match has_running_quorum && running.len() > 1 {
        true => "check whether the members are healthy",
        false => "take a snapshot, provided that clients can still write",
    }
}

/// Adds the steps for when no input was chosen for recovery, and returns their summary. With several candidate states,
/// the user compares them and picks one. Otherwise the steps save what is left of each input: a snapshot db that a
/// leader sent, the writes since a restore, or what salvage can read.
fn add_steps_without_chosen_input(
    gathered: &Gathered<'_>,
    checked: &Checked,
    steps: &mut Vec<Step>,
) -> &'static str {
    if let [one, other, ..] = checked.choices.as_slice() {
        let why = match one.ledger.iter().chain(&other.ledger).any(|line| line.is_forked()) {
            true => {
                "compare the inputs to see what each one contains. Their timelines have diverged"
            }
            false => "compare the inputs to see which is correct. One of them may be damaged",
        };
        let path = |input_index: usize| {
            Some(gathered.facts.get(input_index).filter(|it| it.usable().is_some())?.path.clone())
        };
        // `base` is the index of the input that supplies a candidate's db.
        let diff = path(one.base)
            .zip(path(other.base))
            .filter(|(one, other)| one != other)
            .map(|(one, other)| Task::Diff(one, other));
        steps.extend(diff.map(|diff| step(why, (gathered.command)(&diff))));
        steps.extend(candidate_state_steps(gathered, checked));
        return "see where the inputs differ";
    }
    for (number, one) in (1..).zip(gathered.facts) {
        let recovery_methods =
            one.judged.as_ref().map(|judged| judged.ways.as_slice()).unwrap_or_default();
        let received = recovery_methods.iter().find_map(|way| match way {
            Way::Received(path) => Some(path),
            _ => None,
        });
        if let Some(path) = received {
            let output = PathBuf::from(format!("received-{number}.db"));
            let doctor = Task::Doctor { paths: vec![output.clone()], wal_dirs: Vec::new() };
            let (input, way) = (path.clone(), Way::Plain);
            let save = Task::Save { input, is_file: true, wal_dir: None, way, output };
            let why = "save the db that this member received from the leader, unless another member has the same data. If the cluster is still running, just start the \
                member instead";
            steps.push(step(why, (gathered.command)(&save)));
            steps.push(step(
                "check the saved db. This command prints restore instructions",
                (gathered.command)(&doctor),
            ));
        }
        add_writes_since_restore_step(gathered, number, one, &mut *steps);
        let is_big_endian = one.has(Code::BigEndian);
        // An intact path needs no salvage, and salvage cannot read big-endian files.
        let has_loss_without_remedy = one.verdict() == Some(Verdict::RecoverableWithLoss)
            && steps.iter().all(|step| step.only_if.is_some());
        let needs_salvage = one.verdict() == Some(Verdict::SalvageOnly) || has_loss_without_remedy;
        if !needs_salvage || is_big_endian || checked.salvage.is_some() {
            continue;
        }
        let output = salvage_output(&one.path);
        let survey = Task::SurveySalvage {
            input: one.path.clone(),
            wal_dir: one.given_wal_dir.clone(),
            output,
        };
        steps.push(step(
            "list what can still be read from these files. If you have intact backups, restore the newest one instead",
            (gathered.command)(&survey),
        ));
    }
    "find an intact backup, or save the data that is still readable"
}

/// Returns a `doctor` step for each earlier timeline of a continuous archive with writes that the recovered state lacks or
/// may lack (`is_open`). Such an archive records a cluster's writes as they happen, and begins a new timeline when the
/// cluster is rolled back. The user needs the earlier one if the rollback was a mistake.
fn earlier_timeline_steps(gathered: &Gathered<'_>, checked: &Checked) -> Vec<Step> {
    let input_reports = checked.recovery.iter().flat_map(|recovery| &recovery.ledger);
    // `Part::History` is a timeline, and `Origin::Input` marks the one that was read as the input.
    let timelines = input_reports.filter(|line| {
        line.is_open() && line.kind == Part::History && line.origin != Origin::Input
    });
    let why = "check this earlier timeline, and recover it if the cluster was rolled back by mistake. The later timeline and the \
        other inputs are ignored";
    let doctor = |path: &str| Task::Doctor { paths: vec![path.into()], wal_dirs: Vec::new() };
    timelines.map(|line| step(why, (gathered.command)(&doctor(&line.path)))).collect()
}

/// Returns a `doctor` step for each state that the user can choose to recover, limited to the inputs of that state. A
/// state that uses all inputs gets no step, because that check would repeat this answer.
fn candidate_state_steps(gathered: &Gathered<'_>, checked: &Checked) -> Vec<Step> {
    let narrower_choices =
        checked.choices.iter().filter(|choice| choice.places.len() < gathered.facts.len());
    let steps = narrower_choices.map(|choice| {
        let why = format!(
            "check {} alone if you want to continue with that data. Keep copies of the other inputs",
            named(gathered, choice)
        );
        // A rejected input may lie in a chosen data dir, beside `member`.
        let rejected =
            || (0..).zip(gathered.facts).filter(|(input_index, _)| !choice.places.contains(input_index));
        let narrowed = |one: &Facts| {
            let member = one.path.join("member");
            let contains_rejected_input =
                member.is_dir() && rejected().any(|(_, it)| it.path.starts_with(&one.path));
            Facts { path: if contains_rejected_input { member } else { one.path.clone() }, ..one.clone() }
        };
        let facts = &Vec::from_iter(gathered.facts.iter().map(narrowed));
        step(why, doctor_command(&Gathered { facts, ..*gathered }, &choice.places))
    });
    steps.collect()
}

/// Adds the step that saves the writes made since a restore, if only the WAL of the restored `member` is left. A
/// restore puts the older keys only into the db, so the WAL cannot supply them. `number` makes the output file name
/// unique.
fn add_writes_since_restore_step(
    gathered: &Gathered<'_>,
    number: usize,
    member: &Facts,
    steps: &mut Vec<Step>,
) {
    let judged = member.judged.as_ref();
    if !member.has(Code::RestoredLog) || !judged.is_ok_and(|is| is.ways.contains(&Way::FromWal)) {
        return;
    }
    let save = Task::Save {
        input: member.path.clone(),
        is_file: false,
        wal_dir: member.given_wal_dir.clone(),
        way: Way::FromWal,
        output: PathBuf::from(format!("written-since-restore-{number}.db")),
    };

    // `lacks_dependent` warns of writes whose outcome depends on the restored keys, which the WAL does not have.
    let lacking = member.log.as_ref().map(LogFacts::lacks_dependent).unwrap_or_default();
    let why = format!(
        "save the writes made to {} since the restore. The result omits older keys, which exist only in the original backup. \
         To recover those keys too, specify that backup as an additional input{lacking}",
        member.path.display()
    );
    steps.push(step(why, (gathered.command)(&save)));
}

/// `salvage` refuses a name that implies compression or encryption, so only `.db` stays.
fn salvage_output(input: &Path) -> PathBuf {
    let name = input.file_name().map_or("member".into(), |name| name.to_string_lossy());
    match name.split_once('.').filter(|_| !input.is_dir() && !name.ends_with(".db")) {
        Some((stem, _)) => format!("salvaged-{stem}.db").into(),
        None => format!("salvaged-{name}").into(),
    }
}
