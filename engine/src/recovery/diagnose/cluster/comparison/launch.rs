//! The settings of one node, which let the suggested commands run exactly as they are printed.

use std::path::PathBuf;

/// How a node starts etcd, and how a client on it connects.
#[derive(Clone, Debug)]
pub(crate) struct NodeLaunchSettings {
    /// The file with the settings, as the caller gave it.
    pub manifest: PathBuf,
    pub is_pod: bool,
    /// The name of the systemd unit, if the files show it.
    pub systemd_unit: Option<String>,
    /// The name of the member.
    pub member_name: Option<String>,
    /// Its peer URLs, separated by commas.
    pub peer_urls: Option<String>,
    /// The certificate of the authority.
    pub ca_certificate: Option<PathBuf>,
    /// A certificate that the members accept from a client, and its key.
    pub client_certificate_and_key: Option<CertificateAndKey>,
}

#[derive(Clone, Debug)]
pub(crate) struct CertificateAndKey {
    pub certificate: PathBuf,
    pub key: PathBuf,
}
