//! Another run takes the name of an output while that is written. Guards against a slower run that
//! destroys the better backup.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    sync::Mutex,
    thread,
};

use etcdsnap_engine::{
    Error, Reader,
    archive::Recipients,
    jobs::{KeepReason, Output, compact, convert, redact, salvage, save},
    member::Moment,
    progress::{Progress, Silent, Step},
};
use tempfile::TempDir;

use crate::members::unpack;

const RECIPIENT: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

/// Calls a function when a job is about to rename its finished output.
struct BeforeRename<F>(Mutex<Option<F>>);

fn before_rename(rival: impl FnOnce() + Send) -> impl Progress {
    BeforeRename(Mutex::new(Some(rival)))
}

impl<F: FnOnce() + Send> Progress for BeforeRename<F> {
    fn begin(&self, _: &'static str, _: u64) {}
    fn advance(&self, _: u64) {}
    fn step(&self, step: Step, _: &Path) {
        if let Some(rival) = self.0.lock().unwrap().take_if(|_| step == Step::Rename) {
            rival();
        }
    }
    fn interrupted(&self) -> bool {
        false
    }
}

/// Two snapshots of one cluster, and an empty directory for outputs.
struct Backups {
    _dir: TempDir,
    older: PathBuf,
    newer: PathBuf,
    outputs: PathBuf,
}

impl Backups {
    fn new() -> Self {
        let dir = unpack("clean-36");
        let [older, newer, outputs] =
            ["older.db", "snapshot.db", "outputs/"].map(|name| dir.path().join(name));
        let mut options = save::Options::default();
        // If the runs did not overlap, `save` would take this drop for the lag of a member.
        options.reading.moment = Some(Moment::Revision(revision(&newer) - 20));
        save::save(&newer, &older, &options, &Silent).unwrap();
        fs::create_dir(&outputs).unwrap();
        Self { _dir: dir, older, newer, outputs }
    }

    fn output_count(&self) -> usize {
        fs::read_dir(&self.outputs).unwrap().count()
    }
}

fn revision(path: &Path) -> i64 {
    Reader::open(path).unwrap().kv().unwrap().revision()
}

type Writer = fn(&Path, &Path, &dyn Progress) -> Result<Output, Error>;

const SAVE: Writer =
    |path, out, progress| Ok(save::save(path, out, &Default::default(), progress)?.output);

const WRITERS: [Writer; 4] = [
    SAVE,
    |path, out, progress| Ok(compact::compact(path, out, &Default::default(), progress)?.output),
    |path, out, progress| Ok(convert::convert(path, out, &Default::default(), progress)?.output),
    |path, out, progress| {
        let destination = salvage::Destination::Db { path: out.into(), owner: None };
        Ok(salvage::salvage(path, &destination, &Default::default(), progress)?.output)
    },
];

#[test]
fn a_newer_backup_that_took_the_name_is_kept() {
    let backups = Backups::new();
    let Backups { older, newer, outputs, .. } = &backups;
    let out = &outputs.join("last.db");
    for (write, existed) in WRITERS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        if existed {
            fs::copy(older, out).unwrap();
        }
        let output = write(older, out, &before_rename(|| drop(SAVE(newer, out, &Silent).unwrap())));
        let output = output.unwrap();
        let kept = output.kept_backup.unwrap();
        assert_eq!((output.replaced, kept.reason), (true, KeepReason::RevisionDropped));
        assert_eq!((revision(&kept.path), revision(out)), (revision(newer), revision(older)));
        assert_eq!(backups.output_count(), 2);
        [&kept.path, out].into_iter().for_each(|file| fs::remove_file(file).unwrap());
    }
}

#[test]
fn an_older_backup_that_took_the_name_is_replaced() {
    let backups = Backups::new();
    let Backups { older, newer, outputs, .. } = &backups;
    let out = &outputs.join("last.db");
    for write in WRITERS {
        let output = write(newer, out, &before_rename(|| drop(SAVE(older, out, &Silent).unwrap())));
        assert_eq!(output.unwrap().kept_backup, None);
        assert_eq!((revision(out), backups.output_count()), (revision(newer), 1));
        fs::remove_file(out).unwrap();
    }
}

#[test]
fn an_encrypted_backup_that_took_the_name_is_not_replaced_by_plaintext() {
    let backups = Backups::new();
    let Backups { older, newer, outputs, .. } = &backups;
    let (out, mut options) = (&outputs.join("last"), save::Options::default());
    options.packing.recipients = Some(Recipients::parse(&[RECIPIENT.to_owned()]).unwrap());
    for write in WRITERS {
        fs::copy(older, out).unwrap();
        let rival = before_rename(|| drop(save::save(older, out, &options, &Silent).unwrap()));
        let error = write(newer, out, &rival).unwrap_err().to_string();
        assert!(error.contains("the existing backup is encrypted"), "{error}");
        assert!(fs::read(out).unwrap().starts_with(b"age-encryption.org/"));
        assert_eq!(backups.output_count(), 1);
    }
}

#[test]
fn a_backup_that_took_the_name_is_not_replaced_by_a_redacted_copy() {
    let Backups { older, newer, outputs, .. } = &Backups::new();
    let out = &outputs.join("last.db");
    fs::write(out, "").unwrap();
    let rival = before_rename(|| drop(SAVE(newer, out, &Silent).unwrap()));
    let error = redact::redact(older, out, &Default::default(), &rival).unwrap_err().to_string();
    assert!(error.contains("a redacted copy must not replace"), "{error}");
    assert_eq!(fs::read(out).unwrap(), fs::read(newer).unwrap());
}

#[test]
fn a_backup_that_appears_behind_a_dangling_link_is_not_replaced() {
    let Backups { older, newer, outputs, .. } = &Backups::new();
    let (link, dated) = (&outputs.join("latest.db"), &outputs.join("monday.db"));
    symlink("monday.db", link).unwrap();
    let rival = before_rename(|| drop(SAVE(older, dated, &Silent).unwrap()));
    let error = SAVE(newer, link, &rival).unwrap_err().to_string();
    assert!(error.contains("nothing was overwritten"), "{error}");
    assert_eq!(revision(dated), revision(older));
}

#[test]
fn concurrent_copies_of_a_compressed_backup_into_a_directory_succeed() {
    let backups = Backups::new();
    let Backups { newer, outputs, .. } = &backups;
    let compressed = &newer.with_file_name("copy.db.zst");
    SAVE(&newer.with_file_name("data"), compressed, &Silent).unwrap();
    let copy = || drop(SAVE(compressed, outputs, &Silent).unwrap());

    let output = SAVE(compressed, outputs, &before_rename(copy)).unwrap();
    assert_eq!((output.kept_backup, backups.output_count()), (None, 1));
    fs::remove_file(&output.path).unwrap();
    thread::scope(|scope| (0..6).for_each(|_| drop(scope.spawn(copy))));
    assert_eq!((revision(&output.path), backups.output_count()), (revision(compressed), 1));
}
