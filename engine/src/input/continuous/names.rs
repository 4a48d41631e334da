//! The names of the folders and files. They say all that the writer needs to resume, and have no keys or values.

use std::path::{Path, PathBuf};

use super::MIN_CLOCK_JUMP;
use crate::{
    base::{ids::ClusterId, time::Time},
    input::{archive::Stored, replay::Line},
};

/// The version of the format.
pub const FORMAT: u64 = 1;

/// A stretch of one history without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalArchiverRun {
    pub path: PathBuf,
    pub number: u64,
    pub timeline_number: u64,
    pub cluster: ClusterId,
    /// Each block repeats this, so that one of another run is recognised.
    pub started: Time,
}

impl WalArchiverRun {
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
        let [_, number, history, cluster, started] = fields(path, "")?;
        Some(Self {
            path: path.to_owned(),
            number: number.strip_prefix("run")?.parse().ok()?,
            timeline_number: history.strip_prefix("history")?.parse().ok()?,
            cluster: cluster.parse().ok()?,
            started: time(started)?,
        })
    }

    /// The folder for the pieces that follow the entry `after`.
    pub fn folder_for_entries_after(&self, after: u64) -> PathBuf {
        self.path.join(format!("log-{after:012}"))
    }

    pub fn parse_folder(path: &Path) -> Option<u64> {
        path.file_name()?.to_str()?.strip_prefix("log-")?.parse().ok()
    }
}

/// Where a base comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BaseSnapshotOrigin {
    /// The member sent it.
    Sent,
    /// The archive gave it, and its HashKV is the member's.
    Replayed,
    /// The member sent it, because the archive gave another HashKV.
    SentAfterHashMismatch,
}

impl BaseSnapshotOrigin {
    fn word(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Replayed => "replayed",
            Self::SentAfterHashMismatch => "mismatch",
        }
    }
}

/// A compressed snapshot.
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
        let (time, made, age) =
            (millis(self.time), self.origin.word(), if self.is_encrypted { ".age" } else { "" });
        run.path.join(format!("base-{index:012}-{revision}-{time}-{made}-{crc:08x}.db.zst{age}"))
    }

    /// The path of the writer's note about this base.
    pub fn note_path(&self, run: &WalArchiverRun) -> PathBuf {
        run.path.join(format!("about-{:012}-{:08x}.json", self.index, self.crc))
    }

    pub fn parse(path: &Path) -> Option<Self> {
        let plain = fields(path, ".db.zst");
        let ["base", index, revision, written, made, crc] =
            plain.or_else(|| fields(path, ".db.zst.age"))?
        else {
            return None;
        };
        Some(Self {
            index: index.parse().ok()?,
            revision: revision.parse().ok()?,
            time: time(written)?,
            origin: [
                BaseSnapshotOrigin::Sent,
                BaseSnapshotOrigin::Replayed,
                BaseSnapshotOrigin::SentAfterHashMismatch,
            ]
            .into_iter()
            .find(|one| one.word() == made)?,
            crc: u32::from_str_radix(crc, 16).ok()?,
            is_encrypted: plain.is_none(),
        })
    }
}

/// A writer's note that the entries after `index` have the times of another clock: it has started, or its clock has stepped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockChangeNote {
    /// Orders the notes of a run.
    pub number: u64,
    pub index: u64,
    /// The last time by the old clock, and the first by the new one.
    pub from: Time,
    pub to: Time,
    /// Whether both are the same instant. Before a start, an unknown time has passed.
    pub is_measured: bool,
}

impl ClockChangeNote {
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
        let ["clock", index, number, from, to, kind @ ("step" | "start")] = fields(path, ".txt")?
        else {
            return None;
        };
        let (number, index) = (number.parse().ok()?, index.parse().ok()?);
        Some(Self { number, index, from: time(from)?, to: time(to)?, is_measured: kind == "step" })
    }
}

/// The entry that a note of either kind belongs to.
pub(super) fn noted_index(path: &Path) -> Option<u64> {
    match fields(path, ".json") {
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
    pub earliest_time_of_next_commit: Time,
    pub term: u64,
    /// Id of the last request, or 0 if it is unknown. A restored cluster repeats indexes and terms, but not these ids.
    pub request: u64,
    /// The release line of the member.
    pub line: Line,
}

impl ArchivedLogEnd {
    /// Orders ends by how much they know.
    pub fn reach(&self) -> (u64, Time) {
        (self.index, self.earliest_time_of_next_commit)
    }
}

/// A file of blocks, with the entries that follow `after`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivedLogFile {
    pub path: PathBuf,
    pub preceding_index: u64,
    pub end: ArchivedLogEnd,
    /// The length of the file when it was written.
    pub bytes: u64,
    pub has_expected_length: bool,
}

impl ArchivedLogFile {
    pub fn new(folder: &Path, after: u64, end: ArchivedLogEnd, bytes: u64) -> Self {
        let ArchivedLogEnd { index, earliest_time_of_next_commit: current, term, request, line } =
            end;
        let name = format!(
            "{after:012}-{index:012}-{}-{term}-{request:x}-{line}-{bytes}.piece",
            millis(current)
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
        let [after, index, current, term, request, line, bytes] = fields(&file.path, ".piece")?;
        let end = ArchivedLogEnd {
            index: index.parse().ok()?,
            earliest_time_of_next_commit: time(current)?,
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

fn time(millis: &str) -> Option<Time> {
    millis.parse().ok().map(Time::from_millis)
}

fn fields<'p, const N: usize>(path: &'p Path, suffix: &str) -> Option<[&'p str; N]> {
    Vec::from_iter(path.file_name()?.to_str()?.strip_suffix(suffix)?.split('-')).try_into().ok()
}
