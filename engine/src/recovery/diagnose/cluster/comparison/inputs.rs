//! Holds all examined inputs of a recovery, and fills in what they show about each other.

use super::{
    examined::Examined, facts::Facts, given::RecoverySettings, salvaged::demote_salvaged_inputs,
};
use crate::{
    base::finding::{Code, Finding, Place},
    base::ids::ClusterId,
    base::progress::Progress,
    input::member::{Opened, Options},
    keyspace::mvcc::{Error, KeySpace},
    keyspace::schema::Store,
    keyspace::snapshot::Verification,
    recovery::input_index::{InputIndex, PerInput},
    recovery::ledger,
};

/// The data dirs and backups of one recovery.
pub(crate) struct RecoveryInputs<'i> {
    pub examined: &'i [Examined],
    /// A copy of the facts in `examined`, with what the inputs show about each other.
    pub facts: Vec<Facts>,
    pub settings: &'i RecoverySettings,
    pub progress: &'i dyn Progress,
    /// One finding for each db that a replay shows to be damaged.
    pub lost_write_findings: Vec<Finding>,
    pub unexplained_db_mismatches: Vec<UnexplainedDbMismatch>,
}

/// An input that could be opened, with its facts.
#[derive(Clone, Copy)]
pub(crate) struct OpenedInput<'f, 'i> {
    pub index: InputIndex,
    pub facts: &'f Facts,
    pub opened: &'i Opened,
}

/// The WALs do not lead from the older db to the newer one, and nothing shows which is wrong.
#[derive(Clone)]
pub(crate) struct UnexplainedDbMismatch {
    pub older_input: InputIndex,
    pub newer_input: InputIndex,
    pub finding: Finding,
}

impl<'i> RecoveryInputs<'i> {
    pub fn new(
        examined: &'i [Examined],
        settings: &'i RecoverySettings,
        progress: &'i dyn Progress,
    ) -> Self {
        let mut facts: Vec<Facts> = examined.iter().map(|input| input.facts.clone()).collect();
        demote_salvaged_inputs(&mut facts, examined);
        infer_missing_ids(&mut facts);

        Self {
            examined,
            facts,
            settings,
            progress,
            lost_write_findings: Vec::new(),
            unexplained_db_mismatches: Vec::new(),
        }
    }

    pub fn indexes(&self) -> impl Iterator<Item = InputIndex> + use<> {
        (0..self.facts.len()).map(InputIndex::new)
    }

    /// Returns `None` if the input could not be opened.
    pub fn opened(&self, input: InputIndex) -> Option<&'i Opened> {
        self.examined.for_input(input)?.opened.as_ref()
    }

    /// The path for messages. Empty if there is no such input.
    pub fn display_path(&self, input: InputIndex) -> String {
        self.facts
            .for_input(input)
            .map(|facts| facts.path.display().to_string())
            .unwrap_or_default()
    }

    /// Copies the facts, so that a subset of the data dirs can be compared. The other dirs are
    /// blanked rather than removed, so that the indexes stay valid. Backup files are always kept.
    pub fn selected_facts(&self, is_selected: impl Fn(InputIndex) -> bool) -> Vec<Facts> {
        let mut copies = Vec::new();
        for (input, facts) in self.facts.with_input_indexes() {
            if is_selected(input) || facts.is_backup_file {
                copies.push(facts.clone());
            } else {
                copies.push(facts.blanked());
            }
        }

        copies
    }

    /// Converts the inputs for the ledger, which checks the recovered data for lost writes. A db
    /// does not count as intact there if a WAL contradicts it, or if it is a partial salvage that
    /// counts as damaged.
    pub fn to_loss_check_inputs(&self) -> Vec<ledger::RecoveryInput<'i>> {
        let mut ledger_inputs = Vec::new();
        for (input, examined) in self.examined.with_input_indexes() {
            let Examined { opened, facts, verification, .. } = examined;

            let compared_facts = self.facts.for_input(input);
            let is_contradicted_by_wal = compared_facts.is_some_and(Facts::db_contradicts_wal);
            let counts_as_damaged =
                compared_facts.is_some_and(|it| it.is_partial_salvage() && !it.has_usable_db());
            let has_intact_db =
                facts.has_usable_db() && !is_contradicted_by_wal && !counts_as_damaged;
            let is_intact_and_empty =
                facts.is_wiped() && verification.as_ref().is_some_and(Verification::is_usable);
            let open_error = facts.open_error().unwrap_or_default();

            ledger_inputs.push(ledger::RecoveryInput {
                path: &facts.path,
                opened: opened.as_ref().ok_or(open_error),
                is_intact: has_intact_db || is_intact_and_empty,
                unchosen_files: self
                    .settings
                    .unselected_backups
                    .for_input(input)
                    .map_or(&[], Vec::as_slice),
            });
        }

        ledger_inputs
    }

    pub fn all_opened(&self) -> impl Iterator<Item = OpenedInput<'_, 'i>> {
        self.facts.with_input_indexes().filter_map(|(index, facts)| {
            Some(OpenedInput { index, facts, opened: self.opened(index)? })
        })
    }

    /// The snapshots and copies of a db that are intact enough to recover from.
    pub fn usable_backups(&self) -> impl Iterator<Item = OpenedInput<'_, 'i>> {
        self.all_opened()
            .filter(|input| input.facts.is_backup_file && input.facts.recoverable_state().is_some())
    }

    /// The user's settings for file access, without those for WAL replay, and the separate WAL
    /// directory that the user gave for this input, if any.
    pub fn reopen_options(&self, input: InputIndex) -> Options {
        let wal_dir = self.facts.for_input(input).and_then(|facts| facts.given_wal_dir.clone());
        let file_access_options = self.settings.read_options.file_access_only();
        Options { wal_dir, ..file_access_options }
    }
}

/// Returns `None` if `opened` has no database.
pub(crate) fn open_key_space(opened: &Opened) -> Result<Option<KeySpace<'_>>, Error> {
    let Ok(db) = opened.database() else { return Ok(None) };
    KeySpace::open(&Store::new(db)).map(Some)
}

/// Creates the finding for damage that the inputs do not suffice to resolve.
pub(crate) fn unresolved_damage_finding(message: String) -> Finding {
    Finding::damage(Code::NotSettled, Place::File, message)
}

/// A cluster whose id some input has, with the ids of its members.
struct KnownCluster {
    id: ClusterId,
    member_ids: Vec<u64>,
}

impl KnownCluster {
    fn from_facts(facts: &Facts) -> Option<Self> {
        Some(Self { id: facts.cluster?, member_ids: facts.log.as_ref()?.conf.sorted_member_ids() })
    }

    fn has_any_member_of(&self, ids: &[u64]) -> bool {
        self.member_ids.iter().any(|id| ids.contains(id))
    }
}

/// Excludes `dir` from all comparisons, because its db belongs to none of the known clusters.
fn exclude_foreign_db(dir: &mut Facts) {
    dir.is_of_other_cluster = true;
    dir.log = None;
    dir.state = None;
}

/// Fills in the cluster id of each data dir that has lost its WAL metadata. Member ids are unique
/// to a cluster, so the dir belongs to the cluster that has one of its voters.
///
/// If just one dir matches, and just one of its voters has no dir, it also gets that voter's member
/// id.
fn infer_missing_ids(facts: &mut [Facts]) {
    let known_clusters = Vec::from_iter(facts.iter().filter_map(KnownCluster::from_facts));
    if known_clusters.is_empty() {
        return;
    }
    let members_with_dir = Vec::from_iter(facts.iter().filter_map(|input| input.member));

    let mut matched_dirs = Vec::new();
    for dir in facts.iter_mut().filter(|input| input.cluster.is_none()) {
        let Some(log) = &dir.log else { continue };
        match known_clusters.iter().find(|cluster| cluster.has_any_member_of(&log.conf.voters)) {
            Some(cluster) => {
                dir.cluster = Some(cluster.id);
                matched_dirs.push(dir);
            }
            None => exclude_foreign_db(dir),
        }
    }

    // If there are several, they may belong to the same member.
    if let [only_dir] = matched_dirs.as_mut_slice()
        && let Some(log) = &only_dir.log
    {
        let voters_without_dir =
            Vec::from_iter(log.conf.voter_ids().filter(|id| !members_with_dir.contains(id)));
        if let [only_voter] = voters_without_dir.as_slice() {
            only_dir.member = Some(*only_voter);
        }
    }
}
