//! The step if logs are missing: a server can keep its log outside its data dir.

use super::{
    context::Gathered,
    step::Step,
    task::Task,
    words::{listed, step},
};
use crate::{
    base::finding::Code, recovery::diagnose::Verdict,
    recovery::diagnose::cluster::comparison::facts::Facts,
};

/// The data dirs without a log.
pub(super) fn without_log<'g>(gathered: &Gathered<'g>) -> impl Iterator<Item = &'g Facts> {
    gathered.facts.iter().filter(|one| lacks_log(one))
}

/// Whether this is a data dir without a log. In an empty one nothing is missing: a server that never joined its cluster
/// leaves no log.
pub(super) fn lacks_log(one: &Facts) -> bool {
    one.has(Code::WalMissing) && !one.is_file && one.verdict() != Some(Verdict::Empty)
}

/// Returns the instruction to remove `--wal-dir` before starting on a recovered data dir, which contains its own WAL.
/// Returns `None` unless an input had a separate WAL dir, or lacks its WAL and so may have had one.
pub(super) fn unset_wal_dir(gathered: &Gathered<'_>) -> Option<&'static str> {
    let may_have_separate_wal = |one: &Facts| one.given_wal_dir.is_some() || lacks_log(one);
    let action = "remove --wal-dir from the unit or manifest, unless you put the recovered member/wal directory at that path";
    gathered.facts.iter().any(may_have_separate_wal).then_some(action)
}

/// Returns the step that repeats the diagnosis with a placeholder for the WAL directory of each data dir that lacks its
/// WAL, or `None` if none does. etcd may have kept the WAL elsewhere, and finding it can save acknowledged writes.
pub(super) fn find_logs(gathered: &Gathered<'_>) -> Option<Step> {
    let missing: Vec<String> =
        without_log(gathered).map(|one| one.path.display().to_string()).collect();
    let dirs: Vec<&Facts> = gathered.facts.iter().filter(|one| !one.is_file).collect();
    let wal_dir = |(number, one): (usize, &&Facts)| match &one.wal_dir {
        Some(wal_dir) if !lacks_log(one) => wal_dir.clone(),
        _ if dirs.len() == 1 => "/path/to/wal".into(),
        _ => format!("/path/to/wal-{number}").into(),
    };
    let wal_dirs = (1..).zip(&dirs).map(wal_dir).collect();
    let paths = gathered.facts.iter().map(|one| one.path.clone()).collect();
    let (logs, directories) = match missing.len() {
        0 => return None,
        1 => ("WAL", "that directory"),
        _ => ("WALs", "those directories"),
    };
    let why = format!(
        "find the {logs} of {}, because the latest writes may exist only there. If etcd's unit or manifest sets --wal-dir, \
         the WAL is outside the data dir. In that case, run this command with {directories}",
        listed(&missing)
    );
    Some(step(why, (gathered.command)(&Task::Doctor { paths, wal_dirs })))
}
