//! The commands that settle a doubt.

use std::path::{Path, PathBuf};

use super::{
    context::Gathered,
    divergence_steps,
    new_cluster_steps::{base, task},
    step::Step,
    task::Task,
    words::step,
};
use crate::{
    base::{finding::listed, shell},
    recovery::diagnose::cluster::{
        choice::{best_state::Recovery, final_checks::Checked},
        comparison::given::{Given, GivenPath},
    },
    recovery::ledger::{LedgerLine, LedgerStatus, Origin, Part},
};

/// Maximum number of files of one kind that get a step, or are named in one.
const MAX_LISTED_PATHS: usize = 3;

/// Returns independent commands with which the user can resolve doubts about whether the recovered data has every write:
/// inspect or leave out a file, or confirm the backup of an earlier restore. `is_doubt` means that the verdict reports a
/// possible but unproven loss. At least one step is then returned, provided that there is data to recover.
pub(super) fn settle(
    gathered: &Gathered<'_>,
    checked: &Checked,
    given: &Given,
    is_doubt: bool,
) -> Vec<Step> {
    let Some(recovery) = &checked.recovery else { return Vec::new() };
    let doubts = Doubts { gathered, recovery, given, request: given.paths(gathered.facts) };
    let mut steps = Vec::from_iter(doubts.unreadable_files_step());
    match &checked.divergence {
        // Leaving out a member that has diverged would only hide it.
        Some(divergence) if is_doubt => steps.extend(divergence_steps::diff(gathered, divergence)),
        _ => steps.extend(doubts.omit_unused_inputs_step()),
    }
    steps.extend(doubts.move_old_segments_step());
    steps.extend(doubts.neighbouring_file_steps());
    // `origin` is set if the WAL of a restored cluster was replayed on a backup. That may be the wrong backup, unless the
    // user confirmed it by giving the revision bump, or the cluster id proves it (`is_source_proven`).
    let is_backup_unconfirmed =
        checked.origin.is_some() && given.restored_with_bump.is_none() && !given.is_source_proven();
    if is_backup_unconfirmed
        && doubts.doubtful_reports(Origin::Input).any(|line| recovery.logs.contains(&line.path))
    {
        let why = format!(
            "confirm that the cluster was restored from {}, but only if you are sure. Replace N with the restore's revision \
             bump, or 0. If the cluster started from different data, that data will be missing from the result",
            recovery.base
        );
        steps.push(step(why, doubts.recover_command(&doubts.request, Some(None))));
    } else if is_doubt && steps.is_empty() {
        let why = "check again with more data. Replace COPY with another member's data dir and its WAL, or with a later backup";
        let mut task = doctor_task(&doubts.request);
        if let Task::Doctor { paths, .. } = &mut task {
            paths.push("COPY".into());
        }
        steps.push(step(why, (gathered.command)(&task)));
    }
    steps
}

struct Doubts<'d> {
    gathered: &'d Gathered<'d>,
    recovery: &'d Recovery,
    given: &'d Given,
    request: Vec<GivenPath>,
}

impl Doubts<'_> {
    /// Returns the reports on files of this `origin` for which it is unknown whether the recovered data has all their
    /// writes. `origin` is where a file was found, for example as an input itself or in the folder of one.
    fn doubtful_reports(&self, origin: Origin) -> impl Iterator<Item = &LedgerLine> {
        let lines = self.recovery.ledger.iter();
        lines.filter(move |line| line.status == LedgerStatus::Unknown && line.origin == origin)
    }

    /// Returns the paths of the files of this `origin` that may have writes missing from the recovered data. `origin` is
    /// where a file was found, for example as an input itself or in the folder of one.
    fn doubtful_paths(&self, origin: Origin) -> Vec<&str> {
        let mut paths =
            Vec::from_iter(self.doubtful_reports(origin).map(|line| line.path.as_str()));
        paths.dedup();
        paths
    }

    /// Returns the step that shows the owners and permissions of unreadable files in the data dirs, or `None` if there are
    /// none.
    fn unreadable_files_step(&self) -> Option<Step> {
        let paths = Some(self.doubtful_paths(Origin::Unread)).filter(|paths| !paths.is_empty())?;
        let why = "check who owns these files. To read them, etcdsnap must run with the owner's permissions. For encrypted files, you must also specify the age identity file";
        Some(step(why, shell::line([&["ls", "-ld", "--"], paths.as_slice()].concat())))
    }

    /// Returns the step that repeats the command without the inputs that may have writes missing from the recovered data
    /// but contribute nothing to it, or `None` if no argument can be dropped. An input stays if it proves a loss or
    /// suggests damage, because omitting it would hide that.
    fn omit_unused_inputs_step(&self) -> Option<Step> {
        // The recovered data comes from the db of `base`, the WALs in `logs`, and any parts `taken` from damaged copies.
        let Recovery { base, logs, taken, .. } = self.recovery;
        let used = || logs.iter().chain([base]).chain(taken.iter().map(|it| &it.path));
        let has_loss = |path: &str| self.recovery.left_out.iter().any(|it| it.held_by == path);
        let mut unused = self.doubtful_paths(Origin::Input);
        // An argument can only be dropped if this is the one input that was `taken` from it.
        let is_given = |path: &str| self.request.iter().any(|it| it.taken == [Path::new(path)]);
        // The folder would bring such a file back.
        let is_in_folder = |path: &Path| {
            path.is_file()
                && self.request.iter().any(|it| it.path != path && path.starts_with(&it.path))
        };
        unused.retain(|path| {
            used().all(|it| it != path)
                && !has_loss(path)
                && !self.suggests_damaged_recovery(path)
                && is_given(path)
                && !is_in_folder(path.as_ref())
        });
        let (omitted_paths, kept_paths): (Vec<_>, Vec<_>) = self
            .request
            .iter()
            .cloned()
            .partition(|it| unused.iter().any(|path| it.taken == [Path::new(path)]));
        let why = format!(
            "leave out {} if you know that the other inputs are newer",
            listed(omitted_paths.iter().map(|it| it.path.display()), MAX_LISTED_PATHS)
        );
        (!omitted_paths.is_empty()).then(|| step(why, self.repeated_command(&kept_paths)))
    }

    /// Returns whether the comparison with the file at `path` suggests that the recovered data itself is damaged. The user
    /// must not be advised to leave out such a file. The `ledger` has the result of each comparison, and a line is open if
    /// writes of its file are or may be missing from the recovered data.
    fn suggests_damaged_recovery(&self, path: &str) -> bool {
        self.recovery
            .ledger
            .iter()
            .any(|line| line.path == path && line.is_open() && line.cause.suggests_damaged_state())
    }

    /// Returns the step that moves away leftover WAL segments which etcd does not read and which share no entry with the
    /// recovered log, or `None` if there are none. Every run would report them as a possible loss, and no argument can
    /// exclude them. A segment that suggests damage to the recovered data stays.
    fn move_old_segments_step(&self) -> Option<Step> {
        let logs = self
            .doubtful_reports(Origin::Stray)
            .filter(|line| line.kind == Part::Log && !line.shares_log_entries());
        // An entry of an archive cannot be moved.
        let paths = Vec::from_iter(logs.map(|line| line.path.as_str()).filter(|path| {
            Path::new(path).is_file()
                && path.contains(".wal")
                && !self.suggests_damaged_recovery(path)
        }));
        let why = format!(
            "move {} away if you know that the recovered data is newer. The next recovery attempt will skip the WAL entries that you moved",
            listed(&paths, MAX_LISTED_PATHS)
        );
        (!paths.is_empty()).then(|| {
            step(why, shell::line([&["mv", "-n", "--"], paths.as_slice(), &["."]].concat()))
        })
    }

    /// Returns the steps for files that may have missing writes and were only found next to an input, in its data dir or
    /// backup folder. The first steps examine a few of them alone, except WALs. The last repeats the command with narrower
    /// paths that exclude them, unless that would hide a sign of damage to the recovered data.
    fn neighbouring_file_steps(&self) -> Vec<Step> {
        let paths =
            [Origin::Stray, Origin::Sibling].map(|origin| self.doubtful_paths(origin)).concat();
        let is_not_wal =
            |path: &&&str| !path.rsplit('/').next().is_some_and(|it| it.contains("wal"));
        let mut steps = Vec::from_iter(
            paths
                .iter()
                .rev()
                .filter(is_not_wal)
                .take(MAX_LISTED_PATHS)
                .map(|it| self.examine_alone_step(it)),
        );
        let has_doubt = |dir: &Path| paths.iter().any(|path| Path::new(path).starts_with(dir));
        // Replace an argument that contains such a file with the inputs that were `taken` from it, and a data dir that
        // contains one with its `member` directory.
        let narrowed = |given: &GivenPath| {
            let part = |path: &PathBuf| GivenPath {
                path: Some(path.join("member"))
                    .filter(|it| it.is_dir() && has_doubt(path))
                    .unwrap_or_else(|| path.clone()),
                wal_dir: given.wal_dir.clone().filter(|_| *path == given.path),
                taken: Vec::new(),
            };
            if has_doubt(&given.path) {
                given.taken.iter().map(part).collect()
            } else {
                vec![given.clone()]
            }
        };
        let narrowed_paths = Vec::from_iter(self.request.iter().flat_map(narrowed));
        let unresolved_paths = self
            .recovery
            .ledger
            .iter()
            .filter(|line| line.is_open())
            .map(|line| line.path.as_str());
        let mut omitted_paths = Vec::from_iter(unresolved_paths.filter(|path| {
            narrowed_paths.iter().all(|it| !Path::new(path).join("member").starts_with(&it.path))
        }));
        omitted_paths.dedup();
        if paths.iter().any(|path| omitted_paths.contains(path))
            && !omitted_paths.iter().any(|path| self.suggests_damaged_recovery(path))
        {
            let why = format!(
                "leave out {} if you know that the recovered data is correct",
                listed(omitted_paths, MAX_LISTED_PATHS)
            );
            steps.push(step(why, self.repeated_command(&narrowed_paths)));
        }
        steps
    }

    /// Returns the step that runs `doctor` on `path` alone, to show what it contains.
    fn examine_alone_step(&self, path: &str) -> Step {
        let task = Task::Doctor { paths: vec![PathBuf::from(path)], wal_dirs: Vec::new() };
        step(
            format!("check what {path} contains. All other inputs are ignored"),
            (self.gathered.command)(&task),
        )
    }

    /// Returns the command line that repeats the user's command, `recover` or `doctor`, on the paths in `request`.
    fn repeated_command(&self, request: &[GivenPath]) -> String {
        match self.given.is_recovery {
            true => self.recover_command(request, self.given.restored_with_bump.map(Some)),
            false => (self.gathered.command)(&doctor_task(request)),
        }
    }

    /// Returns the command line that runs `recover` on the paths in `request`, with a new output name. `bump` is the
    /// revision bump of an earlier restore: `None` omits it, and `Some(None)` prints a placeholder for the user to fill in.
    fn recover_command(&self, request: &[GivenPath], bump: Option<Option<u64>>) -> String {
        // The caller may have written to the usual name just now.
        let name = self.gathered.chosen().map(|it| base(self.gathered, it)).unwrap_or_default()
            + "-settled";
        let mut task = task(self.gathered, self.given, bump, &name, self.recovery.bump_revision);
        if let Task::Recover { paths, wal_dirs, is_repeated, .. } = &mut task {
            // The user's command may have written its outputs already, so this asks for new names for them.
            *is_repeated = true;
            (*paths, *wal_dirs) = paths_and_wal_dirs(request);
        }
        (self.gathered.command)(&task)
    }
}

/// Returns the task that diagnoses the paths in `request` together.
fn doctor_task(request: &[GivenPath]) -> Task {
    let (paths, wal_dirs) = paths_and_wal_dirs(request);
    Task::Doctor { paths, wal_dirs }
}

/// Splits the user's arguments into the input paths and the separate WAL directories given for them.
fn paths_and_wal_dirs(request: &[GivenPath]) -> (Vec<PathBuf>, Vec<PathBuf>) {
    (
        request.iter().map(|it| it.path.clone()).collect(),
        request.iter().filter_map(|it| it.wal_dir.clone()).collect(),
    )
}
