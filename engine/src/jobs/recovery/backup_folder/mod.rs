//! Takes one backup of a folder as an input, and tells the ledger about the others.
//!
//! No other code chooses among backups. `listing` finds them, `clusters` those of the wanted cluster, and `timeline` puts these in order.
//! `naming` serves the jobs that refuse a folder.

mod clusters;
mod listing;
mod naming;
mod timeline;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

pub(super) use self::naming::with_newest;
use self::{clusters::Series, timeline::Timeline};
use crate::{
    base::finding::{self, Code, Finding, Place, Severity, counted, listed},
    base::progress::Progress,
    error::{Cause, Error},
    input::archive::PackedTree,
    input::inventory::{Entry, EntryKind},
    input::member::{FallCause, Options, Sibling, SiblingRole},
    recovery::diagnose::cluster::Examined,
};

/// Maximum number of paths in a message.
const NAMED: usize = 5;

/// Which backup to take. The first three differ only if the revision has fallen, or the cluster has new ids.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Preference {
    /// The highest revision that no restore has abandoned.
    Present,
    HighestRevision,
    /// The latest that has the ids of the other inputs.
    Latest,
    /// The one that lies so many places before the latest.
    Earlier(usize),
}

/// A directory, a prefix, or a tar or zip archive with backups.
#[derive(Clone)]
pub(super) struct BackupFolder {
    path: PathBuf,
    options: Options,
    entries: Vec<Entry>,
    series: Vec<Series>,
    /// The files that only have the name of a backup, and what they are.
    foreign: BTreeMap<PathBuf, &'static str>,
    /// Keeps the files of an archive readable.
    _tree: Option<Arc<PackedTree>>,
}

impl BackupFolder {
    /// Number of backups.
    pub fn count(&self) -> usize {
        self.series.iter().flatten().count()
    }

    pub fn has_backup(&self, path: &Path) -> bool {
        self.series.iter().flatten().any(|one| one.path == path)
    }

    /// Whether the choice depends on the other inputs.
    pub fn is_mixed(&self) -> bool {
        self.series.len() > 1
            || self.series.iter().any(|all| !all.iter().filter_map(|one| one.revision).is_sorted())
    }

    /// Examines backups until one is sound. If none is, returns the first.
    ///
    /// # Errors
    /// If the other `inputs` do not show which of several clusters is wanted, and those of `examine` if no backup is sound.
    pub fn take(
        &self,
        wanted: (&[&Examined], Preference),
        progress: &dyn Progress,
        examine: impl Fn(&Path) -> Result<Examined, Error>,
    ) -> Result<Examined, Error> {
        let (timeline, at, examined) = self.choose(wanted, progress, |path| {
            let examined = examine(path);
            (examined.as_ref().is_ok_and(|it| it.facts.usable().is_some()), examined)
        })?;
        let mut examined = examined?;
        if let Ok(judged) = &mut examined.facts.judged {
            judged.findings.push(self.finding(&examined.facts.path, &timeline));
            finding::sort(&mut judged.findings);
        }
        if let Some(opened) = &mut examined.opened {
            opened.siblings.extend(self.siblings(&timeline, at));
        }
        Ok(examined)
    }

    /// The files that would not be taken for `member`, in whose data dir they lie. The others stay its stray files.
    pub fn passed_over(&self, member: &Examined, progress: &dyn Progress) -> Vec<Sibling> {
        let may_open = |path: &Path| {
            !self
                .series
                .iter()
                .flatten()
                .any(|it| it.path == path && it.is_read && it.revision.is_none())
        };
        let chosen =
            self.choose((&[member], Preference::Present), progress, |path| (may_open(path), ()));
        let mut all =
            chosen.map(|(timeline, at, ())| self.siblings(&timeline, at)).unwrap_or_default();
        all.retain(|it| {
            it.entry.missing_link_target().is_some()
                || matches!(it.entry.kind, EntryKind::Ambiguous(Some(_)))
                || matches!(
                    it.role,
                    SiblingRole::Skipped(_)
                        | SiblingRole::Earlier { .. }
                        | SiblingRole::Unordered(_)
                        | SiblingRole::Foreign(_)
                        | SiblingRole::Fall { cause: FallCause::Restore | FallCause::Unknown, .. }
                )
        });
        all
    }

    /// Calls `open` until it finds a backup usable. Returns the position and the result for that one, or else for the first.
    fn choose<T>(
        &self,
        (inputs, preference): (&[&Examined], Preference),
        progress: &dyn Progress,
        open: impl Fn(&Path) -> (bool, T),
    ) -> Result<(Timeline<'_>, usize, T), Error> {
        let related = clusters::related(&self.series, inputs, &self.options, progress);
        if inputs.is_empty() && related.contains(&false) {
            return Err(self.undecided());
        }
        let own = self.series.iter().zip(related).filter(|(_, is_related)| *is_related);
        let mut backups = Vec::from_iter(own.flat_map(|(series, _)| series));
        backups.sort_by_cached_key(|one| one.order());
        let mut timeline = Timeline { backups, unusable: BTreeSet::new() };
        let next = |timeline: &Timeline<'_>| match preference {
            Preference::Present => timeline.highest(timeline.present()),
            Preference::HighestRevision => timeline.highest(0),
            Preference::Latest => timeline
                .latest(|one| clusters::is_of(one, inputs))
                .or_else(|| timeline.latest(|_| true)),
            Preference::Earlier(places) => {
                let last = timeline.backups.iter().nth_back(places);
                timeline
                    .latest(|one| last.is_some_and(|last| one.order() <= last.order()))
                    .or_else(|| timeline.highest(0))
            }
        };
        let mut taken = None;
        while let Some((at, one)) =
            next(&timeline).and_then(|at| Some((at, timeline.backups.get(at)?)))
        {
            let (is_usable, opened) = open(&one.path);
            progress.go_on()?;
            if is_usable {
                return Ok((timeline, at, opened));
            }
            timeline.unusable.insert(at);
            taken.get_or_insert((at, opened));
        }
        taken.map(|(at, opened)| (timeline, at, opened)).ok_or_else(|| self.undecided())
    }

    fn siblings(&self, timeline: &Timeline<'_>, taken: usize) -> Vec<Sibling> {
        let positions = BTreeMap::from_iter(timeline.backups.iter().map(|one| &one.path).zip(0..));
        let all = BTreeSet::from_iter(self.series.iter().flatten().map(|one| &one.path));
        let sibling = |entry: &Entry| {
            let role = match positions.get(&entry.path) {
                Some(at) => timeline.role(*at, taken)?,
                None if all.contains(&entry.path) => {
                    SiblingRole::Skipped("it is a backup of another cluster")
                }
                None if entry.kind == EntryKind::Unfinished => {
                    SiblingRole::Skipped("it is unfinished")
                }
                None => self
                    .foreign
                    .get(&entry.path)
                    .map_or(SiblingRole::Later, |what| SiblingRole::Foreign(what)),
            };
            Some(Sibling { entry: entry.clone(), role })
        };
        self.entries.iter().filter_map(sibling).collect()
    }

    fn finding(&self, taken: &Path, timeline: &Timeline<'_>) -> Finding {
        let count = self.count();
        let mut message = format!(
            "took {} of the {} in {}",
            taken.display(),
            counted(count as u64, "backup", "backups"),
            self.path.display()
        );
        if let foreign @ 1.. = count - timeline.backups.len() {
            message +=
                &format!("; {} to other clusters", counted(foreign as u64, "belongs", "belong"));
        }
        let mut severity = Severity::Note;
        if !timeline.unusable.is_empty() {
            let unusable =
                timeline.unusable.iter().rev().filter_map(|at| timeline.backups.get(*at));
            message += &format!(
                "; damaged or unreadable: {}",
                listed(unusable.map(|it| it.path.display()), NAMED)
            );
            severity = Severity::Warning;
        }
        Finding::new(severity, Code::BackupChosen, Place::File, message)
    }

    fn undecided(&self) -> Error {
        let latest = self.series.iter().rev().filter_map(|series| {
            Some(series.iter().rfind(|it| it.bytes > 0).or(series.last())?.path.display())
        });
        let plural = if self.series.iter().all(clusters::has_ids) {
            "clusters"
        } else {
            "clusters or series"
        };
        let message = format!(
            "it contains backups of {}, and no data dir shows which one you want, so choose one; the newest of each: {}",
            counted(self.series.len() as u64, "cluster", plural),
            listed(latest, NAMED)
        );
        Error::new(Cause::Option(message.into())).at(&self.path)
    }
}
