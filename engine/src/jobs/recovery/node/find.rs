//! Finds the one etcd of this machine.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{Kubelet, Managed, Node, kubelet::CLIENTS, managed, processes};
use crate::{
    base::{
        finding::comma_list_up_to,
        staging::{IoError, parent},
    },
    error::{Error, Hint},
    jobs::{
        reading::text::read_config_file,
        recovery::restore_nodes::{launcher::Launcher, refused, systemd},
    },
    kubernetes::manifest::Kind,
};

/// Reads the settings of this machine's etcd. `manifest` or `unit` chooses among several. Both
/// together name the env file or the configuration of a unit that starts etcd through another
/// program.
///
/// # Errors
/// If there is not exactly one etcd, if a distribution manages it, or if its settings cannot be
/// followed.
pub fn find(manifest: Option<&Path>, unit: Option<&str>) -> Result<Node, Error> {
    let mut kubelet = Kubelet::read()?;
    let path = match (manifest, unit) {
        (Some(path), _) => resolve_manifest(path, &kubelet)?,
        (None, Some(unit)) => unit_file(unit)?,
        (None, None) => find_only_etcd(&kubelet)?,
    };

    let text = read_config_file(&path)?;
    if let Some(refusal) = managed::refusal_for_settings(&text) {
        return Err(refusal.at(&path));
    }

    let launcher = Launcher::read(&path)?;
    let mut node = match &launcher {
        Launcher::Pod(..) if unit.is_some() => {
            return Err(refused(
                "a systemd unit cannot be specified for a pod that is run by the kubelet",
            )
            .at(&path));
        }
        Launcher::Pod(pod, _) => {
            let node = Node::read(&path, &launcher)?;
            read_pod_node(node, pod.name().unwrap_or_default(), &mut kubelet)?
        }
        Launcher::Service(_, kind, _) => read_unit_node(&path, &launcher, *kind, unit)?,
    };
    node.add_kubelet(kubelet);
    Ok(node)
}

/// Makes `path` absolute. If it is gone, this falls back to the file of that name in the kubelet's
/// directory: a start moves a manifest that somebody took away back there, and the same command
/// must still find it.
fn resolve_manifest(path: &Path, kubelet: &Kubelet) -> Result<PathBuf, Error> {
    let moved_back = kubelet.manifests.join(path.file_name().unwrap_or_default());
    let path = if !path.exists() && moved_back.is_file() { &moved_back } else { path };
    Ok(std::path::absolute(path).map_err(IoError::at("find", path))?)
}

/// Returns the file from which systemd loads the service `name`.
fn unit_file(name: &str) -> Result<PathBuf, Error> {
    let file = format!("{}.service", name.trim_end_matches(".service"));
    let found = systemd::units(Path::new("/")).remove(Path::new(&file).as_os_str());
    found.ok_or_else(|| refused(format!("systemd unit {file:?} was not found on this node")))
}

/// A unit that starts etcd.
struct EtcdUnit {
    file: PathBuf,
    is_running: bool,
}

impl EtcdUnit {
    /// Lists the units of this machine that appear to start etcd, except for masked ones.
    fn all() -> Vec<Self> {
        let starts_etcd = |line: &str| {
            let command = line.split_once('=').filter(|(key, _)| key.trim() == "ExecStart");
            let program = command.and_then(|(_, command)| command.split_whitespace().next());
            program
                .is_some_and(|it| it.trim_matches(['"', '\\']).rsplit('/').next() == Some("etcd"))
        };
        let running = Vec::from_iter(
            processes::services("etcd").into_iter().filter_map(|process| process.unit),
        );

        let units = systemd::units(Path::new("/")).into_iter().filter_map(|(name, file)| {
            let is_masked = systemd::link_target(&Path::new("/etc/systemd/system").join(&name))
                .ends_with("dev/null");
            let text = read_config_file(&file).unwrap_or_default();
            let names_etcd = text.contains("etcd");
            let is_running = names_etcd && running.iter().any(|unit| name == **unit);
            let is_etcd = is_running
                || name == "etcd.service"
                || text.lines().any(starts_etcd)
                || (names_etcd && Launcher::read(&file).is_ok());
            (is_etcd && !is_masked).then_some(Self { file, is_running })
        });
        units.collect()
    }

    /// Whether the unit only exists because somebody has installed the etcd package. Debian enables
    /// that unit, which then finds its port taken.
    fn is_idle(&self) -> bool {
        // Settings that cannot be read may name a dir with data.
        let Ok(node) = Launcher::read(&self.file).and_then(|it| Node::read(&self.file, &it)) else {
            return false;
        };
        let is_enabled = systemd::is_enabled(self.file.file_name().unwrap_or_default());
        !self.is_running
            && !node.member_dir().exists()
            && !node.staging_dir().exists()
            && (!is_enabled || node.client_urls == ["http://localhost:2379"])
    }
}

/// Returns the manifest or the unit file of the only etcd on this machine. Idle units do not count
/// if there are signs of another etcd.
fn find_only_etcd(kubelet: &Kubelet) -> Result<PathBuf, Error> {
    // Copies of one manifest count once here, and `read_pod_node` refuses them later.
    let mut names = BTreeSet::new();
    let pods = kubelet.others.iter().filter(|pod| pod.is_etcd && names.insert(&pod.name));
    let mut files = Vec::from_iter(pods.map(|pod| pod.file.clone()));
    let is_named_etcd = |file: &Path| file.file_stem().is_some_and(|stem| stem == "etcd");
    if let Some((file, why)) = kubelet
        .unusable
        .iter()
        .find(|(file, _)| is_named_etcd(file))
        .filter(|_| !files.iter().any(|it| is_named_etcd(it)))
    {
        return Err(refused(format!(
            "the kubelet cannot read this manifest: {why}. Correct the file by hand"
        ))
        .at(file));
    }

    let (managed, mut units) = (managed::refusal_for_machine(), EtcdUnit::all());
    if !files.is_empty()
        || managed.is_some()
        || Path::new("/etc/kubernetes/pki/etcd/healthcheck-client.crt").exists()
    {
        units.retain(|unit| !unit.is_idle());
    }
    if files.is_empty() && Managed::find().is_some_and(|it| it.data_dir.exists()) {
        units.clear();
    }
    files.extend(units.into_iter().map(|unit| unit.file));

    match files.as_slice() {
        [only] => Ok(only.clone()),
        [] => Err(managed.unwrap_or_else(|| {
            refused(format!(
                "no static pod in {} and no systemd unit runs etcd on this node",
                kubelet.manifests.display()
            ))
            .hint(Hint::ManifestOrNodeFiles)
        })),
        several => Err(refused(format!(
            "this node has several etcd instances ({})",
            comma_list_up_to(several.iter().map(|file| file.display()), 5)
        ))
        .hint(Hint::Manifest)),
    }
}

/// Reads the node from the manifest that the kubelet runs as the pod `name`. If the kubelet has no
/// such pod, somebody took its manifests away, so `node`'s manifest and those of etcd's clients
/// beside it are added to `kubelet`.
fn read_pod_node(node: Node, name: &str, kubelet: &mut Kubelet) -> Result<Node, Error> {
    if !kubelet.others.iter().any(|pod| pod.name == name) {
        kubelet.add(&node.manifest)?;
        let client_files =
            CLIENTS.map(|client| parent(&node.manifest).join(format!("{client}.yaml")));
        client_files.iter().filter(|file| file.is_file()).try_for_each(|file| kubelet.add(file))?;
    }

    let same_name = Vec::from_iter(kubelet.others.extract_if(.., |pod| pod.name == name));
    let [pod] = same_name.as_slice() else {
        return Err(refused(format!(
            "the kubelet may run any of these manifests as the pod {name:?}: {}. Keep only one of them in that directory",
            comma_list_up_to(same_name.iter().map(|pod| pod.file.display()), 5)
        )));
    };
    kubelet.etcd = Some(pod.clone());
    require_same_member(&node, Node::read(&pod.file, &Launcher::read(&pod.file)?)?)
}

/// Reads the node from the unit that systemd runs. If that unit cannot be interpreted and `path` is
/// an env file or a configuration file, the settings come from `path` instead.
fn read_unit_node(
    path: &Path,
    launcher: &Launcher,
    kind: Kind,
    unit: Option<&str>,
) -> Result<Node, Error> {
    let unknown =
        || refused("cannot determine which systemd unit starts this etcd").hint(Hint::Unit);
    let unit = unit.or(launcher.unit()).ok_or_else(|| unknown().at(path))?;
    let (file, given) = (unit_file(unit)?, Node::read(path, launcher));
    let node = match (Launcher::read(&file), given) {
        (Err(_), given) if kind != Kind::Unit => given?,
        (unit_launcher, Ok(given)) if kind == Kind::Unit => {
            require_same_member(&given, Node::read(&file, &unit_launcher?)?)?
        }
        (unit_launcher, _) => Node::read(&file, &unit_launcher?)?,
    };
    Ok(Node { unit: Some(unit.trim_end_matches(".service").to_owned()), ..node })
}

/// Returns `node`, which was read from the installed settings. Fails if `given`, which was read
/// from the caller's copy of them, describes another member.
fn require_same_member(given: &Node, node: Node) -> Result<Node, Error> {
    if (&given.data_dir, &given.wal_dir, &given.peer_urls)
        != (&node.data_dir, &node.wal_dir, &node.peer_urls)
    {
        let file = node.manifest.display();
        let why = format!(
            "this node runs etcd from {file}, which has different directories or addresses than the specified file: specify the node's file instead"
        );
        return Err(refused(why).at(&given.manifest));
    }
    Ok(node)
}
