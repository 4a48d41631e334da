//! Output to streams, files and devices. Guards against replacing a device, a FIFO or a link by a file, as `save …
//! /dev/null` once did on a whole host, and against runs that only notice after an hour that they cannot write.

use std::{
    fs::{self, File},
    io::Read as _,
    os::unix::{
        fs::{FileTypeExt as _, PermissionsExt as _, symlink},
        net::UnixListener,
    },
    path::{Path, PathBuf},
    process::{Output, Stdio},
};

use rustix::fs::{CWD, FileType, Mode};
use serde_json::Value;

use crate::{
    inspect::facts::{etcdsnap, json, state, text, unpack},
    support::program::{ETCDSNAP, copy_etcdsnap, etcdsnap_command, guarded_command},
};

/// Returns every command that writes a file, with the arguments before the output path.
fn writers(snapshot: &str) -> Vec<Vec<String>> {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    vec![
        words(&["save", snapshot]),
        words(&["save", "--compact", "--data-dir", snapshot]),
        words(&["snapshot", "save", snapshot]),
        words(&["compact", snapshot]),
        words(&["redact", "--seed", "a", snapshot]),
        words(&["report", snapshot, "-o"]),
        words(&["salvage", snapshot, "--output"]),
        words(&["bench", "--size", "64KiB", "--make"]),
    ]
}

fn streams(writer: &[String]) -> bool {
    writer.iter().any(|word| ["save", "compact", "report"].contains(&word.as_str()))
}

fn run(writer: &[String], more: &[&str]) -> Output {
    let words: Vec<&str> = writer.iter().map(String::as_str).chain(more.iter().copied()).collect();
    etcdsnap(&words)
}

fn refused(writer: &[String], more: &[&str], why: &str) {
    let out = run(writer, more);
    let said = String::from_utf8_lossy(&out.stderr);
    assert_eq!(out.status.code(), Some(2), "{writer:?} {more:?}: {said}");
    assert!(out.stdout.is_empty(), "{writer:?} {more:?}");
    assert!(said.contains(why), "{writer:?} {more:?}: {said}");
}

/// Creates a special file. Only root may create a device.
fn node(path: &Path, kind: FileType, major: u32, minor: u32) {
    let device = rustix::fs::makedev(major, minor);
    rustix::fs::mknodat(CWD, path, kind, Mode::from_raw_mode(0o600), device).unwrap();
}

/// Returns the type of the file itself, without following links.
fn kind(path: &Path) -> (bool, bool, bool, u64) {
    let metadata = fs::symlink_metadata(path).unwrap();
    let kind = metadata.file_type();
    let inode = std::os::unix::fs::MetadataExt::ino(&metadata);
    (kind.is_fifo(), kind.is_char_device(), kind.is_symlink(), inode)
}

/// Checks that a run and a dry run refuse `path`, and do not replace it.
fn left_alone(writer: &[String], path: &Path, why: &str) {
    let before = kind(path);
    refused(writer, &[text(path)], why);
    if writer[0] != "bench" {
        refused(writer, &[text(path), "--dry-run"], why);
    }
    assert_eq!(kind(path), before, "{writer:?} {path:?}");
}

fn assert_no_remains(dir: &Path) {
    let left: Vec<String> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.contains(".tmp-") || name == "-")
        .collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
#[ignore = "needs root"]
fn no_device_is_ever_replaced() {
    let dir = unpack("clean-36");
    let (block, null) = (dir.path().join("block.db"), dir.path().join("null.db"));
    node(&block, FileType::BlockDevice, 7, 200);
    node(&null, FileType::CharacterDevice, 1, 3);
    for writer in writers(text(&dir.path().join("snapshot.db"))) {
        left_alone(&writer, &block, "is a block device");
        let before = kind(&null);
        if streams(&writer) {
            assert_eq!(run(&writer, &[text(&null)]).status.code(), Some(0), "{writer:?}");
        } else {
            refused(&writer, &[text(&null)], "pass the name of a file to write");
        }
        assert_eq!(kind(&null), before, "{writer:?}");
    }
    assert_no_remains(dir.path());
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn nothing_but_a_file_is_ever_replaced() {
    let dir = unpack("clean-36");
    let at = |name: &str| dir.path().join(name);
    let snapshot = at("snapshot.db");
    let _listener = UnixListener::bind(at("socket.db")).unwrap();
    fs::create_dir(at("directory.db")).unwrap();
    symlink("directory.db", at("link-to-directory.db")).unwrap();
    symlink("circle.db", at("circle.db")).unwrap();
    node(&at("fifo.db"), FileType::Fifo, 0, 0);
    symlink("fifo.db", at("link-to-fifo.db")).unwrap();
    for writer in writers(text(&snapshot)) {
        let never = [
            ("socket.db", "is a socket"),
            ("directory.db", "is a directory"),
            ("link-to-directory.db", "is a directory"),
            ("circle.db", "leads to itself"),
        ];
        for (name, why) in never {
            left_alone(&writer, &at(name), why);
        }
        for name in ["fifo.db", "link-to-fifo.db"] {
            let before = kind(&at(name));
            if !streams(&writer) {
                refused(&writer, &[text(&at(name))], "pass the name of a file to write");
            } else {
                let into_file = at("expected");
                assert_eq!(run(&writer, &[text(&into_file)]).status.code(), Some(0));
                let reader = std::thread::spawn({
                    let fifo = at("fifo.db");
                    move || fs::read(fifo).unwrap()
                });
                let out = run(&writer, &[text(&at(name)), "-w", "json"]);
                assert_eq!(out.status.code(), Some(0), "{writer:?}");
                let said: Value = serde_json::from_slice(&out.stdout).unwrap();
                assert_eq!(said["replaced"], false, "{said}");
                let (read, expected) = (reader.join().unwrap(), fs::read(&into_file).unwrap());
                // A report contains its creation time.
                assert!(read == expected || writer[0] == "report", "{writer:?} {name}");
                assert!(read.len().abs_diff(expected.len()) < 100);
                fs::remove_file(into_file).unwrap();
            }
            assert_eq!(kind(&at(name)), before, "{writer:?} {name}");
        }
        if !streams(&writer) {
            let name = if writer[0] == "salvage" { at("-.db") } else { "-".into() };
            if writer[0] != "salvage" {
                refused(&writer, &[text(&name)], "pass the name of a file to write");
            }
            refused(
                &writer,
                &["/dev/stdout"],
                if writer[0] == "salvage" {
                    "not empty"
                } else {
                    "pass the name of a file to write"
                },
            );
        }
    }
    refused(
        &["salvage".into(), text(&snapshot).into(), "--output".into()],
        &["-"],
        "standard output",
    );
    assert_no_remains(dir.path());
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_link_is_followed_and_its_target_is_replaced() {
    let dir = unpack("clean-36");
    let at = |name: &str| dir.path().join(name);
    fs::create_dir(at("elsewhere")).unwrap();
    let snapshot = at("snapshot.db");
    for writer in writers(text(&snapshot)) {
        fs::write(at("elsewhere/old.db"), "yesterday's").unwrap();
        symlink("elsewhere/old.db", at("link.db")).unwrap();
        symlink(at("elsewhere/new.db"), at("dangling.db")).unwrap();
        for (link, real, replaced) in
            [("link.db", "elsewhere/old.db", true), ("dangling.db", "elsewhere/new.db", false)]
        {
            let out = run(&writer, &[text(&at(link)), "-w", "json"]);
            let err = String::from_utf8_lossy(&out.stderr);
            assert_eq!(out.status.code(), Some(0), "{writer:?}: {err}");
            assert!(at(link).is_symlink() && !at(real).is_symlink(), "{writer:?} {link}");
            assert!(fs::metadata(at(real)).unwrap().len() > 1000, "{writer:?} {link}");
            let said: Value = serde_json::from_slice(&out.stdout).unwrap();
            assert_eq!(said["replaced"], replaced, "{writer:?} {said}");
            let named = err.contains(&format!("replaced: {}", at(link).display()));
            assert_eq!(named, replaced, "{writer:?}: {err}");
            assert_eq!(err.contains(text(&at(real))), replaced, "{writer:?}: {err}");
            fs::remove_file(at(link)).unwrap();
            fs::remove_file(at(real)).unwrap();
        }
    }
    // A link must not lead into the input either.
    let data = at("data");
    symlink(data.join("member/new.db"), at("inside.db")).unwrap();
    symlink(data.join("new"), at("new-dir")).unwrap();
    let before = state(&data);
    for writer in writers(text(&data)) {
        if !["bench", "salvage"].contains(&writer[0].as_str()) {
            refused(&writer, &[text(&at("inside.db"))], "which etcdsnap never modifies");
        }
    }
    let restore = ["restore", text(&data), "--data-dir"].map(str::to_owned);
    refused(&restore, &[text(&at("new-dir"))], "which etcdsnap never modifies");
    assert_eq!(state(&data), before);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_linked_backup_with_another_name_survives() {
    let dir = unpack("clean-36");
    let at = |name: &str| dir.path().join(name);
    let (snapshot, data) = (at("snapshot.db"), at("data"));
    let mut writers = writers(text(&snapshot));
    writers.retain(|writer| !["redact", "report", "bench"].contains(&writer[0].as_str()));
    writers.push(["convert", text(&snapshot)].map(str::to_owned).into());
    writers.push(["recover", text(&data), "--output"].map(str::to_owned).into());
    let (backup, monday) = (fs::read(&snapshot).unwrap(), at("b/monday.db"));
    let inode = || kind(&monday).3;

    // The links from `latest.db` on, and the one that is replaced.
    let layouts: [(&[(&str, &str)], &str); 4] = [
        (&[("b/latest.db", "monday.db")], "b/latest.db"),
        (&[("b/latest.db", text(&monday))], "b/latest.db"),
        (&[("b/latest.db", "daily.db"), ("b/daily.db", "../b/monday.db")], "b/latest.db"),
        (
            &[("b/latest.db", "disk/latest.db"), ("b/disk/latest.db", "../monday.db")],
            "b/disk/latest.db",
        ),
    ];
    for writer in &writers {
        for (links, replaced) in layouts {
            fs::create_dir_all(at("b/disk")).unwrap();
            fs::write(&monday, &backup).unwrap();
            links.iter().for_each(|(link, to)| symlink(to, at(link)).unwrap());
            let before = inode();
            let out = run(writer, &[text(&at("b/latest.db")), "--quiet"]);
            let said = String::from_utf8_lossy(&out.stderr);
            assert_eq!(out.status.code(), Some(0), "{writer:?}: {said}");
            assert!(said.contains("monday.db, is left unchanged"), "{writer:?}: {said}");
            assert!(inode() == before && fs::read(&monday).unwrap() == backup, "{writer:?}");
            for (link, _) in links {
                assert_eq!(at(link).is_symlink(), *link != replaced, "{writer:?} {link}");
            }
            fs::remove_dir_all(at("b")).unwrap();
        }
    }

    fs::create_dir_all(at("b/disk")).unwrap();
    fs::write(&monday, &backup).unwrap();
    let save = |name: &str, more: &[&str]| {
        json(&[&["save", text(&data), text(&at(name)), "-w", "json"], more].concat())
    };
    symlink("monday.db", at("b/latest.db")).unwrap();
    let planned = save("b/latest.db", &["--dry-run"]);
    assert_eq!(planned["linkedBackup"], text(&monday.canonicalize().unwrap()));
    assert!(at("b/latest.db").is_symlink());
    // A hard link is only another name of the file.
    let before = inode();
    fs::hard_link(&monday, at("b/hard.db")).unwrap();
    save("b/hard.db", &[]);
    assert!(inode() == before && fs::read(&monday).unwrap() == backup);
    // A link that only redirects a name is followed.
    symlink("../monday.db", at("b/disk/monday.db")).unwrap();
    let first = save("b/disk/monday.db", &[]);
    assert_eq!(first["linkedBackup"], Value::Null);
    assert!(at("b/disk/monday.db").is_symlink() && inode() != before);
    // But the backup that was there before the link is kept, and only that one.
    assert_eq!(first["keptBackup"]["reason"], "linked");
    assert!(fs::read(first["keptBackup"]["path"].as_str().unwrap()).unwrap() == backup);
    let later = std::time::SystemTime::now() + std::time::Duration::from_secs(1);
    File::open(&monday).unwrap().set_modified(later).unwrap();
    assert_eq!(save("b/disk/monday.db", &[])["keptBackup"], Value::Null);
}

/// Whether the kernel follows such a link depends on the host's `protected_symlinks`.
#[test]
#[ignore = "needs root"]
fn another_users_link_in_a_world_writable_directory_is_followed_as_the_kernel_does() {
    const NOBODY: u32 = 65534;
    let dir = unpack("clean-36");
    let at = |name: &str| dir.path().join(name);
    let snapshot = at("snapshot.db");
    fs::create_dir(at("shared")).unwrap();
    fs::set_permissions(at("shared"), fs::Permissions::from_mode(0o1777)).unwrap();
    fs::write(at("victim.db"), "precious").unwrap();
    fs::create_dir(at("victim-dir")).unwrap();
    symlink(at("victim.db"), at("shared/link.db")).unwrap();
    symlink(at("victim-dir"), at("shared/dir")).unwrap();
    symlink(at("shared/link.db"), at("behind.db")).unwrap();
    // The owner of the links may write where they lead.
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o777)).unwrap();
    for link in ["shared/link.db", "shared/dir", "victim-dir"] {
        std::os::unix::fs::lchown(at(link), Some(NOBODY), None).unwrap();
    }
    let is_followed = File::options().append(true).open(at("shared/link.db")).is_ok();
    let restore = ["restore", text(&snapshot)].map(str::to_owned);
    if is_followed {
        for link in ["shared/link.db", "behind.db"] {
            fs::write(at("victim.db"), "old").unwrap();
            json(&["save", text(&snapshot), text(&at(link)), "-w", "json"]);
            assert!(fs::metadata(at("victim.db")).unwrap().len() > 1000, "{link}");
            assert!(at(link).is_symlink());
        }
        json(&["restore", text(&snapshot), "--data-dir", text(&at("shared/dir")), "-w", "json"]);
        assert!(at("victim-dir/member/snap/db").exists());
    } else {
        for writer in writers(text(&snapshot)) {
            for link in ["shared/link.db", "behind.db"] {
                refused(&writer, &[text(&at(link))], "protected_symlinks");
            }
        }
        for more in [&["--data-dir"][..], &["--data-dir", "x", "--wal-dir"], &["--all-members"]] {
            let link = at("shared/dir");
            refused(&restore, &[more, &[text(&link)]].concat(), "protected_symlinks");
        }
        assert_eq!(fs::read(at("victim.db")).unwrap(), b"precious");
        assert_eq!(fs::read_dir(at("victim-dir")).unwrap().count(), 0);
    }
    // A user's own link is followed there, as everywhere.
    symlink(at("victim.db"), at("shared/own.db")).unwrap();
    fs::write(at("victim.db"), "old").unwrap();
    json(&["save", text(&snapshot), text(&at("shared/own.db")), "-w", "json"]);
    assert!(fs::metadata(at("victim.db")).unwrap().len() > 1000);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn open_descriptors_are_written_to_and_never_resolved() {
    let dir = unpack("clean-36");
    let at = |name: &str| dir.path().join(name);
    let snapshot = at("snapshot.db");
    let expected = fs::read(&snapshot).unwrap();
    let program = ETCDSNAP;
    for name in ["-", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"] {
        // A pipe, and a file that a shell has opened and that already has contents.
        let piped = etcdsnap(&["save", text(&snapshot), name]);
        assert_eq!(piped.status.code(), Some(0), "{name}");
        assert!(piped.stdout == expected, "{name}");
        let script = format!(
            "(printf before; '{program}' save '{}' {name}) > '{}'",
            snapshot.display(),
            at("out").display()
        );
        let status = guarded_command("sh").args(["-c", &script]).status().unwrap();
        assert!(status.success(), "{name}");
        assert!(
            fs::read(at("out")).unwrap() == [b"before", expected.as_slice()].concat(),
            "{name}"
        );
        let page = etcdsnap(&["report", text(&snapshot), "-o", name]);
        assert!(
            page.stdout.starts_with(b"<!DOCTYPE html>") && page.stdout.ends_with(b"</html>\n"),
            "{name}"
        );
    }
    for (name, redirection) in [("/dev/fd/3", "3>"), ("/proc/self/fd/7", "7>>")] {
        let script = format!(
            "'{program}' save '{}' {name} {redirection} '{}'",
            snapshot.display(),
            at("fd").display()
        );
        fs::write(at("fd"), "").unwrap();
        let out = guarded_command("sh").args(["-c", &script]).output().unwrap();
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
        assert!(String::from_utf8_lossy(&out.stdout).starts_with("Snapshot saved at "), "{name}");
        assert!(fs::read(at("fd")).unwrap() == expected, "{name}");
    }
    // The output must not be the input, or a descriptor that is not open.
    let own =
        format!("'{program}' save '{}' /dev/fd/3 3<> '{}'", snapshot.display(), snapshot.display());
    let out = guarded_command("sh").args(["-c", &own]).output().unwrap();
    assert_eq!(out.status.code(), Some(2));
    assert!(fs::read(&snapshot).unwrap() == expected);
    refused(
        &["save".into(), text(&snapshot).into()],
        &["/dev/fd/99"],
        "a file descriptor that is not open",
    );
}

#[test]
fn the_reader_of_a_fifo_sees_its_end_even_if_the_input_is_damaged() {
    let dir = unpack("clean-36");
    let (snapshot, fifo) = (dir.path().join("snapshot.db"), dir.path().join("fifo"));
    let mut bytes = fs::read(&snapshot).unwrap();
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    let broken = dir.path().join("broken.db");
    fs::write(&broken, bytes).unwrap();
    node(&fifo, FileType::Fifo, 0, 0);
    let reader = std::thread::spawn({
        let fifo = fifo.clone();
        move || {
            let mut read = Vec::new();
            File::open(fifo).unwrap().read_to_end(&mut read).map(|_| read.len())
        }
    });
    let out = etcdsnap(&["save", text(&broken), text(&fifo)]);
    assert_eq!(out.status.code(), Some(1), "{}", String::from_utf8_lossy(&out.stderr));
    assert_eq!(reader.join().unwrap().unwrap(), 0);
    // Without a reader, the program waits until it is interrupted.
    let mut child = etcdsnap_command()
        .args(["save", text(&snapshot), text(&fifo)])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    std::thread::sleep(std::time::Duration::from_millis(500));
    assert!(child.try_wait().unwrap().is_none(), "nobody reads");
    rustix::process::kill_process(
        rustix::process::Pid::from_child(&child),
        rustix::process::Signal::INT,
    )
    .unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(2));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_dry_run_detects_unwritable_targets() {
    let dir = unpack("clean-36");
    let at = |name: &str| dir.path().join(name);
    let snapshot = at("snapshot.db");
    fs::write(at("file"), "old").unwrap();
    let before = state(dir.path());
    for writer in writers(text(&snapshot)) {
        if writer[0] == "bench" {
            continue;
        }
        refused(&writer, &[text(&at("missing/out.db")), "--dry-run"], "No such file");
        refused(&writer, &[text(&at("file/out.db")), "--dry-run"], "Not a directory");
        refused(
            &writer,
            &[text(&at(&format!("{}.db", "x".repeat(250)))), "--dry-run"],
            "a name that is too long",
        );
    }
    for more in [&["--data-dir"][..], &["--all-members"]] {
        let restore = ["restore", text(&snapshot)].map(str::to_owned);
        let under_a_file = at("file/deep/er");
        refused(&restore, &[more, &[text(&under_a_file), "--dry-run"]].concat(), "Not a directory");
    }
    // A dry run names the file that would be replaced, without replacing it.
    let out = etcdsnap(&["save", text(&snapshot), text(&at("file")), "--dry-run", "-w", "json"]);
    let said: Value = serde_json::from_slice(&out.stdout).unwrap();
    assert_eq!(said["replaced"], true);
    assert!(String::from_utf8_lossy(&out.stderr).contains("would replace: "));
    assert_eq!(state(dir.path()), before);
}

#[test]
#[ignore = "needs root"]
fn a_dry_run_detects_missing_write_permissions() {
    let dir = unpack("clean-36");
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let closed = dir.path().join("closed");
    fs::create_dir(&closed).unwrap();
    // Run as another user, with a directory that belongs to someone else.
    let as_nobody = |words: &[&str]| {
        let program = dir.path().join("etcdsnap");
        if !program.exists() {
            copy_etcdsnap(&program);
        }
        let mut command = guarded_command("setpriv");
        command.args(["--reuid", "65534", "--clear-groups", "--"]).arg(program).args(words);
        command.output()
    };
    let snapshot = dir.path().join("snapshot.db");
    fs::set_permissions(&snapshot, fs::Permissions::from_mode(0o644)).unwrap();
    let out = as_nobody(&["status", text(&snapshot)]).unwrap();
    assert!(out.status.success(), "{out:?}");
    let target = closed.join("out.db");
    for writer in writers(text(&snapshot)).iter().filter(|writer| writer[0] != "bench") {
        let words: Vec<&str> = writer.iter().map(String::as_str).collect();
        let out = as_nobody(&[&words, &[text(&target), "--dry-run"][..]].concat()).unwrap();
        let said = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(2), "{writer:?}: {said}");
        assert!(said.contains("Permission denied"), "{writer:?}: {said}");
    }
    let data_dir = closed.join("new");
    let out = as_nobody(&["restore", text(&snapshot), "--data-dir", text(&data_dir), "--dry-run"]);
    let out = out.unwrap();
    assert_eq!(out.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&out.stderr).contains("Permission denied"));
}

#[test]
fn a_data_dir_is_created_at_the_target_of_a_link() {
    let dir = unpack("clean-36");
    let at = |name: &str| dir.path().join(name);
    let snapshot = at("snapshot.db");
    fs::create_dir(at("empty")).unwrap();
    symlink("empty", at("to-empty")).unwrap();
    symlink("made/later", at("to-nothing")).unwrap();
    symlink("file", at("to-file")).unwrap();
    fs::write(at("file"), "old").unwrap();
    for (link, real) in [("to-empty", "empty"), ("to-nothing", "made/later")] {
        json(&["restore", text(&snapshot), "--data-dir", text(&at(link)), "-w", "json"]);
        assert!(at(link).is_symlink() && at(real).join("member/snap/db").is_file(), "{link}");
    }
    let restore = ["restore", text(&snapshot), "--data-dir"].map(str::to_owned);
    for name in ["to-file", "file"] {
        refused(&restore, &[text(&at(name))], "not empty or could not be read");
    }
    refused(&restore, &["-"], "standard output");
    assert_eq!(fs::read(at("file")).unwrap(), b"old");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn save_takes_two_paths_and_prints_a_summary() {
    let dir = unpack("crashed-36");
    let (data, out) = (dir.path().join("data"), dir.path().join("out.db"));
    let first = json(&["save", text(&data), text(&out), "-w", "json"]);
    let saved = fs::read(&out).unwrap();
    let second = etcdsnap(&["save", "--verbose", "--data-dir", text(&data), text(&out)]);
    let (said, err) =
        (String::from_utf8_lossy(&second.stdout), String::from_utf8_lossy(&second.stderr));
    assert_eq!(second.status.code(), Some(0), "{err}");
    assert!(fs::read(&out).unwrap() == saved);
    assert!(said.starts_with(&format!("Snapshot saved at {}\n", out.display())), "{said}");
    let status = json(&["status", text(&out), "-w", "json"]);
    for line in [
        format!("revision:   {}\n", status["revision"]),
        format!("keys:       {}\n", status["totalKey"]),
        format!("({} bytes)", saved.len()),
        format!("checksum:   {}", first["sha256"].as_str().unwrap()),
        format!("sha256sum:  {}", first["fileSha256"].as_str().unwrap()),
        format!("WAL:        {} entries applied\n", first["entriesReplayed"]),
    ] {
        assert!(said.contains(&line), "{line} in {said}");
    }
    assert_eq!((&first["revision"], &first["keys"]), (&status["revision"], &status["totalKey"]));
    assert!(err.contains(&format!("replaced: {}", out.display())), "{err}");
    let quiet = etcdsnap(&["save", "-q", text(&data), text(&out)]);
    assert!(quiet.stderr.is_empty());
    let restored =
        json(&["restore", text(&data), "--data-dir", text(&dir.path().join("new")), "-w", "json"]);
    assert_eq!(restored["keys"], status["totalKey"]);
    assert_eq!(restored["entriesReplayed"], first["entriesReplayed"]);
    assert_eq!(restored["entriesUncommitted"], 0);
    for (words, why) in [
        (&["save", "out.db"][..], "etcdsnap save PATH OUT"),
        (&["save", "--data-dir", "a", "b", "c"], "not both"),
    ] {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        refused(&words, &[], why);
    }
    // The word after the user may be a password.
    for flag in ["--live", "--data-dir=a"] {
        let ran =
            etcdsnap(&["save", flag, "--endpoints=127.0.0.1:1", "--user=root", "sesame", "b"]);
        let said = String::from_utf8_lossy(&ran.stderr);
        assert!(said.contains("--data-dir") && !said.contains("sesame"), "{said}");
        assert_eq!(ran.status.code(), Some(2));
    }
}

#[test]
fn etcdctls_connection_flags_are_accepted_or_explained() {
    let dir = unpack("clean-36");
    let snapshot = dir.path().join("snapshot.db");
    let given = [
        "--endpoints",
        "https://10.0.0.1:2379",
        "--cacert",
        "ca",
        "--cert",
        "c",
        "--key",
        "k",
        "--user",
        "root:secret",
        "--password",
        "secret",
        "--dial-timeout",
        "2s",
        "--command-timeout=5s",
        "--insecure-skip-tls-verify",
        "--insecure-transport=false",
        "--discovery-srv",
        "example.org",
        "-d",
        "example.org",
    ];
    let given = &given[..given.len() - 2];
    let new = dir.path().join("new");
    for words in [
        vec!["snapshot", "status", text(&snapshot)],
        vec!["snapshot", "restore", text(&snapshot), "--dry-run", "--data-dir", text(&new)],
    ] {
        for all in [[&words[..], given].concat(), [given, &words[..]].concat()] {
            let out = etcdsnap(&all);
            let said = String::from_utf8_lossy(&out.stderr);
            assert_eq!(out.status.code(), Some(0), "{all:?}: {said}");
            assert_eq!(said.matches("does not connect to servers").count(), 1, "{said}");
        }
    }
    for words in [["snapshot", "save"].as_slice(), &["save"]] {
        let all = [words, given, &[text(&snapshot), "my out.db"]].concat();
        let out = etcdsnap(&all);
        let said = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(2), "{said}");
        assert!(said.contains("pass either --endpoints or") && said.lines().count() == 1, "{said}");
        assert!(!said.contains("secret"), "{said}");
    }
    refused(
        &["keys".into(), text(&snapshot).into()],
        &["--endpoints", "x"],
        "does not connect to servers",
    );
    assert!(!PathBuf::from("my out.db").exists());
}

#[test]
fn an_unused_prefix_and_a_too_high_revision_are_refused() {
    let dir = unpack("kube-36");
    let (snapshot, new) = (dir.path().join("snapshot.db"), dir.path().join("new"));
    let restore = ["restore", text(&snapshot), "--data-dir", text(&new)].map(str::to_owned);
    for more in [
        &["--keep-prefix", "/registry/none/"][..],
        &["--keep-prefix", "/registry/", "--keep-prefix", "/registry/none/"],
        &["--keep-prefix", "/registry/none/", "--drop-prefix", "/x", "--dry-run"],
    ] {
        refused(&restore, more, "/registry/none/");
    }
    // A prefix that is both kept and dropped keeps nothing either.
    refused(
        &restore,
        &["--keep-prefix", "/registry/pods/", "--drop-prefix", "/registry/"],
        "/registry/pods/",
    );
    let kept = json(&[
        "restore",
        text(&snapshot),
        "--data-dir",
        text(&new),
        "--keep-prefix",
        "/registry/",
        "--dry-run",
        "-w",
        "json",
    ]);
    assert!(kept["keys"].as_u64().unwrap() > 0, "{kept}");

    let revision = kept["sourceRevision"].as_i64().unwrap();
    let most = i64::MAX - 1_000_000_000_000 - revision;
    let bump = |by: i64| {
        ["--mark-compacted".to_owned(), "--dry-run".to_owned(), format!("--bump-revision={by}")]
    };
    let words = |by: i64| bump(by).to_vec();
    let out = run(&restore, &words(most).iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(out.status.code(), Some(0), "{}", String::from_utf8_lossy(&out.stderr));
    for by in [most + 1, i64::MAX] {
        refused(
            &restore,
            &words(by).iter().map(String::as_str).collect::<Vec<_>>(),
            "at least 10^12 revisions must remain below the limit of 2^63",
        );
    }
    assert!(!new.exists());
}

#[test]
#[ignore = "slow: runs in the gate"]
fn progress_reaches_its_total_and_has_stages_for_writing_and_syncing() {
    let dir = unpack("crashed-36");
    let at = |name: &str| dir.path().join(name);
    let data = at("data");
    for words in [
        vec!["save", text(&data), "out.db"],
        vec!["save", "--compact", text(&data), "small.db"],
        vec!["restore", text(&data), "--data-dir", "new"],
        vec!["restore", text(&data), "--data-dir", "newer", "--compact"],
    ] {
        let mut command = etcdsnap_command();
        let out = command
            .current_dir(dir.path())
            .args(&words)
            .args(["--progress", "json"])
            .output()
            .unwrap();
        assert!(out.status.success(), "{words:?}");
        let err = String::from_utf8(out.stderr).unwrap();
        let events: Vec<Value> =
            err.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let ends: Vec<&Value> = events.iter().filter(|event| event["event"] == "end").collect();
        let stages: Vec<&str> = ends.iter().map(|event| event["stage"].as_str().unwrap()).collect();
        let write = stages.iter().rposition(|stage| *stage == "write");
        let sync = stages.iter().rposition(|stage| *stage == "sync");
        assert!(
            write.is_some() && write < sync && sync == Some(stages.len() - 1),
            "{words:?}: {stages:?}"
        );
        for event in &ends {
            assert_eq!(event["doneBytes"], event["totalBytes"], "{words:?}: {event}");
        }
    }
}

#[test]
fn a_compacted_snapshot_can_go_into_a_stream() {
    let dir = unpack("clean-36");
    let (snapshot, file) = (dir.path().join("snapshot.db"), dir.path().join("compact.db"));
    assert!(etcdsnap(&["compact", text(&snapshot), text(&file)]).status.success());
    let streamed = etcdsnap(&["compact", text(&snapshot), "-"]);
    assert_eq!(streamed.status.code(), Some(0));
    assert!(streamed.stdout == fs::read(&file).unwrap());
    // A db cannot: its readers need a file.
    let refused = etcdsnap(&["compact", text(&dir.path().join("data/member/snap/db")), "-"]);
    assert_eq!((refused.status.code(), refused.stdout.len()), (Some(2), 0));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("save --compact"));
}

#[test]
fn a_dry_run_of_bench_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("made.db");
    let made = etcdsnap(&["bench", "--size", "1MiB", "--make", text(&target), "--dry-run"]);
    assert_eq!(made.status.code(), Some(0));
    assert!(String::from_utf8_lossy(&made.stdout).contains("nothing was written"));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}
