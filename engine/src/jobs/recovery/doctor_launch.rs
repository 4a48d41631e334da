//! Reads the settings of a node for the steps of a diagnosis.

use std::path::Path;

use crate::recovery::diagnose::cluster::NodeLaunchSettings;

/// Reads the settings in `manifest` that the recommended commands need. Returns `None` if it is not
/// a regular file, or cannot be read.
#[cfg(feature = "kube")]
pub(super) fn read_launch_settings(manifest: &Path) -> Option<NodeLaunchSettings> {
    use super::restore_nodes::launcher::Launcher;
    use crate::recovery::diagnose::cluster::CertificateAndKey;

    // No later command could read a pipe again.
    let launcher = manifest.is_file().then(|| Launcher::read(manifest).ok())??;
    let (ca, peer_ca) =
        (launcher.file("--trusted-ca-file"), launcher.file("--peer-trusted-ca-file"));
    let server = launcher.file("--cert-file").zip(launcher.file("--key-file"));
    // A peer certificate is valid for a client too, while a server certificate need not be.
    let peer = launcher.file("--peer-cert-file").zip(launcher.file("--peer-key-file"));
    Some(NodeLaunchSettings {
        manifest: manifest.to_owned(),
        is_pod: matches!(launcher, Launcher::Pod(..)),
        systemd_unit: launcher.unit().map(str::to_owned),
        member_name: launcher.setting("--name").ok()?,
        peer_urls: launcher.setting("--initial-advertise-peer-urls").ok()?,
        client_certificate_and_key: server
            .map(|server| peer.filter(|_| ca == peer_ca).unwrap_or(server))
            .map(|(certificate, key)| CertificateAndKey { certificate, key }),
        ca_certificate: ca.or(peer_ca),
    })
}

#[cfg(not(feature = "kube"))]
pub(super) fn read_launch_settings(_: &Path) -> Option<NodeLaunchSettings> {
    None
}
