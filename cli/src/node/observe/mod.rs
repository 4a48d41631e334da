//! Collects an [`Observation`]. This module changes nothing on the node, and decides nothing.

mod busy_files;
mod callers;
mod comparison;
pub(super) mod control_plane;
mod faults;
mod peers;
mod readings;
mod rescue;
mod sent_snapshot;
mod served_db;
mod stored;

use std::{
    env, fs,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Context as _, Result};
use etcdsnap_engine::{
    internal::{edited::read_text, node::Node, proc::Process, shell, url::HostPort},
    time::Time,
};

pub use self::{comparison::OldWrites, faults::lacks_address, stored::Diagnosis};
use super::{
    Host, Journal, failure,
    members::Member,
    observation::{
        ClientEnvironment, ControlPlane, ControlPlaneTroubleKind, EtcdLogFindings, LastRefusal,
        NodeSettings, Observation, Probed, RejectedSetting, Reply, ServedDb,
    },
    plan::PLAYBOOK_PATH,
    requests::Verb,
    retry, systemd,
    waiting::reason,
};
use crate::node::{Goal, Layout, Phase};

/// The variable that names a directory for a copy of each observation.
const RECORD_DIR_VARIABLE: &str = "ETCDSNAP_OBSERVATIONS";

/// Probes all that the request of `host` depends on. The caller may already have a `diagnosis` of
/// the files.
pub fn observe(host: &Host<'_>, diagnosis: Option<&Diagnosis>) -> Result<Observation> {
    // An old data dir that does not fit into memory must not look empty.
    etcdsnap_engine::jobs::require_enough_memory(|| Ok(run_probes(host, diagnosis)))?
}

/// Fills in the observation. The order matters, because later probes read the results of earlier
/// ones.
fn run_probes(host: &Host<'_>, diagnosis: Option<&Diagnosis>) -> Result<Observation> {
    let (node, verb) = (&host.node, host.request.verb);
    let local = host.local_member();
    let mut observation = Observation {
        now: Time::from(SystemTime::now()).seconds(),
        settings: settings(node),
        is_kept_stopped: host.is_held(),
        has_pods_or_units_awaiting_start: node
            .unit
            .as_deref()
            .is_some_and(systemd::has_stopped_dependents)
            || node
                .kubelet
                .iter()
                .any(|it| it.clients.iter().any(|pod| pod.file.starts_with(&it.waiting))),

        last_start_failure: failure::last(node),
        local_etcd: local
            .as_ref()
            .map_or_else(|error| Reply::Silent(error.clone()), |it| it.reply(node.prefix())),
        client: client_environment(host, local.ok()),
        ..Observation::default()
    };

    // A stop must work on a failing disk.
    match host.data() {
        Err(error) if verb == Verb::Stop => observation.file_diagnosis = Err(error).into(),
        data => observation.data = data?,
    }
    observation.last_data_dir_swap = match Journal::read(node) {
        Err(_) if verb == Verb::Stop => None,
        journal => journal?,
    };
    if observation.last_data_dir_swap.is_none() {
        observation.earlier_revision = Journal::highest_recorded_revision();
    }

    if node.kubelet.is_some() {
        observation.kubelet_runs = systemd::has_ended("kubelet").map(|has_ended| !has_ended).into();
    }
    if node.kubelet.is_some() && matches!(verb, Verb::Doctor | Verb::Start) {
        observation.restore_after_kubelet = match systemd::started_at("kubelet") {
            Ok(Some(started)) => {
                node.restore_after(started, &host.reading).map_err(anyhow::Error::from).into()
            }
            Ok(None) => Probed::Skipped,
            Err(error) => Err(error).into(),
        };
    }

    let (served_db, db_link) = served_db::locate(host, &observation);
    observation.served_db = served_db;
    if !observation.local_etcd.is_port_closed()
        && (served_db != ServedDb::InDataDir || !observation.data.has_log)
    {
        observation.rescue = rescue::find(host, &observation, db_link);
    }
    observation.lacks_listed_address = lacks_every_address(&observation.data.peer_urls);
    if verb == Verb::Doctor
        && !observation.local_etcd.is_port_closed()
        && !observation.data.is_running
    {
        observation.settings_changed_since_etcd_start = has_newer_settings(node);
    }

    let is_resumable = observation
        .last_data_dir_swap
        .iter()
        .any(|it| it.phase == Phase::Exchanged && it.goal == Goal::NewCluster);
    if let Some(diagnosis) = diagnosis {
        observation.file_diagnosis = diagnosis.files(host, &observation.data);
    } else if verb == Verb::Rejoin
        || (is_resumable && matches!(verb, Verb::Restore | Verb::Recover))
    {
        observation.file_diagnosis = Diagnosis::plain(host)?.files(host, &observation.data);
    }
    stored::add_journal_and_inputs(host, &mut observation);

    let log = host.log();
    peers::add(host, &mut observation, log.as_deref().unwrap_or_default());
    observation.etcd_log = log.map(|log| analyse_log(node, &log)).into();
    if verb == Verb::Doctor {
        observation.last_refusal = LastRefusal::load(&observation);
        observation.unlistable_dirs = node.unlisted_dirs();
        if observation.local_etcd.status_if_serving().is_none() && !observation.is_kept_stopped {
            observation.last_exit = host.last_exit();
        }
    }

    observation.faults = faults::find_all(host, &observation);
    if !observation.is_kept_stopped
        && verb != Verb::Stop
        && observation.local_etcd.status_if_serving().is_some()
    {
        // `doctor` gives a starting control plane a few seconds. `retry` only repeats errors, so
        // each result is passed as one.
        let may_be_starting = |it: &ControlPlane| {
            verb == Verb::Doctor
                && !observation.is_kubelet_down()
                && it.trouble.iter().any(|it| it.kind == ControlPlaneTroubleKind::ComponentDown)
        };
        let Err(last_check) = retry::<std::convert::Infallible, _>(
            || Err(control_plane::check(host)),
            may_be_starting,
        );
        observation.control_plane = last_check;
    }
    if let Some(directory) = env::var_os(RECORD_DIR_VARIABLE) {
        record(host, &observation, directory.as_ref()).context(RECORD_DIR_VARIABLE)?;
    }
    Ok(observation)
}

/// Writes `observation` to a new file in `directory`, for use in tests.
fn record(host: &Host<'_>, observation: &Observation, directory: &Path) -> Result<()> {
    let name = format!(
        "{}-{:?}.json",
        Time::from(SystemTime::now()).nanos().unwrap_or_default(),
        host.request.verb
    );
    fs::create_dir_all(directory)?;
    Ok(fs::write(directory.join(name), serde_json::to_vec(observation)?)?)
}

fn settings(node: &Node) -> NodeSettings {
    let serves_kubernetes = node.kubernetes_prefix.is_some();
    NodeSettings {
        name: node.name.clone(),
        peer_urls: node.peer_urls.clone(),
        manifest: node.manifest.clone(),
        data_dir: node.data_dir.clone(),
        wal_dir: node.log_dir(),
        staging_dir: node.staging_dir(),
        dir_for_old_data: node.aside_dir(),
        layout: Layout::of(node),
        etcd_version: node.release.map(|it| it.to_string()),
        quota_bytes: node.quota_bytes,
        serves_kubernetes,
        is_kubeadm: serves_kubernetes
            && read_text(&node.manifest).is_ok_and(|it| it.contains("kubeadm.kubernetes.io/")),
    }
}

/// Finds out how the commands that `doctor` prints can reach etcd. It consumes the connection,
/// because an open one would delay a stop.
fn client_environment(host: &Host<'_>, local: Option<Member<'_>>) -> ClientEnvironment {
    // These are variables, because a flag would conflict with one that the user has exported.
    let variables = local
        .into_iter()
        .flat_map(|it| [("ENDPOINTS", it.status.url.into())].into_iter().chain(it.remote.files));
    ClientEnvironment {
        has_user: host.dialer.has_user(),
        has_exported_certificates: ["CACERT", "CERT", "KEY"]
            .iter()
            .any(|name| env::var_os(format!("ETCDCTL_{name}")).is_some()),
        etcdctl_env_vars: Vec::from_iter(
            variables.map(|(name, value)| format!("ETCDCTL_{name}={}", shell::quote(value))),
        )
        .join(" "),
        etcdctl: find_etcdctl(&host.node),
        has_playbook: Path::new(PLAYBOOK_PATH).exists(),
    }
}

/// Returns whether a file with the settings of etcd's unit has changed since etcd started.
fn has_newer_settings(node: &Node) -> bool {
    let Some(Ok(Some(started))) = node.unit.as_deref().map(systemd::started_at) else {
        return false;
    };
    let changes =
        node.settings_files.iter().filter_map(|file| file.metadata().ok()?.modified().ok());
    changes.map(Time::from).any(|changed| changed > started)
}

/// Returns whether this machine has none of the addresses in `urls`. A host name is not resolved,
/// so it counts as an address of this machine.
fn lacks_every_address(urls: &[String]) -> bool {
    let address = |url: &String| HostPort::of_url(url)?.bare_host().parse().ok();
    !urls.is_empty() && urls.iter().all(|url| address(url).is_some_and(lacks_address))
}

/// Finds etcdctl. A kubeadm node has it only in etcd's container, so this also looks below the root
/// of etcd's process.
fn find_etcdctl(node: &Node) -> Option<PathBuf> {
    let in_image = || {
        let db =
            node.member_dir().join("snap/db").metadata().ok().filter(|_| node.unit.is_none())?;
        let etcd =
            Process::named("etcd").into_iter().find(|etcd| etcd.has_open(&db) == Some(true))?;
        Some(etcd.path("root/usr/local/bin/etcdctl"))
    };
    let installed =
        ["/usr/local/bin/etcdctl", "/usr/bin/etcdctl", "/opt/bin/etcdctl"].map(PathBuf::from);
    let beside = node.program.iter().map(|program| program.with_file_name("etcdctl"));
    in_image().into_iter().chain(beside).chain(installed).find(|file| file.is_file())
}

/// Finds out from etcd's log why it has failed, and which file has a setting that it rejects.
fn analyse_log(node: &Node, log: &str) -> EtcdLogFindings {
    let reason = reason(log);
    let setting = ["flag provided but not defined: ", "invalid value \""]
        .iter()
        .find_map(|marker| reason.split_once(marker)?.1.split('"').next());
    let rejected_setting = setting.filter(|setting| !setting.is_empty()).and_then(|setting| {
        let has_setting = |text: String| {
            text.split(|it: char| it.is_whitespace() || "=\"'".contains(it))
                .any(|it| it.trim_start_matches('-') == setting.trim_start_matches('-'))
        };
        let config_file =
            node.settings_files.iter().find(|file| read_text(file).is_ok_and(has_setting))?;
        Some(RejectedSetting { config_file: config_file.clone(), setting: setting.to_owned() })
    });
    EtcdLogFindings {
        lacks_entries: log.contains("is out of range [lastIndex"),
        rejected_setting,
        reason,
    }
}
