//! The forms of a JSON dump. Guards against errors that name a wrong cause, and against a dump that
//! exhausts the memory.

use std::{fs, path::Path};

use age::secrecy::ExposeSecret as _;
use etcdsnap_engine::{
    Error, Hint,
    jobs::{
        keys::Which,
        put_back::{Options, Taken, is_dump, take},
    },
    progress::Silent,
};

use crate::{
    backup::parts::sh,
    inspect::facts::case,
    support::program::{ETCDSNAP, guarded_command},
};

const KEY: &str = r#"{"key":"L2E=","value":"Yg=="}"#;

fn dump() -> String {
    format!(r#"{{"header":{{"revision":7}},"kvs":[{KEY}],"count":1}}"#)
}

fn all_keys() -> Options {
    let mut options = Options::default();
    options.which = Which::Prefix(b"/".to_vec());
    options
}

fn taken(path: &Path, options: &Options) -> Result<Taken, Error> {
    take(path, options, &Silent).map(|answered| answered.answer)
}

#[test]
fn a_compressed_or_encrypted_dump_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let identity = age::pq::Identity::generate();
    let encrypted = |bytes: &[u8]| age::encrypt(&identity.to_public(), bytes).unwrap();
    let compressed = zstd::encode_all(dump().as_bytes(), 1).unwrap();
    fs::write(at("key"), identity.to_string().expose_secret()).unwrap();
    fs::write(at("plain"), dump()).unwrap();
    fs::write(at("zst"), &compressed).unwrap();
    fs::write(at("age"), encrypted(dump().as_bytes())).unwrap();
    fs::write(at("zst.age"), encrypted(&compressed)).unwrap();
    sh(dir.path(), "gzip < plain > gz; head -c -4 gz > cut");

    let mut options = all_keys();
    assert_eq!(taken(&at("age"), &options).unwrap_err().next(), Some(Hint::Identity));
    options.reading.unpacking.identities.add_file(&at("key")).unwrap();
    for name in ["plain", "gz", "zst", "age", "zst.age"] {
        let keys = taken(&at(name), &options).unwrap();
        assert_eq!((keys.revision, keys.is_empty()), (Some(7), false), "{name}");
    }
    let error = taken(&at("cut"), &options).unwrap_err();
    assert!(format!("{error:?}").contains("truncated or damaged"), "{error:?}");
}

#[test]
fn a_tar_file_that_begins_with_json_and_a_delta_are_no_dumps() {
    let dir = case("put-back-learner");
    fs::write(dir.path().join("about.json"), dump()).unwrap();
    fs::write(dir.path().join("delta"), r#"[{"etcdEvent":{}}]"#).unwrap();
    sh(dir.path(), "tar czf all.tgz about.json backup.db");

    let options = all_keys();
    assert_eq!(taken(&dir.path().join("all.tgz"), &options).unwrap().revision, Some(2));
    assert!(!is_dump(&dir.path().join("delta"), &options.reading.unpacking, &Silent));
}

#[test]
fn a_bare_list_and_json_lines_are_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, cause) in [
        (format!("[\n  {KEY}\n]\n"), "wrap it with `jq '{kvs: .}'`"),
        (format!("{KEY}\n{KEY}\n"), "JSON Lines"),
        (format!("{0}\n{0}\n", dump()), "JSON Lines"),
        (dump() + "\nDone", "malformed at line 2"),
    ] {
        fs::write(&file, text).unwrap();
        let error = taken(file.path(), &all_keys()).unwrap_err();
        assert!(format!("{error:?}").contains(cause), "{error:?}");
    }

    // This is what both advised commands print.
    fs::write(&file, format!(r#"{{"kvs":[{KEY}]}}"#)).unwrap();
    assert!(!taken(file.path(), &all_keys()).unwrap().is_empty());
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_dump_beyond_the_limit_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = dump() + &" ".repeat(100_000);
    fs::write(&file, &text).unwrap();

    let mut options = all_keys();
    options.reading.unpacking.limit(Some(text.len() as u64));
    assert_eq!(taken(file.path(), &options).unwrap().revision, Some(7));
    options.reading.unpacking.limit(Some(text.len() as u64 - 1));
    assert_eq!(taken(file.path(), &options).unwrap_err().next(), Some(Hint::MostBytes));

    file.as_file().set_len((256 << 20) + 1).unwrap();
    let error = taken(file.path(), &all_keys()).unwrap_err();
    assert!(format!("{error:?}").contains("limit of 268435456 bytes"), "{error:?}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_long_list_in_a_dump_takes_no_memory() {
    let dir = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    // As a tree of JSON values, this list of 16 MB would take more than 1 GB.
    let list = format!("[{}0]", r#"{"a":0},"#.repeat(2_000_000));
    for (fields, words) in [
        (
            format!(r#""header":{{"list":{list}}},"kvs":[{{"key":"L2E="}}]"#),
            "no key in the dump has a value",
        ),
        (format!(r#""count":{list},"kvs":[]"#), "malformed at line 1"),
        (format!(r#""kvs":[{{"key":"L2E=","lease":{list}}}]"#), "malformed at line 1"),
    ] {
        fs::write(dir.path().join("dump"), format!("{{{fields}}}")).unwrap();
        let mut command = guarded_command("prlimit");
        command.args(["--data=400000000", ETCDSNAP, "put-back", "dump", "--prefix", "/"]);
        command.args(["--endpoints", &endpoint, "--threads", "2"]).current_dir(dir.path());
        let said = String::from_utf8(command.output().unwrap().stderr).unwrap();
        assert!(said.contains(words), "{said}");
    }
}

#[test]
fn damage_is_repeated_after_any_number_of_warnings() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let warnings = r#"{"severity":"warning","code":"uncommitted","message":"w"},"#.repeat(5000);
    let damage = r#"{"severity":"damage","code":"partial-dump","message":"last"}"#;
    fs::write(&file, format!(r#"{{"kvs":[{KEY}],"inputFindings":[{warnings}{damage}]}}"#)).unwrap();

    let mut options = all_keys();
    options.reading.accept_loss = true;
    let findings = format!("{:?}", take(file.path(), &options, &Silent).unwrap().state);
    assert_eq!(findings.matches("when the dump was made: w").count(), 1000);
    assert!(findings.contains("when the dump was made: last"));
}
