//! Derives a node from its manifest.

use std::path::{Path, PathBuf};

use super::{BESIDE, Given, NO_WAL_DIR, Node, refused, service, with_suffix};
use crate::{
    base::edited::{self, Wanted},
    base::staging::{IoError, is_mount_point},
    error::Error,
    jobs::reading::text::small_text,
    kubernetes::manifest::{self, Change, Copied, Directory, Edited, Kind, Manifest, Service},
    recovery::restore::{InitialCluster, PeerUrl},
};

/// How a node starts etcd.
enum Starter {
    Pod(Box<Manifest>),
    Service(Box<Service>, Kind),
}

impl Starter {
    fn setting(&self, flag: &'static str) -> Result<Option<String>, manifest::Error> {
        match self {
            Self::Pod(manifest) => Ok(manifest.setting(flag)?.map(str::to_owned)),
            Self::Service(service, _) => Ok(service.setting(flag)),
        }
    }
}

/// A manifest and the member that it describes.
pub(super) struct Read {
    pub(super) path: PathBuf,
    manifest: Starter,
    pub(super) name: String,
    pub(super) urls: Vec<PeerUrl>,
    overruled: Vec<Change>,
    /// Names of the members in `--initial-cluster`.
    pub(super) others: Vec<String>,
}

impl Read {
    pub(super) fn new(path: &Path, given: &Given) -> Result<Self, Error> {
        let of = |error: manifest::Error| refused(error.to_string()).at(path);
        let text = small_text(path, Wanted::Manifest)?;
        let manifest = match Kind::of(&text) {
            Some(kind) => Starter::Service(
                Box::new(service::read(kind, path, text).map_err(|error| error.at(path))?),
                kind,
            ),
            None => {
                let what = edited::describe(text.as_bytes());
                let pod = Manifest::parse(text).map_err(|error| match (error, what) {
                    (error @ manifest::Error::NoEtcd, Some(what)) => {
                        refused(format!("{error}: this is {what}; give the manifest of etcd"))
                            .at(path)
                    }
                    (error, _) => of(error),
                });
                Starter::Pod(Box::new(pod?))
            }
        };
        let mut overruled = Vec::new();
        let mut choose = |flag, given: &Option<String>, default: &str| -> Result<String, Error> {
            let Some(given) = given else {
                return Ok(manifest
                    .setting(flag)
                    .map_err(of)?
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
        let others = others.iter().flat_map(InitialCluster::names).map(str::to_owned).collect();
        Ok(Self { path: path.to_path_buf(), manifest, name, urls, overruled, others })
    }

    pub(super) fn node(
        self,
        given: &Given,
        initial_cluster: &str,
        cluster: &InitialCluster,
    ) -> Result<Node, Error> {
        let Self { path, manifest, name, urls, overruled, .. } = self;
        let host =
            urls.first().and_then(PeerUrl::over_ip).map_or(name.as_str(), |(_, host, _)| host);
        // ssh and rsync would interpret it as an option.
        let host = if host.starts_with('-') { "HOST" } else { host }.to_owned();
        let quota = manifest.setting("--quota-backend-bytes").ok().flatten();
        let mut node = Node {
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
            unit: None,
            copies: Vec::new(),
            owner: None,
        };
        // With `existing`, a node without its data dir joins the others instead of starting an empty cluster.
        let members = (cluster.names().count() > 1).then_some(initial_cluster);
        let moved = match &manifest {
            Starter::Pod(manifest) => move_pod(&mut node, manifest, given, members),
            Starter::Service(service, kind) => {
                service::move_service(&mut node, (service, *kind), given, members)
            }
        };
        moved.map_err(|error| error.at(&node.manifest))?;
        node.new_manifest = with_suffix(&node.data_dir, node.suffix());
        Ok(node)
    }
}

/// Gives `node` its new directories, and the copy of its manifest. `members` are those of a cluster of several.
fn move_pod(
    node: &mut Node,
    manifest: &Manifest,
    given: &Given,
    members: Option<&str>,
) -> Result<(), Error> {
    let of = |error: manifest::Error| refused(error.to_string());
    let mut copy = manifest.copy();
    let data = manifest.directory("--data-dir").map_err(of)?;
    let data = data.ok_or(manifest::Error::NoDirectory { flag: "--data-dir" }).map_err(of)?;
    let host_path = moved(&data, given.data_dir.as_deref())?;
    manifest.move_volume(&mut copy, &data, &host_path).map_err(of)?;
    node.wal_dir = match (manifest.directory("--wal-dir").map_err(of)?, given.wal_dir.as_deref()) {
        (None, None) => None,
        (None, Some(_)) => return Err(refused(NO_WAL_DIR)),
        (Some(wal), None) if wal.host_path == data.host_path => Some(wal.on(&host_path)),
        (Some(wal), given) => {
            let host_path = moved(&wal, given)?;
            manifest.move_volume(&mut copy, &wal, &host_path).map_err(of)?;
            Some(wal.on(&host_path))
        }
    };
    if let Some(members) = members {
        let (flag, state) = ("--initial-cluster", "--initial-cluster-state");
        manifest.set_flag(&mut copy, flag, members, "--name").map_err(of)?;
        manifest.set_flag(&mut copy, state, "existing", flag).map_err(of)?;
    }
    let Edited { text, changes, .. } = copy;
    node.copies = vec![Copied { of: node.manifest.clone(), suffix: ".yaml".to_owned(), text }];
    (node.old_data_dir, node.data_dir) = (data.on(&data.host_path), data.on(&host_path));
    node.leaves_mount = is_mount_point(&data.host_path) && !host_path.starts_with(&data.host_path);
    (node.changes, node.owner) = (changes, manifest.owner());
    Ok(())
}

/// Returns the new host path of the volume that contains `directory`: next to the old one, or such that `directory` is
/// at `given`.
fn moved(directory: &Directory, given: Option<&Path>) -> Result<PathBuf, Error> {
    let Some(given) = given else { return Ok(with_suffix(&directory.host_path, BESIDE)) };
    let given = std::path::absolute(given).map_err(IoError::at("find", given))?;
    let given: PathBuf = given.components().collect();
    let steps = directory.below.components().count();
    let host_path = given.ancestors().nth(steps).filter(|_| given.ends_with(&directory.below));
    host_path.map(Path::to_path_buf).ok_or_else(|| {
        let below = directory.below.display();
        refused(format!("{} must end in {below}, as in the manifest", given.display()))
    })
}
