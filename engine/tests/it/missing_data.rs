//! Guards against a `Kv` that calls a key absent although its file shows that data is missing, and
//! against one that refuses an intact file.

use std::{fs, path::Path};

use etcdsnap_engine::{
    Cause, Error, ErrorKind, Reader,
    bolt::{
        Db, TxId,
        write::{BucketOptions, Writer},
    },
    finding::Code,
    member::Options,
    progress::Silent,
    snapshot,
};

use crate::{
    kv::all_items,
    members::{case, databases, unpack},
    sweep::sampled,
};

const PAGE: usize = 4096;
const HEADER: usize = 16;
const META: usize = 64;
const COUNT_IN_HEADER: usize = 10;

fn codes(error: &Error) -> Vec<Code> {
    match error.cause() {
        Cause::Snapshot(snapshot::Error::Damaged { findings }) => {
            findings.iter().map(|finding| finding.code).collect()
        }
        Cause::Loss(finding) => vec![finding.code],
        _ => Vec::new(),
    }
}

fn open_bytes(path: &Path, bytes: &[u8]) -> Result<Reader<'static>, Error> {
    fs::write(path, bytes).unwrap();
    Reader::open(path)
}

fn db(bytes: &[u8]) -> Db<'_> {
    Db::from_bytes(bytes, Default::default()).unwrap()
}

/// The offsets of the leaves of bucket `key`.
fn leaf_offsets(bytes: &[u8]) -> Vec<usize> {
    let bucket = db(bytes).root().bucket(b"key").unwrap().unwrap();
    bucket.leaves().map(|leaf| leaf.unwrap().page().0 as usize * PAGE).collect()
}

#[test]
fn an_emptied_leaf_and_a_torn_newest_meta_page_are_refused() {
    let dir = case("kv-absent-after-damage");
    let items = all_items(&Reader::open(dir.path().join("intact.db")).unwrap().kv().unwrap());
    assert_eq!(items.len(), 45);
    let mut salvage = Options::default();
    salvage.salvage = true;
    let mut accepting = Options::default();
    accepting.accept_loss = true;

    for (name, code, left) in [("leaf.db", Code::RevisionGap, 37), ("meta.db", Code::TornMeta, 40)]
    {
        let path = dir.path().join(name);
        let reader = Reader::open(&path).unwrap();
        let error = reader.kv().unwrap_err();
        assert_eq!((error.kind(), codes(&error)), (ErrorKind::Damage, vec![code]));

        assert_eq!(codes(&reader.keys("").unwrap_err()), [code]);
        let listed = Reader::open_with(&path, &accepting, &Silent).unwrap().keys("").unwrap();
        assert_eq!(listed.answer.len(), left);
        assert_eq!(Vec::from_iter(listed.state.findings().iter().map(|it| it.code)), [code]);

        let salvaged = Reader::open_with(&path, &salvage, &Silent).unwrap().kv().unwrap();
        assert!(items.iter().all(|item| !matches!(salvaged.get(&item.key), Ok(None))), "{name}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn no_flipped_bit_in_a_header_or_a_meta_page_hides_a_key() {
    let dir = case("kv-absent-after-damage");
    let path = dir.path().join("intact.db");
    let intact = fs::read(&path).unwrap();
    let items = all_items(&Reader::open(&path).unwrap().kv().unwrap());
    let meta = *db(&intact).meta();
    let older_meta = usize::from(1 - meta.slot);

    // The root page also has the headers of the inline buckets, and the names of all buckets.
    let bytes_of = |page: usize| match page {
        0 | 1 => HEADER + META,
        _ if page as u64 == meta.root.0 => 1024,
        _ => 2 * HEADER,
    };
    let pages = 0..meta.high_water_mark.0 as usize;
    let bits = pages.flat_map(|page| (0..bytes_of(page) * 8).map(move |bit| (page, bit)));
    // Without a stored freelist, nothing shows that the bucket `key` points to a part of an earlier
    // tree. An interrupted commit leaves the same unreferenced pages behind.
    let root = meta.root.0 as usize * PAGE;
    let name = intact[root..][..PAGE].windows(3).position(|name| name == b"key").unwrap();
    let root_of_keys = root + name + 3;
    let bits = bits.filter(|(page, bit)| page * PAGE + bit / 8 != root_of_keys);
    for (page, bit) in sampled(53, bits) {
        let mut bytes = intact.clone();
        bytes[page * PAGE + bit / 8] ^= 1 << (bit % 8);

        match open_bytes(&path, &bytes).and_then(|reader| reader.kv()) {
            Ok(kv) => assert!(all_items(&kv) == items, "page {page}, bit {bit}"),
            Err(error) => assert_ne!(page, older_meta, "bit {bit}: {error}"),
        }
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn an_emptied_leaf_is_noticed_at_the_end_and_below_the_compacted_revision() {
    let dir = unpack("crashed-36");
    let (data, copy) = (dir.path().join("data"), dir.path().join("copy.db"));
    let in_member = data.join("member/snap/db");
    let intact = fs::read(&in_member).unwrap();
    let items = all_items(&Reader::open(&data).unwrap().kv().unwrap());
    let leaves = leaf_offsets(&intact);

    for leaf in [leaves[0], leaves[leaves.len() / 2], leaves[leaves.len() - 1]] {
        let mut bytes = intact.clone();
        bytes[leaf + COUNT_IN_HEADER..][..2].fill(0);
        let error = open_bytes(&copy, &bytes).unwrap().kv().unwrap_err();
        assert_eq!(codes(&error), [Code::RevisionGap], "{leaf}: {error}");

        // A complete WAL may replace the db.
        fs::write(&in_member, &bytes).unwrap();
        match Reader::open(&data).unwrap().kv() {
            Ok(kv) => assert!(all_items(&kv) == items, "{leaf}"),
            Err(error) => assert_eq!(error.kind(), ErrorKind::Damage, "{leaf}: {error}"),
        }
    }
}

#[test]
fn a_record_that_is_missing_from_valid_pages_is_noticed() {
    let dir = case("kv-absent-after-damage");
    let path = dir.path().join("intact.db");
    let intact = fs::read(&path).unwrap();
    let root = db(&intact).root();
    let without_record = |left_out: usize| {
        let mut writer = Writer::new(std::io::Cursor::new(Vec::new()), Default::default()).unwrap();
        for name in root.items().map(|item| item.unwrap().key) {
            let mut copy = writer.bucket(name, BucketOptions::default()).unwrap();
            for (number, item) in root.bucket(name).unwrap().unwrap().items().enumerate() {
                let item = item.unwrap();
                if name != b"key" || number != left_out {
                    copy.put(item.key, item.value).unwrap();
                }
            }
            copy.close().unwrap();
        }
        writer.finish().unwrap().seal(TxId(2)).unwrap().0.into_inner()
    };

    assert!(open_bytes(&path, &without_record(usize::MAX)).unwrap().kv().is_ok());
    for left_out in 0..44 {
        let error = open_bytes(&path, &without_record(left_out)).unwrap().kv().unwrap_err();
        assert_eq!(codes(&error), [Code::RevisionGap], "{left_out}: {error}");
    }
}

#[test]
fn a_wal_supplies_the_writes_of_a_torn_meta_page() {
    let dir = unpack("crashed-36");
    let data = dir.path().join("data");
    let items = all_items(&Reader::open(&data).unwrap().kv().unwrap());
    let path = data.join("member/snap/db");
    let mut bytes = fs::read(&path).unwrap();
    let newest = usize::from(db(&bytes).meta().slot);
    bytes[newest * PAGE..][..PAGE].fill(0);
    fs::write(&path, bytes).unwrap();

    let kv = Reader::open(&data).unwrap().kv().unwrap();
    assert_eq!((all_items(&kv), kv.state().findings()), (items, Vec::new()));

    let mut db_alone = Options::default();
    db_alone.no_wal = true;
    let error = Reader::open_with(&data, &db_alone, &Silent).unwrap().kv().unwrap_err();
    assert_eq!(codes(&error), [Code::TornMeta]);
}

#[test]
fn the_dbs_of_real_servers_lack_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let members = ["clean-34", "clean-35", "clean-37", "crashed-34", "crashed-37", "cluster3-36"];
    for (name, bytes) in sampled(2, members).flat_map(databases) {
        let kv = open_bytes(&dir.path().join("db"), &bytes).unwrap().kv();
        assert_eq!(kv.unwrap().state().findings(), [], "{name}");
    }
}

#[test]
fn a_torn_meta_page_of_a_snapshot_loses_nothing() {
    // Both meta pages of a snapshot refer to the same tree.
    let dir = case("reader-ignores-moment");
    let path = dir.path().join("backup.db");
    let intact = fs::read(&path).unwrap();
    let without_checksum = &intact[..intact.len() / PAGE * PAGE];

    for offset in (0..2).flat_map(|slot| (0..META).map(move |at| slot * PAGE + HEADER + at)) {
        let mut bytes = without_checksum.to_vec();
        bytes[offset] ^= 2;
        let kv = open_bytes(&path, &bytes).unwrap().kv();
        assert_eq!(kv.map(|kv| kv.revision()).ok(), Some(23), "{offset}");
    }
}

/// A leaf that has missed its last writes is valid, and the consistent index is still current.
#[test]
fn a_member_whose_last_leaf_is_stale_is_refused() {
    const ELEMENT: usize = 16;
    let dir = unpack("clean-36");
    let (data, path) = (dir.path().join("data"), dir.path().join("data/member/snap/db"));
    let mut bytes = fs::read(&path).unwrap();
    let revision = Reader::open(&data).unwrap().kv().unwrap().revision();

    // Keep only the first element, and move its key and value to where they then belong.
    let leaf = leaf_offsets(&bytes).pop().unwrap();
    let element = leaf + HEADER;
    let field = |index: usize| {
        u32::from_le_bytes(bytes[element + 4 * index..][..4].try_into().unwrap()) as usize
    };
    let (start, length) = (element + field(1), field(2) + field(3));
    bytes.copy_within(start..start + length, element + ELEMENT);
    bytes[element + 4..element + 8].copy_from_slice(&(ELEMENT as u32).to_le_bytes());
    bytes[leaf + COUNT_IN_HEADER..][..2].copy_from_slice(&1_u16.to_le_bytes());
    fs::write(&path, bytes).unwrap();

    let mut db_alone = Options::default();
    db_alone.no_wal = true;
    let stale = Reader::open_with(&data, &db_alone, &Silent).unwrap().kv().unwrap();
    assert!(stale.revision() + 2 <= revision);

    let reader = Reader::open(&data).unwrap();
    for error in [reader.keys("").unwrap_err(), reader.kv().unwrap_err()] {
        assert_eq!((error.kind(), codes(&error)), (ErrorKind::Damage, vec![Code::WriteNotInDb]));
    }
}

#[test]
fn a_db_with_an_outdated_meta_page_is_refused() {
    let dir = case("kv-absent-after-damage");
    let mut bytes = fs::read(dir.path().join("intact.db")).unwrap();
    let newest = db(&bytes).meta().slot as usize * PAGE + HEADER;

    // The page is valid, but four commits old, so bbolt uses the other one.
    let (txid, checksum) = (newest + META - 16, newest + META - 8);
    let outdated = u64::from_le_bytes(bytes[txid..checksum].try_into().unwrap()) - 4;
    bytes[txid..checksum].copy_from_slice(&outdated.to_le_bytes());
    let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let hash = bytes[newest..checksum].iter().fold(0xcbf2_9ce4_8422_2325, fnv);
    bytes[checksum..checksum + 8].copy_from_slice(&hash.to_le_bytes());

    let reader = open_bytes(&dir.path().join("outdated.db"), &bytes).unwrap();
    let error = reader.keys("").unwrap_err();
    assert!(codes(&error) == [Code::TornMeta] && error.to_string().contains("outdated"), "{error}");
    assert!(!reader.verify().unwrap().answer.sound);
}
