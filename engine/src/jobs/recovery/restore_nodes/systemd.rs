//! Finds units and their drop-ins where systemd looks for them. Source: `systemd.unit(5)`.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

use super::with_suffix;
use crate::base::staging::{IoError, parent};

/// The directories in which systemd looks for units. Of two files with one name, the one in the
/// earlier directory counts.
const UNIT_DIRS: [&str; 10] = [
    "etc/systemd/system.control",
    "run/systemd/system.control",
    "run/systemd/transient",
    "run/systemd/generator.early",
    "etc/systemd/system",
    "run/systemd/system",
    "run/systemd/generator",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];

/// Returns the root of the file tree, if `unit` is in one of [`UNIT_DIRS`]. It is not `/` for a
/// copy of a node's files.
pub(super) fn root_of(unit: &Path) -> Option<&Path> {
    let unit_dir = UNIT_DIRS.into_iter().find(|unit_dir| parent(unit).ends_with(unit_dir))?;
    parent(unit).ancestors().nth(unit_dir.split('/').count())
}

/// Maps the file name of each service below `root` to the file from which systemd loads it. Aliases
/// and masks are left out.
pub(crate) fn units(root: &Path) -> BTreeMap<OsString, PathBuf> {
    let files = service_files(root).into_iter().rev().filter_map(|path| {
        let name = path.file_name()?.to_owned();
        (link_target(&path).file_name() == Some(&name)).then_some((name, path))
    });
    files.collect()
}

/// Lists the drop-ins of the service `name`, whose file or copy is `unit`, in the order in which
/// they apply. They include those for the prefixes of its name, for its aliases, and for all
/// services.
pub(super) fn drop_ins(
    unit: &Path,
    name: Option<&str>,
    root: Option<&Path>,
) -> Result<Vec<PathBuf>, IoError> {
    let mut directories = Vec::new();
    directories.extend(root_of(unit).is_none().then(|| with_suffix(unit, ".d")));
    if let Some((name, root)) = name.zip(root) {
        let file = format!("{name}.service");
        let mut own_names = vec![file.clone()];
        own_names.extend(
            name.rmatch_indices('-').map(|(dash, _)| format!("{}.service", &name[..=dash])),
        );
        let aliases =
            service_files(root).into_iter().filter(|path| link_target(path).ends_with(&file));
        let aliases = aliases.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
        for names in [own_names, aliases.collect(), vec!["service".to_owned()]] {
            for unit_dir in UNIT_DIRS {
                directories.extend(names.iter().map(|it| root.join(format!("{unit_dir}/{it}.d"))));
            }
        }
    }

    let mut by_name = BTreeMap::new();
    for directory in directories {
        for path in
            entries_with_extension(&directory, "conf").map_err(IoError::at("list", &directory))?
        {
            by_name.entry(path.file_name().unwrap_or_default().to_owned()).or_insert(path);
        }
    }
    // A link to /dev/null only hides the others with its name.
    Ok(by_name.into_values().filter(|path| path.is_file()).collect())
}

/// Whether a boot of this machine starts the unit in the file `name`.
pub(crate) fn is_enabled(name: &std::ffi::OsStr) -> bool {
    let wants_dirs =
        UNIT_DIRS.map(|unit_dir| entries_with_extension(&Path::new("/").join(unit_dir), "wants"));
    wants_dirs.into_iter().flatten().flatten().any(|directory| directory.join(name).is_symlink())
}

/// Returns the target of `path` if it is a link, and otherwise `path` itself.
pub(crate) fn link_target(path: &Path) -> PathBuf {
    fs::read_link(path).unwrap_or_else(|_| path.to_owned())
}

/// Lists the service files below `root`, in the order of [`UNIT_DIRS`].
fn service_files(root: &Path) -> Vec<PathBuf> {
    let listings =
        UNIT_DIRS.map(|unit_dir| entries_with_extension(&root.join(unit_dir), "service"));
    listings.into_iter().flatten().flatten().collect()
}

/// Lists the entries of `directory` that have `extension` and are not hidden. A missing directory
/// has none.
fn entries_with_extension(directory: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    if directory.is_dir() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
            if !is_hidden && entry.path().extension().is_some_and(|end| end == extension) {
                paths.push(entry.path());
            }
        }
    }
    Ok(paths)
}
