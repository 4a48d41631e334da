//! Lists the running processes of a program, and the dbs that etcd has open.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::Node;
use crate::base::{
    os::{MetadataExt as _, proc::Process},
    staging::parent,
    url::HostPort,
};

/// A running program.
pub(super) struct ServiceProcess {
    pub arguments: Vec<String>,
    /// The service that it belongs to, with `.service`.
    pub unit: Option<String>,
}

/// Lists the processes of `program` that systemd has started as system services. Other processes do
/// not count, because any user or Pod may run a program of that name.
pub(super) fn services(program: &str) -> Vec<ServiceProcess> {
    let read = |process: Process| {
        let groups = process.cgroups();
        let system_groups = groups.iter().filter(|group| !group.contains("/user.slice/"));
        let unit = system_groups
            .filter_map(|group| group.rsplit('/').next())
            .find(|name| name.ends_with(".service"))?;
        Some(ServiceProcess { arguments: process.arguments()?, unit: Some(unit.to_owned()) })
    };
    Process::named(program).into_iter().filter_map(read).collect()
}

/// Whether a service of this machine runs `program`.
pub fn is_running(program: &str) -> bool {
    !services(program).is_empty()
}

/// A db that a process named etcd has open.
pub(super) struct OpenDb {
    /// Its path as that process sees it.
    pub path: PathBuf,
    pub is_deleted: bool,
    /// The link in `/proc` through which it can be read.
    link: PathBuf,
    /// The control groups of the process.
    groups: Vec<String>,
    /// The arguments of the process.
    arguments: Vec<String>,
}

impl OpenDb {
    pub fn is_of_unit(&self, unit: &str) -> bool {
        self.groups.iter().any(|group| group.ends_with(&format!("/{unit}.service")))
    }
}

/// Lists the dbs that the processes named etcd have open, including deleted ones.
pub(super) fn open_dbs() -> Vec<OpenDb> {
    let mut dbs = Vec::new();
    for process in Process::named("etcd") {
        for link in process.descriptors() {
            let Ok(target) = fs::read_link(&link) else { continue };
            let is_deleted = target.ends_with("snap/db (deleted)");
            if is_deleted || target.ends_with("snap/db") {
                let groups = process.cgroups();
                let arguments = process.arguments().unwrap_or_default();
                let path = target.with_file_name("db");
                dbs.push(OpenDb { path, is_deleted, link, groups, arguments });
            }
        }
    }
    dbs
}

/// A db that this node's etcd has open, and that is not the one in its data dir.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DetachedDb {
    /// The link in `/proc` through which it can be opened.
    pub link: PathBuf,
    /// Whether the kernel frees it when etcd exits. Otherwise it was moved, or a mount hides it.
    pub is_deleted: bool,
}

/// The device and the inode of a file.
fn file_id(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|file| (file.dev(), file.ino()))
}

/// The [`file_id`] of each entry of `directory`. Links are followed.
fn file_ids_in(directory: &Path) -> impl Iterator<Item = (u64, u64)> {
    fs::read_dir(directory).into_iter().flatten().flatten().filter_map(|it| file_id(&it.path()))
}

impl Node {
    /// Looks for the process of this node's etcd, and returns its db unless that is in the data
    /// dir.
    pub fn detached_db(&self) -> Option<DetachedDb> {
        let own_path = self.member_dir().join("snap/db");
        let device = self.data_dir.ancestors().find_map(file_id)?.0;
        let wal_files = Vec::from_iter(file_ids_in(&self.log_dir()));

        let is_certainly_own = |db: &&OpenDb| {
            self.unit.as_ref().is_some_and(|unit| db.is_of_unit(unit))
                || file_ids_in(parent(&db.link)).any(|open| wal_files.contains(&open))
        };
        // A process in a container is outside the unit, and its paths are those in the container.
        let may_be_own = |db: &&OpenDb| {
            let was_on_own_disk = db.is_deleted
                && db.path.ends_with("member/snap/db")
                && file_id(&db.link).is_some_and(|(db_device, _)| db_device == device);
            (db.path == own_path || was_on_own_disk)
                && !db.groups.iter().any(|group| group.contains("/user.slice/"))
                && !names_other_member(&db.arguments, &self.name, &self.peer_urls)
        };

        let dbs = open_dbs();
        let mut own_dbs = Vec::from_iter(dbs.iter().filter(is_certainly_own));
        if own_dbs.is_empty() {
            own_dbs.extend(dbs.iter().filter(may_be_own));
        }
        own_dbs.retain(|db| file_id(&db.link) != file_id(&own_path));
        let (first, others) = own_dbs.split_first()?;
        let is_unambiguous = others.iter().all(|db| file_id(&db.link) == file_id(&first.link));
        is_unambiguous
            .then(|| DetachedDb { link: first.link.clone(), is_deleted: first.is_deleted })
    }
}

/// Whether the `arguments` of a running etcd show that it is not the member with this `name` and
/// these `peer_urls`. A second etcd on a node, such as the one for events, often has the same name,
/// but another port. The hosts are not compared, because a manifest may give them as variables.
fn names_other_member(arguments: &[String], name: &str, peer_urls: &[String]) -> bool {
    let has_own_port = |url: &str| {
        let port = HostPort::split(url).map(|address| address.port);
        peer_urls.iter().any(|own| HostPort::split(own).map(|address| address.port) == port)
    };
    let advertised = flag_value(arguments, "--initial-advertise-peer-urls");
    flag_value(arguments, "--name").is_some_and(|running| running != name)
        || advertised.is_some_and(|urls| !urls.split(',').any(has_own_port))
}

/// The last value of `flag` among `arguments`.
pub(super) fn flag_value<'a>(arguments: &'a [String], flag: &str) -> Option<&'a str> {
    arguments.iter().enumerate().rev().find_map(|(index, word)| match word.strip_prefix(flag)? {
        "" => arguments.get(index + 1).map(String::as_str),
        rest => rest.strip_prefix('='),
    })
}

#[cfg(test)]
mod tests {
    use super::names_other_member;

    #[test]
    fn another_name_or_peer_port_shows_another_etcd() {
        for (line, is_other) in [
            ("--name=cp1 --initial-advertise-peer-urls=https://127.0.0.2:2380", false),
            ("--config-file /etc/etcd.yaml", false),
            ("--name=cp1 --initial-advertise-peer-urls=https://127.0.0.1:2382", true),
            ("--name events --initial-advertise-peer-urls=https://127.0.0.1:2380", true),
        ] {
            let arguments = Vec::from_iter(line.split(' ').map(str::to_owned));
            let peer_urls = ["https://127.0.0.1:2380".to_owned()];
            assert_eq!(names_other_member(&arguments, "cp1", &peer_urls), is_other, "{line}");
        }
    }
}
