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
const NAMED: usize = 3;

/// A step for each kind of doubt about the chosen state. `is_doubt` is whether the verdict is one.
pub(super) fn settle(
    gathered: &Gathered<'_>,
    checked: &Checked,
    given: &Given,
    is_doubt: bool,
) -> Vec<Step> {
    let Some(recovery) = &checked.recovery else { return Vec::new() };
    let doubts = Doubts { gathered, recovery, given, request: given.paths(gathered.facts) };
    let mut steps = Vec::from_iter(doubts.unread());
    match &checked.divergence {
        // Leaving out a member that has diverged would only hide it.
        Some(divergence) if is_doubt => steps.extend(divergence_steps::diff(gathered, divergence)),
        _ => steps.extend(doubts.unused_inputs()),
    }
    steps.extend(doubts.old_segments());
    steps.extend(doubts.beside());
    let is_unproven =
        checked.origin.is_some() && given.restored_with_bump.is_none() && !given.is_source_proven();
    if is_unproven && doubts.lines(Origin::Input).any(|line| recovery.logs.contains(&line.path)) {
        let why = format!(
            "confirm that the cluster was restored from {}, but only if you are sure. Replace N with the restore's revision \
             bump, or 0. If the cluster started from different data, that data will be missing from the result",
            recovery.base
        );
        steps.push(step(why, doubts.recover(&doubts.request, Some(None))));
    } else if is_doubt && steps.is_empty() {
        let why = "check again with more data. Replace COPY with another member's data dir and its WAL, or with a later backup";
        let mut task = doctor(&doubts.request);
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
    fn lines(&self, origin: Origin) -> impl Iterator<Item = &LedgerLine> {
        let lines = self.recovery.ledger.iter();
        lines.filter(move |line| line.status == LedgerStatus::Unknown && line.origin == origin)
    }

    fn paths(&self, origin: Origin) -> Vec<&str> {
        let mut paths = Vec::from_iter(self.lines(origin).map(|line| line.path.as_str()));
        paths.dedup();
        paths
    }

    fn unread(&self) -> Option<Step> {
        let paths = Some(self.paths(Origin::Unread)).filter(|paths| !paths.is_empty())?;
        let why = "check who owns these files. etcdsnap requires the owner's permissions to read them. Encrypted files also require \
            the age identity";
        Some(step(why, shell::line([&["ls", "-ld", "--"], paths.as_slice()].concat())))
    }

    /// Leaves out the inputs in doubt of which the state has nothing.
    fn unused_inputs(&self) -> Option<Step> {
        let Recovery { base, logs, taken, .. } = self.recovery;
        let used = || logs.iter().chain([base]).chain(taken.iter().map(|it| &it.path));
        let has_loss = |path: &str| self.recovery.left_out.iter().any(|it| it.held_by == path);
        let mut unused = self.paths(Origin::Input);
        let is_given = |path: &str| self.request.iter().any(|it| it.taken == [Path::new(path)]);
        // The folder would bring such a file back.
        let is_in_folder = |path: &Path| {
            path.is_file()
                && self.request.iter().any(|it| it.path != path && path.starts_with(&it.path))
        };
        unused.retain(|path| {
            used().all(|it| it != path)
                && !has_loss(path)
                && !self.is_evidence(path)
                && is_given(path)
                && !is_in_folder(path.as_ref())
        });
        let (gone, rest): (Vec<_>, Vec<_>) = self
            .request
            .iter()
            .cloned()
            .partition(|it| unused.iter().any(|path| it.taken == [Path::new(path)]));
        let why = format!(
            "leave out {} if you know that the other inputs are newer",
            listed(gone.iter().map(|it| it.path.display()), NAMED)
        );
        (!gone.is_empty()).then(|| step(why, self.again(&rest)))
    }

    /// Whether `path` shows that the state itself may be damaged. No step hides that.
    fn is_evidence(&self, path: &str) -> bool {
        self.recovery
            .ledger
            .iter()
            .any(|line| line.path == path && line.is_open() && line.cause.suggests_damaged_state())
    }

    /// A segment that shares nothing with the state would alarm for ever, and no path leaves it out of a WAL dir.
    fn old_segments(&self) -> Option<Step> {
        let logs = self
            .lines(Origin::Stray)
            .filter(|line| line.kind == Part::Log && !line.shares_log_entries());
        // An entry of an archive cannot be moved.
        let paths = Vec::from_iter(logs.map(|line| line.path.as_str()).filter(|path| {
            Path::new(path).is_file() && path.contains(".wal") && !self.is_evidence(path)
        }));
        let why = format!(
            "move {} away if you know that the recovered data is newer. The next attempt will then skip these entries",
            listed(&paths, NAMED)
        );
        (!paths.is_empty()).then(|| {
            step(why, shell::line([&["mv", "-n", "--"], paths.as_slice(), &["."]].concat()))
        })
    }

    /// The steps for what lies beside the inputs, in their data dirs and folders.
    fn beside(&self) -> Vec<Step> {
        let paths = [Origin::Stray, Origin::Sibling].map(|origin| self.paths(origin)).concat();
        let is_input = |path: &&&str| !path.rsplit('/').next().is_some_and(|it| it.contains("wal"));
        let mut steps =
            Vec::from_iter(paths.iter().rev().filter(is_input).take(NAMED).map(|it| self.look(it)));
        let has_doubt = |dir: &Path| paths.iter().any(|path| Path::new(path).starts_with(dir));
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
        let rest = Vec::from_iter(self.request.iter().flat_map(narrowed));
        let open = self
            .recovery
            .ledger
            .iter()
            .filter(|line| line.is_open())
            .map(|line| line.path.as_str());
        let mut gone = Vec::from_iter(open.filter(|path| {
            rest.iter().all(|it| !Path::new(path).join("member").starts_with(&it.path))
        }));
        gone.dedup();
        if paths.iter().any(|path| gone.contains(path))
            && !gone.iter().any(|path| self.is_evidence(path))
        {
            let why = format!(
                "leave out {} if you know that the recovered data is correct",
                listed(gone, NAMED)
            );
            steps.push(step(why, self.again(&rest)));
        }
        steps
    }

    fn look(&self, path: &str) -> Step {
        let task = Task::Doctor { paths: vec![PathBuf::from(path)], wal_dirs: Vec::new() };
        step(
            format!("check what {path} contains. All other inputs are ignored"),
            (self.gathered.command)(&task),
        )
    }

    /// The caller's job on these paths.
    fn again(&self, request: &[GivenPath]) -> String {
        match self.given.is_recovery {
            true => self.recover(request, self.given.restored_with_bump.map(Some)),
            false => (self.gathered.command)(&doctor(request)),
        }
    }

    fn recover(&self, request: &[GivenPath], bump: Option<Option<u64>>) -> String {
        // The caller may have written to the usual name just now.
        let name = self.gathered.chosen().map(|it| base(self.gathered, it)).unwrap_or_default()
            + "-settled";
        let mut task = task(self.gathered, self.given, bump, &name, self.recovery.bump_revision);
        if let Task::Recover { paths, wal_dirs, is_repeated, .. } = &mut task {
            *is_repeated = true;
            (*paths, *wal_dirs) = operands(request);
        }
        (self.gathered.command)(&task)
    }
}

fn doctor(request: &[GivenPath]) -> Task {
    let (paths, wal_dirs) = operands(request);
    Task::Doctor { paths, wal_dirs }
}

/// The paths, and the directories of their logs.
fn operands(request: &[GivenPath]) -> (Vec<PathBuf>, Vec<PathBuf>) {
    (
        request.iter().map(|it| it.path.clone()).collect(),
        request.iter().filter_map(|it| it.wal_dir.clone()).collect(),
    )
}
