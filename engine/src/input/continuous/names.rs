//! The names of the folders and files. They say all that the writer needs to resume, and have no
//! keys or values.

use std::path::{Path, PathBuf};

use super::MIN_CLOCK_JUMP;
use crate::{
    base::{ids::ClusterId, time::Time},
    input::{archive::Stored, replay::Line},
};

/// The version of the format.
pub const FORMAT: u64 = 1;

/// A run: a stretch of one history without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalArchiverRun {
    pub path: PathBuf,
    pub number: u64,
    /// Rises when the cluster is restored. The name of the folder calls it `history`.
    pub timeline_number: u64,
    pub cluster: ClusterId,
    /// Each block repeats this, so that one of another run is recognised.
    pub started: Time,
}

impl WalArchiverRun {
    /// Describes a new run in the archive `dest`, without creating its folder. `started` is rounded
    /// to the milliseconds that the name can hold.
    pub fn new(
        dest: &Path,
        (number, history): (u64, u64),
        cluster: ClusterId,
        started: Time,
    ) -> Self {
        let name = format!(
            "etcdsnap{FORMAT}-run{number:04}-history{history}-{cluster}-{}",
            millis(started)
        );
        Self {
            path: dest.join(name),
            number,
            timeline_number: history,
            cluster,
            started: Time::from_millis(millis(started)),
        }
    }

    /// The version of the format, if `path` names a run of any version.
    pub fn format_of(path: &Path) -> Option<u64> {
        path.file_name()?.to_str()?.strip_prefix("etcdsnap")?.split_once("-run")?.0.parse().ok()
    }

    pub(super) fn parse(path: &Path) -> Option<Self> {
        let [_, number, history, cluster, started] = name_fields(path, "")?;
        Some(Self {
            path: path.to_owned(),
            number: number.strip_prefix("run")?.parse().ok()?,
            timeline_number: history.strip_prefix("history")?.parse().ok()?,
            cluster: cluster.parse().ok()?,
            started: parse_millis(started)?,
        })
    }

    /// The folder for the pieces that follow the entry `after`.
    pub fn folder_for_entries_after(&self, after: u64) -> PathBuf {
        self.path.join(format!("log-{after:012}"))
    }

    /// The entry that the pieces in the folder at `path` follow, or `None` if it is no such folder.
    pub fn parse_folder(path: &Path) -> Option<u64> {
        path.file_name()?.to_str()?.strip_prefix("log-")?.parse().ok()
    }
}

/// Where a base comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BaseSnapshotOrigin {
    /// The member sent it.
    Sent,
    /// It was replayed from the archive, and has the same HashKV as the member.
    Replayed,
    /// The member sent it, because replaying the archive gave another HashKV.
    SentAfterHashMismatch,
}

impl BaseSnapshotOrigin {
    /// The word in the name of the base.
    fn word(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Replayed => "replayed",
            Self::SentAfterHashMismatch => "mismatch",
        }
    }
}

/// A base: a compressed snapshot from which the entries of its run can be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BaseSnapshot {
    /// Raft index of its last entry.
    pub index: u64,
    pub revision: i64,
    /// All its entries were committed by this time.
    pub time: Time,
    pub origin: BaseSnapshotOrigin,
    /// CRC-32C of the file as it is stored.
    pub crc: u32,
    pub is_encrypted: bool,
}

impl BaseSnapshot {
    pub fn path(&self, run: &WalArchiverRun) -> PathBuf {
        let Self { index, revision, crc, .. } = self;
        let (time, origin_word, age) =
            (millis(self.time), self.origin.word(), if self.is_encrypted { ".age" } else { "" });
        run.path
            .join(format!("base-{index:012}-{revision}-{time}-{origin_word}-{crc:08x}.db.zst{age}"))
    }

    /// The path of the writer's note about this base.
    pub fn note_path(&self, run: &WalArchiverRun) -> PathBuf {
        run.path.join(format!("about-{:012}-{:08x}.json", self.index, self.crc))
    }

    pub fn parse(path: &Path) -> Option<Self> {
        let plain = name_fields(path, ".db.zst");
        let ["base", index, revision, committed_by, origin_word, crc] =
            plain.or_else(|| name_fields(path, ".db.zst.age"))?
        else {
            return None;
        };
        Some(Self {
            index: index.parse().ok()?,
            revision: revision.parse().ok()?,
            time: parse_millis(committed_by)?,
            origin: [
                BaseSnapshotOrigin::Sent,
                BaseSnapshotOrigin::Replayed,
                BaseSnapshotOrigin::SentAfterHashMismatch,
            ]
            .into_iter()
            .find(|origin| origin.word() == origin_word)?,
            crc: u32::from_str_radix(crc, 16).ok()?,
            is_encrypted: plain.is_none(),
        })
    }
}

/// A writer's note that the entries after `index` have the times of another clock, because the
/// writer has started or its clock has stepped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockChangeNote {
    /// Orders the notes of a run.
    pub number: u64,
    pub index: u64,
    /// The last time by the old clock, and the first by the new one.
    pub from: Time,
    pub to: Time,
    /// Whether `from` and `to` are the same instant. This is false for a start, before which an
    /// unknown time has passed.
    pub is_measured: bool,
}

impl ClockChangeNote {
    /// Whether the clock went backwards.
    pub fn is_back(&self) -> bool {
        self.from.since(self.to) > MIN_CLOCK_JUMP
    }

    pub fn path(&self, run: &WalArchiverRun) -> PathBuf {
        let Self { number, index, .. } = self;
        let (from, to) = (millis(self.from), millis(self.to));
        let kind = if self.is_measured { "step" } else { "start" };
        run.path.join(format!("clock-{index:012}-{number}-{from}-{to}-{kind}.txt"))
    }

    pub(super) fn parse(path: &Path) -> Option<Self> {
        let ["clock", index, number, from, to, kind @ ("step" | "start")] =
            name_fields(path, ".txt")?
        else {
            return None;
        };
        let (number, index) = (number.parse().ok()?, index.parse().ok()?);
        Some(Self {
            number,
            index,
            from: parse_millis(from)?,
            to: parse_millis(to)?,
            is_measured: kind == "step",
        })
    }
}

/// The entry that a note about a base or about the clock belongs to.
pub(super) fn noted_index(path: &Path) -> Option<u64> {
    match name_fields(path, ".json") {
        Some(["about", index, _]) => index.parse().ok(),
        _ => ClockChangeNote::parse(path).map(|step| step.index),
    }
}

/// Where the log of a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchivedLogEnd {
    /// Raft index of the last entry.
    pub index: u64,
    /// No later entry was committed before this time.
    pub next_commit_not_before: Time,
    pub term: u64,
    /// Id of the last request, or 0 if it is unknown. A restored cluster repeats indexes and terms,
    /// but not these ids.
    pub request: u64,
    /// The release line of the member.
    pub line: Line,
}

impl ArchivedLogEnd {
    /// A key that orders ends by how far they reach: by their last entry, and then by their time.
    pub fn reach(&self) -> (u64, Time) {
        (self.index, self.next_commit_not_before)
    }
}

/// A piece: a file of blocks, with the entries that follow `preceding_index`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivedLogFile {
    pub path: PathBuf,
    pub preceding_index: u64,
    pub end: ArchivedLogEnd,
    /// The length of the file when it was written.
    pub bytes: u64,
    /// Whether the file had that length when it was listed.
    pub has_expected_length: bool,
}

impl ArchivedLogFile {
    /// Describes a new piece in `folder`, without writing it.
    pub fn new(folder: &Path, after: u64, end: ArchivedLogEnd, bytes: u64) -> Self {
        let ArchivedLogEnd { index, next_commit_not_before: next_commit, term, request, line } =
            end;
        let name = format!(
            "{after:012}-{index:012}-{}-{term}-{request:x}-{line}-{bytes}.piece",
            millis(next_commit)
        );
        Self {
            path: folder.join(name),
            preceding_index: after,
            end,
            bytes,
            has_expected_length: true,
        }
    }

    pub(super) fn parse(file: &Stored) -> Option<Self> {
        let [after, index, next_commit, term, request, line, bytes] =
            name_fields(&file.path, ".piece")?;
        let end = ArchivedLogEnd {
            index: index.parse().ok()?,
            next_commit_not_before: parse_millis(next_commit)?,
            term: term.parse().ok()?,
            request: u64::from_str_radix(request, 16).ok()?,
            line: Line::of(&format!("{line}.0"))?,
        };
        let (after, bytes) =
            (after.parse().ok().filter(|after| *after <= end.index)?, bytes.parse().ok()?);
        Some(Self {
            path: file.path.clone(),
            preceding_index: after,
            end,
            bytes,
            has_expected_length: bytes == file.bytes,
        })
    }
}

/// Milliseconds since 1970, rounded down.
pub fn millis(time: Time) -> u64 {
    time.since(Time::from_seconds(0)).as_millis().try_into().unwrap_or(u64::MAX)
}

fn parse_millis(millis: &str) -> Option<Time> {
    millis.parse().ok().map(Time::from_millis)
}

/// Splits the file name before `suffix` at its dashes, if that gives exactly `N` fields.
fn name_fields<'p, const N: usize>(path: &'p Path, suffix: &str) -> Option<[&'p str; N]> {
    Vec::from_iter(path.file_name()?.to_str()?.strip_suffix(suffix)?.split('-')).try_into().ok()
}
