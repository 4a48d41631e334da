//! The danger: a db has lost revisions, and a compaction that is replayed from its WAL hides the gap.

use etcdsnap_engine::{
    finding::Code,
    jobs::verify::{Options, verify},
    progress::Silent,
};
use fastrand::Rng;

use crate::harness::{
    draw::{choose_life, draw},
    life::Life,
};

#[test]
fn verify_finds_a_revision_gap_below_a_compaction_in_the_wal() {
    let lives = Life::small();
    let mut rng = Rng::with_seed(2785);
    let drawn = draw(choose_life(&lives, &mut rng), &mut rng);
    assert_eq!(drawn[0].words(), "22/m1-behind h0 db:Stale(40960)");
    let dir = tempfile::tempdir().unwrap();
    let data_dir = drawn[0].write(dir.path());

    let verified = verify(&data_dir, &Options::default(), &Silent).unwrap();

    let codes = Vec::from_iter(verified.answer.findings.iter().map(|finding| finding.code));
    assert!(codes.contains(&Code::RevisionGap), "{codes:?}");
}
