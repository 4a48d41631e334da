//! What the caller has asked for, and what it knows besides the files.

use std::path::PathBuf;

use super::{facts::Facts, launch::NodeLaunchSettings};
use crate::{
    input::member::Options,
    keyspace::schema::servers::Release,
    recovery::input_index::InputIndex,
    recovery::ledger::{LedgerLine, UnchosenBackupFile},
};

/// The caller's options for a recovery, and the facts that no input file shows.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecoverySettings {
    /// How to read files.
    pub read_options: Options,
    /// The revision bump of the restore that created the members' logs.
    pub restored_with_bump: Option<u64>,
    /// The quota of the new cluster's servers.
    pub quota_bytes: Option<u64>,
    /// Whether the caller prefers the newest state, even with holes.
    pub prefers_salvage: bool,
    /// Whether the caller wants an earlier revision, so that later writes do not matter.
    pub has_chosen_revision: bool,
    /// Whether the answer names the neighbouring releases that refuse a data dir.
    pub checks_adjacent_releases: bool,
    /// The release of etcd that is to start on the data dirs; `None` for the one that wrote each.
    pub release: Option<Release>,
    /// The inputs that could not be read, and may hold more than the others.
    pub unreadable_inputs: Vec<InputIndex>,
    /// Whether the caller will write the state, rather than describe it.
    pub is_recovery: bool,
    /// The caller's paths, or none if they are those of the inputs.
    pub paths: Vec<GivenPath>,
    /// Set if the only backup was built from earlier inputs.
    pub earlier_recovery: Option<RestoreSource>,
    /// The settings of one node.
    pub node_launch: Option<NodeLaunchSettings>,
    /// For each input that was taken from a folder: the other files there.
    pub unselected_backups: Vec<Vec<UnchosenBackupFile>>,
}

/// A path as the caller gave it.
#[derive(Clone, Debug)]
pub(crate) struct GivenPath {
    pub path: PathBuf,
    pub wal_dir: Option<PathBuf>,
    /// The inputs that it gave.
    pub input_paths: Vec<PathBuf>,
}

/// The state with which an earlier recovery may have begun the members' logs.
#[derive(Clone, Debug)]
pub(crate) struct RestoreSource {
    /// Whether their cluster id shows that it did.
    pub is_proven: bool,
    /// The revision bump, if the id shows that too.
    pub bump: Option<u64>,
    /// For each part of the inputs from which this state was built, whether the state contains it.
    pub ledger: Vec<LedgerLine>,
    /// The highest revision in those inputs.
    pub highest_revision: i64,
}

impl RecoverySettings {
    /// Returns the ledger's reports on the earlier recovery. The result is empty unless an input
    /// was rebuilt by repeating such a recovery.
    pub(crate) fn reports_of_earlier_recovery(&self) -> &[LedgerLine] {
        self.earlier_recovery.as_ref().map_or(&[], |source| &source.ledger)
    }

    /// By how much the restore that created the members' WALs raised the revision
    /// (`--bump-revision`). A value that the cluster id proves takes precedence over the one that
    /// the user stated. Returns `None` if neither is there.
    pub(crate) fn restore_revision_bump(&self) -> Option<u64> {
        self.earlier_recovery.as_ref().and_then(|source| source.bump).or(self.restored_with_bump)
    }

    /// Whether the members are proven to have been restored from a state that this tool
    /// may have recovered earlier, so that their WALs continue it. The proof is a mark that a
    /// recovery leaves in the new cluster's id. False if the restore is only assumed, or there is
    /// no such state.
    pub(crate) fn is_restore_source_proven(&self) -> bool {
        self.earlier_recovery.as_ref().is_some_and(|source| source.is_proven)
    }

    /// The paths as the user gave them, for repeating them in suggested commands. One of them, such
    /// as a folder, can stand for several inputs. If none were recorded, each input in `facts`
    /// stands for itself.
    pub(crate) fn paths_as_given(&self, facts: &[Facts]) -> Vec<GivenPath> {
        if !self.paths.is_empty() {
            return self.paths.clone();
        }

        let path_of_input = |input: &Facts| GivenPath {
            path: input.path.clone(),
            wal_dir: input.given_wal_dir.clone(),
            input_paths: vec![input.path.clone()],
        };
        facts.iter().map(path_of_input).collect()
    }
}
