//! The danger: one of the ledger's comparisons takes too little as evidence. `mvcc::sketch`
//! explains the words in the tables.

use super::{
    intact_db::IntactDb,
    leases_and_auth::describe_leases_and_auth,
    log_entries::WalEntries,
    parts::DbAndWal,
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::{
        LedgerStatus::{Contained, LeftOut, Unknown},
        WalEvidence,
    },
    records::RecordComparison,
    simulation::simulate_and_compare,
    vanished::find_vanished_keys,
    wal_match::{AppliedWrite, WalMatch, find_last_applied_write, match_wal_with_db},
};
use crate::{
    base::progress::Silent,
    keyspace::mvcc::sketch::{db, entries, request, words},
    keyspace::schema::record_id::is_write,
    recovery::input_index::InputIndex,
};

fn db_with_records(sketch: &str) -> IntactDb<'static> {
    IntactDb::read(db(sketch)).unwrap()
}

fn wal_starting_at(first_index: u64, sketch: &str) -> WalEntries<'static> {
    WalEntries { entries: entries(first_index, sketch), ..WalEntries::default() }
}

#[test]
fn a_log_fits_a_db_whose_revisions_are_its_writes_in_order() {
    for (db_records, wal_requests, expected) in [
        ("a=1 b=1", "a=1 . b=1", WalMatch::Confirmed),
        ("a=1 b=1", "b=1 a=1", WalMatch::Contradicted),
        ("a=1 b=1", "a=1 b=2", WalMatch::Contradicted),
        ("a=1 b=1", "a=1 b=1 c=1", WalMatch::Contradicted),
        ("a=1 b=1", "a=1 b=1 c=1?9", WalMatch::Confirmed),
        ("a=1 b=1 alarm", "a=1 b=1 c=1", WalMatch::Confirmed),
        ("a=1~7 -a", "a=1~7 -lease:7", WalMatch::Confirmed),
        ("a=1 -a", "-a", WalMatch::Unknown),
        ("a=1 b=1", "x=1 gap b=1", WalMatch::Confirmed),
        ("a=1 b=1", "a=1 b=1 force", WalMatch::Unknown),
        ("(a=1) (a=2) a=3 compact:4", "a=1 a=2 a=3", WalMatch::Unknown),
    ] {
        let db = db_with_records(db_records);

        let wal_match = match_wal_with_db(&db, db.revision, &entries(5, wal_requests)).unwrap();

        assert_eq!(wal_match, expected, "{db_records} | {wal_requests}");
    }
}

#[test]
fn a_search_needs_a_row_of_writes_and_an_entry_for_each_later_revision() {
    for (applied_index, wal_requests, expected) in [
        (20, "a=1 b=1 c=1", Some(AppliedWrite { raft_index: 7, revision: 4 })),
        (20, "a=1 b=1 c=1 x=1", Some(AppliedWrite { raft_index: 7, revision: 4 })),
        (20, "b=1 c=1", None),
        (20, "b=1 a=1 c=1", None),
        (8, "a=1 b=1 c=1", None),
    ] {
        let db = db_with_records(&format!("a=1 b=1 c=1 d=1 e=1 index:{applied_index}"));
        assert_eq!(
            find_last_applied_write(&db, &entries(5, wal_requests)).unwrap(),
            expected,
            "{applied_index} | {wal_requests}"
        );
    }
}

#[test]
fn two_dbs_share_records_or_contradict_each_other() {
    #[derive(Debug, Default, PartialEq)]
    struct ComparisonSummary {
        equal_records: u64,
        equal_creations: u64,
        differing_keys: String,
        has_diverged: bool,
        restored_revision: Option<i64>,
    }
    let sharing_records = |equal_records| ComparisonSummary { equal_records, ..Default::default() };
    let differing_in =
        |key: &str| ComparisonSummary { differing_keys: key.to_owned(), ..sharing_records(1) };
    let diverged_in = |key| ComparisonSummary { has_diverged: true, ..differing_in(key) };
    let old_db = db_with_records("a=1 b=1");
    let old_revision = 3;

    for (new_records, expected) in [
        ("a=1 b=1 c=1", sharing_records(2)),
        ("a=1 b=2", differing_in("b")),
        ("a=1 c=1", diverged_in("b")),
        ("a=1 (b=1) c=1", diverged_in("b")),
        ("a=1 (b=1) b=2 compact:4", ComparisonSummary { equal_creations: 1, ..sharing_records(1) }),
        ("a=1 (b=1) (-b) c=1 compact:5", sharing_records(1)),
        ("a=1 (c=1) c=2 compact:4", diverged_in("c")),
        ("(a=1) b=1 compact:3", diverged_in("a")),
        (
            "a=1 b=1 bump:1000000",
            ComparisonSummary { restored_revision: Some(3), ..sharing_records(2) },
        ),
        (
            "a=1 bump:1000000",
            ComparisonSummary { restored_revision: Some(2), ..sharing_records(1) },
        ),
    ] {
        let comparison = RecordComparison::between(
            &old_db,
            old_revision,
            &db_with_records(new_records),
            &Silent,
        )
        .unwrap();

        let summary = ComparisonSummary {
            equal_records: comparison.equal_records,
            equal_creations: comparison.equal_creations,
            differing_keys: words(&comparison.differing_keys),
            has_diverged: comparison.differs_in_more_than_values,
            restored_revision: comparison.new_restored_from,
        };
        assert_eq!(summary, expected, "{new_records}");
    }
}

#[test]
fn two_logs_are_equal_up_to_their_last_common_request() {
    for (first_index, other_requests, last_shared_index, conflict_index) in [
        (5, ". a=1 b=1 .", Some(8), None),
        (7, "b=1 . c=1", Some(8), None),
        (5, ". a=1 term b=1", Some(6), Some(7)),
        (5, ". a=2", None, Some(6)),
        (5, ". gap b=1", Some(7), None),
        (8, ". c=1", None, None),
        (9, "c=1", None, None),
    ] {
        let wal = wal_starting_at(5, ". a=1 b=1 .");
        let other_entries = entries(first_index, other_requests);

        assert_eq!(wal.last_shared_index(&other_entries), last_shared_index, "{other_requests}");
        let conflict = wal.first_conflict_with(&other_entries, 0);
        assert_eq!(conflict.map(|entry| entry.index), conflict_index, "{other_requests}");
    }
}

#[test]
fn only_a_higher_count_of_changes_explains_other_users() {
    for (old_records, new_records, expected_differences, may_precede) in [
        ("lease:7 user:x", "lease:7 user:x", "", true),
        ("lease:7", "lease:8", "lease 7, lease 8", true),
        ("user:x", "user:x user:y", "user y", true),
        ("user:x user:y", "user:x", "user y", false),
        ("user:x", "user:y", "user x, user y", false),
        ("", "auth", "the authentication setting", true),
        ("auth", "", "the authentication setting", false),
    ] {
        let earlier = db_with_records(old_records).leases_and_auth;
        let later = db_with_records(new_records).leases_and_auth;

        let differences = describe_leases_and_auth(&earlier.differences_from(&later)).join(", ");

        assert_eq!(differences, expected_differences, "{old_records} | {new_records}");
        assert_eq!(earlier.may_precede(&later), may_precede, "{old_records} | {new_records}");
    }
}

#[test]
fn a_db_shows_whether_it_had_an_overridden_request() {
    let leases_and_auth = db_with_records("a=1 user:x lease:7").leases_and_auth;
    for (discarded, later_requests, expected) in [
        ("user:x", "", true),
        ("user:y", "", false),
        ("user:y", "-user:y", true),
        ("user:y", "-user:yy", false),
        ("-user:x", "", false),
        ("-user:y", "", true),
        ("lease:8", "-lease:8", true),
        ("-lease:7", "", false),
        ("auth", "", false),
        ("a=1", "", false),
    ] {
        let discarded_request = request(discarded);
        assert!(is_write(&discarded_request));

        let has_effect =
            leases_and_auth.has_effect_of(&discarded_request, &entries(5, later_requests));

        assert_eq!(has_effect, expected, "{discarded} | {later_requests}");
    }
}

#[test]
fn entries_lead_from_the_keys_of_one_db_to_those_of_the_next() {
    let old_db = db_with_records("a=1 b=1~7 lease:7");
    let old_revision = 3;

    for (wal_requests, new_records, (revision, missing_keys, differing_keys, is_certain)) in [
        ("a=2?2 a=3?2 c=1?0", "a=1 b=1~7 a=2 c=1", (5, "", "", true)),
        ("a=2?2 c=1?0", "a=1 b=1~7", (5, "c", "a", true)),
        ("-lease:7 c=1~7 -x", "a=1 b=1~7 -b", (4, "", "", true)),
        ("b=2 -lease:7", "a=1 b=1~7 b=2", (4, "", "", true)),
        ("b=2", "a=1 b=1~7 b=3", (4, "", "b", true)),
        ("c=1 -c..e d=1 -c..e -c..e", "a=1 b=1~7 c=1 -c d=1 -d", (7, "", "", true)),
        ("c=1", "(a=1) b=1~7 c=1 compact:4", (4, "a", "", true)),
        ("-a c=1", "a=1 b=1~7 (-a) c=1 compact:5", (5, "", "a", true)),
        ("alarm c=1 -alarm", "a=1 b=1~7", (4, "c", "", false)),
    ] {
        let new_db = db_with_records(new_records);

        let result = simulate_and_compare(
            &old_db,
            old_revision,
            old_revision,
            &entries(5, wal_requests),
            &new_db,
            &Silent,
        )
        .unwrap();

        let case = format!("{wal_requests} | {new_records}");
        assert_eq!(result.final_revision, revision, "{case}");
        assert_eq!(words(&result.missing_keys), missing_keys, "{case}");
        assert_eq!(words(&result.differing_keys), differing_keys, "{case}");
        assert_eq!(result.is_certain, is_certain, "{case}");
    }
}

#[test]
fn a_key_has_vanished_unless_an_entry_can_have_deleted_it() {
    let old_db = db_with_records("a=1 b=1~7");
    let old_revision = 3;
    let new_db = db_with_records("(a=1) (b=1) c=1 compact:4");

    for (wal_requests, has_all_entries, expected) in [
        ("c=1", true, "a b"),
        ("c=1", false, ""),
        ("-a?9", true, "b"),
        ("-a..b", true, "b"),
        ("-lease:7", true, "a"),
        ("a=2~8 -lease:8", true, "b"),
    ] {
        let vanished_keys = find_vanished_keys(
            &old_db,
            old_revision,
            &entries(5, wal_requests),
            has_all_entries,
            &new_db,
            &Silent,
        )
        .unwrap();

        assert_eq!(words(vanished_keys), expected, "{wal_requests}");
    }
}

#[test]
fn a_backup_is_only_contained_if_evidence_connects_it_to_the_state() {
    // The backup has the entries up to 6. A log that begins with entry 1 comes from a restore.
    for (recovered_records, first_index, wal_requests, expected_status, expected_keys) in [
        ("a=1 b=1 c=1 index:7", 5, "", Contained, ""),
        ("a=1 index:5", 5, "", LeftOut, "b"),
        ("a=1 c=1 d=1 index:7", 5, "", LeftOut, "b"),
        ("a=1 b=2 index:6", 5, "", LeftOut, "b"),
        ("(a=1) (b=1) (-a) (-b) c=1 compact:6 index:9", 5, "", Unknown, ""),
        ("(a=1) (b=1) (-a) (-b) c=1 compact:6 index:9", 5, "a=1 b=1 -a -b c=1", Contained, ""),
        ("a=1 b=1 index:7", 5, "a=1 b=1 a=2?2", Unknown, "a"),
        ("a=1 b=1 index:7", 5, "a=1 b=1 a=2?1", Contained, ""),
        ("(a=1) b=1 c=1 compact:4 index:7", 5, "a=1 b=1 c=1", Unknown, "a"),
        ("(a=1) b=1 c=1 compact:4 index:9", 5, "a=1 b=1 c=1 alarm -alarm", Unknown, "a"),
        ("a=1 b=1 c=1 lease:7 index:7", 5, "a=1 b=1 c=1", Unknown, ""),
        ("a=1 (b=1) (-b) c=1 compact:5 index:3", 1, ". -b?3 c=1?0", Contained, ""),
        ("a=1 (c=1) (-c) d=1 compact:5 index:4", 1, ". c=1?0 -c?3 d=1?0", Unknown, "b c"),
        ("(a=1) b=1 c=1 compact:4 index:2", 1, ". c=1?0", Unknown, "a"),
    ] {
        let backup = db_with_records("a=1 b=1 index:6 member:1");
        let recovered_db = db_with_records(&format!("{recovered_records} member:1"));
        let restore_index = (first_index == 1).then_some(1);
        let wal = WalEntries { restore_index, ..wal_starting_at(first_index, wal_requests) };
        let inputs = [DbAndWal { wal: Some(wal), ..DbAndWal::default() }];

        let is_rebuilt_from_wal = false;
        let mut evidence =
            RecoveryEvidence::new(&recovered_db, is_rebuilt_from_wal, &inputs, &Silent);
        let recovered_prefix =
            RecoveredPrefix::in_same_raft_log(recovered_db.applied_index, WalEvidence::Applied);
        evidence.record_recovered_prefix(InputIndex::new(0), recovered_prefix);

        let report = evidence.check_db(&DbAndWal::default(), &backup, &mut None).unwrap();

        let case = format!("{recovered_records} | {wal_requests}: {}", report.reason);
        assert_eq!(report.status, expected_status, "{case}");
        assert_eq!(words(report.keys.iter().map(|key| &key.0)), expected_keys, "{case}");
    }
}
