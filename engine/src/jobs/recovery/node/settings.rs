//! Derives a node from the flags of its etcd, and checks that its directories can be exchanged.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use super::{Certificates, Kubelet, Node, Voter, processes};
use crate::{
    base::{edited, os::proc, staging::is_mount_point},
    error::Error,
    jobs::recovery::restore_nodes::{launcher::Launcher, refused},
    kubernetes::manifest,
    recovery::restore::{InitialCluster, PeerUrl, dir_owner_if_run_as_root},
    recovery::start_command::DEFAULT_QUOTA,
};

/// The peer URL that etcd, and a restore, use if none is given.
pub(super) const DEFAULT_PEER_URL: &str = "http://localhost:2380";

impl Node {
    /// Builds a node from the etcd flags in `launcher`, which was read from `path`. The caller
    /// fills in the unit and the kubelet.
    pub(super) fn read(path: &Path, launcher: &Launcher) -> Result<Self, Error> {
        let to_error = |error: manifest::Error| refused(error.to_string()).at(path);
        let setting_or = |flag, default: &str| {
            launcher
                .setting(flag)
                .map(|value| value.unwrap_or_else(|| default.to_owned()))
                .map_err(to_error)
        };
        let directory = |flag| match launcher {
            Launcher::Pod(pod, _) => Ok(pod.directory(flag)?.map(|it| it.on(&it.host_path))),
            Launcher::Service(service, ..) => service.directory(flag),
        };
        let no_data_dir = || {
            refused("--data-dir is not set: add the flag, or specify the file that contains it")
                .at(path)
        };

        let data_dir = directory("--data-dir").map_err(to_error)?.ok_or_else(no_data_dir)?;
        let peer_urls =
            PeerUrl::parse_list(&setting_or("--initial-advertise-peer-urls", DEFAULT_PEER_URL)?)
                .map_err(|error| {
                    refused(format!("--initial-advertise-peer-urls: {error}")).at(path)
                })?;

        let listen_urls = setting_or("--listen-client-urls", "http://localhost:2379")?
            .replace("//0.0.0.0:", "//127.0.0.1:")
            .replace("//[::]:", "//[::1]:");
        let advertised = setting_or("--advertise-client-urls", "")?;
        let mut client_urls = Vec::new();
        for url in
            listen_urls.split(',').chain(advertised.split(',')).map(|url| url.trim().to_owned())
        {
            if !url.is_empty() && !client_urls.contains(&url) {
                client_urls.push(url);
            }
        }

        let quota_bytes = match setting_or("--quota-backend-bytes", "")?.parse::<i64>() {
            Ok(0) | Err(_) => DEFAULT_QUOTA,
            // A negative number turns the quota off.
            Ok(bytes) => u64::try_from(bytes).unwrap_or(u64::MAX),
        };
        let bound_urls = format!("{listen_urls},{}", setting_or("--listen-peer-urls", "")?);
        let addresses = bound_urls
            .split(',')
            .filter_map(|url| Some(url.split('/').nth(2)?.parse::<SocketAddr>().ok()?.ip()));

        let mut node = Self {
            kubernetes_prefix: None,
            addresses: addresses.filter(|it| !it.is_loopback() && !it.is_unspecified()).collect(),
            settings_files: vec![path.to_owned()],
            manifest: path.to_owned(),
            name: setting_or("--name", "default")?,
            peer_urls: peer_urls.iter().map(ToString::to_string).collect(),
            client_urls,
            wal_dir: directory("--wal-dir")
                .map_err(to_error)?
                .filter(|it| *it != data_dir.join("member/wal")),
            unit: None,
            program: None,
            kubelet: None,
            listed: Vec::new(),
            quota_bytes,
            certificates: Certificates::from_launcher(launcher),
            user: None,
            owner: dir_owner_if_run_as_root(&data_dir.join("member"))
                .or_else(|| dir_owner_if_run_as_root(&data_dir)),
            release: None,
            warnings: Vec::new(),
            files: None,
            data_dir,
        };

        node.listed = node
            .other_initial_members(&setting_or("--initial-cluster", "")?)
            .map_err(|error| error.at(path))?;
        match launcher {
            Launcher::Pod(pod, release) => {
                (node.owner, node.release) = (pod.owner().or(node.owner), release.clone().ok());
            }
            Launcher::Service(service, ..) => {
                (node.user, node.program) = (service.user(), service.program());
                node.settings_files = service.paths().map(Path::to_owned).collect();
                node.warnings.clone_from(&service.doubts);
            }
        }
        Ok(node)
    }

    /// Returns the members in `initial_cluster`, the value of `--initial-cluster`, other than this
    /// node.
    fn other_initial_members(&self, initial_cluster: &str) -> Result<Vec<Voter>, Error> {
        if initial_cluster.is_empty() {
            return Ok(Vec::new());
        }
        let cluster = InitialCluster::parse(initial_cluster)
            .map_err(crate::recovery::restore::Error::from)?;
        let voters = cluster.names().filter(|name| *name != self.name).map(|name| {
            let urls = cluster.peer_urls(name).unwrap_or_default().iter().map(ToString::to_string);
            Voter::new(None, name.to_owned(), urls.collect(), Vec::new())
        });
        Ok(self.others(voters.collect(), None))
    }

    /// Attaches `kubelet` to the node if it runs this etcd or an API server that uses it, and adds
    /// that API server's certificates. In any case, it determines the prefix of Kubernetes' keys.
    pub(super) fn add_kubelet(&mut self, kubelet: Kubelet) {
        let api_server = kubelet.api_server.as_ref();
        let normalise =
            |url: &str| url.trim_end_matches('/').replace("//localhost:", "//127.0.0.1:");
        let is_own =
            |url: &str| self.client_urls.iter().any(|own| normalise(own) == normalise(url));
        let api_server_pod = api_server.filter(|it| it.etcd_servers.iter().any(|url| is_own(url)));
        let prefix_of_service = || {
            let arguments = processes::services("kube-apiserver").pop()?.arguments;
            let prefix = processes::flag_value(&arguments, "--etcd-prefix").unwrap_or("registry");
            processes::flag_value(&arguments, "--etcd-servers")?
                .split(',')
                .any(is_own)
                .then(|| prefix.trim_matches('/').to_owned())
        };
        // The manifest of kubeadm's API server may have been moved away.
        let is_stacked = api_server.is_none()
            && kubelet.etcd.iter().any(|pod| pod.name == "etcd")
            && Path::new("/etc/kubernetes/pki/apiserver.crt").exists();
        let prefix = api_server_pod
            .map(|it| it.prefix.clone())
            .or_else(prefix_of_service)
            .or(is_stacked.then(|| "registry".to_owned()));
        self.kubernetes_prefix = prefix.map(|prefix| format!("/{prefix}"));

        if kubelet.etcd.is_none() && api_server_pod.is_none() {
            return;
        }
        if kubelet.reserves.is_none() {
            self.warnings.push(
                "the kubelet's settings were not found, so its free disk space requirement is not checked"
                    .to_owned(),
            );
        }

        let Certificates { clients, needed, .. } = &mut self.certificates;
        if let Some(api_server) = api_server {
            // With authentication on, this is the certificate that may change Kubernetes' keys.
            clients.splice(0..0, api_server.etcd_client.clone());
            needed
                .extend(api_server.etcd_client.iter().map(|(certificate, _)| certificate.clone()));
            needed.extend(api_server.certificate.clone());
        }
        self.kubelet = Some(kubelet);
    }

    /// Checks that a rename of `member` moves all of the data, and that the next boot shows the
    /// same directories.
    ///
    /// # Errors
    /// If a part of `member` is a mount point or a link, or a disk of etcd is not mounted.
    pub fn require_exchangeable(&self) -> Result<(), Error> {
        let parts = ["member", "member/snap", "member/snap/db", "member/wal"]
            .map(|it| self.data_dir.join(it));
        if let Some(immovable) = parts.iter().find(|part| part.is_symlink() || is_mount_point(part))
        {
            let why = "this path is a link or a mount point, so it cannot be moved with the `member` directory. To use a separate disk, put the whole data dir on that disk, or point etcd's --wal-dir at it";
            return Err(refused(why).at(immovable));
        }
        self.require_mounted()
    }

    /// Checks that the disks of the data are there.
    ///
    /// # Errors
    /// If `/etc/fstab` has a mount for the data dir or the WAL dir that is not mounted.
    pub fn require_mounted(&self) -> Result<(), Error> {
        let fstab = edited::read_text(Path::new("/etc/fstab")).unwrap_or_default();
        let holds_data =
            |point: &Path| self.data_dir.starts_with(point) || self.log_dir().starts_with(point);

        // Before Linux 5.8, only the mount table shows a bind mount within one disk.
        let mounts = proc::mounts();
        let is_mounted = |point: &Path| {
            is_mount_point(point) || mounts.iter().any(|mount| mount.mount_point == point)
        };
        match mount_points_at_boot(&fstab)
            .find(|point| point.parent().is_some() && holds_data(point) && !is_mounted(point))
        {
            Some(point) => Err(refused(
                "/etc/fstab lists a disk for this directory, but the disk is not mounted",
            )
            .at(&point)),
            None => Ok(()),
        }
    }
}

/// Lists the mount points in the text of `/etc/fstab` that the system mounts when it boots.
fn mount_points_at_boot(fstab: &str) -> impl Iterator<Item = PathBuf> {
    let lines = fstab
        .lines()
        .filter(|line| !line.trim_start().starts_with('#') && !line.contains("noauto"));
    lines.filter_map(|line| line.split_whitespace().nth(1)).map(proc::unescape_mount_point)
}

impl Certificates {
    /// Collects the TLS files that etcd's flags name. etcd's own certificates also serve as
    /// candidates for a client certificate.
    fn from_launcher(launcher: &Launcher) -> Self {
        let pair = |certificate, key| launcher.file(certificate).zip(launcher.file(key));
        let own = [pair("--cert-file", "--key-file"), pair("--peer-cert-file", "--peer-key-file")];
        let needed =
            ["--cert-file", "--trusted-ca-file", "--peer-cert-file", "--peer-trusted-ca-file"];
        Self {
            authority: launcher.file("--trusted-ca-file"),
            server: launcher.file("--cert-file"),
            peer: pair("--peer-client-cert-file", "--peer-client-key-file")
                .or_else(|| pair("--peer-cert-file", "--peer-key-file")),
            clients: own.into_iter().flatten().collect(),
            needed: needed.into_iter().filter_map(|flag| launcher.file(flag)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_in_fstab_may_contain_a_space() {
        let fstab = "# a /b\n/dev/a /etcd\\040data ext4 defaults\n/dev/b /spare ext4 noauto\n";
        assert_eq!(Vec::from_iter(mount_points_at_boot(fstab)), [Path::new("/etcd data")]);
    }
}
