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
    rejoin_steps::Rest,
    replace_steps::{Good, replace, start},
    step::Step,
    task::Task,
    wal_dir_steps::find_logs,
    words::{QUORUM_IS_LOST, fall_back, limit, listed, step, with_replacements},
};
use crate::{
    base::{finding::Code, ids::MemberId, shell},
    input::member::StrayKind,
    input::replay::restored::Unsure,
    keyspace::schema::members::Member,
    recovery::diagnose::cluster::{
        choice::final_checks::{BUMP, Checked, Obstacle},
        comparison::{
            divergence::{Divergence, Evidence},
            examined::holder,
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
    /// Runs `add`, which adds steps and returns their outline. Only the outline of the first steps is kept.
    fn add<A: IntoIterator<Item: Into<String>>>(&mut self, add: impl FnOnce(&mut Vec<Step>) -> A) {
        let actions = add(&mut self.steps);
        if self.outline.is_empty() && !self.steps.is_empty() {
            self.outline.extend(actions.into_iter().map(Into::<String>::into));
        }
    }

    /// Adds steps whose outline is one `action`.
    fn extend(&mut self, action: &str, steps: impl IntoIterator<Item = Step>) {
        self.extend_with_outline(&[action], steps);
    }

    fn extend_with_outline(&mut self, outline: &[&str], steps: impl IntoIterator<Item = Step>) {
        self.add(|all| {
            all.extend(steps);
            outline.iter().copied()
        });
    }

    /// Adds the steps that bring members back into a cluster that may still run. Returns whether there are any.
    fn add_rejoin(&mut self, rest: &Rest<'_>) -> bool {
        let count = self.steps.len();
        self.add(|steps| rest.minority(steps).unwrap_or_default());
        self.steps.len() > count
    }
}

/// Lists the steps.
pub(super) fn next(
    gathered: &Gathered<'_>,
    checked: &Checked,
    given: &Given,
    logged: &[Member],
) -> Next {
    let nodes = Nodes::new(gathered, given.launch.as_ref());
    let rest = Rest::new(&nodes, logged);
    let mut next = Next::default();
    let all: Vec<usize> = (0..gathered.facts.len()).collect();
    next.extend("check the data dir inside that path", inside(gathered, given));
    if matches!(checked.obstacle, Some(Obstacle::Unread(_))) && next.steps.is_empty() {
        let why = "correct each path that cannot be read. Only leave it out if its data is lost for good. It may contain writes that \
            the other paths do not contain, so etcdsnap does not suggest a new cluster yet";
        next.extend("correct the paths, and check again", [step(why, doctor(gathered, &all))]);
    }
    next.extend("stop the process that has locked the db", locked(gathered));
    next.extend("compare the data dirs of all voters", corrupt_alarm_steps::compare_all(gathered));
    if frees_space_first(gathered, checked) {
        let mut steps = Vec::new();
        rest.free_space(&mut steps);
        next.extend_with_outline(&["compact and defragment", "disarm the NOSPACE alarm"], steps);
    }
    // A member that has diverged passes a health check, and the snapshot of one member is not enough.
    if checked.divergence.is_none() {
        next.add(|steps| Some(running(&nodes, steps)));
    }
    next.add(|steps| {
        let paths = given.paths(gathered.facts);
        let named = gathered.facts.iter().filter(|one| paths.iter().any(|it| it.path == one.path));
        named.for_each(|one| put_back(gathered, given, one, steps));
        Some("check the files that etcd does not read")
    });
    next.extend(
        "check the other timeline of the continuous archive",
        other_runs(gathered, checked),
    );
    if gathered.facts.iter().any(|one| one.is_file && holder(&one.path).is_some()) {
        let why = "check the whole data dir instead, because its WAL may contain later writes than its db";
        let doctor = with_paths(gathered, given, |one| holder(&one.path).filter(|_| one.is_file));
        next.extend("check the whole data dir", [step(why, (gathered.command)(&doctor))]);
    }
    match &gathered.survey.kinship {
        Kinship::Clusters(clusters) => {
            let why = |id: String| {
                format!(
                    "check the members of cluster {id} separately, which leaves out the other inputs"
                )
            };
            // A member without its db needs the backup that fits it.
            let with_backups = |members: &[usize]| {
                let own = checked.choices.iter().find(|it| members.contains(&it.place));
                let is_backup = |place: &&usize| {
                    !members.contains(place)
                        && gathered.facts.get(**place).is_some_and(|it| it.is_file)
                };
                let backups = own.into_iter().flat_map(|it| &it.places).filter(is_backup);
                Vec::from_iter(members.iter().chain(backups).copied())
            };
            let each = clusters.iter().map(|(id, places)| {
                step(why(id.to_string()), doctor(gathered, &with_backups(places)))
            });
            next.extend("check each cluster alone", each);
        }
        Kinship::Histories { groups, .. } => {
            let why = |group: &[usize]| {
                format!(
                    "check {} alone if you want to continue that timeline. Keep copies of the other inputs",
                    gathered.paths(group)
                )
            };
            let is_told = |group: &&Vec<usize>| {
                checked.choices.iter().any(|it| group.iter().all(|place| it.places.contains(place)))
            };
            let others = groups
                .iter()
                .filter(|group| !is_told(group))
                .map(|group| step(why(group), doctor(gathered, group)));
            next.extend(
                "choose a timeline, and check it alone",
                choices(gathered, checked).into_iter().chain(others),
            );
        }
        Kinship::One => of_one_history(&nodes, (checked, given), &rest, &mut next),
    }
    next
}

fn of_one_history(
    nodes: &Nodes<'_>,
    (checked, given): (&Checked, &Given),
    rest: &Rest<'_>,
    next: &mut Next,
) {
    let gathered = nodes.gathered;
    let chosen = gathered.chosen();
    let divergence = checked.divergence.as_ref();
    let wrong = divergence.and_then(|found| divergence_steps::wrong_members(gathered, found));
    let quorum = working_quorum(gathered, divergence, wrong.as_deref());
    let wrong = wrong.unwrap_or_default();
    let majority = quorum.as_ref().map(|quorum| (quorum, Good::new(gathered, quorum, &wrong)));
    let majority = majority.filter(|(quorum, good)| good.is_majority(quorum));
    let first_step = next.steps.len();
    let mut may_rejoin = false;
    if let Some((quorum, good)) = &majority {
        let wrong_names = divergence_steps::names(gathered, &wrong);
        let what = format!("save the data of {wrong_names}");
        next.extend(&what, divergence_steps::save_wrong(nodes, &wrong));
        if good.has_stopped(gathered) {
            next.steps.extend(divergence_steps::stop_wrong(nodes, &wrong));
        }
        next.add(|steps| start(nodes, checked, (quorum, good), steps).unwrap_or_default());
        let urls = good.client_urls(gathered);
        let is_corrupt = corrupt_alarm_steps::is_raised(gathered);
        if !frees_space_first(gathered, checked) && !is_corrupt {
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
        if let Some(divergence) = divergence.filter(|_| !wrong.is_empty()) {
            if wrong.iter().any(|id| divergence_steps::may_run(gathered, *id)) {
                next.steps.push(divergence_steps::confirm(nodes, divergence));
            }
            if divergence.has_snapshots() {
                let steps = next.steps.get_mut(first_step..).unwrap_or_default();
                divergence_steps::limit_to_sources(gathered, divergence, steps);
            }
            let keep = if next.outline.is_empty() { ", and keep the old data" } else { "" };
            next.outline.push(format!("replace {wrong_names}{keep}"));
        }
        let removed = rest.removed(&urls.concat(), &mut next.steps);
        if !next.outline.is_empty() && !removed.is_empty() {
            next.outline.push(format!("add {} again", listed(&removed)));
        }
    } else if let Some(divergence) = divergence.filter(|found| needs_snapshots(gathered, found)) {
        without_quorum(nodes, divergence, next);
        if divergence.evidence() == Evidence::Wal {
            may_rejoin = next.add_rejoin(rest);
        }
    } else {
        next.extend("find the missing WALs", find_logs(gathered));
        may_rejoin = next.add_rejoin(rest);
    }
    if let Some(Obstacle::Unsure(_, unsure)) = checked.obstacle {
        next.extend(
            "pass the backup and the revision bump of the restore",
            [name_source(gathered, given, unsure)],
        );
    }
    match chosen {
        None if divergence.is_some_and(|found| needs_snapshots(gathered, found)) => {
            let mut steps = choices(gathered, checked);
            limit(&mut steps, "only if no quorum agrees, and you know which data is right");
            next.steps.extend(steps);
        }
        None => next.add(|steps| Some(nothing_chosen(gathered, checked, steps))),
        Some(_) if gathered.runs() => {
            let all: Vec<usize> = (0..gathered.facts.len()).collect();
            let check = step("check the files again", doctor(gathered, &all));
            let mut again = [check.after(["stop etcd on every node"])];
            let only_if = match (divergence, &majority) {
                (Some(_), None) => "only if no quorum agrees, so that you need a new cluster",
                _ => "only if the running members have no leader",
            };
            limit(&mut again, only_if);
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
    next.extend("find more copies, or save what is left", salvage);
}

/// The short procedure for a copy of one data dir. `manual` are all steps.
pub(super) fn for_copy(gathered: &Gathered<'_>, manual: &[Step]) -> Vec<Step> {
    let mut steps = with_replacements(manual, |step| step.for_copy.as_deref());
    // Neither of two voters has quorum alone. If this one has all its data, the two may start again without a new cluster.
    let needs_other_voter = gathered.survey.quorum.as_ref().is_some_and(|quorum| {
        quorum.conf.voters.len() == 2 && quorum.here.len() == 1 && quorum.intact.len() == 1
    });
    let has_wal_dir = gathered.facts.iter().any(|one| one.given_wal_dir.is_some());
    if needs_other_voter
        && !gathered.runs()
        && !has_wal_dir
        && steps.iter().all(|step| step.only_if.is_some())
    {
        fall_back(&mut steps, "the other voter is lost for good");
        let why = "check both voters together, because the cluster needs both for quorum. Replace OTHER with a copy of the other \
            voter's data dir";
        steps.insert(0, step(why, doctor_with(gathered, Path::new("OTHER"))));
    }
    steps
}

/// The voters, if those that are intact may be able to go on without the `wrong` ones.
fn working_quorum(
    gathered: &Gathered<'_>,
    divergence: Option<&Divergence>,
    wrong: Option<&[MemberId]>,
) -> Option<Quorum> {
    let of_dirs = || {
        let has_chosen_dir = gathered.chosen().is_some_and(|chosen| !chosen.is_file);
        gathered.survey.quorum.clone().filter(|quorum| quorum.majority && has_chosen_dir)
    };
    let Some(divergence) = divergence else { return of_dirs() };
    match (divergence.evidence(), wrong) {
        // Nothing suggests that a voter without a data dir here is lost.
        (Evidence::Quorum(_), Some(_)) if gathered.runs() || divergence.has_snapshots() => {
            let mut quorum = gathered.survey.quorum.clone().unwrap_or_default();
            quorum.conf = gathered.conf();
            let absent = divergence.voters.iter().filter(|id| !quorum.here.contains(id));
            quorum.intact.extend(absent);
            Some(quorum)
        }
        (Evidence::Missing, _) => None,
        _ if divergence.has_snapshots() || (gathered.runs() && wrong.is_none()) => None,
        _ => of_dirs(),
    }
}

/// Whether the data of each member must be saved if none can be replaced. It need not if the WAL repairs mere damage.
fn needs_snapshots(gathered: &Gathered<'_>, divergence: &Divergence) -> bool {
    let is_repaired = gathered.survey.chosen.is_some() && divergence.differs_only_in_values();
    gathered.runs() || divergence.has_snapshots() || !is_repaired
}

/// Adds the steps for members that have diverged, if the inputs do not show which to replace.
fn without_quorum(nodes: &Nodes<'_>, divergence: &Divergence, next: &mut Next) {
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

/// The step for a restored log that cannot be applied.
fn name_source(gathered: &Gathered<'_>, given: &Given, unsure: Unsure) -> Step {
    let mut task = task(gathered, given, Some(None), "recovered", BUMP);
    let mut first = "recover with only the backup that the cluster was restored from".to_owned();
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
        "{first}. Replace N with the revision bump of that restore, or with 0 if it had none. You may find the restore command in the \
         shell history of the node"
    );
    step(why, (gathered.command)(&task))
}

/// Whether members run, and no step starts others that need space too.
fn frees_space_first(gathered: &Gathered<'_>, checked: &Checked) -> bool {
    let has_majority = gathered.survey.quorum.as_ref().is_some_and(|quorum| quorum.majority);
    let waits = |one: &Facts| one.starts.is_some() && !one.running;
    gathered.runs()
        && checked.divergence.is_none()
        && !corrupt_alarm_steps::is_raised(gathered)
        && !(has_majority && gathered.facts.iter().any(waits))
}

fn locked(gathered: &Gathered<'_>) -> Option<Step> {
    gathered.facts.iter().find(|one| one.has(Code::DbLocked))?;
    let why = "stop the process that has locked the db, unless it is about to finish. etcd cannot open the db until then. This \
        command lists all locks with their processes";
    Some(step(why, "lslocks -u"))
}

fn doctor(gathered: &Gathered<'_>, places: &[usize]) -> String {
    let facts: Vec<&Facts> = places.iter().filter_map(|place| gathered.facts.get(*place)).collect();
    let paths = facts.iter().map(|one| one.path.clone()).collect();
    let wal_dirs = facts.iter().filter_map(|one| one.given_wal_dir.clone()).collect();
    (gathered.command)(&Task::Doctor { paths, wal_dirs })
}

/// The command that checks all paths together with `file`.
fn doctor_with(gathered: &Gathered<'_>, file: &Path) -> String {
    let given = gathered.facts.iter().map(|one| one.path.as_path());
    let paths = given.chain([file]).map(Path::to_path_buf).collect();
    let wal_dirs = gathered.facts.iter().filter_map(|one| one.given_wal_dir.clone()).collect();
    (gathered.command)(&Task::Doctor { paths, wal_dirs })
}

/// The check of the caller's paths, of which some have a `better` one.
fn with_paths(
    gathered: &Gathered<'_>,
    given: &Given,
    better: impl Fn(&Facts) -> Option<PathBuf>,
) -> Task {
    let path = |path: PathBuf| {
        gathered.facts.iter().find(|one| one.path == path).and_then(&better).unwrap_or(path)
    };
    let paths = given.paths(gathered.facts).into_iter().map(|it| path(it.path)).collect();
    Task::Doctor {
        paths,
        wal_dirs: gathered.facts.iter().filter_map(|one| one.given_wal_dir.clone()).collect(),
    }
}

/// If a path is no data dir but contains one, the step that names that instead.
fn inside(gathered: &Gathered<'_>, given: &Given) -> Option<Step> {
    gathered.facts.iter().find(|one| one.inside.is_some())?;
    let doctor = with_paths(gathered, given, |one| one.inside.clone());
    let why =
        "check the data dir inside the path that you passed. That path itself is not a data dir";
    Some(step(why, (gathered.command)(&doctor)))
}

/// Adds the steps that examine data which no server reads. They come first, because they cost nothing and can save
/// acknowledged writes.
fn put_back(gathered: &Gathered<'_>, given: &Given, one: &Facts, steps: &mut Vec<Step>) {
    let doctor = |path: PathBuf, wal_dir: Option<PathBuf>| {
        let mut task =
            with_paths(gathered, given, |it| (it.path == one.path).then(|| path.clone()));
        if let (Task::Doctor { wal_dirs, .. }, Some(own)) = (&mut task, wal_dir) {
            let dirs = gathered.facts.iter().filter(|it| {
                it.path == one.path
                    || given
                        .paths(gathered.facts)
                        .iter()
                        .any(|given| given.path == it.path && it.path.is_dir())
            });
            *wal_dirs = dirs
                .filter_map(|it| {
                    if it.path == one.path { Some(own.clone()) } else { it.wal_dir.clone() }
                })
                .collect();
        }
        (gathered.command)(&task)
    };
    for stray in &one.strays {
        let shown = stray.path.display();
        let has_more = |(other, standing): (&Facts, &Standing)| {
            let state = other.usable().filter(|_| standing.discount.is_none());
            matches!((stray.kind, state), (StrayKind::Db(has), Some(state)) if state.revision >= has)
        };
        // The choice of a backup has weighed the others in its folder.
        let is_weighed = |taken: &Facts| {
            matches!(stray.kind, StrayKind::Db(_))
                && taken.has(Code::BackupChosen)
                && taken.path.parent() == stray.path.parent()
        };
        let is_given =
            gathered.facts.iter().any(|other| other.path == stray.path || is_weighed(other));
        let is_passed = one.strays.iter().any(|it| matches!((stray.kind, it.kind), (StrayKind::Db(own), StrayKind::Db(other)) if own < other));
        if is_given
            || is_passed
            || gathered.facts.iter().zip(&gathered.survey.standings).any(has_more)
        {
            continue;
        }
        let StrayKind::Log { name, lacking } = stray.kind else {
            let because = format!("it has data that {} does not contain", one.path.display());
            steps.push(match stray.kind {
                // It may continue the history of the dirs.
                StrayKind::Db(_) => step(format!("check {shown} too, because {because}"), doctor_with(gathered, &stray.path)),
                _ => step(
                    format!("check {shown} instead, because {because}. This leaves out the current member"),
                    doctor(
                        stray.path.clone(),
                        one.given_wal_dir.as_ref().map(|_| stray.path.join("wal")),
                    ),
                ),
            });
            continue;
        };
        let last = lacking.map_or(0, |(_, last)| last);
        let has_them = |(other, standing): (&Facts, &Standing)| {
            let log = other.log.as_ref().filter(|_| standing.discount.is_none());
            other.member != one.member && log.is_some_and(|log| log.last().index >= last)
        };
        if gathered.facts.iter().zip(&gathered.survey.standings).any(has_them) {
            continue;
        }
        let folder = stray.path.parent().filter(|dir| Some(*dir) != one.wal_dir.as_deref());
        if let Some(folder) =
            folder.filter(|_| name.is_some_and(|it| stray.path.ends_with(it.to_string())))
        {
            let why = format!(
                "check the WAL in {}, because it has entries that the member's WAL does not contain",
                folder.display()
            );
            let check = step(why, doctor(one.path.clone(), Some(folder.to_owned())));
            steps.extend(Some(check).filter(|it| !steps.contains(it)));
            continue;
        }
        // The log is in the data dir, or in a directory of its own.
        let mut dirs = [one.given_wal_dir.as_ref(), Some(&one.path)].into_iter().flatten();
        let within = dirs.find_map(|dir| Some((dir, stray.path.strip_prefix(dir).ok()?)));
        // The files of an archive cannot be moved.
        let within = within.filter(|(dir, _)| dir.is_dir());
        let (Some(name), Some((dir, inside))) = (name, within) else { continue };
        let Some(Ok(wal_dir)) = one.wal_dir.as_ref().map(|it| it.strip_prefix(dir)) else {
            continue;
        };
        let mut copy = dir.clone().into_os_string();
        copy.push(".whole");
        let copy = PathBuf::from(copy);
        let found = copy.join(inside);
        let words =
            |words: [&Path; 2]| shell::line(words.map(|word| shell::operand(word).into_owned()));
        steps.push(step(
            format!(
                "put {shown} back into the WAL, in a copy of {}. It has writes that the member's WAL does not contain",
                dir.display()
            ),
            format!(
                "cp -r {} && mv {}",
                words([dir, &copy]),
                words([&found, &copy.join(wal_dir).join(name.to_string())]),
            ),
        ));
        let with_log = dir != &one.path;
        let path = if with_log { one.path.clone() } else { copy.clone() };
        let why = "check the copy. If it contains more writes, it is the one to recover from";
        steps.push(step(why, doctor(path, with_log.then_some(copy))));
    }
}

/// Adds the steps for running members, and returns what the first of them does. A running server writes to its files,
/// so the state that was read may be out of date.
fn running(nodes: &Nodes<'_>, steps: &mut Vec<Step>) -> &'static str {
    let gathered = nodes.gathered;
    let mut running: Vec<&Facts> = gathered.facts.iter().filter(|one| one.running).collect();
    // What etcd has founded on a wiped dir is not worth a snapshot if another path may have the data.
    let is_blank = |one: &Facts| {
        one.has(Code::NewlyFounded) || one.state.as_ref().is_some_and(|it| it.revision <= 1)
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
    let votes = |one: &&&Facts| {
        conf.zip(one.member).is_some_and(|(conf, member)| conf.voters.contains(&member.0))
    };
    let can_lead = conf.is_some_and(|conf| running.iter().filter(votes).count() >= conf.majority());
    if can_lead && running.len() > 1 {
        let all: Vec<String> = running.iter().flat_map(|one| urls(one)).collect();
        let etcdctl = Etcdctl::new(nodes, &all);
        let then = if running.iter().any(|one| one.differs_from_log()) {
            "A member whose db differs from its WAL passes this check, and must still be replaced"
        } else {
            "If they are, the cluster needs no recovery"
        };
        let why = format!(
            "check whether the running members are healthy. There are enough of them for quorum. {then}{}",
            etcdctl.to_fill_in()
        );
        let health = step(why, etcdctl.line(&["endpoint", "health"]));
        steps.push(nodes.asking(
            health,
            "check whether the running members have a leader. There are enough of them for quorum",
        ));
    }
    // The snapshot of one member is enough if all of them have the same data.
    for one in running.iter().take(if can_lead { 1 } else { running.len() }) {
        let path = one.path.display();
        let own = one.name().map(|name| format!("-{name}")).unwrap_or_default();
        let name = format!("{}{own}.db", base(gathered, one));
        // A snapshot comes from one endpoint.
        let etcdctl = Etcdctl::new(nodes, urls(one).get(..1).unwrap_or_default());
        let why = format!(
            "take a snapshot of the member that is running on {path}. If its cluster has no leader, stop the member instead, because \
             a snapshot would not contain all acknowledged writes"
        );
        let ours = step(
            format!("{why}{}{}", etcdctl.to_export(), etcdctl.to_fill_in()),
            etcdctl
                .directed(&(gathered.command)(&Task::SaveRunning { output: name.clone().into() })),
        );
        let why = why + etcdctl.to_fill_in();
        steps.push(match nodes.launch {
            // A node may have no etcdctl.
            Some(_) => ours,
            None => step(why, etcdctl.line(&["snapshot", "save", &name])).shortened([ours]),
        });
    }
    match can_lead && running.len() > 1 {
        true => "check whether the members are healthy",
        false => "take a snapshot, provided that clients can still write",
    }
}

/// The steps if no path was chosen: compare what can be compared, and check what can still be read. Returns what they do.
fn nothing_chosen(
    gathered: &Gathered<'_>,
    checked: &Checked,
    steps: &mut Vec<Step>,
) -> &'static str {
    if let [one, other, ..] = checked.choices.as_slice() {
        let why = match one.ledger.iter().chain(&other.ledger).any(|line| line.is_forked()) {
            true => {
                "compare the inputs to see what each of them contains. Their timelines have diverged"
            }
            false => "compare the inputs to see which one is right. One of them may be damaged",
        };
        let path = |place: usize| {
            Some(gathered.facts.get(place).filter(|it| it.usable().is_some())?.path.clone())
        };
        let diff = path(one.base)
            .zip(path(other.base))
            .filter(|(one, other)| one != other)
            .map(|(one, other)| Task::Diff(one, other));
        steps.extend(diff.map(|diff| step(why, (gathered.command)(&diff))));
        steps.extend(choices(gathered, checked));
        return "see where the inputs differ";
    }
    for (number, one) in (1..).zip(gathered.facts) {
        let ways = one.judged.as_ref().map(|judged| judged.ways.as_slice()).unwrap_or_default();
        let received = ways.iter().find_map(|way| match way {
            Way::Received(path) => Some(path),
            _ => None,
        });
        if let Some(path) = received {
            let output = PathBuf::from(format!("received-{number}.db"));
            let doctor = Task::Doctor { paths: vec![output.clone()], wal_dirs: Vec::new() };
            let (input, way) = (path.clone(), Way::Plain);
            let save = Task::Save { input, is_file: true, wal_dir: None, way, output };
            let why = "save the db that a leader sent, if no other member has the data. If the cluster is still running, just start \
                the member instead";
            steps.push(step(why, (gathered.command)(&save)));
            steps.push(step(
                "check the saved db to see how to restore it",
                (gathered.command)(&doctor),
            ));
        }
        since_restore(gathered, number, one, &mut *steps);
        let foreign_host = one.has(Code::BigEndian);
        // An intact path needs no salvage, and salvage cannot read big-endian files.
        let has_no_way = one.verdict() == Some(Verdict::RecoverableWithLoss)
            && steps.iter().all(|step| step.only_if.is_some());
        if one.verdict() != Some(Verdict::SalvageOnly) && !has_no_way
            || foreign_host
            || checked.salvage.is_some()
        {
            continue;
        }
        let out = one.path.file_name().map(PathBuf::from).unwrap_or_else(|| "member".into());
        let output = format!("salvaged-{}", out.display()).into();
        let survey = Task::SurveySalvage {
            input: one.path.clone(),
            wal_dir: one.given_wal_dir.clone(),
            output,
        };
        steps.push(step(
            "list what can still be read from these files. If you have an intact backup, restore the newest one instead",
            (gathered.command)(&survey),
        ));
    }
    "find an intact backup, or save what is left"
}

/// A step for each run of an archive that has writes of its own.
fn other_runs(gathered: &Gathered<'_>, checked: &Checked) -> Vec<Step> {
    let lines = checked.recovery.iter().flat_map(|recovery| &recovery.ledger);
    let runs = lines.filter(|line| {
        line.is_open() && line.kind == Part::History && line.origin != Origin::Input
    });
    let why = "check this earlier timeline. It is the one to recover if the cluster was rolled back by mistake. This leaves out the \
        later timeline and the other inputs";
    let doctor = |path: &str| Task::Doctor { paths: vec![path.into()], wal_dirs: Vec::new() };
    runs.map(|line| step(why, (gathered.command)(&doctor(&line.path)))).collect()
}

/// A step for each state that the user can choose. A check of all paths would only repeat this answer.
fn choices(gathered: &Gathered<'_>, checked: &Checked) -> Vec<Step> {
    let fewer = checked.choices.iter().filter(|choice| choice.places.len() < gathered.facts.len());
    let steps = fewer.map(|choice| {
        let why = format!(
            "check {} alone if you want to continue with that data. Keep copies of the other inputs",
            named(gathered, choice)
        );
        // A rejected input may lie in a chosen data dir, beside `member`.
        let rejected =
            || (0..).zip(gathered.facts).filter(|(place, _)| !choice.places.contains(place));
        let narrowed = |one: &Facts| {
            let member = one.path.join("member");
            let has_rival =
                member.is_dir() && rejected().any(|(_, it)| it.path.starts_with(&one.path));
            Facts { path: if has_rival { member } else { one.path.clone() }, ..one.clone() }
        };
        let facts = &Vec::from_iter(gathered.facts.iter().map(narrowed));
        step(why, doctor(&Gathered { facts, ..*gathered }, &choice.places))
    });
    steps.collect()
}

/// If only the log of a restored member is left, adds the step that saves what was written since the restore.
fn since_restore(gathered: &Gathered<'_>, number: usize, one: &Facts, steps: &mut Vec<Step>) {
    let judged = one.judged.as_ref();
    if !one.has(Code::RestoredLog) || !judged.is_ok_and(|is| is.ways.contains(&Way::FromWal)) {
        return;
    }
    let save = Task::Save {
        input: one.path.clone(),
        is_file: false,
        wal_dir: one.given_wal_dir.clone(),
        way: Way::FromWal,
        output: PathBuf::from(format!("written-since-restore-{number}.db")),
    };

    let lacking = one.log.as_ref().map(LogFacts::lacks_dependent).unwrap_or_default();
    let why = format!(
        "save what was written to {} since it was restored. The result does not contain the older keys, which are only in the \
         backup that it was restored from. To recover those too, etcdsnap needs that backup as a further input{lacking}",
        one.path.display()
    );
    steps.push(step(why, (gathered.command)(&save)));
}
