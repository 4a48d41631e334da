//! Opens the inputs, diagnoses them, and passes the facts about each to the caller.

use std::path::{Path, PathBuf};

use super::{
    answer::{Part, Report, Summary},
    facts::{Facts, Keys, gather},
};
use crate::{
    base::progress::Progress,
    error::Error,
    input::member::{Options, retry_while_files_change},
    jobs::require_enough_memory,
    jobs::{
        Input, Words, reading::ask::add_path_and_hint, recovery::several_inputs::Examiner,
        refuse_moment,
    },
    recovery::diagnose::{ServerStart, cluster::Examined},
};

/// Reads every input and calls `show` with its index and its facts. The answer contains the values that `show` returns.
///
/// If files change during the read, it starts again and may call `show` again for the same input. Given several inputs,
/// the answer describes those that can be read, and says why the others cannot.
///
/// `encryption_config` is the file with an API server's keys. With it, the facts include encrypted Kubernetes objects.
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

fn collect_report<T>(
    paths: &[PathBuf],
    reading: &Options,
    encryption_config: Option<&Path>,
    progress: &dyn Progress,
    words: &dyn Words,
    show: impl Fn(usize, &Input, &Facts<'_>) -> T,
) -> Result<Report<T>, Error> {
    let keys = Keys::read(encryption_config)?;
    let readings = vec![reading.clone(); paths.len()];
    let mut examiner = Examiner::new(paths, &readings, progress, words);
    let look =
        |number, one, start| look(number, (one, start), reading, &keys, progress, words, &show);
    let (answer, looked) = retry_while_files_change(|is_last| {
        let attempt = examiner.examine().map(|mut examined| {
            let answer = examiner.answer(&examined);
            // The comparison has added what it found about each input.
            for (one, member) in examined.iter_mut().zip(answer.iter().flat_map(|it| &it.members)) {
                one.facts
                    .diagnosis
                    .iter_mut()
                    .for_each(|it| it.findings.clone_from(&member.findings));
            }
            let start = |number: usize| answer.as_ref().ok()?.members.get(number)?.start.clone();
            let inputs = examined.into_iter().enumerate();
            let looked =
                Vec::from_iter(inputs.map(|(number, one)| look(number, one, start(number))));
            (answer, looked)
        });
        let inputs = attempt.iter().flat_map(|(_, looked)| looked);
        examiner.held_still(is_last, inputs.map(|one| one.input.as_deref())).then_some(attempt)
    })?;
    examiner.report_refused();
    let mut parts = Vec::new();
    for (Looked { read, .. }, path) in looked.into_iter().zip(paths) {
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
    Ok(Report { answer: answer?, parts })
}

/// What the report shows of an input. It can be trusted only if the input's files did not change.
struct Looked<T> {
    input: Option<Input>,
    read: Result<Result<Summary<T>, String>, Error>,
}

fn look<T>(
    number: usize,
    (examined, start): (Examined, Option<ServerStart>),
    reading: &Options,
    keys: &Keys,
    progress: &dyn Progress,
    words: &dyn Words,
    show: impl Fn(usize, &Input, &Facts<'_>) -> T,
) -> Looked<T> {
    let (opened, judged) = match (examined.opened, examined.facts.diagnosis) {
        (Some(opened), Ok(judged)) => (opened, judged),
        (_, judged) => {
            return Looked { input: None, read: Ok(Err(judged.err().unwrap_or_default())) };
        }
    };
    let input = Input::from(opened);
    let known = (examined.verification, examined.clock);
    let facts = gather((&input, reading), known, (&judged, start), keys, progress, words);
    let read =
        facts.map(|facts| Summary::new(&input, reading, &facts, show(number, &input, &facts)));
    let read = read.map(Ok).map_err(|error| add_path_and_hint(&input, error));
    Looked { input: Some(input), read }
}
