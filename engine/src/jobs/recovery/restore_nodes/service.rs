//! Derives a node from the files of a systemd service.

use std::{
    cell::Cell,
    fs, io,
    path::{Path, PathBuf},
};

use super::{Given, NO_WAL_DIR, Node, Site, refused, systemd};
use crate::{
    base::os::SystemFault,
    base::staging::{IoError, is_mount_point},
    error::Error,
    jobs::reading::text::read_config_file,
    kubernetes::manifest::{self, EnvFile, Kind, Machine, Service},
    recovery::distribution::KubernetesDistribution,
    recovery::restore::dir_owner_if_run_as_root,
};

/// Reads the settings in `text`, the file at `path`, and in the files that it names. Also returns
/// the name of the unit, if the files show it.
pub(super) fn read(
    kind: Kind,
    path: &Path,
    text: String,
    site: &Site<'_>,
) -> Result<(Service, Option<String>), Error> {
    if KubernetesDistribution::from_etcd_config(&text).is_some() {
        return Err(refused(
            "k3s or rke2 regenerates this file at startup and can only restore from a snapshot: run `etcdsnap doctor` on the data dir for instructions",
        ));
    }
    let path = &std::path::absolute(path).map_err(IoError::at("find", path))?;
    if kind == Kind::Unit {
        let name = unit_name(path, site);
        return Ok((read_unit("etcd", path, text, name.as_deref(), site)?, name));
    }

    // An env file or a configuration file must agree with the unit that uses it.
    let mut service = parse("etcd", kind, path, text, None)?;
    let Some((unit, unit_service)) = unit_reading_file(path, site) else {
        let doubt =
            "the unit or script that starts etcd was not read; its settings may override this file";
        service.doubts.push(doubt.to_owned());
        return Ok((service, None));
    };
    let differs = |flag: &&str| {
        let own = service.setting(flag);
        // Without a data dir, the caller must name one.
        own != unit_service.setting(flag) && (own.is_some() || *flag != "--data-dir")
    };
    if let Some(flag) = ["--data-dir", "--wal-dir"].into_iter().find(differs) {
        return Err(refused(format!(
            "{} sets a different {flag} for etcd: specify that unit instead",
            unit.display()
        )));
    }
    Ok((service, unit_name(&unit, site)))
}

/// Returns the name of the unit in the file at `path`, if the file name can be trusted. A copy may
/// be named after its node instead.
fn unit_name(path: &Path, site: &Site<'_>) -> Option<String> {
    let file = systemd::link_target(path);
    let name = file.file_name()?.to_str()?.strip_suffix(".service")?;
    let has_original_name = name.contains("etcd") && site.has_one_file_name;
    let is_plain = !name.starts_with('-') && !name.ends_with('@');
    (is_plain && (has_original_name || systemd::root_of(path).is_some())).then(|| name.to_owned())
}

/// Finds the installed unit that starts etcd with the file at `path`, and returns it with its
/// settings. Returns `None` unless there is exactly one.
fn unit_reading_file(path: &Path, site: &Site<'_>) -> Option<(PathBuf, Service)> {
    let tree_root = path.ancestors().find(|above| above.ends_with("etc")).and_then(Path::parent);
    let units = systemd::units(tree_root.or(site.root())?).into_values();
    let mut found = units.filter_map(|unit| {
        let text = read_config_file(&unit).ok().filter(|text| text.contains("etcd"))?;
        let service =
            read_unit("etcd", &unit, text, unit_name(&unit, site).as_deref(), site).ok()?;
        let reads_it = service.paths().any(|read| is_same_file(read, path));
        reads_it.then_some((unit, service))
    });
    found.next().filter(|_| found.next().is_none())
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    one.canonicalize().ok() == other.canonicalize().ok()
}

/// Reads the unit of this machine that is named after `program` and starts it.
pub(crate) fn of_program(program: &str) -> Option<Service> {
    let path = systemd::units(Path::new("/"))
        .remove(Path::new(&format!("{program}.service")).as_os_str())?;
    read_unit(program, &path, read_config_file(&path).ok()?, Some(program), &Site::of_node()).ok()
}

/// Reads a unit of `program` with its drop-ins. Fails if systemd loads another file of that name
/// instead.
fn read_unit(
    program: &str,
    path: &Path,
    mut text: String,
    name: Option<&str>,
    site: &Site<'_>,
) -> Result<Service, Error> {
    let installed_root = systemd::root_of(path);
    let loaded = installed_root.and_then(|root| systemd::units(root).remove(path.file_name()?));
    if let Some(loaded) = loaded.filter(|loaded| !is_same_file(loaded, path)) {
        return Err(refused(format!(
            "systemd loads {} instead: specify that unit file",
            loaded.display()
        )));
    }

    let root = installed_root.or(site.root());
    let mut len_bytes = text.len();
    for drop_in in systemd::drop_ins(path, name, root)? {
        let drop_in_text = read_config_file(&drop_in)?;
        len_bytes += drop_in_text.len();
        Service::limit("the unit and its drop-ins", len_bytes)
            .map_err(|error| refused(error.to_string()))?;
        if Kind::of(&drop_in_text) == Some(Kind::Unit) {
            text += &format!("\n\n# From {drop_in:?}\n{drop_in_text}");
        }
    }

    let mut service = parse(program, Kind::Unit, path, text, name)?;
    if root.is_none() || name.is_none() {
        service.doubts.push(format!(
            "only the drop-ins in {}.d were read; the node's drop-ins were not checked",
            path.display()
        ));
    }
    Ok(service)
}

/// Parses the settings of `program` in `text`, and reads the files that they name.
fn parse(
    program: &str,
    kind: Kind,
    path: &Path,
    text: String,
    unit: Option<&str>,
) -> Result<Service, Error> {
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    // The parser keeps only the message of a failed read, so its cause is saved here.
    let fault = Cell::new(None);
    let read = |path: &Path| {
        read_matching_files(path)
            .inspect_err(|error| fault.set(SystemFault::of(error).or(fault.get())))
    };
    let machine =
        Machine { host: host.trim(), program, unit, root: systemd::root_of(path), read: &read };
    Service::parse(kind, path, text, &machine).map_err(|error| match &error {
        manifest::Error::Named { problem, .. } if !problem.is_empty() => {
            refused(error.to_string()).with_fault(fault.get())
        }
        _ => refused(error.to_string()),
    })
}

/// Reads the file at `path`, or else all files that match it as a pattern, in the order of their
/// names. Returns the first path and the joined texts.
fn read_matching_files(path: &Path) -> io::Result<(PathBuf, String)> {
    let paths = if path.try_exists()? {
        vec![path.to_owned()]
    } else {
        let options =
            glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
        let matches =
            glob::glob_with(&path.to_string_lossy(), options).map_err(io::Error::other)?;
        matches.collect::<Result<_, _>>().map_err(io::Error::other)?
    };

    let mut files = paths.iter().filter(|path| !path.is_dir()).peekable();
    let first = files.peek().copied().cloned().ok_or(io::ErrorKind::NotFound)?;
    let (mut texts, mut len_bytes) = (Vec::new(), 0);
    while let Some(file) = files.next() {
        let text =
            read_config_file(file).map_err(|error| io::Error::other(error.cause().to_string()))?;
        len_bytes += text.len();
        Service::limit("the files that match", len_bytes).map_err(io::Error::other)?;
        // systemd reads each file on its own, so a quote must not continue in the next one.
        if files.peek().is_some() && EnvFile::parse(&text).is_ok_and(|it| it.unclosed.is_some()) {
            return Err(io::Error::other(format!("close the open quote in {}", file.display())));
        }
        texts.push(text);
    }
    Ok((first, texts.join("\n\n")))
}

/// Gives `node` its new directories, and copies of its files that use them. `members` is the new
/// `--initial-cluster`, if the cluster has several members.
pub(super) fn move_service(
    node: &mut Node,
    (service, kind, unit): (&Service, Kind, Option<&str>),
    (given, site): (&Given, &Site<'_>),
    members: Option<&str>,
) -> Result<(), Error> {
    let to_error = |error: manifest::Error| refused(error.to_string());
    let absolute = |path: &PathBuf| -> Result<PathBuf, Error> {
        Ok(std::path::absolute(path).map_err(IoError::at("find", path))?.components().collect())
    };

    let given_data = given.data_dir.as_ref().map(absolute).transpose()?;
    let Some(old) =
        service.directory("--data-dir").map_err(to_error)?.or_else(|| given_data.clone())
    else {
        return Err(refused(
            "--data-dir is not set in this file: specify the systemd unit that sets the flag, or specify a path for the new data dir",
        ));
    };
    let new = given_data.unwrap_or_else(|| site.staging_path(&old));
    let old_wal = service.directory("--wal-dir").map_err(to_error)?;
    node.old_wal_dir.clone_from(&old_wal);
    node.needs_copy = service.directory("--data-dir").map_err(to_error)?.is_none();
    node.warnings.clone_from(&service.doubts);
    node.wal_dir = match (old_wal, given.wal_dir.as_ref().map(absolute).transpose()?) {
        (None, Some(_)) => return Err(refused(NO_WAL_DIR)),
        (Some(wal), None) => Some(
            wal.strip_prefix(&old).map_or_else(|_| site.staging_path(&wal), |rest| new.join(rest)),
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
    (node.copies, node.changes) = service.changed(&flags, &new).map_err(to_error)?;

    node.installed = Some(match (kind, unit) {
        // This place overrides the unit of a package.
        (Kind::Unit, Some(name)) => format!("/etc/systemd/system/{name}.service").into(),
        (Kind::Env | Kind::Config, _) if site.is_node => absolute(&node.manifest)?,
        // The file is a copy, whose place on its node is unknown.
        _ => Path::new("/path/to").join(node.manifest.file_name().unwrap_or_default()),
    });
    (node.user, node.owner) = (service.user(), dir_owner_if_run_as_root(&old));
    node.leaves_mount = is_mount_point(&old) && !new.starts_with(&old);
    (node.old_data_dir, node.data_dir) = (old, new);
    Ok(())
}
