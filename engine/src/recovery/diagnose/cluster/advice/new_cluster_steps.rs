//! The steps that create a new cluster from the best state: recover, and start every member.

use std::{
    hash::Hasher as _,
    path::{Path, PathBuf},
};

use siphasher::sip::SipHasher13;

use super::{
    context::Gathered,
    displaced::displaced,
    distribution_steps::Distribution,
    node_commands::Nodes,
    roster::Roster,
    step::Step,
    task::{NodeAction, Task},
    wal_dir_steps::{restored_log, without_log},
    words::{NEWEST, limit, listed, shorten, step},
};
use crate::{
    base::finding::{Code, counted},
    base::ids::MemberId,
    base::os::{self, MetadataExt as _},
    base::shell,
    keyspace::schema::members::Member,
    recovery::diagnose::cluster::{
        choice::{
            best_state::{Recovery, Rule},
            final_checks::{BUMP, Checked, Obstacle},
        },
        comparison::{facts::Facts, given::Given},
    },
    recovery::diagnose::{Verdict, Way},
    recovery::start_command::{Node, Start},
};

/// Adds the steps for a new cluster, and returns what the first of them does. `majority` is whether the old members can start.
pub(super) fn recover(
    nodes: &Nodes<'_>,
    (checked, given): (&Checked, &Given),
    chosen: &Facts,
    majority: bool,
    steps: &mut Vec<Step>,
) -> Option<String> {
    let (gathered, first) = (nodes.gathered, steps.len());
    let what = match (&checked.obstacle, &checked.recovery) {
        (Some(Obstacle::TwoStates), _) => {
            both_states(gathered, chosen, steps);
            "save both states, and compare them"
        }
        (_, Some(recovery)) => {
            export_v2(gathered, chosen, steps);
            new_cluster(nodes, (checked, recovery, given), chosen, majority, steps);
            "recover a new cluster"
        }
        (Some(Obstacle::Empty), _) => {
            export_v2(gathered, chosen, steps);
            "export the keys of the v2 API"
        }
        _ => return None,
    };
    let other_backup = other_backup(gathered);
    let logs_lost = format!("only if the missing logs are lost for good{}", no_majority(gathered));
    let (short, only_if) = if majority {
        ("the nodes are gone", "only if the nodes are gone and these copies are all that is left")
    } else if chosen.is_file
        && gathered.survey.quorum.as_ref().is_some_and(|it| it.majority)
        && checked.recovery.as_ref().is_some_and(|it| it.proposed_by == Rule::NewerBackup)
    {
        (
            "the nodes have no newer dirs",
            "only if the nodes have no newer data dirs: these dirs are older copies, because they lack writes that the snapshot has",
        )
    } else if let Some(only_if) = &other_backup {
        ("both come from one backup", only_if.as_str())
    } else if without_log(gathered).next().is_some() {
        ("the logs are lost", logs_lost.as_str())
    } else if missing(gathered) > 0 {
        (
            "the other members are lost",
            "only if so many voters are lost for good that no majority is left",
        )
    } else {
        return Some(what.to_owned());
    };
    limit(steps.get_mut(first..).unwrap_or_default(), only_if);
    Some(format!("if {short}, {what}"))
}

/// The step that writes the newest state with its holes.
pub(super) fn salvage(gathered: &Gathered<'_>, checked: &Checked, given: &Given) -> Option<Step> {
    let Some(salvage) = &checked.salvage else { return salvage_lone_db(gathered, given) };
    let why = format!(
        "write the state at revision {}{}, {} of them in doubt. It has the holes that the warnings name, so the cluster may never have had it",
        salvage.revision,
        with_keys(salvage),
        salvage.doubtful_keys.len()
    );
    let (name, given) =
        (format!("salvaged-{}", salvage.revision), Given { salvage: true, ..given.clone() });
    let mut step = step(why, command(gathered, &given, None, &name, salvage.bump_revision));
    let only_if = match checked.recovery {
        Some(_) => {
            "only if newer data matters more than the consistent state of the recovery above"
        }
        None => NOTHING_ELSE,
    };
    limit(std::slice::from_mut(&mut step), &format!("{only_if}{}", no_majority(gathered)));
    Some(step)
}

const NOTHING_ELSE: &str = "only if there is no other member and no backup to pass too";

/// The step for a data dir with a damaged db and no log. Such a db is only joined on request, so its state is not known here.
fn salvage_lone_db(gathered: &Gathered<'_>, given: &Given) -> Option<Step> {
    let [one] = gathered.facts else { return None };
    if one.is_file || one.member.is_some() || !one.has(Code::HotCopy) {
        return None;
    }
    let why = "write what is left for a new cluster. Unlike a plain salvage, this keeps the members and raises the revision";
    let given = Given { salvage: true, ..given.clone() };
    let mut step = step(why, command(gathered, &given, None, "salvaged", BUMP));
    limit(std::slice::from_mut(&mut step), NOTHING_ELSE);
    Some(step)
}

/// What every condition for a new cluster must add if voters are missing, or an empty text.
fn no_majority(gathered: &Gathered<'_>) -> String {
    match gathered.conf().voters.len() {
        voters if voters > 1 && missing(gathered) > 0 => {
            format!(", and no majority of the {voters} voters is left")
        }
        _ => String::new(),
    }
}

fn with_keys(state: &Recovery) -> String {
    state.keys.map(|keys| format!(" with {}", counted(keys, "key", "keys"))).unwrap_or_default()
}

/// The command that recovers all paths. `bump` is that of an earlier restore, or `Some(None)` if the user must fill it in.
pub(super) fn command(
    gathered: &Gathered<'_>,
    given: &Given,
    bump: Option<Option<u64>>,
    name: &str,
    raise: u64,
) -> String {
    (gathered.command)(&task(gathered, given, bump, name, raise))
}

pub(super) fn task(
    gathered: &Gathered<'_>,
    given: &Given,
    bump: Option<Option<u64>>,
    name: &str,
    raise: u64,
) -> Task {
    let dirs = gathered.chosen().into_iter().chain(gathered.facts).filter(|one| !one.is_file);
    let owner = dirs
        .filter_map(|one| one.path.metadata().ok().filter(|it| it.is_dir()))
        .map(|it| (it.uid(), it.gid()))
        .next();
    let is_managed = Distribution::of(gathered.facts).is_some();
    Task::Recover {
        paths: gathered.facts.iter().map(|one| one.path.clone()).collect(),
        wal_dirs: gathered.facts.iter().filter_map(wal_dir).collect(),
        restored_with_bump: bump,
        quota_bytes: given.quota_bytes,
        salvage: given.salvage,
        // Only root can give files away.
        owner: owner.filter(|(uid, _)| *uid != 0 && os::own_ids().0 == 0 && !is_managed),
        output: if is_managed { format!("{name}.db").into() } else { name.into() },
        snapshot: is_managed.then_some(raise),
        manifest: given.launch.as_ref().filter(|_| !is_managed).map(|it| it.manifest.clone()),
        may_be_refused: gathered.chosen().is_some_and(|one| one.is_file)
            || gathered.facts.iter().any(|one| one.has(Code::RefusingRelease)),
        apply: false,
        others_stopped: false,
    }
}

/// The directory of the log, if the caller gave one. A file has none of its own.
fn wal_dir(one: &Facts) -> Option<PathBuf> {
    let lent = one.ways().iter().find_map(|way| match way {
        Way::LogOf { wal_dir, .. } => Some(wal_dir.clone()),
        _ => None,
    });
    one.given_wal_dir.clone().or(lent)
}

/// The condition for a log that continues a db from before its first entry, if a restore created that log: it fits every
/// db that was restored, but is right only for the same backup.
fn other_backup(gathered: &Gathered<'_>) -> Option<String> {
    let pair = gathered.survey.pair?;
    let (log, db) = (gathered.facts.get(pair.log)?, gathered.facts.get(pair.db)?);
    let restored = log.log.as_ref()?.restored?;
    let contained = if pair.after_own { db.reach()?.index } else { db.state.as_ref()?.contained };
    (!db.is_file && contained <= restored).then(|| {
        let (log, db) = (log.path.display(), db.path.display());
        format!(
            "only if {db} was restored from the same backup as {log}{}; if not, pass that backup with {log}", no_majority(gathered)
        )
    })
}

/// Number of voters without a dir here. Backups alone say nothing about the nodes.
fn missing(gathered: &Gathered<'_>) -> usize {
    let voters = gathered.conf().voters.len();
    match gathered.survey.quorum.as_ref().filter(|quorum| !quorum.conf.voters.is_empty()) {
        Some(quorum) => voters.saturating_sub(quorum.here.len() + displaced(gathered).len()),
        None if gathered.facts.iter().all(|one| one.is_file) => 0,
        None => voters.saturating_sub(gathered.facts.iter().filter(|one| !one.is_file).count()),
    }
}

fn new_cluster(
    nodes: &Nodes<'_>,
    (checked, recovery, given): (&Checked, &Recovery, &Given),
    chosen: &Facts,
    majority: bool,
    steps: &mut Vec<Step>,
) {
    let (gathered, first) = (nodes.gathered, steps.len());
    let several = gathered.survey.quorum.as_ref().is_some_and(|it| it.conf.voters.len() > 1);
    let is_noted = recovery.ledger.iter().any(|line| line.cause.deserves_note());
    let is_complete = gathered.is_complete() && chosen.verdict() <= Some(Verdict::Recoverable);
    let has = match (recovery.is_whole(), is_complete, missing(gathered)) {
        (false, ..) if recovery.left_out.is_empty() => {
            "It may lack what the warnings name".to_owned()
        }
        (false, ..) => "It lacks what the warnings name".to_owned(),
        (true, ..) if is_noted => {
            "It has every write that these files hold, apart from what the notes name".to_owned()
        }
        (true, true, _) if several => format!("Nothing that was acknowledged is lost, if {NEWEST}"),
        (true, true, _) => "Nothing that was acknowledged is lost".to_owned(),
        (true, false, missing) if missing > 0 && !majority => format!(
            "It has every write that these files hold, but {} missing and may have had more. If the data of one still exists, \
             pass it too",
            counted(missing as u64, "voter is", "voters are")
        ),
        (true, false, _) => "It has every write that these files hold".to_owned(),
    };
    let quota = match (recovery.fits_quota(), recovery.quota_assumed) {
        (true, true) => ". It fits the quota, if that is etcd's default of 2 GiB",
        _ => "",
    };
    let base = base(gathered, chosen);
    let keys = checked.salvage.as_ref().map(|_| with_keys(recovery)).unwrap_or_default();
    let bump = recovery.bump_revision.max(BUMP);
    let state = format!("the state at revision {}{keys}", recovery.revision);
    let task = task(gathered, given, given.restored_with_bump.map(Some), &base, bump);
    let command = (gathered.command)(&task);
    let (roster, voters) = Roster::of_new_cluster(gathered, checked);
    let then = match (nodes.launch, voters.len()) {
        (None, _) => "",
        (Some(_), 0 | 1) => ". The command prints the steps that put it in place",
        (Some(_), _) => {
            ". Run this on every node, with the same inputs and its own settings, and take the steps that it prints"
        }
    };
    steps.push(step(
        format!(
            "write {state} for a new cluster. {has}. The revision is raised by {bump}, so that clients list again instead of missing \
             changes{quota}{then}"
        ),
        &command,
    ));
    if let Some(distribution) = Distribution::of(gathered.facts) {
        steps.extend(distribution.restore(format!("{base}.db").as_ref()));
        return;
    }
    if nodes.launch.is_none() {
        start_by_hand(gathered, (checked, recovery, given), &base, steps);
    }
    let short = if majority || (nodes.launch.is_some() && voters.len() <= 1) {
        // This command says itself how to go on.
        vec![step(format!("write {state} for a new cluster. {has}{then}"), command)]
    } else if nodes.are_ours() {
        let accept = if recovery.is_whole() { "" } else { ", which you must accept" };
        applied(nodes, (&roster, &voters), task, &format!("{state}. {has}{accept}"))
    } else {
        return;
    };
    shorten(steps.get_mut(first..).unwrap_or_default(), short);
}

/// The short way: one node becomes a cluster with the `state` that `task` recovers, and the others join it.
fn applied(
    nodes: &Nodes<'_>,
    (roster, voters): (&Roster, &[MemberId]),
    mut task: Task,
    state: &str,
) -> Vec<Step> {
    let gathered = nodes.gathered;
    let voters = roster.sorted(voters.iter().copied());
    let names = |ids: &[MemberId]| Vec::from_iter(ids.iter().map(|id| roster.name(*id)));
    let shown =
        |ids: &[MemberId]| listed(&Vec::from_iter(ids.iter().map(|id| roster.display_name(*id))));
    // The recovery also reads the data dir of its node, which must not have another history.
    let founder = match nodes.launch {
        Some(launch) => voters.iter().copied().find(|id| Some(roster.name(*id)) == launch.name),
        None => gathered.chosen().and_then(|one| one.member).filter(|id| voters.contains(id)),
    };
    let has_others = voters.len().max(gathered.conf().voters.len()) > 1;
    if let Task::Recover { apply, others_stopped, .. } = &mut task {
        (*apply, *others_stopped) = (true, has_others);
    }
    let mut steps = Vec::new();
    if has_others {
        let why = format!(
            "stop etcd on the nodes of {}. Power off a node that you cannot reach",
            shown(&voters)
        );
        steps.push(step(why, nodes.command(NodeAction::Stop, &names(&voters))));
    }
    let place = founder.map_or("one node".to_owned(), |id| format!("the node of {}", shown(&[id])));
    steps.push(step(
        format!("on {place}, with these files, start a new cluster from {state}"),
        (gathered.command)(&task),
    ));
    if voters.len() > 1 {
        let url = roster.client_urls(founder.as_slice()).concat().into_iter().next();
        let why = "on each other node, one at a time, set the old data aside and join that cluster";
        steps.push(step(
            format!("{why}{}", if url.is_none() { ". URL is its client URL" } else { "" }),
            nodes.command(
                NodeAction::Rejoin(url.or_else(|| Some("URL".to_owned()))),
                &names(&voters),
            ),
        ));
    }
    if gathered.facts.iter().all(|one| one.is_file) {
        limit(&mut steps, "only if the cluster has lost its majority or its data");
    }
    steps
}

/// Adds a step for each member whose data dir is in the directory `base`.
fn start_by_hand(
    gathered: &Gathered<'_>,
    (checked, recovery, given): (&Checked, &Recovery, &Given),
    base: &str,
    steps: &mut Vec<Step>,
) {
    let (roster, voters) = Roster::of_new_cluster(gathered, checked);
    let initial = roster.initial_cluster(&voters);
    let nodes: Vec<Node> =
        voters.iter().filter_map(|id| roster.member(*id)).map(|one| roster.node(one)).collect();
    let known: Vec<Member> = roster.known().collect();
    let mut start = Start::new(&nodes, &known, &initial);
    start.db_bytes = recovery.db_bytes;
    let mut first = format!(
        "move the old data dir away on every node before a recovered one takes its place. {}",
        restored_log(gathered)
    );
    if gathered.facts.iter().any(|one| one.given_wal_dir.is_some()) {
        first += "Move the old WAL dir away too, or etcd applies the old log again: put member/wal of the recovered data dir in its \
                  place, or start etcd without a WAL dir. ";
    }
    for change in Roster::new(gathered).stored(gathered, checked).decided().changes() {
        first += &format!("In the new cluster, {change}. ");
    }
    for node in &nodes {
        let (data_dir, shown) = (Path::new(base).join(&node.name), roster.display_name(node.id));
        let why = format!(
            "{first}Copy {} to the node of {shown} and start the member there, with the node's own unit or manifest, or like this",
            data_dir.display()
        );
        steps.push(step(
            why,
            shell::line(start.with_quota(node, &data_dir, None, given.quota_bytes)),
        ));
        first.clear();
    }
}

fn export_v2(gathered: &Gathered<'_>, chosen: &Facts, steps: &mut Vec<Step>) {
    if chosen.has(Code::V2Data) {
        let output = format!("{}-v2.json", base(gathered, chosen)).into();
        let export = Task::ExportV2 {
            input: chosen.path.clone(),
            wal_dir: chosen.given_wal_dir.clone(),
            output,
        };
        let why = "a new cluster gets no keys of the v2 API: write them to a file before you remove the old data dir";
        steps.push(step(why, (gathered.command)(&export)));
    }
}

/// Adds the steps for a member whose db and log give different states.
fn both_states(gathered: &Gathered<'_>, chosen: &Facts, steps: &mut Vec<Step>) {
    let base = base(gathered, chosen);
    let mut outputs = Vec::new();
    for (number, way) in (1..).zip(chosen.ways()) {
        // A save with the log would refuse this db, because the two differ.
        let way = if *way == Way::Plain { &Way::NoWal } else { way };
        let output = PathBuf::from(format!("{base}-{number}.db"));
        let why = match (way, chosen.log.as_ref().filter(|log| log.restored.is_some())) {
            (Way::FromWal, Some(log)) => format!(
                "save what was written since a restore, which only the log has{}",
                log.lacks_dependent()
            ),
            (way, _) => format!("save {}", what(way)),
        };
        let (input, wal_dir) = (chosen.path.clone(), chosen.given_wal_dir.clone());
        let save =
            Task::Save { input, is_file: false, wal_dir, way: way.clone(), output: output.clone() };
        steps.push(step(why, (gathered.command)(&save)));
        outputs.push(output);
    }
    for output in outputs {
        let why = format!("if {} is the right state, see how to recover it", output.display());
        steps.push(step(
            why,
            (gathered.command)(&Task::Doctor { paths: vec![output], wal_dirs: Vec::new() }),
        ));
    }
}

/// Describes the result of a way of reading.
fn what(way: &Way) -> &'static str {
    match way {
        Way::Plain | Way::Received(_) => "what the db holds",
        Way::NoWal => "what the db alone holds",
        Way::FromWal => "what the log alone holds",
        Way::LogOf { .. } => "what the db holds with that log",
        Way::To(_) => "what is good in the log",
    }
}

/// The name of the outputs. It is derived from the old cluster id and the state, so it differs from earlier ones.
pub(super) fn base(gathered: &Gathered<'_>, chosen: &Facts) -> String {
    let mut hasher = SipHasher13::new();
    let cluster = chosen.cluster.or(gathered.facts.iter().find_map(|one| one.cluster));
    hasher.write_u64(cluster.map_or(0, |id| id.0));
    let log = chosen.log.as_ref();
    hasher.write_u64(log.map_or(0, |log| log.last().index));
    hasher.write_u64(log.and_then(|log| log.marks.last()).map_or(0, |mark| mark.digest));
    let revision = chosen.state.as_ref().map_or(0, |state| state.revision);
    hasher.write_i64(revision);
    format!("recovered-{revision}-{:06x}", hasher.finish() & 0xff_ffff)
}
