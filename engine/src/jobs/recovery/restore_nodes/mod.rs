//! Restores data dirs for nodes that run etcd as a static pod, such as those of kubeadm, or as a
//! systemd service.
//!
//! The manifest of a service is its unit, its env file or the configuration file of etcd. Tools
//! write such files again, and other files override them, so the steps leave them alone and move
//! the new data to the old path.

pub(crate) mod launcher;
mod plan;
mod read;
pub(super) mod service;
mod steps;
pub(super) mod systemd;

use std::{
    borrow::Cow,
    ffi::OsString,
    io::Write as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

use serde::{Serialize, Serializer};

use read::MemberManifest;
use steps::{
    OutputRoots, restart_clients_step, rollback_steps, steps_after_start, steps_until_start,
};

pub use plan::{VerifiedPlan, plan};
pub use steps::Step;

use super::restore::{self, ReplacedMember, Restored};
use crate::{
    base::finding::Code,
    base::os::{self, MetadataExt as _},
    base::progress::{Progress, Silent},
    base::staging::{IoError, Owner, Stage, copy_selinux_label, is_mount_point, parent},
    base::time::Time,
    error::{Cause, Error},
    jobs::{
        reading::json,
        writing::{
            OutputKind, file_target, publish, report_remains, require_outside_input, sources,
        },
    },
    keyspace::schema::servers::Line,
    kubernetes::manifest::{Change, Copied},
    recovery::restore::{InitialCluster, Target},
    recovery::voters::Settings,
};

/// The directory from which kubeadm's kubelet reads its static pods.
pub(super) const KUBEADM_MANIFESTS: &str = "/etc/kubernetes/manifests";
const NO_WAL_DIR: &str =
    "there is no --wal-dir in the manifest, so etcd would not find a WAL outside the data dir";

/// Selects the nodes, and the data to restore.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Options of the restore. The manifests determine the members and their data dirs.
    pub restore: restore::Options,
    /// The manifests of one node, or of all nodes of the new cluster.
    pub manifests: Vec<PathBuf>,
    /// Settings that override the manifests.
    pub given: Given,
    /// Directory for the data dirs of all nodes, each as `ROOT/NAME`. `None` for a single node,
    /// whose data dir is created on that node.
    pub root: Option<PathBuf>,
    /// Directory for the WAL dirs of all nodes, if they are separate.
    pub wal_root: Option<PathBuf>,
}

/// Settings that override the manifests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Given {
    /// Name of the only member.
    pub name: Option<String>,
    /// Peer URLs of the only member, comma-separated.
    pub initial_advertise_peer_urls: Option<String>,
    /// All members, as `name=url,…`.
    pub initial_cluster: Option<String>,
    /// Token of the new cluster; `None` to derive one from the restored data.
    pub initial_cluster_token: Option<String>,
    /// The data dir of the only member.
    pub data_dir: Option<PathBuf>,
    /// The WAL dir of the only member.
    pub wal_dir: Option<PathBuf>,
}

/// The new cluster, and the nodes whose manifests were read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Nodes {
    /// All members, as `name=url,…`.
    pub initial_cluster: String,
    /// Token of the new cluster. A derived token is empty until the input has been read.
    pub initial_cluster_token: String,
    /// Names of members that a manifest lists, but that the new cluster does not have.
    pub left_out: Vec<String>,
    /// The nodes, in the order of their manifests.
    pub nodes: Vec<Node>,
    /// Steps for the user, in order. They follow the restore itself.
    pub next: Vec<Step>,
    /// Steps that bring the old data back.
    pub back: Vec<Step>,
}

impl Nodes {
    /// Takes over the token, which may depend on the data. If the revision was raised, the step
    /// that restarts the clients is dropped.
    fn update_from(&mut self, restored: &Restored) {
        self.initial_cluster_token.clone_from(&restored.token);
        if restored.bump_revision > 0 {
            let needless = restart_clients_step(&self.nodes);
            self.next.retain(|step| *step != needless);
        }
    }
}

/// A node and its new manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Node {
    /// Name of the member.
    pub name: String,
    /// Host in the first peer URL.
    pub host: String,
    /// Peer URLs of the member, comma-separated.
    pub initial_advertise_peer_urls: String,
    /// Path of the manifest that was read.
    #[serde(serialize_with = "json::path")]
    pub manifest: PathBuf,
    /// Path of the changed copy.
    #[serde(serialize_with = "json::path")]
    pub new_manifest: PathBuf,
    /// Current data dir on the node. The steps move the new data there.
    #[serde(serialize_with = "json::path")]
    pub old_data_dir: PathBuf,
    /// Current WAL dir on the node, if it is separate.
    #[serde(serialize_with = "optional_path")]
    pub old_wal_dir: Option<PathBuf>,
    /// Data dir on the node, according to the new manifest.
    #[serde(serialize_with = "json::path")]
    pub data_dir: PathBuf,
    /// WAL dir on the node, according to the new manifest, if it is separate.
    #[serde(serialize_with = "optional_path")]
    pub wal_dir: Option<PathBuf>,
    /// Differences between the manifests.
    pub changes: Vec<Change>,
    /// Settings of the manifest that [`Given`] overrides. The new manifest still contains them.
    pub overruled: Vec<Change>,
    /// Whether the old data dir is a mount point, and the new one is outside that filesystem.
    pub leaves_mount: bool,
    /// The quota that the manifest sets.
    #[serde(skip)]
    pub quota_bytes: Option<u64>,
    /// The user that a unit names, as `USER:GROUP` or `USER:`. The caller must look it up, and make
    /// it the owner.
    #[serde(skip)]
    pub user: Option<String>,
    /// The path on the node at which the new manifest of a service is installed.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "optional_path")]
    pub installed: Option<PathBuf>,
    /// Warnings about the settings, such as parts that could not be interpreted.
    pub warnings: Vec<String>,
    /// The addresses of this member and of the others that the manifest lists.
    #[serde(skip)]
    pub(crate) settings: Settings,
    /// The flags with which the `node` commands find this etcd, as words for a shell.
    #[serde(skip)]
    selector: String,
    /// Whether the user must name the unit for these flags.
    #[serde(skip)]
    is_unit_unknown: bool,
    /// Whether a step installs the new manifest, because the current settings name no data dir.
    #[serde(skip)]
    pub needs_copy: bool,
    /// The new manifest, and then the copies of the files that it names.
    #[serde(skip)]
    copies: Vec<Copied>,
    /// The user that etcd runs as, if the manifest or the old data dir shows it.
    #[serde(skip)]
    owner: Option<Owner>,
    /// The release of etcd, if the image of a static pod names it.
    #[serde(skip)]
    release: Option<Line>,
}

impl Node {
    /// Returns the paths of the new manifest, and of the copies of the files that it names.
    pub fn new_files(&self) -> impl Iterator<Item = PathBuf> {
        self.files().map(|(path, _)| path)
    }

    /// The copies, each with the path that it is written to.
    fn files(&self) -> impl Iterator<Item = (PathBuf, &Copied)> {
        let base = self.new_manifest.with_extension("");
        self.copies.iter().map(move |copy| (with_suffix(&base, &copy.suffix), copy))
    }

    fn replaced_member(&self) -> ReplacedMember {
        ReplacedMember {
            member_dir: self.old_data_dir.join("member"),
            wal_dir: self.old_wal_dir.clone(),
        }
    }

    /// The end of the new manifest's name.
    fn suffix(&self) -> &str {
        self.copies.first().map_or("", |copy| &copy.suffix)
    }
}

/// The circumstances of a restore: whether it runs on the node itself, what it reads, and when.
struct Site<'s> {
    /// Whether this machine is the node. Otherwise the manifests are copies.
    is_node: bool,
    /// Whether all manifests have the same file name.
    has_one_file_name: bool,
    /// The paths that the restore reads.
    sources: &'s [&'s Path],
    /// The time, which keeps the directories of this restore apart from those of an earlier one.
    stamp: String,
}

impl<'s> Site<'s> {
    fn new(options: &Options, sources: &'s [&'s Path]) -> Self {
        let first = options.manifests.first().and_then(|first| first.file_name());
        Self {
            is_node: options.manifests.len() == 1 && options.root.is_none(),
            has_one_file_name: options.manifests.iter().all(|path| path.file_name() == first),
            sources,
            stamp: timestamp(),
        }
    }

    /// Returns the site for reading this machine's own settings, outside a restore.
    fn of_node() -> Self {
        Self { is_node: true, has_one_file_name: true, sources: &[], stamp: timestamp() }
    }

    /// The root of the node's files, if they are here.
    fn root(&self) -> Option<&'static Path> {
        self.is_node.then_some(Path::new("/"))
    }

    /// Returns where the replacement of the directory `old` is written. That is beside `old`, or
    /// inside it if it has a disk of its own and is not part of an input.
    fn staging_path(&self, old: &Path) -> PathBuf {
        let inside = old.join("restored");
        let is_outside_inputs =
            !self.is_node || require_outside_input(self.sources, &inside).is_ok();
        let has_own_disk = old.is_symlink() || is_mount_point(old);
        if has_own_disk && is_outside_inputs { inside } else { with_suffix(old, "-restored") }
    }
}

/// The data dirs that were created, or would be in a dry run, and their nodes.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RestoredNodes {
    /// The data dirs.
    #[serde(flatten)]
    pub restored: Restored,
    /// The nodes.
    #[serde(flatten)]
    pub nodes: Nodes,
}

/// Derives the new cluster from the manifests, without reading or writing anything else. With a
/// single manifest, its node is the only member, unless [`Given::initial_cluster`] is set.
///
/// # Errors
/// If a manifest cannot be read, does not describe a member, or contradicts another one.
pub fn nodes(options: &Options) -> Result<Nodes, Error> {
    let nodes = derive_nodes(options, &Site::new(options, &[]))?;
    InitialCluster::parse(&nodes.initial_cluster)
        .and_then(|members| members.cluster(&nodes.initial_cluster_token))
        .map_err(crate::recovery::restore::Error::from)?;
    Ok(nodes)
}

/// Reads the manifests, and derives the nodes and the user's steps. It does not check that the
/// nodes form a valid cluster.
fn derive_nodes(options: &Options, site: &Site<'_>) -> Result<Nodes, Error> {
    let Options { given, manifests, .. } = options;
    let members = manifests.iter().map(|path| MemberManifest::new(path, given, site));
    let members = members.collect::<Result<Vec<_>, Error>>()?;
    for (index, member) in members.iter().enumerate() {
        if let Some(same) = members[..index].iter().find(|same| same.name == member.name) {
            let message =
                format!("has the same --name as {}: {:?}", same.path.display(), member.name);
            return Err(refused(message).at(&member.path));
        }
    }

    let cluster_entries = |member: &MemberManifest| {
        member.urls.iter().map(|url| format!("{}={url}", member.name)).collect::<Vec<_>>()
    };
    let derived = || members.iter().flat_map(cluster_entries).collect::<Vec<_>>().join(",");
    let initial_cluster = given.initial_cluster.clone().unwrap_or_else(derived);
    let cluster =
        InitialCluster::parse(&initial_cluster).map_err(crate::recovery::restore::Error::from)?;
    let mut left_out: Vec<String> =
        members.iter().flat_map(|member| &member.others).map(|other| other.name.clone()).collect();
    left_out.retain(|name| cluster.peer_urls(name).is_none());
    left_out.sort();
    left_out.dedup();

    let nodes = members
        .into_iter()
        .map(|member| member.into_node((given, site), &initial_cluster, &cluster));
    let mut nodes: Vec<Node> = nodes.collect::<Result<_, _>>()?;
    if let Some(root) = &options.root {
        let copy = |node: &Node| with_suffix(&root.join(&node.name), node.suffix());
        nodes.iter_mut().for_each(|node| node.new_manifest = copy(node));
    }

    let wal_root = wal_root(&nodes, options)?;
    let roots =
        options.root.as_deref().map(|root| OutputRoots { root, wal_root: wal_root.as_deref() });
    let is_alone = cluster.names().count() == 1;
    let mut next = steps_until_start(&nodes, roots.as_ref(), is_alone, site);
    next.extend(steps_after_start(
        &nodes,
        &left_out,
        is_alone,
        options.restore.plan.bump_revision > 0,
    ));
    Ok(Nodes {
        next,
        back: rollback_steps(&nodes, site),
        nodes,
        initial_cluster_token: given.initial_cluster_token.clone().unwrap_or_default(),
        initial_cluster,
        left_out,
    })
}

/// Creates the data dir of a single node next to its old one, or the data dirs of all nodes in
/// [`Options::root`]. Also writes a changed copy of each manifest, named after the data dir with
/// the extension `.yaml`, `.service` or `.env`.
///
/// # Errors
/// If [`nodes`] or [`restore::restore`] fails, or a copy cannot be written.
pub fn restore(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<RestoredNodes, Error> {
    let options = with_own_wal_dir(path, options);
    let sources = sources(path, &options.restore.reading);
    restore_with(&sources, &options, progress, |options| restore::restore(path, options, progress))
}

/// If `path` is the data dir of a node, reads it with the WAL dir from that node's manifest.
fn with_own_wal_dir(path: &Path, options: &Options) -> Options {
    let mut options = options.clone();
    if path.is_dir() && !options.restore.reading.no_wal && options.restore.reading.wal_dir.is_none()
    {
        options.restore.reading.wal_dir = wal_dir_from_manifests(path, &options.manifests);
    }
    options
}

/// Returns the separate WAL dir that one of the `manifests` sets for the data dir `path`, unless it
/// is known to have no segments.
pub(super) fn wal_dir_from_manifests(path: &Path, manifests: &[PathBuf]) -> Option<PathBuf> {
    let path = path.canonicalize().ok()?;
    let is_own = |node: &Node| {
        node.old_data_dir.canonicalize().is_ok_and(|dir| dir == path || dir.join("member") == path)
    };
    // A pipe can be read only once.
    manifests.iter().filter(|file| file.is_file()).find_map(|file| {
        let options = Options { manifests: vec![file.clone()], ..Options::default() };
        let nodes = derive_nodes(&options, &Site::new(&options, &[])).ok()?.nodes;
        let wal_dir = nodes.into_iter().find(is_own)?.old_wal_dir?;
        may_have_log(&wal_dir).then_some(wal_dir)
    })
}

/// Whether `wal_dir` may contain a segment. This holds for a directory that cannot be listed, so
/// that opening the member fails with the cause.
fn may_have_log(wal_dir: &Path) -> bool {
    let is_other = |file: std::fs::DirEntry| file.path().extension().is_none_or(|it| it != "wal");
    match wal_dir.read_dir() {
        Ok(mut files) => !files.all(|file| file.is_ok_and(is_other)),
        Err(error) => error.kind() != std::io::ErrorKind::NotFound,
    }
}

/// Like [`restore()`], but calls `restore` to write the data dirs. `sources` are the paths that it
/// reads.
pub(crate) fn restore_with(
    sources: &[&Path],
    options: &Options,
    progress: &dyn Progress,
    restore: impl FnOnce(&restore::Options) -> Result<Restored, Error>,
) -> Result<RestoredNodes, Error> {
    let mut nodes = derive_nodes(options, &Site::new(options, sources))?;
    let mut data_options = restore_options(&nodes, options, target(&nodes.nodes, options)?);
    let owner = nodes.nodes.first().and_then(|first| first.owner);
    if data_options.plan.owner.is_none() && nodes.nodes.iter().all(|node| node.owner == owner) {
        data_options.plan.owner = owner;
    }

    if let (None, [node]) = (&options.root, nodes.nodes.as_slice()) {
        data_options.replaced = Some(node.replaced_member());
        let mut inputs = sources.to_vec();
        inputs.extend(node.copies.iter().map(|copy| copy.of.as_path()));
        for (path, _) in node.files() {
            require_outside_input(&inputs, &path)?;
            // If the parent directory does not exist, the restore creates it.
            if parent(&path).exists() {
                file_target(&inputs, &path, OutputKind::Configuration, progress)?;
            }
        }
    } else {
        nodes.nodes.iter().for_each(|node| report_remains(&node.new_manifest, progress));
    }

    let mut restored = restore(&data_options)?;
    nodes.update_from(&restored);
    let copies = nodes.nodes.iter().flat_map(Node::files);
    restored.planned.files.extend(copies.map(|(path, copy)| (path, copy.text.len() as u64)));
    if nodes.nodes.iter().all(|node| node.old_wal_dir.is_some()) {
        // The user's steps move the old WAL dir away.
        restored.findings.retain(|finding| finding.code != Code::OldWalDir);
    }

    if !data_options.dry_run {
        let context = "the data is restored, but a manifest may be missing (remove the new data dirs before you restore again)";
        nodes
            .nodes
            .iter()
            .flat_map(Node::files)
            .try_for_each(|(path, copy)| write_copy(&path, copy))
            .map_err(|error| error.with_message_prefix(context))?;
        if let (None, [node]) = (&options.root, nodes.nodes.as_slice()) {
            copy_selinux_label(&node.old_data_dir, &node.data_dir)?;
            if let (Some(old), Some(new)) = (&node.old_wal_dir, &node.wal_dir) {
                copy_selinux_label(old, new)?;
            }
        }
    }
    Ok(RestoredNodes { restored, nodes })
}

/// Returns the options that restore the cluster of `nodes` to `target`.
fn restore_options(nodes: &Nodes, options: &Options, target: Target) -> restore::Options {
    let mut data_options = options.restore.clone();
    data_options.plan.initial_cluster.clone_from(&nodes.initial_cluster);
    data_options.plan.initial_cluster_token.clone_from(&nodes.initial_cluster_token);
    data_options.plan.target = target;
    data_options.plan.contents.server = nodes.nodes.iter().filter_map(|node| node.release).min();
    data_options
}

/// Returns where to create the data dirs.
fn target(nodes: &[Node], options: &Options) -> Result<Target, Error> {
    let Some(root) = &options.root else {
        let [node] = nodes else {
            return Err(refused(
                "restoring the data dirs of several nodes requires an output directory",
            ));
        };
        return Ok(Target::One {
            name: node.name.clone(),
            initial_advertise_peer_urls: node.initial_advertise_peer_urls.clone(),
            data_dir: node.data_dir.clone(),
            wal_dir: node.wal_dir.clone(),
        });
    };
    Ok(Target::All { root: root.clone(), wal_root: wal_root(nodes, options)? })
}

/// Returns the directory for the WAL dirs of all nodes; `None` if they are part of the data dirs,
/// or for a single node.
fn wal_root(nodes: &[Node], options: &Options) -> Result<Option<PathBuf>, Error> {
    let Some(root) = &options.root else { return Ok(None) };
    let separate = nodes.iter().filter(|node| node.wal_dir.is_some()).count();
    match (separate, &options.wal_root) {
        (0, None) => Ok(None),
        (0, Some(_)) => Err(refused(NO_WAL_DIR)),
        (count, _) if count < nodes.len() => {
            Err(refused("only some of the manifests set --wal-dir: restore each node separately"))
        }
        (_, given) => Ok(Some(given.clone().unwrap_or_else(|| with_suffix(root, "-wal")))),
    }
}

/// Writes a copy with the permissions of its original. The server reads its configuration itself,
/// so the copy gets the owner too, if this user may give it.
fn write_copy(path: &Path, copy: &Copied) -> Result<(), Error> {
    let original = copy.of.metadata().map_err(IoError::at("open", &copy.of))?;
    let stage = Stage::file(path)?;
    let mut file = stage.handle();
    let is_root = os::own_ids().0 == 0;
    let owner = is_root.then(|| Owner { uid: original.uid(), gid: original.gid() });
    let written = file
        .write_all(copy.text.as_bytes())
        .and_then(|()| owner.map_or(Ok(()), |owner| owner.take(file)));
    written
        .and_then(|()| os::set_mode(file, original.mode() & 0o777))
        .map_err(IoError::at("write", path))?;
    publish(stage, OutputKind::Configuration, &Silent)
}

/// Formats the present time for the name of a directory.
pub(super) fn timestamp() -> String {
    Time::from(SystemTime::now()).whole().to_string().replace(['-', ':'], "")
}

/// Returns an unused path for data that is set aside, with `label` and `stamp` in its name. It is
/// inside `data_dir`, which may be a disk of its own.
pub(super) fn aside_path(data_dir: &Path, label: &str, stamp: &str) -> PathBuf {
    let first = data_dir.join(format!("etcdsnap-{label}-{stamp}"));
    let numbered = (2..u16::MAX).map(|number| with_suffix(&first, &format!("-{number}")));
    let unused = [first.clone()].into_iter().chain(numbered).find(|path| !path.exists());
    unused.unwrap_or(first)
}

/// Appends `suffix` to the last component of `path`.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path: OsString = path.into();
    path.push(suffix);
    path.into()
}

/// Creates the error for settings or options that cannot be used.
pub(super) fn refused(message: impl Into<Cow<'static, str>>) -> Error {
    Error::new(Cause::Option(message.into()))
}

fn optional_path<S: Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
    match path {
        Some(path) => json::path(path, serializer),
        None => serializer.serialize_none(),
    }
}
