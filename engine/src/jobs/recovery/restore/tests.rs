//! Checks that the shortcuts of a restore do not change the db that it writes.

use std::{fs, io::Cursor};

use super::{Options, restore};
use crate::{
    base::progress::Silent,
    formats::bolt::{Db, TxId, check, free_runs::predict_free_runs, patch::Patch, write::Writer},
    keyspace::mvcc::{LeaseOrphans, Record, sketch},
    keyspace::schema::bucket,
    recovery::restore::Options as PlanOptions,
};

fn open_db(file: &[u8]) -> Db<'_> {
    Db::from_bytes(file, Default::default()).unwrap()
}

fn restore_and_read_db(file: &[u8], adjust_plan: impl FnOnce(&mut PlanOptions)) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    let input = dir.path().join("input.db");
    fs::write(&input, file).unwrap();

    let mut plan = PlanOptions::one_member("m1", "http://localhost:2380", dir.path().join("new"));
    adjust_plan(&mut plan);
    let options = Options { plan, skip_hash_check: true, ..Options::default() };
    restore(&input, &options, &Silent).unwrap();

    fs::read(dir.path().join("new/member/snap/db")).unwrap()
}

fn bump_revision(plan: &mut PlanOptions) {
    // Derived IDs would differ between restores with different options.
    plan.initial_cluster_token = "given".to_owned();
    plan.bump_revision = 1000;
    plan.mark_compacted = true;
}

fn keys_and_values(file: &[u8]) -> String {
    let records = open_db(file).root().bucket(b"key").unwrap().unwrap();
    sketch::words(records.items().map(|item| {
        let kv = Record::decode(&item.unwrap()).unwrap().kv;
        [kv.key, b"=", kv.value].concat()
    }))
}

#[test]
fn a_bump_keeps_only_the_current_values_and_its_own_record() {
    let puts = |numbers: std::ops::Range<u32>| sketch::words(numbers.map(|n| format!("k{n}=v")));
    let long_history = format!("{} k0=new -k500 -k999", puts(0..1000));
    let kept_of_long_history = format!("{} {} k0=new =", puts(1..500), puts(501..999));

    for (history, expected) in [
        ("", "="),
        ("a=1 b=1 a=2 -b c=1 -c c=2", "a=2 c=2 ="),
        ("a=1 bump:100 b=1 bump:100 c=1", "a=1 b=1 c=1 ="),
        ("lease:7 a=1~7 b=1~8 b=2~8", "a=1 b=2 ="),
        (&long_history, &kept_of_long_history),
    ] {
        let file = sketch::file(history);

        let after_one_scan = restore_and_read_db(&file, bump_revision);
        let after_two_scans = restore_and_read_db(&file, |plan| {
            bump_revision(plan);
            plan.contents.orphans = Some(LeaseOrphans::Keep);
        });

        assert_eq!(keys_and_values(&after_one_scan), expected);
        assert!(after_one_scan == after_two_scans, "{history}");
    }
}

/// A db in which a long run of free pages directly follows a large value.
fn file_with_free_pages(is_value_nested: bool) -> Vec<u8> {
    let mut writer = Writer::new(Cursor::new(Vec::new()), Default::default()).unwrap();
    let mut kept = writer.bucket(b"1 kept", Default::default()).unwrap();
    if is_value_nested {
        kept.bucket(b"nested", Default::default()).unwrap().put(b"k", &[0xAA; 100_000]).unwrap();
    } else {
        kept.put(b"k", &[0xAA; 100_000]).unwrap();
    }
    writer.bucket(b"2 freed", Default::default()).unwrap().put(b"k", &[0xBB; 100_000]).unwrap();
    for name in bucket::always_present() {
        writer.bucket(name.as_bytes(), Default::default()).unwrap().close().unwrap();
    }
    let (mut file, _) = writer.finish().unwrap().seal(TxId(2)).unwrap();

    let mut patch = Patch::new(&open_db(file.get_ref())).unwrap();
    patch.replace_bucket(b"2 freed", Default::default(), [(b"k", b"v")]).unwrap();
    let patched = patch.finish().unwrap();
    patched.write_pages(&mut file).unwrap();
    patched.write_metas(&mut file).unwrap();
    file.into_inner()
}

#[test]
fn a_copy_has_all_used_pages_even_if_its_holes_were_mispredicted() {
    for is_value_nested in [false, true] {
        let file = file_with_free_pages(is_value_nested);
        let used = check::used_pages(&open_db(&file), &Silent).unwrap().unwrap();
        let is_prediction_right = used.gaps().eq(predict_free_runs(&open_db(&file), 16).unwrap());
        assert_eq!(is_prediction_right, !is_value_nested);

        let copy = restore_and_read_db(&file, |_| ());

        assert_eq!(check::check(&open_db(&copy), &Silent).unwrap(), []);
        assert!(memchr::memmem::find(&copy, &[0xAA; 100_000]).is_some());
        assert!(memchr::memmem::find(&copy, &[0xBB; 16]).is_none());
    }
}
