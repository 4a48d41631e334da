//! The steps that etcdsnap performs itself, as data. The engine does not know the command line of
//! the program that calls it (the *front end*), so that program renders each task as a command.

use std::path::PathBuf;

use crate::recovery::diagnose::{
    Way,
    cluster::comparison::{facts::Facts, given::RecoverySettings},
};

/// The command of a [`Step`](super::step::Step) that the calling program performs itself. That
/// program renders it as a command line.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Task {
    /// Diagnose these paths together.
    Doctor {
        /// The data dirs and files.
        paths: Vec<PathBuf>,
        /// The directories of the logs, one for each data dir in `paths`, or none if each log is in
        /// its data dir.
        wal_dirs: Vec<PathBuf>,
    },
    /// Show where two inputs differ.
    Diff(PathBuf, PathBuf),
    /// Save a snapshot.
    Save {
        /// The data dir or file to save.
        input: PathBuf,
        /// Whether `input` is a file.
        is_file: bool,
        /// The directory of its log, if that is not in `input`.
        wal_dir: Option<PathBuf>,
        /// How to read `input`.
        way: Way,
        /// The snapshot to write.
        output: PathBuf,
    },
    /// List what can still be read from these files, without writing anything.
    SurveySalvage {
        /// The damaged input.
        input: PathBuf,
        /// The directory of its log, if that is not in `input`.
        wal_dir: Option<PathBuf>,
        /// Where a later salvage would write.
        output: PathBuf,
    },
    /// Write the keys of the v2 API to a file.
    ExportV2 {
        /// The data dir that has these keys.
        input: PathBuf,
        /// The directory of its log, if that is not in `input`.
        wal_dir: Option<PathBuf>,
        /// The file to write.
        output: PathBuf,
    },
    /// Write the best state of these paths.
    #[non_exhaustive]
    Recover {
        /// The data dirs and files.
        paths: Vec<PathBuf>,
        /// The directories of the logs, as for [`Task::Doctor`].
        wal_dirs: Vec<PathBuf>,
        /// The revision bump of the restore that created the logs. It is `Some(None)` if the user
        /// must fill it in.
        restored_with_bump: Option<Option<u64>>,
        /// The quota of the servers, if the caller gave one.
        quota_bytes: Option<u64>,
        /// The user and the group that own the old data dir, if the new ones would have another
        /// owner.
        owner: Option<(u32, u32)>,
        /// The directory for the data dirs of all members, or the snapshot.
        output: PathBuf,
        /// The revision bump to apply if the output is a snapshot, or `None` to write data dirs.
        snapshot: Option<u64>,
        /// Whether to write the newest state, although parts of it are missing.
        salvage: bool,
        /// The settings of the node to recover for. They take the place of `output`.
        manifest: Option<PathBuf>,
        /// Whether to start a new one-member cluster with the state on this node, instead of
        /// writing `output`.
        apply: bool,
        /// Whether there are other voters, which an earlier step has stopped. This is only set
        /// together with `apply`.
        others_stopped: bool,
        /// Whether the etcd release that is to start may refuse the state, unless the state is
        /// written for that release.
        may_be_refused: bool,
        /// Whether this repeats a recovery that may have written its outputs already, so that it
        /// needs new names for them.
        is_repeated: bool,
    },
    /// Repeat the diagnosis, and list all manual steps. Only `Answer::next_for_copy` contains this
    /// task.
    ListManualSteps,
    /// Save a snapshot of the running member that etcdctl's variables name. The step sets them
    /// before this command.
    #[non_exhaustive]
    SaveRunning {
        /// The snapshot to write.
        output: PathBuf,
    },
    /// Act on the etcd of the node on which the command runs.
    #[non_exhaustive]
    Node {
        /// What to do.
        action: NodeAction,
        /// The settings of that etcd, or `None` if the command must find them.
        manifest: Option<PathBuf>,
    },
}

/// The action that a [`Task::Node`] performs on the etcd of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeAction {
    /// Diagnose it, and ask its cluster for a leader.
    Examine,
    /// Stop it, so that nothing restarts it.
    Stop,
    /// Start it on its own data.
    Start,
    /// Make it a new member of the running cluster: the one at this client URL, or else the one
    /// that its files name.
    Rejoin(Option<String>),
}

impl Task {
    /// Returns the task that diagnoses `path` without any other input.
    pub(super) fn diagnose_alone(path: impl Into<PathBuf>) -> Self {
        Self::Doctor { paths: vec![path.into()], wal_dirs: Vec::new() }
    }

    pub(super) fn save_data_dir(data_dir: &Facts, recovery_method: Way, output: PathBuf) -> Self {
        Self::Save {
            input: data_dir.path.clone(),
            is_file: false,
            wal_dir: data_dir.given_wal_dir.clone(),
            way: recovery_method,
            output,
        }
    }
}

impl RecoverySettings {
    /// Returns `task` with the paths that the user typed in place of the inputs found in them, if
    /// it diagnoses or recovers all inputs. A suggested command thus names a backup folder again,
    /// not just the one backup taken from it. Additional paths are kept, and other tasks are
    /// unchanged.
    pub(super) fn with_paths_as_typed(&self, task: &Task, inputs: &[Facts]) -> Task {
        let mut task = task.clone();
        let is_input = |path: &std::path::Path| inputs.iter().any(|input| input.path == path);
        let typed_arguments = self.paths_as_given(inputs);

        if let Task::Doctor { paths, wal_dirs } | Task::Recover { paths, wal_dirs, .. } = &mut task
            && inputs.iter().all(|input| paths.contains(&input.path))
        {
            let typed_paths = typed_arguments.iter().map(|argument| argument.path.clone());
            let additional_paths = paths.iter().filter(|path| !is_input(path)).cloned();
            *paths = typed_paths.chain(additional_paths).collect();

            // A backup that an earlier recovery built from the typed paths has no WAL dirs.
            let inputs_lack_typed_wal_dirs = self.earlier_recovery.is_some();
            if inputs_lack_typed_wal_dirs {
                *wal_dirs =
                    typed_arguments.into_iter().filter_map(|argument| argument.wal_dir).collect();
            }
        }
        task
    }
}
