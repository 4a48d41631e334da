//! Continues an earlier recovery whose cluster has lost its db before its first backup.
//!
//! The new log continues a state that no backup has. But the data that was set aside then gives that state again, with the other
//! inputs. The new cluster id proves that it is the same, or else the revisions in the log do.

use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
    rc::Rc,
};

use super::{
    Examiner, Known, Preference, Slot, WithSiblings,
    attempts::{Attempt, is_whole, recovery},
};
use crate::{
    base::collections::SharedSort,
    base::{ids::ClusterId, progress::Progress},
    error::Error,
    input::archive::real_path,
    input::inventory::EntryKind,
    input::member::{Opened, Options},
    jobs::{reading::input::refused, recovery::recover::founding},
    recovery::diagnose::cluster::{Examined, GivenPath, LedgerStatus, RestoreSource},
    recovery::ledger::{Origin, Sibling, SiblingRole},
};

/// Maximum number of states to build. Each old dir may need the ones before it.
const MOST_STATES: usize = 16;

/// What one step back in time hands to the next.
#[derive(Default)]
pub(super) struct Search {
    /// The dirs that were set aside even earlier, the newest first.
    older: Vec<PathBuf>,
    /// Number of states that were built so far.
    states: usize,
    /// The clusters that came after the wanted state. Empty for the caller's own inputs.
    pub later: Vec<Option<ClusterId>>,
}

/// The state that a restored log may continue.
pub(super) struct Rebuilt {
    state: Opened,
    /// The damaged backups and the copies that it does not account for. The restored log may.
    later: Vec<Sibling>,
    pub source: RestoreSource,
    /// What the caller gave.
    pub paths: Vec<GivenPath>,
}

impl Rebuilt {
    pub fn examined(
        &self,
        path: &Path,
        reading: (&Options, bool),
        progress: &dyn Progress,
    ) -> Result<WithSiblings, Error> {
        let backup = self.state.as_backup(path).map_err(|error| refused(path, error))?;
        let examined = Examined::of(path, backup, reading, progress)?;
        Ok(WithSiblings { examined, siblings: self.later.clone() })
    }
}

/// A member of each restored cluster of which no db and no backup is left, the latest first.
pub(super) fn without_base(attempt: &Attempt) -> Vec<&Examined> {
    let all = &attempt.0;
    let lines = || {
        recovery(attempt).into_iter().filter(|it| !it.is_restored_log()).flat_map(|it| &it.ledger)
    };
    let lacks_base = |(place, one): &(usize, &Examined)| {
        !one.facts.is_file
            && one.facts.log.as_ref().is_some_and(|log| log.restored.is_some())
            && !all
                .iter()
                .any(|it| it.facts.cluster == one.facts.cluster && !it.facts.has_lost_db())
            && !lines().any(|line| {
                line.place == *place && line.origin == Origin::Input && line.shares_log_entries()
            })
    };
    let mut found = Vec::from_iter(all.iter().enumerate().filter(lacks_base).map(|(_, one)| one));
    found.shared_sort_by_key(|one| {
        (
            all.iter().filter(|it| one.facts.path.starts_with(&it.facts.path)).count(),
            Reverse((one.facts.modified, &one.facts.path)),
        )
    });
    found.dedup_by_key(|one| one.facts.cluster);
    found
}

/// Whether the state is a backup with a restored log that is shown to continue it.
pub(super) fn is_confirmed(attempt: &Attempt) -> bool {
    recovery(attempt).is_some_and(|it| {
        it.is_restored_log()
            && it.unsettled.is_empty()
            && !it
                .ledger
                .iter()
                .any(|line| line.status == LedgerStatus::Unknown && it.logs.contains(&line.path))
    })
}

impl Slot {
    fn again(&self) -> Self {
        Self {
            folder: self.folder.clone(),
            found_in: self.found_in.clone(),
            ..Self::new((self.path.clone(), self.reading.clone()))
        }
    }
}

impl Examiner<'_> {
    /// Returns `None` if that gives nothing better than the `first` attempt.
    pub(super) fn after_earlier_recovery(
        &mut self,
        first: &Attempt,
        known: Known,
    ) -> Result<Option<Attempt>, Error> {
        if self.search.later.is_empty() {
            self.search.states = 0;
        }
        let mut likely = None;
        for member in without_base(first) {
            let dirs = self.old_dirs(first, member)?;
            if !self.unread().is_empty() || (dirs.is_empty() && is_whole(first)) {
                break;
            }
            for older in (0..=dirs.len()).filter_map(|at| dirs.get(at..)) {
                let Some((path, rebuilt)) = self.rebuild(first, member, older, known)? else {
                    continue;
                };
                let is_proven = rebuilt.source.is_proven;
                // The caller can only vouch for what it has named.
                let is_named = self.is_input(&path);
                let restored_with_bump = known.restored_with_bump.filter(|_| is_proven || is_named);
                if !is_proven && is_whole(first) && known.restored_with_bump.is_none() {
                    continue;
                }
                let slot =
                    Slot { rebuilt: Some(Rc::new(rebuilt)), ..Slot::new((path, self.reading())) };
                let slots = self
                    .of_cluster(first, member.facts.cluster)
                    .map(Slot::again)
                    .chain([slot])
                    .collect();
                let mut present =
                    Self { slots, launch: self.launch.clone(), search: Search::default(), ..*self };
                let next = present
                    .recovered_with(Preference::Present, Known { restored_with_bump, ..known })?;
                if is_proven || is_confirmed(&next) {
                    return Ok(Some(next));
                }
                likely = likely.or(Some(next)
                    .filter(|it| is_named && recovery(it).is_some_and(|it| it.is_restored_log())));
            }
        }
        Ok(likely)
    }

    pub(super) fn reading(&self) -> Options {
        self.slots.first().map(|slot| slot.reading.for_file()).unwrap_or_default()
    }

    fn is_input(&self, dir: &Path) -> bool {
        self.slots.iter().any(|slot| {
            [real_path(dir), real_path(dir).join("member")].contains(&real_path(&slot.path))
        })
    }

    fn of_cluster<'s>(
        &'s self,
        (examined, _): &'s Attempt,
        cluster: Option<ClusterId>,
    ) -> impl Iterator<Item = &'s Slot> {
        self.slots
            .iter()
            .zip(examined)
            .filter(move |(_, one)| one.facts.cluster == cluster)
            .map(|(slot, _)| slot)
    }

    /// The members that lie aside in the data dirs of the cluster of `member`, the newest first.
    fn old_dirs(&self, (examined, _): &Attempt, member: &Examined) -> Result<Vec<PathBuf>, Error> {
        let mut dirs = Vec::new();
        for opened in examined
            .iter()
            .filter(|it| it.facts.cluster == member.facts.cluster)
            .filter_map(|it| it.opened.as_ref())
        {
            let entries = opened.inventory(self.progress)?.into_iter();
            dirs.extend(
                entries
                    .filter(|it| matches!(it.kind, EntryKind::SetAside | EntryKind::Member))
                    .map(|it| it.path),
            );
        }
        // `--apply` stages the next data there.
        dirs.retain(|dir| {
            !dir.file_name()
                .is_some_and(|name| name.as_encoded_bytes().starts_with(b"etcdsnap-new"))
        });
        dirs.shared_sort_by(|one, other| other.file_name().cmp(&one.file_name()));
        dirs.extend_from_slice(&self.search.older);
        Ok(dirs)
    }

    /// The best state of the first of the `older` dirs and the inputs from before the cluster of `member`, with the path of its last part.
    fn rebuild(
        &mut self,
        first: &Attempt,
        member: &Examined,
        older: &[PathBuf],
        known: Known,
    ) -> Result<Option<(PathBuf, Rebuilt)>, Error> {
        let present = Vec::from_iter(
            self.of_cluster(first, member.facts.cluster).map(|slot| slot.path.as_path()),
        );
        let others = self.slots.iter().zip(&first.0).filter(|(slot, one)| {
            let is_copy = slot.found_in.is_some() && slot.folder.is_none() && !one.facts.is_file;
            one.facts.cluster != member.facts.cluster && !is_copy
        });
        let mut slots = Vec::from_iter(others.map(|(slot, _)| Slot {
            folder: slot.folder.clone().map(|it| it.without_dirs(&present)),
            ..slot.again()
        }));
        let (aside, place) = (older.first().filter(|dir| !self.is_input(dir)), present.len());
        slots.extend(aside.map(|dir| Slot::new((dir.clone(), self.reading()))));
        if slots.is_empty() || self.search.states >= MOST_STATES {
            return Ok(None);
        }
        let search = Search {
            older: older.iter().skip(1).cloned().collect(),
            states: self.search.states + 1,
            later: self.search.later.iter().copied().chain([member.facts.cluster]).collect(),
        };
        let mut before = Self {
            slots,
            search,
            ..Self::new(&[], &[], self.progress, &crate::jobs::PlainWords).only_for_state()
        };
        let attempt = before.recovered(Known { restored_with_bump: None, ..known });
        self.search.states = before.search.states;
        self.progress.go_on()?;
        // The first attempt has said what is wrong with the caller's inputs.
        let Ok((mut examined, mut recovered)) = attempt else { return Ok(None) };
        let mut later = std::mem::take(&mut recovered.siblings);
        later.retain(|sibling| {
            matches!(sibling.role, SiblingRole::Unusable(_) | SiblingRole::Later)
        });
        let state =
            recovered.built.take().or_else(|| examined.get_mut(recovered.base)?.opened.take());
        let (Some(state), Some(recovery)) = (state, &recovered.answer.recovery) else {
            return Ok(None);
        };
        let proof = founding::proof(member, (&state, &recovered), self.progress)?;
        let has_log = examined.iter().any(|one| !one.facts.is_file);
        let is_sound = recovery.unsettled.is_empty() && recovery.holes.is_empty();
        if examined.iter().any(|one| one.facts.running)
            || (proof.is_none() && !(has_log && is_sound))
        {
            return Ok(None);
        }
        let mut ledger = recovery.ledger.clone();
        later.retain(|it| {
            ledger.iter().any(|line| line.is_open() && it.entry.path == Path::new(&line.path))
        });
        ledger.retain(|line| later.iter().all(|it| it.entry.path != Path::new(&line.path)));
        for line in &mut ledger {
            line.move_to_recovered_cluster(place);
            if line.is_open()
                && proof.is_some()
                && aside.is_some_and(|dir| Path::new(&line.path).starts_with(dir))
            {
                line.excuse_by_earlier_recovery();
            }
        }
        let source = RestoreSource {
            is_proven: proof.is_some(),
            bump: proof.and_then(|it| it.bump),
            ledger,
            highest: recovery.highest_revision,
        };
        let path = recovery.logs.last().unwrap_or(&recovery.base).into();
        Ok(Some((path, Rebuilt { state, later, source, paths: self.given_paths(&first.0) })))
    }
}
