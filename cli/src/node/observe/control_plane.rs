//! Checks whether this node's control plane could run a new Pod, without writing anything. The
//! verdicts HEALTHY and RESTORED both rest on this check.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result};
use etcdsnap_engine::{
    internal::{
        edited,
        node::{ApiServer, Kubelet, StaticPod, is_running},
        shell,
    },
    time::Time,
};

use crate::{
    live::Credential,
    node::{
        Host,
        observation::{ControlPlane, ControlPlaneTrouble, ControlPlaneTroubleKind},
        systemd,
        waiting::reason,
    },
};

const KUBERNETES_DIR: &str = "/etc/kubernetes";
/// Each program, its name in a sentence, and a file that only a node with that program has.
const COMPONENTS: [(&str, &str, &str); 3] = [
    ("kube-apiserver", "API server", "pki/apiserver.crt"),
    ("kube-controller-manager", "controller manager", "controller-manager.conf"),
    ("kube-scheduler", "scheduler", "scheduler.conf"),
];

/// Returns whether a client of etcd may only need more time. Unlike [`check`], this sends no list
/// request to the API server.
pub(in crate::node) fn is_starting(host: &Host<'_>) -> bool {
    host.node.kubelet.iter().any(|kubelet| {
        let mut troubles =
            kubelet.clients.iter().filter_map(|pod| pod_trouble(host, kubelet, pod).ok()?);
        manifest_troubles(host, kubelet).is_empty()
            && troubles.next().is_some_and(|it| it.kind == ControlPlaneTroubleKind::ComponentDown)
    })
}

/// Checks the kubelet, the manifests, the API server's revision and each client of etcd, and
/// reports the first trouble in that order.
pub(in crate::node) fn check(host: &Host<'_>) -> ControlPlane {
    let mut state = ControlPlane::default();
    let Some(kubelet) = &host.node.kubelet else {
        state.unchecked.extend(host.node.kubernetes_prefix.iter().map(|_| {
            "the control plane was not checked, because it is not managed by a kubelet".to_owned()
        }));
        return state;
    };

    let mut troubles = Vec::new();
    let mut record = |component: &str, probed: Result<Option<ControlPlaneTrouble>>| match probed {
        Ok(trouble) => troubles.extend(trouble),
        Err(error) => state.unchecked.push(format!("{component} was not checked: {error:#}")),
    };
    record(
        "the kubelet",
        systemd::has_ended("kubelet").map(|has_ended| {
            has_ended.then(|| {
                trouble(
                    ControlPlaneTroubleKind::ComponentDown,
                    "the kubelet is not running".to_owned(),
                )
            })
        }),
    );

    let mut bad_manifests = manifest_troubles(host, kubelet);
    record(
        "a manifest",
        Ok(bad_manifests
            .extract_if(.., |(name, _)| kubelet.clients.iter().all(|pod| pod.name != *name))
            .next()
            .map(|(_, it)| it)),
    );

    if let Some(server) = &kubelet.api_server {
        let ahead = cached_revision(host, server).and_then(|cached| {
            state.revision = Some(cached);
            // etcd is asked second, so that it never seems to be behind in a busy cluster.
            let stored = host.local_member().ok().filter(|it| it.status.has_leader).context("etcd does not answer")?.status.revision;
            let cause = format!("the API server has seen revision {cached}, but etcd is only at {stored}, so new Pods cannot start. This is typical after a restore without a revision bump");
            Ok((cached > stored).then(|| trouble(ControlPlaneTroubleKind::ApiServerAheadOfEtcd, cause)))
        });
        record("the revision of the API server", ahead);
    }

    for pod in &kubelet.clients {
        let cause =
            bad_manifests.iter().find(|(name, _)| *name == pod.name).map(|(_, it)| it.clone());
        record(
            &pod.name,
            pod_trouble(host, kubelet, pod).map(|down| down.map(|down| cause.unwrap_or(down))),
        );
    }
    ControlPlane { trouble: troubles.into_iter().next(), ..state }
}

fn trouble(kind: ControlPlaneTroubleKind, cause: String) -> ControlPlaneTrouble {
    ControlPlaneTrouble { kind, cause, remedy: None }
}

/// Finds the pods whose manifest is missing, is unreadable, or refers to a missing file. Returns
/// each trouble with the name of its pod.
pub(super) fn manifest_troubles<'k>(
    host: &Host<'_>,
    kubelet: &'k Kubelet,
) -> Vec<(&'k str, ControlPlaneTrouble)> {
    let mut troubles = Vec::new();
    for (program, title, marker_file) in COMPONENTS {
        let is_expected = host.node.kubernetes_prefix.is_some()
            && Path::new(KUBERNETES_DIR).join(marker_file).exists();
        if let Some(pod) = kubelet.clients.iter().find(|pod| pod.program == Some(program)) {
            let cause = |file: &PathBuf| {
                format!(
                    "{} refers to {}, which does not exist: correct the flag, or restore the file",
                    pod.file.display(),
                    file.display()
                )
            };
            troubles.extend(pod.needed.iter().find(|file| !file.exists()).map(|file| {
                (pod.name.as_str(), trouble(ControlPlaneTroubleKind::BadManifest, cause(file)))
            }));
        } else if let Some((file, why)) = kubelet
            .unusable
            .iter()
            .find(|(file, _)| file.file_stem().is_some_and(|it| it == program))
        {
            troubles.push((
                program,
                trouble(
                    ControlPlaneTroubleKind::BadManifest,
                    format!("the kubelet cannot read {}: {why}. Correct that file", file.display()),
                ),
            ));
        } else if is_expected && !is_running(program) {
            let name = format!("{program}.yaml");
            let cause = format!(
                "{} contains no manifest for the {title}: restore {name}",
                kubelet.manifests.display()
            );
            // A kubelet that has seen no API server ignores a new manifest.
            let remedy = find_moved_manifest(&name).map(|file| {
                format!(
                    "mv -n {} {} && systemctl restart kubelet",
                    shell::quote(file),
                    shell::quote(kubelet.manifests.join(&name))
                )
            });
            troubles.push((
                program,
                ControlPlaneTrouble { kind: ControlPlaneTroubleKind::BadManifest, cause, remedy },
            ));
        }
    }
    troubles
}

/// Looks for a file called `name` in the places where people put manifests for a while. It must be
/// the only one, and only root may be able to write it, because the pod would run as root.
pub(in crate::node) fn find_moved_manifest(name: &str) -> Option<PathBuf> {
    let is_root_only = |path: &Path| {
        path.symlink_metadata().is_ok_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0)
    };
    let usual_dirs = [KUBERNETES_DIR, "/root", "/tmp", "/opt"].map(PathBuf::from);
    let subdirs = usual_dirs
        .iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|it| is_root_only(it));
    let mut found = subdirs
        .chain(usual_dirs.clone())
        .map(|directory| directory.join(name))
        .filter(|file| is_root_only(file));
    found.next().filter(|_| found.next().is_none())
}

/// Returns why a client of etcd does not work, or `None` if it does.
fn pod_trouble(
    host: &Host<'_>,
    kubelet: &Kubelet,
    pod: &StaticPod,
) -> Result<Option<ControlPlaneTrouble>> {
    /// A program that has run this long without answering serves on another port, or on none.
    const SETTLED_AGE: Duration = Duration::from_secs(60);
    let pods = host.pods()?;
    let containers = Vec::from_iter(
        pods.containers()?.into_iter().filter(|(name, _)| *name == pod.name).map(|(_, it)| it),
    );

    let problem = match (
        containers.iter().find(|it| it.runs()),
        kubelet.api_server.as_ref().filter(|_| pod.is_api_server),
    ) {
        (None, _) => "is not running".to_owned(),
        (Some(_), Some(server)) => match readiness(host, server) {
            Ok((200, _)) => return Ok(None),
            Ok((401 | 403, _)) => {
                anyhow::bail!("access to the API server's readiness endpoint was denied")
            }
            Ok((_, page)) => format!(
                "is not ready ({})",
                page.lines().find_map(|line| line.strip_prefix("[-]")).unwrap_or_default()
            ),
            Err(_) => "does not answer".to_owned(),
        },
        (Some(container), None) => {
            let answers = pod
                .address
                .iter()
                .any(|address| host.dialer.get(address, "/healthz", None).is_ok());
            if answers || Time::from(SystemTime::now()).since(container.created()) > SETTLED_AGE {
                return Ok(None);
            }
            "does not answer".to_owned()
        }
    };

    let log_excerpt = containers
        .last()
        .and_then(|last| pods.log(last).ok())
        .map_or("it has no log".to_owned(), |log| reason(&log));
    let flag = log_excerpt.split_once("unknown flag: ").map(|(_, flag)| flag.trim_end_matches('"'));
    let has_flag = |flag: &&str| {
        edited::read_text(&pod.file)
            .is_ok_and(|it| it.split([' ', '=', '\r', '\n', '"']).any(|word| word == *flag))
    };
    Ok(Some(match flag.filter(has_flag) {
        Some(flag) => trouble(
            ControlPlaneTroubleKind::BadManifest,
            format!(
                "{} does not recognise {flag}: fix the flag in {}",
                pod.name,
                pod.file.display()
            ),
        ),
        None => trouble(
            ControlPlaneTroubleKind::ComponentDown,
            format!("{} {problem}: {log_excerpt}", pod.name),
        ),
    }))
}

/// Returns the HTTP status and the body of the API server's `/readyz`.
pub(in crate::node) fn readiness(host: &Host<'_>, server: &ApiServer) -> Result<(u16, String)> {
    let client = server
        .client
        .as_ref()
        .and_then(|(certificate, key)| Credential::in_files(certificate, key));
    host.dialer.get(&server.address, "/readyz", client.as_ref())
}

/// Returns the highest revision in the API server's cache, from which it answers a list request
/// with `resourceVersion=0`. It tries each kubeconfig until one may list something.
fn cached_revision(host: &Host<'_>, server: &ApiServer) -> Result<i64> {
    const LISTS: [(&str, &str); 3] = [
        ("/apis/coordination.k8s.io/v1", "leases"),
        ("/api/v1", "pods"),
        ("/api/v1", "namespaces"),
    ];
    anyhow::ensure!(
        host.node.kubernetes_prefix.is_some(),
        "the API server's --etcd-servers flag does not include this etcd instance"
    );

    for file in ["admin.conf", "controller-manager.conf", "super-admin.conf"] {
        let Some(client) = Credential::in_kubeconfig(&Path::new(KUBERNETES_DIR).join(file)) else {
            continue;
        };
        let mut highest = None;
        for (group, resource) in LISTS
            .into_iter()
            .filter(|(_, resource)| !server.overrides.contains(&format!("/{resource}#")))
        {
            let page = format!(
                "{group}/{resource}?resourceVersion=0&fieldSelector=metadata.name%3Detcdsnap"
            );
            let list: serde_json::Value =
                serde_json::from_str(&host.dialer.get(&server.address, &page, Some(&client))?.1)
                    .unwrap_or_default();
            highest = highest
                .max(list["metadata"]["resourceVersion"].as_str().and_then(|it| it.parse().ok()));
        }
        if let Some(highest) = highest {
            return Ok(highest);
        }
    }
    anyhow::bail!(
        "could not list objects from the API server using any kubeconfig in {KUBERNETES_DIR}"
    )
}
