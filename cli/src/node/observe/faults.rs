//! Finds what on this machine would fail a command.

mod certificates;
mod unmounted;

use std::{
    io,
    net::{IpAddr, UdpSocket},
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    Error,
    internal::{datadir::size_bytes, edited, node::Kubelet, shell},
};
use rustix::{
    fs::{Access, access},
    io::Errno,
};

use super::control_plane;
use crate::{
    exit::{engine_sentence, sentence},
    node::{
        Host, Staging,
        action::units_to_hold,
        observation::{Fault, FaultKind, Observation},
        owning,
        requests::Verb,
        retry, systemd,
        waiting::reason,
    },
};

/// Lists the faults of this machine, the most basic one first.
pub(super) fn find_all(host: &Host<'_>, observation: &Observation) -> Vec<Fault> {
    let (node, request, mut faults) = (&host.node, &host.request, Vec::new());
    let mut add = |kind, cause: String, remedy| faults.push(Fault { kind, cause, remedy });
    let quoted_path = |error: &Error| shell::quote(error.path().unwrap_or(&node.data_dir));
    let largest_files_hint = |error: &Error| {
        format!(
            "; `du -xah \"$(findmnt -no TARGET -T {})\" | sort -h | tail` shows the largest files",
            quoted_path(error)
        )
    };

    if request.verb == Verb::Doctor && Host::is_busy() {
        add(
            FaultKind::OtherCommandRunning,
            "another etcdsnap process is changing this node. Run doctor again when it has finished"
                .to_owned(),
            Some(request.with_command("doctor").to_string()),
        );
    }
    if let Err(error) = node.require_mounted() {
        let mount_point = error.path().unwrap_or(&node.data_dir);
        let (cause, remedy) = unmounted::explain(host, observation, mount_point);
        add(FaultKind::NotMounted, cause, Some(remedy));
    }
    if let Err(error) = node.require_space(None) {
        add(FaultKind::DiskFull, error.cause().to_string() + &largest_files_hint(&error), None);
    }

    let peer_db_bytes = observation
        .peers
        .iter()
        .filter_map(|it| Some(it.reply.status_if_serving()?.details.as_ref()?.db_bytes))
        .max();
    let copied_bytes = request.from.clone().map(|from| {
        if observation.inputs.must_copy_to_staging_dir {
            size_bytes(&from.join("member"))
        } else {
            0
        }
    });
    if let Err(error) = node.require_space(Some(copied_bytes.or(peer_db_bytes).unwrap_or_default()))
    {
        add(FaultKind::NoRoomForNewData, engine_sentence(&error), None);
    }

    if let Err(error) = require_movable(host) {
        add(FaultKind::DataDirUnmovable, sentence(&error), None);
    } else if let Some(missing) = node.missing_permission() {
        let cause =
            format!("etcd's user does not have permission to use {}", missing.path.display());
        add(FaultKind::WrongDataOwner, cause, Some(missing.command));
    }
    for path in [node.data_dir.clone(), node.log_dir(), node.member_dir().join("snap/db")] {
        let why = match access(&path, Access::WRITE_OK) {
            Err(Errno::ROFS) => {
                "its file system is read-only. Look for disk errors with `dmesg` before you mount it for writing"
            }
            Err(Errno::PERM) => "it is immutable. Remove that attribute with `chattr -i`",
            _ => continue,
        };
        add(
            FaultKind::UnitCannotStart,
            format!("etcd cannot write to {}, because {why}", path.display()),
            None,
        );
        break;
    }

    for error in units_to_hold(node).filter_map(|unit| systemd::require(unit).err()) {
        add(FaultKind::UnitCannotStart, sentence(&error), None);
    }

    let mut running_pods = Vec::new();
    if let Some(kubelet) = &node.kubelet {
        // The container runtime may have just been started.
        match retry(
            || {
                host.pods()?
                    .containers()
                    .context("the container runtime cannot list its containers")
            },
            |_| true,
        ) {
            Ok(containers) => running_pods
                .extend(containers.iter().filter(|(_, it)| it.runs()).map(|(name, _)| *name)),
            Err(error) => {
                let unit = ["crio", "cri-docker"]
                    .into_iter()
                    .find(|name| kubelet.runtime.contains(name))
                    .unwrap_or("containerd");
                let (cause, remedy) = match failure_reason(unit) {
                    Some(why) => (format!("{unit}.service fails at each start: {why}"), None),
                    None => (sentence(&error), Some(format!("systemctl start {unit}"))),
                };
                add(FaultKind::ContainerRuntime, cause, remedy);
            }
        }
    }

    // The current settings do not matter to a stop, or if the node files will replace them.
    if observation.settings.layout.gets_files || request.verb == Verb::Stop {
        return faults;
    }
    let obstacles = start_obstacles(host, observation, &running_pods);
    faults.extend(certificates::node_fault(host, &obstacles));
    faults.extend(certificates::peer_fault(host, observation));
    faults.extend(obstacles);
    faults
}

/// Finds what in the settings would keep the node from coming back after a stop.
fn start_obstacles(
    host: &Host<'_>,
    observation: &Observation,
    running_pods: &[&str],
) -> Vec<Fault> {
    let (node, mut faults) = (&host.node, Vec::new());
    let mut add = |kind, cause: String, remedy| faults.push(Fault { kind, cause, remedy });
    if let Some(address) = node.addresses.iter().find(|it| lacks_address(**it)) {
        let file_with_address = node.settings_files.iter().rfind(|file| {
            edited::read_text(file).is_ok_and(|it| it.contains(&address.to_string()))
        });
        let file = file_with_address.unwrap_or(&node.manifest).display();
        add(
            FaultKind::UnitCannotStart,
            format!(
                "{file} configures etcd to listen on {address}, which is no longer assigned to this machine. Add the address again, or replace it in that file and in the certificates, as described in docs/lost-machine.md"
            ),
            None,
        );
    }

    let Some(kubelet) = &node.kubelet else { return faults };
    if let Some(Fault { kind, cause, remedy }) = certificates::kubelet_fault(host, observation) {
        add(kind, cause, remedy);
    } else if let Some(why) = kubelet_obstacle(kubelet, observation.is_kept_stopped) {
        add(
            FaultKind::UnitCannotStart,
            format!(
                "the kubelet cannot start: {why}. Fix the error and run `systemctl restart kubelet`"
            ),
            None,
        );
    }

    for (name, trouble) in control_plane::manifest_troubles(host, kubelet) {
        if running_pods.contains(&name) {
            add(FaultKind::BrokenControlPlaneManifest, trouble.cause, trouble.remedy);
        }
    }
    for pod in &kubelet.clients {
        let mut copies =
            kubelet.clients.iter().filter(|it| it.name == pod.name && it.file > pod.file);
        if let Some(copy) = copies
            .find(|it| edited::read_bytes(&it.file).ok() != edited::read_bytes(&pod.file).ok())
        {
            let (one, other) = (pod.file.display(), copy.file.display());
            add(
                FaultKind::BrokenControlPlaneManifest,
                format!(
                    "{one} and {other} define the same pod differently, and the kubelet may run either: keep only one of them in the manifest directory"
                ),
                None,
            );
        }
    }
    faults
}

/// Returns whether this machine lacks `address`. The test binds a socket, and sends nothing.
pub fn lacks_address(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0))
        .is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Checks that the data can move, and that etcd's user may get the directories.
fn require_movable(host: &Host<'_>) -> Result<()> {
    let node = &host.node;
    node.require_exchangeable()?;
    for directory in [&node.data_dir].into_iter().chain(&node.wal_dir) {
        let existing = directory.ancestors().find(|it| it.exists()).unwrap_or(directory);
        owning::open(existing, node.owner).with_context(|| existing.display().to_string())?;
    }
    ensure!(
        host.request.dir_for_old_data.clone().is_none_or(|it| !it.exists()
            && !it.starts_with(node.member_dir())
            && Staging::is_on_same_mount(node, &it)),
        "--aside must be a new directory on the same disk as {}, outside `member`",
        node.data_dir.display()
    );
    Ok(())
}

/// Returns the reason from the log of `unit`, if it fails at each start.
fn failure_reason(unit: &str) -> Option<String> {
    systemd::keeps_failing(unit)
        .ok()?
        .then(|| systemd::log(unit).map_or_else(|error| sentence(&error), |log| reason(&log)))
}

/// Returns why the kubelet would not start.
fn kubelet_obstacle(kubelet: &Kubelet, is_held: bool) -> Option<String> {
    // The kubelet parses all flags before it prints its version.
    let unknown_flag = || {
        let (program, flags) = kubelet.start.untried.as_ref().filter(|_| !is_held)?;
        let output = Command::new(program)
            .arg("--version")
            .args(flags)
            .stdin(Stdio::null())
            .output()
            .ok()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        let flag = stderr.split_once("unknown flag: ")?.1.split(['"', '\n']).next()?;
        Some(format!(
            "unknown flag: {flag} (set in one of the files that `systemctl cat kubelet` lists)"
        ))
    };
    kubelet
        .start
        .obstacle
        .clone()
        .or_else(unknown_flag)
        // After a boot, its first start can come before containerd is ready. The next one succeeds.
        .or_else(|| {
            (!is_held)
                .then(|| failure_reason("kubelet"))?
                .filter(|why| !why.contains("server is not initialized yet"))
        })
}
