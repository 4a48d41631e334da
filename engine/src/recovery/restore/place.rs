//! Decides where the restored files go, and which renames bring them there.

use std::{
    fs, io,
    path::{Component, Path, PathBuf},
};

use super::{Error, raft};
use crate::base::staging::{IoError, is_mount_point};

/// A file or directory that gets its final name with a single rename.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenameUnit {
    /// The final path.
    pub target: PathBuf,
    pub kind: UnitKind,
}

/// What a [`RenameUnit`] is, and what it replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitKind {
    /// A new directory.
    NewDir,
    /// A directory that replaces an empty one, and takes its owner and mode.
    ReplacesEmptyDir,
    /// A file in an existing directory.
    File,
}

/// A path inside a [`RenameUnit`], which is valid both before and after the rename.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathInUnit {
    pub unit_index: usize,
    /// The relative path; empty for the unit itself.
    pub relative_path: PathBuf,
}

impl PathInUnit {
    pub(super) fn is_unit_itself(&self) -> bool {
        self.relative_path.as_os_str().is_empty()
    }

    /// Returns the full path, given the temporary or final path of the unit.
    pub(super) fn resolve(&self, unit_path: PathBuf) -> PathBuf {
        if self.is_unit_itself() { unit_path } else { unit_path.join(&self.relative_path) }
    }

    /// Returns `relative_path` below this path.
    pub(super) fn join(&self, relative_path: &str) -> PathInUnit {
        PathInUnit {
            unit_index: self.unit_index,
            relative_path: self.relative_path.join(relative_path),
        }
    }
}

/// The paths of a member's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberPaths {
    /// The directory `snap`.
    pub snap_dir: PathInUnit,
    /// The WAL segment.
    pub segment: PathInUnit,
}

/// All units in the order of their renames. WAL dirs come first, because a data dir must never
/// exist without its WAL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetLayout {
    units: Vec<RenameUnit>,
    /// The targets that exist as empty directories. The one for data dirs is last.
    existing_dirs: Vec<PathBuf>,
}

impl TargetLayout {
    /// Returns the units in the order of their renames.
    pub fn units(&self) -> &[RenameUnit] {
        &self.units
    }

    /// Returns the targets that exist as empty directories. The one for data dirs is last.
    pub fn existing_dirs(&self) -> &[PathBuf] {
        &self.existing_dirs
    }

    /// Returns the final path of `location`.
    pub fn final_path(&self, location: &PathInUnit) -> PathBuf {
        let target =
            self.units.get(location.unit_index).map(|unit| unit.target.clone()).unwrap_or_default();
        location.resolve(target)
    }

    fn add_unit(&mut self, target: PathBuf, kind: UnitKind) -> PathInUnit {
        self.units.push(RenameUnit { target, kind });
        PathInUnit { unit_index: self.units.len() - 1, relative_path: PathBuf::new() }
    }

    /// Places one member: its data dir, and its WAL dir if that is separate.
    pub fn for_one_member(
        data_dir: &Path,
        wal_dir: Option<&Path>,
    ) -> Result<(TargetLayout, MemberPaths), Error> {
        let mut layout = TargetLayout::default();
        let segment_name = raft::SEGMENT.to_string();
        let wal_position = wal_dir.map(|wal_dir| locate_wal_dir(data_dir, wal_dir)).transpose()?;

        let mut external_segment = None;
        if let Some(wal_dir) = wal_dir
            && matches!(wal_position, Some(WalPosition::Outside))
        {
            external_segment = Some(layout.add_external_wal(wal_dir, &segment_name)?);
        }

        let occupied_error = || Error::DataDir { path: data_dir.into() };
        let is_new_data_dir =
            require_absent_or_empty(data_dir, &["member"], occupied_error)? == VacantTarget::Absent;
        let member_dir = if is_new_data_dir {
            layout.add_unit(data_dir.into(), UnitKind::NewDir).join("member")
        } else {
            layout.existing_dirs.push(data_dir.into());
            layout.add_unit(data_dir.join("member"), UnitKind::NewDir)
        };

        let segment = if let Some(segment) = external_segment {
            segment
        } else if let Some(WalPosition::Inside(wal_in_data_dir)) = wal_position {
            let wal_in_renamed_dir = if is_new_data_dir {
                wal_in_data_dir.as_path()
            } else {
                // In an existing directory, only `member` is renamed.
                let wal_in_member_dir = wal_in_data_dir.strip_prefix("member");
                wal_in_member_dir.map_err(|_outside_member_dir| Error::Nested {
                    outer: data_dir.into(),
                    inner: data_dir.join(&wal_in_data_dir),
                })?
            };
            PathInUnit {
                unit_index: member_dir.unit_index,
                relative_path: wal_in_renamed_dir.join(&segment_name),
            }
        } else {
            member_dir.join("wal").join(&segment_name)
        };

        Ok((layout, MemberPaths { snap_dir: member_dir.join("snap"), segment }))
    }

    /// Places a WAL dir that is outside its data dir. Returns the path of the segment.
    fn add_external_wal(
        &mut self,
        wal_dir: &Path,
        segment_name: &str,
    ) -> Result<PathInUnit, Error> {
        let occupied_error = || Error::WalDir { path: wal_dir.into() };
        let wal_dir_state = require_absent_or_empty(wal_dir, &[segment_name], occupied_error)?;
        if wal_dir_state == VacantTarget::Absent {
            return Ok(self.add_unit(wal_dir.into(), UnitKind::NewDir).join(segment_name));
        }

        self.existing_dirs.push(wal_dir.into());
        Ok(self.add_unit(wal_dir.join(segment_name), UnitKind::File))
    }

    /// Places the members `names` in `root`, and their WAL dirs in `wal_root` if there is one.
    pub fn for_all_members<'n>(
        root: &Path,
        wal_root: Option<&Path>,
        names: impl Iterator<Item = &'n str> + Clone,
    ) -> Result<(TargetLayout, Vec<MemberPaths>), Error> {
        for name in names.clone() {
            if !is_plain_file_name(name) || name == LOST_AND_FOUND {
                return Err(Error::DirectoryName { name: name.to_owned(), root: root.into() });
            }
        }
        if let Some(wal_root) = wal_root
            && !matches!(locate_wal_dir(root, wal_root)?, WalPosition::Outside)
        {
            return Err(Error::Nested { outer: root.into(), inner: wal_root.into() });
        }

        let mut layout = TargetLayout::default();
        let wal_dirs =
            wal_root.map(|wal_root| layout.add_member_dirs(wal_root, names.clone())).transpose()?;
        let data_dirs = layout.add_member_dirs(root, names)?;

        let mut member_paths = Vec::new();
        for (index, data_dir) in data_dirs.iter().enumerate() {
            let member_dir = data_dir.join("member");
            let external_wal_dir = wal_dirs.as_ref().and_then(|dirs| dirs.get(index)).cloned();
            let wal_dir = external_wal_dir.unwrap_or_else(|| member_dir.join("wal"));
            member_paths.push(MemberPaths {
                snap_dir: member_dir.join("snap"),
                segment: wal_dir.join(&raft::SEGMENT.to_string()),
            });
        }
        Ok((layout, member_paths))
    }

    /// Places one directory for each name, with a single rename for all of them if possible.
    fn add_member_dirs<'n>(
        &mut self,
        root: &Path,
        names: impl Iterator<Item = &'n str> + Clone,
    ) -> Result<Vec<PathInUnit>, Error> {
        let are_members_renamed_individually = is_filesystem_root(root);
        let unit_names: Vec<&str> =
            if are_members_renamed_individually { names.clone().collect() } else { Vec::new() };
        let occupied_error = || Error::Root { path: root.into() };
        let root_state = require_absent_or_empty(root, &unit_names, occupied_error)?;
        if root_state != VacantTarget::Absent {
            self.existing_dirs.push(root.into());
        }

        let root_unit = match root_state {
            VacantTarget::Absent => self.add_unit(root.into(), UnitKind::NewDir),
            VacantTarget::Empty => {
                // If this is a symbolic link, the link stays and its target is replaced.
                let dir_behind_symlinks =
                    fs::canonicalize(root).map_err(IoError::at("find", root))?;
                self.add_unit(dir_behind_symlinks, UnitKind::ReplacesEmptyDir)
            }
            // A rename cannot replace it.
            VacantTarget::FilesystemRoot => {
                let unit_per_member =
                    names.map(|name| self.add_unit(root.join(name), UnitKind::NewDir));
                return Ok(unit_per_member.collect());
            }
        };
        Ok(names.map(|name| root_unit.join(name)).collect())
    }
}

/// A directory that filesystem checks create in the root of a filesystem.
const LOST_AND_FOUND: &str = "lost+found";

/// What exists at a target.
#[derive(PartialEq, Eq)]
enum VacantTarget {
    /// Nothing.
    Absent,
    /// An empty directory.
    Empty,
    /// An empty mount point, or a directory with nothing but `lost+found`.
    FilesystemRoot,
}

/// Checks that `directory` is absent or empty, and fails with `occupied_error` otherwise. Ignores
/// `lost+found`, and the temporary files that a killed restore may have left for `unit_names`.
fn require_absent_or_empty(
    directory: &Path,
    unit_names: &[&str],
    occupied_error: impl Fn() -> Error,
) -> Result<VacantTarget, Error> {
    match fs::symlink_metadata(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(VacantTarget::Absent),
        Err(error) => return Err(IoError::at("open", directory)(error).into()),
        Ok(_) => {}
    }

    let listing_error = |error: io::Error| match error.kind() {
        // A file, or a link to nothing.
        io::ErrorKind::NotADirectory | io::ErrorKind::NotFound => occupied_error(),
        _ => IoError::at("open", directory)(error).into(),
    };
    for entry in fs::read_dir(directory).map_err(listing_error)? {
        let name = entry.map_err(listing_error)?.file_name();
        let name = name.as_encoded_bytes();
        let is_leftover = unit_names.iter().any(|final_name| {
            name.strip_prefix(final_name.as_bytes()).is_some_and(|rest| rest.starts_with(b".tmp-"))
        });
        if !is_leftover && name != LOST_AND_FOUND.as_bytes() {
            return Err(occupied_error());
        }
    }
    Ok(if is_filesystem_root(directory) {
        VacantTarget::FilesystemRoot
    } else {
        VacantTarget::Empty
    })
}

/// Whether `name` is a single path component, and neither `.` nor `..`.
fn is_plain_file_name(name: &str) -> bool {
    let mut components = Path::new(name).components();
    let Some(Component::Normal(component)) = components.next() else { return false };
    component == name && components.next().is_none()
}

fn is_filesystem_root(directory: &Path) -> bool {
    is_mount_point(directory) || directory.join(LOST_AND_FOUND).symlink_metadata().is_ok()
}

/// Names the files that occupy a target. Returns `None` unless `error` is about a target that is
/// not empty.
pub(crate) fn describe_files_in_the_way(error: &Error) -> Option<String> {
    const MAX_LISTED_ENTRIES: usize = 3;
    let (Error::DataDir { path } | Error::WalDir { path } | Error::Root { path }) = error else {
        return None;
    };
    let Ok(entries) = fs::read_dir(path) else {
        return Some(format!("{} is not a directory", path.display()));
    };

    let entries = entries.flatten().filter(|entry| entry.file_name() != LOST_AND_FOUND);
    let mut names: Vec<String> = entries.map(|entry| entry.path().display().to_string()).collect();
    names.sort();

    let listed = crate::base::finding::join_first_of_total(
        names.len() as u64,
        names.get(..MAX_LISTED_ENTRIES).unwrap_or(&names),
    );
    Some(format!("{listed} {} in the way", if names.len() == 1 { "is" } else { "are" }))
}

/// The position of a WAL dir relative to its data dir.
enum WalPosition {
    /// Neither directory contains the other.
    Outside,
    /// The WAL dir is at this path in the data dir.
    Inside(PathBuf),
}

/// Determines where `wal_dir` lies relative to `data_dir`, without following symbolic links. Fails
/// if it is the data dir or contains it.
fn locate_wal_dir(data_dir: &Path, wal_dir: &Path) -> Result<WalPosition, Error> {
    let absolute = |path: &Path| std::path::absolute(path).map_err(IoError::at("find", path));
    let absolute_data_dir = absolute(data_dir)?;
    let absolute_wal_dir = absolute(wal_dir)?;

    match absolute_wal_dir.strip_prefix(&absolute_data_dir) {
        Ok(relative_path) if !relative_path.as_os_str().is_empty() => {
            Ok(WalPosition::Inside(relative_path.to_path_buf()))
        }
        Err(_) if !absolute_data_dir.starts_with(&absolute_wal_dir) => Ok(WalPosition::Outside),
        _ => Err(Error::Nested { outer: wal_dir.into(), inner: data_dir.into() }),
    }
}
