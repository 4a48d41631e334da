//! The steps if a majority is available: start its members on their own data dirs, and replace the lost ones.

use std::path::{Path, PathBuf};

use super::{
    context::Gathered,
    displaced::in_place_of,
    distribution_steps::Distribution,
    etcdctl::{Etcdctl, with_retries},
    node_commands::Nodes,
    roster::Roster,
    step::Step,
    words::{NEWEST, listed, set_condition, shorten, step},
};
use crate::{
    base::finding::{Code, Severity},
    base::ids::MemberId,
    base::shell,
    keyspace::schema::members::Member,
    recovery::diagnose::MissingPermission,
    recovery::diagnose::Verdict,
    recovery::diagnose::cluster::{
        choice::final_checks::Checked,
        comparison::{
            facts::Facts,
            survey::{Discount, Quorum, Standing},
        },
    },
    recovery::start_command::{Node, Start},
};

/// The voters and learners whose dirs can be started and have the right contents.
pub(super) struct IntactMembers {
    voters: Vec<MemberId>,
    learners: Vec<MemberId>,
    /// The members that have diverged from them.
    wrong: Vec<MemberId>,
}

impl IntactMembers {
    /// Selects the members that keep their data dirs: the intact voters and the learners that can start, except for the
    /// members in `wrong`, whose data has diverged.
    pub(super) fn new(gathered: &Gathered<'_>, quorum: &Quorum, wrong: &[MemberId]) -> Self {
        let roster = Roster::new(gathered);
        let has_correct_data = |id: &MemberId| !wrong.contains(id);
        let learners = quorum.conf.learners.iter().map(|id| MemberId(*id));
        let learners = learners.filter(|id| startable_data_dir(gathered, *id).is_some());
        Self {
            voters: roster.sorted(quorum.intact.iter().copied().filter(has_correct_data)),
            learners: roster.sorted(learners.filter(has_correct_data)),
            wrong: wrong.to_vec(),
        }
    }

    /// Returns those of these intact members that have a data dir among the inputs and are not running, so a step must
    /// start them.
    fn stopped(&self, gathered: &Gathered<'_>) -> Vec<MemberId> {
        let is_stopped =
            |id: &MemberId| startable_data_dir(gathered, *id).is_some_and(|one| !one.running);
        self.voters.iter().chain(&self.learners).copied().filter(is_stopped).collect()
    }

    /// Whether a step must start one of these members.
    pub(super) fn has_stopped(&self, gathered: &Gathered<'_>) -> bool {
        !self.stopped(gathered).is_empty()
    }

    /// Whether these voters can elect a leader.
    pub(super) fn is_majority(&self, quorum: &Quorum) -> bool {
        self.voters.len() >= quorum.conf.majority()
    }

    /// The client URLs of each voter. A learner refuses most requests.
    pub(super) fn client_urls(&self, gathered: &Gathered<'_>) -> Vec<Vec<String>> {
        Roster::new(gathered).client_urls(&self.voters)
    }
}

/// Returns the data dir on which the member `id` can be started, perhaps after damaged files are moved away. Returns `None`
/// if no input can start, or there is a reason (`discount`) to distrust its WAL, such as being an outdated copy.
fn startable_data_dir<'g>(gathered: &Gathered<'g>, id: MemberId) -> Option<&'g Facts> {
    let is_startable = |(input, standing): &(&Facts, &Standing)| {
        input.member == Some(id) && input.starts.is_some() && standing.discount.is_none()
    };
    gathered.facts.iter().zip(&gathered.survey.standings).find(is_startable).map(|(input, _)| input)
}

/// Returns the sentence that qualifies "No data is lost" in the advice to start the intact members. Only the first
/// reservation that applies is given. `None` means that the files give no cause for one.
pub(super) fn possible_loss(gathered: &Gathered<'_>, checked: &Checked) -> Option<String> {
    let standings = || gathered.facts.iter().zip(&gathered.survey.standings);
    // A dir is outdated if it was rolled back, or if its WAL lacks votes or terms that its member wrote (`Forgetful`).
    let is_outdated = |standing: &Standing| {
        matches!(standing.discount, Some(Discount::RolledBack | Discount::Forgetful))
    };
    let outdated_copies = standings().filter(|(_, standing)| is_outdated(standing));
    let outdated_copies: Vec<String> =
        outdated_copies.map(|(input, _)| input.path.display().to_string()).collect();
    let has_finding = |code: Code, severity: Severity| {
        let judged = gathered.facts.iter().filter_map(|input| input.judged.as_ref().ok());
        let mut findings = judged.flat_map(|judged| &judged.findings);
        findings.any(|finding| finding.code == code && finding.severity == severity)
    };
    let was_forced_new_cluster = gathered
        .facts
        .iter()
        .any(|input| input.log.as_ref().is_some_and(|log| log.forced.is_some()));
    Some(if !checked.is_whole() {
        "The writes listed in the warnings may be missing".to_owned()
    } else if !outdated_copies.is_empty() {
        // Dirs are usually copied together.
        format!(
            "The data in {} is outdated. No data is lost, provided that the other data dirs are current",
            listed(&outdated_copies)
        )
    } else if has_finding(Code::UnsyncedWal, Severity::Warning) {
        "No data is lost if the zeros in the WAL were caused by a power cut".to_owned()
    } else if has_finding(Code::TornWal, Severity::Warning) {
        "No data is lost if the WAL was copied completely. However, the last WAL file is shorter than expected".to_owned()
    } else if has_finding(Code::RefusedTxn, Severity::Warning) {
        "No data is lost, but see the warning about a refused transaction".to_owned()
    } else if was_forced_new_cluster {
        "No data written since --force-new-cluster is lost".to_owned()
    } else {
        return None;
    })
}

/// How many entries a follower can be behind without a reason to suspect an older copy.
const MAX_NORMAL_LAG: u64 = 100;

/// Adds the steps that start the stopped members among `good`, the intact members that form a quorum. Where needed, steps
/// to free disk space or move damaged files away come first. The first step also says whether data may be lost. Returns a
/// short summary, or `None` if no member needs starting.
pub(super) fn start(
    nodes: &Nodes<'_>,
    checked: &Checked,
    (quorum, good): (&Quorum, &IntactMembers),
    steps: &mut Vec<Step>,
) -> Option<Vec<String>> {
    let gathered = nodes.gathered;
    let voters = quorum.conf.voters.len();
    let roster = Roster::new(gathered);
    let stopped = good.stopped(gathered);
    let ids = || stopped.iter().copied();
    ids().next()?;
    let names: Vec<String> = ids().map(|id| roster.display_name(id)).collect();
    let is_damaged = gathered.damaged_member_count(&good.voters) > 0
        || gathered.has_files_in_the_way(&good.voters);
    let all = match voters {
        1 => String::new(),
        _ if is_damaged => {
            format!(
                ". {} of {voters} voters have all their data, which is enough for quorum",
                good.voters.len()
            )
        }

        _ => format!(
            ". {} of {voters} voters are intact, which is enough for quorum",
            good.voters.len()
        ),
    };
    let possible_loss = possible_loss(gathered, checked);
    // A young cluster may have replaced a wiped one.
    let is_young = gathered.facts.iter().any(|input| input.has(Code::NewlyFounded));
    let no_loss =
        if is_young { "No data written since the bootstrap is lost" } else { "No data is lost" };
    let lost = possible_loss.as_deref().unwrap_or(no_loss);
    // A standing says how many entries an input is `behind`, and gives any reason to distrust its WAL (`discount`).
    let standings = gathered.facts.iter().zip(&gathered.survey.standings);
    let far_behind: Vec<String> = standings
        .filter(|(one, standing)| {
            let behind = standing.behind.is_some_and(|behind| behind > MAX_NORMAL_LAG);
            behind
                && standing.discount.is_none()
                && one.member.is_some_and(|id| good.voters.contains(&id))
        })
        .map(|(one, _)| one.path.display().to_string())
        .collect();
    let unless = match far_behind.as_slice() {
        // The files alone cannot rule this out.
        [] if voters > 1 && possible_loss.is_none() => format!(", provided that {NEWEST}"),
        [] => String::new(),
        [one] => format!(", unless {one} is an outdated copy (it is far behind the other members)"),
        many => format!(
            ", unless one of {} is an outdated copy (they are far behind the other members)",
            listed(many)
        ),
    };
    // Only the first step says this.
    let mut outlook = format!("{all}. {lost}{unless}");
    let place = if names.len() == 1 { "its node" } else { "their nodes" };
    let has_full_disk = |id: &MemberId| {
        startable_data_dir(gathered, *id).is_some_and(|one| one.has(Code::DiskFull))
    };
    // `starts` lists the files to move away before etcd can start on a dir, and is `None` if it cannot start at all.
    let has_files_to_move = |id: MemberId| {
        startable_data_dir(gathered, id).is_some_and(|one| one.starts != Some(Vec::new()))
    };
    let has_short_wal = |id: MemberId| {
        let mut findings = startable_data_dir(gathered, id).into_iter().flat_map(Facts::findings);
        findings.any(|it| it.code == Code::TornWal && it.severity == Severity::Warning)
    };
    let preparation = match (
        ids().find(has_full_disk).and_then(|id| startable_data_dir(gathered, id)),
        ids().any(has_files_to_move),
    ) {
        (Some(full), _) => {
            let wal_dir = full.wal_dir.as_ref().unwrap_or(&full.path);
            let why = format!(
                "free at least 64 MB on the disk of each member before you start etcd. Do not remove any file from a data dir. This \
                 command shows the free space{outlook}"
            );
            steps.push(step(
                why,
                shell::line(["df".as_ref(), "-h".as_ref(), &*shell::operand(wal_dir)]),
            ));
            outlook.clear();
            Some("free 64 MB or more")
        }
        (None, true) => {
            // The summary says what is lost.
            if voters == 1 && possible_loss.is_none() {
                outlook.clear();
            }
            Some("move the damaged files away")
        }
        (None, false) if nodes.are_containers => Some("turn ETCD_DISASTER_RECOVERY off"),
        (None, false) if voters == 1 && ids().any(has_short_wal) => {
            Some("check that the WAL is complete")
        }
        (None, false) => None,
    };
    let mut repairs_permissions = false;
    let mut waits = if voters == 1 || nodes.are_containers {
        ""
    } else {
        ". The command blocks until quorum is reached, so do not wait for it"
    };
    for id in ids() {
        let shown = roster.display_name(id);
        let dir = startable_data_dir(gathered, id);
        if let Some(dir) = dir.filter(|dir| dir.has(Code::FileOwner))
            && let Some(missing) = MissingPermission::of_owner(&dir.path, dir.wal_dir.as_deref())
        {
            let why =
                format!("give etcd's user access to its files on {shown}'s node. {REAL_PATH_HINT}");
            steps.push(step(why, missing.command));
            repairs_permissions = true;
        }
        let files_to_move = dir.and_then(|one| one.starts.as_deref()).unwrap_or_default();
        if !files_to_move.is_empty() {
            let (files, rebuilt) = match files_to_move {
                [file] if file.ends_with("db") => ("the db", "the db"),
                [_] => ("this file", "what it needs"),
                _ => ("these files", "what it needs"),
            };
            steps.push(step(
                format!("move {files} away on {shown}'s node. {REAL_PATH_HINT}. etcd rebuilds {rebuilt} from the WAL when it \
                    starts{outlook}"),
                moved_aside(files_to_move),
            ));
            outlook.clear();
        }
        let why = format!(
            "start {shown} on its node with its original data dir{}{waits}{outlook}",
            nodes.start_caveat()
        );
        steps.push(nodes.start(&why, &[roster.name(id)]).with_short_form([]));
        outlook.clear();
        waits = "";
    }
    let together = if names.len() > 1 { ", at the same time" } else { "" };
    let why = format!("start {} on {place}{together}. {lost}{unless}", listed(&names));
    let short = nodes.short_start(&why, &Vec::from_iter(ids().map(|id| roster.name(id))));
    steps.last_mut()?.short = Some(vec![short]);
    let mut outline = Vec::from_iter(preparation.map(str::to_owned));
    outline.extend(repairs_permissions.then(|| "repair the permissions".to_owned()));
    outline.push(format!("start {} on {place}", listed(&names)));
    Some(outline)
}

/// People usually name copies of the data dirs, but these commands must run on the originals.
const REAL_PATH_HINT: &str = "Use the path of the real data dir, not a copy";

/// Adds the steps that replace members once the intact quorum `good` is running. Every other voter, and each damaged or
/// diverged learner, is removed and then added back without its data. A learner that is merely not among the inputs is
/// kept. Under k3s and RKE2, only voters are replaced, through their Kubernetes nodes.
pub(super) fn replace(
    nodes: &Nodes<'_>,
    quorum: &Quorum,
    good: &IntactMembers,
    steps: &mut Vec<Step>,
) {
    let gathered = nodes.gathered;
    let roster = Roster::new(gathered);
    let data_dir_of = |id: MemberId| {
        let own = gathered.facts.iter().find(|one| one.member == Some(id) && !one.is_file);
        own.or_else(|| in_place_of(gathered, id)).or_else(|| gathered.wiped_dir_of(id))
    };
    let voters = quorum.conf.voters.iter().map(|id| MemberId(*id));
    let lost_voters = roster.sorted(voters.filter(|id| !good.voters.contains(id)));
    if let Some(distribution) = Distribution::of(gathered.facts) {
        for id in lost_voters {
            let shown = roster.display_name(id);
            let remove = format!(
                "delete {shown}'s Kubernetes node once the other members are running. This removes its etcd member"
            );
            let rejoin = distribution.rejoin(&format!("on {shown}'s node"));
            ReplacementNeed::new(good, &roster, id, data_dir_of(id))
                .add(vec![step(remove, "kubectl delete node NAME"), rejoin], steps);
        }
        return;
    }
    let (kept_learners, damaged_learners): (Vec<_>, Vec<_>) =
        quorum.conf.learners.iter().map(|id| MemberId(*id)).partition(|id| {
            good.learners.contains(id) || (data_dir_of(*id).is_none() && !good.wrong.contains(id))
        });
    let urls = good.client_urls(gathered).concat();
    let etcdctl = Etcdctl::new(nodes, &urls);
    // etcd allows only one learner by default.
    let role = if kept_learners.is_empty() { Role::Promoted } else { Role::Voter };
    let rejoin_removes = role.can_rejoin(nodes)
        && damaged_learners.is_empty()
        && matches!(lost_voters[..], [only] if roster.member(only).is_some());
    // etcd adds a member only if it reaches all voters, so all lost ones must be removed before.
    for id in lost_voters.iter().chain(&damaged_learners) {
        let when = ReplacementNeed::new(good, &roster, *id, data_dir_of(*id));
        let fault = match &when {
            ReplacementNeed::OnlyIf(_) => String::new(),
            ReplacementNeed::Always(fault) => format!(", because {fault}"),
        };
        let are_others_running = good.wrong.contains(id) && !good.has_stopped(gathered);
        let once = if are_others_running { "" } else { " once the other members are running" };
        let shown = roster.display_name(*id);
        let why =
            format!("remove {shown} from the cluster{once}{fault}{}", etcdctl.password_hint());
        let remove = step(why, with_retries(&etcdctl.line(&["member", "remove", &id.to_string()])));
        when.add(vec![if rejoin_removes { remove.with_short_form([]) } else { remove }], steps);
    }
    // The user may keep some of the other lost voters, so the value for --initial-cluster cannot be predicted.
    let is_membership_uncertain = lost_voters.len() > 1;
    let returning = lost_voters.into_iter().map(|id| (id, role));
    let returning = returning.chain(damaged_learners.into_iter().map(|id| (id, Role::Learner)));
    let mut members: Vec<MemberId> = good.voters.iter().copied().chain(kept_learners).collect();
    for (id, role) in returning {
        let Some(member) = roster.member(id) else { continue };
        members.push(id);
        let returning =
            Returning { roster: &roster, etcdctl: &etcdctl, member, role, is_membership_uncertain };
        let mut join_steps =
            returning.steps(data_dir_of(id), &roster.sorted(members.iter().copied()));
        if data_dir_of(id).is_none() && good.wrong.contains(&id) {
            join_steps.insert(0, move_unknown_dir_away(&roster.display_name(id)));
        }
        if role.can_rejoin(nodes) {
            let short =
                nodes.rejoin(&roster.display_name(id), Some(id), &[roster.name(id)], urls.first());
            shorten(&mut join_steps, vec![short]);
        }
        ReplacementNeed::new(good, &roster, id, data_dir_of(id)).add(join_steps, steps);
    }
}

/// How a lost member joins its cluster again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// As the learner that it was.
    Learner,
    /// As a learner that becomes a voter.
    Promoted,
    /// As a voter.
    Voter,
}

impl Role {
    /// Returns whether etcdsnap's rejoin command can add a member in this role. It always adds a learner and promotes it,
    /// and it must be able to stop and start etcd on the node.
    pub fn can_rejoin(self, nodes: &Nodes<'_>) -> bool {
        self == Self::Promoted && nodes.can_etcdsnap_control()
    }
}

/// When a member must be replaced.
enum ReplacementNeed {
    /// Only in this situation.
    OnlyIf(String),
    /// Always, because of this fault.
    Always(String),
}

impl ReplacementNeed {
    /// Decides whether the member `id`, which is not among the intact ones, must be replaced in any case, or only if a
    /// cheaper remedy fails. The result carries the reason or the condition to print. `data_dir` is its data dir, if that
    /// is among the inputs.
    fn new(good: &IntactMembers, roster: &Roster, id: MemberId, data_dir: Option<&Facts>) -> Self {
        let shown = roster.display_name(id);
        match data_dir {
            _ if good.wrong.contains(&id) => Self::Always("it has diverged".to_owned()),
            None => Self::OnlyIf(format!(
                "only if the data dir of {shown} is lost for good (otherwise, check it along with the other inputs before starting \
                 the member)"
            )),
            // The dir has no WAL, so all that is known about its log comes from the db.
            Some(dir) if dir.log.as_ref().is_some_and(|log| log.from_db) => Self::OnlyIf(format!(
                "only if the WAL of {shown} is lost for good (if etcd keeps it outside {} with --wal-dir, just start that member)",
                dir.path.display()
            )),
            Some(dir) if dir.verdict() == Some(Verdict::Healthy) => {
                Self::Always("its data dir does not match the others".to_owned())
            }
            Some(dir) if dir.has(Code::RefusingRelease) => Self::OnlyIf(format!(
                "only if {shown} cannot run an etcd release that is compatible with its files"
            )),
            Some(dir) if dir.is_emptied() => Self::Always("its data dir is empty".to_owned()),
            Some(_) => Self::Always("its data dir is damaged".to_owned()),
        }
    }

    /// Appends the `replacement` steps for a member to `steps`, with the condition under which they apply, if there is one.
    fn add(&self, mut replacement: Vec<Step>, steps: &mut Vec<Step>) {
        if let Self::OnlyIf(situation) = self {
            set_condition(&mut replacement, situation);
        }
        steps.append(&mut replacement);
    }
}

/// A lost member that joins its cluster again.
pub(super) struct Returning<'r> {
    pub roster: &'r Roster,
    pub etcdctl: &'r Etcdctl,
    pub member: &'r Member,
    pub role: Role,
    /// Whether other voters are missing, which may still be in the cluster.
    pub is_membership_uncertain: bool,
}

impl Returning<'_> {
    /// Returns the steps that bring a removed member back: move its `old_dir` away if that is known, run `member add`,
    /// start etcd without data, and promote it if its role requires that. `members` are all members by then, including this
    /// one.
    pub fn steps(&self, old_dir: Option<&Facts>, members: &[MemberId]) -> Vec<Step> {
        let mut steps = Vec::new();
        let Self { roster, etcdctl, member, role, is_membership_uncertain } = self;
        let shown = roster.display_name(member.id);
        let name = roster.name(member.id);
        let data_dir =
            old_dir.map_or_else(|| PathBuf::from(format!("{name}.etcd")), |one| one.path.clone());
        steps.extend(old_dir.map(|one| move_away(one, &shown)));
        let peer = format!("--peer-urls={}", member.peer_urls.join(","));
        let mut add = vec!["member", "add", &name];
        let joins = match role {
            Role::Learner | Role::Promoted => {
                add.push("--learner");
                "as a learner"
            }
            Role::Voter => "as a voter, because the cluster already has a learner",
        };
        add.push(&peer);
        steps.push(step(
            format!(
                "add {shown} back to the cluster {joins}. etcd rejects new members for about 5 seconds after startup, so the command \
                 retries"
            ),
            with_retries(&etcdctl.line(&add)),
        ));
        let nodes = members.iter().filter_map(|id| roster.member(*id)).map(|one| roster.node(one));
        let nodes: Vec<Node> = nodes.collect();
        let all_members: Vec<Member> = roster.known().collect();
        let initial_cluster = roster.initial_cluster(members);
        let start = Start::new(&nodes, &all_members, &initial_cluster);
        let words = start.words(&roster.node(member), &data_dir, None);
        let cluster = if *is_membership_uncertain {
            ". For --initial-cluster, use what `member add` printed"
        } else {
            ""
        };
        steps.push(step(
            format!(
                "start etcd on {shown}'s node with an empty data dir and --initial-cluster-state existing. Use its unit or \
                 manifest, or this command{cluster}"
            ),
            shell::line(words),
        ));
        if *role == Role::Promoted {
            steps.push(self.promotion_step(&shown));
        }
        steps
    }

    /// Returns the step that promotes the re-added learner, called `shown` in the text. Its new id is not known in advance,
    /// so the command looks it up by peer URL in `member list`.
    fn promotion_step(&self, shown: &str) -> Step {
        let url = self.member.peer_urls.first().cloned().unwrap_or_default();
        // The fourth column lists all peer URLs of a member.
        let find = shell::line([
            "awk",
            "-F, ",
            "-v",
            &format!("url={url}"),
            r#"index("," $4 ",", "," url ",") { print $1 }"#,
        ]);
        let (promote, list) =
            (self.etcdctl.line(&["member", "promote"]), self.etcdctl.line(&["member", "list"]));
        step(
            format!(
                "promote {shown} to a voting member. Promotion fails until the learner has caught up, so the command retries"
            ),
            with_retries(&format!("{promote} $({list} | {find})")),
        )
    }
}

/// Returns the step that stops the member called `shown` and renames its `data_dir` and any separate WAL dir. The member
/// can then rejoin without data, and nothing is deleted.
pub(super) fn move_away(data_dir: &Facts, shown: &str) -> Step {
    let dirs = [Some(&data_dir.path), data_dir.given_wal_dir.as_ref()];
    let moves: Vec<String> =
        dirs.into_iter().flatten().map(|dir| rename_command(dir, ".damaged")).collect();
    let why = format!(
        "move the old data dir away on that node. {REAL_PATH_HINT}. If the data dir is a mount point, move its `member` directory instead"
    );
    step(why, moves.join(" && ")).after([stop_before_move(shown)])
}

/// The action that must precede a move of the data dir of the member `shown`.
fn stop_before_move(shown: &str) -> String {
    format!("stop {shown} on its node. It must not restart automatically")
}

/// Returns the step that stops the member called `shown` and renames its data dir. Only a snapshot of that member is among
/// the inputs, so the user must fill in the path.
fn move_unknown_dir_away(shown: &str) -> Step {
    let why = "move the old data dir away on that node, together with any separate WAL dir. Replace DATA-DIR with the path of the \
        data dir";
    step(why, rename_command(Path::new("DATA-DIR"), ".damaged")).after([stop_before_move(shown)])
}

/// A command that renames `files`, so that a server ignores them and nothing is lost.
fn moved_aside(files: &[PathBuf]) -> String {
    match files {
        [file] => rename_command(file, ".aside"),
        _ => {
            let files = shell::line(files.iter().map(shell::operand));
            format!("for file in {files}; do mv \"$file\" \"$file.aside\"; done")
        }
    }
}

/// Returns the `mv` command that appends `suffix` to the name of `path`, ignoring a trailing slash.
fn rename_command(path: &Path, suffix: &str) -> String {
    let mut new_path = path.components().as_path().as_os_str().to_owned();
    new_path.push(suffix);
    shell::line(["mv".as_ref(), &*shell::operand(path), &shell::operand(&new_path)])
}
