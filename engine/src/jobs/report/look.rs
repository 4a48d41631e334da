//! Opens the inputs, diagnoses them, and passes the facts about each to the caller.

use std::path::{Path, PathBuf};

use super::{
    answer::{Part, Report, Summary},
    facts::{EncryptionKeys, Facts, gather},
};
use crate::{
    base::{os::SystemFault, progress::Progress},
    error::Error,
    input::member::{Options, retry_while_files_change},
    jobs::require_enough_memory,
    jobs::{
        Input, Words, reading::ask::add_path_and_hint, recovery::several_inputs::Examiner,
        refuse_moment, what_happened::what_happened_given,
    },
    recovery::diagnose::{ServerStart, cluster::Examined},
};

/// Reads every input and calls `show` with its index and its facts. The answer contains the values
/// that `show` returns.
///
/// If files change during the read, it starts again and may call `show` again for the same input.
/// Given several inputs, the answer describes those that can be read, and says why the others
/// cannot.
///
/// `encryption_config` is the file with an API server's keys. With it, the facts include encrypted
/// Kubernetes objects.
///
/// # Errors
/// If no input can be read, the disk fails while the history is read, the encryption configuration
/// is invalid, or the work was interrupted.
pub fn report<T>(
    paths: &[PathBuf],
    reading: &Options,
    encryption_config: Option<&Path>,
    progress: &dyn Progress,
    words: &dyn Words,
    show: impl Fn(usize, &Input, &Facts<'_>) -> T,
) -> Result<Report<T>, Error> {
    refuse_moment(reading)?;
    require_enough_memory(|| {
        collect_report(paths, reading, encryption_config, progress, words, show)
    })
}

/// Diagnoses the inputs together, then summarizes each one. All of that is repeated if files
/// change. Among several inputs, one that cannot be read becomes a part with the reason.
fn collect_report<T>(
    paths: &[PathBuf],
    reading: &Options,
    encryption_config: Option<&Path>,
    progress: &dyn Progress,
    words: &dyn Words,
    show: impl Fn(usize, &Input, &Facts<'_>) -> T,
) -> Result<Report<T>, Error> {
    let keys = EncryptionKeys::read(encryption_config)?;
    let readings = vec![reading.clone(); paths.len()];
    let mut examiner = Examiner::new(paths, &readings, progress, words);
    let summarize = |index, input, start| {
        summarize_input(index, (input, start), reading, &keys, progress, words, &show)
    };

    let (answer, attempts) = retry_while_files_change(|is_last| {
        let round = examiner.examine().map(|mut examined| {
            let answer = examiner.answer(&examined);
            // The comparison has added what it found about each input.
            for (input, member) in examined.iter_mut().zip(answer.iter().flat_map(|it| &it.members))
            {
                input
                    .facts
                    .diagnosis
                    .iter_mut()
                    .for_each(|it| it.findings.clone_from(&member.findings));
            }
            let start = |index: usize| answer.as_ref().ok()?.members.get(index)?.start.clone();
            let inputs = examined.into_iter().enumerate();
            let attempts =
                Vec::from_iter(inputs.map(|(index, input)| summarize(index, input, start(index))));
            (answer, attempts)
        });
        let inputs = round.iter().flat_map(|(_, attempts)| attempts);
        examiner
            .check_inputs_unchanged(is_last, inputs.map(|attempt| attempt.input.as_deref()))
            .then_some(round)
    })?;
    examiner.report_refused();

    let mut parts = Vec::new();
    for (SummaryAttempt { read, .. }, path) in attempts.into_iter().zip(paths) {
        let read = match read {
            Ok(read) => read,
            Err(error) if paths.len() > 1 && !progress.interrupted() => {
                words.refused(path, &error);
                Err(words.sentence(&error))
            }
            Err(error) => return Err(error),
        };
        parts.push(Part { path: path.clone(), read });
    }

    let answer = answer?;
    let readable = parts.iter().filter(|part| part.read.is_ok()).map(|part| part.path.clone());
    let events = what_happened_given(&answer, &Vec::from_iter(readable), reading, progress);
    progress.go_on()?;
    let events = match events {
        // The verdict would call the input intact, although its disk has just failed.
        Err(error) if SystemFault::of(&error) == Some(SystemFault::DiskError) => return Err(error),
        events => events.map_err(|error| words.sentence(&error)),
    };
    Ok(Report { answer, parts, events })
}

/// The summary of an input. It can be trusted only if the input's files did not change.
struct SummaryAttempt<T> {
    input: Option<Input>,
    /// The inner error says why the input was not diagnosed. The outer one is a failure to collect
    /// its facts.
    read: Result<Result<Summary<T>, String>, Error>,
}

/// Collects the facts about an examined input and passes them to `show`. The result keeps the input
/// open, so that the caller can check whether its files have changed.
fn summarize_input<T>(
    index: usize,
    (examined, start): (Examined, Option<ServerStart>),
    reading: &Options,
    keys: &EncryptionKeys,
    progress: &dyn Progress,
    words: &dyn Words,
    show: impl Fn(usize, &Input, &Facts<'_>) -> T,
) -> SummaryAttempt<T> {
    let (opened, diagnosis) = match (examined.opened, examined.facts.diagnosis) {
        (Some(opened), Ok(diagnosis)) => (opened, diagnosis),
        (_, diagnosis) => {
            return SummaryAttempt {
                input: None,
                read: Ok(Err(diagnosis.err().unwrap_or_default())),
            };
        }
    };

    let input = Input::from(opened);
    let verification_and_clock = (examined.verification, examined.clock);
    let facts = gather(
        (&input, reading),
        verification_and_clock,
        (&diagnosis, start),
        keys,
        progress,
        words,
    );
    let read =
        facts.map(|facts| Summary::new(&input, reading, &facts, show(index, &input, &facts)));
    let read = read.map(Ok).map_err(|error| add_path_and_hint(&input, error));
    SummaryAttempt { input: Some(input), read }
}
