//! The one check behind HEALTHY and RESTORED: whether this node's control plane could run a new Pod. It writes nothing.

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

const HOME: &str = "/etc/kubernetes";
/// Each program, its name in a sentence, and a file that only a node with that program has.
const PARTS: [(&str, &str, &str); 3] = [
    ("kube-apiserver", "API server", "pki/apiserver.crt"),
    ("kube-controller-manager", "controller manager", "controller-manager.conf"),
    ("kube-scheduler", "scheduler", "scheduler.conf"),
];

/// Whether a client of etcd may only need more time. Unlike [`check`], this asks the API server for no list.
pub(in crate::node) fn is_starting(host: &Host<'_>) -> bool {
    host.node.kubelet.iter().any(|kubelet| {
        let mut troubles =
            kubelet.clients.iter().filter_map(|pod| of_pod(host, kubelet, pod).ok()?);
        of_manifests(host, kubelet).is_empty()
            && troubles.next().is_some_and(|it| it.kind == ControlPlaneTroubleKind::ComponentDown)
    })
}

pub(in crate::node) fn check(host: &Host<'_>) -> ControlPlane {
    let mut found = ControlPlane::default();
    let Some(kubelet) = &host.node.kubelet else {
        found.unchecked.extend(host.node.kubernetes_prefix.iter().map(|_| {
            "the control plane was not checked, because it is not managed by a kubelet".to_owned()
        }));
        return found;
    };
    let mut troubles = Vec::new();
    let mut note = |what: &str, probed: Result<Option<ControlPlaneTrouble>>| match probed {
        Ok(trouble) => troubles.extend(trouble),
        Err(error) => found.unchecked.push(format!("{what} was not checked: {error:#}")),
    };
    note(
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
    let mut wrong = of_manifests(host, kubelet);
    note(
        "a manifest",
        Ok(wrong
            .extract_if(.., |(name, _)| kubelet.clients.iter().all(|pod| pod.name != *name))
            .next()
            .map(|(_, it)| it)),
    );
    if let Some(server) = &kubelet.api_server {
        let ahead = cached_revision(host, server).and_then(|cached| {
            found.revision = Some(cached);
            // In this order, a busy cluster never looks as if etcd were behind.
            let stored = host.local_member().ok().filter(|it| it.status.has_leader).context("etcd does not answer")?.status.revision;
            let cause = format!("the API server has seen revision {cached}, but etcd is only at {stored}, so new Pods cannot start. This is typical after a restore without a revision bump");
            Ok((cached > stored).then(|| trouble(ControlPlaneTroubleKind::ApiServerAheadOfEtcd, cause)))
        });
        note("the revision of the API server", ahead);
    }
    for pod in &kubelet.clients {
        let cause = wrong.iter().find(|(name, _)| *name == pod.name).map(|(_, it)| it.clone());
        note(
            &pod.name,
            of_pod(host, kubelet, pod).map(|down| down.map(|down| cause.unwrap_or(down))),
        );
    }
    ControlPlane { trouble: troubles.into_iter().next(), ..found }
}

fn trouble(kind: ControlPlaneTroubleKind, cause: String) -> ControlPlaneTrouble {
    ControlPlaneTrouble { kind, cause, remedy: None }
}

/// The pods that would not start as their manifests are, with their names.
pub(super) fn of_manifests<'k>(
    host: &Host<'_>,
    kubelet: &'k Kubelet,
) -> Vec<(&'k str, ControlPlaneTrouble)> {
    let mut all = Vec::new();
    for (program, title, sign) in PARTS {
        let is_expected =
            host.node.kubernetes_prefix.is_some() && Path::new(HOME).join(sign).exists();
        if let Some(pod) = kubelet.clients.iter().find(|pod| pod.program == Some(program)) {
            let cause = |file: &PathBuf| {
                format!(
                    "{} refers to {}, which does not exist: correct the flag, or restore the file",
                    pod.file.display(),
                    file.display()
                )
            };
            all.extend(pod.needed.iter().find(|file| !file.exists()).map(|file| {
                (pod.name.as_str(), trouble(ControlPlaneTroubleKind::BadManifest, cause(file)))
            }));
        } else if let Some((file, why)) = kubelet
            .unusable
            .iter()
            .find(|(file, _)| file.file_stem().is_some_and(|it| it == program))
        {
            all.push((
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
            let remedy = moved(&name).map(|file| {
                format!(
                    "mv -n {} {} && systemctl restart kubelet",
                    shell::quote(file),
                    shell::quote(kubelet.manifests.join(&name))
                )
            });
            all.push((
                program,
                ControlPlaneTrouble { kind: ControlPlaneTroubleKind::BadManifest, cause, remedy },
            ));
        }
    }
    all
}

/// The only file with this `name` where people put manifests for a while. It would run as root, so nobody else may have written it.
pub(in crate::node) fn moved(name: &str) -> Option<PathBuf> {
    let is_of_root = |path: &Path| {
        path.symlink_metadata().is_ok_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0)
    };
    let tops = [HOME, "/root", "/tmp", "/opt"].map(PathBuf::from);
    let below = tops
        .iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|it| is_of_root(it));
    let mut found = below
        .chain(tops.clone())
        .map(|directory| directory.join(name))
        .filter(|file| is_of_root(file));
    found.next().filter(|_| found.next().is_none())
}

fn of_pod(
    host: &Host<'_>,
    kubelet: &Kubelet,
    pod: &StaticPod,
) -> Result<Option<ControlPlaneTrouble>> {
    /// A program that has run so long serves on another port, or on none.
    const SETTLED: Duration = Duration::from_secs(60);
    let pods = host.pods()?;
    let own = Vec::from_iter(
        pods.containers()?.into_iter().filter(|(name, _)| *name == pod.name).map(|(_, it)| it),
    );
    let what = match (
        own.iter().find(|it| it.runs()),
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
            if answers || Time::from(SystemTime::now()).since(container.created()) > SETTLED {
                return Ok(None);
            }
            "does not answer".to_owned()
        }
    };
    let said = own
        .last()
        .and_then(|last| pods.log(last).ok())
        .map_or("it has no log".to_owned(), |log| reason(&log));
    let flag = said.split_once("unknown flag: ").map(|(_, flag)| flag.trim_end_matches('"'));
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
        None => {
            trouble(ControlPlaneTroubleKind::ComponentDown, format!("{} {what}: {said}", pod.name))
        }
    }))
}

pub(in crate::node) fn readiness(host: &Host<'_>, server: &ApiServer) -> Result<(u16, String)> {
    let client = server
        .client
        .as_ref()
        .and_then(|(certificate, key)| Credential::in_files(certificate, key));
    host.dialer.get(&server.address, "/readyz", client.as_ref())
}

/// With `resourceVersion=0`, the API server answers from its cache.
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
        let Some(client) = Credential::in_kubeconfig(&Path::new(HOME).join(file)) else { continue };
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
    anyhow::bail!("could not list objects from the API server using any kubeconfig in {HOME}")
}
