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
    wal_dir_steps::{unset_wal_dir, without_log},
    words::{
        NEWEST, QUORUM_IS_LOST, fall_back, listed, set_condition, shorten, shorten_for_copy, step,
    },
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

/// What the earlier steps assume about the old cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OldCluster {
    /// A quorum of its members can start on these files.
    CanStart,
    /// It may still be running without these members, which can then rejoin it.
    MayBeRunning,
    /// No earlier step continues it.
    Unavailable,
}

/// Adds the steps that create a new cluster from `chosen`. If its db and WAL disagree, they save both versions instead, and
/// if it has no v3 keys, they only export any v2 keys. The steps get a condition where the old cluster or better data may
/// still exist. Returns a short summary, or `None` if nothing can be recovered.
pub(super) fn recover(
    nodes: &Nodes<'_>,
    (checked, given): (&Checked, &Given),
    chosen: &Facts,
    old_cluster: OldCluster,
    steps: &mut Vec<Step>,
) -> Option<String> {
    let (gathered, first_step) = (nodes.gathered, steps.len());
    let old_quorum_can_start = old_cluster == OldCluster::CanStart;
    let what = match (&checked.obstacle, &checked.recovery) {
        (Some(Obstacle::TwoStates), _) => {
            add_save_db_and_wal_steps(gathered, chosen, steps);
            "save the contents of the db and the WAL separately, then compare them"
        }
        (_, Some(recovery)) => {
            add_v2_export_step(gathered, chosen, steps);
            add_new_cluster_steps(
                nodes,
                (checked, recovery, given),
                chosen,
                old_quorum_can_start,
                steps,
            );
            "recover a new cluster"
        }
        (Some(Obstacle::Empty), _) => {
            add_v2_export_step(gathered, chosen, steps);
            "export the keys of the v2 API"
        }
        _ => return None,
    };
    let other_backup = same_backup_condition(gathered);
    let logs_lost =
        format!("only if the missing WALs are lost for good{}", quorum_lost_clause(gathered));
    let may_rejoin = old_cluster == OldCluster::MayBeRunning;
    let added_steps = steps.get_mut(first_step..).unwrap_or_default();
    // Word the condition for the summary and for the steps. `fall_back` also marks the steps as only needed if the earlier
    // ones, which keep the old cluster, cannot work.
    let (short, only_if) = if old_quorum_can_start {
        fall_back(added_steps, "the nodes are gone");
        ("the nodes are gone", "only if the nodes are gone and these copies are all that is left")
    } else if chosen.is_file
        && gathered.survey.quorum.as_ref().is_some_and(|it| it.majority)
        && checked.recovery.as_ref().is_some_and(|it| it.proposed_by == Rule::NewerBackup)
    {
        (
            "the nodes have no newer data dirs",
            "only if the nodes have no newer data dirs (these copies are outdated: the snapshot contains writes that they are missing)",
        )
    } else if let Some(only_if) = &other_backup {
        ("both come from one backup", only_if.as_str())
    } else if without_log(gathered).next().is_some() {
        if may_rejoin {
            fall_back(added_steps, QUORUM_IS_LOST);
        }
        ("the WALs are lost", logs_lost.as_str())
    } else if missing_voter_count(gathered) > 0 {
        if may_rejoin {
            fall_back(added_steps, QUORUM_IS_LOST);
        }
        (
            "the other members are lost",
            "only if the cluster has permanently lost too many voters to form a quorum",
        )
    } else {
        return Some(what.to_owned());
    };
    set_condition(added_steps, only_if);
    Some(format!("if {short}, {what}"))
}

/// Returns the last-resort step that recovers the newest data although parts of it are missing, or `None` if there is
/// nothing to salvage. Its condition tells the user when to prefer it to a consistent recovery or another copy.
pub(super) fn salvage(gathered: &Gathered<'_>, checked: &Checked, given: &Given) -> Option<Step> {
    let Some(salvage) = &checked.salvage else { return salvage_lone_db(gathered, given) };
    let unverified = match salvage.doubtful_keys.len() {
        0 => String::new(),
        count => {
            format!(" ({})", counted(count as u64, "key is unverified", "keys are unverified"))
        }
    };
    let why = format!(
        "salvage the data at revision {}{}{unverified}. The data is incomplete (see the warnings) and may not match any past \
         state of the cluster",
        salvage.revision,
        key_count_clause(salvage),
    );
    let (name, given) =
        (format!("salvaged-{}", salvage.revision), Given { salvage: true, ..given.clone() });
    let mut step = step(why, command(gathered, &given, None, &name, salvage.bump_revision));
    let only_if = match checked.recovery {
        Some(_) => {
            "only if you need newer data than the recovery above provides, even if that data is inconsistent"
        }
        None => NOTHING_ELSE,
    };
    set_condition(
        std::slice::from_mut(&mut step),
        &format!("{only_if}{}", quorum_lost_clause(gathered)),
    );
    Some(step)
}

const NOTHING_ELSE: &str = "only if no other member or backup is available as an additional input";

/// Returns the salvage step if the only input is a data dir whose db was copied while etcd wrote to it, and which has no
/// WAL to identify its member. Otherwise returns `None`. Such a db is only pieced together on request, so the step cannot
/// name a revision.
fn salvage_lone_db(gathered: &Gathered<'_>, given: &Given) -> Option<Step> {
    let [input] = gathered.facts else { return None };
    if input.is_file || input.member.is_some() || !input.has(Code::HotCopy) {
        return None;
    }
    let why = "salvage the readable data for a new cluster. Unlike `salvage`, this command keeps the member list and bumps the revision";
    let given = Given { salvage: true, ..given.clone() };
    let mut step = step(why, command(gathered, &given, None, "salvaged", BUMP));
    set_condition(std::slice::from_mut(&mut step), NOTHING_ELSE);
    Some(step)
}

/// Returns a clause that adds "quorum is lost" to the condition for creating a new cluster, because voters that are not
/// among the inputs may still be running. The text is empty if no voter is missing or there is only one.
fn quorum_lost_clause(gathered: &Gathered<'_>) -> String {
    match gathered.conf().voters.len() {
        voters if voters > 1 && missing_voter_count(gathered) > 0 => {
            format!(", and too few of the {voters} voters are left for quorum")
        }
        _ => String::new(),
    }
}

/// Returns " with N keys" for a sentence about `state`, or an empty text if the number is unknown.
fn key_count_clause(state: &Recovery) -> String {
    state.keys.map(|keys| format!(" with {}", counted(keys, "key", "keys"))).unwrap_or_default()
}

/// Returns the `recover` command line for all inputs, with the output `name`. `earlier_bump` is the revision bump of the
/// restore that created the WALs, or `Some(None)` for a placeholder. `new_bump` is the bump to apply if the output is a
/// snapshot.
pub(super) fn command(
    gathered: &Gathered<'_>,
    given: &Given,
    earlier_bump: Option<Option<u64>>,
    name: &str,
    new_bump: u64,
) -> String {
    (gathered.command)(&task(gathered, given, earlier_bump, name, new_bump))
}

/// Returns the `recover` task for all inputs. It writes data dirs below `name`, owned like the old one, or for k3s and RKE2
/// a snapshot whose revision is raised by `new_bump`. `earlier_bump` is the revision bump of the restore that created the
/// WALs, or `Some(None)` if the user must fill it in.
pub(super) fn task(
    gathered: &Gathered<'_>,
    given: &Given,
    earlier_bump: Option<Option<u64>>,
    name: &str,
    new_bump: u64,
) -> Task {
    let dirs = gathered.chosen().into_iter().chain(gathered.facts).filter(|input| !input.is_file);
    let owner = dirs
        .filter_map(|input| input.path.metadata().ok().filter(|it| it.is_dir()))
        .map(|it| (it.uid(), it.gid()))
        .next();
    let is_k3s_or_rke2 = Distribution::of(gathered.facts).is_some();
    Task::Recover {
        paths: gathered.facts.iter().map(|input| input.path.clone()).collect(),
        wal_dirs: gathered.facts.iter().filter_map(wal_dir).collect(),
        restored_with_bump: earlier_bump,
        quota_bytes: given.quota_bytes,
        salvage: given.salvage,
        // Only root can give files away.
        owner: owner.filter(|(uid, _)| *uid != 0 && os::own_ids().0 == 0 && !is_k3s_or_rke2),
        output: if is_k3s_or_rke2 { format!("{name}.db").into() } else { name.into() },
        snapshot: is_k3s_or_rke2.then_some(new_bump),
        manifest: given.launch.as_ref().filter(|_| !is_k3s_or_rke2).map(|it| it.manifest.clone()),
        // The etcd release on the node may reject this data, unless it is written for that release.
        may_be_refused: gathered.chosen().is_some_and(|input| input.is_file)
            || gathered.facts.iter().any(|input| input.has(Code::RefusingRelease)),
        // By default, the command only writes its output. It does not install the data on the node.
        apply: false,
        others_stopped: false,
        is_repeated: false,
    }
}

/// Returns the WAL directory that a command must name for `input`: the separate one given for a data dir, or the one that
/// was replayed on a db file. `None` means that no such argument is needed.
fn wal_dir(input: &Facts) -> Option<PathBuf> {
    let replayed_wal_dir = input.ways().iter().find_map(|way| match way {
        Way::LogOf { wal_dir, .. } => Some(wal_dir.clone()),
        _ => None,
    });
    input.given_wal_dir.clone().or(replayed_wal_dir)
}

/// Returns the condition to show when one restored member's WAL is replayed on the db of another data dir that has no entry
/// after the restore. Such a WAL fits any freshly restored db, but gives correct data only if both came from the same
/// backup. Returns `None` in all other cases.
fn same_backup_condition(gathered: &Gathered<'_>) -> Option<String> {
    // `pair` has the input indexes of that WAL and that db. With `after_own`, the db's own WAL is replayed first, so the db
    // counts as being at the last entry that this replay reaches.
    let pair = gathered.survey.pair?;
    let (log, db) = (gathered.facts.get(pair.log)?, gathered.facts.get(pair.db)?);
    let restore_index = log.log.as_ref()?.restored?;
    let db_index = if pair.after_own { db.reach()?.index } else { db.state.as_ref()?.contained };
    (!db.is_file && db_index <= restore_index).then(|| {
        let (log, db) = (log.path.display(), db.path.display());
        format!(
            "only if {db} was restored from the same backup as {log}{} (otherwise, specify that backup together with {log})",
            quorum_lost_clause(gathered)
        )
    })
}

/// Counts the voters whose node has no data dir among the inputs. Without a membership from a raft log, each data dir is
/// assumed to be one voter, and backups alone give 0, because they say nothing about the nodes.
fn missing_voter_count(gathered: &Gathered<'_>) -> usize {
    let voters = gathered.conf().voters.len();
    match gathered.survey.quorum.as_ref().filter(|quorum| !quorum.conf.voters.is_empty()) {
        // `here` are the voters whose own dir is an input. For a `displaced` voter, its node's dir has another cluster id.
        Some(quorum) => voters.saturating_sub(quorum.here.len() + displaced(gathered).len()),
        None if gathered.facts.iter().all(|one| one.is_file) => 0,
        None => voters.saturating_sub(gathered.facts.iter().filter(|one| !one.is_file).count()),
    }
}

/// Adds the step that writes the recovered data and says what it may lack, and then the steps that start a new cluster on
/// it. k3s and RKE2 use their own restore. If the node's settings (`launch`) are known, the command prints the later steps
/// itself. Where possible, a shorter procedure is attached as an alternative.
fn add_new_cluster_steps(
    nodes: &Nodes<'_>,
    (checked, recovery, given): (&Checked, &Recovery, &Given),
    chosen: &Facts,
    old_quorum_can_start: bool,
    steps: &mut Vec<Step>,
) {
    let (gathered, first_step) = (nodes.gathered, steps.len());
    let has_several_voters =
        gathered.survey.quorum.as_ref().is_some_and(|it| it.conf.voters.len() > 1);
    let has_unused_files = recovery.ledger.iter().any(|line| line.cause.deserves_note());
    let is_complete = gathered.is_complete() && chosen.verdict() <= Some(Verdict::Recoverable);
    let has = match (recovery.is_whole(), is_complete, missing_voter_count(gathered)) {
        (false, ..) if recovery.left_out.is_empty() => {
            "The result may be missing the data listed in the warnings".to_owned()
        }
        (false, ..) => "The result is missing the data listed in the warnings".to_owned(),
        (true, ..) if has_unused_files => {
            "The result contains every write in these files, except those listed in the notes"
                .to_owned()
        }
        (true, true, _) if has_several_voters => {
            format!("No acknowledged write is lost, provided that {NEWEST}")
        }
        (true, true, _) => "No acknowledged write is lost".to_owned(),
        (true, false, missing) if missing > 0 && !old_quorum_can_start => format!(
            "The result contains every write in these files, but {} missing and may have received more writes. If you have other data dirs, specify them too",
            counted(missing as u64, "voter is", "voters are")
        ),
        (true, false, _) => "The result contains every write in these files".to_owned(),
    };
    let quota = match (recovery.fits_quota(), recovery.quota_assumed) {
        (true, true) => ". The data fits in etcd's default 2 GiB quota",
        _ => "",
    };
    let base = base(gathered, chosen);
    let keys = checked.salvage.as_ref().map(|_| key_count_clause(recovery)).unwrap_or_default();
    let bump = recovery.bump_revision.max(BUMP);
    let state = format!("the data at revision {}{keys}", recovery.revision);
    let task = task(gathered, given, given.restored_with_bump.map(Some), &base, bump);
    let command = (gathered.command)(&task);
    let (roster, voters) = Roster::of_new_cluster(gathered, checked);
    let then = match (nodes.launch, voters.len()) {
        (None, _) => "",
        (Some(_), 0 | 1) => ". The command prints instructions for installing the data",
        (Some(_), _) => {
            ". Run this command on each node with the same inputs and the node's own settings. It prints the next steps"
        }
    };
    steps.push(step(
        format!(
            "recover {state} for a new cluster. {has}. The revision is bumped by {bump} so that clients relist all keys instead \
             of missing changes{quota}{then}"
        ),
        &command,
    ));
    if let Some(distribution) = Distribution::of(gathered.facts) {
        steps.extend(distribution.restore(format!("{base}.db").as_ref()));
        return;
    }
    if nodes.launch.is_none() {
        add_manual_start_steps(gathered, (checked, recovery, given), &base, steps);
        let start = format!(
            "start each member on its node, as shown in the recovery output{}",
            membership_changes(gathered, checked)
        );
        let for_copy = vec![
            step(format!("recover {state} for a new cluster. {has}"), &command),
            step(start, "").after(before_first_start(gathered)),
        ];
        shorten_for_copy(steps.get_mut(first_step..).unwrap_or_default(), for_copy);
    }
    let short = if old_quorum_can_start || (nodes.launch.is_some() && voters.len() <= 1) {
        // This command says itself how to go on.
        vec![step(format!("recover {state} for a new cluster. {has}{then}"), command)]
    } else if nodes.can_etcdsnap_control() {
        let accept = if recovery.is_whole() { "" } else { ". You must explicitly accept any loss" };
        in_place_recovery_steps(nodes, (&roster, &voters), task, &format!("{state}. {has}{accept}"))
    } else {
        return;
    };
    shorten(steps.get_mut(first_step..).unwrap_or_default(), short);
}

/// Returns the alternative to the manual recovery steps, in which etcdsnap acts on the nodes itself: stop all members, run
/// the recovery `task` on one node to start a new cluster there, and let the others join it. `state` describes the
/// recovered data for the explanation.
fn in_place_recovery_steps(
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
        let why = format!("stop etcd on the nodes hosting {}", shown(&voters));
        let stop = nodes.step(&why, NodeAction::Stop, &names(&voters));
        steps.push(stop.after(["power off any etcd node that you cannot reach"]));
    }
    let place =
        founder.map_or("one node".to_owned(), |id| format!("the node hosting {}", shown(&[id])));
    steps.push(
        step(
            format!("start a new cluster on {place} using {state} from these files"),
            (gathered.command)(&task),
        )
        .on_node(),
    );
    if voters.len() > 1 {
        let url = roster.client_urls(founder.as_slice()).concat().into_iter().next();
        let mut why = "join the other nodes to the new cluster, one at a time. This command moves the old data away".to_owned();
        if url.is_none() {
            why += ". Replace URL with the client URL of the new cluster";
        }
        let rejoin = NodeAction::Rejoin(url.or_else(|| Some("URL".to_owned())));
        steps.push(nodes.step(&why, rejoin, &names(&voters)));
    }
    if gathered.facts.iter().all(|one| one.is_file) {
        set_condition(&mut steps, "only if the cluster has lost quorum or its data");
    }
    steps
}

/// Adds a step with the etcd command line for each voter of the new cluster, whose recovered data dirs are in `output_dir`.
/// Only the first step lists the preparations and the membership changes.
fn add_manual_start_steps(
    gathered: &Gathered<'_>,
    (checked, recovery, given): (&Checked, &Recovery, &Given),
    output_dir: &str,
    steps: &mut Vec<Step>,
) {
    let (roster, voters) = Roster::of_new_cluster(gathered, checked);
    let initial_cluster = roster.initial_cluster(&voters);
    let nodes: Vec<Node> =
        voters.iter().filter_map(|id| roster.member(*id)).map(|one| roster.node(one)).collect();
    let all_members: Vec<Member> = roster.known().collect();
    let mut start = Start::new(&nodes, &all_members, &initial_cluster);
    start.db_bytes = recovery.db_bytes;
    let mut preparations = before_first_start(gathered);
    let mut changes = membership_changes(gathered, checked);
    for node in &nodes {
        let (data_dir, shown) =
            (Path::new(output_dir).join(&node.name), roster.display_name(node.id));
        let why = format!(
            "start {shown} on its node, with a copy of {} as its data dir. Use the node's own unit or manifest, or this command{changes}",
            data_dir.display()
        );
        let command = shell::line(start.with_quota(node, &data_dir, None, given.quota_bytes));
        steps.push(step(why, command).after(std::mem::take(&mut preparations)));
        changes.clear();
    }
}

/// What the user must do before the first member of a new cluster starts.
fn before_first_start(gathered: &Gathered<'_>) -> Vec<&'static str> {
    let mut actions = vec![
        "stop etcd on every node of the old cluster",
        "move the old data dir away on every node",
    ];
    if gathered.facts.iter().any(|one| one.given_wal_dir.is_some()) {
        actions.push("move the old WAL dir away too, or etcd will apply the old WAL again");
    }
    // A recovered data dir contains its own WAL, so the user may also have to remove --wal-dir.
    actions.extend(unset_wal_dir(gathered));
    actions
}

/// Returns sentences to append to a step, one for each way in which the new cluster's members differ from the old ones. The
/// text is empty if they are the same.
fn membership_changes(gathered: &Gathered<'_>, checked: &Checked) -> String {
    let mut sentences = String::new();
    let old_membership = Roster::new(gathered).stored(gathered, checked);
    let new_membership = old_membership.decided();
    for change in new_membership.changes() {
        sentences += &format!(". In the new cluster, {change}");
    }
    sentences
}

/// Adds the step that exports the v2 API keys of the `chosen` input to a JSON file, if it has any.
fn add_v2_export_step(gathered: &Gathered<'_>, chosen: &Facts, steps: &mut Vec<Step>) {
    if chosen.has(Code::V2Data) {
        let output = format!("{}-v2.json", base(gathered, chosen)).into();
        let export = Task::ExportV2 {
            input: chosen.path.clone(),
            wal_dir: chosen.given_wal_dir.clone(),
            output,
        };
        let why = "export the v2 API keys to a file before you remove the old data dir. These keys are not copied to a new cluster";
        steps.push(step(why, (gathered.command)(&export)));
    }
}

/// Adds the steps for a member whose db and WAL contain different data: save a snapshot by each recovery method, and then
/// diagnose each snapshot. The user must decide which is correct.
fn add_save_db_and_wal_steps(gathered: &Gathered<'_>, chosen: &Facts, steps: &mut Vec<Step>) {
    let base = base(gathered, chosen);
    let mut outputs = Vec::new();
    for (number, way) in (1..).zip(chosen.ways()) {
        // A save with the log would refuse this db, because the two differ.
        let way = if *way == Way::Plain { &Way::NoWal } else { way };
        let output = PathBuf::from(format!("{base}-{number}.db"));
        // `lacks_dependent` warns of writes whose outcome depends on the restored keys, which the WAL does not have.
        let why = match (way, chosen.log.as_ref().filter(|log| log.restored.is_some())) {
            (Way::FromWal, Some(log)) => format!(
                "save the post-restore writes, which exist only in the WAL{}",
                log.lacks_dependent()
            ),
            (way, _) => format!("save {}", describe_saved_data(way)),
        };
        let (input, wal_dir) = (chosen.path.clone(), chosen.given_wal_dir.clone());
        let save =
            Task::Save { input, is_file: false, wal_dir, way: way.clone(), output: output.clone() };
        steps.push(step(why, (gathered.command)(&save)));
        outputs.push(output);
    }
    for output in outputs {
        let why = format!(
            "check {} if it contains the correct data. This command prints recovery instructions",
            output.display()
        );
        steps.push(step(
            why,
            (gathered.command)(&Task::Doctor { paths: vec![output], wal_dirs: Vec::new() }),
        ));
    }
}

/// Describes the data that the recovery method `way` yields, as the object of "save" in a step.
fn describe_saved_data(way: &Way) -> &'static str {
    match way {
        Way::Plain | Way::Received(_) => "the data of the db",
        Way::NoWal => "the data in the db alone",
        Way::FromWal => "the data of the WAL alone",
        Way::LogOf { .. } => "the result of applying the WAL to the db",
        Way::To(_) => "the data up to the last intact WAL entry",
    }
}

/// Returns the base name for the outputs of a recovery from `chosen`, as `recovered-REVISION-HASH`. The hash covers the
/// cluster id, the last WAL entry and the revision, so the name is stable for the same data and differs from that of other
/// recoveries.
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
