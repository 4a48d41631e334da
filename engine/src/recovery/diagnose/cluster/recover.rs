//! The steps that create a new cluster from the best state: recover, and start every member.

use std::{
    hash::Hasher as _,
    path::{Path, PathBuf},
};

use siphasher::sip::SipHasher13;

use super::{
    check::{BUMP, Checked, Obstacle},
    distribution::Distribution,
    elsewhere::{restored_log, without_log},
    facts::Facts,
    gathered::Gathered,
    inputs::Given,
    recovery::Recovery,
    roster::Roster,
    step::Step,
    task::Task,
    words::{NEWEST, limit, step},
};
use crate::{
    base::finding::{Code, counted},
    base::os::{self, MetadataExt as _},
    base::shell,
    keyspace::schema::members::Member,
    recovery::diagnose::{Verdict, Way},
    recovery::start_command::{Node, Start},
};

/// Adds the steps for a new cluster, and returns what the first of them does. `majority` is whether the old members can start.
pub(super) fn recover(
    gathered: &Gathered<'_>,
    (checked, given): (&Checked, &Given),
    chosen: &Facts,
    majority: bool,
    steps: &mut Vec<Step>,
) -> Option<String> {
    let first = steps.len();
    let what = match (&checked.obstacle, &checked.recovery) {
        (Some(Obstacle::TwoStates), _) => {
            both_states(gathered, chosen, steps);
            "save both states, and compare them"
        }
        (_, Some(recovery)) => {
            export_v2(gathered, chosen, steps);
            new_cluster(gathered, (checked, recovery, given), chosen, majority, steps);
            "recover a new cluster"
        }
        (Some(Obstacle::Empty), _) => {
            export_v2(gathered, chosen, steps);
            "export the keys of the v2 API"
        }
        _ => return None,
    };
    let other_backup = other_backup(gathered);
    let (short, only_if) = if majority {
        ("the nodes are gone", "only if the nodes are gone and these copies are all that is left")
    } else if chosen.is_file
        && gathered.survey.quorum.as_ref().is_some_and(|it| it.majority)
        && checked.recovery.as_ref().is_some_and(|it| it.rule == "newer-backup")
    {
        (
            "the nodes have no newer dirs",
            "only if the nodes have no newer data dirs: these dirs are older copies, because they lack writes that the snapshot has",
        )
    } else if let Some(only_if) = &other_backup {
        ("both come from one backup", only_if.as_str())
    } else if without_log(gathered).next().is_some() {
        ("the logs are lost", "only if the missing logs are lost for good")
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
    let salvage = checked.offered(gathered.facts.len())?;
    let why = format!(
        "write the state at revision {}{}, {} of them in doubt. It has the holes that the warnings name, so the cluster may never have had it",
        salvage.revision,
        with_keys(salvage),
        salvage.doubtful_keys.len()
    );
    let (name, given) =
        (format!("salvaged-{}", salvage.revision), Given { salvage: true, ..given.clone() });
    let mut step = step(why, command(gathered, &given, None, &name, salvage.bump_revision));
    limit(
        std::slice::from_mut(&mut step),
        match checked.recovery {
            Some(_) => {
                "only if newer data matters more than a consistent state, in place of the recovery above"
            }
            None => "only if there is no other member and no backup to pass too",
        },
    );
    Some(step)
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
    let dirs = gathered.chosen().into_iter().chain(gathered.facts).filter(|one| !one.is_file);
    let owner = dirs
        .filter_map(|one| one.path.metadata().ok().filter(|it| it.is_dir()))
        .map(|it| (it.uid(), it.gid()))
        .next();
    let is_managed = Distribution::of(gathered.facts).is_some();
    (gathered.command)(&Task::Recover {
        paths: gathered.facts.iter().map(|one| one.path.clone()).collect(),
        wal_dirs: gathered.facts.iter().filter_map(wal_dir).collect(),
        restored_with_bump: bump,
        quota_bytes: given.quota_bytes,
        salvage: given.salvage,
        // Only root can give files away.
        owner: owner.filter(|(uid, _)| *uid != 0 && os::own_ids().0 == 0 && !is_managed),
        output: if is_managed { format!("{name}.db").into() } else { name.into() },
        snapshot: is_managed.then_some(raise),
    })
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
            "only if {db} was restored from the same backup as {log}; if not, pass that backup with {log}"
        )
    })
}

/// Number of voters without a dir here.
fn missing(gathered: &Gathered<'_>) -> usize {
    let quorum = gathered.survey.quorum.as_ref();
    quorum.map_or(0, |quorum| quorum.conf.voters.len().saturating_sub(quorum.here.len()))
}

fn new_cluster(
    gathered: &Gathered<'_>,
    (checked, recovery, given): (&Checked, &Recovery, &Given),
    chosen: &Facts,
    majority: bool,
    steps: &mut Vec<Step>,
) {
    let several = gathered.survey.quorum.as_ref().is_some_and(|it| it.conf.voters.len() > 1);
    let is_complete = gathered.is_complete() && chosen.verdict() <= Some(Verdict::Recoverable);
    let has = match (recovery.is_whole(), is_complete, missing(gathered)) {
        (false, ..) if recovery.left_out.is_empty() => {
            "It may lack what the warnings name".to_owned()
        }
        (false, ..) => "It lacks what the warnings name".to_owned(),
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
    steps.push(step(
        format!(
            "write the state at revision {}{keys} for a new cluster. {has}. The revision is raised by {bump}, so that clients list \
             again instead of missing changes{quota}",
            recovery.revision
        ),
        command(gathered, given, given.restored_with_bump.map(Some), &base, bump),
    ));
    if let Some(distribution) = Distribution::of(gathered.facts) {
        steps.extend(distribution.restore(format!("{base}.db").as_ref()));
        return;
    }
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
        let (data_dir, shown) = (Path::new(&base).join(&node.name), roster.display_name(node.id));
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
