//! The danger: old copies of two members agree with a damaged member, because they end before its
//! damage, and together they outvote an intact backup.

use etcdsnap_engine::{
    jobs::{PlainWords, doctor::Options, recover},
    progress::Silent,
};

use crate::harness::{draw::Drawn, life::Life, outcome::Outcome};

#[test]
#[ignore = "slow: runs in the gate"]
fn copies_from_before_a_difference_do_not_vote() {
    let life = Life::kubernetes();
    let old_dirs = [life.input("29/cp1"), life.input("30/cp2")];
    let backup = life.input("40");
    let mut damaged_dir = Drawn::sound(life.input("39/cp3"));

    // This key was created after the old dirs were copied.
    let key = b"/registry/events/default/web-1.18f5bae9591bbfbd";
    let db_path = damaged_dir.input.path.join("member/snap/db");
    let db = damaged_dir.files.to_mut().get_mut(&db_path).unwrap();
    for offset in Vec::from_iter(memchr::memmem::find_iter(db, key)) {
        db[offset + key.len() - 1] ^= 1;
    }

    let dir = tempfile::tempdir().unwrap();
    let mut paths = vec![damaged_dir.write(dir.path()), Drawn::sound(backup).write(dir.path())];
    paths.extend(old_dirs.map(|input| Drawn::sound(input).write(dir.path())));

    let mut options = Options::default();
    options.reading.accept_loss = true;
    let outcome = Outcome(recover::find(&paths, &options, &Silent, &PlainWords));

    let newest_state = &life.moments[backup.moment].state;
    assert!(outcome.state().as_ref() == Ok(newest_state), "{}", outcome.words());
}
