//! Joins a family, and says what the result took from where, and what it lacks.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{
    build,
    family::Family,
    plan::{Plan, Stock},
    slot::Doubt,
};
use crate::{
    base::collections::{SharedSort, set_of},
    base::finding::{Code, Finding, Place, Purpose, counted, first_of, listed},
    base::{limits::Limits, progress::Progress, source::Source},
    formats::pb::wire::EntryRef,
    input::member::Error,
    keyspace::mvcc::KeyName,
    keyspace::schema::Revision,
    keyspace::snapshot::{Image, Verification, verify},
};

/// Maximum number of keys or ranges in one sentence.
const NAMED: usize = 20;

/// What a joined state took from one input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Taken {
    /// The input, as it was given.
    pub path: String,
    /// Number of records from its db.
    pub records: u64,
    /// Number of entries from its log that were applied.
    pub entries: u64,
    /// Which of `leases`, `users` and `members` come from its db.
    pub others: Vec<&'static str>,
}

/// How a state was joined.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mending {
    pub taken: Vec<Taken>,
    /// Number of records that only the logs had.
    pub from_logs: u64,
    /// The later revisions come from a replay.
    pub replayed_after: i64,
    pub revision_committed: i64,
    /// What no input has. With any of these, the cluster may never have had this state.
    pub holes: Vec<Finding>,
    pub unsettled: Vec<Finding>,
    /// The keys that both name, in order.
    pub doubtful_keys: Vec<KeyName>,
    /// The records from the logs whose version is not proven.
    pub guessed_records: BTreeSet<Revision>,
}

pub(crate) struct Joined<'a> {
    pub db: Source,
    pub verification: Verification,
    /// The entries that it claims to contain.
    pub entries: Vec<EntryRef<'a>>,
    /// Index of the entry after which the replay began.
    pub start: u64,
    pub mending: Mending,
}

impl<'a> Family<'a> {
    /// Returns the newest state without holes if there is one, and then the newest of all if that has more.
    pub fn join(&self, progress: &dyn Progress) -> Result<Vec<Joined<'a>>, Error> {
        let mut stock = Stock::of(self, progress)?;
        let mut newest = stock.newest();
        if !stock.is_confirmed(&newest) {
            stock.fill(progress)?;
            newest = stock.newest();
        }
        let (end, is_exact) = (newest.end, newest.is_settled() && newest.cut.has_history);
        let newest = built(&stock, newest, progress)?;
        if is_exact && newest.as_ref().is_some_and(|it| it.mending.holes.is_empty()) {
            return Ok(Vec::from_iter(newest));
        }
        // An earlier start can avoid a doubt, because the replay makes the later records anew.
        let mut plans = Vec::from_iter(stock.whole());
        plans.shared_sort_by_key(|it| {
            std::cmp::Reverse((it.end, it.is_settled(), it.cut.has_history))
        });
        for plan in plans {
            let is_older = plan.end < end;
            if let Some(whole) =
                built(&stock, plan, progress)?.filter(|it| it.mending.holes.is_empty())
            {
                return Ok(std::iter::once(whole).chain(newest.filter(|_| is_older)).collect());
            }
        }
        Ok(Vec::from_iter(newest))
    }
}

/// Returns `None` if no server would start on the result.
fn built<'a>(
    stock: &Stock<'_, 'a>,
    mut plan: Plan<'a>,
    progress: &dyn Progress,
) -> Result<Option<Joined<'a>>, Error> {
    let mut mending = Mending::of(stock, &plan);
    loop {
        let base = build::base(stock, &plan)?;
        let replayed = build::replayed(&base, stock, &plan, progress);
        progress.go_on()?;
        let Ok((patched, held_still, committed)) = replayed else { return Ok(None) };
        mending.revision_committed = committed;
        let db = base.overlaid(patched.offset, &patched.writes()).map_err(Error::Apply)?;
        let verification =
            verify(&Image::without_trailer(db.bytes()), Limits::default(), progress)?;
        let wrong = verification.findings.iter().find(|it| it.hinders(Purpose::Serving));
        if mending.holes.is_empty() {
            let revoked = (!held_still)
                .then_some("some keys are attached to a lease that is revoked in the WAL");
            let why = wrong.map(|it| it.message.as_str()).or(revoked);
            mending.holes.extend(
                why.map(|why| hole(format!("the combined records contradict each other: {why}"))),
            );
        }
        if verification.is_usable() {
            let entries = stock.chain.between(0, plan.end).to_vec();
            return Ok(Some(Joined {
                db,
                verification,
                entries,
                start: plan.start.index,
                mending,
            }));
        }
        // One record for each key cannot contradict another.
        if plan.cut.compacted >= plan.start.revision || mending.holes.is_empty() {
            return Ok(None);
        }
        plan.cut = stock.cut(plan.start, plan.start.revision, &plan.tables);
    }
}

fn hole(message: String) -> Finding {
    Finding::damage(Code::NoIntactCopy, Place::File, message)
}

fn unsettled(message: String) -> Finding {
    Finding::damage(Code::NotSettled, Place::File, message)
}

fn ranges<T: PartialEq + std::fmt::Display>(
    one: &str,
    several: &str,
    ranges: &[(T, T)],
) -> Option<String> {
    let word = if matches!(ranges, [(from, to)] if from == to) { one } else { several };
    let each = ranges
        .iter()
        .map(|(from, to)| if from == to { from.to_string() } else { format!("{from} to {to}") });
    (!ranges.is_empty()).then(|| format!("{word} {}", listed(each, NAMED)))
}

impl Mending {
    fn of(stock: &Stock<'_, '_>, plan: &Plan<'_>) -> Self {
        let mut mending = Self { replayed_after: plan.start.revision, ..Self::default() };
        mending.count(stock, plan);
        let records = ranges("revision", "revisions", &plan.cut.holes).map(|it| {
            format!("no input contains all records for {it}, so some keys may be missing")
        });
        let entries = ranges("entry", "entries", &plan.lost_entries)
            .map(|it| format!("no WAL contains {it}: the corresponding writes may be missing, and later transactions may take the wrong branch"));
        let start = plan.start.is_guess.then(|| {
            format!("cannot determine which WAL entry follows revision {}, so later writes may be missing or applied twice", plan.start.revision)
        });
        mending.holes.extend([records, entries, start].into_iter().flatten().map(hole));
        for chosen in &plan.tables {
            let name = chosen.group.name();
            mending.holes.extend(
                (!chosen.is_whole)
                    .then(|| hole(format!("no input contains an intact copy of the {name}"))),
            );
            mending.unsettled.extend(
                chosen.is_disputed.then(|| unsettled(format!("the copies of the {name} differ"))),
            );
        }
        plan.cut.doubts.iter().for_each(|(doubt, keys)| mending.name(*doubt, keys));
        let keys = set_of(plan.cut.doubts.values().flatten());
        mending.doubtful_keys = keys.into_iter().map(|key| KeyName::from(*key)).collect();
        mending
    }

    fn count(&mut self, stock: &Stock<'_, '_>, plan: &Plan<'_>) {
        self.taken.extend(stock.family.0.iter().enumerate().map(|(at, one)| {
            Taken {
                path: one.copy.files.path.display().to_string(),
                others: plan
                    .tables
                    .iter()
                    .filter(|it| it.copies >> at & 1 == 1)
                    .map(|it| it.group.name())
                    .collect(),
                ..Taken::default()
            }
        }));
        for number in &plan.cut.kept {
            let slot = &stock.slots[*number];
            if slot.copies == 0 && slot.doubt.is_some() {
                self.guessed_records.insert(slot.at);
            }
            let giver = self.taken.get_mut(slot.copies.trailing_zeros() as usize);
            *giver.map_or(&mut self.from_logs, |taken| &mut taken.records) += 1;
        }
        let applied = stock.chain.count_to(plan.start.index)..stock.chain.count_to(plan.end);
        stock.chain.givers[applied]
            .iter()
            .for_each(|giver| self.taken[usize::from(*giver)].entries += 1);
        self.taken.retain(|it| it.records + it.entries > 0 || !it.others.is_empty());
    }

    fn name(&mut self, doubt: Doubt, keys: &BTreeSet<&[u8]>) {
        let why = match doubt {
            Doubt::Version => {
                "the WAL confirms the value, but not the version or the create revision"
            }
            Doubt::Disputed => {
                "intact copies differ, and neither a WAL nor a quorum of members shows which is correct"
            }
            Doubt::Torn => "every copy of the value appears to be damaged",
            Doubt::Discredited => "the record exists only in a file whose checksum does not match",
            Doubt::Contradicted => {
                "the record stored for the key is inconsistent with the writes in the WAL"
            }
            Doubt::Guessed => {
                "etcdsnap inferred the last change to the key but could not confirm it"
            }
            Doubt::Outdated => "a later change or deletion may be lost",
        };
        let count = keys.len() as u64;
        let first =
            Vec::from_iter(keys.iter().take(NAMED).map(|key| key.escape_ascii().to_string()));
        let message =
            format!("{why}: {} ({})", counted(count, "key", "keys"), first_of(count, &first));
        match doubt {
            Doubt::Version | Doubt::Disputed => self.unsettled.push(unsettled(message)),
            _ => self.holes.push(hole(message)),
        }
    }
}
