//! Commands that help after a finding.

/// A command to run after a finding. Each front end translates it into its own commands and options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Action {
    /// List the buckets.
    Buckets,
    /// Ask a running server to end a downgrade.
    CancelDowngrade,
    /// List what is wrong with the pages.
    Check,
    /// Compare the db with the state that its complete log makes.
    CompareWithLog,
    /// Judge the data dir.
    Diagnose,
    /// Judge the data dirs of all members together.
    DiagnoseAll,
    /// Judge a data dir whose log is in another directory.
    DiagnoseWithLog,
    /// Compare the keys of two inputs.
    Diff,
    /// Ask a running cluster to disarm its alarms.
    DisarmAlarms,
    /// Write out the keys of the v2 API.
    ExportV2,
    /// Show every revision of a key.
    History,
    /// Show revision, marks and counts.
    Info,
    /// List keys.
    Keys,
    /// Write a data dir whose db lists the members that the log has.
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
    /// Save a snapshot of the db alone, without its log.
    SaveDbAlone,
    /// Save a snapshot of what the log alone makes.
    SaveLogAlone,
    /// Save a snapshot up to an entry of the log.
    SaveUpTo,
    /// List the leases.
    ShowLeases,
    /// List the records of the log.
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
    /// Write the best state of several paths.
    Recover,
    /// The same, with the bump of an earlier restore.
    RecoverWithBump,
    /// Write a snapshot in another form.
    Convert,
}
