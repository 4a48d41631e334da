//! Opens an input for a job that only reads, and salvages it if it is damaged.
//!
//! The salvaged db is an unnamed temporary file. That of an encrypted input stays in memory, like
//! its plaintext.

use std::{
    io::{BufWriter, Write as _},
    path::Path,
};

use super::{
    ApplicableWal, DbFilledFromWal, MemberWal, PlannedSalvage, SalvageContext, WalMismatch,
    WalRepair,
    damage::InputDamage,
    history::MergedHistory,
    losses::LossTracker,
    tail::{ReplayPosition, last_reliable_position},
};
use crate::{
    base::{limits::Limits, progress::Progress, source::Source},
    error::{Cause, Error, ErrorKind},
    forensics::salvage::{self, Plan, Report, Survey},
    formats::bolt::Db,
    input::archive::Spool,
    input::member::{self, NeededContent, Opened, Options, SalvagedDb},
    input::replay::{self, Base, empty_db},
    jobs::{
        Input,
        reading::input::{archive_error_at, explain_open_error},
    },
    keyspace::snapshot::{Depth, Image},
};

/// Opens `path` like [`member::open`], checks all of it, and replaces a damaged db with what can be
/// read of it.
///
/// # Errors
/// As [`member::open`], and if neither a record nor a WAL is left, or a damaged db is to be read up
/// to a raft index.
pub(in crate::jobs::reading) fn open_or_salvage(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let reading = Options {
        unpacking: options.unpacking.tolerating_damage(),
        depth: Depth::All,
        ..options.with_needed_content(NeededContent::default())
    };
    // The WAL of another directory is only applied to a snapshot whose checksum is right.
    let has_separate_wal_dir = reading.wal_dir.is_some();
    let opened = match member::open(path, &reading, progress) {
        Err(member::Error::Digest { .. }) if has_separate_wal_dir => {
            let without_wal = reading.file_access_only();
            member::open(path, &without_wal, progress)
        }
        result => result,
    };
    let input = Input::from(opened.map_err(|error| explain_open_error(path, error))?);

    let replacement = salvage_if_damaged(&input, &reading, progress)
        .map_err(|error| input.replace_with_root_cause(error))?;
    input.check()?;

    let opened = input.into_opened();
    Ok(match replacement {
        Some(DbReplacement { damaged_file, salvaged_db }) => {
            opened.with_salvaged_db(damaged_file, salvaged_db)
        }
        None => opened,
    })
}

struct DbReplacement {
    damaged_file: Source,
    salvaged_db: SalvagedDb,
}

/// A salvaged db, and the result of applying the WAL to it.
struct RecoveredData {
    db_file: Source,
    replay: Option<replay::Report>,
}

/// Builds a replacement for the db of a damaged `input`. Returns `None` if the input is to be
/// read as it is.
fn salvage_if_damaged(
    input: &Input,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Option<DbReplacement>, Error> {
    let Some(damage) = InputDamage::find(input, reading, progress)? else { return Ok(None) };

    let path = &input.located().path;
    let stops_at_raft_index = reading.to.is_some();
    if stops_at_raft_index {
        let message = "cannot select data by raft index because the db is damaged: specify a revision instead";
        return Err(Error::refusal(message).at(path));
    }

    let is_data_dir = input.located().member.is_some();
    let damaged_file = input.reopen_db_file(reading.access)?;
    let image = if is_data_dir {
        Image::of_member(damaged_file.bytes())
    } else {
        Image::split(damaged_file.bytes())
    };
    let wal = if is_data_dir { member_wal(input, reading) } else { None };
    let salvage =
        SalvageContext { input, image, wal, reading, limits: Limits::default(), progress };

    let mut losses = LossTracker::new(path, damage);
    let Some(recovered) = build_replacement_db(&salvage, &mut losses)? else {
        return Ok(None);
    };
    let salvaged_db = losses.finish(recovered.db_file, recovered.replay, progress)?;

    Ok(Some(DbReplacement { damaged_file, salvaged_db }))
}

fn member_wal<'i>(input: &'i Input, reading: &Options) -> Option<MemberWal<'i>> {
    Some(MemberWal {
        files: input.member_files()?,
        raft_files: input.raft_files()?,
        commit_policy: reading.commit,
        last_index_to_apply: None,
    })
}

/// Saves the readable records, and adds what the WAL has. Returns `None` if the input is to be
/// read as it is, for example because its WAL has already rebuilt all of the db.
fn build_replacement_db(
    salvage: &SalvageContext<'_>,
    losses: &mut LossTracker,
) -> Result<Option<RecoveredData>, Error> {
    let include_freed_pages = false;
    let PlannedSalvage { plan, wal_alignment: wal, .. } =
        salvage.scan_pages_and_plan(include_freed_pages, |_| salvage.is_checksum_right())?;

    let (salvaged_db_file, report) = match save_readable_records(salvage, plan) {
        Ok(saved) => saved,
        Err(error) if matches!(error.cause(), Cause::Salvage(salvage::Error::Nothing { .. })) => {
            return replace_unreadable_db(salvage.input, &error, losses);
        }
        Err(error) => return Err(error),
    };
    if is_rebuilt_up_to(salvage.input, report.revision) {
        return Ok(None);
    }

    let recovered =
        add_data_from_wal(salvage, salvaged_db_file.try_clone()?, &report, wal, losses)?;
    let last_proven = find_last_proven(salvage, &recovered, losses)?;
    losses.note_last_proven(last_proven);

    // These jobs need exact revisions. Other jobs gain more from the newest values.
    let asks_about_revisions =
        salvage.reading.job.wanted_key_history.is_some() || salvage.reading.moment.is_some();
    if asks_about_revisions && losses.has_assumed_records() {
        drop_assumed_records(salvage, recovered, last_proven, &salvaged_db_file, losses).map(Some)
    } else {
        Ok(Some(recovered))
    }
}

/// Handles a db without a readable record: an empty db replaces it, so that the WAL can still be
/// searched. Returns `None` if the db is already replaced or the file is not from etcd. Otherwise
/// a missing WAL is an error.
fn replace_unreadable_db(
    input: &Input,
    no_records_error: &Error,
    losses: &mut LossTracker,
) -> Result<Option<RecoveredData>, Error> {
    // The job's own refusal says what kind of file this is.
    let is_other_file_type = input.db().is_err_and(|error| error.kind() == ErrorKind::NotEtcd);
    let has_wal = input.wal().is_some_and(|wal| wal.segments > 0);
    let is_db_already_replaced = input.rebuilt().is_some();
    let is_not_etcd_data = is_other_file_type && !has_wal;
    if is_db_already_replaced || is_not_etcd_data {
        return Ok(None);
    }
    if !has_wal {
        return Err(Cause::Incomplete(no_records_error.to_string()).into());
    }

    losses.note_unreadable_db();
    let db_file = Source::from_bytes(empty_db().map_err(member::Error::from)?);
    Ok(Some(RecoveredData { db_file, replay: None }))
}

/// Whether `input` was rebuilt from an intact WAL alone, at least up to `db_revision`.
fn is_rebuilt_up_to(input: &Input, db_revision: i64) -> bool {
    let is_from_intact_wal = input
        .wal_replay()
        .is_some_and(|replay| replay.base == Base::Empty && replay.broken.is_none());
    is_from_intact_wal
        && input.known_current_revision().is_some_and(|revision| revision >= db_revision)
}

/// Writes the planned records to a temporary db. Sets no new compaction mark, because that would
/// hide the records from a reader.
fn save_readable_records(
    salvage: &SalvageContext<'_>,
    records_to_save: Plan<'_>,
) -> Result<(Source, Report), Error> {
    write_temporary_file(salvage, |file| {
        let txid = records_to_save.txid();
        let (unsealed_db, report) =
            records_to_save.keeping_all_revisions_readable().write(file, salvage.progress)?;
        unsealed_db.seal(txid)?;
        Ok(report)
    })
}

/// Lets `write` fill a new temporary file, and opens that file for reading.
fn write_temporary_file<T>(
    salvage: &SalvageContext<'_>,
    write: impl FnOnce(&mut BufWriter<Spool>) -> Result<T, salvage::Error>,
) -> Result<(Source, T), Error> {
    let SalvageContext { input, reading, .. } = *salvage;
    let path = &input.located().path;

    let temporary_file = reading.unpacking.spool().map_err(archive_error_at(path))?;
    const WRITE_BUFFER_BYTES: usize = 1 << 20;
    let mut writer = BufWriter::with_capacity(WRITE_BUFFER_BYTES, temporary_file);
    let result = write(&mut writer).map_err(|error| salvage.explain_error(error))?;
    writer.flush().map_err(archive_error_at(path))?;

    let readable_file =
        writer.get_ref().source(path, reading.access).map_err(archive_error_at(path))?;
    Ok((readable_file, result))
}

/// Adds what the WAL has: the lost records of the db, and the entries after it.
fn add_data_from_wal(
    salvage: &SalvageContext<'_>,
    salvaged_db_file: Source,
    report: &Report,
    wal: Option<Result<ApplicableWal<'_>, WalMismatch>>,
    losses: &mut LossTracker,
) -> Result<RecoveredData, Error> {
    losses.note_lost_pages(report);

    match salvage.repair_from_wal(salvaged_db_file.bytes(), report, wal.as_ref())? {
        Some(WalRepair::RebuiltFromWalAlone { db, replay }) => {
            losses.note_rebuilt_from_wal();
            Ok(RecoveredData { db_file: db, replay: Some(*replay) })
        }
        Some(WalRepair::GapsFilledFromWal(filled_and_compacted)) => {
            restore_old_versions(salvage, &filled_and_compacted, &salvaged_db_file, losses)
        }
        None => {
            losses.note_lost_records(report);
            apply_newer_wal_entries(salvage, salvaged_db_file, report.revision, wal, losses)
        }
    }
}

/// Applies the entries that follow the salvaged db, or notes in `losses` why that is impossible.
fn apply_newer_wal_entries(
    salvage: &SalvageContext<'_>,
    salvaged_db_file: Source,
    db_revision: i64,
    wal: Option<Result<ApplicableWal<'_>, WalMismatch>>,
    losses: &mut LossTracker,
) -> Result<RecoveredData, Error> {
    let Some(wal) = wal else {
        // The WAL of another directory is only applied to a file that can be compared with it.
        let earlier_replay = salvage.input.wal_replay().cloned();
        let has_separate_wal_dir = salvage.reading.wal_dir.is_some();
        if has_separate_wal_dir && earlier_replay.is_none() {
            losses.note_wal_not_applied(
                "cannot verify that the WAL continues from where the damaged db ends",
            );
        }
        return Ok(RecoveredData { db_file: salvaged_db_file, replay: earlier_replay });
    };

    let ReplayAttempt { db_file, result } = try_apply_wal(salvage, salvaged_db_file, wal)?;
    match &result {
        Ok(replay) if replay.applied > 0 => {
            losses.note_replay_start(db_revision, replay.consistent_index)
        }
        Ok(_replay_without_entries) => {}
        Err(reason) => losses.note_wal_not_applied(reason),
    }
    Ok(RecoveredData { db_file, replay: result.ok() })
}

/// Merges the old versions in the salvaged db back into the `filled` db. Filling the gaps compacts
/// an incomplete history, but a reader wants every readable record.
fn restore_old_versions(
    salvage: &SalvageContext<'_>,
    filled: &DbFilledFromWal,
    salvaged_db_file: &Source,
    losses: &mut LossTracker,
) -> Result<RecoveredData, Error> {
    let SalvageContext { limits, progress, .. } = *salvage;

    let filled_db = Db::from_bytes(filled.db.bytes(), limits)?;
    let salvaged_db = Db::from_bytes(salvaged_db_file.bytes(), limits)?;
    let history = MergedHistory::merge(filled_db, salvaged_db, progress)?;
    let db_file = write_history_as_db(salvage, &history)?;
    let recovered = attach_replay_report(salvage, db_file, salvage.wal)?;

    filled.db.check()?;
    salvaged_db_file.check()?;

    losses.note_filled_from_wal(filled, &history.dropped_revisions);
    Ok(recovered)
}

/// Returns the state before the first replayed entry after which the revisions may differ from the
/// member's.
fn find_last_proven(
    salvage: &SalvageContext<'_>,
    recovered: &RecoveredData,
    losses: &LossTracker,
) -> Result<Option<ReplayPosition>, Error> {
    let Some((replay, wal)) = losses.replay_on_incomplete_db().zip(salvage.wal) else {
        return Ok(None);
    };

    let mut applied_entries = wal.raft_files.as_log().effective();
    if let Some(report) = &recovered.replay {
        applied_entries.retain(|logged| logged.entry.index <= report.applied_to());
    }

    let db = Db::from_bytes(recovered.db_file.bytes(), salvage.limits)?;
    last_reliable_position(db, &replay, &applied_entries, salvage.progress)
}

/// Rewrites the db without the records whose revision or outcome is assumed, which leaves gaps in
/// their place. A search of the WAL still lists their entries.
fn drop_assumed_records(
    salvage: &SalvageContext<'_>,
    recovered: RecoveredData,
    last_proven: Option<ReplayPosition>,
    salvaged_db_file: &Source,
    losses: &mut LossTracker,
) -> Result<RecoveredData, Error> {
    let SalvageContext { limits, progress, .. } = *salvage;

    // A replayed compaction may have removed versions that the remaining history needs.
    let db = Db::from_bytes(recovered.db_file.bytes(), limits)?;
    let salvaged_db = Db::from_bytes(salvaged_db_file.bytes(), limits)?;
    let mut history = MergedHistory::merge(db, salvaged_db, progress)?;
    history.drop_assumed_records(losses.assumptions());
    if let Some(last_proven) = last_proven {
        history.set_consistent_index(last_proven);
    }

    let db_file = write_history_as_db(salvage, &history)?;
    let last_index_to_apply = last_proven.map(|position| position.index);
    let proven_wal = salvage.wal.map(|wal| MemberWal { last_index_to_apply, ..wal });
    let proven = attach_replay_report(salvage, db_file, proven_wal)?;

    recovered.db_file.check()?;
    salvaged_db_file.check()?;

    if let Some(replay) = &recovered.replay {
        losses.keep_commit_status(replay, last_proven);
    }
    losses.note_dropped_assumptions(last_proven);
    Ok(proven)
}

fn write_history_as_db(
    salvage: &SalvageContext<'_>,
    history: &MergedHistory<'_>,
) -> Result<Source, Error> {
    let (db_file, ()) = write_temporary_file(salvage, |file| history.write_db(file))?;
    Ok(db_file)
}

/// Replays `applied_wal` on a db that already has all its entries. That applies nothing, but its
/// report tells the jobs that the WAL leads to this state.
fn attach_replay_report(
    salvage: &SalvageContext<'_>,
    db_file: Source,
    applied_wal: Option<MemberWal<'_>>,
) -> Result<RecoveredData, Error> {
    let page_scan = Survey::read(db_file.bytes(), salvage.progress)
        .map_err(|error| salvage.explain_error(error))?;
    let wal = match applied_wal {
        Some(wal) => wal.find_replay_start(&page_scan, salvage.limits)?,
        None => Err(WalMismatch::NoWal),
    };
    drop(page_scan);

    let ReplayAttempt { db_file, result: no_op_replay } = try_apply_wal(salvage, db_file, wal)?;
    let mut replay = no_op_replay.ok();
    if let Some(replay) = &mut replay {
        // The salvage chose this end, so the report must not present it as the user's.
        replay.target.to = None;
    }
    Ok(RecoveredData { db_file, replay })
}

struct ReplayAttempt {
    /// Unchanged if the WAL could not be applied.
    db_file: Source,
    result: Result<replay::Report, WalMismatch>,
}

/// Applies `wal` to `db_file` as an in-memory patch. A WAL that cannot be applied is no error: the
/// returned attempt has the reason.
fn try_apply_wal(
    salvage: &SalvageContext<'_>,
    db_file: Source,
    wal: Result<ApplicableWal<'_>, WalMismatch>,
) -> Result<ReplayAttempt, Error> {
    let wal = match wal {
        Ok(wal) => wal,
        Err(reason) => return Ok(ReplayAttempt { db_file, result: Err(reason) }),
    };

    let db = Db::from_bytes(db_file.bytes(), salvage.limits)?;
    let replayed = match wal.apply(&db, salvage.progress)? {
        Ok(replayed) => replayed,
        Err(error) => {
            let reason = WalMismatch::Refused(error.to_string());
            return Ok(ReplayAttempt { db_file, result: Err(reason) });
        }
    };

    let db_file = match &replayed.patched {
        Some(patch) => db_file.overlaid(patch.offset, &patch.writes())?,
        None => db_file,
    };
    Ok(ReplayAttempt { db_file, result: Ok(replayed.report) })
}
