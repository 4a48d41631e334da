//! The names of entries. They appear in messages and never reach the file system.

use std::path::Path;

use crate::input::datadir::{Kind, MemberFile};

/// Appends the name of an entry to that of its archive, without `.`, `..`, control characters and
/// needless slashes.
pub(super) fn join_entry(outer: &str, entry: &[u8]) -> String {
    const MAX_NAME_BYTES: usize = 4096;
    let entry = String::from_utf8_lossy(entry.get(..MAX_NAME_BYTES).unwrap_or(entry));
    let entry = entry.replace(char::is_control, "?");
    let parts = outer.split('/').chain(entry.split('/'));
    parts.filter(|part| !matches!(*part, "" | "." | "..")).collect::<Vec<_>>().join("/")
}

/// Whether the entry `name` is `outer`, or lies in it.
pub(super) fn is_within(name: &str, outer: &str) -> bool {
    let rest = name.strip_prefix(outer);
    outer.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// An entry that has the name of a file in a continuous archive, or in a folder of
/// etcd-backup-restore.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SeriesFile<'n> {
    /// The folder of the series, or of the run if the caller means that.
    pub series: &'n str,
    /// The path in the folder of the series.
    pub file: &'n str,
}

impl<'n> SeriesFile<'n> {
    /// Splits the entry `name` into its series and its path in that series. Returns `None` if it
    /// belongs to none, or if it is `wanted` by its own name and so is read alone.
    pub fn of(name: &'n str, wanted: Option<&str>) -> Option<Self> {
        let is_wanted = |name: &str| wanted.is_some_and(|wanted| matches_wanted(name, wanted));
        let parts = Vec::from_iter(name.split('/'));
        // The length of the first `count` parts with their slashes, and the path that they form.
        let prefix_len =
            |count: usize| parts.iter().take(count).map(|part| part.len() + 1).sum::<usize>();
        let prefix = |count: usize| name.get(..prefix_len(count).saturating_sub(1));

        // The series is the folder above the run dir, or above the folders of etcd-backup-restore's
        // layout, unless the caller has named one of these.
        let (series_parts, skipped_parts) =
            match parts.split_last()?.1.iter().rposition(|part| is_run_dir(part)) {
                Some(run) => (run + usize::from(is_wanted(prefix(run + 1)?)), run),
                None => {
                    let snapshot_index = parts.iter().position(|part| is_chain_snapshot(part))?;
                    let is_layout_dir =
                        |part: &str| matches!(part, "v1" | "v2") || part.starts_with("Backup-");
                    let is_top = |count: &usize| {
                        !is_layout_dir(parts[count - 1]) || prefix(*count).is_some_and(is_wanted)
                    };
                    let top = (1..=snapshot_index).rfind(is_top).unwrap_or(0);
                    (top, top)
                }
            };
        let (series, file) = (prefix(series_parts)?, name.get(prefix_len(skipped_parts)..)?);
        (!is_wanted(name)).then_some(Self { series, file })
    }
}

fn is_number(text: &str) -> bool {
    text.parse::<u64>().is_ok()
}

/// Whether `name` looks like a run dir of a continuous archive. The modules above parse such names;
/// here it is enough to keep the files together.
fn is_run_dir(name: &str) -> bool {
    let format = name.strip_prefix("etcdsnap").and_then(|rest| rest.split_once("-run"));
    format.is_some_and(|(format, rest)| is_number(format) && !rest.contains('.'))
}

/// Whether `name` is that of a full or delta snapshot of etcd-backup-restore.
fn is_chain_snapshot(name: &str) -> bool {
    let fields = Vec::from_iter(name.split('.').next().unwrap_or_default().split('-'));
    matches!(fields[..], ["Full" | "Incr", first, last, time] if [first, last, time].into_iter().all(is_number))
}

/// The directory that people name for the member dir `member`, and its kind.
pub(super) fn data_dir(member: &str) -> (&str, Kind) {
    let (name, kind) = match member.strip_suffix("/member") {
        Some(data_dir) => (data_dir, Kind::DataDir),
        None => (member, Kind::MemberDir),
    };
    (if name.is_empty() { "." } else { name }, kind)
}

/// The data dir of the member dir `member`, or `member` itself if it is not called `member`. Unlike
/// [`data_dir`], this gives the empty name for the root of the archive.
pub(super) fn root_dir(member: &str) -> &str {
    if member == "member" { "" } else { member.trim_suffix("/member") }
}

/// Whether the segments of `wal_dir` can be the separate WAL dir of the db in `member`. Otherwise
/// one of them was set aside in the other's data dir. Both are named as by [`MemberFile::of`].
pub(super) fn may_be_wal_dir(wal_dir: &str, member: &str) -> bool {
    let is_inside =
        |inner: &str, outer: &str| root_dir(outer) != outer && is_within(inner, root_dir(outer));
    let has_wal_dir_name = wal_dir == root_dir(member)
        || wal_dir.rsplit('/').next().is_some_and(|it| it.contains("wal"));
    !is_inside(member, wal_dir) && (!is_inside(wal_dir, member) || has_wal_dir_name)
}

/// Whether the caller means the file or member dir `name` by `wanted`, which may be only the end of
/// its name.
pub(super) fn matches_wanted(name: &str, wanted: &str) -> bool {
    let wanted = join_entry("", wanted.as_bytes());
    let wanted = MemberFile::of(&wanted).map_or(&*wanted, |file| file.member);
    let ends_with_wanted = |name: &str| {
        name.strip_suffix(wanted).is_some_and(|before| before.is_empty() || before.ends_with('/'))
    };
    ends_with_wanted(name) || ends_with_wanted(data_dir(name).0)
}

/// The extensions of compressed, encrypted and archived files.
const PACKED_EXTENSIONS: [&str; 12] =
    ["age", "bz2", "gz", "lz4", "tar", "tbz2", "tgz", "txz", "xz", "z", "zip", "zst"];

/// Returns whether `path` has the extension of a compressed, encrypted or archived file, such as
/// `.gz`, `.tgz` or `.age`.
pub fn has_packed_extension(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    PACKED_EXTENSIONS.iter().any(|packed| extension.eq_ignore_ascii_case(packed))
}

/// The extension of `file` before those of packing and rotating, such as `log` for `cron.log.1.gz`.
pub(crate) fn inner_extension(file: &str) -> Option<&str> {
    let is_outer = |part: &&str| {
        PACKED_EXTENSIONS.contains(part) || part.bytes().all(|byte| byte.is_ascii_digit())
    };
    file.split_once('.')?.1.rsplit('.').find(|part| !is_outer(part))
}

/// Whether `file` has the extension of a backup, which may be packed or rotated.
pub(crate) fn has_backup_extension(file: &str) -> bool {
    matches!(inner_extension(&file.to_ascii_lowercase()), Some("db" | "snapshot"))
        && !file.starts_with('.')
}
