//! Builds a state that could be recovered, from a db and the WALs that continue it.

use std::{cmp::Reverse, path::Path};

use super::best_state::RecoveryRule;
use crate::{
    base::finding::{Finding, Severity},
    formats::wal::Log,
    input::clock::Clock,
    input::member::{self, AppliedEntries, Opened, Options},
    input::replay::UnknownOutcome,
    input::replay::{
        self, Base,
        restored::{self, InferredRestore, UncertainRestore},
    },
    keyspace::mvcc::{self, View},
    keyspace::schema::Store,
    recovery::diagnose::cluster::comparison::{
        contents::Contents,
        facts::{Facts, StateFacts},
        inputs::{OpenedInput, RecoveryInputs, open_key_space},
        pair::Pair,
        read_facts::read_state_facts,
        repaired_members::RepairedMembers,
    },
    recovery::diagnose::{AgainstError, Diagnosis, Verdict, Way, compare},
    recovery::input_index::{InputIndex, PerInput},
    recovery::join::JoinReport,
    recovery::ledger::AppliedWal,
};

/// A state that could be recovered, and how it was built.
pub(crate) struct RecoveryCandidate {
    /// The input whose db it begins with.
    pub db_input: InputIndex,
    /// The WALs that were applied to another db than their own, in order.
    pub wals_of_other_inputs: Vec<AppliedWal>,
    /// Whether they continue the WAL of `db_input`, rather than its db file.
    pub replays_own_wal_first: bool,
    /// `None` if the state is that of `db_input` as it was examined.
    pub rebuilt_state: Option<RebuiltState>,
    pub applied_entry_count: u64,
    /// What the first WAL continues, if a restore created it.
    pub restore_origin: Option<InferredRestore>,
    /// Whether the db of `db_input` was rebuilt, repaired or joined, and is not used as it is.
    pub replaces_db: bool,
    /// The damage in the input that this state does not have.
    pub repaired_damage: Vec<Finding>,
    /// The known or suspected damage that this state still has.
    pub remaining_damage: Vec<Finding>,
    /// Set if it is joined from several copies. `db_input` is then only the input under whose path
    /// and ids it is reported.
    pub merged_copies_report: Option<JoinReport>,
}

/// The result of a replay, a repair or a join.
pub(crate) struct RebuiltState {
    pub opened: Opened,
    pub facts: Facts,
}

impl RecoveryCandidate {
    /// Takes the state of `input` as it was examined, without any repair.
    pub fn from_unchanged_input(inputs: &RecoveryInputs<'_>, input: InputIndex) -> Self {
        Self {
            db_input: input,
            wals_of_other_inputs: Vec::new(),
            replays_own_wal_first: false,
            rebuilt_state: None,
            applied_entry_count: inputs
                .opened(input)
                .and_then(Opened::applied_entry_count)
                .unwrap_or_default(),
            restore_origin: None,
            replaces_db: false,
            repaired_damage: Vec::new(),
            remaining_damage: Vec::new(),
            merged_copies_report: None,
        }
    }

    pub fn wal_inputs(&self) -> impl DoubleEndedIterator<Item = InputIndex> {
        self.wals_of_other_inputs.iter().map(|log| log.input_index)
    }

    /// Returns the input whose WAL was applied last, or `db_input` if no other WAL was applied.
    pub fn input_with_last_entry(&self) -> InputIndex {
        self.wal_inputs().next_back().unwrap_or(self.db_input)
    }

    /// Returns the rule that describes how this state was built.
    pub fn classify_by_origin(&self, inputs: &RecoveryInputs<'_>) -> RecoveryRule {
        let is_member = self.opened(inputs).is_some_and(|opened| {
            let is_data_dir = opened.located().member.is_some();
            let is_wal_replayed = opened.wal_replay().is_some();
            is_data_dir || is_wal_replayed
        });

        if self.merged_copies_report.is_some() {
            RecoveryRule::MergedDamagedCopies
        } else if self.restore_origin.is_some() {
            RecoveryRule::BackupWithPostRestoreWal
        } else if !self.wals_of_other_inputs.is_empty() {
            RecoveryRule::DbWithWalOfOtherInput
        } else if is_member {
            RecoveryRule::NewestMember
        } else if inputs.facts.iter().any(Facts::is_member_with_data) {
            RecoveryRule::BackupNewerThanMembers
        } else {
            RecoveryRule::BackupWithoutMemberData
        }
    }

    /// Returns the input with the db and the one whose WAL was applied last, or `None` if no other
    /// input's WAL was applied to the db.
    pub fn db_and_last_wal(&self) -> Option<Pair> {
        let last_wal_input = self.wal_inputs().next_back()?;
        Some(Pair {
            wal_input: last_wal_input,
            db_input: self.db_input,
            applies_own_wal_first: self.replays_own_wal_first,
        })
    }

    pub fn opened<'s>(&'s self, inputs: &RecoveryInputs<'s>) -> Option<&'s Opened> {
        match &self.rebuilt_state {
            Some(rebuilt_state) => Some(&rebuilt_state.opened),
            None => inputs.opened(self.db_input),
        }
    }

    pub fn facts<'s>(&'s self, inputs: &'s RecoveryInputs<'_>) -> Option<&'s Facts> {
        match &self.rebuilt_state {
            Some(rebuilt_state) => Some(&rebuilt_state.facts),
            None => inputs.facts.for_input(self.db_input),
        }
    }

    pub fn state_facts<'s>(&'s self, inputs: &'s RecoveryInputs<'_>) -> Option<&'s StateFacts> {
        self.facts(inputs)?.state.as_ref()
    }

    pub fn is_member_with_data(&self, inputs: &RecoveryInputs<'_>) -> bool {
        self.facts(inputs).is_some_and(Facts::is_member_with_data)
    }

    /// The first request in this state whose outcome none of its dbs shows.
    pub fn first_unknown_outcome(&self, inputs: &RecoveryInputs<'_>) -> Option<UnknownOutcome> {
        let is_joined = self.merged_copies_report.is_some();
        let index_in_db = |input: InputIndex| {
            let opened = inputs.opened(input)?;
            match opened.wal_replay() {
                Some(replay) => Some(replay.consistent_index),
                None => Some(inputs.facts.for_input(input)?.state.as_ref()?.consistent_index),
            }
        };
        let dbs = inputs.indexes().filter(|input| is_joined || *input == self.db_input);
        let last_decided = dbs.filter_map(index_in_db).max();

        // Only the replay of a whole WAL knows which server answered each request.
        let is_used = |input: &InputIndex| {
            is_joined || *input == self.db_input || self.wal_inputs().any(|it| it == *input)
        };
        let replayed = inputs.indexes().filter(is_used).filter_map(|input| inputs.opened(input));
        let outcomes = replayed.chain(self.opened(inputs));
        outcomes
            .filter_map(|opened| opened.wal_replay()?.first_unknown_outcome)
            .filter(|outcome| Some(outcome.index) > last_decided)
            .min_by_key(|outcome| outcome.index)
    }

    /// The best state that `input` gives on its own. That is its db as repaired from its WAL; or
    /// its db alone, if the WAL cannot be used; or else the input as it was examined.
    pub fn from_single_input(
        inputs: &RecoveryInputs<'_>,
        repaired_members: &mut RepairedMembers,
        input: InputIndex,
    ) -> Result<Self, AgainstError> {
        let mut candidate = Self::from_unchanged_input(inputs, input);
        let Some(facts) = inputs.facts.for_input(input) else { return Ok(candidate) };
        let Some(unchanged) = inputs.opened(input) else { return Ok(candidate) };

        if let Some(repaired) = repaired_members.remove(input) {
            let state = Some(summarize_rebuilt_db(&repaired.opened, inputs)?);
            candidate.replaces_db = true;
            candidate.repaired_damage = repaired.repairs;
            candidate.remaining_damage = repaired.remaining_differences;
            candidate.rebuilt_state = Some(RebuiltState {
                opened: repaired.opened,
                facts: Facts { state, ..facts.clone() },
            });
        } else if facts.recovery_methods() == [Way::NoWal] {
            let without_wal =
                Options { no_wal: true, ..inputs.settings.read_options.file_access_only() };
            let opened = member::open(&facts.path, &without_wal, inputs.progress)?;
            candidate.rebuilt_state = Some(RebuiltState { opened, facts: facts.clone() });
        }

        let opened = candidate
            .rebuilt_state
            .as_ref()
            .map_or(unchanged, |rebuilt_state| &rebuilt_state.opened);
        if let Some(replay) = opened.wal_replay() {
            candidate.applied_entry_count = replay.applied;
            candidate.note_base(replay.base, facts);
        }

        Ok(candidate)
    }

    /// Records the damage of the input's db as repaired, if the replay began with another `base`.
    fn note_base(&mut self, base: Base, db_facts: &Facts) {
        if base != Base::Db {
            self.replaces_db = true;
            let db_damage = db_facts.findings().iter().filter(|finding| {
                finding.severity == Severity::Damage && finding.is_about_whole_db()
            });
            self.repaired_damage.extend(db_damage.cloned());
        }
    }

    /// Applies the WAL of one input to the db of another. Returns `None` if the WAL does not
    /// continue the db, or if the db is known to be wrong.
    pub fn from_db_and_other_wal(
        inputs: &RecoveryInputs<'_>,
        db_and_wal: Pair,
        inputs_grouped_by_data: &Contents,
    ) -> Result<Option<Self>, AgainstError> {
        let db_input = db_and_wal.db_input;
        let wal_input = db_and_wal.wal_input;
        let Some(db_facts) = inputs.facts.for_input(db_input) else { return Ok(None) };
        let Some(wal_dir) = wal_dir_of(inputs, wal_input) else { return Ok(None) };
        if db_facts.db_contradicts_wal() || inputs_grouped_by_data.has_wrong_data(db_input) {
            return Ok(None);
        }

        let mut candidate = Self::from_unchanged_input(inputs, db_input);
        let must_bypass_own_wal = db_facts.is_data_dir() && !db_and_wal.applies_own_wal_first;
        if !must_bypass_own_wal {
            if let Some(replay) = inputs.opened(db_input).and_then(Opened::wal_replay) {
                candidate.note_base(replay.base, db_facts);
            }
            return candidate.apply_later_entries_of(inputs, wal_input);
        }

        let with_other_wal =
            Options { wal_dir: Some(wal_dir.to_owned()), ..inputs.reopen_options(db_input) };
        let replayed = member::open(&db_facts.path, &with_other_wal, inputs.progress)?;
        if let Some(replay) = replayed.wal_replay() {
            candidate.note_base(replay.base, db_facts);
        }
        let db_without_own_wal = Self { applied_entry_count: 0, ..candidate };
        db_without_own_wal.adopt_wal_replay(inputs, wal_input, replayed)
    }

    /// Finds the backup from which the member of `wal_input` was restored, and applies the member's
    /// WAL to it. Backups with equal contents count as one.
    ///
    /// The inner error says why the backup or the revision bump cannot be determined. Returns
    /// `None` if there is no backup, or if the WAL cannot be applied.
    pub fn from_backup_and_restored_wal(
        inputs: &RecoveryInputs<'_>,
        wal_input: InputIndex,
    ) -> Result<Option<Result<Self, UncertainRestore>>, AgainstError> {
        let Some(raft_files) = inputs.opened(wal_input).and_then(Opened::raft_files) else {
            return Ok(None);
        };
        let Some(wal_dir) = wal_dir_of(inputs, wal_input) else { return Ok(None) };
        let wal = raft_files.log();

        let (backup, origin) = match find_restored_backup(inputs, &wal)? {
            Some(Ok(found)) => found,
            Some(Err(ambiguity)) => return Ok(Some(Err(ambiguity))),
            None => return Ok(None),
        };

        let options = inputs.reopen_options(backup.index);
        let Some(replayed) = backup.opened.copy_with_wal_after_restore(
            wal_dir,
            origin.start_revision,
            &options,
            inputs.progress,
        )?
        else {
            return Ok(None);
        };

        let candidate = Self {
            restore_origin: Some(origin),
            ..Self::from_unchanged_input(inputs, backup.index)
        };
        Ok(candidate.adopt_wal_replay(inputs, wal_input, replayed)?.map(Ok))
    }

    /// Whether this is a backup with the WAL of a restored cluster whose id was derived from it.
    pub fn is_restore_proven(&self) -> bool {
        self.restore_origin.is_some_and(|origin| origin.is_proven)
    }

    /// Returns a new candidate that continues this one with the entries of `input`, which is a
    /// member with a WAL, or a continuous archive.
    ///
    /// Returns `None` if its entries do not continue this state, if this state already ends in that
    /// input, or if this state's own db and WAL disagree.
    pub fn apply_later_entries_of(
        &self,
        inputs: &RecoveryInputs<'_>,
        input: InputIndex,
    ) -> Result<Option<Self>, AgainstError> {
        let Some(opened) = self.opened(inputs) else { return Ok(None) };
        let Some(facts) = self.facts(inputs) else { return Ok(None) };
        let Some(state) = &facts.state else { return Ok(None) };
        let has_applied_this_input = input == self.input_with_last_entry();
        if has_applied_this_input || facts.has_db_wal_conflict() {
            return Ok(None);
        }

        let ends_with_own_wal = self.wals_of_other_inputs.is_empty() && facts.is_data_dir();
        let mut extended = self.clone_without_rebuilt_db();
        extended.replays_own_wal_first |= ends_with_own_wal;

        match wal_dir_of(inputs, input) {
            Some(wal_dir) => {
                let replayed = opened.copy_with_wal(
                    wal_dir,
                    &inputs.reopen_options(input),
                    inputs.progress,
                )?;
                extended.adopt_wal_replay(inputs, input, replayed)
            }
            None => extended.apply_archived_entries(inputs, input, opened, state),
        }
    }

    /// Copies the record of how the state was built, but neither its data nor the report of a join.
    fn clone_without_rebuilt_db(&self) -> Self {
        Self {
            rebuilt_state: None,
            merged_copies_report: None,
            wals_of_other_inputs: self.wals_of_other_inputs.clone(),
            repaired_damage: self.repaired_damage.clone(),
            remaining_damage: self.remaining_damage.clone(),
            ..*self
        }
    }

    /// Applies the entries of the continuous archive `archive_input` to a copy of `db_before`, and
    /// makes the result this candidate's state. Returns `None` if the input is no such archive, or
    /// if its entries cannot be applied.
    fn apply_archived_entries(
        mut self,
        inputs: &RecoveryInputs<'_>,
        archive_input: InputIndex,
        db_before: &Opened,
        state_before: &StateFacts,
    ) -> Result<Option<Self>, AgainstError> {
        let Some(archive_facts) = inputs.facts.for_input(archive_input) else { return Ok(None) };
        let Some(archive) = inputs.opened(archive_input) else { return Ok(None) };
        let options = inputs.reopen_options(archive_input);
        let Some(archived_wal) = archive.read_archived_wal(AppliedEntries::Included, &options)?
        else {
            return Ok(None);
        };

        let index_before = state_before.consistent_index;
        let Some(replayed) =
            archived_wal.apply_to_copy_of(db_before, index_before, inputs.progress)?
        else {
            return Ok(None);
        };
        drop(archived_wal);

        let state_after = summarize_rebuilt_db(&replayed, inputs)?;
        let last_index = state_after.consistent_index;
        self.applied_entry_count += last_index.saturating_sub(index_before);
        self.wals_of_other_inputs.push(AppliedWal {
            input_index: archive_input,
            consistent_index_before: index_before,
            revision_before: state_before.revision,
            last_index,
        });

        let diagnosis = diagnosis_of_rebuilt_db(Verdict::Recoverable, Vec::new());
        let facts =
            Facts { state: Some(state_after), ..archive_facts.clone_with_diagnosis(diagnosis) };
        self.rebuilt_state = Some(RebuiltState { opened: replayed, facts });

        Ok(Some(self))
    }

    /// Makes `replayed` the state of this candidate. It must be the result of replaying the WAL of
    /// `wal_input` on the candidate's db.
    ///
    /// Returns `None` if the replay did not start from that db, applied nothing, or stopped before
    /// the end of the WAL.
    fn adopt_wal_replay(
        mut self,
        inputs: &RecoveryInputs<'_>,
        wal_input: InputIndex,
        replayed: Opened,
    ) -> Result<Option<Self>, AgainstError> {
        replayed.check()?;
        let Some(replay) = replayed.wal_replay() else { return Ok(None) };
        let Some(wal_facts) = inputs.facts.for_input(wal_input) else { return Ok(None) };
        let Some(db_facts) = inputs.facts.for_input(self.db_input) else { return Ok(None) };
        let Some(wal_dir) = wal_dir_of(inputs, wal_input) else { return Ok(None) };

        // A member stops at the entry that removes it.
        let last_wal_index = wal_facts.log.as_ref().map_or(u64::MAX, |log| log.last().index);
        let was_member_removed = replay.removed_self.is_some();
        let stopped_early = replay.applied_to() < last_wal_index && !was_member_removed;
        let started_from_db_file = replay.base == Base::Db;
        if !started_from_db_file || replay.applied == 0 || stopped_early {
            return Ok(None);
        }

        let lossy_damage = replay.broken.as_ref().filter(|damage| !damage.bridged);
        let last_intact_index = lossy_damage.map(|damage| damage.good_to);
        let verdict = if last_intact_index.is_some() {
            Verdict::RecoverableWithLoss
        } else {
            Verdict::Recoverable
        };
        let replay_borrowed_wal = Way::LogOf {
            wal_dir: wal_dir.to_owned(),
            after_own: self.replays_own_wal_first,
            to: last_intact_index,
        };
        let diagnosis = Diagnosis {
            verdict,
            findings: wal_facts.findings().to_vec(),
            ways: vec![replay_borrowed_wal],
        };

        // The result is the state of the WAL's member, but commands reach it by the db's path.
        let facts = Facts {
            path: db_facts.path.clone(),
            given_wal_dir: db_facts.given_wal_dir.clone(),
            state: Some(summarize_rebuilt_db(&replayed, inputs)?),
            ..wal_facts.clone_with_diagnosis(diagnosis)
        };

        self.applied_entry_count += replay.applied;
        self.wals_of_other_inputs.extend(AppliedWal::from_last_replay(wal_input, &replayed));
        self.rebuilt_state = Some(RebuiltState { opened: replayed, facts });

        Ok(Some(self))
    }
}

pub(super) fn diagnosis_of_rebuilt_db(verdict: Verdict, findings: Vec<Finding>) -> Diagnosis {
    Diagnosis { verdict, findings, ways: vec![Way::Plain] }
}

/// Returns `None` if `input` is no member.
fn wal_dir_of<'i>(inputs: &RecoveryInputs<'i>, input: InputIndex) -> Option<&'i Path> {
    Some(&inputs.opened(input)?.member_files()?.wal_dir)
}

/// Collects the facts about a db that was built in memory, and counts its live keys.
fn summarize_rebuilt_db(
    opened: &Opened,
    inputs: &RecoveryInputs<'_>,
) -> Result<StateFacts, mvcc::Error> {
    let live_key_count = match open_key_space(opened)? {
        Some(key_space) => Some(View::latest(&key_space, inputs.progress)?.all_keys().len() as u64),
        None => None,
    };

    read_state_facts(&Store::new(opened.database()?), opened, live_key_count, &Clock::default())
}

/// A backup and how it was restored, or why the inputs do not show that.
type RestoredBackup<'f, 'i> = Result<(OpenedInput<'f, 'i>, InferredRestore), UncertainRestore>;

/// Finds the backup whose restore began `wal`: by the cluster id, or else by the revisions that
/// the entries name. Returns `None` if there is no backup, or if the WAL cannot be applied.
fn find_restored_backup<'f, 'i>(
    inputs: &'f RecoveryInputs<'i>,
    wal: &Log<'_>,
) -> Result<Option<RestoredBackup<'f, 'i>>, mvcc::Error> {
    let mut backups = Vec::from_iter(inputs.usable_backups());
    backups.sort_by_key(|backup| &backup.facts.path);
    for backup in backups {
        if let Some(origin) = backup.opened.restore_proven_by(wal, inputs.progress)? {
            return Ok(Some(Ok((backup, origin))));
        }
    }

    let (dbs, backups): (Vec<_>, Vec<_>) = distinct_backups_newest_first(inputs)?
        .into_iter()
        .filter_map(|backup| Some((backup.opened.database().ok()?, backup)))
        .unzip();
    let bump = inputs.settings.restore_revision_bump();
    Ok(match restored::infer_restore(&dbs, wal, bump, inputs.progress) {
        Ok(Ok(origin)) => backups.into_iter().nth(origin.backup_index).map(|it| Ok((it, origin))),
        Ok(Err(ambiguity)) => (!dbs.is_empty()).then_some(Err(ambiguity)),
        Err(replay::Error::Interrupted(stop)) => return Err(stop.into()),
        // The ledger counts the entries of a WAL that cannot be applied.
        Err(_) => None,
    })
}

/// Returns the usable backups, the highest consistent index first. Of several with the same
/// revision and keys, only the first is kept.
fn distinct_backups_newest_first<'f, 'i>(
    inputs: &'f RecoveryInputs<'i>,
) -> Result<Vec<OpenedInput<'f, 'i>>, mvcc::Error> {
    let mut backups = Vec::from_iter(inputs.usable_backups());
    backups.sort_by_key(|backup| {
        let consistent_index = backup.facts.recoverable_state().map(|state| state.consistent_index);
        (Reverse(consistent_index), &backup.facts.path)
    });

    let mut distinct_backups: Vec<OpenedInput<'_, '_>> = Vec::new();
    for backup in backups {
        let mut is_duplicate = false;
        for kept in &distinct_backups {
            is_duplicate |= have_same_data(kept.opened, backup.opened, inputs)?;
        }
        if !is_duplicate {
            distinct_backups.push(backup);
        }
    }

    Ok(distinct_backups)
}

fn have_same_data(
    a: &Opened,
    b: &Opened,
    inputs: &RecoveryInputs<'_>,
) -> Result<bool, mvcc::Error> {
    let (Some(keys_a), Some(keys_b)) = (open_key_space(a)?, open_key_space(b)?) else {
        return Ok(false);
    };
    if keys_a.current_revision() != keys_b.current_revision() {
        return Ok(false);
    }

    let difference = compare(&keys_a, &keys_b, inputs.progress)?;
    Ok(difference.is_none())
}
