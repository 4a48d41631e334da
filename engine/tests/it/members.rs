//! Unpacks real members from `testdata/members` and small inputs from `testdata/cases`.

use std::{fs::File, io::Read, path::Path};

use crate::holes;

/// Returns all databases of the member `name`: the `db` of each data dir and each snapshot, with their paths in the
/// archive.
pub fn databases(name: &str) -> Vec<(String, Vec<u8>)> {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../testdata/members/{name}.tar.zst"));
    let mut archive = tar::Archive::new(zstd::Decoder::new(File::open(path).unwrap()).unwrap());
    let mut found = Vec::new();
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let path = entry.path().unwrap().into_owned();
        if path.ends_with("snap/db") || path.ends_with("snapshot.db") {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).unwrap();
            found.push((format!("{name}/{}", path.display()), bytes));
        }
    }
    assert!(!found.is_empty(), "{name} holds a database");
    found
}

/// Returns the files of the small input `name`, with their paths.
pub fn case_files(name: &str) -> Vec<(String, Vec<u8>)> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/cases").join(name);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let mut input = zstd::Decoder::new(File::open(&path).unwrap()).unwrap();
        if !name.ends_with(".tar") {
            let mut bytes = Vec::new();
            input.read_to_end(&mut bytes).unwrap();
            found.push((name, bytes));
            continue;
        }
        for entry in tar::Archive::new(input).entries().unwrap() {
            let mut entry = entry.unwrap();
            if entry.header().entry_type().is_file() {
                let path = entry.path().unwrap().into_owned();
                let path = path.strip_prefix(".").unwrap_or(&path).display().to_string();
                let mut bytes = Vec::new();
                entry.read_to_end(&mut bytes).unwrap();
                found.push((path, bytes));
            }
        }
    }
    found.sort();
    found
}

/// Unpacks the member `name` into a new directory.
pub fn unpack(name: &str) -> tempfile::TempDir {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../testdata/members/{name}.tar.zst"));
    let dir = tempfile::tempdir().unwrap();
    holes::unpack(&path, dir.path()).unwrap();
    dir
}

/// Unpacks `name` from `testdata/cases` into a new directory.
pub fn case(name: &str) -> tempfile::TempDir {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/cases").join(name);
    let paths =
        [format!("{name}.tar.zst"), "input.tar.zst".to_owned()].map(|file| folder.join(file));
    let path = paths.into_iter().find(|path| path.exists()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    holes::unpack(&path, dir.path()).unwrap();
    dir
}

/// Returns the recorded output of the real tools for the member `name`.
pub fn facts(name: &str) -> serde_json::Value {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../testdata/members/{name}.json"));
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

#[test]
fn every_case_has_its_origin_recorded() {
    let testdata = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata");
    let table = std::fs::read_to_string(testdata.join("cases.tsv")).unwrap();
    for entry in std::fs::read_dir(testdata.join("cases")).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(table.contains(&format!("\n{name}\t")), "testdata/cases.tsv lacks {name}");
    }
}
