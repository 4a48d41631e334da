//! Applies the WAL of a damaged member if it continues from the saved db.

use crate::{
    base::{limits::Limits, progress::Progress},
    error::Error,
    forensics::salvage::Survey,
    formats::bolt::Db,
    formats::wal::{Log, LoggedEntry},
    input::datadir::MemberFiles,
    input::replay::{self, Base, Boot, Commit, RaftFiles, Replayed, Until},
    keyspace::schema::{MetaRecords, Store},
};

/// The WAL of a damaged member.
#[derive(Clone, Copy)]
pub(crate) struct MemberLog<'r> {
    pub files: &'r MemberFiles,
    pub raft: &'r RaftFiles,
    /// Which of its entries to apply.
    pub commit: Commit,
    /// Raft index of the last entry to apply.
    pub to: Option<u64>,
}

impl<'r> MemberLog<'r> {
    /// Finds the entry from which the WAL continues the db, or explains why it does not. Runs before anything is saved.
    pub(super) fn connect(
        self,
        survey: &Survey<'_>,
        limits: Limits,
    ) -> Result<Result<Connected<'r>, Apart>, Error> {
        if self.files.segments.is_empty() {
            return Ok(Err(Apart::NoLog));
        }
        let Some(rest) = survey.without_keys()? else {
            return Ok(Err(Apart::IndexLost));
        };
        let store = Store::new(Db::from_bytes(&rest.db, limits)?);
        let (meta, _) = MetaRecords::read(&store)?;
        let after = meta.consistent_index.unwrap_or_default();
        let log = self.raft.log();
        let boot = match Boot::new(self.files, &log, Some(&meta), &self.raft.snapfiles()) {
            Ok(boot) if boot.base == Base::Db => boot,
            Ok(_) => return Ok(Err(Apart::Gap(after))),
            Err(error) => return Ok(Err(Apart::Refused(error.to_string()))),
        };
        let until = Until { commit: self.commit, to: self.to };
        if let Err(error) = replay::target(&store, rest.revision, &log, &boot, until) {
            return Ok(Err(Apart::Refused(error.to_string())));
        }
        Ok(Ok(Connected { raft: self.raft, log, boot, until, after }))
    }
}

/// Why a WAL does not continue the db.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Apart {
    #[error("there is no WAL")]
    NoLog,
    #[error("the db's consistent index is lost, so the next WAL entry cannot be determined")]
    IndexLost,
    #[error("the db ends at entry {0}, and the next entries are missing from the WAL")]
    Gap(u64),
    #[error("{0}")]
    Refused(String),
}

/// A WAL that continues from a db.
pub(crate) struct Connected<'r> {
    raft: &'r RaftFiles,
    log: Log<'r>,
    boot: Boot<'r>,
    until: Until,
    /// Raft index of the last entry that the db contains.
    after: u64,
}

impl<'r> Connected<'r> {
    /// Returns how many entries the WAL has after the last one in the db.
    pub(super) fn entries_after(&self) -> u64 {
        self.log.last_index().unwrap_or_default().saturating_sub(self.after)
    }

    /// The entries after the last one in the db, up to the raft index `last`.
    pub fn entries_to(&self, last: u64) -> impl Iterator<Item = &LoggedEntry<'r>> {
        let applied = self.after.saturating_add(1)..=last;
        self.boot.entries.iter().filter(move |logged| applied.contains(&logged.entry.index))
    }

    /// Applies the WAL to the saved db `db`. The inner error says why it cannot be applied.
    pub fn apply(
        &self,
        db: &Db<'_>,
        progress: &dyn Progress,
    ) -> Result<Result<Replayed, replay::Error>, Error> {
        let replayed = replay::replay(db, &self.log, &self.boot, self.until, progress);
        self.raft.check()?;
        match replayed {
            Err(replay::Error::Interrupted(interrupted)) => Err(interrupted.into()),
            replayed => Ok(replayed),
        }
    }
}
