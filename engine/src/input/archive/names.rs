//! The names of entries. They appear in messages and never reach the file system.

use crate::{formats::wal::SegmentName, input::datadir::Kind};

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

/// An entry that has the name of a member's file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MemberFile<'n> {
    /// The member dir, or the directory of a log that lies elsewhere.
    pub member: &'n str,
    /// The path in a member dir.
    pub file: String,
}

impl<'n> MemberFile<'n> {
    pub const DB: &'static str = "snap/db";

    pub fn of(name: &'n str) -> Option<Self> {
        let split = |name: &'n str| name.rsplit_once('/').unwrap_or(("", name));
        let (folder, file) = split(name);
        let is_of_snap = file == "db" || file.ends_with(".snap") || file.ends_with(".snap.db");
        let (member, within) = match split(folder) {
            (member, "snap") if is_of_snap => (member, "snap"),
            _ if SegmentName::parse(file).is_none() => return None,
            (member, "wal") => (member, "wal"),
            _ => (folder, "wal"),
        };
        Some(Self { member, file: format!("{within}/{file}") })
    }
}

/// The directory that people name for the member dir `member`, and its kind.
pub(super) fn data_dir(member: &str) -> (&str, Kind) {
    let (name, kind) = match member.strip_suffix("/member") {
        Some(data_dir) => (data_dir, Kind::DataDir),
        None => (member, Kind::MemberDir),
    };
    (if name.is_empty() { "." } else { name }, kind)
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
