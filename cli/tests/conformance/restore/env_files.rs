//! Lets systemd's own parser read odd env files, and the copies that `--manifest` writes of them.
//!
//! Guards against a copy that leaves etcd on the old data dir, or changes another variable.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, ensure};

use crate::support::{peers::Needs, suite::Suite, workdir::Desk};

/// Prints the variables of a file as JSON. It calls the function that reads `EnvironmentFile=`, so no unit is needed.
const PARSER: &str = r#"
import ctypes, glob, json, sys
systemd = ctypes.CDLL(next(path for top in ("/usr/lib*", "/usr/lib/*") for path in glob.glob(top + "/systemd/libsystemd-shared-*.so")))
lines = ctypes.POINTER(ctypes.c_char_p)()
assert systemd.load_env_file(None, sys.argv[1].encode(), ctypes.byref(lines)) == 0
variables = []
while lines and lines[len(variables)]:
    variables.append(lines[len(variables)].decode().split("=", 1))
print(json.dumps(dict(variables)))
"#;

const START: &str =
    "ETCD_NAME=a\nETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:1\nETCD_DATA_DIR=@/first\n";

/// The end of a file, and some words of the refusal if no copy can be written.
const FILES: [(&str, Option<&str>); 21] = [
    ("A=\"open\nETCD_DATA_DIR=@/second\n", None),
    ("A='open\nETCD_DATA_DIR=@/second\n", None),
    ("A=\"open\nETCD_DATA_DIR=\"@/second\"\nB=1\n", None),
    ("A='one\nETCD_DATA_DIR=@/second\ntwo'\n", None),
    ("A=\"one\n# two\"\nETCD_DATA_DIR=@/second\n", None),
    ("A=\"one\\\"\nETCD_DATA_DIR=@/second\n\"\n", None),
    ("A='one\\\n'\nETCD_DATA_DIR=@/second\n", None),
    ("A=it's\nETCD_DATA_DIR=@/second\n", None),
    ("A=one\\\\\nETCD_DATA_DIR=@/second\n", None),
    ("A=one\\ \nETCD_DATA_DIR=@/second\n", None),
    ("A=one\\\r\nETCD_DATA_DIR=@/second\r\n", None),
    ("A=one\\\nETCD_DATA_DIR=@/second\n", None),
    ("A=one\\\n# two\nETCD_DATA_DIR=@/second\n", None),
    ("words\\\nETCD_DATA_DIR=@/second\n", None),
    ("\u{a0}ETCD_DATA_DIR=@/second\n", None),
    (" ETCD_DATA_DIR\t= '@/sec' \"o\"n\\\nd  \nB=1\n", None),
    ("#A=one,\\\n#two\nETCD_DATA_DIR=@/second\n", None),
    ("#A=one,\\\ncp2=two\nETCD_DATA_DIR=@/second\n", None),
    ("# old \\\nETCD_DATA_DIR=@/second\n", Some("depends on the release of systemd")),
    ("; old \\\nETCD_DATA_DIR=@/second\n", Some("depends on the release of systemd")),
    ("ETCD_DATA_DIR=@/second\0\n", Some("")),
];

/// Files that swallow or override a variable that their copy needs.
const UNCHANGEABLE: [&str; 4] =
    ["A=\"open\n", "A=one\\\n", "# old \\\n", "export ETCD_DATA_DIR=@/second\n"];

pub fn trials(suite: &mut Suite) {
    // The library comes with this program.
    let needs = Needs::default().and_tools(&["python3", "systemd-analyze"]);
    suite.add("env_files::systemd_reads_the_new_data_dir_from_each_copy", needs, copied);
}

fn copied(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    fs::write(dir.join("parser.py"), PARSER)?;
    desk.ok("etcdsnap bench --make a.db --size 100KiB")?;
    let variables = |file: &str| -> Result<BTreeMap<String, String>> {
        Ok(serde_json::from_str(&desk.ok(&format!("python3 parser.py '{file}'"))?)?)
    };
    let write = |text: String| {
        desk.ok("rm -rf node; mkdir node")?;
        let node = dir.join("node").display().to_string();
        let unit = format!("[Service]\nEnvironmentFile={node}/etcd.env\nExecStart=/usr/bin/etcd\n");
        fs::write(dir.join("node/etcd.service"), unit)?;
        anyhow::Ok(fs::write(dir.join("node/etcd.env"), text.replace('@', &node))?)
    };
    let restore = "etcdsnap restore a.db --manifest";

    for (end, refusal) in FILES {
        for given in ["node/etcd.env", "node/etcd.service"] {
            write(format!("{START}{end}"))?;
            let ran = desk.run(&format!("{restore} {given}"))?;
            if let Some(words) = refusal {
                ensure!(ran.code == Some(2) && ran.stderr_text().contains(words), "{end:?}: {ran}");
                continue;
            }
            ensure!(ran.code == Some(0), "{end:?}: {ran}");
            let mut wanted = variables("node/etcd.env")?;
            let data_dir = wanted.get_mut("ETCD_DATA_DIR").context("a data dir")?;
            *data_dir += "-restored";
            ensure!(Path::new(data_dir).join("member").is_dir(), "{end:?}: {ran}");
            let found = variables(&format!("{data_dir}.env"))?;
            ensure!(found == wanted, "{end:?}: {found:?} instead of {wanted:?}");
        }
    }

    // For a cluster of several members, the copy needs further variables at its end.
    let members = "--initial-cluster a=http://127.0.0.1:1,b=http://127.0.0.1:2";
    for end in UNCHANGEABLE {
        write(format!("{START}{end}"))?;
        let line = format!("{restore} node/etcd.env {members}");
        desk.expect(&line, 2, &["systemd would ignore a new value"]).context(end)?;
        desk.ok("test $(ls node | wc -l) = 2")?;
    }
    Ok(())
}
