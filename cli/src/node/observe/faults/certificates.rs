//! Finds certificates that are not valid now, and the commands that renew them.

use std::path::Path;

use etcdsnap_engine::internal::{edited, shell, yaml};

use crate::{
    live::{Credential, outdated_file},
    node::{
        Host,
        observation::{Fault, FaultKind, Observation, PeerDiscovery, host_of},
        requests::Verb,
    },
};

const KUBELET_CONFIG: &str = "/etc/kubernetes/kubelet.conf";
const BOOTSTRAP_CONFIG: &str = "/etc/kubernetes/bootstrap-kubelet.conf";
const DEFAULT_API_PORT: &str = "6443";

/// Reports the first outdated certificate of etcd or the control plane. A renewal needs a restart,
/// so if there are `obstacles` to a start, the remedy is that of the first obstacle.
pub(super) fn node_fault(host: &Host<'_>, obstacles: &[Fault]) -> Option<Fault> {
    let (node, request) = (&host.node, &host.request);
    let kubeconfigs =
        node.kubelet.iter().flat_map(|it| &it.clients).filter_map(|pod| pod.kubeconfig.as_deref());
    let outdated = node.certificates.needed.iter().filter_map(|file| outdated_file(file));
    let problem = outdated.chain(kubeconfigs.filter_map(outdated_kubeconfig)).next()?;

    let (cause, remedy) = if let Some(obstacle) = obstacles.first() {
        let cause = format!(
            "{problem}. Renewing the certificate requires a restart, but {}",
            obstacle.cause
        );
        (cause, obstacle.remedy.clone())
    } else {
        let can_renew = node.unit.is_none()
            && can_kubeadm_sign()
            && node.certificates.needed.iter().all(|it| it.exists());
        let renew = format!(
            "kubeadm certs renew all && {} && {}",
            request.with_command("node stop"),
            request.with_command("node start").with_flag("--yes")
        );
        (format!("{problem}. Renew it first"), can_renew.then_some(renew))
    };
    Some(Fault { kind: FaultKind::Certificate, cause, remedy })
}

/// Reports an outdated client certificate of the kubelet, unless it has a usable bootstrap
/// kubeconfig. The kubelet does not start with such a certificate, and `kubeadm certs renew` does
/// not renew it.
pub(super) fn kubelet_fault(host: &Host<'_>, observation: &Observation) -> Option<Fault> {
    let bootstrap = Path::new(BOOTSTRAP_CONFIG);
    if bootstrap.exists() && outdated_kubeconfig(bootstrap).is_none() {
        return None;
    }

    let problem = outdated_kubeconfig(KUBELET_CONFIG.as_ref())?;
    let mut cause = format!("the kubelet cannot start: {problem}");
    let mut remedy = bootstrap_command(host);
    match &mut remedy {
        // `node start` starts a kubelet that is kept stopped.
        Some(_) if observation.is_kept_stopped => {}
        Some(command) => command.push_str(" && systemctl restart kubelet"),
        None => {
            cause +=
                ". Issue a new certificate for the kubelet, and run `systemctl restart kubelet`"
        }
    }
    Some(Fault { kind: FaultKind::UnitCannotStart, cause, remedy })
}

/// Reports running members whose outdated peer certificates prevent an election, which a recovery
/// would not fix. Only `doctor` checks this, and only if no member is serving.
pub(super) fn peer_fault(host: &Host<'_>, observation: &Observation) -> Option<Fault> {
    let has_leader = observation.local_etcd.status_if_serving().is_some()
        || observation.serving_peers().next().is_some();
    if host.request.verb != Verb::Doctor || has_leader {
        return None;
    }

    let mut problems = Vec::new();
    for peer in observation
        .peers
        .iter()
        .filter(|it| it.discovered_via == PeerDiscovery::LocalVoterList && it.is_listening)
    {
        if let Some(why) =
            peer.peer_urls.iter().find_map(|url| host.dialer.outdated_certificate(url))
        {
            problems.push(format!("{} {why}", peer.name));
        }
    }
    problems.sort();

    let task = match problems.len() {
        0 => return None,
        1 => "Renew it on that node",
        _ => "Renew them on those nodes",
    };
    let cause = format!("the peer certificate of {}. {task}", problems.join(", and that of "));
    Some(Fault { kind: FaultKind::Certificate, cause, remedy: None })
}

/// Returns the command that writes a bootstrap kubeconfig, with which the kubelet requests a new
/// certificate. In the kubelet's own kubeconfig, these credentials would stay and expire in a year,
/// although the kubelet rotates its certificate.
fn bootstrap_command(host: &Host<'_>) -> Option<String> {
    const TEMP_DIR: &str = "/etc/kubernetes/tmp";
    if host.node.unit.is_some() || !can_kubeadm_sign() {
        return None;
    }

    let name = Credential::in_kubeconfig(KUBELET_CONFIG.as_ref())?.node_name()?;
    let config = yaml::read(&edited::read_text(KUBELET_CONFIG.as_ref()).ok()?).ok()?;
    let server = config["clusters"][0]["cluster"]["server"].as_str()?.strip_prefix("https://")?;
    // kubeadm gives etcd the address that the API server advertises.
    let address = host_of(host.node.peer_urls.first()?)?;

    let mut words = vec!["kubeadm", "init", "phase", "kubeconfig", "kubelet"];
    words.extend(["--kubeconfig-dir", TEMP_DIR, "--node-name", &name]);
    words.extend(["--apiserver-advertise-address", address.trim_matches(['[', ']'])]);
    match server.strip_prefix(address).and_then(|rest| rest.strip_prefix(':')) {
        Some(DEFAULT_API_PORT) => {}
        Some(port) => words.extend(["--apiserver-bind-port", port]),
        None => words.extend(["--control-plane-endpoint", server]),
    }
    Some(format!("{} && mv {TEMP_DIR}/kubelet.conf {BOOTSTRAP_CONFIG}", shell::line(words)))
}

/// Whether kubeadm has a CA whose new certificates would be valid.
fn can_kubeadm_sign() -> bool {
    Path::new("/etc/kubernetes/pki/ca.key").exists()
        && outdated_file("/etc/kubernetes/pki/ca.crt".as_ref()).is_none()
}

/// Returns the problem if the client certificate in a kubeconfig is not valid now.
fn outdated_kubeconfig(file: &Path) -> Option<String> {
    let why = Credential::in_kubeconfig(file)?.outdated()?;
    Some(format!("the certificate in {} {why}", file.display()))
}
