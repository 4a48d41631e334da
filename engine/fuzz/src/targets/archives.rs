//! Targets for compressed and encrypted backups.

use std::{fs, sync::Arc};

use etcdsnap_engine::{
    archive::{Archive, Unpacking},
    container::Container,
    progress::Silent,
    source::Access,
};

use super::bolt::verify;

/// Opens the seeds of the target `age`, and nothing else.
const IDENTITY: &str = "AGE-SECRET-KEY-1VE5HVGV9UYN3NYTR7E66856MJ50CPH0PG9FF5K4MP7MEPQ9MEDTSGHV670";

pub fn container(bytes: &[u8]) {
    // A manifest of a newer format is an error.
    let Ok(Some(container)) = Container::open(Arc::new(bytes.to_vec())) else { return };
    container.check(&Silent).expect("memory can be read");
    let mut records = Vec::new();
    let listed = container.keys(b"", |entry| {
        records.push(entry.record.clone());
        records.len() < 100
    });
    listed.and_then(|_| container.pieces(&records, |_| Some(()))).expect("memory can be read");
}

pub fn age(bytes: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    let (key, path) = (dir.path().join("key"), dir.path().join("backup"));
    fs::write(&key, IDENTITY).unwrap();
    fs::write(&path, bytes).unwrap();
    let mut unpacking = Unpacking::default();
    unpacking.identities.add_file(&key).unwrap();
    let Ok(Some(archive)) = Archive::open(&path, &unpacking, &Silent) else { return };
    let Ok(Some((source, _))) = archive.unpack(&unpacking, None, Access::Read, &Silent) else {
        return;
    };
    // All seeds hold sound snapshots, and the fuzzer cannot forge an authentication code.
    if bytes.starts_with(b"age-encryption.org/v1\n") {
        assert!(verify(source.bytes()).is_some_and(|verified| verified.is_sound()));
    }
}
