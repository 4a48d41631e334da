//! Reads an input and answers one question about its state.

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer, ser::SerializeMap as _};

use super::{
    history_coverage::HistoryCoverage,
    input::{archive_error_at, explain_open_error},
    memory::{fail_if_memory_ran_out, require_enough_memory},
    salvage,
    wal_findings::wal_findings,
};
use crate::{
    base::{
        finding::{Finding, Severity},
        progress::Progress,
    },
    error::{Cause, Error, ErrorKind},
    input::archive::{self, Archive},
    input::container::{Container, Facts},
    input::datadir::{Kind, dir_with_wal_of},
    input::member::{
        Committed, Lacking, Losses, Options, Rebuilt, get_cached_or_open_with,
        may_have_deltas_or_wal_chunks, open_cached, query_with_retry_if_files_change,
        retry_while_files_change,
    },
    input::replay::{self, Base},
    jobs::Input,
    keyspace::{mvcc, snapshot::Depth},
    recovery::diagnose::truncated_wal_warning,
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
    /// The path that was given. For a member's db that was read with its WAL, the data dir.
    pub path: PathBuf,
    /// Whether a server had the files open.
    pub running: bool,
    /// Result of applying the WAL; `None` if no WAL was applied.
    pub report: Option<replay::Report>,
    /// Set if the db file could not be used, and the state comes from other files.
    pub rebuilt: Option<Rebuilt>,
    /// Set if the input is damaged, and [`Options::salvage`] has let the job read what is left of
    /// it.
    pub losses: Option<Losses>,
    /// Which entries and revisions the answer covers. Set if the job was asked for past changes or
    /// for a salvage, unless the input is a continuous archive.
    pub coverage: Option<HistoryCoverage>,
    /// Entries that the state lacks because the WAL is damaged before its end.
    pub lacking: Option<Lacking>,
    /// Whether the sizes of the WAL's files show that its end may be missing, as in an incomplete
    /// copy.
    pub may_be_cut: bool,
    /// If the state comes from a log that a restore created, without the restored data: the number
    /// of later requests that delete keys or have conditions, which may have changed nothing.
    pub without_restored: Option<u64>,
    /// Whether a member's db was read without its WAL.
    pub db_alone: bool,
    /// Damage in the compressed file that held the state.
    pub archive_damage: Vec<Finding>,
    /// Which entry of an archive was read, what was undone, which deltas were applied or lost, and
    /// whether the checksum of a snapshot is wrong.
    pub remarks: Vec<Finding>,
    pub(crate) applied_entry_count: Option<u64>,
    pub(crate) time_warnings: Vec<Finding>,
    pub(crate) wal_findings: Vec<Finding>,
    pub(crate) is_continuous: bool,
    /// Which Kubernetes objects were read. Only the jobs about such objects fill it in.
    #[cfg(feature = "kube")]
    pub kube: super::coverage::Coverage,
}

impl StateRead {
    /// Describes the state that `input` was opened with.
    pub fn of(input: &Input) -> Self {
        if let Some(original) = input.original_with_later_revisions() {
            // Only the original knows the files that were read.
            return Self {
                remarks: remarks_and_checksum_damage(input),
                ..Self::of(&Input(original.clone()))
            };
        }

        Self {
            #[cfg(feature = "kube")]
            kube: super::coverage::Coverage::default(),
            path: input.located().path.clone(),
            running: input.is_running(),
            report: input.wal_replay().cloned(),
            rebuilt: input.rebuilt(),
            losses: input.losses().cloned(),
            coverage: None,
            lacking: input.wal_damage(),
            may_be_cut: truncated_wal_warning(input).is_some(),
            without_restored: count_deletes_and_conditional_txns_since_restore(input),
            db_alone: input.member_files().is_none()
                && (input.is_from_member_dir() || dir_with_wal_of(&input.located().path).is_some()),
            archive_damage: input
                .unpacked()
                .map(|unpacked| unpacked.checked.findings.clone())
                .unwrap_or_default(),
            remarks: remarks_and_checksum_damage(input),
            applied_entry_count: input.applied_entry_count(),
            time_warnings: input.time_to_revision_warnings.clone(),
            wal_findings: wal_findings(input),
            is_continuous: input.is_continuous_archive(),
        }
    }

    /// Whether the state comes from a continuous archive, which may lie in a tar or zip archive.
    pub fn is_continuous(&self) -> bool {
        self.is_continuous
    }

    /// Why the state may not be the one that the caller wants: WAL entries that are or may be
    /// lost, parts that were not applied, and a moment that is uncertain or was not reached.
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = self.non_wal_findings();
        for finding in &self.wal_findings {
            // A salvage describes the same damage in its remarks.
            let is_duplicate = findings.iter().any(|listed| listed.code == finding.code);
            if !is_duplicate {
                findings.push(finding.clone());
            }
        }
        findings
    }

    pub(crate) fn non_wal_findings(&self) -> Vec<Finding> {
        let findings = self.archive_damage.iter().chain(&self.remarks).chain(&self.time_warnings);
        findings.filter(|finding| finding.severity != Severity::Note).cloned().collect()
    }

    pub(crate) fn serialize_findings<S: Serializer>(
        &self,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let unknown_length = None;
        let mut json = serializer.serialize_map(unknown_length)?;

        let findings = self.findings();
        if !findings.is_empty() {
            json.serialize_entry("inputFindings", &findings)?;
        }
        if let Some(db_rebuild) = &self.rebuilt {
            json.serialize_entry("rebuilt", db_rebuild)?;
        }
        if let Some(losses) = &self.losses {
            // A list, because a comparison has two inputs.
            let losses_per_input = std::slice::from_ref(losses);
            json.serialize_entry("losses", losses_per_input)?;
        }
        if let Some(coverage) = &self.coverage {
            let searched_history_per_input = std::slice::from_ref(coverage);
            json.serialize_entry("coverage", searched_history_per_input)?;
        }

        json.end()
    }

    /// Returns how many entries of the WAL were applied, or `None` if no WAL was applied.
    pub fn entries_applied(&self) -> Option<u64> {
        self.report.as_ref().map(|report| report.applied).or(self.applied_entry_count)
    }
}

fn remarks_and_checksum_damage(input: &Input) -> Vec<Finding> {
    input.remarks().iter().chain(input.known_checksum_damage()).cloned().collect()
}

/// Returns `None` unless the state lacks the restored keys, on which such requests may depend.
fn count_deletes_and_conditional_txns_since_restore(input: &Input) -> Option<u64> {
    let is_from_wal_alone = input.wal_replay()?.base == Base::Empty;
    if !is_from_wal_alone {
        return None;
    }

    let raft_index_of_restore = input.wal()?.restored?;
    let wal = input.raft_files()?.as_log();
    Some(wal.dependent_after(raft_index_of_restore))
}

impl<T> Answered<T> {
    /// Combines `answer` with the state of `input`.
    pub fn of(input: &Input, answer: T) -> Self {
        Self { answer, committed: input.committed(), state: StateRead::of(input) }
    }

    fn with_answer<U>(self, answer: U) -> Answered<U> {
        Answered { answer, committed: self.committed, state: self.state }
    }

    /// Creates an answer for which no db was opened at `path`.
    pub fn with_only_input_path(path: &Path, answer: T) -> Self {
        let state = StateRead { path: path.to_path_buf(), ..StateRead::default() };
        Self { answer, committed: Committed::default(), state }
    }
}

#[cfg(feature = "kube")]
impl<T, F: IntoIterator<Item = Finding>> Answered<(T, F)> {
    /// Moves what a question has found out about its input to the remarks.
    pub(crate) fn move_findings_to_remarks(self) -> Answered<T> {
        let Self { answer: (answer, findings), committed, mut state } = self;
        state.remarks.extend(findings);
        Answered { answer, committed, state }
    }
}

/// Opens `path` and answers `query` about it. Tries again if the files change meanwhile: a
/// running server commits only now and then, and its files do not change between two commits.
///
/// The checksum of a snapshot is checked while `query` runs, and a mismatch is a finding of the
/// answer's state. The path of a member's `snap/db` is read with the WAL beside it.
///
/// # Errors
/// If the path cannot be opened, if the files changed during every attempt, or if `query` fails.
pub fn ask<T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: impl Fn(&Input) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    let mut answer = None;
    let answered = run_query_retrying_if_files_change(path, options, progress, &mut |input| {
        let answer_of_earlier_attempt = answer.take();
        drop(answer_of_earlier_attempt);
        answer = Some(query(input)?);
        Ok(())
    })?;

    Ok(answered.with_answer(answer.expect("the last question has succeeded")))
}

/// The work of [`ask`], which is compiled only once. `query` stores its answer itself.
fn run_query_retrying_if_files_change(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: &mut dyn FnMut(&Input) -> Result<(), Error>,
) -> Result<Answered<()>, Error> {
    let options = &options.with_adjacent_wal();
    let mut searched_revisions_and_gaps = None;
    let query_with_coverage = &mut |input: &Input| {
        // Some questions write files.
        fail_if_memory_ran_out()?;
        query(input)?;
        searched_revisions_and_gaps = HistoryCoverage::read_if_requested(input, options, progress)?;
        Ok(())
    };

    let mut answered = require_enough_memory(|| {
        if options.salvage {
            return salvage_and_run_query(path, options, progress, query_with_coverage);
        }

        let open_input = || open_cached(path, options, progress).map(Input);
        let checked_query = |input: &Input| {
            input.check_checksum_during(options, progress, || query_with_coverage(input))
        };
        let (input, answer) = query_with_retry_if_files_change(open_input, checked_query)
            .map_err(|error| explain_open_error(path, error))?;
        add_input_description(&input, options, answer)
    })?;

    answered.state.coverage = searched_revisions_and_gaps;
    Ok(answered)
}

fn salvage_and_run_query(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: &mut dyn FnMut(&Input) -> Result<(), Error>,
) -> Result<Answered<()>, Error> {
    let open = |options: &Options| salvage::open_or_salvage(path, options, progress);
    let mut attempt = || -> Result<_, Error> {
        let input = Input(get_cached_or_open_with(path, options, &open)?);
        let answer = query(&input);
        input.check()?;
        Ok((input, answer))
    };

    let (input, answer) = retry_while_files_change(|is_last_attempt| {
        let result = attempt();
        let have_files_changed = result.as_ref().is_err_and(Error::is_due_to_changed_files);
        if have_files_changed && !is_last_attempt { None } else { Some(result) }
    })?;

    let answer = answer.map_err(|error| attribute_error_to_lost_records(&input, error));
    add_input_description(&input, options, answer)
}

fn may_mean_not_found(error: &Error) -> bool {
    error.is_refusal() || matches!(error.cause(), Cause::KeySpace(mvcc::Error::Future { .. }))
}

/// A namespace or revision may only seem to be missing, because its record has changed.
fn attribute_error_to_checksum(input: &Input, error: Error) -> Error {
    match input.refuse_checksum_damage() {
        Err(damage) if may_mean_not_found(&error) => {
            damage.with_message_prefix(error.cause().to_string())
        }
        _ => error,
    }
}

/// A missing namespace or revision may be among the lost records.
fn attribute_error_to_lost_records(input: &Input, error: Error) -> Error {
    if !may_mean_not_found(&error) || !input.has_holes() {
        return error;
    }

    let incomplete = Error::new(Cause::Incomplete(error.to_string()));
    let original_hint = error.next();
    match original_hint {
        Some(hint) if hint.suggests_searching_wal() => incomplete.hint(hint),
        _ => incomplete,
    }
}

/// Like [`ask`], for a query that reads only a few records: it uses the db before all records
/// are verified. If `query` meets damage or its answer `suggests_damage`, and the WAL can replace
/// the db, verifies all records and asks again.
///
/// # Errors
/// As [`ask`].
pub fn ask_about_few<T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: impl Fn(&Input) -> Result<T, Error>,
    suggests_damage: impl Fn(&T) -> bool,
) -> Result<Answered<T>, Error> {
    if options.salvage {
        return ask(path, options, progress, query);
    }

    let without_verifying_all_records =
        Options { depth: Depth::Small, ..options.with_adjacent_wal() };
    let open_input = || open_cached(path, &without_verifying_all_records, progress).map(Input);
    let checked_query =
        |input: &Input| input.check_checksum_during(options, progress, || query(input));
    let (input, answer) = require_enough_memory(|| {
        query_with_retry_if_files_change(open_input, checked_query)
            .map_err(|error| explain_open_error(path, error))
    })?;

    let may_be_damaged = match &answer {
        Ok(answer) => suggests_damage(answer),
        Err(error) => error.kind() == ErrorKind::Damage || input.wal_replay_failure().is_some(),
    };
    let can_rebuild_db_from_wal = input.is_replaceable();
    let should_retry_with_full_verification = may_be_damaged && can_rebuild_db_from_wal;
    if should_retry_with_full_verification {
        drop(input);
        return ask(path, options, progress, query);
    }

    add_input_description(&input, options, answer)
}

/// Answers `query` about a compressed snapshot without unpacking it. Returns `None` if the
/// caller must use [`ask`] instead: the input is anything else, its manifest or seek table is
/// damaged, or `query` returns `None`.
///
/// # Errors
/// If the file cannot be read or decrypted, or changes meanwhile.
pub(crate) fn ask_without_decompressing<T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: impl FnOnce(&Container, &Facts, Kind) -> std::io::Result<Option<T>>,
) -> Result<Option<Answered<T>>, Error> {
    if needs_more_than_compressed_snapshot(path, options) {
        return Ok(None);
    }

    let open_and_answer = || -> Result<_, archive::Error> {
        let Some(compressed_file) = Archive::open(path, &options.unpacking, progress)? else {
            return Ok(None);
        };
        let has_intact_manifest_and_seek_table = Container::has_sound_ends;
        let Some(container) =
            compressed_file.container()?.filter(has_intact_manifest_and_seek_table)
        else {
            return Ok(None);
        };
        let Some(manifest) = container.manifest() else { return Ok(None) };

        let answer = query(&container, &manifest.facts, compressed_file.kind())?;
        // The answer is void if the file has changed meanwhile.
        compressed_file.check()?;

        let committed =
            Committed { entries_uncommitted: 0, revision_committed: Some(manifest.facts.revision) };
        Ok(answer
            .map(|answer| Answered { committed, ..Answered::with_only_input_path(path, answer) }))
    };

    match open_and_answer() {
        // No file has this path, but a directory may.
        Err(error) if error.is_missing() => Ok(None),
        result => result.map_err(archive_error_at(path)),
    }
}

fn needs_more_than_compressed_snapshot(path: &Path, options: &Options) -> bool {
    let must_warn_about_requested_time = !options.job.time_to_revision_warnings.is_empty();
    if options.requires_wal() || options.salvage || must_warn_about_requested_time {
        return true;
    }

    match &options.job.preselected_delta_chain {
        Some(delta_chain) => !delta_chain.deltas.is_empty(),
        None => may_have_deltas_or_wal_chunks(path),
    }
}

fn add_input_description<T>(
    input: &Input,
    options: &Options,
    answer: Result<T, Error>,
) -> Result<Answered<T>, Error> {
    let answer = answer
        .map_err(|error| attribute_error_to_checksum(input, error))
        .map_err(|error| input.add_stop_server_hint(add_path_and_hint(input, error)))?;

    let mut answered = Answered::of(input, answer);
    // An input that stays open still has the warnings of an earlier query.
    answered.state.time_warnings.clone_from(&options.job.time_to_revision_warnings);
    Ok(answered)
}

/// Adds the path and a hint to an error about pages or the key space, unless the error already has
/// details of its own.
pub(crate) fn add_path_and_hint(input: &Input, error: Error) -> Error {
    let has_context = !error.is_bare();
    let is_db_error = matches!(error.cause(), Cause::KeySpace(_) | Cause::Bolt(_));
    if has_context || !is_db_error {
        return error;
    }

    match error.into_cause() {
        Cause::KeySpace(error) => input.add_context_to_mvcc_error(error),
        Cause::Bolt(error) => input.add_context_to_bolt_error(error),
        cause => cause.into(),
    }
}

/// Checks a requested revision, where 0 is the latest.
///
/// # Errors
/// If it is negative.
pub(crate) fn require_non_negative_revision(revision: i64) -> Result<i64, Error> {
    if revision < 0 {
        let message = format!("invalid revision {revision}: must not be negative");
        return Err(Error::refusal(message));
    }
    Ok(revision)
}
