//! The steps if a majority is available: start its members on their own data dirs, and replace the lost ones.

use std::path::{Path, PathBuf};

use super::{
    context::Gathered,
    displaced::in_place_of,
    distribution_steps::Distribution,
    etcdctl::{Etcdctl, again},
    node_commands::Nodes,
    roster::Roster,
    step::Step,
    words::{NEWEST, limit, listed, shorten, step},
};
use crate::{
    base::finding::{Code, Severity},
    base::ids::MemberId,
    base::shell,
    keyspace::schema::members::Member,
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
pub(super) struct Good {
    voters: Vec<MemberId>,
    learners: Vec<MemberId>,
    /// The members that have diverged from them.
    wrong: Vec<MemberId>,
}

impl Good {
    pub(super) fn new(gathered: &Gathered<'_>, quorum: &Quorum, wrong: &[MemberId]) -> Self {
        let roster = Roster::new(gathered);
        let right = |id: &MemberId| !wrong.contains(id);
        let learners = quorum.conf.learners.iter().map(|id| MemberId(*id));
        let learners = learners.filter(|id| startable(gathered, *id).is_some());
        Self {
            voters: roster.sorted(quorum.intact.iter().copied().filter(right)),
            learners: roster.sorted(learners.filter(right)),
            wrong: wrong.to_vec(),
        }
    }

    /// The members that a step must start.
    fn stopped(&self, gathered: &Gathered<'_>) -> Vec<MemberId> {
        let is_stopped = |id: &MemberId| startable(gathered, *id).is_some_and(|one| !one.running);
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

/// The dir on which a member can be started.
fn startable<'g>(gathered: &Gathered<'g>, id: MemberId) -> Option<&'g Facts> {
    let counting = |(one, standing): &(&Facts, &Standing)| {
        one.member == Some(id) && one.starts.is_some() && standing.discount.is_none()
    };
    gathered.facts.iter().zip(&gathered.survey.standings).find(counting).map(|(one, _)| one)
}

/// What may be lost if the intact members are started, or `None` if their files give no cause for a reservation.
pub(super) fn possible_loss(gathered: &Gathered<'_>, checked: &Checked) -> Option<String> {
    let standings = || gathered.facts.iter().zip(&gathered.survey.standings);
    let is_old = |standing: &Standing| {
        matches!(standing.discount, Some(Discount::RolledBack | Discount::Forgetful))
    };
    let old = standings().filter(|(_, standing)| is_old(standing));
    let old: Vec<String> = old.map(|(one, _)| one.path.display().to_string()).collect();
    let has = |code: Code, severity: Severity| {
        let judged = gathered.facts.iter().filter_map(|one| one.judged.as_ref().ok());
        let mut findings = judged.flat_map(|judged| &judged.findings);
        findings.any(|finding| finding.code == code && finding.severity == severity)
    };
    let forced =
        gathered.facts.iter().any(|one| one.log.as_ref().is_some_and(|log| log.forced.is_some()));
    Some(if !checked.is_whole() {
        "The writes listed in the warnings may be missing".to_owned()
    } else if !old.is_empty() {
        // Dirs are usually copied together.
        format!(
            "No data is lost, but only if no other data dir is an older copy like {}",
            listed(&old)
        )
    } else if has(Code::UnsyncedWal, Severity::Warning) {
        "No data is lost if the zeros in the WAL were caused by a power cut".to_owned()
    } else if has(Code::TornWal, Severity::Warning) {
        "No data is lost if the WAL was copied completely, but its last file is shorter than expected".to_owned()
    } else if has(Code::RefusedTxn, Severity::Warning) {
        "No data is lost, but see the warning about a refused transaction".to_owned()
    } else if forced {
        "No data written since --force-new-cluster is lost".to_owned()
    } else {
        return None;
    })
}

/// How many entries a follower can be behind without a reason to suspect an older copy.
const LAG: u64 = 100;

/// Adds the steps that start the intact members, and returns their outline.
pub(super) fn start(
    nodes: &Nodes<'_>,
    checked: &Checked,
    (quorum, good): (&Quorum, &Good),
    steps: &mut Vec<Step>,
) -> Option<Vec<String>> {
    let gathered = nodes.gathered;
    let voters = quorum.conf.voters.len();
    let roster = Roster::new(gathered);
    let stopped = good.stopped(gathered);
    let ids = || stopped.iter().copied();
    ids().next()?;
    let names: Vec<String> = ids().map(|id| roster.display_name(id)).collect();
    let is_damaged =
        gathered.damaged(&good.voters) > 0 || gathered.has_files_in_the_way(&good.voters);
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
    let lost = possible_loss.as_deref().unwrap_or("No data is lost");
    let standings = gathered.facts.iter().zip(&gathered.survey.standings);
    let far_behind: Vec<String> = standings
        .filter(|(one, standing)| {
            let behind = standing.behind.is_some_and(|behind| behind > LAG);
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
        [one] => format!(", unless {one}, which is far behind, is an older copy of its data dir"),
        many => format!(", unless one of {}, which are far behind, is an older copy", listed(many)),
    };
    // Only the first step says this.
    let mut outlook = format!("{all}. {lost}{unless}");
    let place = if names.len() == 1 { "its node" } else { "their nodes" };
    let is_full =
        |id: &MemberId| startable(gathered, *id).is_some_and(|one| one.has(Code::DiskFull));
    let has_aside =
        |id: MemberId| startable(gathered, id).is_some_and(|one| one.starts != Some(Vec::new()));
    let has_short_wal = |id: MemberId| {
        let mut findings = startable(gathered, id).into_iter().flat_map(Facts::findings);
        findings.any(|it| it.code == Code::TornWal && it.severity == Severity::Warning)
    };
    let before = match (
        ids().find(is_full).and_then(|id| startable(gathered, id)),
        ids().any(has_aside),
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
    let mut waits = if voters == 1 || nodes.are_containers {
        ""
    } else {
        ". The command blocks until quorum is reached, so do not wait for it"
    };
    for id in ids() {
        let shown = roster.display_name(id);
        let dir = startable(gathered, id);
        let aside = dir.and_then(|one| one.starts.as_deref()).unwrap_or_default();
        if !aside.is_empty() {
            let (files, rebuilt) = match aside {
                [file] if file.ends_with("db") => ("the db", "the db"),
                [_] => ("this file", "what it needs"),
                _ => ("these files", "what it needs"),
            };
            steps.push(step(
                format!("move {files} away on the node of {shown}. {ORIGINAL}. etcd rebuilds {rebuilt} from the WAL when it \
                    starts{outlook}"),
                moved_aside(aside),
            ));
            outlook.clear();
        }
        let why = format!(
            "start etcd on the node of {shown} with its real data dir{}{waits}{outlook}",
            nodes.start_caveat()
        );
        steps.push(nodes.start(&why, &[roster.name(id)]).shortened([]));
        outlook.clear();
        waits = "";
    }
    let together = if names.len() > 1 { ", at the same time" } else { "" };
    let why = format!("start {} on {place}{together}. {lost}{unless}", listed(&names));
    let short = nodes.short_start(&why, &Vec::from_iter(ids().map(|id| roster.name(id))));
    steps.last_mut()?.short = Some(vec![short]);
    let mut outline = Vec::from_iter(before.map(str::to_owned));
    outline.push(format!("start {} on {place}", listed(&names)));
    Some(outline)
}

/// People usually name copies of the data dirs, but these commands must run on the originals.
const ORIGINAL: &str = "Use the path of the real data dir, not a copy";

/// Adds the steps that replace lost members after a majority is running.
pub(super) fn replace(nodes: &Nodes<'_>, quorum: &Quorum, good: &Good, steps: &mut Vec<Step>) {
    let gathered = nodes.gathered;
    let roster = Roster::new(gathered);
    let here = |id: MemberId| {
        let own = gathered.facts.iter().find(|one| one.member == Some(id) && !one.is_file);
        own.or_else(|| in_place_of(gathered, id))
    };
    let voters = quorum.conf.voters.iter().map(|id| MemberId(*id));
    let lost = roster.sorted(voters.filter(|id| !good.voters.contains(id)));
    if let Some(distribution) = Distribution::of(gathered.facts) {
        for id in lost {
            let shown = roster.display_name(id);
            let remove = format!(
                "delete the Kubernetes node of {shown} once the other members are running. This removes its etcd member"
            );
            let rejoin = distribution.rejoin(&format!("on the node of {shown}"));
            When::new(good, &roster, id, here(id))
                .add(vec![step(remove, "kubectl delete node NAME"), rejoin], steps);
        }
        return;
    }
    let (kept, damaged): (Vec<_>, Vec<_>) =
        quorum.conf.learners.iter().map(|id| MemberId(*id)).partition(|id| {
            good.learners.contains(id) || (here(*id).is_none() && !good.wrong.contains(id))
        });
    let urls = good.client_urls(gathered).concat();
    let etcdctl = Etcdctl::new(nodes, &urls);
    // etcd allows only one learner by default.
    let role = if kept.is_empty() { Role::Promoted } else { Role::Voter };
    let rejoin_removes = role.can_rejoin(nodes)
        && damaged.is_empty()
        && matches!(lost[..], [only] if roster.member(only).is_some());
    // etcd adds a member only if it reaches all voters, so all lost ones must be removed before.
    for id in lost.iter().chain(&damaged) {
        let when = When::new(good, &roster, *id, here(*id));
        let fault = match &when {
            When::OnlyIf(_) => String::new(),
            When::Always(fault) => format!(", because {fault}"),
        };
        let have_run = good.wrong.contains(id) && !good.has_stopped(gathered);
        let once = if have_run { "" } else { " once the other members are running" };
        let shown = roster.display_name(*id);
        let why = format!("remove {shown} from the cluster{once}{fault}{}", etcdctl.to_fill_in());
        let remove = step(why, again(&etcdctl.line(&["member", "remove", &id.to_string()])));
        when.add(vec![if rejoin_removes { remove.shortened([]) } else { remove }], steps);
    }
    let missing = lost.len() > 1;
    let returning = lost.into_iter().map(|id| (id, role));
    let returning = returning.chain(damaged.into_iter().map(|id| (id, Role::Learner)));
    let mut members: Vec<MemberId> = good.voters.iter().copied().chain(kept).collect();
    for (id, role) in returning {
        let Some(member) = roster.member(id) else { continue };
        members.push(id);
        let returning = Returning { roster: &roster, etcdctl: &etcdctl, member, role, missing };
        let mut returns = returning.steps(here(id), &roster.sorted(members.iter().copied()));
        if here(id).is_none() && good.wrong.contains(&id) {
            returns.insert(0, move_unknown_dir_away(&roster.display_name(id)));
        }
        if role.can_rejoin(nodes) {
            let short =
                nodes.rejoin(&roster.display_name(id), Some(id), &[roster.name(id)], urls.first());
            shorten(&mut returns, vec![short]);
        }
        When::new(good, &roster, id, here(id)).add(returns, steps);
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
    /// Whether the front end's command does the job: it always adds a learner, and promotes it.
    pub fn can_rejoin(self, nodes: &Nodes<'_>) -> bool {
        self == Self::Promoted && nodes.are_ours()
    }
}

/// When a member must be replaced.
enum When {
    /// Only in this situation.
    OnlyIf(String),
    /// Always, because of this fault.
    Always(String),
}

impl When {
    /// `here` is the member's dir.
    fn new(good: &Good, roster: &Roster, id: MemberId, here: Option<&Facts>) -> Self {
        let shown = roster.display_name(id);
        match here {
            _ if good.wrong.contains(&id) => Self::Always("it has diverged".to_owned()),
            None => Self::OnlyIf(format!(
                "only if the data dir of {shown} is lost for good (otherwise, check that data dir with these paths before starting \
                 the member)"
            )),
            Some(one) if one.log.as_ref().is_some_and(|log| log.from_db) => Self::OnlyIf(format!(
                "only if the WAL of {shown} is lost for good (if etcd keeps it outside {} with --wal-dir, just start that member)",
                one.path.display()
            )),
            Some(one) if one.verdict() == Some(Verdict::Healthy) => {
                Self::Always("its data dir does not match the others".to_owned())
            }
            Some(one) if one.has(Code::RefusingRelease) => Self::OnlyIf(format!(
                "only if {shown} cannot run an etcd release that is compatible with its files"
            )),
            Some(one) if one.is_emptied() => Self::Always("its data dir is empty".to_owned()),
            Some(_) => Self::Always("its data dir is damaged".to_owned()),
        }
    }

    /// Adds the steps `new`, which replace the member.
    fn add(&self, mut new: Vec<Step>, steps: &mut Vec<Step>) {
        if let Self::OnlyIf(situation) = self {
            limit(&mut new, situation);
        }
        steps.append(&mut new);
    }
}

/// A lost member that joins its cluster again.
pub(super) struct Returning<'r> {
    pub roster: &'r Roster,
    pub etcdctl: &'r Etcdctl,
    pub member: &'r Member,
    pub role: Role,
    /// Whether other voters are missing, which may still be in the cluster.
    pub missing: bool,
}

impl Returning<'_> {
    /// Returns the steps. `here` is its old dir, and `members` are all members of the cluster by then, including this
    /// one.
    pub fn steps(&self, here: Option<&Facts>, members: &[MemberId]) -> Vec<Step> {
        let mut steps = Vec::new();
        let Self { roster, etcdctl, member, role, missing } = self;
        let shown = roster.display_name(member.id);
        let name = roster.name(member.id);
        let data_dir =
            here.map_or_else(|| PathBuf::from(format!("{name}.etcd")), |one| one.path.clone());
        steps.extend(here.map(|one| move_away(one, &shown)));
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
            again(&etcdctl.line(&add)),
        ));
        let nodes = members.iter().filter_map(|id| roster.member(*id)).map(|one| roster.node(one));
        let nodes: Vec<Node> = nodes.collect();
        let known: Vec<Member> = roster.known().collect();
        let initial = roster.initial_cluster(members);
        let start = Start::new(&nodes, &known, &initial);
        let words = start.words(&roster.node(member), &data_dir, None);
        let cluster =
            if *missing { ". For --initial-cluster, use what `member add` printed" } else { "" };
        steps.push(step(
            format!(
                "start etcd on the node of {shown} with an empty data dir and --initial-cluster-state existing. Use its unit or \
                 manifest, or this command{cluster}"
            ),
            shell::line(words),
        ));
        if *role == Role::Promoted {
            steps.push(self.promotion(&shown));
        }
        steps
    }

    fn promotion(&self, shown: &str) -> Step {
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
            again(&format!("{promote} $({list} | {find})")),
        )
    }
}

/// The step that takes the old data of a member out of the way.
pub(super) fn move_away(one: &Facts, shown: &str) -> Step {
    let dirs = [Some(&one.path), one.given_wal_dir.as_ref()];
    let moves: Vec<String> =
        dirs.into_iter().flatten().map(|dir| renamed(dir, ".damaged")).collect();
    let why = format!(
        "move the old data dir away on that node. {ORIGINAL}. If the data dir is a mount point, move its `member` directory instead"
    );
    step(why, moves.join(" && ")).after([stop_before_move(shown)])
}

/// The action that must precede a move of the data dir of the member `shown`.
fn stop_before_move(shown: &str) -> String {
    format!("stop etcd on the node of {shown}. It must not restart automatically")
}

/// The same for a member of which only a snapshot was given.
fn move_unknown_dir_away(shown: &str) -> Step {
    let why = "move the old data dir away on that node, together with any separate WAL dir. Replace DATA-DIR with the path of the \
        data dir";
    step(why, renamed(Path::new("DATA-DIR"), ".damaged")).after([stop_before_move(shown)])
}

/// A command that renames `files`, so that a server ignores them and nothing is lost.
fn moved_aside(files: &[PathBuf]) -> String {
    match files {
        [file] => renamed(file, ".aside"),
        _ => {
            let files = shell::line(files.iter().map(shell::operand));
            format!("for file in {files}; do mv \"$file\" \"$file.aside\"; done")
        }
    }
}

/// A command that adds `end` to the name of `path`.
fn renamed(path: &Path, end: &str) -> String {
    let mut new = path.components().as_path().as_os_str().to_owned();
    new.push(end);
    shell::line(["mv".as_ref(), &*shell::operand(path), &shell::operand(&new)])
}
