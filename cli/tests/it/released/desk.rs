//! The working directory of the recorded runs. Inputs appear in it at their paths in `testdata`, as copies.

use std::{
    env,
    fs::{self, File},
    os::unix::fs::{FileExt as _, symlink},
    path::Path,
};

use tempfile::TempDir;

use super::record::testdata;
use crate::inspect::facts::case_into;

pub struct Desk(TempDir);

impl Desk {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("bin")).unwrap();
        // `bench` compares with the programs on PATH. It gets one that works and one that fails.
        // `true` is a server that fails its rehearsal.
        let path = env::var_os("PATH").unwrap();
        for (name, real) in [("cat", "cat"), ("sha256sum", "false"), ("true", "true")] {
            let real = env::split_paths(&path).map(|dir| dir.join(real)).find(|file| file.exists());
            symlink(real.unwrap(), dir.path().join("bin").join(name)).unwrap();
        }
        Self(dir)
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Provides the input that `word` names, if it names one.
    ///
    /// `zeroed/OFFSET+LENGTH/FILE` is a copy of the input FILE with these bytes set to zero, in its db if it is a data dir.
    /// `shelf/COMMIT` is a directory with the backups that this release wrote, `archives/COMMIT/NAME` is one of its continuous
    /// archives, and `marked/COMMIT/PATH` is a part of its `marked.tar.zst`.
    pub fn provide(&self, word: &str) {
        match word.splitn(3, '/').collect::<Vec<_>>()[..] {
            ["zeroed", range, file] => {
                self.provide(file);
                let (offset, length) = range.split_once('+').unwrap();
                let mut path = self.path().join(word);
                copy(&self.path().join(file), &path);
                if path.is_dir() {
                    path.push("member/snap/db");
                }
                let copy = File::options().write(true).open(path).unwrap();
                let zeros = vec![0; length.parse().unwrap()];
                copy.write_all_at(&zeros, offset.parse().unwrap()).unwrap();
            }
            [kind @ ("archives" | "marked"), release, name] if !self.path().join(word).exists() => {
                let dir = self.path().join(kind).join(release);
                fs::create_dir_all(&dir).unwrap();
                untar(&testdata().join(format!("released/{release}/{kind}.tar.zst")), name, &dir);
            }
            ["shelf", release] => {
                copy(
                    &testdata().join("released").join(release).join("files"),
                    &self.path().join(word),
                );
                // Its key takes a second to derive, by design.
                fs::remove_file(self.path().join(word).join("passphrase.db.zst.age")).unwrap();
            }
            [kind @ ("cases" | "checkpoints" | "inputs" | "members"), name, entry]
                if !self.path().join(word).exists() =>
            {
                unpack(kind, name, entry, &self.path().join(kind).join(name));
            }
            ["field" | "kube" | "kubeadm" | "released", ..] if word.contains('/') => {
                copy(&testdata().join(word), &self.path().join(word));
            }
            _ => {}
        }
    }
}

fn unpack(kind: &str, name: &str, entry: &str, dir: &Path) {
    fs::create_dir_all(dir).unwrap();
    let from = match kind {
        "cases" => testdata().join(kind).join(name),
        "inputs" => testdata().join("released/inputs"),
        _ => testdata().join(kind),
    };
    let archive = from.join(format!("{name}.tar.zst"));
    if archive.exists() { untar(&archive, entry, dir) } else { case_into(name, dir) }
}

/// Unpacks only the file or directory `wanted`, because the logs of a cluster take hundreds of megabytes.
pub fn untar(archive: &Path, wanted: &str, dir: &Path) {
    let mut archive = tar::Archive::new(zstd::Decoder::new(File::open(archive).unwrap()).unwrap());
    for mut entry in archive.entries().unwrap().map(Result::unwrap) {
        let path = entry.path().unwrap().into_owned();
        if path.strip_prefix(".").unwrap_or(&path).starts_with(wanted) {
            entry.unpack_in(dir).unwrap();
        }
    }
    assert!(dir.join(wanted).exists(), "no {wanted} for {}", dir.display());
}

fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            copy(&entry.path(), &to.join(entry.file_name()));
        }
    } else {
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::write(to, fs::read(from).unwrap()).unwrap();
    }
}
