//! The commands that settle a doubt.

use std::path::{Path, PathBuf};

use super::{
    check::Checked,
    facts::Facts,
    gathered::Gathered,
    inputs::Given,
    recover::{base, command},
    recovery::Recovery,
    step::Step,
    task::Task,
    words::step,
};
use crate::{
    base::{finding::listed, shell},
    recovery::ledger::{LedgerLine, LedgerStatus, Origin},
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
    let doubts = Doubts { gathered, recovery, given };
    let mut steps = Vec::from_iter(doubts.unread());
    steps.extend(doubts.unused_inputs());
    steps.extend(doubts.strays());
    steps.extend(doubts.other_backups());
    let is_unproven = checked.origin.is_some() && given.restored_with_bump.is_none();
    if is_unproven && doubts.lines(Origin::Input).any(|line| recovery.logs.contains(&line.path)) {
        let why = format!(
            "if the cluster was restored from {}, say so: N is the bump of that restore, or 0",
            recovery.base
        );
        steps.push(step(why, doubts.recover(gathered.facts, Some(None))));
    } else if is_doubt && steps.is_empty() {
        let why = "add another member's data dir with its WAL, or a later backup, as COPY";
        let mut task = doctor(gathered.facts);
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
        let why = "try again as the owner of these, or with the identity if they are encrypted";
        Some(step(why, shell::line([&["ls", "-ld", "--"], paths.as_slice()].concat())))
    }

    /// Leaves out the inputs in doubt of which the state has nothing.
    fn unused_inputs(&self) -> Option<Step> {
        let Recovery { base, logs, taken, .. } = self.recovery;
        let used = || logs.iter().chain([base]).chain(taken.iter().map(|it| &it.path));
        let has_loss = |path: &str| self.recovery.left_out.iter().any(|it| it.held_by == path);
        let mut unused = self.paths(Origin::Input);
        unused.retain(|path| used().all(|it| it != path) && !has_loss(path));
        let stays = |one: &&Facts| !unused.contains(&&*one.path.to_string_lossy());
        let rest = Vec::from_iter(self.gathered.facts.iter().filter(stays).cloned());
        let why =
            format!("if you know that the rest is newer, leave out {}", listed(&unused, NAMED));
        (!unused.is_empty()).then(|| step(why, self.again(&rest)))
    }

    fn strays(&self) -> Vec<Step> {
        let paths = self.paths(Origin::Stray);
        let is_input = |path: &&&str| !path.rsplit('/').next().is_some_and(|it| it.contains("wal"));
        let mut steps =
            Vec::from_iter(paths.iter().filter(is_input).take(NAMED).map(|it| self.look(it)));
        // An entry of an archive cannot be moved.
        let local = Vec::from_iter(paths.into_iter().filter(|path| Path::new(path).exists()));
        if !local.is_empty() {
            let why =
                "if you know that this data is older, move it out of the data dir, and try again";
            steps.push(step(
                why,
                shell::line([&["mv", "-n", "--"], local.as_slice(), &["."]].concat()),
            ));
        }
        steps
    }

    fn other_backups(&self) -> Vec<Step> {
        let paths = self.paths(Origin::Sibling);
        let mut steps = Vec::from_iter(paths.iter().rev().take(NAMED).map(|path| self.look(path)));
        if !steps.is_empty() {
            let why = "if the chosen backup is the right one, give it in place of its folder";
            steps.push(step(why, self.again(self.gathered.facts)));
        }
        steps
    }

    fn look(&self, path: &str) -> Step {
        let task = Task::Doctor { paths: vec![PathBuf::from(path)], wal_dirs: Vec::new() };
        step(format!("see what {path} holds"), (self.gathered.command)(&task))
    }

    /// The caller's job on these inputs.
    fn again(&self, facts: &[Facts]) -> String {
        match self.given.is_recovery {
            true => self.recover(facts, self.given.restored_with_bump.map(Some)),
            false => (self.gathered.command)(&doctor(facts)),
        }
    }

    fn recover(&self, facts: &[Facts], bump: Option<Option<u64>>) -> String {
        let chosen = self.gathered.chosen();
        // The caller may have written to the usual name just now.
        let name = chosen.map(|it| base(self.gathered, it)).unwrap_or_default() + "-settled";
        let fewer = Gathered { facts, paired: chosen, ..*self.gathered };
        command(&fewer, self.given, bump, &name, self.recovery.bump_revision)
    }
}

fn doctor(facts: &[Facts]) -> Task {
    Task::Doctor {
        paths: facts.iter().map(|one| one.path.clone()).collect(),
        wal_dirs: facts.iter().filter_map(|one| one.given_wal_dir.clone()).collect(),
    }
}
