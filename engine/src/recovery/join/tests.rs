//! The danger: a join takes a record or an entry that the cluster never had. `mvcc::sketch`
//! explains the notation for dbs and WALs.

use std::path::Path;

use super::{
    chain::JoinedWal,
    copy::{FileChecksum, InputFiles, ReadableCopy, WalEntry},
    cut::RecordSelection,
    effects::possible_effects,
    family::{RelatedCopy, SameHistoryCopies, SharedHistory},
    history::merge_db_records,
    partial_keys::PartialKeySpace,
    requests::{always_creates_revision, request_may_fail},
    slot::{HistoryItem, UnverifiedReason},
};
use crate::{
    base::{progress::Silent, source::Source},
    formats::pb::etcdserverpb::Metadata,
    keyspace::mvcc::sketch,
};

const FIRST_WAL_INDEX: u64 = 5;
const FIRST_WAL_TERM: u64 = 2;
const NOT_COMPACTED: i64 = 0;
/// In place of a member id.
const BACKUP: u64 = 0;
const NO_DB: &str = "";
const NO_WAL: &str = "";

fn copy_of_member(member_id: u64, db_sketch: &str, wal_sketch: &str) -> ReadableCopy<'static> {
    let db = Source::from_bytes(sketch::file(db_sketch));
    let files = InputFiles {
        path: Path::new(""),
        db,
        checksum: FileChecksum::Absent,
        wal: None,
        archived_wal: None,
    };
    let mut copy = ReadableCopy::read(Box::leak(Box::new(files)), &Silent).unwrap();
    if member_id != BACKUP {
        copy.wal_owner = Some(Metadata { node_id: Some(member_id), ..Metadata::default() });
    }

    let entries = sketch::entries(FIRST_WAL_INDEX, wal_sketch);
    for (entry, index_without_gaps) in entries.into_iter().zip(FIRST_WAL_INDEX..) {
        let damaged_ranges_before = (entry.index - index_without_gaps) as u32;
        copy.wal_entries.push(WalEntry { entry, damaged_ranges_before });
    }
    copy
}

fn family_of<'a>(copies: &'a [ReadableCopy<'a>]) -> SameHistoryCopies<'a> {
    let mut related = Vec::new();
    for (position_among_all, copy) in copies.iter().enumerate() {
        related.push(RelatedCopy { position_among_all, copy, shared: SharedHistory::RaftLog });
    }
    SameHistoryCopies { copies: related }
}

fn key_space_of<'a>(copies: &'a [ReadableCopy<'a>]) -> PartialKeySpace<'a> {
    let mut keys = PartialKeySpace::default();
    for item in merge_db_records(&family_of(copies), NOT_COMPACTED, &Silent).unwrap() {
        keys.push(item);
    }
    keys
}

fn format_records<'s>(history: impl IntoIterator<Item = &'s HistoryItem<'s>>) -> String {
    sketch::words(history.into_iter().filter_map(|item| {
        let kv = item.key_value()?;
        Some(if item.tombstone {
            [b"-", kv.key].concat()
        } else {
            [kv.key, b"=", kv.value].concat()
        })
    }))
}

#[test]
fn copies_are_one_family_only_if_they_number_their_entries_alike() {
    for (other_db, other_wal, expected_families) in [
        ("a=1 b=1 index:6", NO_WAL, 1),
        ("a=1 b=1 c=1 index:7", NO_WAL, 1),
        (NO_DB, "gap gap c=1", 1),
        ("a=1 b=1 index:2", NO_WAL, 2),
        ("a=1 other=1 index:6", NO_WAL, 2),
        (NO_DB, "a=1 b=2", 2),
        (NO_DB, "gap gap gap .", 2),
        ("a=1 b=1 index:6", "gap gap gap gap force", 2),
    ] {
        let reference = copy_of_member(2, "a=1 b=1 index:6", "a=1 b=1 c=1 .");
        let copies = [reference, copy_of_member(1, other_db, other_wal)];

        assert_eq!(
            SameHistoryCopies::group_by_history(&copies).len(),
            expected_families,
            "{other_db} | {other_wal}"
        );
    }
}

#[test]
fn a_chain_takes_no_entry_that_a_later_leader_may_have_overruled() {
    for (first_wal, second_wal, commit_index, expected_wal, last_index_before_gap) in [
        ("a=1 gap c=1", "gap b=1", 0, "a=1 b=1 c=1", 7),
        ("a=1 gap c=1", "a=1", 0, "a=1 gap c=1", 5),
        ("a=1 b=1 c=1", "a=1 term", 0, "a=1 term", 6),
        ("a=1 b=1", "gap gap term", 0, "gap gap term", 4),
        ("a=1 b=1", "gap gap term", 5, "a=1 gap term", 5),
        ("a=1 b=1", "gap gap term", 6, "a=1 b=1 term", 7),
    ] {
        let mut copies =
            [copy_of_member(1, NO_DB, first_wal), copy_of_member(2, NO_DB, second_wal)];
        copies[0].commit_index_by_term.insert(FIRST_WAL_TERM, commit_index);

        let joined = JoinedWal::new(&family_of(&copies));

        let case = format!("{first_wal} | {second_wal} | {commit_index}");
        assert_eq!(joined.entries, sketch::entries(FIRST_WAL_INDEX, expected_wal), "{case}");
        assert_eq!(
            joined.last_index_reachable_from(FIRST_WAL_INDEX - 1),
            last_index_before_gap,
            "{case}"
        );
    }
}

#[test]
fn only_distinct_members_outvote_a_value() {
    for (member_ids, expected_winner) in [
        ([1, 2, 3], Some("a=2")),
        ([BACKUP, 2, 3], Some("a=2")),
        ([1, 2, 2], None),
        ([1, 2, BACKUP], None),
        ([BACKUP, BACKUP, BACKUP], None),
    ] {
        let copies = [
            copy_of_member(member_ids[0], "a=1 index:5", NO_WAL),
            copy_of_member(member_ids[1], "a=2 index:5", NO_WAL),
            copy_of_member(member_ids[2], "a=2 index:5", NO_WAL),
        ];

        let history = merge_db_records(&family_of(&copies), NOT_COMPACTED, &Silent).unwrap();

        let is_tie = history
            .iter()
            .any(|item| item.unverified_reason == Some(UnverifiedReason::IntactCopiesDiffer));
        let winner = if is_tie { None } else { Some(format_records(&history)) };
        assert_eq!(winner.as_deref(), expected_winner, "{member_ids:?}");
    }
}

#[test]
fn an_older_copy_fills_a_hole_but_brings_no_deleted_key_back() {
    let last_revision = 5;
    let is_lease_revoked = |_| false;

    for (newer_db, compact_revision, expected_records, has_all_live_keys) in [
        ("a=1 b=1 c=1 d=1", NOT_COMPACTED, "a=1 b=1 c=1 d=1", true),
        ("a=1 (b=1) c=1 d=1", NOT_COMPACTED, "a=1 b=1 c=1 d=1", true),
        ("a=1 b=1 (c=1) d=1", NOT_COMPACTED, "a=1 b=1 d=1", false),
        ("(a=1) b=1 (-a) d=1 compact:5", 5, "b=1 d=1", true),
        ("(a=1) b=1 a=2 d=1 compact:4", 4, "b=1 a=2 d=1", true),
    ] {
        let newer = copy_of_member(1, &format!("{newer_db} index:8"), NO_WAL);
        let older = copy_of_member(2, "a=1 b=1 index:6", NO_WAL);
        let copies = [newer, older];

        let history = merge_db_records(&family_of(&copies), compact_revision, &Silent).unwrap();
        let selection = RecordSelection::at_revision(
            &history,
            last_revision,
            compact_revision,
            &is_lease_revoked,
        );

        let selected = selection.history_positions.iter().map(|position| &history[*position]);
        assert_eq!(format_records(selected), expected_records, "{newer_db}");
        assert_eq!(selection.has_all_live_keys(), has_all_live_keys, "{newer_db}");
    }
}

#[test]
fn a_transaction_has_two_outcomes_if_a_record_before_it_is_lost() {
    let intact_db = "a=1 b=1~7 c=1";
    let db_with_lost_record = "a=1 (b=1) c=1";
    let put_if_mod_revision = |put: &str, revision: i64| format!("{put}?{revision}");
    let no_change = "";
    let next_index = 8;
    let next_revision = 5;

    for (db, request, expected_outcomes) in [
        (intact_db, put_if_mod_revision("a=2", 2), &["a=2"][..]),
        (intact_db, put_if_mod_revision("a=2", 3), &[no_change]),
        (intact_db, "-a..c".to_owned(), &["-a -b"]),
        (intact_db, "-lease:7".to_owned(), &["-b"]),
        (intact_db, "-x".to_owned(), &[no_change]),
        (db_with_lost_record, put_if_mod_revision("a=2", 2), &["a=2", no_change]),
        (db_with_lost_record, put_if_mod_revision("x=1", 0), &["x=1", no_change]),
        (db_with_lost_record, put_if_mod_revision("c=2", 4), &["c=2"]),
        (db_with_lost_record, put_if_mod_revision("a=2", 9), &[no_change]),
    ] {
        let copies = [copy_of_member(1, &format!("{db} index:7"), NO_WAL)];
        let keys = key_space_of(&copies);
        let entry = sketch::entries(next_index, &request)[0];

        let effects =
            possible_effects(&keys, &sketch::request(&request), entry.data, next_revision).unwrap();

        let outcomes = effects
            .iter()
            .map(|effect| format_records(effect.records.iter().map(|record| &record.item)));
        assert_eq!(Vec::from_iter(outcomes), expected_outcomes, "{db} | {request}");
    }
}

/// etcd accepts a put and a deletion of the same key if the deleted range has no upper limit.
#[test]
fn a_write_sees_the_earlier_writes_of_its_transaction() {
    let copies = [copy_of_member(1, "a=1 c=1 index:6", NO_WAL)];
    let keys = key_space_of(&copies);
    let next_index = 7;
    let next_revision = 4;

    for (request, expected_records, expected_version_of_put) in [
        ("a=2,-a..\0", "a=2 -a -c", 2),
        ("b=1,-a..\0", "b=1 -a -b -c", 1),
        ("a=2,-b..\0", "a=2 -c", 2),
        ("-a..\0,a=2", "-a -c a=2", 1),
        ("-a..\0,a=2,-a..\0", "-a -c a=2 -a", 1),
    ] {
        let entry = sketch::entries(next_index, request)[0];

        let effects =
            possible_effects(&keys, &sketch::request(request), entry.data, next_revision).unwrap();

        let mut records = effects[0].records.iter().map(|record| &record.item);
        assert_eq!(format_records(records.clone()), expected_records, "{request:?}");
        let put = records.find(|record| !record.tombstone).unwrap().key_value().unwrap();
        assert_eq!(put.version, expected_version_of_put, "{request:?}");
    }
}

#[test]
fn only_a_plain_put_always_makes_a_revision() {
    let lease_exists = |id| id == 7;
    let plain_put = "a=1";
    let conditional_put = "a=1?0";
    let put_with_lease = "a=1~7";
    let put_with_unknown_lease = "a=1~8";
    let deletion = "-a";

    for case in [plain_put, conditional_put, put_with_lease, put_with_unknown_lease, deletion] {
        let request = sketch::request(case);

        assert_eq!(always_creates_revision(&request), case == plain_put, "{case}");
        assert_eq!(
            request_may_fail(&request, lease_exists),
            case == put_with_unknown_lease,
            "{case}"
        );
    }
}
