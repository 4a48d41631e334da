//! Compares the logs of several members by raft's rules: who votes, which log is the most up-to-date, and which members
//! are behind.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    contents::Contents,
    facts::{Conf, Facts, LastChange, LogFacts, Position},
    history::{Relation, relate, share_entries},
    pair::Pair,
};
use crate::{
    base::collections::{CollectTree, SharedSort},
    base::ids::{ClusterId, MemberId},
    recovery::diagnose::{Verdict, Way},
};

/// Two paths with different histories, by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parting {
    /// Index of one path.
    pub one: usize,
    /// Index of the other path.
    pub other: usize,
    /// Lowest index at which their logs are known to differ, or `None` if only their revisions show the difference.
    pub at: Option<u64>,
}

/// The relation between all paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// A single path, or members of one cluster with one history.
    One,
    /// Members of several clusters.
    Clusters(Vec<(ClusterId, Vec<usize>)>),
    /// Members of one cluster with different histories.
    Histories {
        /// The paths with each history. A log that ends before the histories part belongs to both.
        groups: Vec<Vec<usize>>,
        /// One path of each history, for every two histories.
        partings: Vec<Parting>,
    },
}

/// Why the dir of a voter does not count for the majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discount {
    /// Its log is damaged, incomplete or unreadable.
    Log,
    /// Another dir of the same member is newer.
    Older(usize),
    /// Another dir of the same member is damaged and may be newer.
    Doubtful(usize),
    /// It lacks entries that were committed and that this member must have had: it is an older copy, or its log has
    /// lost its end.
    RolledBack,
    /// Its log lacks votes or terms that the member wrote: the dir is an older copy, or a server was started with an empty
    /// one.
    Forgetful,
}

/// The role of a member according to the most up-to-date log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It votes.
    Voter,
    /// It does not vote.
    Learner,
    /// It is no longer a member.
    Former,
    /// Unknown.
    Unknown,
}

/// The result for one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The role of the member.
    pub role: Role,
    /// Why its log does not count, or `None` if it does.
    pub discount: Option<Discount>,
    /// Index up to which its entries are equal to those of the chosen path.
    pub agrees_to: Option<u64>,
    /// First and last index of its entries after `agrees_to` that the leader of a later term did not have.
    pub diverged: Option<(u64, u64)>,
    /// The entries in `diverged`, if they cannot have been acknowledged to a client. This is certain if every majority
    /// includes a voter whose complete log is available.
    pub overruled: Option<(u64, u64)>,
    /// How many entries of the chosen path it lacks.
    pub behind: Option<u64>,
}

impl Standing {
    /// Whether its log counts for the majority.
    pub fn counts(&self) -> bool {
        self.role == Role::Voter && self.discount.is_none()
    }
}

/// A state that should be compared with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparable {
    /// Index of its path.
    pub place: usize,
    /// Index of the last entry to apply, or `None` for all.
    pub to: Option<u64>,
}

/// Entries that one path has and another one lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alone {
    /// Index of the path that has them.
    pub place: usize,
    /// Index of the path that lacks them.
    pub lacking: usize,
    /// Index of the first entry.
    pub from: u64,
    /// Index of the last entry.
    pub to: u64,
}

/// The voters, and which of them are available.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// The membership after all entries of the most up-to-date log.
    pub conf: Conf,
    /// Index of the last membership change and the membership before it, if the change is not known to be committed.
    pub pending: Option<(u64, Conf)>,
    /// Index of the last membership change and the membership before it, if servers start with that membership and cannot
    /// elect a leader.
    pub outvoted: Option<(u64, Conf)>,
    /// Voters with a dir among the paths.
    pub here: Vec<MemberId>,
    /// Voters whose dir is complete and can be started.
    pub intact: Vec<MemberId>,
    /// Whether the intact voters can elect a leader.
    pub majority: bool,
    /// Whether the most up-to-date log contains every acknowledged entry. This is the case if every majority includes a
    /// voter whose complete log is available.
    pub complete: bool,
    /// The last index at which all logs agree.
    pub agreed: Option<u64>,
    /// The last index in the logs of a majority.
    pub held: Option<u64>,
    /// Index up to which any member knows that entries are committed.
    pub committed: u64,
}

/// The committed entries that a path proves: all of its entries up to an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Floor {
    /// Index of the path.
    pub place: usize,
    /// Index of the last committed entry.
    pub index: u64,
}

impl Floor {
    /// Finds the path that proves the most. A db proves all entries in it, because only committed entries are applied,
    /// even if its log has lost them since.
    fn of(facts: &[Facts]) -> Self {
        let proven = |(place, one): (usize, &Facts)| {
            let index = one.log.as_ref()?.committed(one.member);
            Some(Self { place, index })
        };
        let proven = facts.iter().enumerate().filter_map(proven);
        proven.rev().max_by_key(|floor| floor.index).unwrap_or_default()
    }

    /// Whether the entries of the path `place` up to `reach` include all of these committed entries.
    pub(crate) fn is_under(self, facts: &[Facts], place: usize, reach: u64) -> bool {
        let related = || relate(facts.get(self.place)?, facts.get(place)?);
        let differs = || match related() {
            Some(Relation::Same { differ_from, .. }) => {
                differ_from.is_some_and(|from| from <= self.index)
            }
            Some(Relation::Split { .. }) | None => true,
        };
        reach >= self.index && (place == self.place || !differs())
    }
}

/// The comparison of all logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// The entries that are proven to be committed.
    pub floor: Floor,
    /// The relation between the paths.
    pub kinship: Kinship,
    /// The voters, or `None` if no log contains them.
    pub quorum: Option<Quorum>,
    /// The path with the most up-to-date log that can be saved, or `None` if no choice would be right.
    pub chosen: Option<usize>,
    /// If the db of the chosen path is lost, the path whose db replaces it.
    pub pair: Option<Pair>,
    /// The path with the most up-to-date log. Its db may be lost.
    pub newest_log: Option<usize>,
    /// The result for each path.
    pub standings: Vec<Standing>,
    /// Whether members have different contents, and no majority shows which are right.
    pub undecided: bool,
}

impl Survey {
    /// Compares the paths.
    pub fn new(facts: &[Facts]) -> Self {
        Self::with_contents(facts, &Contents::default())
    }

    /// Compares the paths again if their contents show that they have different histories although their logs do not.
    pub fn corrected(self, facts: &[Facts], contents: &Contents) -> Self {
        let apart = Self::with_contents(facts, contents);
        if apart.kinship == self.kinship { self } else { apart }
    }

    fn with_contents(facts: &[Facts], contents: &Contents) -> Self {
        let mut survey = Self::with_kinship_only(kinship(facts, contents), facts.len());
        if survey.kinship == Kinship::One {
            survey.weigh(facts);
        }
        survey
    }

    /// A survey of `count` paths that knows only their relation.
    pub(crate) fn with_kinship_only(kinship: Kinship, count: usize) -> Self {
        Self {
            floor: Floor::default(),
            kinship,
            quorum: None,
            chosen: None,
            pair: None,
            newest_log: None,
            standings: vec![Standing::unknown(); count],
            undecided: false,
        }
    }

    fn weigh(&mut self, facts: &[Facts]) {
        discount(facts, &mut self.standings);
        self.floor = Floor::of(facts);
        let positions = |place: &usize| {
            let log = facts.get(*place)?.log.as_ref()?;
            let floored = self.floor.is_under(facts, *place, log.tip().index);
            Some((floored, log.tip()))
        };
        // The members in a db without a log only count if there is also a log. Otherwise it could be a snapshot from
        // anywhere.
        let any = facts.iter().any(|one| one.log.as_ref().is_some_and(|log| !log.from_db));
        let by_log = (0..facts.len()).filter(|place| any && positions(place).is_some());
        // If several are equal, use the first path.
        self.newest_log = by_log.rev().max_by_key(positions);
        if let Some(log) = self.newest_log.and_then(|newest| facts.get(newest)?.log.as_ref()) {
            self.roles(facts, &log.conf);
            self.quorum = Some(self.quorum(facts, log));
        }
        self.choose(facts, |_| true);
    }

    /// Chooses the most up-to-date of the `allowed` paths, and compares the others with it.
    pub fn choose(&mut self, facts: &[Facts], allowed: impl Fn(usize) -> bool) {
        let complete = self.quorum.as_ref().is_some_and(|quorum| quorum.complete);
        let (standings, floor) = (&self.standings, self.floor);
        let rank = |place: &usize| {
            let one = facts.get(*place)?;
            let position = one.reach()?;
            // Proven committed entries take precedence over raft's comparison, which assumes that no log has lost
            // anything.
            let floored = floor.is_under(facts, *place, position.index);
            let whole = one.log.as_ref().is_some_and(|log| log.whole);
            let discount = standings.get(*place).and_then(|standing| standing.discount);
            let trusted = !matches!(
                discount,
                Some(Discount::RolledBack | Discount::Older(_) | Discount::Forgetful)
            );
            // If complete logs contain every acknowledged entry, a damaged log cannot be better.
            let whole_first = if complete { whole } else { false };
            let verdict = std::cmp::Reverse(one.verdict().max(Some(Verdict::Recoverable)));
            let plain = one.ways().first() == Some(&Way::Plain) && !one.differs_from_log();
            Some((floored, whole_first, position, trusted, whole, plain, verdict))
        };
        let usable = (0..facts.len()).filter(|place| allowed(*place) && rank(place).is_some());
        self.chosen = usable.rev().max_by_key(rank);
        let reach = self.chosen.and_then(|place| Some((place, facts.get(place)?.reach()?)));
        if let Some((place, reach)) = reach {
            self.stand(facts, place, reach);
        }
    }

    /// Chooses the log of a path whose db is lost, together with the db of another path.
    pub fn use_pair(&mut self, facts: &[Facts], pair: Pair) {
        let log = facts.get(pair.log).and_then(|one| one.log.as_ref());
        let Some(last) = log.map(LogFacts::last) else { return };
        self.chosen = Some(pair.log);
        self.pair = Some(pair);
        self.stand(facts, pair.log, last);
    }

    /// Chooses a snapshot file that has the same history as the chosen path but contains more.
    pub fn use_file(&mut self, place: usize) {
        self.chosen = Some(place);
        self.pair = None;
    }

    /// Compares all paths with the one at index `place`, whose state contains the entries up to `own`.
    fn stand(&mut self, facts: &[Facts], place: usize, own: Position) {
        let Some(chosen) = facts.get(place) else { return };
        let complete = self.quorum.as_ref().is_some_and(|quorum| quorum.complete);
        for (number, (one, standing)) in facts.iter().zip(&mut self.standings).enumerate() {
            let Some(Relation::Same { to, differ_from }) = relate(chosen, one) else { continue };
            let Some(log) = one.log.as_ref() else { continue };
            let last = log.last().index;
            standing.agrees_to = Some(to);
            let diverged = differ_from.filter(|from| own > log.last() && *from <= last);
            standing.diverged = diverged.map(|from| (from, last));
            // With five members, the three missing ones may have committed these entries later.
            standing.overruled = standing.diverged.filter(|_| complete);
            let behind = if number == place { 0 } else { own.index.saturating_sub(to) };
            standing.behind = Some(behind);
        }
    }

    /// The states that should be compared, and up to which index. Overruled entries are excluded, because members need
    /// not agree on them.
    pub fn comparable(&self, facts: &[Facts]) -> Vec<Comparable> {
        if self.chosen.is_none() {
            return Vec::new();
        }
        let one = |(place, (one, standing)): (usize, (&Facts, &Standing))| {
            let applied = one.usable()?.applied?;
            let older = matches!(standing.discount, Some(Discount::Older(_)));
            // If the logs do not overlap, it is unknown whether the end of the shorter one was overruled.
            let log = one.log.as_ref()?.last().index;
            let to = standing.agrees_to.filter(|to| *to < log && *to < applied);
            (!older && !one.is_file).then_some(Comparable { place, to })
        };
        facts.iter().zip(&self.standings).enumerate().filter_map(one).collect()
    }

    /// Chooses none, because what the paths contain contradicts each other.
    pub fn undecide(&mut self) {
        self.chosen = None;
        self.undecided = true;
    }

    /// Chooses again, among the paths with the right contents. If no majority agrees, chooses none.
    pub fn apply_contents(&mut self, facts: &[Facts], contents: &Contents) {
        if contents.groups.len() < 2 || self.kinship != Kinship::One {
            return;
        }
        match contents.right() {
            Some(right) => self.choose(facts, |place| right.contains(&place)),
            None => self.undecide(),
        }
    }

    /// Whether the paths contradict each other, so that no choice would be right.
    pub fn is_contradictory(&self) -> bool {
        self.kinship != Kinship::One || self.undecided
    }

    /// Whether a snapshot file may be chosen. This requires that no member's dir is chosen, for another reason than
    /// contradictions.
    pub fn may_use_file(&self) -> bool {
        self.chosen.is_none() && !self.is_contradictory()
    }

    /// Entries that only one path has. For two histories, these are all entries since they diverged. For one history,
    /// these are the entries that the chosen path lacks.
    pub fn alone(&self, facts: &[Facts]) -> Vec<Alone> {
        let last = |place: usize| Some(facts.get(place)?.log.as_ref()?.last().index);
        let mut alone = Vec::new();
        let mut add = |place: usize, lacking: usize, from: u64| {
            if let Some(to) = last(place).filter(|to| *to >= from) {
                alone.push(Alone { place, lacking, from, to });
            }
        };
        if let Kinship::Histories { partings, .. } = &self.kinship {
            for Parting { one, other, at } in partings {
                // Without a common beginning, each may lack all that clients wrote to the other.
                let first = |place: usize| {
                    let log = facts.get(place)?.log.as_ref().filter(|log| !log.marks.is_empty())?;
                    Some(log.first.max(log.restored.map_or(0, |last| last.saturating_add(1))))
                };
                for (place, lacking) in [(*one, *other), (*other, *one)] {
                    at.or_else(|| first(place)).inspect(|from| add(place, lacking, *from));
                }
            }
        }
        let Some(chosen) = self.chosen else { return alone };
        if facts.get(chosen).is_some_and(|one| one.is_file) {
            // The log of a restored member has what was written since the restore.
            for (place, one) in facts.iter().enumerate().filter(|(_, one)| one.usable().is_none()) {
                if let Some(restored) = one.log.as_ref().and_then(|log| log.restored) {
                    add(place, chosen, restored.saturating_add(1));
                }
            }
        }
        let reach = match self.pair {
            Some(pair) => facts.get(pair.log).and_then(|one| one.log.as_ref()).map(LogFacts::last),
            None => facts.get(chosen).and_then(Facts::reach),
        };
        let Some(reach) = reach else { return alone };
        for (place, standing) in self.standings.iter().enumerate() {
            if let Some(to) = standing.agrees_to {
                add(place, chosen, to.min(reach.index).saturating_add(1));
            }
        }
        alone
    }

    fn roles(&mut self, facts: &[Facts], conf: &Conf) {
        for (one, standing) in facts.iter().zip(&mut self.standings) {
            standing.role = match one.member {
                Some(id) if conf.voters.contains(&id.0) => Role::Voter,
                Some(id) if conf.learners.contains(&id.0) => Role::Learner,
                Some(_) if !one.is_file && !conf.voters.is_empty() => Role::Former,
                _ => Role::Unknown,
            };
        }
    }

    fn quorum(&mut self, facts: &[Facts], log: &LogFacts) -> Quorum {
        let logs = || facts.iter().filter_map(|one| Some((one.log.as_ref()?, one.member)));
        let committed = logs().map(|(log, member)| log.committed(member)).max().unwrap_or_default();
        let pending = log.change.as_ref().filter(|change| change.index > committed);
        let mut quorum = Quorum {
            conf: log.conf.clone(),
            pending: pending.map(|change| (change.index, change.before.clone())),
            committed,
            ..Quorum::default()
        };
        self.roll_back_leaders(facts, &quorum.conf);
        self.roll_back(facts, log);
        let voters: Vec<MemberId> = quorum.conf.voters.iter().map(|id| MemberId(*id)).collect();
        let dirs = |id: &MemberId| {
            let id = *id;
            facts.iter().zip(&self.standings).filter(move |(one, _)| one.member == Some(id))
        };
        quorum.here = voters.iter().filter(|id| dirs(id).next().is_some()).copied().collect();
        let startable = |(one, standing): (&Facts, &Standing)| {
            standing.discount.is_none() && one.starts.is_some()
        };
        quorum.intact = voters.iter().filter(|id| dirs(id).any(startable)).copied().collect();
        // If a membership change is pending, majorities of both the old and the new membership are required.
        let confs = || [Some(&quorum.conf), quorum.pending.as_ref().map(|(_, before)| before)];
        let counted = |conf: &Conf, counts: &dyn Fn(MemberId) -> bool| {
            conf.voters.iter().filter(|id| counts(MemberId(**id))).count()
        };
        // An empty log proves nothing: the member may have lost its disk.
        let whole = |id: MemberId| {
            dirs(&id).any(|(one, standing)| standing.discount.is_none() && !one.has_nothing())
        };
        let starts = |id: MemberId| dirs(&id).any(startable);
        let every = |enough: &dyn Fn(&Conf) -> bool| {
            let mut confs = confs().into_iter().flatten();
            confs.all(|conf| !conf.voters.is_empty() && enough(conf))
        };
        let complete = every(&|conf| counted(conf, &whole) >= conf.covering());
        let elects = |conf: &Conf| counted(conf, &starts) >= conf.majority();
        let knows = |change: &LastChange| {
            let mut started = facts.iter().zip(&self.standings).filter(|one| startable(*one));
            started.any(|(one, _)| one.log.as_ref().is_some_and(|it| it.starts_at >= change.index))
        };
        // A damaged log has lost what it knew.
        let unknown = log.change.as_ref().filter(|change| log.whole && !knows(change));
        let outvoted =
            unknown.filter(|change| !change.before.voters.is_empty() && !elects(&change.before));
        let outvoted = outvoted.map(|change| (change.index, change.before.clone()));
        let majority = outvoted.is_none() && every(&elects);
        let newest = |one: &Facts| match relate_to(facts, self.newest_log, one) {
            Some(Relation::Same { to, .. }) => Some(to),
            _ => None,
        };
        let agreed = facts.iter().filter(|one| one.log.is_some()).map(newest).min().flatten();
        let mut held: Vec<u64> = voters
            .iter()
            .filter_map(|id| {
                let counted = dirs(id).filter(|(_, standing)| standing.discount.is_none());
                counted.filter_map(|(one, _)| newest(one)).max()
            })
            .collect();
        held.shared_sort_by_key(|index| std::cmp::Reverse(*index));
        let held = held.get(quorum.conf.majority().saturating_sub(1)).copied();
        Quorum { majority, outvoted, complete, agreed, held, ..quorum }
    }

    /// Finds a member that won the election of a term, but lacks an entry of this term that another log knows to be
    /// committed. A leader sends a commit index only after it has written the entries up to there.
    fn roll_back_leaders(&mut self, facts: &[Facts], conf: &Conf) {
        let logs = || facts.iter().filter_map(|one| one.log.as_ref());
        let voter = |one: &&Facts| one.member.is_some_and(|id| conf.voters.contains(&id.0));
        let votes_for = |vote: (u64, u64)| {
            let votes = facts
                .iter()
                .filter(voter)
                .filter(|one| one.log.as_ref().is_some_and(|log| log.votes.contains(&vote)));
            votes.filter_map(|one| one.member).collect_set().len()
        };
        for (one, standing) in facts.iter().zip(&mut self.standings) {
            let (Some(id), Some(log)) = (one.member, one.log.as_ref()) else { continue };
            let led = |term: u64| votes_for((term, id.0)) >= conf.majority();
            let lacks = |other: &LogFacts| {
                let term = other.term_at(other.known);
                other.known > log.tip().index && term.is_some_and(led)
            };
            if standing.discount.is_none() && logs().any(lacks) {
                standing.discount = Some(Discount::RolledBack);
            }
        }
    }

    /// Finds members that lack committed entries although a majority would not have been possible without them. Their
    /// files are an older copy, or have lost their end.
    fn roll_back(&mut self, facts: &[Facts], log: &LogFacts) {
        let floor = self.floor;
        // A membership change takes effect when its entry is applied, so the old voters may have committed entries
        // after it.
        let before = log.change.as_ref().map(|change| &change.before);
        let short: Vec<bool> = (0..facts.len())
            .map(|place| {
                let log = facts.get(place).and_then(|one| one.log.as_ref());
                log.is_some_and(|log| !floor.is_under(facts, place, log.last().index))
            })
            .collect();
        let lacks = |place: usize, one: &Facts, standing: &Standing, conf: &Conf| {
            let voter = one.member.is_some_and(|id| conf.voters.contains(&id.0));
            let short = short.get(place).is_some_and(|short| *short);
            voter && standing.discount.is_none() && short
        };
        let impossible = |conf: &Conf| {
            let paths = facts.iter().zip(&self.standings).enumerate();
            let lacking =
                paths.filter(|(place, (one, standing))| lacks(*place, one, standing, conf));
            conf.voters.len().saturating_sub(lacking.count()) < conf.majority()
        };
        let conf = &log.conf;
        if conf.voters.is_empty() || !impossible(conf) || !before.is_none_or(impossible) {
            return;
        }
        for (place, (one, standing)) in facts.iter().zip(&mut self.standings).enumerate() {
            if lacks(place, one, standing, conf) {
                standing.discount = Some(Discount::RolledBack);
            }
        }
    }
}

impl Standing {
    fn unknown() -> Self {
        Self {
            role: Role::Unknown,
            discount: Some(Discount::Log),
            agrees_to: None,
            diverged: None,
            overruled: None,
            behind: None,
        }
    }
}

fn relate_to(facts: &[Facts], newest: Option<usize>, one: &Facts) -> Option<Relation> {
    relate(facts.get(newest?)?, one)
}

/// Compares the histories of two paths by their logs. If these have no entry in common, compares them by their contents.
/// Returns `None` if nothing shows that the histories differ.
fn parting(facts: &[Facts], contents: &Contents, one: usize, other: usize) -> Option<Parting> {
    let (a, b) = (facts.get(one)?, facts.get(other)?);
    if let Relation::Split { at } = relate(a, b)? {
        return Some(Parting { one, other, at });
    }
    let difference = contents.between(one, other).filter(|found| !found.may_be_damage());
    let apart = difference.is_some() && !share_entries(a.log.as_ref()?, b.log.as_ref()?);
    apart.then_some(Parting { one, other, at: None })
}

/// Determines whether the paths belong together.
fn kinship(facts: &[Facts], contents: &Contents) -> Kinship {
    let mut clusters: BTreeMap<ClusterId, Vec<usize>> = BTreeMap::new();
    for (place, one) in facts.iter().enumerate() {
        if let Some(cluster) = one.cluster {
            clusters.entry(cluster).or_default().push(place);
        }
    }
    if clusters.len() > 1 {
        // Keep the order of the paths.
        let mut clusters: Vec<_> = clusters.into_iter().collect();
        clusters.shared_sort_by(|(_, one), (_, other)| one.cmp(other));
        return Kinship::Clusters(clusters);
    }
    let mut groups: Vec<Vec<usize>> = Vec::new();
    let mut partings = Vec::new();
    // A new member has no history.
    let has_history = |one: &Facts| one.log.is_some() && !one.is_new();
    for (place, _) in facts.iter().enumerate().filter(|(_, one)| has_history(one)) {
        let (mut at, mut splits) = (None, Vec::new());
        for (number, group) in groups.iter().enumerate() {
            let split = group.iter().find_map(|other| parting(facts, contents, *other, place));
            match split {
                None => {
                    at = Some(number);
                    break;
                }
                Some(parting) => splits.push(parting),
            }
        }
        match at.and_then(|at| groups.get_mut(at)) {
            Some(group) => group.push(place),
            None => {
                groups.push(vec![place]);
                partings.extend(splits);
            }
        }
    }
    if groups.len() < 2 {
        return Kinship::One;
    }
    let fits = |place: usize, group: &[usize]| {
        group.iter().all(|other| parting(facts, contents, *other, place).is_none())
    };
    let founding = groups.clone();
    for (group, own) in groups.iter_mut().zip(&founding) {
        let others = founding.iter().flatten().copied();
        group.extend(others.filter(|place| !own.contains(place) && fits(*place, own)));
        group.sort_unstable();
    }
    Kinship::Histories { groups, partings }
}

/// Whether the other logs show that the log of `one` lacks something that its member wrote.
///
/// A member writes its own vote before it asks others for theirs. To propose an entry, it must know a leader, whose term
/// it writes before. Both hold for every term after 1, in which there is no leader yet. And a server only accepts clients
/// after it has applied the entry that publishes its attributes.
///
/// If the other voters are a majority without it and it has caught up, nothing is lost.
fn lacks_own_records(facts: &[Facts], one: &Facts) -> bool {
    let (Some(id), Some(log)) = (one.member, one.log.as_ref().filter(|log| !log.from_db)) else {
        return false;
    };
    let logs = || facts.iter().filter_map(|one| one.log.as_ref());
    let own_votes = || logs().flat_map(|log| &log.votes).filter(|(_, vote)| *vote == id.0);
    let lacks = |vote: &(u64, u64)| {
        !log.votes.contains(vote) && vote.0 > 1 && (log.from_start || vote.0 > log.term)
    };
    let ids = || log.conf.voters.iter().chain(&log.conf.learners);
    let is_unique = ids().filter(|other| **other as u16 == id.0 as u16).count() == 1;
    let proposers = || {
        let own = logs().filter_map(|log| log.proposers.get(&(id.0 as u16)));
        own.filter(|_| is_unique)
    };
    let first_led = log.votes.iter().map(|(term, _)| *term).find(|term| *term > 1);
    let proposed_before = log.from_start
        && proposers().any(|one| one.term > 1 && first_led.is_none_or(|first| one.term < first));
    let applied_more = proposers().any(|one| one.applied > log.tip().index);
    if !proposed_before && !applied_more && !own_votes().any(lacks) {
        return false;
    }
    let others: BTreeSet<MemberId> = facts
        .iter()
        .filter(|other| other.log.as_ref().is_some_and(|log| log.whole && !log.from_db))
        .filter_map(|other| other.member)
        .filter(|other| *other != id && log.conf.voters.contains(&other.0))
        .collect_set();
    let known = logs().map(|log| log.known).max().unwrap_or_default();
    others.len() < log.conf.majority() || log.last().index < known
}

/// Determines which dirs do not count: those with a damaged log, and older dirs of the same member.
fn discount(facts: &[Facts], standings: &mut [Standing]) {
    let age = |one: &Facts| {
        let log = one.log.as_ref()?;
        let applied = one.state.as_ref().and_then(|state| state.applied);
        Some((log.term.max(log.tip().term), log.tip(), log.known, applied))
    };
    for (place, one) in facts.iter().enumerate() {
        let Some(standing) = standings.get_mut(place) else { continue };
        let whole = one.log.as_ref().is_some_and(|log| log.whole);
        let mut discount = (!whole).then_some(Discount::Log);
        let twins = facts.iter().enumerate().filter(|(other, twin)| {
            *other != place && one.member.is_some() && twin.member == one.member && !twin.is_file
        });
        for (other, twin) in twins {
            // If two dirs are equal, use the first one.
            let newer = age(twin) > age(one) || (age(twin) == age(one) && other < place);
            let damaged = twin.log.as_ref().is_some_and(|log| !log.whole);
            if newer {
                discount = Some(Discount::Older(other));
            } else if damaged && discount.is_none() {
                discount = Some(Discount::Doubtful(other));
            }
        }
        if discount.is_none() && lacks_own_records(facts, one) {
            discount = Some(Discount::Forgetful);
        }
        standing.discount = discount;
    }
}
