//! Compiles the documented programs of the last release against today's engine. Guards against an embedder's program that no longer
//! compiles after an upgrade. If one of them breaks, this test binary does not build.

use std::{fs, path::Path};

use sha2::{Digest as _, Sha256};

const PROGRAMS: &str = "released/5d2552d/programs";

// The path is relative to the directory of this file.
#[path = "../../../testdata/released/5d2552d/programs"]
#[rustfmt::skip]
#[expect(dead_code, reason = "the programs are only compiled")]
mod programs {
    mod crate_docs;
    mod diff;
    mod get_key;
    mod keys_of_crashed_member;
    mod large_db;
    #[cfg(feature = "kube")]
    mod list_pods;
    mod make_snapshot;
    mod readme_names;
    mod restore_member;
    mod snapshot_to_pipe;
    mod three_questions;
    mod verify;
}

#[test]
fn every_documented_program_of_the_last_release_is_compiled_unchanged() {
    let testdata = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata");
    let checksums = fs::read_to_string(testdata.join("SHA256SUMS")).unwrap();
    let recorded = checksums.lines().filter_map(|line| line.split_once(&format!("  {PROGRAMS}/")));
    let recorded = Vec::from_iter(recorded);
    assert_eq!(recorded.len(), fs::read_dir(testdata.join(PROGRAMS)).unwrap().count());

    let this_file = include_str!("released_programs.rs");
    assert!(this_file.contains(&format!("/testdata/{PROGRAMS}\"]")));
    for (checksum, name) in recorded {
        let digest = Sha256::digest(fs::read(testdata.join(PROGRAMS).join(name)).unwrap());
        let digest = hex::encode(digest);
        assert_eq!(digest, checksum, "{name} was edited");
        let module = format!("mod {};", name.strip_suffix(".rs").unwrap());
        assert!(this_file.contains(&module), "{name} is not compiled");
    }
}
