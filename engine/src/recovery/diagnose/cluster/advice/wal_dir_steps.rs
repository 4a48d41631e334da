//! The advice for data dirs without a WAL, which etcd may keep in another directory.

use super::{
    context::AdviceContext,
    step::{Step, step},
    task::Task,
};
use crate::{
    base::finding::{Code, joined_with_and},
    recovery::diagnose::{Verdict, cluster::comparison::facts::Facts},
};

/// Whether `input` is a data dir whose WAL is missing. An empty dir does not count, because a
/// server that never joined its cluster leaves no WAL.
pub(super) fn lacks_wal(input: &Facts) -> bool {
    input.has(Code::WalMissing) && input.is_data_dir() && input.verdict() != Some(Verdict::Empty)
}

/// Returns the instruction to remove `--wal-dir` before starting on a recovered data dir, which
/// contains its own WAL. Returns `None` unless an input had a separate WAL dir, or lacks its WAL
/// and so may have had one.
pub(super) fn unset_wal_dir_instruction(context: &AdviceContext<'_>) -> Option<&'static str> {
    let may_have_separate_wal = |input: &Facts| input.given_wal_dir.is_some() || lacks_wal(input);
    let action = "remove --wal-dir from the unit or manifest, unless you put the recovered \
        member/wal directory at that path";
    context.facts.iter().any(may_have_separate_wal).then_some(action)
}

/// Returns the step that repeats the diagnosis with a placeholder for the WAL directory of each
/// data dir that lacks its WAL, or `None` if none does. etcd may have kept the WAL elsewhere, and
/// finding it can save acknowledged writes.
pub(super) fn find_missing_wals_step(context: &AdviceContext<'_>) -> Option<Step> {
    let dirs_without_wal: Vec<String> = context
        .data_dirs()
        .filter(|dir| lacks_wal(dir))
        .map(|dir| dir.path.display().to_string())
        .collect();
    if dirs_without_wal.is_empty() {
        return None;
    }

    let is_single_data_dir = context.data_dirs().count() == 1;
    let mut wal_dirs = Vec::new();
    for (number, data_dir) in (1_usize..).zip(context.data_dirs()) {
        wal_dirs.push(match &data_dir.wal_dir {
            Some(wal_dir) if !lacks_wal(data_dir) => wal_dir.clone(),
            _ if is_single_data_dir => "/path/to/wal".into(),
            _ => format!("/path/to/wal-{number}").into(),
        });
    }
    let doctor = Task::Doctor { paths: context.input_paths(), wal_dirs };

    let is_singular = dirs_without_wal.len() == 1;
    let wals = if is_singular { "WAL" } else { "WALs" };
    let directories = if is_singular { "that directory" } else { "those directories" };
    let why = format!(
        "find the {wals} of {}, because the latest writes may exist only there. If etcd's unit or \
         manifest sets --wal-dir, the WAL is outside the data dir. In that case, run this command \
         with {directories}",
        joined_with_and(&dirs_without_wal)
    );
    Some(step(why, context.command_line(&doctor)))
}
