//! The danger: a db has lost revisions, and a compaction that is replayed from its WAL hides the gap.

use std::{
    fs,
    path::{Path, PathBuf},
};

use etcdsnap_engine::{
    finding::{Code, Finding},
    jobs::{salvage, verify},
    progress::Silent,
};
use fastrand::Rng;

use crate::harness::{
    draw::{Drawn, choose_life, draw},
    life::Life,
};

/// Writes a data dir whose db has a stale page, and whose WAL ends with a compaction.
fn write_member_with_gap(root: &Path) -> PathBuf {
    let lives = Life::small();
    let mut rng = Rng::with_seed(2785);
    let drawn = draw(choose_life(&lives, &mut rng), &mut rng);
    assert_eq!(drawn[0].words(), "22/m1-behind h0 db:Stale(40960)");
    drawn[0].write(root)
}

#[track_caller]
fn assert_reports_gap(findings: &[Finding]) {
    let codes = Vec::from_iter(findings.iter().map(|finding| finding.code));
    assert!(codes.contains(&Code::RevisionGap), "{codes:?}");
}

#[test]
fn verify_finds_the_gap_in_a_data_dir() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = write_member_with_gap(dir.path());

    let verified = verify::verify(&data_dir, &verify::Options::default(), &Silent).unwrap();

    assert_reports_gap(&verified.answer.findings);
}

#[test]
fn verify_finds_the_gap_in_a_db_file_with_a_separate_wal() {
    let dir = tempfile::tempdir().unwrap();
    let life = Life::kubernetes();
    let data_dir = Drawn::sound(life.input("29/cp1")).write(dir.path());
    let backup = life.input("20");
    let mut bytes = zstd::decode_all(backup.files[&backup.path].as_slice()).unwrap();

    // Without the SHA-256 checksum, only the gap shows that record 450/0 has become 450/1.
    bytes.truncate(bytes.len() - 32);
    let record_key = [&450_u64.to_be_bytes()[..], b"_", &[0; 8]].concat();
    let offset = memchr::memmem::find(&bytes, &record_key).unwrap();
    bytes[offset + record_key.len() - 1] = 1;
    let db = dir.path().join("copy.db");
    fs::write(&db, bytes).unwrap();

    let mut options = verify::Options::default();
    options.reading.wal_dir = Some(data_dir.join("member/wal"));

    let verified = verify::verify(&db, &options, &Silent).unwrap();

    assert_reports_gap(&verified.answer.findings);
}

#[test]
fn salvage_does_not_call_its_result_whole() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = write_member_with_gap(dir.path());
    let output = salvage::Destination::Db { path: dir.path().join("salvaged.db"), owner: None };

    let salvaged = salvage::salvage(&data_dir, &output, &Default::default(), &Silent).unwrap();

    assert_reports_gap(&salvaged.findings);
    assert!(!salvaged.whole);
}
