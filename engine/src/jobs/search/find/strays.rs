//! Lists *strays*: files and directories in a data dir that may hold data but are not part of its
//! member's state, such as `snapshot.db` or `member.bak`.

use crate::{
    base::progress::Progress,
    error::Error,
    input::inventory::{Entry, EntryKind},
    jobs::Input,
};

/// Lists the strays of `input`. Those that a server has left behind, or that our commands have
/// moved aside, hold past data and are only included with `include_past`.
pub(in crate::jobs) fn list(
    input: &Input,
    include_past: bool,
    progress: &dyn Progress,
) -> Result<Vec<Entry>, Error> {
    let is_past = |entry: &Entry| {
        entry.is_left_by_server() || entry.kind == EntryKind::DirMovedAsideByEtcdsnap
    };
    let mut entries = input.extra_files(progress)?;
    entries.retain(|entry| entry.may_hold_data() && (include_past || !is_past(entry)));
    Ok(entries)
}

/// Returns why `entry` is not searched.
pub(in crate::jobs) fn skip_reason(entry: &Entry) -> String {
    let unused = "this file is not used by etcd but may contain data: specify its path to include it in the search";
    entry.read_error().unwrap_or(unused).to_owned()
}
