//! Says which moments (points in time) of a continuous archive can be restored, and verifies it.
//!
//! An archive consists of *runs* of the archiver. Each run has *bases*, which are snapshots, and
//! *pieces*, which are chunks of the WAL entries that follow them.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::Serialize;

use crate::{
    base::finding::{self, Code, Finding, Place, Severity, counted},
    base::{ids::ClusterId, progress::Progress, time::Time},
    error::{Error, ErrorKind},
    input::archive,
    input::continuous::{
        ArchivedLogFile, ArchiverClockJumps, BaseSnapshot, BaseSnapshotOrigin, FORMAT,
        WalArchiverRun, describe_misordered_runs, group_by_covering_file, list_archive_runs,
        list_archived_log_files, missing_entries_message,
    },
    input::member::{Options, ReplayGoal, ReplayStart},
    jobs::{
        Input,
        reading::{
            input::{archive_error_at, explain_open_error},
            json,
        },
        refuse_moment,
        writing::{scratch_for, verified},
    },
    keyspace::snapshot::Verification,
};

/// How often an archive that seems damaged is scanned again.
const MAX_RESCANS: usize = 3;
/// How often a folder is listed again because one of its WAL chunks has disappeared.
const MAX_RELISTINGS: usize = 5;

/// The contents of a continuous archive, and the points in time that it can restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase", tag = "kind", rename = "archive")]
#[non_exhaustive]
pub struct Moments {
    /// The path that was given.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// The version of the format.
    pub format: u64,
    /// Whether the newest base is encrypted.
    pub encrypted: bool,
    /// Number of base snapshots.
    pub bases: u64,
    /// Number of WAL chunks.
    pub pieces: u64,
    /// The length of all files.
    pub bytes: u64,
    /// What can be restored, the oldest first. Between two spans lies a gap.
    pub spans: Vec<Span>,
    /// The gaps, and the damaged and missing files.
    #[serde(serialize_with = "finding::by_cause")]
    pub findings: Vec<Finding>,
}

/// A period in which every point in time can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Span {
    /// The folder of its run, which is an input too.
    #[serde(serialize_with = "json::path")]
    pub run: PathBuf,
    /// The number of its timeline. A restore of the cluster begins the next one.
    pub history: u64,
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The oldest moment.
    pub from: Time,
    /// The span has every write before this time.
    pub to: Time,
    /// The revision at `from`.
    pub first_revision: i64,
    /// Raft index of the last entry at `from`.
    pub first_index: u64,
    /// Raft index of the last entry.
    pub last_index: u64,
}

impl std::fmt::Display for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { from, to, first_revision, first_index, last_index, history, .. } = self;
        write!(
            f,
            "{from} to {to} (timeline {history}, from revision {first_revision}, entries {first_index} to {last_index})"
        )
    }
}

impl Moments {
    /// Returns whether no file is known to be damaged or missing.
    pub fn is_sound(&self) -> bool {
        self.findings.iter().all(|finding| finding.severity != Severity::Damage)
    }
}

/// Describes the archive at `path` by the names and lengths of its files. This needs no key.
///
/// # Errors
/// If the archive cannot be listed, or has a later format.
pub fn moments(path: &Path, reading: &Options, progress: &dyn Progress) -> Result<Moments, Error> {
    refuse_moment(reading)?;
    let unpacking = &reading.unpacking;
    let series = match crate::input::member::is_continuous(path, unpacking) {
        true => unpacking.cached_series(path),
        false => match unpacking.unpack_series(path, reading.access, progress) {
            Err(error) if error.is_missing() => None,
            series => series.map_err(archive_error_at(path))?,
        },
    };
    let mut moments =
        Survey { reading, checks_content: false, progress }.scan_until_stable(path)?;
    let unpack_findings = series.iter().flat_map(|series| &series.unpack_findings);
    moments.findings.extend(unpack_findings.filter(|it| it.severity == Severity::Damage).cloned());
    Ok(moments)
}

/// Checks every file of the archive at `path`. With the decryption key, it also replays the entries
/// from base to base, and verifies each state.
pub(super) fn verify_continuous_archive(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Verification, Error> {
    let found = Survey { reading, checks_content: true, progress }.scan_until_stable(path)?;
    let mut verification = Verification::default();
    let is_sound = found.is_sound();
    let files = format!(
        "{} and {}",
        counted(found.bases, "base snapshot", "base snapshots"),
        counted(found.pieces, "WAL chunk", "WAL chunks")
    );
    verification.add("archive", format!("the checksums of {files}"), found.findings);
    found.spans.iter().for_each(|span| verification.add("moments", span.to_string(), Vec::new()));
    // A replay would only report the same damage again.
    if !is_sound {
        return Ok(verification);
    }

    // The count becomes `None` if a base cannot be decrypted.
    let (mut replayed_bases, mut findings) = (Some(0), Vec::new());
    let runs = list_archive_runs(path, &reading.unpacking).map_err(archive_error_at(path))?;
    let clocks = Arc::new(
        ArchiverClockJumps::read(&runs, true, &reading.unpacking)
            .map_err(archive_error_at(path))?,
    );
    for run in &runs {
        let starts = ReplayStart::list_for_run(run, reading)
            .map_err(|error| explain_open_error(path, error))?;
        for (position, start) in starts.iter().enumerate() {
            let problem = match check_replay(
                &ReplayStart { archiver_clock_jumps: Arc::clone(&clocks), ..start.clone() },
                starts.get(position + 1).map(|next| &next.base_snapshot),
                &mut findings,
                reading,
                progress,
            ) {
                Err(error) if matches!(error.archive(), Some(archive::Error::NoIdentity)) => {
                    replayed_bases = None;
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::Damage => Ok(Some(format!("{error:?}"))),
                problem => problem,
            };
            // The writer may have removed an old base meanwhile.
            if matches!(problem, Ok(None))
                || !matches!(
                    reading.unpacking.file_metadata(&start.base_snapshot.path(run)),
                    Ok(None)
                )
            {
                findings.extend(problem?.map(loss_finding));
                replayed_bases = replayed_bases.map(|count| count + 1);
            }
        }
    }

    let detail = match replayed_bases {
        Some(replayed_bases) => {
            format!(
                "the WAL entries after {}",
                counted(replayed_bases, "base snapshot", "base snapshots")
            )
        }
        None => "not replayed because no identity was specified for decryption".to_owned(),
    };
    verification.add("replay", detail, findings);
    Ok(verification)
}

/// Replays the entries from `start` up to the `next` base, or to their end, and verifies the
/// resulting state. Returns the problem if the entries are damaged, or do not lead to the revision
/// of `next`.
fn check_replay(
    start: &ReplayStart,
    next: Option<&BaseSnapshot>,
    warnings: &mut Vec<Finding>,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Option<String>, Error> {
    let goal = ReplayGoal { index: next.map(|next| next.index), point_in_time: None };
    let (opened, reached) = start
        .replay(goal, reading, progress)
        .map_err(|error| explain_open_error(&start.archiver_run.path, error))?;
    warnings.extend(reached.backwards_clock_warning.clone().map(clock_warning));
    let state = Input::from(opened);
    verified(&state, &state.image(), scratch_for(&state).as_ref(), progress)?;

    let mismatched_base = next.filter(|next| {
        next.revision != reached.revision
            && next.origin != BaseSnapshotOrigin::SentAfterHashMismatch
    });
    let describe_mismatch = |next: &BaseSnapshot| {
        format!(
            "replaying the WAL entries before {} produces revision {}, which does not match that base snapshot",
            next.path(&start.archiver_run).display(),
            reached.revision
        )
    };
    Ok(mismatched_base
        .map(describe_mismatch)
        .filter(|_| reached.damage.is_none())
        .or(reached.damage))
}

fn loss_finding(message: String) -> Finding {
    Finding::damage(Code::ArchiveLost, Place::File, message)
}

fn clock_warning(message: String) -> Finding {
    Finding::warning(Code::ArchiveClock, Place::File, message)
}

/// Finds the spans of an archive, and its damaged and missing files.
struct Survey<'s> {
    reading: &'s Options,
    /// Whether to check the content of each file.
    checks_content: bool,
    progress: &'s dyn Progress,
}

impl Survey<'_> {
    /// Scans the archive at `path` until it is sound, or two scans have the same findings. A
    /// listing can miss files while the archiver writes, but real damage stays the same.
    fn scan_until_stable(&self, path: &Path) -> Result<Moments, Error> {
        let mut found = self.scan(path)?;
        for _ in 0..MAX_RESCANS {
            if found.is_sound()
                || std::mem::replace(&mut found, self.scan(path)?).findings == found.findings
            {
                break;
            }
        }
        Ok(found)
    }

    /// Scans all runs once, and reports clock jumps, the gaps between spans, and a newest run
    /// without an intact base.
    fn scan(&self, path: &Path) -> Result<Moments, Error> {
        let mut found = Moments { path: path.to_owned(), format: FORMAT, ..Moments::default() };
        let runs =
            list_archive_runs(path, &self.reading.unpacking).map_err(archive_error_at(path))?;
        runs.iter().try_for_each(|run| {
            self.scan_run(run, &mut found).map_err(archive_error_at(&run.path))
        })?;
        let clocks = ArchiverClockJumps::read(&runs, true, &self.reading.unpacking)
            .map_err(archive_error_at(path))?;
        found.findings.extend(
            clocks
                .describe_clock_jumps(None)
                .chain(describe_misordered_runs(&runs))
                .map(clock_warning),
        );

        for (earlier, next) in found.spans.iter().zip(found.spans.iter().skip(1)) {
            let why = match () {
                () if earlier.history != next.history => "the cluster was restored or replaced",
                () if earlier.run != next.run => {
                    "the member's WAL no longer contained the entries for that period when archiving resumed"
                }
                () => "a WAL chunk is lost",
            };
            let message = format!("a gap from {} to {}: {why}", earlier.to, next.from);
            found.findings.push(Finding::warning(Code::ArchiveGap, Place::File, message));
        }

        if found.spans.last().is_none_or(|span| runs.last().is_some_and(|run| run.path != span.run))
        {
            let newest = runs.last().map_or(path, |run| &run.path).display();
            found.findings.push(loss_finding(format!("{newest} has no intact base snapshot (if the archiver has just started, the first snapshot is still in progress)")));
        }
        Ok(found)
    }

    /// Adds the files, spans and findings of `run` to `found`. Each intact base starts a new span,
    /// unless the previous span already reaches it.
    fn scan_run(&self, run: &WalArchiverRun, found: &mut Moments) -> Result<(), archive::Error> {
        let unpacking = &self.reading.unpacking;
        let contents = run.contents(unpacking)?;
        let mut pieces = Vec::new();
        for after in &contents.wal_dir_starts {
            pieces.extend(self.list_pieces(&run.folder_for_entries_after(*after))?);
        }
        found.pieces += pieces.len() as u64;
        found.bytes = pieces
            .iter()
            .fold(found.bytes + contents.bytes, |sum, (piece, _)| sum.saturating_add(piece.bytes));
        let (sound, damaged): (Vec<_>, Vec<_>) =
            pieces.into_iter().partition(|(_, is_sound)| *is_sound);
        found
            .findings
            .extend(damaged.iter().map(|(piece, _)| loss_finding(piece.damage_message())));
        let sound = group_by_covering_file(sound.into_iter().map(|(piece, _)| piece).collect());

        // The WAL entries should reach each index at which a base, a folder or a chunk begins.
        let expected_indexes = contents
            .base_snapshots
            .iter()
            .map(|base| base.index)
            .chain(contents.wal_dir_starts.iter().copied());
        let expected_indexes = Vec::from_iter(
            expected_indexes.chain(sound.iter().map(|(piece, _)| piece.preceding_index)),
        );
        for (position, base) in contents.base_snapshots.iter().enumerate() {
            (found.bases, found.encrypted) = (found.bases + 1, base.is_encrypted);
            match if self.checks_content {
                base.is_sound(run, unpacking, self.progress)
            } else {
                Ok(true)
            } {
                Ok(true) => {}
                Err(error) if !error.is_gone() => return Err(error),
                _ => {
                    found
                        .findings
                        .push(loss_finding(format!("{} is damaged", base.path(run).display())));
                    continue;
                }
            }
            if let (BaseSnapshotOrigin::SentAfterHashMismatch, Some(before)) =
                (base.origin, contents.base_snapshots.get(position.wrapping_sub(1)))
            {
                let message = format!(
                    "the data from {} to {} may be wrong: replaying the WAL chunks produced keys that do not match the member's keys",
                    before.time, base.time
                );
                found.findings.push(Finding::damage(Code::ArchiveMismatch, Place::File, message));
            }
            if found
                .spans
                .last()
                .is_some_and(|span| span.run == run.path && base.index <= span.last_index)
            {
                continue;
            }

            let span = span_from_base(run, base, sound.iter().map(|(piece, _)| piece));
            let is_reported = damaged.iter().any(|(piece, _)| {
                (piece.preceding_index..piece.end.index).contains(&span.last_index)
            });
            let next = expected_indexes
                .iter()
                .filter(|index| **index > span.last_index && !is_reported)
                .min();
            found.findings.extend(
                next.map(|next| loss_finding(missing_entries_message(run, span.last_index, *next))),
            );
            found.spans.push(span);
        }
        Ok(())
    }

    /// Returns the WAL chunks in `folder`, and whether each is sound. If the archiver merges one
    /// into a larger chunk meanwhile, the folder is listed again.
    fn list_pieces(&self, folder: &Path) -> Result<Vec<(ArchivedLogFile, bool)>, archive::Error> {
        let (unpacking, mut checked) = (&self.reading.unpacking, std::collections::HashMap::new());
        let mut listings = 0..MAX_RELISTINGS;
        'listing: loop {
            let mut pieces = Vec::new();
            for piece in list_archived_log_files(folder, unpacking)? {
                self.progress.go_on()?;
                let is_sound = match checked.get(&piece.path) {
                    _ if !self.checks_content => piece.has_expected_length,
                    Some(is_sound) => *is_sound,
                    None => match piece.read_if_intact(unpacking) {
                        Err(error) if error.is_gone() && listings.next().is_some() => {
                            continue 'listing;
                        }
                        Err(error) if error.is_gone() => continue,
                        read => *checked.entry(piece.path.clone()).or_insert(read?.is_some()),
                    },
                };
                pieces.push((piece, is_sound));
            }
            return Ok(pieces);
        }
    }
}

/// Returns the span that starts at `base`, and extends as far as `pieces` continue it without a
/// gap.
fn span_from_base<'p>(
    run: &WalArchiverRun,
    base: &BaseSnapshot,
    pieces: impl Iterator<Item = &'p ArchivedLogFile>,
) -> Span {
    let (last_index, to) = pieces.fold((base.index, base.time), |reached, piece| {
        if piece.preceding_index <= reached.0 { reached.max(piece.end.reach()) } else { reached }
    });
    Span {
        run: run.path.clone(),
        history: run.timeline_number,
        cluster_id: run.cluster,
        from: base.time,
        to: to.max(base.time),
        first_revision: base.revision,
        first_index: base.index,
        last_index,
    }
}
