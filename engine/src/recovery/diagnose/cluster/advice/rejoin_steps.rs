//! The steps that bring single members back into a cluster that goes on without them. No file shows whether it does, so
//! each step names its situation.

use super::{
    context::Gathered,
    displaced::displaced,
    distribution_steps::Distribution,
    etcdctl::{Etcdctl, again},
    node_commands::Nodes,
    nospace_steps::free_space,
    replace_steps::{Returning, Role, move_away},
    roster::Roster,
    step::Step,
    task::Task,
    words::{fall_back, limit, listed, shorten, shorten_for_copy, step},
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
pub(super) struct Rest<'r> {
    gathered: &'r Gathered<'r>,
    nodes: &'r Nodes<'r>,
    roster: Roster,
    conf: Conf,
}

impl<'r> Rest<'r> {
    pub fn new(nodes: &'r Nodes<'r>, logged: &[Member]) -> Self {
        let gathered = nodes.gathered;
        Self { gathered, nodes, roster: Roster::with(gathered, logged), conf: gathered.conf() }
    }

    /// The newest dir of each member that does not run.
    fn stopped(&self) -> impl Iterator<Item = (&'r Facts, &'r survey::Standing)> + use<'r> {
        self.gathered.facts.iter().zip(&self.gathered.survey.standings).filter(|(one, standing)| {
            let is_older = matches!(standing.discount, Some(Discount::Older(_)));
            let has_data = one.verdict().is_some_and(|verdict| verdict != Verdict::Empty);
            (has_data || one.is_emptied()) && !(one.is_file || one.running || is_older)
        })
    }

    /// The voters that may be running. Those that are known to run come first.
    fn others(&self) -> Vec<MemberId> {
        let displaced = displaced(self.gathered);
        let voters =
            self.conf.voters.iter().map(|id| MemberId(*id)).filter(|id| !displaced.contains(id));
        let mut others = self
            .roster
            .sorted(voters.filter(|id| self.stopped().all(|(one, _)| one.member != Some(*id))));
        others
            .shared_sort_by_key(|id| self.gathered.facts.iter().all(|one| one.member != Some(*id)));
        others
    }

    /// Adds the steps that end the alarm NOSPACE of running members.
    pub fn free_space(&self, steps: &mut Vec<Step>) {
        free_space(self.nodes, &self.roster.client_urls(&self.others()), steps);
    }

    /// Adds the steps for dirs without which a majority may be running, and returns their outline.
    pub fn minority(&self, steps: &mut Vec<Step>) -> Option<Vec<String>> {
        let mut up = self.others();
        let nameless = self.stopped().filter(|(one, _)| one.member.is_none()).count();
        // A server that founds a cluster logs its members at once, so these were to join one.
        let are_unknown =
            self.conf.voters.is_empty() && self.stopped().all(|(one, _)| one.is_emptied());
        self.stopped()
            .next()
            .filter(|_| are_unknown || up.len().saturating_sub(nameless) >= self.conf.majority())?;
        let etcdctl = Etcdctl::new(self.nodes, &self.roster.client_urls(&up).concat());
        let why = format!(
            "check whether the other members have a leader. If so, they have all writes, and a new cluster built from these \
             files would lose the later writes{}{}",
            if are_unknown {
                ". These files list no other members, so run etcdctl on another member's node"
            } else {
                ""
            },
            etcdctl.to_fill_in()
        );
        let status = step(why, etcdctl.line(&["endpoint", "status", "--write-out=table"]));
        let why = "check from a cluster node whether the other members have a leader. If so, they have all writes";
        let mut first = vec![self.nodes.asking(status, why)];
        let (mut what, mut broken, mut intact) = (Vec::new(), Vec::new(), Vec::new());
        for (one, standing) in self.stopped() {
            let is_member = standing.role != survey::Role::Former && standing.discount.is_none();
            let starts =
                one.starts.as_ref().is_some_and(Vec::is_empty) || one.has(Code::RefusingRelease);
            if is_member && starts {
                what.push(format!("start {}", self.shown(one)));
                first.push(self.start(one));
                up.extend(one.member.filter(|id| self.conf.voters.contains(&id.0)));
                // A new member gets the same versions and the same log from its leader.
                intact.extend((!one.has(Code::RefusingRelease)).then_some(one));
            } else if !self.is_replaced(one) {
                what.push(format!("replace {}", self.shown(one)));
                broken.push(one);
            }
        }
        what.first()?;
        if !self.gathered.runs() {
            free_space(self.nodes, &self.roster.client_urls(&up), &mut first);
        }
        let has_only_check = first.len() == 1;
        first.extend(self.replace(&broken, &etcdctl));
        if let ([damaged], true) = (broken.as_slice(), has_only_check) {
            self.shorten_replacement(damaged, &mut first);
        }
        limit(&mut first, OTHERS_RUN);
        steps.append(&mut first);
        let mut later = self.replace(&intact, &etcdctl);
        limit(
            &mut later,
            &format!(
                "{OTHERS_RUN}, and the start fails, for example with \"permanently removed\" or \"tocommit is out of range\""
            ),
        );
        fall_back(&mut later, "the member does not start");
        steps.append(&mut later);
        Some(vec!["check whether the other members are running".to_owned(), listed(&what)])
    }

    /// Sets the short procedure for a copy of the `damaged` data dir. `steps` check for a leader, and then replace the member.
    fn shorten_replacement(&self, damaged: &Facts, steps: &mut [Step]) {
        let shown = self.shown(damaged);
        if self.role(damaged).can_rejoin(self.nodes) {
            shorten_for_copy(steps, self.nodes.rejoin_with_placeholder(&shown));
        } else {
            let why = format!("replace {shown} with a new member. This command lists the steps");
            shorten_for_copy(
                steps,
                vec![step(why, (self.gathered.command)(&Task::ListManualSteps))],
            );
        }
    }

    /// Adds the steps for the members that a majority has removed, and returns their names. `urls` reach that majority.
    pub fn removed(&self, urls: &[String], steps: &mut Vec<Step>) -> Vec<String> {
        let former = self.stopped().filter(|(one, standing)| {
            standing.role == survey::Role::Former && !self.is_replaced(one)
        });
        let mut names = Vec::new();
        for (one, _) in former {
            let mut new = self.join(one, &[], &Etcdctl::new(self.nodes, urls));
            limit(
                &mut new,
                &format!(
                    "only if {}, which was removed, should become a member again",
                    self.shown(one)
                ),
            );
            steps.append(&mut new);
            names.push(self.shown(one));
        }
        names
    }

    fn members(&self) -> impl Iterator<Item = MemberId> {
        self.conf.voters.iter().chain(&self.conf.learners).map(|id| MemberId(*id))
    }

    /// Whether another member has taken the address of this one.
    fn is_replaced(&self, one: &Facts) -> bool {
        let Some(own) = one.member.and_then(|id| self.roster.member(id)) else { return false };
        let mut others =
            self.members().filter(|id| *id != own.id).filter_map(|id| self.roster.member(id));
        others.any(|other| other.peer_urls.iter().any(|url| own.peer_urls.contains(url)))
    }

    fn shown(&self, one: &Facts) -> String {
        one.member.map_or_else(
            || format!("the member of {}", one.path.display()),
            |id| self.roster.display_name(id),
        )
    }

    fn start(&self, one: &Facts) -> Step {
        let how = match one.verdict() {
            _ if one.has(Code::RefusingRelease) => {
                ", using an etcd release that is compatible with its files"
            }
            Some(Verdict::Healthy) => "",
            _ => ", after you have addressed the warnings",
        };
        let why = format!(
            "start {} on its node with its existing data dir{how}. The member will catch up with the cluster",
            self.shown(one)
        );
        let names = self.names(one);
        self.nodes
            .start(&format!("{why}{}", self.nodes.start_caveat()), &names)
            .shortened([self.nodes.short_start(&why, &names)])
    }

    /// The name of its member, if that is known.
    fn names(&self, one: &Facts) -> Vec<String> {
        Vec::from_iter(one.member.and_then(|id| Some(self.roster.member(id)?.name.clone())))
    }

    /// etcd allows only one learner by default.
    fn role(&self, one: &Facts) -> Role {
        match self.conf.learners.as_slice() {
            [] => Role::Promoted,
            learners if one.member.is_some_and(|id| learners.contains(&id.0)) => Role::Learner,
            _ => Role::Voter,
        }
    }

    /// etcd adds a member only if it reaches all voters, so all are removed first.
    fn replace(&self, dirs: &[&Facts], etcdctl: &Etcdctl) -> Vec<Step> {
        let mut steps: Vec<Step> = dirs.iter().map(|one| self.remove(one, etcdctl)).collect();
        if matches!(dirs, [only] if self.role(only).can_rejoin(self.nodes)) {
            shorten(&mut steps, Vec::new());
        }
        let mut waiting = dirs;
        while let [one, later @ ..] = waiting {
            steps.extend(self.join(one, later, etcdctl));
            waiting = later;
        }
        steps
    }

    fn remove(&self, one: &Facts, etcdctl: &Etcdctl) -> Step {
        let (shown, list) = (self.shown(one), etcdctl.line(&["member", "list"]));
        match one.member {
            _ if Distribution::of(self.gathered.facts).is_some() => step(
                format!("delete the Kubernetes node of {shown}. This removes its etcd member"),
                "kubectl delete node NAME",
            ),
            Some(id) => {
                let remove = etcdctl.line(&["member", "remove", &id.to_string()]);
                step(
                    format!("remove {shown} from the cluster, if it is still a member"),
                    again(&format!("list=$({list}) && case $list in *{id},*) {remove};; esac")),
                )
            }
            None => step(
                format!(
                    "remove {shown} from the cluster. The member id is missing from the files, so replace ID with the id shown by `{list}`"
                ),
                again(&etcdctl.line(&["member", "remove", "ID"])),
            ),
        }
    }

    /// The steps that add a removed member. Those in `later` are not in the cluster by then.
    fn join(&self, one: &Facts, later: &[&Facts], etcdctl: &Etcdctl) -> Vec<Step> {
        let shown = self.shown(one);
        if let Some(distribution) = Distribution::of(self.gathered.facts) {
            return vec![distribution.rejoin(&format!("on the node of {shown}"))];
        }
        let role = self.role(one);
        let mut steps = match one.member.and_then(|id| self.roster.member(id)) {
            Some(member) => {
                let stays = |id: &MemberId| {
                    *id != member.id && later.iter().all(|one| one.member != Some(*id))
                };
                let members = self.roster.sorted(self.members().filter(stays).chain([member.id]));
                Returning { roster: &self.roster, etcdctl, member, role, missing: true }
                    .steps(Some(one), &members)
            }
            None => self.join_unlisted(one, etcdctl),
        };
        if role.can_rejoin(self.nodes) {
            shorten(
                &mut steps,
                vec![self.nodes.rejoin(&shown, one.member, &self.names(one), None)],
            );
        }
        steps
    }

    /// The steps that add a member whose name and URL are not in the data.
    fn join_unlisted(&self, one: &Facts, etcdctl: &Etcdctl) -> Vec<Step> {
        let shown = self.shown(one);
        // With several dirs, the settings may be those of another one.
        let is_alone = self.gathered.facts.iter().filter(|one| !one.is_file).count() == 1;
        let launch = self.nodes.launch.filter(|_| is_alone);
        let known = launch.and_then(|it| it.name.as_deref().zip(it.peer_urls.as_deref()));
        let (name, urls) = known.unwrap_or(("NAME", "URL"));
        let fill_in =
            if known.is_none() { ". Take NAME and URL from its unit or manifest" } else { "" };
        let add = etcdctl.line(&["member", "add", name, &format!("--peer-urls={urls}")]);
        let start = format!(
            "start etcd on that node with the settings printed by `member add`{}",
            self.nodes.start_caveat()
        );
        vec![
            move_away(one, &shown),
            step(format!("add {shown} to the cluster again{fill_in}"), again(&add)),
            self.nodes.start(&start, &[]),
        ]
    }
}
