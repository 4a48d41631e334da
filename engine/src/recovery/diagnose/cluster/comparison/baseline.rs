//! Compares each raft log with that of one input: how far they agree, and what was overruled.

use super::{
    contents::Contents,
    facts::Facts,
    history::{Relation, relate},
    pair::Pair,
    survey::{Survey, last_log_entry},
};
use crate::recovery::input_index::{InputIndex, PerInput};

/// How the log of one input relates to a reference log. All fields are `None` if the two cannot be
/// compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogOverlap {
    /// Index up to which its entries are equal to those of the reference.
    pub agrees_to: Option<u64>,
    /// First and last index of its entries after `agrees_to` that the leader of a later term did
    /// not have.
    pub diverged: Option<(u64, u64)>,
    /// The entries in `diverged`, if they cannot have been acknowledged to a client. This is
    /// certain if every majority includes a voter whose complete log is available.
    pub overruled: Option<(u64, u64)>,
    /// How many entries of the reference it lacks.
    pub behind: Option<u64>,
}

/// The member that raft's rules prefer. The other members are compared with it, and the search for
/// the best state starts there. It need not be the input that is recovered in the end.
#[derive(Clone, Debug)]
pub struct Baseline {
    /// `None` if no member is usable, or none can be preferred.
    pub member: Option<InputIndex>,
    /// How the log of each input relates to that of the member.
    pub overlaps: Vec<LogOverlap>,
    /// Whether members hold different data, and no majority shows which are right.
    pub is_undecided: bool,
}

/// A data dir whose keys and values should agree with those of the others.
pub(super) struct DirWithReplayLimit {
    pub input: InputIndex,
    /// `None` if the dir is compared with all of its entries applied.
    pub rewind_to_raft_index: Option<u64>,
}

impl Baseline {
    /// Chooses the best of all members, and compares each log with its log.
    pub fn new(survey: &Survey, facts: &[Facts]) -> Self {
        let overlaps = vec![LogOverlap::default(); facts.len()];
        Self { member: None, overlaps, is_undecided: false }.among(survey, facts, |_| true)
    }

    /// Moves the baseline to the best member that is allowed.
    pub fn among(
        self,
        survey: &Survey,
        facts: &[Facts],
        is_allowed: impl Fn(InputIndex) -> bool,
    ) -> Self {
        let member = survey.best_member(facts, is_allowed);
        let overlaps = match member {
            Some(member) => self.overlaps_with(survey, facts, member, None),
            None => self.overlaps,
        };
        Self { member, overlaps, is_undecided: self.is_undecided }
    }

    /// If members of one raft history hold different data, moves the baseline to the best of those
    /// that `contents` takes to be correct, or to none if it cannot tell.
    pub fn with_correct_data(self, survey: &Survey, facts: &[Facts], contents: &Contents) -> Self {
        if !contents.has_different_data() || !survey.has_single_history() {
            return self;
        }

        match contents.inputs_with_correct_data() {
            Some(correct) => self.among(survey, facts, |input| correct.contains(&input)),
            None => Self { member: None, is_undecided: true, ..self },
        }
    }

    /// Compares each log with that of `source`, which is read to its end if it continues another
    /// db as `db_and_wal`. A log that cannot be compared with it, as with a backup, keeps its
    /// overlap with the baseline.
    pub fn overlaps_with(
        &self,
        survey: &Survey,
        facts: &[Facts],
        source: InputIndex,
        db_and_wal: Option<Pair>,
    ) -> Vec<LogOverlap> {
        let compare = |input, input_facts| {
            let source_facts = facts.for_input(source)?;
            let source_end = match db_and_wal {
                Some(pair) => last_log_entry(facts, pair.wal_input)?,
                None => source_facts.last_recoverable_entry()?,
            };
            let Relation::Same { to: agrees_to, differ_from } = relate(source_facts, input_facts)?
            else {
                return None;
            };
            let input_end = last_log_entry(facts, input)?;

            let diverged = differ_from
                .filter(|&first_conflict| {
                    input_end < source_end && first_conflict <= input_end.index
                })
                .map(|first_conflict| (first_conflict, input_end.index));
            // With five members, the three missing ones may have committed these entries later.
            let overruled = diverged.filter(|_| survey.do_wals_cover_quorum());
            let behind =
                if input == source { 0 } else { source_end.index.saturating_sub(agrees_to) };
            Some(LogOverlap {
                agrees_to: Some(agrees_to),
                diverged,
                overruled,
                behind: Some(behind),
            })
        };

        facts
            .with_input_indexes()
            .zip(&self.overlaps)
            .map(|((input, input_facts), earlier)| compare(input, input_facts).unwrap_or(*earlier))
            .collect()
    }
}

/// Lists the data dirs whose keys and values should agree. Empty if there is no [`Baseline`].
///
/// A dir that has applied entries beyond its agreement with the baseline is rewound, because
/// members need not agree on those. Backup files, unusable dirs and older copies of a member's dir
/// are left out.
pub(super) fn comparable_dirs(survey: &Survey, facts: &[Facts]) -> Vec<DirWithReplayLimit> {
    let baseline = Baseline::new(survey, facts);
    if baseline.member.is_none() {
        return Vec::new();
    }

    let mut dirs = Vec::new();
    let results = survey.standings().iter().zip(&baseline.overlaps);
    for ((input, dir), (standing, overlap)) in facts.with_input_indexes().zip(results) {
        if standing.has_newer_copy() || dir.is_backup_file {
            continue;
        }
        let Some(applied_index) = dir.recoverable_state().and_then(|state| state.applied) else {
            continue;
        };
        let Some(last_entry) = last_log_entry(facts, input) else { continue };

        // If the logs do not overlap, it is unknown whether the end of the shorter one was
        // overruled.
        let last_applied_wal_index = applied_index.min(last_entry.index);
        let rewind_to_raft_index =
            overlap.agrees_to.filter(|&shared_index| shared_index < last_applied_wal_index);
        dirs.push(DirWithReplayLimit { input, rewind_to_raft_index });
    }

    dirs
}
