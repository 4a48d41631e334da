//! Diagnoses the files of one or more members and recommends the next command.

use std::path::{Path, PathBuf};

use super::{
    doctor_launch::read_launch_settings,
    several_inputs::{Examiner, UserStatedFacts},
};
use crate::{
    base::{finding::counted, progress::Progress, shell},
    error::{Cause, Error},
    input::member::{self, WalLikelihood},
    jobs::Words,
    jobs::refuse_moment,
    jobs::require_enough_memory,
};

pub use crate::keyspace::schema::servers::{Line, Release};
pub use crate::recovery::diagnose::{
    Verdict, Way,
    cluster::{
        Answer, Choice, DifferenceAnswer, LackingAnswer, LedgerLine, LedgerPart, LedgerStatus,
        LeftOut, MemberAnswer, MemberRole, NodeAction, QuorumAnswer, Recovery, RecoveryRule,
        Refusal, Step, Taken, Task,
    },
};

/// How to read the inputs, and the facts about the cluster that no file shows.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the inputs are read.
    pub reading: member::Options,
    /// The directory of the log for each data dir among the paths, or none if each log is in its
    /// data dir.
    pub wal_dirs: Vec<PathBuf>,
    /// The bump of the restore that created the members' logs; 0 if it had none. It is only needed
    /// if their dbs are lost, and the logs do not show it.
    pub restored_with_bump: Option<u64>,
    /// The quota of the servers; `None` for etcd's default.
    pub quota_bytes: Option<u64>,
    /// Whether a recovery writes only data dirs. It then need not unpack a compressed snapshot that
    /// is the state.
    pub only_data_dirs: bool,
    /// The release of etcd that is to start on the data dirs; `None` for the one that wrote each.
    /// Only a diagnosis uses it.
    pub release: Option<Release>,
    /// Whether to take the newest state even if it has holes: [`Answer::salvage`] becomes the
    /// recovery.
    pub salvage: bool,
    /// The static pod or the unit of one node. The steps of a diagnosis then have its certificates
    /// and its way to start etcd. It has no effect without the feature `kube`, or if it cannot be
    /// read.
    pub manifest: Option<PathBuf>,
}

impl Options {
    pub(super) fn user_facts(&self) -> UserStatedFacts {
        let Self { restored_with_bump, quota_bytes, salvage, .. } = *self;
        let has_chosen_revision = matches!(self.reading.moment, Some(member::Moment::Revision(_)));
        UserStatedFacts { restored_with_bump, quota_bytes, salvage, has_chosen_revision }
    }

    /// Takes the WAL dirs from the `manifests` whose data dirs are among `paths`, unless
    /// [`Options::wal_dirs`] is set already.
    #[cfg(feature = "kube")]
    pub fn find_logs(&mut self, paths: &[PathBuf], manifests: &[PathBuf]) {
        let wal_dir_of =
            |path: &PathBuf| super::restore_nodes::wal_dir_from_manifests(path, manifests);
        if self.wal_dirs.is_empty() && paths.iter().any(|path| wal_dir_of(path).is_some()) {
            let dirs = paths.iter().filter(|path| {
                paths.len() == 1
                    || WalLikelihood::of(path, &self.reading) == WalLikelihood::PossibleDataDir
            });
            let default_wal_dir = |path: &PathBuf| {
                path.join(if path.join("snap").is_dir() { "wal" } else { "member/wal" })
            };
            self.wal_dirs = dirs
                .map(|path| wal_dir_of(path).unwrap_or_else(|| default_wal_dir(path)))
                .collect();
        }
    }
}

/// Returns the release of etcd that the static pod in `manifest` runs, by the tag of its image.
///
/// # Errors
/// If the file is no such pod, or the tag names no release from 3.4 to 3.7.
#[cfg(feature = "kube")]
pub fn release_of(manifest: &Path) -> Result<Release, Error> {
    use super::restore_nodes::launcher::release_in;
    use crate::{jobs::reading::text::read_config_file, kubernetes::manifest::Kind};

    let refused = |why: String| Error::new(Cause::Option(why.into())).at(manifest);
    let text = read_config_file(manifest)?;
    if Kind::of(&text).is_some() {
        return Err(refused(
            "the etcd release cannot be determined from service settings".to_owned(),
        ));
    }
    release_in(&text).map_err(refused)
}

/// Diagnoses one member, or several members of one cluster together. If some of them cannot be
/// read, diagnoses the others. `wal_dirs` is empty, or contains the directory of the log for each
/// data dir in `paths`.
///
/// # Errors
/// If the number of `wal_dirs` is wrong, if no path can be read, for example because a server keeps
/// changing the files, or if a page turns out to be damaged after the check found it sound.
pub fn doctor(
    paths: &[PathBuf],
    wal_dirs: &[PathBuf],
    reading: &member::Options,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Answer, Error> {
    let options =
        Options { reading: reading.clone(), wal_dirs: wal_dirs.to_vec(), ..Options::default() };
    doctor_with(paths, &options, progress, words)
}

/// Like [`doctor`], with all options.
///
/// # Errors
/// As [`doctor`].
pub fn doctor_with(
    paths: &[PathBuf],
    options: &Options,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Answer, Error> {
    refuse_moment(&options.reading)?;
    require_enough_memory(|| diagnose_inputs(paths, options, progress, words))
}

/// Runs the diagnosis. If the current directory is inside one of the data dirs, the recommended
/// steps begin with a `cd` out of it, so all paths are made absolute first.
fn diagnose_inputs(
    paths: &[PathBuf],
    options: &Options,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Answer, Error> {
    let outside_dir = paths.iter().find_map(|path| parent_if_cwd_inside(path));
    let resolve = |paths: &[PathBuf]| -> Vec<PathBuf> {
        let absolute = |path: &PathBuf| outside_dir.as_ref().and_then(|_| path.canonicalize().ok());
        paths.iter().map(|path| absolute(path).unwrap_or_else(|| path.clone())).collect()
    };
    let options = Options { wal_dirs: resolve(&options.wal_dirs), ..options.clone() };
    let paths = resolve(paths);
    let readings = readings(&paths, &options)?;
    let launch =
        resolve(options.manifest.as_slice()).first().and_then(|file| read_launch_settings(file));

    let mut examiner = Examiner::new(&paths, &readings, progress, words)
        .for_release(options.release)
        .for_node(launch)
        .in_place();
    let (_, outcome) = examiner.find_best_state(options.user_facts())?;

    let mut answer = outcome.answer;
    if let Some(outside_dir) = outside_dir.filter(|_| !answer.next.is_empty()) {
        let why = "change to a directory outside the data dir, because the next commands write to the current directory"
            .to_owned();
        let command = shell::line(["cd".as_ref(), &*shell::operand(&outside_dir)]);
        let leave = Step::new(why, command);
        answer.next_short.insert(0, leave.clone());
        answer.next_for_copy.insert(0, leave.clone());
        answer.next.insert(0, leave);
        answer.is_next_step_one_command = false;
    }
    Ok(answer)
}

/// The directory that contains the data dir `path`, if the current directory is inside that data
/// dir.
fn parent_if_cwd_inside(path: &Path) -> Option<PathBuf> {
    let (path, current) = (path.canonicalize().ok()?, std::env::current_dir().ok()?);
    current.canonicalize().ok()?.starts_with(&path).then(|| path.parent().map(Path::to_path_buf))?
}

/// Returns how to read each input. The data dirs among them use the WAL dirs in order.
pub(crate) fn readings(
    paths: &[PathBuf],
    options: &Options,
) -> Result<Vec<member::Options>, Error> {
    let Options { reading, wal_dirs, .. } = options;
    // With several inputs, the logs belong to the members.
    let has_log = |path: &PathBuf| {
        paths.len() == 1 || WalLikelihood::of(path, reading) == WalLikelihood::PossibleDataDir
    };
    let data_dir_count = paths.iter().filter(|path| has_log(path)).count();
    if !wal_dirs.is_empty() && wal_dirs.len() != data_dir_count {
        let message = format!(
            "{} given for {}: pass one for each data dir, in the same order",
            counted(wal_dirs.len() as u64, "WAL directory was", "WAL directories were"),
            counted(data_dir_count as u64, "data dir", "data dirs"),
        );
        return Err(Cause::Option(message.into()).into());
    }

    let mut wal_dirs = wal_dirs.iter();
    let reading = |path| {
        let own = if has_log(path) { wal_dirs.next().cloned() } else { None };
        member::Options { wal_dir: own.or_else(|| reading.wal_dir.clone()), ..reading.clone() }
    };
    Ok(paths.iter().map(reading).collect())
}
