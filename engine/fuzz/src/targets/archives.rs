//! Targets for compressed and encrypted backups.

use std::{fs, sync::Arc};

use etcdsnap_engine::{
    archive::{Archive, Unpacking},
    container::Container,
    jobs::{self, Topic, list, status::status},
    member,
    progress::Silent,
    replay::empty_db,
    snapshot::Digest,
    source::Access,
    testkit::crc32c,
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

pub fn archive(bytes: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("backup-1"), bytes).unwrap();
    let mut options = list::Options::default();
    options.reading.unpacking.limit(Some(1 << 20));
    let listed = list::shelf(dir.path(), &options, &Silent).unwrap();
    assert_eq!(listed.backups.len() + listed.companions.len(), 1, "each file is accounted for");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "no entry becomes a file");
}

/// The input is the JSON of a delta, which gets its digest and continues an empty db.
pub fn delta(json: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    let events: serde_json::Value = serde_json::from_slice(json).unwrap_or_default();
    let last = events
        .as_array()
        .and_then(|events| events.last()?["etcdEvent"]["kv"]["mod_revision"].as_i64());
    let last = last.unwrap_or(2).max(2);
    fs::write(dir.path().join("Full-0-1-1"), empty_db().unwrap()).unwrap();
    fs::write(dir.path().join(format!("Incr-2-{last}-2")), [json, &Digest::of(json).0].concat())
        .unwrap();
    let Ok(read) = status(dir.path(), &member::Options::default(), &Silent) else { return };
    let is_lost =
        read.state.findings_about(Topic::Data).any(|remark| remark.code.as_str() == "delta-lost");
    let revision = read.answer.status.expect("the pages are sound").revision;
    assert_eq!(revision, if is_lost { 0 } else { last }, "a delta applies whole or not at all");
}

/// The input is a piece, or else a block, which gets its frame. It continues an empty db.
pub fn continuous(bytes: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    let run = dir.path().join("etcdsnap1-run1-history1-1-1");
    fs::create_dir_all(run.join("log-000000000000")).unwrap();
    let db = empty_db().unwrap();
    let base = zstd::bulk::compress(&[&db[..], &Digest::of(&db).0].concat(), 1).unwrap();
    let name = format!("base-000000000000-1-1-sent-{:08x}.db.zst", crc32c::extend(0, &base));
    fs::write(run.join(name), base).unwrap();
    let body = zstd::bulk::compress(bytes, 1).unwrap();
    let head = [body.len() as u32, crc32c::extend(0, &body)].map(u32::to_le_bytes);
    let framed = [b"ESA1", head.as_flattened(), &body].concat();
    let piece = if bytes.starts_with(b"ESA1") { bytes } else { &framed };
    let name = format!("log-000000000000/0-1-3-1-0-3.6-{}.piece", piece.len());
    fs::write(run.join(name), piece).unwrap();
    let verified = jobs::verify::verify(dir.path(), &Default::default(), &Silent).unwrap().answer;
    let read = jobs::history::history(dir.path(), &Default::default(), &Silent);
    assert!(
        !verified.sound || read.unwrap().state.findings_about(Topic::Data).count() == 1,
        "a sound archive is whole"
    );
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
