//! A data dir from before two restores has writes that the first of them discarded.

use etcdsnap_engine::{
    jobs::{PlainWords, doctor::Options, recover},
    progress::Silent,
};

use crate::harness::{draw::Drawn, life::Life, outcome::Outcome};

#[test]
fn no_warning_claims_that_the_discarded_writes_are_recovered() {
    let life = Life::kubernetes();
    let dir = tempfile::tempdir().unwrap();
    let [old, current] = ["53/cp1", "87/cp3"]
        .map(|path| life.inputs.iter().find(|input| input.path.as_os_str() == path).unwrap());
    assert!(!life.contains(current.moment, old.moment));
    let paths = [old, current].map(|input| Drawn::sound(input).write(dir.path()));

    let found = recover::find(&paths, &Options::default(), &Silent, &PlainWords);

    let answer = Outcome(found).json();
    assert!(answer.contains("two-histories"), "{answer}");
    assert!(!answer.contains("contains all of its writes"), "{answer}");
}
