//! `report`, `salvage` and `redact` hash a snapshot beside their other work. Guards against results that depend on the
//! number of threads, and against a checksum whose outcome is assumed instead of computed.

use std::{fs, io::Cursor, path::Path, time::SystemTime};

use etcdsnap_engine::{
    internal::synthetic::Workload,
    jobs::{redact, report::html, salvage},
    member,
    progress::Silent,
    redact::{KeyMap, Keys},
    salvage::Doubt,
    snapshot::Digest,
};

use crate::report::Plain;

const SECTOR: usize = 512;

/// A db that `redact` renders in several batches.
fn db() -> Vec<u8> {
    let workload = Workload { revisions: 1000, keys: 500, value_bytes: (4000, 12_000), seed: 7 };
    let db = workload.write(Cursor::new(Vec::new()), &Silent).unwrap().0.into_inner();
    assert!(db.len() > 4 << 20, "{} bytes", db.len());
    db
}

/// Returns `db` with the checksum of `hashed`.
fn snapshot(db: &[u8], hashed: &[u8]) -> Vec<u8> {
    [db, &Digest::of(hashed).0].concat()
}

/// Overwrites a sector inside a value with zeros. Values are random, and all other sectors have
/// runs of zeros.
fn with_zeros(db: &[u8]) -> Vec<u8> {
    let is_value = |bytes: &[u8]| !bytes.windows(3).any(|run| run == [0; 3]);
    let start = db.chunks(SECTOR).position(is_value).unwrap() * SECTOR + SECTOR;
    let mut changed = db.to_vec();
    changed[start..start + SECTOR].fill(0);
    changed
}

fn salvaged(input: &Path, out: &Path) -> salvage::Salvaged {
    let destination = salvage::Destination::Db { path: out.into(), owner: None };
    salvage::salvage(input, &destination, &salvage::Options::default(), &Silent).unwrap()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn no_output_depends_on_the_number_of_threads() {
    let dir = tempfile::tempdir().unwrap();
    let (input, out) = (dir.path().join("input.db"), dir.path().join("out.db"));
    let take_output = || {
        let digest = Digest::of(&fs::read(&out).unwrap());
        fs::remove_file(&out).unwrap();
        digest
    };
    let outputs = || {
        let saved = salvaged(&input, &out);
        let of_salvage = (saved.report, saved.doubtful, saved.findings, take_output());

        let mut options = redact::Options::default();
        options.keys = Keys::Replace(KeyMap::new(b"seed"));
        let copy = redact::redact(&input, &out, &options, &Silent).unwrap();
        assert_eq!(copy.same_findings, Some(true));
        let of_redact = (copy.digest, copy.findings, take_output());

        let (paths, reading) = ([input.clone()], member::Options::default());
        let report =
            html::read(&paths, &reading, None, SystemTime::UNIX_EPOCH, &Silent, &Plain).unwrap();
        let file_digest = Digest::of(&fs::read(&input).unwrap()).to_string();
        assert_eq!(report.parts[0].read.as_ref().unwrap().sha256, file_digest);
        (of_salvage, of_redact, html::page(&report, &|_| None))
    };

    let db = db();
    for bytes in [snapshot(&db, &db), snapshot(&with_zeros(&db), &db)] {
        fs::write(&input, bytes).unwrap();
        let [one, several] = [1, 4].map(|threads| {
            rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap().install(outputs)
        });
        assert!(one == several);
    }
}

#[test]
fn the_checksum_and_not_the_state_of_the_pages_decides_whether_zeros_are_data() {
    let dir = tempfile::tempdir().unwrap();
    let original = db();
    let intact_pages = with_zeros(&original);
    let mut lost_meta = intact_pages.clone();
    lost_meta[..SECTOR].fill(0);

    for (number, db) in [intact_pages, lost_meta].iter().enumerate() {
        for (hashed, are_zeros_data) in [(db, true), (&original, false)] {
            let input = dir.path().join("input.db");
            fs::write(&input, snapshot(db, hashed)).unwrap();
            let saved = salvaged(&input, &dir.path().join(format!("{number}-{are_zeros_data}.db")));
            let doubts_zeros = saved.report.keys.runs.iter().any(|run| run.doubt == Doubt::Zeros);
            assert_eq!(doubts_zeros, !are_zeros_data, "db {number}");
        }
    }
}
