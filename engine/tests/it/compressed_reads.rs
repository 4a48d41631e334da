//! Guards against reads in key order that decompress a snapshot again and again, and against a
//! temporary copy that is not needed, does not fit, or puts decrypted data on a disk.
//!
//! Each test has its own process, so that the kernel's counters and the open files are its own.

use std::{
    fs::{self, File},
    ops::Bound,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use etcdsnap_engine::{
    KeyValue, Kv, Reader,
    archive::Recipients,
    bolt::{TxId, write::Writer},
    jobs::{find, save, serve},
    member::Options,
    pb::{kvpb::RangeRequest, mvccpb, rpcpb::HashKvRequest},
    progress::Silent,
    schema::{RecordKey, Revision, bucket},
};
use prost::Message as _;
use rustix::process::{Resource, Rlimit, setrlimit};
use tempfile::TempDir;

use crate::{
    kv::all_items,
    short_of_memory::{WITH_CGROUP_LIMIT, in_own_process},
    streams::{IDENTITY, RECIPIENT},
};

/// About the size of the snapshot, which is twice the cache of decompressed chunks.
const SNAPSHOT_BYTES: u64 = 64 << 20;
const PAGE_LEN: usize = 100;
/// The reads of the temporary copy count too, and the values do not compress.
const MOST_PASSES: u64 = 5;

/// A snapshot whose keys lie in scattered order.
struct Scattered {
    _dir: TempDir,
    plain: PathBuf,
    packed: PathBuf,
    items: Vec<KeyValue>,
}

impl Scattered {
    fn compressed() -> Self {
        Self::packed_for(None)
    }

    fn encrypted() -> Self {
        Self::packed_for(Some(Recipients::parse(&[RECIPIENT.to_owned()]).unwrap()))
    }

    fn packed_for(recipients: Option<Recipients>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [plain, packed] = ["plain.db", "packed"].map(|name| dir.path().join(name));
        write_scattered(&plain);

        let reader = Reader::open_mapped(&plain).unwrap();
        let mut options = save::Options::default();
        (options.packing.level, options.packing.recipients) = (Some(1), recipients);
        reader.save_to(File::create(&packed).unwrap(), &options).unwrap();
        Self { items: all_items(&reader.kv().unwrap()), _dir: dir, plain, packed }
    }

    fn kv(&self) -> Kv {
        let mut reading = Options::default();
        reading.unpacking.identities.add_file(IDENTITY.as_ref()).unwrap();
        Reader::open_with(&self.packed, &reading, &Silent).unwrap().kv().unwrap()
    }

    /// Reads and compares the first `count` pages.
    fn read_pages(&self, kv: &Kv, count: usize) {
        let mut start = Bound::Unbounded;
        for expected in self.items.chunks(PAGE_LEN).take(count) {
            let page = kv.range((start, Bound::Unbounded)).take(PAGE_LEN);
            assert!(page.collect::<Result<Vec<_>, _>>().unwrap() == expected);
            start = Bound::Excluded(expected.last().unwrap().key.clone());
        }
    }
}

/// Writes a db with random keys. Some values are empty, many span two chunks, and one spans three.
fn write_scattered(path: &Path) {
    let mut rng = fastrand::Rng::with_seed(1);
    let items = (2..2000).map(|main| {
        let len = if main == 500 { 2 << 20 } else { rng.usize(..60) << 10 };
        let (key, mut value) = (rng.u64(..).to_string().into_bytes(), vec![0; len]);
        rng.fill(&mut value);
        (key, value)
    });
    write_db(path, items);
}

/// Writes a db that has each key and value at a revision of its own.
fn write_db(path: &Path, mut items: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) {
    let mut writer = Writer::new(File::create(path).unwrap(), Default::default()).unwrap();
    for name in bucket::always_present() {
        let mut records = writer.bucket(name.as_bytes(), Default::default()).unwrap();
        if name != bucket::KEY {
            continue;
        }
        for ((key, value), main) in items.by_ref().zip(2..) {
            let record = mvccpb::KeyValue {
                key,
                create_revision: main,
                mod_revision: main,
                version: 1,
                value,
                lease: 0,
            };
            let at = RecordKey { revision: Revision { main, sub: 0 }, tombstone: false };
            records.put(&at.encode(), &record.encode_to_vec()).unwrap();
        }
    }
    writer.finish().unwrap().seal(TxId(1)).unwrap();
}

fn bytes_read_by(work: impl FnOnce()) -> u64 {
    let so_far = || {
        let counters = fs::read_to_string("/proc/self/io").unwrap();
        counters.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap()
    };
    let before = so_far();
    work();
    so_far() - before
}

#[track_caller]
fn assert_few_passes(work: impl FnOnce()) {
    let passes = bytes_read_by(work) / SNAPSHOT_BYTES;
    assert!(passes < MOST_PASSES, "the file was read {passes} times");
}

/// Where the open files without a name were created.
fn unnamed_files() -> Vec<PathBuf> {
    let open = fs::read_dir("/proc/self/fd").unwrap().map(|entry| entry.unwrap().path());
    let unnamed = open.filter(|path| path.metadata().is_ok_and(|file| file.nlink() == 0));
    unnamed.map(|path| path.read_link().unwrap()).collect()
}

fn is_in_memory(file: &Path) -> bool {
    file.to_string_lossy().starts_with("/memfd:")
}

#[test]
#[ignore = "slow: runs in the gate"]
fn any_order_of_reads_costs_a_few_passes() {
    in_own_process("", || {
        let snapshot = Scattered::compressed();

        let kv = snapshot.kv();
        let get = |kv: &Kv, item: &KeyValue| {
            assert!(kv.get(&item.key).unwrap().as_ref() == Some(item));
        };
        let last = snapshot.items.last();
        let is_last = |item: Option<Result<_, _>>| assert!(item.unwrap().ok().as_ref() == last);
        let two_chunks = 2_200_000;
        assert!(bytes_read_by(|| get(&kv, &snapshot.items[7])) < two_chunks);
        assert!(bytes_read_by(|| is_last(kv.prefix("").last())) < two_chunks);
        assert!(bytes_read_by(|| is_last(kv.prefix("").next_back())) < two_chunks);
        let without_values = || {
            assert_eq!(kv.prefix("").try_count().unwrap(), snapshot.items.len());
            assert_eq!(kv.prefix("").keys_only().flatten().count(), snapshot.items.len());
        };
        assert!(bytes_read_by(without_values) < 4096);
        assert!(unnamed_files().is_empty());

        assert_few_passes(|| snapshot.read_pages(&kv, usize::MAX));
        assert_eq!(unnamed_files().len(), 1);
        drop(kv);
        assert!(unnamed_files().is_empty());

        let kv = snapshot.kv();
        let descending = kv.prefix("").rev().map(Result::unwrap);
        assert_few_passes(|| assert!(descending.eq(snapshot.items.iter().rev().cloned())));

        let kv = &snapshot.kv();
        assert_few_passes(|| {
            std::thread::scope(|scope| {
                for part in snapshot.items.chunks(snapshot.items.len() / 16) {
                    scope.spawn(move || part.iter().for_each(|item| get(kv, item)));
                }
            });
        });

        // The copy still has the values, but the file no longer vouches for them.
        File::options().write(true).open(&snapshot.packed).unwrap().set_len(9000).unwrap();
        assert!(kv.get(&snapshot.items[7].key).is_err());
    });
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_jobs_of_one_reader_cost_a_few_passes_together() {
    in_own_process("", || {
        let snapshot = Scattered::compressed();
        let reader = Reader::open(&snapshot.packed).unwrap();

        let mut items = Vec::new();
        assert_few_passes(|| {
            (10..100)
                .for_each(|prefix| items.extend(reader.keys(prefix.to_string()).unwrap().answer));
        });

        assert!(items == snapshot.items);
    });
}

#[test]
#[ignore = "slow: runs in the gate"]
fn serving_pages_costs_a_few_passes_and_one_copy() {
    in_own_process("", || {
        let snapshot = Scattered::compressed();
        let [plain, packed] = [&snapshot.plain, &snapshot.packed]
            .map(|path| serve::serve(path, &Default::default(), &Silent).unwrap().answer);
        let read_pages = || {
            for (number, first) in snapshot.items.iter().enumerate().step_by(PAGE_LEN) {
                let (key, range_end, limit) = (first.key.clone(), vec![0], PAGE_LEN as i64);
                let request = RangeRequest { key, range_end, limit, ..Default::default() };
                let page = packed.range(&request).unwrap();
                assert!(page == plain.range(&request).unwrap());
                assert_eq!(page.count as usize, snapshot.items.len() - number);
            }
        };

        assert_few_passes(read_pages);

        // A hash needs all pages, and their copy replaces that of the values.
        packed.hash_kv(&HashKvRequest::default()).unwrap();
        assert!(bytes_read_by(read_pages) < 4096);
        assert_eq!(unnamed_files().len(), 1);
    });
}

#[test]
#[ignore = "slow: runs in the gate"]
fn reads_go_on_if_no_file_can_be_written() {
    in_own_process("", || {
        let snapshot = Scattered::compressed();
        // A write beyond this limit would kill the process.
        let limit = Some(SNAPSHOT_BYTES / 2);
        setrlimit(Resource::Fsize, Rlimit { current: limit, maximum: limit }).unwrap();

        let kv = snapshot.kv();
        assert!(bytes_read_by(|| snapshot.read_pages(&kv, 6)) > 3 * SNAPSHOT_BYTES);
        assert!(unnamed_files().is_empty());
    });
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn the_copy_of_an_encrypted_snapshot_is_in_memory() {
    in_own_process("", || {
        let snapshot = Scattered::encrypted();
        let kv = snapshot.kv();

        assert_few_passes(|| snapshot.read_pages(&kv, usize::MAX));

        assert!(matches!(&unnamed_files()[..], [copy] if is_in_memory(copy)));
    });
}

#[test]
#[ignore = "needs root"]
fn an_encrypted_snapshot_gets_no_copy_if_memory_is_short() {
    in_own_process(&WITH_CGROUP_LIMIT.replace("200000000", "120000000"), || {
        let snapshot = Scattered::encrypted();
        let kv = snapshot.kv();

        snapshot.read_pages(&kv, 4);

        assert!(unnamed_files().is_empty());
    });
}

#[test]
#[ignore = "needs root"]
fn the_copy_is_dropped_if_other_files_need_its_space() {
    const WITH_SMALL_TMPDIR: &str = r#"unshare --mount --propagation private sh -ec '
        mount -t tmpfs -o size=320m tmpfs "$TMPDIR"
        exec "$@"' -"#;
    in_own_process(WITH_SMALL_TMPDIR, || {
        let snapshot = Scattered::compressed();
        let kv = snapshot.kv();
        snapshot.read_pages(&kv, usize::MAX);
        assert_eq!(unnamed_files().len(), 1);

        fs::write(snapshot.plain.with_file_name("output"), vec![1; 80 << 20]).unwrap();
        snapshot.read_pages(&kv, usize::MAX);

        assert!(unnamed_files().is_empty());
    });
}

#[test]
#[ignore = "slow: runs in the gate"]
fn find_reports_all_matches_in_key_order_even_if_they_do_not_fit_into_its_memory() {
    // With the longer keys, the matches exceed what `find` keeps from its first pass.
    for key_len in [1, 1 << 20] {
        let dir = tempfile::tempdir().unwrap();
        let [plain, packed] = ["plain.db", "packed"].map(|name| dir.path().join(name));
        let value = |letter: u8| if letter == b'c' { "hay" } else { "needle" };
        let letters = b'a'..=b't';
        write_db(&plain, letters.clone().rev().map(|it| (vec![it; key_len], value(it).into())));
        let mut saving = save::Options::default();
        saving.packing.level = Some(1);
        let reader = Reader::open_mapped(&plain).unwrap();
        reader.save_to(File::create(&packed).unwrap(), &saving).unwrap();

        let mut options = find::Options::default();
        options.pattern = "needle".to_owned();
        let letter_of = |found: find::Match| found.key.unwrap().0[0];
        let found = find::find(&packed, &options, &Silent, letter_of, Vec::new).unwrap();

        assert_eq!(found.answer.sink, Vec::from_iter(letters.filter(|it| *it != b'c')));
    }
}
