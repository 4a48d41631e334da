//! The shell commands that put new data at the old path, and that undo this.
//!
//! A user may interrupt, repeat or skip any command. So each tests the disk first: once the old data has its new name, nothing
//! is moved aside again, and before that, nothing is moved in and etcd is not started. `ls` makes the tests that must hold,
//! because it names what is missing.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{Node, Site, with_suffix};
use crate::{
    base::shell::quote,
    base::staging::{is_mount_point, parent},
    recovery::restore::raft::SEGMENT,
};

const DB: &str = "member/snap/db";

/// Whether a rename of `directory` would fail, or would leave its disk behind.
pub(super) fn is_fixed(directory: &Path) -> bool {
    directory.is_symlink() || is_mount_point(directory)
}

/// The mount in which `path` is, or would be created.
fn mount_of(path: &Path) -> Option<PathBuf> {
    let existing = path.ancestors().find_map(|above| above.canonicalize().ok())?;
    existing.ancestors().find(|above| is_mount_point(above)).map(Path::to_owned)
}

/// A directory that gets new contents.
struct Swap {
    place: PathBuf,
    /// Where the restore writes the new contents.
    new: PathBuf,
    /// The start of the names that are one rename away from `place`.
    near: PathBuf,
    /// Whether `place` is a WAL dir that must stay, so that its segments move.
    by_segments: bool,
    /// A word for the files that show that `place` has data.
    proof: String,
}

impl Swap {
    fn of_data(old: &Path, new: &Path) -> Self {
        // Other files in the data dir, such as certificates, must stay where they are.
        let mut entries = fs::read_dir(old).into_iter().flatten().flatten();
        let has_more = entries.any(|entry| entry.file_name() != "member");
        let member = old.join("member");
        let (place, new, near) = if is_fixed(old) {
            (member.clone(), new.join("member"), member)
        } else if has_more || new.starts_with(old) || is_fixed(new) {
            (member, new.join("member"), with_suffix(old, ".member"))
        } else {
            (old.to_owned(), new.to_owned(), old.to_owned())
        };
        Self { place, new, near, by_segments: false, proof: quote(old.join(DB)) }
    }

    fn of_wal(old: &Path, new: &Path) -> Self {
        let by_segments = is_fixed(old) || new.starts_with(old);
        Self {
            place: old.to_owned(),
            new: new.to_owned(),
            near: if by_segments { old.join("wal") } else { old.to_owned() },
            by_segments,
            proof: format!("{}/*.wal", quote(old)),
        }
    }

    fn named(&self, what: &str, site: &Site<'_>) -> String {
        quote(with_suffix(&self.near, &format!(".{what}-{}", site.stamp)))
    }

    /// Whether the new contents may be on another file system, where an interrupted `mv` would leave half of them.
    fn needs_copy(&self, site: &Site<'_>) -> bool {
        let beside = parent(&self.near);
        match site.is_node {
            true => mount_of(&self.new) != mount_of(beside),
            false => !self.new.starts_with(beside),
        }
    }

    /// Gives the contents the name `to`, which appears last.
    fn move_out(&self, to: &str) -> String {
        let place = quote(&self.place);
        match self.by_segments {
            true => format!(
                "mkdir -p {to}.part && {} && mv -T {to}.part {to}",
                segments(&place, &format!("{to}.part"))
            ),
            false => format!("mkdir -p {place} && mv -T {place} {to}"),
        }
    }

    /// Takes the contents from the name `from`, which disappears last.
    fn move_in(&self, from: &str) -> String {
        let place = quote(&self.place);
        match self.by_segments {
            true => format!("{{ {} && mv -T {from} {from}.empty; }}", segments(from, &place)),
            false => format!("mv -T {from} {place}"),
        }
    }
}

fn segments(from: &str, to: &str) -> String {
    format!("find {from}/ -maxdepth 1 -name '*.wal' -exec mv -t {to} {{}} +")
}

/// The commands for one node.
#[derive(Default)]
pub(super) struct Swaps {
    pub forward: Vec<String>,
    /// Succeeds if all new data is in place.
    pub is_new: String,
    pub back: Vec<String>,
    /// Succeeds if all old data is in place.
    pub is_old: String,
}

impl Swaps {
    /// `is_held` is a command that succeeds if etcd cannot start.
    pub fn of(node: &Node, site: &Site<'_>, is_held: &str) -> Self {
        let data = Swap::of_data(&node.old_data_dir, &node.data_dir);
        let wal = node.old_wal_dir.as_deref().zip(node.wal_dir.as_deref());
        let moves_along = |old: &Path, new: &Path| {
            old.strip_prefix(&data.place).is_ok_and(|rest| data.new.join(rest) == new)
        };
        let wal = wal.filter(|(old, new)| !moves_along(old, new));
        let db = data.proof.clone();
        let mut all = vec![data];
        all.extend(wal.map(|(old, new)| Swap::of_wal(old, new)));
        let proofs = all.iter().map(|swap| swap.proof.as_str()).collect::<Vec<_>>().join(" ");
        all.retain(|swap| swap.place != swap.new);

        let new_wal = node.wal_dir.clone().unwrap_or_else(|| node.data_dir.join("member/wal"));
        let new = [node.data_dir.join(DB), new_wal.join(SEGMENT.to_string())].map(quote).join(" ");
        // A server holds the lock of its db until it has ended.
        let is_stopped = format!("{is_held} && {{ test ! -e {db} || flock -w 5 {db} true; }}");
        let mut may_begin = format!("ls {new} >/dev/null && {is_stopped}");
        let mut swaps = Self::default();
        let mut asides = String::new();
        for swap in &all {
            let (aside, undone) = (swap.named("old", site), swap.named("undone", site));
            let mut from = quote(&swap.new);
            if swap.needs_copy(site) {
                let copy = swap.named("new", site);
                may_begin += &format!(" && mkdir -p {copy} && cp -aT {from} {copy}");
                from = copy;
            }
            let (move_out, move_in, proof) =
                (swap.move_out(&aside), swap.move_in(&from), &swap.proof);
            swaps.forward.push(format!("test -e {aside} || {{ {may_begin} && {move_out}; }}"));
            may_begin = format!("ls {aside} >/dev/null");
            swaps
                .forward
                .push(format!("{may_begin} && {{ ls {proof} >/dev/null 2>&1 || {move_in}; }}"));
            may_begin = format!("ls {aside} {proof} >/dev/null");
            let (move_out, move_in) = (swap.move_out(&undone), swap.move_in(&aside));
            let back = [
                format!(
                    "test ! -e {aside} || test -e {undone} || {{ {is_stopped} && {move_out}; }}"
                ),
                format!("test ! -e {aside} || {{ ls {undone} >/dev/null && {move_in}; }}"),
            ];
            swaps.back.splice(0..0, back);
            swaps.is_old += &format!("test ! -e {aside} && ");
            if swap.by_segments {
                swaps.is_old += &format!("test ! -e {aside}.part && ");
            }
            asides += &format!("{aside} ");
        }
        swaps.is_new = format!("ls {asides}{proofs} >/dev/null");
        swaps.is_old += &format!("ls {proofs} >/dev/null");
        swaps
    }
}
