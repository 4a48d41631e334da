//! Finds the backup and the revision from which the log of a restored cluster continues.
//!
//! Unless its cluster id was derived from the backup, such a log names neither, and a wrong guess turns transactions around. But clients name revisions in their compares and
//! compactions. Each guess gets a [`Trial`], which applies the log and notes the revisions that the guess explains. A guess
//! is taken only if it beats every other one that gives another state. [`image`] then does to the backup what the restore did.

mod image;
mod trial;

pub(super) use image::keeps_alarms;
pub(crate) use image::{patch_as_restored, patch_with_bumped_revision};

use self::trial::{Start, Trial, Trials};
use super::Error;
use crate::{
    base::{finding::counted, progress::Progress},
    formats::{bolt::Db, wal::Log},
};

/// People choose multiples of this as a bump. Another bump suggests that the backup is the wrong one.
const USUAL: i64 = 1000;
/// A bump from this size on leaves the revisions of the old cluster behind, and no accident gives a multiple of it.
pub(crate) const MIN_LARGE_BUMP: i64 = 1_000_000;
/// If two guesses explain different revisions, the winner must explain this many times as many.
const MARGIN: usize = 4;
/// How many revisions must show a small, unusual bump. Clients of the old cluster name such revisions too.
const MANY: usize = 8;

/// What a restored log continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InferredRestore {
    /// Index of the backup.
    pub backup_index: usize,
    /// The revision at which the restored cluster began.
    pub start_revision: i64,
    /// The bump, or `None` if nothing shows it. Then keys and values are right, but their revisions may not be.
    pub bump_if_known: Option<u64>,
    /// False if the bump was inferred from the WAL, and is neither 0 nor a round number.
    pub is_bump_plausible: bool,
    /// Number of revisions in compares that neither the backup nor the log has for that key.
    pub unexplained_revision_count: usize,
    /// Number of revisions in compares and compactions that they have.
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

/// Chooses among `backups`. `bump` is that of the restore, if the caller knows it. `log` must come from a restore.
pub(crate) fn infer_restore(
    backups: &[Db<'_>],
    log: &Log<'_>,
    bump: Option<u64>,
    progress: &dyn Progress,
) -> Result<Result<InferredRestore, UncertainRestore>, Error> {
    let trials = Trials::new(log)?;
    let mut all = Vec::new();
    for (number, backup) in backups.iter().enumerate() {
        all.extend(trials.on(number, backup, bump, progress)?);
    }
    Ok(choose(&all, bump))
}

fn choose(all: &[Trial], given: Option<u64>) -> Result<InferredRestore, UncertainRestore> {
    let may_win = |one: &&Trial| one.start.is_given || given.is_none();
    let rank = |one: &&Trial| {
        let usual = one.start.usual();
        (
            one.pins,
            usual.min(one.pins.saturating_mul(2)),
            one.explained.len(),
            usual,
            !one.start.is_far(),
        )
    };
    let best = all
        .iter()
        .filter(may_win)
        .rev()
        .max_by_key(rank)
        .ok_or(UncertainRestore::SeveralBackupsMatch)?;
    let unbeaten: Vec<&Trial> =
        all.iter().filter(may_win).filter(|one| !beats(best, one)).collect();
    if let Some(given) = given {
        // Clients of the old cluster name revisions far below a bump. Those contradict nothing.
        let least = i64::try_from(given / 2).ok().filter(|half| (1..MIN_LARGE_BUMP).contains(half));
        let shown = all.iter().filter(|one| one.start.bump() >= least.unwrap_or(MIN_LARGE_BUMP));
        let shown = shown.filter(|one| one.pins >= 2 && one.pins > best.pins.saturating_mul(2));
        if let Some(shown) = shown.max_by_key(|one| one.pins) {
            return Err(UncertainRestore::OtherStartRevision(shown.start.revision));
        }
    }
    let is_confirmed = best.pins > 0 && best.start.usual() > 0;
    let is_doubtful = best.doubts > best.explained.len() || (best.doubts > 0 && !is_confirmed);
    if unbeaten.iter().any(|one| one.backup != best.backup) {
        return Err(UncertainRestore::SeveralBackupsMatch);
    }
    let is_alone = unbeaten.iter().all(|one| one.start.revision == best.start.revision);
    let is_known = is_alone && (given.is_some() || best.pins >= best.start.pins_needed());
    let matters = |one: &Trial| one.course != best.course || one.is_inexact;
    let far =
        all.iter().filter(|one| one.backup == best.backup && one.start.is_far() && given.is_none());
    if !is_known && unbeaten.iter().copied().chain(far).any(matters) {
        // No bump explains a compare that contradicts the backup itself.
        let doubts = all.iter().map(|one| one.doubts).min().filter(|it| *it > 0 && is_doubtful);
        return Err(doubts.map_or(UncertainRestore::Bump, UncertainRestore::UnexplainedRevisions));
    }
    if is_doubtful && given.is_none() {
        return Err(UncertainRestore::UnexplainedRevisions(best.doubts));
    }
    let is_better = |one: &&Trial| {
        one.pins >= one.start.pins_needed()
            && one.pins > best.pins
            && one.doubts < best.doubts
            && one.course != best.course
    };
    let better =
        all.iter().filter(|one| given.is_some() && one.backup == best.backup).find(is_better);
    Ok(InferredRestore {
        bump_shown_by_wal: better.map(|one| one.start.bump().unsigned_abs()),
        backup_index: best.backup,
        start_revision: best.start.revision,
        bump_if_known: given.or(is_known.then(|| best.start.bump().unsigned_abs())),
        is_bump_plausible: given.is_some() || !is_known || best.start.usual() > 0,
        unexplained_revision_count: best.doubts,
        explained_revision_count: best.explained.len(),
        is_proven: false,
    })
}

/// Whether the evidence rules out `rival`.
fn beats(best: &Trial, rival: &Trial) -> bool {
    let is_same_start = best.pins > 0 && best.start.revision == rival.start.revision;
    if is_same_start && best.start.usual() > rival.start.usual() {
        return true;
    }
    let own = best.explained.difference(&rival.explained).count();
    let theirs = rival.explained.difference(&best.explained).count();
    own > 0 && own >= theirs.saturating_mul(MARGIN)
}

impl Start {
    /// 2 without a bump, 1 with a round one, and otherwise 0.
    fn usual(&self) -> usize {
        match self.bump() {
            0 => 2,
            bump => usize::from(!self.is_far() && bump % USUAL == 0),
        }
    }

    /// How many revisions must show this start.
    fn pins_needed(&self) -> usize {
        match self.bump() {
            MIN_LARGE_BUMP.. if self.bump() % MIN_LARGE_BUMP == 0 => 1,
            MIN_LARGE_BUMP.. => 2,
            _ if self.usual() > 0 => 2,
            _ => MANY,
        }
    }

    /// The bump that gives this start. etcdutl counts from the last record, even if a compaction has removed later ones.
    fn bump(&self) -> i64 {
        let [by_record, by_store] = self.bases.map(|base| self.revision.saturating_sub(base));
        match () {
            () if self.revision == self.unraised => 0,
            () if by_record % USUAL == 0 => by_record,
            () => by_store,
        }
    }
}
