//! Guards against a read that omits lost keys and exits with 0.

use crate::{inspect::facts::case, support::program::etcdsnap_command};

#[test]
#[ignore = "slow: runs in the gate"]
fn a_read_reports_an_emptied_leaf_and_a_torn_newest_meta_page() {
    let dir = case("kv-absent-after-damage");
    let run = |line: &str, file: &str| {
        let line = line.replace("FILE", file);
        etcdsnap_command().args(line.split(' ')).current_dir(dir.path()).output().unwrap()
    };

    for (file, keys, code) in [
        ("intact.db", "45", None),
        ("leaf.db", "37", Some("revision-gap")),
        ("meta.db", "40", Some("torn-meta")),
    ] {
        let counted = run("keys FILE --count-only", file);
        assert_eq!(String::from_utf8_lossy(&counted.stdout).trim(), keys);

        let restored = run("restore FILE --data-dir FILE.new --skip-hash-check", file);
        let said =
            String::from_utf8_lossy(&[restored.stdout, restored.stderr].concat()).into_owned();
        assert_eq!(restored.status.code(), Some(code.is_some().into()), "{said}");
        assert_eq!(said.contains("[torn-meta]"), file == "meta.db", "{said}");

        for line in [
            "keys FILE --count-only",
            "keys FILE --rev 3",
            "log FILE",
            "leases FILE",
            "top FILE",
            "hashkv FILE",
            "status FILE",
            "save FILE FILE.saved",
            "compact FILE FILE.compacted",
        ] {
            let output = run(line, file);
            let errors = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.code(), Some(code.is_some().into()), "{line}: {errors}");
            assert!(code.is_none_or(|code| errors.contains(code)), "{line}: {errors}");
        }
    }
}
