//! The released variables of the playbook, and the environment variables that the program reads without clap. `commands.txt` has
//! the other environment variables.

use std::{fs, net::TcpListener, path::Path, process::Output};

use super::{
    breaks::promised,
    record::{LAST, Program},
};

/// Runs `words` with only the variable `name` set to `value`.
fn run(dir: &Path, words: &[&str], name: &str, value: &str) -> Output {
    Program::today().command(dir).args(words).env(name, value).output().unwrap()
}

/// Whether the variable `name` has its effect.
fn is_read(name: &str, dir: &Path) -> bool {
    let stored = |name| LAST.path("files").join(name).display().to_string();
    if let Some(flag) = name.strip_prefix("ETCDCTL_") {
        // As in etcdctl, a variable conflicts with its flag, so a program that reads it never connects.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("--endpoints={}", silent.local_addr().unwrap());
        let flag = format!("--{}=", flag.to_lowercase().replace('_', "-"));
        let ran = run(dir, &["save", "out.db", &endpoint, &flag], name, "");
        return String::from_utf8_lossy(&ran.stderr).contains(&format!("variable {name}:"));
    }
    match name {
        "ETCDSNAP_PASSPHRASE" => {
            let words = ["convert", &stored("plain.db"), "out.age", "--passphrase", "--dry-run"];
            String::from_utf8_lossy(&run(dir, &words, name, "").stderr).contains("is empty")
        }
        // Only x86-64 has instructions to switch off.
        "ETCDSNAP_CPU_OFF" if cfg!(not(target_arch = "x86_64")) => true,
        "ETCDSNAP_CPU_OFF" => {
            let words = ["bench", &stored("plain.db"), "--rounds=1", "--job=hashkv", "-w=json"];
            let ran = run(dir, &words, name, "sha,avx512,avx2,ssse3");
            // The library still uses the SHA instructions if it finds them.
            let printed = String::from_utf8_lossy(&ran.stdout);
            [r#""spans":"portable""#, r#""spans":"sha""#].iter().any(|it| printed.contains(it))
        }
        "SOURCE_DATE_EPOCH" => {
            run(dir, &["report", &stored("plain.db"), "-o", "out.html"], name, "1000000000");
            fs::read_to_string(dir.join("out.html")).unwrap().contains("2001-09-09")
        }
        _ => panic!("no test knows the effect of {name}"),
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn every_released_variable_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let gone = promised("variables.txt").into_iter().filter(|name| !is_read(name, dir.path()));
    LAST.assert_kept(&Vec::from_iter(gone.map(|name| format!("not read: {name}"))));
}

#[test]
fn every_released_variable_of_the_playbook_is_still_documented() {
    let guide = include_str!("../../../dist/deploy/README.md");
    let names = promised("playbook-variables.txt").into_iter();
    let gone = names.filter(|name| !guide.contains(&format!("`{name}`")));
    LAST.assert_kept(&Vec::from_iter(gone.map(|name| format!("not documented: {name}"))));
}
