//! The one rule for the other data dirs of this member: a plan names each that may hold writes which its result lacks.

use std::path::{Path, PathBuf};

use etcdsnap_engine::{
    finding::counted,
    jobs::node::{Mark, OldDir, Relation},
    time::Time,
};

use super::{
    advice::{Advice, Adviser, State, Step},
    health::Outcome,
};
use crate::node::{
    DroppedDir, Observation,
    observation::{Comparison, DirComparison, Origin},
};

/// Once the cluster has gone on without a directory for so long, only writes that it is proven to lack still need a decision.
const CURRENT_SECONDS: i64 = 24 * 3600;

/// An old data dir that may hold writes which the result of a plan lacks.
#[derive(Debug)]
pub(super) struct Concern<'o> {
    pub dir: &'o OldDir,
    pub text: String,
    /// Whether the user must accept that. Otherwise somebody has already chosen, and the plan only names it.
    pub is_loss: bool,
}

/// What a rejoin or `--apply` knows about its result.
pub(super) struct Destination<'d> {
    /// Its name in a sentence.
    pub name: &'static str,
    pub revision: i64,
    /// When its data was last written, in Unix seconds.
    pub modified: i64,
    pub comparisons: &'d [DirComparison],
    /// Whether the plan compares the node's present data with it too.
    pub covers_present: bool,
    /// Whether the user has chosen an earlier state.
    pub is_chosen: bool,
    /// Whether it is a running cluster in which this node has served.
    pub has_had_node: bool,
}

/// The path that people know: that of the data dir, unless `member` itself was renamed.
pub fn data_dir_of(dir: &OldDir) -> &Path {
    match dir.path.parent() {
        Some(above) if dir.path.ends_with("member") => above,
        _ => &dir.path,
    }
}

impl Observation {
    /// The old dirs whose writes the user has not given up, the most promising first.
    pub fn counting_dirs(&self) -> impl Iterator<Item = &OldDir> {
        self.old_dirs.iter().filter(|dir| !self.dropped_dirs.contains(&DroppedDir::of(dir)))
    }

    /// The old dir that continues the history of the present data further, if that has taken no writes since.
    pub fn dir_ahead(&self) -> Option<&OldDir> {
        self.counting_dirs().find(|dir| dir.relation == Relation::Ahead)
    }

    /// The old dirs that a recovery of this node should read, the most promising first.
    pub fn better_dirs(&self) -> Vec<&OldDir> {
        if !self.has_lost_data() {
            // If only the data dir was moved, the separate WAL needs the db that has gone with it.
            let needs_db =
                self.files.known().is_some_and(|files| !files.are_enough && files.damage.is_some());
            let is_moved_db = |dir: &&OldDir| {
                needs_db
                    && dir.relation == Relation::Behind
                    && dir.cluster.is_none()
                    && dir.revision.is_some()
            };
            return self
                .dir_ahead()
                .or_else(|| self.counting_dirs().find(is_moved_db))
                .into_iter()
                .collect();
        }
        let mut all = self.counting_dirs();
        let Some(best) = all.next() else { return Vec::new() };
        let mut needed = vec![best];
        // An older dir only helps if the later dbs are unreadable, and if it has the same history.
        for dir in all.filter(|dir| dir.cluster == best.cluster && !dir.is_unused) {
            if needed.iter().all(|later| later.revision.is_none()) {
                needed.push(dir);
            }
        }
        needed
    }

    /// One sentence for each old dir that may hold writes which the present data lacks.
    pub fn dirs_beside_present(&self) -> Vec<(&OldDir, String)> {
        let describe = |dir: &OldDir| {
            let what = match dir.relation {
                _ if dir.is_unused => return None,
                _ if self.has_lost_data() => "may contain writes that are not in any backup",
                Relation::Behind => return None,
                Relation::Ahead => "contains newer writes than the current data",
                Relation::Forked => {
                    "has diverged from the current data: each contains writes that are missing from the other"
                }
                _ if self.was_recovered_from(dir) => return None,
                Relation::Replaced => {
                    "may contain writes that were discarded when the current cluster replaced the old cluster"
                }
                _ => "may contain writes that are missing from the current data",
            };
            Some(format!("{}, and {what}", introduce(dir)))
        };
        self.counting_dirs().filter_map(|dir| Some((dir, describe(dir)?))).collect()
    }

    /// Whether the id of the present cluster shows that it was recovered with all entries of `dir`.
    fn was_recovered_from(&self, dir: &OldDir) -> bool {
        let (Some(cluster), Some(old)) = (self.data.cluster, dir.cluster) else { return false };
        let mark = Mark::of(cluster, Some(old), (0, dir.last_index), Time::from_seconds(self.now));
        Mark::names_old_cluster(cluster)
            && matches!(mark, Some(Mark::Recovered { index, .. }) if index >= dir.last_index)
    }

    /// The old dirs that may hold writes which `result` lacks.
    pub(super) fn concerns(&self, result: &Destination<'_>) -> Vec<Concern<'_>> {
        let has_data = !self.has_lost_data();
        let mut all = Vec::new();
        for dir in self.counting_dirs() {
            if dir.relation == Relation::Behind && result.covers_present {
                continue;
            }
            let found = result.comparisons.iter().find(|it| it.path == dir.path);
            let found = found.map(|it| &it.comparison);
            let Some(what) = lack(found, result) else { continue };
            let is_current = dir.modified + CURRENT_SECONDS >= result.modified;
            // Whoever has just replaced a damaged db did not want to go back.
            let was_replaced =
                dir.has_successor || (dir.relation == Relation::Replaced && has_data);
            let is_chosen = result.is_chosen
                || (was_replaced && (dir.revision.is_some() || !is_current))
                || found.is_some_and(|found| was_left_on_purpose(dir, found, result));
            let is_proven = found.is_some_and(|found| found.lacking > 0);
            let is_readable = found.is_none_or(|found| !found.lacks_history);
            all.push(Concern {
                dir,
                text: format!("{}, and {what}", introduce(dir)),
                is_loss: !is_chosen
                    && !dir.is_unused
                    && is_readable
                    && (is_current || (is_proven && !result.has_had_node)),
            });
        }
        all
    }
}

fn introduce(dir: &OldDir) -> String {
    let what = if dir.is_file {
        "a copy of this member's db"
    } else if dir.is_running {
        "the data dir that etcd uses"
    } else {
        "an old data dir of this member"
    };
    format!("{} is {what}", dir.path.display())
}

/// What `result` lacks of a directory, as the end of a sentence. Returns `None` if it has all of its writes.
fn lack(found: Option<&Comparison>, result: &Destination<'_>) -> Option<String> {
    let name = result.name;
    let Some(found) = found.filter(|found| !found.lacks_history && found.unread.is_none()) else {
        return Some(format!("could not be compared with {name}"));
    };
    let keys = |count| counted(count, "key", "keys");
    if found.lacking > 0 {
        let (count, first) = (keys(found.lacking), found.keys.join(" "));
        return Some(format!(
            "contains writes to at least {count} that are missing from {name}: {first}"
        ));
    }
    if let Some(revision) = found.revision.filter(|revision| *revision > result.revision) {
        return Some(format!(
            "is at revision {revision}, while {name} is only at revision {}",
            result.revision
        ));
    }
    if found.hidden > 0 && !matches!(found.origin, Origin::Same | Origin::Recovered) {
        let (count, first) = (keys(found.hidden), found.hidden_keys.join(" "));
        return Some(format!(
            "may contain writes to {count} that are missing from {name}: {first}"
        ));
    }
    None
}

/// Whether `result` comes from a restore that somebody chose after the last write to `dir`.
fn was_left_on_purpose(dir: &OldDir, found: &Comparison, result: &Destination<'_>) -> bool {
    // A restore by hand leaves no mark, but this node has served its cluster since. If `dir` is itself a restore, it may be the later one.
    let follows_dir = found.shares_writes || found.hidden > 0;
    found.origin == Origin::Restored
        || (found.origin == Origin::Unmarked
            && result.has_had_node
            && follows_dir
            && !dir.is_restored)
}

impl Adviser<'_> {
    /// Fails if etcd serves a copy of its data dir, and the original has acknowledged writes that the copy lacks.
    pub(super) fn check_old_dirs(&self) -> Outcome {
        let seen = self.seen;
        let is_recent_fork = |dir: &&OldDir| {
            dir.relation == Relation::Forked && dir.modified + CURRENT_SECONDS >= seen.now
        };
        let Some(dir) = seen.dir_ahead().or_else(|| seen.counting_dirs().find(is_recent_fork))
        else {
            let is_open = |dir: &&OldDir| {
                let is_unread = dir.modified == 0 || dir.last_index == 0;
                let is_recent = dir.modified + CURRENT_SECONDS >= seen.now;
                dir.relation == Relation::Unknown && (is_recent || is_unread)
            };
            let dirs = seen.dirs_beside_present();
            let open_dir = dirs.iter().map(|(dir, _)| *dir).find(is_open);
            return match open_dir.map(|dir| &dir.path).or(seen.unlisted_dirs.first()) {
                Some(path) => Outcome::NotChecked(format!(
                    "cannot determine whether {} contains newer writes",
                    path.display()
                )),
                None => Outcome::Passed,
            };
        };
        let (old, present) = (data_dir_of(dir), seen.settings.data_dir.display());
        let cause =
            format!("etcd is using {present}, which is missing writes found in {}", old.display());
        if dir.relation == Relation::Ahead && seen.is_alone() {
            return Outcome::Failed(self.recover(State::Alarm, &cause, vec![PathBuf::from(old)]));
        }
        let why = match dir.relation {
            Relation::Ahead => "the cluster is running without those writes",
            _ => "each data dir contains writes that are missing from the other",
        };
        let task = format!(
            "{why}. Save a snapshot, compare it with {} using `etcdsnap diff`, and write the missing keys again. Then run `{}`",
            old.display(),
            self.request.sibling("node start").switched("--accept-loss")
        );
        Outcome::Failed(Advice::new(State::Alarm, cause, Step::Person(task)))
    }
}
