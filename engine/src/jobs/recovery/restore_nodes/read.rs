//! Derives a node from its manifest.

use std::path::{Path, PathBuf};

use super::{
    Given, KUBEADM_MANIFESTS, NO_WAL_DIR, Node, Site, launcher::Launcher, refused, service,
    with_suffix,
};
use crate::{
    base::shell,
    base::staging::{IoError, is_mount_point},
    error::Error,
    kubernetes::manifest::{self, Change, Copied, Directory, Edited, Manifest},
    recovery::restore::{InitialCluster, PeerUrl},
    recovery::voters::{Address, Settings},
};

/// The flags with which the `node` commands find this etcd on its node, as words for a shell.
/// `path` is the file that was read.
fn selector(launcher: &Launcher, path: &Path, site: &Site<'_>) -> String {
    let local_path = std::path::absolute(path).ok().filter(|path| site.is_node && path.is_file());
    let manifest_flag = |path: PathBuf| format!("--manifest {}", shell::quote(path));
    // A shell refuses these words until the user has set the variable.
    let unknown_unit = "--unit \"${UNIT:?}\"";
    match (launcher, launcher.unit(), local_path) {
        (_, Some(unit), _) => format!("--unit {}", shell::quote(unit)),
        (Launcher::Pod(..), _, Some(local_path)) => manifest_flag(local_path),
        (Launcher::Pod(pod, _), ..) => {
            // kubeadm names the file after its pod.
            let name = pod.name().filter(|name| !name.contains('/')).unwrap_or("etcd");
            manifest_flag(format!("{KUBEADM_MANIFESTS}/{name}.yaml").into())
        }
        (Launcher::Service(..), _, Some(local_path)) => {
            format!("{} {unknown_unit}", manifest_flag(local_path))
        }
        (Launcher::Service(..), ..) => unknown_unit.to_owned(),
    }
}

/// A manifest and the member that it describes.
pub(super) struct MemberManifest {
    pub(super) path: PathBuf,
    manifest: Launcher,
    pub(super) name: String,
    pub(super) urls: Vec<PeerUrl>,
    overruled: Vec<Change>,
    /// The members in `--initial-cluster`.
    pub(super) others: Vec<Address>,
}

impl MemberManifest {
    /// Reads the manifest at `path`. The name and the peer URLs in `given` override its own, and
    /// each such difference is recorded.
    pub(super) fn new(path: &Path, given: &Given, site: &Site<'_>) -> Result<Self, Error> {
        let to_error = |error: manifest::Error| refused(error.to_string()).at(path);
        let manifest = Launcher::read_at(path, site)?;
        let mut overruled = Vec::new();
        let mut choose = |flag, given: &Option<String>, default: &str| -> Result<String, Error> {
            let Some(given) = given else {
                return Ok(manifest
                    .setting(flag)
                    .map_err(to_error)?
                    .unwrap_or_else(|| default.to_owned()));
            };
            // The manifest's value may be unreadable, because the caller's value replaces it.
            let before = manifest.setting(flag).ok().flatten();
            if before.as_ref().is_some_and(|before| before != given) {
                overruled.push(Change { what: flag.to_owned(), before, after: given.clone() });
            }
            Ok(given.clone())
        };

        let name = choose("--name", &given.name, "default")?;
        let flag = "--initial-advertise-peer-urls";
        let urls = choose(flag, &given.initial_advertise_peer_urls, "http://localhost:2380")?;
        let urls = PeerUrl::parse_list(&urls)
            .map_err(|error| refused(format!("{flag}: {error}")).at(path))?;

        let others = manifest.setting("--initial-cluster").ok().flatten();
        let others = others.and_then(|text| InitialCluster::parse(&text).ok());
        let others = others.iter().flat_map(|cluster| {
            cluster.names().map(|name| address(name, cluster.peer_urls(name).unwrap_or_default()))
        });
        let others = others.collect();
        Ok(Self { path: path.to_path_buf(), manifest, name, urls, overruled, others })
    }

    /// Builds the member's node in the new `cluster`, with its new directories and the changed copy
    /// of its manifest. `initial_cluster` is the text of `cluster`.
    pub(super) fn into_node(
        self,
        (given, site): (&Given, &Site<'_>),
        initial_cluster: &str,
        cluster: &InitialCluster,
    ) -> Result<Node, Error> {
        let Self { path, manifest, name, urls, overruled, mut others } = self;
        let manifest_name = manifest.setting("--name").ok().flatten();
        others.retain(|other| other.name != name && Some(&other.name) != manifest_name.as_ref());
        let is_from_joining = matches!(manifest, Launcher::Pod(..));
        let host =
            urls.first().and_then(PeerUrl::tcp_address).map_or(name.as_str(), |(_, host, _)| host);
        // ssh and rsync would interpret it as an option.
        let host = if host.starts_with('-') { "HOST" } else { host }.to_owned();
        let quota = manifest.setting("--quota-backend-bytes").ok().flatten();

        let mut node = Node {
            settings: Settings { own: address(&name, &urls), others, is_from_joining },
            selector: selector(&manifest, &path, site),
            is_unit_unknown: !is_from_joining && manifest.unit().is_none(),
            host,
            name,
            initial_advertise_peer_urls: urls
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(","),
            manifest: path,
            new_manifest: PathBuf::new(),
            old_data_dir: PathBuf::new(),
            data_dir: PathBuf::new(),
            wal_dir: None,
            changes: Vec::new(),
            overruled,
            leaves_mount: false,
            quota_bytes: quota.and_then(|quota| quota.parse().ok()).filter(|quota| *quota > 0),
            user: None,
            installed: None,
            old_wal_dir: None,
            warnings: Vec::new(),
            needs_copy: false,
            copies: Vec::new(),
            owner: None,
            release: None,
        };
        match &manifest {
            Launcher::Service(..) => {}
            Launcher::Pod(_, Ok(release)) => node.release = Some(release.line),
            Launcher::Pod(_, Err(why)) => node.warnings.push(format!(
                "cannot tell whether this node's etcd can start with the restored data: {why}. Compare the output of `etcd --version` with the release that wrote the data"
            )),
        }

        // With `--initial-cluster-state=existing`, a node without its data dir joins the others
        // instead of starting an empty cluster.
        let members = (cluster.names().count() > 1).then_some(initial_cluster);
        let moved = match &manifest {
            Launcher::Pod(manifest, _) => move_pod(&mut node, manifest, (given, site), members),
            Launcher::Service(service, kind, unit) => service::move_service(
                &mut node,
                (service, *kind, unit.as_deref()),
                (given, site),
                members,
            ),
        };
        moved.map_err(|error| error.at(&node.manifest))?;
        node.new_manifest = with_suffix(&node.data_dir, node.suffix());

        if site.is_node
            && node.old_data_dir != node.data_dir
            && !node.old_data_dir.join("member").exists()
        {
            node.warnings.push(format!(
                "{} contains no member directory. Unless the node lost its data, etcd uses a different directory than the one in these settings",
                node.old_data_dir.display()
            ));
        }
        Ok(node)
    }
}

fn address(name: &str, urls: &[PeerUrl]) -> Address {
    Address { name: name.to_owned(), urls: urls.iter().map(ToString::to_string).collect() }
}

/// Gives `node` its new directories, and a copy of its manifest that uses them. `members` is the
/// new `--initial-cluster`, if the cluster has several members.
fn move_pod(
    node: &mut Node,
    manifest: &Manifest,
    (given, site): (&Given, &Site<'_>),
    members: Option<&str>,
) -> Result<(), Error> {
    let to_error = |error: manifest::Error| refused(error.to_string());
    let mut copy = manifest.copy();
    let data = manifest.directory("--data-dir").map_err(to_error)?;
    let data = data.ok_or(manifest::Error::NoDirectory { flag: "--data-dir" }).map_err(to_error)?;
    let host_path = new_host_path(&data, given.data_dir.as_deref(), site)?;
    manifest.move_volume(&mut copy, &data, &host_path).map_err(to_error)?;

    let wal = manifest.directory("--wal-dir").map_err(to_error)?;
    node.old_wal_dir = wal.as_ref().map(|wal| wal.on(&wal.host_path));
    node.wal_dir = match (wal, given.wal_dir.as_deref()) {
        (None, None) => None,
        (None, Some(_)) => return Err(refused(NO_WAL_DIR)),
        (Some(wal), None) if wal.host_path == data.host_path => Some(wal.on(&host_path)),
        (Some(wal), given) => {
            let host_path = new_host_path(&wal, given, site)?;
            manifest.move_volume(&mut copy, &wal, &host_path).map_err(to_error)?;
            Some(wal.on(&host_path))
        }
    };

    if let Some(members) = members {
        let (flag, state) = ("--initial-cluster", "--initial-cluster-state");
        manifest.set_flag(&mut copy, flag, members, "--name").map_err(to_error)?;
        manifest.set_flag(&mut copy, state, "existing", flag).map_err(to_error)?;
    }

    let Edited { text, changes, .. } = copy;
    node.copies = vec![Copied { of: node.manifest.clone(), suffix: ".yaml".to_owned(), text }];
    (node.old_data_dir, node.data_dir) = (data.on(&data.host_path), data.on(&host_path));
    node.leaves_mount = is_mount_point(&data.host_path) && !host_path.starts_with(&data.host_path);
    (node.changes, node.owner) = (changes, manifest.owner());
    Ok(())
}

/// Returns the new host path of the volume that contains `directory`: next to the old one, or such
/// that `directory` is at `given`.
fn new_host_path(
    directory: &Directory,
    given: Option<&Path>,
    site: &Site<'_>,
) -> Result<PathBuf, Error> {
    let Some(given) = given else { return Ok(site.staging_path(&directory.host_path)) };
    let given = std::path::absolute(given).map_err(IoError::at("find", given))?;
    let given: PathBuf = given.components().collect();
    let depth = directory.below.components().count();
    let host_path = given.ancestors().nth(depth).filter(|_| given.ends_with(&directory.below));
    host_path.map(Path::to_path_buf).ok_or_else(|| {
        let below = directory.below.display();
        refused(format!("the path {} must end in {below}, because the manifest uses that subdirectory of the volume", given.display()))
    })
}
