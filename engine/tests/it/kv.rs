//! Guards against a `Kv` that returns a wrong item, calls a lost key absent, or scans its file for
//! each read. The conformance tests `kv::` compare its answers with those of real servers.

use std::{
    collections::VecDeque,
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use etcdsnap_engine::{
    ErrorKind, Events, Hint, KeyValue, KeyValues, Kv, Reader,
    finding::{Code, Integrity},
    jobs::{self, history, keys, restore, save},
    member::{Moment, Options},
    progress::{Progress, Silent},
    restore::Options as Plan,
};

use crate::{
    holes,
    members::{case, unpack},
    sweep::{amount, sample_or},
};

pub fn all_items(kv: &Kv) -> Vec<KeyValue> {
    kv.prefix("").collect::<Result<_, _>>().unwrap()
}

fn open_with(path: &Path, choose: impl FnOnce(&mut Options)) -> Reader<'static> {
    let mut options = Options::default();
    choose(&mut options);
    Reader::open_with(path, &options, &Silent).unwrap()
}

fn accepting_loss(path: &Path) -> Reader<'static> {
    open_with(path, |options| options.accept_loss = true)
}

fn plain_and_compressed(dir: &Path) -> [PathBuf; 2] {
    let paths = [dir.join("snapshot.db"), dir.join("snapshot.db.zst")];
    save::save(&paths[0], &paths[1], &Default::default(), &Silent).unwrap();
    paths
}

fn finding_codes(reader: &Reader<'_>) -> Vec<Code> {
    reader.keys("").unwrap().state.findings().iter().map(|finding| finding.code).collect()
}

#[test]
fn a_snapshot_with_a_wrong_checksum_is_refused_unless_the_check_is_skipped() {
    let dir = unpack("clean-36");
    let path = dir.path().join("snapshot.db");
    let items = all_items(&Reader::open(&path).unwrap().kv().unwrap());
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, bytes).unwrap();

    let reader = Reader::open(&path).unwrap();
    let error = reader.kv().unwrap_err();
    assert_eq!((error.kind(), error.next()), (ErrorKind::Damage, Some(Hint::SkipHashCheck)));
    assert_eq!(reader.keys("").unwrap_err().next(), Some(Hint::SkipHashCheck));
    assert_eq!(finding_codes(&accepting_loss(&path)), [Code::Digest]);

    let unchecked = open_with(&path, |options| options.skip_hash_check = true);
    assert_eq!(all_items(&unchecked.kv().unwrap()), items);
    assert_eq!(finding_codes(&unchecked), []);
}

#[test]
fn the_db_of_a_crashed_member_is_read_with_the_wal_beside_it() {
    let dir = unpack("crashed-36");
    let (data, db) = (dir.path().join("data"), dir.path().join("data/member/snap/db"));
    let items = |reader: Reader<'_>| all_items(&reader.kv().unwrap());

    let whole = items(Reader::open(data).unwrap());
    assert_eq!(items(Reader::open(&db).unwrap()), whole);
    assert_ne!(items(open_with(&db, |options| options.no_wal = true)), whole);
}

const _: fn() = || {
    fn is_shareable<T: Clone + std::fmt::Debug + Send + Sync + 'static>() {}
    is_shareable::<(Kv, KeyValues, Events, Reader<'static>)>();
};

/// Every scan asks regularly whether it should stop.
#[derive(Default)]
struct ScanCounter(AtomicUsize);

impl Progress for ScanCounter {
    fn begin(&self, _: &'static str, _: u64) {}
    fn advance(&self, _: u64) {}
    fn interrupted(&self) -> bool {
        self.0.fetch_add(1, Relaxed);
        false
    }
}

#[test]
fn later_queries_of_a_reader_scan_nothing() {
    let dir = unpack("clean-36");
    for name in ["snapshot.db", "data"] {
        let scans = ScanCounter::default();
        let reader = Reader::open_with(dir.path().join(name), &Default::default(), &scans).unwrap();
        let items = reader.keys("").unwrap().answer;
        reader.history(&Default::default()).unwrap();
        assert!(scans.0.swap(0, Relaxed) > 0);

        for item in items.iter().step_by(10) {
            let mut options = keys::Options::default();
            options.which = keys::Which::Key(item.key.clone());
            assert_eq!(reader.keys_with(&options).unwrap().answer.first(), Some(item));

            let mut options = history::Options::default();
            options.key = item.key.clone();
            assert!(!reader.history(&options).unwrap().answer.changes.is_empty());
        }

        assert_eq!(all_items(&reader.kv().unwrap()), items);
        // Reading the value of one key asks once, whereas a scan asks for every leaf.
        assert_eq!(scans.0.into_inner(), items.len().div_ceil(10), "{name}");
    }
}

#[test]
fn lost_wal_entries_are_an_error_unless_the_caller_accepts_them() {
    let dir = case("wal-damage-not-in-findings");
    let intact = Reader::open(dir.path().join("intact")).unwrap();
    assert_eq!(intact.kv().unwrap().get("/cfg/k25").unwrap().unwrap().value, b"value-25");
    assert_eq!(finding_codes(&intact), []);

    let damaged = accepting_loss(&dir.path().join("damaged"));
    let listed = damaged.keys("").unwrap();
    assert_eq!(listed.state.integrity(), Integrity::Incomplete);
    assert_eq!(listed.answer.len(), 10);
    assert!(listed.state.findings()[0].message.contains("entries 16 to 25"));
    let json = serde_json::json!(damaged.leases().unwrap());
    assert_eq!(json["inputFindings"][0]["code"], "wal-damaged");

    assert!(damaged.kv().unwrap().get("/cfg/k25").is_err());

    let damaged = Reader::open(dir.path().join("damaged")).unwrap();
    for error in
        [damaged.kv().unwrap_err(), damaged.keys("").unwrap_err(), damaged.leases().unwrap_err()]
    {
        assert_eq!((error.kind(), error.next()), (ErrorKind::Damage, Some(Hint::GoOnTo(15))));
        assert!(!error.to_string().contains("written"), "{error}");
    }
}

#[test]
fn an_earlier_end_proves_that_a_key_is_absent_but_a_salvage_does_not() {
    let dir = case("wal-damage-not-in-findings");
    let damaged = dir.path().join("damaged");

    let earlier = open_with(&damaged, |options| options.to = Some(15)).kv().unwrap();
    assert_eq!(earlier.get("/cfg/k25").unwrap(), None);
    assert_eq!(all_items(&earlier).len(), 10);

    let salvaged = open_with(&damaged, |options| options.salvage = true).kv().unwrap();
    assert_eq!(salvaged.get("/cfg/k10").unwrap().unwrap().value, b"value-10");
    assert_eq!(salvaged.get("/cfg/k20").unwrap_err().kind(), ErrorKind::Damage);
    assert!(salvaged.prefix("").last().unwrap().is_err());
}

#[test]
fn no_end_and_no_count_of_a_salvaged_input_hides_that_keys_may_be_lost() {
    let dir = case("wal-damage-not-in-findings");
    let kv = open_with(&dir.path().join("damaged"), |options| options.salvage = true).kv().unwrap();

    for mut results in [
        Vec::from_iter(kv.prefix("").rev()),
        Vec::from_iter(kv.prefix("").keys_only()),
        Vec::from_iter(kv.prefix("").keys_only().rev()),
    ] {
        assert_eq!(results.pop().unwrap().unwrap_err().kind(), ErrorKind::Damage);
        assert!(results.len() >= 10 && results.iter().all(Result::is_ok));
    }
    assert_eq!(kv.prefix("").try_count().unwrap_err().kind(), ErrorKind::Damage);
    assert!(kv.prefix("/cfg/k20").try_count().is_err());
    assert!(kv.prefix("/cfg/k20").next_back().unwrap().is_err());
    assert!(kv.history("/cfg/k10").last().unwrap().is_err());

    let mut failed = kv.prefix("");
    assert!(failed.any(|item| item.is_err()));
    assert!(failed.try_count().is_err());
    assert!(failed.next_back().is_none());
}

#[test]
fn steps_from_both_ends_return_each_item_once() {
    let dir = unpack("kube-36");
    let mut rng = fastrand::Rng::with_seed(1);
    for path in plain_and_compressed(dir.path()) {
        let kv = Reader::open_mapped(path).unwrap().kv().unwrap();
        for forward_percent in [0, 2, 50, 98, 100] {
            let mut expected = VecDeque::from(all_items(&kv));
            let mut items = kv.prefix("");
            let keys_only_from = rng.usize(1..expected.len());

            while !expected.is_empty() {
                if expected.len() == keys_only_from {
                    items = items.keys_only();
                    expected.iter_mut().for_each(|item| item.value.clear());
                }
                assert_eq!(items.try_count().unwrap(), expected.len());
                let (item, wanted) = match rng.u8(..100) < forward_percent {
                    true => (items.next(), expected.pop_front()),
                    false => (items.next_back(), expected.pop_back()),
                };
                assert_eq!(item.transpose().unwrap(), wanted);
            }

            assert_eq!(items.try_count().unwrap(), 0);
            assert!(items.next_back().is_none() && items.next().is_none());
        }
    }
}

#[test]
fn a_truncated_wal_is_refused() {
    let dir = case("wal-damage-not-in-findings");
    let member = dir.path().join("intact");
    let segment = member.join("member/wal/0000000000000000-0000000000000000.wal");
    let bytes = fs::read(&segment).unwrap();
    let end = bytes.windows(8).position(|window| window == b"value-20").unwrap();
    fs::write(&segment, &bytes[..end]).unwrap();

    let reader = Reader::open(&member).unwrap();

    assert_eq!(finding_codes(&accepting_loss(&member)), [Code::TornWal]);
    assert_eq!(reader.keys("").unwrap_err().next(), Some(Hint::GoOnTo(15)));
    assert_eq!(reader.kv().unwrap_err().next(), Some(Hint::GoOnTo(15)));
}

#[test]
fn a_page_with_two_parents_is_refused_by_view_and_by_kv() {
    let dir = case("view-skips-page-check");
    let count_keys = |name| {
        jobs::ask(&dir.path().join(name), &Default::default(), &Silent, |input| {
            Ok(input.view(None, &Silent)?.keys(b"").len())
        })
    };

    assert_eq!(count_keys("intact.db").unwrap().answer, 209);
    assert_eq!(count_keys("damaged.db").unwrap_err().kind(), ErrorKind::Damage);
    let reader = Reader::open(dir.path().join("damaged.db")).unwrap();
    assert_eq!(reader.kv().unwrap_err().kind(), ErrorKind::Damage);
}

#[test]
fn a_flipped_bit_in_a_branch_page_gives_an_error_or_the_right_items() {
    let dir = case("view-skips-page-check");
    let intact = fs::read(dir.path().join("intact.db")).unwrap();
    let open = |bytes: &[u8]| Reader::from_reader(bytes, &Default::default(), &Silent)?.kv();
    let expected = all_items(&open(&intact).unwrap());
    let pages = (0..intact.len() / 4096).map(|id| id * 4096);
    let branches = Vec::from_iter(pages.filter(|page| intact[page + 8..page + 10] == [1, 0]));

    let mut rng = fastrand::Rng::with_seed(1);
    let mut refusals = 0;
    for _ in 0..sample_or(30, amount(300, 5000)) {
        let mut bytes = intact.clone();
        let offset = rng.choice(&branches).unwrap() + rng.usize(..160);
        bytes[offset] ^= 1 << rng.u8(..8);
        match open(&bytes) {
            Ok(kv) => assert!(all_items(&kv) == expected, "offset {offset}"),
            Err(_) => refusals += 1,
        }
    }
    assert!(refusals > 0);
}

#[test]
fn a_truncation_during_an_iteration_gives_the_right_items_and_then_one_error() {
    let dir = unpack("kube-36");
    for path in plain_and_compressed(dir.path()) {
        let bytes = fs::read(&path).unwrap();
        for (items_before, len) in [(0, 0), (1, bytes.len() / 2), (20, 9000), (5, bytes.len() - 1)]
        {
            fs::write(&path, &bytes).unwrap();
            let kv = Reader::open_mapped(&path).unwrap().kv().unwrap();
            let expected = all_items(&kv);

            let mut iterator = kv.prefix("");
            let mut results = Vec::from_iter(iterator.by_ref().take(items_before));
            File::options().write(true).open(&path).unwrap().set_len(len as u64).unwrap();
            results.extend(iterator);

            assert!(results.pop().unwrap().is_err());
            assert!(expected.starts_with(&Vec::from_iter(results.into_iter().map(Result::unwrap))));
            assert!(kv.get("absent").is_err());
            assert!(kv.prefix("").try_count().is_err());
            assert!(kv.prefix("").keys_only().next_back().unwrap().is_err());
        }
    }
}

#[test]
fn a_kv_survives_the_removal_of_its_file_and_a_loaded_one_survives_writes() {
    let dir = unpack("clean-36");
    let db = dir.path().join("data/member/snap/db");
    let loaded = Reader::open(&db).unwrap().kv().unwrap();
    let expected = all_items(&loaded);
    fs::write(&db, "overwritten").unwrap();
    assert_eq!(all_items(&loaded), expected);

    for path in plain_and_compressed(dir.path()) {
        let kv = Reader::open_mapped(&path).unwrap().kv().unwrap();
        let expected = all_items(&kv);
        fs::set_permissions(&path, Permissions::from_mode(0o400)).unwrap();
        assert_eq!(all_items(&kv), expected);
        fs::remove_file(&path).unwrap();
        assert_eq!(std::thread::spawn(move || all_items(&kv)).join().unwrap(), expected);
    }
}

#[test]
fn the_empty_key_of_a_revision_bump_is_hidden() {
    let dir = unpack("clean-36");
    let backup = Reader::open(dir.path().join("snapshot.db")).unwrap();
    let mut options = restore::Options::default();
    options.plan = Plan::one_member("m1", "http://localhost:2380", dir.path().join("new"));
    options.plan.bump_revision = 1000;
    options.plan.mark_compacted = true;
    backup.restore(&options).unwrap();

    let kv = Reader::open(dir.path().join("new")).unwrap().kv().unwrap();

    assert_eq!(all_items(&kv), all_items(&backup.kv().unwrap()));
    assert_eq!((kv.get("").unwrap(), kv.history("").count()), (None, 0));
}

#[test]
fn the_moment_of_the_options_selects_the_revision_also_in_a_continuous_archive() {
    let dir = unpack("clean-36");
    let archives =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../testdata/released/42d8be2/archives.tar.zst");
    holes::unpack(archives.as_ref(), dir.path()).unwrap();
    let at = |name, revision| {
        let moment = Some(Moment::Revision(revision));
        open_with(&dir.path().join(name), |options| options.moment = moment).kv().unwrap()
    };

    let latest = Reader::open(dir.path().join("snapshot.db")).unwrap().kv().unwrap().revision();
    assert_eq!(at("snapshot.db", latest - 1).revision(), latest - 1);

    let archive = Reader::open(dir.path().join("plain")).unwrap().kv().unwrap();
    assert_eq!(archive.get("shop/1").unwrap().unwrap().value, b"again");
    assert!(archive.at(5).unwrap_err().to_string().contains("Options::moment"));
    assert_eq!(at("plain", 5).get("shop/1").unwrap().unwrap().value, b"value 1");
}
