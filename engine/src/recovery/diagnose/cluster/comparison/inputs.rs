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
    pub fn new(examined: &'i [Examined], given: &'i Given, progress: &'i dyn Progress) -> Self {
        let mut facts: Vec<Facts> = examined.iter().map(|one| one.facts.clone()).collect();
        assign(&mut facts);
        Self {
            examined,
            facts,
            given,
            progress,
            lost_writes: Vec::new(),
            disagreements: Vec::new(),
        }
    }

    pub fn opened(&self, place: usize) -> Option<&'i Opened> {
        self.examined.get(place)?.opened.as_ref()
    }

    pub fn path(&self, place: usize) -> String {
        self.facts.get(place).map(|one| one.path.display().to_string()).unwrap_or_default()
    }

    /// The facts, in which only the backups and the data dirs that `keep` names count.
    pub fn only(&self, keep: impl Fn(usize) -> bool) -> Vec<Facts> {
        let masked = |(place, one): (usize, &Facts)| match keep(place) || one.is_file {
            true => one.clone(),
            false => Facts { member: None, cluster: None, log: None, state: None, ..one.clone() },
        };
        self.facts.iter().enumerate().map(masked).collect()
    }

    /// Each input as it was examined alone, and whether a replay has shown its db to be damaged.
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

    /// Each input that could be opened.
    pub fn all(&self) -> impl Iterator<Item = (usize, &Facts, &'i Opened)> {
        let facts = self.facts.iter().enumerate();
        facts.filter_map(|(place, one)| Some((place, one, self.opened(place)?)))
    }

    /// The sound snapshots and db files.
    pub fn backups(&self) -> impl Iterator<Item = (usize, &Facts, &'i Opened)> {
        self.all().filter(|(_, one, _)| one.is_file && one.usable().is_some())
    }

    /// The options with which the member at `place` was opened.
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

/// Determines the cluster of each dir whose log does not name it from its members, because member ids are unique to a cluster.
fn assign(facts: &mut [Facts]) {
    let known = |facts: &[Facts]| {
        let logged = facts.iter().filter(|one| one.cluster.is_some());
        let conf = logged.filter_map(|one| Some((one.cluster?, &one.log.as_ref()?.conf)));
        let of = |(cluster, conf): (ClusterId, &Conf)| {
            let ids = conf.voters.iter().chain(&conf.learners).copied().collect::<Vec<u64>>();
            (cluster, ids)
        };
        conf.map(of).collect::<Vec<(ClusterId, Vec<u64>)>>()
    };
    let logged = known(facts);
    if logged.is_empty() {
        return;
    }
    let named: Vec<u64> = facts.iter().filter_map(|one| Some(one.member?.0)).collect();
    let mut alone = Vec::new();
    for (place, one) in facts.iter_mut().enumerate() {
        let Some(log) = one.log.as_ref().filter(|_| one.cluster.is_none()) else { continue };
        let voters = &log.conf.voters;
        let shared = logged.iter().find(|(_, ids)| ids.iter().any(|id| voters.contains(id)));
        match shared {
            Some((cluster, _)) => {
                one.cluster = Some(*cluster);
                let left = voters.iter().copied().filter(|id| !named.contains(id));
                alone.push((place, left.collect::<Vec<u64>>()));
            }
            None => {
                one.stranger = true;
                (one.log, one.state) = (None, None);
            }
        }
    }
    // If there are several, they may belong to the same member.
    if let [(place, left)] = alone.as_slice()
        && let [left] = left.as_slice()
        && let Some(one) = facts.get_mut(*place)
    {
        one.member = Some(MemberId(*left));
    }
}
