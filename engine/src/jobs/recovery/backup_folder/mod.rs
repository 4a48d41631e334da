//! Takes one backup of a folder as an input, and tells the ledger about the others.
//!
//! `clusters` finds the backups of the wanted cluster, and `timeline` chooses among them.

mod clusters;
mod timeline;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use self::{clusters::Series, timeline::Timeline};
use crate::{
    base::finding::{self, Code, Finding, Place, Severity, counted, listed},
    base::progress::Progress,
    base::staging::final_name,
    error::{Cause, Error},
    input::archive::{self, Holds, PackedTree},
    input::datadir,
    input::inventory::{Entry, EntryKind, Inventory},
    input::member::{Options, Sibling, SiblingRole, Stated},
    input::shelf::{Link, shape},
    jobs::reading::sibling_backups,
    recovery::diagnose::cluster::Examined,
};

/// Maximum number of paths in a message.
const NAMED: usize = 5;

/// Which backup to take. The two differ only if the revision has fallen, or the cluster has new ids.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Preference {
    HighestRevision,
    /// The latest that has the ids of the other inputs.
    Latest,
}

/// A directory, a prefix, or a tar or zip archive with backups.
pub(super) struct BackupFolder {
    path: PathBuf,
    options: Options,
    entries: Vec<Entry>,
    series: Vec<Series>,
    /// Keeps the files of an archive readable.
    _tree: Option<Arc<PackedTree>>,
}

impl BackupFolder {
    /// Lists `path`, which gave this `error` as an input. Returns `None` if it has no backup, or has a member's files: these may have
    /// later writes, so the caller must name them.
    pub fn list(
        path: &Path,
        error: &Error,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Self> {
        let (options, unpacking) = (reading.for_file(), &reading.unpacking);
        let tree = match error.cause() {
            Cause::Locate(datadir::Error::NoDatabase { nearby, .. })
                if !nearby.is_in_member(path) =>
            {
                None
            }
            Cause::Archive(error) if error.is_missing() => None,
            Cause::Archive(archive::Error::SeveralEntries { .. }) if !unpacking.has_entry() => {
                unpacking.unpack_tree(path, Path::new(""), progress).ok()?
            }
            _ => return None,
        };
        let mut entries = Inventory::new(unpacking, progress).below(path).ok()?;
        // Whatever a file of a series has become, it should have been a backup.
        let backups = entries.iter().filter(|entry| entry.may_be_backup());
        let shapes = BTreeSet::from_iter(backups.map(|entry| shape(&entry.path)));
        let is_backup =
            |entry: &Entry| entry.bytes.is_some() && shapes.contains(&shape(&entry.path));
        entries.retain(|entry| match entry.kind {
            EntryKind::Member => {
                sibling_backups::instead_of(&entry.path, &options, progress).is_empty()
            }
            _ => entry.may_hold_data() || is_backup(entry),
        });
        let needs_own_path = |entry: &Entry| {
            matches!(entry.kind, EntryKind::Member | EntryKind::File(Holds::Segment))
                || Link::of(&entry.path).is_some()
                || (entry.kind == EntryKind::Run && tree.is_some())
        };
        let is_readable =
            |entry: &Entry| matches!(entry.kind, EntryKind::File(Holds::Backup | Holds::Secret));
        if entries.iter().any(needs_own_path) || !entries.iter().any(is_readable) {
            return None;
        }
        let backups = entries.iter().filter(|entry| is_backup(entry) && !progress.interrupted());
        let mut backups = Vec::from_iter(backups.map(|entry| Stated::of(entry, &options)));
        backups.retain(|one| one.revision.is_some() || !is_unfinished(&one.path));
        read_rivals(&mut backups, &options, progress);
        let series = clusters::grouped(backups);
        Some(Self { path: path.to_owned(), options, entries, series, _tree: tree })
    }

    /// The continuous archives in it. Each is an input of its own.
    pub fn archives(&self) -> BTreeSet<PathBuf> {
        let runs = self.entries.iter().filter(|entry| entry.kind == EntryKind::Run);
        runs.filter_map(|run| Some(run.path.parent()?.to_owned())).collect()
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
        (inputs, preference): (&[&Examined], Preference),
        progress: &dyn Progress,
        examine: impl Fn(&Path) -> Result<Examined, Error>,
    ) -> Result<Examined, Error> {
        let related = clusters::related(&self.series, inputs, &self.options, progress);
        if inputs.is_empty() && related.contains(&false) {
            return Err(self.undecided());
        }
        let own = self.series.iter().zip(related).filter(|(_, is_related)| *is_related);
        let mut backups = Vec::from_iter(own.flat_map(|(series, _)| series));
        backups.sort_by_cached_key(|one| one.order());
        let mut timeline = Timeline { backups, unusable: BTreeSet::new() };
        let next = |timeline: &Timeline<'_>| match preference {
            Preference::HighestRevision => timeline.highest(),
            Preference::Latest => timeline
                .latest(|one| clusters::is_of(one, inputs))
                .or_else(|| timeline.latest(|_| true)),
        };
        let mut taken = None;
        while let Some((at, one)) =
            next(&timeline).and_then(|at| Some((at, timeline.backups.get(at)?)))
        {
            let examined = examine(&one.path);
            progress.go_on()?;
            if examined.as_ref().is_ok_and(|it| it.facts.usable().is_some()) {
                taken = Some((at, examined));
                break;
            }
            timeline.unusable.insert(at);
            taken.get_or_insert((at, examined));
        }
        let (at, examined) = taken.ok_or_else(|| self.undecided())?;
        let (mut examined, siblings) = (examined?, self.siblings(&timeline, at));
        if let Ok(judged) = &mut examined.facts.judged {
            judged.findings.push(self.finding(&examined.facts.path, &timeline));
            finding::sort(&mut judged.findings);
        }
        if let Some(opened) = &mut examined.opened {
            opened.siblings = siblings;
        }
        Ok(examined)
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
                None if is_unfinished(&entry.path) => SiblingRole::Skipped("it is unfinished"),
                None => SiblingRole::Later,
            };
            Some(Sibling { entry: entry.clone(), role })
        };
        self.entries.iter().filter_map(sibling).collect()
    }

    fn finding(&self, taken: &Path, timeline: &Timeline<'_>) -> Finding {
        let count = self.series.iter().flatten().count();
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
        let latest =
            self.series.iter().rev().filter_map(|series| Some(series.last()?.path.display()));
        let message = format!(
            "it contains backups of {}, and no data dir shows which one you want, so choose one; the newest of each: {}",
            counted(self.series.len() as u64, "cluster", "clusters"),
            listed(latest, NAMED)
        );
        Error::new(Cause::Option(message.into())).at(&self.path)
    }
}

/// etcdctl writes to a name with `.part` until it is done.
fn is_unfinished(path: &Path) -> bool {
    path.file_name().and_then(final_name).is_some()
        || path.extension().is_some_and(|it| it == "part")
}

/// Only unpacking shows the revision of a large backup that another program has packed. Of each job's files, this unpacks the latest
/// by time, the last by name, and one that is much larger than the latest, as before an empty start.
fn read_rivals(backups: &mut [Stated], options: &Options, progress: &dyn Progress) {
    let mut jobs: BTreeMap<String, Vec<&Stated>> = BTreeMap::new();
    backups.iter().for_each(|one| jobs.entry(shape(&one.path)).or_default().push(one));
    let mut rivals = BTreeSet::new();
    for files in jobs.values() {
        let latest = files.iter().max_by_key(|one| one.order());
        let is_larger = |one: &&&Stated| latest.is_some_and(|latest| one.bytes / 2 > latest.bytes);
        let larger = files.iter().filter(is_larger).max_by_key(|one| one.order());
        let all = [latest, files.iter().max_by_key(|one| &one.path), larger];
        rivals.extend(all.into_iter().flatten().map(|one| one.path.clone()));
    }
    for one in backups.iter_mut().filter(|one| one.revision.is_none() && rivals.len() > 1) {
        if rivals.contains(&one.path) {
            one.read(options, progress);
        }
    }
}
