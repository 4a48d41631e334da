//! The steps that bring single members back into a cluster that goes on without them. No file shows whether it does, so
//! each step names its situation.

use super::{
    context::Gathered,
    displaced::displaced,
    distribution_steps::Distribution,
    etcdctl::{Etcdctl, with_retries},
    node_commands::Nodes,
    nospace_steps::free_space,
    replace_steps::{Returning, Role, move_away},
    roster::Roster,
    step::Step,
    task::Task,
    words::{fall_back, listed, set_condition, shorten, shorten_for_copy, step},
};
use crate::{
    base::collections::SharedSort,
    base::{finding::Code, ids::MemberId},
    keyspace::schema::members::Member,
    recovery::diagnose::Verdict,
    recovery::diagnose::cluster::comparison::{
        facts::{Conf, Facts},
        survey::{self, Discount},
    },
};

const OTHERS_RUN: &str = "only if the other members still run";

/// The cluster, as the files last knew it.
pub(super) struct RemainingCluster<'r> {
    gathered: &'r Gathered<'r>,
    nodes: &'r Nodes<'r>,
    roster: Roster,
    conf: Conf,
}

impl<'r> RemainingCluster<'r> {
    /// Collects the cluster's membership, names and URLs, for the steps that bring members back into it. `wal_members` are
    /// the members recorded in the WALs, which the dbs may not list.
    pub fn new(nodes: &'r Nodes<'r>, wal_members: &[Member]) -> Self {
        let gathered = nodes.gathered;
        Self { gathered, nodes, roster: Roster::with(gathered, wal_members), conf: gathered.conf() }
    }

    /// Returns the readable data dirs that no etcd is using, each with its role in the cluster. Older copies of a member's
    /// dir are left out. A wiped dir (`is_emptied`) is included, because its member must rejoin. A dir that counts as empty
    /// but still has something to save, such as a db received from a leader, is not.
    fn stopped_data_dirs(
        &self,
    ) -> impl Iterator<Item = (&'r Facts, &'r survey::Standing)> + use<'r> {
        self.gathered.facts.iter().zip(&self.gathered.survey.standings).filter(
            |(input, standing)| {
                let is_older = matches!(standing.discount, Some(Discount::Older(_)));
                let has_data = input.verdict().is_some_and(|verdict| verdict != Verdict::Empty);
                (has_data || input.is_emptied()) && !(input.is_file || input.running || is_older)
            },
        )
    }

    /// Returns the voters that may be running: all except those with a stopped data dir among the inputs, or whose node has
    /// another cluster id. Those that are among the inputs, and so known to run, come first.
    fn possibly_running_voters(&self) -> Vec<MemberId> {
        let displaced = displaced(self.gathered);
        let voters =
            self.conf.voters.iter().map(|id| MemberId(*id)).filter(|id| !displaced.contains(id));
        let mut others = self.roster.sorted(
            voters.filter(|id| self.stopped_data_dirs().all(|(one, _)| one.member != Some(*id))),
        );
        others
            .shared_sort_by_key(|id| self.gathered.facts.iter().all(|one| one.member != Some(*id)));
        others
    }

    /// Adds the steps that end the alarm NOSPACE of running members.
    pub fn free_space(&self, steps: &mut Vec<Step>) {
        free_space(self.nodes, &self.roster.client_urls(&self.possibly_running_voters()), steps);
    }

    /// Adds the steps that bring stopped members back into a cluster that may still have quorum without them: check for a
    /// leader, start the intact members, and replace the others. Returns a short summary, or `None` without adding steps if
    /// the remaining voters cannot form a quorum or there is no member to bring back.
    pub fn add_minority_rejoin_steps(&self, steps: &mut Vec<Step>) -> Option<Vec<String>> {
        let mut running_voters = self.possibly_running_voters();
        let unidentified_dirs =
            self.stopped_data_dirs().filter(|(data_dir, _)| data_dir.member.is_none()).count();
        // A server that founds a cluster logs its members at once, so these were to join one.
        let are_voters_unknown = self.conf.voters.is_empty()
            && self.stopped_data_dirs().all(|(data_dir, _)| data_dir.is_emptied());
        self.stopped_data_dirs().next().filter(|_| {
            are_voters_unknown
                || running_voters.len().saturating_sub(unidentified_dirs) >= self.conf.majority()
        })?;
        let etcdctl = Etcdctl::new(self.nodes, &self.roster.client_urls(&running_voters).concat());
        let why = format!(
            "check whether the other members have a leader. If so, they have all the data, and a cluster rebuilt from these files would lose newer writes{}{}",
            if are_voters_unknown {
                ". These files list no other members, so run etcdctl on another member's node"
            } else {
                ""
            },
            etcdctl.password_hint()
        );
        let status = step(why, etcdctl.line(&["endpoint", "status", "--write-out=table"]));
        let why = "check whether the other members have a leader (run on a cluster node). If so, no data is lost";
        let mut main_steps = vec![self.nodes.with_short_leader_check(status, why)];
        let (mut outline, mut broken, mut intact) = (Vec::new(), Vec::new(), Vec::new());
        for (data_dir, standing) in self.stopped_data_dirs() {
            let is_member = standing.role != survey::Role::Former && standing.discount.is_none();
            // `starts` lists the files to move away before etcd can start on a dir, and is `None` if it cannot start at
            // all.
            let can_start = data_dir.starts.as_ref().is_some_and(Vec::is_empty)
                || data_dir.has(Code::RefusingRelease);
            if is_member && can_start {
                outline.push(format!("start {}", self.display_name(data_dir)));
                main_steps.push(self.start_step(data_dir));
                running_voters
                    .extend(data_dir.member.filter(|id| self.conf.voters.contains(&id.0)));
                // A new member gets the same versions and the same log from its leader.
                intact.extend((!data_dir.has(Code::RefusingRelease)).then_some(data_dir));
            } else if !self.is_replaced(data_dir) {
                outline.push(format!("replace {}", self.display_name(data_dir)));
                broken.push(data_dir);
            }
        }
        outline.first()?;
        if !self.gathered.has_running_member() {
            free_space(self.nodes, &self.roster.client_urls(&running_voters), &mut main_steps);
        }
        let has_only_check = main_steps.len() == 1;
        main_steps.extend(self.replacement_steps(&broken, &etcdctl));
        if let ([damaged], true) = (broken.as_slice(), has_only_check) {
            self.shorten_replacement(damaged, &mut main_steps);
        }
        set_condition(&mut main_steps, OTHERS_RUN);
        steps.append(&mut main_steps);
        let mut fallback_steps = self.replacement_steps(&intact, &etcdctl);
        set_condition(
            &mut fallback_steps,
            &format!(
                "{OTHERS_RUN}, and the start fails, for example with \"permanently removed\" or \"tocommit is out of range\""
            ),
        );
        fall_back(&mut fallback_steps, "the member does not start");
        steps.append(&mut fallback_steps);
        Some(vec!["check whether the other members are running".to_owned(), listed(&outline)])
    }

    /// Attaches a shorter alternative to the `steps` that replace the member of `damaged`, for a user who examined a copy
    /// of that dir. It uses etcdsnap's rejoin command if that can do the job, and otherwise the command that lists the
    /// manual steps.
    fn shorten_replacement(&self, damaged: &Facts, steps: &mut [Step]) {
        let shown = self.display_name(damaged);
        if self.rejoin_role(damaged).can_rejoin(self.nodes) {
            shorten_for_copy(steps, self.nodes.rejoin_with_placeholder(&shown));
        } else {
            let why = format!("replace {shown} with a new member. This command lists the steps");
            shorten_for_copy(
                steps,
                vec![step(why, (self.gathered.command)(&Task::ListManualSteps))],
            );
        }
    }

    /// Adds optional steps that bring back each stopped member that was removed from the cluster, unless another member has
    /// its peer URL now. Returns the names of those members. `urls` are client URLs of the remaining cluster.
    pub fn add_removed_member_steps(&self, urls: &[String], steps: &mut Vec<Step>) -> Vec<String> {
        let former = self.stopped_data_dirs().filter(|(data_dir, standing)| {
            standing.role == survey::Role::Former && !self.is_replaced(data_dir)
        });
        let mut names = Vec::new();
        for (data_dir, _) in former {
            let mut join_steps =
                self.add_back_steps(data_dir, &[], &Etcdctl::new(self.nodes, urls));
            set_condition(
                &mut join_steps,
                &format!(
                    "only if {}, which was removed, should become a member again",
                    self.display_name(data_dir)
                ),
            );
            steps.append(&mut join_steps);
            names.push(self.display_name(data_dir));
        }
        names
    }

    /// Returns the ids of the cluster's voters and learners.
    fn members(&self) -> impl Iterator<Item = MemberId> {
        self.conf.voters.iter().chain(&self.conf.learners).map(|id| MemberId(*id))
    }

    /// Returns whether a current member with another id has a peer URL of the member of `data_dir`. That node has then
    /// rejoined already and needs no steps. Returns `false` if the member is unknown.
    fn is_replaced(&self, data_dir: &Facts) -> bool {
        let Some(old_member) = data_dir.member.and_then(|id| self.roster.member(id)) else {
            return false;
        };
        let mut others = self
            .members()
            .filter(|id| *id != old_member.id)
            .filter_map(|id| self.roster.member(id));
        others.any(|other| other.peer_urls.iter().any(|url| old_member.peer_urls.contains(url)))
    }

    /// Returns how messages refer to the member of `data_dir`: by its name, or by the path if its id is unknown.
    fn display_name(&self, data_dir: &Facts) -> String {
        data_dir.member.map_or_else(
            || format!("the member of {}", data_dir.path.display()),
            |id| self.roster.display_name(id),
        )
    }

    /// Returns the step that starts a stopped member on its existing `data_dir`, with a variant for the short version of
    /// the advice, which prefers etcdsnap's commands.
    fn start_step(&self, data_dir: &Facts) -> Step {
        let how = match data_dir.verdict() {
            _ if data_dir.has(Code::RefusingRelease) => {
                ", using an etcd release that is compatible with its files"
            }
            Some(Verdict::Healthy) => "",
            _ => ", after you have addressed the warnings",
        };
        let why = format!(
            "start {} on its node with its existing data dir{how}. The member will catch up with the cluster",
            self.display_name(data_dir)
        );
        let names = self.member_name_list(data_dir);
        self.nodes
            .start(&format!("{why}{}", self.nodes.start_caveat()), &names)
            .with_short_form([self.nodes.short_start(&why, &names)])
    }

    /// Returns the name of the member of `data_dir` as a list of one, or an empty list if the member is unknown.
    fn member_name_list(&self, data_dir: &Facts) -> Vec<String> {
        Vec::from_iter(data_dir.member.and_then(|id| Some(self.roster.member(id)?.name.clone())))
    }

    /// Decides how the member of `data_dir` is added back. Normally it joins as a learner and is promoted, and a learner
    /// stays one. If another member is a learner, it joins directly as a voter, because etcd allows only one learner by
    /// default.
    fn rejoin_role(&self, data_dir: &Facts) -> Role {
        match self.conf.learners.as_slice() {
            [] => Role::Promoted,
            learners if data_dir.member.is_some_and(|id| learners.contains(&id.0)) => Role::Learner,
            _ => Role::Voter,
        }
    }

    /// Returns the steps that remove the members of `dirs` and add them back one by one. All are removed first, because
    /// etcd adds a member only if it reaches all voters. For a single member, the short version of the advice omits the
    /// removal if etcdsnap's rejoin command performs it.
    fn replacement_steps(&self, dirs: &[&Facts], etcdctl: &Etcdctl) -> Vec<Step> {
        let mut steps: Vec<Step> =
            dirs.iter().map(|data_dir| self.removal_step(data_dir, etcdctl)).collect();
        if matches!(dirs, [only] if self.rejoin_role(only).can_rejoin(self.nodes)) {
            shorten(&mut steps, Vec::new());
        }
        let mut waiting = dirs;
        while let [data_dir, later @ ..] = waiting {
            steps.extend(self.add_back_steps(data_dir, later, etcdctl));
            waiting = later;
        }
        steps
    }

    /// Returns the step that removes the member of `data_dir` from the running cluster. Under k3s and RKE2 it deletes the
    /// Kubernetes node instead. If the member id is unknown, the user must fill it in.
    fn removal_step(&self, data_dir: &Facts, etcdctl: &Etcdctl) -> Step {
        let (shown, list) = (self.display_name(data_dir), etcdctl.line(&["member", "list"]));
        match data_dir.member {
            _ if Distribution::of(self.gathered.facts).is_some() => step(
                format!("delete {shown}'s Kubernetes node. This removes its etcd member"),
                "kubectl delete node NAME",
            ),
            Some(id) => {
                let remove = etcdctl.line(&["member", "remove", &id.to_string()]);
                step(
                    format!("remove {shown} from the cluster, if it is still a member"),
                    with_retries(&format!(
                        "list=$({list}) && case $list in *{id},*) {remove};; esac"
                    )),
                )
            }
            None => step(
                format!(
                    "remove {shown} from the cluster. The member id is missing from the files, so replace ID with the id shown by `{list}`"
                ),
                with_retries(&etcdctl.line(&["member", "remove", "ID"])),
            ),
        }
    }

    /// Returns the steps that add the removed member of `data_dir` back and start it without its old data. The members of
    /// `later` rejoin afterwards, so they are left out of its `--initial-cluster`.
    fn add_back_steps(&self, data_dir: &Facts, later: &[&Facts], etcdctl: &Etcdctl) -> Vec<Step> {
        let shown = self.display_name(data_dir);
        if let Some(distribution) = Distribution::of(self.gathered.facts) {
            return vec![distribution.rejoin(&format!("on {shown}'s node"))];
        }
        let role = self.rejoin_role(data_dir);
        let mut steps = match data_dir.member.and_then(|id| self.roster.member(id)) {
            Some(member) => {
                let stays = |id: &MemberId| {
                    *id != member.id && later.iter().all(|waiting| waiting.member != Some(*id))
                };
                let members = self.roster.sorted(self.members().filter(stays).chain([member.id]));
                Returning {
                    roster: &self.roster,
                    etcdctl,
                    member,
                    role,
                    is_membership_uncertain: true,
                }
                .steps(Some(data_dir), &members)
            }
            None => self.join_unlisted(data_dir, etcdctl),
        };
        if role.can_rejoin(self.nodes) {
            shorten(
                &mut steps,
                vec![self.nodes.rejoin(
                    &shown,
                    data_dir.member,
                    &self.member_name_list(data_dir),
                    None,
                )],
            );
        }
        steps
    }

    /// Returns the steps that add back the member of `data_dir` when no input lists its name and peer URLs. They come from
    /// the node's settings (`launch`), or are placeholders for the user to fill in.
    fn join_unlisted(&self, data_dir: &Facts, etcdctl: &Etcdctl) -> Vec<Step> {
        let shown = self.display_name(data_dir);
        // With several dirs, the settings may be those of another one.
        let is_only_data_dir =
            self.gathered.facts.iter().filter(|input| !input.is_file).count() == 1;
        let launch = self.nodes.launch.filter(|_| is_only_data_dir);
        let name_and_urls = launch.and_then(|it| it.name.as_deref().zip(it.peer_urls.as_deref()));
        let (name, urls) = name_and_urls.unwrap_or(("NAME", "URL"));
        let fill_in = if name_and_urls.is_none() {
            ". Take NAME and URL from its unit or manifest"
        } else {
            ""
        };
        let add = etcdctl.line(&["member", "add", name, &format!("--peer-urls={urls}")]);
        let start = format!(
            "start etcd on that node with the settings printed by `member add`{}",
            self.nodes.start_caveat()
        );
        vec![
            move_away(data_dir, &shown),
            step(format!("add {shown} to the cluster again{fill_in}"), with_retries(&add)),
            self.nodes.start(&start, &[]),
        ]
    }
}
