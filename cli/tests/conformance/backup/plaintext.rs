//! Searches the files that the program has open on a disk while it works on an encrypted backup.
//!
//! Guards against a copy in clear that nobody knows of.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    gateway::key,
    machine::Ability,
    ours,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

const MARKER: &str = "a-marker-that-no-disk-may-see";
const NOTE: &str = "the input is encrypted, and the output is not";
/// Creates the key, and the same backup in the forms that people encrypt.
const ENCRYPT: &str = "mkdir tmp shelf; age-keygen -o key; to=$(age-keygen -y key)
    etcdsnap save plain.db shelf/ours.age --encrypt $to; age -r $to plain.db > db.age; gzip -1 < plain.db | age -a -r $to > gz.age
    tar c plain.db | age -r $to > tar.age; tar c db.age > outer.tar";
const FORMS: [&str; 5] = ["shelf/ours.age", "db.age", "gz.age", "tar.age", "outer.tar"];

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V36]).and_tools(&["age", "age-keygen"]);
    suite.add("plaintext::no_command_has_a_copy_on_a_disk", needs.clone(), in_memory);
    suite.add(
        "plaintext::a_copy_that_does_not_fit_is_announced_or_refused",
        needs.and_abilities(&[Ability::Mounting]),
        too_large,
    );
}

/// Starts a member with the marker in `values` of 0.9 MB, and saves it in all forms.
fn backups(dir: &Path, values: u32) -> Result<(Member, Desk)> {
    let (member, desk) =
        (Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?, Desk::new(dir));
    let value = key(MARKER.repeat(30_000).as_bytes());
    for number in 0..values {
        member.gateway().call(
            "kv/put",
            &json!({"key": key(format!("k{number}").as_bytes()), "value": value}),
        )?;
    }
    desk.ok(&format!(
        "etcdsnap save --endpoints {} --dial-timeout 30s plain.db; {ENCRYPT}",
        member.client_url
    ))?;
    Ok((member, desk))
}

/// Runs `words`, and returns the files on a disk that it had open and that have the marker in the end.
fn leaks(dir: &Path, words: &str) -> Result<Vec<PathBuf>> {
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("exec \"$0\" --identity key {words} 2> said")])
        .arg(ours::command().get_program());
    let mut child = command
        .current_dir(dir)
        .env("TMPDIR", dir.join("tmp"))
        .stdout(std::process::Stdio::null())
        .spawn()?;
    let mut open = HashMap::new();
    while child.try_wait()?.is_none() {
        for link in fs::read_dir(format!("/proc/{}/fd", child.id()))
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
        {
            // Our own handle keeps a file whose name is gone. The number may have passed to another file, so ask the handle.
            let Some(file) = link.is_file().then(|| File::open(&link).ok()).flatten() else {
                continue;
            };
            let name =
                fs::read_link(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file)))?;
            // A restore reads the data dirs beside its output, to find earlier restores.
            let is_original = name.ends_with("plain.db") || name.starts_with(dir.join("data"));
            if name.starts_with(dir) && !is_original {
                open.insert(file.metadata()?.ino(), (name, file));
            }
        }
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    ensure!(child.wait()?.success(), "{words}: {}", fs::read_to_string(dir.join("said"))?);
    let has_marker = |(name, mut file): (PathBuf, File)| {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).ok()?;
        String::from_utf8_lossy(&bytes).contains(MARKER).then_some(name)
    };
    Ok(open.into_values().filter_map(has_marker).collect())
}

fn in_memory(dir: &Path) -> Result<()> {
    let (member, desk) = backups(dir, 2)?;
    let dir = &dir.canonicalize()?;
    desk.ok("gzip -1k plain.db")?;
    let is_seen =
        (0..200).any(|_| leaks(dir, "verify plain.db.gz").is_ok_and(|found| !found.is_empty()));
    ensure!(is_seen, "the search does not see the copy of a backup that is not encrypted");
    let encrypted = "out.age --encrypt $(age-keygen -y key)";
    let mut commands = Vec::from_iter(FORMS.map(|form| format!("verify {form}")));
    for form in &FORMS[..2] {
        let reading = [
            "doctor",
            "hashkv",
            "check",
            "info",
            "top",
            "log",
            "pages",
            "carve",
            "restore --dry-run --data-dir new",
            "recover --dry-run --data-dir new",
            "salvage --dry-run --output new.db",
        ];
        commands.extend(reading.map(|words| format!("{words} {form}")));
        commands.extend(
            ["save", "save --compact", "convert"]
                .map(|words| format!("{words} {form} {encrypted}")),
        );
        commands.push(format!("recover {form} --output {encrypted}"));
    }
    commands.extend([
        "prune shelf --keep-last 1".to_owned(),
        "list shelf".to_owned(),
        "diff db.age shelf/ours.age".to_owned(),
        "get db.age k --prefix -w json".to_owned(),
        "verify - < db.age".to_owned(),
        "compact db.age new.db --dry-run".to_owned(),
        format!("save plain.db --compact {encrypted}"),
        format!("convert - {encrypted} < plain.db"),
        format!("save --endpoints {} --dial-timeout 30s {encrypted}", member.client_url),
        format!("save --endpoints {} --dial-timeout 30s --compact {encrypted}", member.client_url),
    ]);
    for words in commands {
        let (found, said) = (leaks(dir, &words)?, fs::read_to_string(dir.join("said"))?);
        ensure!(
            found.is_empty() && !said.contains(NOTE),
            "{words} has the marker in {found:?}, and says {said:?}"
        );
    }
    for words in [
        "restore db.age --data-dir new",
        "recover db.age --data-dir newer",
        "save db.age a.db",
        "convert db.age - > b.db",
        "compact db.age c.db",
        "salvage db.age --output d.db",
    ] {
        desk.expect(&format!("etcdsnap --identity key {words}"), 0, &[NOTE])?;
    }
    Ok(())
}

/// The kernel seems to have 76 MiB available. That is enough for the beginning of a stream, but not for all of it.
fn too_large(dir: &Path) -> Result<()> {
    let (member, desk) = backups(dir, 12)?;
    let poor = "echo 'MemAvailable: 77824 kB' > meminfo; TMPDIR=$PWD/tmp unshare --mount --propagation private \
        sh -c 'mount --bind meminfo /proc/meminfo && exec \"$@\"' - $PROGRAM --identity key";
    let live = format!(
        "save --endpoints {} --dial-timeout 30s out.age --encrypt $(age-keygen -y key)",
        member.client_url
    );
    let refusal = ["/tmp unencrypted", "more memory", "--allow-plaintext-temp"];
    for words in FORMS.map(|form| format!("check {form}")) {
        desk.expect(&format!("{poor} {words}"), 2, &refusal)?;
        desk.ok(&format!("{poor} {words} --allow-plaintext-temp"))?;
    }
    // A command with several inputs must not go on without the one that it refuses.
    for words in [
        "doctor plain.db gz.age",
        "recover plain.db gz.age --output out.db",
        "save gz.age out.age --encrypt $(age-keygen -y key)",
    ] {
        desk.expect(&format!("{poor} {words}"), 2, &refusal)?;
    }
    desk.expect(&format!("{poor} {live} --no-plaintext-temp"), 2, &refusal)?;
    desk.expect(&format!("{poor} {live} --quiet"), 0, &["warning", "/tmp in clear"])?;
    for (number, form) in FORMS[..4].iter().enumerate() {
        desk.ok(&format!("{poor} restore {form} --data-dir restored-{number}"))?;
    }
    desk.ok("etcdsnap --identity key verify tar.age")?;
    desk.ok(&format!("{poor} verify shelf/ours.age --no-plaintext-temp"))?;
    // Bytes after the digest make it need a copy.
    desk.ok("truncate -s +512 plain.db; etcdsnap convert plain.db shelf/ours.age --encrypt $(age-keygen -y key)")?;
    // Memory that is short says nothing about a backup.
    desk.expect(
        &format!("{poor} prune shelf --keep-last 1"),
        2,
        &["kept: cannot be read", "--allow-plaintext-temp"],
    )?;
    let stopped = "save restored-0 stopped.age --compact --encrypt $(age-keygen -y key)";
    desk.expect(&format!("{poor} {stopped}"), 0, &["warning", "/tmp in clear"]).map(drop)
}
