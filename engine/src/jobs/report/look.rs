//! Opens the inputs, diagnoses them, and passes the facts about each to the caller.

use std::path::{Path, PathBuf};

use super::{
    answer::{Part, Report, Summary},
    facts::{EncryptionKeys, Facts, gather},
    stamps::Stamps,
};
use crate::{
    base::progress::Progress,
    error::Error,
    input::member::{Options, retry_while_files_change},
    jobs::require_enough_memory,
    jobs::{
        Input, Words,
        reading::ask::add_path_and_hint,
        recovery::several_inputs::Examiner,
        refuse_moment,
        what_happened::{self, InputHistory, what_happened_given},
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
/// If no input can be read, the encryption configuration is invalid, or the work was interrupted.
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

/// Diagnoses the inputs together, summarizes each one, and reads their histories. All of that is
/// repeated if files change. Among several inputs, one that cannot be read becomes a part with the
/// reason.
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
    let summarize = |index, input, start, stamps| {
        summarize_input(index, (input, start, stamps), reading, &keys, progress, words, &show)
    };
    let options = what_happened::Options { reading: reading.clone(), ..Default::default() };

    let (answer, reads) = retry_while_files_change(|is_last| {
        let stamps = Vec::from_iter(paths.iter().map(|path| Stamps::before_opening(path)));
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
            let stamps = |index: usize| stamps.get(index).cloned().unwrap_or_default();
            let inputs = examined.into_iter().enumerate();
            let attempts = Vec::from_iter(
                inputs.map(|(index, input)| summarize(index, input, start(index), stamps(index))),
            );
            (answer, attempts)
        });
        let inputs = round.iter().flat_map(|(_, attempts)| attempts);
        let inputs = inputs.map(|attempt| attempt.input.as_deref());
        if !examiner.check_inputs_unchanged(is_last, inputs) {
            return None;
        }

        let round = round.map(|(answer, attempts)| {
            (answer, read_histories(attempts, paths, &options, progress))
        });
        let mut reads = round.iter().flat_map(|(_, reads)| reads);
        let has_changed =
            reads.any(|read| read.as_ref().is_err_and(Error::is_due_to_changed_files));
        (is_last || !has_changed).then_some(round)
    })?;
    examiner.report_refused();

    let (mut parts, mut histories) = (Vec::new(), Vec::new());
    for (read, path) in reads.into_iter().zip(paths) {
        let read = match read {
            Ok(Ok((summary, history))) => {
                histories.push(history);
                Ok(summary)
            }
            Ok(Err(why)) => Err(why),
            Err(error) if paths.len() > 1 && !progress.interrupted() => {
                words.refused(path, &error);
                Err(words.sentence(&error))
            }
            Err(error) => return Err(error),
        };
        parts.push(Part { path: path.clone(), read });
    }

    let answer = answer?;
    let events = if histories.is_empty() {
        Err("no input can be read".to_owned())
    } else {
        what_happened_given(&answer, histories, &options).map_err(|error| words.sentence(&error))
    };
    Ok(Report { answer, parts, events })
}

/// The summary of an input. It can be trusted only if the input's files did not change.
struct SummaryAttempt<T> {
    input: Option<Input>,
    /// `None` if a server has the files open. Its history may then be later than the summary.
    stamps: Option<Stamps>,
    read: Read<Summary<T>>,
}

/// The inner error says why an input was not diagnosed. The outer one is a failure to read it
/// after that.
type Read<T> = Result<Result<T, String>, Error>;

/// Adds its history to each summary. If the disk fails or the files change meanwhile, the summary
/// is no longer true, so that input fails.
fn read_histories<T>(
    attempts: Vec<SummaryAttempt<T>>,
    paths: &[PathBuf],
    options: &what_happened::Options,
    progress: &dyn Progress,
) -> Vec<Read<(Summary<T>, InputHistory)>> {
    // This closes all inputs, so that their memory is free for the histories.
    let closed = Vec::from_iter(attempts.into_iter().map(|attempt| (attempt.read, attempt.stamps)));
    let mut reads = Vec::new();
    for ((read, stamps), path) in closed.into_iter().zip(paths) {
        reads.push(read.and_then(|summary| match summary {
            Ok(summary) => {
                let history = InputHistory::read(path, options, progress)?;
                stamps.as_ref().map_or(Ok(()), Stamps::check)?;
                Ok(Ok((summary, history.require_working_disk()?)))
            }
            Err(why) => Ok(Err(why)),
        }));
    }
    reads
}

/// Collects the facts about an examined input and passes them to `show`. The result keeps the input
/// open, so that the caller can check whether its files have changed.
fn summarize_input<T>(
    index: usize,
    (examined, start, stamps): (Examined, Option<ServerStart>, Stamps),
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
                stamps: None,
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
    let stamps = (!input.is_running()).then(|| stamps.with_files_of(&input));
    SummaryAttempt { input: Some(input), stamps, read }
}
