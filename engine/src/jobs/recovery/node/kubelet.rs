//! Reads the static pods of the kubelet.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::kubelet_settings::{self, KubeletStart, ReadFile, Reserve, Settings};
use crate::{
    base::{edited, staging::IoError},
    error::Error,
    jobs::{reading::text::read_config_file, recovery::restore_nodes::with_suffix},
    kubernetes::{manifest::Manifest, yaml},
};

const API_SERVER: &str = "kube-apiserver";
/// The control plane's programs that cache etcd's data, which this module calls its clients.
/// kubeadm names their pods and files after them.
pub(super) const CLIENTS: [&str; 3] = [API_SERVER, "kube-controller-manager", "kube-scheduler"];
const API_SERVER_PORT: &str = "6443";
/// The default `--secure-port` of each of [`CLIENTS`].
const CLIENT_PORTS: [&str; 3] = [API_SERVER_PORT, "10257", "10259"];

/// The kubelet of a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Kubelet {
    /// The directory of its static pods.
    pub manifests: PathBuf,
    /// The directory in which manifests wait until etcd serves.
    pub waiting: PathBuf,
    /// The socket of its container runtime, as a URL.
    pub runtime: String,
    /// The pod of etcd; `None` if a unit runs etcd.
    pub etcd: Option<StaticPod>,
    /// The pods of the API server, the controller manager and the scheduler.
    pub clients: Vec<StaticPod>,
    /// The settings of that API server.
    pub api_server: Option<ApiServer>,
    /// All its other static pods.
    pub(super) others: Vec<StaticPod>,
    /// The files among its manifests that are not valid pods, each with the reason.
    pub unusable: Vec<(PathBuf, String)>,
    /// How its next start will go.
    pub start: KubeletStart,
    /// Its eviction thresholds for its root directory and for the images, if they are known.
    pub(super) reserves: Option<[Reserve; 2]>,
}

/// A pod that the kubelet runs from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StaticPod {
    /// Where its manifest was found.
    pub file: PathBuf,
    /// Its name in the manifest. The kubelet appends that of the node.
    pub name: String,
    /// Whether it runs the API server.
    pub is_api_server: bool,
    /// The client of etcd that it runs, such as `kube-scheduler`.
    pub program: Option<&'static str>,
    /// `HOST:PORT` of that program.
    pub address: Option<String>,
    /// The files of the node without which that program does not start.
    pub needed: Vec<PathBuf>,
    /// The kubeconfig among them.
    pub kubeconfig: Option<PathBuf>,
    /// Whether a container has the name or the program `etcd`.
    pub(super) is_etcd: bool,
}

/// The address and the settings of a node's API server.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ApiServer {
    /// `HOST:PORT`.
    pub address: String,
    /// A certificate and its key, for a server that refuses anonymous requests.
    pub client: Option<(PathBuf, PathBuf)>,
    /// The keys of the leader Leases of the controller manager and the scheduler.
    pub leases: Vec<String>,
    /// Its `--etcd-servers-overrides`, which send some resources to another etcd.
    pub overrides: String,
    /// Its `--etcd-prefix`, without the outer slashes.
    pub(super) prefix: String,
    pub(super) etcd_servers: Vec<String>,
    /// The certificate and the key with which it connects to etcd.
    pub(super) etcd_client: Option<(PathBuf, PathBuf)>,
    /// The certificate that it shows its own clients.
    pub(super) certificate: Option<PathBuf>,
}

impl Kubelet {
    /// Reads the kubelet of this machine. Without one, it has kubeadm's defaults and no pods.
    pub(super) fn read() -> Result<Self, Error> {
        let read = |path: &Path| edited::read_text(path).ok();
        let (flags, start) = kubelet_settings::machine_flags(&read);
        let mut kubelet = Self { start, ..Self::configured(&read, flags) };
        for directory in [kubelet.manifests.clone(), kubelet.waiting.clone()] {
            for file in manifest_files(&directory).map_err(IoError::at("list", &directory))? {
                kubelet.add(&file)?;
            }
        }
        Ok(kubelet)
    }

    /// Creates a kubelet without pods from its `flags` and its configuration. `read` supplies the
    /// files.
    pub(super) fn configured(read: ReadFile<'_>, flags: Option<Vec<String>>) -> Self {
        let settings = Settings::new(read, flags);
        Self {
            waiting: with_suffix(&settings.manifests(), "-waiting"),
            manifests: settings.manifests(),
            runtime: settings.runtime(read),
            etcd: None,
            clients: Vec::new(),
            api_server: None,
            others: Vec::new(),
            unusable: Vec::new(),
            start: KubeletStart::default(),
            reserves: settings.reserves(read),
        }
    }

    /// Adds the pod in `file`, unless a client's manifest of that name is known. Like the kubelet,
    /// it skips a file that is not a pod.
    pub(super) fn add(&mut self, file: &Path) -> Result<(), Error> {
        if self.clients.iter().any(|known| known.file.file_name() == file.file_name()) {
            return Ok(());
        }
        fs::File::open(file).map_err(IoError::at("open", file))?;
        self.add_text(file, &read_config_file(file).unwrap_or_default());
        Ok(())
    }

    /// Parses the manifest `text` of `file`, and adds it to the clients, the other pods or the
    /// unusable files.
    pub(super) fn add_text(&mut self, file: &Path, text: &str) {
        let pod = match yaml::read(text) {
            Ok(pod) if pod["kind"] == "Pod" && pod["spec"]["containers"].is_array() => pod,
            other => {
                let why = other.map_or_else(
                    |error| error.to_string(),
                    |_| "it does not contain `kind: Pod` or `spec.containers`".to_owned(),
                );
                return self.unusable.push((file.to_owned(), why));
            }
        };

        let api_server =
            Manifest::running(&pod, API_SERVER).map(|it| ApiServer::from_manifest(&it));
        let mut programs = CLIENTS.into_iter().zip(CLIENT_PORTS);
        let client = programs
            .find_map(|(program, port)| Some((program, port, Manifest::running(&pod, program)?)));
        let static_pod = StaticPod {
            file: file.to_owned(),
            name: pod["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            is_api_server: api_server.is_some(),
            program: client.as_ref().map(|(program, ..)| *program),
            address: client.as_ref().map(|(_, port, manifest)| address(manifest, port)),
            needed: client.iter().flat_map(|(.., manifest)| needed_files(manifest)).collect(),
            kubeconfig: client.as_ref().and_then(|(.., manifest)| manifest.file("--kubeconfig")),
            is_etcd: Manifest::running(&pod, "etcd").is_some(),
        };
        self.api_server = self.api_server.take().or(api_server);
        if client.is_some() { &mut self.clients } else { &mut self.others }.push(static_pod);
    }

    /// Returns the name in the manifest of the runtime's static pod `running`, if that pod belongs
    /// to the control plane. The manifest may be gone, because a kubelet can keep a pod whose
    /// manifest was removed.
    pub fn control_plane_pod(&self, running: &str) -> Option<&str> {
        let control_plane =
            self.etcd.iter().chain(&self.clients).map(|pod| pod.name.as_str()).chain(CLIENTS);
        let others = self.others.iter().map(|pod| (pod.name.as_str(), false));
        let is_prefix =
            |name: &str| running.strip_prefix(name).is_some_and(|node| node.starts_with('-'));
        // The longest name wins, because `etcd-events-cp1` also begins with `etcd-`.
        let matching = others
            .chain(control_plane.map(|name| (name, true)))
            .filter(|(name, _)| is_prefix(name));
        matching
            .max_by_key(|(name, _)| name.len())
            .filter(|(_, is_control_plane)| *is_control_plane)
            .map(|it| it.0)
    }
}

impl ApiServer {
    fn from_manifest(manifest: &Manifest) -> Self {
        let setting = |flag| manifest.setting(flag).ok().flatten();
        let prefix = setting("--etcd-prefix").unwrap_or("registry").trim_matches('/');
        let pair = |certificate, key| manifest.file(certificate).zip(manifest.file(key));
        let leaders = CLIENTS.iter().filter(|name| **name != API_SERVER);
        let servers = setting("--etcd-servers").unwrap_or_default().split(',');
        Self {
            address: address(manifest, API_SERVER_PORT),
            overrides: setting("--etcd-servers-overrides").unwrap_or_default().to_owned(),
            prefix: prefix.to_owned(),
            client: pair("--kubelet-client-certificate", "--kubelet-client-key"),
            leases: leaders.map(|name| format!("/{prefix}/leases/kube-system/{name}")).collect(),
            etcd_servers: servers.map(str::to_owned).collect(),
            etcd_client: pair("--etcd-certfile", "--etcd-keyfile"),
            certificate: manifest.file("--tls-cert-file"),
        }
    }
}

/// Returns the `HOST:PORT` at which this machine reaches the program in `manifest`.
fn address(manifest: &Manifest, default_port: &str) -> String {
    let setting = |flag| manifest.setting(flag).ok().flatten();
    let host = setting("--bind-address")
        .filter(|host| !["0.0.0.0", "::"].contains(host))
        .unwrap_or("127.0.0.1");
    let port = setting("--secure-port").unwrap_or(default_port);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns the files on the node that the program in `manifest` reads, judging by the names of its
/// flags.
fn needed_files(manifest: &Manifest) -> impl Iterator<Item = PathBuf> {
    let is_read = |flag: &str| {
        !flag.contains("log")
            && ["file", "config", "-certificate", "-key"].iter().any(|end| flag.ends_with(end))
    };
    manifest
        .paths()
        .filter(move |(flag, _)| is_read(flag))
        .filter_map(|(_, path)| manifest.on_node(path))
}

/// Lists the files that a kubelet would read in `directory`, which are all but the hidden ones,
/// whatever their extensions are.
fn manifest_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let visible = entries.iter().filter(|it| !it.file_name().as_encoded_bytes().starts_with(b"."));
    let mut files = Vec::from_iter(visible.map(fs::DirEntry::path).filter(|path| path.is_file()));
    files.sort();
    Ok(files)
}
