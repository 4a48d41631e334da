//! Runs the fuzz targets on every input that once made them fail, and on their corpora. Guards against defects that
//! return, and against those that only other platforms have.

#[path = "../../fuzz/src/targets/mod.rs"]
pub mod targets;

use std::{
    fs, panic,
    path::{Path, PathBuf},
};

use crate::sweep::amount;

fn fuzz_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz")
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> =
        fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

fn run(name: &str, target: fn(&[u8])) {
    let lacks_oracle = name.starts_with("against_") && targets::peers::oracle().is_none();
    assert!(!lacks_oracle, "no oracle; testdata/peers/build makes it");
    let dir = tempfile::tempdir().unwrap();
    let packed = fs::File::open(fuzz_dir().join(format!("corpora/{name}.tar.zst"))).unwrap();
    tar::Archive::new(zstd::Decoder::new(packed).unwrap()).unpack(dir.path()).unwrap();
    let mut corpus = files(dir.path());
    assert!(!corpus.is_empty());
    // The names are hashes, so this is a sample.
    corpus.truncate(amount(15, usize::MAX));
    let mut failed = [files(&fuzz_dir().join("artifacts").join(name)), corpus].concat();
    failed.retain(|path| panic::catch_unwind(|| target(&fs::read(path).unwrap())).is_err());
    assert!(failed.is_empty(), "{failed:#?}");
}

macro_rules! targets {
    ($($module:ident: $($(#[$mark:meta])* $name:ident)+;)+) => {
        const TARGETS: &[&str] = &[$($(stringify!($name)),+),+];
        $($(
            #[test]
            $(#[$mark])*
            fn $name() {
                run(stringify!($name), targets::$module::$name);
            }
        )+)+
    };
}

targets! {
    archives: age archive container continuous delta;
    bolt: carve check db freelist meta page salvage;
    jobs: file_jobs kube_jobs member_jobs;
    kube: cbor certs encryption jsonpath manifest object;
    peers:
        #[ignore = "needs the oracle from testdata/peers/build"] against_bbolt
        #[ignore = "needs the oracle from testdata/peers/build"] against_store
        #[ignore = "needs the oracle from testdata/peers/build"] against_wal;
    raft: replay snapfile wal;
    requests: requests;
}

#[test]
fn every_target_has_a_test_and_a_row_in_the_readme() {
    let readme = fs::read_to_string(fuzz_dir().join("README.md")).unwrap();
    for path in files(&fuzz_dir().join("fuzz_targets")) {
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(TARGETS.contains(&name) && readme.contains(&format!("| `{name}` |")), "{name}");
    }
}
