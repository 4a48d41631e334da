//! The names of entries. They appear in messages and never reach the file system.

use std::path::Path;

use crate::input::datadir::{Kind, MemberFile};

/// Appends the name of an entry to that of its archive, without `.`, `..`, control characters and needless slashes.
pub(super) fn joined(outer: &str, entry: &[u8]) -> String {
    const LONGEST: usize = 4096;
    let entry = String::from_utf8_lossy(entry.get(..LONGEST).unwrap_or(entry));
    let entry = entry.replace(char::is_control, "?");
    let parts = outer.split('/').chain(entry.split('/'));
    parts.filter(|part| !matches!(*part, "" | "." | "..")).collect::<Vec<_>>().join("/")
}

/// Whether the entry `name` is `outer`, or lies in it.
pub(super) fn is_within(name: &str, outer: &str) -> bool {
    let rest = name.strip_prefix(outer);
    outer.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// An entry that has the name of a file in a continuous archive, or in a folder of etcd-backup-restore.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SeriesFile<'n> {
    /// The folder of the series, or of the run if the caller means that.
    pub series: &'n str,
    /// The path in the folder of the series.
    pub file: &'n str,
}

impl<'n> SeriesFile<'n> {
    /// A file that is `wanted` by its own name is read alone.
    pub fn of(name: &'n str, wanted: Option<&str>) -> Option<Self> {
        let is_wanted = |name: &str| wanted.is_some_and(|wanted| is_meant(name, wanted));
        let parts = Vec::from_iter(name.split('/'));
        let length =
            |count: usize| parts.iter().take(count).map(|part| part.len() + 1).sum::<usize>();
        let outer = |count: usize| name.get(..length(count).saturating_sub(1));
        let (named, skipped) = match parts.split_last()?.1.iter().rposition(|part| is_run(part)) {
            Some(run) => (run + usize::from(is_wanted(outer(run + 1)?)), run),
            None => {
                let link = parts.iter().position(|part| is_link(part))?;
                let is_layout =
                    |part: &str| matches!(part, "v1" | "v2") || part.starts_with("Backup-");
                let is_top = |count: &usize| {
                    !is_layout(parts[count - 1]) || outer(*count).is_some_and(is_wanted)
                };
                let top = (1..=link).rfind(is_top).unwrap_or(0);
                (top, top)
            }
        };
        Some(Self { series: outer(named)?, file: name.get(length(skipped)..)? })
            .filter(|_| !is_wanted(name))
    }
}

fn is_number(text: &str) -> bool {
    text.parse::<u64>().is_ok()
}

/// The modules above read these names. Here it is enough to keep the files together.
fn is_run(name: &str) -> bool {
    let format = name.strip_prefix("etcdsnap").and_then(|rest| rest.split_once("-run"));
    format.is_some_and(|(format, rest)| is_number(format) && !rest.contains('.'))
}

fn is_link(name: &str) -> bool {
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

/// The data dir of the member dir `member`, or that itself if it has another name.
pub(super) fn top(member: &str) -> &str {
    if member == "member" { "" } else { member.strip_suffix("/member").unwrap_or(member) }
}

/// Whether the segments of `log` can be the separate WAL dir of the db in `member`. Otherwise one of them was set aside in the
/// other's data dir. Both are named as by [`MemberFile::of`].
pub(super) fn may_be_wal_dir(log: &str, member: &str) -> bool {
    let is_inside = |inner: &str, outer: &str| top(outer) != outer && is_within(inner, top(outer));
    let has_its_name =
        log == top(member) || log.rsplit('/').next().is_some_and(|it| it.contains("wal"));
    !is_inside(member, log) && (!is_inside(log, member) || has_its_name)
}

/// Whether the caller means the file or member dir `name` by `wanted`, which may be only the end of its name.
pub(super) fn is_meant(name: &str, wanted: &str) -> bool {
    let wanted = joined("", wanted.as_bytes());
    let wanted = MemberFile::of(&wanted).map_or(&*wanted, |file| file.member);
    let ends = |name: &str| {
        name.strip_suffix(wanted).is_some_and(|before| before.is_empty() || before.ends_with('/'))
    };
    ends(name) || ends(data_dir(name).0)
}

/// The extensions of compressed, encrypted and archived files.
const PACKED: [&str; 12] =
    ["age", "bz2", "gz", "lz4", "tar", "tbz2", "tgz", "txz", "xz", "z", "zip", "zst"];

/// Whether the name of `path` promises a compressed, encrypted or archived file, such as `.gz`, `.tgz` or `.age`.
pub fn has_packed_extension(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    PACKED.iter().any(|packed| extension.eq_ignore_ascii_case(packed))
}

/// The extension of `file` before those of packing and rotating, such as `log` for `cron.log.1.gz`.
pub(crate) fn inner_extension(file: &str) -> Option<&str> {
    let is_outer =
        |part: &&str| PACKED.contains(part) || part.bytes().all(|byte| byte.is_ascii_digit());
    file.split_once('.')?.1.rsplit('.').find(|part| !is_outer(part))
}

/// Whether `file` has the extension of a backup, which may be packed or rotated.
pub(crate) fn has_backup_extension(file: &str) -> bool {
    matches!(inner_extension(&file.to_ascii_lowercase()), Some("db" | "snapshot"))
        && !file.starts_with('.')
}
