//! Opens the WAL of a damaged member, and describes how the saved db has used it.

use super::{LogUse, Options, named::WrittenKeys};
use crate::{
    base::finding::{Code, Finding, Place},
    base::{progress::Progress, source::Source},
    error::{Error, Hint},
    forensics::salvage::{LostData, Report},
    formats::bolt::{Db, patch::Patched},
    formats::wal::LoggedEntry,
    input::datadir::MemberFiles,
    input::member::{self, Committed, NotReplayed},
    input::replay::{self, Base, RaftFiles},
    jobs::{
        Input,
        reading::salvage::{ApplicableWal, DbFilledFromWal, WalMismatch},
    },
    keyspace::snapshot::{Depth, verify_records},
};

/// Opens the WAL of `input`. Returns `None` if `input` is not a member or the caller does not want
/// the WAL.
pub(super) fn open_wal(
    input: &Input,
    options: &Options,
) -> Result<Option<(MemberFiles, RaftFiles)>, Error> {
    let Some((_, member)) = &input.located().member else {
        let has_wal_options = options.wal_dir.is_some() || options.commit != <_>::default();
        let path = input.located().path.clone();
        return if has_wal_options {
            Err(member::Error::NoMember { path }.into())
        } else {
            Ok(None)
        };
    };
    if options.no_wal {
        return Ok(None);
    }

    let files = options.unpacking.member_files(member, options.wal_dir.as_deref())?;
    let raft_files = RaftFiles::open_with(&files, options.access, &|path, access| {
        input.open_member_file(path, access)
    })?;
    Ok(Some((files, raft_files)))
}

/// A saved db after its WAL, if any, was applied.
pub(super) struct SavedDb {
    pub(super) source: Source,
    /// The changes that `source` has and its file lacks, in order.
    pub(super) patches: Vec<Patched>,
    pub(super) log: LogUse,
    /// How much of the state is known to be committed; `None` if no WAL was applied.
    pub(super) committed: Option<Committed>,
    /// The keys that the applied entries may have changed on the member; `None` unless entries were
    /// applied to an incomplete db.
    pub(super) doubtful_keys: Option<WrittenKeys>,
    /// The revisions that the db lacked before the WAL compacted it. The result may not show them.
    pub(super) gaps_before_compaction: Vec<Finding>,
}

impl SavedDb {
    /// Applies `wal` to the saved db `source`. If that is not possible, records why.
    pub(super) fn with_wal(
        source: Source,
        wal: Option<Result<ApplicableWal<'_>, WalMismatch>>,
        report: &Report,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let wal = match wal {
            None => return Ok(Self::without_wal(source, None)),
            Some(Err(mismatch)) => {
                return Ok(Self::without_wal(source, Some(mismatch.to_string())));
            }
            Some(Ok(wal)) => wal,
        };

        let db = Db::from_bytes(source.bytes(), options.limits)?;
        let replayed = match wal.apply(&db, progress)? {
            Ok(replayed) => replayed,
            // If a meta page was lost, the salvage ignored the pages of its last commit because the
            // WAL contains the same changes. Without the WAL, the result would therefore lack data.
            Err(error) if report.source.metas == 1 => {
                return Err(Error::new(NotReplayed::new(error))
                    .with_message_prefix("nothing was written because the WAL cannot be applied")
                    .hint(Hint::DbAlone));
            }
            Err(error) => return Ok(Self::without_wal(source, Some(error.to_string()))),
        };

        let applied_entries = || wal.pending_entries(replayed.report.target.index);
        let gaps_before_compaction = if applied_entries().any(LoggedEntry::is_compaction) {
            find_revision_gaps(&db, progress)?
        } else {
            Vec::new()
        };

        let source = match &replayed.patched {
            Some(patched) => source.overlaid(patched.offset, &patched.writes())?,
            None => source,
        };
        let lost = LostData::of(report);
        let mut requests = applied_entries().filter_map(LoggedEntry::request);
        let is_incomplete = replayed.report.applied > 0
            && (!report.keys_are_whole() || requests.any(|request| lost.may_decide(&request)));
        let doubtful_keys = is_incomplete.then(|| WrittenKeys::from_entries(applied_entries()));
        Ok(Self {
            patches: Vec::from_iter(replayed.patched),
            doubtful_keys,
            gaps_before_compaction,
            ..Self::replayed(source, &replayed.report)
        })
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
        Self::unpatched(source, log, Some(committed))
    }

    /// Describes `source`, a copy of the `filled` db.
    pub(super) fn filled(source: Source, filled: &DbFilledFromWal) -> Self {
        let log = LogUse {
            entries_replayed: filled.replayed_entry_count,
            after_index: Some(filled.replay_start_index),
            records_supplied: filled.merge_report.records_only_in_wal,
            ..LogUse::default()
        };
        let committed = Some(filled.commit_status).filter(|it| it.entries_uncommitted > 0);
        Self::unpatched(source, log, committed)
    }

    fn without_wal(source: Source, not_applied: Option<String>) -> Self {
        let log = LogUse { not_applied, ..LogUse::default() };
        Self::unpatched(source, log, None)
    }

    fn unpatched(source: Source, log: LogUse, committed: Option<Committed>) -> Self {
        Self {
            source,
            patches: Vec::new(),
            log,
            committed,
            doubtful_keys: None,
            gaps_before_compaction: Vec::new(),
        }
    }
}

/// Reports the revisions that `db` lacks. This must run before the replay, because a replayed
/// compaction can hide them.
fn find_revision_gaps(db: &Db<'_>, progress: &dyn Progress) -> Result<Vec<Finding>, Error> {
    let findings = verify_records(db, Depth::All, progress)?;
    let gaps = findings.iter().filter(|finding| finding.code == Code::RevisionGap);

    let describe = |gap: &Finding| {
        let message = format!("before the WAL was applied, {}", gap.message);
        Finding::damage(Code::RevisionGap, Place::File, message)
    };
    Ok(gaps.map(describe).collect())
}
