//! Reads the facts about the raft log and the db of one opened input.

use std::collections::BTreeMap;

use super::facts::{Conf, LogFacts, Position, StateFacts};
use crate::{
    base::finding::Code,
    base::ids::MemberId,
    formats::bolt,
    formats::pb::entry::Decoded,
    formats::pb::etcdserverpb::{AlarmType, Metadata},
    input::clock::Clock,
    input::member::{DbState, NotReplayed, Opened},
    input::replay::{BootError, Line, Report, membership},
    keyspace::mvcc::{Error, KeySpace},
    keyspace::schema::{
        MetaRecords, Store, auth,
        members::{Member, members, removed},
        small,
    },
    recovery::diagnose::Diagnosis,
};

/// What the files of one input show about its raft log. Each field is `None` if they do not supply
/// it.
#[derive(Default)]
pub(super) struct RaftFacts {
    pub wal_metadata: Option<Metadata>,
    pub log: Option<LogFacts>,
}

/// Summarizes the raft log of `opened`.
///
/// Where the WAL is missing or has lost entries, the db supplies the last index and the membership.
/// Otherwise this member would look older than it is, and one that is really behind could be
/// chosen.
pub(super) fn read_raft_facts(
    opened: &Opened,
    usable_store: Option<&Store<'_>>,
    diagnosis: &Diagnosis,
) -> Result<RaftFacts, bolt::Error> {
    let Some(raft_files) = opened.raft_files() else { return Ok(RaftFacts::default()) };
    let db_state = match usable_store {
        Some(store) => read_db_raft_state(store, opened)?,
        None => None,
    };
    let last_replayed_index = opened.wal_replay().map_or(0, Report::applied_to);
    // Entries after a gap count if the db contains those that the gap has lost.
    let wal_across_gaps = raft_files.log().bridged(last_replayed_index);

    let has_wal_metadata = wal_across_gaps.metadata.is_some();
    let has_entries_and_db = !wal_across_gaps.entries.is_empty() && db_state.is_some();
    let is_wal_unusable = !has_wal_metadata && !has_entries_and_db;
    if is_wal_unusable {
        let log = db_state
            .filter(|db| db.last_entry.index > 0)
            .map(|db| LogFacts::of_db(db.last_entry, db.conf));
        return Ok(RaftFacts { wal_metadata: None, log });
    }

    let last_db_entry = db_state.as_ref().map(|db| db.last_entry).unwrap_or_default();
    let mut log = LogFacts::of(&wal_across_gaps, &raft_files.snapfiles(), last_db_entry);
    log.restored = opened.wal().and_then(|summary| summary.restored);
    log.dependent_writes =
        log.restored.map_or(0, |restore_index| wal_across_gaps.dependent_after(restore_index));

    // If the WAL does not fit an intact db, one of them was changed, or the WAL has lost its end.
    let wal_contradicts_intact_db =
        opened.wal_replay_failure().is_some() && opened.db_state() == Some(DbState::Sound);
    let lacks_next_segment =
        diagnosis.findings.iter().any(|finding| finding.code == Code::NextSegmentMissing);
    if wal_contradicts_intact_db || lacks_next_segment {
        log.mark_wal_as_not_intact();
    }

    let server_reads_membership_from_db =
        opened.wal_replay().is_some_and(|replay| replay.line >= Line::V3_7);
    if server_reads_membership_from_db {
        log.advance_startup_index(last_db_entry.index);
    }

    let is_db_ahead_of_wal = log.last_entry_in_wal_or_db() > log.last();
    let may_wal_lack_conf_changes =
        is_db_ahead_of_wal || log.lacks_beginning() || log.conf.voters.is_empty();
    if may_wal_lack_conf_changes && let Some(db) = &db_state {
        log.update_conf_from_db(&db.conf);
    }

    Ok(RaftFacts { wal_metadata: wal_across_gaps.metadata, log: Some(log) })
}

struct DbRaftState {
    /// The term is 0 if it is unknown.
    last_entry: Position,
    conf: Conf,
}

/// Reads the last entry of the db file before any WAL replay, and the membership in `store`.
/// Returns `None` if the db is unusable or may not belong to the WAL.
fn read_db_raft_state(
    store: &Store<'_>,
    opened: &Opened,
) -> Result<Option<DbRaftState>, bolt::Error> {
    let wal_replay = opened.wal_replay();
    let is_db_sound_or_replayed = opened.db_state() == Some(DbState::Sound) || wal_replay.is_some();
    if !is_db_sound_or_replayed {
        return Ok(None);
    }

    let (meta, _) = MetaRecords::read(store)?;
    let index_in_store = meta.consistent_index.unwrap_or_default();
    // A WAL that is missing or behind contradicts nothing.
    let may_be_unrelated = wal_replay.is_none() && !is_wal_missing_or_behind(opened);
    if may_be_unrelated {
        return Ok(None);
    }
    let index_before_replay = wal_replay.map_or(index_in_store, |replay| replay.consistent_index);

    // `store` can contain more than the db file, and its term belongs to its own last entry. The
    // term of the db file is then unknown, which is written as 0.
    let has_term_of_file = index_before_replay == index_in_store;
    let term = if has_term_of_file { meta.term.unwrap_or_default() } else { 0 };
    let conf = split_voters_and_learners(&members(store)?.records);

    Ok(Some(DbRaftState { last_entry: Position { term, index: index_before_replay }, conf }))
}

fn is_wal_missing_or_behind(opened: &Opened) -> bool {
    let boot_error = opened.wal_replay_failure().and_then(NotReplayed::boot);
    matches!(boot_error, Some(BootError::LogBehind { .. } | BootError::NoLog { .. }))
        || opened.wal().is_some_and(|wal| wal.last_index.is_none())
}

fn split_voters_and_learners(members: &[Member]) -> Conf {
    let mut conf = Conf::default();
    for member in members {
        let MemberId(id) = member.id;
        if member.is_learner {
            conf.learners.push(id);
        } else {
            conf.voters.push(id);
        }
    }

    conf.voters.sort_unstable();
    conf.learners.sort_unstable();
    conf
}

/// Collects the facts about the data in `store`, which is the db of `opened` after any WAL replay.
pub(crate) fn read_state_facts(
    store: &Store<'_>,
    opened: &Opened,
    live_keys: Option<u64>,
    revision_times: &Clock,
) -> Result<StateFacts, Error> {
    let key_space = KeySpace::open(store)?;
    let (meta, _) = MetaRecords::read(store)?;
    let alarms = small::alarms(store)?.records;
    let committed = opened.committed();

    let is_backup_without_member = opened.member_files().is_none();
    let member_applied_index = match opened.wal_replay() {
        _ if is_backup_without_member => None,
        Some(replay) => Some(replay.applied_to()),
        None => meta.consistent_index,
    };
    let last_write_time = revision_times.written(key_space.current_revision());

    Ok(StateFacts {
        applied: member_applied_index,
        term: meta.term,
        bytes: opened.uncompressed_size(),
        consistent_index: meta.consistent_index.unwrap_or_default(),
        revision: key_space.current_revision(),
        written: last_write_time,
        revision_committed: committed.revision_committed,
        entries_uncommitted: committed.entries_uncommitted,
        compact_revision: key_space.compact_revision(),
        keys: live_keys,
        members: read_cluster_members(store, opened)?,
        removed: removed(store)?.records,
        nospace: alarms.iter().any(|alarm| alarm.alarm() == AlarmType::Nospace),
        auth: auth::enabled(store)?,
        auth_revision: auth::revision(store)?,
    })
}

/// Returns the members of the cluster. If the WAL shows who they are, its list is preferred, and
/// the db only fills in missing names and client URLs.
fn read_cluster_members(store: &Store<'_>, opened: &Opened) -> Result<Vec<Member>, bolt::Error> {
    let wal_members = members_proven_by_wal(opened);
    let db_members = members(store)?.records;
    let Some(mut wal_members) = wal_members else { return Ok(db_members) };

    // The WAL only contains the name and client URLs of a member after it has started.
    let mut restored_names = names_assigned_by_restore(opened);
    for member in &mut wal_members {
        if let Some(db_member) = db_members.iter().find(|db_member| db_member.id == member.id) {
            if member.name.is_empty() {
                member.name.clone_from(&db_member.name);
            }
            if member.client_urls.is_empty() {
                member.client_urls.clone_from(&db_member.client_urls);
            }
        } else if member.name.is_empty() {
            member.name = restored_names.remove(&member.id).unwrap_or_default();
        }
    }

    Ok(wal_members)
}

/// Returns the members after the last replayed entry, if the WAL and the snapfiles show them.
fn members_proven_by_wal(opened: &Opened) -> Option<Vec<Member>> {
    let applied_index = opened.wal_replay()?.applied_to();
    let raft_files = opened.raft_files()?;
    membership::proven(raft_files.as_log(), &raft_files.snapfiles(), applied_index)
}

/// Returns the member names from the entries with which a restore began the WAL. etcdctl 3.4 writes
/// them nowhere else.
fn names_assigned_by_restore(opened: &Opened) -> BTreeMap<MemberId, String> {
    let Some(restore_index) = opened.wal().and_then(|wal| wal.restored) else {
        return BTreeMap::new();
    };
    let Some(raft_files) = opened.raft_files() else { return BTreeMap::new() };

    let entries = raft_files.as_log().entries.iter().map(|logged| &logged.entry);
    let entries_written_by_restore = entries.take_while(|entry| entry.index <= restore_index);
    let names_by_id = entries_written_by_restore.filter_map(|entry| {
        let Decoded::ConfChange(change) = Decoded::from_entry(entry) else { return None };
        let member_json: serde_json::Value = serde_json::from_slice(change.context()).ok()?;
        let name = member_json.get("name")?.as_str()?;
        Some((MemberId(change.node_id()), name.to_owned()))
    });

    names_by_id.collect()
}
