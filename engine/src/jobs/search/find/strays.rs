//! The data in a data dir that is no part of its member's state, such as `snapshot.db` or `member.bak`.

use crate::{
    base::progress::Progress,
    error::Error,
    input::inventory::{Entry, EntryKind},
    jobs::Input,
};

/// What a server has left behind, or our commands have set aside, belongs to the `past`.
pub(in crate::jobs) fn of(
    input: &Input,
    past: bool,
    progress: &dyn Progress,
) -> Result<Vec<Entry>, Error> {
    let is_past = |entry: &Entry| {
        entry.is_left_by_server() || entry.kind == EntryKind::DirMovedAsideByEtcdsnap
    };
    let mut entries = input.list_extra_files_in_data_dir(progress)?;
    entries.retain(|entry| entry.may_hold_data() && (past || !is_past(entry)));
    Ok(entries)
}

/// Why `entry` is not read.
pub(in crate::jobs) fn reason(entry: &Entry) -> String {
    let unused = "this file is not used by etcd but may contain data: specify its path to include it in the search";
    entry.read_error().unwrap_or(unused).to_owned()
}
