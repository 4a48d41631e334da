//! Reads the settings of the kubelet, and its static pods.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use serde_json::Value;

use crate::{
    base::{edited::Wanted, staging::IoError},
    error::Error,
    jobs::{
        reading::text::small_text,
        recovery::restore_nodes::{ACTIVE, with_suffix},
    },
    kubernetes::{manifest::Manifest, yaml},
};

const API_SERVER: &str = "kube-apiserver";
/// The programs that cache what etcd has. kubeadm names their pods and files after them.
pub(super) const CLIENTS: [&str; 3] = [API_SERVER, "kube-controller-manager", "kube-scheduler"];
const ROOT: &str = "/var/lib/kubelet";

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
    /// Its `evictionHard`.
    pub(super) eviction: Value,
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
    /// Whether a container has the name or the program `etcd`.
    pub(super) is_etcd: bool,
}

/// How to ask the API server of a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ApiServer {
    /// `HOST:PORT`.
    pub address: String,
    /// A certificate and its key, for a server that refuses anonymous requests.
    pub client: Option<(PathBuf, PathBuf)>,
    /// The keys of the leader Leases of the controller manager and the scheduler.
    pub leases: Vec<String>,
    pub(super) etcd_servers: Vec<String>,
    pub(super) etcd_client: Option<(PathBuf, PathBuf)>,
    pub(super) certificate: Option<PathBuf>,
}

impl Kubelet {
    /// Reads the files that kubeadm gives a kubelet. Without them, it has kubeadm's defaults and no pods.
    pub(super) fn read() -> Result<Self, Error> {
        let mut kubelet = Self::configured(&|path| fs::read_to_string(path).ok());
        for directory in [kubelet.manifests.clone(), kubelet.waiting.clone()] {
            for file in visible(&directory).map_err(IoError::at("list", &directory))? {
                kubelet.add(&file)?;
            }
        }
        Ok(kubelet)
    }

    /// A kubelet without pods, whose files `read` gives.
    pub(super) fn configured(read: &dyn Fn(&Path) -> Option<String>) -> Self {
        let text = |file: &str| read(&Path::new(ROOT).join(file));
        let document =
            |file| text(file).and_then(|text| yaml::read(&text).ok()).unwrap_or_default();
        let (config, flags) =
            (document("config.yaml"), text("kubeadm-flags.env").unwrap_or_default());
        let string = |value: &Value| value.as_str().filter(|it| !it.is_empty()).map(str::to_owned);
        let mut flags = flags.split([' ', '"', '\n']);
        let runtime = flags
            .find_map(|word| word.strip_prefix("--container-runtime-endpoint=").map(str::to_owned))
            .or_else(|| string(&config["containerRuntimeEndpoint"]))
            .or_else(|| string(&document("/etc/crictl.yaml")["runtime-endpoint"]));
        let runtime = runtime.as_deref().unwrap_or("/run/containerd/containerd.sock");
        let manifests = string(&config["staticPodPath"]).unwrap_or_else(|| ACTIVE.to_owned());
        let manifests: PathBuf = Path::new(ROOT).join(manifests).components().collect();
        Self {
            waiting: with_suffix(&manifests, "-waiting"),
            manifests,
            runtime: format!("unix://{}", runtime.trim_start_matches("unix://")),
            etcd: None,
            clients: Vec::new(),
            api_server: None,
            others: Vec::new(),
            eviction: config["evictionHard"].clone(),
        }
    }

    /// Adds the pod in `file`, unless a file of that name is known. Like the kubelet, it skips what is no pod.
    pub(super) fn add(&mut self, file: &Path) -> Result<(), Error> {
        if self.clients.iter().any(|known| known.file.file_name() == file.file_name()) {
            return Ok(());
        }
        fs::File::open(file).map_err(IoError::at("open", file))?;
        self.add_text(file, &small_text(file, Wanted::Manifest).unwrap_or_default());
        Ok(())
    }

    pub(super) fn add_text(&mut self, file: &Path, text: &str) {
        let Some(pod) = yaml::read(text).ok().filter(|pod| pod["kind"] == "Pod") else {
            return;
        };
        let api_server = Manifest::running(&pod, API_SERVER).map(|it| ApiServer::of(&it));
        let found = StaticPod {
            file: file.to_owned(),
            name: pod["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            is_api_server: api_server.is_some(),
            is_etcd: Manifest::running(&pod, "etcd").is_some(),
        };
        self.api_server = self.api_server.take().or(api_server);
        let is_client = CLIENTS.iter().any(|program| Manifest::running(&pod, program).is_some());
        if is_client { &mut self.clients } else { &mut self.others }.push(found);
    }

    /// If the runtime's static pod `running` belongs to the control plane, its name in the manifest. That may be gone: a kubelet can keep
    /// a pod whose manifest was removed.
    pub fn control_plane_pod(&self, running: &str) -> Option<&str> {
        let own = self.etcd.iter().chain(&self.clients).map(|pod| pod.name.as_str()).chain(CLIENTS);
        let others = self.others.iter().map(|pod| (pod.name.as_str(), false));
        let fits =
            |name: &str| running.strip_prefix(name).is_some_and(|node| node.starts_with('-'));
        // `etcd-events-cp1` also begins with `etcd-`.
        let fitting = others.chain(own.map(|name| (name, true))).filter(|(name, _)| fits(name));
        fitting.max_by_key(|(name, _)| name.len()).filter(|(_, is_own)| *is_own).map(|it| it.0)
    }
}

impl ApiServer {
    fn of(manifest: &Manifest) -> Self {
        let setting = |flag| manifest.setting(flag).ok().flatten();
        let bound = setting("--bind-address").filter(|host| !["0.0.0.0", "::"].contains(host));
        let (host, port) =
            (bound.unwrap_or("127.0.0.1"), setting("--secure-port").unwrap_or("6443"));
        let prefix = setting("--etcd-prefix").unwrap_or("registry").trim_matches('/');
        let pair = |certificate, key| manifest.file(certificate).zip(manifest.file(key));
        let leaders = CLIENTS.iter().filter(|name| **name != API_SERVER);
        let servers = setting("--etcd-servers").unwrap_or_default().split(',');
        Self {
            address: if host.contains(':') {
                format!("[{host}]:{port}")
            } else {
                format!("{host}:{port}")
            },
            client: pair("--kubelet-client-certificate", "--kubelet-client-key"),
            leases: leaders.map(|name| format!("/{prefix}/leases/kube-system/{name}")).collect(),
            etcd_servers: servers.map(str::to_owned).collect(),
            etcd_client: pair("--etcd-certfile", "--etcd-keyfile"),
            certificate: manifest.file("--tls-cert-file"),
        }
    }
}

/// The files that a kubelet would read in `directory`, whatever their extensions are.
fn visible(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let shown = entries.iter().filter(|it| !it.file_name().as_encoded_bytes().starts_with(b"."));
    let mut files = Vec::from_iter(shown.map(fs::DirEntry::path).filter(|path| path.is_file()));
    files.sort();
    Ok(files)
}
