//! Finds the backup and the revision from which the log of a restored cluster continues.
//!
//! Unless its cluster id was derived from the backup, such a log names neither, and a wrong guess
//! makes transactions take the wrong branch. But clients name revisions in their compares and
//! compactions. Each guess gets a [`Trial`], which applies the log and notes the revisions that the
//! guess explains. A guess is taken only if it beats every other one that gives another state.
//! [`image`] then does to the backup what the restore did.
//!
//! The *bump* is the amount by which the restore raised the revision, and the *start* is the
//! revision at which the restored cluster began.

mod image;
mod trial;

pub(super) use image::keeps_alarms;
pub(crate) use image::{patch_as_restored, patch_with_bumped_revision};

use self::trial::{StartGuess, Trial, TrialRunner};
use super::Error;
use crate::{
    base::{finding::counted, progress::Progress},
    formats::{bolt::Db, wal::Log},
};

/// People choose multiples of this as a bump. Another bump suggests that the backup is the wrong
/// one.
const ROUND_BUMP: i64 = 1000;
/// A bump from this size on leaves the revisions of the old cluster behind, and no accident gives a
/// multiple of it.
pub(crate) const MIN_LARGE_BUMP: i64 = 1_000_000;
/// If two guesses explain different revisions, the winner must explain this many times as many.
const MARGIN: usize = 4;
/// How many revisions must show a small, unusual bump. Clients of the old cluster name such
/// revisions too.
const PINS_FOR_ODD_BUMP: usize = 8;

/// The backup and the revision from which a restored log continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InferredRestore {
    /// Index of the backup.
    pub backup_index: usize,
    /// The revision at which the restored cluster began.
    pub start_revision: i64,
    /// The bump, or `None` if nothing shows it. Then keys and values are right, but their revisions
    /// may not be.
    pub bump_if_known: Option<u64>,
    /// False if the bump was inferred from the WAL, and is neither 0 nor a round number.
    pub is_bump_plausible: bool,
    /// Number of revisions in compares that neither the backup nor the log has for that key.
    pub unexplained_revision_count: usize,
    /// Number of revisions in compares and compactions that the backup or the log has.
    pub explained_revision_count: usize,
    /// A bump that the log shows, if the caller gave another one and that changes the result.
    pub bump_shown_by_wal: Option<u64>,
    /// Whether the cluster id proves the backup and the bump.
    pub is_proven: bool,
}

impl InferredRestore {
    /// A restore that needs no evidence from the entries, because its cluster id proves it.
    pub fn proven(start_revision: i64, bump: u64) -> Self {
        Self {
            backup_index: 0,
            start_revision,
            bump_if_known: Some(bump),
            is_bump_plausible: true,
            unexplained_revision_count: 0,
            explained_revision_count: 0,
            bump_shown_by_wal: None,
            is_proven: true,
        }
    }
}

/// Why a restored log cannot be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UncertainRestore {
    #[error(
        "cannot determine which revision bump was used to restore the cluster, and the outcome of transactions in the WAL depends on that value"
    )]
    Bump,
    #[error("the WAL matches more than one backup")]
    SeveralBackupsMatch,
    #[error("{} found in neither the WAL nor the backup: either clients were out of date, or this is the wrong backup",
        counted(*.0 as u64, "transaction condition refers to a revision", "transaction conditions refer to revisions"))]
    UnexplainedRevisions(usize),
    #[error(
        "the WAL shows that the restored cluster began at revision {0}, but restoring this backup with this revision bump produces a different revision"
    )]
    OtherStartRevision(i64),
}

/// Determines which of `backups` was restored, and with which bump. `bump` is that of the restore,
/// if the caller knows it. `log` must come from a restore.
pub(crate) fn infer_restore(
    backups: &[Db<'_>],
    log: &Log<'_>,
    bump: Option<u64>,
    progress: &dyn Progress,
) -> Result<Result<InferredRestore, UncertainRestore>, Error> {
    let runner = TrialRunner::new(log)?;
    let mut trials = Vec::new();
    for (backup_index, backup) in backups.iter().enumerate() {
        trials.extend(runner.try_backup(backup_index, backup, bump, progress)?);
    }
    Ok(choose(&trials, bump))
}

/// Chooses the trial that explains the log best, or fails if the evidence leaves open a choice that
/// changes the result. If the caller has `given` a bump, only the trials with that bump can win.
fn choose(trials: &[Trial], given: Option<u64>) -> Result<InferredRestore, UncertainRestore> {
    let may_win = |trial: &&Trial| trial.start.is_given || given.is_none();
    let rank = |trial: &&Trial| {
        let plausibility = trial.start.plausibility();
        (
            trial.pins,
            plausibility.min(trial.pins.saturating_mul(2)),
            trial.explained.len(),
            plausibility,
            !trial.start.is_far(),
        )
    };
    let best = trials
        .iter()
        .filter(may_win)
        .rev()
        .max_by_key(rank)
        .ok_or(UncertainRestore::SeveralBackupsMatch)?;
    let unbeaten: Vec<&Trial> =
        trials.iter().filter(may_win).filter(|trial| !beats(best, trial)).collect();

    // Refuse the given bump if the log clearly shows another start.
    if let Some(given) = given {
        // Clients of the old cluster name revisions far below a bump. Those contradict nothing.
        let min_bump =
            i64::try_from(given / 2).ok().filter(|half| (1..MIN_LARGE_BUMP).contains(half));
        let shown =
            trials.iter().filter(|trial| trial.start.bump() >= min_bump.unwrap_or(MIN_LARGE_BUMP));
        let shown =
            shown.filter(|trial| trial.pins >= 2 && trial.pins > best.pins.saturating_mul(2));
        if let Some(shown) = shown.max_by_key(|trial| trial.pins) {
            return Err(UncertainRestore::OtherStartRevision(shown.start.revision));
        }
    }

    let is_confirmed = best.pins > 0 && best.start.plausibility() > 0;
    let is_doubtful = best.doubts > best.explained.len() || (best.doubts > 0 && !is_confirmed);
    if unbeaten.iter().any(|trial| trial.backup != best.backup) {
        return Err(UncertainRestore::SeveralBackupsMatch);
    }

    // An unknown start is only acceptable if all possible starts lead to the same writes.
    let is_only_start = unbeaten.iter().all(|trial| trial.start.revision == best.start.revision);
    let is_known = is_only_start && (given.is_some() || best.pins >= best.start.pins_needed());
    let changes_result =
        |trial: &Trial| trial.effects_hash != best.effects_hash || trial.is_inexact;
    let far_trial = trials
        .iter()
        .filter(|trial| trial.backup == best.backup && trial.start.is_far() && given.is_none());
    if !is_known && unbeaten.iter().copied().chain(far_trial).any(changes_result) {
        // No bump explains a compare that contradicts the backup itself.
        let doubts =
            trials.iter().map(|trial| trial.doubts).min().filter(|it| *it > 0 && is_doubtful);
        return Err(doubts.map_or(UncertainRestore::Bump, UncertainRestore::UnexplainedRevisions));
    }
    if is_doubtful && given.is_none() {
        return Err(UncertainRestore::UnexplainedRevisions(best.doubts));
    }

    // Report another bump if it explains the log better than the given one.
    let is_better = |trial: &&Trial| {
        trial.pins >= trial.start.pins_needed()
            && trial.pins > best.pins
            && trial.doubts < best.doubts
            && trial.effects_hash != best.effects_hash
    };
    let better = trials
        .iter()
        .filter(|trial| given.is_some() && trial.backup == best.backup)
        .find(is_better);
    Ok(InferredRestore {
        bump_shown_by_wal: better.map(|trial| trial.start.bump().unsigned_abs()),
        backup_index: best.backup,
        start_revision: best.start.revision,
        bump_if_known: given.or(is_known.then(|| best.start.bump().unsigned_abs())),
        is_bump_plausible: given.is_some() || !is_known || best.start.plausibility() > 0,
        unexplained_revision_count: best.doubts,
        explained_revision_count: best.explained.len(),
        is_proven: false,
    })
}

/// Whether the evidence for `best` rules out `rival`: it has the same start with a more plausible
/// bump, or explains [`MARGIN`] times as many of the revisions on which the two differ.
fn beats(best: &Trial, rival: &Trial) -> bool {
    let is_same_start = best.pins > 0 && best.start.revision == rival.start.revision;
    if is_same_start && best.start.plausibility() > rival.start.plausibility() {
        return true;
    }

    let only_best = best.explained.difference(&rival.explained).count();
    let only_rival = rival.explained.difference(&best.explained).count();
    only_best > 0 && only_best >= only_rival.saturating_mul(MARGIN)
}

impl StartGuess {
    /// Rates how plausible the bump is: 2 without a bump, 1 with a round one, and otherwise 0.
    fn plausibility(&self) -> usize {
        match self.bump() {
            0 => 2,
            bump => usize::from(!self.is_far() && bump % ROUND_BUMP == 0),
        }
    }

    /// How many [pins](Trial::pins) are needed to accept this start. The more easily the bump can
    /// be an accident, the more are needed.
    fn pins_needed(&self) -> usize {
        match self.bump() {
            MIN_LARGE_BUMP.. if self.bump() % MIN_LARGE_BUMP == 0 => 1,
            MIN_LARGE_BUMP.. => 2,
            _ if self.plausibility() > 0 => 2,
            _ => PINS_FOR_ODD_BUMP,
        }
    }

    /// The bump that gives this start. etcdutl counts from the last record, even if a compaction
    /// has removed later ones.
    fn bump(&self) -> i64 {
        let [by_record, by_store] = self.bump_bases.map(|base| self.revision.saturating_sub(base));
        match () {
            () if self.revision == self.backup_revision => 0,
            () if by_record % ROUND_BUMP == 0 => by_record,
            () => by_store,
        }
    }
}
