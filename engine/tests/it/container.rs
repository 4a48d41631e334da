//! Compressed snapshots. Guards against damage that goes unnoticed, against wrong values from a damaged file, and against
//! an index or manifest that disagrees with the snapshot.

use std::{
    fs,
    io::{self, Cursor, Read as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use etcdsnap_engine::{
    Error, ErrorKind,
    container::{self, Container, Contents, Entry, Facts, ReadAt},
    finding::{Code, Place},
    internal::synthetic::Workload,
    jobs::{
        convert,
        keys::{self, KeyValue, Which},
        restore, salvage,
        verify::{self, Verified},
    },
    progress::Silent,
    snapshot::Digest,
};

use crate::sweep::{amount, positions, sampled};

/// A generated snapshot, and the same compressed.
pub struct Pair {
    dir: tempfile::TempDir,
    pub plain: PathBuf,
    pub bytes: Vec<u8>,
}

impl Pair {
    pub fn new(keys: u64, value_bytes: (u64, u64)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let workload = Workload { revisions: 2 * keys, keys, value_bytes, seed: 7 };
        let mut snapshot = workload.write(Cursor::new(Vec::new()), &Silent).unwrap().0.into_inner();
        snapshot.extend(Digest::of(&snapshot).0);
        let (plain, packed) = (dir.path().join("plain.db"), dir.path().join("packed.zst"));
        fs::write(&plain, snapshot).unwrap();
        convert::convert(&plain, &packed, &convert::Options::default(), &Silent).unwrap();
        Self { dir, plain, bytes: fs::read(packed).unwrap() }
    }

    pub fn file(&self, bytes: &[u8]) -> PathBuf {
        let path = self.dir.path().join("copy");
        // Overwriting a file makes ext4 wait for the disk.
        let _ = fs::remove_file(&path);
        fs::write(&path, bytes).unwrap();
        path
    }

    pub fn facts(&self) -> Facts {
        Container::open(Arc::new(self.bytes.clone()))
            .unwrap()
            .unwrap()
            .manifest()
            .unwrap()
            .facts
            .clone()
    }

    fn flipped(&self, at: usize) -> PathBuf {
        let mut bytes = self.bytes.clone();
        bytes[at] ^= 1 << (at % 8);
        self.file(&bytes)
    }
}

pub fn verified(path: &Path) -> Verified {
    verify::verify(path, &verify::Options::default(), &Silent).unwrap().answer
}

fn read(path: &Path, which: Which) -> Result<Vec<KeyValue>, Error> {
    read_at(path, which, 0)
}

fn read_at(path: &Path, which: Which, revision: i64) -> Result<Vec<KeyValue>, Error> {
    let mut options = keys::Options::default();
    (options.which, options.revision) = (which, revision);

    Ok(keys::keys(path, &options, &Silent, |kv| kv, |_| Vec::new())?.answer.sink)
}

#[test]
fn every_changed_byte_is_found_in_its_frame() {
    let pair = Pair::new(20, (5, 40));
    let all = read(&pair.plain, Which::default()).unwrap();
    assert!(verified(&pair.file(&pair.bytes)).sound);
    let table = zeekstd::SeekTable::from_seekable(&mut Cursor::new(&pair.bytes)).unwrap();
    let ends: Vec<u64> =
        (1..table.num_frames()).map(|one| table.frame_end_comp(one).unwrap()).collect();
    for at in sampled(8, positions(pair.bytes.len(), 6)) {
        let path = pair.flipped(at);
        let frame = ends.iter().copied().rfind(|end| *end <= at as u64).unwrap_or(0);
        let Verified { sound, findings, .. } = verified(&path);
        assert!(!sound && findings.len() == 1, "byte {at}: {findings:?}");
        assert_eq!(findings[0].place, Place::Offset(frame), "byte {at}: {findings:?}");
        match read(&path, Which::default()) {
            Ok(found) => assert_eq!(found, all, "byte {at}"),
            Err(error) => assert_eq!(
                (error.kind(), findings[0].code),
                (ErrorKind::Damage, Code::ChunkDamaged)
            ),
        }
    }
}

#[test]
fn every_truncation_and_anything_appended_is_found() {
    let pair = Pair::new(20, (5, 40));
    for len in (1..pair.bytes.len()).rev().step_by(amount(7, 1)) {
        assert!(!verified(&pair.file(&pair.bytes[..len])).sound, "{len} bytes");
    }
    for more in [&[0][..], &[0; 512], &pair.bytes] {
        assert!(!verified(&pair.file(&[&pair.bytes, more].concat())).sound);
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn exactly_the_named_keys_are_lost() {
    let pair = Pair::new(100, (1000, 50_000));
    let all = read(&pair.plain, Which::default()).unwrap();
    let mut lost = 0;
    for part in (1..12).step_by(amount(3, 1)) {
        let path = pair.flipped(pair.bytes.len() * part / 12);
        let message = verified(&path).findings.remove(0).message;
        let saved = pair.dir.path().join("salvaged.db");
        let destination = salvage::Destination::Db { path: saved.clone(), owner: None };
        let answer =
            salvage::salvage(&path, &destination, &salvage::Options::default(), &Silent).unwrap();
        let (report, salvaged) = (
            serde_json::to_string(&answer.doubtful).unwrap(),
            read(&saved, Which::default()).unwrap(),
        );
        for kv in &all {
            let key = str::from_utf8(&kv.key).unwrap();
            let found = read(&path, Which::Key(kv.key.clone())).ok();
            assert_eq!(
                found,
                (!message.contains(key)).then(|| vec![kv.clone()]),
                "{key}: {message}"
            );
            lost += usize::from(found.is_none());
            let is_changed = salvaged.iter().any(|one| one.key == kv.key && one != kv);
            assert!(!is_changed || !answer.whole && report.contains(key), "{key}: {report}");
        }
        assert!(all.iter().filter(|kv| salvaged.contains(kv)).count() + 5 > all.len());
    }
    assert!((1..30).contains(&lost), "{lost} keys");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_index_answers_as_the_snapshot_does() {
    let pair = Pair::new(12_000, (0, 900));
    let (path, all) = (pair.file(&pair.bytes), read(&pair.plain, Which::default()).unwrap());
    let some = all.iter().step_by(997).chain(all.last());
    let keys = some.flat_map(|kv| [12, 30, kv.key.len()].map(|len| kv.key[..len].to_vec()));
    for key in sampled(8, keys.chain([vec![], vec![0], vec![0xff]])) {
        let wanted: Vec<_> = all.iter().filter(|kv| kv.key.starts_with(&key)).cloned().collect();
        assert!(read(&path, Which::Prefix(key.clone())).unwrap() == wanted);
        let exact = wanted.into_iter().find(|kv| kv.key == key);
        assert_eq!(read(&path, Which::Key(key)).unwrap().pop(), exact);
    }
}

pub struct Counting(Vec<u8>, AtomicU64);

impl Counting {
    pub fn new(bytes: Vec<u8>) -> Self {
        Self(bytes, AtomicU64::new(0))
    }

    pub fn bytes_read(&self) -> u64 {
        self.1.load(Ordering::Relaxed)
    }
}

impl ReadAt for Counting {
    fn size(&self) -> u64 {
        self.0.size()
    }

    fn read_into(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.1.fetch_add(buffer.len() as u64, Ordering::Relaxed);
        self.0.read_into(offset, buffer)
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn one_key_needs_one_chunk_and_one_block() {
    let file = Arc::new(Counting::new(Pair::new(12_000, (500, 900)).bytes));
    let container = Container::open(file.clone()).unwrap().unwrap();
    let mut records = Vec::new();
    let first = |entry: &Entry<'_>| {
        records.push(entry.record.clone());
        false
    };
    assert!(container.keys(b"/registry/p", first).unwrap());
    assert_eq!(container.pieces(&records, |_| Some(())).unwrap(), Some(vec![()]));
    assert!(file.size() > 5 << 20 && file.bytes_read() < 1 << 20);
}

#[test]
fn another_reader_of_the_seekable_format_finds_any_offset() {
    let pair = Pair::new(100, (1000, 50_000));
    let plain = fs::read(&pair.plain).unwrap();
    for offset in [0, 4097, 1 << 20, plain.len() - 1] {
        let mut decoder = zeekstd::Decoder::new(Cursor::new(&pair.bytes)).unwrap();
        decoder.set_offset(offset as u64).unwrap();
        let mut rest = Vec::new();
        decoder.read_to_end(&mut rest).unwrap();
        assert!(rest == plain[offset..], "offset {offset}");
    }
}

#[test]
fn a_false_manifest_or_index_with_right_checksums_is_found() {
    let pair = Pair::new(20, (5, 40));
    let mut facts = pair.facts();
    facts.total_key += 1;
    let (plain, mut forged) = (fs::read(&pair.plain).unwrap(), Vec::new());
    let contents = Contents::File { bytes: &plain, sha256: Some(Digest([0; 32])) };
    let keys =
        [Entry { key: b"a", record: 5..u64::MAX }, Entry { key: b"b", record: 1 << 40..1 << 40 }];
    container::write(contents, &facts, &keys, 1, &mut forged, &Silent).unwrap();
    let path = pair.file(&forged);
    let codes: Vec<_> = verified(&path).findings.iter().map(|finding| finding.code).collect();
    assert_eq!(codes, [Code::ManifestDiffers; 3]);
    assert!(
        keys.iter().all(|entry| read(&path, Which::Key(entry.key.to_vec())).unwrap().is_empty())
    );
}

#[test]
#[ignore = "slow: runs in the gate"]
fn an_earlier_revision_has_values_of_any_length() {
    for (keys, value_bytes) in [(3000, (0, 3)), (300, (0, 20_000)), (4, (1 << 20, 3 << 20))] {
        let (pair, revision) = (Pair::new(keys, value_bytes), 2 * keys as i64 - 1);
        let read = |path: &Path| read_at(path, Which::default(), revision).unwrap();
        assert!(read(&pair.file(&pair.bytes)) == read(&pair.plain));
    }
}

#[test]
fn a_damaged_tree_with_right_checksums_never_gives_other_keys() {
    let pair = Pair::new(60, (5, 400));
    let (facts, plain) = (pair.facts(), fs::read(&pair.plain).unwrap());
    let mut options = keys::Options::default();
    // The changed plain file has a wrong checksum.
    (options.revision, options.reading.accept_loss) = (100, true);
    let read = |bytes: &[u8]| {
        let found = keys::keys(&pair.file(bytes), &options, &Silent, |kv| kv, |_| Vec::new());
        found.map(|it| it.answer.sink).map_err(|error| error.kind())
    };
    // The header and the first elements of each page.
    for at in (0..plain.len()).filter(|at| at % 4096 < 48).step_by(amount(5, 1)) {
        let (mut bytes, mut forged) = (plain.clone(), Vec::new());
        bytes[at] ^= 1 << (at / 4096 % 8);
        let contents = Contents::File { bytes: &bytes, sha256: None };
        container::write(contents, &facts, &[], 1, &mut forged, &Silent).unwrap();
        let found = read(&forged);
        assert!(found == read(&bytes), "byte {at}");
    }
}

#[test]
fn a_restore_checks_the_digest_behind_right_checksums() {
    let pair = Pair::new(100, (1000, 50_000));
    let (plain, data) = (fs::read(&pair.plain).unwrap(), pair.dir.path().join("data"));
    let mut options = restore::Options::default();
    options.plan =
        etcdsnap_engine::restore::Options::one_member("m", "http://localhost:2380", &data);
    // No other check reads the unused end of a page.
    for (at, change, padding) in
        [(4095, 1, 0), (plain.len() - 33, 1, 0), (4095, 1, 9000), (0, 0, 9000)]
    {
        let (mut bytes, mut forged) = ([plain.clone(), vec![0; padding]].concat(), Vec::new());
        bytes[at] ^= change;
        let contents = Contents::File { bytes: &bytes, sha256: None };
        container::write(contents, &pair.facts(), &[], 1, &mut forged, &Silent).unwrap();
        let restored = restore::restore(&pair.file(&forged), &options, &Silent);
        assert_eq!((restored.is_ok(), data.exists()), (change == 0, change == 0), "byte {at}");
    }
    assert!(verified(&data).sound);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_restore_in_place_refuses_what_it_refuses_unpacked() {
    let pair = Pair::new(60, (5, 400));
    let (facts, plain) = (pair.facts(), fs::read(&pair.plain).unwrap());
    let mut options = restore::Options::default();
    options.plan = etcdsnap_engine::restore::Options::one_member(
        "m",
        "http://m:1",
        pair.dir.path().join("data"),
    );
    (options.plan.bump_revision, options.plan.mark_compacted, options.dry_run) = (9, true, true);
    let branch = plain.as_chunks::<4096>().0.iter().position(|page| page[8] == 1).unwrap();
    // The header and the first element of each page, and the keys of the branch.
    for at in (0..plain.len())
        .filter(|at| at % 4096 < if at / 4096 == branch { 300 } else { 32 })
        .step_by(amount(5, 1))
    {
        let (mut bytes, mut forged) = (plain.clone(), Vec::new());
        bytes[at] ^= 1 << (at / 4096 % 8);
        let contents = Contents::File { bytes: &bytes, sha256: None };
        container::write(contents, &facts, &[], 1, &mut forged, &Silent).unwrap();
        options.skip_hash_check = at < plain.len() - 16;
        let [packed, unpacked] = [&forged, &bytes].map(|bytes| {
            let restored = restore::restore(&pair.file(bytes), &options, &Silent);
            restored.map(|restored| restored.keys).map_err(|error| error.kind())
        });
        assert_eq!(packed, unpacked, "byte {at}");
    }
}

#[test]
fn a_value_whose_last_bytes_are_on_a_lost_page_is_doubtful() {
    let pair = Pair::new(500, (3000, 9000));
    let container = Container::open(Arc::new(pair.bytes.clone())).unwrap().unwrap();
    let (plain, mut ends) = (fs::read(&pair.plain).unwrap(), Vec::new());
    let note = |entry: &Entry<'_>| {
        ends.push((entry.record.end as usize, String::from_utf8(entry.key.to_vec()).unwrap()));
        true
    };
    container.keys(b"", note).unwrap();
    ends.retain(|(end, _)| {
        end % 4096 > 0 && plain[*end..end.next_multiple_of(4096)].iter().all(|byte| *byte == 0)
    });
    let (end, key) = ends.into_iter().min_by_key(|(end, _)| end % 4096).unwrap();
    assert!(end % 4096 < 512);
    let mut holed = plain;
    holed[end - end % 4096..end].fill(0);
    let destination =
        salvage::Destination::Db { path: pair.dir.path().join("saved.db"), owner: None };
    let answer =
        salvage::salvage(&pair.file(&holed), &destination, &salvage::Options::default(), &Silent)
            .unwrap();
    assert!(!answer.whole && serde_json::to_string(&answer.doubtful).unwrap().contains(&key));
}
