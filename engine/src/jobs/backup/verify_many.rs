//! Verifies several inputs or whole shelves of backups, completely or a part in each run.
//!
//! A *shelf* is a directory, or a prefix in an object store, that holds backups. A [`Job`] is a
//! series of backups whose names have one pattern.

mod inputs;
mod partial;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use self::{
    inputs::{InputFinder, InputToVerify},
    partial::verify_fully_or_partly,
};
pub use super::freshness::Job;
use super::{
    catalog::Companion,
    freshness::Jobs,
    verify::{self, Verified},
};
use crate::{
    base::finding::{self, Code, Finding, Place},
    base::progress::Progress,
    base::staging::Target,
    error::{Error, ErrorKind},
    input::archive::Unpacking,
    input::shelf::{Note, Shard, State},
    jobs::{
        Answered,
        reading::input::archive_error_at,
        refuse_moment,
        writing::{OutputKind, file_target, write_small},
    },
    keyspace::snapshot::Check,
};

/// How much to verify. Only compressed snapshots can be verified in parts; other inputs are always
/// verified completely.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How each input is verified.
    pub each: verify::Options,
    /// The share of the chunks to check in each file, above 0 and at most 1.
    pub subset: Option<f64>,
    /// The time for all inputs together. Each gets its share, and at least one of its chunks is
    /// checked.
    pub max_duration: Option<Duration>,
    /// A file that remembers where the next run continues. Without it, a part begins at a random
    /// chunk.
    pub state: Option<PathBuf>,
    /// The share of the jobs to verify. No file of the other jobs is opened. The continuous
    /// archives on a shelf are jobs too.
    pub shard: Option<Shard>,
    /// Whether to find the newest sound backup of each job. The continuous archives on a shelf are
    /// then verified too.
    pub with_jobs: bool,
    /// Whether a backup without node files is damaged. Otherwise it gets a warning if an earlier
    /// one of its job has them.
    pub needs_node_files: bool,
}

impl Options {
    fn includes_continuous_archives(&self) -> bool {
        self.with_jobs || self.shard.is_some()
    }

    /// Divides the remaining time equally among the remaining inputs. Returns `None` if there is no
    /// time limit.
    fn time_per_input(&self, elapsed: Duration, inputs_left: usize) -> Option<Duration> {
        let time_left = self.max_duration?.saturating_sub(elapsed);
        Some(time_left / u32::try_from(inputs_left).unwrap_or(u32::MAX))
    }
}

/// What a run found besides the result of each input.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Summary {
    /// The files on the shelves that are not backups.
    pub companions: Vec<Companion>,
    /// The jobs, if [`Options::with_jobs`] is set.
    pub jobs: Vec<Job>,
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

/// Verifies each of `paths`, or the backups in it and its subfolders if it is a shelf, and passes
/// the results to `report`. Returns the other files of the shelves.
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
    refuse_moment(&options.each.reading)?;
    let started = Instant::now();
    let unpacking = &options.each.reading.unpacking;

    let mut companions = Vec::new();
    let mut inputs = Vec::new();
    for path in paths {
        let finder = InputFinder { path, is_only_path: paths.len() == 1, options, progress };
        inputs.extend(finder.find_inputs(&mut companions));
    }

    let input_paths: Vec<PathBuf> = inputs.iter().map(|input| input.path.clone()).collect();
    let mut state_file = match &options.state {
        Some(path) => Some(StateFile::open(path, &input_paths, unpacking, progress)?),
        None => None,
    };

    let mut jobs = Jobs::default();
    let mut node_files_policy = NodeFilesPolicy::new(options);
    for (inputs_done, InputToVerify { path, series, delta_chain }) in inputs.into_iter().enumerate()
    {
        let mut input_options = options.clone();
        let time_limit = options.time_per_input(started.elapsed(), input_paths.len() - inputs_done);

        let mut result = delta_chain.and_then(|delta_chain| {
            input_options.each.reading.job.preselected_delta_chain = delta_chain;
            let checkpoint = match &mut state_file {
                Some(state_file) => state_file.checkpoint_for(&path)?,
                None => None,
            };
            verify_fully_or_partly(&path, &input_options, time_limit, checkpoint, progress)
        });
        match &mut result {
            Ok(answered) => node_files_policy.report_if_missing(&series, &mut answered.answer),
            Err(error) if error.kind() == ErrorKind::Interrupted => break,
            Err(_) => {}
        }

        if options.with_jobs {
            let verified = result.as_ref().ok().map(|answered| &answered.answer);
            let now = SystemTime::now().into();
            jobs.add(&series, &path, verified, &input_options.each.reading, now);
        }
        report(&path, result);
    }

    if let Some(state_file) = state_file {
        state_file.save()?;
    }
    progress.go_on()?;

    Ok(Summary { companions, jobs: jobs.into_vec() })
}

/// The file of [`Options::state`].
struct StateFile<'s> {
    target: Target,
    checkpoints: State,
    input_paths: Vec<&'s Path>,
    unpacking: &'s Unpacking,
}

impl<'s> StateFile<'s> {
    fn open(
        path: &Path,
        input_paths: &'s [PathBuf],
        unpacking: &'s Unpacking,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let input_paths: Vec<&Path> = input_paths.iter().map(PathBuf::as_path).collect();
        let target = file_target(&input_paths, path, OutputKind::State, progress)?;
        let checkpoints = State::read(path)?;
        Ok(Self { target, checkpoints, input_paths, unpacking })
    }

    /// Returns what earlier runs recorded about `backup`, or `None` if that is no file. A failed
    /// lookup is an error: without its checkpoint, a part of a backup that is known to be damaged
    /// would be called intact.
    fn checkpoint_for(&mut self, backup: &Path) -> Result<Option<&mut Note>, Error> {
        let file = self.unpacking.file_metadata(backup).map_err(archive_error_at(backup))?;
        Ok(file.map(|file| self.checkpoints.note(&file)))
    }

    /// Writes the state file, without the checkpoints of backups that were deleted.
    fn save(self) -> Result<(), Error> {
        let Self { target, mut checkpoints, input_paths, unpacking } = self;

        let input_paths = BTreeSet::from_iter(input_paths);
        let is_deleted = |path: &Path| matches!(unpacking.file_metadata(path), Ok(None));
        checkpoints.forget(|path| !input_paths.contains(path) && is_deleted(path));

        let json = serde_json::to_vec_pretty(&checkpoints).unwrap_or_default();
        write_small(&target, OutputKind::State, &json, 0o600)
    }
}

/// Applies [`Options::needs_node_files`].
struct NodeFilesPolicy {
    is_bundle_required: bool,
    series_with_bundle: BTreeSet<PathBuf>,
}

impl NodeFilesPolicy {
    fn new(options: &Options) -> Self {
        Self { is_bundle_required: options.needs_node_files, series_with_bundle: BTreeSet::new() }
    }

    /// Adds a finding if a backup has no node files. That is damage if they are required, and a
    /// warning if an earlier backup of its `series` had them.
    fn report_if_missing(&mut self, series: &Path, verified: &mut Verified) {
        let has_check = |name| verified.checks.iter().any(|check| check.name == name);
        if has_check(verify::NODE_FILES_CHECK) {
            self.series_with_bundle.insert(series.to_owned());
            return;
        }

        let is_continuous_archive = has_check("moments");
        let is_bundle_expected =
            self.is_bundle_required || self.series_with_bundle.contains(series);
        if is_continuous_archive || !is_bundle_expected {
            return;
        }

        let message = "the certificate and configuration bundle is missing, so a lost machine cannot be rebuilt from this backup alone";
        if self.is_bundle_required {
            let detail = "missing".to_owned();
            verified.sound = false;
            verified.checks.push(Check { name: verify::NODE_FILES_CHECK, sound: false, detail });
            verified.findings.push(Finding::damage(Code::NodeFiles, Place::File, message));
        } else {
            verified.findings.push(Finding::warning(Code::NodeFiles, Place::File, message));
        }
        finding::sort(&mut verified.findings);
    }
}
