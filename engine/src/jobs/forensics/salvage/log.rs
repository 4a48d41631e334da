//! Applies the WAL of a damaged member if it continues from the saved db.

use super::{LogUse, Options, named::Named};
use crate::{
    base::{progress::Progress, source::Source},
    error::{Error, Hint},
    forensics::salvage::{Report, Survey},
    formats::bolt::{Db, patch::Patched},
    formats::wal::Log,
    input::datadir::MemberFiles,
    input::member::{self, Committed, NotReplayed},
    input::replay::{self, Base, Boot, RaftFiles, Replayed, Until},
    jobs::Input,
    keyspace::schema::{MetaRecords, Store},
};

/// The WAL of a damaged member.
pub(super) struct MemberLog {
    files: MemberFiles,
    pub(super) raft: RaftFiles,
}

impl MemberLog {
    /// Opens the WAL of `input`. Returns `None` if `input` is not a member or the caller does not want the WAL.
    pub(super) fn open(input: &Input, options: &Options) -> Result<Option<Self>, Error> {
        let Some((_, member)) = &input.located().member else {
            let asks_for_log = options.wal_dir.is_some() || options.commit != <_>::default();
            let path = input.located().path.clone();
            return if asks_for_log {
                Err(member::Error::NoMember { path }.into())
            } else {
                Ok(None)
            };
        };
        if options.no_wal {
            return Ok(None);
        }
        let files = options.unpacking.member_files(member, options.wal_dir.as_deref())?;
        let raft = RaftFiles::open_with(&files, options.access, &|path, access| {
            input.open_beside(path, access)
        })?;
        Ok(Some(Self { files, raft }))
    }

    /// Checks that the WAL could be read and did not change. Otherwise it may only look short or damaged.
    pub(super) fn check(&self) -> Result<(), Error> {
        Ok(self.raft.check()?)
    }

    /// Finds the entry from which the WAL continues the db, or explains why it does not. Runs before anything is saved.
    pub(super) fn connect<'r>(
        &'r self,
        survey: &Survey<'_>,
        options: &Options,
    ) -> Result<Result<Connected<'r>, Apart>, Error> {
        if self.files.segments.is_empty() {
            return Ok(Err(Apart::NoLog));
        }
        let Some(rest) = survey.without_keys()? else {
            return Ok(Err(Apart::IndexLost));
        };
        let store = Store::new(Db::from_bytes(&rest.db, options.limits)?);
        let (meta, _) = MetaRecords::read(&store)?;
        let after = meta.consistent_index.unwrap_or_default();
        let log = self.raft.log();
        let boot = match Boot::new(&self.files, &log, Some(&meta), &self.raft.snapfiles()) {
            Ok(boot) if boot.base == Base::Db => boot,
            Ok(_) => return Ok(Err(Apart::Gap(after))),
            Err(error) => return Ok(Err(Apart::Refused(error.to_string()))),
        };
        let until = Until { commit: options.commit, to: None };
        if let Err(error) = replay::target(&store, rest.revision, &log, &boot, until) {
            return Ok(Err(Apart::Refused(error.to_string())));
        }
        Ok(Ok(Connected { raft: &self.raft, log, boot, until, after }))
    }
}

/// Why a WAL does not continue the db.
#[derive(Debug, thiserror::Error)]
pub(super) enum Apart {
    #[error("there is none")]
    NoLog,
    #[error("the db's consistent index is lost, so it is unknown which WAL entry comes next")]
    IndexLost,
    #[error("it lacks the entries that follow entry {0}, the last one in the db")]
    Gap(u64),
    #[error("{0}")]
    Refused(String),
}

/// A WAL that continues from a db.
pub(super) struct Connected<'r> {
    raft: &'r RaftFiles,
    log: Log<'r>,
    boot: Boot<'r>,
    until: Until,
    /// Raft index of the last entry that the db contains.
    after: u64,
}

/// A saved db after its WAL, if any, was applied.
pub(super) struct Saved {
    pub(super) source: Source,
    /// The changes from the WAL.
    pub(super) patched: Option<Patched>,
    pub(super) log: LogUse,
    /// How much of the state is known to be committed; `None` if no WAL was applied.
    pub(super) committed: Option<Committed>,
    /// The keys that the WAL may have had to change; `None` unless entries were applied to an incomplete db.
    pub(super) named: Option<Named>,
}

impl Saved {
    /// Applies `log` to the saved db `source`. If that is not possible, records why.
    pub(super) fn with_log(
        source: Source,
        log: Option<Result<Connected<'_>, Apart>>,
        report: &Report,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let replayed = match log {
            None => None,
            Some(Err(why)) => Some(Err(why.to_string())),
            Some(Ok(log)) => {
                let db = Db::from_bytes(source.bytes(), options.limits)?;
                let replayed = log.apply(&db, report, progress)?;
                Some(replayed.map(|replayed| (replayed, log)))
            }
        };
        let (replayed, log) = match replayed {
            None => return Ok(Self::without_log(source, None)),
            Some(Err(why)) => return Ok(Self::without_log(source, Some(why))),
            Some(Ok(replayed)) => replayed,
        };
        let source = match &replayed.patched {
            Some(patched) => source.overlaid(patched.offset, &patched.writes())?,
            None => source,
        };
        let applied = log.after.saturating_add(1)..=replayed.report.target.index;
        let entries = log.boot.entries.iter().filter(|it| applied.contains(&it.entry.index));
        let is_incomplete = replayed.report.applied > 0 && !report.keys_are_whole();
        let named = is_incomplete.then(|| Named::by(entries));
        Ok(Self { patched: replayed.patched, named, ..Self::replayed(source, &replayed.report) })
    }

    /// Describes a db that contains the result of the replay `report`.
    pub(super) fn replayed(source: Source, report: &replay::Report) -> Self {
        let log = LogUse {
            entries_replayed: report.applied,
            after_index: Some(report.consistent_index),
            replaces_db: report.base == Base::Empty,
            ..LogUse::default()
        };
        let committed = Committed {
            entries_uncommitted: report.entries_uncommitted(),
            revision_committed: Some(report.revision_committed),
        };
        Self { source, patched: None, log, committed: Some(committed), named: None }
    }

    fn without_log(source: Source, not_applied: Option<String>) -> Self {
        let log = LogUse { not_applied, ..LogUse::default() };
        Self { source, patched: None, log, committed: None, named: None }
    }
}

impl Connected<'_> {
    /// Returns how many entries the WAL has after the last one in the db.
    pub(super) fn entries_after(&self) -> u64 {
        self.log.last_index().unwrap_or_default().saturating_sub(self.after)
    }

    /// Applies the WAL to the saved db `db`, or explains why it cannot be applied.
    fn apply(
        &self,
        db: &Db<'_>,
        report: &Report,
        progress: &dyn Progress,
    ) -> Result<Result<Replayed, String>, Error> {
        let replayed = replay::replay(db, &self.log, &self.boot, self.until, progress);
        self.raft.check()?;
        match replayed {
            Ok(replayed) => Ok(Ok(replayed)),
            Err(replay::Error::Interrupted(interrupted)) => Err(interrupted.into()),
            // If a meta page was lost, the salvage ignored the pages of its last commit because the WAL contains the
            // same changes. Without the WAL, the result would therefore lack data.
            Err(error) if report.source.metas == 1 => Err(Error::new(NotReplayed::new(error))
                .while_doing("nothing was written, because the WAL cannot be applied")
                .hint(Hint::DbAlone)),
            Err(error) => Ok(Err(error.to_string())),
        }
    }
}
