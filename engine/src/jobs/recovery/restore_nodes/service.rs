//! Derives a node from the files of a systemd service.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{BESIDE, Given, NO_WAL_DIR, Node, refused, with_suffix};
use crate::{
    base::edited::Wanted,
    base::staging::{IoError, is_mount_point},
    error::{Cause, Error},
    jobs::reading::text::small_text,
    kubernetes::manifest::{self, Kind, Service},
    recovery::{diagnose::cluster::Distribution, restore::inherited},
};

/// Reads the settings in `text`, the file at `path`, and in the files that it names.
pub(super) fn read(kind: Kind, path: &Path, text: String) -> Result<Service, Error> {
    if let Some(Distribution { program, .. }) = Distribution::named_in(&text) {
        return Err(refused(format!(
            "{program} writes this file at every start, and restores only from a snapshot: let the doctor list the steps for its data dir"
        )));
    }
    let drop_ins = fs::read_dir(with_suffix(path, ".d"))
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let overrides = |path: &PathBuf| {
        let text = small_text(path, Wanted::Named).unwrap_or_default();
        path.extension().is_some_and(|end| end == "conf")
            && ["ExecStart=", "EnvironmentFile=", "ETCD_"].iter().any(|word| text.contains(word))
    };
    if let Some(drop_in) = drop_ins.filter(|_| kind == Kind::Unit).find(overrides) {
        return Err(refused(format!(
            "{} overrides the settings of this unit, and would override those of its copy: merge the two first",
            drop_in.display()
        )));
    }
    let read = |path: &Path| {
        path.metadata()?;
        small_text(path, Wanted::Named).map_err(|error| match error.cause() {
            Cause::Io(_) if path.is_dir() => io::ErrorKind::IsADirectory.into(),
            _ => io::Error::other(error.cause().to_string()),
        })
    };
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    Service::parse(kind, path, text, host.trim(), &read).map_err(|error| refused(error.to_string()))
}

/// Gives `node` its new directories, and the copies of its files. `members` are those of a cluster of several.
pub(super) fn move_service(
    node: &mut Node,
    (service, kind): (&Service, Kind),
    given: &Given,
    members: Option<&str>,
) -> Result<(), Error> {
    let of = |error: manifest::Error| refused(error.to_string());
    let absolute = |path: &PathBuf| -> Result<PathBuf, Error> {
        Ok(std::path::absolute(path).map_err(IoError::at("find", path))?.components().collect())
    };
    let given_data = given.data_dir.as_ref().map(absolute).transpose()?;
    let Some(old) = service.directory("--data-dir").map_err(of)?.or_else(|| given_data.clone())
    else {
        return Err(refused(
            "--data-dir is not set here: give the unit that sets it, or name the new data dir",
        ));
    };
    let new = given_data.unwrap_or_else(|| with_suffix(&old, BESIDE));
    let old_wal = service.directory("--wal-dir").map_err(of)?;
    node.wal_dir = match (old_wal, given.wal_dir.as_ref().map(absolute).transpose()?) {
        (None, Some(_)) => return Err(refused(NO_WAL_DIR)),
        (Some(wal), None) => Some(
            wal.strip_prefix(&old)
                .map_or_else(|_| with_suffix(&wal, BESIDE), |rest| new.join(rest)),
        ),
        (_, given) => given,
    };
    let mut flags = vec![("--data-dir", new.display().to_string())];
    flags.extend(node.wal_dir.iter().map(|wal| ("--wal-dir", wal.display().to_string())));
    if let Some(members) = members {
        flags.extend([
            ("--initial-cluster", members.to_owned()),
            ("--initial-cluster-state", "existing".to_owned()),
        ]);
    }
    (node.copies, node.changes) = service.changed(&flags, &new).map_err(of)?;
    let name = node.manifest.file_stem().and_then(|stem| stem.to_str());
    let name = name.filter(|name| kind == Kind::Unit && name.contains("etcd")).unwrap_or("etcd");
    node.installed = Some(match kind {
        // This place overrides the unit of a package.
        Kind::Unit => format!("/etc/systemd/system/{name}.service").into(),
        Kind::Env | Kind::Config => absolute(&node.manifest)?,
    });
    node.unit = Some(name.to_owned());
    (node.user, node.owner) = (service.user(), inherited(&old));
    node.leaves_mount = is_mount_point(&old) && !new.starts_with(&old);
    (node.old_data_dir, node.data_dir) = (old, new);
    Ok(())
}
