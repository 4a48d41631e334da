//! The commands to run next, with explanations.

use std::path::{Path, PathBuf};

use super::{
    answer::Step,
    elsewhere::find_logs,
    etcdctl::Etcdctl,
    facts::{Facts, LogFacts},
    gather::holder,
    judge::Gathered,
    recover::{base, recover},
    replace::{Good, replace, start},
    space::free_space,
    survey::{Kinship, Standing},
    task::Task,
};
use crate::{
    diagnose::{Difference, Verdict, Way},
    finding::Code,
    member::StrayKind,
    shell,
};

/// The steps, the least expensive first.
pub(super) fn next(gathered: &Gathered<'_>) -> Vec<Step> {
    let mut steps = Vec::new();
    let runs = running(gathered, &mut steps);
    steps.extend(inside(gathered));
    gathered.facts.iter().for_each(|one| put_back(gathered, one, &mut steps));
    let holders: Vec<PathBuf> = gathered
        .facts
        .iter()
        .filter(|one| one.is_file)
        .filter_map(|one| holder(&one.path))
        .collect();
    if !holders.is_empty() {
        let why = "check the whole data dir instead: its log may have later writes than its db";
        let doctor = Task::Doctor { paths: holders, wal_dirs: Vec::new() };
        steps.push(step(why, (gathered.command)(&doctor)));
    }
    match &gathered.survey.kinship {
        Kinship::Clusters(clusters) => {
            let why = |id: String| format!("check the members of cluster {id} separately");
            steps.extend(
                clusters
                    .iter()
                    .map(|(id, places)| step(why(id.to_string()), doctor(gathered, places))),
            );
            return steps;
        }
        Kinship::Histories { groups, .. } => {
            let why = "keep copies of all dirs, decide which history to continue, and check its members separately";
            steps.extend(groups.iter().map(|places| step(why, doctor(gathered, places))));
            return steps;
        }
        Kinship::One => {}
    }
    let chosen = gathered.chosen();
    let quorum = gathered.survey.quorum.as_ref().filter(|quorum| quorum.majority);
    let quorum = quorum.filter(|_| chosen.is_some_and(|chosen| !chosen.is_file));
    let majority = quorum.map(|quorum| (quorum, Good::new(gathered, quorum)));
    let majority = majority.filter(|(quorum, good)| good.is_majority(quorum));
    if majority.is_none() {
        steps.extend(find_logs(gathered));
    }
    let Some(chosen) = chosen else {
        nothing_chosen(gathered, &mut steps);
        return steps;
    };
    if let Some((quorum, good)) = &majority {
        start(gathered, quorum, good, &mut steps);
        free_space(gathered, &good.client_urls(gathered), &mut steps);
        replace(gathered, quorum, good, &mut steps);
    }
    if runs {
        let all: Vec<usize> = (0..gathered.facts.len()).collect();
        let mut again =
            [step("stop the servers, then check their files again", doctor(gathered, &all))];
        limit(&mut again, "only if the running members have no leader");
        steps.extend(again);
        return steps;
    }
    recover(gathered, chosen, majority.is_some(), &mut steps);
    if chosen.is_file {
        for (number, one) in (1..).zip(gathered.facts) {
            since_restore(gathered, number, one, &mut steps);
        }
    }
    steps
}

pub(super) fn step(why: impl Into<String>, command: impl Into<String>) -> Step {
    Step { only_if: None, why: why.into(), command: command.into() }
}

/// Limits `steps` to a situation, and names it in the first of them.
pub(super) fn limit(steps: &mut [Step], only_if: &str) {
    if let Some(first) = steps.first_mut() {
        first.why = format!("{only_if}: {}", first.why);
    }
    for step in steps {
        step.only_if = Some(only_if.to_owned());
    }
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

/// If a path is no data dir but contains one, the step that names that instead.
fn inside(gathered: &Gathered<'_>) -> Option<Step> {
    gathered.facts.iter().find(|one| one.inside.is_some())?;
    let path = |one: &Facts| one.inside.clone().unwrap_or_else(|| one.path.clone());
    let wal_dirs = gathered.facts.iter().filter_map(|one| one.given_wal_dir.clone()).collect();
    let doctor = Task::Doctor { paths: gathered.facts.iter().map(path).collect(), wal_dirs };
    let why = "a path is not a data dir but contains one: check that";
    Some(step(why, (gathered.command)(&doctor)))
}

/// Adds the steps that examine data which no server reads. They come first, because they cost nothing and can save
/// acknowledged writes.
fn put_back(gathered: &Gathered<'_>, one: &Facts, steps: &mut Vec<Step>) {
    let doctor = |path: PathBuf, wal_dir: Option<PathBuf>| {
        let wal_dirs = wal_dir.into_iter().collect();
        (gathered.command)(&Task::Doctor { paths: vec![path], wal_dirs })
    };
    for stray in &one.strays {
        let shown = stray.path.display();
        let has_more = |(other, standing): (&Facts, &Standing)| {
            let state = other.usable().filter(|_| standing.discount.is_none());
            matches!((stray.kind, state), (StrayKind::Db(has), Some(state)) if state.revision >= has)
        };
        let is_given = gathered.facts.iter().any(|other| other.path == stray.path);
        if is_given || gathered.facts.iter().zip(&gathered.survey.standings).any(has_more) {
            continue;
        }
        let StrayKind::Log { name, lacking } = stray.kind else {
            let why = format!("{shown} has data that {} lacks: check it too", one.path.display());
            let command = match stray.kind {
                // It may continue the history of the dirs.
                StrayKind::Db(_) => doctor_with(gathered, &stray.path),
                _ => doctor(stray.path.clone(), None),
            };
            steps.push(step(why, command));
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
        // The log is in the data dir, or in a directory of its own.
        let mut dirs = [one.given_wal_dir.as_ref(), Some(&one.path)].into_iter().flatten();
        let within = dirs.find_map(|dir| Some((dir, stray.path.strip_prefix(dir).ok()?)));
        let (Some(name), Some((dir, inside))) = (name, within) else { continue };
        let mut copy = dir.clone().into_os_string();
        copy.push(".whole");
        let copy = PathBuf::from(copy);
        let found = copy.join(inside);
        let words =
            |words: [&Path; 2]| shell::line(words.map(|word| shell::operand(word).into_owned()));
        steps.push(step(
            format!(
                "{shown} has writes that the member lacks: make a copy of {}, and put the file back there",
                dir.display()
            ),
            format!(
                "cp -r {} && mv {}",
                words([dir, &copy]),
                words([&found, &found.with_file_name(name.to_string())]),
            ),
        ));
        let with_log = dir != &one.path;
        let path = if with_log { one.path.clone() } else { copy.clone() };
        let why = "check the copy, and recover from it if it has more";
        steps.push(step(why, doctor(path, with_log.then_some(copy))));
    }
}

/// Adds the steps for running members, and returns whether these can have a leader. A running server writes to its files,
/// so the state that was read may be out of date.
fn running(gathered: &Gathered<'_>, steps: &mut Vec<Step>) -> bool {
    let running: Vec<&Facts> = gathered.facts.iter().filter(|one| one.running).collect();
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
        let etcdctl = Etcdctl::new(gathered, &all);
        let why = format!(
            "a majority of the members is running: see whether they are healthy. If so, the cluster needs no recovery{}",
            etcdctl.to_fill_in()
        );
        steps.push(step(why, etcdctl.line(&["endpoint", "health"])));
    }
    // The snapshot of one member is enough if all of them have the same data.
    for one in running.iter().take(if can_lead { 1 } else { running.len() }) {
        let path = one.path.display();
        let own = one.name().map(|name| format!("-{name}")).unwrap_or_default();
        let name = format!("{}{own}.db", base(gathered, one));
        let etcdctl = Etcdctl::new(gathered, &urls(one));
        steps.push(step(
            format!("{path}: {}{}", crate::diagnose::RUNNING, etcdctl.to_fill_in()),
            etcdctl.line(&["snapshot", "save", &name]),
        ));
    }
    can_lead
}

/// The steps if no path was chosen: compare what can be compared, and check what can still be read.
fn nothing_chosen(gathered: &Gathered<'_>, steps: &mut Vec<Step>) {
    if let [one, other, ..] = gathered.contents.groups.as_slice() {
        let path = |group: &Vec<usize>| Some(&gathered.facts.get(*group.first()?)?.path);
        if let (Some(one), Some(other)) = (path(one), path(other)) {
            let why = "keep copies of all dirs, and see where the members differ";
            let diff = Task::Diff(one.clone(), other.clone());
            steps.push(step(why, (gathered.command)(&diff)));
        }
        return;
    }
    if gathered.files.iter().any(|file| !file.has_same_history()) {
        histories_of_files(gathered, steps);
        return;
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
            let why = "if its cluster still runs, just start the member. If no other member has the data, save the db that a \
                       leader sent";
            steps.push(step(why, (gathered.command)(&save)));
            steps.push(step("see how to restore it", (gathered.command)(&doctor)));
        }
        since_restore(gathered, number, one, &mut *steps);
        let foreign_host = one.has(Code::BigEndian);
        // An intact path needs no salvage, and salvage cannot read big-endian files.
        let has_no_way = one.verdict() == Some(Verdict::RecoverableWithLoss) && steps.is_empty();
        if one.verdict() != Some(Verdict::SalvageOnly) && !has_no_way || foreign_host {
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
            "restore the newest backup that is sound; if there is none, see what can still be read from these files",
            (gathered.command)(&survey),
        ));
    }
}

/// Adds the steps if a snapshot file has another history than the other paths.
fn histories_of_files(gathered: &Gathered<'_>, steps: &mut Vec<Step>) {
    let parted: Vec<_> = gathered.files.iter().filter(|file| !file.has_same_history()).collect();
    let Some(first) = parted.first() else { return };
    let one = |place: usize| gathered.facts.get(place);
    let revision = |place: usize| Some(one(place)?.state.as_ref()?.revision);
    let is_file = |place: usize| one(place).is_some_and(|one| one.is_file);
    let is_same_revision = is_file(first.beside) && revision(first.place) == revision(first.beside);
    let differing = first.differing.as_ref().map(|differing| &differing.difference);
    if let (Some(one), Some(other)) = (one(first.beside), one(first.place)) {
        let why = if is_same_revision {
            "no majority of these files agrees: see where they differ"
        } else if differing.is_some_and(Difference::may_be_damage) {
            "one of these is damaged: see which value is right"
        } else {
            "these have different histories: see what each of them has"
        };
        let diff = Task::Diff(one.path.clone(), other.path.clone());
        steps.push(step(why, (gathered.command)(&diff)));
    }
    if is_same_revision {
        return;
    }
    let dirs: Vec<usize> = (0..gathered.facts.len()).filter(|place| !is_file(*place)).collect();
    let beside = if is_file(first.beside) { vec![first.beside] } else { dirs };
    for places in std::iter::once(beside).chain(parted.iter().map(|file| vec![file.place])) {
        let why = "keep all of them, decide which to continue with, and check that alone";
        steps.push(step(why, doctor(gathered, &places)));
    }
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
    let first = match gathered.chosen() {
        Some(_) => "",
        None => "restore the snapshot again: it has everything from before the restore. ",
    };
    let lacking = one.log.as_ref().map(LogFacts::lacks_dependent).unwrap_or_default();
    let why = format!(
        "{first}Only the log of {} has what was written since the restore: save that, and write these keys again{lacking}",
        one.path.display()
    );
    steps.push(step(why, (gathered.command)(&save)));
}
