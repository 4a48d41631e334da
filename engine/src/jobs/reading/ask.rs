//! Reads an input and answers one question about its state.

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer, ser::SerializeMap as _};

use super::{
    history_coverage::HistoryCoverage,
    input::{of_archive, refused},
    memory::{fail_after_shortage, require_enough_memory},
    salvage,
    wal_findings::wal_findings,
};
use crate::{
    base::{
        finding::{Finding, Severity},
        progress::Progress,
    },
    error::{Cause, Error, ErrorKind, Hint},
    input::archive::{self, Archive},
    input::container::{Container, Facts},
    input::datadir::Kind,
    input::member::{
        Committed, Lacking, Losses, Options, Rebuilt, may_be_continued, open_shared,
        open_shared_by, still, until_still,
    },
    input::replay::{self, Base},
    jobs::Input,
    keyspace::{mvcc, snapshot::Depth},
    recovery::diagnose::cut_wal_warning,
};

/// An answer about the state of an input, and how much of that state is known to be committed.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Answered<T> {
    /// The answer.
    #[serde(flatten)]
    pub answer: T,
    /// How much of the state is known to be committed.
    #[serde(flatten)]
    pub committed: Committed,
    /// Which state was read. JSON has its findings as `inputFindings`, if there are any.
    #[serde(flatten, serialize_with = "StateRead::serialize_findings")]
    pub state: StateRead,
}

/// Describes which state of an input was read.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StateRead {
    /// The path that was given.
    pub path: PathBuf,
    /// Whether a server had the files open.
    pub running: bool,
    /// Result of applying the WAL; `None` if no WAL was applied.
    pub report: Option<replay::Report>,
    /// Set if the db file could not be used, and the state comes from other files.
    pub rebuilt: Option<Rebuilt>,
    /// Set if the input is damaged, and [`Options::salvage`] has let the job read what is left of it.
    pub losses: Option<Losses>,
    /// Which entries and revisions the answer covers. Set if the job was asked for past changes or
    /// for a salvage, unless the input is a continuous archive.
    pub coverage: Option<HistoryCoverage>,
    /// Entries that the state lacks because the WAL is damaged before its end.
    pub lacking: Option<Lacking>,
    /// Whether the sizes of the WAL's files show that its end may be missing, as in an incomplete copy.
    pub may_be_cut: bool,
    /// If the state comes from a log that a restore created, without the restored data: the number of later requests that
    /// delete keys or have conditions, which may have changed nothing.
    pub without_restored: Option<u64>,
    /// Whether the caller asked for a member's db without its WAL.
    pub db_alone: bool,
    /// Damage in the compressed file that held the state.
    pub archive_damage: Vec<Finding>,
    /// Which entry of an archive was read, what was undone, and which deltas were applied or lost.
    pub remarks: Vec<Finding>,
    pub(crate) applied: Option<u64>,
    pub(crate) doubts: Vec<Finding>,
    pub(crate) wal_findings: Vec<Finding>,
    pub(crate) is_archived: bool,
    /// Which Kubernetes objects were read. Only the jobs about such objects fill it in.
    #[cfg(feature = "kube")]
    pub kube: super::coverage::Coverage,
}

impl StateRead {
    /// Describes the state that `input` was opened with.
    pub fn of(input: &Input) -> Self {
        if let Some(whole) = input.copied_from() {
            return Self { remarks: input.remarks().to_vec(), ..Self::of(&Input(whole.clone())) };
        }
        Self {
            #[cfg(feature = "kube")]
            kube: super::coverage::Coverage::default(),
            path: input.located().path.clone(),
            running: input.is_running(),
            report: input.report().cloned(),
            rebuilt: input.rebuilt(),
            losses: input.losses().cloned(),
            coverage: None,
            lacking: input.lacking(),
            may_be_cut: cut_wal_warning(input).is_some(),
            without_restored: without_restored(input),
            db_alone: input.located().member.is_some() && input.files().is_none(),
            archive_damage: input
                .unpacked()
                .map(|one| one.checked.findings.clone())
                .unwrap_or_default(),
            remarks: input.remarks().to_vec(),
            applied: input.entries_applied(),
            doubts: input.doubts.clone(),
            wal_findings: wal_findings(input),
            is_archived: input.is_continuous_archive(),
        }
    }

    /// Whether the state comes from a continuous archive, which may lie in a tar or zip archive.
    pub fn is_continuous(&self) -> bool {
        self.is_archived
    }

    /// Why the state may not be the one that the caller wants: WAL entries that are or may be
    /// lost, parts that were not applied, and a moment that is uncertain or was not reached.
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = self.findings_beside_wal();
        for finding in &self.wal_findings {
            // A salvage describes the same damage in its remarks.
            if findings.iter().all(|known| known.code != finding.code) {
                findings.push(finding.clone());
            }
        }
        findings
    }

    pub(crate) fn findings_beside_wal(&self) -> Vec<Finding> {
        let all = self.archive_damage.iter().chain(&self.remarks).chain(&self.doubts);
        all.filter(|it| it.severity != Severity::Note).cloned().collect()
    }

    pub(crate) fn serialize_findings<S: Serializer>(
        &self,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let mut json = serializer.serialize_map(None)?;
        let findings = self.findings();
        if !findings.is_empty() {
            json.serialize_entry("inputFindings", &findings)?;
        }
        if let Some(rebuilt) = &self.rebuilt {
            json.serialize_entry("rebuilt", rebuilt)?;
        }
        if let Some(losses) = &self.losses {
            // A list, because a comparison has two inputs.
            json.serialize_entry("losses", std::slice::from_ref(losses))?;
        }
        if let Some(coverage) = &self.coverage {
            json.serialize_entry("coverage", std::slice::from_ref(coverage))?;
        }
        json.end()
    }

    /// Returns how many entries of the WAL were applied, or `None` if no WAL was applied.
    pub fn entries_applied(&self) -> Option<u64> {
        self.report.as_ref().map(|report| report.applied).or(self.applied)
    }
}

fn without_restored(input: &Input) -> Option<u64> {
    input.report().filter(|report| report.base == Base::Empty)?;
    let restored = input.wal()?.restored?;
    Some(input.raft_files()?.as_log().dependent_after(restored))
}

impl<T> Answered<T> {
    /// Combines `answer` with the state of `input`.
    pub fn of(input: &Input, answer: T) -> Self {
        Self { answer, committed: input.committed(), state: StateRead::of(input) }
    }

    /// Creates an answer about an input at `path` that could not be read.
    pub fn unread(path: &Path, answer: T) -> Self {
        let state = StateRead { path: path.to_path_buf(), ..StateRead::default() };
        Self { answer, committed: Committed::default(), state }
    }
}

#[cfg(feature = "kube")]
impl<T, F: IntoIterator<Item = Finding>> Answered<(T, F)> {
    /// Moves what a question has found out about its input to the remarks.
    pub(crate) fn remarked(self) -> Answered<T> {
        let Self { answer: (answer, remark), committed, mut state } = self;
        state.remarks.extend(remark);
        Answered { answer, committed, state }
    }
}

/// Opens `path` and answers `question` about it. Tries again if the files change meanwhile: a running server commits
/// only now and then, and its files do not change between two commits.
///
/// # Errors
/// If the path cannot be opened, if the files changed during every attempt, or if `question` fails.
pub fn ask<T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    question: impl Fn(&Input) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    let mut answer = None;
    let answered = ask_without_answer(path, options, progress, &mut |input| {
        // Free the answer of an earlier attempt first.
        answer = None;
        answer = Some(question(input)?);
        Ok(())
    })?;
    let Answered { answer: (), committed, state } = answered;
    Ok(Answered { answer: answer.expect("the last question has succeeded"), committed, state })
}

/// The work of [`ask`], which is compiled only once. `question` stores its answer itself.
fn ask_without_answer(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    question: &mut dyn FnMut(&Input) -> Result<(), Error>,
) -> Result<Answered<()>, Error> {
    let mut coverage = None;
    let question = &mut |input: &Input| {
        // Some questions write files.
        fail_after_shortage()?;
        question(input)?;
        coverage = HistoryCoverage::read(input, options, progress)?;
        Ok(())
    };

    let mut answered = require_enough_memory(|| {
        if options.salvage {
            return ask_salvaged(path, options, progress, question);
        }
        let answered = still(|| open_shared(path, options, progress).map(Input), question);
        let (input, answer) = answered.map_err(|error| refused(path, error))?;
        finish(&input, options, answer)
    })?;
    answered.state.coverage = coverage;
    Ok(answered)
}

/// Like [`ask_without_answer`], but reads what is left of a damaged input.
fn ask_salvaged(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    question: &mut dyn FnMut(&Input) -> Result<(), Error>,
) -> Result<Answered<()>, Error> {
    let (input, answer) = until_still(|is_last| {
        let opened =
            open_shared_by(path, options, &|options| salvage::open(path, options, progress));
        let answered = opened.map(Input).and_then(|input| {
            let answer = question(&input);
            input.settle().map(|()| (input, answer))
        });
        (is_last || !answered.as_ref().is_err_and(Error::has_moved)).then_some(answered)
    })?;
    let answer = answer.map_err(|error| match error.cause() {
        // The missing namespace or revision may be among the lost records.
        Cause::Option(_) | Cause::KeySpace(mvcc::Error::Future { .. }) if input.has_holes() => {
            let incomplete = Error::new(Cause::Incomplete(error.to_string()));
            let hint = error.next().filter(|hint| matches!(hint, Hint::Past | Hint::PastVersions));
            hint.into_iter().fold(incomplete, Error::hint)
        }
        _ => error,
    });
    finish(&input, options, answer)
}

/// Like [`ask`], for a question that reads only a few records: it uses the db before all records are verified. If
/// `question` meets damage or its answer is `doubtful`, and the WAL can replace the db, verifies all records and asks
/// again.
///
/// # Errors
/// As [`ask`].
pub fn ask_about_few<T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    question: impl Fn(&Input) -> Result<T, Error>,
    doubtful: impl Fn(&T) -> bool,
) -> Result<Answered<T>, Error> {
    if options.salvage {
        return ask(path, options, progress, question);
    }
    let few = Options { depth: Depth::Small, ..options.clone() };
    let (input, answer) = require_enough_memory(|| {
        let answered = still(|| open_shared(path, &few, progress).map(Input), &question);
        answered.map_err(|error| refused(path, error))
    })?;
    let doubtful = match &answer {
        Ok(answer) => doubtful(answer),
        Err(error) => error.kind() == ErrorKind::Damage || input.not_replayed().is_some(),
    };
    if doubtful && input.is_replaceable() {
        drop(input);
        return ask(path, options, progress, question);
    }
    finish(&input, options, answer)
}

/// Answers `question` about a compressed snapshot without unpacking it. Returns `None` if the caller must use [`ask`]
/// instead: the input is anything else, its manifest or seek table is damaged, or `question` returns `None`.
///
/// # Errors
/// If the file cannot be read or decrypted, or changes meanwhile.
pub(crate) fn ask_container<T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    question: impl FnOnce(&Container, &Facts, Kind) -> std::io::Result<Option<T>>,
) -> Result<Option<Answered<T>>, Error> {
    if options.asks_for_log()
        || options.salvage
        || !options.doubts.is_empty()
        || (options.chain.is_none() && may_be_continued(path))
        || options.chain.as_ref().is_some_and(|chain| !chain.deltas.is_empty())
    {
        return Ok(None);
    }
    let ask = || -> Result<_, archive::Error> {
        let Some(archive) = Archive::open(path, &options.unpacking, progress)? else {
            return Ok(None);
        };
        let container = archive.container()?.filter(Container::has_sound_ends);
        let opened = container.as_ref().and_then(|one| Some((one, &one.manifest()?.facts)));
        let Some((container, facts)) = opened else { return Ok(None) };
        let answer = question(container, facts, archive.kind())?;
        archive.check()?;
        let committed =
            Committed { entries_uncommitted: 0, revision_committed: Some(facts.revision) };
        Ok(answer.map(|answer| Answered { committed, ..Answered::unread(path, answer) }))
    };
    match ask() {
        // It may be a folder.
        Err(error) if error.is_missing() => Ok(None),
        asked => asked.map_err(of_archive(path)),
    }
}

fn finish<T>(
    input: &Input,
    options: &Options,
    answer: Result<T, Error>,
) -> Result<Answered<T>, Error> {
    match answer {
        Ok(answer) => {
            let mut answered = Answered::of(input, answer);
            // An input that stays open has the doubts of an earlier question.
            answered.state.doubts.clone_from(&options.doubts);
            Ok(answered)
        }
        Err(error) => Err(input.beside_server(named(input, error))),
    }
}

/// Adds the path and a hint to an error about pages or the key space, unless the error already has details of its own.
pub(crate) fn named(input: &Input, error: Error) -> Error {
    if !error.is_bare() || !matches!(error.cause(), Cause::KeySpace(_) | Cause::Bolt(_)) {
        return error;
    }
    match error.into_cause() {
        Cause::KeySpace(error) => input.name(error),
        Cause::Bolt(error) => input.explain(error),
        cause => cause.into(),
    }
}

/// Checks a requested revision, where 0 is the latest.
///
/// # Errors
/// If it is negative.
pub(crate) fn not_negative(revision: i64) -> Result<i64, Error> {
    if revision < 0 {
        let message = format!("invalid revision {revision}: must not be negative");
        return Err(Cause::Option(message.into()).into());
    }
    Ok(revision)
}
