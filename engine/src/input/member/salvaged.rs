//! An input whose db was replaced by what a salvage could read of it.
//!
//! This file only holds the result. The jobs run the salvage, in `jobs/reading/salvage`.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

use serde::{Serialize, Serializer};

use super::{
    Assumptions, Committed, DbState, Opened, origin::StateOrigin, wal_state::ReplayOutcome,
};
use crate::{
    base::{finding::Finding, source::Source},
    input::replay::Report,
};

/// Describes what an answer from a damaged input lacks. The findings of that answer say the same in
/// words.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Losses {
    /// The damaged input.
    #[serde(serialize_with = "serialize_path_lossily")]
    pub path: PathBuf,
    /// Whether the damage is proven to have cost no record. Otherwise any key or change that is
    /// absent may have existed.
    pub complete: bool,
    /// Whether no record of the db can be read. The data is then empty, its revisions are unknown,
    /// and only the WAL shows changes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wal_only: bool,
    /// Number of pages that the db refers to but that cannot be read. A lost branch page can hide
    /// further ones. `None` with [`Losses::wal_only`].
    pub lost_pages: Option<u64>,
    /// The first and last revision of each range after the last compaction that has no record. The
    /// list is cut after [`Limits::max_findings`](crate::limits::Limits::max_findings) ranges.
    /// `None` with [`Losses::wal_only`].
    pub missing_revisions: Option<Vec<(i64, i64)>>,
    /// Number of lost records that the WAL has supplied.
    pub records_from_wal: u64,
    /// Later revisions come from applying WAL entries to the incomplete db, so they may differ from
    /// those of the member.
    pub replayed_after: Option<i64>,
    /// Set if the report of the db does not show how much of it is committed.
    #[serde(skip)]
    pub(crate) committed: Option<Committed>,
    /// What the salvage had to guess.
    #[serde(skip)]
    pub(crate) assumptions: Assumptions,
}

fn serialize_path_lossily<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&path.to_string_lossy())
}

/// A salvaged db.
pub(crate) struct SalvagedDb {
    pub source: Source,
    /// The result of applying the WAL to it, if that was possible.
    pub report: Option<Report>,
    pub losses: Losses,
    /// The damage and the losses in words.
    pub findings: Vec<Finding>,
}

impl Opened {
    /// Replaces the data with what was salvaged from `damaged_db`. The WAL stays open.
    pub(crate) fn with_salvaged_db(mut self, damaged_db: Source, salvaged_db: SalvagedDb) -> Self {
        let SalvagedDb { source, report, losses, findings } = salvaged_db;
        self.remarks.extend(findings);

        if let Some(wal) = &mut self.wal_state {
            if wal.db_check.state == DbState::Sound {
                wal.db_check.state = DbState::Damaged;
            }
            wal.replay_outcome = match report {
                Some(report) => ReplayOutcome::Replayed(Box::new(report)),
                None => ReplayOutcome::DbDamaged,
            };
            wal.cached_scan = OnceLock::new();
        }

        Self {
            db_bytes: source,
            origin: StateOrigin::Salvaged { damaged_db, losses: Box::new(losses) },
            meta_before_replay: None,
            still_compressed_db: None,
            cached_revisions: OnceLock::new(),
            read_cache: Default::default(),
            ..self
        }
    }

    /// Returns whether the data was salvaged and may lack records. The absence of a record or a key
    /// then proves nothing.
    pub fn has_holes(&self) -> bool {
        self.losses().is_some_and(|losses| !losses.complete)
    }

    /// See [`Losses::wal_only`].
    pub(crate) fn is_wal_only(&self) -> bool {
        self.losses().is_some_and(|losses| losses.wal_only)
    }

    /// Returns the bytes to search for deleted records in free pages. A salvaged db has no free
    /// pages, so for it these are the bytes of the damaged file.
    #[cfg(feature = "kube")]
    pub(crate) fn carvable_bytes(&self) -> &[u8] {
        self.damaged_db_before_salvage().unwrap_or(&self.db_bytes).bytes()
    }
}
