//! Verifies several inputs or whole shelves of backups, completely or a part in each run.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher as _, RandomState},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

pub use super::freshness::Job;
use super::{
    catalog::{Companion, Depth, Role, Shelf},
    empty::empty_store_warning,
    freshness::Jobs,
    verify::{self, Verified, verify},
};
use crate::{
    base::collections::set_of,
    base::finding::{self, Code, Finding, Place},
    base::progress::Progress,
    error::{Error, ErrorKind},
    input::archive::{self, is_local, is_url},
    input::continuous::Run,
    input::datadir::{self, locate},
    input::member,
    input::shelf::{Chain, Note, Shard, State, job},
    jobs::{
        Answered, ask_container,
        reading::input::of_archive,
        writing::{file_target, write_small},
    },
    keyspace::snapshot::{Check, Verification},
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
    /// Verify only this share of the jobs, and open no file of the others. The continuous archives on a shelf are jobs too.
    pub shard: Option<Shard>,
    /// Whether to find the newest sound backup of each job. The continuous archives on a shelf are then verified too.
    pub with_jobs: bool,
    /// Whether a backup without node files is damaged. Otherwise it gets a warning if an earlier one of its job has them.
    pub needs_node_files: bool,
}

impl Options {
    fn with_archives(&self) -> bool {
        self.with_jobs || self.shard.is_some()
    }
}

/// What a run found besides the result of each input.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Summary {
    /// The files on the shelves that are no backups.
    pub companions: Vec<Companion>,
    /// The jobs, with [`Options::with_jobs`].
    pub jobs: Vec<Job>,
}

/// An input to verify.
struct Listed {
    path: PathBuf,
    job: PathBuf,
    /// Its deltas, or why it cannot be listed.
    chain: Result<Option<Arc<Chain>>, Error>,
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
    report: impl FnMut(&Path, Result<Answered<Verified>, Error>),
) -> Result<Vec<Companion>, Error> {
    Ok(verify_jobs(paths, options, progress, report)?.companions)
}

/// Like [`verify_shelves`], with the jobs.
///
/// # Errors
/// As [`verify_shelves`].
pub fn verify_jobs(
    paths: &[PathBuf],
    options: &Options,
    progress: &dyn Progress,
    mut report: impl FnMut(&Path, Result<Answered<Verified>, Error>),
) -> Result<Summary, Error> {
    let (started, reading) = (Instant::now(), &options.each.reading);
    let (mut companions, mut jobs) = (Vec::new(), Jobs::default());
    let listed = Vec::from_iter(
        paths
            .iter()
            .flat_map(|path| list(path, paths.len() == 1, options, &mut companions, progress)),
    );
    let inputs = Vec::from_iter(listed.iter().map(|one| one.path.clone()));
    let sources: Vec<&Path> = inputs.iter().map(PathBuf::as_path).collect();
    let state_file = options.state.as_deref();
    let target = state_file.map(|file| file_target(&sources, file, progress)).transpose()?;
    let mut state = state_file.map(State::read).transpose()?;
    let stored = |path: &Path| reading.unpacking.stored(path).map_err(of_archive(path));
    let mut paired_jobs = BTreeSet::new();
    for (done, Listed { path, job, chain }) in listed.into_iter().enumerate() {
        let (path, mut options) = (&path, options.clone());
        let left = options.max_duration.map(|all| all.saturating_sub(started.elapsed()));
        let time = left.map(|left| left / u32::try_from(inputs.len() - done).unwrap_or(u32::MAX));
        let verify = |chain| {
            options.each.reading.chain = chain;
            // Without its note, a part of a backup that is known to be damaged would be called sound.
            let file = if state.is_some() { stored(path)? } else { None };
            let note = state.as_mut().zip(file).map(|(state, file)| state.note(&file));
            verify_one(path, &options, time, note, progress)
        };
        let mut verified = chain.and_then(verify);
        if let Ok(Answered { answer, .. }) = &mut verified {
            let has = |name| answer.checks.iter().any(|check| check.name == name);
            if has(verify::NODE_FILES) {
                paired_jobs.insert(job.clone());
            } else if !has("moments") && (options.needs_node_files || paired_jobs.contains(&job)) {
                miss_node_files(answer, options.needs_node_files);
            }
        }
        if verified.as_ref().is_err_and(|error| error.kind() == ErrorKind::Interrupted) {
            break;
        }
        if options.with_jobs {
            let answer = verified.as_ref().ok().map(|it| &it.answer);
            jobs.add(&job, path, answer, &options.each.reading, SystemTime::now().into());
        }
        report(path, verified);
    }
    if let (Some(target), Some(mut state)) = (target, state) {
        let sources = set_of(sources);
        state.forget(|path| !sources.contains(path) && matches!(stored(path), Ok(None)));
        write_small(&target, &serde_json::to_vec_pretty(&state).unwrap_or_default(), 0o600)?;
    }
    progress.go_on()?;
    Ok(Summary { companions, jobs: jobs.into_vec() })
}

fn miss_node_files(verified: &mut Verified, are_needed: bool) {
    let message = "the certificate and configuration bundle is missing, so a lost machine cannot be rebuilt from this backup alone";
    verified.findings.push(match are_needed {
        true => Finding::damage(Code::NodeFiles, Place::File, message),
        false => Finding::warning(Code::NodeFiles, Place::File, message),
    });
    finding::sort(&mut verified.findings);
    if are_needed {
        verified.sound = false;
        verified.checks.push(Check {
            name: verify::NODE_FILES,
            sound: false,
            detail: "missing".to_owned(),
        });
    }
}

/// The inputs of this shard that `top` is or holds.
fn list(
    top: &Path,
    is_alone: bool,
    options: &Options,
    companions: &mut Vec<Companion>,
    progress: &dyn Progress,
) -> Vec<Listed> {
    // Shards may mount one shelf at different places. Among several, its path tells the jobs apart.
    let root = if is_alone { top } else { Path::new("") };
    let below = |path: &Path| path.strip_prefix(root).unwrap_or(path).to_owned();
    let is_own = |job: &Path| options.shard.is_none_or(|shard| shard.has(job));
    // Folders such as `cluster-1` and `cluster-2` are not two nights of one job.
    let job_of = |path: &Path, shown: PathBuf| {
        if path.is_dir() { job(&shown.join("member")).with_file_name("") } else { job(&shown) }
    };
    let mut shelf = match shelf(top, &|path| is_own(&job_of(path, below(path))), options, progress)
    {
        Ok(Some(shelf)) => shelf,
        alone => {
            let is_archive = options.with_archives()
                && member::is_continuous(top, &options.each.reading.unpacking);
            let job = if is_archive { top.to_owned() } else { job_of(top, top.to_owned()) };
            // Each shard must fail if the shelf is missing.
            let is_input = || {
                is_archive
                    || top.join("member").is_dir()
                    || matches!(options.each.reading.unpacking.stored(top), Ok(Some(_)))
            };
            let is_wanted = is_own(&job) || alone.is_err() || !is_input();
            return Vec::from_iter(is_wanted.then(|| Listed {
                path: top.to_owned(),
                job,
                chain: alone.map(|_| None),
            }));
        }
    };
    shelf.archives.retain(|_| options.with_archives());
    let is_run = |path: &Path| Run::format_of(path).is_some() && options.with_archives();
    companions
        .extend(shelf.companions.into_iter().filter(|one| !is_run(&one.path) && !one.is_paired));
    let items = shelf.items.into_iter().map(|item| {
        let path = item.file.path;
        Listed { job: root.join(job_of(&path, below(&path))), path, chain: Ok(item.chain) }
    });
    let archives = shelf.archives.into_iter().filter(|path| is_own(&below(path)));
    items.chain(archives.map(|path| Listed { job: path.clone(), path, chain: Ok(None) })).collect()
}

/// Returns `None` if `path` is no shelf. Its verification then says what it is.
fn shelf(
    path: &Path,
    is_wanted: &dyn Fn(&Path) -> bool,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<Shelf>, Error> {
    let reading = &options.each.reading;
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
    let shelf =
        match may_be_shelf.then(|| Shelf::only(is_wanted, path, Depth::All, reading, progress)) {
            // A URL whose list is denied may be the name of a missing object.
            Some(Err(error)) if error.archive().is_some_and(archive::Error::is_denied) => None,
            shelf => shelf.transpose()?,
        };
    Ok(shelf.filter(|shelf| {
        shelf.has_more
            || options.with_archives() && !shelf.archives.is_empty()
            || shelf.items.iter().any(|item| item.role != Role::DataDir)
    }))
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
    let part = ask_container(path, &options.each.reading, progress, |container, facts, kind| {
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
            "checked only the checksums of the index, the metadata and {done} of {all} chunks (from chunk {first} onward)"
        );
        verification.add("archive", detail, checked.findings);
        verification.add_findings(empty_store_warning(facts.revision));
        Ok(Some((verification, kind)))
    })?;
    let Some(Answered { answer: (mut verification, kind), committed, state }) = part else {
        return Ok(None);
    };
    verify::of_node_files(
        (path, Some(kind)),
        None,
        &options.each.reading,
        &mut verification,
        progress,
    )?;
    Ok(Some(Answered { answer: Verified::of(path, verification), committed, state }))
}
