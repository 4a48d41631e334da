//! The certificate with which a client signs in to an API server.

use std::{fs, path::Path, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_engine::{
    internal::{staging::parent, yaml},
    kube::certs::Certificate,
};
use tokio_rustls::rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};

use super::certificate::outdated;
use crate::tls::provider;

/// A certificate and its key.
pub struct Credential(pub(super) Arc<CertifiedKey>);

impl Credential {
    /// That of the first user in a kubeconfig. Tokens and plugins are not followed.
    pub fn in_kubeconfig(file: &Path) -> Option<Self> {
        let config = yaml::read(&fs::read_to_string(file).ok()?).ok()?;
        let user = &config["users"][0]["user"];
        let read = |field: &str| match user[format!("{field}-data")].as_str() {
            Some(inline) => STANDARD.decode(inline).ok(),
            None => fs::read(parent(file).join(user[field].as_str()?)).ok(),
        };
        Self::new(&read("client-certificate")?, &read("client-key")?)
    }

    pub fn in_files(certificate: &Path, key: &Path) -> Option<Self> {
        Self::new(&fs::read(certificate).ok()?, &fs::read(key).ok()?)
    }

    fn new(certificates: &[u8], key: &[u8]) -> Option<Self> {
        let chain = CertificateDer::pem_slice_iter(certificates).collect::<Result<_, _>>().ok()?;
        let key = provider()
            .key_provider
            .load_private_key(PrivateKeyDer::from_pem_slice(key).ok()?)
            .ok()?;
        Some(Self(Arc::new(CertifiedKey::new(chain, key))))
    }

    /// The name of the Node, if it is a kubelet's.
    pub fn node_name(&self) -> Option<String> {
        let subject = Certificate::from_der(self.0.cert.first()?)?.subject;
        Some(subject.split_once("system:node:")?.1.split([',', ' ']).next()?.to_owned())
    }

    /// Says that it is not valid now.
    pub fn outdated(&self) -> Option<String> {
        outdated(&Certificate::from_der(self.0.cert.first()?)?)
    }
}
