//! Commands that help after a finding.

/// A command to run after a finding. Each front end translates it into its own commands and
/// options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Action {
    /// List the buckets.
    Buckets,
    /// Ask a running server to end a downgrade.
    CancelDowngrade,
    /// List what is wrong with the pages.
    Check,
    /// Compare the db with the result of replaying its complete WAL.
    CompareWithLog,
    /// Diagnose the data dir.
    Diagnose,
    /// Diagnose the data dirs of all members together.
    DiagnoseAll,
    /// Diagnose a data dir whose WAL is in another directory.
    DiagnoseWithLog,
    /// Compare the keys of two inputs.
    Diff,
    /// Ask a running cluster to disarm its alarms.
    DisarmAlarms,
    /// Write out the keys of the v2 API.
    ExportV2,
    /// Show every revision of a key.
    History,
    /// Show the revision, the marks and the counts of the db.
    Info,
    /// List keys.
    Keys,
    /// Write a data dir whose db lists the members that the WAL has.
    RepairMembership,
    /// Restore into a new data dir.
    Restore,
    /// Restore with a revision above every one that clients saw.
    RestoreHigherRevision,
    /// Restore a snapshot whose digest is wrong or missing.
    RestoreUnchecked,
    /// Restore without the alarms.
    RestoreWithoutAlarms,
    /// Restore with the downgrade ended.
    RestoreWithoutDowngrade,
    /// Restore, and drop keys whose lease is gone or detach them from it.
    RestoreWithoutOrphans,
    /// Save what can still be read of a damaged file.
    Salvage,
    /// Save a snapshot.
    Save,
    /// Save a snapshot of the db alone, without its WAL.
    SaveDbAlone,
    /// Save a snapshot of the state that is rebuilt from the WAL alone.
    SaveLogAlone,
    /// Save a snapshot up to an entry of the WAL.
    SaveUpTo,
    /// List the leases.
    ShowLeases,
    /// List the records of the WAL.
    ShowLog,
    /// List the members.
    ShowMembers,
    /// Show which keys take the space.
    ShowSpace,
    /// List users and roles.
    ShowUsers,
    /// Take a snapshot from a running server.
    SnapshotFromServer,
    /// List everything that is wrong.
    Verify,
    /// Recover the best state that several inputs give together.
    Recover,
    /// Recover with the revision bump of an earlier restore.
    RecoverWithBump,
    /// Write a snapshot in another form.
    Convert,
}
