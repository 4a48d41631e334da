//! The checks in a report. Guards against a page on which everything has passed, because the rest is not listed.

use std::{collections::BTreeMap, fs, path::Path};

use crate::{
    backup::parts::sh,
    inspect::facts::{case, unpack},
    recovery::recover::{said, shown},
};

/// The result of each check in the report on `input`.
fn results(dir: &Path, input: &str, code: i32) -> BTreeMap<String, &'static str> {
    shown(dir, &format!("report {input} -o report.html"), code);
    let html = fs::read_to_string(dir.join("report.html")).unwrap();
    let section = html.split_once(r#"id="checks""#).unwrap().1.split_once("</section>").unwrap().0;
    assert!(!section.contains("Other check"), "{section}");
    let row = |row: &str| {
        let name = row.split_once("data-check=\"").unwrap().1.split_once('"').unwrap().0;
        let result = [("OK", "passed"), ("failed", "failed"), ("skipped", "skipped")]
            .into_iter()
            .find(|(word, _)| row.contains(&format!(">{word}<")));
        (name.to_owned(), result.unwrap().1)
    };
    section.split("<tr>").skip(1).map(row).collect()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_report_has_the_checks_of_verify_and_names_the_skipped_ones() {
    let dir = case("report-omits-failed-check");
    let dir = dir.path();
    sh(dir, "truncate -s 1M data/member/wal/*");
    for name in ["plain.db", "packed.db.zst"] {
        shown(dir, &format!("save data {name} --no-wal"), 0);
    }
    sh(dir, "head -c -9 packed.db.zst > cut.db.zst; head -c -9 plain.db > cut.db");
    for (input, code, failed, skipped) in [
        ("data", 1, "against-wal", "snap trailer"),
        ("plain.db", 0, "", "against-wal wal"),
        ("packed.db.zst", 0, "", "against-wal wal"),
        ("cut.db", 1, "trailer", "against-wal wal"),
        ("cut.db.zst", 1, "archive", "against-wal wal"),
    ] {
        let results = results(dir, input, code);
        let those = |wanted| {
            let rows = results.iter().filter(|(_, result)| **result == wanted);
            Vec::from_iter(rows.map(|(name, _)| name.as_str())).join(" ")
        };
        assert_eq!([those("failed"), those("skipped")], [failed, skipped], "{input}");
        for check in said(dir, &format!("verify {input}"), code)["checks"].as_array().unwrap() {
            let result = results[check["name"].as_str().unwrap()];
            assert_eq!(result, check["status"], "{input}: {check}");
            assert_eq!(result != "failed", check["sound"], "{input}: {check}");
        }
    }
    sh(
        dir,
        "rm data/member/wal/*; dd if=/dev/zero of=data/member/snap/db bs=8192 count=1 conv=notrunc status=none",
    );
    let results = results(dir, "data", 1);
    assert_eq!([results["pages"], results["keyspace"]], ["failed", "skipped"]);
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_damaged_wal_does_not_hide_an_edit_that_its_intact_part_shows() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    shown(dir, "save data original.db", 0);
    sh(
        dir,
        "printf damage | dd of=$(ls data/member/wal/*.wal) bs=1 seek=1300000 conv=notrunc status=none",
    );
    let told = shown(dir, "verify data", 1);
    assert!(
        told.contains("some values in the db cannot be checked") && !told.contains("against-wal"),
        "{told}"
    );
    sh(dir, "LC_ALL=C sed -i s/alice/alicf/g data/member/snap/db");
    assert_eq!(results(dir, "data", 1)["against-wal"], "failed");
    shown(dir, "recover data --output recovered.db", 0);
    shown(dir, "diff original.db recovered.db", 0);

    // An edited key is not repaired, and it must not hide the edited values.
    sh(dir, "LC_ALL=C sed -i s,/shop/shop-app1,/shop/shop-appX,g data/member/snap/db");
    assert_eq!(results(dir, "data", 1)["against-wal"], "failed");
    let told = shown(dir, "recover data --output renamed.db", 1);
    assert!(told.contains("/shop/shop-app1"), "{told}");
}
