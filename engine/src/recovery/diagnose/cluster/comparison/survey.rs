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

/// How one input's member and raft log stand in relation to the cluster and to the input chosen for recovery.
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
    /// Whether this data dir counts towards a raft majority: its member is a voter, and there is no reason (`discount`) to
    /// distrust its WAL, such as damage or being an outdated copy.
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
    /// Finds the highest raft index that any input proves to be committed, and the first input that proves it. A recovery
    /// should reach at least this index, which is 0 without any log. A db proves all entries in it, because only committed
    /// entries are applied, even if its WAL has lost them since.
    fn of(facts: &[Facts]) -> Self {
        let proven = |(place, input): (usize, &Facts)| {
            let index = input.log.as_ref()?.committed(input.member);
            Some(Self { place, index })
        };
        let proven = facts.iter().enumerate().filter_map(proven);
        proven.rev().max_by_key(|floor| floor.index).unwrap_or_default()
    }

    /// Whether the log of input `place`, read up to `last_index`, has every entry known to be committed. It must reach the
    /// commit index `self.index`, and agree up to there with the log of input `self.place`, which proves that index.
    pub(crate) fn is_covered_by(self, facts: &[Facts], place: usize, last_index: u64) -> bool {
        let related = || relate(facts.get(self.place)?, facts.get(place)?);
        let differs = || match related() {
            Some(Relation::Same { differ_from, .. }) => {
                differ_from.is_some_and(|from| from <= self.index)
            }
            Some(Relation::Split { .. }) | None => true,
        };
        last_index >= self.index && (place == self.place || !differs())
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
    /// Compares the raft logs of the inputs. If they belong to one cluster and history, also determines the quorum and chooses
    /// the input to recover from. Their keys and values are not compared.
    pub fn new(facts: &[Facts]) -> Self {
        Self::from_logs_and_data(facts, &Contents::default())
    }

    /// Repeats the comparison of the raft logs with `contents`, the differences in the inputs' keys and values. These can
    /// reveal separate histories where the logs do not overlap. Returns the new survey if it groups the inputs differently, or
    /// else `self`.
    pub fn corrected(self, facts: &[Facts], contents: &Contents) -> Self {
        let with_data = Self::from_logs_and_data(facts, contents);
        if with_data.kinship == self.kinship { self } else { with_data }
    }

    /// Groups the inputs by cluster and history, using their raft logs and `contents`, the known differences in their keys and
    /// values. Only if all share one history does it go on to determine the quorum and choose the input to recover from.
    fn from_logs_and_data(facts: &[Facts], contents: &Contents) -> Self {
        let mut survey =
            Self::with_kinship_only(group_by_cluster_and_history(facts, contents), facts.len());
        if survey.kinship == Kinship::One {
            survey.find_quorum_and_choose(facts);
        }
        survey
    }

    /// Starts the comparison of `count` inputs with only `kinship` filled in: whether they belong to one cluster and raft
    /// history.
    ///
    /// For one history, the caller fills in the rest. For several, the rest stays empty, because it has no meaning across them:
    /// the proven commit index (`floor`), the quorum, the input to recover from (`chosen`), another input's db to replay its
    /// WAL on (`pair`), and each member's role and lag (`standings`).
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

    /// Fills in the survey for inputs that share one raft history: which dirs are unreliable, the highest proven commit index
    /// (`floor`), the most up-to-date log, the roles and the quorum by that log's membership, and the input to recover from. A
    /// log with every committed entry ranks first; then the last term and index decide.
    fn find_quorum_and_choose(&mut self, facts: &[Facts]) {
        mark_unreliable_dirs(facts, &mut self.standings);
        self.floor = Floor::of(facts);
        let log_rank = |place: &usize| {
            let log = facts.get(*place)?.log.as_ref()?;
            let has_all_committed = self.floor.is_covered_by(facts, *place, log.tip().index);
            Some((has_all_committed, log.tip()))
        };
        // The members in a db without a log only count if there is also a log. Otherwise it could be a snapshot from
        // anywhere.
        let has_any_wal = facts.iter().any(|one| one.log.as_ref().is_some_and(|log| !log.from_db));
        let inputs_with_log =
            (0..facts.len()).filter(|place| has_any_wal && log_rank(place).is_some());
        // If several are equal, use the first path.
        self.newest_log = inputs_with_log.rev().max_by_key(log_rank);
        if let Some(log) = self.newest_log.and_then(|newest| facts.get(newest)?.log.as_ref()) {
            self.assign_roles(facts, &log.conf);
            self.quorum = Some(self.assess_quorum(facts, log));
        }
        self.choose(facts, |_| true);
    }

    /// Sets `chosen` to the best input to recover from among those whose index is `allowed`, or to `None` if none is usable,
    /// and records how each log relates to it.
    ///
    /// Having every committed entry matters most, then the term and index of the last applied entry. Among equals, the more
    /// reliable and less damaged dir wins, and then the first.
    ///
    /// `floor` is the highest proven commit index, and a `discount` is a reason to distrust a dir's WAL.
    pub fn choose(&mut self, facts: &[Facts], allowed: impl Fn(usize) -> bool) {
        let has_all_acknowledged = self.quorum.as_ref().is_some_and(|quorum| quorum.complete);
        let (standings, floor) = (&self.standings, self.floor);
        let rank = |place: &usize| {
            let input = facts.get(*place)?;
            let position = input.reach()?;
            // Proven committed entries take precedence over raft's comparison, which assumes that no log has lost
            // anything.
            let has_all_committed = floor.is_covered_by(facts, *place, position.index);
            let is_wal_intact = input.log.as_ref().is_some_and(|log| log.whole);
            let discount = standings.get(*place).and_then(|standing| standing.discount);
            let is_current_copy = !matches!(
                discount,
                Some(Discount::RolledBack | Discount::Older(_) | Discount::Forgetful)
            );
            // If complete logs contain every acknowledged entry, a damaged log cannot be better.
            let is_preferred_as_intact = if has_all_acknowledged { is_wal_intact } else { false };
            let verdict = std::cmp::Reverse(input.verdict().max(Some(Verdict::Recoverable)));
            let replays_normally =
                input.ways().first() == Some(&Way::Plain) && !input.differs_from_log();
            Some((
                has_all_committed,
                is_preferred_as_intact,
                position,
                is_current_copy,
                is_wal_intact,
                replays_normally,
                verdict,
            ))
        };
        let usable = (0..facts.len()).filter(|place| allowed(*place) && rank(place).is_some());
        self.chosen = usable.rev().max_by_key(rank);
        let last_applied = self.chosen.and_then(|place| Some((place, facts.get(place)?.reach()?)));
        if let Some((place, last_applied)) = last_applied {
            self.compare_logs_with_chosen(facts, place, last_applied);
        }
    }

    /// Chooses to recover by replaying the WAL of input `pair.log`, whose own db is lost, on the db of input `pair.db`, and
    /// records how each log relates to that WAL. Does nothing if that input has no log.
    pub fn use_pair(&mut self, facts: &[Facts], pair: Pair) {
        let log = facts.get(pair.log).and_then(|one| one.log.as_ref());
        let Some(last) = log.map(LogFacts::last) else { return };
        self.chosen = Some(pair.log);
        self.pair = Some(pair);
        self.compare_logs_with_chosen(facts, pair.log, last);
    }

    /// Chooses to recover from the snapshot file at input index `place`, in place of any data dir or pair of WAL and db chosen
    /// before. It is meant for a file that has the same history but contains more.
    pub fn use_file(&mut self, place: usize) {
        self.chosen = Some(place);
        self.pair = None;
    }

    /// Records for each input how its raft log relates to that of input `place`, which was chosen for recovery and ends at
    /// `chosen_end`: up to which index they agree, which of its entries conflict, and how many entries it lacks.
    ///
    /// Conflicting entries only count as overruled, that is never acknowledged, if enough intact WALs are present to have every
    /// acknowledged entry. Inputs without a log or with another history are skipped.
    fn compare_logs_with_chosen(&mut self, facts: &[Facts], place: usize, chosen_end: Position) {
        let Some(chosen) = facts.get(place) else { return };
        let has_all_acknowledged = self.quorum.as_ref().is_some_and(|quorum| quorum.complete);
        for (input_index, (input, standing)) in facts.iter().zip(&mut self.standings).enumerate() {
            let Some(Relation::Same { to, differ_from }) = relate(chosen, input) else { continue };
            let Some(log) = input.log.as_ref() else { continue };
            let last_index = log.last().index;
            standing.agrees_to = Some(to);
            let diverged =
                differ_from.filter(|from| chosen_end > log.last() && *from <= last_index);
            standing.diverged = diverged.map(|from| (from, last_index));
            // With five members, the three missing ones may have committed these entries later.
            standing.overruled = standing.diverged.filter(|_| has_all_acknowledged);
            let missing_entries =
                if input_index == place { 0 } else { chosen_end.index.saturating_sub(to) };
            standing.behind = Some(missing_entries);
        }
    }

    /// Lists the data dirs whose keys and values should agree. Empty if no input was chosen for recovery.
    ///
    /// If a dir has applied entries beyond its agreement with the chosen log, `to` is the raft index at which to stop, because
    /// members need not agree on those. Backup files, unusable dirs and older copies of a member's dir are left out.
    pub fn comparable(&self, facts: &[Facts]) -> Vec<Comparable> {
        if self.chosen.is_none() {
            return Vec::new();
        }
        let comparable_dir = |(place, (input, standing)): (usize, (&Facts, &Standing))| {
            let applied_index = input.usable()?.applied?;
            let is_older_copy = matches!(standing.discount, Some(Discount::Older(_)));
            // If the logs do not overlap, it is unknown whether the end of the shorter one was overruled.
            let last_index = input.log.as_ref()?.last().index;
            let to = standing.agrees_to.filter(|to| *to < last_index && *to < applied_index);
            (!is_older_copy && !input.is_file).then_some(Comparable { place, to })
        };
        facts.iter().zip(&self.standings).enumerate().filter_map(comparable_dir).collect()
    }

    /// Withdraws the choice of an input to recover from, because the members hold different data and nothing shows which is
    /// right.
    pub fn undecide(&mut self) {
        self.chosen = None;
        self.undecided = true;
    }

    /// Revises the choice of the input to recover from, if members of one raft history hold different data. It chooses again
    /// among the inputs that `contents` takes to be correct, or chooses none if it cannot tell.
    pub fn apply_contents(&mut self, facts: &[Facts], contents: &Contents) {
        if contents.groups.len() < 2 || self.kinship != Kinship::One {
            return;
        }
        match contents.right() {
            Some(right) => self.choose(facts, |place| right.contains(&place)),
            None => self.undecide(),
        }
    }

    /// Whether no input can safely be chosen for recovery: they come from different clusters or raft histories, or they hold
    /// different data and nothing shows which is right.
    pub fn is_contradictory(&self) -> bool {
        self.kinship != Kinship::One || self.undecided
    }

    /// Whether recovery may fall back on a snapshot file (a backup): no data dir was chosen, and the reason is not that the
    /// inputs contradict each other.
    pub fn may_use_file(&self) -> bool {
        self.chosen.is_none() && !self.is_contradictory()
    }

    /// Lists the ranges of raft entries that one input has and another lacks, to show what recovering from the other would
    /// lose.
    ///
    /// For two histories, these are the entries of each since they split. For one history, these are the entries that the input
    /// chosen for recovery lacks.
    pub fn alone(&self, facts: &[Facts]) -> Vec<Alone> {
        let last_index = |place: usize| Some(facts.get(place)?.log.as_ref()?.last().index);
        let mut ranges = Vec::new();
        let mut add_range = |place: usize, lacking: usize, from: u64| {
            if let Some(to) = last_index(place).filter(|to| *to >= from) {
                ranges.push(Alone { place, lacking, from, to });
            }
        };
        // Each `Parting` names two inputs by index, and the raft index `at` which their logs split, if that is known.
        if let Kinship::Histories { partings, .. } = &self.kinship {
            for Parting { one, other, at } in partings {
                // Without a common beginning, each may lack all that clients wrote to the other.
                let first_own_index = |place: usize| {
                    let log = facts.get(place)?.log.as_ref().filter(|log| !log.marks.is_empty())?;
                    Some(log.first.max(log.restored.map_or(0, |index| index.saturating_add(1))))
                };
                for (place, lacking) in [(*one, *other), (*other, *one)] {
                    at.or_else(|| first_own_index(place))
                        .inspect(|from| add_range(place, lacking, *from));
                }
            }
        }
        let Some(chosen) = self.chosen else { return ranges };
        if facts.get(chosen).is_some_and(|one| one.is_file) {
            // The log of a restored member has what was written since the restore.
            for (place, one) in facts.iter().enumerate().filter(|(_, one)| one.usable().is_none()) {
                if let Some(restored) = one.log.as_ref().and_then(|log| log.restored) {
                    add_range(place, chosen, restored.saturating_add(1));
                }
            }
        }
        // The last entry that the recovery gets. With a `pair`, it replays the WAL of input `pair.log` on another input's db.
        let chosen_end = match self.pair {
            Some(pair) => facts.get(pair.log).and_then(|one| one.log.as_ref()).map(LogFacts::last),
            None => facts.get(chosen).and_then(Facts::reach),
        };
        let Some(chosen_end) = chosen_end else { return ranges };
        for (place, standing) in self.standings.iter().enumerate() {
            if let Some(to) = standing.agrees_to {
                add_range(place, chosen, to.min(chosen_end.index).saturating_add(1));
            }
        }
        ranges
    }

    /// Records the raft role of each input's member according to `conf`, the newest membership. The member of a data dir that
    /// it does not list has been removed, unless `conf` has no voters, which means that the membership is unknown.
    fn assign_roles(&mut self, facts: &[Facts], conf: &Conf) {
        for (input, standing) in facts.iter().zip(&mut self.standings) {
            standing.role = match input.member {
                Some(id) if conf.voters.contains(&id.0) => Role::Voter,
                Some(id) if conf.learners.contains(&id.0) => Role::Learner,
                Some(_) if !input.is_file && !conf.voters.is_empty() => Role::Former,
                _ => Role::Unknown,
            };
        }
    }

    /// Works out what the available data dirs amount to under the membership of `log`, the most up-to-date log. It first marks
    /// the dirs that have lost committed entries, because a dir with a `discount` does not count.
    ///
    /// The result says whether the voters that can start can elect a leader (`majority`), whether the intact WALs must include
    /// every acknowledged entry (`complete`), and the last index that all logs (`agreed`) and a majority (`held`) share.
    /// `outvoted` is set if servers would start with the membership before the last change, and lack a majority in it.
    fn assess_quorum(&mut self, facts: &[Facts], log: &LogFacts) -> Quorum {
        let logs = || facts.iter().filter_map(|input| Some((input.log.as_ref()?, input.member)));
        let committed = logs().map(|(log, member)| log.committed(member)).max().unwrap_or_default();
        let pending = log.change.as_ref().filter(|change| change.index > committed);
        let mut quorum = Quorum {
            conf: log.conf.clone(),
            pending: pending.map(|change| (change.index, change.before.clone())),
            committed,
            ..Quorum::default()
        };
        self.mark_rolled_back_leaders(facts, &quorum.conf);
        self.mark_rolled_back_voters(facts, log);
        let voters: Vec<MemberId> = quorum.conf.voters.iter().map(|id| MemberId(*id)).collect();
        let dirs_of = |id: &MemberId| {
            let id = *id;
            facts.iter().zip(&self.standings).filter(move |(input, _)| input.member == Some(id))
        };
        quorum.here = voters.iter().filter(|id| dirs_of(id).next().is_some()).copied().collect();
        let startable = |(input, standing): (&Facts, &Standing)| {
            standing.discount.is_none() && input.starts.is_some()
        };
        quorum.intact = voters.iter().filter(|id| dirs_of(id).any(startable)).copied().collect();
        // If a membership change is pending, majorities of both the old and the new membership are required.
        let confs = || [Some(&quorum.conf), quorum.pending.as_ref().map(|(_, before)| before)];
        let count_voters = |conf: &Conf, counts: &dyn Fn(MemberId) -> bool| {
            conf.voters.iter().filter(|id| counts(MemberId(**id))).count()
        };
        // An empty log proves nothing: the member may have lost its disk.
        let has_intact_wal = |id: MemberId| {
            dirs_of(&id)
                .any(|(input, standing)| standing.discount.is_none() && !input.has_nothing())
        };
        let can_start = |id: MemberId| dirs_of(&id).any(startable);
        let in_every_conf = |enough: &dyn Fn(&Conf) -> bool| {
            let mut confs = confs().into_iter().flatten();
            confs.all(|conf| !conf.voters.is_empty() && enough(conf))
        };
        let complete =
            in_every_conf(&|conf| count_voters(conf, &has_intact_wal) >= conf.covering());
        let can_elect_leader = |conf: &Conf| count_voters(conf, &can_start) >= conf.majority();
        let is_known_at_start = |change: &LastChange| {
            let mut started = facts.iter().zip(&self.standings).filter(|input| startable(*input));
            started
                .any(|(input, _)| input.log.as_ref().is_some_and(|it| it.starts_at >= change.index))
        };
        // A damaged log has lost what it knew.
        let change_unknown_at_start =
            log.change.as_ref().filter(|change| log.whole && !is_known_at_start(change));
        let outvoted = change_unknown_at_start
            .filter(|change| !change.before.voters.is_empty() && !can_elect_leader(&change.before));
        let outvoted = outvoted.map(|change| (change.index, change.before.clone()));
        let majority = outvoted.is_none() && in_every_conf(&can_elect_leader);
        let last_agreeing_index =
            |input: &Facts| match relation_to_newest_log(facts, self.newest_log, input) {
                Some(Relation::Same { to, .. }) => Some(to),
                _ => None,
            };
        let agreed = facts
            .iter()
            .filter(|input| input.log.is_some())
            .map(last_agreeing_index)
            .min()
            .flatten();
        let mut held: Vec<u64> = voters
            .iter()
            .filter_map(|id| {
                let counted = dirs_of(id).filter(|(_, standing)| standing.discount.is_none());
                counted.filter_map(|(input, _)| last_agreeing_index(input)).max()
            })
            .collect();
        held.shared_sort_by_key(|index| std::cmp::Reverse(*index));
        let held = held.get(quorum.conf.majority().saturating_sub(1)).copied();
        Quorum { majority, outvoted, complete, agreed, held, ..quorum }
    }

    /// Marks the data dir of a leader as rolled back (an older copy, or a WAL without its end), so that it does not count
    /// towards a majority, if it lacks an entry of its own term that another log knows to be committed.
    ///
    /// A leader sends a commit index only after it has written the entries up to there. The votes in the WALs, as pairs of term
    /// and candidate, show who led a term. `known` is a log's proven commit index.
    fn mark_rolled_back_leaders(&mut self, facts: &[Facts], conf: &Conf) {
        let logs = || facts.iter().filter_map(|input| input.log.as_ref());
        let is_voter = |input: &&Facts| input.member.is_some_and(|id| conf.voters.contains(&id.0));
        let votes_for = |vote: (u64, u64)| {
            let votes = facts
                .iter()
                .filter(is_voter)
                .filter(|input| input.log.as_ref().is_some_and(|log| log.votes.contains(&vote)));
            votes.filter_map(|input| input.member).collect_set().len()
        };
        for (input, standing) in facts.iter().zip(&mut self.standings) {
            let (Some(id), Some(log)) = (input.member, input.log.as_ref()) else { continue };
            let was_leader_in = |term: u64| votes_for((term, id.0)) >= conf.majority();
            let proves_lost_entry = |other: &LogFacts| {
                let term = other.term_at(other.known);
                other.known > log.tip().index && term.is_some_and(was_leader_in)
            };
            if standing.discount.is_none() && logs().any(proves_lost_entry) {
                standing.discount = Some(Discount::RolledBack);
            }
        }
    }

    /// Marks the voters that lack committed entries as rolled back, if the other voters are too few to have committed them.
    ///
    /// At least one of these dirs must then be an older copy or have lost the end of its WAL, so none of them counts towards a
    /// majority. `log` is the most up-to-date log, and `floor` the highest proven commit index.
    fn mark_rolled_back_voters(&mut self, facts: &[Facts], log: &LogFacts) {
        let floor = self.floor;
        // A membership change takes effect when its entry is applied, so the old voters may have committed entries
        // after it.
        let previous_conf = log.change.as_ref().map(|change| &change.before);
        let lacks_committed: Vec<bool> = (0..facts.len())
            .map(|place| {
                let log = facts.get(place).and_then(|input| input.log.as_ref());
                log.is_some_and(|log| !floor.is_covered_by(facts, place, log.last().index))
            })
            .collect();
        let is_lagging_voter = |place: usize, input: &Facts, standing: &Standing, conf: &Conf| {
            let is_voter = input.member.is_some_and(|id| conf.voters.contains(&id.0));
            let lacks_committed =
                lacks_committed.get(place).is_some_and(|lacks_committed| *lacks_committed);
            is_voter && standing.discount.is_none() && lacks_committed
        };
        let is_commit_impossible = |conf: &Conf| {
            let paths = facts.iter().zip(&self.standings).enumerate();
            let lacking = paths.filter(|(place, (input, standing))| {
                is_lagging_voter(*place, input, standing, conf)
            });
            conf.voters.len().saturating_sub(lacking.count()) < conf.majority()
        };
        let conf = &log.conf;
        if conf.voters.is_empty()
            || !is_commit_impossible(conf)
            || !previous_conf.is_none_or(is_commit_impossible)
        {
            return;
        }
        for (place, (input, standing)) in facts.iter().zip(&mut self.standings).enumerate() {
            if is_lagging_voter(place, input, standing, conf) {
                standing.discount = Some(Discount::RolledBack);
            }
        }
    }
}

impl Standing {
    /// The initial result for an input whose raft log has not been compared yet: its role is unknown, and it does not count
    /// towards a majority, as if its log were unreadable.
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

/// Compares the raft log of `input` with the most up-to-date one, which is at index `newest` in `facts`. Returns `None` if
/// either log is missing.
fn relation_to_newest_log(
    facts: &[Facts],
    newest: Option<usize>,
    input: &Facts,
) -> Option<Relation> {
    relate(facts.get(newest?)?, input)
}

/// Checks whether the inputs at the indexes `one` and `other` have different raft histories. Returns `None` if nothing shows
/// it.
///
/// Either their logs show the split, or the logs share no entry and the data differs by more than one damaged value. In that
/// case the raft index of the split (`at`) is unknown.
fn find_history_split(
    facts: &[Facts],
    contents: &Contents,
    one: usize,
    other: usize,
) -> Option<Parting> {
    let (a, b) = (facts.get(one)?, facts.get(other)?);
    if let Relation::Split { at } = relate(a, b)? {
        return Some(Parting { one, other, at });
    }
    let difference = contents.between(one, other).filter(|found| !found.may_be_damage());
    let data_shows_split = difference.is_some() && !share_entries(a.log.as_ref()?, b.log.as_ref()?);
    data_shows_split.then_some(Parting { one, other, at: None })
}

/// Determines whether the inputs come from several clusters, from several raft histories under one cluster id (as after a
/// restore or `--force-new-cluster`), or from one history.
///
/// Each input joins the first group from which it has not split, or starts a new one. A second pass adds it to every other
/// group that it fits, because a log that ends before a split belongs to both sides.
fn group_by_cluster_and_history(facts: &[Facts], contents: &Contents) -> Kinship {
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
        let (mut matching_group, mut splits) = (None, Vec::new());
        for (number, group) in groups.iter().enumerate() {
            let split =
                group.iter().find_map(|other| find_history_split(facts, contents, *other, place));
            match split {
                None => {
                    matching_group = Some(number);
                    break;
                }
                Some(parting) => splits.push(parting),
            }
        }
        match matching_group.and_then(|matching_group| groups.get_mut(matching_group)) {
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
        group.iter().all(|other| find_history_split(facts, contents, *other, place).is_none())
    };
    let initial_groups = groups.clone();
    for (group, own) in groups.iter_mut().zip(&initial_groups) {
        let others = initial_groups.iter().flatten().copied();
        group.extend(others.filter(|place| !own.contains(place) && fits(*place, own)));
        group.sort_unstable();
    }
    Kinship::Histories { groups, partings }
}

/// Whether the other WALs show that the WAL of `input` lacks something that its member wrote. If so, the dir is an older copy
/// or was wiped, and must not count towards a majority.
///
/// A member writes its own vote before it asks others for theirs. To propose an entry, it must know a leader, whose term it
/// writes before. Both hold for every term after 1, in which there is no leader yet. And a server only accepts clients after it
/// has applied the entry that publishes its attributes. A request id names its proposer only by the low 16 bits of the member
/// id, so these must be unique.
///
/// The result is still false if the other voters are a majority without it and it has caught up, because nothing is lost.
fn lacks_own_records(facts: &[Facts], input: &Facts) -> bool {
    let (Some(id), Some(log)) = (input.member, input.log.as_ref().filter(|log| !log.from_db))
    else {
        return false;
    };
    let logs = || facts.iter().filter_map(|input| input.log.as_ref());
    let own_votes = || logs().flat_map(|log| &log.votes).filter(|(_, vote)| *vote == id.0);
    let lacks_vote = |vote: &(u64, u64)| {
        !log.votes.contains(vote) && vote.0 > 1 && (log.from_start || vote.0 > log.term)
    };
    let ids = || log.conf.voters.iter().chain(&log.conf.learners);
    let is_unique = ids().filter(|other| **other as u16 == id.0 as u16).count() == 1;
    let proposers = || {
        let own = logs().filter_map(|log| log.proposers.get(&(id.0 as u16)));
        own.filter(|_| is_unique)
    };
    let first_election_term = log.votes.iter().map(|(term, _)| *term).find(|term| *term > 1);
    let proposed_before = log.from_start
        && proposers().any(|proposer| {
            proposer.term > 1 && first_election_term.is_none_or(|first| proposer.term < first)
        });
    let applied_more = proposers().any(|proposer| proposer.applied > log.tip().index);
    if !proposed_before && !applied_more && !own_votes().any(lacks_vote) {
        return false;
    }
    let other_intact_voters: BTreeSet<MemberId> = facts
        .iter()
        .filter(|other| other.log.as_ref().is_some_and(|log| log.whole && !log.from_db))
        .filter_map(|other| other.member)
        .filter(|other| *other != id && log.conf.voters.contains(&other.0))
        .collect_set();
    let commit_index = logs().map(|log| log.known).max().unwrap_or_default();
    other_intact_voters.len() < log.conf.majority() || log.last().index < commit_index
}

/// Sets each input's `discount`: the reason why it must not count towards a raft majority, or `None` if it may.
///
/// The reasons are a damaged or missing WAL, a newer dir of the same member, a damaged dir of the same member that may have
/// been newer, and a WAL that lacks records which its member is known to have written.
fn mark_unreliable_dirs(facts: &[Facts], standings: &mut [Standing]) {
    let recency = |input: &Facts| {
        let log = input.log.as_ref()?;
        let applied = input.state.as_ref().and_then(|state| state.applied);
        Some((log.term.max(log.tip().term), log.tip(), log.known, applied))
    };
    for (place, input) in facts.iter().enumerate() {
        let Some(standing) = standings.get_mut(place) else { continue };
        let is_wal_intact = input.log.as_ref().is_some_and(|log| log.whole);
        let mut discount = (!is_wal_intact).then_some(Discount::Log);
        let dirs_of_same_member = facts.iter().enumerate().filter(|(other, other_dir)| {
            *other != place
                && input.member.is_some()
                && other_dir.member == input.member
                && !other_dir.is_file
        });
        for (other, other_dir) in dirs_of_same_member {
            // If two dirs are equal, use the first one.
            let newer = recency(other_dir) > recency(input)
                || (recency(other_dir) == recency(input) && other < place);
            let damaged = other_dir.log.as_ref().is_some_and(|log| !log.whole);
            if newer {
                discount = Some(Discount::Older(other));
            } else if damaged && discount.is_none() {
                discount = Some(Discount::Doubtful(other));
            }
        }
        if discount.is_none() && lacks_own_records(facts, input) {
            discount = Some(Discount::Forgetful);
        }
        standing.discount = discount;
    }
}
