//! Names the earlier histories of an archive.
//!
//! A cluster that has lost its data and started empty begins a new history too. The newest moment is then not the one that anybody
//! wants, and only the keys show that.

use super::{Goal, Start, choose::warning};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::progress::Progress,
    input::continuous::Run,
    input::member::{Error, Opened, Options},
    keyspace::mvcc::{self, KeySpace, View},
    keyspace::schema::Store,
};

/// How many histories are compared with the state. Each costs a replay.
const COMPARED: usize = 3;

/// One finding for each history before that of the run `own`, which gave `state`.
pub(super) fn histories(
    runs: &[Run],
    (own, state): (&Run, &Opened),
    options: &Options,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Error> {
    let mut findings = Vec::new();
    for history in runs.chunk_by(|one, next| one.history == next.history).rev() {
        let Some(last) = history.last().filter(|last| last.history < own.history) else { continue };
        let start = history.iter().rev().find_map(|run| Start::all(run, options).ok()?.pop());
        let compared = start
            .as_ref()
            .filter(|_| findings.len() < COMPARED)
            .map(|start| compare(start, state, options, progress));
        progress.go_on()?;
        let (what, is_contained) = match compared {
            Some(Ok(compared)) => compared,
            Some(Err(error)) => {
                (format!("cannot be compared with the selected timeline ({error})"), false)
            }
            None => ("was not compared with the selected timeline".to_owned(), false),
        };
        let run = start.as_ref().map_or(last, |start| &start.run);
        let way = match run.path.parent().and_then(|dir| options.unpacking.series_in(dir)) {
            Some(_) => {
                format!("choose the entry {}", run.path.file_name().unwrap_or_default().display())
            }
            None => format!("pass {}", run.path.display()),
        };
        let message = format!(
            "this data is from timeline {}. Timeline {} {what}. To read that timeline, {way}",
            own.history, last.history
        );
        findings.push(match is_contained {
            true => Finding::note(Code::ArchiveHistory, Place::File, message),
            false => warning(Code::ArchiveHistory, message),
        });
    }
    Ok(findings)
}

/// Describes the end of the history of `start`, and returns whether `state` continues each of its keys.
fn compare(
    start: &Start,
    state: &Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<(String, bool), Error> {
    let (end, reached) = start.replay(Goal { index: None, moment: None }, options, progress)?;
    let (keys, lacking) = lacking(&end, state, progress).map_err(|error| start.failed(error))?;
    end.check()?;
    let what = format!(
        "{} revision {} with {} ({}), including {lacking} missing from this data",
        if reached.lost.is_some() { "is damaged after" } else { "ends at" },
        reached.revision,
        counted(keys, "key", "keys"),
        reached.current
    );
    Ok((what, lacking == 0 && reached.lost.is_none()))
}

/// Counts the keys of `end`, and those that `state` has neither in that version nor in a later one.
fn lacking(
    end: &Opened,
    state: &Opened,
    progress: &dyn Progress,
) -> Result<(u64, u64), mvcc::Error> {
    let view =
        |opened| View::at(&KeySpace::open(&Store::new(Opened::database(opened)?))?, None, progress);
    let (end, state, mut keys, mut lacking) = (view(end)?, view(state)?, 0, 0);
    for record in end.prefix(b"") {
        let old = record?.1.kv;
        let is_continued = state.get(old.key)?.is_some_and(|new| {
            let is_same = (new.kv.version, new.kv.value) == (old.version, old.value);
            new.kv.create_revision == old.create_revision
                && (is_same || new.kv.version > old.version)
        });
        keys += 1;
        lacking += u64::from(!is_continued);
    }
    Ok((keys, lacking))
}
