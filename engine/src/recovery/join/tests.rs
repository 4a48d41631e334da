//! The danger: a join takes a record or an entry that the cluster never had. `mvcc::sketch` explains the words in the tables.

use std::path::Path;

use super::{
    chain::Chain,
    copy::{Copy, Digest, Files, Logged},
    cut::Cut,
    effects::{Known, is_certain, may_fail},
    family::{Family, Relative},
    history::joined,
    slot::{Doubt, Slot},
};
use crate::{
    base::{progress::Silent, source::Source},
    formats::pb::etcdserverpb::Metadata,
    keyspace::mvcc::sketch::{entries, file, request, words},
};

/// The files of `member`, or a backup if that is 0. The log begins with entry 5.
fn copy(member: u64, db: &str, log: &str) -> Copy<'static> {
    let db = Source::from_bytes(file(db));
    let files =
        Files { path: Path::new(""), db, digest: Digest::Absent, wal: None, archived: None };
    let mut copy = Copy::read(Box::leak(Box::new(files)), &Silent).unwrap();
    copy.owner = (member > 0).then(|| Metadata { node_id: Some(member), ..Metadata::default() });
    let logged = entries(5, log).into_iter().zip(5..);
    copy.log = logged
        .map(|(entry, unbroken)| Logged {
            entry,
            piece: (entry.index - unbroken) as u32,
            is_checked: true,
        })
        .collect();
    copy
}

fn tied<'a>(copies: &'a [Copy<'a>]) -> Family<'a> {
    let relative = |(number, copy)| Relative { number, copy, shared_to: None, is_forked: false };
    Family(copies.iter().enumerate().map(relative).collect())
}

fn shown<'s>(slots: impl IntoIterator<Item = &'s Slot<'s>>) -> String {
    words(slots.into_iter().filter_map(|slot| {
        let kv = slot.kv()?;
        Some(if slot.tombstone {
            [b"-", kv.key].concat()
        } else {
            [kv.key, b"=", kv.value].concat()
        })
    }))
}

#[test]
fn copies_are_one_family_only_if_they_number_their_entries_alike() {
    for (db, log, families) in [
        ("a=1 b=1 index:6", "", 1),
        ("a=1 b=1 c=1 index:7", "", 1),
        ("", "gap gap c=1", 1),
        ("a=1 b=1 index:2", "", 2),
        ("a=1 other=1 index:6", "", 2),
        ("", "a=1 b=2", 2),
        ("", "gap gap gap .", 2),
        ("a=1 b=1 index:6", "gap gap gap gap force", 2),
    ] {
        let copies = [copy(2, "a=1 b=1 index:6", "a=1 b=1 c=1 ."), copy(1, db, log)];
        assert_eq!(Family::all(&copies).len(), families, "{db} | {log}");
    }
}

#[test]
fn a_chain_takes_no_entry_that_a_later_leader_may_have_overruled() {
    for (one, other, committed, expected, reach) in [
        ("a=1 gap c=1", "gap b=1", 0, "a=1 b=1 c=1", 7),
        ("a=1 gap c=1", "a=1", 0, "a=1 gap c=1", 5),
        ("a=1 b=1 c=1", "a=1 term", 0, "a=1 term", 6),
        ("a=1 b=1", "gap gap term", 0, "gap gap term", 4),
        ("a=1 b=1", "gap gap term", 5, "a=1 gap term", 5),
        ("a=1 b=1", "gap gap term", 6, "a=1 b=1 term", 7),
    ] {
        let mut copies = [copy(1, "", one), copy(2, "", other)];
        copies[0].committed.insert(2, committed);
        let chain = Chain::of(&tied(&copies));
        assert_eq!(
            (chain.reach(4), chain.entries),
            (reach, entries(5, expected)),
            "{one} | {other} | {committed}"
        );
    }
}

#[test]
fn only_distinct_members_outvote_a_value() {
    for (members, expected) in [
        ([1, 2, 3], Some("a=2")),
        ([0, 2, 3], Some("a=2")),
        ([1, 2, 2], None),
        ([1, 2, 0], None),
        ([0, 0, 0], None),
    ] {
        let dbs = members.into_iter().zip(["a=1 index:5", "a=2 index:5", "a=2 index:5"]);
        let copies = Vec::from_iter(dbs.map(|(member, db)| copy(member, db, "")));
        let slots = joined(&tied(&copies), 0, &Silent).unwrap();
        let is_settled = slots.iter().all(|slot| slot.doubt != Some(Doubt::Disputed));
        assert_eq!(is_settled.then(|| shown(&slots)).as_deref(), expected, "{members:?}");
    }
}

#[test]
fn an_older_copy_fills_a_hole_but_brings_no_deleted_key_back() {
    for (newer, compacted, expected, is_whole) in [
        ("a=1 b=1 c=1 d=1", 0, "a=1 b=1 c=1 d=1", true),
        ("a=1 (b=1) c=1 d=1", 0, "a=1 b=1 c=1 d=1", true),
        ("a=1 b=1 (c=1) d=1", 0, "a=1 b=1 d=1", false),
        ("(a=1) b=1 (-a) d=1 compact:5", 5, "b=1 d=1", true),
        ("(a=1) b=1 a=2 d=1 compact:4", 4, "b=1 a=2 d=1", true),
    ] {
        let copies = [copy(1, &format!("{newer} index:8"), ""), copy(2, "a=1 b=1 index:6", "")];
        let slots = joined(&tied(&copies), compacted, &Silent).unwrap();
        let cut = Cut::at(&slots, 5, compacted, &|_| false);
        assert_eq!(
            (&*shown(cut.kept.iter().map(|at| &slots[*at])), cut.is_whole()),
            (expected, is_whole),
            "{newer}"
        );
    }
}

#[test]
fn a_transaction_has_two_outcomes_if_a_record_before_it_is_lost() {
    let (whole, holed) = ("a=1 b=1~7 c=1", "a=1 (b=1) c=1");
    for (db, word, expected) in [
        (whole, "a=2?2", &["a=2"][..]),
        (whole, "a=2?3", &[""]),
        (whole, "-a..c", &["-a -b"]),
        (whole, "-lease:7", &["-b"]),
        (whole, "-x", &[""]),
        (holed, "a=2?2", &["a=2", ""]),
        (holed, "x=1?0", &["x=1", ""]),
        (holed, "c=2?4", &["c=2"]),
        (holed, "a=2?9", &[""]),
    ] {
        let (copies, mut known) = ([copy(1, &format!("{db} index:7"), "")], Known::default());
        joined(&tied(&copies), 0, &Silent).unwrap().into_iter().for_each(|slot| known.push(slot));
        let effects = known.effects(&request(word), entries(8, word)[0].data, 5).unwrap();
        let found = effects.iter().map(|it| shown(it.records.iter().map(|(slot, _)| slot)));
        assert_eq!(Vec::from_iter(found), expected, "{db} | {word}");
    }
}

#[test]
fn only_a_plain_put_always_makes_a_revision() {
    for (word, expected) in [
        ("a=1", (true, false)),
        ("a=1?0", (false, false)),
        ("a=1~7", (false, false)),
        ("a=1~8", (false, true)),
        ("-a", (false, false)),
    ] {
        let request = request(word);
        assert_eq!((is_certain(&request), may_fail(&request, |id| id == 7)), expected, "{word}");
    }
}
