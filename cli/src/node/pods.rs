//! Inspects and stops the containers of the control plane's static pods, and moves their manifests.
//!
//! This module speaks the CRI itself, because kubeadm's packages do not always include crictl. The
//! messages have the fields of `runtime/v1/api.proto` in k8s.io/cri-api.

use std::{
    collections::{BTreeSet, HashMap},
    fs::{self, File},
    io::{Read as _, Seek as _, SeekFrom},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use etcdsnap_engine::{
    internal::{
        node::{Kubelet, StaticPod},
        staging::parent,
    },
    pb::rpcpb::Nothing,
    time::Time,
};
use prost::Message;

use super::{
    files::{self, path_in},
    process_exit::ProcessExit,
};
use crate::live::{Dialer, Remote};

/// How long etcd may take to close its db. Its WAL has every acknowledged write in any case.
const GRACE_SECONDS: i64 = 10;
const CONTAINER_RUNNING: i32 = 1;
const CONTAINER_EXITED: i32 = 2;

#[derive(Message)]
struct Sandboxes {
    #[prost(message, repeated, tag = "1")]
    items: Vec<Sandbox>,
}

#[derive(Message)]
struct Sandbox {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(map = "string, string", tag = "5")]
    labels: HashMap<String, String>,
    #[prost(map = "string, string", tag = "6")]
    annotations: HashMap<String, String>,
}

#[derive(Message)]
struct Containers {
    #[prost(message, repeated, tag = "1")]
    items: Vec<Container>,
}

#[derive(Message)]
pub struct Container {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    sandbox: String,
    #[prost(int32, tag = "6")]
    state: i32,
    #[prost(int64, tag = "7")]
    created_at: i64,
}

impl Container {
    pub fn runs(&self) -> bool {
        self.state == CONTAINER_RUNNING
    }

    pub fn created(&self) -> Time {
        Time::from_nanos(self.created_at)
    }
}

/// A `StopContainerRequest`, or with a timeout of 0 also a `ContainerStatusRequest`.
#[derive(Message)]
struct ContainerRequest {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(int64, tag = "2")]
    timeout_seconds: i64,
}

#[derive(Message)]
struct ContainerStatusResponse {
    #[prost(message, optional, tag = "1")]
    status: Option<ContainerStatus>,
}

#[derive(Message)]
struct ContainerStatus {
    #[prost(int32, tag = "7")]
    exit_code: i32,
    #[prost(string, tag = "10")]
    reason: String,
    #[prost(string, tag = "11")]
    message: String,
    #[prost(string, tag = "15")]
    log_path: String,
}

#[derive(Message)]
struct ImageSpec {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(Message)]
struct ImageStatusRequest {
    #[prost(message, optional, tag = "1")]
    image: Option<ImageSpec>,
}

/// A connection to the container runtime.
pub struct Pods<'h> {
    runtime: Remote<'h>,
    kubelet: &'h Kubelet,
}

impl<'h> Pods<'h> {
    pub fn connect(dialer: &'h Dialer, kubelet: &'h Kubelet) -> Result<Self> {
        let no_answer = || {
            format!(
                "the container runtime does not answer at {} (make sure that it is running)",
                kubelet.runtime
            )
        };
        Ok(Self { runtime: dialer.socket(&kubelet.runtime).with_context(no_answer)?, kubelet })
    }

    /// Lists the containers of the control plane with the names of their pods, the oldest first.
    pub fn containers(&self) -> Result<Vec<(&'h str, Container)>> {
        let Containers { mut items } =
            self.runtime.ask("/runtime.v1.RuntimeService/ListContainers", Nothing {})?;
        let sandboxes: Sandboxes =
            self.runtime.ask("/runtime.v1.RuntimeService/ListPodSandbox", Nothing {})?;
        items.sort_by_key(|container| container.created_at);
        let named = items.into_iter().filter_map(|container| {
            let sandbox = sandboxes.items.iter().find(|it| it.id == container.sandbox)?;
            // Only static pods count, because a workload may have the same name.
            sandbox.annotations.get("kubernetes.io/config.source").filter(|it| *it == "file")?;
            Some((
                self.kubelet.control_plane_pod(sandbox.labels.get("io.kubernetes.pod.name")?)?,
                container,
            ))
        });
        Ok(named.collect())
    }

    /// Stops etcd's clients, and then etcd itself if `with_etcd` is set. Returns the names of the
    /// pods that were running.
    pub fn stop(&self, with_etcd: bool) -> Result<BTreeSet<&'h str>> {
        const MAX_ROUNDS: usize = 10;
        let is_etcd = |name: &str| self.kubelet.etcd.as_ref().is_some_and(|pod| pod.name == name);
        let mut stopped = BTreeSet::new();
        // The runtime may still finish a start that the kubelet had asked for.
        for _ in 0..MAX_ROUNDS {
            let mut running = self.containers()?;
            running.retain(|(name, container)| container.runs() && (with_etcd || !is_etcd(name)));
            if running.is_empty() {
                return Ok(stopped);
            }
            running.sort_by_key(|(name, _)| is_etcd(name));
            for (name, Container { id, .. }) in running {
                // Only etcd gets a grace period. Its clients keep no data, and an API server would
                // wait a minute for its watchers.
                let request = ContainerRequest {
                    id,
                    timeout_seconds: if is_etcd(name) { GRACE_SECONDS } else { 0 },
                };
                let path = "/runtime.v1.RuntimeService/StopContainer";
                let Nothing {} = self
                    .runtime
                    .ask_within(Duration::from_secs(60), path, request)
                    .context(name.to_owned())?;
                stopped.insert(name);
            }
        }
        bail!(
            "something other than kubelet.service keeps starting the control plane: stop that program"
        )
    }

    /// Returns how a container has failed, if it has. An exit with code 0, as of an init container,
    /// is no failure.
    pub fn failure_of(&self, container: &Container) -> Option<ProcessExit> {
        let status = self.status(container).ok().filter(|_| container.state == CONTAINER_EXITED)?;
        ProcessExit::of_container(status.exit_code, &status.reason)
    }

    /// Returns whether the runtime says that it does not have the image `name`.
    pub fn lacks_image(&self, name: &str) -> bool {
        let request = ImageStatusRequest { image: Some(ImageSpec { name: name.to_owned() }) };
        // The response has the same layout as the request, with the id in place of the name.
        let answer = self.runtime.ask("/runtime.v1.ImageService/ImageStatus", request);
        matches!(answer, Ok(ImageStatusRequest { image: None }))
    }

    fn status(&self, container: &Container) -> Result<ContainerStatus> {
        let request = ContainerRequest { id: container.id.clone(), timeout_seconds: 0 };
        let ContainerStatusResponse { status } =
            self.runtime.ask("/runtime.v1.RuntimeService/ContainerStatus", request)?;
        status.context("the container runtime did not return a status")
    }

    /// Returns the end of a container's log, followed by the runtime's message if it could not
    /// start the container.
    pub fn log(&self, container: &Container) -> Result<String> {
        const TAIL_BYTES: u64 = 256 << 10;
        let ContainerStatus { message, log_path, .. } = self.status(container)?;
        let mut tail = Vec::new();
        let read = File::open(&log_path).and_then(|mut file| {
            file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
            file.take(TAIL_BYTES).read_to_end(&mut tail)
        });
        if message.is_empty() {
            read.context(log_path)?;
        }

        // Each line begins with a time, a stream and a tag. Docker writes JSON instead.
        let tail = String::from_utf8_lossy(&tail);
        let lines =
            tail.lines().filter_map(|line| match serde_json::from_str::<serde_json::Value>(line) {
                Ok(fields) => fields["log"].as_str().map(|it| it.trim_end().to_owned()),
                Err(_) => line.splitn(4, ' ').nth(3).map(str::to_owned),
            });
        Ok(Vec::from_iter(lines.chain(message.lines().map(str::to_owned))).join("\n"))
    }
}

/// Hides the manifests of etcd's clients from the kubelet. Puts etcd's own manifest back if
/// somebody has moved it.
pub fn withhold_clients(kubelet: &Kubelet) -> Result<()> {
    let clients = kubelet.clients.iter().map(|pod| (pod, &kubelet.waiting));
    for (pod, directory) in clients.chain(kubelet.etcd.iter().map(|pod| (pod, &kubelet.manifests)))
    {
        if parent(&pod.file) != directory && pod.file.exists() {
            files::ensure_private_dir(directory, None)?;
            files::move_into(&pod.file, directory, None)?;
        }
    }
    Ok(())
}

/// Moves the manifest of `pod` back into the kubelet's manifest directory, unless it is there.
pub fn release(kubelet: &Kubelet, pod: &StaticPod) -> Result<()> {
    let waiting = path_in(&kubelet.waiting, &pod.file);
    if !path_in(&kubelet.manifests, &pod.file).exists() {
        files::move_into(
            if waiting.exists() { &waiting } else { &pod.file },
            &kubelet.manifests,
            None,
        )?;
    }
    let _is_not_empty = fs::remove_dir(&kubelet.waiting);
    Ok(())
}
