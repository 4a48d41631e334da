//! The danger: a db is ahead of its consistent index, and `recover` applies entries twice without a
//! warning because the previous bbolt commit cannot be read.

use etcdsnap_engine::{
    jobs::{PlainWords, doctor::Options, recover},
    progress::Silent,
};

use crate::harness::{
    draw::{Drawn, PAGE_BYTES},
    life::Life,
    outcome::Outcome,
};

#[test]
fn an_unreadable_previous_commit_does_not_confirm_the_consistent_index() {
    // The WAL of this member has no earlier write that could confirm this index.
    let stale_index = 813_u64.to_be_bytes();
    let mut member = Drawn::sound(Life::kubernetes().input("45/cp1"));
    let db_path = member.input.path.join("member/snap/db");
    let db = member.files.to_mut().get_mut(&db_path).unwrap();

    let key = b"consistent_index";
    for offset in Vec::from_iter(memchr::memmem::find_iter(db, key)) {
        db[offset + key.len()..][..stale_index.len()].copy_from_slice(&stale_index);
    }
    let older_meta_page = &mut db[..PAGE_BYTES];
    older_meta_page.fill(0);

    let dir = tempfile::tempdir().unwrap();
    let paths = [member.write(dir.path())];
    let outcome = Outcome(recover::find(&paths, &Options::default(), &Silent, &PlainWords));

    assert_eq!(outcome.exit(), 1, "{}", outcome.words());
}
