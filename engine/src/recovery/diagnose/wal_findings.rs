//! Findings about a member's WAL and raft snapshots, and about how they fit its db.

use std::{error::Error as _, path::PathBuf};

use super::{
    Verdict, Way,
    builder::DiagnosisBuilder,
    in_the_way::files_blocking_start,
    unusable_db::{is_own_db_intact, wal_only_summary},
    wal_end::check_end_of_wal,
};
use crate::{
    base::finding::{Code, Exemption, Finding, Place, counted},
    formats::wal::LogEnd,
    input::member::{DbState, Lacking, NotReplayed, Opened},
    input::replay::{Base, BootError, Error, Line, RaftFiles, Report},
    input::v2store,
};

/// Returns the findings of [`check_raft_files`], without a verdict.
pub(super) fn raft_file_findings(opened: &Opened) -> Vec<Finding> {
    let mut diagnosis = DiagnosisBuilder::healthy();
    check_raft_files(opened, &mut diagnosis);
    diagnosis.finish().findings
}

/// Runs all checks of the WAL and the raft snapshots.
pub(super) fn check_raft_files(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    check_wal_damage(opened, diagnosis);
    check_unreadable_raft_snapshots(opened, diagnosis);
    check_refused_transactions(opened, diagnosis);
    check_oversized_record(opened, diagnosis);
    check_wal_without_db(opened, diagnosis);
    check_mixed_data_dirs(opened, diagnosis);
    check_replay(opened, diagnosis);
    check_v2_store(opened, diagnosis);
}

/// Reports damage in the WAL, or else checks its end. Prefers the damage as the replay has seen it,
/// because only the replay knows whether entries are lost.
fn check_wal_damage(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    let damage_found_by_replay = opened.wal_replay().and_then(|replay| replay.broken.clone());
    let end_found_by_parser = opened.wal().and_then(|wal| wal.end.as_ref());

    if let Some(damage) = damage_found_by_replay {
        let verdict =
            if damage.bridged { Verdict::Recoverable } else { Verdict::RecoverableWithLoss };
        diagnosis.recovery_methods = vec![Way::To(damage.good_to)];
        diagnosis.add(verdict, Lacking(damage).finding());
    } else if let Some(LogEnd::Damaged(position, damage)) = end_found_by_parser {
        let effect_on_etcd = damage.servers();
        let message = format!("the WAL is damaged at {position}: {damage}; {effect_on_etcd}");
        diagnosis.add_damage(Verdict::RecoverableWithLoss, Code::WalDamaged, message);
    } else {
        check_end_of_wal(opened, diagnosis);
    }
}

fn check_unreadable_raft_snapshots(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    let snapshots = opened.raft_files().map(RaftFiles::snapfiles).unwrap_or_default();
    let mut unreadable =
        snapshots.iter().filter_map(|file| Some((file.name, file.content.as_ref().err()?)));
    let Some((name, error)) = unreadable.next() else { return };

    let and_more = match unreadable.count() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    let message = format!(
        "the raft snapshot {name}{and_more} cannot be read: {error}. etcd 3.6 and earlier require \
         a raft snapshot that matches the WAL, unless the WAL begins with the first entry"
    );
    diagnosis.warn_keeping_verdict(Code::SnapfileDamaged, message);
}

/// Warns about transactions that etcd refused to their client, but that releases up to 3.6 apply
/// when they replay the WAL at startup.
fn check_refused_transactions(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    let Some(replay) = opened.wal_replay() else { return };
    let applies_refused_txns_at_startup = replay.line < Line::V3_7;
    if !applies_refused_txns_at_startup {
        return;
    }
    let refused_txns = &replay.txns_writing_on_some_members_only;
    let Some(first) = refused_txns.first() else { return };

    let count = refused_txns.len();
    let keys: Vec<String> = first.keys.iter().map(|key| key.escape_ascii().to_string()).collect();
    let refusal = match count {
        1 => format!("etcd refused the transaction in entry {}", first.index),
        _ => format!("etcd refused {count} transactions, starting at entry {}", first.index),
    };
    let message = format!(
        "{refusal}. etcd 3.6 and earlier still apply such transactions at startup, as does \
         etcdsnap. Check these keys: {}",
        keys.join(" ")
    );

    // Only the member that answers the client refuses such a transaction. If it has peers, they
    // have applied the writes already.
    let has_peers = !replay.is_member_only_voter();
    let verdict = if has_peers { Verdict::Healthy } else { Verdict::Recoverable };
    diagnosis.add_warning(verdict, Code::RefusedTxn, message);
}

fn check_oversized_record(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    let Some(record) = opened.wal().and_then(|wal| wal.oversized) else { return };
    let message = format!(
        "the WAL record at {} is {} bytes long. Unlike later releases, etcd 3.4 will not start if \
         a WAL record is 10 MiB or larger. etcdsnap can read the whole WAL",
        record.at, record.bytes
    );

    let is_etcd_3_4 = opened.wal_replay().is_some_and(|replay| replay.line == Line::V3_4);
    let verdict = if is_etcd_3_4 { Verdict::Recoverable } else { Verdict::Healthy };
    diagnosis.add_warning(verdict, Code::OversizedRecord, message);
}

fn check_wal_without_db(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    let Some(summary) = wal_only_summary(opened) else { return };

    let message = if summary.is_v2() {
        format!(
            "only a WAL was found ({summary}). The files were written by etcd 2.x or through the \
             v2 API of a later release. v2 keys are not part of the v3 key space"
        )
    } else {
        format!("there is only a WAL ({summary})")
    };
    diagnosis.add_note(Code::LogOnly, message);
}

fn check_mixed_data_dirs(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    let foreign_files = opened.foreign_files();
    if foreign_files.is_empty() {
        return;
    }

    let message = format!(
        "this directory contains files that do not belong together. Either one data dir was \
         copied over another, or the files were copied while etcd was writing to them. Move away \
         these files, which do not match the beginning of the WAL: {}",
        format_paths(foreign_files)
    );
    diagnosis.add_damage(Verdict::Recoverable, Code::MixedHistories, message);
}

fn format_paths(paths: &[PathBuf]) -> String {
    Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(" ")
}

/// Reports keys of the v2 API, or a raft snapshot whose v2 store cannot be parsed.
fn check_v2_store(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    match opened.v2_summary() {
        Some(Ok(summary)) => diagnosis.findings.extend(summary.finding()),
        Some(Err(error @ v2store::Error::Json { .. })) => {
            let source = error.source().map(|source| format!(" {source}")).unwrap_or_default();
            let message = format!(
                "{error},{source}. etcd 3.6 and earlier cannot start from this raft snapshot"
            );
            diagnosis.warn_keeping_verdict(Code::V2Unreadable, message);
        }
        // Another finding already reports missing entries.
        Some(Err(_)) => {}
        None => {}
    }
}

/// Reports the result of applying the WAL to the db, or why that was not possible.
fn check_replay(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    if let Some(replay) = opened.wal_replay() {
        report_successful_replay(opened, replay, diagnosis);
    } else if let Some(failure) = opened.wal_replay_failure() {
        report_failed_replay(opened, failure, diagnosis);
    } else if let Some(restore_index) = opened.wal().and_then(|wal| wal.restored) {
        report_lost_restored_data(restore_index, diagnosis);
    }
}

/// Reports that the data from a restore is lost with the db. The WAL is not applied to a damaged
/// db, but it still has the writes since the restore.
fn report_lost_restored_data(restore_index: u64, diagnosis: &mut DiagnosisBuilder) {
    diagnosis.recovery_methods = vec![Way::FromWal];
    let message = BootError::RestoredLog { index: restore_index }.to_string();
    diagnosis.add_damage(Verdict::RecoverableWithLoss, Code::RestoredLog, message);
}

/// Reports why the WAL could not be applied to the db, and offers each of the two alone if it is of
/// use.
fn report_failed_replay(opened: &Opened, failure: &NotReplayed, diagnosis: &mut DiagnosisBuilder) {
    let is_index_lost = matches!(*failure.error, Error::Boot(BootError::IndexLost { .. }));
    if is_index_lost && opened.wal().is_some_and(|wal| wal.can_rebuild_db()) {
        diagnosis.recovery_methods = vec![Way::FromWal];
        return diagnosis.add_damage(Verdict::Recoverable, Code::DbDamaged, failure.to_string());
    }

    let code = replay_failure_code(failure);
    diagnosis.recovery_methods.clear();
    let is_db_missing_restored_data = code == Code::RestoredLog;
    if is_own_db_intact(opened) && !is_db_missing_restored_data {
        diagnosis.recovery_methods.push(Way::NoWal);
    }
    if is_wal_worth_recovering_alone(opened, code) {
        diagnosis.recovery_methods.push(Way::FromWal);
    }

    let message = match &*failure.error {
        Error::Boot(BootError::LogBehind { committed, last }) if was_wal_recreated(opened) => {
            format!(
                "etcd lost its WAL and created a new one next to the existing db. etcd will not \
                 respond to writes until the new WAL passes entry {committed} (currently at entry \
                 {last})"
            )
        }
        _ => failure.to_string(),
    };
    diagnosis.add_damage(Verdict::RecoverableWithLoss, code, message);
}

fn was_wal_recreated(opened: &Opened) -> bool {
    opened.wal().is_some_and(|wal| wal.was_recreated_for_existing_db)
}

/// Whether the WAL gives useful data without the db, after the replay failed with `replay_failure`.
fn is_wal_worth_recovering_alone(opened: &Opened, replay_failure: Code) -> bool {
    // A WAL without keys is no alternative to an intact db. etcd begins one if it starts without
    // its WAL, and derives its ids from its settings again.
    let is_all_data_in_db = || is_own_db_intact(opened) && has_wal_never_written_keys(opened);
    let wal = opened.wal();

    match replay_failure {
        Code::ForeignWal | Code::RestoredDb if is_all_data_in_db() => false,
        Code::ForeignWal => {
            let has_writes_since_restore = wal.is_some_and(|wal| wal.restored.is_some());
            has_writes_since_restore || wal.is_some_and(|wal| wal.can_rebuild_db())
        }
        // The db was restored next to an older WAL, which has the data from before the restore.
        Code::RestoredDb => wal.is_some_and(|old_wal| old_wal.begins_at_first),
        // The restored db is lost, but the WAL has the writes since the restore.
        Code::RestoredLog => true,
        _ => false,
    }
}

/// Whether the WAL is intact and complete, and none of its requests writes a key.
fn has_wal_never_written_keys(opened: &Opened) -> bool {
    let Some(raft_files) = opened.raft_files() else { return false };
    let has_full_history =
        opened.wal().is_some_and(|wal| wal.begins_at_first && wal.restored.is_none())
            && !opened.has_damaged_wal();

    let mut requests = raft_files.as_log().entries.iter().filter_map(|logged| logged.request());
    has_full_history && requests.all(|request| request.writes().next().is_none())
}

pub(super) fn replay_failure_code(failure: &NotReplayed) -> Code {
    match &*failure.error {
        Error::Boot(BootError::NoLog { .. }) => Code::WalMissing,
        // In each case, the WAL lacks earlier writes that no db supplies.
        Error::Boot(BootError::Gap(_) | BootError::NoBase { .. } | BootError::NewLog) => {
            Code::WalPurged
        }
        Error::Boot(BootError::DbBehind { .. }) => Code::SnapDbMissing,
        Error::Boot(BootError::LogBehind { .. }) => Code::WalBehind,
        Error::Boot(BootError::Foreign { .. }) => Code::ForeignWal,
        // The db and the WAL have diverged, as when a db is restored next to the old WAL.
        Error::Boot(
            BootError::OtherHistory { .. }
            | BootError::OtherValues { .. }
            | BootError::IndexLost { .. },
        ) => Code::RestoredDb,
        Error::Boot(BootError::RestoredLog { .. }) => Code::RestoredLog,
        _ => Code::Replay,
    }
}

/// Reports what the replay has noticed, such as a db that is behind, or uncommitted entries.
fn report_successful_replay(opened: &Opened, replay: &Report, diagnosis: &mut DiagnosisBuilder) {
    if was_wal_recreated(opened) {
        let message = "etcd lost its WAL and created a new one next to the existing db. Writes \
            that were only in the old WAL are lost";
        diagnosis.warn_keeping_verdict(Code::NewWal, message);
    }

    if replay.applied > 0 && replay.base == Base::Db {
        let entries = counted(replay.applied, "entry", "entries");
        let them = if replay.applied == 1 { "it" } else { "them" };
        let message = format!(
            "the db is {entries} behind its WAL. etcd applies {them} at startup, as does etcdsnap"
        );
        diagnosis.add_note(Code::DbBehind, message);
    }

    check_snapshot_ahead(opened, replay, diagnosis);
    check_missing_start_of_wal(opened, replay, diagnosis);

    let Report { notable: uncommitted_changes, resalted: users_with_clear_password, .. } = replay;
    if let Some(message) = replay.uncommitted() {
        diagnosis.add_note(Code::Uncommitted, message);
    }
    for change in uncommitted_changes {
        diagnosis.add_note(Code::UncommittedChange, change.to_string());
    }

    if !users_with_clear_password.is_empty() {
        let message = format!(
            "the WAL contains the passwords of {} in clear text, which is how etcd 3.4 stores them",
            counted(users_with_clear_password.len() as u64, "user", "users")
        );
        diagnosis.add_note(Code::ClearPasswords, message);
    }
}

/// Warns if etcd would refuse the db because a raft snapshot is newer, although the WAL has all the
/// entries in between. Names the files to move away, if that lets etcd start.
fn check_snapshot_ahead(opened: &Opened, replay: &Report, diagnosis: &mut DiagnosisBuilder) {
    let Some(snapshot_index) = replay.refused_at else { return };
    let has_lost_entries = replay.broken.as_ref().is_some_and(|damage| !damage.bridged);
    if has_lost_entries {
        return;
    }

    let cause = match (replay.base, opened.db_state()) {
        (Base::Empty, Some(DbState::Missing | DbState::Blank)) => format!(
            "etcd will not start with these files: the raft snapshot at entry {snapshot_index} \
             requires a db that contains that entry"
        ),
        (Base::Empty, _) => format!(
            "etcd cannot rebuild the db from the WAL, because it only applies the entries after \
             the raft snapshot at entry {snapshot_index}"
        ),
        _ => format!(
            "etcd will not start with these files: the newest raft snapshot is at entry \
             {snapshot_index}, but the db ends before that entry"
        ),
    };

    let should_etcd_rebuild_db = false;
    let blocking_files = files_blocking_start(opened, should_etcd_rebuild_db).unwrap_or_default();
    let remedy = if blocking_files.is_empty() {
        "you can recover a new cluster from the WAL".to_owned()
    } else {
        format!("etcd starts once these files are moved away: {}", format_paths(&blocking_files))
    };

    let message = format!("{cause}. The WAL contains all required entries, so {remedy}");
    diagnosis.add_warning(Verdict::Recoverable, Code::SnapshotAhead, message);
}

/// Reports a WAL that neither begins at entry 1 nor has the raft snapshot that it follows. No data
/// is lost, because the db has the earlier entries.
fn check_missing_start_of_wal(opened: &Opened, replay: &Report, diagnosis: &mut DiagnosisBuilder) {
    let Some(db_index) = replay.without_snapfile else { return };

    let cause = match missing_raft_snapshot_index(opened) {
        Some(_) => {
            "etcd 3.6 and earlier will not start with these files: the raft snapshot required by \
             the WAL is missing or damaged"
        }
        None => "etcd will not start with these files: the beginning of the WAL is missing",
    };
    let message = format!(
        "{cause}. The db contains the entries up to {db_index}, and the WAL contains the rest"
    );
    let finding = Finding::damage(Code::WalPurged, Place::File, message);
    diagnosis.add(Verdict::Recoverable, finding.exempt(Exemption::NoEntryLost));
}

/// Returns the index of the newest raft snapshot that the WAL records, if there is no intact file
/// for it.
pub(super) fn missing_raft_snapshot_index(opened: &Opened) -> Option<u64> {
    let raft_files = opened.raft_files()?;
    let newest_index =
        raft_files.as_log().valid_snapshots().map(|snapshot| snapshot.index()).max()?;
    let has_intact_file = raft_files
        .snapfiles()
        .iter()
        .any(|file| file.name.index == newest_index && file.content.is_ok());
    (newest_index > 0 && !has_intact_file).then_some(newest_index)
}
