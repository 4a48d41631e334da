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

/// The first outdated certificate of etcd or the control plane. Their renewal needs a restart, so the `obstacles` to a start
/// must go first.
pub(super) fn of_node(host: &Host<'_>, obstacles: &[Fault]) -> Option<Fault> {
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

/// A kubelet does not start with an outdated client certificate, and `kubeadm certs renew` leaves that one out.
pub(super) fn of_kubelet(host: &Host<'_>, seen: &Observation) -> Option<Fault> {
    let bootstrap = Path::new(BOOTSTRAP_CONFIG);
    if bootstrap.exists() && outdated_kubeconfig(bootstrap).is_none() {
        return None;
    }
    let problem = outdated_kubeconfig(KUBELET_CONFIG.as_ref())?;
    let mut cause = format!("the kubelet cannot start: {problem}");
    let mut remedy = bootstrap_command(host);
    match &mut remedy {
        // `node start` starts a kubelet that is held.
        Some(_) if seen.is_kept_stopped => {}
        Some(command) => command.push_str(" && systemctl restart kubelet"),
        None => {
            cause +=
                ". Issue a new certificate for the kubelet, and run `systemctl restart kubelet`"
        }
    }
    Some(Fault { kind: FaultKind::UnitCannotStart, cause, remedy })
}

/// Members that run, but cannot elect a leader with this one. A recovery would not help them.
pub(super) fn of_other_members(host: &Host<'_>, seen: &Observation) -> Option<Fault> {
    let has_leader =
        seen.local_etcd.status_if_serving().is_some() || seen.serving_peers().next().is_some();
    if host.request.verb != Verb::Doctor || has_leader {
        return None;
    }
    let mut problems = Vec::new();
    for peer in seen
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

/// The command that gives the kubelet credentials with which it asks for a new certificate. Written to its own kubeconfig, they
/// would stay there, and expire in a year although the kubelet rotates its certificate.
fn bootstrap_command(host: &Host<'_>) -> Option<String> {
    const DIRECTORY: &str = "/etc/kubernetes/tmp";
    if host.node.unit.is_some() || !can_kubeadm_sign() {
        return None;
    }
    let name = Credential::in_kubeconfig(KUBELET_CONFIG.as_ref())?.node_name()?;
    let config = yaml::read(&edited::read_text(KUBELET_CONFIG.as_ref()).ok()?).ok()?;
    let server = config["clusters"][0]["cluster"]["server"].as_str()?.strip_prefix("https://")?;
    // kubeadm gives etcd the address that the API server advertises.
    let address = host_of(host.node.peer_urls.first()?)?;
    let mut words = vec!["kubeadm", "init", "phase", "kubeconfig", "kubelet"];
    words.extend(["--kubeconfig-dir", DIRECTORY, "--node-name", &name]);
    words.extend(["--apiserver-advertise-address", address.trim_matches(['[', ']'])]);
    match server.strip_prefix(address).and_then(|rest| rest.strip_prefix(':')) {
        Some("6443") => {}
        Some(port) => words.extend(["--apiserver-bind-port", port]),
        None => words.extend(["--control-plane-endpoint", server]),
    }
    Some(format!("{} && mv {DIRECTORY}/kubelet.conf {BOOTSTRAP_CONFIG}", shell::line(words)))
}

/// Whether kubeadm has a CA whose new certificates would be valid.
fn can_kubeadm_sign() -> bool {
    Path::new("/etc/kubernetes/pki/ca.key").exists()
        && outdated_file("/etc/kubernetes/pki/ca.crt".as_ref()).is_none()
}

fn outdated_kubeconfig(file: &Path) -> Option<String> {
    let why = Credential::in_kubeconfig(file)?.outdated()?;
    Some(format!("the certificate in {} {why}", file.display()))
}
