//! Reads an input and answers one question about its state.

use std::path::Path;

use serde::Serialize;

use super::{
    history_coverage::HistoryCoverage,
    input::{archive_error_at, explain_open_error},
    memory::{fail_if_memory_ran_out, require_enough_memory},
    salvage,
    state::StateRead,
};
use crate::{
    base::progress::Progress,
    error::{Cause, Error, ErrorKind},
    input::archive::{self, Archive},
    input::container::{Container, Facts},
    input::datadir::Kind,
    input::member::{
        Committed, Options, may_have_continuation, open_cached, open_cached_with, query_with_retry,
        retry_while_files_change,
    },
    jobs::Input,
    keyspace::{mvcc, snapshot::Depth},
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

impl<T> Answered<T> {
    /// Combines `answer` with the state of `input`, which was opened with `reading`.
    pub(crate) fn of(input: &Input, reading: &Options, answer: T) -> Self {
        Self { answer, committed: input.committed(), state: StateRead::of_query(input, reading) }
    }

    fn with_answer<U>(self, answer: U) -> Answered<U> {
        Answered { answer, committed: self.committed, state: self.state }
    }

    /// Creates an answer for which no db was opened at `path`.
    pub fn with_only_input_path(path: &Path, answer: T) -> Self {
        let state = StateRead::of_path(path.to_path_buf());
        Self { answer, committed: Committed::default(), state }
    }
}

#[cfg(feature = "kube")]
impl<T, F: IntoIterator<Item = crate::base::finding::Finding>> Answered<(T, F)> {
    /// Moves the findings that a query has returned beside its answer into the state, and fails
    /// like [`ask`] if they make it incomplete.
    pub(crate) fn move_findings_to_state(self, reading: &Options) -> Result<Answered<T>, Error> {
        let Self { answer: (answer, findings), committed, mut state } = self;
        state.add_findings(super::state::Topic::Data, findings);
        state.require_acceptable(reading)?;
        Ok(Answered { answer, committed, state })
    }
}

/// Opens `path` and answers `query` about it. Tries again if the files change meanwhile: a
/// running server commits only now and then, and its files do not change between two commits.
///
/// The checksum of a snapshot is checked while `query` runs. The path of a member's `snap/db` is
/// read with the WAL beside it.
///
/// # Errors
/// If the path cannot be opened, if the files changed during every attempt, or if `query` fails.
/// Also if the answer is not complete and [`Options::accept_loss`] is not set, and if
/// [`Options::moment`] is set and the opened input has later revisions, because `query` would read
/// those.
pub fn ask<T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: impl Fn(&Input) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    let mut answer = None;
    let answered = run_query(path, options, progress, &mut |input| {
        // Free the answer of an earlier attempt before the next one is built.
        drop(answer.take());
        answer = Some(query(input)?);
        Ok(())
    })?;

    Ok(answered.with_answer(answer.expect("the last question has succeeded")))
}

/// Does the work of [`ask`]. `query` stores its answer itself, so that this function is not
/// generic and is compiled only once.
fn run_query(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: &mut dyn FnMut(&Input) -> Result<(), Error>,
) -> Result<Answered<()>, Error> {
    let options = &options.with_adjacent_wal();
    let mut coverage = None;
    let query_with_coverage = &mut |input: &Input| {
        input.require_moment_followed(options)?;
        // Check before the query too, because some queries write files.
        fail_if_memory_ran_out()?;
        query(input)?;
        input.look_for_lost_revisions();
        coverage = HistoryCoverage::read_if_requested(input, options, progress)?;
        Ok(())
    };

    let mut answered = require_enough_memory(|| {
        if options.salvage {
            return run_salvaged_query(path, options, progress, query_with_coverage);
        }

        let open_input = || open_cached(path, options, progress).map(Input::from);
        let checked_query = |input: &Input| {
            input.check_checksum_during(options, progress, || query_with_coverage(input))
        };
        let (input, answer) = query_with_retry(open_input, checked_query)
            .map_err(|error| explain_open_error(path, error))?;
        finish_answer(&input, options, answer)
    })?;

    answered.state.coverage = coverage;
    Ok(answered)
}

/// Opens `path`, salvages it if it is damaged, and runs `query`. Starts again if the files change.
fn run_salvaged_query(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    query: &mut dyn FnMut(&Input) -> Result<(), Error>,
) -> Result<Answered<()>, Error> {
    let open = |options: &Options| salvage::open_or_salvage(path, options, progress);
    let mut attempt = || -> Result<_, Error> {
        let input = Input::from(open_cached_with(path, options, &open)?);
        let answer = query(&input);
        input.check()?;
        Ok((input, answer))
    };

    let (input, answer) = retry_while_files_change(|is_last_attempt| {
        let result = attempt();
        let have_files_changed = result.as_ref().is_err_and(Error::is_due_to_changed_files);
        if have_files_changed && !is_last_attempt { None } else { Some(result) }
    })?;

    let answer = answer.map_err(|error| blame_lost_records(&input, error));
    finish_answer(&input, options, answer)
}

/// Whether `error` may say that something requested, such as a namespace or a revision, does not
/// exist.
fn may_mean_not_found(error: &Error) -> bool {
    error.is_refusal() || matches!(error.cause(), Cause::KeySpace(mvcc::Error::Future { .. }))
}

/// Reports a wrong checksum as the cause of a "not found" error. A namespace or revision may only
/// seem to be missing, because its record has changed.
fn blame_checksum(input: &Input, error: Error) -> Error {
    match input.refuse_checksum_damage() {
        Err(damage) if may_mean_not_found(&error) => {
            damage.with_message_prefix(error.cause().to_string())
        }
        _ => error,
    }
}

/// Reports a "not found" error as incomplete data if the salvaged input has holes, because the
/// namespace or revision may be among the lost records.
fn blame_lost_records(input: &Input, error: Error) -> Error {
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

    let shallow_options = Options { depth: Depth::Small, ..options.with_adjacent_wal() };
    let open_input = || open_cached(path, &shallow_options, progress).map(Input::from);
    let checked_query = |input: &Input| {
        input.require_moment_followed(options)?;
        let answer = input.check_checksum_during(options, progress, || query(input));
        input.look_for_lost_revisions();
        answer
    };
    let (input, answer) = require_enough_memory(|| {
        query_with_retry(open_input, checked_query).map_err(|error| explain_open_error(path, error))
    })?;

    let may_be_damaged = match &answer {
        Ok(answer) => suggests_damage(answer),
        Err(error) => error.kind() == ErrorKind::Damage || input.wal_replay_failure().is_some(),
    };
    let can_rebuild_db_from_wal = input.is_replaceable();
    if may_be_damaged && can_rebuild_db_from_wal {
        drop(input);
        return ask(path, options, progress, query);
    }

    finish_answer(&input, options, answer)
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
    if needs_full_open(path, options) {
        return Ok(None);
    }

    let open_and_answer = || -> Result<_, archive::Error> {
        let Some(compressed_file) = Archive::open(path, &options.unpacking, progress)? else {
            return Ok(None);
        };
        let Some(container) = compressed_file.container()?.filter(Container::has_sound_ends) else {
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

/// Whether the compressed snapshot alone cannot give the answer, because of the options, or
/// because deltas or WAL chunks may follow it.
fn needs_full_open(path: &Path, options: &Options) -> bool {
    let has_time_warnings = !options.job.time_to_revision_warnings.is_empty();
    let ignores_moment = options.moment.is_some() && !options.job.follows_moment;
    if options.requires_wal() || options.salvage || has_time_warnings || ignores_moment {
        return true;
    }

    match &options.job.preselected_delta_chain {
        Some(delta_chain) => !delta_chain.deltas.is_empty(),
        None => may_have_continuation(path),
    }
}

/// Combines a successful `answer` with the state of `input`. An error gets its likely cause, the
/// path and a hint instead.
fn finish_answer<T>(
    input: &Input,
    options: &Options,
    answer: Result<T, Error>,
) -> Result<Answered<T>, Error> {
    let answer = answer
        .map_err(|error| blame_checksum(input, error))
        .map_err(|error| input.add_stop_server_hint(add_path_and_hint(input, error)))?;

    let answered = Answered::of(input, options, answer);
    input.require_acceptable(&answered.state, options)?;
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
