//! The examined inputs together.

use super::{
    examined::Examined,
    facts::{Conf, Facts},
    given::Given,
};
use crate::{
    base::finding::Finding,
    base::ids::{ClusterId, MemberId},
    base::progress::Progress,
    input::member::{Opened, Options},
    keyspace::mvcc::{Error, KeySpace},
    keyspace::schema::Store,
    recovery::ledger,
};

/// The inputs. Everything else refers to one by its index, its place.
pub(crate) struct Inputs<'i> {
    pub examined: &'i [Examined],
    pub facts: Vec<Facts>,
    pub given: &'i Given,
    pub progress: &'i dyn Progress,
    /// One finding for each db that a replay shows to be damaged.
    pub lost_writes: Vec<Finding>,
    pub disagreements: Vec<Disagreement>,
}

/// The logs do not lead from the db at `old` to that at `new`, and nothing shows which is wrong.
#[derive(Clone)]
pub(crate) struct Disagreement {
    pub old: usize,
    pub new: usize,
    pub finding: Finding,
}

impl<'i> Inputs<'i> {
    /// Gathers the data dirs and backups, which were `examined` one by one, for comparison. Their facts are copied, so that
    /// what one input shows about another can be added, beginning with missing cluster and member ids.
    pub fn new(examined: &'i [Examined], given: &'i Given, progress: &'i dyn Progress) -> Self {
        let mut facts: Vec<Facts> = examined.iter().map(|one| one.facts.clone()).collect();
        infer_missing_ids(&mut facts);
        Self {
            examined,
            facts,
            given,
            progress,
            lost_writes: Vec::new(),
            disagreements: Vec::new(),
        }
    }

    /// The opened data dir or backup at index `place`, or `None` if it could not be opened.
    pub fn opened(&self, place: usize) -> Option<&'i Opened> {
        self.examined.get(place)?.opened.as_ref()
    }

    /// The path of the input at index `place`, for messages. Empty if there is no such input.
    pub fn path(&self, place: usize) -> String {
        self.facts.get(place).map(|one| one.path.display().to_string()).unwrap_or_default()
    }

    /// Copies the facts of all inputs, so that a subset of the data dirs can be compared. A dir whose index `keep` rejects is
    /// blanked rather than removed, so that the indexes stay valid. Backup files are always kept.
    pub fn only(&self, keep: impl Fn(usize) -> bool) -> Vec<Facts> {
        let masked = |(place, input): (usize, &Facts)| match keep(place) || input.is_file {
            true => input.clone(),
            false => Facts { member: None, cluster: None, log: None, state: None, ..input.clone() },
        };
        self.facts.iter().enumerate().map(masked).collect()
    }

    /// Describes each input for the ledger, which checks whether a recovered state has everything that the inputs hold.
    ///
    /// An input is sound if its db is readable and no WAL replay contradicts it, or if it is the intact, empty db of a server
    /// that started without data. Only `self.facts` has the results of replays across inputs.
    pub fn for_ledger(&self) -> Vec<ledger::Input<'i>> {
        let mut inputs = Vec::new();
        for (place, Examined { opened, facts, verification, .. }) in
            self.examined.iter().enumerate()
        {
            let has_intact_state = facts.state.is_some() && !self.facts[place].differs_from_log();
            let is_intact_and_empty =
                facts.is_emptied() && verification.as_ref().is_some_and(|it| it.is_usable());
            let error = facts.judged.as_ref().err().map_or("", String::as_str);
            inputs.push(ledger::Input {
                path: &facts.path,
                opened: opened.as_ref().ok_or(error),
                is_sound: has_intact_state || is_intact_and_empty,
                siblings: self.given.siblings.get(place).map_or(&[], Vec::as_slice),
            });
        }
        inputs
    }

    /// The index, the facts and the opened files of each input that could be opened.
    pub fn all(&self) -> impl Iterator<Item = (usize, &Facts, &'i Opened)> {
        let facts = self.facts.iter().enumerate();
        facts.filter_map(|(place, one)| Some((place, one, self.opened(place)?)))
    }

    /// The inputs that are single files (snapshots or copies of a db) and intact enough to recover from, each with its index.
    pub fn backups(&self) -> impl Iterator<Item = (usize, &Facts, &'i Opened)> {
        self.all().filter(|(_, one, _)| one.is_file && one.usable().is_some())
    }

    /// The options for opening the input at index `place` again: the user's settings for file access, without those for WAL
    /// replay, and the separate WAL directory that the user gave for this input, if any.
    pub fn options(&self, place: usize) -> Options {
        let wal_dir = self.facts.get(place).and_then(|one| one.given_wal_dir.clone());
        Options { wal_dir, ..self.given.reading.for_file() }
    }
}

/// The key space of `opened`, or `None` if it has no database.
pub(crate) fn space(opened: &Opened) -> Result<Option<KeySpace<'_>>, Error> {
    let Ok(db) = opened.database() else { return Ok(None) };
    KeySpace::open(&Store::new(db)).map(Some)
}

/// Fills in the cluster id of each data dir that has lost its WAL metadata. Member ids are unique to a cluster, so the dir
/// belongs to the cluster that has one of its voters.
///
/// A dir that matches no known cluster is marked as a stranger, and its log and state are dropped. If just one dir matches, and
/// just one of its voters has no dir, it also gets that voter's member id.
fn infer_missing_ids(facts: &mut [Facts]) {
    let members_by_cluster = |facts: &[Facts]| {
        let identified = facts.iter().filter(|input| input.cluster.is_some());
        let conf = identified.filter_map(|input| Some((input.cluster?, &input.log.as_ref()?.conf)));
        let with_member_ids = |(cluster, conf): (ClusterId, &Conf)| {
            let ids = conf.voters.iter().chain(&conf.learners).copied().collect::<Vec<u64>>();
            (cluster, ids)
        };
        conf.map(with_member_ids).collect::<Vec<(ClusterId, Vec<u64>)>>()
    };
    let known_clusters = members_by_cluster(facts);
    if known_clusters.is_empty() {
        return;
    }
    let members_with_dir: Vec<u64> =
        facts.iter().filter_map(|input| Some(input.member?.0)).collect();
    let mut matched_dirs = Vec::new();
    for (place, input) in facts.iter_mut().enumerate() {
        let Some(log) = input.log.as_ref().filter(|_| input.cluster.is_none()) else { continue };
        let voters = &log.conf.voters;
        let matching_cluster =
            known_clusters.iter().find(|(_, ids)| ids.iter().any(|id| voters.contains(id)));
        match matching_cluster {
            Some((cluster, _)) => {
                input.cluster = Some(*cluster);
                let voters_without_dir =
                    voters.iter().copied().filter(|id| !members_with_dir.contains(id));
                matched_dirs.push((place, voters_without_dir.collect::<Vec<u64>>()));
            }
            None => {
                input.stranger = true;
                (input.log, input.state) = (None, None);
            }
        }
    }
    // If there are several, they may belong to the same member.
    if let [(place, voters_without_dir)] = matched_dirs.as_slice()
        && let [voter] = voters_without_dir.as_slice()
        && let Some(input) = facts.get_mut(*place)
    {
        input.member = Some(MemberId(*voter));
    }
}
