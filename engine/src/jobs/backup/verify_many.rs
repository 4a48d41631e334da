//! Verifies several inputs or whole shelves of backups, completely or a part in each run.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher as _, RandomState},
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use super::{
    shelved::{Companion, Depth, Role, Shelf},
    verify::{self, Verified, verify},
};
use crate::{
    base::progress::Progress,
    error::{Error, ErrorKind},
    input::archive::{self, is_local, is_url},
    input::datadir::{self, locate},
    input::member,
    input::shelf::{Note, State},
    jobs::{
        Answered, ask_container,
        reading::input::of_archive,
        writing::{file_target, write_small},
    },
    keyspace::snapshot::Verification,
};

/// How much to verify. Only compressed snapshots can be verified in parts; other inputs are always verified completely.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How each input is verified.
    pub each: verify::Options,
    /// The share of the chunks to check in each file, above 0 and at most 1.
    pub subset: Option<f64>,
    /// The time for all inputs together. Each gets its share, and at least one of its chunks is checked.
    pub max_duration: Option<Duration>,
    /// A file that remembers where the next run continues. Without it, a part begins at a random chunk.
    pub state: Option<PathBuf>,
}

/// Like [`verify_shelves`], without the companions.
///
/// # Errors
/// As [`verify_shelves`].
pub fn verify_many(
    paths: &[PathBuf],
    options: &Options,
    progress: &dyn Progress,
    report: impl FnMut(&Path, Result<Answered<Verified>, Error>),
) -> Result<(), Error> {
    verify_shelves(paths, options, progress, report).map(drop)
}

/// Verifies each of `paths`, or the backups in it and its subfolders if it is a shelf, and passes the results to `report`.
/// Returns the other files of the shelves.
///
/// # Errors
/// If the state file cannot be read or written, or the work was interrupted.
pub fn verify_shelves(
    paths: &[PathBuf],
    options: &Options,
    progress: &dyn Progress,
    mut report: impl FnMut(&Path, Result<Answered<Verified>, Error>),
) -> Result<Vec<Companion>, Error> {
    let (started, reading) = (Instant::now(), &options.each.reading);
    let (mut inputs, mut chains, mut companions) = (Vec::new(), Vec::new(), Vec::new());
    for path in paths {
        match shelf(path, reading, progress) {
            Ok(Some(shelf)) => {
                companions.extend(shelf.companions);
                shelf.items.into_iter().for_each(|item| {
                    inputs.push(item.file.path);
                    chains.push(Ok(item.chain));
                });
            }
            alone => {
                inputs.push(path.clone());
                chains.push(alone.map(|_| None));
            }
        }
    }
    let sources: Vec<&Path> = inputs.iter().map(PathBuf::as_path).collect();
    let state_file = options.state.as_deref();
    let target = state_file.map(|file| file_target(&sources, file, progress)).transpose()?;
    let mut state = state_file.map(State::read).transpose()?;
    let stored = |path: &Path| reading.unpacking.stored(path).map_err(of_archive(path));
    for (done, (path, chain)) in inputs.iter().zip(chains).enumerate() {
        let left = options.max_duration.map(|all| all.saturating_sub(started.elapsed()));
        let time = left.map(|left| left / u32::try_from(inputs.len() - done).unwrap_or(u32::MAX));
        let verify = |chain| {
            let mut options = options.clone();
            options.each.reading.chain = chain;
            // Without its note, a part of a backup that is known to be damaged would be called sound.
            let file = if state.is_some() { stored(path)? } else { None };
            let note = state.as_mut().zip(file).map(|(state, file)| state.note(&file));
            verify_one(path, &options, time, note, progress)
        };
        match chain.and_then(verify) {
            Err(error) if error.kind() == ErrorKind::Interrupted => break,
            verified => report(path, verified),
        }
    }
    if let (Some(target), Some(mut state)) = (target, state) {
        let sources = BTreeSet::from_iter(sources);
        state.forget(|path| !sources.contains(path) && matches!(stored(path), Ok(None)));
        write_small(&target, &serde_json::to_vec_pretty(&state).unwrap_or_default(), 0o600)?;
    }
    progress.go_on()?;
    Ok(companions)
}

/// Returns `None` if `path` is no shelf. Its verification then says what it is.
fn shelf(
    path: &Path,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<Shelf>, Error> {
    let may_be_shelf = match is_url(path) {
        true => matches!(reading.unpacking.stored(path), Ok(None)),
        false => match locate(path) {
            // The db in a member's `snap` directory is not a backup: it needs its log.
            Err(datadir::Error::NoDatabase { .. }) => {
                datadir::data_dir_of(&path.join("db")).is_none()
            }
            Err(datadir::Error::Io(error)) if is_local(path) => return Err(error.into()),
            _ => false,
        },
    };
    let may_be_shelf = may_be_shelf && !member::is_continuous(path, &reading.unpacking);
    let shelf = match may_be_shelf.then(|| Shelf::of(path, Depth::All, reading, progress)) {
        // A URL whose list is denied may be the name of a missing object.
        Some(Err(error)) if error.archive().is_some_and(archive::Error::is_denied) => None,
        shelf => shelf.transpose()?,
    };
    Ok(shelf.filter(|shelf| shelf.items.iter().any(|item| item.role != Role::DataDir)))
}

fn verify_one(
    path: &Path,
    options: &Options,
    time: Option<Duration>,
    note: Option<&mut Note>,
    progress: &dyn Progress,
) -> Result<Answered<Verified>, Error> {
    // A part of a backup that is known to be damaged would be called sound.
    let is_part = (options.subset.is_some() || time.is_some())
        && !note.as_ref().is_some_and(|note| note.damaged);
    let first = note.as_ref().map(|note| note.next_chunk);
    let mut reached = Reached { next_chunk: 0, has_passed_end: true };
    let part = is_part.then(|| verify_part(path, options, (first, time), &mut reached, progress));
    let verified =
        part.and_then(Result::transpose).unwrap_or_else(|| verify(path, &options.each, progress));
    let is_sound = match &verified {
        Ok(verified) => Some(verified.answer.sound),
        Err(error) => {
            matches!(error.kind(), ErrorKind::Damage | ErrorKind::NotEtcd).then_some(false)
        }
    };
    if let (Some(note), Some(is_sound)) = (note, is_sound) {
        let now = reached.has_passed_end.then(|| SystemTime::now().into());
        note.verified = now.or(note.verified).filter(|_| is_sound);
        (note.next_chunk, note.damaged) = (reached.next_chunk, !is_sound);
    }
    verified
}

/// How far a run came in one backup.
struct Reached {
    next_chunk: usize,
    has_passed_end: bool,
}

/// Decompresses and checks chunks from `first` on, for at most `time`. Returns `None` unless the input is a compressed
/// snapshot with a sound manifest.
fn verify_part(
    path: &Path,
    options: &Options,
    (first, time): (Option<usize>, Option<Duration>),
    reached: &mut Reached,
    progress: &dyn Progress,
) -> Result<Option<Answered<Verified>>, Error> {
    let started = Instant::now();
    ask_container(path, &options.each.reading, progress, |container, _, _| {
        let all = container.chunks();
        let first = first.unwrap_or_else(|| RandomState::new().hash_one(0) as usize);
        let Some(first) = first.checked_rem(all) else { return Ok(None) };
        let share = options.subset.unwrap_or(1.0);
        let wanted = ((all as f64 * share).ceil() as usize).clamp(1, all);
        progress.begin("verify", (container.plain_bytes() as f64 * share) as u64);
        let mut done = 0;
        let has_time =
            |step: &usize| *step == 0 || time.is_none_or(|time| started.elapsed() < time);
        let numbers = (0..wanted)
            .take_while(has_time)
            .inspect(|_| done += 1)
            .map(|step| (first + step) % all);
        let checked = container.check_chunks(numbers, Some(&|_, _| Ok(())), progress)?;
        *reached =
            Reached { next_chunk: (first + done) % all, has_passed_end: first + done >= all };
        let mut verification = Verification::default();
        let detail = format!(
            "only checksums: {done} of {all} chunks from chunk {first} on, the index and the manifest"
        );
        verification.add("archive", detail, checked.findings);
        Ok(Some(Verified::of(path, verification)))
    })
}
