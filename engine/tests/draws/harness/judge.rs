//! The rules: compares an outcome with what the drawn inputs show.
//!
//! A wrong item is only tolerated if no input can determine the right one:
//!
//! - A flipped bit has changed a record of a db without a SHA-256, and no intact db or WAL has that record.
//! - A db with a stale page is readable and has no gap in its revisions, and no other input contradicts the wrong items. An
//!   intact db or a WAL entry with an item's last change does so, if each later write is in a WAL or in the stale db's history.
//!
//! The result may also lack writes that a restore has discarded, if the inputs include a later backup or continuous archive.
//! That only holds for writes in a nested copy, or in an earlier run of the archiver.
//!
//! The engine's unit test `sabotaged::` runs the same draws with broken rules that choose the oldest input. It shows that the
//! independent check in `ledger` is enough to prevent a false report of success.

use std::{collections::BTreeSet, path::PathBuf};

use super::{
    draw::{Drawn, is_segment},
    life::{Kind, Life},
    outcome::Outcome,
    shown::Shown,
    state::{State, Stored, differences},
    tally::Fault,
};

/// A broken rule, with the details.
pub type Verdict = Result<(), (Fault, String)>;

/// The key that the clients never delete.
const ANCHOR: &str = "key /anchor";

fn is_setting(item: &str) -> bool {
    !item.starts_with("key ") && !item.starts_with("version ")
}

pub struct Judge<'d> {
    life: &'d Life,
    drawn: &'d [Drawn<'d>],
    shown: Vec<Shown>,
}

impl<'d> Judge<'d> {
    pub fn new(life: &'d Life, drawn: &'d [Drawn<'d>]) -> Self {
        Self { life, drawn, shown: drawn.iter().map(|one| Shown::of(life, one)).collect() }
    }

    /// Whether the inputs are sound and from before any restore, and a key lives through them all. They may be packed, or
    /// hold a copy that adds nothing to its dir.
    pub fn is_ordinary(&self) -> bool {
        let adds_nothing =
            |at: usize| self.shown[at].tips.iter().max() <= self.shown[at - 1].tips.iter().max();
        let is_plain = |(at, one): (usize, &Drawn<'_>)| {
            one.damage.is_none()
                && one.input.history == 0
                && one.layout.unreadable.is_none()
                && (one.layout.moved.is_none() || one.layout.is_copy && adds_nothing(at))
        };
        self.drawn.iter().enumerate().all(is_plain)
            && self.tips().all(|tip| self.life.moments[tip].state.contains_key(ANCHOR))
    }

    /// Exit 0 needs a recorded state that has every write that an input shows, and no lower revision.
    pub fn exit_0(&self, outcome: &Outcome) -> Verdict {
        let life = self.life;
        let has_all = |moment: &usize| self.owed().all(|tip| life.contains(*moment, tip));
        let Some(newest) = self.owed().chain([0]).find(has_all) else {
            return Err((Fault::TwoHistories, "no moment has all shown writes".into()));
        };
        let state = outcome.state().map_err(|why| (Fault::NotWritten, why))?;
        let excused = self.excused();
        let wrong = |moment: usize| {
            differences(&state, &life.moments[moment].state).filter(|item| !excused.contains(item))
        };
        // The engine may read more of a damaged input than is demanded here.
        let is_damaged = self.drawn.iter().any(|one| one.damage.is_some());
        let was_copied = |n| self.drawn.iter().any(|one| life.contains(one.input.moment, n));
        let is_right = |n| wrong(n).next().is_none();
        let mut later = newest..life.moments.len();
        if !(is_right(newest)
            || is_damaged && later.any(|n| is_right(n) && has_all(&n) && was_copied(n)))
        {
            let (got, items) = (life.with_state(&state), wrong(newest).collect::<Vec<_>>());
            let fault = if got.is_empty() { Fault::StateThatNeverWas } else { Fault::LacksWrites };
            let (got, want) = (life.words(&got), life.words(&[newest]));
            return Err((
                fault,
                format!("got {got}, want {want}; {} items differ, as {:?}", items.len(), items[0]),
            ));
        }
        let seen = self.tips().map(|tip| life.moments[tip].revision).max();
        match seen.filter(|_| outcome.revision() < seen) {
            Some(seen) => Err((Fault::RevisionWentBack, format!("clients saw revision {seen}"))),
            None => Ok(()),
        }
    }

    /// Another order or packing of the inputs must give the same exit code, revision and state.
    pub fn same(one: &Outcome, other: &Outcome, fault: Fault) -> Verdict {
        let facts = |it: &Outcome| (it.exit(), it.revision(), it.state().ok());
        if facts(one) == facts(other) {
            return Ok(());
        }
        Err((fault, format!("otherwise: {}", other.words())))
    }

    /// Packing must not change the result. But a tar file of a data dir that has lost both its db
    /// and its WAL is read as the one leftover copy in it, so it may give a better result.
    pub fn same_when_packed(&self, packed: &Outcome, unpacked: &Outcome) -> Verdict {
        let has_only_leftovers = |one: &Drawn<'_>| {
            let is_own_file = |path: &PathBuf| {
                one.layout.place(path) == *path && (is_segment(path) || path.ends_with("snap/db"))
            };
            one.input.kind == Kind::Dir
                && one.layout.packed.is_some()
                && !one.files.keys().any(is_own_file)
        };
        let is_better = packed.exit() < unpacked.exit() && packed.revision() >= unpacked.revision();
        if is_better && self.drawn.iter().any(has_only_leftovers) {
            return Ok(());
        }

        Self::same(packed, unpacked, Fault::PackingMatters)
    }

    /// The state of `all` inputs, which has exit 0, must have every write of the state of `fewer`.
    pub fn no_worse(&self, all: &Outcome, fewer: &Outcome) -> Verdict {
        let moments =
            |it: &Outcome| it.state().map_or(Vec::new(), |state| self.life.with_state(&state));
        let (with, without) = (moments(all), moments(fewer));
        let is_kept = |old: &usize| with.iter().any(|new| self.life.contains(*new, *old));
        // A state that never was is a matter for `exit_0`, which knows the exception.
        if with.is_empty() || without.is_empty() || without.iter().any(is_kept) {
            return Ok(());
        }
        let (with, without) = (self.life.words(&with), self.life.words(&without));
        Err((Fault::WorseWithMore, format!("got {with}, but {without} without the first path")))
    }

    /// Each input with its damage, the moments that it shows, and that of its db if it is behind.
    pub fn words(&self) -> String {
        let words = self.drawn.iter().zip(&self.shown).map(|(drawn, shown)| {
            let db = shown.db.as_ref().filter(|(moment, _)| shown.tips != [*moment]);
            let db = db.map(|(moment, _)| format!(" db {}", self.life.words(&[*moment])));
            format!(
                "[{} {}{}]",
                drawn.words(),
                self.life.words(&shown.tips),
                db.unwrap_or_default()
            )
        });
        words.collect::<Vec<_>>().join(" ")
    }

    fn tips(&self) -> impl Iterator<Item = usize> {
        self.shown.iter().flat_map(|shown| shown.tips.iter().copied())
    }

    /// The tips without those that a restore has abandoned, in a part that nobody named, if a later backup was drawn.
    fn owed(&self) -> impl Iterator<Item = usize> {
        let is_abandoned = |one: &Drawn<'_>, tip: usize| {
            let is_unnamed = one.layout.is_copy
                || (one.input.kind == Kind::Archive && !self.life.contains(one.input.moment, tip));
            let mut backups =
                self.drawn.iter().map(|it| it.input).filter(|it| it.kind != Kind::Dir);
            is_unnamed
                && self.life.restore_after(tip).is_some_and(|restore| {
                    backups.any(|it| it.moment >= restore && !self.life.contains(it.moment, tip))
                })
        };
        let all = self.drawn.iter().zip(&self.shown);
        all.flat_map(move |(one, shown)| {
            shown.tips.iter().copied().filter(move |tip| !is_abandoned(one, *tip))
        })
    }

    /// The only exception: the items that a flipped bit or a stale page has changed, if nothing that was drawn shows it.
    fn excused(&self) -> BTreeSet<&String> {
        static NOTHING: State = State::new();
        let mut excused = BTreeSet::new();
        for shown in &self.shown {
            if let (Some((moment, before)), Some(after)) = (&shown.db, &shown.stale) {
                let items = Vec::from_iter(differences(&before.state, &after.state));
                let has_gap = (after.compacted.max(1) + 1..after.revision)
                    .any(|it| !after.history.contains_key(&it));
                if !has_gap && !items.iter().any(|item| self.shows_truth(*moment, after, item)) {
                    excused.extend(items);
                }
            }
            let (Some((moment, before)), Some(after)) = (&shown.db, &shown.flipped) else {
                continue;
            };
            for (revision, old) in &before.history {
                let items: Vec<_> =
                    differences(old, after.history.get(revision).unwrap_or(&NOTHING)).collect();
                if !items.iter().any(|item| self.has_record(*moment, *revision, item)) {
                    excused.extend(items);
                }
            }
            let items: Vec<_> =
                differences(&before.state, &after.state).filter(|it| is_setting(it)).collect();
            if !items.iter().any(|item| self.has_setting(*moment, item)) {
                excused.extend(items);
            }
        }
        excused
    }

    /// Whether a sound db or a log has the last change of `item` before `moment`, and no later write is unknown: that one
    /// might explain what the `stale` db has.
    fn shows_truth(&self, moment: usize, stale: &Stored, item: &str) -> bool {
        let life = self.life;
        let change = life.lineage(moment).find(|n| life.moments[*n].changes.contains_key(item));
        let change = change.unwrap_or(0);
        let is_logged = |write: &usize| self.shown.iter().any(|it| it.logged.contains(write));
        let is_known = |write: usize| {
            let is_stored =
                (stale.compacted + 1..=stale.revision).contains(&life.moments[write].revision);
            is_logged(&write) || is_stored && !is_setting(item)
        };
        let dbs = self.shown.iter().filter(|it| it.has_sound_db).filter_map(|it| it.db.as_ref());
        dbs.map(|(at, _)| *at).chain(Some(change).filter(is_logged)).any(|witness| {
            life.contains(witness, change) && life.writes_between(witness, moment).all(is_known)
        })
    }

    /// Whether a sound db or a log has what was written to `item` at `revision`, on the way to `moment`.
    fn has_record(&self, moment: usize, revision: i64, item: &str) -> bool {
        let life = self.life;
        let write =
            life.lineage(moment).filter(|n| life.moments[*n].revision == revision).last().unwrap();
        self.shown.iter().any(|other| {
            let in_db = other.db.as_ref().is_some_and(|(at, db)| {
                life.contains(*at, write)
                    && db.history.get(&revision).is_some_and(|it| it.contains_key(item))
            });
            // A request does not have the version.
            (in_db && other.has_sound_db)
                || (item.starts_with("key ") && other.logged.contains(&write))
        })
    }

    /// The same for a lease, a user, a role or the switch. They have no revision, so only a copy that reaches `moment` counts.
    fn has_setting(&self, moment: usize, item: &str) -> bool {
        let life = self.life;
        let since: Vec<_> = life
            .lineage(moment)
            .take_while(|n| life.moments[*n].state.contains_key(item))
            .collect();
        !since.is_empty()
            && self.shown.iter().any(|other| {
                let in_db = other.db.as_ref().is_some_and(|(at, _)| life.contains(*at, moment));
                (in_db && other.has_sound_db) || since.iter().all(|n| other.logged.contains(n))
            })
    }
}
