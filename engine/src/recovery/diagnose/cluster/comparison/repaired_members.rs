//! Repairs members from their own WAL in memory, and groups the members by their data.

use std::collections::BTreeMap;

use super::{
    baseline::{DirWithReplayLimit, comparable_dirs},
    contents::{Content, Contents, DataComparison, newest_first},
    facts::Facts,
    inputs::RecoveryInputs,
    survey::Survey,
};
use crate::{
    input::member::{self, Opened, Options},
    keyspace::mvcc,
    recovery::diagnose::{AgainstError, Way, proven::RepairedMember},
    recovery::input_index::{InputIndex, PerInput},
};

/// The members whose db differs from their own WAL, with the values that the WAL proves.
#[derive(Default)]
pub(crate) struct RepairedMembers {
    by_input: BTreeMap<InputIndex, RepairedMember>,
}

struct DirToCompare {
    input: InputIndex,
    /// The member without its last entries, if a later leader may have replaced them.
    rewound: Option<Opened>,
}

impl RepairedMembers {
    pub fn none() -> Self {
        Self::default()
    }

    /// Reopens each member whose db contradicts its own WAL, with the values from that WAL. The
    /// members' files are not changed.
    pub fn repair_from_wals(inputs: &RecoveryInputs<'_>) -> Result<Self, AgainstError> {
        let mut by_input = BTreeMap::new();
        for input in inputs.all_opened().filter(|input| is_repairable_from_wal(input.facts)) {
            let options = inputs.reopen_options(input.index);
            let repaired = RepairedMember::reopen_with_wal_values(
                &input.facts.path,
                input.opened,
                options,
                inputs.progress,
            )?;
            by_input.insert(input.index, repaired);
        }

        Ok(Self { by_input })
    }

    pub fn is_empty(&self) -> bool {
        self.by_input.is_empty()
    }

    pub fn contains(&self, input: InputIndex) -> bool {
        self.by_input.contains_key(&input)
    }

    pub fn remove(&mut self, input: InputIndex) -> Option<RepairedMember> {
        self.by_input.remove(&input)
    }

    /// Lists the dirs whose data should agree, and reopens those that must be compared without
    /// their last entries.
    fn open_dirs_to_compare(
        &self,
        inputs: &RecoveryInputs<'_>,
        survey: &Survey,
    ) -> Result<Vec<DirToCompare>, AgainstError> {
        let mut dirs = Vec::new();
        for DirWithReplayLimit { input, rewind_to_raft_index } in
            comparable_dirs(survey, &inputs.facts)
        {
            let rewound = match rewind_to_raft_index {
                Some(last_shared_index) => self.reopen_up_to(inputs, input, last_shared_index)?,
                None => None,
            };
            dirs.push(DirToCompare { input, rewound });
        }

        Ok(dirs)
    }

    /// Reopens a member with its WAL applied only up to `last_raft_index`. If the member was
    /// repaired from its WAL, the repairs apply again.
    fn reopen_up_to(
        &self,
        inputs: &RecoveryInputs<'_>,
        input: InputIndex,
        last_raft_index: u64,
    ) -> Result<Option<Opened>, AgainstError> {
        let Some(facts) = inputs.facts.for_input(input) else { return Ok(None) };

        let mut options: Options = match self.by_input.get(&input) {
            Some(repaired) => repaired.options.clone(),
            None => inputs.reopen_options(input),
        };
        options.to = Some(last_raft_index);

        Ok(Some(member::open(&facts.path, &options, inputs.progress)?))
    }

    fn still_contradicts_wal(&self, inputs: &RecoveryInputs<'_>, input: InputIndex) -> bool {
        match self.by_input.get(&input) {
            Some(repaired) => !repaired.remaining_differences.is_empty(),
            None => inputs.facts.for_input(input).is_some_and(Facts::db_contradicts_wal),
        }
    }
}

/// Sorts the data dirs into groups with equal data. A member that was repaired from its WAL is
/// compared in its repaired state.
pub(crate) fn group_dirs_by_data(
    inputs: &RecoveryInputs<'_>,
    repaired_members: &RepairedMembers,
    survey: &Survey,
) -> Result<Contents, AgainstError> {
    let no_snapshots = [];
    group_inputs_by_data(inputs, repaired_members, survey, &no_snapshots, |newer, older| {
        older.compare_with_newer(newer, inputs.progress)
    })
}

/// Sorts the data dirs and `snapshots` into groups with equal data, and notes which inputs their
/// WAL still contradicts. `compare_data` gets dirs before snapshots, and the newer of two dirs
/// first.
pub(super) fn group_inputs_by_data(
    inputs: &RecoveryInputs<'_>,
    repaired_members: &RepairedMembers,
    survey: &Survey,
    snapshots: &[Content<'_>],
    compare_data: impl Fn(&Content<'_>, &Content<'_>) -> Result<DataComparison, mvcc::Error>,
) -> Result<Contents, AgainstError> {
    let dirs = repaired_members.open_dirs_to_compare(inputs, survey)?;
    let mut dir_dbs = Vec::new();
    for dir in &dirs {
        let repaired = repaired_members.by_input.get(&dir.input).map(|repaired| &repaired.opened);
        let fully_replayed = repaired.or(inputs.opened(dir.input));
        if let Some(opened) = dir.rewound.as_ref().or(fully_replayed) {
            dir_dbs.extend(Content::open(dir.input, opened, comparable_applied_index(opened))?);
        }
    }

    let mut dirs_and_snapshots = newest_first(&dir_dbs);
    dirs_and_snapshots.extend(snapshots);
    let grouping_result = Contents::group_by_equal_data(&dirs_and_snapshots, compare_data);
    // If the files changed, an error may only be a consequence of that.
    for reopened in dirs.iter().filter_map(|dir| dir.rewound.as_ref()) {
        reopened.check()?;
    }

    let mut data_groups = grouping_result?;
    data_groups.mark_contradicted_by_wal(
        inputs.indexes().filter(|&input| repaired_members.still_contradicts_wal(inputs, input)),
    );
    Ok(data_groups)
}

/// Whether the db contradicts the member's WAL, and the only way to recover it uses that WAL. With
/// two ways to read the member, the files do not show which is right.
fn is_repairable_from_wal(input: &Facts) -> bool {
    let only_way_uses_own_wal =
        matches!(input.recovery_methods(), [Way::Plain | Way::FromWal | Way::To(_)]);
    input.db_contradicts_wal() && input.recoverable_state().is_some() && only_way_uses_own_wal
}

/// The index of the last raft entry applied to `opened`, provided that every member must hold the
/// same data at that index. Returns `None` if no WAL was replayed.
fn comparable_applied_index(opened: &Opened) -> Option<u64> {
    let replay = opened.wal_replay()?;

    // Some members apply a transaction that others refuse, and a removed member applies nothing
    // more.
    let all_members_apply_entries_alike = replay.txns_writing_on_some_members_only.is_empty();
    let was_member_removed = replay.removed_self.is_some();
    let must_members_agree = all_members_apply_entries_alike && !was_member_removed;
    must_members_agree.then(|| replay.applied_to())
}
