//! Finds units and their drop-ins where systemd looks for them. Source: `systemd.unit(5)`.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

use super::with_suffix;
use crate::base::collections::CollectTree;
use crate::base::staging::{IoError, parent};

/// The directories of units. Of two files with one name, that in the earlier directory counts.
const SEARCHED: [&str; 10] = [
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

/// If `unit` is in a directory of units, the root of that tree. It is not `/` for a copy of a node's files.
pub(super) fn root_of(unit: &Path) -> Option<&Path> {
    let searched = SEARCHED.into_iter().find(|searched| parent(unit).ends_with(searched))?;
    parent(unit).ancestors().nth(searched.split('/').count())
}

/// The file from which systemd loads each service, without aliases and masks.
pub(crate) fn units(root: &Path) -> BTreeMap<OsString, PathBuf> {
    let files = all(root).into_iter().rev().filter_map(|path| {
        let name = path.file_name()?.to_owned();
        (target(&path).file_name() == Some(&name)).then_some((name, path))
    });
    files.collect_map()
}

/// The drop-ins of the service `name`, whose file or copy is `unit`, in the order in which they apply.
pub(super) fn drop_ins(
    unit: &Path,
    name: Option<&str>,
    root: Option<&Path>,
) -> Result<Vec<PathBuf>, IoError> {
    let mut directories = Vec::new();
    directories.extend(root_of(unit).is_none().then(|| with_suffix(unit, ".d")));
    if let Some((name, root)) = name.zip(root) {
        let file = format!("{name}.service");
        let mut own = vec![file.clone()];
        own.extend(name.rmatch_indices('-').map(|(at, _)| format!("{}.service", &name[..=at])));
        let aliases = all(root).into_iter().filter(|path| target(path).ends_with(&file));
        let aliases = aliases.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
        for names in [own, aliases.collect(), vec!["service".to_owned()]] {
            for searched in SEARCHED {
                directories.extend(names.iter().map(|it| root.join(format!("{searched}/{it}.d"))));
            }
        }
    }
    let mut by_name = BTreeMap::new();
    for directory in directories {
        for path in listed(&directory, "conf").map_err(IoError::at("list", &directory))? {
            by_name.entry(path.file_name().unwrap_or_default().to_owned()).or_insert(path);
        }
    }
    // A link to /dev/null only hides the others with its name.
    Ok(by_name.into_values().filter(|path| path.is_file()).collect())
}

/// Whether a boot of this machine starts the unit in the file `name`.
pub(crate) fn is_enabled(name: &std::ffi::OsStr) -> bool {
    let wanting = SEARCHED.map(|searched| listed(&Path::new("/").join(searched), "wants"));
    wanting.into_iter().flatten().flatten().any(|directory| directory.join(name).is_symlink())
}

/// What `path` links to, or itself.
pub(crate) fn target(path: &Path) -> PathBuf {
    fs::read_link(path).unwrap_or_else(|_| path.to_owned())
}

fn all(root: &Path) -> Vec<PathBuf> {
    let listed = SEARCHED.map(|searched| listed(&root.join(searched), "service"));
    listed.into_iter().flatten().flatten().collect()
}

fn listed(directory: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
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
