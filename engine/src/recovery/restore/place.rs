//! Decides where the restored files go, and which renames bring them there.

use std::{
    fs, io,
    path::{Component, Path, PathBuf},
};

use super::{Error, raft};
use crate::base::collections::SharedSort;
use crate::base::staging::{IoError, is_mount_point};

/// A file or directory that gets its final name with a single rename.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    /// The final path.
    pub target: PathBuf,
    /// The type of the unit.
    pub kind: UnitKind,
}

/// The type of a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitKind {
    /// A new directory.
    New,
    /// A directory that replaces an empty one, and takes its owner and mode.
    OverEmpty,
    /// A file in an existing directory.
    File,
}

/// A path inside a unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seat {
    /// Index of the unit.
    pub unit: usize,
    /// The relative path; empty for the unit itself.
    pub inside: PathBuf,
}

impl Seat {
    /// Returns the path `inside` relative to this one.
    pub(super) fn below(&self, inside: &str) -> Seat {
        Seat { unit: self.unit, inside: self.inside.join(inside) }
    }
}

/// The paths of a member's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seats {
    /// The directory `snap`.
    pub snap: Seat,
    /// The WAL segment.
    pub segment: Seat,
}

/// All units in the order of their renames. WAL dirs come first, because a data dir must never exist without its WAL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    units: Vec<Unit>,
    /// The targets that exist as empty directories. The one for data dirs is last.
    existing: Vec<PathBuf>,
}

impl Layout {
    /// Returns the units in the order of their renames.
    pub fn units(&self) -> &[Unit] {
        &self.units
    }

    /// Returns the targets that exist as empty directories. The one for data dirs is last.
    pub fn existing(&self) -> &[PathBuf] {
        &self.existing
    }

    /// Returns the final path of `seat`.
    pub fn path(&self, seat: &Seat) -> PathBuf {
        let target = self.units.get(seat.unit).map(|unit| unit.target.clone()).unwrap_or_default();
        if seat.inside.as_os_str().is_empty() { target } else { target.join(&seat.inside) }
    }

    fn unit(&mut self, target: PathBuf, kind: UnitKind) -> Seat {
        self.units.push(Unit { target, kind });
        Seat { unit: self.units.len() - 1, inside: PathBuf::new() }
    }

    /// Places one member: its data dir, and its WAL dir if that is separate.
    pub fn one(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(Layout, Seats), Error> {
        let mut layout = Layout::default();
        let segment = raft::SEGMENT.to_string();
        let apart = wal_dir.map(|wal_dir| apart(data_dir, wal_dir)).transpose()?;
        let wal = match apart {
            Some(Apart::Outside) => {
                let wal_dir = wal_dir.unwrap_or(data_dir);
                let refused = || Error::WalDir { path: wal_dir.into() };
                Some(match vacancy(wal_dir, &[&segment], refused)? {
                    Vacancy::Absent => layout.unit(wal_dir.into(), UnitKind::New).below(&segment),
                    _ => {
                        layout.existing.push(wal_dir.into());
                        layout.unit(wal_dir.join(&segment), UnitKind::File)
                    }
                })
            }
            _ => None,
        };
        let refused = || Error::DataDir { path: data_dir.into() };
        let (data, member) = match vacancy(data_dir, &["member"], refused)? {
            Vacancy::Absent => {
                let data = layout.unit(data_dir.into(), UnitKind::New);
                (Some(data.clone()), data.below("member"))
            }
            _ => {
                layout.existing.push(data_dir.into());
                (None, layout.unit(data_dir.join("member"), UnitKind::New))
            }
        };
        let segment = match (wal, apart, data) {
            (Some(segment), ..) => segment,
            (None, Some(Apart::Inside(inside)), Some(data)) => {
                let mut seat = data;
                seat.inside = inside.join(&segment);
                seat
            }
            // In an existing directory, only `member` is renamed.
            (None, Some(Apart::Inside(inside)), None) => match inside.strip_prefix("member") {
                Ok(rest) => Seat { unit: member.unit, inside: rest.join(&segment) },
                Err(_) => {
                    let inner = data_dir.join(inside);
                    return Err(Error::Nested { outer: data_dir.into(), inner });
                }
            },
            (None, ..) => member.below("wal").below(&segment),
        };
        Ok((layout, Seats { snap: member.below("snap"), segment }))
    }

    /// Places the members `names` in `root`, and their WAL dirs in `wal_root` if there is one.
    pub fn all<'n>(
        root: &Path,
        wal_root: Option<&Path>,
        names: impl Iterator<Item = &'n str> + Clone,
    ) -> Result<(Layout, Vec<Seats>), Error> {
        for name in names.clone() {
            let mut components = Path::new(name).components();
            let plain = matches!(
                (components.next(), components.next()),
                (Some(Component::Normal(only)), None) if only == name
            );
            if !plain || name == LOST_AND_FOUND {
                return Err(Error::DirectoryName { name: name.to_owned(), root: root.into() });
            }
        }
        if let Some(wal_root) = wal_root
            && !matches!(apart(root, wal_root)?, Apart::Outside)
        {
            return Err(Error::Nested { outer: root.into(), inner: wal_root.into() });
        }
        let mut layout = Layout::default();
        let wals =
            wal_root.map(|wal_root| layout.directories_in(wal_root, names.clone())).transpose()?;
        let data = layout.directories_in(root, names)?;
        let seats = data.into_iter().enumerate().map(|(index, data)| {
            let own = || data.below("member").below("wal");
            let wal = wals.as_ref().and_then(|wals| wals.get(index)).cloned().unwrap_or_else(own);
            Seats {
                snap: data.below("member").below("snap"),
                segment: wal.below(&raft::SEGMENT.to_string()),
            }
        });
        let seats = seats.collect();
        Ok((layout, seats))
    }

    /// Places one directory for each name, with a single rename for all of them if possible.
    fn directories_in<'n>(
        &mut self,
        root: &Path,
        names: impl Iterator<Item = &'n str> + Clone,
    ) -> Result<Vec<Seat>, Error> {
        // An interrupted restore can only leave files in the directory if the members are renamed individually.
        let work: Vec<&str> = if is_volume(root) { names.clone().collect() } else { Vec::new() };
        let vacancy = vacancy(root, &work, || Error::Root { path: root.into() })?;
        self.existing.extend((!matches!(vacancy, Vacancy::Absent)).then(|| root.into()));
        let kind = match vacancy {
            Vacancy::Absent => UnitKind::New,
            Vacancy::Empty => UnitKind::OverEmpty,
            // A rename cannot replace it.
            Vacancy::Volume => {
                return Ok(names.map(|name| self.unit(root.join(name), UnitKind::New)).collect());
            }
        };
        // If this is a symbolic link, the link stays and its target is replaced.
        let root = match kind {
            UnitKind::OverEmpty => fs::canonicalize(root).map_err(IoError::at("find", root))?,
            _ => root.into(),
        };
        let root = self.unit(root, kind);
        Ok(names.map(|name| root.below(name)).collect())
    }
}

/// A directory that filesystem checks create in the root of a filesystem.
const LOST_AND_FOUND: &str = "lost+found";

/// What exists at a target.
enum Vacancy {
    /// Nothing.
    Absent,
    /// An empty directory.
    Empty,
    /// An empty mount point, or a directory with nothing but `lost+found`.
    Volume,
}

/// Checks that `directory` is free. `work` lists the files that a killed restore may have left in it.
fn vacancy(directory: &Path, work: &[&str], refused: impl Fn() -> Error) -> Result<Vacancy, Error> {
    match fs::symlink_metadata(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vacancy::Absent),
        Err(error) => return Err(IoError::at("open", directory)(error).into()),
        Ok(_) => {}
    }

    let unreadable = |error: io::Error| match error.kind() {
        // A file, or a link to nothing.
        io::ErrorKind::NotADirectory | io::ErrorKind::NotFound => refused(),
        _ => IoError::at("open", directory)(error).into(),
    };
    for entry in fs::read_dir(directory).map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        let name = name.as_encoded_bytes();
        let remains = work.iter().any(|work| {
            name.strip_prefix(work.as_bytes()).is_some_and(|rest| rest.starts_with(b".tmp-"))
        });
        if !remains && name != LOST_AND_FOUND.as_bytes() {
            return Err(refused());
        }
    }
    Ok(if is_volume(directory) { Vacancy::Volume } else { Vacancy::Empty })
}

fn is_volume(directory: &Path) -> bool {
    is_mount_point(directory) || directory.join(LOST_AND_FOUND).symlink_metadata().is_ok()
}

/// Names what is in the way, if `error` is about a target that is not empty.
pub(crate) fn obstacle(error: &Error) -> Option<String> {
    const NAMED: usize = 3;
    let (Error::DataDir { path } | Error::WalDir { path } | Error::Root { path }) = error else {
        return None;
    };
    let Ok(entries) = fs::read_dir(path) else {
        return Some(format!("{} is not a directory", path.display()));
    };
    let entries = entries.flatten().filter(|entry| entry.file_name() != LOST_AND_FOUND);
    let mut names: Vec<String> = entries.map(|entry| entry.path().display().to_string()).collect();
    names.shared_sort();
    let first =
        crate::base::finding::first_of(names.len() as u64, names.get(..NAMED).unwrap_or(&names));
    Some(format!("{first} {} in the way", if names.len() == 1 { "is" } else { "are" }))
}

/// The position of a WAL dir relative to its data dir.
enum Apart {
    /// Neither directory contains the other.
    Outside,
    /// The WAL dir is at this path in the data dir.
    Inside(PathBuf),
}

/// Compares the paths only, without following symbolic links.
fn apart(data_dir: &Path, wal_dir: &Path) -> Result<Apart, Error> {
    let absolute = |path: &Path| std::path::absolute(path).map_err(IoError::at("find", path));
    let (data, wal) = (absolute(data_dir)?, absolute(wal_dir)?);
    match wal.strip_prefix(&data) {
        Ok(inside) if !inside.as_os_str().is_empty() => Ok(Apart::Inside(inside.to_path_buf())),
        Err(_) if !data.starts_with(&wal) => Ok(Apart::Outside),
        _ => Err(Error::Nested { outer: wal_dir.into(), inner: data_dir.into() }),
    }
}
