//! The danger: one of the ledger's comparisons takes too little as evidence. `mvcc::sketch` explains the words in the tables.

use super::{
    align::{Fit, fit, locate},
    forward::Followed,
    log_entries::LogEntries,
    parts::DbAndLog,
    proof::{ContainedLog, Proof},
    reason::LedgerStatus::{Contained, LeftOut, Unknown},
    reason::LogEvidence,
    records::Compared,
    stored::Stored,
    subjects::{self, names},
    vanished::vanished,
};
use crate::{
    base::progress::Silent,
    keyspace::mvcc::sketch::{db, entries, request, words},
};

fn stored(words: &str) -> Stored<'static> {
    Stored::read(db(words)).unwrap()
}

fn log_entries(first: u64, words: &str) -> LogEntries<'static> {
    LogEntries { entries: entries(first, words), ..LogEntries::default() }
}

#[test]
fn a_log_fits_a_db_whose_revisions_are_its_writes_in_order() {
    for (db, log, expected) in [
        ("a=1 b=1", "a=1 . b=1", Fit::Yes),
        ("a=1 b=1", "b=1 a=1", Fit::No),
        ("a=1 b=1", "a=1 b=2", Fit::No),
        ("a=1 b=1", "a=1 b=1 c=1", Fit::No),
        ("a=1 b=1", "a=1 b=1 c=1?9", Fit::Yes),
        ("a=1 b=1 alarm", "a=1 b=1 c=1", Fit::Yes),
        ("a=1~7 -a", "a=1~7 -lease:7", Fit::Yes),
        ("a=1 -a", "-a", Fit::Unknown),
        ("a=1 b=1", "x=1 gap b=1", Fit::Yes),
        ("a=1 b=1", "a=1 b=1 force", Fit::Unknown),
        ("(a=1) (a=2) a=3 compact:4", "a=1 a=2 a=3", Fit::Unknown),
    ] {
        let own = stored(db);
        assert_eq!(fit(&own, own.revision, &entries(5, log)).unwrap(), expected, "{db} | {log}");
    }
}

#[test]
fn a_search_needs_a_row_of_writes_and_an_entry_for_each_later_revision() {
    for (index, log, expected) in [
        (20, "a=1 b=1 c=1", Some((7, 4))),
        (20, "a=1 b=1 c=1 x=1", Some((7, 4))),
        (20, "b=1 c=1", None),
        (20, "b=1 a=1 c=1", None),
        (8, "a=1 b=1 c=1", None),
    ] {
        let db = stored(&format!("a=1 b=1 c=1 d=1 e=1 index:{index}"));
        assert_eq!(locate(&db, &entries(5, log)).unwrap(), expected, "{index} | {log}");
    }
}

#[test]
fn two_dbs_share_records_or_contradict_each_other() {
    // Equal records, equal creations, contradicting keys, whether it is a fork, and the source of a restore.
    for (new, expected) in [
        ("a=1 b=1 c=1", (2, 0, "", false, None)),
        ("a=1 b=2", (1, 0, "b", false, None)),
        ("a=1 c=1", (1, 0, "b", true, None)),
        ("a=1 (b=1) c=1", (1, 0, "b", true, None)),
        ("a=1 (b=1) b=2 compact:4", (1, 1, "", false, None)),
        ("a=1 (b=1) (-b) c=1 compact:5", (1, 0, "", false, None)),
        ("a=1 (c=1) c=2 compact:4", (1, 0, "c", true, None)),
        ("(a=1) b=1 compact:3", (1, 0, "a", true, None)),
        ("a=1 b=1 bump:1000000", (2, 0, "", false, Some(3))),
        ("a=1 bump:1000000", (1, 0, "", false, Some(2))),
    ] {
        let it = Compared::of(&stored("a=1 b=1"), 3, &stored(new), &Silent).unwrap();
        assert_eq!(
            (
                it.equal_records,
                it.creations,
                &*words(&it.differing_keys),
                it.is_forked,
                it.restored_revision
            ),
            expected,
            "{new}"
        );
    }
}

#[test]
fn two_logs_are_equal_up_to_their_last_common_request() {
    for (first, other, shared, rival) in [
        (5, ". a=1 b=1 .", Some(8), None),
        (7, "b=1 . c=1", Some(8), None),
        (5, ". a=1 term b=1", Some(6), Some(7)),
        (5, ". a=2", None, Some(6)),
        (5, ". gap b=1", Some(7), None),
        (8, ". c=1", None, None),
        (9, "c=1", None, None),
    ] {
        let (own, entries) = (log_entries(5, ". a=1 b=1 ."), entries(first, other));
        assert_eq!(
            (own.shared(&entries), own.rival(&entries, 0).map(|it| it.index)),
            (shared, rival),
            "{other}"
        );
    }
}

#[test]
fn only_a_higher_count_of_changes_explains_other_users() {
    for (old, new, differing, may_precede) in [
        ("lease:7 user:x", "lease:7 user:x", "", true),
        ("lease:7", "lease:8", "lease 7, lease 8", true),
        ("user:x", "user:x user:y", "user y", true),
        ("user:x user:y", "user:x", "user y", false),
        ("user:x", "user:y", "user x, user y", false),
        ("", "auth", "the authentication setting", true),
        ("auth", "", "the authentication setting", false),
    ] {
        let (one, other) = (stored(old).subjects, stored(new).subjects);
        assert_eq!(
            (&*names(&one.differing(&other)).join(", "), one.may_precede(&other)),
            (differing, may_precede),
            "{old} | {new}"
        );
    }
}

#[test]
fn a_db_shows_whether_it_had_an_overridden_request() {
    let subjects = stored("a=1 user:x lease:7").subjects;
    for (word, later, expected) in [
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
        assert!(subjects::is_write(&request(word)));
        assert_eq!(
            subjects.has_effect_of(&request(word), &entries(5, later)),
            expected,
            "{word} | {later}"
        );
    }
}

#[test]
fn entries_lead_from_the_keys_of_one_db_to_those_of_the_next() {
    let old = stored("a=1 b=1~7 lease:7");
    // The revision, the missing keys, the other differing keys, and whether that is certain.
    for (log, new, expected) in [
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
        let it = Followed::of(&old, 3, 3, &entries(5, log), &stored(new), &Silent).unwrap();
        assert_eq!(
            (it.revision, &*words(&it.missing), &*words(&it.differing), it.is_certain),
            expected,
            "{log} | {new}"
        );
    }
}

#[test]
fn a_key_has_vanished_unless_an_entry_can_have_deleted_it() {
    let (old, new) = (stored("a=1 b=1~7"), stored("(a=1) (b=1) c=1 compact:4"));
    for (log, is_whole, expected) in [
        ("c=1", true, "a b"),
        ("c=1", false, ""),
        ("-a?9", true, "b"),
        ("-a..b", true, "b"),
        ("-lease:7", true, "a"),
        ("a=2~8 -lease:8", true, "b"),
    ] {
        assert_eq!(
            words(vanished(&old, 3, &entries(5, log), is_whole, &new, &Silent).unwrap()),
            expected,
            "{log}"
        );
    }
}

#[test]
fn a_backup_is_only_contained_if_evidence_connects_it_to_the_state() {
    // The backup has the entries up to 6. A log that begins with entry 1 comes from a restore.
    for (state, first, log, status, keys) in [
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
        let new = stored(&format!("{state} member:1"));
        let own =
            LogEntries { restore_index: (first == 1).then_some(1), ..log_entries(first, log) };
        let inputs = [DbAndLog { log: Some(own), ..DbAndLog::default() }];
        let mut proof = Proof::new(&new, false, &inputs, &Silent);
        proof.learn_contained_log(0, ContainedLog::own(new.index, LogEvidence::Applied));
        let backup = stored("a=1 b=1 index:6 member:1");
        let line = proof.line_of_db(&DbAndLog::default(), &backup, &mut None).unwrap();
        let named = words(line.keys.iter().map(|key| &key.0));
        assert_eq!((line.status, &*named), (status, keys), "{state} | {log}: {}", line.reason);
    }
}
