//! Searches near a directory that contains no database. Users often name a path that is one level
//! too high or too low.

use std::{
    collections::VecDeque,
    fmt, fs,
    io::Read as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

use super::{
    Foreign, Kind, foreign, is_tar,
    tree::{Disk, MAX_DIR_ENTRIES, Tree as _},
};
use crate::{
    base::{finding::comma_list_up_to, os, raw::Raw},
    formats::bolt,
};

/// How many levels of directories are searched below the path.
const MAX_DEPTH: usize = 4;
/// Maximum number of files to examine.
const MAX_FILES: usize = 512;
/// How many bytes of each file are read, which is enough for two meta pages of 64 KiB.
const HEAD_BYTES: u64 = 128 << 10;
/// How many parent directories are checked.
const MAX_ANCESTORS: usize = 3;
/// Maximum number of paths of each kind in a message.
const MAX_PATHS_IN_MESSAGE: usize = 3;

/// Says what a search near a path has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Near {
    /// A data dir or a member dir.
    Member(Kind),
    /// A db file or a snapshot.
    Database,
    /// A file that must be unpacked first, or that can be mistaken for a database.
    Foreign(Foreign),
}

/// Holds the result of a search near a path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Nearby {
    /// The data dir or member dir that contains the path. If there is one, nothing else is
    /// searched.
    pub within: Option<(PathBuf, Kind)>,
    /// What the path contains: first members, then databases, then other files. The newest of each
    /// kind comes first.
    pub found: Vec<(PathBuf, Near)>,
    /// Directories that this user may not list.
    pub denied: Vec<PathBuf>,
    /// Whether the search stopped early because there were too many files.
    pub cut_short: bool,
    /// Set if the path is a folder of backups that were examined. It holds the backup to use, if
    /// any, and a phrase that replaces the usual message.
    pub(crate) backup_recommendation: Option<(Option<PathBuf>, String)>,
}

impl Nearby {
    /// Searches near the directory `path`: first for a member dir that contains it, then up to four
    /// levels below it. Does not follow symbolic links to directories.
    pub fn of(path: &Path) -> Self {
        if let Some(within) = enclosing_member(path) {
            return Self { within: Some(within), ..Self::default() };
        }
        let mut search = Search::default();
        search.run(path);
        search.finish()
    }

    /// Returns the path that the user probably meant: the member that contains the path, or the
    /// only member in it. If there is no member, it is the newest database.
    pub fn meant(&self) -> Option<&Path> {
        if let Some((meant, _)) = &self.backup_recommendation {
            return meant.as_deref();
        }
        if let Some((path, _)) = &self.within {
            return Some(path);
        }
        let mut members = self.paths(|near| matches!(near, Near::Member(_)));
        match (members.next(), members.next()) {
            (Some(only), None) => Some(only),
            (Some(_), Some(_)) => None,
            (None, _) => self.paths(|near| *near == Near::Database).next(),
        }
    }

    /// Returns whether `path`, where this search began, may be a folder of backups. Such a folder
    /// can lie in a data dir, beside `member`.
    pub(crate) fn may_have_backups(&self, path: &Path) -> bool {
        match self.within {
            Some(_) => !self.is_in_member(path),
            None => self.paths(|near| !matches!(near, Near::Member(_))).next().is_some(),
        }
    }

    /// Returns whether `path`, where this search began, lies in a member dir.
    pub(crate) fn is_in_member(&self, path: &Path) -> bool {
        self.within.as_ref().is_some_and(|(dir, kind)| {
            *kind == Kind::MemberDir
                || path
                    .canonicalize()
                    .is_ok_and(|real_path| real_path.starts_with(dir.join("member")))
        })
    }

    /// Returns whether nothing was found.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn paths(&self, is_wanted: impl Fn(&Near) -> bool) -> impl Iterator<Item = &Path> {
        self.found.iter().filter(move |(_, near)| is_wanted(near)).map(|(path, _)| path.as_path())
    }
}

impl fmt::Display for Nearby {
    /// Writes phrases such as "it contains the data dir /a", or nothing if nothing was found.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((_, phrase)) = &self.backup_recommendation {
            return f.write_str(phrase);
        }
        let mut parts = Vec::new();
        if let Some((path, kind)) = &self.within {
            parts.push(format!("it is part of the {} {}", dir_kind_name(*kind), path.display()));
        }

        let members: Vec<_> = self.paths(|near| matches!(near, Near::Member(_))).collect();
        match members.as_slice() {
            [] => {}
            [only] => parts.push(format!("it contains the data dir {}", only.display())),
            several => parts.push(format!(
                "it contains {} data dirs: {}",
                several.len(),
                list_paths(several)
            )),
        }

        let databases: Vec<_> = self.paths(|near| *near == Near::Database).collect();
        match databases.as_slice() {
            [] => {}
            [only] => parts
                .push(format!("the directory contains the snapshot or db file {}", only.display())),
            [newest, ..] => parts.push(format!(
                "the directory contains {} snapshots or db files, of which the newest is {}",
                databases.len(),
                newest.display()
            )),
        }

        // Other files are only mentioned if nothing better was found.
        let mut foreign = self.found.iter().filter_map(|(path, near)| match near {
            Near::Foreign(foreign) => Some((path, foreign)),
            _ => None,
        });
        if let (true, Some((path, newest))) = (parts.is_empty(), foreign.next()) {
            let more = match foreign.count() {
                0 => String::new(),
                more => format!(" (and {more} more of that kind)"),
            };
            parts.push(match newest.is_supported_format() {
                true => format!(
                    "the directory contains {}, which is {}{more}: pass that file if it is the backup",
                    path.display(),
                    newest.name
                ),
                false => format!("{}{more}", newest.sentence(path, None)),
            });
        }

        match self.denied.as_slice() {
            [] => {}
            [only] => parts.push(format!(
                "permission denied: the current user cannot list {}",
                only.display()
            )),
            several => parts.push(format!(
                "permission denied: the current user cannot list {}",
                list_paths(several)
            )),
        }
        if self.cut_short {
            parts.push("the directory contains too many files to search all of them".to_owned());
        }
        f.write_str(&parts.join("; "))
    }
}

fn dir_kind_name(kind: Kind) -> &'static str {
    if kind == Kind::MemberDir { "member dir" } else { "data dir" }
}

fn list_paths<P: AsRef<Path>>(paths: &[P]) -> String {
    comma_list_up_to(paths.iter().map(|path| path.as_ref().display()), MAX_PATHS_IN_MESSAGE)
}

/// The data dir that contains `path`, or else the member dir.
pub fn data_dir_of(path: &Path) -> Option<PathBuf> {
    enclosing_member(path).map(|(path, _)| path)
}

/// Finds the data dir, or else the member dir, among the nearest ancestors of `path`.
fn enclosing_member(path: &Path) -> Option<(PathBuf, Kind)> {
    let real_path = path.canonicalize().ok()?;
    let ancestors = real_path.ancestors().skip(1).take(MAX_ANCESTORS);
    let mut found = ancestors.filter_map(|dir| Some((dir.to_path_buf(), Disk.member_kind(dir)?)));
    let nearest = found.next()?;
    // Prefer the data dir that contains the member dir.
    Some(found.next().filter(|(_, kind)| *kind == Kind::DataDir).unwrap_or(nearest))
}

/// The state of a search below a directory.
#[derive(Default)]
struct Search {
    found: Vec<(PathBuf, Near, Option<SystemTime>)>,
    denied: Vec<PathBuf>,
    entry_count: usize,
    file_count: usize,
    cut_short: bool,
}

impl Search {
    /// Searches below `path`, level by level. It does not descend into data dirs and member dirs.
    fn run(&mut self, path: &Path) {
        let mut pending = VecDeque::from([(path.to_path_buf(), 0)]);
        while let Some((directory, depth)) = pending.pop_front() {
            let entries = match fs::read_dir(&directory) {
                Ok(entries) => entries,
                Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                    self.denied.push(directory);
                    continue;
                }
                Err(_) => continue,
            };

            for entry in entries.flatten() {
                self.entry_count += 1;
                if self.entry_count > MAX_DIR_ENTRIES {
                    self.cut_short = true;
                    return;
                }

                let Ok(file_type) = entry.file_type() else { continue };
                let path = entry.path();
                if !file_type.is_dir() {
                    self.examine_file(path);
                } else if let Some(kind) = Disk.member_kind(&path) {
                    let modified = fs::metadata(path.join("member/snap/db"))
                        .or_else(|_| fs::metadata(path.join("snap/db")))
                        .and_then(|metadata| metadata.modified());
                    self.found.push((path, Near::Member(kind), modified.ok()));
                } else if depth + 1 < MAX_DEPTH {
                    pending.push_back((path, depth + 1));
                }
            }
        }
    }

    /// Records the file at `path` if it is a database or may be mistaken for one.
    fn examine_file(&mut self, path: PathBuf) {
        let Ok(metadata) = path.metadata() else { return };
        if !metadata.is_file() {
            return;
        }

        self.file_count += 1;
        if self.file_count > MAX_FILES {
            self.cut_short = true;
            return;
        }

        if let Some(near) = read_head(&path).and_then(|head| recognise_file(&head)) {
            self.found.push((path, near, metadata.modified().ok()));
        }
    }

    /// Sorts the results by kind, and within each kind from the newest to the oldest.
    fn finish(mut self) -> Nearby {
        let rank = |near: &Near| match near {
            Near::Member(_) => 0,
            Near::Database => 1,
            Near::Foreign(_) => 2,
        };
        self.found.sort_by(|(a, near_a, modified_a), (b, near_b, modified_b)| {
            (rank(near_a), modified_b, a).cmp(&(rank(near_b), modified_a, b))
        });
        self.denied.sort();

        let found = self.found.into_iter().map(|(path, near, _)| (path, near)).collect();
        Nearby {
            within: None,
            found,
            denied: self.denied,
            cut_short: self.cut_short,
            backup_recommendation: None,
        }
    }
}

/// Reads the beginning of a file.
fn read_head(path: &Path) -> Option<Vec<u8>> {
    let file = os::open_input(path).ok()?;
    let mut head = Vec::new();
    file.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}

/// Recognises a file by its beginning. Returns `None` for files that nobody would mistake for a
/// database.
fn recognise_file(head: &[u8]) -> Option<Near> {
    match bolt::meta::choose(Raw::new(head)) {
        _ if is_tar(head) => foreign(head).map(Near::Foreign),
        Ok(_) | Err(bolt::Error::BothMetas { .. } | bolt::Error::BigEndian { .. }) => {
            Some(Near::Database)
        }
        Err(_) => foreign(head).filter(Foreign::is_candidate).map(Near::Foreign),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::formats::bolt::{
        TxId,
        write::{Options, Writer},
    };

    fn database() -> Vec<u8> {
        let writer = Writer::new(std::io::Cursor::new(Vec::new()), Options::default()).unwrap();
        writer.finish().unwrap().seal(TxId(2)).unwrap().0.into_inner()
    }

    /// Creates files and their parent directories.
    fn make(root: &Path, files: &[(&str, &[u8])]) {
        for (name, bytes) in files {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
    }

    fn age(path: &Path, seconds: u64) {
        let then = SystemTime::now() - std::time::Duration::from_secs(seconds);
        fs::File::options().write(true).open(path).unwrap().set_modified(then).unwrap();
    }

    #[test]
    fn the_data_dir_below_and_around_a_path_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let db = database();
        // This is how k3s stores it.
        make(
            root,
            &[
                ("server/db/etcd/member/snap/db", &db),
                ("server/db/etcd/member/wal/0000000000000000-0000000000000000.wal", b""),
                ("server/db/snapshots/on-demand-1", &db),
                ("server/tls/ca.crt", b"-----BEGIN CERTIFICATE-----"),
            ],
        );
        let data_dir = root.join("server/db/etcd");
        for path in ["", "server", "server/db"] {
            let nearby = Nearby::of(&root.join(path));
            assert_eq!(nearby.meant(), Some(data_dir.as_path()), "{nearby}");
            assert!(
                nearby
                    .to_string()
                    .starts_with(&format!("it contains the data dir {}", data_dir.display()))
            );
            assert!(nearby.to_string().contains("the snapshot or db file"), "{nearby}");
        }
        let data_dir = data_dir.canonicalize().unwrap();
        for path in
            ["server/db/etcd/member/snap", "server/db/etcd/member/wal", "server/db/etcd/member"]
        {
            let nearby = Nearby::of(&root.join(path));
            assert_eq!(nearby.meant(), Some(data_dir.as_path()), "{path}: {nearby}");
            assert_eq!(nearby.within, Some((data_dir.clone(), Kind::DataDir)));
        }
        assert_eq!(data_dir_of(&root.join("server/db/etcd/member/snap/db")), Some(data_dir));
        assert_eq!(data_dir_of(&root.join("server/tls/ca.crt")), None);
    }

    #[test]
    fn of_several_databases_the_newest_is_meant_and_of_several_members_none() {
        let dir = tempfile::tempdir().unwrap();
        let db = database();
        make(
            dir.path(),
            &[("b", &db), ("a", &db), ("c.zip", b"PK\x03\x04"), ("notes.txt", b"hello")],
        );
        age(&dir.path().join("b"), 100);
        let nearby = Nearby::of(dir.path());
        assert_eq!(nearby.meant(), Some(dir.path().join("a").as_path()));
        assert!(
            nearby.to_string().starts_with(
                "the directory contains 2 snapshots or db files, of which the newest is"
            ),
            "{nearby}"
        );
        assert_eq!(nearby.found.len(), 3, "a text is nothing that somebody meant: {nearby:?}");
        make(dir.path(), &[("n1/member/snap/db", &db), ("n2/member/snap/db", &db)]);
        let nearby = Nearby::of(dir.path());
        assert_eq!(nearby.meant(), None);
        assert!(nearby.to_string().starts_with("it contains 2 data dirs: "), "{nearby}");
        let packed = tempfile::tempdir().unwrap();
        make(packed.path(), &[("c.zip", b"PK\x03\x04"), ("d.zip", b"PK\x03\x04")]);
        age(&packed.path().join("c.zip"), 100);
        let said = Nearby::of(packed.path()).to_string();
        let expected = format!(
            "{}, which is a zip file (and 1 more of that kind): pass that file if it is the backup",
            packed.path().join("d.zip").display()
        );
        assert!(said.ends_with(&expected), "{said}");
    }

    #[test]
    fn a_search_ends_whatever_it_meets() {
        let dir = tempfile::tempdir().unwrap();
        symlink(dir.path(), dir.path().join("loop")).unwrap();
        symlink("/nonexistent", dir.path().join("dangling")).unwrap();
        let fifo = dir.path().join("fifo");
        rustix::fs::mknodat(
            rustix::fs::CWD,
            &fifo,
            rustix::fs::FileType::Fifo,
            rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR,
            0,
        )
        .unwrap();
        assert_eq!(Nearby::of(dir.path()), Nearby::default());
        make(dir.path(), &[("1/2/3/4/5/member/snap/db", &database())]);
        assert_eq!(Nearby::of(dir.path()), Nearby::default(), "five levels are too deep");
        make(dir.path(), &[("1/2/3/x/member/snap/db", &database())]);
        assert_eq!(Nearby::of(dir.path()).meant(), Some(dir.path().join("1/2/3/x").as_path()));
        for number in 0..=MAX_DIR_ENTRIES {
            fs::write(dir.path().join(format!("file-{number}")), b"").unwrap();
        }
        let nearby = Nearby::of(dir.path());
        assert!(nearby.cut_short);
        assert!(nearby.to_string().ends_with("too many files to search all of them"), "{nearby}");
    }
}
